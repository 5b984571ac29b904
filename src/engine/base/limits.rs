//! All limits of the engine, in one table. `docs/reference/limits.md` lists them for users.
//!
//! A full queue, window or batch returns a typed error. Nothing grows without bound, blocks or drops silently.

use core::time::Duration;

/// Members of one group, voters and learners together.
pub const MEMBERS_MAX: usize = 64;
/// Term runs one append message may span. A longer range is split into several messages.
pub const TERM_RUNS_PER_MESSAGE_MAX: usize = 2;
/// Payload bytes of one append message. A larger entry is sent alone.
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
/// Bytes of one run of the log's metadata: consecutive small appends of one term share a run.
pub const RUN_BYTES_MAX: u64 = 64 << 10;
/// Bytes of one snapshot chunk.
pub const SNAPSHOT_CHUNK_BYTES: u64 = 256 << 10;
/// Snapshot chunks in flight to one peer of one group.
pub const SNAPSHOT_CHUNKS_IN_FLIGHT_MAX: u64 = 4;
/// Writes of one replica that are not yet reported durable.
pub const WRITES_OUTSTANDING_MAX: usize = 4096;
/// The longest silence that the leader of a hibernating group may announce.
pub const HIBERNATION_MAX: Duration = Duration::from_secs(60);
/// The longest lease promise. Voters may refuse to elect a new leader for this long after the old one fails.
pub const PROMISE_MAX: Duration = Duration::from_secs(10);
/// Groups of one node.
pub const GROUPS_PER_NODE_MAX: usize = 65_536;

/// Bytes of one operation as a client sends it.
pub const OPERATION_BYTES_MAX: usize = 1 << 20;
/// Bytes of one log entry that a node accepts from another, or of one batch of an import.
pub const TRANSACTION_BYTES_MAX: usize = 8 << 20;
/// Bytes of a transaction that one log entry locks or resolves. Part of the log format.
pub const TRANSACTION_CHUNK_BYTES: usize = 512 << 10;
/// Capacity of the in-memory filters over values and edge targets, which let lookups skip partitions.
pub const SIFTED_VALUES_MAX: usize = 458_752;
/// Capacity of a partition's in-memory map from property values to graph nodes.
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
/// Nesting depth of one property value. Protobuf decoders allow 100 levels: each nested map takes three, and the enclosing
/// messages up to five.
pub const VALUE_DEPTH_MAX: usize = 30;
/// Outcomes a partition remembers per client.
pub const SESSION_OUTCOMES_MAX: usize = 4096;
/// Partitions of one cluster.
pub const PARTITIONS_MAX: u32 = 4096;
/// Partitions of a database other than `neo4j`.
pub const DATABASE_PARTITIONS_MAX: u32 = 256;
/// Raft groups of all those databases. Each has one more than it has partitions.
pub const DATABASE_GROUPS_MAX: usize = 8192;
/// The default number of virtual nodes per node on the hash ring.
pub const VIRTUAL_NODES: usize = 100;
/// Client connections per node, and at most half of the process's file descriptor limit.
pub const CONNECTIONS_MAX: usize = 16_384;
/// Connections beyond that limit that a node keeps open, to find out whether they come from other members.
pub const NEWCOMERS_MAX: usize = 64;
/// Client operations in flight on one stream.
pub const STREAM_IN_FLIGHT_MAX: usize = 4096;
/// Reads in flight on one stream.
pub const STREAM_READS_MAX: usize = 256;
/// Bytes of one gRPC message, except for a read's response.
pub const GRPC_MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Encoded bytes of one page of a response, below the 4 MiB that every gRPC client accepts. A larger entity or version is sent alone.
pub const ANSWER_BYTES_MAX: usize = 7 << 19;
/// Bytes of a read's gRPC response. An encoded entity can be thirteen times its stored size.
pub const ANSWER_MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Entities in one response.
pub const ANSWER_ENTITIES_MAX: usize = 10_000;
/// Neighbours in one response.
pub const ANSWER_NEIGHBORS_MAX: usize = 20_000;
/// Neighbours of one node that an unpaged call returns.
pub const NEIGHBORS_MAX: usize = 1_000_000;
/// Rows in one response to `verify`.
pub const VERIFY_ROWS_MAX: u32 = 10_000;
/// Bytes of one entity's block, whatever updates add to it.
pub const ENTITY_BYTES_MAX: usize = 4 << 20;
/// Clients whose outcomes one partition remembers.
pub const CLIENTS_MAX: u64 = 1 << 26;
/// Commands waiting to enter a node's driver.
pub const COMMANDS_WAITING_MAX: usize = 16_384;
/// Writes forwarded to one node that await a response.
pub const FORWARDS_WAITING_MAX: usize = 16_384;
/// Connections that one node relays around broken links.
pub const TUNNELS_MAX: usize = 256;
/// Bytes waiting to be sent to one node.
pub const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Messages and forwards waiting to be sent to one node.
pub const QUEUE_ITEMS_MAX: usize = 65_536;
/// Queued (eventual) writes that a node holds until delivery, including rejected ones.
pub const QUEUED_WRITES_MAX: usize = 65_536;
/// Bytes of all those writes.
pub const QUEUED_BYTES_MAX: usize = 64 << 20;
/// Committed entries of one group that wait to be applied before its leader refuses more.
pub const BACKLOG_MAX: u64 = 65_536;
/// Unary consensus RPCs that await a response.
pub const CONSENSUS_CALLS_MAX: usize = 1024;
/// Entity locations that a node caches.
pub const LOCATIONS_MAX: usize = 65_536;
/// State views that a node keeps for verification.
pub const VIEWS_MAX: usize = 4096;
/// Events a subscriber may be behind before it misses some.
pub const EVENTS_MAX: usize = 4096;
/// How long a node keeps the view that a verification asked for.
pub const VERIFY_VIEW_LIFETIME: Duration = Duration::from_secs(60);

