//! Reads versions with their timestamps and predecessors: for the change feed, for an entity's history, and for erasure.

use std::ops::ControlFlow;

use kotoba_store::graph_store::{KeyRange, Order, StoreError};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    Cid, Kind, NodeBlock,
    model::block::{Identity, is_initial_version},
    read::mvcc::{Found, Until, executor::Executor, reader::MvccReader},
    state::{
        changes::{self, ChangeRow, ChangeScan},
        commit::{CommitId, Stamp},
        cursor::Cursor,
        horizon::Horizon,
        keys, level, lineage,
        rows::{self, IN, OUT},
        shared_values,
        stored::Stored,
    },
};

/// The usual size of an encoded [`VersionChange`] without its blocks.
const VERSION_CHANGE_BYTES: usize = 48;

/// A read of history below the reader's timestamp. From feature level 9.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryQuery {
    /// Every version from a timestamp on, in the order of the change rows. Each result has a [`VersionChange`].
    Changes {
        /// The lowest timestamp.
        since: Timestamp,
        /// Edges, not nodes.
        of_edges: bool,
    },
    /// The retained versions of an entity, oldest first. Each result has a [`VersionChange`] without a predecessor.
    Versions(Identity),
    /// Every stored edge of a node, in any direction and generation, deleted or not.
    Edges(Identity),
    /// The lowest `since` that the partition serves. It is the response's `resume`.
    Earliest,
    /// The stored edges of nodes, each up to a generation. The nodes are sorted. From feature level 10, like the following.
    EndedEdges(Vec<(Identity, u64)>),
    /// Every stored incarnation of these edges, in its current version. There is no second page.
    Incarnations(Vec<Identity>),
    /// The stored nodes with this key, deleted or not, in their current versions.
    Keyed(String),
    /// For each node that was ever deleted, its last version up to and including a timestamp, or else its oldest one, without the block.
    /// There is no second page. From feature level 11.
    Generations(Vec<(Identity, Timestamp)>),
}

/// Which commit has written a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authorship {
    /// See [`CommitId::serial`].
    pub serial: u64,
    /// Empty: no user.
    pub user: String,
}

/// A version, in the place of a result's block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionChange {
    /// `None`: the version is older than feature level 9.
    pub timestamp: Option<Timestamp>,
    /// The log index of the version.
    pub index: u64,
    /// The block of the predecessor, unless that is a deletion.
    #[serde(with = "serde_bytes")]
    pub before: Option<Vec<u8>>,
    /// The block of the version.
    #[serde(with = "serde_bytes")]
    pub after: Vec<u8>,
    /// The version has predecessors that are gone.
    pub is_truncated: bool,
    /// For an edge, the generation of the source that it belongs to.
    pub source_generation: u64,
    /// `None`: the version is older than feature level 10. It follows the other fields, where older nodes do not look.
    #[serde(skip)]
    pub authorship: Option<Authorship>,
}

impl VersionChange {
    /// The commit, if the version names it.
    #[must_use]
    pub fn commit(&self) -> Option<CommitId> {
        Some(CommitId { timestamp: self.timestamp?, serial: self.authorship.as_ref()?.serial })
    }
}

impl Found {
    /// Decodes the version of a result of a [`HistoryQuery`].
    ///
    /// # Errors
    /// If it has none.
    pub fn take_change(&mut self) -> Result<VersionChange, StoreError> {
        let block = std::mem::take(&mut self.block);
        let (change, rest) =
            postcard::take_from_bytes(&block).map_err(|_| StoreError::Damaged("a change"))?;
        Ok(VersionChange { authorship: postcard::from_bytes(rest).unwrap_or(None), ..change })
    }
}

impl HistoryQuery {
    /// Reads the `resume` of a response to [`Self::Earliest`].
    #[must_use]
    pub fn earliest(resume: &[u8]) -> Option<Timestamp> {
        resume.try_into().ok().map(u64::from_le_bytes).map(Timestamp)
    }
}

