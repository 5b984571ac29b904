//! Variable-length expansion: all paths of one length at a time, with one read for each step.

use std::{ops::Range, sync::Arc};

use kotoba_base::hashed::{HashMap, HashSet};

use super::{
    super::{
        error::Error,
        eval::{Values, put},
        graph::{Expansion, Hop, NodeFilter},
        meter::{node_bytes, relationship_bytes},
        parser::ast::Length,
        plan::Expand,
        value::{Node, NodeId, Path, Relationship, Value},
    },
    BATCH, DynContext, Output, ROW_WORK, Row, Run, Stage, State,
    expand::{Matcher, is_node, matches_node},
    memory::hops_bytes,
    scan::node_filter,
    traversal::Reachability,
};

const NAME: &str = "A path of many steps";
/// Ways in the first request of each length, where all its hops have to be sorted before one is followed.
const FIRST_SORTED_WAYS: usize = 16;

/// Ways from the nodes of some rows, all of the same length.
#[derive(Debug, Default)]
pub(super) struct Walking {
    rows: Vec<Row>,
    length: u64,
    ways: Vec<Way>,
    /// What the node at the end must be like.
    to: NodeFilter,
    /// The next of them to follow, and those that are one step longer.
    next: usize,
    longer: Vec<Way>,
    /// The request for the hops of some ways, while it has more pages.
    request: Option<(Expansion, Option<Vec<u8>>)>,
    /// The ways that end at each node of that request.
    places: Vec<Vec<usize>>,
    hops: std::vec::IntoIter<Hop>,
    page_bytes: usize,
    /// In a sorted expansion: the hops of each end, and the ways that have yet to follow theirs.
    sorted_hops: HashMap<NodeId, Vec<Hop>>,
    waiting: Range<usize>,
    /// By row, if only reachability matters.
    searches: HashMap<usize, Search>,
}

type Search = Reachability<Arc<Relationship>, Arc<Node>>;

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
        2 * size_of::<Self>() + self.steps.capacity() * size_of::<(Arc<Relationship>, Arc<Node>)>()
    }
}

impl Stage {
    pub(super) async fn expand_many(
        &mut self,
        expand: &Expand,
        length: Length,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let State::ExpandMany(walking) = &mut self.state else {
            return self.begin_walking(expand, length, &session.run);
        };
        // Only the last step must lead to a node like the pattern's, and its ways are not kept.
        let is_last = length.max == Some(walking.length + 1);
        if walking.hops.len() > 0 {
            return self.follow_hops(expand, length, &session.run);
        }
        if expand.is_sorted
            && let Some((expansion, mut resume)) = walking.request.take()
        {
            self.held.release_bytes(std::mem::take(&mut walking.page_bytes), &session.run.meter);
            walking.sorted_hops.clear();
            loop {
                let page = session.expand(&expansion, expand.unread, resume.as_deref()).await?;
                session.run.count_hits(self.place, page.items.len() + expansion.from.len());
                session.checkpoint(page.items.len() * ROW_WORK).await?;
                let bytes = hops_bytes(&page.items);
                self.held.add(bytes, NAME, &session.run.meter)?;
                walking.page_bytes += if is_last { bytes } else { 0 };
                for hop in page.items {
                    walking
                        .sorted_hops
                        .entry(expansion.from[hop.from])
                        .or_default()
                        .push(Hop { from: 0, ..hop });
                }
                resume = page.resume;
                if resume.is_none() {
                    break;
                }
            }
            walking
                .sorted_hops
                .values_mut()
                .for_each(|hops| hops.sort_unstable_by_key(|hop| hop.relationship.id));
        } else if let Some(way) = walking.waiting.next() {
            let hops = walking.sorted_hops.get(&walking.ways[way].end().id).cloned().unwrap_or_default();
            (walking.places, walking.hops) = (vec![vec![way]], hops.into_iter());
        } else if let Some((expansion, resume)) = walking.request.take() {
            self.held.release_bytes(std::mem::take(&mut walking.page_bytes), &session.run.meter);
            let page = session.expand(&expansion, expand.unread, resume.as_deref()).await?;
            session.run.count_hits(self.place, page.items.len() + expansion.from.len());
            let bytes = hops_bytes(&page.items);
            self.held.add(bytes, NAME, &session.run.meter)?;
            walking.page_bytes = if is_last || expand.is_reachability { bytes } else { 0 };
            walking.hops = page.items.into_iter();
            walking.request = page.resume.map(|resume| (expansion, Some(resume)));
        } else if walking.ways.is_empty() || length.max == Some(walking.length) {
            self.reset(&session.run.meter);
        } else if walking.next < walking.ways.len() {
            walking.request_next(expand, if is_last { walking.to.clone() } else { NodeFilter::default() });
        } else {
            let shorter = std::mem::replace(&mut walking.ways, std::mem::take(&mut walking.longer));
            session.run.meter.tick(shorter.len() * ROW_WORK)?;
            self.held.release_bytes(shorter.iter().map(Way::weight).sum(), &session.run.meter);
            (walking.next, walking.length) = (0, walking.length + 1);
        }
        Ok(Output::Rows(Vec::new()))
    }

