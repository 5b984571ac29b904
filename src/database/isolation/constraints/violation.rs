//! Checks one entity against a constraint, and builds the errors for violations.

use std::{fmt, sync::Arc};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{Cid, mvcc::Identity};
use kotoba_query::{Index, Key, Map, Node, Relationship, Value, show};

/// The entity that is checked.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    Node(&'a Node),
    Edge(&'a Relationship),
}

impl<'a> Subject<'a> {
    pub fn identity(self) -> Identity {
        match self {
            Self::Node(node) => node.id.0,
            Self::Edge(edge) => edge.id.0,
        }
    }

    /// Its properties, if it has the constraint's label or type.
    fn covered_by(self, constraint: &Index) -> Option<&'a Map> {
        match self {
            Self::Node(node) => node.labels.contains(&constraint.label).then_some(&node.properties),
            Self::Edge(edge) => (edge.kind == constraint.label).then_some(&edge.properties),
        }
    }

    fn nouns(self) -> [&'static str; 2] {
        match self {
            Self::Node(_) => ["node", "label"],
            Self::Edge(_) => ["relationship", "type"],
        }
    }
}

/// A Cypher pattern with the labels or the type, and an excerpt of the properties.
impl fmt::Display for Subject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let excerpt = |properties: &Map| show(&Value::Map(Arc::new(properties.clone())));
        match self {
            Self::Node(node) => {
                let labels: String = node.labels.iter().map(|label| format!(":{label}")).collect();
                write!(f, "({})", format!("{labels} {}", excerpt(&node.properties)).trim_start())
            }
            Self::Edge(edge) => write!(f, "[:{} {}]", edge.kind, excerpt(&edge.properties)),
        }
    }
}

/// The values that must be unique to an entity.
pub fn unique(constraint: &Index, subject: Subject<'_>) -> Option<Key> {
    let properties = subject.covered_by(constraint).filter(|_| constraint.is_unique)?;
    let values: Option<Vec<_>> =
        constraint.properties.iter().map(|name| properties.get(name).cloned()).collect();
    Some(Key(values?.into()))
}

pub fn lacking(constraint: &Index, subject: Subject<'_>) -> Option<ClusterError> {
    let properties = subject.covered_by(constraint).filter(|_| constraint.is_required)?;
    let missing = constraint.properties.iter().find(|name| !properties.contains_key(*name))?;
    let (Index { name, label, .. }, [noun, tag]) = (constraint, subject.nouns());
    let cid = Cid::from_digest(subject.identity());
    let what = format!("constraint {name}: {noun} {cid} has {tag} {label} and no {missing}");
    Some(ClusterError::new(ErrorCode::Constraint, what))
}

/// Like [`lacking`], for an entity that the transaction has written. The rollback may remove it, so its id would not identify it.
pub fn lacking_after_write(constraint: &Index, subject: Subject<'_>) -> Option<ClusterError> {
    let error = lacking(constraint, subject)?;
    Some(ClusterError::new(error.code(), format!("{}: {subject}", error.what())))
}

pub fn shared(constraint: &Index, subject: Subject<'_>, other: Identity) -> ClusterError {
    let (Index { name, label, properties, .. }, [noun, tag]) = (constraint, subject.nouns());
    let value = |name: &Arc<str>| {
        let value = subject.covered_by(constraint).and_then(|properties| properties.get(name));
        format!("{name} = {}", show(value.unwrap_or(&Value::Null)))
    };
    let values = properties.iter().map(value).collect::<Vec<_>>().join(", ");
    let [one, other] = [other, subject.identity()].map(Cid::from_digest);
    // Libraries recognise a duplicate by the words from "already exists" on.
    let names = properties.join("`, `");
    let property = if properties.len() == 1 { "property" } else { "properties" };
    let what = format!(
        "constraint {name}: {noun}s {one} and {other} both have {tag} {label} and {values}: the value already exists with {tag} `{label}` and {property} `{names}`"
    );
    ClusterError::new(ErrorCode::Constraint, what)
}
