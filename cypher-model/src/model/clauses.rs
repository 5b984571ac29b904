//! Queries, reading clauses and projections.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    super::ast::{Clause, Expr, Projection, Query},
    Model, Rejection, Result, Row, Table, Value, bind, is_uniform,
};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortKey {
    Ascending(Value),
    Descending(Reverse<Value>),
}

impl Model {
    /// Runs a query. The imported variables are visible in all its clauses.
    pub(crate) fn query(&mut self, query: &Query, imports: &Row) -> Result<Table> {
        let mut table = Table::new();
        for branch in &query.branches {
            table.extend(self.clauses(branch, imports)?);
        }
        if query.is_distinct {
            let mut seen = BTreeSet::new();
            table.iter_mut().for_each(|block| block.retain(|row| seen.insert(row.clone())));
        }
        Ok(table)
    }

    fn clauses(&mut self, clauses: &[Clause], imports: &Row) -> Result<Table> {
        clauses.iter().try_fold(vec![vec![imports.clone()]], |table, clause| match clause {
            Clause::With(projection) | Clause::Return(projection) => self.project(projection, table, imports),
            _ => {
                let start = self.accesses.len();
                self.flat_map(table, |model, row| {
                    if matches!(clause, Clause::Set(_) | Clause::Foreach(..)) {
                        model.clause_start = start;
                    }
                    model.apply(clause, row)
                })
            }
        })
    }

    fn apply(&mut self, clause: &Clause, mut row: Row) -> Result<Table> {
        match clause {
            Clause::Match(pattern) => return Ok(vec![self.matches(pattern, &row)?]),
            Clause::OptionalMatch(pattern) => {
                let rows = self.matches(pattern, &row)?;
                if !rows.is_empty() {
                    return Ok(vec![rows]);
                }
                for part in &pattern.parts {
                    for var in part.elements().map(|element| element.var).chain(part.path) {
                        row.entry(var).or_insert(Value::Null);
                    }
                }
            }
            Clause::Unwind(list, var) => {
                let list = self.evaluate(list, &row)?;
                return Ok(list.items().iter().map(|item| vec![bind(&row, *var, item.clone())]).collect());
            }
            Clause::Call(imports, query) => {
                let mut table =
                    self.query(query, &imports.iter().map(|var| (*var, row[var].clone())).collect())?;
                if !query.columns().is_empty() {
                    table.iter_mut().flatten().for_each(|inner| inner.extend(row.clone()));
                    return Ok(table);
                }
            }
            Clause::Foreach(var, list, body) => {
                for item in self.operand(list, &row)?.items() {
                    self.clauses(body, &bind(&row, *var, item.clone()))?;
                }
            }
            Clause::Create(parts) => parts.iter().try_for_each(|part| self.create(part, &mut row))?,
            Clause::Merge { part, on_create, on_match } => {
                return self.merge(part, [on_create, on_match], row);
            }
            Clause::Set(assignments) => self.set(assignments, &row)?,
            Clause::RemoveProperty(var, key) => self.write_property(&row[var], key, Value::Null)?,
            Clause::RemoveLabel(var, label) => self.write_label(&row[var], label, false)?,
            Clause::Delete { detaches, targets } => {
                targets.iter().flat_map(|var| row[var].entities()).for_each(|id| self.delete(id, *detaches));
            }
            Clause::With(_) | Clause::Return(_) => unreachable!("a projection takes a whole table"),
        }
        Ok(vec![vec![row]])
    }

    fn project(&mut self, projection: &Projection, mut table: Table, imports: &Row) -> Result<Table> {
        if projection.is_grouping() {
            table = self.group(projection, table, imports)?;
        } else {
            // ORDER BY still sees the variables that no alias shadows.
            for row in table.iter_mut().flatten() {
                let columns = self.grouping_key(projection, row)?;
                row.extend(columns);
            }
        }
        if !projection.order.is_empty() {
            table = self.sort(&projection.order, table)?;
        }
        for row in table.iter_mut().flatten() {
            row.retain(|var, _| {
                imports.contains_key(var) || projection.items.iter().any(|(alias, _)| alias == var)
            });
        }
        self.flat_map(slice(projection, table)?, |model, row| {
            Ok(if model.holds(projection.predicate.as_ref(), &row)? { vec![vec![row]] } else { Table::new() })
        })
    }

    /// The values of all items that are no aggregates.
    fn grouping_key(&mut self, projection: &Projection, row: &Row) -> Result<Row> {
        let keys = projection.items.iter().filter(|(_, item)| !matches!(item, Expr::Aggregate { .. }));
        keys.map(|(alias, item)| Ok((*alias, self.evaluate(item, row)?))).collect()
    }

    /// A group takes the place of its first row.
    fn group(&mut self, projection: &Projection, table: Table, imports: &Row) -> Result<Table> {
        let aggregates: Vec<_> =
            projection.items.iter().filter(|(_, item)| matches!(item, Expr::Aggregate { .. })).collect();
        let mut output = vec![Vec::new(); table.len() + 1];
        let mut groups = BTreeMap::<Row, BTreeMap<usize, Vec<Row>>>::new();
        if aggregates.len() == projection.items.len() {
            groups.entry(Row::new()).or_default();
        }
        for (place, block) in table.into_iter().enumerate() {
            for row in block {
                groups
                    .entry(self.grouping_key(projection, &row)?)
                    .or_default()
                    .entry(place)
                    .or_default()
                    .push(row);
            }
        }
        for (mut row, blocks) in groups {
            let first = blocks.keys().next().copied().unwrap_or(0);
            let group = blocks.into_values().collect();
            for (alias, aggregate) in &aggregates {
                row.insert(*alias, self.aggregate(aggregate, &group)?);
            }
            row.extend(imports.clone());
            output[first].push(row);
        }
        Ok(output)
    }

    /// Ties have no order: a sort need not be stable.
    fn sort(&mut self, order: &[(Expr, bool)], table: Table) -> Result<Table> {
        let mut sorted = BTreeMap::<Vec<SortKey>, Vec<Row>>::new();
        for row in table.into_iter().flatten() {
            let keys = order.iter().map(|(key, descends)| {
                let value = self.evaluate(key, &row)?;
                Ok(if *descends { SortKey::Descending(Reverse(value)) } else { SortKey::Ascending(value) })
            });
            sorted.entry(keys.collect::<Result<_>>()?).or_default().push(row);
        }
        Ok(sorted.into_values().collect())
    }
}

/// `SKIP` and `LIMIT`. They may cut a block only if its rows are equal.
fn slice(projection: &Projection, mut table: Table) -> Result<Table> {
    let skip = projection.skip.unwrap_or(0);
    let wanted = skip..projection.limit.map_or(usize::MAX, |limit| skip + limit);
    let mut places = 0..;
    for block in &mut table {
        let kept = places.by_ref().take(block.len()).filter(|place| wanted.contains(place)).count();
        if kept != 0 && kept != block.len() && !is_uniform(block) {
            return Err(Rejection::OrderDependent);
        }
        block.truncate(kept);
    }
    Ok(table)
}
