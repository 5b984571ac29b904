//! The indexes and constraints of a cluster, as the meta group keeps them.

use serde::{Deserialize, Serialize};

use crate::{
    error::{ClusterError, ErrorCode},
    graph::guard::Guard,
    query::{Index, SchemaChange},
};

/// All of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Catalogue {
    /// Rises whenever constraints come or go.
    pub(crate) version: u64,
    /// Every partition knows this version, or a later one.
    pub(crate) spread: u64,
    pub(crate) rules: Vec<Rule>,
}

/// An index or a constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(crate) name: String,
    /// The version that it came with: another one may have had its name.
    pub(crate) since: u64,
    label: String,
    properties: Vec<String>,
    is_unique: bool,
    is_required: bool,
    /// Nothing that was there before breaks it. New writes keep to it either way.
    pub(crate) is_ready: bool,
}

impl Rule {
    /// As statements know it.
    pub(crate) fn index(&self) -> Index {
        Index {
            name: self.name.as_str().into(),
            label: self.label.as_str().into(),
            properties: self.properties.iter().map(|name| name.as_str().into()).collect(),
            is_unique: self.is_unique,
            is_required: self.is_required,
            progress: f64::from(self.is_ready),
        }
    }

    pub(crate) fn is_constraint(&self) -> bool {
        self.is_unique || self.is_required
    }
}

impl Catalogue {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        postcard::from_bytes(bytes)
            .map_err(|_| ClusterError::new(ErrorCode::Internal, "the catalogue of indexes cannot be read"))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        postcard::to_allocvec(self).expect("plain data always encodes")
    }

    pub(crate) fn indexes(&self) -> Vec<Index> {
        self.rules.iter().map(Rule::index).collect()
    }

    pub(crate) fn constraints(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(|rule| rule.is_constraint())
    }

    /// What partitions have to know.
    pub(crate) fn guard(&self) -> Guard {
        let watched = self
            .constraints()
            .flat_map(|rule| rule.properties.iter().map(|name| (rule.label.clone(), name.clone())));
        Guard { version: self.version, watched: watched.collect() }
    }

    /// Whether nothing is left to do.
    pub(crate) fn is_settled(&self) -> bool {
        self.spread == self.version && self.rules.iter().all(|rule| rule.is_ready)
    }

    /// Makes a change that is needed.
    pub(crate) fn change(&mut self, change: &SchemaChange) {
        match change {
            SchemaChange::Create { index, .. } => {
                self.version += u64::from(index.is_constraint());
                self.rules.push(Rule {
                    name: index.name.to_string(),
                    since: self.version,
                    label: index.label.to_string(),
                    properties: index.properties.iter().map(ToString::to_string).collect(),
                    is_unique: index.is_unique,
                    is_required: index.is_required,
                    // Nodes with labels have the rows of every index from their first day.
                    is_ready: !index.is_constraint(),
                });
            }
            SchemaChange::Drop { name, .. } => self.remove(|rule| rule.name == **name),
        }
    }

    pub(crate) fn remove(&mut self, is_it: impl Fn(&Rule) -> bool) {
        let is_constraint = self.constraints().any(&is_it);
        self.version += u64::from(is_constraint);
        self.rules.retain(|rule| !is_it(rule));
    }
}
