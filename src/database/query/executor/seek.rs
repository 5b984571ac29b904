//! Finds nodes by values that differ from row to row.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use crate::{
    eval::{Environment, Items},
    executor::{
        BATCH, DynContext, Output, ROW_WORK, Row, Run, STEP_WORK, Stage, State,
        expand::matches_node,
        memory::estimate,
        scan::{node_filter, with},
    },
    model::{
        compare::Key,
        error::Error,
        meter::{MemoryReservation, Meter, VALUE_BYTES, node_bytes},
        requests::NodeFilter,
        value::{Node, NodeId, Value},
    },
    plan::{Expr, Operator, Slot},
};

const NAME: &str = "A look-up by values";

/// Batches of rows that one scan of all nodes is for.
const SCAN_BATCHES: usize = 16;

/// Pairs of a row and a key after which further rows wait: each row may bring a long list of keys.
pub(super) const REQUESTS_MAX: usize = 64 * BATCH;

/// Values that are looked up one by one although no index is known. The graph may still find them faster than a full scan.
const LOOKUPS_MAX: usize = 16;

/// The parameters of a seek.
pub(super) struct Seek<'a> {
    pub(super) slot: Slot,
    pub(super) labels: &'a [Arc<str>],
    pub(super) equal: &'a [(Arc<str>, Expr)],
    pub(super) one_of: Option<&'a (Arc<str>, Expr)>,
}

/// The distinct keys that some rows want.
pub(super) struct Requests<K> {
    /// The number of each key, and the last row that wanted it.
    keys: BTreeMap<K, (usize, Option<usize>)>,
    /// A row and a key's number, in the order of the output.
    pub(super) pairs: VecDeque<(usize, usize)>,
}

impl<K: Ord> Requests<K> {
    pub(super) fn new() -> Self {
        Self { keys: BTreeMap::new(), pairs: VecDeque::new() }
    }

    /// Returns whether no row has wanted this key before.
    pub(super) fn add(
        &mut self,
        row: usize,
        key: K,
        held: &mut MemoryReservation,
        meter: &Meter,
    ) -> Result<bool, Error> {
        meter.tick(4 * ROW_WORK)?;
        let count = self.keys.len();
        let (number, last) = self.keys.entry(key).or_insert((count, None));
        if last.replace(row) != Some(row) {
            let entry = if *number == count { 4 * size_of::<(K, usize, Option<usize>)>() } else { 0 };
            held.add(entry + 2 * size_of::<(usize, usize)>(), NAME, meter)?;
            self.pairs.push_back((row, *number));
        }
        Ok(*number == count)
    }
}

/// Entities that were found, and the rows that want them: their pairs may be many more than both.
#[derive(Debug)]
pub(super) struct Joining {
    rows: Vec<Row>,
    pairs: VecDeque<(usize, usize)>,
    /// By the number of their key.
    found: Vec<Vec<Value>>,
    /// The next entity for the first pair.
    next: usize,
}

impl Joining {
    pub(super) fn new<K>(rows: Vec<Row>, requests: Requests<K>, found: Vec<Vec<Value>>) -> Self {
        Self { rows, pairs: requests.pairs, found, next: 0 }
    }
}

/// The nodes that pass a filter.
#[derive(Debug)]
pub(super) struct Prefetched(NodeFilter, Vec<Arc<Node>>);

