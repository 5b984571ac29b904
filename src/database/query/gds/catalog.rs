//! The definitions of a database's named graphs: a pure state machine, which the control group replicates in a register.
//!
//! A definition is enough to build the graph again: a timestamp, what was projected from it, and the steps since. These types, with
//! [`Value`], are a stored format of feature level 10.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Name;
use crate::{DateTime, Error, Failure, Map, Value, model::excerpt::excerpt, parser::has_data};

/// Of one user's definitions. The register travels whole, and has room for four times as much.
const USER_BYTES_MAX: usize = 256 << 10;
/// How far beyond the retention period a named graph holds history. Readers can create one, and must not defeat the retention.
const HOLD_MICROS: u64 = 7 * 86_400 * 1_000_000;

/// The entry of a definition's listing that tells its owner from other users who have had the same name.
pub(super) const OWNER_ID: &str = "ownerId";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// By id. Ids are random, so a name that is used again meets no cached graph.
    definitions: BTreeMap<u64, Definition>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Definition {
    pub(super) id: u64,
    pub(super) owner: String,
    pub(super) name: Name,
    pub(super) timestamp: u64,
    pub(super) source: Source,
    pub(super) steps: Vec<Step>,
    /// Of the graph after the last step.
    pub(super) digest: u64,
    /// The columns of `gds.graph.list`.
    pub(super) listing: Map,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) kind: SourceKind,
    /// Of the statement's context.
    pub(super) now: DateTime,
    pub(super) seed: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum SourceKind {
    /// The arguments of `gds.graph.project` after the name.
    Native(Vec<Value>),
    /// Likewise of `gds.graph.project.cypher`.
    Queries(Vec<Value>),
    /// A statement with the aggregate `gds.graph.project`.
    Statement { text: Name, parameters: Map },
}

impl Definition {
    fn owner_id(&self) -> Option<&str> {
        if let Some(Value::String(id)) = self.listing.get(OWNER_ID) { Some(id) } else { None }
    }

    /// Whether it may repeat a value of the graph. A native projection and the steps have only names, ids and settings.
    fn may_hold_data(&self) -> bool {
        let is_data = |value: &Value| !matches!(value, Value::String(text) if *text == self.name);
        match &self.source.kind {
            SourceKind::Native(_) => false,
            SourceKind::Queries(arguments) => arguments.iter().any(|argument| match argument {
                Value::String(text) => has_data(text, &self.name),
                Value::Map(options) => options.keys().any(|key| key.eq_ignore_ascii_case("parameters")),
                _ => false,
            }),
            SourceKind::Statement { text, parameters } => {
                has_data(text, &self.name) || parameters.values().any(is_data)
            }
        }
    }
}

impl SourceKind {
    fn has_entities(&self) -> bool {
        fn has_entity(value: &Value) -> bool {
            match value {
                Value::List(items) => items.iter().any(has_entity),
                Value::Map(entries) => entries.values().any(has_entity),
                _ => matches!(value, Value::Node(_) | Value::Relationship(_) | Value::Path(_)),
            }
        }
        match self {
            Self::Native(arguments) | Self::Queries(arguments) => arguments.iter().any(has_entity),
            Self::Statement { parameters, .. } => parameters.values().any(has_entity),
        }
    }
}

/// A call that has changed the graph.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) procedure: Name,
    pub(super) argument: Value,
    /// For an algorithm that was given none.
    pub(super) seed: u64,
}

#[derive(Debug)]
pub struct CatalogChange(pub(super) Change);

#[derive(Debug)]
pub(super) enum Change {
    Create(Definition),
    /// The definition with one more step.
    Append(Definition),
    Drop(u64),
}

/// The catalog as one user sees it.
#[derive(Debug)]
pub struct CatalogView {
    pub catalog: Catalog,
    pub user: String,
    pub user_id: Option<String>,
    pub is_admin: bool,
    pub erasure: ErasureState,
}

/// While this stays the same and no erasure is under way, the past does too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErasureState {
    /// A timestamp after the last erasure that has ended.
    pub ended: u64,
    pub is_under_way: bool,
}

impl ErasureState {
    /// Whether the snapshot at a timestamp may have lost entities.
    pub(super) fn affects(self, timestamp: u64) -> bool {
        self.is_under_way || self.ended >= timestamp
    }
}

