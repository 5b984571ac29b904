//! Scans of nodes and relationships.

use std::sync::Arc;

use crate::{
    eval::{Environment, Values, evaluate, put},
    executor::{DynContext, Inbox, Output, ROW_WORK, Row, Stage, State, expand::Matcher, memory::estimate},
    model::{
        error::Error,
        meter::{node_bytes, relationship_bytes},
        requests::{Direction, NodeFilter, Page},
        text::kind_name,
        value::{Node, Relationship, Value},
    },
    plan::{Expand, Expr, Slot},
};

const NAME: &str = "A scan";
/// Nodes that a sorted scan asks for at first, and at most. Each page is four times as large as the one before.
const FIRST_SORTED_PAGE: usize = 256;
const SORTED_PAGE_MAX: usize = 1 << 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanOrder {
    Any,
    Identity,
}

/// Rows that are joined with the nodes of a page, one after the other.
#[derive(Debug, Default)]
pub(super) struct Scan {
    rows: Vec<Row>,
    nodes: Vec<Arc<Node>>,
    relationships: Vec<Arc<Relationship>>,
    /// The row and the item that come next.
    row: usize,
    item: usize,
    /// Where the next page begins. `None`: this is the first one, or there is no more.
    resume: Option<Vec<u8>>,
    is_last: bool,
    /// The nodes that a sorted scan has asked for last.
    page_size: usize,
}

impl Scan {
    fn new(rows: Vec<Row>) -> Self {
        Self { rows, ..Self::default() }
    }

    /// The next batch of pairs, of a row and an item.
    fn pairs(&mut self, items: usize, batch: usize) -> Vec<(usize, usize)> {
        let mut pairs = Vec::new();
        while self.item < items && pairs.len() < batch {
            pairs.push((self.row, self.item));
            self.row += 1;
            if self.row == self.rows.len() {
                (self.row, self.item) = (0, self.item + 1);
            }
        }
        pairs
    }

    fn turn<T>(&mut self, page: &Page<T>) {
        (self.row, self.item) = (0, 0);
        self.resume = page.resume.clone();
        self.is_last = page.resume.is_none();
    }
}

impl Stage {
    pub(super) async fn scan_nodes(
        &mut self,
        slot: Slot,
        labels: &[Arc<str>],
        equal: &[(Arc<str>, Expr)],
        order: ScanOrder,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(scan) = begin(&mut self.state, &mut self.inbox, session.run.batch) else {
            return Ok(self.inbox.wait());
        };
        if scan.item >= scan.nodes.len() {
            scan.rows.retain(|row| !self.satisfied.has(row));
            if scan.rows.is_empty() {
                self.reset(&session.run.meter);
                return Ok(Output::Rows(Vec::new()));
            }
            (scan.relationships, scan.nodes) = (Vec::new(), Vec::new());
            self.held.release(&session.run.meter);
            let filter = node_filter(labels, equal, &mut scan.rows[0].values, &session.run.env())?;
            let page = match &filter {
                Some(filter) if order == ScanOrder::Identity => {
                    scan.page_size =
                        (4 * scan.page_size).clamp(bound!(FIRST_SORTED_PAGE, 2), SORTED_PAGE_MAX);
                    session.graph.scan_sorted_nodes(filter, scan.resume.as_deref(), scan.page_size).await?
                }
                Some(filter) => session.graph.scan_nodes(filter, scan.resume.as_deref()).await?,
                None => Page { items: Vec::new(), resume: None },
            };
            scan.turn(&page);
            scan.nodes = page.items;
            session.run.count_hits(self.place, scan.nodes.len() + 1);
            scan.nodes.retain(|node| !session.run.overlay.deleted_nodes.contains(&node.id));
            self.held.add(estimate(&scan.nodes, |node| node_bytes(node)), NAME, &session.run.meter)?;
        }
        let pairs = scan.pairs(scan.nodes.len(), session.run.batch);
        let rows = pairs
            .into_iter()
            .map(|(row, item)| with(&scan.rows[row], [(slot, Value::Node(Arc::clone(&scan.nodes[item])))]));
        let rows = rows.collect();
        if scan.is_last && scan.item >= scan.nodes.len() {
            self.reset(&session.run.meter);
        }
        Ok(Output::Rows(rows))
    }

