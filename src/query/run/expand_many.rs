//! Follows relationships over many steps: all ways of one length at a time, with one question for each step.

use std::{mem::size_of, sync::Arc};

use super::{
    super::{
        error::Error,
        eval::{Values, put},
        graph::{Expansion, Graph, Hop, NodeFilter},
        plan::Expand,
        syntax::ast::Length,
        value::{Node, NodeId, Path, Relationship, Value},
    },
    BATCH, Output, Row, Session, Stage, State,
    expand::{Matcher, is_node, matches_node},
    scan::node_filter,
};

/// What a hop takes, with the way that it becomes.
const HOP_BYTES: usize = size_of::<Hop>() + size_of::<Way>();

/// Ways from the nodes of some rows, all of the same length.
#[derive(Debug)]
pub(super) struct Walking {
    rows: Vec<Row>,
    length: u64,
    ways: Vec<Way>,
    /// What the node at the end must be like.
    to: Option<NodeFilter>,
    /// The next of them to follow, and those that are one step longer.
    next: usize,
    longer: Vec<Way>,
}

#[derive(Clone, Debug)]
struct Way {
    /// The row that it belongs to.
    row: usize,
    start: Arc<Node>,
    steps: Vec<(Arc<Relationship>, Arc<Node>)>,
}

impl Way {
    fn end(&self) -> &Arc<Node> {
        self.steps.last().map_or(&self.start, |(_, node)| node)
    }

    fn has(&self, relationship: &Relationship) -> bool {
        self.steps.iter().any(|(step, _)| step.id == relationship.id)
    }

    fn weight(&self) -> usize {
        size_of::<Self>() + self.steps.capacity() * size_of::<(Arc<Relationship>, Arc<Node>)>()
    }
}

impl Stage {
    pub(super) async fn expand_many<G: Graph>(
        &mut self,
        expand: &Expand,
        length: Length,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            let Some(rows) = self.inbox.take_many(BATCH) else { return Ok(self.inbox.wait()) };
            let to = node_filter(&expand.labels, &expand.equal, &mut Values::new(), &session.run.env())?;
            let mut ways = Vec::new();
            for (row, found) in rows.iter().enumerate() {
                if let Some(Value::Node(start)) = found.values.get(expand.from) {
                    ways.push(Way { row, start: Arc::clone(start), steps: Vec::new() });
                }
            }
            let walking = Walking { rows, length: 0, ways, to, next: 0, longer: Vec::new() };
            let found = if length.min == 0 { walking.arrived(&walking.ways, expand) } else { Vec::new() };
            self.state = State::ExpandMany(walking);
            return Ok(Output::Rows(found));
        }
        let State::ExpandMany(walking) = &mut self.state else { return Ok(Output::Finished) };
        if walking.next == walking.ways.len() {
            walking.ways = std::mem::take(&mut walking.longer);
            walking.next = 0;
            walking.length += 1;
            let held = walking.ways.iter().map(Way::weight).sum();
            self.release(&mut session.run);
            self.hold(held, "A path of many steps", &mut session.run)?;
        }
        let State::ExpandMany(walking) = &mut self.state else { return Ok(Output::Finished) };
        let is_long_enough = length.max.is_some_and(|max| walking.length >= max);
        let Some(to) = walking.to.clone().filter(|_| !is_long_enough && !walking.ways.is_empty()) else {
            self.state = State::New;
            return Ok(Output::Rows(Vec::new()));
        };
        let end = walking.ways.len().min(walking.next + BATCH);
        let ways = walking.next..end;
        walking.next = end;
        // Only the last step must lead to a node like this.
        let is_last = length.max == Some(walking.length + 1);
        let from: Vec<NodeId> = walking.ways[ways.clone()].iter().map(|way| way.end().id).collect();
        let to = if is_last { to } else { NodeFilter::default() };
        let hops = ask(expand, from, to, self.place, session).await?;
        let matcher = Matcher::new(expand);
        let env = session.run.env();
        let mut longer = Vec::new();
        for hop in hops {
            let way = &walking.ways[ways.start + hop.from];
            let row = &mut walking.rows[way.row].values;
            if !way.has(&hop.relationship) && matcher.accepts_step(&hop.relationship, &hop.node, row, &env)? {
                let mut steps = Vec::with_capacity(way.steps.len() + 1);
                steps.extend_from_slice(&way.steps);
                steps.push((hop.relationship, hop.node));
                longer.push(Way { row: way.row, start: Arc::clone(&way.start), steps });
            }
        }
        let is_wanted = walking.length + 1 >= length.min;
        let found = if is_wanted { walking.arrived(&longer, expand) } else { Vec::new() };
        if !is_last {
            let held = longer.iter().map(Way::weight).sum();
            walking.longer.extend(longer);
            self.hold(held, "A path of many steps", &mut session.run)?;
        }
        Ok(Output::Rows(found))
    }
}

