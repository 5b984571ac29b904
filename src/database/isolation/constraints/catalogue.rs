//! The indexes and constraints of a cluster, as the meta group keeps them.

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::guard::ConstraintSet;
use kotoba_query::{EntityKind, Index, IndexKey, SchemaChange, SearchIndex};
use serde::{Deserialize, Serialize};

use super::Constraints;

/// The schema catalogue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Catalogue {
    /// Rises whenever a constraint is created or dropped.
    pub version: u64,
    /// Every partition knows this version, or a later one.
    pub published: u64,
    pub rules: Vec<Rule>,
    /// From feature level 9.
    #[serde(skip)]
    pub search_indexes: Vec<SearchIndex>,
    /// Unique keys that are dropped, and still enforced because transactions may have relied on them. Released programs ignore them.
    #[serde(skip)]
    pub retiring: Vec<Rule>,
}

/// An index or a constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    pub name: String,
    /// The catalogue version that created it, since names can be reused. It is 0 for an inherited constraint.
    pub since: u64,
    label: String,
    properties: Vec<String>,
    is_unique: bool,
    is_required: bool,
    /// The existing data was validated. New writes are checked either way.
    pub is_ready: bool,
    /// The label is a type of relationships. From feature level 9.
    #[serde(skip)]
    pub is_of_relationships: bool,
}

impl Rule {
    /// The query engine's view of the rule.
    pub fn index(&self) -> Index {
        Index {
            name: self.name.as_str().into(),
            label: self.label.as_str().into(),
            properties: self.properties.iter().map(|name| name.as_str().into()).collect(),
            is_unique: self.is_unique,
            is_required: self.is_required,
            progress: f64::from(self.is_ready),
        }
    }

    pub fn kind(&self) -> EntityKind {
        if self.is_of_relationships { EntityKind::Relationship } else { EntityKind::Node }
    }

    /// The index that a projection keeps for it.
    pub fn sorted_index(&self) -> Option<IndexKey> {
        let Index { label, properties, .. } = self.index();
        (self.is_unique || !self.is_required).then(|| IndexKey {
            kind: self.kind(),
            tag: Some(label),
            properties,
        })
    }

    /// The rule as a schema change for `kind` compares it: a rule of the other kind can clash only by name.
    pub fn compared_for(&self, kind: EntityKind) -> Index {
        if self.kind() == kind { self.index() } else { Index { properties: Vec::new(), ..self.index() } }
    }

    pub fn is_constraint(&self) -> bool {
        self.is_unique || self.is_required
    }

    /// Whether it is a constraint that was in force in the source of a restore or a branch. Only a user drops such a one.
    pub fn is_inherited(&self) -> bool {
        self.is_constraint() && self.since == 0
    }

    /// Whether a seek may rely on finding at most one node.
    pub fn is_unique_key(&self) -> bool {
        self.is_unique && self.is_ready && !self.is_of_relationships
    }
}

