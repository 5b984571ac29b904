//! Makes an ordinary backup of any archived time.

use std::path::Path;

use kotoba_archive::{Catalog, Merged, Metadata, Segment, Summary};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{Index, Position, Term};
use kotoba_graph::{archive::Version, bulk::Item, history::Retention};
use kotoba_isolation::constraints::schema_history::rewind_schema;
use kotoba_placement::{Register, database::DatabaseId};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use super::{BackupWriter, Manifest, Shape, write_anchors};
use crate::users::Accounts;

#[derive(Debug)]
pub struct Fetched {
    pub manifest: Manifest,
    /// Its users still have their roles in other databases.
    pub metadata: Metadata,
    /// Entities whose state at that time was erased later.
    pub erased: u64,
    /// The users, settings or databases have changed between these segments, before or after that time. It has those of the first.
    pub changed_between: Option<[Segment; 2]>,
}

/// Writes the backup of a snapshot, by default the newest, into an empty directory.
///
/// # Errors
/// If that time is not archived, an object is missing or damaged, or a file cannot be written.
pub async fn fetch(
    catalog: &Catalog,
    as_of: Option<Timestamp>,
    partitions: Option<u32>,
    dir: &Path,
    progress: &(dyn Fn() + Sync),
) -> Result<Fetched, ClusterError> {
    let Merged { snapshot, merger, metadata, later, changed_between } =
        catalog.merge(as_of, dir, progress).await?;
    let shape = Shape {
        partitions: partitions.unwrap_or(metadata.partitions),
        position: Position::new(Index(merger.last_index() + 2), Term(1)),
        level: FeatureLevel::CURRENT.partition_format(),
    };
    let mut writer = BackupWriter::new(dir, shape);
    let mut write = |version: Version| {
        let group = shape.group_of(version.node());
        writer.add(&version.into_item(group))
    };
    let Summary { clock, horizon, next_id, users, erased } = merger.finish(&mut write, progress)?;
    writer.raise_next_id(next_id);
    for group in shape.groups() {
        writer.add(&Item::clock(group, shape.position.index, clock))?;
        horizon.iter().try_for_each(|horizon| writer.add(&Item::horizon_at(group, *horizon, snapshot)))?;
        users.iter().try_for_each(|(key, name)| writer.add(&Item::user_name(group, *key, name)))?;
    }
    let partitions = writer.finish(progress)?.partitions;

    let mut registers = metadata.registers.clone();
    for register in [Register::Catalogue, Register::SchemaHistory] {
        registers.set(register, later.registers.get(register).to_vec());
    }
    rewind_schema(&mut registers, snapshot)?;
    Accounts::decode(registers.get(Register::Users))?.save_for(DatabaseId::DEFAULT, &mut registers);
    if let Some(mut retention) = Retention::decode(registers.get(Register::Retention)).filter(|_| erased > 0)
    {
        retention.erased = retention.erased.max(snapshot);
        registers.set(Register::Retention, retention.encode());
    }
    let manifest = Manifest::new(later.cluster_id, metadata.replication_factor, partitions)
        .with(Some(snapshot.0), &registers);
    write_anchors(dir, &later.anchors)?;
    manifest.write(dir)?;
    Ok(Fetched { manifest: Manifest::read(dir)?, metadata, erased, changed_between })
}
