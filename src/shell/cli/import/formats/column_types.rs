//! Checks that the tables of one import agree on the type of a column. Each is surveyed alone, so `10115` would be an integer in one
//! part of a table, and a text in the part that also has `01067`.

use std::collections::BTreeMap;

use super::{
    cells::Type,
    header::{Column, Header, Role},
    survey::Survey,
};

/// By whether the table has edges, and by the column's name: each use, with the first file that has it.
#[derive(Default)]
pub(in crate::import) struct ColumnTypes(BTreeMap<(bool, String), Vec<(Usage, String)>>);

#[derive(PartialEq)]
struct Usage {
    holds: Type,
    is_declared: bool,
    /// A cell looks like a number, a boolean or a date.
    has_values: bool,
    /// A hash of the names of the table's columns.
    table: blake3::Hash,
}

impl ColumnTypes {
    /// Notes the types of a table. Returns what is said about each column that disagrees with an earlier file.
    pub(super) fn add<'c>(
        &mut self,
        file: &str,
        header: &Header,
        columns: impl Iterator<Item = (&'c Column, &'c Survey, &'c Type)>,
    ) -> Vec<String> {
        let mut names = Vec::from_iter(header.columns.iter().map(|column| column.name.as_str()));
        names.sort_unstable();
        let (table, has_edges) = (blake3::hash(names.join("\n").as_bytes()), header.has(Role::From));
        let mut doubts = Vec::new();
        for (column, survey, holds) in columns {
            let is_declared = column.holds.is_some();
            let is_stored = matches!(column.role, Role::Property | Role::Key) && !column.name.is_empty();
            if !is_stored || (survey.is_empty() && !is_declared) {
                continue;
            }
            let own = Usage { holds: holds.clone(), is_declared, has_values: survey.has_values(), table };
            let earlier = self.0.entry((has_edges, column.name.clone())).or_default();
            if let Some((other, file)) = earlier.iter().find(|(other, _)| own.contradicts(other)) {
                let wider = match (holds, &other.holds) {
                    (Type::Temporal("date"), wider @ Type::Temporal("localdatetime"))
                    | (wider @ Type::Temporal("localdatetime"), Type::Temporal("date")) => wider,
                    _ => &Type::Text,
                };
                doubts.push(format!(
                    "column {:?} is read as {holds} here, and as {} in {file}: say {}, or import unrelated tables one by one",
                    column.name,
                    other.holds,
                    column.declare(wider)
                ));
            } else if earlier.iter().all(|(other, _)| *other != own) {
                earlier.push((own, file.to_owned()));
            }
        }
        doubts
    }
}

impl Usage {
    fn contradicts(&self, other: &Self) -> bool {
        // Statements compare integers and floats by their values.
        let is_number = |usage: &Self| matches!(usage.holds, Type::Int | Type::Float);
        let agrees = self.holds == other.holds || (is_number(self) && is_number(other));
        let has_values_as_text = |usage: &Self| usage.holds == Type::Text && usage.has_values;
        let is_related = self.table == other.table || has_values_as_text(self) || has_values_as_text(other);
        is_related && !agrees && !(self.is_declared && other.is_declared)
    }
}
