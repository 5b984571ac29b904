//! `export` without a cluster, for the fuzz targets.

use clap::ValueEnum as _;
use kotoba_client::v1;
use kotoba_graph::Kind;
use kotoba_rpc::error::ClusterError;

use super::{Format, Line, Names, table::Table};
use crate::{fuzzing::FileEntity, output};

/// What `export --format FORMAT` writes for these entities.
///
/// # Errors
/// If a temporary file cannot be written.
///
/// # Panics
/// If there is no such format.
pub fn export(entities: &[FileEntity], format: &str) -> Result<Vec<u8>, ClusterError> {
    let (mut names, mut out) = (Names::default(), Vec::new());
    let mut lines = entities.iter().cloned().map(|FileEntity { name, ends, properties, marks }| {
        let entity = match ends {
            None => v1::Entity { kind: Kind::Node.name().into(), cid: name, ..v1::Entity::default() },
            Some([source, target]) => v1::Entity { label: name, source, target, ..v1::Entity::default() },
        };
        Line { entity, properties, marks }
    });
    match Format::from_str(format, false).expect("the format exists") {
        Format::Graph => output::whole(lines.try_for_each(|line| line.write(&mut names, &mut out)))?,
        Format::Apoc => output::whole(lines.try_for_each(|line| line.write_apoc(&mut names, &mut out)))?,
        Format::Cypher | Format::Parquet => unreachable!("they need a cluster"),
        Format::Csv => {
            let mut table = Table::new()?;
            lines.try_for_each(|line| table.add(line, &mut names))?;
            table.write(&mut out)?;
        }
    }
    Ok(out)
}
