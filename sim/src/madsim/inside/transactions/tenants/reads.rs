//! Reads a tenant's subgraph: at one snapshot, by a scan and by a search, and in the change feed.

use std::collections::{BTreeMap, BTreeSet};

use kotoba_db_cluster::{
    client::Client,
    error::{ClusterError, ErrorCode},
    query::Value,
};

use super::{
    super::convert::{Rows, integer, positional, string},
    Tenant,
    model::{Item, Items},
};
use crate::{
    check::{Check, Verdict, Violation},
    serial::graph::Id,
};

pub(super) const INDEX: &str = "CREATE FULLTEXT INDEX texts FOR (n:Item) ON EACH [n.text]";
const ITEMS: &str = "MATCH (n:Item) WHERE n.owner = $0 OPTIONAL MATCH (n)-[r]->(m)
    RETURN n.id, n.text, elementId(n), r.id, r.text, elementId(r), m.id";
const SEARCH: &str =
    "CALL db.index.fulltext.queryNodes('texts', $1) YIELD node WHERE node.owner = $0 RETURN node.id";
const WORD: &str = "elk";
const COMMITS: &str = "CALL db.changes($1, $2) YIELD commit, timestamp, before, after
    WITH commit, timestamp, coalesce(after, before).properties AS it WHERE it.owner = $0 AND it.id IS NOT NULL
    RETURN DISTINCT commit, timestamp";

/// What one transaction has read.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) timestamp: i64,
    pub(super) items: Items,
    pub(super) element_ids: BTreeMap<Id, String>,
    last_timestamp: i64,
    hits: Option<BTreeSet<Id>>,
}

fn items(rows: &Rows) -> (Items, BTreeMap<Id, String>) {
    let (mut items, mut element_ids) = (Items::new(), BTreeMap::new());
    for row in rows {
        let link = (row[3] != Value::Null).then(|| (&row[3..6], Some([integer(&row[0]), integer(&row[6])])));
        for (columns, ends) in [(&row[..3], None)].into_iter().chain(link) {
            items.insert(integer(&columns[0]), Item { ends, text: string(&columns[1]).unwrap_or_default() });
            element_ids.extend(string(&columns[2]).map(|element_id| (integer(&columns[0]), element_id)));
        }
    }
    (items, element_ids)
}

impl Snapshot {
    pub(super) async fn read(client: &Client, owner: u8, searches: bool) -> Result<Self, ClusterError> {
        let parameters = positional(&[Value::Integer(owner.into()), Value::String(WORD.into())]);
        let mut session = client.statements().await?;
        session.begin().await?;
        let mut ask = async |statement| session.query(statement, &parameters).await.map(|it| it.rows);
        let timestamp = integer(&ask("CALL db.timestamp()").await?[0][0]);
        let (items, element_ids) = items(&ask(ITEMS).await?);
        let hits = match searches {
            true => Some(ask(SEARCH).await?.iter().map(|row| integer(&row[0])).collect()),
            false => None,
        };
        let last_timestamp = integer(&ask("CALL db.timestamp()").await?[0][0]);
        Ok(Self { timestamp, items, element_ids, last_timestamp, hits })
    }

    /// The transaction has kept its timestamp, and the search agrees with the scan.
    pub(super) fn check(&self) -> Verdict {
        let is_hit = |item: &Item| item.ends.is_none() && item.text.split(' ').any(|word| word == WORD);
        let expected = BTreeSet::from_iter(self.items.iter().filter(|it| is_hit(it.1)).map(|it| *it.0));
        if self.timestamp == self.last_timestamp && self.hits.as_ref().is_none_or(|hits| *hits == expected) {
            return Ok(());
        }
        Err(Violation::new(Check::Serializability, format!("one transaction has read {self:?}")))
    }
}

impl Tenant {
    /// Its commits since the model's last snapshot. `None`: they have expired.
    pub(super) async fn commits_until(&self, end: i64) -> Result<Option<Vec<(String, i64)>>, Violation> {
        let arguments = [self.owner(), Value::Integer(self.model.timestamp()), Value::Integer(end)];
        let reading = || async {
            match self.query(COMMITS, &arguments).await {
                Err(error) if self.has_expired(&error) => Ok(None),
                outcome => outcome.map(Some),
            }
        };
        let commit = |row: Vec<Value>| (string(&row[0]).unwrap_or_default(), integer(&row[1]));
        Ok(self.retry(COMMITS, reading).await?.map(|rows| rows.into_iter().map(commit).collect()))
    }

    /// An earlier snapshot reads as it did.
    pub(super) async fn read_past(&self) -> Verdict {
        let Some(timestamp) = self.any(self.model.snapshots.keys().copied()) else { return Ok(()) };
        let statement = format!("AS OF $1 {ITEMS}");
        match self.query(&statement, &[self.owner(), Value::Integer(timestamp)]).await {
            Ok(rows) => {
                self.count("past-states-compared");
                let checked = self.model.check_past(&items(&rows).0, timestamp, i64::MAX);
                checked.map_err(|what| Violation::new(Check::Invariant, what))
            }
            Err(error) if self.has_expired(&error) => Ok(()),
            Err(error) => self.effect_of(&statement, &error).map(drop),
        }
    }

    pub(super) fn has_expired(&self, error: &ClusterError) -> bool {
        error.code() == ErrorCode::Expired && self.worker.has(super::Feature::Retention)
    }
}
