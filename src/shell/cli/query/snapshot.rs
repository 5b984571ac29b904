//! The flags that choose a statement's snapshot, and what is said about it.

use clap::Args;
use kotoba_rpc::types::{Bookmark, Freshness, QueryOptions, ReadLevel};

use crate::{args::Consistency, settings::Span};

#[derive(Debug, Args)]
pub(crate) struct SnapshotArgs {
    /// The snapshot of a statement that only reads: strong, session or eventual. Below strong, a text of several statements must only read.
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t, hide_possible_values = true)]
    consistency: Consistency,
    /// Fail where the snapshot would be older than this, such as 500ms.
    #[arg(long, value_name = "TIME")]
    max_staleness: Option<Span>,
    /// With `--consistency session`: a bookmark that an earlier command has printed.
    #[arg(long, value_name = "BOOKMARK")]
    after: Option<Bookmark>,
}

impl SnapshotArgs {
    pub(super) fn options(&self) -> QueryOptions {
        let level = match self.consistency {
            Consistency::Strong => ReadLevel::Strong,
            Consistency::Session => ReadLevel::Session,
            Consistency::Eventual => ReadLevel::Eventual,
        };
        let mut options = QueryOptions::default();
        options.level = level;
        options.max_staleness = self.max_staleness.map(Into::into);
        options.after = self.after.unwrap_or_default();
        options
    }
}

pub(super) fn describe(freshness: &Freshness) -> String {
    let age = freshness
        .age_millis()
        .map_or_else(|| "of unknown age".to_owned(), |age| format!("at most {age} ms old"));
    format!("{}, {age}; bookmark {}", freshness.level, freshness.bookmark)
}
