//! The Parquet type of a property: the narrowest one that holds all its values. JSON text holds any.

use std::sync::Arc;

use kotoba_query::{DateTime, LocalDateTime, Value, Zone, temporal};
use kotoba_rpc::wire::json::to_json;
use parquet::{
    basic::{LogicalType, Repetition, TimeUnit, Type as Physical},
    data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType, Int32Type, Int64Type},
    errors::ParquetError,
    file::writer::SerializedColumnWriter,
    schema::types::{Type, TypePtr},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scalar {
    Boolean,
    /// Integers that a float holds exactly.
    SmallInteger,
    Integer,
    Float,
    Text,
    Bytes,
    Date,
    LocalTimestamp,
    Timestamp,
    /// Temporal values as ISO 8601 text.
    Temporal,
    Json,
}

/// What is known of a column's values.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Column {
    /// `None` before the first value.
    is_list: Option<bool>,
    /// Of the values, or of the items of lists. `None` before the first one.
    scalar: Option<Scalar>,
    has_integers: bool,
    /// A date-time is not in UTC.
    has_zones: bool,
    /// The type of the temporal values. `string` if they have several.
    temporal: Option<&'static str>,
}

impl Scalar {
    fn of(value: &Value) -> Self {
        match value {
            Value::Boolean(_) => Self::Boolean,
            Value::Integer(number) if number.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS => {
                Self::SmallInteger
            }
            Value::Integer(_) => Self::Integer,
            Value::Float(_) => Self::Float,
            Value::String(_) => Self::Text,
            Value::Bytes(_) => Self::Bytes,
            Value::Date(_) if days(value).is_some() => Self::Date,
            Value::LocalDateTime(_) if integer(value).is_some() => Self::LocalTimestamp,
            Value::DateTime(_) if integer(value).is_some() => Self::Timestamp,
            _ if temporal::to_text(value).is_some() => Self::Temporal,
            _ => Self::Json,
        }
    }

    fn with(self, other: Self) -> Self {
        let is_temporal =
            |own| matches!(own, Self::Date | Self::LocalTimestamp | Self::Timestamp | Self::Temporal);
        match (self, other) {
            _ if self == other => self,
            (Self::SmallInteger, wider @ (Self::Integer | Self::Float))
            | (wider @ (Self::Integer | Self::Float), Self::SmallInteger) => wider,
            _ if is_temporal(self) && is_temporal(other) => Self::Temporal,
            _ => Self::Json,
        }
    }

    fn types(self) -> (Physical, Option<LogicalType>) {
        match self {
            Self::Boolean => (Physical::BOOLEAN, None),
            Self::SmallInteger | Self::Integer => (Physical::INT64, None),
            Self::Float => (Physical::DOUBLE, None),
            Self::Text | Self::Temporal | Self::Json => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
            Self::Bytes => (Physical::BYTE_ARRAY, None),
            Self::Date => (Physical::INT32, Some(LogicalType::Date)),
            Self::LocalTimestamp | Self::Timestamp => {
                (Physical::INT64, Some(LogicalType::timestamp(self == Self::Timestamp, TimeUnit::MICROS)))
            }
        }
    }
}

impl Column {
    pub(super) fn widen(&mut self, value: &Value) {
        let is_list = matches!(value, Value::List(_));
        if *self.is_list.get_or_insert(is_list) != is_list {
            self.scalar = Some(Scalar::Json);
        }
        let items = if let Value::List(items) = value { &items[..] } else { std::slice::from_ref(value) };
        self.scalar = items.iter().map(Scalar::of).chain(self.scalar).reduce(Scalar::with);
        for item in items {
            self.has_integers |= matches!(item, Value::Integer(_));
            self.has_zones |=
                matches!(item, Value::DateTime(DateTime { zone, .. }) if *zone != Zone::Offset(0));
            if let Some(kind) = temporal_type(item) {
                self.temporal =
                    Some(if self.temporal.is_none_or(|other| other == kind) { kind } else { "string" });
            }
        }
    }

