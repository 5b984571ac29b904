//! Finds the cluster's edges that stand for edges of the files under another identity.
//!
//! - An edge with a key is updated like a node. The key counts among the edges of one type between two nodes. If several in the files
//!   or in the cluster share one, an edge is only found by its whole first content, like one without a key. An edge's CID
//!   serves as its key too.
//! - An edge is not created beside an equal one that `db.revert` has restored, or that has `1` where the file now has `1.0`.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{Client, ReadFrom, v1};
use kotoba_graph::{Block, Cid, EdgeBlock, Generation, Marks, Value, numeric_id};
use kotoba_placement::partition_of;
use kotoba_rpc::error::ClusterError;
use serde::{Deserialize, Serialize};

use super::{
    IN_FLIGHT,
    load::{Ends, Record},
    spill_map::{KeyHash, SpillMap, key_hash},
    spools::{Named, Spools},
};
use crate::{connect::cid, files::spool::Spool, progress::Count};

/// Sources whose results are in memory at once.
const SOURCES_AT_ONCE: usize = 1024;
const SAMPLE_MAX: usize = 512;

/// What the cluster has for an edge of the files.
pub(super) enum Existing {
    /// The edge with its key.
    Keyed(Cid),
    Equal,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Matches {
    in_files: u32,
    in_cluster: u32,
    edge: [u8; 32],
    /// Whether an edge of the files in this group has a key.
    has_keys: bool,
}

/// The hash keys by which the edges of the files are joined with those of the cluster.
#[derive(Serialize)]
enum Group<'g> {
    Source(&'g [u8; 32], &'g str),
    Pair(&'g [u8; 32], &'g str, &'g [u8; 32]),
    Key(&'g [u8; 32], &'g str, &'g [u8; 32], &'g str),
    Identity(&'g [u8; 32]),
    /// This and `Unkeyed` hold a content hash that ignores the edge key, and treats `1.0` as `1`.
    Restored(&'g [u8; 32]),
    Unkeyed(&'g [u8; 32]),
}

impl Group<'_> {
    fn key_hash(&self) -> KeyHash {
        key_hash(&postcard::to_vec(self).expect("plain data always encodes"))
    }
}

/// The join keys of one edge.
struct KeyHashes {
    key: Option<KeyHash>,
    identity: KeyHash,
    restored: KeyHash,
    unkeyed: KeyHash,
}

impl KeyHashes {
    fn of(mut edge: EdgeBlock, marks: &Marks) -> Result<Self, ClusterError> {
        let (source, target) = (edge.source.digest(), edge.target.digest());
        let key = user_key(marks).map(|key| Group::Key(source, &edge.label, target, key).key_hash());
        let identity = Group::Identity(Cid::of(&edge.encode_with(marks)?).digest()).key_hash();
        for value in edge.properties.values_mut() {
            if let Some(whole) = whole_float(value) {
                *value = Value::Int(whole);
            }
        }
        let content = Cid::of(&edge.encode_with(&Marks { edge_key: None, ..marks.clone() })?);
        let (restored, unkeyed) =
            (Group::Restored(content.digest()).key_hash(), Group::Unkeyed(content.digest()).key_hash());
        Ok(Self { key, identity, restored, unkeyed })
    }
}

/// Keys with `#` only count equal edges.
fn user_key(marks: &Marks) -> Option<&str> {
    marks.edge_key.as_deref().filter(|key| !key.starts_with('#'))
}

fn whole_float(value: &Value) -> Option<i64> {
    match value {
        Value::Float(number) if (*number as i64) as f64 == *number => Some(*number as i64),
        _ => None,
    }
}

fn has_revived_end(edge: &EdgeBlock) -> bool {
    [edge.source_generation, edge.target_generation] != [Generation::FIRST; 2]
}

/// Why the cluster may have an edge under another identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Key,
    RevivedEnd,
    WholeFloat,
    /// Only its identity is recorded, so that its copy in the cluster is not matched with another edge.
    None,
}

#[derive(Clone)]
struct Candidate {
    reason: Reason,
    edge: EdgeBlock,
    marks: Marks,
}

impl Candidate {
    fn of(record: &Record<Ends>, named: &SpillMap<Named>) -> Result<Option<Self>, ClusterError> {
        let in_cluster = |name: &str| {
            named.get(key_hash(name.as_bytes())).map(|known| known.and_then(|known| known.in_cluster))
        };
        let Some((from, to)) = in_cluster(&record.name.from)?.zip(in_cluster(&record.name.to)?) else {
            return Ok(None);
        };
        let edge = EdgeBlock {
            label: record.name.label.clone(),
            source: Cid::from_digest(from.0),
            target: Cid::from_digest(to.0),
            source_generation: Generation(from.1),
            target_generation: Generation(to.1),
            properties: record.properties()?,
        };
        let reason = match user_key(&record.marks) {
            Some(_) => Reason::Key,
            None if has_revived_end(&edge) => Reason::RevivedEnd,
            None if edge.properties.values().any(|value| whole_float(value).is_some()) => Reason::WholeFloat,
            None => Reason::None,
        };
        Ok(Some(Self { reason, edge, marks: record.marks.clone() }))
    }
}

/// Evenly spaced candidates.
#[derive(Default)]
struct Sample {
    candidates: Vec<Candidate>,
    offered: u64,
    /// The sampling stride is two to this power.
    halvings: u32,
}

impl Sample {
    fn offer(&mut self, candidate: Candidate) {
        if self.offered.trailing_zeros() >= self.halvings {
            if self.candidates.len() == SAMPLE_MAX {
                self.candidates = std::mem::take(&mut self.candidates).into_iter().step_by(2).collect();
                self.halvings += 1;
            }
            self.candidates.push(candidate);
        }
        self.offered += 1;
    }
}

type Candidates<'c> = &'c mut (dyn Iterator<Item = Result<Candidate, ClusterError>> + Send);

#[derive(Default)]
pub(super) struct ExistingEdges(SpillMap<Matches>);

impl ExistingEdges {
    /// `None` if the cluster has none.
    ///
    /// Comparing all edges would double the time of an import. Those without a key are compared only if a sample finds an equal one.
    pub(super) async fn find(
        client: &Client,
        spools: &mut Spools,
        partitions: u32,
    ) -> Result<Option<Self>, ClusterError> {
        let (mut samples, mut progress) = (BTreeMap::<_, Sample>::new(), Count::new("edges sampled"));
        for record in spools.edges.read()? {
            progress.increment();
            if let Some(candidate) =
                Candidate::of(&record?, &spools.named)?.filter(|it| it.reason != Reason::None)
            {
                samples.entry(candidate.reason).or_default().offer(candidate);
            }
        }
        let mut reasons = Vec::new();
        for (reason, Sample { candidates, .. }) in samples {
            if reason == Reason::Key || Self::has_equal(client, candidates, partitions).await? {
                reasons.push(reason);
            }
        }
        if reasons.is_empty() {
            return Ok(None);
        }
        let enable = |candidate: Candidate| match reasons.contains(&candidate.reason) {
            true => Some(candidate),
            false => (reasons != [Reason::Key]).then_some(Candidate { reason: Reason::None, ..candidate }),
        };
        let mut candidates = spools.edges.read()?.filter_map(|record| {
            let candidate = record.and_then(|record| Candidate::of(&record, &spools.named));
            candidate.map(|candidate| candidate.and_then(enable)).transpose()
        });
        Self::compare(client, &mut candidates, partitions).await
    }

    async fn has_equal(
        client: &Client,
        sample: Vec<Candidate>,
        partitions: u32,
    ) -> Result<bool, ClusterError> {
        let Some(mut found) = Self::compare(client, &mut sample.iter().cloned().map(Ok), partitions).await?
        else {
            return Ok(false);
        };
        sample
            .into_iter()
            .try_fold(false, |has_any, candidate| Ok(has_any || found.take_for(candidate)?.is_some()))
    }

    async fn compare(
        client: &Client,
        candidates: Candidates<'_>,
        partitions: u32,
    ) -> Result<Option<Self>, ClusterError> {
        let (mut found, mut sources, mut has_any) = (Self::default(), Spool::new()?, false);
        let mut progress = Count::new("edges to compare");
        for candidate in candidates {
            progress.increment();
            let Candidate { reason, edge, marks } = candidate?;
            if reason == Reason::None {
                found.count_in_files(KeyHashes::of(edge, &marks)?.identity, false)?;
                continue;
            }
            let (source, label, has_key) = (edge.source.digest(), edge.label.as_str(), reason == Reason::Key);
            if found.count_in_files(Group::Source(source, label).key_hash(), has_key)? == 1 {
                sources.push(&(*source, label.to_owned()))?;
            }
            found.count_in_files(Group::Pair(source, label, edge.target.digest()).key_hash(), has_key)?;
            let is_revived = has_revived_end(&edge);
            let KeyHashes { key, identity, restored, unkeyed } = KeyHashes::of(edge, &marks)?;
            let by_content = [
                (!has_key || is_revived).then_some(identity),
                is_revived.then_some(restored),
                (!has_key).then_some(unkeyed),
            ];
            for hash in by_content.into_iter().chain([key]).flatten() {
                found.count_in_files(hash, has_key)?;
            }
        }
        let (mut sources, mut progress) =
            (sources.read()?.peekable(), Count::new("nodes searched for edges"));
        while sources.peek().is_some() {
            let next = sources.by_ref().take(SOURCES_AT_ONCE).collect::<Result<Vec<_>, _>>()?;
            progress.add(next.len());
            let edges = stream::iter(next)
                .map(|(source, label)| found.edges_of(client, Cid::from_digest(source), label, partitions));
            for (hash, edge) in edges.buffer_unordered(IN_FLIGHT).try_concat().await? {
                if let Some(before) = found.0.get(hash)? {
                    has_any = true;
                    let in_cluster = before.in_cluster + 1;
                    found.0.set(hash, Matches { in_cluster, edge: *edge.digest(), ..before })?;
                }
            }
        }
        Ok(has_any.then_some(found))
    }

    fn count_in_files(&mut self, hash: KeyHash, has_key: bool) -> Result<u32, ClusterError> {
        let before = self.0.get(hash)?.unwrap_or_default();
        let in_files = before.in_files.saturating_add(1);
        self.0
            .set(hash, Matches { in_files, has_keys: before.has_keys || has_key, ..before })
            .map(|()| in_files)
    }

    /// The edges from a source to those targets that the files connect it with, each with the groups in which it counts.
    async fn edges_of(
        &self,
        client: &Client,
        source: Cid,
        label: String,
        partitions: u32,
    ) -> Result<Vec<(KeyHash, Cid)>, ClusterError> {
        let from =
            ReadFrom { partition: Some(partition_of(&source.to_bytes(), partitions)), ..ReadFrom::default() };
        let mut edges = Vec::new();
        for neighbor in
            client.neighbors(&source.to_string(), v1::Direction::Out, &label, from.clone()).await?
        {
            let (target, id) = (cid(&neighbor.node)?, cid(&neighbor.edge)?);
            let Some(pair) = self.0.get(Group::Pair(source.digest(), &label, target.digest()).key_hash())?
            else {
                continue;
            };
            let identity = Group::Identity(id.digest()).key_hash();
            let is_exact = self.0.get(identity)?.is_some();
            if is_exact && !pair.has_keys {
                edges.push((identity, id));
                continue;
            }
            if pair.has_keys {
                edges.push((
                    Group::Key(source.digest(), &label, target.digest(), &neighbor.edge).key_hash(),
                    id,
                ));
            }
            // Only an edge's first block has its key.
            let Some(first) = client.block_or_outline(&neighbor.edge, from.clone()).await? else { continue };
            let Ok((Block::Edge(edge), marks)) = Block::decode_with_marks(&first) else { continue };
            let is_restored = numeric_id::in_block(&first).is_some() && has_revived_end(&edge);
            let KeyHashes { key, restored, unkeyed, .. } = KeyHashes::of(edge, &marks)?;
            let equal = if is_restored { Some(restored) } else { key.is_none().then_some(unkeyed) };
            // An outline has no properties to compare.
            let equal = equal.filter(|_| Cid::of(&first) == id);
            edges.extend(
                key.into_iter().chain(if is_exact { Some(identity) } else { equal }).map(|it| (it, id)),
            );
        }
        Ok(edges)
    }

    /// An equal edge of the cluster matches one edge of the files, so that parallel edges keep their number.
    pub(super) fn take(
        &mut self,
        record: &Record<Ends>,
        named: &SpillMap<Named>,
    ) -> Result<Option<Existing>, ClusterError> {
        Candidate::of(record, named)?
            .filter(|candidate| candidate.reason != Reason::None)
            .map_or(Ok(None), |candidate| self.take_for(candidate))
    }

    fn take_for(
        &mut self,
        Candidate { edge, marks, .. }: Candidate,
    ) -> Result<Option<Existing>, ClusterError> {
        let KeyHashes { key, identity, restored, unkeyed } = KeyHashes::of(edge, &marks)?;
        let matches = |hash| self.0.get(hash).map(Option::unwrap_or_default);
        if let Some(keyed) = key.map(matches).transpose()?.filter(|keyed| keyed.in_cluster > 0) {
            let is_unique = keyed.in_files == 1 && keyed.in_cluster == 1;
            return Ok(is_unique.then_some(Existing::Keyed(Cid::from_digest(keyed.edge))));
        }
        if matches(identity)?.in_cluster > 0 {
            return Ok(None);
        }
        // Only a revert loses an edge's key.
        for group in [Some(restored), key.is_none().then_some(unkeyed)].into_iter().flatten() {
            if let Some(equal) = self.0.get(group)?.filter(|equal| equal.in_cluster > 0) {
                self.0.set(group, Matches { in_cluster: equal.in_cluster - 1, ..equal })?;
                return Ok(Some(Existing::Equal));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_spans_the_files_evenly() {
        let (mut sample, node) = (Sample::default(), Cid::of(b""));
        for number in 0..3000 {
            let edge = EdgeBlock {
                label: number.to_string(),
                source: node,
                target: node,
                source_generation: Generation::FIRST,
                target_generation: Generation::FIRST,
                properties: BTreeMap::new(),
            };
            sample.offer(Candidate { reason: Reason::Key, edge, marks: Marks::default() });
        }
        let kept = Vec::from_iter(sample.candidates.iter().map(|it| it.edge.label.parse::<usize>().unwrap()));
        assert_eq!(kept, Vec::from_iter((0..3000).step_by(8)));
    }
}
