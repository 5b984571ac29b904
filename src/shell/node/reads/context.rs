//! The settings of a single read.

use std::sync::{Mutex, MutexGuard, PoisonError};

use kotoba_base::limits::PARTITIONS_MAX;
use kotoba_consensus::raft::{Index, ReadMode};
use kotoba_db_cluster_proto::v1;
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::ClusterError,
    types::{Consistency, ReadOptions, ReadPlace, SessionToken, Staleness},
    wire::{self, convert},
};

use crate::routing::Router;

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Freshness {
    #[default]
    Strong,
    /// Includes what the session has seen, and this index of the partition that holds the entity.
    Session(u64),
    Eventual,
}

/// The consistency and routing settings that all parts of one read share.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadContext<'a> {
    pub freshness: Freshness,
    pub mode: ReadMode,
    pub place: ReadPlace,
    /// Where the entity is, if the caller knows.
    pub partition: Option<PartitionId>,
    /// The request was forwarded by another node, and is not forwarded again.
    pub forwarded: bool,
    pub session: Option<&'a SessionToken>,
    /// Collects the staleness of the response's parts.
    pub basis: Option<&'a Mutex<Basis>>,
}

/// The state on which a response is based.
#[derive(Clone, Copy, Debug, Default)]
pub struct Basis {
    /// The staleness bound of its oldest part; `None` if all parts are current.
    staleness: Option<Staleness>,
    /// The first partition in which an entity was not found, and its applied index.
    missing_from: Option<(PartitionId, Index)>,
}

fn lock(basis: &Mutex<Basis>) -> MutexGuard<'_, Basis> {
    basis.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ReadContext<'_> {
    /// The context for other partitions, to which the index of the entity's partition does not apply.
    pub(crate) fn elsewhere(self) -> Self {
        match (self.freshness, self.session) {
            (Freshness::Session(_), Some(_)) => Self { freshness: Freshness::Session(0), ..self },
            (Freshness::Session(_), None) => Self { freshness: Freshness::Eventual, ..self },
            (Freshness::Strong | Freshness::Eventual, _) => self,
        }
    }

    /// The index that a partition's state must include.
    pub(crate) fn index(&self, partition: PartitionId) -> u64 {
        let seen = self.session.map_or(0, |session| session.index(partition));
        match self.freshness {
            Freshness::Session(index) => index.max(seen),
            Freshness::Strong | Freshness::Eventual => 0,
        }
    }

    /// The highest index that the session has seen in any partition.
    pub(crate) fn highest_index(&self) -> u64 {
        let Freshness::Session(index) = self.freshness else { return 0 };
        self.session.into_iter().flat_map(SessionToken::iter).map(|(_, index)| index).fold(index, u64::max)
    }

    /// Records the staleness of a part of the response.
    pub(crate) fn note(&self, staleness: Staleness) {
        let Some(basis) = self.basis else { return };
        let mut basis = lock(basis);
        basis.staleness = Some(basis.staleness.map_or(staleness, |before| before.and(staleness)));
    }

    /// Records that an entity is missing from a partition at `index`.
    pub(crate) fn note_missing(&self, partition: PartitionId, index: Index) {
        if let Some(basis) = self.basis {
            lock(basis).missing_from.get_or_insert((partition, index));
        }
    }

    /// Records the staleness that another node reported. It reports none if its part is current.
    pub(crate) fn note_wire(&self, staleness: Option<v1::Staleness>) {
        if let Some(staleness) = staleness {
            self.note(convert::staleness_from_wire(staleness));
        }
    }

    /// The settings for the node to which a partition's read is forwarded.
    pub(crate) fn to_wire(self, partition: PartitionId) -> v1::ReadOptions {
        let (consistency, min_index) = match self.freshness {
            Freshness::Strong => (v1::Consistency::Strong, 0),
            Freshness::Session(_) => (v1::Consistency::Session, self.index(partition)),
            Freshness::Eventual => (v1::Consistency::Eventual, 0),
        };
        let session = self.session.into_iter().flat_map(SessionToken::iter);
        v1::ReadOptions {
            consistency: consistency.into(),
            min_index,
            partition: Some(partition.0),
            forwarded: true,
            mode: wire::read_mode_to_wire(self.mode).into(),
            place: v1::ReadPlace::Here.into(),
            session: session.map(|(partition, index)| (partition.0, index)).collect(),
        }
    }
}

/// A caller's read settings, and the staleness that the read turns out to have.
#[derive(Debug, Default)]
pub struct ReadRequest {
    freshness: Freshness,
    mode: ReadMode,
    place: ReadPlace,
    partition: Option<PartitionId>,
    forwarded: bool,
    session: Option<SessionToken>,
    basis: Mutex<Basis>,
}

impl ReadRequest {
    /// Takes the settings from a request's fields.
    pub fn of_wire(options: Option<v1::ReadOptions>, router: &Router) -> Result<Self, ClusterError> {
        let Some(options) = options else { return Ok(Self::default()) };
        let freshness = match convert::known(options.consistency, "consistency")? {
            v1::Consistency::Strong => Freshness::Strong,
            v1::Consistency::Session => Freshness::Session(options.min_index),
            v1::Consistency::Eventual => Freshness::Eventual,
        };
        let place = match convert::known(options.place, "place")? {
            v1::ReadPlace::Here => ReadPlace::Here,
            v1::ReadPlace::LeaderNode => ReadPlace::Leader,
        };
        let mut session = SessionToken::default();
        for (partition, index) in options.session.into_iter().filter(|(id, _)| *id < PARTITIONS_MAX) {
            session.saw(PartitionId(partition), index);
        }
        Ok(Self {
            freshness,
            mode: wire::read_mode_from_wire(options.mode),
            place,
            partition: match options.partition {
                Some(partition) if options.forwarded => Some(router.checked_partition(partition)?),
                hint => router.hinted_partition(hint)?,
            },
            forwarded: options.forwarded,
            session: Some(session).filter(|session| session.iter().next().is_some()),
            basis: Mutex::default(),
        })
    }

    /// The context for the parts of the read.
    pub fn context(&self) -> ReadContext<'_> {
        ReadContext {
            freshness: self.freshness,
            mode: self.mode,
            place: self.place,
            partition: self.partition,
            forwarded: self.forwarded,
            session: self.session.as_ref(),
            basis: Some(&self.basis),
        }
    }

    /// The response's staleness bound; `None` if it is current.
    pub fn staleness(&self) -> Option<Staleness> {
        lock(&self.basis).staleness
    }

    /// The partition and index at which an entity was not found.
    pub fn missing_from(&self) -> Option<(PartitionId, Index)> {
        lock(&self.basis).missing_from
    }

    pub fn staleness_to_wire(&self) -> Option<v1::Staleness> {
        self.staleness().map(convert::staleness_to_wire)
    }
}

impl From<ReadOptions> for ReadRequest {
    fn from(ReadOptions { consistency, mode, place }: ReadOptions) -> Self {
        let (freshness, session) = match consistency {
            Consistency::Strong => (Freshness::Strong, None),
            Consistency::Session(token) => (Freshness::Session(0), Some(token)),
            Consistency::Eventual => (Freshness::Eventual, None),
        };
        Self { freshness, mode, place, session, ..Self::default() }
    }
}