/// Bytes of a statement's text, without its parameters.
pub const STATEMENT_BYTES_MAX: usize = 1 << 20;
/// Iterations of one comprehension, quantifier or `reduce`, including nested ones, if no `query::Monitor` can cancel it. Nodes
/// have a monitor.
pub const EXPRESSION_ITEMS_MAX: usize = 20_000_000;
/// Nesting depth of expressions in a statement.
pub const EXPRESSION_NESTING_MAX: usize = 1000;
/// Nesting depth of subqueries. A branch of `CASE` around a subquery counts as two.
pub const SUBQUERY_NESTING_MAX: usize = 200;
/// Nesting depth of lists and maps in a value that a statement builds.
pub const VALUE_NESTING_MAX: usize = 100;
/// Items of such a value at all levels, counting a shared part each time and 16 bytes of text as one.
pub const VALUE_ITEMS_MAX: usize = 100_000_000;
/// Bytes of a text that `+` or `replace` makes.
pub const EXPRESSION_BYTES_MAX: usize = 64 << 20;
/// Authenticated Bolt connections per node, and at most a third of the file descriptor limit (an eighth if that is under 8,192).
pub const BOLT_CONNECTIONS_MAX: usize = 16_384;
/// Unauthenticated Bolt connections, which the limit above also caps. A new one closes the oldest.
pub const BOLT_STRANGERS_MAX: usize = 512;
/// Time from connecting until a driver has logged on.
pub const BOLT_LOG_ON_MAX: Duration = Duration::from_secs(10);
/// Time for which a driver may stall while it sends a message or reads a response.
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
/// Pipelined messages of one connection. Beyond this the node stops reading.
pub const BOLT_WAITING_MAX: usize = 256;
/// Rows of a result in the web console, and relationships in its graph view.
pub const PAGE_ROWS_MAX: usize = 10_000;
/// Nodes in that graph view.
pub const PAGE_NODES_MAX: usize = 3000;
/// Bytes of the text of those rows, with an allowance for each entity.
pub const PAGE_RESULT_BYTES_MAX: usize = 8 << 20;
/// Time that a statement from the web console may take until its commit.
pub const PAGE_STATEMENT_MAX: Duration = Duration::from_secs(30);
/// Slow statements that a node keeps; the oldest is dropped first.
pub const SLOW_STATEMENTS_MAX: usize = 50;
/// Bytes kept of each slow statement.
pub const SLOW_STATEMENT_BYTES_MAX: usize = 1024;
/// Bytes of a statement's text that `SHOW TRANSACTIONS` shows, and of the metadata; larger metadata is left out.
pub const LISTED_BYTES_MAX: usize = 4096;
/// Bytes of a user's name.
pub const USER_NAME_BYTES_MAX: usize = 64;
/// Bytes of a password.
pub const PASSWORD_BYTES_MAX: usize = 1024;
