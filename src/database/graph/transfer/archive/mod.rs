//! The partition's side of continuous backups. `docs/internals/archive.md` has the protocol.

mod page;
mod record;

pub(crate) use self::page::read_page;
pub use self::{
    page::Selection,
    record::{Endpoints, Outline, Record, Version},
};
