//! The rows of one label or type, and their file.

use std::{collections::BTreeMap, fs::File, path::Path, sync::Arc};

use kotoba_query::{Map, Value, map_bytes};
use kotoba_rpc::error::ClusterError;
use parquet::{
    basic::Compression,
    errors::ParquetError,
    file::{metadata::KeyValue, properties::WriterProperties, writer::SerializedFileWriter},
    schema::types::Type,
};
use serde_json::json;

use super::{LOSSES_KEY, UniqueNames, column::Column, unwritable};
use crate::{files::spool::Spool, progress::Count};

/// A row group ends at this many rows, or bytes of values in memory.
const GROUP_ROWS: usize = 122_880;
const GROUP_BYTES: usize = 128 << 20;

/// The values of the columns that every entity has, and the properties.
type Row = (Vec<Value>, Map);

pub(super) struct Table {
    own: Vec<(String, Column)>,
    properties: BTreeMap<Arc<str>, Column>,
    rows: Spool<Row>,
}

impl Table {
    pub(super) fn new(own_columns: &[&str]) -> Result<Self, ClusterError> {
        let own = own_columns.iter().map(|&name| (name.to_owned(), Column::default())).collect();
        Ok(Self { own, properties: BTreeMap::new(), rows: Spool::new()? })
    }

    pub(super) fn add(&mut self, own: &[Value], properties: &Map) -> Result<(), ClusterError> {
        self.own.iter_mut().zip(own).for_each(|((_, column), value)| column.widen(value));
        for (name, value) in properties {
            self.properties.entry(Arc::clone(name)).or_default().widen(value);
        }
        self.rows.push(&(own.to_vec(), properties.clone()))
    }

    /// Returns the count of rows.
    pub(super) fn write(self, file: File, path: &Path, progress: &mut Count) -> Result<u64, ClusterError> {
        let mut writer = self.writer(file).map_err(unwritable(path))?;
        let Self { own, properties, mut rows } = self;
        let (count, mut group, mut bytes) = (rows.count(), Vec::new(), 0);
        for (number, row) in (1..).zip(rows.read()?) {
            let row = row?;
            bytes += map_bytes(&row.1);
            group.push(row);
            if group.len() >= GROUP_ROWS || bytes >= GROUP_BYTES || number == count {
                write_group(&mut writer, &own, &properties, &group).map_err(unwritable(path))?;
                progress.add(group.len());
                group.clear();
                bytes = 0;
            }
        }
        writer.into_inner().map_err(unwritable(path))?.sync_all().map_err(unwritable(path))?;
        Ok(count)
    }

    fn writer(&self, file: File) -> Result<SerializedFileWriter<File>, ParquetError> {
        let own = self.own.iter().map(|(name, column)| (&**name, column));
        let (columns, mut names) = (
            own.chain(self.properties.iter().map(|(name, column)| (&**name, column))),
            UniqueNames::default(),
        );
        let (mut fields, mut losses) = (Vec::new(), serde_json::Map::new());
        for (wanted, column) in columns {
            let name = names.take(wanted);
            fields.push(column.field(&name)?);
            let renamed = || (name != wanted).then(|| format!("was the property {wanted:?}"));
            if let Some(loss) = column.loss().map(str::to_owned).or_else(renamed) {
                losses.insert(name, json!({ "loss": loss, "type": column.type_name() }));
            }
        }
        let losses = (!losses.is_empty())
            .then(|| vec![KeyValue::new(LOSSES_KEY.to_owned(), json!(losses).to_string())]);
        let schema = Type::group_type_builder("schema").with_fields(fields).build()?;
        let options = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_key_value_metadata(losses)
            .build();
        SerializedFileWriter::new(file, Arc::new(schema), Arc::new(options))
    }
}

fn write_group(
    writer: &mut SerializedFileWriter<File>,
    own: &[(String, Column)],
    properties: &BTreeMap<Arc<str>, Column>,
    rows: &[Row],
) -> Result<(), ParquetError> {
    let mut group = writer.next_row_group()?;
    let mut write = |column: &Column, cells: &mut dyn Iterator<Item = Option<&Value>>| {
        let mut writer = group.next_column()?.expect("the schema has a field for each column");
        column.write(&mut writer, cells)?;
        writer.close()
    };
    for (place, (_, column)) in own.iter().enumerate() {
        write(column, &mut rows.iter().map(|(own, _)| own.get(place)))?;
    }
    for (name, column) in properties {
        write(column, &mut rows.iter().map(|(_, properties)| properties.get(name)))?;
    }
    group.close().map(drop)
}
