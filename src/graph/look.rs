//! What a transaction asks of a partition, and the answers: the graph as it was below a number.
//!
//! Whoever asks looks after the rest: that nothing is written below the number any more, and what to do about rows that were
//! locked before the reader was let in. Edges are shown while their sources live; their targets may lie elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use super::index::{Brief, brief};
use crate::{
    graph::{
        Block, Cid, Generation, Marks,
        cursor::Cursor,
        index,
        moment::Moment,
        rows::{self, INTENT, KEY_PREFIX, LABELLED, NODE, OUT, VALUED, label_part},
        stored::Stored,
        transaction::{self, Intent},
        validation::{self, ConflictQuery},
    },
    limits::{ANSWER_BYTES_MAX, ANSWER_ENTITIES_MAX, LABEL_BYTES_MAX},
    raft::{GroupId, Index},
    storage::graph_store::{KeyRange, Order, ReadView, StoreError},
    txn::{Attempt, Holder, Record, Timestamp},
};

/// Rows that are looked at for one answer, at most.
const EXAMINED_MAX: usize = 65_536;
/// Rows that are read at once.
const ROWS_AT_ONCE: usize = 512;

/// Names an entity.
pub type Identity = [u8; 32];

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// Nodes by identity, those included that are deleted.
    Nodes(Vec<Identity>),
    /// Edges by identity, likewise.
    Edges(Vec<Identity>),
    /// Living nodes that pass one of these filters: those of the first, then those of the next.
    NodesLike(Vec<Filter>),
    /// Living edges with one of these labels, or with any where none is named.
    EdgesLike(Vec<String>),
    /// Living edges that leave nodes.
    Out(Ends),
    /// Living edges of this partition that enter nodes.
    In(Ends),
    /// What the partition knows of a transaction that it is the home of.
    Record(Attempt),
    /// Which labels living nodes have, or living edges, and which names their properties.
    Names {
        /// Edges, not nodes.
        of_edges: bool,
    },
    /// Whether a write below the reader's timestamp conflicts with earlier reads. From feature level 9.
    Conflicts(ConflictQuery),
}

/// Which nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// They have all of these labels.
    pub labels: Vec<String>,
    /// They have properties with these values.
    pub equal: Vec<(String, Brief)>,
}

/// Edges of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ends {
    /// The nodes.
    pub nodes: Vec<Identity>,
    /// One of these labels, or any where none is named.
    pub labels: Vec<String>,
}

/// Who asks, when, and from where on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Look<Q = Question> {
    /// What is written below it is seen.
    pub number: Timestamp,
    /// Where the log ended when the reader was let in: what was locked later is written above the number.
    pub admitted: Index,
    /// The question.
    pub question: Q,
    /// Behind this place.
    pub after: Option<Vec<u8>>,
    /// Everything up to this place, however much that is. Without it: as much as one answer holds.
    pub until: Option<Until>,
    /// So many entities are enough for one answer.
    pub limit: u32,
    /// Rows that these have locked are seen as they were.
    pub ignored: Vec<Attempt>,
}

impl Look {
    /// The same with a question that many partitions can share.
    #[must_use]
    pub fn borrowed(&self) -> Look<&Question> {
        let (after, until, ignored) = (self.after.clone(), self.until.clone(), self.ignored.clone());
        Look {
            number: self.number,
            admitted: self.admitted,
            question: &self.question,
            after,
            until,
            limit: self.limit,
            ignored,
        }
    }
}

/// Where an earlier answer to the same question ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Until {
    /// There.
    Place(Vec<u8>),
    /// With the last one there was.
    End,
}

/// An answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Looked {
    /// What there is.
    pub found: Vec<Found>,
    /// Where the rest begins; `None`: there is none.
    pub resume: Option<Vec<u8>>,
    /// Who has locked what was asked for. There is no other answer then.
    pub met: Vec<Holder>,
    /// What is known of a transaction that was asked about.
    pub record: Option<Record>,
    /// Names, where they were asked for.
    pub names: Names,
}

/// What things are called.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names {
    /// Labels of nodes or of edges.
    pub labels: BTreeSet<String>,
    /// Properties.
    pub properties: BTreeSet<String>,
}