/// Serves consecutive seeks for a single row in one round trip, as far as none depends on another's result.
pub(super) async fn prefetch(
    plan: &[Operator],
    stages: &mut [Stage],
    session: &mut DynContext<'_>,
) -> Result<(), Error> {
    let first = &mut stages[0];
    let has_one_row =
        first.inbox.is_complete && first.inbox.rows.len() == 1 && first.inbox.batches.is_empty();
    if !has_one_row
        || !matches!(first.state, State::New)
        || first.prefetched.is_some()
        || !session.graph.is_spread()
    {
        return Ok(());
    }
    let (row, mut filters, mut slots) = (&mut first.inbox.rows[0].values, Vec::new(), Vec::new());
    for operator in plan.iter().take(LOOKUPS_MAX) {
        let Operator::SeekNodes { slot, labels, equal, one_of: None, access } = operator else { break };
        let is_known =
            |value: &Expr| !value.is_volatile() && value.slots().iter().all(|own| !slots.contains(own));
        if !access.is_direct() || !equal.iter().all(|(_, value)| is_known(value)) {
            break;
        }
        // An error comes again if a row reaches that seek.
        let Ok(Some(filter)) = node_filter(labels, equal, row, &session.run.env()) else { break };
        filters.push(filter);
        slots.push(*slot);
    }
    if filters.len() > 1 {
        let found = session.graph.find_nodes(&filters).await?;
        for ((stage, filter), nodes) in stages.iter_mut().zip(filters).zip(found) {
            stage.prefetched = Some(Box::new(Prefetched(filter, nodes)));
        }
    }
    Ok(())
}

impl Seek<'_> {
    /// Visits what one row seeks.
    fn each_filter(
        &self,
        row: &mut Row,
        env: &Environment<'_>,
        mut visit: impl FnMut(NodeFilter) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Some(filter) = node_filter(self.labels, self.equal, &mut row.values, env)? else { return Ok(()) };
        let Some((name, list)) = self.one_of else { return visit(filter) };
        for item in Items::coerced(list, &mut row.values, env)?.into_iter().flatten() {
            env.meter.tick(env.meter.cost(&item))?;
            if item != Value::Null {
                let mut filter = filter.clone();
                filter.equal.push((Arc::clone(name), item));
                visit(filter)?;
            }
        }
        Ok(())
    }

    /// The values of a node that rows seek it by.
    fn key(&self, node: &Node) -> Option<Key> {
        let names = self.equal.iter().chain(self.one_of).map(|(name, _)| name);
        names.map(|name| node.properties.get(name).cloned()).collect::<Option<_>>().map(Key)
    }
}