impl Catalog {
    /// Reads the register, without the graphs whose snapshots are below the horizon of history.
    pub fn decode(bytes: &[u8], horizon: u64) -> Option<Self> {
        let mut catalog: Self =
            if bytes.is_empty() { Self::default() } else { postcard::from_bytes(bytes).ok()? };
        catalog.definitions.retain(|_, definition| definition.timestamp >= horizon);
        Some(catalog)
    }

    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("plain data always encodes")
    }

    pub fn contains(&self, id: u64) -> bool {
        self.definitions.contains_key(&id)
    }

    /// The ids of the graphs whose owners are gone. `exists` gets an owner's name and id.
    pub fn orphans(&self, exists: impl Fn(&str, Option<&str>) -> bool) -> Vec<u64> {
        let owned = self.definitions.values().filter(|graph| !graph.owner.is_empty());
        owned.filter(|graph| !exists(&graph.owner, graph.owner_id())).map(|graph| graph.id).collect()
    }

    /// Returns whether any of the graphs was there.
    pub fn remove(&mut self, ids: &[u64]) -> bool {
        self.definitions.extract_if(.., |id, _| ids.contains(id)).count() > 0
    }

    /// Removes the graphs whose definitions may repeat a value of the database, and returns their names. Nothing tells which entity a
    /// literal or a parameter came from, so an erasure has to remove them all.
    pub fn remove_those_with_data(&mut self) -> Vec<String> {
        let removed = self.definitions.extract_if(.., |_, graph| graph.may_hold_data());
        removed.map(|(_, graph)| graph.name.to_string()).collect()
    }

    /// The lowest timestamp that must stay readable.
    pub fn oldest_held(&self, now: u64, period: u64) -> Option<u64> {
        let floor = now.saturating_sub(period).saturating_sub(HOLD_MICROS);
        self.definitions.values().map(|graph| graph.timestamp).filter(|timestamp| *timestamp >= floor).min()
    }

    /// Returns false, and changes nothing, if the change rests on an earlier state. After an error the catalog is to be dropped.
    pub fn apply(&mut self, change: &CatalogChange, horizon: u64) -> Result<bool, Failure> {
        let definition = match &change.0 {
            Change::Drop(id) => return Ok(self.definitions.remove(id).is_some()),
            Change::Create(new) if new.timestamp < horizon => {
                return Err(refusal(
                    "The snapshot has expired while the graph was projected: hold it with db.retention.hold"
                        .into(),
                ));
            }
            Change::Create(new) if new.source.kind.has_entities() => {
                return Err(refusal("The parameters of a projection are stored: pass ids instead of nodes, relationships or paths".into()));
            }
            Change::Create(new) => self.check_name(&new.owner, &new.name).map(|()| new)?,
            Change::Append(new) => match self.definitions.get(&new.id) {
                Some(old) if old.steps.len() + 1 == new.steps.len() => new,
                _ => return Ok(false),
            },
        };
        self.definitions.insert(definition.id, definition.clone());
        let own = Vec::from_iter(self.definitions.values().filter(|other| other.owner == definition.owner));
        if postcard::to_vec(&own).expect("plain data always encodes").len() > USER_BYTES_MAX {
            return Err(refusal(format!(
                "The statements, parameters and steps that define a user's named graphs may take {} KiB: drop a graph, or store large \
                 parameters in the database first",
                USER_BYTES_MAX >> 10
            )));
        }
        Ok(true)
    }

    pub(super) fn check_name(&self, owner: &str, name: &str) -> Result<(), Failure> {
        if name.is_empty() || name.trim() != name {
            return Err(refusal(
                "The name of a graph must not be empty, nor begin or end with a space".into(),
            ));
        }
        if self.definitions.values().any(|other| other.owner == owner && *other.name == *name) {
            return Err(refusal(format!(
                "A graph with name '{}' already exists: drop it with gds.graph.drop",
                excerpt(name)
            )));
        }
        Ok(())
    }
}

impl CatalogView {
    /// The user's own graphs, or for an admin all.
    pub(super) fn visible(&self) -> impl Iterator<Item = &Definition> {
        self.catalog.definitions.values().filter(|graph| self.is_admin || graph.owner == self.user)
    }

