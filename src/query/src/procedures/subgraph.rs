//! `apoc.path.subgraphNodes`: a breadth-first search with APOC's filters.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    Direction, Error, Expansion, Map, Node, NodeFilter, Unread, Value,
    excerpt::excerpt,
    executor::DynContext,
    meter::{MemoryReservation, node_bytes},
};

const NAME: &str = "apoc.path.subgraphNodes";
/// An entry in the set of visited nodes.
const VISITED_BYTES: usize = 64;
/// Each node is compared with all alternatives of a filter.
const FILTER_BYTES_MAX: usize = 4096;

/// Each reachable node once, nearest first.
pub(super) async fn nodes(
    arguments: &[Value],
    session: &mut DynContext<'_>,
) -> Result<Vec<Vec<Value>>, Error> {
    let config = match &arguments[1] {
        Value::Map(map) => Config::parse(map)?,
        _ => Config::parse(&Map::new())?,
    };
    let mut visited = BTreeSet::new();
    let mut level = start_nodes(&arguments[0])?;
    level.retain(|node| visited.insert(node.id));
    let (mut rows, mut memory) = (Vec::new(), MemoryReservation::default());
    for depth in 0.. {
        let mut from = Vec::new();
        for node in level.drain(..) {
            let Verdict { is_returned, is_expanded } = config.verdict(&node, depth);
            from.extend(is_expanded.then_some(node.id));
            if is_returned && rows.len() < config.limit {
                rows.push(vec![Value::Node(node)]);
            }
        }
        if from.is_empty() || depth == config.max_level || rows.len() == config.limit {
            break;
        }
        for (direction, kinds) in &config.relationships {
            let expansion = Expansion {
                from: from.clone(),
                direction: *direction,
                kinds: kinds.clone(),
                to: NodeFilter::default(),
            };
            let mut after = None;
            loop {
                let page = session.expand(&expansion, Unread::default(), after.as_deref()).await?;
                session.checkpoint(page.items.len()).await?;
                let env = session.run.env();
                for hop in page.items {
                    let exists = env.check(&Value::Relationship(hop.relationship)).is_ok();
                    if exists && visited.insert(hop.node.id) {
                        memory.add(VISITED_BYTES + node_bytes(&hop.node), NAME, env.meter)?;
                        level.push(hop.node);
                    }
                }
                after = page.resume;
                if after.is_none() {
                    break;
                }
            }
        }
    }
    memory.release(&session.run.meter);
    Ok(rows)
}

fn start_nodes(start: &Value) -> Result<Vec<Arc<Node>>, Error> {
    let items = if let Value::List(items) = start { &items[..] } else { std::slice::from_ref(start) };
    let node = |item: &Value| match item {
        Value::Node(node) => Ok(Arc::clone(node)),
        _ => Err(Error::type_mismatch(format!("{NAME} starts at a node or a list of nodes"))),
    };
    items.iter().filter(|item| **item != Value::Null).map(node).collect()
}