impl Stage {
    /// Asks an index for all values at once, or else scans all nodes once. Keeps the order of its rows.
    pub(super) async fn seek_nodes(
        &mut self,
        seek: &Seek<'_>,
        by_index: bool,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            let max = session.run.batch * if by_index { 1 } else { SCAN_BATCHES };
            let Some(mut rows) = self.inbox.take_many(max) else { return Ok(self.inbox.wait()) };
            let (mut requests, mut filters, mut place) = (Requests::new(), Vec::new(), 0);
            while place < rows.len() && requests.pairs.len() < REQUESTS_MAX {
                let env = session.run.env();
                seek.each_filter(&mut rows[place], &env, |filter| {
                    let values = || filter.equal.iter().map(|(_, value)| value);
                    if requests.add(place, Key(values().cloned().collect()), &mut self.held, env.meter)? {
                        let overhead = (2 + filter.labels.len() + 2 * filter.equal.capacity()) * VALUE_BYTES;
                        self.held.retain(values(), overhead, NAME, env.meter)?;
                        filters.push(filter);
                    }
                    Ok(())
                })?;
                place += 1;
            }
            self.inbox.put_back(rows.split_off(place));
            let nodes = if by_index || filters.len() <= LOOKUPS_MAX {
                self.look_up(&filters, session).await?
            } else {
                self.find_by_scan(seek, &requests, &filters, session).await?
            };
            let found = nodes.into_iter().map(|nodes| nodes.into_iter().map(Value::Node).collect()).collect();
            self.state = State::Seek(Joining::new(rows, requests, found));
        }
        Ok(self.join_found(seek.slot, &session.run))
    }

    /// The nodes for each filter, from an index.
    async fn look_up(
        &mut self,
        filters: &[NodeFilter],
        session: &mut DynContext<'_>,
    ) -> Result<Vec<Vec<Arc<Node>>>, Error> {
        let mut found = Vec::with_capacity(filters.len());
        for filters in filters.chunks(BATCH) {
            session.checkpoint(filters.len() * STEP_WORK).await?;
            let answers = match self.prefetched.take().map(|prefetched| *prefetched) {
                Some(Prefetched(filter, nodes)) if filters == std::slice::from_ref(&filter) => vec![nodes],
                _ => session.graph.find_nodes(filters).await?,
            };
            for nodes in answers {
                session.run.count_hits(self.place, 1 + nodes.len());
                self.held.add(estimate(&nodes, |node| node_bytes(node)), NAME, &session.run.meter)?;
                found.push(nodes);
            }
        }
        Ok(found)
    }

    /// The nodes for each filter, by one scan.
    async fn find_by_scan(
        &mut self,
        seek: &Seek<'_>,
        requests: &Requests<Key>,
        filters: &[NodeFilter],
        session: &mut DynContext<'_>,
    ) -> Result<Vec<Vec<Arc<Node>>>, Error> {
        let filter = NodeFilter { labels: seek.labels.to_vec(), equal: Vec::new() };
        let (mut found, mut resume) = (vec![Vec::new(); filters.len()], None);
        loop {
            let page = session.graph.scan_nodes(&filter, resume.as_deref()).await?;
            session.run.count_hits(self.place, page.items.len() + 1);
            session.checkpoint(STEP_WORK + page.items.len() * ROW_WORK).await?;
            for node in page.items {
                let number =
                    seek.key(&node).and_then(|key| requests.keys.get(&key)).map(|(number, _)| *number);
                // Sorting takes NaN for itself, but it equals nothing.
                if let Some(number) = number.filter(|number| matches_node(&node, &filters[*number])) {
                    self.held.add(node_bytes(&node), NAME, &session.run.meter)?;
                    found[number].push(node);
                }
            }
            resume = page.resume;
            if resume.is_none() {
                return Ok(found);
            }
        }
    }

    /// Finds nodes by element id.
    pub(super) async fn find_nodes(
        &mut self,
        slot: Slot,
        texts: &Expr,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            let Some(mut rows) = self.inbox.take_many(session.run.batch) else {
                return Ok(self.inbox.wait());
            };
            let (mut requests, mut ids, mut place) = (Requests::new(), Vec::new(), 0);
            while place < rows.len() && requests.pairs.len() < REQUESTS_MAX {
                let env = session.run.env();
                for text in Items::coerced(texts, &mut rows[place].values, &env)?.into_iter().flatten() {
                    env.meter.tick(ROW_WORK + env.meter.cost(&text))?;
                    let Value::String(text) = text else { continue };
                    // Another spelling of an id is another text.
                    let id = (env.context.parse_element_id)(&text)
                        .filter(|id| (env.context.element_id)(id) == *text);
                    if let Some(id) = id.map(NodeId).filter(|id| !env.overlay.deleted_nodes.contains(id))
                        && requests.add(place, id, &mut self.held, env.meter)?
                    {
                        ids.push(id);
                    }
                }
                place += 1;
            }
            self.inbox.put_back(rows.split_off(place));
            let mut nodes = Vec::with_capacity(ids.len());
            for ids in ids.chunks(BATCH) {
                session.checkpoint(ids.len() * STEP_WORK).await?;
                session.run.count_hits(self.place, ids.len());
                for node in session.nodes(ids).await? {
                    self.held.add(node.as_deref().map_or(0, node_bytes), NAME, &session.run.meter)?;
                    nodes.push(Vec::from_iter(node.map(Value::Node)));
                }
            }
            self.state = State::Seek(Joining::new(rows, requests, nodes));
        }
        Ok(self.join_found(slot, &session.run))
    }

    pub(super) fn join_found(&mut self, slot: Slot, run: &Run) -> Output {
        let State::Seek(Joining { rows, pairs, found: entities, next }) = &mut self.state else {
            return Output::Finished;
        };
        let mut found = Vec::new();
        while let Some(&(row, key)) = pairs.front().filter(|_| found.len() < run.batch) {
            found.extend(entities[key].get(*next).map(|entity| with(&rows[row], [(slot, entity.clone())])));
            *next += 1;
            if *next >= entities[key].len() {
                pairs.pop_front();
                *next = 0;
            }
        }
        if pairs.is_empty() {
            self.reset(&run.meter);
        }
        Output::Rows(found)
    }
}
