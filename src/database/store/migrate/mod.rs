//! Reads the graph stores of earlier releases.

mod fjall;
pub(crate) mod tables;

pub use self::fjall::read_fjall;
