//! The shortest paths between two nodes: breadth first from both ends, all searches of a batch at the same pace.
//!
//! One end goes a whole step at a time. So when the two first meet, every node where they do lies on a shortest path, and every
//! shortest path leads through exactly one of them.

use std::sync::Arc;

use super::{
    super::{
        error::Error,
        eval::{Environment, truth},
        graph::{Direction, Expansion, Graph, Hop, NodeFilter},
        plan::{Demands, Expand},
        syntax::ast::{Length, Shortest},
        value::{Node, NodeId, Relationship, Value},
    },
    BATCH, Output, Row, Run, Session, Stage,
    expand::Matcher,
    expand_many::put_way,
    give_way, memory,
    rows::bind_path,
};
use crate::hashed::HashMap;

const NAME: &str = "shortestPath()";
/// Searches that share their questions.
const SEARCHES: usize = 128;
/// Nodes of a step's first question.
const FIRST_NODES: usize = 2;
/// What a search keeps for a step.
const STEP_BYTES: usize = 128;

/// A relationship, and the node behind it.
pub(super) type Step = (Arc<Relationship>, Arc<Node>);

#[derive(Clone, Copy)]
pub(super) struct Sought<'a> {
    pub(super) expand: &'a Expand,
    pub(super) length: Length,
    pub(super) kind: Shortest,
    pub(super) demands: &'a Demands,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    From,
    To,
}

/// One row's search.
struct Search {
    row: Row,
    kind: Shortest,
    /// By [`End`].
    sides: [Side; 2],
    met: Vec<NodeId>,
}

/// What was reached from one end.
struct Side {
    reached: HashMap<NodeId, Reached>,
    frontier: Vec<NodeId>,
    depth: u64,
}

struct Reached {
    node: Arc<Node>,
    depth: u64,
    /// The first step of a shortest way back to the end, and those of the others.
    back: Option<Step>,
    others: Vec<Step>,
}

impl Stage {
    pub(super) async fn shortest_path<G: Graph>(
        &mut self,
        sought: &Sought<'_>,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        let Sought { expand, length, kind, demands } = *sought;
        // Any of the shortest may be the one that meets the demands.
        let kind = if demands.conditions.is_empty() { kind } else { Shortest::All };
        let Some(rows) = self.inbox.take_many(SEARCHES) else { return Ok(self.inbox.wait()) };
        let mut searches = Vec::new();
        for row in rows {
            if let (Some(Value::Node(from)), Some(Value::Node(to))) =
                (row.values.get(expand.from), row.values.get(expand.to))
                && (from.id != to.id || length.min == 0)
            {
                let met = if from.id == to.id { vec![to.id] } else { Vec::new() };
                searches.push(Search { sides: [from, to].map(Side::new), row, kind, met });
            }
        }
        let mut steps = 0;
        while length.max.is_none_or(|max| steps < max) && searches.iter().any(Search::is_open) {
            steps += 1;
            self.search_on(&mut searches, expand, session).await?;
        }
        let mut found = Vec::new();
        for search in searches.iter().filter(|search| !search.met.is_empty()) {
            let before = found.len();
            for (tried, (start, steps)) in search.paths().enumerate() {
                if self.offer(sought, &search.row, start, steps, &mut found, &mut session.run)? {
                    break;
                }
                if tried % BATCH == BATCH - 1 {
                    give_way().await;
                }
            }
            if found.len() == before {
                found.append(&mut self.detours(sought, search.row.clone(), session).await?);
            }
        }
        self.release(&mut session.run);
        Ok(Output::Rows(found))
    }

