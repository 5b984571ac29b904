//! `backup.json`: the partitions' files, the backup's timestamp and the meta group's registers.

use std::{io::Write as _, path::Path};

use data_encoding::BASE64;
use kotoba_base::level::FeatureLevel;
use kotoba_graph::snapshot::SnapshotHeader;
use kotoba_isolation::constraints::schema_history::rewind_schema;
use kotoba_placement::{PartitionId, Registers};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::settings::ClusterSettings,
};
use kotoba_runtime::fs::{self, File};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use super::{MANIFEST, file_name, unusable, unwritable};

/// The format with partitions above the first feature level. Programs that support only that level refuse it.
const FORMAT_LEVELS: u32 = 2;
/// The format with a timestamp or registers.
const FORMAT_TIMESTAMP: u32 = 3;
/// The format with commit ids or settings.
const FORMAT_COMMITS: u32 = 4;
/// The format with stored numeric ids.
const FORMAT_IDS: u32 = 5;
const FORMAT: u32 = 1;

/// The contents of `backup.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    pub(super) format: u32,
    /// The cluster that was saved.
    pub cluster_id: String,
    pub(crate) replication_factor: u32,
    /// The backup's timestamp: it consists of the versions below it. Without one, it consists of all versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) number: Option<u64>,
    /// The meta group's registers: indexes, constraints and users. Base64, with a trailing CRC-32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    registers: Option<String>,
    /// In partition order.
    pub partitions: Vec<SavedPartition>,
}

/// One partition of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedPartition {
    pub(crate) file: String,
    pub bytes: u64,
    /// The log index of the state.
    pub(crate) index: u64,
    /// Its digest, hex.
    pub digest: String,
    /// Its feature level, which is read from the file.
    #[serde(skip)]
    pub(super) level: FeatureLevel,
}

impl SavedPartition {
    pub(super) fn new(
        partition: PartitionId,
        bytes: u64,
        header: &SnapshotHeader,
        level: FeatureLevel,
    ) -> Self {
        let (index, digest) = (header.position.index.0, format!("{:032x}", header.digest));
        Self { file: file_name(partition), bytes, index, digest, level }
    }
}

impl Manifest {
    pub fn new(cluster_id: String, replication_factor: u32, partitions: Vec<SavedPartition>) -> Self {
        let format = match partitions.iter().map(|saved| saved.level).max().unwrap_or_default() {
            FeatureLevel::FIRST => FORMAT,
            level if level < FeatureLevel::COMMIT_IDS => FORMAT_LEVELS,
            level if level < FeatureLevel::ASSIGNED_IDS => FORMAT_COMMITS,
            _ => FORMAT_IDS,
        };
        Self { format, cluster_id, replication_factor, number: None, registers: None, partitions }
    }

    /// Adds the timestamp and the meta group's registers.
    pub fn with(self, number: Option<u64>, registers: &Registers) -> Self {
        let format = match number {
            _ if registers.need_level_10() => FORMAT_COMMITS,
            None if registers.version() == 0 => FORMAT,
            _ => FORMAT_TIMESTAMP,
        };
        let registers = (registers.version() > 0).then(|| {
            let bytes = registers.encode();
            BASE64.encode(&[&bytes[..], &crc32fast::hash(&bytes).to_le_bytes()].concat())
        });
        Self { format: format.max(self.format), number, registers, ..self }
    }

    /// The same backup, restored to an earlier snapshot. Its constraints are checked again. The flag tells whether the schema
    /// is known to be that of the time.
    ///
    /// # Errors
    /// If the backup has no such snapshot.
    pub fn rewound(self, to: Timestamp) -> Result<(Self, bool), ClusterError> {
        let refusal = |what| ClusterError::new(ErrorCode::Usage, what);
        let Some(own) = self.number else {
            return Err(refusal(
                "the backup has no timestamps: its cluster never had a transaction".to_owned(),
            ));
        };
        if to.0 > own {
            return Err(refusal(format!(
                "timestamp {to} is later than the backup, which has timestamp {own}"
            )));
        }
        let mut registers =
            self.registers().ok_or_else(|| unusable(Path::new(MANIFEST), &"its registers are damaged"))?;
        let is_known = rewind_schema(&mut registers, to)?;
        Ok((self.with(Some(to.0), &registers), is_known))
    }

    /// The same backup, for a database whose partition count is stated if `partitions` has one.
    #[must_use]
    pub fn with_partitions_option(self, partitions: Option<u32>) -> Self {
        let Some(mut registers) = self.registers().filter(|_| partitions.is_some()) else { return self };
        let (number, was_automatic) =
            (self.number, ClusterSettings::mark_automatic_partitions(&mut registers, false));
        if was_automatic { self.with(number, &registers) } else { self }
    }

    /// The snapshot that a restore gives.
    pub fn timestamp(&self) -> Option<Timestamp> {
        self.number.map(Timestamp)
    }

    pub fn registers(&self) -> Option<Registers> {
        let Some(text) = &self.registers else { return Some(Registers::default()) };
        let bytes = BASE64.decode(text.as_bytes()).ok()?;
        let (bytes, sum) = bytes.split_last_chunk()?;
        Registers::decode(bytes).filter(|_| crc32fast::hash(bytes).to_le_bytes() == *sum)
    }

    /// Writes the manifest, which completes the backup. The partitions' files must be durable.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write(&self, dir: &Path) -> Result<(), ClusterError> {
        let path = dir.join(MANIFEST);
        let json = serde_json::to_vec_pretty(self).expect("texts and numbers always become JSON");
        let written =
            File::create(&path).and_then(|mut file| file.write_all(&json).and_then(|()| file.sync_all()));
        written.map_err(|error| unwritable(&path, &error))
    }

    /// Reads a backup's manifest.
    ///
    /// # Errors
    /// If there is none, or it is of another format.
    pub fn read(dir: &Path) -> Result<Self, ClusterError> {
        let path = dir.join(MANIFEST);
        let bytes = fs::read(&path).map_err(|error| unusable(&path, &error))?;
        let manifest: Self = serde_json::from_slice(&bytes).map_err(|error| unusable(&path, &error))?;
        if (FORMAT..=FORMAT_IDS).contains(&manifest.format) {
            return Ok(manifest);
        }
        let what = format!("it has format {}, this program reads up to {FORMAT_IDS}", manifest.format);
        Err(unusable(&path, &what))
    }
}
