//! Finds nodes by values that differ from row to row.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::{
    super::{
        error::Error,
        eval::{Environment, Key, evaluate},
        graph::{Graph, NodeFilter},
        plan::{Expr, Slot},
        value::{Node, NodeId, Value},
    },
    BATCH, Output, Row, Session, Stage, State,
    expand::matches_node,
    memory,
    scan::{node_filter, with},
};

const NAME: &str = "A look-up by values";

/// Rows that one look through all nodes is for.
const SCAN_BATCH: usize = 16 * BATCH;

/// Values that the graph is asked for one by one where no index is known to help: it may still find them faster than somebody
/// who looks through all nodes.
const QUESTIONS_MAX: usize = 16;

/// What is sought.
pub(super) struct Seek<'a> {
    pub(super) slot: Slot,
    pub(super) labels: &'a [Arc<str>],
    pub(super) equal: &'a [(Arc<str>, Expr)],
    pub(super) one_of: Option<&'a (Arc<str>, Expr)>,
}

/// The rows that want nodes with the same values.
type Wanted = BTreeMap<Key, (NodeFilter, Vec<usize>)>;

/// Nodes that were found, and the rows that want them: their pairs may be many more than both.
#[derive(Debug)]
pub(super) struct Joining {
    rows: Vec<Row>,
    /// The rows that want the same, and the nodes that they have not got yet.
    matches: VecDeque<(Vec<usize>, VecDeque<Arc<Node>>)>,
}

impl Joining {
    fn next(&mut self, slot: Slot) -> Vec<Row> {
        let mut found = Vec::new();
        while let Some((places, nodes)) = self.matches.front_mut().filter(|_| found.len() < BATCH) {
            match nodes.pop_front() {
                Some(node) => {
                    let joined =
                        |place: &usize| with(&self.rows[*place], [(slot, Value::Node(Arc::clone(&node)))]);
                    found.extend(places.iter().map(joined));
                }
                None => drop(self.matches.pop_front()),
            }
        }
        found
    }
}

impl Seek<'_> {
    /// What one row seeks.
    fn filters(&self, row: &mut Row, env: &Environment<'_>) -> Result<Vec<NodeFilter>, Error> {
        let Some(filter) = node_filter(self.labels, self.equal, &mut row.values, env)? else {
            return Ok(Vec::new());
        };
        let Some((name, list)) = self.one_of else { return Ok(vec![filter]) };
        let Value::List(items) = evaluate(list, &mut row.values, env)? else { return Ok(Vec::new()) };
        let items = items.iter().filter(|item| **item != Value::Null);
        let with_item = |item: &Value| {
            let mut filter = filter.clone();
            filter.equal.push((Arc::clone(name), item.clone()));
            filter
        };
        Ok(items.map(with_item).collect())
    }

    /// The values of a node that rows seek it by.
    fn key(&self, node: &Node) -> Option<Key> {
        let names = self.equal.iter().chain(self.one_of).map(|(name, _)| name);
        names
            .map(|name| node.properties.get(name).cloned())
            .collect::<Option<Vec<_>>>()
            .map(|key| Key(key.into()))
    }
}

impl Stage {
    /// Asks an index for all values at once, or else looks through all nodes once.
    pub(super) async fn seek_nodes<G: Graph>(
        &mut self,
        seek: &Seek<'_>,
        by_index: bool,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        if let State::Seek(joining) = &mut self.state {
            let found = joining.next(seek.slot);
            if joining.matches.is_empty() {
                self.state = State::New;
                self.release(&mut session.run);
            }
            return Ok(Output::Rows(found));
        }
        let max = if by_index { BATCH } else { SCAN_BATCH };
        let Some(mut rows) = self.inbox.take_many(max) else { return Ok(self.inbox.wait()) };
        let mut wanted = Wanted::new();
        for (place, row) in rows.iter_mut().enumerate() {
            for filter in seek.filters(row, &session.run.env())? {
                let key = Key(filter.equal.iter().map(|(_, value)| value.clone()).collect());
                let (_, places) = wanted.entry(key).or_insert_with(|| (filter, Vec::new()));
                if places.last() != Some(&place) {
                    places.push(place);
                }
            }
        }
        let (keys, (filters, places)): (Vec<_>, (Vec<_>, Vec<_>)) = wanted.into_iter().unzip();
        let nodes = if by_index || filters.len() <= QUESTIONS_MAX {
            let nodes = session.graph.find_nodes(&filters).await?;
            session.run.count_hits(self.place, nodes.len() + nodes.iter().map(Vec::len).sum::<usize>());
            self.hold(nodes.iter().flatten().map(memory::node_weight).sum(), NAME, &mut session.run)?;
            nodes
        } else {
            self.look_through(seek, &keys, &filters, session).await?
        };
        let matches = places.into_iter().zip(nodes.into_iter().map(VecDeque::from)).collect();
        self.state = State::Seek(Joining { rows, matches });
        Ok(Output::Rows(Vec::new()))
    }

    /// The nodes for each filter, by one scan. Their keys are sorted.
    async fn look_through<G: Graph>(
        &mut self,
        seek: &Seek<'_>,
        keys: &[Key],
        filters: &[NodeFilter],
        session: &mut Session<G>,
    ) -> Result<Vec<Vec<Arc<Node>>>, Error> {
        let filter = NodeFilter { labels: seek.labels.to_vec(), equal: Vec::new() };
        let (mut found, mut resume) = (vec![Vec::new(); keys.len()], None);
        loop {
            let page = session.graph.scan_nodes(&filter, resume.as_deref()).await?;
            session.run.count_hits(self.place, page.items.len() + 1);
            for node in page.items {
                let place = seek.key(&node).and_then(|key| keys.binary_search(&key).ok());
                // Sorting takes NaN for itself, but it equals nothing.
                if let Some(place) = place.filter(|place| matches_node(&node, &filters[*place])) {
                    self.hold(memory::node_weight(&node), NAME, &mut session.run)?;
                    found[place].push(node);
                }
            }
            resume = page.resume;
            if resume.is_none() {
                return Ok(found);
            }
        }
    }

    pub(super) async fn find_nodes<G: Graph>(
        &mut self,
        slot: Slot,
        ids: &Expr,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.inbox.take_many(BATCH) else { return Ok(self.inbox.wait()) };
        let mut wanted: BTreeSet<(usize, NodeId)> = BTreeSet::new();
        for (place, row) in rows.iter_mut().enumerate() {
            let texts = match evaluate(ids, &mut row.values, &session.run.env())? {
                Value::List(items) => Vec::clone(&items),
                value => vec![value],
            };
            for text in texts {
                let Value::String(text) = text else { continue };
                let id = (session.run.context.parse_element_id)(&text);
                wanted.extend(id.map(|id| (place, NodeId(id))));
            }
        }
        let ids: Vec<_> = wanted.iter().map(|(_, id)| *id).collect();
        let nodes = session.graph.nodes(&ids).await?;
        session.run.count_hits(self.place, ids.len());
        let found = wanted.iter().zip(nodes).filter_map(|((place, _), node)| Some((place, node?)));
        Ok(Output::Rows(
            found.map(|(place, node)| with(&rows[*place], [(slot, Value::Node(node))])).collect(),
        ))
    }
}
