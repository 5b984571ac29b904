//! Checks a backup, and makes the data directory of a new cluster's first node from it.

use std::{io::BufReader, path::Path};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::Position;
#[cfg(not(madsim))]
use kotoba_graph::{bulk::HistoryDigest, cache::CachingStore};
use kotoba_graph::{
    cut::Cut,
    history::Retention,
    snapshot::{self, ImportError},
};
use kotoba_isolation::constraints::catalogue::Catalogue;
use kotoba_isolation::constraints::schema_history::renew_constraints;
use kotoba_placement::{GenesisMember, MetaGroup, NodeId, PartitionId, Register, Registers, TimeAnchors};
use kotoba_rpc::{
    error::ClusterError,
    net::database::split_id,
    types::{config::Tuning, settings::ClusterSettings},
};
use kotoba_runtime::fs::File;
use kotoba_storage::wal::{LogId, OsDisk, WalOptions, WalWriter};
use kotoba_store::graph_store::GraphStore;
#[cfg(not(madsim))]
use kotoba_store::graph_store::TablesStore;
use kotoba_txn::Timestamp;

use super::{
    MANIFEST, Manifest, SavedPartition, erasure_notice, failed, file_name, read_anchors, survey, unusable,
};
#[cfg(not(madsim))]
use super::{Repartitioning, Unfinished, repartition::Rewritten, unwritable};
#[cfg(not(madsim))]
use crate::{data_dir::identity, state::graph_dir};
use crate::{
    data_dir::identity::{Genesis, Identity},
    state::first_state,
};

/// Where a repartitioned backup is within an unfinished directory, until it is restored.
#[cfg(not(madsim))]
pub(super) const REWRITTEN: &str = "rewritten";

/// The first node of a new cluster.
#[derive(Clone, Copy, Debug)]
pub struct FirstNode<'a> {
    pub id: &'a NodeId,
    pub address: &'a str,
    pub data_dir: &'a Path,
    /// Defaults to that of the backup.
    pub replication_factor: Option<u32>,
    pub tuning: &'a Tuning,
    pub max_feature_level: FeatureLevel,
}

/// What a new cluster takes over from the saved one, beside its partitions and registers.
struct Inheritance {
    anchors: TimeAnchors,
    /// The saved cluster's id, and the backup's timestamp.
    ancestor: String,
    timestamp: u64,
}

/// A complete backup whose checksums are right.
pub struct Backup<'a> {
    pub(super) dir: &'a Path,
    pub(super) manifest: &'a Manifest,
    /// The highest feature level of a partition.
    pub(super) level: FeatureLevel,
    /// One for each partition.
    pub(super) cuts: Vec<Cut>,
    pub(super) positions: Vec<Position>,
    /// The registers of the new cluster.
    pub(super) registers: Registers,
    /// Called after each step: see [`Backup::steps`].
    pub(super) progress: &'a dyn Fn(),
}

impl<'a> Backup<'a> {
    /// How often checking and restoring read or write a partition.
    #[cfg(not(madsim))]
    pub fn steps(manifest: &Manifest, repartitioning: Option<Repartitioning>) -> u64 {
        // A new partition is written, checked, restored and verified.
        2 * manifest.partitions.len() as u64 + repartitioning.map_or(0, |new| 4 * u64::from(new.partitions))
    }

