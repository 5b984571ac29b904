//! `CREATE` and `DROP` of indexes and constraints.

use crate::{EntityKind, Index, SearchIndex};

/// A command whose name and options are expressions: as they were written, or bound.
#[derive(Clone, Debug)]
pub(crate) struct SchemaCommand<E> {
    pub(crate) action: SchemaAction,
    /// `None`: the definition keeps its default name.
    pub(crate) name: Option<E>,
    pub(crate) options: Option<E>,
    /// `IF NOT EXISTS` or `IF EXISTS`.
    pub(crate) is_conditional: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum SchemaAction {
    Create(EntityKind, Index),
    CreateSearch(SearchIndex),
    Drop { is_constraint: bool },
}

impl SchemaAction {
    pub(crate) fn is_of_constraint(&self) -> bool {
        match self {
            Self::Create(_, index) => index.is_constraint(),
            Self::CreateSearch(_) => false,
            Self::Drop { is_constraint } => *is_constraint,
        }
    }

    pub(crate) fn default_name(&self) -> &str {
        match self {
            Self::Create(_, Index { name, .. }) | Self::CreateSearch(SearchIndex { name, .. }) => name,
            Self::Drop { .. } => "",
        }
    }

    /// Its name in plans.
    pub(crate) fn operator(&self) -> &'static str {
        match (self, self.is_of_constraint()) {
            (Self::Drop { .. }, true) => "DropConstraint",
            (Self::Drop { .. }, false) => "DropIndex",
            (_, true) => "CreateConstraint",
            (_, false) => "CreateIndex",
        }
    }
}
