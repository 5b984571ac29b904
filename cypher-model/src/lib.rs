//! Random Cypher statements on small graphs, and a brute-force evaluator for them. The tests of the query engine and the simulator
//! compare the engine with it.
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

mod ast;
mod generator;
mod model;
mod outcome;

pub use self::{
    ast::Query,
    generator::Generator,
    model::{Model, Rejection},
    outcome::{Expected, engine_row, execute, parameters, scan_all, sorted},
};
