//! The name catalogue: the names of labels, types and properties, without a full scan each time.
//!
//! The catalogue has every name that entities have had since it was started, each with two *examples*, entities that had it. A reader
//! checks those: if each name still has an example at its timestamp, these are exactly the names in use.

use std::collections::{BTreeMap, BTreeSet};

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, ReadView, StoreError};
use kotoba_txn::Timestamp;

use super::{read_some, shorter};
use crate::{
    Block, Cid,
    read::mvcc::{Names, reader::MvccReader},
    state::{
        rows::{self, HISTORY, Head, KEY_PREFIX, NODE, OUT},
        shared_values,
        stored::Stored,
    },
};

/// Nodes, and edges, that one reader adds to the catalogue.
const ROWS_AT_ONCE: usize = 65_536;
/// Names of one partition. A catalogue that has reached this many is not used.
const NAMES_MAX: usize = 2048;

#[derive(Clone, Debug)]
pub(super) struct NameCatalogue {
    /// The keys of the first and the last entity that was seen with a name: one outlives the other in most graphs.
    examples: BTreeMap<Name, [Vec<u8>; 2]>,
    /// Properties that a search by plain values would miss in the index.
    unindexed: BTreeSet<String>,
    /// The ranges of nodes, and of edges, that are left to scan.
    unread: [Option<KeyRange>; 2],
    /// Readers up to this timestamp may see versions that were gone before the catalogue was built.
    clock: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    of_edges: bool,
    is_label: bool,
    text: String,
}

impl NameCatalogue {
    /// Starts a catalogue. No batch may be in progress.
    pub(super) fn new(group: GroupId) -> Self {
        let unread = [NODE, OUT].map(|table| Some(KeyRange::prefix(&rows::key(group, table, &[]))));
        Self { examples: BTreeMap::new(), unindexed: BTreeSet::new(), unread, clock: Timestamp::ZERO }
    }

    /// Notes a written row.
    pub(super) fn note(&mut self, key: &[u8], row: &[u8]) -> Result<(), StoreError> {
        match rows::table_of(key) {
            Some(NODE | OUT) => self.add(key, &Head::split(key, row)?.1),
            // The version may have come and gone within one batch.
            Some(HISTORY) => {
                let place = key.get(KEY_PREFIX..key.len().saturating_sub(8)).unwrap_or_default();
                self.add(&[&key[..KEY_PREFIX - 1], place].concat(), &shared_values::outline(row)?)
            }
            _ => Ok(()),
        }
    }

    fn add(&mut self, key: &[u8], block: &[u8]) -> Result<(), StoreError> {
        if self.examples.len() < bound!(NAMES_MAX, 4) {
            for (name, is_indexed) in names_of(key, block)? {
                if !is_indexed && !self.unindexed.contains(&name.text) {
                    self.unindexed.insert(name.text.clone());
                }
                let [_, last] = self.examples.entry(name).or_insert_with(|| [key.to_vec(), Vec::new()]);
                key.clone_into(last);
            }
        }
        Ok(())
    }

    /// Continues the scan, in a view that is no older than the catalogue and has at most this clock. Returns whether rows were left.
    pub(super) fn read_on(
        &mut self,
        view: &dyn ReadView,
        group: GroupId,
        clock: Timestamp,
    ) -> Result<bool, StoreError> {
        let was_left = self.unread != [None, None];
        for table in 0..self.unread.len() {
            let Some(range) = self.unread[table].take() else { continue };
            let mut failure = None;
            self.unread[table] = read_some(view, &range, bound!(ROWS_AT_ONCE), |key, row| {
                if let Err(error) = self.count(view, group, key, row) {
                    failure = Some(error);
                }
            })?;
            failure.map_or(Ok(()), Err)?;
            self.clock = self.clock.max(clock);
        }
        Ok(was_left)
    }

    fn count(
        &mut self,
        view: &dyn ReadView,
        group: GroupId,
        key: &[u8],
        row: &[u8],
    ) -> Result<(), StoreError> {
        let (head, block) = Head::split(key, row)?;
        if let Some(ends) = head.target {
            // The edges of a deleted generation stay in the store, and their names do not count.
            let (source, ..) = rows::parse_edge_key(key)?;
            if !crate::read::lives(&view, group, source, ends.source_generation)? {
                return Ok(());
            }
        }
        self.add(key, &block)
    }

