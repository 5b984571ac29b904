//! A recursive-descent parser for Cypher.
//!
//! [`lexer`] splits a statement into tokens, [`cursor`] walks over them, and the other files have a function for each rule of the grammar.
//! Names are resolved later, in `binder`.

pub(crate) mod ast;
mod clauses;
mod composition;
mod cursor;
mod databases;
mod expressions;
mod labels;
mod lexer;
mod load_csv;
mod patterns;
mod predicates;
mod primary;
mod query_options;
mod schema;
pub(crate) mod show;
mod special_forms;
mod users;

pub use self::lexer::{before_password, outline};
pub(crate) use self::{
    cursor::parse,
    lexer::{has_data, offset_of_name},
};
