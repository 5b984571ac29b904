//! Parquet: a node or an edge a row, with the types that the file declares.

use std::{collections::BTreeMap, convert::Infallible, fmt::Display, fs::File, iter, sync::Arc};

use kotoba_graph::Cid;
use kotoba_isolation::values::to_properties;
use kotoba_query::{Date, DateTime, Duration, LocalDateTime, LocalTime, Map, Value, Zone, temporal};
use kotoba_rpc::{error::ClusterError, wire::json::to_json};
use parquet::{
    basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical},
    file::{
        metadata::ParquetMetaData,
        reader::{FileReader as _, SerializedFileReader},
    },
    record::{self, Field},
    schema::types::Type as Schema,
};
use serde_json::Value as Json;

use super::{
    Content, Load, Options,
    cells::{Notation, Type},
    header::{self, Header, Role},
    numbers::FLOAT_DIGITS,
    panics::contain,
    parquet_pages,
    record::RecordReader,
    survey::{Inference, declare, shell_word},
};
use crate::{
    export::LOSSES_KEY,
    files::{
        at,
        rows::{Cell, Row},
        unreadable, wrong,
    },
};

const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// The durations of pandas, which Parquet stores as integers, and their units in a second.
const TIMEDELTAS: [(&str, i64); 4] = [
    ("timedelta64[s]", 1),
    ("timedelta64[ms]", 1000),
    ("timedelta64[us]", 1_000_000),
    ("timedelta64[ns]", NANOS_PER_SECOND),
];

fn damaged(error: impl Display) -> ClusterError {
    wrong(format!(
        "this Parquet file cannot be read ({error}): if it is damaged or cut off, copy it again; if not, write it with snappy, zstd, gzip or lz4"
    ))
}

pub(super) fn read(file: File, options: &Options, load: &mut Load) -> Result<(), ClusterError> {
    load.counts("row");
    let raw = file.try_clone().map_err(unreadable)?;
    let file = contain(|| SerializedFileReader::new(file)).map_err(damaged)?;
    check_expansion(&raw, file.metadata(), options)?;

    let schemas = file.metadata().file_metadata().schema().get_fields();
    check_losses(&metadata_entry(file.metadata(), LOSSES_KEY), options)?;
    let pandas = metadata_entry(file.metadata(), "pandas");
    let mut units = BTreeMap::new();
    for column in pandas["columns"].as_array().into_iter().flatten() {
        let Some((name, kind)) = column["name"].as_str().zip(column["numpy_type"].as_str()) else { continue };
        if let Some((_, per_second)) = TIMEDELTAS.into_iter().find(|(known, _)| *known == kind) {
            units.insert(name, per_second);
        } else if kind.starts_with("timedelta") || kind.starts_with("period") {
            load.notice(
                None,
                format_args!("column {name:?} is read as the integers in which pandas stores a {kind}"),
            );
        }
    }
    let mut leaves = file.metadata().file_metadata().schema_descr().columns().iter();
    if let Some(column) = leaves.find(|column| column.converted_type() == ConvertedType::INTERVAL) {
        let name = column.path().string();
        return Err(wrong(format!(
            "column {name:?} holds intervals, which are not read: write it as text or as seconds"
        )));
    }
    // pandas saves an index that counts up as its first value and its step.
    let range = &pandas["index_columns"][0];
    let index = range["name"].as_str().zip(range["start"].as_i64().zip(range["step"].as_i64()));
    let index = index.filter(|(name, _)| schemas.iter().all(|schema| schema.name() != *name));
    let names = Vec::from_iter(schemas.iter().map(|schema| schema.name()).chain(index.map(|(name, _)| name)));
    let mut header =
        Header::of_schema(&names, options).ok_or_else(|| header::missing(&names.join(", ")))??;
    // pandas saves a row number that is no column of the table.
    let unnamed_index = |name: &str| name.starts_with("__index_level_");
    header
        .columns
        .iter_mut()
        .filter(|it| it.role == Role::Property && unnamed_index(&it.name))
        .for_each(|it| it.role = Role::Ignored);
    load.notice(None, header.describe(&[], options));
    // Properties keep their types, so only the other columns become cells.
    let mut roles = header.clone();
    for column in &mut roles.columns {
        column.name.clear();
        column.role = if column.role == Role::Property { Role::Ignored } else { column.role };
    }
    let columns = names.iter().map(|_| Inference::of(Type::Text, Notation::default())).collect();
    let reader = RecordReader { header: &roles, columns, has_guards: false, options };
    let mut rows = contain(|| file.get_row_iter(None)).map_err(damaged)?;
    for (number, row) in (1..).zip(iter::from_fn(|| contain(|| rows.next().transpose()).transpose())) {
        let row = row.map_err(damaged).map_err(at(format_args!("row {number}")))?;
        let index = index.map(|(_, (start, step))| {
            Value::Integer(start.wrapping_add(step.wrapping_mul(u64::cast_signed(number - 1))))
        });
        let taken = convert(&row, index, schemas, &units, &header, options)
            .and_then(|(cells, content)| reader.take(&Row::new(number, cells), content, load));
        taken.or_else(|error| load.reject(number, error, || Ok(display(&row))))?;
    }
    Ok(())
}

