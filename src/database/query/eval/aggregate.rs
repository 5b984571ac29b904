//! Aggregate functions.

use std::{cmp::Ordering, sync::Arc};

use crate::{
    eval::arithmetic::apply,
    model::value::to_float,
    model::{
        compare::order,
        error::Error,
        meter::{MemoryReservation, Meter},
        text,
        value::Value,
    },
    parser::ast::Arithmetic,
    plan::Expr,
};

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
    /// The population standard deviation.
    StandardDeviationP,
    PercentileContinuous,
    PercentileDiscrete,
    /// `gds.graph.project`: its values in a compact encoding, for a procedure that follows.
    Project,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Aggregate {
    pub(crate) kind: AggregateKind,
    pub(crate) is_distinct: bool,
    pub(crate) arguments: Vec<Expr>,
}

impl Aggregate {
    /// Whether it can be computed from partial aggregates.
    pub(crate) fn has_parts(&self) -> bool {
        use AggregateKind::{Average, Count, CountRows, Max, Min, Sum};
        !self.is_distinct && matches!(self.kind, CountRows | Count | Sum | Average | Min | Max)
    }

    pub(crate) fn ignores_duplicates(&self) -> bool {
        self.is_distinct || matches!(self.kind, AggregateKind::Min | AggregateKind::Max)
    }
}

/// The running state of an aggregate.
#[derive(Debug)]
pub(crate) struct Accumulator {
    count: u64,
    /// The sum, the smallest or the largest.
    value: Value,
    /// The most bytes that `value` has had: so many are charged.
    value_bytes: usize,
    values: Vec<Value>,
    #[expect(clippy::box_collection, reason = "each group of any aggregate has this field")]
    encoded: Option<Box<Vec<u8>>>,
    /// Of a percentile.
    fraction: Option<f64>,
}

impl Default for Accumulator {
    fn default() -> Self {
        Self {
            count: 0,
            value: Value::Null,
            value_bytes: 0,
            values: Vec::new(),
            encoded: None,
            fraction: None,
        }
    }
}

impl Accumulator {
    pub(crate) fn set_fraction(&mut self, fraction: &Value) -> Result<(), Error> {
        percentile(fraction).map(|fraction| self.fraction = Some(fraction))
    }

    /// Adds a value with a multiplicity, and charges the memory that is retained.
    #[inline]
    pub(crate) fn add(
        &mut self,
        kind: AggregateKind,
        value: Value,
        weight: u64,
        meter: &Meter,
        memory: &mut MemoryReservation,
    ) -> Result<(), Error> {
        const NAME: &str = "Aggregation";
        if matches!(value, Value::Null) {
            return Ok(());
        }
        self.count = self.count.saturating_add(weight);
        match kind {
            AggregateKind::CountRows | AggregateKind::Count => {}
            AggregateKind::Sum | AggregateKind::Average => {
                let mut value = match number(value)? {
                    // Their sum may be too large for an integer.
                    Value::Integer(whole) if kind == AggregateKind::Average => Value::Float(to_float(whole)),
                    other => other,
                };
                if weight > 1 {
                    value = apply(
                        Arithmetic::Multiply,
                        value,
                        Value::Integer(i64::try_from(weight).unwrap_or(i64::MAX)),
                        meter,
                    )?;
                }
                self.value = match std::mem::replace(&mut self.value, Value::Null) {
                    Value::Null => value,
                    sum => apply(Arithmetic::Add, sum, value, meter)?,
                };
            }
            AggregateKind::Min | AggregateKind::Max => {
                meter.tick_comparison(&value, &self.value)?;
                let better = if kind == AggregateKind::Min { Ordering::Less } else { Ordering::Greater };
                if matches!(self.value, Value::Null) || order(&value, &self.value) == better {
                    let growth = meter.size(&value).bytes.saturating_sub(self.value_bytes);
                    memory.add(growth, NAME, meter)?;
                    (self.value, self.value_bytes) = (value, self.value_bytes + growth);
                }
            }
            AggregateKind::Project => self.encode(&value, weight, meter, memory)?,
            _ if kind == AggregateKind::Collect || matches!(value, Value::Integer(_) | Value::Float(_)) => {
                for _ in 1..weight {
                    meter.tick(1)?;
                    memory.push(&mut self.values, value.clone(), NAME, meter)?;
                }
                memory.push(&mut self.values, value, NAME, meter)?;
            }
            _ => return Err(no_number(&value)),
        }
        Ok(())
    }

    #[inline(never)]
    fn encode(
        &mut self,
        value: &Value,
        weight: u64,
        meter: &Meter,
        memory: &mut MemoryReservation,
    ) -> Result<(), Error> {
        const NAME: &str = "gds.graph.project()";
        let _copy = meter.reserve(meter.encoded_bytes(std::slice::from_ref(value))?, NAME)?;
        let bytes = postcard::to_vec(value).expect("plain data always encodes");
        for _ in 0..weight {
            meter.tick(1)?;
            memory.add(2 * bytes.len(), NAME, meter)?;
            self.encoded.get_or_insert_default().extend(&bytes);
        }
        Ok(())
    }

    pub(crate) fn finish(mut self, aggregate: &Aggregate, meter: &Meter) -> Result<Value, Error> {
        meter.tick(1 + 4 * self.values.len())?;
        let count = i64::try_from(self.count).unwrap_or(i64::MAX);
        match aggregate.kind {
            AggregateKind::CountRows | AggregateKind::Count => Ok(Value::Integer(count)),
            AggregateKind::Sum if count == 0 => Ok(Value::Integer(0)),
            AggregateKind::Sum | AggregateKind::Min | AggregateKind::Max => Ok(self.value),
            AggregateKind::Average if count == 0 => Ok(Value::Null),
            AggregateKind::Average => {
                apply(Arithmetic::Divide, self.value, Value::Float(to_float(count)), meter)
            }
            AggregateKind::Collect => meter.adopt(Value::List(Arc::new(self.values)), "collect()"),
            AggregateKind::Project => meter.adopt(
                self.encoded.map_or(Value::Null, |bytes| Value::Bytes((*bytes).into())),
                "gds.graph.project()",
            ),
            AggregateKind::StandardDeviation => Ok(Value::Float(deviation(&self.values, 1.0))),
            AggregateKind::StandardDeviationP => Ok(Value::Float(deviation(&self.values, 0.0))),
            AggregateKind::PercentileContinuous | AggregateKind::PercentileDiscrete => {
                Ok(match self.fraction {
                    Some(fraction) if !self.values.is_empty() => {
                        pick(&mut self.values, fraction, aggregate.kind)
                    }
                    _ => Value::Null,
                })
            }
        }
    }
}

fn number(value: Value) -> Result<Value, Error> {
    match value {
        Value::Integer(_) | Value::Float(_) | Value::Duration(_) => Ok(value),
        other => Err(no_number(&other)),
    }
}

fn no_number(value: &Value) -> Error {
    Error::type_mismatch(format!("Expected a number, got {}", text::kind_name(value)))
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
fn pick(values: &mut [Value], fraction: f64, kind: AggregateKind) -> Value {
    let (count, last) = (values.len(), values.len() - 1);
    let mut nth = |place: usize| values.select_nth_unstable_by(place.min(last), order).1.clone();
    if kind == AggregateKind::PercentileDiscrete {
        return nth(((fraction * count as f64).ceil() as usize).saturating_sub(1));
    }
    let place = fraction * last as f64;
    let [below, above] = [place.floor(), place.ceil()].map(|place| float(&nth(place as usize)));
    Value::Float(if below == above { below } else { below + (above - below) * place.fract() })
}
