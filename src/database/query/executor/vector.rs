//! Evaluates expressions for a whole batch.
//!
//! Properties, comparisons, arithmetic and logic work on columns. Every other expression is evaluated row by row, after its uses
//! of dense ids have been replaced by the values that they need.

use std::borrow::Cow;

use super::{
    Halt, Run,
    batch::{Batch, Column},
    entities::Detail,
};
use crate::{
    eval::{Values, apply_arithmetic, evaluate, holds, matches_labels, put, test_text, truth_of},
    model::{schema::EntityKind, value::Value},
    parser::ast::{Arithmetic, Comparison, LabelExpression},
    plan::{Expr, ProjectedEntry, Slot},
    projection::{DenseId, NO_ID},
};

/// The value of a condition in each row. `None` is null.
type Truths = Vec<Option<bool>>;

#[derive(Clone, Copy)]
pub(super) struct Evaluator<'a> {
    pub(super) run: &'a Run,
    pub(super) batch: &'a Batch,
}

impl<'a> Evaluator<'a> {
    pub(super) fn columns<'e>(self, exprs: impl IntoIterator<Item = &'e Expr>) -> Result<Vec<Column>, Halt> {
        exprs.into_iter().map(|expr| Ok(self.column(expr)?.into_owned())).collect()
    }

    pub(super) fn column(self, expr: &Expr) -> Result<Cow<'a, Column>, Halt> {
        let meter = &self.run.meter;
        Ok(Cow::Owned(match expr {
            Expr::Slot(slot) => return Ok(Cow::Borrowed(self.batch.column(*slot))),
            Expr::Constant(value) => Column::Constant(value.clone()),
            Expr::Parameter(name) => Column::Constant(self.run.env().parameter(name)?),
            Expr::Property(owner, name) if let Some((kind, ids)) = self.entities(owner) => {
                meter.tick(ids.len())?;
                self.run.property(kind, ids, name)?
            }
            Expr::Call(function, arguments)
                if function.name == "type"
                    && let Some((EntityKind::Relationship, ids)) = self.entities(&arguments[0]) =>
            {
                self.types(ids)
            }
            _ if self.batch.len() > 1 && expr.slots().is_empty() && !expr.is_volatile() => {
                Column::Constant(evaluate(expr, &mut Values::new(), &self.run.env())?)
            }
            Expr::Arithmetic(first, rest) => {
                let mut result = self.values(first)?.into_owned();
                for (operator, operand) in rest {
                    result = self.arithmetic(*operator, &result, &*self.values(operand)?)?;
                }
                result
            }
            _ => match self.logic(expr)? {
                Some(truths) => Column::Values(
                    truths.into_iter().map(|truth| truth.map_or(Value::Null, Value::Boolean)).collect(),
                ),
                None => self.row_by_row(expr)?,
            },
        }))
    }

    /// The same, with whole entities in place of dense ids.
    pub(super) fn values(self, expr: &Expr) -> Result<Cow<'a, Column>, Halt> {
        self.detailed(expr, Detail::Whole)
    }

    pub(super) fn detailed(self, expr: &Expr, detail: Detail) -> Result<Cow<'a, Column>, Halt> {
        match self.column(expr)? {
            Cow::Borrowed(column) => self.run.materialize(column, detail),
            owned => Ok(owned),
        }
    }

    pub(super) fn truths(self, condition: &Expr) -> Result<Truths, Halt> {
        if let Some(truths) = self.logic(condition)? {
            return Ok(truths);
        }
        let column = self.detailed(condition, Detail::Identity)?;
        (0..self.batch.len()).map(|row| Ok(truth_of(&column.value(row))?)).collect()
    }

    fn entities(self, expr: &Expr) -> Option<(EntityKind, &'a [DenseId])> {
        let Expr::Slot(slot) = expr else { return None };
        let Column::Entities(kind, ids) = self.batch.column(*slot) else { return None };
        Some((*kind, ids))
    }

    /// `None`: the expression is no condition that works on columns.
    fn logic(self, expr: &Expr) -> Result<Option<Truths>, Halt> {
        let (rows, env) = (0..self.batch.len(), self.run.env());
        let truths = match expr {
            Expr::Comparison(left, rest) if let [(comparison, right)] = &rest[..] => {
                self.compare(*comparison, left, right)?
            }
            Expr::Speculative(inner, Some(_)) => match self.truths(inner) {
                Err(Halt::Error(error)) if error.is_of_value() => return Ok(None),
                truths => truths?,
            },
            Expr::Recheck(_) if !env.memo.has_failed_speculation.get() => rows.map(|_| Some(true)).collect(),
            Expr::And(items) => self.connective(items, false)?,
            Expr::Or(items) => self.connective(items, true)?,
            Expr::Not(inner) => {
                self.truths(inner)?.into_iter().map(|truth| truth.map(|truth| !truth)).collect()
            }
            Expr::IsNull(inner) => {
                let column = self.column(inner)?;
                rows.map(|row| Some(column.is_null(row))).collect()
            }
            Expr::IsNode(slot) if let Column::Entities(EntityKind::Node, ids) = self.batch.column(*slot) => {
                ids.iter().map(|id| Some(*id != NO_ID)).collect()
            }
            Expr::Labels(owner, labels) if let Some((kind, ids)) = self.entities(owner) => {
                self.labels(kind, ids, labels)
            }
            Expr::Text(test, left, right) => {
                let (left, right) =
                    (self.detailed(left, Detail::Identity)?, self.detailed(right, Detail::Identity)?);
                let truth = |row| {
                    let (left, right) = (left.value(row), right.value(row));
                    env.meter.tick(env.meter.cost(&left) + env.meter.cost(&right))?;
                    truth_of(&test_text(*test, &left, &right, &env)?)
                };
                rows.map(truth).collect::<Result<_, _>>()?
            }
            _ => return Ok(None),
        };
        env.meter.tick(truths.len())?;
        Ok(Some(truths))
    }

    fn compare(self, comparison: Comparison, left: &Expr, right: &Expr) -> Result<Truths, Halt> {
        let is_equal = comparison == Comparison::Equal;
        if let (Some((kind, left)), Some((other, right))) = (self.entities(left), self.entities(right))
            && kind == other
            && (is_equal || comparison == Comparison::NotEqual)
        {
            let truth =
                |(a, b): (&DenseId, &DenseId)| (*a != NO_ID && *b != NO_ID).then_some((a == b) == is_equal);
            return Ok(left.iter().zip(right).map(truth).collect());
        }
        let (left, right) = (self.detailed(left, Detail::Identity)?, self.detailed(right, Detail::Identity)?);
        // Whether it holds if the left one is less, equal or greater.
        let verdicts = [1, 0, -1].map(|right| holds(comparison, &Value::Integer(0), &Value::Integer(right)));
        let verdict = |a: &i64, b: &i64| verdicts[(a.cmp(b) as i8 + 1) as usize];
        Ok(match (&*left, &*right) {
            (Column::Integers(left), Column::Integers(right)) => {
                left.iter().zip(right).map(|(a, b)| verdict(a, b)).collect()
            }
            (Column::Integers(left), Column::Constant(Value::Integer(b))) => {
                left.iter().map(|a| verdict(a, b)).collect()
            }
            (Column::Constant(Value::Integer(a)), Column::Integers(right)) => {
                right.iter().map(|b| verdict(a, b)).collect()
            }
            (left, right) => {
                let truth = |row| {
                    let (left, right) = (left.value(row), right.value(row));
                    self.run.meter.tick_comparison(&left, &right).map(|()| holds(comparison, &left, &right))
                };
                (0..self.batch.len()).map(truth).collect::<Result<_, _>>()?
            }
        })
    }

    /// AND and OR. An operand is evaluated only for the rows that no earlier one has decided.
    fn connective(self, items: &[Expr], decisive: bool) -> Result<Truths, Halt> {
        let (mut result, mut open) =
            (vec![Some(!decisive); self.batch.len()], Vec::from_iter(0..self.batch.len() as u32));
        for item in items {
            let truths = match open.len() {
                0 => break,
                all if all == self.batch.len() => self.truths(item)?,
                _ => {
                    let batch = &self.batch.select_slots(&open, &item.slots().into_iter().collect());
                    Evaluator { batch, ..self }.truths(item)?
                }
            };
            for (row, truth) in open.iter().zip(truths).filter(|(_, truth)| *truth != Some(!decisive)) {
                result[*row as usize] = truth;
            }
            open.retain(|row| result[*row as usize] != Some(decisive));
        }
        Ok(result)
    }

    fn labels(self, kind: EntityKind, ids: &[DenseId], labels: &LabelExpression) -> Truths {
        let (table, mut last) = (self.run.projection().table(kind), None);
        let truth = |id: &DenseId| {
            let tags = (*id != NO_ID).then(|| table.tags_of(*id))?;
            let (_, truth) = last.filter(|(known, _)| *known == tags).unwrap_or_else(|| {
                let has = |name: &str| tags.iter().any(|tag| **table.tags.name(*tag) == *name);
                (tags, matches_labels(labels, &has, !tags.is_empty()))
            });
            last = Some((tags, truth));
            Some(truth)
        };
        ids.iter().map(truth).collect()
    }

    fn types(self, ids: &[DenseId]) -> Column {
        let projection = self.run.projection();
        let tag = |id: &DenseId| (*id != NO_ID).then(|| projection.relationships.tags_of(*id)[0]);
        let name = |id: &DenseId| {
            tag(id).map_or(Value::Null, |tag| Value::String(projection.relationships.tags.name(tag).clone()))
        };
        match ids.split_first() {
            Some((first, rest)) if rest.iter().map(tag).eq(std::iter::repeat_n(tag(first), rest.len())) => {
                Column::Constant(name(first))
            }
            _ => ids.iter().map(name).collect(),
        }
    }

    fn arithmetic(self, operator: Arithmetic, left: &Column, right: &Column) -> Result<Column, Halt> {
        let (meter, mut result) = (&self.run.meter, Column::NULL);
        meter.tick(self.batch.len())?;
        for row in 0..self.batch.len() {
            result.push(
                row,
                apply_arithmetic(
                    operator,
                    left.value(row).into_owned(),
                    right.value(row).into_owned(),
                    meter,
                )?,
            );
        }
        Ok(result)
    }

    fn row_by_row(self, expr: &Expr) -> Result<Column, Halt> {
        let (mut expr, mut inputs) = (Cow::Borrowed(expr), Vec::new());
        if expr.slots().iter().any(|slot| matches!(self.batch.column(*slot), Column::Entities(..))) {
            self.substitute(expr.to_mut(), Detail::Whole, &mut inputs)?;
        }
        let own = expr.slots().into_iter().filter(|slot| *slot < self.first_spare_slot());
        let own: Vec<_> = own.map(|slot| (slot, self.batch.column(slot))).collect();
        let spare = (self.first_spare_slot()..).zip(inputs.iter().map(|column| &**column));
        let (columns, env) = (Vec::from_iter(own.into_iter().chain(spare)), self.run.env());
        let (mut values, mut result) = (Values::new(), Column::NULL);
        for row in 0..self.batch.len() {
            columns.iter().for_each(|(slot, column)| put(&mut values, *slot, column.value(row).into_owned()));
            result.push(row, evaluate(&expr, &mut values, &env)?);
        }
        Ok(result)
    }

    fn first_spare_slot(self) -> Slot {
        self.run.width.max(self.batch.columns.len())
    }

    /// Replaces each use of dense ids by a spare slot, and adds that slot's column. `detail` is what the parent needs of an entity.
    fn substitute(
        self,
        expr: &mut Expr,
        detail: Detail,
        inputs: &mut Vec<Cow<'a, Column>>,
    ) -> Result<(), Halt> {
        let is_dense = |operand: &Expr| self.entities(operand).is_some();
        let column = match &*expr {
            Expr::Slot(_) if is_dense(expr) => self.detailed(expr, detail)?,
            Expr::Property(owner, _) | Expr::Labels(owner, _) if is_dense(owner) => self.column(expr)?,
            Expr::IsNode(slot) if is_dense(&Expr::Slot(*slot)) => {
                inputs.push(self.detailed(&Expr::Slot(*slot), Detail::Identity)?);
                *expr = Expr::IsNode(self.first_spare_slot() + inputs.len() - 1);
                return Ok(());
            }
            Expr::MapProjection(_, entries) if !entries.contains(&ProjectedEntry::All) => {
                let mut details = std::iter::once(Detail::Identity).chain(std::iter::repeat(Detail::Whole));
                return self.substitute_operands(expr, &mut details, inputs);
            }
            _ => {
                let detail = match &*expr {
                    Expr::Comparison(..) | Expr::In(..) | Expr::IsNull(_) => Detail::Identity,
                    Expr::Call(function, _) if matches!(function.name, "id" | "elementId" | "type") => {
                        Detail::Identity
                    }
                    Expr::Call(function, _) if function.name == "labels" => Detail::Labels,
                    _ => Detail::Whole,
                };
                return self.substitute_operands(expr, &mut std::iter::repeat(detail), inputs);
            }
        };
        inputs.push(column);
        *expr = Expr::Slot(self.first_spare_slot() + inputs.len() - 1);
        Ok(())
    }

    fn substitute_operands(
        self,
        expr: &mut Expr,
        details: &mut dyn Iterator<Item = Detail>,
        inputs: &mut Vec<Cow<'a, Column>>,
    ) -> Result<(), Halt> {
        let mut outcome = Ok(());
        expr.each_child_mut(&mut |operand| {
            if outcome.is_ok() {
                outcome = self.substitute(operand, details.next().unwrap_or(Detail::Whole), inputs);
            }
        });
        outcome
    }
}