/// Null if the file has none, or it is no JSON.
fn metadata_entry(metadata: &ParquetMetaData, key: &str) -> Json {
    let entry =
        metadata.file_metadata().key_value_metadata().into_iter().flatten().find(|entry| entry.key == key);
    entry.and_then(|entry| serde_json::from_str(entry.value.as_ref()?).ok()).unwrap_or_default()
}

/// Refuses the columns that `export` could not write as they were, until the user accepts each by naming its type.
fn check_losses(losses: &Json, options: &Options) -> Result<(), ClusterError> {
    let losses =
        losses.as_object().into_iter().flatten().filter(|(name, _)| options.declared_type(name).is_none());
    let said = Vec::from_iter(losses.map(|(name, loss)| {
        let [what, holds] = ["loss", "type"].map(|member| loss[member].as_str().unwrap_or_default());
        format!("column {name:?} {what}: {} reads it as it is", declare(name, &holds))
    }));
    match said.is_empty() {
        true => Ok(()),
        false => Err(wrong(format!("{}; `export --format graph` keeps every value", said.join("; ")))),
    }
}

fn check_expansion(file: &File, metadata: &ParquetMetaData, options: &Options) -> Result<(), ClusterError> {
    let (packed, mut unpacked) = (file.metadata().map_err(unreadable)?.len(), 0_u64);
    for group in metadata.row_groups() {
        let mut values = group.num_rows().unsigned_abs();
        for chunk in group.columns() {
            let range = contain(|| Ok::<_, Infallible>(chunk.byte_range())).map_err(damaged)?;
            let extent = parquet_pages::measure(file, range);
            (unpacked, values) = (unpacked.saturating_add(extent.bytes), values.max(extent.values));
        }
        // Run-length encoding holds any number of values in a few bytes, so those of the longest column count as a byte each.
        unpacked = unpacked.saturating_add(values);
        options.expansion_limit().check(packed, unpacked)?;
    }
    Ok(())
}

/// The cells with keys, labels and types, and the properties.
fn convert(
    row: &record::Row,
    index: Option<Value>,
    schemas: &[Arc<Schema>],
    units: &BTreeMap<&str, i64>,
    header: &Header,
    options: &Options,
) -> Result<(Vec<Cell>, Content), ClusterError> {
    let (mut cells, mut properties) = (Vec::new(), Map::new());
    let stored =
        row.get_column_iter().zip(schemas).zip(&header.columns).map(|(((name, field), schema), column)| {
            if column.role == Role::Ignored {
                return Ok(Value::Null);
            }
            if let Some(duration) = units.get(name.as_str()).and_then(|unit| duration(field, *unit)) {
                return Ok(duration);
            }
            value(field, schema, options.declared_type(name).is_some()).map_err(|number| {
                let [text, float] = ["string", "float"].map(|holds| shell_word(&format!("{name}:{holds}")));
                wrong(format!(
                    "{name:?}: {number} has too many digits for a number: say --column-type {text} or {float}"
                ))
            })
        });
    for (value, column) in stored.chain(index.map(Ok)).zip(&header.columns) {
        let value = value?;
        let text = match &value {
            _ if column.role == Role::Property => String::new(),
            Value::Null => String::new(),
            Value::String(text) => text.to_string(),
            // pandas turns a column of integers with a gap into floats.
            Value::Float(number) => number.to_string(),
            other => temporal::to_text(other).unwrap_or_else(|| to_json(other).to_string()),
        };
        cells.push(Cell { text, ..Cell::default() });
        if value != Value::Null
            && matches!(column.role, Role::Property | Role::Key)
            && !column.name.is_empty()
        {
            properties.insert(column.name.as_str().into(), value);
        }
    }
    let mut content = Content::default();
    (content.properties, content.marks.types) =
        to_properties(&properties).map_err(|error| wrong(error.what()))?;
    // The element id finds a relationship in the database that it was exported from.
    let has_ends = header.is_apoc && header.has(Role::From);
    let id = header.columns.iter().zip(&cells).find(|(column, _)| has_ends && column.role == Role::Key);
    content.marks.edge_key = id.map(|(_, cell)| cell.text.clone()).filter(|id| id.parse::<Cid>().is_ok());
    Ok((cells, content))
}

