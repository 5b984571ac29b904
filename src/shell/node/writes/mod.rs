//! A write until its answer: checked and made canonical, proposed here or sent to the node that leads its partition,
//! repeated until its deadline.

mod forwarded;
mod outcome;
mod pipeline;
mod prepare;
mod session;
mod single;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use forwarded::ForwardedWrites;
pub use outcome::failed;
pub use pipeline::Pipeline;
pub use prepare::{Session, Write};
pub use session::{OwnSession, Turn};
