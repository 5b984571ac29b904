//! Reads a whole graph for an export.

use kotoba_client::{Client, ReadFrom};
use kotoba_graph::Kind;
use kotoba_rpc::error::ClusterError;

use super::{Format, Line, pages::Scan};
use crate::{args::Consistency, history, progress::Count};

/// A database at one snapshot, or as its replicas hold it.
pub(super) struct Graph {
    scan: Scan,
    progress: Count,
}

impl Graph {
    /// Nodes come first, because edges refer to them and an end may be in any partition.
    pub(super) const KINDS: [Kind; 2] = [Kind::Node, Kind::Edge];

    pub(super) async fn open(
        client: Client,
        format: Format,
        consistency: Consistency,
        from: ReadFrom,
    ) -> Result<Self, ClusterError> {
        let snapshot = if consistency == Consistency::Eventual {
            None
        } else {
            history::call(&client, "CALL db.timestamp()", []).await?["timestamp"].as_u64()
        };
        let wants_edge_keys = !matches!(format, Format::Cypher | Format::Parquet);
        let scan = Scan { client, kind: Kind::Node, from, snapshot, wants_edge_keys };
        Ok(Self { scan, progress: Count::new("nodes and edges read") })
    }

    pub(super) const fn client(&self) -> &Client {
        &self.scan.client
    }

    #[cfg(feature = "parquet")]
    pub(super) const fn is_snapshot(&self) -> bool {
        self.scan.snapshot.is_some()
    }

    /// Passes each entity of a kind to `add` once.
    pub(super) async fn scan(
        &mut self,
        kind: Kind,
        mut add: impl FnMut(Line) -> Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        let scan = Scan { kind, ..self.scan.clone() };
        let count = |line| {
            self.progress.add(1);
            add(line)
        };
        scan.run(count).await
    }
}