/// An entity in the version that is seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// Of which node or filter that was asked about: its place in the question.
    pub of: u32,
    /// Its identity.
    pub identity: Identity,
    /// Its version.
    pub version: Identity,
    /// Its life.
    pub generation: u64,
    /// Whether that is over.
    pub deleted: bool,
    /// What it connects, where it is an edge.
    pub edge: Option<Edge>,
    /// The block of the version.
    pub block: Vec<u8>,
}

/// What an edge connects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// What it means.
    pub label: String,
    /// The node it leaves.
    pub source: Identity,
    /// The node it enters.
    pub target: Identity,
    /// The target's life that it belongs to.
    pub target_generation: u64,
}

impl Looked {
    /// Sixteen bytes that are the same for equal answers.
    #[must_use]
    pub fn digest(&self) -> [u8; 16] {
        // What most partitions answer.
        if self.found.is_empty() && self.names == Names::default() {
            return [0; 16];
        }
        let mut hasher = blake3::Hasher::new();
        for Found { of, identity, version, deleted, .. } in &self.found {
            let version = if mutant!(M263) { identity } else { version };
            hasher.update(&of.to_le_bytes()).update(identity).update(version).update(&[u8::from(*deleted)]);
        }
        hasher.update(&(self.names.labels.len() as u64).to_le_bytes());
        for name in self.names.labels.iter().chain(&self.names.properties) {
            hasher.update(&(name.len() as u64).to_le_bytes()).update(name.as_bytes());
        }
        *hasher.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes")
    }
}

/// Answers a question.
///
/// # Errors
/// Where the store fails or holds a damaged row.
pub fn look(view: &impl ReadView, group: GroupId, look: &Look) -> Result<Looked, StoreError> {
    look_with(view, group, &look.borrowed(), &Hints::default(), Quota::UNLIMITED)
}

/// Bounds the memory of one answer.
#[derive(Clone, Copy)]
pub struct Quota<'a> {
    /// An answer that can be resumed ends once it has this many bytes.
    pub page_bytes: usize,
    /// Whether entities come with their blocks. Validation only compares versions.
    pub wants_blocks: bool,
    /// Reserves bytes for an entity. After `false` the answer is incomplete and must be discarded.
    pub reserve: &'a dyn Fn(usize) -> bool,
}

impl std::fmt::Debug for Quota<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Quota").field("page_bytes", &self.page_bytes).finish_non_exhaustive()
    }
}

impl Quota<'_> {
    /// Full pages, with blocks.
    pub const UNLIMITED: Self = Self { page_bytes: ANSWER_BYTES_MAX, wants_blocks: true, reserve: &|_| true };
}

/// What is known of a view without reading it. The answer is the same without.
#[derive(Debug, Default)]
pub(super) struct Hints {
    /// The clock is below the reader's number.
    pub(super) sees_all: bool,
    /// There are no intents but under these keys, and those that the reader ignores.
    pub(super) locked: Option<BTreeSet<Vec<u8>>>,
    /// For each filter or node of the question, whether there are no rows for it.
    pub(super) lacking: Vec<bool>,
    /// For each filter of the question, the only node that may have an index row for it.
    pub(super) only: Vec<Option<Identity>>,
    /// The names that are asked for.
    pub(super) names: Option<Names>,
}

pub(super) fn look_with(
    view: &impl ReadView,
    group: GroupId,
    look: &Look<&Question>,
    hints: &Hints,
    quota: Quota<'_>,
) -> Result<Looked, StoreError> {
    if let Question::Conflicts(query) = look.question {
        return validation::validate(view, group, look, query, hints.locked.as_ref());
    }
    let moment = match hints.sees_all {
        true => Moment::latest(view, group, look.number),
        false => Moment::new(view, group, look.number)?,
    };
    let answer = Looked::default();
    let mut looking = Looking {
        view,
        group,
        moment,
        look,
        hints,
        quota,
        is_refused: false,
        answer,
        bytes: 0,
        examined: 0,
        source: None,
    };
    looking.answer.met = looking.met()?;
    if looking.answer.met.is_empty() {
        looking.find()?;
    }
    Ok(looking.answer)
}

struct Looking<'v, V> {
    view: &'v V,
    group: GroupId,
    moment: Moment<'v, V>,
    look: &'v Look<&'v Question>,
    hints: &'v Hints,
    quota: Quota<'v>,
    /// The quota had no room for an entity.
    is_refused: bool,
    answer: Looked,
    bytes: usize,
    examined: usize,
    /// The last node whose life was looked at: edges lie by their sources.
    source: Option<(Cid, Option<Generation>)>,
}

