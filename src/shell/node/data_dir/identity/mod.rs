//! The identity of a data directory: its node and its cluster.
//!
//! `identity.json` is the first file of a data directory. It holds the node's name, the directory's [`Incarnation`] (random bytes,
//! generated once) and, once there is a cluster, its genesis. It is replaced atomically: write a temporary file, flush, rename, and flush
//! the directory. So a crash leaves the old or the new file.
//!
//! Formats differ only in their number. It is raised when the directory holds, or may soon hold, data that older programs would misread, so
//! that they refuse it at once ([`Identity::mark`]).
//!
//! Two invariants depend on the file. The incarnation is durable before any peer learns it, so it always names this directory. The cluster
//! is durable before a group starts, so a node that may have voted never bootstraps again.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use data_encoding::BASE64;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::PeerId;
use kotoba_placement::{
    ClusterId, DecodeError, GenesisError, GenesisMember, Incarnation, MetaGroup, MetaState, NodeId,
    database::Directory,
};
use kotoba_rpc::error::{ClusterError, ErrorCode, unless_full};
use kotoba_runtime::{fs, random};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::sync_dir;

pub const FILE: &str = "identity.json";
/// The WAL's directory. If it exists, so must the identity.
const LOG: &str = "wal";
/// The format of a new directory, which every program reads.
const FORMAT: u32 = 1;
/// The highest format that this program reads.
const FORMAT_MAX: u32 = format_of(FeatureLevel::CURRENT);

/// The format of directories in a cluster of this feature level.
pub const fn format_of(level: FeatureLevel) -> u32 {
    level.number()
}

/// Serializes read-modify-write cycles of the file in a running node, so that no update is lost.
static REWRITING: Mutex<()> = Mutex::new(());

/// A cluster's initial configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Genesis {
    /// Its first members, sorted.
    pub(crate) members: Vec<GenesisMember>,
    pub partition_count: u32,
    /// No founder has stated the partition count, so the cluster may raise it.
    pub has_automatic_partitions: bool,
    /// Replicas a partition should have.
    pub replication_factor: u32,
    /// The feature level of the groups' initial states.
    pub(crate) level: FeatureLevel,
}

impl Genesis {
    /// The founding level of a cluster whose nodes all support `common`. The previous release founds every cluster at the first level and
    /// then raises it, so a cluster that may get a member of that release must begin there too.
    pub(crate) fn level_for(common: FeatureLevel) -> FeatureLevel {
        if common > FeatureLevel::OLDEST_SERVED { common } else { FeatureLevel::FIRST }
    }

    /// The meta group's initial state.
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub(crate) fn state(&self) -> Result<MetaState, GenesisError> {
        let mut state = MetaState::genesis(&self.members, self.partition_count, self.replication_factor)?;
        // Founders that disagree on the level or the partitions have different initial states, so they must not take each other for members.
        if self.level > FeatureLevel::FIRST {
            state.cluster_id = state.cluster_id.founded_at(self.level);
        }
        if self.has_automatic_partitions {
            state.cluster_id = state.cluster_id.with_automatic_partitions();
        }
        Ok(state)
    }
}

/// How this directory entered its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// It is one of the first members.
    Founder,
    /// It joined an existing cluster, whose encoded meta state was this. It lists the peers until the meta group's log has arrived.
    Joined { meta_state: Vec<u8> },
}

/// The cluster a directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    pub cluster_id: ClusterId,
    /// This directory's id in the cluster.
    pub peer: PeerId,
    pub genesis: Genesis,
    pub(crate) origin: Origin,
}

impl Membership {
    /// The meta state to start with, until the log has a later one.
    ///
    /// # Errors
    /// If the stored state is invalid.
    pub fn first_state(&self) -> Result<MetaGroup, IdentityError> {
        match &self.origin {
            Origin::Founder => {
                let directory = self.genesis.has_automatic_partitions.then(Directory::with_automatic_default);
                Ok(MetaGroup::new(self.genesis.state()?, self.genesis.level)
                    .with_directory(directory.unwrap_or_default().into()))
            }
            Origin::Joined { meta_state } => Ok(MetaGroup::decode(meta_state)?),
        }
    }
}