/// pyarrow stores a duration as an integer, and fastparquet as a time of day.
fn duration(field: &Field, per_second: i64) -> Option<Value> {
    let (count, per_second) = match field {
        Field::Long(count) => (*count, per_second),
        Field::TimeMicros(count) => (*count, 1_000_000),
        _ => return None,
    };
    let (seconds, nanoseconds) = split(count, per_second);
    Some(Value::Duration(Duration { months: 0, days: 0, seconds, nanoseconds }))
}

/// Seconds and nanoseconds.
fn split(count: i64, per_second: i64) -> (i64, u32) {
    (count.div_euclid(per_second), (count.rem_euclid(per_second) * (NANOS_PER_SECOND / per_second)) as u32)
}

/// `DuckDB` writes its infinite dates and timestamps as the extreme integers.
fn infinity(is_negative: bool) -> Value {
    Value::String(if is_negative { "-infinity" } else { "infinity" }.into())
}

/// Fails with a number that neither an integer nor a float can hold, unless `--column-type` will convert it.
fn value(field: &Field, schema: &Schema, is_declared: bool) -> Result<Value, String> {
    let logical = schema.get_basic_info().logical_type_ref();
    let inexact = |digits: String| if is_declared { Ok(Value::String(digits.into())) } else { Err(digits) };
    let member = |field: &Field, schema: &Schema| value(field, schema, is_declared).map(|it| map_member(&it));
    let timestamp = |count: i64, per_second: i64| {
        if count.checked_abs() == Some(i64::MAX) {
            return infinity(count < 0);
        }
        let (seconds, nanoseconds) = split(count, per_second);
        let is_local = match logical {
            Some(LogicalType::Timestamp(kind)) => !kind.is_adjusted_to_u_t_c,
            // The old type INT96 says nothing about a zone.
            _ => schema.is_primitive() && schema.get_physical_type() == Physical::INT96,
        };
        match is_local {
            true => Value::LocalDateTime(LocalDateTime { seconds, nanoseconds }),
            false => Value::DateTime(DateTime { seconds, nanoseconds, zone: Zone::Offset(0) }),
        }
    };
    let time = |count: i64, per_second: i64| {
        let (seconds, nanoseconds) = split(count, per_second);
        match seconds {
            0..86_400 => Value::LocalTime(LocalTime { nanoseconds: count * (NANOS_PER_SECOND / per_second) }),
            _ => Value::Duration(Duration { months: 0, days: 0, seconds, nanoseconds }),
        }
    };
    let per_second = |unit: &TimeUnit| match unit {
        TimeUnit::MILLIS => 1000,
        TimeUnit::MICROS => 1_000_000,
        TimeUnit::NANOS => NANOS_PER_SECOND,
    };
    Ok(match field {
        Field::Null => Value::Null,
        Field::Bool(truth) => Value::Boolean(*truth),
        Field::Byte(number) => Value::Integer((*number).into()),
        Field::Short(number) => Value::Integer((*number).into()),
        Field::Int(number) => Value::Integer((*number).into()),
        Field::UByte(number) => Value::Integer((*number).into()),
        Field::UShort(number) => Value::Integer((*number).into()),
        Field::UInt(number) => Value::Integer((*number).into()),
        Field::Long(number) => match logical {
            Some(LogicalType::Timestamp(kind)) => timestamp(*number, per_second(&kind.unit)),
            Some(LogicalType::Time(kind)) => time(*number, per_second(&kind.unit)),
            _ => Value::Integer(*number),
        },
        Field::ULong(number) => {
            i64::try_from(*number).map(Value::Integer).or_else(|_| inexact(number.to_string()))?
        }
        Field::Float16(number) => Value::Float(number.to_f64()),
        Field::Float(number) => Value::Float((*number).into()),
        Field::Double(number) => Value::Float(*number),
        Field::Decimal(decimal) => {
            let text = display(field).trim_end_matches('.').to_owned();
            let significant = text.replace(['-', '.'], "").trim_matches('0').len();
            match (text.parse(), text.parse()) {
                _ if is_declared => Value::String(text.into()),
                (Ok(integer), _) if decimal.scale() == 0 => Value::Integer(integer),
                (_, Ok(float)) if decimal.scale() > 0 && significant <= FLOAT_DIGITS => Value::Float(float),
                _ => return Err(text),
            }
        }
        Field::Str(text) => Value::String(text.as_str().into()),
        Field::Bytes(bytes) if logical == Some(&LogicalType::Uuid) && bytes.len() == 16 => {
            let groups = [0..4, 4..6, 6..8, 8..10, 10..16]
                .map(|group| data_encoding::HEXLOWER.encode(&bytes.data()[group]));
            Value::String(groups.join("-").into())
        }
        Field::Bytes(bytes) => Value::Bytes(bytes.data().into()),
        Field::Date(days) if days.checked_abs() == Some(i32::MAX) => infinity(*days < 0),
        Field::Date(days) => Value::Date(Date { days: (*days).into() }),
        Field::TimeMillis(count) => time((*count).into(), 1000),
        Field::TimeMicros(count) => time(*count, 1_000_000),
        Field::TimestampMillis(count) => timestamp(*count, 1000),
        Field::TimestampMicros(count) => timestamp(*count, 1_000_000),
        Field::ListInternal(list) => {
            let items = list.elements().iter().map(|item| value(item, repeated(schema, 1, 0), is_declared));
            Value::List(Arc::new(items.collect::<Result<_, _>>()?))
        }
        Field::Group(row) => {
            let members = row.get_column_iter().enumerate();
            let members = members
                .map(|(nth, (name, field))| Ok((name.as_str().into(), member(field, child(schema, nth))?)));
            Value::Map(Arc::new(members.collect::<Result<_, String>>()?))
        }
        Field::MapInternal(map) => {
            let name = |key: &Field| {
                if let Field::Str(text) = key { text.as_str().into() } else { display(key).into() }
            };
            let members = map
                .entries()
                .iter()
                .map(|(key, field)| Ok((name(key), member(field, repeated(schema, 2, 1))?)));
            Value::Map(Arc::new(members.collect::<Result<_, String>>()?))
        }
    })
}

/// Stored maps hold temporal values and non-finite floats as text.
fn map_member(value: &Value) -> Value {
    match value {
        Value::List(items) => Value::List(Arc::new(items.iter().map(map_member).collect())),
        Value::Float(number) if !number.is_finite() => Value::String(number.to_string().into()),
        _ => temporal::to_text(value).map_or_else(|| value.clone(), |text| Value::String(text.into())),
    }
}

/// The library's text of a value. It has none for some, such as a date that is out of range.
fn display(value: &impl Display) -> String {
    contain(|| Ok::<_, Infallible>(value.to_string())).unwrap_or_else(|_| "an unreadable value".to_owned())
}

fn child(schema: &Schema, nth: usize) -> &Schema {
    if schema.is_group() { schema.get_fields().get(nth).map_or(schema, Arc::as_ref) } else { schema }
}

/// The items of a list or the values of a map. They lie in a repeated group of `width` fields, which old writers leave out.
fn repeated(schema: &Schema, width: usize, nth: usize) -> &Schema {
    let group = child(schema, 0);
    if group.is_group() && group.get_fields().len() == width { child(group, nth) } else { group }
}