/// Whether to go on.
type Flow = std::ops::ControlFlow<()>;

/// Takes one row of a scan.
type Show<'s, T> = &'s mut dyn FnMut(&mut T, &[u8], &Bytes) -> Result<(), StoreError>;

impl<V: ReadView> Looking<'_, V> {
    fn find(&mut self) -> Result<(), StoreError> {
        let (look, hints) = (self.look, self.hints);
        if let Some(names) = &hints.names {
            self.answer.names = names.clone();
            return Ok(());
        }
        match look.question {
            Question::Nodes(nodes) => {
                for (of, node) in (0..).zip(nodes) {
                    let found = self.moment.node(Cid::from_digest(*node))?;
                    found.map_or(Ok(()), |found| self.add(of, &found))?;
                    if self.is_refused {
                        break;
                    }
                }
            }
            Question::Edges(edges) => {
                for (of, edge) in (0..).zip(edges) {
                    let Some(found) = self.moment.edge(Cid::from_digest(*edge))? else { continue };
                    let lives = self.source_lives(&found)?;
                    self.add(of, &found)?;
                    if let Some(found) = self.answer.found.last_mut() {
                        found.deleted |= !lives;
                    }
                    if self.is_refused {
                        break;
                    }
                }
            }
            Question::NodesLike(filters) => {
                for (of, filter) in (0..).zip(filters).skip(self.begun()) {
                    if self.lacks(of) || filter.labels.iter().any(|label| label.len() > LABEL_BYTES_MAX) {
                        continue;
                    }
                    let prefix = self.nodes_like(filter);
                    let rarest = self.rarest_value(of, filter)?;
                    let source = rarest.as_ref().unwrap_or(&prefix);
                    let flow = self.scan_via(of, &prefix, source, &mut |this, key, row| {
                        this.node_like(of, filter, key, row)
                    })?;
                    if flow.is_break() {
                        break;
                    }
                }
            }
            Question::EdgesLike(labels) => {
                let prefix = rows::key(self.group, OUT, &[]);
                _ = self.scan(0, &prefix, &mut |this, key, row| this.edge_out(0, labels, key, row))?;
            }
            Question::Out(ends) => {
                self.edges_of(ends, OUT, |this, of, key, row| this.edge_out(of, &[], key, row))?;
            }
            Question::In(ends) => {
                self.edges_of(ends, rows::IN, |this, of, key, row| this.edge_in(of, key, row))?;
            }
            Question::Names { of_edges: false } => {
                let (everything, prefix) = (Filter::default(), rows::key(self.group, NODE, &[]));
                _ = self.scan(0, &prefix, &mut |this, key, row| this.node_like(0, &everything, key, row))?;
            }
            Question::Names { of_edges: true } => {
                let prefix = rows::key(self.group, OUT, &[]);
                _ = self.scan(0, &prefix, &mut |this, key, row| this.edge_out(0, &[], key, row))?;
            }
            Question::Record(attempt) => {
                self.answer.record = transaction::record_of(self.view, self.group, *attempt)?;
            }
            Question::Conflicts(_) => unreachable!("validation reads no snapshot"),
        }
        Ok(())
    }

    /// Where nodes like these are.
    fn nodes_like(&self, Filter { labels, equal }: &Filter) -> Vec<u8> {
        let Some(label) = labels.first() else { return rows::key(self.group, NODE, &[]) };
        let valued = equal.iter().find_map(|(name, value)| index::valued(self.group, name, value));
        valued.unwrap_or_else(|| index::labelled(self.group, label))
    }

    /// The index prefix of the most selective of several values, if one has less than a page of rows.
    fn rarest_value(&self, of: u32, filter: &Filter) -> Result<Option<Vec<u8>>, StoreError> {
        let is_known = matches!(self.hints.only.get(of as usize), Some(Some(_)));
        if is_known || filter.labels.is_empty() || filter.equal.len() < 2 {
            return Ok(None);
        }
        // Growing limits keep the probes in proportion to the rows of the rarest value.
        for limit in [4, 32, ROWS_AT_ONCE].map(|limit| limit.min(bound!(ROWS_AT_ONCE))) {
            for prefix in
                filter.equal.iter().filter_map(|(name, value)| index::valued(self.group, name, value))
            {
                let mut rows = 0;
                self.view.scan(&KeyRange::prefix(&prefix), Order::Ascending, &mut |_, _| {
                    rows += 1;
                    if rows < limit { Flow::Continue(()) } else { Flow::Break(()) }
                })?;
                if rows < limit {
                    return Ok(Some(prefix));
                }
            }
        }
        Ok(None)
    }

    fn node_like(&mut self, of: u32, filter: &Filter, key: &[u8], row: &Bytes) -> Result<(), StoreError> {
        let found = match rows::table_of(key) {
            Some(LABELLED) if !row.is_empty() => {
                let node =
                    Cid::from_digest(*key.last_chunk().ok_or(StoreError::Damaged("a row of an index"))?);
                self.moment.seen(Stored::of_row(node, rows::node_key(self.group, node), row)?)?
            }
            Some(LABELLED | VALUED) => {
                let identity = key.last_chunk().ok_or(StoreError::Damaged("a row of an index"))?;
                self.moment.node(Cid::from_digest(*identity))?
            }
            _ => {
                let identity = rows::parse_node_key(key)?;
                self.moment.seen(Stored::of_row(identity, key.to_vec(), row)?)?
            }
        };
        match found {
            Some(found) if !found.head.deleted && passes(&found.block, std::slice::from_ref(filter))? => {
                self.add(of, &found)
            }
            _ => Ok(()),
        }
    }

    fn edge_out(&mut self, of: u32, labels: &[String], key: &[u8], row: &Bytes) -> Result<(), StoreError> {
        let (_, label, edge) = rows::parse_edge_key(key)?;
        if !labels.is_empty() && labels.iter().all(|wanted| wanted != label) {
            return Ok(());
        }
        let found = self.moment.seen(Stored::of_row(edge, key.to_vec(), row)?)?;
        self.add_living_edge(of, found)
    }

    fn edge_in(&mut self, of: u32, key: &[u8], row: &Bytes) -> Result<(), StoreError> {
        let (_, label, edge) = rows::parse_edge_key(key)?;
        let (source, _) = rows::parse_in_row(row)?;
        let key = rows::out_key(self.group, source.node, label, edge);
        let now = Stored::edge_at(edge, key, |key| self.view.get(key))?;
        let found = now.map_or(Ok(None), |now| self.moment.seen(now))?;
        self.add_living_edge(of, found)
    }

    fn add_living_edge(&mut self, of: u32, found: Option<Stored>) -> Result<(), StoreError> {
        match found {
            Some(found) if !found.head.deleted && self.source_lives(&found)? => self.add(of, &found),
            _ => Ok(()),
        }
    }

    /// Whether the node lives from which an edge comes, in the life to which the edge belongs.
    fn source_lives(&mut self, edge: &Stored) -> Result<bool, StoreError> {
        let (source, ..) = rows::parse_edge_key(&edge.key)?;
        let ends = edge.head.target.ok_or(StoreError::Damaged("an edge"))?;
        let life = match self.source {
            Some((last, life)) if last == source => life,
            _ => {
                let life = self.moment.node(source)?.and_then(|node| node.head.living());
                self.source = Some((source, life));
                life
            }
        };
        Ok(life == Some(ends.source_generation))
    }

    fn add_names(&mut self, stored: &Stored) -> Result<(), StoreError> {
        let (block, marks) =
            Block::decode_with_marks(&stored.block).map_err(|_| StoreError::Damaged("a block"))?;
        let names = &mut self.answer.names;
        if stored.head.target.is_some() {
            let (_, label, _) = rows::parse_edge_key(&stored.key)?;
            if !names.labels.contains(label) {
                names.labels.insert(label.to_owned());
            }
        }
        names.labels.extend(marks.labels);
        names.properties.extend(block.into_properties().into_keys());
        Ok(())
    }

    fn add(&mut self, of: u32, stored: &Stored) -> Result<(), StoreError> {
        if matches!(self.look.question, Question::Names { .. }) {
            return self.add_names(stored);
        }
        let edge = match stored.head.target {
            None => None,
            Some(ends) => {
                let (source, label, _) = rows::parse_edge_key(&stored.key)?;
                Some(Edge {
                    label: label.to_owned(),
                    source: *source.digest(),
                    target: *ends.node.digest(),
                    target_generation: ends.target_generation.0,
                })
            }
        };
        self.bytes += stored.block.len() + 128;
        let block = if self.quota.wants_blocks { stored.block.to_vec() } else { Vec::new() };
        self.is_refused |= !(self.quota.reserve)(size_of::<Found>() + block.len());
        self.answer.found.push(Found {
            of,
            identity: *stored.identity.digest(),
            version: *stored.version().digest(),
            generation: stored.head.generation.0,
            deleted: stored.head.deleted,
            edge,
            block,
        });
        Ok(())
    }

    fn lacks(&self, of: u32) -> bool {
        self.hints.lacking.get(of as usize) == Some(&true)
    }

    fn is_full(&self) -> bool {
        self.look.until.is_none()
            && (self.answer.found.len()
                >= bound!(ANSWER_ENTITIES_MAX, 2).min(self.look.limit.max(1) as usize)
                || self.bytes >= self.quota.page_bytes
                || self.examined >= bound!(EXAMINED_MAX, 3))
    }

    /// With which part of the question the answer goes on.
    fn begun(&self) -> usize {
        let begun = self.look.after.as_deref().and_then(|after| after.first_chunk());
        begun.map_or(0, |of| u32::from_be_bytes(*of) as usize)
    }

    /// The edges of one node after the other.
    fn edges_of(
        &mut self,
        Ends { nodes, labels }: &Ends,
        table: u8,
        mut edge: impl FnMut(&mut Self, u32, &[u8], &Bytes) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        for (of, node) in (0..).zip(nodes).skip(self.begun()) {
            if self.lacks(of) {
                continue;
            }
            let mut prefixes: Vec<Vec<u8>> = labels
                .iter()
                .filter(|label| label.len() <= LABEL_BYTES_MAX)
                .map(|label| rows::key(self.group, table, &[node, &label_part(label)]))
                .collect();
            // In the order in which the rows lie, and each of them once.
            prefixes.sort_unstable();
            prefixes.dedup();
            if labels.is_empty() {
                prefixes.push(rows::key(self.group, table, &[node]));
            }
            for prefix in prefixes {
                let flow = self.scan(of, &prefix, &mut |this, key, row| edge(this, of, key, row))?;
                if flow.is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Shows the rows of a prefix, from where the question goes on, until the answer is full.
    fn scan(&mut self, of: u32, prefix: &[u8], show: Show<'_, Self>) -> Result<Flow, StoreError> {
        self.scan_via(of, prefix, prefix, show)
    }

    /// The same for the nodes under `source`, an index prefix with less than a page of rows. They get keys under `prefix`, so
    /// that any replica can resume, whichever index it reads.
    fn scan_via(
        &mut self,
        of: u32,
        prefix: &[u8],
        source: &[u8],
        show: Show<'_, Self>,
    ) -> Result<Flow, StoreError> {
        let place = |key: &[u8]| [&of.to_be_bytes()[..], &key[KEY_PREFIX - 1..]].concat();
        let mut range = KeyRange::prefix(prefix);
        if let Some(after) = &self.look.after {
            let after = after.get(4..).unwrap_or_default();
            let key = [&rows::group_prefix(self.group)[..], after].concat();
            // Where it begins in an earlier row than these are, all of them follow.
            if key >= range.start && self.look.after.as_deref() >= Some(&of.to_be_bytes()[..]) {
                range = range.after(&key);
            }
        }
        loop {
            let mut page: Vec<(Vec<u8>, Bytes)> = Vec::new();
            let (mut bytes, mut is_last) = (0, true);
            if range.is_empty() {
                return Ok(Flow::Continue(()));
            }
            if let Some(Some(node)) = self.hints.only.get(of as usize) {
                let key = [prefix, node].concat();
                page.extend((key >= range.start).then(|| (key, Bytes::new())));
            } else if source != prefix {
                self.view.scan(&KeyRange::prefix(source), Order::Ascending, &mut |key, _| {
                    let key = [prefix, &key[source.len()..]].concat();
                    page.extend((key >= range.start).then(|| (key, Bytes::new())));
                    Flow::Continue(())
                })?;
            } else {
                self.view.scan(&range, Order::Ascending, &mut |key, row| {
                    page.push((key.to_vec(), Bytes::copy_from_slice(row)));
                    bytes += row.len();
                    is_last = page.len() < bound!(ROWS_AT_ONCE) && bytes < self.quota.page_bytes;
                    if is_last { Flow::Continue(()) } else { Flow::Break(()) }
                })?;
            }
            if rows::table_of(prefix) == Some(LABELLED) {
                self.fetch_nodes(&mut page)?;
            }
            for (key, row) in &page {
                if let Some(Until::Place(until)) = &self.look.until
                    && place(key) > *until
                {
                    return Ok(Flow::Break(()));
                }
                self.examined += 1;
                show(self, key, row)?;
                if self.is_refused || self.is_full() {
                    self.answer.resume = Some(place(key));
                    return Ok(Flow::Break(()));
                }
            }
            match page.pop() {
                Some((last, _)) if !is_last => range = range.after(&last),
                _ => return Ok(Flow::Continue(())),
            }
        }
    }

    /// Puts the rows of nodes in the place of their label's, which are empty. Both lie in the same order, and passing a row costs
    /// a tenth of seeking one: so this goes on while enough of the nodes have the label.
    fn fetch_nodes(&self, page: &mut [(Vec<u8>, Bytes)]) -> Result<(), StoreError> {
        const PASSED_MAX: usize = 8;
        let first =
            page.first().and_then(|(key, _)| key.last_chunk()).filter(|_| page.len() > bound!(PASSED_MAX));
        let Some(first) = first.map(|node| rows::node_key(self.group, Cid::from_digest(*node))) else {
            return Ok(());
        };
        let range = KeyRange { start: first, ..KeyRange::prefix(&rows::key(self.group, NODE, &[])) };
        let (mut fetched, mut passed, mut bytes) = (0, 0, 0);
        self.view.scan(&range, Order::Ascending, &mut |key, row| {
            if page[fetched].0.last_chunk::<32>() == key.last_chunk() {
                page[fetched].1 = Bytes::copy_from_slice(row);
                fetched += 1;
            }
            (passed, bytes) = (passed + 1, bytes + row.len());
            let goes_on = fetched < page.len()
                && passed <= bound!(PASSED_MAX) * (fetched + 2)
                && bytes < self.quota.page_bytes;
            if goes_on { Flow::Continue(()) } else { Flow::Break(()) }
        })
    }

    /// The keys of the intents that may concern the question, and the prefixes of further ones.
    fn intent_places(&self, asked: &Asked) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
        let of_named =
            |table| asked.0.iter().map(|node| rows::key(self.group, INTENT, &[&[table], node])).collect();
        let all = |table| (Vec::new(), vec![rows::key(self.group, INTENT, &[&[table]])]);
        match self.look.question {
            Question::Nodes(_) => (of_named(NODE), Vec::new()),
            Question::Out(_) => (of_named(NODE), of_named(OUT)),
            Question::NodesLike(_) | Question::Names { of_edges: false } => all(NODE),
            Question::Edges(_)
            | Question::EdgesLike(_)
            | Question::In(_)
            | Question::Names { of_edges: true } => all(OUT),
            Question::Record(_) | Question::Conflicts(_) => (Vec::new(), Vec::new()),
        }
    }

    /// Who had locked something that the answer depends on, when the reader was let in.
    fn met(&self) -> Result<Vec<Holder>, StoreError> {
        let mut met = Vec::new();
        if self.hints.locked.as_ref().is_some_and(BTreeSet::is_empty) || mutant!(M186) {
            return Ok(met);
        }
        let asked = Asked::of(self.look.question);
        let mut examine = |key: &[u8], row: &[u8]| {
            let intent = Intent::parse(row)?;
            let holder = intent.holder;
            let counts = intent.since <= self.look.admitted.0
                && (!mutant!(M262) || intent.since < self.look.admitted.0)
                && !self.look.ignored.contains(&holder.attempt)
                && !met.contains(&holder);
            if counts && self.concerns(&asked, &key[KEY_PREFIX..], &intent)? {
                met.push(holder);
            }
            Ok::<(), StoreError>(())
        };
        let (keys, prefixes) = match &self.hints.locked {
            Some(keys) => (keys.iter().cloned().collect(), Vec::new()),
            None => self.intent_places(&asked),
        };
        for key in &keys {
            self.view.get(key)?.map_or(Ok(()), |row| examine(key, &row))?;
        }
        // A staged commit may have more intents than fit in memory.
        for prefix in prefixes {
            let mut cursor = Cursor::new(self.view, KeyRange::prefix(&prefix));
            while let Some((key, row)) = cursor.next()? {
                examine(&key, &row)?;
            }
        }
        Ok(met)
    }

    fn concerns(&self, asked: &Asked, place: &[u8], intent: &Intent) -> Result<bool, StoreError> {
        let row = [&rows::group_prefix(self.group)[..], place].concat();
        let identity = place.last_chunk().ok_or(StoreError::Damaged("an intent's key"))?;
        let is_node = place.first() == Some(&NODE);
        Ok(match self.look.question {
            Question::Nodes(_) => is_node && asked.0.contains(identity),
            Question::Edges(_) => !is_node && asked.0.contains(identity),
            Question::NodesLike(filters) => {
                let becomes = intent.then.as_ref().unwrap_or(&intent.block);
                is_node
                    && (passes(becomes, filters)? && !mutant!(M201)
                        || match self.moment.node(Cid::from_digest(*identity))? {
                            Some(was) => !mutant!(M261) && passes(&was.block, filters)?,
                            None => false,
                        })
            }
            Question::EdgesLike(labels) => {
                !is_node && {
                    let (_, label, _) = rows::parse_edge_key(&row)?;
                    labels.is_empty() || labels.iter().any(|wanted| wanted == label)
                }
            }
            Question::Out(_) if is_node => asked.0.contains(identity) && ends_life(&intent.block),
            Question::Out(_) => {
                let (source, ..) = rows::parse_edge_key(&row)?;
                asked.0.contains(source.digest())
            }
            Question::Record(_) | Question::Conflicts(_) => false,
            Question::Names { of_edges } => is_node != *of_edges,
            Question::In(_) if is_node => false,
            Question::In(_) => {
                let target = match Block::decode(&intent.block) {
                    Ok(Block::Edge(edge)) => Some(edge.target),
                    _ => {
                        let edge =
                            Stored::edge_at(Cid::from_digest(*identity), row, |key| self.view.get(key))?;
                        edge.and_then(|edge| edge.head.target).map(|ends| ends.node)
                    }
                };
                target.is_none_or(|target| asked.0.contains(target.digest()))
            }
        })
    }
}

/// Whether a node is deleted by this version.
pub(super) fn ends_life(block: &[u8]) -> bool {
    matches!(Block::decode(block), Ok(Block::Version(version)) if version.deleted)
}

/// The entities that a question names.
struct Asked(BTreeSet<Identity>);

impl Asked {
    fn of(question: &Question) -> Self {
        Self(match question {
            Question::Nodes(named) | Question::Edges(named) => named.iter().copied().collect(),
            Question::Out(ends) | Question::In(ends) => ends.nodes.iter().copied().collect(),
            Question::NodesLike(_)
            | Question::EdgesLike(_)
            | Question::Record(_)
            | Question::Conflicts(_)
            | Question::Names { .. } => BTreeSet::new(),
        })
    }
}

/// Whether a node is wanted that has this block: it passes one of the filters.
fn passes(block: &[u8], filters: &[Filter]) -> Result<bool, StoreError> {
    if filters.iter().any(|filter| filter.labels.is_empty() && filter.equal.is_empty()) {
        return Ok(true);
    }
    if filters.iter().all(|filter| !filter.labels.is_empty()) && !Marks::may_be_in(block) {
        return Ok(false);
    }
    let (block, marks) = Block::decode_with_marks(block).map_err(|_| StoreError::Damaged("a block"))?;
    let properties = block.into_properties();
    // Hundreds of filters may ask for the same property.
    let mut briefs = BTreeMap::new();
    let brief_of = |name: &String| brief(properties.get(name)?, marks.types.get(name).map(String::as_str));
    Ok(filters.iter().any(|Filter { labels, equal }| {
        labels.iter().all(|label| marks.labels.contains(label))
            && equal
                .iter()
                .all(|(name, wanted)| *briefs.entry(name).or_insert_with(|| brief_of(name)) == Some(*wanted))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_tells_a_label_from_a_property() {
        let (name, none) = (|| BTreeSet::from(["x".to_owned()]), BTreeSet::new);
        let digest =
            |labels, properties| Looked { names: Names { labels, properties }, ..Looked::default() }.digest();
        assert_ne!(digest(name(), none()), digest(none(), name()));
    }
}
