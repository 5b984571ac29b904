//! Commits writes.
//!
//! | module | role |
//! |---|---|
//! | `id_allocator` | the numeric ids of new entities |
//! | `prepare` | chooses the kind of commit |
//! | `one_phase_backoff` | stops trying one phase while that fails |
//! | `two_phase` | drives the coordinator |
//! | `cleanup_schedule` | lets commits share the flushes of their cleanup |
//! | `single_node` | the commit of a one-node cluster |
//! | `proposal` | proposes an entry until its outcome is known |
//! | `single_writes` | commits constrained single writes |

pub(super) mod cleanup_schedule;
pub(super) mod id_allocator;
pub(super) mod one_phase_backoff;
pub(crate) mod prepare;
pub(crate) mod proposal;
mod single_node;
pub(crate) mod single_writes;
mod two_phase;
