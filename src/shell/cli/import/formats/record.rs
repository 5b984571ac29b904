//! From a row of a table to a node or an edge.

use kotoba_rpc::error::ClusterError;

use super::{
    Content, Load, Missing, Options,
    cells::{MISSING_MARKS, Notation, Type, digits},
    header::{Column, Header, Role},
    numbers::{SIGNS, either_sign},
    spaced,
    survey::Inference,
};
use crate::{
    files::{
        formula,
        rows::{Cell, CellKind, Row},
        wrong,
    },
    import::args::Decimal,
};

pub(super) struct RecordReader<'r> {
    pub(super) header: &'r Header,
    /// One for each column.
    pub(super) columns: Vec<Inference>,
    /// `query --output csv` has put a `'` before whatever looks like a formula.
    pub(super) has_guards: bool,
    pub(super) options: &'r Options,
}

impl RecordReader<'_> {
    /// `content` has the properties that are not in cells.
    pub(super) fn take(&self, row: &Row, mut content: Content, load: &mut Load) -> Result<(), ClusterError> {
        let Header { columns, is_typed, is_apoc, is_guarded, is_padded, .. } = self.header;
        let (mut key, mut from, mut to, mut kind) = (None, None, None, None);
        for (place, ((column, inference), cell)) in
            columns.iter().zip(&self.columns).zip(&row.cells).enumerate()
        {
            let (holds, text) = (&inference.holds, if *is_typed { &cell.text } else { cell.text.trim() });
            // APOC quotes the cells of properties that an entity lacks.
            let is_empty_string = || {
                *is_typed
                    && !is_apoc
                    && cell.is_quoted
                    && column.role == Role::Property
                    && *holds == Type::Text
            };
            if (text.is_empty() && !is_empty_string())
                || self.options.is_null(text)
                || (inference.drops_marks && MISSING_MARKS.contains(&text))
            {
                continue;
            }
            // Blanks are data in a column that is declared as text, in quotes, and in a workbook.
            let is_verbatim = column.role == Role::Property && column.holds == Some(Type::Text) && !is_padded;
            let is_enclosed = column.role == Role::Property
                && *holds == Type::Text
                && (cell.is_quoted || cell.kind == CellKind::Text);
            let text =
                if is_verbatim || is_enclosed { cell.padded.as_deref().unwrap_or(&cell.text) } else { text };
            let unguard = if *is_guarded { formula::unguard } else { formula::unguard_formulas };
            let unguarded = ((*is_guarded || self.has_guards) && text.contains('\'')).then(|| unguard(text));
            let text = &*column.completed(unguarded.as_deref().unwrap_or(text));
            let is_integer_end =
                matches!(column.role, Role::From | Role::To) && column.holds == Some(Type::Int);
            let text = text.strip_suffix(".0").filter(|_| is_integer_end).unwrap_or(text);
            let notation = self.notation(cell, inference)?;
            // Several columns make one key.
            let join =
                |before: Option<String>| Some(spaced(before.as_deref().or(column.space.as_deref()), text));
            match column.role {
                Role::Property if column.name.is_empty() && column.holds.is_none() => {
                    holds.put(&format!("column {}", place + 1), text, notation, &mut content)?;
                }
                Role::Property => holds.put(&column.name, text, notation, &mut content)?,
                Role::Key => {
                    key = join(key);
                    content.marks.labels.extend(column.option("label").map(str::to_owned));
                    if !column.name.is_empty() {
                        holds.put(&column.name, text, notation, &mut content)?;
                    }
                }
                Role::Labels => content.marks.labels.extend(labels(text)),
                Role::From => from = join(from),
                Role::To => to = join(to),
                Role::Type => kind = Some(text.to_owned()),
                Role::EdgeKey => content.marks.edge_key = Some(text.to_owned()),
                Role::Ignored => {}
            }
        }
        match (key, from, to) {
            (_, Some(from), Some(to)) => self.options.edge(load, row.line, [&from, &to], kind, content),
            (Some(key), None, None) => self.options.node(load, row.line, &key, content),
            (None, None, None) if columns.iter().any(|column| column.role == Role::Key) => {
                let is_null = |(column, cell): (&Column, &Cell)| {
                    column.role == Role::Key && self.options.is_null(cell.text.trim())
                };
                Err(wrong(match columns.iter().zip(&row.cells).any(is_null) {
                    true => {
                        "the row has no key, because --null names it: leave that mark out, or change the key"
                    }
                    false => "the row has no key: give it one, or remove it",
                }))
            }
            _ if self.options.missing_nodes == Some(Missing::Skip) => {
                load.skip(row.line, "an end of the edge is blank");
                Ok(())
            }
            _ => Err(wrong("an end of the edge is blank: --missing-nodes skip leaves such rows out")),
        }
    }

    /// A workbook's numbers have a point, but its texts are as somebody typed them.
    fn notation(&self, cell: &Cell, inference: &Inference) -> Result<Notation, ClusterError> {
        if cell.kind != CellKind::Text || !matches!(inference.holds, Type::Int | Type::Float) {
            return Ok(inference.notation);
        }
        let decimal = match (self.options.decimal, SIGNS.map(|sign| digits(cell.text.trim(), sign))) {
            (Some(named), _) => named,
            (None, [Some(point), Some(comma)]) if point != comma => return Err(either_sign(&cell.text)),
            (None, [None, Some(_)]) => Decimal::Comma,
            (None, _) => Decimal::Point,
        };
        Ok(Notation { decimal, ..inference.notation })
    }
}

/// `A;B`, `:A:B`, or JSON where a label has such signs.
pub(super) fn labels(text: &str) -> Vec<String> {
    let split = text
        .split(if text.starts_with(':') { ':' } else { ';' })
        .map(str::trim)
        .filter(|label| !label.is_empty());
    let listed = text.starts_with('[').then(|| serde_json::from_str(text).ok()).flatten();
    listed.unwrap_or_else(|| split.map(str::to_owned).collect())
}