/// All hops from some nodes, which may be the same.
async fn ask<G: Graph>(
    expand: &Expand,
    from: Vec<NodeId>,
    to: NodeFilter,
    place: usize,
    session: &mut Session<G>,
) -> Result<Vec<Hop>, Error> {
    let mut distinct = from.clone();
    distinct.sort_unstable();
    distinct.dedup();
    let mut rows: Vec<Vec<usize>> = vec![Vec::new(); distinct.len()];
    for (row, id) in from.iter().enumerate() {
        if let Ok(index) = distinct.binary_search(id) {
            rows[index].push(row);
        }
    }
    let expansion =
        Expansion { from: distinct, direction: expand.direction, kinds: expand.kinds.clone(), to };
    let mut hops = Vec::new();
    let mut resume = None;
    loop {
        let page = session.graph.expand(&expansion, resume.as_deref()).await?;
        session.run.count_hits(place, page.items.len() + expansion.from.len());
        let count: usize = page.items.iter().map(|hop| rows[hop.from].len()).sum();
        session.run.hold(count * HOP_BYTES, "A path of many steps")?;
        for hop in page.items {
            hops.extend(rows[hop.from].iter().map(|row| Hop { from: *row, ..hop.clone() }));
        }
        resume = page.resume;
        if resume.is_none() {
            session.run.release(hops.len() * HOP_BYTES);
            return Ok(hops);
        }
    }
}

impl Walking {
    /// The rows of those ways that end where they should.
    fn arrived(&self, ways: &[Way], expand: &Expand) -> Vec<Row> {
        let Some(to) = &self.to else { return Vec::new() };
        let ways = ways.iter().filter(|way| {
            let row = &self.rows[way.row].values;
            if expand.into { is_node(row.get(expand.to), way.end().id) } else { matches_node(way.end(), to) }
        });
        ways.map(|way| {
            let mut row = self.rows[way.row].clone();
            put_way(expand, way.start.clone(), way.steps.clone(), &mut row.values);
            row
        })
        .collect()
    }
}

/// Puts what was found into a row, in the order of the pattern.
pub(super) fn put_way(
    expand: &Expand,
    start: Arc<Node>,
    steps: Vec<(Arc<Relationship>, Arc<Node>)>,
    row: &mut Values,
) {
    let (mut relationships, nodes): (Vec<_>, Vec<_>) = steps.into_iter().unzip();
    let mut nodes: Vec<_> = std::iter::once(start).chain(nodes).collect();
    if let Some(end) = nodes.last() {
        put(row, expand.to, Value::Node(Arc::clone(end)));
    }
    if expand.is_reversed {
        relationships.reverse();
        nodes.reverse();
    }
    let list = relationships.iter().cloned().map(Value::Relationship).collect();
    put(row, expand.relationship, Value::List(Arc::new(list)));
    if let Some(route) = expand.route {
        put(row, route, Value::Path(Arc::new(Path { nodes, relationships })));
    }
}
