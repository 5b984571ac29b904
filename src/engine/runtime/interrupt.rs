//! Why the scheduler stops a computation.

/// The error of a [`checkpoint`](super::scheduler::checkpoint).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupt {
    /// The caller no longer waits for the result, or the node is stopping.
    Cancelled,
    /// The computation needs a thread of its own, and all are taken.
    NoThread,
    /// An [`attempt`](super::scheduler::attempt) has used up its time.
    Overrun,
}

/// The work that follows a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The next checkpoint comes within a millisecond.
    Short,
    /// It may take longer.
    Long,
    /// It is short, but must not be repeated: an [`attempt`](super::scheduler::attempt) ends before it.
    Irreversible,
}
