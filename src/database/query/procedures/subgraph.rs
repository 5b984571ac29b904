//! `apoc.path.subgraphNodes`: a breadth-first search with APOC's filters.

use std::{collections::BTreeSet, sync::Arc};

use super::{entities, options::Options, values::items_of};
use crate::{
    Direction, EntityKind, Error, Expansion, Node, NodeFilter, NodeId, Unread, Value,
    executor::DynContext,
    model::meter::{MemoryReservation, node_bytes},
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
    let config = Config::parse(&arguments[1], session).await?;
    let mut visited = BTreeSet::new();
    let mut level = resolve(&arguments[0], session).await?;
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
    rows.extend((config.is_optional && rows.is_empty()).then(|| vec![Value::Null]));
    Ok(rows)
}

async fn resolve(named: &Value, session: &mut DynContext<'_>) -> Result<Vec<Arc<Node>>, Error> {
    let found = entities::resolve(EntityKind::Node, named, session).await?.into_iter();
    Ok(found
        .filter_map(|item| {
            if let Value::Node(node) = item {
                Some(Arc::clone(session.run.overlay.node(&node)))
            } else {
                None
            }
        })
        .collect())
}

struct Config {
    min_level: usize,
    max_level: usize,
    limit: usize,
    filters_start: bool,
    is_optional: bool,
    /// The nodes that are listed for each rule.
    nodes: [BTreeSet<NodeId>; 4],
    /// What to follow. No type: any.
    relationships: Vec<(Direction, Vec<Arc<str>>)>,
    labels: Vec<(Rule, Vec<Arc<str>>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rule {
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
    async fn parse(given: &Value, session: &mut DynContext<'_>) -> Result<Self, Error> {
        let (mut config, lists) = Self::read(given).map_err(|error| Error::argument(error.message))?;
        for (nodes, named) in config.nodes.iter_mut().zip(&lists) {
            nodes.extend(resolve(named, session).await?.iter().map(|node| node.id));
        }
        Ok(config)
    }

    /// Also returns the lists of nodes, in the order of the rules.
    fn read(given: &Value) -> Result<(Self, [Value; 4]), Error> {
        let mut options = Options::of_apoc(NAME, given)?;
        let mut limit = |key: &str| options.integer(key, -1).map(|limit| usize::try_from(limit).ok());
        let mut config = Self {
            min_level: limit("minLevel")?.unwrap_or(0),
            max_level: limit("maxLevel")?.unwrap_or(usize::MAX),
            limit: limit("limit")?.unwrap_or(usize::MAX),
            filters_start: options.boolean("filterStartNode", false)?,
            is_optional: options.boolean("optional", false)?,
            nodes: Default::default(),
            relationships: alternatives(&options.text("relationshipFilter")?.unwrap_or_default())?
                .map(relationship_rule)
                .collect(),
            labels: alternatives(&options.text("labelFilter")?.unwrap_or_default())?
                .map(label_rule)
                .collect(),
        };
        if config.relationships.is_empty() {
            config.relationships.push((Direction::Both, Vec::new()));
        }
        options.fixed("bfs", Value::Boolean(true))?;
        options.fixed("beginSequenceAtStart", Value::Boolean(true))?;
        options.choice("uniqueness", &[("NODE_GLOBAL", ())])?;
        // Of two names, the later one wins.
        let keys: [&[&str]; 4] = [
            &["whitelistNodes", "allowlistNodes"],
            &["blacklistNodes", "denylistNodes"],
            &["terminatorNodes"],
            &["endNodes"],
        ];
        let lists = keys.map(|keys| {
            keys.iter()
                .filter_map(|key| options.value(key))
                .fold(Value::Null, |old, new| if items_of(&new).is_empty() { old } else { new })
        });
        options.finish().map(|_| (config, lists))
    }

    /// A node must pass both the labels and the lists.
    fn verdict(&self, node: &Node, depth: usize) -> Verdict {
        let labels_of =
            |wanted| self.labels.iter().filter(move |(rule, _)| *rule == wanted).map(|(_, labels)| labels);
        let matches = |rule| {
            labels_of(rule)
                .any(|labels| labels.iter().all(|label| &**label == "*" || node.labels.contains(label)))
        };
        let a = self.apply(depth, |rule| labels_of(rule).next().is_some(), matches);
        let b = self.apply(
            depth,
            |rule| !self.nodes[rule as usize].is_empty(),
            |rule| self.nodes[rule as usize].contains(&node.id),
        );
        Verdict { is_returned: a.is_returned && b.is_returned, is_expanded: a.is_expanded && b.is_expanded }
    }

    fn apply(&self, depth: usize, has: impl Fn(Rule) -> bool, matches: impl Fn(Rule) -> bool) -> Verdict {
        let is_deep = depth >= self.min_level;
        let passed =
            Verdict { is_returned: is_deep && !has(Rule::Terminator) && !has(Rule::End), is_expanded: true };
        let pruned = Verdict { is_returned: false, is_expanded: false };
        if depth == 0 && !self.filters_start {
            passed
        } else if matches(Rule::Deny) {
            pruned
        } else if matches(Rule::Terminator) {
            Verdict { is_returned: is_deep, is_expanded: !is_deep }
        } else if matches(Rule::End) {
            Verdict { is_returned: is_deep, is_expanded: true }
        } else if matches(Rule::Allow) || !has(Rule::Allow) {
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
fn label_rule(part: &str) -> (Rule, Vec<Arc<str>>) {
    let (rule, labels) = match part.split_at_checked(1) {
        Some(("+", labels)) => (Rule::Allow, labels),
        Some(("-", labels)) => (Rule::Deny, labels),
        Some(("/", labels)) => (Rule::Terminator, labels),
        Some((">", labels)) => (Rule::End, labels),
        _ => (Rule::Allow, part),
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