impl Catalogue {
    pub fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let error = || ClusterError::new(ErrorCode::Internal, "the catalogue of indexes cannot be read");
        let unreadable = |_| error();
        let (mut catalogue, rest) = postcard::take_from_bytes::<Self>(bytes).map_err(unreadable)?;
        // Restores and schema changes raise the version.
        if catalogue.version > u64::MAX / 2 {
            return Err(error());
        }
        if !rest.is_empty() {
            let (rules, rest) = postcard::take_from_bytes::<Vec<Rule>>(rest).map_err(unreadable)?;
            catalogue.rules.extend(rules.into_iter().map(|rule| Rule { is_of_relationships: true, ..rule }));
            if !rest.is_empty() {
                let (search_indexes, rest) = postcard::take_from_bytes(rest).map_err(unreadable)?;
                catalogue.search_indexes = search_indexes;
                if !rest.is_empty() {
                    catalogue.retiring = postcard::from_bytes(rest).map_err(unreadable)?;
                }
            }
        }
        Ok(catalogue)
    }

    /// The rules of relationships and the search indexes follow the rest, where a released program that restores a backup does not look.
    pub fn encode(&self) -> Vec<u8> {
        let (of_relationships, rules): (Vec<_>, _) =
            self.rules.iter().cloned().partition(|rule| rule.is_of_relationships);
        let of_nodes = Self { rules, search_indexes: Vec::new(), retiring: Vec::new(), ..*self };
        let bytes = match (of_relationships.is_empty(), self.search_indexes.is_empty()) {
            _ if !self.retiring.is_empty() => {
                postcard::to_vec(&(of_nodes, of_relationships, &self.search_indexes, &self.retiring))
            }
            (true, true) => postcard::to_vec(&of_nodes),
            (false, true) => postcard::to_vec(&(of_nodes, of_relationships)),
            (_, false) => postcard::to_vec(&(of_nodes, of_relationships, &self.search_indexes)),
        };
        bytes.expect("plain data always encodes")
    }

    pub fn indexes(&self, kind: EntityKind) -> Vec<Index> {
        self.rules.iter().filter(|rule| rule.kind() == kind).map(Rule::index).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.search_indexes.is_empty()
    }

    /// All that a change for one kind of entities can clash with.
    pub fn compared_for(&self, kind: EntityKind) -> Vec<Index> {
        self.rules
            .iter()
            .map(|rule| rule.compared_for(kind))
            .chain(self.search_indexes.iter().map(SearchIndex::as_name))
            .collect()
    }

    pub fn constraints(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(|rule| rule.is_constraint()).chain(&self.retiring)
    }

    /// The constraints that transactions enforce.
    pub fn in_force(&self) -> Constraints {
        let unique_keys =
            self.rules.iter().filter(|rule| rule.is_unique_key() || mutant!(SeekTrustsUnvalidatedKey));
        Constraints {
            version: self.version,
            enforced: self.constraints().map(|rule| (rule.kind(), rule.index())).collect(),
            unique_keys: unique_keys.filter_map(Rule::sorted_index).collect(),
        }
    }

    /// The constraints that partitions enforce.
    pub fn guard(&self) -> ConstraintSet {
        let watched = self.constraints().flat_map(|rule| {
            let label = if rule.is_of_relationships {
                ConstraintSet::edge_label(&rule.label)
            } else {
                rule.label.clone()
            };
            rule.properties.iter().map(move |name| (label.clone(), name.clone()))
        });
        ConstraintSet { version: self.version, watched: watched.collect() }
    }

    /// Like [`Self::guard`], if a partition may not have the latest constraints.
    pub fn unpublished(&self) -> Option<ConstraintSet> {
        (self.published != self.version && self.constraints().next().is_some()).then(|| self.guard())
    }

    /// Makes a new database revalidate its constraints, under a version above this one.
    pub fn inherit(&mut self, above: u64) {
        self.version = self.version.max(above) + 1;
        self.retiring.clear();
        for rule in self.rules.iter_mut().filter(|rule| rule.is_constraint() && rule.is_ready) {
            (rule.is_ready, rule.since) = (false, 0);
        }
    }

    /// Whether no schema change is in progress.
    pub fn is_settled(&self) -> bool {
        self.published == self.version
            && self.retiring.is_empty()
            && self.rules.iter().all(|rule| rule.is_ready)
    }

    /// Applies a change that is not a no-op.
    pub fn change(&mut self, kind: EntityKind, change: &SchemaChange) {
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
                    // An index changes no result, so nothing has to wait for it.
                    is_ready: !index.is_constraint(),
                    is_of_relationships: kind == EntityKind::Relationship,
                });
            }
            SchemaChange::Drop { name, .. } => {
                self.remove(|rule| rule.name == **name);
                self.search_indexes.retain(|index| index.name != *name);
            }
        }
    }

    pub fn remove(&mut self, is_it: impl Fn(&Rule) -> bool) {
        let is_constraint = self.rules.iter().any(|rule| rule.is_constraint() && is_it(rule));
        self.version += u64::from(is_constraint);
        self.retiring.extend(self.rules.extract_if(.., |rule| is_it(rule)).filter(Rule::is_unique_key));
    }

    /// Ends the enforcement of keys that no transaction can rely on any more.
    pub fn retire(&mut self, rules: &[Rule]) {
        self.version += u64::from(self.retiring.extract_if(.., |rule| rules.contains(rule)).count() > 0);
    }
}
