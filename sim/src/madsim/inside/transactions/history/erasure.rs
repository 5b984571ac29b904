//! `db.erase` removes what it is asked for from the graph, its history, the raw rows and the files, and nothing else.

use std::collections::BTreeSet;

use kotoba_db_cluster::{graph::Cid, query::Value};
use madsim::plugin::simulator;

use super::{
    super::{
        super::disk::{Disks, End},
        leftovers::contains,
    },
    Historian, require, text,
    timeline::{Change, difference, touches},
};
use crate::check::{Verdict, Violation};

const ERASE: &str = "CALL db.erase($0, {historyOnly: $1, wait: duration({seconds: $2})})
    YIELD nodes, relationships, unknown, pending RETURN nodes, relationships, unknown, pending";
const SET: &str =
    "OPTIONAL MATCH (n) WHERE elementId(n) = $0 OPTIONAL MATCH ()-[r]->() WHERE elementId(r) = $0
    SET n.secret = $1, r.secret = $1";

fn list(items: impl IntoIterator<Item = impl AsRef<str>>) -> Value {
    Value::List(Vec::from_iter(items.into_iter().map(|item| text(item.as_ref()))).into())
}

impl Historian {
    pub(super) async fn erase(&mut self) -> Verdict {
        let named: BTreeSet<_> = (0..=self.below(2)).filter_map(|_| self.entity()).collect();
        let keeps_current = self.one_in(2);
        let secret = self.plant_secret(&named, keeps_current).await?;
        let changes = &self.timeline.changes;
        let is_incident = |link| !keeps_current && named.iter().any(|node| touches(link, node));
        let erased = changes.iter().filter(|change| named.contains(&change.id) || is_incident(&change.link));
        let erased: BTreeSet<_> = erased.map(|change| (change.id.clone(), change.link.is_some())).collect();
        let count = |is_edge| Value::Integer(erased.iter().filter(|it| it.1 == is_edge).count() as i64);
        let counts = [count(false), count(true)];
        let is_incarnation = |change: &&Change| {
            named.iter().any(|id| self.timeline.origin(id) == self.timeline.origin(&change.id))
        };
        let incarnations = changes.iter().filter(is_incarnation);
        let erased =
            &erased | &incarnations.map(|change| (change.id.clone(), change.link.is_some())).collect();
        let mut expected = self.timeline.present();
        expected.retain(|id, entity| keeps_current || !erased.contains(&(id.clone(), entity.link.is_some())));

        let down = self.stop_a_node().await?;
        let unknown = Cid::of(b"no entity").to_string();
        let mut arguments =
            [list(named.iter().chain([&unknown])), Value::Boolean(keeps_current), Value::Integer(30)];
        let rows = self.query(ERASE, &arguments).await?;
        let row = [counts, [list([&unknown]), list(&down)]].concat();
        // Collection may have removed deleted entities.
        let from = if self.horizon == 0 { 0 } else { 3 };
        require(rows[0][from..] == row[from..], || {
            format!("db.erase with {arguments:?} returns {rows:?}, not {row:?}")
        })?;
        if down.is_some() {
            self.recover().await?;
            arguments[0] = list([&unknown]);
            let rows = self.query(ERASE, &arguments).await?;
            require(rows[0][3] == list([""; 0]), || format!("nodes do not finish an erasure: {rows:?}"))?;
        }
        self.count("erasures-checked");

        erased.iter().filter(|_| keeps_current).for_each(|(id, _)| self.timeline.erase_history(id));
        self.catch_up().await?;
        let difference = difference(&self.timeline.present(), &expected);
        require(difference.is_none(), || format!("{difference:?} after the erasure of {named:?}"))?;
        for (id, _) in erased.iter().filter(|_| self.horizon == 0) {
            let versions = self.timeline.versions(id);
            require(versions.len() == 1, || format!("the feed has no erasure of {id}: {versions:?}"))?;
        }
        for id in &named {
            self.check_versions(id).await?;
        }
        self.check_feed(self.snapshot(), self.timeline.end).await?;
        let place = secret.and_then(|secret| self.find(&secret));
        require(place.is_none(), || format!("a value of the erased {named:?} is still in {place:?}"))
    }

    /// Gives one of the entities a value that occurs nowhere else, and that the erasure must remove.
    async fn plant_secret(
        &mut self,
        named: &BTreeSet<String>,
        keeps_current: bool,
    ) -> Result<Option<String>, Violation> {
        let present = self.timeline.present();
        let Some(id) = named.iter().find(|id| present.contains_key(*id)) else { return Ok(None) };
        let secret = format!("secret of {}", self.timeline.end);
        self.query(SET, &[text(id), text(&secret)]).await?;
        if keeps_current || self.one_in(2) {
            self.query(SET, &[text(id), Value::Null]).await?;
        }
        self.catch_up().await?;
        require(self.find(&secret).is_some(), || {
            "the search for a value misses it before its erasure".to_owned()
        })?;
        Ok(Some(secret))
    }

    /// Now and then a node is down during the erasure. Returns its name.
    async fn stop_a_node(&self) -> Result<Option<String>, Violation> {
        let nodes = self.cluster.nodes();
        if nodes.len() < 3 || !self.one_in(12) {
            return Ok(None);
        }
        let machine = &nodes[self.below(nodes.len())];
        self.cluster.fault("nodes-down-in-erasures", &machine.name());
        self.cluster.kill(machine, End::Killed);
        self.await_leaders().await.map(|()| Some(machine.name()))
    }

    /// A store or a file that has a text. The store's own file is left out, because it is not the default store's.
    fn find(&self, secret: &str) -> Option<String> {
        let has = |bytes: &[u8]| contains(bytes, secret);
        self.cluster.nodes().iter().find_map(|node| {
            let in_rows = self.cluster.stores.has_text(&node.name(), secret).then(|| "the rows".to_owned());
            let place = in_rows.or_else(|| simulator::<Disks>().find_file(node.id, "/data/graph", has))?;
            Some(format!("{place} of {}", node.name()))
        })
    }
}