    /// Without an `owner`, the user's own graph comes first.
    pub(super) fn find(&self, name: &str, owner: Option<&str>) -> Result<Option<&Definition>, Failure> {
        let named = Vec::from_iter(self.visible().filter(|graph| *graph.name == *name));
        match named.iter().find(|graph| graph.owner == owner.unwrap_or(&self.user)) {
            None if owner.is_none() && named.len() > 1 => {
                Err(refusal(format!("Several users have a graph named '{}': pass a username", excerpt(name))))
            }
            None if owner.is_none() => Ok(named.first().copied()),
            found => Ok(found.copied()),
        }
    }
}

fn refusal(message: String) -> Failure {
    Failure { code: Error::PROCEDURE_FAILED, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definition(id: u64, owner: &str, steps: usize) -> Definition {
        Definition {
            id,
            owner: owner.into(),
            name: "g".into(),
            timestamp: 100 + id,
            source: Source {
                kind: SourceKind::Native(Vec::new()),
                now: crate::Context::default().now,
                seed: 0,
            },
            steps: vec![Step { procedure: "p".into(), argument: Value::Null, seed: 0 }; steps],
            digest: 0,
            listing: Map::new(),
        }
    }

    #[test]
    fn of_concurrent_changes_one_is_made() {
        let mut catalog = Catalog::default();
        for (change, expected) in [
            (Change::Create(definition(1, "ann", 0)), Some(true)),
            (Change::Create(definition(2, "ann", 0)), None),
            (Change::Create(definition(3, "bob", 0)), Some(true)),
            (Change::Append(definition(1, "ann", 1)), Some(true)),
            (Change::Append(definition(1, "ann", 1)), Some(false)),
            (Change::Drop(1), Some(true)),
            (Change::Create(definition(4, "ann", 0)), Some(true)),
            (Change::Append(definition(1, "ann", 1)), Some(false)),
            (Change::Drop(1), Some(false)),
        ] {
            let change = CatalogChange(change);
            assert_eq!(catalog.apply(&change, 0).ok(), expected, "{change:?}");
        }
    }

    #[test]
    fn an_erasure_removes_the_definitions_with_literals_parameters_or_comments() {
        let text = |text: &str| Value::String(text.into());
        let statement = |text: &str, value: Value| SourceKind::Statement {
            text: text.into(),
            parameters: Map::from([("p".into(), value)]),
        };
        let plain = "MATCH (a)-->(b) RETURN gds.graph.project('g', a, b)";
        let options = Value::Map(Map::from([("parameters".into(), Value::Null)]).into());
        for (kind, is_removed) in [
            (SourceKind::Native(vec![text("Person")]), false),
            (statement(plain, text("g")), false),
            (statement(plain, text("ann@example.org")), true),
            (statement(&plain.replace("(a)", "(a {phone: 4711})"), text("g")), true),
            (statement(&format!("// for Ann\n{plain}"), text("g")), true),
            (SourceKind::Queries(vec![text("MATCH (n) RETURN id(n) AS id")]), false),
            (SourceKind::Queries(vec![text("MATCH (n {name: 'Ann'}) RETURN id(n) AS id")]), true),
            (SourceKind::Queries(vec![text("MATCH (n {name: $name}) RETURN id(n) AS id"), options]), true),
        ] {
            let mut graph = definition(1, "ann", 0);
            graph.source.kind = kind.clone();
            let mut catalog = Catalog { definitions: [(1, graph)].into() };
            assert_eq!(catalog.remove_those_with_data() == ["g"], is_removed, "{kind:?}");
            assert_eq!(catalog.contains(1), !is_removed);
        }
    }

    #[test]
    fn a_graph_holds_its_snapshot_for_a_time_and_ends_with_it() {
        let (mut catalog, create) =
            (Catalog::default(), CatalogChange(Change::Create(definition(1, "ann", 0))));
        assert!(catalog.apply(&create, 102).is_err());
        assert_eq!(catalog.apply(&create, 101), Ok(true));
        assert_eq!([151, 152].map(|now| catalog.oldest_held(now + HOLD_MICROS, 50)), [Some(101), None]);
        assert_eq!(
            [101, 102].map(|horizon| Catalog::decode(&catalog.encode(), horizon).unwrap().contains(1)),
            [true, false]
        );
    }
}
