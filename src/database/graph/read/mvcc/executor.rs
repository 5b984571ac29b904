//! Executes one read request against a view of the store.

use bytes::Bytes;
use kotoba_base::limits::{ANSWER_ENTITIES_MAX, LABEL_BYTES_MAX};
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};

use super::{
    CLOSED, Edge, Ends, Filter, Found, Hints, HistoryQuery, Quota, ReadOp, ReadRequest, ReadResponse, Until,
    pages::Page, passes, reader::MvccReader,
};
use crate::{
    Block, Cid, Generation,
    read::closed,
    read::validation,
    state::horizon,
    state::{
        index,
        rows::{self, KEY_PREFIX, LABELLED, NODE, OUT, VALUED, label_part},
        stored::Stored,
        transaction,
    },
};

/// Rows that are examined for one response, at most.
const EXAMINED_MAX: usize = 65_536;
/// Rows that are read at once.
pub(crate) const ROWS_AT_ONCE: usize = 512;

pub(crate) fn read_with(
    view: &dyn ReadView,
    group: GroupId,
    request: &ReadRequest<&ReadOp>,
    hints: &Hints,
    quota: Quota<'_>,
) -> Result<ReadResponse, StoreError> {
    let is_unadmitted =
        request.admitted == CLOSED && hints.closed < request.timestamp && !mutant!(WeakReadSkipsClosedCheck);
    if is_unadmitted && closed::closed_timestamp(view, group, None, None)? < request.timestamp {
        return Err(StoreError::NoState(group.0));
    }
    match request.read_op {
        ReadOp::Conflicts(query) => return validation::validate(view, group, request, query, hints),
        ReadOp::Candidates(query) => return validation::candidates(view, group, request, query, hints),
        _ => {}
    }
    // The check uses the view that is read, so no collection can come between. A read of changes checks where they begin.
    let reads_snapshot =
        !matches!(request.read_op, ReadOp::Changes(_) | ReadOp::History(HistoryQuery::Changes { .. }));
    if reads_snapshot && hints.retained.is_none_or(|retained| request.timestamp < retained) {
        horizon::check_snapshot(horizon::oldest_snapshot(view, group)?, request.timestamp)?;
    }
    let reader = match hints.sees_all {
        true => MvccReader::latest(view, group, request.timestamp),
        false => MvccReader::new(view, group, request.timestamp)?,
    };
    let response = ReadResponse::default();
    let mut executor = Executor {
        view,
        group,
        reader,
        request,
        hints,
        quota,
        is_refused: false,
        response,
        bytes: 0,
        examined: 0,
        source: None,
    };
    if request.admitted != CLOSED {
        executor.response.met = executor.blocking_holders()?;
    }
    if executor.response.met.is_empty() {
        executor.find()?;
    }
    Ok(executor.response)
}

pub(crate) struct Executor<'v> {
    pub(crate) view: &'v dyn ReadView,
    pub(crate) group: GroupId,
    pub(crate) reader: MvccReader<'v>,
    pub(crate) request: &'v ReadRequest<&'v ReadOp>,
    pub(crate) hints: &'v Hints,
    pub(crate) quota: Quota<'v>,
    /// The quota had no room for an entity.
    pub(crate) is_refused: bool,
    pub(crate) response: ReadResponse,
    bytes: usize,
    pub(crate) examined: usize,
    /// The last source node that was checked, with its live generation: edges are sorted by source.
    source: Option<(Cid, Option<Generation>)>,
}

/// Whether a scan continues.
type Flow = std::ops::ControlFlow<()>;

/// Takes one row of a scan.
type RowVisitor<'s, T> = &'s mut dyn FnMut(&mut T, &[u8], &Bytes) -> Result<(), StoreError>;

