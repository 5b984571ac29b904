//! The expand operator: follows the relationships of many rows with one request.

use std::sync::Arc;

use kotoba_base::hashed::HashMap;

use crate::{
    eval::{Environment, Values, evaluate, put, truth},
    executor::{
        DynContext, Output, Row, Stage, State,
        memory::hops_bytes,
        scan::{no_relationship, node_filter, with},
    },
    model::{
        compare::equal,
        error::Error,
        requests::{Direction, Expansion, Hop, NodeFilter, Page},
        text::kind_name,
        value::{Node, NodeId, Relationship, Value},
    },
    plan::{Expand, Expr, Slot},
};

/// Nodes that a hop remembers to have reached. Others come again, which is only slower.
const REACHED_MAX: usize = 100_000;

/// The state of an expansion whose relationships arrive in pages.
#[derive(Debug)]
pub(super) struct Expanding {
    rows: Vec<Row>,
    /// The rows that begin at each node of the request, sorted by their other end if that is bound.
    places: Vec<Vec<usize>>,
    expansion: Expansion,
    hops: std::vec::IntoIter<Hop>,
    resume: Option<Vec<u8>>,
    is_last: bool,
}

impl Expanding {
    /// The hops to each row's known node, if the graph can find them without reading the other relationships of either end.
    async fn between(&self, to: Slot, session: &mut DynContext<'_>) -> Result<Option<Vec<Hop>>, Error> {
        let Some(graph) = session.graph.precise() else { return Ok(None) };
        let (Expansion { from, direction, kinds, to: filter }, mut pairs, mut ends) =
            (&self.expansion, Vec::new(), Vec::new());
        for (place, rows) in self.places.iter().enumerate() {
            let mut far =
                Vec::from_iter(rows.iter().filter_map(|row| node_id(&self.rows[*row], to).copied()));
            far.dedup();
            for far in far {
                pairs.extend(direction.orientations([from[place], far]));
                ends.resize(pairs.len(), (place, far));
            }
        }
        let Some(found) = graph.relationships_between(&pairs, kinds).await? else { return Ok(None) };
        let found = Vec::from_iter(ends.into_iter().zip(found).filter(|(_, found)| !found.is_empty()));
        let nodes = session.nodes(&Vec::from_iter(found.iter().map(|((_, far), _)| *far))).await?;
        let mut hops = Vec::new();
        for (((from, _), relationships), node) in found.into_iter().zip(nodes) {
            if let Some(node) = node.filter(|node| matches_node(node, filter)) {
                hops.extend(relationships.into_iter().map(|relationship| Hop {
                    from,
                    relationship,
                    node: Arc::clone(&node),
                }));
            }
        }
        Ok(Some(hops))
    }
}

