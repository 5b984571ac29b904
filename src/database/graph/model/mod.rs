//! Values, blocks and operations, with their encodings. Nothing here knows of storage.

pub(crate) mod block;
pub(crate) mod block_contents;
pub(crate) mod cid;
pub(crate) mod command;
pub(crate) mod dag_cbor;
#[cfg(feature = "node")]
pub mod json;
pub(crate) mod operation;
pub(crate) mod outcome;
pub(crate) mod value;
