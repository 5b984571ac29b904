//! The path of a single write: it is validated, canonicalized, proposed locally or forwarded to its partition's leader, and retried until
//! its deadline.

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
pub use session::{NodeSession, Turn};
