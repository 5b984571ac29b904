//! A result as the page shows it: cells as text, and the nodes and relationships in them.
//!
//! Cells are text, since a browser rounds large integers. The length is bounded during formatting, because a list that shares one large
//! value a million times takes little memory until then.

use std::fmt::{self, Write as _};

use kotoba_base::limits::{PAGE_RESULT_BYTES_MAX, PAGE_ROWS_MAX};
use kotoba_query::{Literal, Value, temporal};
use kotoba_rpc::wire::json::to_json;
use serde_json::Value as Json;

use super::picture::Picture;

/// The fixed cost of a cell, so that empty ones count too.
const CELL_BYTES: usize = 16;
/// The fixed cost of a node or a relationship, whose JSON has element ids.
const ENTITY_BYTES: usize = 128;

/// The rows so far.
#[derive(Default)]
pub(super) struct Sheet {
    pub(super) rows: Vec<Vec<String>>,
    /// The rows that fit whole, as `query --output json` has them.
    pub(super) json: Vec<String>,
    pub(super) picture: Picture,
    /// The cell that is being written.
    cell: String,
    bytes: usize,
}

impl Sheet {
    /// Adds a row.
    ///
    /// # Errors
    /// If it does not fit as a whole.
    pub(super) fn add(&mut self, row: &[Value]) -> fmt::Result {
        if self.rows.len() == PAGE_ROWS_MAX {
            return Err(fmt::Error);
        }
        let mut cells = Vec::new();
        let written = row.iter().try_for_each(|value| {
            self.bytes += CELL_BYTES;
            let written = match value {
                Value::String(text) => self.write_str(text),
                value if let Some(text) = temporal::to_text(value) => self.write_str(&text),
                value => write!(self, "{}", Literal(value)),
            };
            cells.push(std::mem::take(&mut self.cell));
            written.and_then(|()| self.draw(value))
        });
        self.rows.push(cells);
        written.map(|()| self.json.push(row.iter().map(to_json).collect::<Json>().to_string()))
    }

    /// Adds the entities in a value to the picture, and charges what its text does not show.
    fn draw(&mut self, value: &Value) -> fmt::Result {
        match value {
            Value::Bytes(bytes) => self.charge(bytes.len()),
            Value::List(items) => items.iter().try_for_each(|item| self.draw(item)),
            Value::Map(entries) => entries.values().try_for_each(|value| self.draw(value)),
            Value::Node(node) => {
                self.picture.add_node(node);
                self.charge(ENTITY_BYTES)
                    .and_then(|()| node.properties.values().try_for_each(|value| self.draw(value)))
            }
            Value::Relationship(own) => {
                self.picture.add_relationship(own);
                self.charge(ENTITY_BYTES)
                    .and_then(|()| own.properties.values().try_for_each(|value| self.draw(value)))
            }
            Value::Path(path) => {
                let mut parts = path
                    .nodes
                    .iter()
                    .cloned()
                    .map(Value::Node)
                    .chain(path.relationships.iter().cloned().map(Value::Relationship));
                parts.try_for_each(|part| self.draw(&part))
            }
            _ => Ok(()),
        }
    }

    fn charge(&mut self, bytes: usize) -> fmt::Result {
        self.bytes += bytes;
        if self.bytes > PAGE_RESULT_BYTES_MAX { Err(fmt::Error) } else { Ok(()) }
    }
}

impl fmt::Write for Sheet {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.cell += &text[..text.floor_char_boundary(PAGE_RESULT_BYTES_MAX.saturating_sub(self.bytes))];
        self.charge(text.len()).inspect_err(|_| self.cell.push('…'))
    }
}