/// Why a data directory cannot be used. Nothing in it was changed.
#[derive(Debug, Error)]
#[doc(hidden)]
pub enum IdentityError {
    /// It belongs to another node.
    #[error("{} belongs to node {found}, not to {wanted}", dir.display())]
    OtherNode { dir: PathBuf, found: NodeId, wanted: NodeId },
    /// It is a member of another cluster already.
    #[error("{} belongs to cluster {found}, not to {wanted}", dir.display())]
    OtherCluster { dir: PathBuf, found: ClusterId, wanted: ClusterId },
    /// Written by another version of the program.
    #[error("{} has format {found}, this program reads formats up to {FORMAT_MAX}", path.display())]
    Version { path: PathBuf, found: u32 },
    /// The file is corrupt.
    #[error("{} is damaged: {problem}", path.display())]
    Damaged { path: PathBuf, problem: String },
    /// The directory has a log, but no identity.
    #[error("{} has a log but no {FILE}", dir.display())]
    LogWithoutIdentity { dir: PathBuf },
    /// The operating system refused.
    #[error("cannot {what} {}: {error}", path.display())]
    Unwritable { what: &'static str, path: PathBuf, error: io::Error },
    /// The genesis is invalid.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// The stored meta state cannot be decoded.
    #[error("the meta group's state in {FILE} is not readable: {0}")]
    MetaState(#[from] DecodeError),
}

impl From<IdentityError> for ClusterError {
    fn from(error: IdentityError) -> Self {
        let code = match &error {
            IdentityError::OtherNode { .. } => ErrorCode::DataDirOfOtherNode,
            IdentityError::OtherCluster { .. } => ErrorCode::DataDirOfOtherCluster,
            IdentityError::Version { .. } => ErrorCode::DataDirVersion,
            IdentityError::Damaged { .. }
            | IdentityError::LogWithoutIdentity { .. }
            | IdentityError::MetaState(_) => ErrorCode::DataDirDamaged,
            IdentityError::Unwritable { error, .. } => unless_full(error, ErrorCode::DataDirUnwritable),
            IdentityError::Genesis(error) => return error.clone().into(),
        };
        Self::new(code, error.to_string())
    }
}

/// The identity of an open data directory.
#[derive(Debug)]
pub struct Identity {
    dir: PathBuf,
    node_id: NodeId,
    incarnation: Incarnation,
    membership: Option<Membership>,
}

impl Identity {
    /// Opens or creates a node's directory. The returned identity is durable.
    ///
    /// # Errors
    /// If the directory is not this node's, not readable, not writable, or damaged.
    pub fn open(dir: &Path, node_id: &NodeId) -> Result<Self, IdentityError> {
        create_dir(dir)?;
        let path = dir.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => Self::load(dir, &path, &bytes, node_id),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::begin(dir, node_id),
            Err(error) => Err(IdentityError::Unwritable { what: "read", path, error }),
        }
    }

    /// Reads the identity of an existing directory of any node.
    ///
    /// # Errors
    /// If there is none, or it is damaged.
    #[cfg(not(madsim))]
    pub(crate) fn of(dir: &Path) -> Result<Self, IdentityError> {
        let (_, record) = read(dir)?;
        Self::of_record(dir, record)
    }

    /// Durably and permanently locks out programs that do not support a feature level. It is idempotent, and must precede any write that
    /// they would misread.
    ///
    /// # Errors
    /// If the directory has no identity, or it cannot be written. It then has the old format or the new one.
    pub fn mark(dir: &Path, level: FeatureLevel) -> Result<(), IdentityError> {
        let _turn = REWRITING.lock().unwrap_or_else(PoisonError::into_inner);
        let (format, record) = read(dir)?;
        if format < format_of(level) { write(dir, format_of(level), &record) } else { Ok(()) }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn node_id(&self) -> &NodeId {
        &self.node_id
    }

    /// The directory's random id, which also identifies its log.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The cluster it belongs to; `None` before bootstrap.
    pub fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }

    /// Durably makes this directory one of the first members of a cluster. It is idempotent.
    ///
    /// # Errors
    /// If it belongs to another cluster, is not among the members, or cannot be written. Nothing is changed unless the write itself failed,
    /// in which case the next open shows the result.
    pub(crate) fn found(&mut self, genesis: Genesis) -> Result<&Membership, IdentityError> {
        let state = genesis.state()?;
        let peer = state.member_by_incarnation(self.incarnation).map(|(peer, _)| peer).ok_or_else(|| {
            self.damaged(format!("{} is not among the members of the cluster", self.incarnation))
        })?;
        self.settle(Membership { cluster_id: state.cluster_id, peer, genesis, origin: Origin::Founder })
    }

    /// Durably makes this directory a member of an existing cluster. Repeating it with a later meta state keeps the first.
    ///
    /// # Errors
    /// If it belongs to another cluster or cannot be written.
    pub(crate) fn join(
        &mut self,
        genesis: Genesis,
        peer: PeerId,
        meta_state: Vec<u8>,
    ) -> Result<&Membership, IdentityError> {
        let cluster_id = genesis.state()?.cluster_id;
        self.settle(Membership { cluster_id, peer, genesis, origin: Origin::Joined { meta_state } })
    }

    /// Durably stores the meta state with which a member's meta replica starts afresh. It lists the peers until the log has arrived.
    ///
    /// # Errors
    /// If it cannot be written. The file then has the old state or the new one.
    pub fn reset_meta_state(&mut self, meta_state: Vec<u8>) -> Result<(), IdentityError> {
        let present = self.membership.clone().expect("only members have a meta group");
        let membership = Membership { origin: Origin::Joined { meta_state }, ..present };
        let _turn = REWRITING.lock().unwrap_or_else(PoisonError::into_inner);
        let (format, _) = read(&self.dir)?;
        write(&self.dir, format, &self.record(Some(&membership)))?;
        self.membership = Some(membership);
        Ok(())
    }

    fn settle(&mut self, membership: Membership) -> Result<&Membership, IdentityError> {
        match &self.membership {
            Some(present) if present.cluster_id != membership.cluster_id => {
                return Err(IdentityError::OtherCluster {
                    dir: self.dir.clone(),
                    found: present.cluster_id,
                    wanted: membership.cluster_id,
                });
            }
            Some(_) => {}
            None => {
                // It may have been marked since it was opened.
                let format = read(&self.dir)?.0.max(format_of(membership.first_state()?.level()));
                write(&self.dir, format, &self.record(Some(&membership)))?;
                self.membership = Some(membership);
            }
        }
        Ok(self.membership.as_ref().expect("just set, or present before"))
    }

    fn begin(dir: &Path, node_id: &NodeId) -> Result<Self, IdentityError> {
        let log = dir.join(LOG);
        let unreadable = |error| IdentityError::Unwritable { what: "read", path: log.clone(), error };
        if fs::exists(&log).map_err(unreadable)? {
            return Err(IdentityError::LogWithoutIdentity { dir: dir.into() });
        }
        let mut bytes = [0; 16];
        random::fill(&mut bytes).map_err(|error| IdentityError::Unwritable {
            what: "draw random bytes for",
            path: dir.into(),
            error: io::Error::other(error),
        })?;
        let identity = Self {
            dir: dir.into(),
            node_id: node_id.clone(),
            incarnation: Incarnation(bytes),
            membership: None,
        };
        write(dir, FORMAT, &identity.record(None))?;
        Ok(identity)
    }

    fn load(dir: &Path, path: &Path, bytes: &[u8], wanted: &NodeId) -> Result<Self, IdentityError> {
        let (_, record) = Record::parse(path, bytes)?;
        let identity = Self::of_record(dir, record)?;
        if identity.node_id == *wanted {
            return Ok(identity);
        }
        Err(IdentityError::OtherNode { dir: dir.into(), found: identity.node_id, wanted: wanted.clone() })
    }

    fn of_record(dir: &Path, record: Record) -> Result<Self, IdentityError> {
        let damaged =
            |problem: &str| IdentityError::Damaged { path: dir.join(FILE), problem: problem.into() };
        let node_id = NodeId(record.node_id);
        let incarnation =
            Incarnation::from_hex(&record.incarnation).ok_or_else(|| damaged("malformed incarnation"))?;
        let membership = record
            .membership
            .map(|membership| membership.parse().ok_or_else(|| damaged("malformed membership")))
            .transpose()?;
        Ok(Self { dir: dir.into(), node_id, incarnation, membership })
    }

    fn record(&self, membership: Option<&Membership>) -> Record {
        Record {
            node_id: self.node_id.0.clone(),
            incarnation: self.incarnation.to_string(),
            membership: membership.map(MembershipRecord::of),
        }
    }

    fn damaged(&self, problem: String) -> IdentityError {
        IdentityError::Damaged { path: self.dir.join(FILE), problem }
    }
}

/// The file: `crc32` is that of `identity` in compact JSON, so that white space does not count.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    format: u32,
    crc32: u32,
    identity: Record,
}

