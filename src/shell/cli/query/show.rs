//! Results as tables, JSON and CSV.

use std::{mem::take, time::Duration};

use kotoba_client::{Part, v1};
use kotoba_query::{Literal, Value, temporal};
use kotoba_rpc::{types::Freshness, wire::json::to_json};
use serde_json::{Value as Json, json};

use super::{super::output::columns, QueryOutput};
use crate::files::formula;

/// Rows of a table that are lined up with each other. No more than these are held.
const TABLE_ROWS: usize = 10_000;

/// Formats one result incrementally.
pub(super) struct Printer {
    form: QueryOutput,
    /// The rows printed so far.
    pub(super) rows: usize,
    /// What to say about the snapshot, below strong consistency.
    pub(super) freshness: Option<Freshness>,
    /// The header is held back until the first row, so a statement that fails at once prints nothing.
    head: String,
    table: Vec<Vec<String>>,
}

impl Printer {
    pub(super) fn new(form: QueryOutput) -> Self {
        Self { form, rows: 0, freshness: None, head: String::new(), table: Vec::new() }
    }

    /// What can be printed after this part.
    pub(super) fn print(&mut self, part: &Part) -> String {
        match part {
            Part::Columns(names) => {
                self.begin(names);
                String::new()
            }
            Part::Rows(rows) => take(&mut self.head) + &self.more(rows),
            Part::Done(summary) => take(&mut self.head) + &self.end(summary),
        }
    }

    fn begin(&mut self, names: &[String]) {
        match self.form {
            QueryOutput::Json => self.head = format!(r#"{{"columns":{},"rows":["#, json!(names)),
            _ if names.is_empty() => {}
            QueryOutput::Table => self.table.push(names.to_vec()),
            QueryOutput::Csv => {
                self.head = csv(&[names.iter().map(|name| Value::String(name.as_str().into())).collect()]);
            }
        }
    }

    fn more(&mut self, rows: &[Vec<Value>]) -> String {
        let first = self.rows;
        self.rows += rows.len();
        match self.form {
            QueryOutput::Table => {
                self.table.extend(rows.iter().map(|row| row.iter().map(table_cell).collect()));
                if self.table.len() > TABLE_ROWS { columns(&take(&mut self.table)) } else { String::new() }
            }
            QueryOutput::Json => {
                let rows = rows.iter().map(|row| row.iter().map(to_json).collect::<Json>());
                (first..)
                    .zip(rows)
                    .map(|(place, row)| format!("{}{row}", if place == 0 { "" } else { "," }))
                    .collect()
            }
            QueryOutput::Csv => csv(rows),
        }
    }

    fn end(&self, summary: &v1::Summary) -> String {
        match self.form {
            QueryOutput::Table => columns(&self.table) + &summary.plan,
            QueryOutput::Json => {
                let changes: Json =
                    summary.counters.iter().map(|(name, count)| (name.replace('-', "_"), *count)).collect();
                let plan = (!summary.plan.is_empty()).then(|| format!(r#","plan":{}"#, json!(summary.plan)));
                let snapshot = self.freshness.map(|freshness| {
                    let (level, bookmark) = (freshness.level.to_string(), freshness.bookmark.to_string());
                    let snapshot = json!({ "consistency": level, "age_ms": freshness.age_millis(), "bookmark": bookmark });
                    format!(r#","snapshot":{snapshot}"#)
                });
                format!(
                    "],\"changes\":{changes}{}{}}}\n",
                    plan.unwrap_or_default(),
                    snapshot.unwrap_or_default()
                )
            }
            QueryOutput::Csv => String::new(),
        }
    }
}

/// The footer of a table.
pub(super) fn footer(rows: usize, summary: &v1::Summary, took: Duration) -> String {
    let mut changes: Vec<String> = summary
        .counters
        .iter()
        .map(|(name, count)| format!(", {}: {count}", name.replace('-', " ")))
        .collect();
    changes.sort_unstable();
    let noun = if rows == 1 { "row" } else { "rows" };
    format!("{rows} {noun}{} ({} ms)", changes.concat(), took.as_millis())
}

fn csv(rows: &[Vec<Value>]) -> String {
    let quoted = |value: &Value| {
        let text = cell(value);
        // Readers take the blanks around a cell for layout, unless it is in quotes.
        let is_plain = text.trim() == text && !text.contains([',', '"', '\r', '\n']);
        if is_plain { text } else { format!("\"{}\"", text.replace('"', "\"\"")) }
    };
    let line = |row: &Vec<Value>| match Vec::from_iter(row.iter().map(quoted)).join(",") {
        // An empty line is no row.
        line if line.is_empty() => "\"\"\n".to_owned(),
        line => line + "\n",
    };
    rows.iter().map(line).collect()
}

/// A cell of a CSV file. A spreadsheet would run one that begins like a formula, unless it is a number.
fn cell(value: &Value) -> String {
    let text = text(value);
    match value {
        Value::Null => String::new(),
        Value::Integer(_) | Value::Float(_) => text,
        _ => formula::guard_formulas(&text),
    }
}

/// Entities are shown as patterns, and points as calls.
fn table_cell(value: &Value) -> String {
    if needs_literal(value) { Literal(value).to_string() } else { text(value) }
}

fn needs_literal(value: &Value) -> bool {
    match value {
        Value::List(items) => items.iter().any(needs_literal),
        Value::Map(entries) => entries.values().any(needs_literal),
        other => matches!(other, Value::Node(_) | Value::Relationship(_) | Value::Path(_) | Value::Point(_)),
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.to_string(),
        value => temporal::to_text(value).unwrap_or_else(|| to_json(value).to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_cells_are_quoted_where_needed() {
        let row = ["\"\"", "a,b", "c\nd", "e"].map(|text| Value::String(text.into())).to_vec();
        assert_eq!(
            csv(&[row, vec![Value::Null], vec![Value::Null; 2]]),
            "\"\"\"\"\"\",\"a,b\",\"c\nd\",e\n\"\"\n,\n"
        );
    }

    #[test]
    fn parts_add_up_to_one_result_and_no_cell_is_a_formula() {
        let print = |form| {
            let parts = [
                Part::Columns(vec!["=a".into()]),
                Part::Rows(vec![vec![Value::Integer(-1)]]),
                Part::Rows(vec![vec![Value::String(" +b".into())]]),
                Part::Done(v1::Summary::default()),
            ];
            let mut printer = Printer::new(form);
            parts.map(|part| printer.print(&part))
        };
        assert_eq!(print(QueryOutput::Csv), ["", "'=a\n-1\n", "' +b\n", ""]);
        assert_eq!(print(QueryOutput::Table).concat(), "=a\n-1\n +b\n");
        let whole: Json = serde_json::from_str(&print(QueryOutput::Json).concat()).unwrap();
        assert_eq!(whole, json!({ "columns": ["=a"], "rows": [[-1], [" +b"]], "changes": {} }));
    }
}
