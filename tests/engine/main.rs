//! The consensus engine through its public interface. It needs no feature.

mod host;
mod multiraft;
mod raft_chunks;
mod raft_hostile;
mod raft_priority;
#[allow(dead_code, reason = "each test uses a part of it")]
#[path = "../raft/shell.rs"]
mod shell;
