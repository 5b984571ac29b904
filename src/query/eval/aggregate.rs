//! Functions over many rows.

use std::sync::Arc;

use super::{
    super::{error::Error, plan::Expr, syntax::ast::Arithmetic, value::Value},
    Environment, Same, Values,
    arithmetic::{apply, to_float},
    evaluate, lists, order, text,
};
use crate::hashed::HashSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AggregateKind {
    /// `count(*)`
    CountRows,
    Count,
    Sum,
    Average,
    Min,
    Max,
    Collect,
    StandardDeviation,
    /// Of all there are, not of a sample.
    StandardDeviationP,
    PercentileContinuous,
    PercentileDiscrete,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Aggregate {
    pub(crate) kind: AggregateKind,
    pub(crate) is_distinct: bool,
    pub(crate) arguments: Vec<Expr>,
}

impl Aggregate {
    /// Whether it follows from a few figures of each portion of the rows.
    pub(crate) fn has_parts(&self) -> bool {
        use AggregateKind::{Average, Count, CountRows, Max, Min, Sum};
        !self.is_distinct && matches!(self.kind, CountRows | Count | Sum | Average | Min | Max)
    }
}

impl AggregateKind {
    /// The function with this name, which takes that many arguments.
    pub(crate) fn named(name: &str) -> Option<(Self, usize)> {
        Some(match name.to_ascii_lowercase().as_str() {
            "count" => (Self::Count, 1),
            "sum" => (Self::Sum, 1),
            "avg" => (Self::Average, 1),
            "min" => (Self::Min, 1),
            "max" => (Self::Max, 1),
            "collect" => (Self::Collect, 1),
            "stdev" => (Self::StandardDeviation, 1),
            "stdevp" => (Self::StandardDeviationP, 1),
            "percentilecont" => (Self::PercentileContinuous, 2),
            "percentiledisc" => (Self::PercentileDiscrete, 2),
            _ => return None,
        })
    }
}

/// An aggregation so far.
#[derive(Debug)]
pub(crate) struct Accumulator {
    seen: Option<HashSet<Same>>,
    count: u64,
    /// The sum, the smallest or the largest.
    value: Value,
    values: Vec<Value>,
    /// Of a percentile.
    fraction: Option<f64>,
}

impl Accumulator {
    pub(crate) fn new(aggregate: &Aggregate) -> Self {
        let seen = aggregate.is_distinct.then(HashSet::default);
        Self { seen, count: 0, value: Value::Null, values: Vec::new(), fraction: None }
    }

    /// Takes a row. Returns the value that it now remembers, if any.
    pub(crate) fn add(
        &mut self,
        aggregate: &Aggregate,
        row: &mut Values,
        env: &Environment<'_>,
    ) -> Result<Option<Value>, Error> {
        let Some(argument) = aggregate.arguments.first() else {
            self.count += 1;
            return Ok(None);
        };
        if let Some(fraction) = aggregate.arguments.get(1) {
            self.fraction = Some(percentile(&evaluate(fraction, row, env)?)?);
        }
        let value = evaluate(argument, row, env)?;
        if value == Value::Null {
            return Ok(None);
        }
        if let Some(seen) = &mut self.seen
            && !seen.insert(Same(value.clone()))
        {
            return Ok(None);
        }
        self.count += 1;
        let seen = self.seen.is_some().then(|| value.clone());
        let is_better = |wanted| order(&value, &self.value) == wanted || self.value == Value::Null;
        match aggregate.kind {
            AggregateKind::CountRows | AggregateKind::Count => {}
            AggregateKind::Sum | AggregateKind::Average => {
                let value = match number(value)? {
                    // Their sum may be too large for an integer.
                    Value::Integer(whole) if aggregate.kind == AggregateKind::Average => {
                        Value::Float(to_float(whole))
                    }
                    other => other,
                };
                let sum = std::mem::replace(&mut self.value, Value::Null);
                self.value = if sum == Value::Null { value } else { apply(Arithmetic::Add, sum, value)? };
            }
            AggregateKind::Min if is_better(std::cmp::Ordering::Less) => self.value = value,
            AggregateKind::Max if is_better(std::cmp::Ordering::Greater) => self.value = value,
            AggregateKind::Min | AggregateKind::Max => {}
            AggregateKind::Collect => {
                lists::check_depth(&value)?;
                self.values.push(value.clone());
                return Ok(Some(value));
            }
            _ => {
                self.values.push(number(value.clone())?);
                return Ok(Some(value));
            }
        }
        Ok(seen)
    }

    pub(crate) fn finish(mut self, aggregate: &Aggregate) -> Result<Value, Error> {
        let count = i64::try_from(self.count).unwrap_or(i64::MAX);
        match aggregate.kind {
            AggregateKind::CountRows | AggregateKind::Count => Ok(Value::Integer(count)),
            AggregateKind::Sum if count == 0 => Ok(Value::Integer(0)),
            AggregateKind::Sum | AggregateKind::Min | AggregateKind::Max => Ok(self.value),
            AggregateKind::Average if count == 0 => Ok(Value::Null),
            AggregateKind::Average => apply(Arithmetic::Divide, self.value, Value::Float(to_float(count))),
            AggregateKind::Collect => Ok(Value::List(Arc::new(self.values))),
            AggregateKind::StandardDeviation => Ok(Value::Float(deviation(&self.values, 1.0))),
            AggregateKind::StandardDeviationP => Ok(Value::Float(deviation(&self.values, 0.0))),
            AggregateKind::PercentileContinuous | AggregateKind::PercentileDiscrete => {
                self.values.sort_by(order);
                Ok(match self.fraction {
                    Some(fraction) if !self.values.is_empty() => pick(&self.values, fraction, aggregate.kind),
                    _ => Value::Null,
                })
            }
        }
    }
}

fn number(value: Value) -> Result<Value, Error> {
    match value {
        Value::Integer(_) | Value::Float(_) | Value::Duration(_) => Ok(value),
        other => Err(Error::type_mismatch(format!("Expected a number, got {}", text::kind_name(&other)))),
    }
}

fn float(value: &Value) -> f64 {
    match value {
        Value::Integer(number) => to_float(*number),
        Value::Float(number) => *number,
        _ => f64::NAN,
    }
}

fn percentile(value: &Value) -> Result<f64, Error> {
    let fraction = float(value);
    if (0.0..=1.0).contains(&fraction) {
        return Ok(fraction);
    }
    let message = format!("A percentile is between 0.0 and 1.0, not {}", text::show(value));
    Err(Error::run(Error::ARGUMENT, "NumberOutOfRange", message))
}

fn deviation(values: &[Value], correction: f64) -> f64 {
    #[expect(clippy::cast_precision_loss, reason = "no list has 2^53 items")]
    let count = values.len() as f64;
    if count <= correction {
        return 0.0;
    }
    let mean = values.iter().map(float).sum::<f64>() / count;
    let squares: f64 = values.iter().map(|value| (float(value) - mean).powi(2)).sum();
    (squares / (count - correction)).sqrt()
}

#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "within the list"
)]
fn pick(sorted: &[Value], fraction: f64, kind: AggregateKind) -> Value {
    let last = sorted.len() - 1;
    if kind == AggregateKind::PercentileDiscrete {
        let place = (fraction * sorted.len() as f64).ceil() as usize;
        return sorted[place.saturating_sub(1).min(last)].clone();
    }
    let place = fraction * last as f64;
    let (below, above) =
        (float(&sorted[place.floor() as usize]), float(&sorted[(place.ceil() as usize).min(last)]));
    Value::Float(below + (above - below) * place.fract())
}