struct Config {
    min_level: usize,
    max_level: usize,
    limit: usize,
    filters_start: bool,
    /// What to follow. No type: any.
    relationships: Vec<(Direction, Vec<Arc<str>>)>,
    labels: Vec<(LabelRule, Vec<Arc<str>>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LabelRule {
    /// `+`, or no sign.
    Allow,
    /// `-`.
    Deny,
    /// `/`: returned, and not expanded.
    Terminator,
    /// `>`: returned, and expanded.
    End,
}

struct Verdict {
    is_returned: bool,
    is_expanded: bool,
}

impl Config {
    fn parse(map: &Map) -> Result<Self, Error> {
        let mut config = Self {
            min_level: 0,
            max_level: usize::MAX,
            limit: usize::MAX,
            filters_start: false,
            relationships: Vec::new(),
            labels: Vec::new(),
        };
        for (key, value) in map {
            match (&**key, value) {
                (_, Value::Null) | ("bfs", Value::Boolean(true)) => {}
                ("minLevel", Value::Integer(level)) => {
                    config.min_level = usize::try_from(*level).unwrap_or(0);
                }
                ("maxLevel", Value::Integer(level)) => {
                    config.max_level = usize::try_from(*level).unwrap_or(usize::MAX);
                }
                ("limit", Value::Integer(limit)) => {
                    config.limit = usize::try_from(*limit).unwrap_or(usize::MAX);
                }
                ("filterStartNode", Value::Boolean(filters)) => config.filters_start = *filters,
                ("relationshipFilter", Value::String(filter)) => {
                    config.relationships = alternatives(filter)?.map(relationship_rule).collect();
                }
                ("labelFilter", Value::String(filter)) => {
                    config.labels = alternatives(filter)?.map(label_rule).collect();
                }
                _ => {
                    return Err(Error::argument(format!(
                        "{NAME} does not take this {}: it takes integers for minLevel, maxLevel and limit, strings for \
                         relationshipFilter and labelFilter, and a boolean for filterStartNode",
                        excerpt(key)
                    )));
                }
            }
        }
        if config.relationships.is_empty() {
            config.relationships.push((Direction::Both, Vec::new()));
        }
        Ok(config)
    }

    fn verdict(&self, node: &Node, depth: usize) -> Verdict {
        let labels_of =
            |wanted| self.labels.iter().filter(move |(rule, _)| *rule == wanted).map(|(_, labels)| labels);
        let has = |rule| labels_of(rule).next().is_some();
        let matches = |rule| {
            labels_of(rule)
                .any(|labels| labels.iter().all(|label| &**label == "*" || node.labels.contains(label)))
        };
        let is_deep = depth >= self.min_level;
        let passed = Verdict {
            is_returned: is_deep && !has(LabelRule::Terminator) && !has(LabelRule::End),
            is_expanded: true,
        };
        let pruned = Verdict { is_returned: false, is_expanded: false };
        if depth == 0 && !self.filters_start {
            passed
        } else if matches(LabelRule::Deny) {
            pruned
        } else if matches(LabelRule::Terminator) {
            Verdict { is_returned: is_deep, is_expanded: !is_deep }
        } else if matches(LabelRule::End) {
            Verdict { is_returned: is_deep, is_expanded: true }
        } else if matches(LabelRule::Allow) || !has(LabelRule::Allow) {
            passed
        } else {
            pruned
        }
    }
}

/// The parts of `a|b`.
fn alternatives(filter: &str) -> Result<impl Iterator<Item = &str>, Error> {
    if filter.contains(',') || filter.len() > FILTER_BYTES_MAX {
        return Err(Error::argument(format!(
            "{NAME} takes no sequence of filters, and none of more than {FILTER_BYTES_MAX} bytes: use a quantified path pattern"
        )));
    }
    Ok(filter.split('|').map(str::trim).filter(|part| !part.is_empty()))
}

/// `TYPE`, `TYPE>`, `<TYPE`, `>` or `<`.
fn relationship_rule(part: &str) -> (Direction, Vec<Arc<str>>) {
    let direction = match (part.contains('<'), part.contains('>')) {
        (true, false) => Direction::In,
        (false, true) => Direction::Out,
        _ => Direction::Both,
    };
    (direction, names(part.trim_matches(['<', '>'])))
}

/// A sign, and labels that a node must all have.
fn label_rule(part: &str) -> (LabelRule, Vec<Arc<str>>) {
    let (rule, labels) = match part.split_at_checked(1) {
        Some(("+", labels)) => (LabelRule::Allow, labels),
        Some(("-", labels)) => (LabelRule::Deny, labels),
        Some(("/", labels)) => (LabelRule::Terminator, labels),
        Some((">", labels)) => (LabelRule::End, labels),
        _ => (LabelRule::Allow, part),
    };
    (rule, names(labels))
}

fn names(text: &str) -> Vec<Arc<str>> {
    text.split(':')
        .map(|name| name.trim().trim_matches('`'))
        .filter(|name| !name.is_empty())
        .map(Arc::from)
        .collect()
}
