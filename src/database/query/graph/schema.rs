//! Indexes, constraints, and changes to them.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use crate::{
    model::{
        error::{Error, Failure},
        schema::{Index, SchemaChange},
        search_index::SearchIndex,
    },
    search::SearchView,
};

/// The indexes and constraints of a [`Graph`](super::Graph).
pub trait GraphSchema: Send {
    /// The schema that the planner needs: indexes and other access paths. Every statement calls this.
    fn schema(&mut self) -> impl Future<Output = Result<Schema, Failure>> + Send;

    /// The schema with all labels, types and property names. It may need a full scan, so few statements call it.
    fn contents(&mut self) -> impl Future<Output = Result<Schema, Failure>> + Send {
        self.schema()
    }

    /// Changes indexes and constraints. Returns whether anything changed.
    fn change_schema(&mut self, change: SchemaChange) -> impl Future<Output = Result<bool, Failure>> + Send;

    /// The indexes and constraints on relationships. Their label is a type.
    ///
    /// # Errors
    /// If they cannot be read.
    fn relationship_indexes(&self) -> Result<Vec<Index>, Failure> {
        Ok(Vec::new())
    }

    /// Like [`GraphSchema::change_schema`], for those. Nodes and relationships share the names, and either method drops any.
    fn change_relationship_schema(
        &mut self,
        _change: SchemaChange,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        let message = "This graph has no indexes or constraints on relationships".to_owned();
        async { Err(Failure { code: Error::SEMANTIC, message }) }
    }

    /// The full-text, vector, text and point indexes.
    ///
    /// # Errors
    /// If they cannot be read.
    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        Ok(Vec::new())
    }

    /// The contents of one of those, which count as read. `None`: a search has to scan.
    #[doc(hidden)]
    fn search_view(
        &mut self,
        _index: &SearchIndex,
    ) -> impl Future<Output = Result<Option<SearchView>, Failure>> + Send {
        async { Ok(None) }
    }

    /// Waits until some of those are built. Returns false after the timeout.
    fn await_search_indexes(
        &mut self,
        _indexes: &[SearchIndex],
        _timeout: Duration,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Ok(true) }
    }

    /// Creates one of those, and returns whether anything changed. They share the names of other indexes, and are dropped like them.
    fn create_search_index(
        &mut self,
        index: SearchIndex,
        _if_missing: bool,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        let message = format!("This graph has no {} indexes", index.kind.name());
        async { Err(Failure { code: Error::SEMANTIC, message }) }
    }
}

/// A graph's names, indexes and constraints.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schema {
    /// All labels that nodes have.
    pub labels: BTreeSet<Arc<str>>,
    /// All types that relationships have.
    pub kinds: BTreeSet<Arc<str>>,
    /// All names that properties have.
    pub property_names: BTreeSet<Arc<str>>,
    /// All indexes and constraints, by name.
    pub indexes: Vec<Index>,
    /// Nodes with a label are found by the value of any property, as if each had an index.
    pub finds_any_value: bool,
}