    /// Reads the whole backup once, so that a damaged one is refused before the restore starts. Each partition is read a second time when
    /// it is restored, which also checks its blocks.
    ///
    /// # Errors
    /// If a file is missing, damaged, or not the one that was saved.
    pub fn check(
        dir: &'a Path,
        manifest: &'a Manifest,
        progress: &'a dyn Fn(),
    ) -> Result<Self, ClusterError> {
        let mut registers = manifest
            .registers()
            .ok_or_else(|| unusable(&dir.join(MANIFEST), &"its registers are damaged"))?;
        if manifest.partitions.is_empty() {
            return Err(unusable(&dir.join(MANIFEST), &"it names no partition"));
        }
        let mut level = FeatureLevel::FIRST;
        let (mut cuts, mut positions) = (Vec::new(), Vec::new());
        for (partition, saved) in (0..).map(PartitionId).zip(&manifest.partitions) {
            let path = dir.join(file_name(partition));
            let (found, position, cut) = survey(&path, partition, manifest.number.map(Timestamp))
                .map_err(|error| failed(&path, error))?;
            level = level.max(found.level);
            if found != (SavedPartition { level: found.level, ..saved.clone() }) {
                return Err(unusable(&dir.join(&saved.file), &"it is not the file that was saved"));
            }
            cuts.push(cut);
            positions.push(position);
            progress();
        }
        // Partitions refuse writers who know earlier constraints than they do, and check no single write against later ones.
        let version = Catalogue::decode(registers.get(Register::Catalogue))?.version;
        if cuts.iter().any(|cut| cut.constraints != version) {
            renew_constraints(&mut registers, cuts.iter().map(|cut| cut.constraints).fold(0, u64::max))?;
        }
        Ok(Self { dir, manifest, level, cuts, positions, registers, progress })
    }

    /// Creates the data directory of a new cluster's first node from the whole backup. No node can start on a partial restore. After
    /// repartitioning it returns the history's digest, which was read back and compared.
    ///
    /// # Errors
    /// If the directory is not empty or cannot be written, or the backup cannot be read any more.
    #[cfg(not(madsim))]
    pub fn restore(
        &self,
        node: FirstNode<'_>,
        repartitioning: Option<Repartitioning>,
    ) -> Result<Option<HistoryDigest>, ClusterError> {
        let inheritance = &self.inheritance()?;
        let unfinished = Unfinished::begin(node.data_dir)?;
        let node = FirstNode { data_dir: unfinished.path(), ..node };
        let history = match repartitioning {
            None => self.found_on_tables(node, inheritance).map(|_| None)?,
            Some(wanted) => {
                let dir = node.data_dir.join(REWRITTEN);
                std::fs::create_dir(&dir).map_err(|error| unwritable(&dir, &error))?;
                let rewritten = Rewritten::write(self, wanted, &dir)?;
                let store = Backup::check(&dir, &rewritten.manifest, self.progress)?
                    .found_on_tables(node, inheritance)?;
                std::fs::remove_dir_all(&dir).map_err(|error| unwritable(&dir, &error))?;
                rewritten.verify(&store, self.progress)?;
                Some(rewritten.history)
            }
        };
        first_state::mark(unfinished.path())?;
        // A log without an identity is refused, so no node can start on a partial restore.
        unfinished.finish(Some("wal"), identity::FILE)?;
        Ok(history)
    }

    /// See [`erasure_notice`].
    pub fn erasure_notice(&self) -> Option<String> {
        erasure_notice(self.cuts.iter())
    }

    /// Like `restore`, into a simulated node's store.
    ///
    /// # Errors
    /// If the directory cannot be written, or the backup cannot be read any more.
    #[cfg(madsim)]
    pub fn restore_into<S: GraphStore>(
        &self,
        node: FirstNode<'_>,
        open_store: impl FnOnce() -> Result<S, ClusterError>,
    ) -> Result<(), ClusterError> {
        self.found(node, &self.inheritance()?, open_store, |_| false)?;
        first_state::mark(node.data_dir)
    }

    fn inheritance(&self) -> Result<Inheritance, ClusterError> {
        let anchors = read_anchors(self.dir)?;
        let (ancestor, timestamp) = (self.manifest.cluster_id.clone(), self.manifest.number.unwrap_or(0));
        Ok(Inheritance { anchors, ancestor, timestamp })
    }

    #[cfg(not(madsim))]
    fn found_on_tables(
        &self,
        node: FirstNode<'_>,
        inheritance: &Inheritance,
    ) -> Result<CachingStore<TablesStore>, ClusterError> {
        let open_store = || {
            self.ingest(node.data_dir, &node.tuning.store)?;
            // The same type as a node's store. Another type would compile the whole graph crate again.
            Ok(CachingStore::new(graph_dir::open(node.data_dir, &node.tuning.store)?))
        };
        self.found(node, inheritance, open_store, |partition| self.is_ingestible(partition))
    }

