//! Variable-length expansion: all paths of one length at a time, with one read for each step.

use std::{ops::Range, sync::Arc};

use kotoba_base::hashed::{HashMap, HashSet};

use crate::{
    eval::{Values, put},
    executor::{
        BATCH, DynContext, Output, ROW_WORK, Row, Run, Stage, State,
        expand::{Matcher, is_node, matches_node},
        memory::hops_bytes,
        scan::node_filter,
        traversal::Reachability,
    },
    model::{
        error::Error,
        meter::{node_bytes, relationship_bytes},
        requests::{Expansion, Hop, NodeFilter},
        value::{Node, NodeId, Path, Relationship, Value},
    },
    parser::ast::Length,
    plan::Expand,
};

const NAME: &str = "A path of many steps";
/// Paths in the first request of each length, if all hops have to be sorted before one is followed.
const FIRST_SORTED_PATHS: usize = 16;

/// The frontier: the partial paths of one length from the nodes of some rows.
#[derive(Debug, Default)]
pub(super) struct Walking {
    rows: Vec<Row>,
    length: u64,
    paths: Vec<PartialPath>,
    /// The filter of the end node.
    to: NodeFilter,
    /// The next path to extend, and the paths that are one step longer.
    next: usize,
    longer: Vec<PartialPath>,
    /// The request for the hops of some paths, while it has more pages.
    request: Option<(Expansion, Option<Vec<u8>>)>,
    /// The paths that end at each node of that request.
    places: Vec<Vec<usize>>,
    hops: std::vec::IntoIter<Hop>,
    page_bytes: usize,
    /// In a sorted expansion: the hops of each end, and the paths that have yet to follow theirs.
    sorted_hops: HashMap<NodeId, Vec<Hop>>,
    waiting: Range<usize>,
    /// By row, if only reachability matters.
    searches: HashMap<usize, Search>,
}

type Search = Reachability<Arc<Relationship>, Arc<Node>>;

#[derive(Clone, Debug)]
struct PartialPath {
    /// The row that it belongs to.
    row: usize,
    start: Arc<Node>,
    steps: Vec<(Arc<Relationship>, Arc<Node>)>,
}

impl PartialPath {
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
        // Only the last step must lead to a node that passes the filter, and its paths are not kept.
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
        } else if let Some(path) = walking.waiting.next() {
            let hops = walking.sorted_hops.get(&walking.paths[path].end().id).cloned().unwrap_or_default();
            (walking.places, walking.hops) = (vec![vec![path]], hops.into_iter());
        } else if let Some((expansion, resume)) = walking.request.take() {
            self.held.release_bytes(std::mem::take(&mut walking.page_bytes), &session.run.meter);
            let page = session.expand(&expansion, expand.unread, resume.as_deref()).await?;
            session.run.count_hits(self.place, page.items.len() + expansion.from.len());
            let bytes = hops_bytes(&page.items);
            self.held.add(bytes, NAME, &session.run.meter)?;
            walking.page_bytes = if is_last || expand.is_reachability { bytes } else { 0 };
            walking.hops = page.items.into_iter();
            walking.request = page.resume.map(|resume| (expansion, Some(resume)));
        } else if walking.paths.is_empty() || length.max == Some(walking.length) {
            self.reset(&session.run.meter);
        } else if walking.next < walking.paths.len() {
            walking.request_next(expand, if is_last { walking.to.clone() } else { NodeFilter::default() });
        } else {
            let shorter = std::mem::replace(&mut walking.paths, std::mem::take(&mut walking.longer));
            session.run.meter.tick(shorter.len() * ROW_WORK)?;
            self.held.release_bytes(shorter.iter().map(PartialPath::weight).sum(), &session.run.meter);
            (walking.next, walking.length) = (0, walking.length + 1);
        }
        Ok(Output::Rows(Vec::new()))
    }

    fn begin_walking(&mut self, expand: &Expand, length: Length, run: &Run) -> Result<Output, Error> {
        let Some(rows) = self.inbox.take_many(run.batch) else { return Ok(self.inbox.wait()) };
        let Some(to) = node_filter(&expand.labels, &expand.equal, &mut Values::new(), &run.env())? else {
            return Ok(Output::Rows(Vec::new()));
        };
        let mut paths = Vec::new();
        for (row, found) in rows.iter().enumerate() {
            if let Some(Value::Node(start)) = found.values.get(expand.from) {
                paths.push(PartialPath {
                    row,
                    start: Arc::clone(run.overlay.node(start)),
                    steps: Vec::new(),
                });
            }
        }
        self.held.add(paths.iter().map(PartialPath::weight).sum(), NAME, &run.meter)?;
        let walking = Walking { rows, paths, to, ..Walking::default() };
        let found = walking
            .paths
            .iter()
            .filter(|_| length.min == 0)
            .filter_map(|path| walking.arrival(path, expand))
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
            for path in walking.places[hop.from].iter().map(|place| &walking.paths[*place]) {
                env.meter.tick(ROW_WORK + 2 * path.steps.len())?;
                if self.satisfied.has(&walking.rows[path.row]) {
                    continue;
                }
                let row = &mut walking.rows[path.row].values;
                if path.has(&hop.relationship)
                    || !Matcher::new(expand).accepts_step(&hop.relationship, &hop.node, row, &env)?
                {
                    continue;
                }
                let mut goes_on = length.max != Some(walking.length + 1);
                if expand.is_reachability {
                    let search = walking.searches.entry(path.row).or_insert_with(|| {
                        Search::new(&path.start, expand.direction, length.min > 0, HashSet::default())
                    });
                    let branch = path.steps.first().map(|(first, _)| first.id);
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
                let path = PartialPath {
                    row: path.row,
                    start: Arc::clone(&path.start),
                    steps: [&path.steps[..], &step].concat(),
                };
                if walking.length + 1 >= length.min {
                    found.extend(walking.arrival(&path, expand));
                }
                if goes_on {
                    self.held.add(path.weight(), NAME, env.meter)?;
                    walking.longer.push(path);
                }
            }
        }
        Ok(Output::Rows(found))
    }
}

impl Walking {
    /// Prepares the request for the hops of the next paths. Those that end at one node share its hops.
    fn request_next(&mut self, expand: &Expand, to: NodeFilter) {
        let count = if expand.is_sorted { self.next.clamp(FIRST_SORTED_PATHS, BATCH) } else { BATCH };
        let end = self.paths.len().min(self.next + count);
        if expand.is_sorted {
            self.waiting = self.next..end;
        }
        let mut ends: Vec<(NodeId, usize)> =
            (self.next..end).map(|place| (self.paths[place].end().id, place)).collect();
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

    /// The output row of a path, if its end node matches.
    fn arrival(&self, path: &PartialPath, expand: &Expand) -> Option<Row> {
        let row = &self.rows[path.row];
        let arrives = if expand.into {
            is_node(row.values.get(expand.to), path.end().id)
        } else {
            matches_node(path.end(), &self.to)
        };
        arrives.then(|| {
            let mut row = row.clone();
            bind_steps(expand, Arc::clone(&path.start), path.steps.clone(), &mut row.values);
            row
        })
    }
}

/// Binds a path's variables in a row, in the order of the pattern.
pub(super) fn bind_steps(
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
