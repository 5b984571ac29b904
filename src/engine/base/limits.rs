//! Every bound of the engine, in one table. `docs/reference/limits.md` is its page for users.
//!
//! A full queue, window or batch answers with a typed refusal; nothing here ever grows, blocks or
//! drops silently.

use core::time::Duration;

/// Members of one group, voters and learners together.
pub const MEMBERS_MAX: usize = 64;
/// Term runs one append message may span. A longer range is cut and sent in parts.
pub const TERM_RUNS_PER_MESSAGE_MAX: usize = 2;
/// Payload bytes of one append message. One entry larger than that travels alone.
pub const APPEND_BYTES_MAX: u64 = 1 << 20;
/// Entries of one append message.
pub const APPEND_ENTRIES_MAX: u64 = 4096;
/// Append messages in flight to one peer of one group.
pub const INFLIGHT_MESSAGES_MAX: usize = 64;
/// Payload bytes in flight to one peer of one group.
pub const INFLIGHT_BYTES_MAX: u64 = 8 << 20;
/// Payload bytes a leader has appended and not yet committed, per group. Beyond it proposals are
/// refused as busy.
pub const UNCOMMITTED_BYTES_MAX: u64 = 32 << 20;
/// Reads waiting for one confirmation round of one group.
pub const READS_WAITING_MAX: usize = 16_384;
/// Bytes of one run of the log's metadata: neighbouring small appends of one term share a run.
pub const RUN_BYTES_MAX: u64 = 64 << 10;
/// Bytes of one snapshot chunk.
pub const SNAPSHOT_CHUNK_BYTES: u64 = 256 << 10;
/// Snapshot chunks in flight to one peer of one group.
pub const SNAPSHOT_CHUNKS_IN_FLIGHT_MAX: u64 = 4;
/// Writes of one replica that are not yet reported durable.
pub const WRITES_OUTSTANDING_MAX: usize = 4096;
/// Silence that the leader of a hibernating group may announce.
pub const HIBERNATION_MAX: Duration = Duration::from_secs(60);
/// The longest promise to a leader: for so long, at most, its voters elect nobody after it died.
pub const PROMISE_MAX: Duration = Duration::from_secs(10);
/// Groups of one node.
pub const GROUPS_PER_NODE_MAX: usize = 65_536;

/// Bytes of one operation as a client sends it.
pub const OPERATION_BYTES_MAX: usize = 1 << 20;
/// Bytes that one transaction writes in one partition, below feature level 8.
pub const TRANSACTION_BYTES_MAX: usize = 8 << 20;
/// Bytes of a transaction that one log entry locks or resolves. Part of the log format.
pub const TRANSACTION_CHUNK_BYTES: usize = 512 << 10;
/// Values, and targets of edges, of which a node knows from memory whether a partition has them.
pub const SIFTED_VALUES_MAX: usize = 458_752;
/// Values of a partition of which a node knows from memory which node has them.
pub const NAMED_VALUES_MAX: usize = 14_336;
/// Bytes of one line of an import: escapes make a text up to six times as long.
pub const IMPORT_LINE_BYTES_MAX: u64 = 8 << 20;
/// Bytes to which any compressed input may expand.
pub const UNPACKED_BYTES_FREE: u64 = 256 << 20;
/// Beyond that, how many times its own size.
pub const UNPACKED_RATIO_MAX: u64 = 100;
/// Cells of one row of a CSV file.
pub const CSV_COLUMNS_MAX: usize = 65_536;
/// Memory of one external sort. Beyond it, sorted runs are spilled to disk.
pub const SORT_BUFFER_BYTES: usize = 16 << 20;
/// Runs that an external sort merges at once. More take another pass.
pub const SORT_RUNS_MAX: usize = 256;
/// Bytes of one edge label or node key.
pub const LABEL_BYTES_MAX: usize = 1024;
/// Bytes of one client id.
pub const CLIENT_ID_BYTES_MAX: usize = 256;
/// Nesting of one property value. Decoders of protobuf read messages nested 100 deep; a map in a map
/// costs three of them, and the messages around a value up to five.
pub const VALUE_DEPTH_MAX: usize = 30;
/// Outcomes a partition remembers per client.
pub const SESSION_OUTCOMES_MAX: usize = 4096;
/// Bytes of one group's rows that wait in memory before the graph store, with what they cost there.
pub const STORE_BUFFER_GROUP_BYTES_MAX: usize = 512 << 10;
/// Bytes of all groups' rows that wait in memory before the graph store of a node.
pub const STORE_BUFFER_BYTES_MAX: usize = 32 << 20;
/// Partitions of one cluster.
pub const PARTITIONS_MAX: u32 = 4096;
/// Partitions of a database other than `neo4j`.
pub const DATABASE_PARTITIONS_MAX: u32 = 256;
/// Raft groups of all those databases. Each has one more than it has partitions.
pub const DATABASE_GROUPS_MAX: usize = 8192;
/// Virtual nodes a node has on the ring unless told otherwise.
pub const VIRTUAL_NODES: usize = 100;
/// Connections of clients that one node serves, where the process may open twice as many files: else half of those.
pub const CONNECTIONS_MAX: usize = 16_384;
/// Connections beyond that which a node has at a time, to find out whether they are other members'.
pub const NEWCOMERS_MAX: usize = 64;
/// Client operations in flight on one stream.
pub const STREAM_IN_FLIGHT_MAX: usize = 4096;
/// Reads in flight on one stream.
pub const STREAM_READS_MAX: usize = 256;
/// Bytes of one gRPC message that is no answer to a read.
pub const GRPC_MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Bytes of an answer that comes in pages, as it is sent: every gRPC client reads 4 MiB. One entity or version that is larger
/// is an answer by itself.
pub const ANSWER_BYTES_MAX: usize = 7 << 19;
/// Bytes of a gRPC message that answers a read. An entity takes up to thirteen times as many there as in the store.
pub const ANSWER_MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Entities of one answer.
pub const ANSWER_ENTITIES_MAX: usize = 10_000;
/// Neighbours of one answer.
pub const ANSWER_NEIGHBORS_MAX: usize = 20_000;
/// Neighbours of one node that are returned at once where there are no pages.
pub const NEIGHBORS_MAX: usize = 1_000_000;
/// Rows of one answer that compares members.
pub const VERIFY_ROWS_MAX: u32 = 10_000;
/// Bytes of one entity's block, whatever updates add to it.
pub const ENTITY_BYTES_MAX: usize = 4 << 20;
/// Clients whose outcomes one partition remembers.
pub const CLIENTS_MAX: u64 = 1 << 20;
/// Commands waiting to enter a node's driver.
pub const COMMANDS_WAITING_MAX: usize = 16_384;
/// Writes passed on to one node and not yet answered.
pub const FORWARDS_WAITING_MAX: usize = 16_384;
/// Connections that one node relays around broken links.
pub const TUNNELS_MAX: usize = 256;
/// Bytes waiting to be sent to one node.
pub const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Messages and forwards waiting to be sent to one node.
pub const QUEUE_ITEMS_MAX: usize = 65_536;
/// Writes of the consistency level EVENTUAL that a node holds until they are delivered, and those that were refused.
pub const QUEUED_WRITES_MAX: usize = 65_536;
/// Bytes of all those writes.
pub const QUEUED_BYTES_MAX: usize = 64 << 20;
/// Committed entries of one group that wait to be applied before its leader refuses more.
pub const BACKLOG_MAX: u64 = 65_536;
/// Unary consensus RPCs that wait for their answer.
pub const CONSENSUS_CALLS_MAX: usize = 1024;
/// Places of entities that a node remembers.
pub const LOCATIONS_MAX: usize = 65_536;
/// States that a node keeps for verification.
pub const VIEWS_MAX: usize = 4096;
/// Events a subscriber may be behind before it misses some.
pub const EVENTS_MAX: usize = 4096;
/// How long a node keeps the view that a verification asked for.
pub const VERIFY_VIEW_LIFETIME: Duration = Duration::from_secs(60);