impl Executor<'_> {
    fn find(&mut self) -> Result<(), StoreError> {
        let (request, hints) = (self.request, self.hints);
        if let Some((names, edges)) = &hints.names {
            self.response.names = names.clone();
            return edges.iter().try_for_each(|edge| self.push(0, edge, Vec::new()));
        }
        match request.read_op {
            ReadOp::Nodes(nodes) => {
                for (of, node) in (0..).zip(nodes) {
                    let found = self.reader.node(Cid::from_digest(*node))?;
                    found.map_or(Ok(()), |found| self.add(of, &found))?;
                    if self.is_refused {
                        break;
                    }
                }
            }
            ReadOp::Edges(edges) => {
                for (of, edge) in (0..).zip(edges) {
                    let Some(found) = self.reader.edge(Cid::from_digest(*edge))? else { continue };
                    self.add_as_seen(of, &found)?;
                    if self.is_refused {
                        break;
                    }
                }
            }
            ReadOp::NodesLike(filters) => {
                for (of, filter) in (0..).zip(filters).skip(self.resume_position()) {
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
            ReadOp::EdgesLike(labels) => {
                let prefix = rows::key(self.group, OUT, &[]);
                _ = self.scan(0, &prefix, &mut |this, key, row| this.edge_out(0, labels, key, row))?;
            }
            ReadOp::Out(ends) => {
                self.edges_of(ends, OUT, |this, of, key, row| this.edge_out(of, &[], key, row))?;
            }
            ReadOp::In(ends) => {
                self.edges_of(ends, rows::IN, |this, of, key, row| this.edge_in(of, key, row))?;
            }
            ReadOp::Names { of_edges: false } => {
                let (everything, prefix) = (Filter::default(), rows::key(self.group, NODE, &[]));
                _ = self.scan(0, &prefix, &mut |this, key, row| this.node_like(0, &everything, key, row))?;
            }
            ReadOp::Names { of_edges: true } => {
                let prefix = rows::key(self.group, OUT, &[]);
                _ = self.scan(0, &prefix, &mut |this, key, row| this.edge_out(0, &[], key, row))?;
            }
            ReadOp::Record(attempt) => {
                self.response.record = transaction::record_of(self.view, self.group, *attempt)?;
            }
            ReadOp::Changes(query) => self.changes(*query)?,
            ReadOp::History(query) => self.history(query)?,
            ReadOp::NumericIds(query) => self.numeric_ids(query)?,
            ReadOp::Conflicts(_) | ReadOp::Candidates(_) => unreachable!("validation reads no snapshot"),
        }
        Ok(())
    }

    /// The key prefix to scan for nodes that pass a filter.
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
            Some(LABELLED | VALUED) if !row.is_empty() => {
                let node =
                    Cid::from_digest(*key.last_chunk().ok_or(StoreError::Damaged("a row of an index"))?);
                self.reader.seen(Stored::of_row(node, rows::node_key(self.group, node), row)?)?
            }
            Some(LABELLED | VALUED) => {
                let identity = key.last_chunk().ok_or(StoreError::Damaged("a row of an index"))?;
                self.reader.node(Cid::from_digest(*identity))?
            }
            _ => {
                let identity = rows::parse_node_key(key)?;
                self.reader.seen(Stored::of_row(identity, key.to_vec(), row)?)?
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
        let found = self.reader.seen(Stored::of_row(edge, key.to_vec(), row)?)?;
        self.add_live_edge(of, found)
    }

    fn edge_in(&mut self, of: u32, key: &[u8], row: &Bytes) -> Result<(), StoreError> {
        let (_, label, edge) = rows::parse_edge_key(key)?;
        let (source, _) = rows::parse_in_row(row)?;
        let key = rows::out_key(self.group, source.node, label, edge);
        let now = Stored::edge_at(edge, key, |key| self.view.get(key))?;
        let found = now.map_or(Ok(None), |now| self.reader.seen(now))?;
        self.add_live_edge(of, found)
    }

    fn add_live_edge(&mut self, of: u32, found: Option<Stored>) -> Result<(), StoreError> {
        match found {
            Some(found) if !found.head.deleted && self.is_source_live(&found)? => self.add(of, &found),
            _ => Ok(()),
        }
    }

    /// Whether an edge's source is live, in the generation that the edge belongs to.
    fn is_source_live(&mut self, edge: &Stored) -> Result<bool, StoreError> {
        let (source, ..) = rows::parse_edge_key(&edge.key)?;
        let ends = edge.head.target.ok_or(StoreError::Damaged("an edge"))?;
        let generation = match self.source {
            Some((last, generation)) if last == source => generation,
            _ => {
                // The table of ended nodes is far smaller than that of all nodes, but has no history.
                let generation = match self.hints.sees_all {
                    true => Some(crate::read::known_generation(self.view, self.group, source)?),
                    false => self.reader.node(source)?.and_then(|node| node.head.living()),
                };
                self.source = Some((source, generation));
                generation
            }
        };
        Ok(generation == Some(ends.source_generation))
    }

    fn add_names(&mut self, stored: &Stored) -> Result<(), StoreError> {
        let (block, marks) =
            Block::decode_with_marks(&stored.block).map_err(|_| StoreError::Damaged("a block"))?;
        let names = &mut self.response.names;
        let known = names.labels.len() + names.properties.len();
        if stored.head.target.is_some() {
            let (_, label, _) = rows::parse_edge_key(&stored.key)?;
            if !names.labels.contains(label) {
                names.labels.insert(label.to_owned());
            }
        }
        names.labels.extend(marks.labels);
        names.properties.extend(block.into_properties().into_keys());
        if stored.head.target.is_some() && names.labels.len() + names.properties.len() > known {
            self.push(0, stored, Vec::new())?;
        }
        Ok(())
    }

    fn add(&mut self, of: u32, stored: &Stored) -> Result<(), StoreError> {
        if matches!(self.request.read_op, ReadOp::Names { .. }) {
            return self.add_names(stored);
        }
        let block = if self.quota.wants_blocks { stored.block.to_vec() } else { Vec::new() };
        self.push(of, stored, block)
    }

    /// Adds a result with these bytes in the place of its block.
    pub(crate) fn push(&mut self, of: u32, stored: &Stored, block: Vec<u8>) -> Result<(), StoreError> {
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
        self.bytes += stored.block.len().max(block.len()) + 128;
        self.is_refused |= !(self.quota.reserve)(size_of::<Found>() + block.len());
        self.response.found.push(Found {
            of,
            identity: *stored.identity.digest(),
            version: *stored.version().digest(),
            generation: stored.head.generation.0,
            deleted: stored.head.deleted,
            edge,
            block,
            id: stored.head.id,
        });
        Ok(())
    }

    /// Adds an entity, deleted or not. An edge counts as deleted with its source.
    pub(crate) fn add_as_seen(&mut self, of: u32, stored: &Stored) -> Result<(), StoreError> {
        let has_lost_source =
            stored.head.target.is_some() && !stored.head.deleted && !self.is_source_live(stored)?;
        self.add(of, stored)?;
        if let Some(found) = self.response.found.last_mut() {
            found.deleted |= has_lost_source;
        }
        Ok(())
    }

    fn lacks(&self, of: u32) -> bool {
        self.hints.lacking.get(of as usize) == Some(&true)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.request.until.is_none()
            && (self.response.found.len()
                >= bound!(ANSWER_ENTITIES_MAX, 2).min(self.request.limit.max(1) as usize)
                || self.bytes >= self.quota.page_bytes
                || self.examined >= bound!(EXAMINED_MAX, 3))
    }

    /// The position of the filter or node at which the request resumes.
    fn resume_position(&self) -> usize {
        let resume_position = self.request.after.as_deref().and_then(|after| after.first_chunk());
        resume_position.map_or(0, |of| u32::from_be_bytes(*of) as usize)
    }

    /// Scans the edges of each node in turn.
    fn edges_of(
        &mut self,
        Ends { nodes, labels }: &Ends,
        table: u8,
        mut edge: impl FnMut(&mut Self, u32, &[u8], &Bytes) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        for (of, node) in (0..).zip(nodes).skip(self.resume_position()) {
            if self.lacks(of) {
                continue;
            }
            let mut prefixes: Vec<Vec<u8>> = labels
                .iter()
                .filter(|label| label.len() <= LABEL_BYTES_MAX)
                .map(|label| rows::key(self.group, table, &[node, &label_part(label)]))
                .collect();
            // In key order, and each row once.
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

    /// Visits the rows of a prefix, from the request's resume point, until the response is full.
    fn scan(&mut self, of: u32, prefix: &[u8], visit: RowVisitor<'_, Self>) -> Result<Flow, StoreError> {
        self.scan_via(of, prefix, prefix, visit)
    }

    /// Like [`Self::scan`], for the nodes under `source`, an index prefix with less than a page of rows. They get keys under `prefix`,
    /// so that any replica can resume, whichever index it reads.
    fn scan_via(
        &mut self,
        of: u32,
        prefix: &[u8],
        source: &[u8],
        visit: RowVisitor<'_, Self>,
    ) -> Result<Flow, StoreError> {
        let place = |key: &[u8]| [&of.to_be_bytes()[..], &key[KEY_PREFIX - 1..]].concat();
        let mut range = KeyRange::prefix(prefix);
        if let Some(after) = &self.request.after {
            let after = after.get(4..).unwrap_or_default();
            let key = [&rows::group_prefix(self.group)[..], after].concat();
            // If the resume point is before this range, the whole range is scanned.
            if key >= range.start && self.request.after.as_deref() >= Some(&of.to_be_bytes()[..]) {
                range = range.after(&key);
            }
        }
        let rows = self.source_of(of, prefix, source)?;
        loop {
            if range.is_empty() {
                return Ok(Flow::Continue(()));
            }
            let Page { rows: mut page, is_last } = self.page(&rows, prefix, &range)?;
            for (key, row) in &page {
                if let Some(Until::Place(until)) = &self.request.until
                    && place(key) > *until
                {
                    return Ok(Flow::Break(()));
                }
                self.examined += 1;
                visit(self, key, row)?;
                if self.is_refused || self.is_full() {
                    self.response.resume = Some(place(key));
                    return Ok(Flow::Break(()));
                }
            }
            match page.pop() {
                Some((last, _)) if !is_last => range = range.after(&last),
                _ => return Ok(Flow::Continue(())),
            }
        }
    }
}
