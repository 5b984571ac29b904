//! A named graph equals the database at its timestamp, on every node, across writes, restarts, erasure and retention.

use std::time::Duration;

use kotoba_db_cluster::query::Value;
use madsim::time::sleep;

use super::{Historian, require};
use crate::check::Verdict;

const PROJECTIONS: [&str; 3] = [
    "CALL gds.graph.project('g', '*', '*')",
    "CALL gds.graph.project.cypher('g', 'MATCH (n) RETURN id(n) AS id', 'MATCH (a)-->(b) RETURN id(a) AS source, id(b) AS target')",
    "MATCH (a) OPTIONAL MATCH (a)-->(b) RETURN gds.graph.project('g', a, b)",
];
const MUTATED: &str = "CALL gds.graph.nodeProperty.stream('g', 'degree') YIELD nodeId, propertyValue RETURN nodeId, propertyValue";
const EXPECTED: &str = "AS OF $0 MATCH (n) RETURN id(n) AS id, toFloat(COUNT { (n)-->() }) ORDER BY id";

impl Historian {
    pub(super) async fn check_named_graph(&mut self) -> Verdict {
        if self.timeline.present().is_empty() {
            return Ok(());
        }
        self.query(PROJECTIONS[self.below(PROJECTIONS.len())], &[]).await?;
        let timestamp = self.query("CALL gds.graph.list('g') YIELD timestamp", &[]).await?.concat();
        self.write().await?;
        self.query("CALL gds.degree.mutate('g', {mutateProperty: 'degree'})", &[]).await?;
        self.compare_named_graph(&timestamp).await?;
        if self.one_in(2) {
            self.restart().await?;
        } else {
            self.erase().await?;
        }
        self.compare_named_graph(&timestamp).await?;
        if self.one_in(2) {
            self.query("CALL db.retention.set(duration('PT1S'))", &[]).await?;
            sleep(Duration::from_secs(4)).await;
            self.query("CALL db.retention.set(null)", &[]).await?;
            self.restart().await?;
            self.compare_named_graph(&timestamp).await?;
        }
        self.query("CALL gds.graph.drop('g')", &[]).await?;
        let exists = self.query("CALL gds.graph.exists('g') YIELD exists", &[]).await?;
        self.count("named-graphs-checked");
        require(exists == [[Value::Boolean(false)]], || "a dropped named graph exists".to_owned())
    }

    async fn compare_named_graph(&self, timestamp: &[Value]) -> Verdict {
        let expected = self.query(EXPECTED, timestamp).await?;
        // An erasure may have left the graph without labels.
        for statement in ["CALL gds.degree.stream('g')", MUTATED].into_iter().take(1 + expected.len()) {
            let found = self.query(statement, &[]).await?;
            require(found == expected, || {
                format!("{statement} gives {found:?}, and its snapshot has {expected:?}")
            })?;
        }
        Ok(())
    }
}