/// Tests relationships against a pattern.
pub(super) struct Matcher<'a> {
    expand: &'a Expand,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(expand: &'a Expand) -> Self {
        Self { expand }
    }

    pub(super) fn accepts(
        &self,
        relationship: &Relationship,
        row: &mut Values,
        env: &Environment<'_>,
    ) -> Result<bool, Error> {
        env.meter.tick(1 + self.expand.others.len())?;
        if self
            .expand
            .others
            .iter()
            .any(|other| row.get(*other).is_some_and(|other| is_or_has(other, relationship)))
        {
            return Ok(false);
        }
        self.has_properties(relationship, row, env)
    }

    /// The same for one step of many.
    pub(super) fn accepts_step(
        &self,
        relationship: &Arc<Relationship>,
        node: &Arc<Node>,
        row: &mut Values,
        env: &Environment<'_>,
    ) -> Result<bool, Error> {
        if !self.accepts(relationship, row, env)? {
            return Ok(false);
        }
        for step in &self.expand.each {
            let part = match step.is_of_nodes {
                true => Value::Node(Arc::clone(node)),
                false => Value::Relationship(Arc::clone(relationship)),
            };
            put(row, step.slot, part);
            if truth(&step.condition, row, env)? != Some(step.truth) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn has_properties(
        &self,
        relationship: &Relationship,
        row: &mut Values,
        env: &Environment<'_>,
    ) -> Result<bool, Error> {
        for (name, wanted) in &self.expand.properties {
            let Some(value) = relationship.properties.get(name) else { return Ok(false) };
            let wanted = evaluate(wanted, row, env)?;
            env.meter.tick_comparison(value, &wanted)?;
            if equal(value, &wanted) != Some(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Whether a value is this relationship, or a list with it.
fn is_or_has(value: &Value, relationship: &Relationship) -> bool {
    match value {
        Value::Relationship(other) => other.id == relationship.id,
        Value::List(items) => items.iter().any(|item| is_or_has(item, relationship)),
        _ => false,
    }
}

/// The nodes that rows begin at, each once, and the rows of each. Rows without a node are left out.
pub(super) fn starts(rows: &[Row], slot: Slot) -> Result<(Vec<NodeId>, Vec<Vec<usize>>), Error> {
    let mut known: HashMap<NodeId, usize> = HashMap::default();
    let (mut nodes, mut places): (Vec<_>, Vec<Vec<usize>>) = (Vec::new(), Vec::new());
    for (place, row) in rows.iter().enumerate() {
        let id = match row.values.get(slot) {
            Some(Value::Node(node)) => node.id,
            Some(Value::Null) | None => continue,
            Some(other) => {
                let message = format!("A pattern begins at a node, not at {}", kind_name(other));
                return Err(Error::type_mismatch(message));
            }
        };
        let index = *known.entry(id).or_insert_with(|| {
            nodes.push(id);
            places.push(Vec::new());
            nodes.len() - 1
        });
        places[index].push(place);
    }
    Ok((nodes, places))
}

impl Stage {
    pub(super) async fn expand(
        &mut self,
        expand: &Expand,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            let Some(rows) = self.inbox.take_many(session.run.batch) else { return Ok(self.inbox.wait()) };
            let (from, mut places) = starts(&rows, expand.from)?;
            if expand.into {
                places
                    .iter_mut()
                    .for_each(|places| places.sort_by_key(|place| node_id(&rows[*place], expand.to)));
            }
            let to = node_filter(&expand.labels, &expand.equal, &mut Values::new(), &session.run.env())?;
            let Some(to) = to.filter(|_| !from.is_empty()) else { return Ok(Output::Rows(Vec::new())) };
            let expansion = Expansion { from, direction: expand.direction, kinds: expand.kinds.clone(), to };
            let hops = Vec::new().into_iter();
            self.state =
                State::Expand(Expanding { rows, places, expansion, hops, resume: None, is_last: false });
        }
        let State::Expand(expanding) = &mut self.state else { return Ok(Output::Finished) };
        if expanding.hops.len() == 0 {
            self.held.release(&session.run.meter);
            let between = match expand.into && expanding.resume.is_none() {
                true => Box::pin(expanding.between(expand.to, session)).await?,
                false => None,
            };
            let page = match between {
                Some(items) => Page { items, resume: None },
                None => {
                    session.expand(&expanding.expansion, expand.unread, expanding.resume.as_deref()).await?
                }
            };
            session.run.count_hits(self.place, page.items.len() + expanding.expansion.from.len());
            let reached = self.reached.capacity() * size_of::<NodeId>();
            self.held.add(hops_bytes(&page.items) + reached, "A hop", &session.run.meter)?;
            expanding.is_last = page.resume.is_none();
            expanding.resume = page.resume;
            expanding.hops = page.items.into_iter();
        }
        let matcher = Matcher::new(expand);
        let (env, start) = (session.run.env(), session.run.meter.work());
        let mut found = Vec::new();
        let is_once = expand.wanted.as_ref().is_some_and(|wanted| wanted.is_once);
        while found.len() < session.run.batch && !env.meter.is_slice_over(start) {
            let Some(hop) = expanding.hops.next() else { break };
            let mut places = &expanding.places[hop.from][..];
            if expand.into {
                let end = |place: &usize| node_id(&expanding.rows[*place], expand.to);
                places = &places[places.partition_point(|place| end(place) < Some(&hop.node.id))..];
                places =
                    &places[..places.iter().take_while(|place| end(place) == Some(&hop.node.id)).count()];
            }
            env.meter.tick(1 + places.len())?;
            if is_once && self.reached.contains(&hop.node.id) {
                continue;
            }
            for place in places {
                let row = &mut expanding.rows[*place];
                if !self.satisfied.has(row) && matcher.accepts(&hop.relationship, &mut row.values, &env)? {
                    found.push(stepped(row, &hop, expand));
                    if is_once {
                        self.reached.extend((self.reached.len() < REACHED_MAX).then_some(hop.node.id));
                        break;
                    }
                }
            }
        }
        if expanding.is_last && expanding.hops.len() == 0 {
            self.reset(&session.run.meter);
        }
        Ok(Output::Rows(found))
    }

    /// The ends of relationships that are known, as the pattern's direction has it.
    pub(super) async fn endpoints(
        &mut self,
        expand: &Expand,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(rows) = self.inbox.take_many(session.run.batch) else { return Ok(self.inbox.wait()) };
        let mut known: Vec<(usize, Arc<Relationship>)> = Vec::new();
        for (place, row) in rows.iter().enumerate() {
            match row.values.get(expand.relationship) {
                Some(value) if session.run.overlay.is_deleted(value) => {}
                Some(Value::Relationship(read)) => {
                    known.push((place, Arc::clone(session.run.overlay.relationship(read))));
                }
                Some(Value::Null) | None => {}
                Some(other) => return Err(no_relationship(other)),
            }
        }
        let ids: Vec<_> =
            known.iter().flat_map(|(_, relationship)| [relationship.start, relationship.end]).collect();
        let nodes = session.nodes(&ids).await?;
        session.run.count_hits(self.place, ids.len());
        let matcher = Matcher::new(expand);
        let mut found = Vec::new();
        for ((place, relationship), ends) in known.iter().zip(nodes.chunks(2)) {
            let [Some(start), Some(end)] = ends else { continue };
            let row = &rows[*place];
            let is_kind = expand.kinds.is_empty() || expand.kinds.contains(&relationship.kind);
            if !is_kind || !matcher.accepts(relationship, &mut row.values.clone(), &session.run.env())? {
                continue;
            }
            let orientations: &[_] = match expand.direction {
                Direction::Out => &[(start, end)],
                Direction::In => &[(end, start)],
                Direction::Both if relationship.start == relationship.end => &[(start, end)],
                Direction::Both => &[(start, end), (end, start)],
            };
            for (from, to) in orientations {
                if (!expand.is_from_bound || is_node(row.values.get(expand.from), from.id))
                    && (!expand.into || is_node(row.values.get(expand.to), to.id))
                    && (expand.from != expand.to || from.id == to.id)
                {
                    let node = |node: &Arc<Node>| Value::Node(Arc::clone(node));
                    found.push(with(row, [(expand.from, node(from)), (expand.to, node(to))]));
                }
            }
        }
        Ok(Output::Rows(found))
    }

    /// `startNode()` and `endNode()`.
    pub(super) async fn find_endpoint(
        &mut self,
        relationship: &Expr,
        slot: Slot,
        is_start: bool,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.inbox.take_many(session.run.batch) else { return Ok(self.inbox.wait()) };
        let (mut places, mut ids) = (Vec::new(), Vec::new());
        for (place, row) in rows.iter_mut().enumerate() {
            match evaluate(relationship, &mut row.values, &session.run.env())? {
                Value::Relationship(relationship) => {
                    places.push(place);
                    ids.push(if is_start { relationship.start } else { relationship.end });
                }
                Value::Null => put(&mut row.values, slot, Value::Null),
                other => return Err(no_relationship(&other)),
            }
        }
        let nodes = session.nodes(&ids).await?;
        session.run.count_hits(self.place, ids.len());
        for ((place, node), id) in places.into_iter().zip(nodes).zip(ids) {
            let node = node.or_else(|| session.run.env().virtual_node(id));
            put(&mut rows[place].values, slot, node.map_or(Value::Null, Value::Node));
        }
        Ok(Output::Rows(rows))
    }
}

/// Extends a row with the parts of a hop that later operators read.
fn stepped(row: &Row, hop: &Hop, expand: &Expand) -> Row {
    let relationship = || Value::Relationship(Arc::clone(&hop.relationship));
    let node = || Value::Node(Arc::clone(&hop.node));
    let Some(wanted) = &expand.wanted else {
        return with(row, [(expand.relationship, relationship()), (expand.to, node())]);
    };
    let mut values = Vec::with_capacity(wanted.slots.last().map_or(0, |last| last + 1));
    for &slot in &wanted.slots {
        let value = match row.values.get(slot) {
            _ if slot == expand.to => node(),
            _ if slot == expand.relationship => relationship(),
            value => value.cloned().unwrap_or(Value::Null),
        };
        put(&mut values, slot, value);
    }
    Row { origin: row.origin, values }
}

fn node_id(row: &Row, slot: Slot) -> Option<&NodeId> {
    if let Some(Value::Node(node)) = row.values.get(slot) { Some(&node.id) } else { None }
}

pub(super) fn is_node(value: Option<&Value>, id: NodeId) -> bool {
    matches!(value, Some(Value::Node(node)) if node.id == id)
}

/// Whether a node passes a filter.
pub(super) fn matches_node(node: &Node, filter: &NodeFilter) -> bool {
    filter.labels.iter().all(|label| node.labels.contains(label))
        && filter.equal.iter().all(|(name, wanted)| {
            node.properties.get(name).is_some_and(|value| equal(value, wanted) == Some(true))
        })
}