    pub(super) async fn scan_relationships(
        &mut self,
        expand: &Expand,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(scan) = begin(&mut self.state, &mut self.inbox, session.run.batch) else {
            return Ok(self.inbox.wait());
        };
        if scan.item >= scan.relationships.len() {
            scan.rows.retain(|row| !self.satisfied.has(row));
            if scan.rows.is_empty() {
                self.reset(&session.run.meter);
                return Ok(Output::Rows(Vec::new()));
            }
            (scan.relationships, scan.nodes) = (Vec::new(), Vec::new());
            self.held.release(&session.run.meter);
            let page = session
                .graph
                .scan_relationships_without(&expand.kinds, expand.unread, scan.resume.as_deref())
                .await?;
            scan.turn(&page);
            let ids: Vec<_> = page.items.iter().flat_map(|found| [found.start, found.end]).collect();
            let nodes = match expand.unread.nodes {
                true => ids.iter().map(|id| Some(Node::bare(*id))).collect(),
                false => session.graph.nodes(&ids).await?,
            };
            session.run.count_hits(self.place, page.items.len() + ids.len() + 1);
            let ends = estimate(&nodes, |node| {
                node.as_ref().map_or(0, |node| node_bytes(node) / Arc::strong_count(node))
            });
            self.held.add(
                ends + estimate(&page.items, |found| relationship_bytes(found)),
                NAME,
                &session.run.meter,
            )?;
            session.run.meter.tick(ids.len() * ROW_WORK)?;
            for (relationship, ends) in page.items.into_iter().zip(nodes.chunks(2)) {
                // One whose end was deleted is about to go, too.
                if let [Some(start), Some(end)] = ends {
                    scan.relationships.push(relationship);
                    scan.nodes.extend([Arc::clone(start), Arc::clone(end)]);
                }
            }
        }
        let mut found = Vec::new();
        let matcher = Matcher::new(expand);
        for (place, item) in scan.pairs(scan.relationships.len(), session.run.batch) {
            let relationship = &scan.relationships[item];
            let row = &mut scan.rows[place];
            if !matcher.accepts(relationship, &mut row.values, &session.run.env())? {
                continue;
            }
            let [start, end] = [&scan.nodes[2 * item], &scan.nodes[2 * item + 1]];
            let orientations: &[_] = match expand.direction {
                Direction::Out => &[(start, end)],
                Direction::In => &[(end, start)],
                Direction::Both if relationship.start == relationship.end => &[(start, end)],
                Direction::Both => &[(start, end), (end, start)],
            };
            found.extend(orientations.iter().map(|(from, to)| {
                let node = |node: &Arc<Node>| Value::Node(Arc::clone(node));
                let relationship = Value::Relationship(Arc::clone(relationship));
                with(
                    row,
                    [(expand.from, node(from)), (expand.relationship, relationship), (expand.to, node(to))],
                )
            }));
        }
        if scan.is_last && scan.item >= scan.relationships.len() {
            self.reset(&session.run.meter);
        }
        Ok(Output::Rows(found))
    }
}

/// Goes on with a scan, or begins one for the next rows.
fn begin<'s>(state: &'s mut State, inbox: &mut Inbox, batch: usize) -> Option<&'s mut Scan> {
    if let State::New = state {
        *state = State::Scan(Scan::new(inbox.take_many(batch)?));
    }
    if let State::Scan(scan) = state { Some(scan) } else { None }
}

/// A row with more values.
pub(super) fn with<const N: usize>(row: &Row, values: [(Slot, Value); N]) -> Row {
    let width = values.iter().map(|(slot, _)| slot + 1).fold(row.values.len(), usize::max);
    let mut wider = Vec::with_capacity(width);
    wider.extend_from_slice(&row.values);
    let mut row = Row { origin: row.origin, values: wider };
    for (slot, value) in values {
        put(&mut row.values, slot, value);
    }
    row
}

/// A row's node filter. `None`: no node can match, since nothing equals null.
pub(super) fn node_filter(
    labels: &[Arc<str>],
    equal: &[(Arc<str>, Expr)],
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Option<NodeFilter>, Error> {
    let mut filter = NodeFilter { labels: labels.to_vec(), equal: Vec::with_capacity(equal.len()) };
    for (name, value) in equal {
        let value = evaluate(value, row, env)?;
        env.meter.tick(env.meter.cost(&value))?;
        if value == Value::Null {
            return Ok(None);
        }
        filter.equal.push((Arc::clone(name), value));
    }
    Ok(Some(filter))
}

/// The error for a value that is not a relationship.
pub(super) fn no_relationship(value: &Value) -> Error {
    Error::type_mismatch(format!("Expected a relationship, got {}", kind_name(value)))
}
