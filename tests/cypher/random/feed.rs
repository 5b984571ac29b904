//! Compares the change feed and the history with the graph.

use std::collections::BTreeMap;

use kotoba_db_cluster::query::Value;

use crate::cluster::Cluster;

/// Each entity as `[type, start, end, labels, properties]`, by its element id.
type Entities = BTreeMap<String, Vec<Value>>;

const GRAPH: &str = "
    MATCH (n) RETURN elementId(n) AS id, null AS type, null AS start, null AS end, labels(n) AS labels, properties(n) AS properties
    UNION ALL
    MATCH (a)-[r]->(b)
    RETURN elementId(r) AS id, type(r) AS type, elementId(a) AS start, elementId(b) AS end, [] AS labels, properties(r) AS properties";

/// A copy of the graph that learns of changes only from the feed.
pub(super) struct Mirror {
    entities: Entities,
    timestamp: i64,
}

fn text(value: &Value) -> String {
    let Value::String(text) = value else { panic!("{value:?} is no string") };
    text.to_string()
}

impl Mirror {
    pub(super) async fn of(cluster: &Cluster) -> Self {
        Self { entities: Self::graph(cluster).await, timestamp: cluster.timestamp().await }
    }

    async fn graph(cluster: &Cluster) -> Entities {
        cluster.query(GRAPH).await.into_iter().map(|row| (text(&row[0]), row[1..].to_vec())).collect()
    }

    /// Applies the changes since the last call. The mirror must then equal the graph, and the history must have the same versions.
    pub(super) async fn catch_up(&mut self, cluster: &Cluster, context: &str) {
        let start = std::mem::replace(&mut self.timestamp, cluster.timestamp().await);
        let feed = format!(
            "CALL db.changes({start}) YIELD elementId, version, kind, type, start, end, before, after
             RETURN elementId, version, before.properties, type, start, end,
                    CASE kind WHEN 'node' THEN after.labels ELSE [] END, after.properties"
        );
        let mut versions = BTreeMap::<String, Vec<Vec<Value>>>::new();
        for change in cluster.query(&feed).await {
            let [id, version, before, entity @ ..] = &change[..] else { panic!("{change:?}") };
            let old = match entity.last() {
                Some(Value::Null) => self.entities.remove(&text(id)),
                _ => self.entities.insert(text(id), entity.to_vec()),
            };
            assert_eq!(
                old.and_then(|mut old| old.pop()).unwrap_or(Value::Null),
                *before,
                "{change:?}\n{context}"
            );
            versions.entry(text(id)).or_default().push(vec![version.clone()]);
        }
        assert_eq!(self.entities, Self::graph(cluster).await, "the mirror differs from the graph\n{context}");
        for (id, versions) in versions {
            let history = format!(
                "CALL db.history('{id}') YIELD timestamp, version WHERE timestamp > {start} RETURN version"
            );
            assert_eq!(
                cluster.query(&history).await,
                versions,
                "the history differs from the feed\n{context}"
            );
        }
    }
}