    fn begin_walking(&mut self, expand: &Expand, length: Length, run: &Run) -> Result<Output, Error> {
        let Some(rows) = self.inbox.take_many(run.batch) else { return Ok(self.inbox.wait()) };
        let Some(to) = node_filter(&expand.labels, &expand.equal, &mut Values::new(), &run.env())? else {
            return Ok(Output::Rows(Vec::new()));
        };
        let mut ways = Vec::new();
        for (row, found) in rows.iter().enumerate() {
            if let Some(Value::Node(start)) = found.values.get(expand.from) {
                ways.push(Way { row, start: Arc::clone(run.overlay.node(start)), steps: Vec::new() });
            }
        }
        self.held.add(ways.iter().map(Way::weight).sum(), NAME, &run.meter)?;
        let walking = Walking { rows, ways, to, ..Walking::default() };
        let found = walking
            .ways
            .iter()
            .filter(|_| length.min == 0)
            .filter_map(|way| walking.arrival(way, expand))
            .collect();
        self.state = State::ExpandMany(walking);
        Ok(Output::Rows(found))
    }

    fn follow_hops(&mut self, expand: &Expand, length: Length, run: &Run) -> Result<Output, Error> {
        let State::ExpandMany(walking) = &mut self.state else { return Ok(Output::Finished) };
        let (env, start, mut found) = (run.env(), run.meter.work(), Vec::new());
        while found.len() < run.batch
            && !env.meter.is_slice_over(start)
            && let Some(hop) = walking.hops.next()
        {
            for way in walking.places[hop.from].iter().map(|place| &walking.ways[*place]) {
                env.meter.tick(ROW_WORK + 2 * way.steps.len())?;
                if self.satisfied.has(&walking.rows[way.row]) {
                    continue;
                }
                let row = &mut walking.rows[way.row].values;
                if way.has(&hop.relationship)
                    || !Matcher::new(expand).accepts_step(&hop.relationship, &hop.node, row, &env)?
                {
                    continue;
                }
                let mut goes_on = length.max != Some(walking.length + 1);
                if expand.is_reachability {
                    let search = walking.searches.entry(way.row).or_insert_with(|| {
                        Search::new(&way.start, expand.direction, length.min > 0, HashSet::default())
                    });
                    let branch = way.steps.first().map(|(first, _)| first.id);
                    let visit = search.visit(branch, (&hop.relationship, &hop.node), !goes_on);
                    goes_on = visit.expands;
                    if !visit.is_new && !goes_on {
                        continue;
                    }
                    // The page is released, so what remains of it is charged here.
                    let bytes =
                        Search::NODE_BYTES + node_bytes(&hop.node) + relationship_bytes(&hop.relationship);
                    self.held.add(if goes_on { bytes } else { 0 }, NAME, env.meter)?;
                }
                let step = [(Arc::clone(&hop.relationship), Arc::clone(&hop.node))];
                let way = Way {
                    row: way.row,
                    start: Arc::clone(&way.start),
                    steps: [&way.steps[..], &step].concat(),
                };
                if walking.length + 1 >= length.min {
                    found.extend(walking.arrival(&way, expand));
                }
                if goes_on {
                    self.held.add(way.weight(), NAME, env.meter)?;
                    walking.longer.push(way);
                }
            }
        }
        Ok(Output::Rows(found))
    }
}

impl Walking {
    /// Prepares the request for the hops of the next ways. Those that end at one node share its hops.
    fn request_next(&mut self, expand: &Expand, to: NodeFilter) {
        let count = if expand.is_sorted { self.next.clamp(FIRST_SORTED_WAYS, BATCH) } else { BATCH };
        let end = self.ways.len().min(self.next + count);
        if expand.is_sorted {
            self.waiting = self.next..end;
        }
        let mut ends: Vec<(NodeId, usize)> =
            (self.next..end).map(|place| (self.ways[place].end().id, place)).collect();
        ends.sort_unstable();
        let groups = ends.chunk_by(|(a, _), (b, _)| a == b);
        let from;
        (from, self.places) = groups
            .map(|group| (group[0].0, group.iter().map(|(_, place)| *place).collect::<Vec<_>>()))
            .unzip();
        self.request =
            Some((Expansion { from, direction: expand.direction, kinds: expand.kinds.clone(), to }, None));
        self.next = end;
    }

    /// The row of a way, if it ends where it should.
    fn arrival(&self, way: &Way, expand: &Expand) -> Option<Row> {
        let row = &self.rows[way.row];
        let arrives = if expand.into {
            is_node(row.values.get(expand.to), way.end().id)
        } else {
            matches_node(way.end(), &self.to)
        };
        arrives.then(|| {
            let mut row = row.clone();
            put_way(expand, Arc::clone(&way.start), way.steps.clone(), &mut row.values);
            row
        })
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
    let mut items = relationships.iter().cloned().map(Value::Relationship);
    let value = if expand.is_list {
        Value::List(Arc::new(items.collect()))
    } else {
        items.next().unwrap_or(Value::Null)
    };
    put(row, expand.relationship, value);
    if let Some(route) = expand.route {
        put(row, route, Value::Path(Arc::new(Path { nodes, relationships })));
    }
}
