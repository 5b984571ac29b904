//! The graph as one table, with a column for each property and type. The header is known last, so rows wait in a file.

use std::{collections::BTreeMap, io::Write};

use kotoba_graph::{Kind, Value, json};
use kotoba_rpc::error::ClusterError;

use super::{Line, Names};
use crate::{
    files::{formula, spool::Spool},
    output,
};

const FIRST: [&str; 6] = [":ID", ":LABEL", ":START_ID", ":END_ID", ":TYPE", ":KEY"];

pub(super) struct Table {
    /// Those behind the first ones, and their places.
    columns: BTreeMap<String, usize>,
    /// Cells with their places.
    rows: Spool<Vec<(usize, String)>>,
}

impl Table {
    pub(super) fn new() -> Result<Self, ClusterError> {
        Ok(Self { columns: BTreeMap::new(), rows: Spool::new()? })
    }

    pub(super) fn add(
        &mut self,
        Line { entity, properties, marks }: Line,
        names: &mut Names,
    ) -> Result<(), ClusterError> {
        let mut row = if entity.kind == Kind::Node.name() {
            vec![(0, cell(&names.call(entity.cid, entity.key)))]
        } else {
            vec![
                (2, cell(names.of(&entity.source))),
                (3, cell(names.of(&entity.target))),
                (4, cell(&entity.label)),
            ]
        };
        let labels = Vec::from_iter(marks.labels);
        let are_plain = labels.iter().all(|label| !label.contains([';', ':', '[']) && label.trim() == label);
        let joined = if are_plain { labels.join(";") } else { serde_json::json!(labels).to_string() };
        row.extend((!labels.is_empty()).then(|| (1, cell(&joined))));
        row.extend(marks.edge_key.map(|key| (5, cell(&key))));
        for (name, value) in properties {
            let any = || cell(&json::to_json(&value).to_string());
            let (kind, text) = match (&value, marks.types.get(&name)) {
                (Value::String(text), None) => ("string".to_owned(), cell(text)),
                (Value::Int(number), None) => ("long".to_owned(), number.to_string()),
                (Value::Float(number), None) => ("double".to_owned(), format!("{number:?}")),
                (Value::Bool(truth), None) => ("boolean".to_owned(), truth.to_string()),
                (Value::String(text), Some(kind)) => (kind.clone(), cell(text)),
                (_, Some(kind)) => (format!("json({kind})"), any()),
                (_, None) => ("json".to_owned(), any()),
            };
            let next = FIRST.len() + self.columns.len();
            row.push((*self.columns.entry(cell(&format!("{name}:{kind}"))).or_insert(next), text));
        }
        self.rows.push(&row)
    }

    pub(super) fn write(mut self, out: &mut impl Write) -> Result<(), ClusterError> {
        let width = FIRST.len() + self.columns.len();
        let others = self.columns.into_iter().map(|(name, place)| (place, name));
        let header = FIRST.map(str::to_owned).into_iter().enumerate().chain(others).collect();
        for row in std::iter::once(Ok(header)).chain(self.rows.read()?) {
            let mut cells = vec![String::new(); width];
            row?.into_iter().for_each(|(place, text)| cells[place] = text);
            output::whole(writeln!(out, "{}", cells.join(",")))?;
        }
        Ok(())
    }
}

/// A cell that is guarded against formula injection, and that round-trips.
fn cell(text: &str) -> String {
    let text = formula::guard(text);
    let is_plain =
        !text.is_empty() && text.trim() == text && !text.contains([',', ';', '|', '\t', '"', '\r', '\n']);
    if is_plain { text } else { format!("\"{}\"", text.replace('"', "\"\"")) }
}