/// The fields that all formats share.
#[derive(Deserialize)]
struct AnyFormat {
    format: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    node_id: String,
    incarnation: String,
    membership: Option<MembershipRecord>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MembershipRecord {
    cluster_id: String,
    peer: u64,
    partition_count: u32,
    replication_factor: u32,
    members: Vec<MemberRecord>,
    /// Absent at the first level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    founding_level: Option<FeatureLevel>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    automatic_partitions: bool,
    /// Base64; present if the directory has joined an existing cluster.
    meta_state: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberRecord {
    node_id: String,
    address: String,
    incarnation: String,
}

impl Record {
    /// Returns the format and the record.
    fn parse(path: &Path, bytes: &[u8]) -> Result<(u32, Self), IdentityError> {
        let damaged = |problem: String| IdentityError::Damaged { path: path.into(), problem };
        let probe: AnyFormat = serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
        if !(FORMAT..=FORMAT_MAX).contains(&probe.format) {
            return Err(IdentityError::Version { path: path.into(), found: probe.format });
        }
        let envelope: Envelope = serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
        if envelope.identity.crc32() != envelope.crc32 {
            return Err(damaged("its checksum does not match".into()));
        }
        Ok((envelope.format, envelope.identity))
    }

    fn crc32(&self) -> u32 {
        let compact = serde_json::to_vec(self).expect("texts and numbers always become JSON");
        crc32fast::hash(&compact)
    }
}

impl MembershipRecord {
    fn of(membership: &Membership) -> Self {
        let Membership { cluster_id, peer, genesis, origin } = membership;
        let member = |member: &GenesisMember| MemberRecord {
            node_id: member.node_id.0.clone(),
            address: member.address.clone(),
            incarnation: member.incarnation.to_string(),
        };
        Self {
            cluster_id: cluster_id.to_string(),
            peer: peer.0,
            partition_count: genesis.partition_count,
            replication_factor: genesis.replication_factor,
            members: genesis.members.iter().map(member).collect(),
            founding_level: (genesis.level > FeatureLevel::FIRST).then_some(genesis.level),
            automatic_partitions: genesis.has_automatic_partitions,
            meta_state: match origin {
                Origin::Founder => None,
                Origin::Joined { meta_state } => Some(BASE64.encode(meta_state)),
            },
        }
    }

    fn parse(self) -> Option<Membership> {
        let member = |member: MemberRecord| {
            Some(GenesisMember {
                node_id: NodeId(member.node_id),
                address: member.address,
                incarnation: Incarnation::from_hex(&member.incarnation)?,
            })
        };
        Some(Membership {
            cluster_id: ClusterId::from_hex(&self.cluster_id)?,
            peer: PeerId(self.peer),
            genesis: Genesis {
                members: self.members.into_iter().map(member).collect::<Option<_>>()?,
                partition_count: self.partition_count,
                has_automatic_partitions: self.automatic_partitions,
                replication_factor: self.replication_factor,
                level: self.founding_level.unwrap_or_default(),
            },
            origin: match self.meta_state {
                None => Origin::Founder,
                Some(text) => Origin::Joined { meta_state: BASE64.decode(text.as_bytes()).ok()? },
            },
        })
    }
}

fn create_dir(dir: &Path) -> Result<(), IdentityError> {
    let unwritable = |error| IdentityError::Unwritable { what: "create", path: dir.into(), error };
    fs::create_dir_all(dir).map_err(unwritable)?;
    // The directory's own entry must survive a crash too, even if another process created it.
    match dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        Some(parent) => sync_dir(parent).map_err(unwritable),
        None => Ok(()),
    }
}

fn read(dir: &Path) -> Result<(u32, Record), IdentityError> {
    let path = dir.join(FILE);
    match fs::retry_on_fd_exhaustion(|| fs::read(&path)) {
        Ok(bytes) => Record::parse(&path, &bytes),
        Err(error) => Err(IdentityError::Unwritable { what: "read", path, error }),
    }
}

fn write(dir: &Path, format: u32, record: &Record) -> Result<(), IdentityError> {
    let path = dir.join(FILE);
    let unwritable = |error| IdentityError::Unwritable { what: "write", path: path.clone(), error };
    replace(dir, &path, format, record).map_err(unwritable)
}

fn replace(dir: &Path, path: &Path, format: u32, record: &Record) -> io::Result<()> {
    let envelope = EnvelopeRef { format, crc32: record.crc32(), identity: record };
    let mut json = serde_json::to_vec_pretty(&envelope)?;
    json.push(b'\n');
    super::replace_file(dir, path, &json)
}

#[derive(Serialize)]
struct EnvelopeRef<'a> {
    format: u32,
    crc32: u32,
    identity: &'a Record,
}

#[cfg(test)]
mod tests;
