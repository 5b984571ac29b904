//! Reads that translate between entities and their [numeric ids](crate::state::numeric_id).

use std::ops::Range;

use kotoba_store::graph_store::StoreError;
use serde::{Deserialize, Serialize};

use crate::{
    Cid, Kind,
    model::block::Identity,
    read::mvcc::{Found, executor::Executor},
    state::{
        numeric_id::{self, DERIVED_BITS},
        stored::Stored,
        transaction::Intent,
    },
};

/// A read of numeric ids. No response has a second page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdQuery {
    /// The stored or allocated ids of these nodes, whichever version is visible: see [`Found::allocated_id`].
    OfNodes(Vec<Identity>),
    /// The same for edges.
    OfEdges(Vec<Identity>),
    /// The nodes with these ids, including deleted ones.
    Nodes(Vec<i64>),
    /// The same for edges.
    Edges(Vec<i64>),
    /// One empty result if an entity of any time has an allocated id in the range.
    AnyIn(Range<i64>),
}

impl IdQuery {
    /// The approximate number of rows that it reads.
    #[must_use]
    pub fn rows(&self) -> usize {
        match self {
            Self::OfNodes(entities) | Self::OfEdges(entities) => entities.len(),
            Self::Nodes(ids) | Self::Edges(ids) => 2 * ids.len(),
            Self::AnyIn(_) => 1,
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::OfEdges(_) | Self::Edges(_) => Kind::Edge,
            Self::OfNodes(_) | Self::Nodes(_) | Self::AnyIn(_) => Kind::Node,
        }
    }

    /// Whether it seeks the id of an entity that an intent creates.
    pub(crate) fn seeks(&self, identity: &Identity, intent: &Intent) -> bool {
        let (Self::Nodes(ids) | Self::Edges(ids)) = self else { return false };
        ids.contains(
            &intent
                .id
                .or_else(|| numeric_id::in_block(&intent.block))
                .unwrap_or_else(|| numeric_id::derived(identity)),
        )
    }
}

impl Found {
    /// The id in a response to [`IdQuery::OfNodes`] or [`IdQuery::OfEdges`], which stands in place of the block.
    #[must_use]
    pub fn allocated_id(&self) -> Option<i64> {
        self.block[..].try_into().ok().map(i64::from_le_bytes)
    }

    fn without_version(of: u32, identity: Identity, block: Vec<u8>) -> Self {
        Self { of, identity, version: identity, generation: 0, deleted: false, edge: None, block, id: None }
    }
}

impl Executor<'_> {
    pub(crate) fn numeric_ids(&mut self, query: &IdQuery) -> Result<(), StoreError> {
        match query {
            IdQuery::OfNodes(entities) | IdQuery::OfEdges(entities) => {
                for (of, identity) in (0..).zip(entities) {
                    if let Some(entity) = self.latest(query.kind(), Cid::from_digest(*identity))?
                        && let Some(id) = numeric_id::allocated(self.view, &entity)?
                    {
                        self.is_refused |= !(self.quota.reserve)(size_of::<Found>() + size_of_val(&id));
                        self.response.found.push(Found::without_version(
                            of,
                            *identity,
                            id.to_le_bytes().to_vec(),
                        ));
                    }
                }
            }
            IdQuery::Nodes(ids) | IdQuery::Edges(ids) => {
                for (of, id) in (0..).zip(ids) {
                    self.seek_id(of, query.kind(), *id)?;
                    if self.is_refused {
                        break;
                    }
                }
            }
            IdQuery::AnyIn(ids) => {
                if numeric_id::is_any_in(self.view, self.group, ids)? {
                    self.response.found.push(Found::without_version(0, Identity::default(), Vec::new()));
                }
            }
        }
        Ok(())
    }

    /// The stored entities that a query may be about.
    pub(crate) fn named_by(&self, query: &IdQuery) -> Result<Vec<Identity>, StoreError> {
        match query {
            IdQuery::OfNodes(entities) | IdQuery::OfEdges(entities) => Ok(entities.clone()),
            IdQuery::Nodes(ids) | IdQuery::Edges(ids) => {
                let mut named = Vec::new();
                for id in ids {
                    let candidates =
                        numeric_id::candidates(self.view, self.group, query.kind(), *id, DERIVED_BITS)?;
                    named.extend(candidates.iter().map(Cid::digest));
                }
                Ok(named)
            }
            IdQuery::AnyIn(_) => Ok(Vec::new()),
        }
    }

    fn seek_id(&mut self, of: u32, kind: Kind, id: i64) -> Result<(), StoreError> {
        for identity in numeric_id::candidates(self.view, self.group, kind, id, DERIVED_BITS)? {
            let Some(entity) = self.latest(kind, identity)? else { continue };
            let own = numeric_id::allocated(self.view, &entity)?;
            if own.unwrap_or_else(|| numeric_id::derived(identity.digest())) == id
                && let Some(visible) = self.reader.seen(entity)?
            {
                self.add_as_seen(of, &visible)?;
            }
        }
        Ok(())
    }

    fn latest(&self, kind: Kind, identity: Cid) -> Result<Option<Stored>, StoreError> {
        match kind {
            Kind::Node => Stored::node(self.group, identity, |key| self.view.get(key)),
            Kind::Edge => Stored::edge(self.group, identity, |key| self.view.get(key)),
        }
    }
}
