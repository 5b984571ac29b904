//! One replica of one Raft group, as a pure state machine.
//!
//! Inputs go in, outputs come out; there is no clock, no randomness, no file, no socket and no
//! thread inside, and the core never sees a payload byte: it works on the log's metadata.
//! Everything about ordering and durability is decided here.
//!
//! This is the low-level interface, for programs with a log or a wire format of their own. **Others start at
//! `host`**, which follows all rules of this page.
//!
//! # The contract
//!
//! > **After every [`Replica::handle`], drain [`Replica::poll_output`] to `None` before the next `handle`;
//! > carry out each write durably before you feed back its [`Input::Persisted`].**
//!
//! There is no other ordering rule. Messages that are emitted may be sent at once, in any order, or be lost, even
//! before the writes that were emitted with them are done: what must wait for a write is not emitted before. Writes are
//! carried out in the order in which they are emitted.
//!
//! # The loop of an embedder
//!
//! 1. Start: [`Replica::recover`] from what the disk holds.
//! 2. Wait for a message, a request, a completion, or [`Replica::deadline`].
//! 3. [`Replica::handle`] it, with the time it is.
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
//! [`Settings::new`] gives a voter that sends heartbeats every 100 ms and stands for election after 600 to 1,200 ms without
//! a leader ([`Timing`]); reads are confirmed by a majority, because nothing is known of the clocks. [`Limits`] are those of
//! [`kotoba_base::limits`].
//!
//! # What to do when
//!
//! | when | do | because |
//! |---|---|---|
//! | a group is founded | start every founder from the same [`Restored::founder`] | they agree on who decides before anybody leads |
//! | a replica joins | start it from `Restored::default()` and have the leader add it as a learner | it is sent the state or the log, whichever is there |
//! | a member was removed | when [`Status`] of the leader tells a committed configuration without it, stop it and delete its log; never use its id again | it may not hear of its removal itself, and may be needed until then |
//! | an [`Append`] arrives | decode the configurations among its entries into [`Append::configurations`] | members count from the moment their entry is in the log; left out, the change is lost here |
//! | an [`Append`] leaves | send the payloads of its range along, read from the log; where they are gone, [`Input::GatherFailed`] | the core never sees them |
//! | an input had a [`PayloadId`] | keep its bytes until the outputs are drained, and those that an output names until that output is done | nothing refers to them later |
//! | [`WritePlan::install`] is there | flush the snapshot that arrived, then the log's write, then replace the state machine's state by it, durably; only then `Persisted` | the log no longer holds what the old state lacks |
//! | a snapshot was installed | serve the reads that wait for its index, and end the proposals up to it with an unknown outcome | no [`Output::Commit`] names its entries |
//! | a replica restarts | set [`Restored::applied`] to the state machine's own position (`GroupLog::open_at`) | or a state behind the purged log goes unnoticed |
//! | a crash came between the two | install it again at the start, before `recover` | else there is [`RecoverError::StateBehindLog`] |
//! | [`Output::Purge`] | cut the log off there, and keep its [`SnapshotMeta`] | it is [`Restored::start`] at the next start |
//! | the state is durable up to an entry | [`Input::Compact`] | or the log grows for ever |
//! | a snapshot is built | let its bytes depend on nothing but the state at its index, or check the whole when it has arrived and say [`Input::SnapshotDamaged`] | another replica may go on where its sender stopped |
//! | a snapshot was built | keep it until the next one is; for a part that cannot be read, [`Input::GatherFailed`] with the snapshot's index | the leader asks for parts by its name, for itself or for others |
//! | the disk has lost the bytes of some entries, and nothing else | [`Replica::recover_lacking`]; write entries that are in the log already in the place of those, if they have their checksums | others have them |
//! | a proposal was appended | when [`Output::Commit`] reaches its last entry, compare that entry's term (`GroupLog::term_at`) | another leader may have put something else there; nobody says so |
//! | storage has written when it returns | [`Replica::written`], while outputs are still drained | it costs less than an input |
//! | a connection closes | [`Input::Unreachable`] | a dead leader is replaced before its time-out |
//!
//! # Where to read
//!
//! These files are private, and each is to be read from top to bottom:
//!
//! | file | subject |
//! |---|---|
//! | `contract` | inputs and outputs |
//! | `message` | what replicas say to each other |
//! | `replica` | state, restart, dispatch |
//! | `role`, `transition` | the roles, and every change between them |
//! | `receive` | what of a message may be believed |
//! | `election` | votes |
//! | `transfer` | handing leadership over |
//! | `lead`, `follow` | the two sides of replication |
//! | `progress` | what a leader knows of a follower |
//! | `hibernation` | groups that have nothing to do |
//! | `repair` | entries whose bytes are lost here, and not elsewhere |
//! | `durability` | writes under way, and what waits for them |
//! | `read`, `read_remote` | linearizable reads: by rounds, at followers |
//! | `lease`, `log_lease` | linearizable reads without asking: by promises, by the age of the log |
//! | `reconfigure`, `configuration`, `quorum` | members and majorities |
//! | `snapshot`, `snapshot_send`, `snapshot_receive`, `compaction` | state instead of log |
//! | `witness` | voters that hold which entries there are, not what is in them |
//! | `log` | which entry has which term |
//! | `limits` | how much is under way at once |
//! | `invariants` | what must always hold |
//! | `abstraction` | a replica without its history, for a model checker (feature `model`) |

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
pub use lease::{LeaseKind, LeaseTerms};
pub use limits::Limits;
pub use log::TermRuns;
pub use message::*;
pub use replica::{Counters, RecoverError, Replica, Restored, Settings, Status, Timing};
pub use snapshot::{SnapshotDescriptor, SnapshotMeta};
pub use types::*;