    /// Writes the identity, store and log of a cluster's only member. It imports the partitions that the opened store lacks.
    fn found<S: GraphStore>(
        &self,
        node: FirstNode<'_>,
        inheritance: &Inheritance,
        open_store: impl FnOnce() -> Result<S, ClusterError>,
        is_in_store: impl Fn(PartitionId) -> bool,
    ) -> Result<S, ClusterError> {
        let FirstNode { id, address, data_dir, replication_factor, tuning, .. } = node;
        let level = self.level.max(node.max_feature_level).max(FeatureLevel::OLDEST_SERVED);
        let mut registers = self.registers.clone();
        let is_automatic = ClusterSettings::mark_automatic_partitions(&mut registers, false)
            && level >= FeatureLevel::AUTOMATIC_PARTITIONS;
        let mut settings = ClusterSettings::decode(registers.get(Register::Settings));
        settings.add_ancestor(split_id(&inheritance.ancestor).0);
        registers.set(Register::Settings, settings.encode());
        let mut identity = Identity::open(data_dir, id)?;
        let incarnation = identity.incarnation();
        let member = GenesisMember { node_id: id.clone(), address: address.to_owned(), incarnation };
        let membership = identity.found(Genesis {
            members: vec![member],
            partition_count: self.partition_count(),
            has_automatic_partitions: is_automatic,
            replication_factor: replication_factor.unwrap_or(self.manifest.replication_factor),
            level: Genesis::level_for(level),
        })?;
        Identity::mark(data_dir, FeatureLevel::TABLES_2)?;
        let store = open_store()?;
        let options =
            WalOptions { segment_bytes: tuning.log.segment_bytes, ..WalOptions::new(LogId(incarnation.0)) };
        let (mut writer, _) = WalWriter::open(OsDisk::open(&data_dir.join("wal"))?, options)?;
        let catalogue = Catalogue::decode(registers.get(Register::Catalogue))?;
        let last_timestamp = self.last_timestamp().max(inheritance.timestamp);
        let founded = membership.first_state()?;
        let first = MetaGroup::new(founded.state().clone(), level)
            .with_directory(founded.directory())
            .with(last_timestamp, registers)
            .with_anchors(&inheritance.anchors);
        first_state::begin(&store, &mut writer, membership, &first, |store, partition| {
            if !is_in_store(partition) {
                self.import(store, partition)?;
                (self.progress)();
            }
            super::activation::activate(
                store,
                partition,
                self.positions[partition.0 as usize],
                level,
                &catalogue,
            )
        })?;
        writer.close()?;
        Ok(store)
    }

    /// The oracle must begin above it, or readers would miss versions.
    pub(super) fn last_timestamp(&self) -> u64 {
        let retention = Retention::decode(self.registers.get(Register::Retention)).unwrap_or_default();
        let issued = retention.horizon().max(retention.erased).0.max(self.manifest.number.unwrap_or(0));
        self.cuts.iter().map(|cut| cut.clock.0).fold(issued, u64::max)
    }

    /// Puts a partition's state into an open store.
    pub(super) fn import<S: GraphStore>(
        &self,
        store: &S,
        partition: PartitionId,
    ) -> Result<(), ClusterError> {
        let (path, cut) = (self.dir.join(file_name(partition)), &self.cuts[partition.0 as usize]);
        let imported = File::open(&path)
            .map_err(ImportError::Read)
            .and_then(|file| snapshot::import_cut(store, partition.group(), &mut BufReader::new(file), cut));
        imported.map(drop).map_err(|error| failed(&path, error))
    }

    pub(super) fn partition_count(&self) -> u32 {
        u32::try_from(self.cuts.len()).unwrap_or(u32::MAX)
    }

    #[cfg(not(madsim))]
    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.partition_count()).map(PartitionId)
    }
}
