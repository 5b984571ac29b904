//! The shortest paths between two nodes: breadth first from both ends, all searches of a batch at the same pace.
//!
//! One end goes a whole step at a time. So when the two first meet, every node where they do lies on a shortest path, and every
//! shortest path leads through exactly one of them.

use std::sync::Arc;

use kotoba_base::hashed::HashMap;

use super::{
    super::{
        error::Error,
        eval::{Environment, Values, put},
        graph::{Direction, Expansion, Hop, NodeFilter},
        parser::ast::Shortest,
        plan::{Expand, Operator, ShortestPath},
        value::{Node, NodeId, Relationship, Value},
    },
    BATCH, DynContext, Output, Pipeline, ROW_WORK, Row, STEP_WORK, Stage,
    expand::Matcher,
    memory::hops_bytes,
    var_length_expand::put_way,
};

const NAME: &str = "shortestPath()";
/// Searches that share their questions.
const SEARCHES: usize = 128;
/// Nodes of a step's first question.
const FIRST_NODES: usize = 2;
/// What a search keeps for a step.
const STEP_BYTES: usize = 256;

/// A relationship, and the node behind it.
pub(super) type Step = (Arc<Relationship>, Arc<Node>);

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
    pub(super) async fn shortest_path(
        &mut self,
        sought: &ShortestPath,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let ShortestPath { expand, length, .. } = sought;
        // Any of the shortest may be the one that passes the filter.
        let kind = if sought.path_filter.is_empty() { sought.kind } else { Shortest::All };
        let Some(rows) = self.inbox.take_many(SEARCHES.min(session.run.batch)) else {
            return Ok(self.inbox.wait());
        };
        let mut searches = Vec::new();
        for row in rows {
            if let (Some(Value::Node(from)), Some(Value::Node(to))) =
                (row.values.get(expand.from), row.values.get(expand.to))
                && (from.id != to.id || length.min == 0 || sought.allows_cycles)
            {
                let met = if from.id == to.id { vec![to.id] } else { Vec::new() };
                searches.push(Search { sides: [from, to].map(Side::new), row, kind, met });
            }
        }
        let mut steps = 0;
        while length.max.is_none_or(|max| steps < max) && searches.iter().any(Search::is_open) {
            steps += 1;
            self.search_on(&mut searches, sought, session).await?;
        }
        let mut found = Vec::new();
        for search in searches.iter().filter(|search| !search.met.is_empty()) {
            let before = found.len();
            if search.sides.iter().map(|side| side.depth).sum::<u64>() >= length.min {
                self.offer(sought, &search.row, &mut search.paths(), &mut found, session).await?;
            }
            if found.len() == before {
                found.append(&mut self.detours(sought, search.row.clone(), session).await?);
            }
        }
        self.held.release(&session.run.meter);
        Ok(Output::Rows(found))
    }

    /// Takes all searches one step further, from the end where fewer nodes wait.
    async fn search_on(
        &mut self,
        searches: &mut [Search],
        sought: &ShortestPath,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let expand = &sought.expand;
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
        let (mut rest, mut most) = (
            &frontier[..],
            if session.run.projection.is_none() && session.graph.is_spread() { BATCH } else { FIRST_NODES },
        );
        while !rest.is_empty() && !open.iter().all(|search| search.has_enough()) {
            let part;
            (part, rest) = rest.split_at(most.min(rest.len()));
            most = BATCH.min(most + most / 2);
            let from = part.iter().map(|waiting| waiting[0].0).collect();
            let expansion =
                Expansion { from, direction, kinds: expand.kinds.clone(), to: NodeFilter::default() };
            let mut resume = None;
            loop {
                let page = session.expand(&expansion, expand.unread, resume.as_deref()).await?;
                session.run.count_hits(self.place, page.items.len() + part.len());
                if let [search] = &mut open[..] {
                    search.sides[end as usize].reached.reserve(page.items.len());
                }
                self.follow_page(&mut open, end, part, &page.items, sought, session).await?;
                resume = page.resume;
                if resume.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Gives each hop to the searches that wait at its node. `waiting` has them for each node of the request.
    async fn follow_page(
        &mut self,
        open: &mut [&mut Search],
        end: End,
        waiting: &[&[(NodeId, usize)]],
        hops: &[Hop],
        sought: &ShortestPath,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let hop_bytes = hops_bytes(hops) / hops.len().max(1);
        for hops in hops.chunks(session.run.batch.div_ceil(open.len())) {
            session.checkpoint(STEP_WORK + hops.len() * ROW_WORK).await?;
            let mut steps = Vec::new();
            for hop in hops.iter().filter(|_| !sought.step_filter.is_empty()) {
                for (near, place) in waiting[hop.from] {
                    let search = &open[*place];
                    let entered = if end == End::From {
                        &hop.node
                    } else {
                        &search.sides[end as usize].reached[near].node
                    };
                    steps.push(step_row(sought, &search.row, &hop.relationship, entered));
                }
            }
            let mut verdicts = self.filter_steps(sought, steps, session).await?.into_iter();
            let env = session.run.env();
            for hop in hops {
                let mut kept = 0;
                for (near, place) in waiting[hop.from] {
                    let passes = verdicts.next().unwrap_or(true);
                    kept += usize::from(passes && open[*place].step(end, *near, hop, &sought.expand, &env)?);
                }
                self.held.add(kept * STEP_BYTES + kept.min(1) * hop_bytes, NAME, env.meter)?;
            }
        }
        Ok(())
    }

    /// Which of some [`step_row`]s pass the conditions with subqueries.
    pub(super) async fn filter_steps(
        &self,
        sought: &ShortestPath,
        steps: Vec<Values>,
        session: &mut DynContext<'_>,
    ) -> Result<Vec<bool>, Error> {
        let mut verdicts = vec![false; steps.len()];
        if !steps.is_empty() {
            let place = self.place + 1 + sought.path_filter.iter().map(Operator::size).sum::<usize>();
            let mut pipeline = Pipeline::new(&sought.step_filter, place, steps);
            while let Some(passed) = pipeline.next(&sought.step_filter, session).await? {
                passed.iter().for_each(|row| verdicts[row.origin] = true);
            }
        }
        Ok(verdicts)
    }

    /// Adds rows for the paths of one length that pass the filter: for all, or for the first.
    pub(super) async fn offer(
        &mut self,
        sought: &ShortestPath,
        row: &Row,
        paths: &mut (dyn Iterator<Item = (Arc<Node>, Vec<Step>)> + Send),
        found: &mut Vec<Row>,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let mut batch = 1;
        loop {
            let (mut candidates, start) = (Vec::new(), session.run.meter.work());
            while candidates.len() < batch
                && !session.run.meter.is_slice_over(start)
                && let Some((first, steps)) = paths.next()
            {
                session.run.meter.tick(ROW_WORK * (1 + steps.len()))?;
                let mut values = row.values.clone();
                put_way(&sought.expand, first, steps, &mut values);
                candidates.push(values);
            }
            if candidates.is_empty() {
                return Ok(());
            }
            session.checkpoint(STEP_WORK).await?;
            let mut pipeline = Pipeline::new(&sought.path_filter, self.place + 1, candidates);
            while let Some(passed) = pipeline.next(&sought.path_filter, session).await? {
                for path in passed {
                    path.retain(&mut self.held, NAME, &session.run.meter)?;
                    found.push(Row { origin: row.origin, ..path });
                    if sought.kind == Shortest::One {
                        pipeline.close(&session.run.meter);
                        return Ok(());
                    }
                }
            }
            batch = session.run.batch.min(4 * batch);
        }
    }
}

/// A row in which the conditions with subqueries find one step.
pub(super) fn step_row(
    sought: &ShortestPath,
    row: &Row,
    relationship: &Arc<Relationship>,
    entered: &Arc<Node>,
) -> Values {
    let mut values = row.values.clone();
    sought.step_nodes.iter().for_each(|slot| put(&mut values, *slot, Value::Node(Arc::clone(entered))));
    for slot in &sought.step_relationships {
        put(&mut values, *slot, Value::Relationship(Arc::clone(relationship)));
    }
    values
}

impl Search {
    /// The paths through the nodes where the two sides met.
    fn paths(&self) -> Box<dyn Iterator<Item = (Arc<Node>, Vec<Step>)> + Send + '_> {
        let [from, to] = &self.sides;
        let halves =
            self.met.iter().flat_map(|middle| from.ways_back(*middle).map(move |back| (middle, back)));
        Box::new(halves.flat_map(move |(middle, back)| {
            let (mut start, mut there) = (Arc::clone(&from.reached[middle].node), Vec::new());
            for (relationship, node) in back {
                there.push((relationship, std::mem::replace(&mut start, node)));
            }
            there.reverse();
            to.ways_back(*middle).map(move |on| (Arc::clone(&start), [&there[..], &on].concat()))
        }))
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
        // Which step back is taken at each node of the next way, like the digits of a counter.
        let mut next = Some(Vec::<usize>::new());
        std::iter::from_fn(move || {
            let (mut choices, mut way, mut last_open) = (next.take()?, Vec::<Step>::new(), None);
            while let Reached { back: Some(first), others, .. } =
                &self.reached[&way.last().map_or(from, |(_, node)| node.id)]
            {
                choices.resize(choices.len().max(way.len() + 1), 0);
                let choice = choices[way.len()];
                if choice < others.len() {
                    last_open = Some(way.len());
                }
                way.push(choice.checked_sub(1).map_or(first, |other| &others[other]).clone());
            }
            next = last_open.map(|place| {
                choices.truncate(place + 1);
                choices[place] += 1;
                choices
            });
            Some(way)
        })
    }
}
