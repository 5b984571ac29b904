//! `SHORTEST` over any pattern. The plan of each part runs once for each node that the part can begin at, on the store or the projection.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use kotoba_base::hashed::HashMap;

use super::{
    DynContext, Output, Pipeline, ROW_WORK, Row, Stage, State,
    product_graph::{ProductGraph, Segment, StateId, Trails},
};
use crate::{
    Error, NodeId, Path, Value,
    eval::{Values, put},
    model::meter::MemoryReservation,
    parser::ast::Length,
    plan::{Operator, PathSearch},
};

const NAME: &str = "A search for paths";
/// Of a transition and the state that it may add.
const TRANSITION_BYTES: usize = 256;
const COUNTED_MAX: u64 = 10;

/// The search for one input row.
#[derive(Debug)]
pub(super) struct Searching {
    row: Row,
    /// The place of the first part in the plan's description.
    place: usize,
    graph: ProductGraph,
    /// The matches of each part from each node.
    segments: HashMap<(usize, NodeId), Vec<Arc<Segment>>>,
    /// The final states whose paths are still to be found, nearest first.
    ends: VecDeque<StateId>,
    selection: Option<Selection>,
    memory: MemoryReservation,
}

/// The paths to one end.
#[derive(Debug)]
struct Selection {
    trails: Trails,
    /// Paths or groups that are still wanted.
    missing: i64,
    /// A path of the current length has passed the filter.
    has_group: bool,
}

impl Stage {
    pub(super) async fn search_paths(
        &mut self,
        search: &PathSearch,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let State::PathSearch(searching) = &mut self.state else {
            let Some(row) = self.inbox.rows.pop_front() else { return Ok(self.inbox.wait()) };
            if let Some(Value::Node(start)) = row.values.get(search.start) {
                let (graph, (segments, ends, selection, memory)) =
                    (ProductGraph::new(Arc::clone(start)), Default::default());
                self.state = State::PathSearch(Box::new(Searching {
                    row,
                    place: self.place + 1,
                    graph,
                    segments,
                    ends,
                    selection,
                    memory,
                }));
            }
            return Ok(Output::NOTHING_YET);
        };
        if !self.satisfied.has(&searching.row)
            && let Some(rows) = searching.advance(search, session).await?
        {
            return Ok(Output::Rows(rows));
        }
        self.reset(&session.run.meter);
        Ok(Output::NOTHING_YET)
    }
}

impl PathSearch {
    /// The only quantified part and its upper bound, if that is too high to have states for each count. It then bounds the path's length.
    fn loose_bound(&self) -> Option<(usize, u64)> {
        let mut quantified =
            self.parts.iter().enumerate().filter_map(|(place, part)| Some((place, part.quantifier?)));
        let (place, length) = quantified.next().filter(|_| quantified.next().is_none())?;
        Some((place, length.max.filter(|max| *max > COUNTED_MAX && *max > length.min)?))
    }

    fn bounds(&self, part: usize) -> Option<Length> {
        Some(match self.parts.get(part)?.quantifier {
            Some(length) if self.loose_bound().is_some() => Length { max: None, ..length },
            length => length.unwrap_or(Length { min: 1, max: Some(1) }),
        })
    }
}

impl Searching {
    /// Takes one step. `None`: the search is over.
    async fn advance(
        &mut self,
        search: &PathSearch,
        session: &mut DynContext<'_>,
    ) -> Result<Option<Vec<Row>>, Error> {
        let Some(mut selection) = self.selection.take() else {
            match (self.ends.pop_front(), self.graph.horizon()) {
                (Some(end), _) => {
                    self.select(end, self.graph.states[end].distance, search.selector.count, search, session)
                        .await?;
                }
                (None, Some(_)) => self.expand(search, session).await?,
                (None, None) => return Ok(None),
            }
            return Ok(Some(Vec::new()));
        };
        let Selection { trails, missing, has_group } = &mut selection;
        if *missing > 0
            && let Some(segments) = trails.next(&self.graph, &session.run.meter)?
        {
            session.run.meter.tick(segments.len() * ROW_WORK)?;
            if let Some((part, max)) = search.loose_bound()
                && segments.iter().filter(|segment| segment.part == part).count() as u64 > max
            {
                return Ok((!search.has_one_end).then(Vec::new));
            }
            let mut filter = Pipeline::new(
                &search.filter,
                self.place_of(search, search.parts.len()),
                vec![self.bind(search, &segments)],
            );
            let mut rows = Vec::new();
            while let Some(passed) = filter.next(&search.filter, session).await? {
                rows.extend(passed.into_iter().map(|row| Row { origin: self.row.origin, ..row }));
            }
            *has_group |= !rows.is_empty();
            *missing -= i64::from(!rows.is_empty() && !search.selector.is_grouped);
            self.selection = Some(selection);
            return Ok(Some(rows));
        }
        *missing -= i64::from(*has_group && search.selector.is_grouped);
        match trails.next_length.into_iter().chain(self.graph.horizon()).min().filter(|_| *missing > 0) {
            Some(length) => self.select(trails.end, length, *missing, search, session).await?,
            None if search.has_one_end => return Ok(None),
            None => {}
        }
        Ok(Some(Vec::new()))
    }

