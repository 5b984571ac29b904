//! The procedures that describe the graph agree with the timeline, and a change of the cluster waits for its commit.

use std::collections::BTreeSet;

use kotoba_db_cluster::{
    error::ClusterError,
    query::{Map, Value},
};

use super::{super::singles, Historian, integer, require, string};
use crate::{
    check::{Check, Verdict, Violation},
    serial::{pattern::Element, single::SingleWrite},
};

const POLICY: &str =
    "CALL db.retention() YIELD period, holds CALL db.settings() YIELD value RETURN period, holds, value";
const POLICY_CHANGES: [&str; 3] = [
    "CALL db.retention.set(duration('P1D'))",
    "CALL db.retention.hold('rolled back', duration('P1D'))",
    "CALL db.settings.set('bolt_defer_uniqueness', true)",
];

impl Historian {
    /// Leaves an edge in the store whose end node is deleted, with names that no other has.
    async fn strand_edge(&mut self) -> Verdict {
        let ids = [(); 2].map(|()| Value::Integer(self.worker.begin_turn().id));
        let create = "CREATE (:Bystander {id: $0})-[:STRANDED {id: $1 + 1000000, stranded: 1}]->(n:Bystander {id: $1}) RETURN elementId(n)";
        let cid = string(&self.query(create, &ids).await?[0][0]).expect("an element id is a text");
        let deletion = SingleWrite::DeleteNode(Element { id: integer(&ids[1]), cid });
        singles::send(&self.worker, &self.worker.begin_turn(), deletion).await;
        self.catch_up().await
    }

    pub(super) async fn check_descriptions(&mut self) -> Verdict {
        self.strand_edge().await?;
        let [mut labels, mut types, mut keys] = <[BTreeSet<String>; 3]>::default();
        let graph = self.timeline.present();
        for entity in graph.values() {
            let Value::Map(contents) = &entity.contents else { continue };
            if let Some(Value::List(own)) = contents.get("labels") {
                labels.extend(own.iter().filter_map(string));
            }
            if let Some(Value::Map(own)) = contents.get("properties") {
                keys.extend(own.keys().map(ToString::to_string));
            }
            types.extend(entity.link.iter().map(|[kind, ..]| kind.clone()));
        }
        for (call, expected) in [
            ("CALL db.labels()", labels),
            ("CALL db.relationshipTypes()", types),
            ("CALL db.propertyKeys()", keys),
        ] {
            let found =
                BTreeSet::from_iter(self.query(call, &[]).await?.iter().filter_map(|row| string(&row[0])));
            require(found == expected, || format!("{call} gives {found:?}, not {expected:?}"))?;
        }
        let edges = graph.values().filter(|entity| entity.link.is_some()).count();
        let expected = [graph.len() - edges, edges].map(|count| Value::Integer(count as i64));
        let found = self.query("CALL apoc.meta.stats() YIELD nodeCount, relCount", &[]).await?;
        require(found == [&expected], || format!("apoc.meta.stats counts {found:?}, not {expected:?}"))
    }

    pub(super) async fn check_rollback(&self) -> Verdict {
        let (before, change) =
            (self.query(POLICY, &[]).await?, POLICY_CHANGES[self.below(POLICY_CHANGES.len())]);
        let rolling_back = async {
            let mut session = self.worker.client.statements().await?;
            session.begin().await?;
            session.query(change, &Map::default()).await?;
            session.roll_back().await
        };
        let failed = |error: ClusterError| Violation::new(Check::Liveness, format!("{change}: {error}"));
        rolling_back.await.map_err(failed)?;
        let after = self.query(POLICY, &[]).await?;
        require(after == before, || format!("after a rollback of {change}, {before:?} has become {after:?}"))
    }
}