/// Bytes of a statement's text, without its parameters.
pub const STATEMENT_BYTES_MAX: usize = 1 << 20;
/// Items of the lists that one comprehension, quantifier or `reduce` goes through, with those inside it, if no `query::Monitor` can cancel it. Nodes have one.
pub const EXPRESSION_ITEMS_MAX: usize = 20_000_000;
/// Levels of expressions inside one another in a statement.
pub const EXPRESSION_NESTING_MAX: usize = 1000;
/// Levels of subqueries inside one another. A branch of `CASE` around a subquery counts as two.
pub const SUBQUERY_NESTING_MAX: usize = 200;
/// Levels of lists and maps inside one another in a value that a statement makes.
pub const VALUE_NESTING_MAX: usize = 100;
/// Items of such a value at all levels, counting a shared part each time and 16 bytes of text as one.
pub const VALUE_ITEMS_MAX: usize = 100_000_000;
/// Bytes of a text that `+` or `replace` makes.
pub const EXPRESSION_BYTES_MAX: usize = 64 << 20;
/// Drivers' connections that have logged on to one node, or a third of the files it may open where that is less (of under 8,192: an eighth).
pub const BOLT_CONNECTIONS_MAX: usize = 16_384;
/// Connections that have not logged on yet, and no more than those; the oldest is closed for the next.
pub const BOLT_STRANGERS_MAX: usize = 512;
/// Time from connecting until a driver has logged on.
pub const BOLT_LOG_ON_MAX: Duration = Duration::from_secs(10);
/// Time for which a driver may send nothing within a message, or take nothing of what it has asked for.
pub const BOLT_STALL_MAX: Duration = Duration::from_secs(60);
/// Bytes of one message of a driver.
pub const BOLT_MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Bytes of one message before the driver has logged on.
pub const BOLT_STRANGER_BYTES_MAX: usize = 64 << 10;
/// Bytes that the parameters of one message take in memory.
pub const BOLT_VALUE_BYTES_MAX: usize = 64 << 20;
/// Nesting of lists and maps in a message.
pub const BOLT_DEPTH_MAX: usize = 100;
/// Results of one transaction that are open at a time.
pub const BOLT_RESULTS_MAX: usize = 1000;
/// Messages of one connection that wait; behind them nothing is read.
pub const BOLT_WAITING_MAX: usize = 256;
/// Rows of a result on the page, and relationships in its picture.
pub const PAGE_ROWS_MAX: usize = 10_000;
/// Nodes in that picture.
pub const PAGE_NODES_MAX: usize = 3000;
/// Bytes of the text of those rows, with an allowance for each entity.
pub const PAGE_RESULT_BYTES_MAX: usize = 8 << 20;
/// Time that a statement from the page may take until its commit.
pub const PAGE_STATEMENT_MAX: Duration = Duration::from_secs(30);
/// Slow statements that a node keeps; the oldest is dropped first.
pub const SLOW_STATEMENTS_MAX: usize = 50;
/// Bytes that it keeps of each.
pub const SLOW_STATEMENT_BYTES_MAX: usize = 1024;
/// Bytes of a statement's text that `SHOW TRANSACTIONS` shows, and of the metadata; larger metadata is left out.
pub const LISTED_BYTES_MAX: usize = 4096;
/// Bytes of a user's name.
pub const USER_NAME_BYTES_MAX: usize = 64;
/// Bytes of a password.
pub const PASSWORD_BYTES_MAX: usize = 1024;