impl Executor<'_> {
    pub(crate) fn history(&mut self, query: &HistoryQuery) -> Result<(), StoreError> {
        match *query {
            HistoryQuery::Changes { since, of_edges } => self.versions_since(since, of_edges),
            HistoryQuery::Versions(identity) => self.versions_of(Cid::from_digest(identity)),
            HistoryQuery::Edges(node) => self.stored_edges(&[(node, u64::MAX)]),
            HistoryQuery::EndedEdges(ref nodes) => self.stored_edges(nodes),
            HistoryQuery::Incarnations(ref edges) => self.incarnations(edges),
            HistoryQuery::Keyed(ref key) => self.keyed(key),
            HistoryQuery::Generations(ref nodes) => self.generations(nodes),
            HistoryQuery::Earliest => {
                self.response.resume = Some(self.earliest()?.0.to_le_bytes().to_vec());
                Ok(())
            }
        }
    }

    /// A partition that began its change rows before any timestamp serves them from zero.
    fn earliest(&self) -> Result<Timestamp, StoreError> {
        let floor = level::activation_of(self.view, self.group)?.map(|activation| activation.floor);
        let covered = match floor {
            Some(Timestamp::ZERO) => Timestamp::ZERO,
            Some(floor) => floor.including(),
            None => self.request.timestamp,
        };
        Ok(covered.max(Horizon::of(self.view, self.group)?.oldest))
    }

    fn versions_since(&mut self, since: Timestamp, of_edges: bool) -> Result<(), StoreError> {
        let (view, request, earliest) = (self.view, self.request, self.earliest()?);
        // Collection may have advanced since the previous page, which is harmless up to that page's end.
        let reached = request.after.as_deref().and_then(changes::timestamp_of).unwrap_or_default().max(since);
        if reached < earliest && !mutant!(ReadIgnoresGcHorizon) {
            return Err(StoreError::Expired { wanted: reached.0, oldest: earliest.0 });
        }
        let end = if mutant!(FeedIncludesOpenTimestamp) {
            request.timestamp.including()
        } else {
            request.timestamp
        };
        let range = changes::range(self.group, since, end);
        let mut rows = ChangeScan::new(view, range, request.after.as_deref(), self.hints.changes.as_deref());
        while let Some((key, row)) = rows.next()? {
            if self.is_beyond_end(&key) {
                break;
            }
            let change = ChangeRow::parse(&key, &row)?;
            if (change.kind == Kind::Edge) == of_edges {
                let get = &mut |key: &[u8]| view.get(key);
                let entity = change.entity(self.group, get)?;
                let before = change.predecessor.map(|index| entity.version_at(index, get)).transpose()?;
                let (when, block) = entity.version_at(change.when.index, get)?;
                let version = entity.rewound(when, block)?;
                let is_truncated =
                    before.is_none() && version.head.version.is_some() && !is_initial_version(&version.block);
                let before = before
                    .map(|(_, block)| block.to_vec())
                    .filter(|block| !crate::model::block::is_tombstone(block));
                self.add_version(&version, before, is_truncated)?;
            }
            if self.ends_page_at(key) {
                break;
            }
        }
        Ok(())
    }

    fn versions_of(&mut self, identity: Cid) -> Result<(), StoreError> {
        let (view, request) = (self.view, self.request);
        let Some(entity) = Stored::any(view, self.group, identity)? else { return Ok(()) };
        let range = KeyRange::prefix(&rows::history_prefix(&entity.key));
        let mut history =
            Cursor::new(view, request.after.iter().fold(range, |range, after| range.after(after)));
        let mut is_first = request.after.is_none();
        loop {
            let (key, version) = match history.next()? {
                Some((key, row)) => {
                    let index = rows::parse_history_key(&key)?;
                    let (when, block) =
                        shared_values::read(&entity.key, index, &row, &mut |key| view.get(key))?;
                    (key, entity.clone().rewound(when, block)?)
                }
                None => (rows::history_key(&entity.key, entity.head.index), entity.clone()),
            };
            if !self.reader.sees(version.head.when()) || self.is_beyond_end(&key) {
                return Ok(());
            }
            let is_truncated = std::mem::take(&mut is_first)
                && entity.head.is_truncated
                && !is_initial_version(&version.block);
            self.add_version(&version, None, is_truncated)?;
            if version.head.index == entity.head.index || self.ends_page_at(key) {
                return Ok(());
            }
        }
    }

    fn stored_edges(&mut self, nodes: &[(Identity, u64)]) -> Result<(), StoreError> {
        let (view, group, request) = (self.view, self.group, self.request);
        // The first row from the last seek on. It spares the seeks for the nodes before it.
        let mut next = Vec::new();
        for (table, (node, last)) in
            [OUT, IN].into_iter().flat_map(|table| nodes.iter().map(move |node| (table, node)))
        {
            let prefix = rows::key(group, table, &[node]);
            if next < prefix {
                let rest =
                    KeyRange { start: prefix.clone(), ..KeyRange::prefix(&rows::key(group, table, &[])) };
                next = rows::key(group, table + 1, &[]);
                view.scan(&rest, Order::Ascending, &mut |key, _| {
                    next = key.to_vec();
                    ControlFlow::Break(())
                })?;
            }
            if !next.starts_with(&prefix) {
                continue;
            }
            let range = KeyRange::prefix(&prefix);
            let mut edges =
                Cursor::new(view, request.after.iter().fold(range, |range, after| range.after(after)));
            while let Some((key, _)) = edges.next()? {
                if self.is_beyond_end(&key) {
                    return Ok(());
                }
                let edge = Stored::edge(group, rows::parse_edge_key(&key)?.2, |key| view.get(key))?;
                let edge = edge.ok_or(StoreError::Damaged("an edge that is missing"))?;
                let ends = edge.head.target.ok_or(StoreError::Damaged("an edge"))?;
                if (if table == OUT { ends.source_generation } else { ends.target_generation }).0 <= *last {
                    self.push(0, &edge, Vec::new())?;
                }
                if self.ends_page_at(key) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn incarnations(&mut self, edges: &[Identity]) -> Result<(), StoreError> {
        let (view, group) = (self.view, self.group);
        for (of, identity) in (0..).zip(edges) {
            let Some(edge) = Stored::edge(group, Cid::from_digest(*identity), |key| view.get(key))? else {
                continue;
            };
            lineage::incarnations(view, group, &edge)?
                .iter()
                .try_for_each(|edge| self.push(of, edge, Vec::new()))?;
        }
        Ok(())
    }

    fn generations(&mut self, nodes: &[(Identity, Timestamp)]) -> Result<(), StoreError> {
        for (of, &(node, at)) in (0..).zip(nodes) {
            let node = Cid::from_digest(node);
            if self.view.get(&rows::cid_key(self.group, rows::ENDED, node))?.is_none() {
                continue;
            }
            let version = match MvccReader::new(self.view, self.group, Timestamp(at.0.saturating_add(1)))?
                .node(node)?
            {
                // An erasure has removed that version, and with it the deletions that a mirror would wait for.
                None => self.oldest_version(node)?,
                visible => visible,
            };
            version.map_or(Ok(()), |version| self.push(of, &version, Vec::new()))?;
        }
        Ok(())
    }

    fn oldest_version(&self, node: Cid) -> Result<Option<Stored>, StoreError> {
        let get = &mut |key: &[u8]| self.view.get(key);
        let Some(node) = Stored::node(self.group, node, &mut *get)? else { return Ok(None) };
        let mut superseded = Cursor::new(self.view, KeyRange::prefix(&rows::history_prefix(&node.key)));
        let Some((key, _)) = superseded.next()? else { return Ok(Some(node)) };
        let (when, block) = node.version_at(rows::parse_history_key(&key)?, get)?;
        node.rewound(when, block).map(Some)
    }

    fn keyed(&mut self, wanted: &str) -> Result<(), StoreError> {
        let (view, group) = (self.view, self.group);
        let mut rows = Cursor::new(view, KeyRange::prefix(&keys::prefix(group, wanted)));
        while let Some((row, _)) = rows.next()? {
            let identity = Cid::from_digest(*row.last_chunk().ok_or(StoreError::Damaged("a node's key"))?);
            let Some(node) = Stored::node(group, identity, |key| view.get(key))? else { continue };
            if node.head.key.as_deref().or_else(|| NodeBlock::key_of(&node.block).ok()?) == Some(wanted) {
                self.push(0, &node, Vec::new())?;
            }
        }
        Ok(())
    }

    fn add_version(
        &mut self,
        version: &Stored,
        before: Option<Vec<u8>>,
        is_truncated: bool,
    ) -> Result<(), StoreError> {
        let authorship = |stamp: Stamp| {
            Ok(Authorship { serial: stamp.serial, user: stamp.user_name(self.view, self.group)? })
        };
        let authorship: Result<_, StoreError> = version.head.stamp.map(authorship).transpose();
        let change = VersionChange {
            timestamp: version.head.timestamp,
            index: version.head.index.0,
            before,
            after: version.block.to_vec(),
            is_truncated,
            source_generation: version.head.target.map_or(0, |ends| ends.source_generation.0),
            authorship: authorship?,
        };
        let bytes = VERSION_CHANGE_BYTES + change.after.len() + change.before.as_ref().map_or(0, Vec::len);
        let encoded =
            postcard::serialize_with_flavor(&(&change, &change.authorship), Vec::with_capacity(bytes));
        self.push(0, version, encoded.expect("plain data always encodes"))
    }

    pub(crate) fn is_beyond_end(&self, key: &[u8]) -> bool {
        matches!(&self.request.until, Some(Until::Place(last)) if key > &last[..])
    }

    /// Counts an examined row. Returns whether the response ends with it.
    pub(crate) fn ends_page_at(&mut self, key: Vec<u8>) -> bool {
        self.examined += 1;
        let has_limit = self.request.until.is_none() && self.examined >= self.request.limit as usize;
        let is_end = self.is_refused || self.is_full() || has_limit;
        self.response.resume = is_end.then_some(key);
        is_end
    }
}
