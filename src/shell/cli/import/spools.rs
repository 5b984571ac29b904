//! The sink of an online import: it spools the records to temporary files, until they are compared with the cluster and sent.

use std::mem::take;

use kotoba_graph::Cid;
use kotoba_rpc::error::ClusterError;
use serde::{Deserialize, Serialize};

use super::{
    edge_spool::EdgeSpool,
    load::{Ends, NewNode, Place, Record, Sink, duplicate_key},
    spill_map::{KeyHash, SpillMap, key_hash},
};
use crate::files::spool::Spool;

/// What is known of a name.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Named {
    /// The node that the files create for it, unless one exists.
    #[serde(with = "serde_bytes")]
    pub(super) new: Option<[u8; 32]>,
    /// That node is only implied by an edge list.
    pub(super) is_implied: bool,
    /// The existing node with this name, and its generation.
    pub(super) in_cluster: Option<([u8; 32], u64)>,
    /// The cluster has several nodes with this key.
    pub(super) is_shared: bool,
}

impl Named {
    pub(super) fn cid(&self) -> Option<Cid> {
        self.in_cluster.map(|(in_cluster, _)| in_cluster).or(self.new).map(Cid::from_digest)
    }
}

/// Edges whose ends are looked up together while all names are in memory.
const LOOKUP_EDGES: usize = 32;
/// The memory of a batch of lookups once the names have spilled. A larger batch shares more pages.
const LOOKUP_BYTES: usize = if cfg!(test) { 2 << 10 } else { 4 << 20 };

/// Pairs each edge with what is known of its source and its target.
pub(super) fn with_ends(
    mut edges: impl Iterator<Item = Result<Record<Ends>, ClusterError>>,
    named: &SpillMap<Named>,
) -> impl Iterator<Item = Result<(Record<Ends>, [Named; 2]), ClusterError>> {
    let mut next_chunk = move || {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while bytes < LOOKUP_BYTES
            && (named.has_spilled() || chunk.len() < LOOKUP_EDGES)
            && let Some(edge) = edges.next().transpose()?
        {
            bytes += size_of_val(&edge) + edge.block.len() + edge.name.from.len() + edge.name.to.len();
            chunk.push(edge);
        }
        let known = named.get_many(&Vec::from_iter(chunk.iter().flat_map(|edge| edge.name.hashes())))?;
        let ends = known.as_chunks().0.iter().map(|ends: &[_; 2]| ends.map(Option::unwrap_or_default));
        Ok(Vec::from_iter(chunk.into_iter().zip(ends).map(Ok)))
    };
    let chunks = std::iter::repeat_with(move || next_chunk().unwrap_or_else(|error| vec![Err(error)]));
    chunks.take_while(|chunk| !chunk.is_empty()).flatten()
}

pub(super) struct Spools {
    pub(super) nodes: Spool<Record<String>>,
    /// Nodes that are created unless the files or the cluster have them.
    pub(super) implied: Spool<Record<String>>,
    pub(super) edges: EdgeSpool,
    /// Every name once, with its first location.
    pub(super) names: Spool<(Place, String)>,
    pub(super) named: SpillMap<Named>,
    /// Whether any name is a CID.
    pub(super) has_cids: bool,
    /// The ends of edges that may be new names, in the order of the files, and their memory.
    unresolved: Vec<(KeyHash, Place, String)>,
    unresolved_bytes: usize,
}

impl Spools {
    pub(super) fn new() -> Result<Self, ClusterError> {
        Ok(Self {
            nodes: Spool::new()?,
            implied: Spool::new()?,
            edges: EdgeSpool::new(),
            names: Spool::new()?,
            named: SpillMap::default(),
            has_cids: false,
            unresolved: Vec::new(),
            unresolved_bytes: 0,
        })
    }

    /// Registers a name, if it is new.
    fn mention(&mut self, place: Place, name: &str) -> Result<KeyHash, ClusterError> {
        let hash = key_hash(name.as_bytes());
        self.resolve()?;
        self.register(hash, place, name).map(|()| hash)
    }

    fn register(&mut self, hash: KeyHash, place: Place, name: &str) -> Result<(), ClusterError> {
        if !self.named.contains(hash)? {
            self.has_cids |= name.parse::<Cid>().is_ok();
            self.names.push(&(place, name.to_owned()))?;
            self.named.set(hash, Named::default())?;
        }
        Ok(())
    }

    /// Registers the new names among the unresolved ones.
    fn resolve(&mut self) -> Result<(), ClusterError> {
        if take(&mut self.unresolved_bytes) == 0 {
            return Ok(());
        }
        let unresolved = take(&mut self.unresolved);
        let known = self.named.get_many(&Vec::from_iter(unresolved.iter().map(|(hash, ..)| *hash)))?;
        let mut new = unresolved.into_iter().zip(known).filter(|(_, known)| known.is_none());
        new.try_for_each(|((hash, place, name), _)| self.register(hash, place, &name))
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
        self.named.set(key_hash(record.name.as_bytes()), named)?;
        self.implied.push(&record)
    }

    fn edge(&mut self, edge: Record<Ends>) -> Result<(), ClusterError> {
        let [source, target] = edge.name.hashes();
        // Both lookups come first, so that their cache misses overlap.
        let are_known = [source, target].map(|hash| self.named.is_in_memory(hash));
        let ends = [(source, &edge.name.from), (target, &edge.name.to)].into_iter().zip(are_known);
        for ((hash, name), _) in ends.filter(|(_, is_known)| !is_known) {
            self.unresolved_bytes += size_of::<(KeyHash, Place, String, Option<Named>)>() + name.len();
            self.unresolved.push((hash, edge.place, name.clone()));
        }
        if self.unresolved_bytes >= LOOKUP_BYTES {
            self.resolve()?;
        }
        self.edges.push(target, &edge)
    }

    fn flush(&mut self) -> Result<(), ClusterError> {
        self.resolve()
    }
}