    /// Begins with the paths of one length.
    async fn select(
        &mut self,
        end: StateId,
        length: usize,
        missing: i64,
        search: &PathSearch,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        while self.graph.horizon().is_some_and(|horizon| horizon <= length) {
            self.expand(search, session).await?;
        }
        self.selection = Some(Selection {
            trails: Trails::new(end, length, search.is_repeatable),
            missing,
            has_group: false,
        });
        Ok(())
    }

    /// Adds the transitions from the nearest states.
    async fn expand(&mut self, search: &PathSearch, session: &mut DynContext<'_>) -> Result<(), Error> {
        let (mut open, mut unknown) = (Vec::new(), BTreeMap::<usize, Vec<StateId>>::new());
        for id in self.graph.pop_nearest() {
            session.run.meter.tick(ROW_WORK)?;
            let ((part, count), node) = (self.graph.states[id].position, self.graph.states[id].node.id);
            let Some(Length { min, max }) = search.bounds(part) else {
                self.ends.push_back(id);
                continue;
            };
            if count >= min {
                self.memory.add(TRANSITION_BYTES, NAME, &session.run.meter)?;
                self.graph.connect(id, (part + 1, 0), None);
            }
            if max.is_none_or(|max| count < max) {
                // Without an upper bound, all counts from the lower one on are alike.
                open.push((id, node, (part, if max.is_some() { count + 1 } else { min.min(count + 1) })));
                self.segments.entry((part, node)).or_insert_with(|| {
                    unknown.entry(part).or_default().push(id);
                    Vec::new()
                });
            }
        }
        for (part, states) in unknown {
            for states in states.chunks(session.run.batch) {
                self.find_segments(search, part, states, session).await?;
            }
        }
        for (id, node, position) in open {
            let segments = &self.segments[&(position.0, node)];
            self.memory.add(segments.len() * TRANSITION_BYTES, NAME, &session.run.meter)?;
            session.run.meter.tick(segments.len() * ROW_WORK)?;
            segments.iter().for_each(|segment| self.graph.connect(id, position, Some(Arc::clone(segment))));
        }
        session.checkpoint(ROW_WORK).await
    }

    async fn find_segments(
        &mut self,
        search: &PathSearch,
        part: usize,
        states: &[StateId],
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let (plan, mut inputs) = (&search.parts[part].plan, vec![self.row.values.clone(); states.len()]);
        for (values, state) in inputs.iter_mut().zip(states) {
            put(values, search.current, Value::Node(Arc::clone(&self.graph.states[*state].node)));
        }
        let mut pipeline = Pipeline::new(plan, self.place_of(search, part), inputs);
        while let Some(rows) = pipeline.next(plan, session).await? {
            for mut row in rows {
                row.retain(&mut self.memory, NAME, &session.run.meter)?;
                let (Value::Path(path), from) =
                    (row.values.remove(0), self.graph.states[states[row.origin]].node.id)
                else {
                    continue;
                };
                self.segments.entry((part, from)).or_default().push(Arc::new(Segment {
                    part,
                    path,
                    variables: row.values,
                }));
            }
        }
        Ok(())
    }

    fn place_of(&self, search: &PathSearch, part: usize) -> usize {
        self.place
            + search.parts[..part].iter().flat_map(|part| &part.plan).map(Operator::size).sum::<usize>()
    }

    /// The input row with a path and its variables.
    fn bind(&self, search: &PathSearch, segments: &[Arc<Segment>]) -> Values {
        let mut values = self.row.values.clone();
        for (number, part) in search.parts.iter().enumerate() {
            for (index, slot) in part.variables.iter().enumerate() {
                let mut own = segments
                    .iter()
                    .filter(|segment| segment.part == number)
                    .map(|segment| segment.variables[index].clone());
                let value = if part.quantifier.is_some() {
                    Value::List(Arc::new(own.collect()))
                } else {
                    own.next().unwrap_or(Value::Null)
                };
                put(&mut values, *slot, value);
            }
        }
        let nodes = segments[0].path.nodes[..1]
            .iter()
            .chain(segments.iter().flat_map(|segment| &segment.path.nodes[1..]))
            .cloned()
            .collect();
        let relationships =
            segments.iter().flat_map(|segment| &segment.path.relationships).cloned().collect();
        put(&mut values, search.path, Value::Path(Arc::new(Path { nodes, relationships })));
        values
    }
}