    /// Merges what a reader has added to its copy.
    pub(super) fn take(&mut self, copy: &Self) {
        for (name, examples) in &copy.examples {
            self.examples.entry(name.clone()).or_insert_with(|| examples.clone());
        }
        for (own, other) in self.unread.iter_mut().zip(&copy.unread) {
            *own = shorter(own.as_ref(), other.as_ref());
        }
        self.unindexed.extend(copy.unindexed.iter().cloned());
        self.clock = self.clock.max(copy.clock);
    }

    /// Whether the index has every entity that has this property now.
    pub(super) fn is_indexed(&self, property: &str) -> bool {
        self.covers(Timestamp(u64::MAX)) && !self.unindexed.contains(property)
    }

    /// Whether the catalogue has every name that a reader at this timestamp can see.
    pub(super) fn covers(&self, timestamp: Timestamp) -> bool {
        self.unread == [None, None] && self.clock < timestamp && self.examples.len() < bound!(NAMES_MAX, 4)
    }

    /// The names at a timestamp that the catalogue covers, and for edges their examples. `None`: a name has no known example.
    pub(super) fn names(
        &self,
        view: &dyn ReadView,
        group: GroupId,
        timestamp: Timestamp,
        of_edges: bool,
    ) -> Result<Option<(Names, Vec<Stored>)>, StoreError> {
        let reader = MvccReader::new(view, group, timestamp)?;
        let bearer = |key: &Vec<u8>, name: &Name| -> Result<Option<Stored>, StoreError> {
            let identity = key.last_chunk().ok_or(StoreError::Damaged("an entity's key"))?;
            let now = Stored::edge_at(Cid::from_digest(*identity), key.clone(), |key| view.get(key))?;
            let Some(seen) = now.map_or(Ok(None), |now| reader.seen(now))? else { return Ok(None) };
            if let Some(ends) = seen.head.target {
                let source = reader.node(rows::parse_edge_key(key)?.0)?;
                if source.and_then(|source| source.head.living()) != Some(ends.source_generation) {
                    return Ok(None);
                }
            }
            Ok(names_of(key, &seen.block)?.iter().any(|(own, _)| own == name).then_some(seen))
        };
        let (mut names, mut edges) = (Names::default(), Vec::new());
        for (name, [first, last]) in self.examples.iter().filter(|(name, _)| name.of_edges == of_edges) {
            let found = bearer(first, name)?.map_or_else(|| bearer(last, name), |found| Ok(Some(found)))?;
            let Some(found) = found else { return Ok(None) };
            edges.extend(of_edges.then_some(found));
            let sort = if name.is_label { &mut names.labels } else { &mut names.properties };
            sort.insert(name.text.clone());
        }
        Ok(Some((names, edges)))
    }
}

/// The names in a version of the entity whose row has this key, and for properties whether the index has their plain values.
fn names_of(key: &[u8], block: &[u8]) -> Result<Vec<(Name, bool)>, StoreError> {
    let (block, marks) = Block::decode_with_marks(block).map_err(|_| StoreError::Damaged("a block"))?;
    if matches!(&block, Block::Version(version) if version.deleted) {
        return Ok(Vec::new());
    }
    let of_edges = rows::table_of(key) == Some(OUT);
    let kind = if of_edges { Some(rows::parse_edge_key(key)?.1.to_owned()) } else { None };
    let has_labels = !marks.labels.is_empty();
    let is_indexed = |name: &Name| name.is_label || (has_labels && !marks.types.contains_key(&name.text));
    let labels = marks.labels.into_iter().chain(kind).map(|text| Name { of_edges, is_label: true, text });
    let properties = block.into_properties().into_keys().map(|text| Name { of_edges, is_label: false, text });
    Ok(labels
        .chain(properties)
        .map(|name| {
            let is_indexed = is_indexed(&name);
            (name, is_indexed)
        })
        .collect())
}
