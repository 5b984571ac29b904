//! What all other modules share: values, errors, the schema's definitions, and the accounting of work and memory.

pub(crate) mod analyzer;
pub(crate) mod compare;
pub(crate) mod context;
pub(crate) mod csv;
#[doc(hidden)]
pub mod databases;
pub(crate) mod error;
pub(crate) mod excerpt;
pub(crate) mod literal;
pub(crate) mod meter;
pub(crate) mod monitor;
pub(crate) mod notification;
pub(crate) mod pool;
pub(crate) mod requests;
pub(crate) mod schema;
pub(crate) mod schema_command;
pub(crate) mod search_index;
pub(crate) mod similarity;
pub(crate) mod stack;
pub mod temporal;
pub(crate) mod temporary;
pub(crate) mod text;
pub(crate) mod users;
pub(crate) mod value;
pub(crate) mod value_type;