    /// Why its values do not come back as they were.
    pub(super) fn loss(self) -> Option<&'static str> {
        match self.scalar() {
            Scalar::Float if self.has_integers => Some("has integers as floats"),
            Scalar::Timestamp if self.has_zones => Some("has lost its time zones"),
            Scalar::Temporal => Some("has temporal values as text"),
            Scalar::Json => Some("has points, maps or mixed types as JSON text"),
            _ => None,
        }
    }

    /// The type of `import` that comes closest to its values.
    pub(super) fn type_name(self) -> String {
        let scalar = match self.scalar() {
            Scalar::Boolean => "boolean",
            Scalar::SmallInteger | Scalar::Integer => "int",
            Scalar::Float => "float",
            Scalar::Text | Scalar::Bytes | Scalar::Json => "string",
            Scalar::Date | Scalar::LocalTimestamp | Scalar::Timestamp | Scalar::Temporal => {
                self.temporal.unwrap_or("string")
            }
        };
        format!("{scalar}{}", if self.has_lists() { "[]" } else { "" })
    }

    fn scalar(self) -> Scalar {
        self.scalar.unwrap_or(Scalar::Text)
    }

    fn has_lists(self) -> bool {
        self.is_list == Some(true) && self.scalar() != Scalar::Json
    }

    pub(super) fn field(self, name: &str) -> Result<TypePtr, ParquetError> {
        let (physical, logical) = self.scalar().types();
        let scalar = |name, repetition| {
            let field = Type::primitive_type_builder(name, physical).with_logical_type(logical.clone());
            field.with_repetition(repetition).build().map(Arc::new)
        };
        if !self.has_lists() {
            return scalar(name, Repetition::OPTIONAL);
        }
        let items = Type::group_type_builder("list").with_repetition(Repetition::REPEATED);
        let items = Arc::new(items.with_fields(vec![scalar("element", Repetition::REQUIRED)?]).build()?);
        let list = Type::group_type_builder(name).with_logical_type(Some(LogicalType::List));
        list.with_repetition(Repetition::OPTIONAL).with_fields(vec![items]).build().map(Arc::new)
    }

    /// Writes the cells of one row group. All their values have widened this column.
    #[expect(clippy::cast_precision_loss, reason = "a column of floats has only small integers")]
    pub(super) fn write(
        self,
        writer: &mut SerializedColumnWriter<'_>,
        cells: &mut dyn Iterator<Item = Option<&Value>>,
    ) -> Result<(), ParquetError> {
        let cells = Cells::of(cells, self.has_lists());
        let text = |text: String| ByteArray::from(text.into_bytes());
        match self.scalar() {
            Scalar::Boolean => cells.write::<BoolType>(writer, |value| Some(*value == Value::Boolean(true))),
            Scalar::SmallInteger | Scalar::Integer | Scalar::LocalTimestamp | Scalar::Timestamp => {
                cells.write::<Int64Type>(writer, integer)
            }
            Scalar::Float => cells.write::<DoubleType>(writer, |value| match value {
                Value::Float(number) => Some(*number),
                _ => integer(value).map(|number| number as f64),
            }),
            Scalar::Date => cells.write::<Int32Type>(writer, days),
            Scalar::Text | Scalar::Bytes | Scalar::Temporal => {
                cells.write::<ByteArrayType>(writer, |value| match value {
                    Value::String(own) => Some(text(own.to_string())),
                    Value::Bytes(bytes) => Some(bytes.to_vec().into()),
                    _ => temporal::to_text(value).map(text),
                })
            }
            Scalar::Json => {
                cells.write::<ByteArrayType>(writer, |value| Some(text(to_json(value).to_string())))
            }
        }
    }
}

/// Cells in Parquet's striped form.
struct Cells<'v> {
    values: Vec<&'v Value>,
    /// 0 for null, 1 for a scalar or an empty list, 2 for an item.
    definitions: Vec<i16>,
    /// 1 for each item but the first of its list. `None` without lists.
    repetitions: Option<Vec<i16>>,
}

impl<'v> Cells<'v> {
    fn of(cells: &mut dyn Iterator<Item = Option<&'v Value>>, has_lists: bool) -> Self {
        let (mut values, mut definitions, mut repetitions) = (Vec::new(), Vec::new(), Vec::new());
        for cell in cells {
            match cell {
                Some(Value::List(items)) if has_lists && !items.is_empty() => {
                    values.extend(items.iter());
                    definitions.extend(items.iter().map(|_| 2));
                    repetitions.extend((0..items.len()).map(|place| i16::from(place > 0)));
                }
                _ => {
                    values.extend(cell.filter(|_| !has_lists));
                    definitions.push(i16::from(cell.is_some()));
                    repetitions.push(0);
                }
            }
        }
        Self { values, definitions, repetitions: has_lists.then_some(repetitions) }
    }

    fn write<T: DataType>(
        self,
        writer: &mut SerializedColumnWriter<'_>,
        convert: impl Fn(&Value) -> Option<T::T>,
    ) -> Result<(), ParquetError> {
        let convert = |value| convert(value).expect("the column's type holds all its values");
        let values: Vec<_> = self.values.into_iter().map(convert).collect();
        writer
            .typed::<T>()
            .write_batch(&values, Some(&self.definitions), self.repetitions.as_deref())
            .map(drop)
    }
}

/// An integer, or a timestamp in whole microseconds: Spark reads no nanoseconds.
fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::Integer(number) => Some(*number),
        Value::LocalDateTime(LocalDateTime { seconds, nanoseconds })
        | Value::DateTime(DateTime { seconds, nanoseconds, .. })
            if nanoseconds % 1000 == 0 =>
        {
            seconds.checked_mul(1_000_000)?.checked_add(i64::from(nanoseconds / 1000))
        }
        _ => None,
    }
}

fn days(value: &Value) -> Option<i32> {
    if let Value::Date(date) = value { date.days.try_into().ok() } else { None }
}

fn temporal_type(value: &Value) -> Option<&'static str> {
    Some(match value {
        Value::Date(_) => "date",
        Value::LocalTime(_) => "localtime",
        Value::Time(_) => "time",
        Value::LocalDateTime(_) => "localdatetime",
        Value::DateTime(_) => "datetime",
        Value::Duration(_) => "duration",
        _ => return None,
    })
}
