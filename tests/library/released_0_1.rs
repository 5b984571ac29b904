//! The examples of release 0.1 (commit `e2d22dc`), as they were, so that every later version compiles and runs them. Nobody
//! changes what is in `tests/released`. Two files there are no part of this test: `specification.rs` is one of its own, for
//! it starts itself, and `idle_groups.rs` is an example, for it counts what its whole process allocates.
#![allow(clippy::disallowed_methods, reason = "programs for people read clocks and start threads")]

#[path = "../released/custom_state_machine.rs"]
mod custom_state_machine;
#[path = "../released/embed.rs"]
mod embed;
#[path = "../released/embed_members.rs"]
mod embed_members;
#[path = "../released/three_nodes.rs"]
mod three_nodes;
