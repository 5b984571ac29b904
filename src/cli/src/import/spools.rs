//! The sink of an online import: what the files say waits in temporary files, until it is compared with the cluster and sent.

use kotoba_graph::Cid;
use kotoba_rpc::error::ClusterError;
use serde::{Deserialize, Serialize};

use super::{
    edge_spool::EdgeSpool,
    load::{Ends, NewNode, Place, Record, Sink, duplicate_key},
    notes::{Notes, Subject, subject},
};
use crate::files::spool::Spool;

/// What is known of a name.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Named {
    /// The node that the files create for it, unless there is one.
    pub(super) new: Option<[u8; 32]>,
    /// That node is only there for the edges of a list.
    pub(super) is_implied: bool,
    /// The node that the cluster has for it, and its life.
    pub(super) there: Option<([u8; 32], u64)>,
    /// The cluster has others of this key.
    pub(super) is_shared: bool,
}

impl Named {
    pub(super) fn cid(&self) -> Option<Cid> {
        self.there.map(|(there, _)| there).or(self.new).map(Cid::from_digest)
    }
}

pub(super) struct Spools {
    pub(super) nodes: Spool<Record<String>>,
    /// Nodes that are created unless the files or the cluster have them.
    pub(super) implied: Spool<Record<String>>,
    pub(super) edges: EdgeSpool,
    /// Every name once, with where it stands first.
    pub(super) names: Spool<(Place, String)>,
    pub(super) named: Notes<Named>,
    /// Whether any name is a CID.
    pub(super) has_cids: bool,
}

impl Spools {
    pub(super) fn new() -> Result<Self, ClusterError> {
        Ok(Self {
            nodes: Spool::new()?,
            implied: Spool::new()?,
            edges: EdgeSpool::new(),
            names: Spool::new()?,
            named: Notes::default(),
            has_cids: false,
        })
    }

    /// Registers a name, if it is new.
    fn mention(&mut self, place: Place, name: &str) -> Result<Subject, ClusterError> {
        let subject = subject(name.as_bytes());
        if !self.named.contains(subject)? {
            self.has_cids |= name.parse::<Cid>().is_ok();
            self.names.push(&(place, name.to_owned()))?;
            self.named.set(subject, Named::default())?;
        }
        Ok(subject)
    }
}

impl Sink for Spools {
    fn node(&mut self, NewNode { identity, record, .. }: NewNode) -> Result<(), ClusterError> {
        let name = self.mention(record.place, &record.name)?;
        let (known, new) = (self.named.get(name)?.unwrap_or_default(), *identity.digest());
        if known.new.is_some_and(|other| other != new && !known.is_implied) {
            return Err(duplicate_key(&record.name));
        }
        self.named.set(name, Named { new: Some(new), ..Named::default() })?;
        self.nodes.push(&record)
    }

    fn may_lack(&mut self, place: Place, name: &str) -> Result<bool, ClusterError> {
        let name = self.mention(place, name)?;
        Ok(self.named.get(name)?.is_none_or(|known| known.new.is_none()))
    }

    fn implied(&mut self, NewNode { identity, record, .. }: NewNode) -> Result<(), ClusterError> {
        let named = Named { new: Some(*identity.digest()), is_implied: true, ..Named::default() };
        self.named.set(subject(record.name.as_bytes()), named)?;
        self.implied.push(&record)
    }

    fn edge(&mut self, edge: Record<Ends>) -> Result<(), ClusterError> {
        self.mention(edge.place, &edge.name.from)?;
        let target = self.mention(edge.place, &edge.name.to)?;
        self.edges.push(target, &edge)
    }
}