    /// Takes all searches one step further, from the end where fewer nodes wait.
    async fn search_on<G: Graph>(
        &mut self,
        searches: &mut [Search],
        expand: &Expand,
        session: &mut Session<G>,
    ) -> Result<(), Error> {
        let mut open: Vec<_> = searches.iter_mut().filter(|search| search.is_open()).collect();
        let waiting =
            |end: End| open.iter().map(|search| search.sides[end as usize].frontier.len()).sum::<usize>();
        let end = if waiting(End::From) <= waiting(End::To) { End::From } else { End::To };
        let direction = match (end, expand.direction) {
            (End::To, Direction::Out) => Direction::In,
            (End::To, Direction::In) => Direction::Out,
            (_, direction) => direction,
        };
        let mut waiting = Vec::new();
        for (place, search) in open.iter_mut().enumerate() {
            let side = &mut search.sides[end as usize];
            side.depth += 1;
            waiting.extend(side.frontier.drain(..).map(|node| (node, place)));
        }
        waiting.sort_unstable();
        let frontier: Vec<_> = waiting.chunk_by(|(a, _), (b, _)| a == b).collect();
        // The sides often meet at one of the first nodes: where questions are cheap, they begin small.
        let (mut rest, mut most) =
            (&frontier[..], if session.graph.is_spread() { BATCH } else { FIRST_NODES });
        while !rest.is_empty() && !open.iter().all(|search| search.has_enough()) {
            let part;
            (part, rest) = rest.split_at(most.min(rest.len()));
            most = BATCH.min(most + most / 2);
            let from = part.iter().map(|waiting| waiting[0].0).collect();
            let expansion =
                Expansion { from, direction, kinds: expand.kinds.clone(), to: NodeFilter::default() };
            let mut resume = None;
            loop {
                let page = session.graph.expand(&expansion, resume.as_deref()).await?;
                session.run.count_hits(self.place, page.items.len() + part.len());
                if let [search] = &mut open[..] {
                    search.sides[end as usize].reached.reserve(page.items.len());
                }
                let mut kept = 0;
                for hop in &page.items {
                    for (near, place) in part[hop.from] {
                        kept +=
                            usize::from(open[*place].step(end, *near, hop, expand, &session.run.env())?);
                    }
                }
                self.hold(kept * STEP_BYTES, NAME, &mut session.run)?;
                if page.items.len() >= BATCH {
                    give_way().await;
                }
                resume = page.resume;
                if resume.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Adds a row for a path, if it meets the demands. Returns whether no other is wanted.
    pub(super) fn offer(
        &mut self,
        sought: &Sought<'_>,
        row: &Row,
        start: Arc<Node>,
        steps: Vec<Step>,
        found: &mut Vec<Row>,
        run: &mut Run,
    ) -> Result<bool, Error> {
        let mut row = row.clone();
        put_way(sought.expand, start, steps, &mut row.values);
        for condition in &sought.demands.conditions {
            sought.demands.paths.iter().for_each(|path| bind_path(path, &mut row.values));
            if truth(condition, &mut row.values, &run.env())? != Some(true) {
                return Ok(false);
            }
        }
        self.hold(memory::row_weight(&row), NAME, run)?;
        found.push(row);
        Ok(sought.kind == Shortest::One)
    }
}

impl Search {
    /// The paths through the nodes where the two sides met.
    fn paths(&self) -> impl Iterator<Item = (Arc<Node>, Vec<Step>)> {
        let [from, to] = &self.sides;
        let halves =
            self.met.iter().flat_map(|middle| from.ways_back(*middle).map(move |back| (middle, back)));
        halves.flat_map(move |(middle, back)| {
            let (mut start, mut there) = (Arc::clone(&from.reached[middle].node), Vec::new());
            for (relationship, node) in back {
                there.push((relationship, std::mem::replace(&mut start, node)));
            }
            there.reverse();
            to.ways_back(*middle).map(move |on| (Arc::clone(&start), [&there[..], &on].concat()))
        })
    }

    fn is_open(&self) -> bool {
        self.met.is_empty() && self.sides.iter().all(|side| !side.frontier.is_empty())
    }

    fn has_enough(&self) -> bool {
        self.kind == Shortest::One && !self.met.is_empty()
    }

    /// Follows a hop from the frontier of one end. Returns whether it is kept.
    fn step(
        &mut self,
        end: End,
        near: NodeId,
        hop: &Hop,
        expand: &Expand,
        env: &Environment<'_>,
    ) -> Result<bool, Error> {
        let (wants_one, has_enough) = (self.kind == Shortest::One, self.has_enough());
        let [from, to] = &mut self.sides;
        let (side, other) = if end == End::From { (from, to) } else { (to, from) };
        let (far, depth) = (hop.node.id, side.depth);
        if has_enough || side.reached.get(&far).is_some_and(|known| wants_one || known.depth < depth) {
            return Ok(false);
        }
        let near = Arc::clone(&side.reached[&near].node);
        let entered = if end == End::From { &hop.node } else { &near };
        if !Matcher::new(expand).accepts_step(&hop.relationship, entered, &mut self.row.values, env)? {
            return Ok(false);
        }
        let reached = side.reached.entry(far).or_insert_with(|| {
            side.frontier.push(far);
            self.met.extend(other.reached.contains_key(&far).then_some(far));
            Reached { node: Arc::clone(&hop.node), depth, back: None, others: Vec::new() }
        });
        let step = (Arc::clone(&hop.relationship), near);
        match reached.back {
            None => reached.back = Some(step),
            Some(_) => reached.others.push(step),
        }
        Ok(true)
    }
}

impl Side {
    fn new(end: &Arc<Node>) -> Self {
        let reached = Reached { node: Arc::clone(end), depth: 0, back: None, others: Vec::new() };
        Self { reached: [(end.id, reached)].into_iter().collect(), frontier: vec![end.id], depth: 0 }
    }

    /// The ways from a node to this side's end, one at a time: they may be more than there is room for.
    fn ways_back(&self, from: NodeId) -> impl Iterator<Item = Vec<Step>> {
        let mut open: Vec<Vec<Step>> = vec![Vec::new()];
        std::iter::from_fn(move || {
            loop {
                let mut way = open.pop()?;
                let at = way.last().map_or(from, |(_, node)| node.id);
                let Reached { back: Some(first), others, .. } = &self.reached[&at] else { return Some(way) };
                open.extend(others.iter().map(|step| [&way[..], std::slice::from_ref(step)].concat()));
                way.push(first.clone());
                open.push(way);
            }
        })
    }
}
