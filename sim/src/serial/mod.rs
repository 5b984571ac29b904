//! The oracle for Cypher transactions in both engines: generated statements, and their serial replay on an in-memory graph.
//!
//! It shares no logic with the database. [`generator`] draws transactions, [`statement`] gives each statement its Cypher text and
//! its meaning, and [`replay`] checks a [`history`] for strict serializability.

#![cfg_attr(
    not(madsim),
    allow(dead_code, reason = "only the whole program has weak reads, batches and all single writes")
)]

pub(crate) mod generator;
pub(crate) mod graph;
pub(crate) mod history;
pub(crate) mod output;
pub(crate) mod pattern;
pub(crate) mod replay;
pub(crate) mod search;
pub(crate) mod single;
pub(crate) mod statement;
#[cfg(test)]
mod tests;
