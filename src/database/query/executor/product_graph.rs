//! The product of the graph and a pattern's automaton, and the search for trails in it.
//!
//! Dijkstra's algorithm gives each state its distance from the start. That is a lower bound for trails, which are found backwards from
//! a final state by iterative deepening (IDA*).

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
    sync::Arc,
};

use kotoba_base::hashed::{HashMap, HashSet};

use crate::{Error, Node, NodeId, Path, RelationshipId, Value, model::meter::Meter};

pub(super) type StateId = usize;

/// No transition enters it.
const INITIAL: StateId = 0;

/// One match of one part of the pattern.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) part: usize,
    pub(super) path: Arc<Path>,
    pub(super) variables: Vec<Value>,
}

/// A part of the pattern, and how often it has matched.
pub(super) type Position = (usize, u64);

#[derive(Debug)]
pub(super) struct State {
    pub(super) position: Position,
    pub(super) node: Arc<Node>,
    pub(super) distance: usize,
    incoming: Vec<Transition>,
}

#[derive(Debug)]
struct Transition {
    from: StateId,
    /// `None`: from the end of a part to the beginning of the next.
    segment: Option<Arc<Segment>>,
}

impl Transition {
    fn relationships(&self) -> impl ExactSizeIterator<Item = RelationshipId> {
        self.segment
            .as_ref()
            .map_or(&[][..], |segment| &segment.path.relationships)
            .iter()
            .map(|relationship| relationship.id)
    }
}

#[derive(Debug)]
pub(super) struct ProductGraph {
    pub(super) states: Vec<State>,
    ids: HashMap<(Position, NodeId), StateId>,
    /// The states that are not expanded yet, by distance.
    queue: BTreeMap<usize, Vec<StateId>>,
}

impl ProductGraph {
    pub(super) fn new(node: Arc<Node>) -> Self {
        let states = vec![State { position: (0, 0), node, distance: 0, incoming: Vec::new() }];
        Self { states, ids: HashMap::default(), queue: BTreeMap::from([(0, vec![INITIAL])]) }
    }

    /// All paths that are shorter than this are known. `None`: all are.
    pub(super) fn horizon(&self) -> Option<usize> {
        self.queue.keys().next().copied()
    }

    /// The nearest states that are not expanded yet.
    pub(super) fn pop_nearest(&mut self) -> Vec<StateId> {
        let (distance, mut nearest) = self.queue.pop_first().unwrap_or_default();
        nearest.retain(|state| self.states[*state].distance == distance);
        nearest
    }

    pub(super) fn connect(&mut self, from: StateId, position: Position, segment: Option<Arc<Segment>>) {
        let node = Arc::clone(
            segment.as_ref().and_then(|segment| segment.path.nodes.last()).unwrap_or(&self.states[from].node),
        );
        let transition = Transition { from, segment };
        let distance = self.states[from].distance + transition.relationships().len();
        let to = *self.ids.entry((position, node.id)).or_insert(self.states.len());
        self.states.extend((to == self.states.len()).then(|| State {
            position,
            node,
            distance: usize::MAX,
            incoming: Vec::new(),
        }));
        self.states[to].incoming.push(transition);
        if distance < self.states[to].distance {
            self.states[to].distance = distance;
            self.queue.entry(distance).or_default().push(to);
        }
    }

    /// The distance of a state from the start without some relationships, by A*.
    fn distance_avoiding(
        &self,
        state: StateId,
        used: &HashSet<RelationshipId>,
        meter: &Meter,
    ) -> Result<Option<usize>, Error> {
        // Among equal estimates the search goes deep.
        let (mut queue, mut done) = (BinaryHeap::from([(Reverse(0), 0, Reverse(state))]), HashSet::default());
        while let Some((_, length, Reverse(state))) = queue.pop() {
            if state == INITIAL {
                return Ok(Some(length));
            }
            for transition in if done.insert(state) { &self.states[state].incoming[..] } else { &[] } {
                meter.tick(4)?;
                if transition.relationships().all(|id| !used.contains(&id)) {
                    let length = length + transition.relationships().len();
                    queue.push((
                        Reverse(length + self.states[transition.from].distance),
                        length,
                        Reverse(transition.from),
                    ));
                }
            }
        }
        Ok(None)
    }
}

/// A depth-first search for the paths of one length that end in one state.
#[derive(Debug)]
pub(super) struct Trails {
    pub(super) end: StateId,
    length: usize,
    is_repeatable: bool,
    /// The states from the end on, each with the number of transitions into it that were tried.
    stack: Vec<(StateId, usize)>,
    used: HashSet<RelationshipId>,
    taken: usize,
    /// The lowest estimate among the paths that were too long.
    pub(super) next_length: Option<usize>,
}

impl Trails {
    /// The graph's horizon must be beyond the length.
    pub(super) fn new(end: StateId, length: usize, is_repeatable: bool) -> Self {
        Self {
            end,
            length,
            is_repeatable,
            stack: vec![(end, 0)],
            used: HashSet::default(),
            taken: 0,
            next_length: None,
        }
    }

    /// The segments of the next path, from its start.
    pub(super) fn next(
        &mut self,
        graph: &ProductGraph,
        meter: &Meter,
    ) -> Result<Option<Vec<Arc<Segment>>>, Error> {
        let chosen = |&(state, tried): &(StateId, usize)| &graph.states[state].incoming[tried - 1];
        while let Some((state, tried)) = self.stack.last_mut() {
            meter.tick(4)?;
            let Some(transition) = graph.states[*state].incoming.get(*tried) else {
                let is_complete = *state == INITIAL && self.taken == self.length;
                self.stack.pop();
                self.stack.last().map(chosen).into_iter().for_each(|transition| self.retreat(transition));
                if is_complete {
                    return Ok(Some(
                        self.stack.iter().rev().filter_map(|frame| chosen(frame).segment.clone()).collect(),
                    ));
                }
                continue;
            };
            *tried += 1;
            if transition.relationships().any(|id| self.used.contains(&id)) {
                continue;
            }
            self.taken += transition.relationships().len();
            self.used.extend(transition.relationships().filter(|_| !self.is_repeatable));
            let mut rest = Some(graph.states[transition.from].distance);
            // A detour could wander for long after it has used its only way back.
            if self.length > graph.states[self.end].distance
                && transition.relationships().len() > 0
                && rest <= self.length.checked_sub(self.taken)
            {
                rest = graph.distance_avoiding(transition.from, &self.used, meter)?;
            }
            match rest.map(|rest| self.taken + rest) {
                Some(estimate) if estimate <= self.length => self.stack.push((transition.from, 0)),
                estimate => {
                    self.next_length = self.next_length.into_iter().chain(estimate).min();
                    self.retreat(transition);
                }
            }
        }
        Ok(None)
    }

    fn retreat(&mut self, transition: &Transition) {
        self.taken -= transition.relationships().len();
        transition.relationships().for_each(|id| _ = self.used.remove(&id));
    }
}
