//! One replica of one Raft group, as a pure state machine.
//!
//! The core is sans-IO: it has no clock, randomness, file, socket or thread. It works on the log's metadata and never sees a
//! payload byte. It makes every decision about ordering and durability.
//!
//! This is the low-level interface, for programs with a log or a wire format of their own. **Most programs should use `host`**,
//! which follows all rules of this page.
//!
//! # The contract
//!
//! > **After every [`Replica::handle`], drain [`Replica::poll_output`] to `None` before the next `handle`;
//! > carry out each write durably before you feed back its [`Input::Persisted`].**
//!
//! There is no other ordering rule. Emitted messages may be sent at once, reordered or lost, even before the writes that were
//! emitted with them finish: the core holds back any message that depends on a write. Carry out writes in the order of emission.
//!
//! # The loop of an embedder
//!
//! 1. [`Replica::recover`] from the persistent state.
//! 2. Wait for a message, a request, a completion, or [`Replica::deadline`].
//! 3. [`Replica::handle`] it, with the current time.
//! 4. Drain [`Replica::poll_output`]: begin writes, send messages, apply what is committed.
//! 5. When a write is durable, feed back [`Input::Persisted`]; when entries are applied,
//!    [`Input::Applied`].
//! 6. Go to 2.
//!
//! The program above keeps its log in a map. `storage::wal::GroupLog` keeps one on a disk, with the feature `disk` in files.
//! `examples/idle_groups.rs` runs ten thousand groups on three nodes ([`multiraft`](crate::multiraft)).
//!
//! # Defaults
//!
//! [`Settings::new`] configures a voter with a heartbeat interval of 100 ms and an election timeout of 600 to 1,200 ms
//! ([`Timing`]). Reads use ReadIndex, which assumes nothing about clocks. [`Limits`] are those of [`kotoba_base::limits`].
//!
//! # What to do when
//!
//! | when | do | because |
//! |---|---|---|
//! | a group is bootstrapped | start every initial voter from the same [`Restored::founder`] | they must agree on the configuration before the first election |
//! | a replica joins | start it from `Restored::default()` and have the leader add it as a learner | the leader sends it a snapshot or the log |
//! | a member was removed | once the leader's [`Status`] shows a committed configuration without it, stop it and delete its log; never use its id again | it may never learn of its removal, and may be needed until then |
//! | an [`Append`] arrives | decode the configurations among its entries into [`Append::configurations`] | a configuration takes effect when it is appended, and this replica would miss it |
//! | an [`Append`] leaves | attach the payloads of its range from the log; if they are gone, report [`Input::GatherFailed`] | the core never sees them |
//! | an input had a [`PayloadId`] | keep its bytes until the outputs are drained, and those that an output names until that output is done | nothing refers to them later |
//! | [`WritePlan::install`] is set | flush the received snapshot, then the log write, then durably restore the state machine from it; only then report `Persisted` | the log no longer holds what the old state lacks |
//! | a snapshot was installed | serve the reads that wait for its index, and end the proposals up to it with an unknown outcome | no [`Output::Commit`] names its entries |
//! | a replica restarts | set [`Restored::applied`] to the state machine's own position (`GroupLog::open_at`) | otherwise a state machine that lags the purged log goes unnoticed |
//! | a crash came between an installation's log write and the restore | restore again before `recover` | otherwise it fails with [`RecoverError::StateBehindLog`] |
//! | [`Output::Purge`] | discard the log up to there, and keep the [`SnapshotMeta`] | it is [`Restored::start`] at the next start |
//! | the state machine is durable up to an entry | [`Input::Compact`] | otherwise the log grows forever |
//! | a snapshot is built | make its bytes a function of the state at its index, or verify it on arrival and report [`Input::SnapshotDamaged`] | another sender may resume the transfer |
//! | a snapshot was built | keep it until the next one is; for an unreadable chunk, report [`Input::GatherFailed`] with the snapshot's index | the leader refers to its chunks by snapshot id |
//! | only the payloads of some entries are corrupt | [`Replica::recover_lacking`]; when a write repeats such entries, replace them if the checksums match | other replicas have copies |
//! | a proposal was appended | when [`Output::Commit`] reaches its last entry, compare that entry's term (`GroupLog::term_at`) | a later leader may have overwritten it, and no output reports that |
//! | storage is synchronous | [`Replica::written`], while outputs are still drained | it costs less than an input |
//! | outputs are carried out at once | [`Replica::poll_output_mut`] | it does not move them |
//! | a connection closes | [`Input::Unreachable`] | a dead leader is replaced before the election timeout |
//!
//! # Names in the Raft paper
//!
//! | figures 2 and 13 | here |
//! |---|---|
//! | `currentTerm`, `votedFor` | [`HardState`] |
//! | `commitIndex`, `lastApplied` | [`Status::commit`], [`Status::applied`] |
//! | `nextIndex[]`, `matchIndex[]` | `next` and `matched` in `progress` |
//! | RequestVote | [`RequestVote`] |
//! | AppendEntries | [`Append`], and [`Heartbeat`] for the periodic empty one |
//! | InstallSnapshot | [`SnapshotChunk`] |
//!
//! "Paper" is Ongaro and Ousterhout, *In Search of an Understandable Consensus Algorithm*. "Thesis" is Ongaro, *Consensus: Bridging
//! Theory and Practice*.
//!
//! # Where to read
//!
//! These modules are private. Basic Raft ends with `durability`, and the rest extends or supports it.
//!
//! | file | subject |
//! |---|---|
//! | `contract`, `message` | inputs, outputs and RPCs |
//! | `replica` | state, recovery, dispatch |
//! | `role`, `transition` | the roles, and the transitions between them |
//! | `receive` | message validation and the term rules |
//! | `election` | leader election and pre-vote |
//! | `lead`, `follow` | log replication and commitment |
//! | `log`, `progress` | the log's terms; the leader's view of each follower |
//! | `durability` | asynchronous writes, and the messages that wait for them |
//! | `reconfigure`, `configuration`, `quorum` | membership changes and quorums |
//! | `compaction`, `snapshot`, `snapshot_send`, `snapshot_receive`, `delegate` | log compaction and snapshots |
//! | `read`, `read_remote` | ReadIndex, at the leader and at followers |
//! | `lease`, `log_lease` | lease reads |
//! | `transfer` | leadership transfer |
//! | `hibernation` | quiescing idle groups |
//! | `repair` | refetching corrupt entries |
//! | `floor` | rejoining after the loss of a disk |
//! | `witness` | voters that store no payloads |
//! | `limits` | flow control limits |
//! | `invariants` | the safety assertions |
//! | `abstraction` | state abstraction for a model checker (feature `model`) |

#[cfg(feature = "model")]
mod abstraction;
#[doc(hidden)]
pub mod codec;
mod compaction;
mod configuration;
mod contract;
mod delegate;
mod durability;
mod election;
mod floor;
mod follow;
mod group_map;
mod hibernation;
mod invariants;
mod lead;
mod lease;
mod limits;
mod log;
mod log_lease;
mod message;
mod outputs;
mod progress;
mod quorum;
mod read;
mod read_remote;
mod receive;
mod reconfigure;
mod repair;
mod replica;
mod role;
mod snapshot;
mod snapshot_receive;
mod snapshot_send;
mod start;
mod transfer;
mod transition;
mod types;
mod witness;

pub use codec::MessageError;
pub use configuration::{Configuration, ConfigurationChange, ConfigurationEntry, ConfigurationError};
pub use contract::*;
#[doc(hidden)]
pub use group_map::GroupMap;
pub use lease::{LeaseKind, LeaseSettings};
pub use limits::Limits;
pub use log::TermRuns;
pub use message::*;
pub use replica::{Counters, RecoverError, Replica, Restored, Settings, Status, Timing};
pub use snapshot::{SnapshotDescriptor, SnapshotMeta};
pub use types::*;
