//! The change feed, snapshots and `db.history`, each compared with the timeline.

use kotoba_db_cluster::query::{Map, Value};

use super::{
    Historian, integer, require, string, text,
    timeline::{Change, Entity, Graph, difference},
};
use crate::check::{Verdict, Violation};

const SCAN: &str = "MATCH (n) OPTIONAL MATCH (n)-[r]->(m)
    RETURN elementId(n), id(n), {labels: labels(n), properties: properties(n)},
           elementId(r), id(r), {properties: properties(r)}, type(r), elementId(m)";
const CHANGES: &str =
    "CALL db.changes($0, $1) YIELD timestamp, elementId, operation, type, start, end, before, after, cursor, commit
    RETURN timestamp, elementId, operation, type, start, end, before, after, cursor, commit";
const VERSIONS: &str = "CALL db.history($0) YIELD timestamp, operation, labels, properties
    RETURN timestamp, operation, labels, properties";

fn link(parts: [&Value; 3]) -> Option<[String; 3]> {
    let [kind, start, end] = parts.map(string);
    Some([kind?, start?, end?])
}

impl Historian {
    /// The graph at a point in time or now, with each entity's numeric id.
    pub(super) async fn graph_at(
        &self,
        point: Option<Value>,
    ) -> Result<(Graph, Vec<(String, Value)>), Violation> {
        let statement = if point.is_some() { format!("AS OF $0 {SCAN}") } else { SCAN.to_owned() };
        let (mut graph, mut numeric_ids) = (Graph::new(), Vec::new());
        for row in self.query(&statement, point.as_slice()).await? {
            for (columns, link) in [(&row[..3], None), (&row[3..6], link([&row[6], &row[0], &row[7]]))] {
                if let Some(id) = string(&columns[0]) {
                    numeric_ids.push((id.clone(), columns[1].clone()));
                    graph.insert(id, Entity { link, contents: columns[2].clone() });
                }
            }
        }
        Ok((graph, numeric_ids))
    }

    /// The snapshot at `point` is the timeline's at `timestamp`, and no entity changes its numeric id.
    pub(super) async fn check_graph(&mut self, point: Option<Value>, timestamp: i64) -> Verdict {
        let (graph, numeric_ids) = self.graph_at(point.clone()).await?;
        let difference = difference(&graph, &self.timeline.at(timestamp));
        require(difference.is_none(), || {
            format!("at {point:?}, against the feed up to {timestamp}: {difference:?}")
        })?;
        numeric_ids.into_iter().try_for_each(|(id, found)| {
            let first = self.timeline.numeric_ids.entry(id.clone()).or_insert_with(|| found.clone());
            require(*first == found, || {
                format!("the id of {id} was {first:?}, and is {found:?} at {point:?}")
            })
        })
    }

    /// The changes in a range, each with its cursor.
    async fn feed(&self, from: Value, to: Value) -> Result<Vec<(Change, Value)>, Violation> {
        let change = |row: Vec<Value>| {
            let change = Change {
                timestamp: integer(&row[0]),
                commit: string(&row[9]),
                id: string(&row[1]).unwrap_or_default(),
                operation: string(&row[2]),
                link: link([&row[3], &row[4], &row[5]]),
                before: row[6].clone(),
                after: row[7].clone(),
            };
            (change, row[8].clone())
        };
        Ok(self.query(CHANGES, &[from, to]).await?.into_iter().map(change).collect())
    }

    /// Brings the timeline to the present.
    pub(super) async fn catch_up(&mut self) -> Verdict {
        let end = integer(&self.query("CALL db.timestamp()", &[]).await?[0][0]);
        let from = if self.timeline.end == 0 { Value::Null } else { Value::Integer(self.timeline.end) };
        let changes = self.feed(from, Value::Null).await?.into_iter().map(|(change, _)| change);
        self.timeline.extend(changes.collect(), end)?;
        self.check_graph(None, end).await
    }

    pub(super) async fn read_past(&mut self) -> Verdict {
        self.count("past-states-compared");
        let timestamp = self.snapshot();
        match self.below(4) {
            0 => self.check_graph(Some(Value::Integer(timestamp)), timestamp).await,
            1 => self.check_graph(Some(text(&timestamp.to_string())), timestamp).await,
            2 => self.check_feed(timestamp, self.snapshot()).await,
            _ => match self.entity() {
                Some(id) => self.check_versions(&id).await.map(drop),
                None => Ok(()),
            },
        }
    }

    /// The feed has the range's changes, and resumes after any of them.
    pub(super) async fn check_feed(&self, from: i64, to: i64) -> Verdict {
        let (from, to) = (from.min(to), from.max(to));
        let found = self.feed(Value::Integer(from), Value::Integer(to)).await?;
        let versions = self.timeline.changes.iter().filter(|change| self.timeline.is_in_feed(change));
        let expected = Vec::from_iter(versions.filter(|change| (from..to).contains(&change.timestamp)));
        require(found.iter().map(|(change, _)| change).eq(expected.iter().copied()), || {
            format!("the feed from {from} to {to} is {found:?}, not {expected:?}")
        })?;
        let at = self.below(found.len());
        let Some((_, cursor)) = found.get(at) else { return Ok(()) };
        let rest = self.feed(cursor.clone(), Value::Integer(to)).await?;
        require(rest == found[at + 1..], || format!("the feed resumes after {at} of {found:?} with {rest:?}"))
    }

    /// An entity has its versions, except some that no retained snapshot needs. Returns how many are below the horizon.
    pub(super) async fn check_versions(&self, id: &str) -> Result<usize, Violation> {
        let (found, all) = (self.query(VERSIONS, &[text(id)]).await?, self.timeline.versions(id));
        // An entity that has ended below the horizon may be removed whole, and then begins anew.
        let (mut starts, mut versions) = (vec![0], 0);
        for change in self.timeline.changes.iter().filter(|change| change.id == id) {
            versions += usize::from(change.operation.is_some());
            starts
                .extend((change.after == Value::Null && change.timestamp < self.horizon).then_some(versions));
        }
        require(starts.iter().any(|start| self.is_history_of(&found, &all[*start..])), || {
            format!(
                "the history of {id} is {found:?}; its changes are {all:?}, and the horizon is {}",
                self.horizon
            )
        })?;
        Ok(found.iter().filter(|row| integer(&row[0]) < self.horizon).count())
    }

    fn is_history_of(&self, found: &[Vec<Value>], versions: &[&Change]) -> bool {
        let (collected, kept) = versions.split_at(versions.len().saturating_sub(found.len()));
        let row = |(at, change): (usize, &&Change)| {
            let is_truncated = change.is_erasure() || at == 0 && !collected.is_empty();
            let operation =
                if is_truncated { "truncated" } else { change.operation.as_deref().unwrap_or_default() };
            let part = |name: &str, missing| match &change.after {
                Value::Map(after) => Map::get(after, name).cloned().unwrap_or(missing),
                _ => Value::Null,
            };
            let (labels, properties) =
                (part("labels", Value::List(Vec::new().into())), part("properties", Value::Null));
            vec![Value::Integer(change.timestamp), text(operation), labels, properties]
        };
        found == Vec::from_iter(kept.iter().enumerate().map(row))
            && (collected.is_empty() || kept.first().is_some_and(|next| next.timestamp < self.horizon))
    }
}
