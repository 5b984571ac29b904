//! What a tenant asks for, and the subgraph that must follow.

use std::time::Duration;

use kotoba_db_cluster::{
    error::{ClusterError, ErrorCode},
    query::Value,
};
use madsim::time::sleep;

use super::{
    super::{convert::text, singles},
    Effect, Feature, Tenant,
    model::{Item, Items, without},
};
use crate::{
    check::{Check, Verdict, Violation},
    serial::{
        graph::{self, Entity, ID, Id},
        pattern::Element,
        single::SingleWrite,
        statement::Change,
    },
};

/// Begins each statement with an effect. `$0` is the tenant's guard, and `$1` its epoch.
const GUARD: &str =
    "MATCH (guard) WHERE elementId(guard) = $0 AND guard.epoch = $1 WITH guard.owner AS owner";
const CREATE: &str = "CREATE (:Item {id: $2, owner: owner, text: $3, secret: $4})
    -[:LINK {id: $2 + 1, owner: owner, text: $3}]->(:Item {id: $2 + 2, owner: owner, text: $3})";
const LINK: &str =
    "MATCH (a:Item {id: $4}), (b:Item {id: $5}) CREATE (a)-[:LINK {id: $2, owner: owner, text: $3}]->(b)";
const FIRST_NODE: &str = "MATCH (n:Item) WHERE n.owner = owner WITH n ORDER BY n.id LIMIT 1";
const NO_WAIT: &str = "wait: duration('PT0S')";
const SCHEMA_CHANGES: [&str; 4] = [
    "CREATE CONSTRAINT ids IF NOT EXISTS FOR (n:Item) REQUIRE n.id IS UNIQUE",
    "CREATE CONSTRAINT links IF NOT EXISTS FOR ()-[r:LINK]-() REQUIRE r.id IS UNIQUE",
    "DROP CONSTRAINT ids IF EXISTS",
    "DROP CONSTRAINT links IF EXISTS",
];
/// A tenant with fewer nodes creates some.
const NODES_MIN: usize = 3;
const PURGE_POLL: Duration = Duration::from_secs(1);
const PURGE_POLLS_MAX: u32 = 9;

/// A value that only this node has, in all of its versions.
pub(super) fn secret(node: Id) -> i64 {
    7_000_000_000 + node
}

pub(super) fn words(number: i64) -> String {
    graph::words(number).join(" ")
}

impl Tenant {
    pub(super) async fn operate(&mut self) -> Verdict {
        let mut turn = self.worker.begin_turn();
        // An operation creates at most three items.
        let (id, kind) =
            (4 * turn.id, turn.generator.alternative("tenants", &[2, 2, 5, 2, 8, 3, 3, 3, 1, 2]));
        let is_admin = self.worker.number == super::super::FIRST_WORKER;
        match kind {
            _ if self.nodes().count() < NODES_MIN => self.create(id).await,
            _ if is_admin && self.one_in(4) => self.administer().await,
            0 | 7 if self.worker.has(Feature::Imports) => self.import(id).await,
            0 => self.create(id).await,
            1 => self.link(id, [(); 2].map(|()| self.element(self.nodes()).id)).await,
            2 => self.update(id).await,
            3 => self.delete().await,
            4 if self.model.commits.is_empty() => self.update(id).await,
            4 => self.revert().await,
            5 => self.erase().await,
            6 | 7 => self.write_singly(id).await,
            8 => self.revive(id).await,
            _ => self.read_past().await,
        }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = Id> {
        self.model.items.iter().filter(|(_, item)| item.ends.is_none()).map(|(id, _)| *id)
    }

    pub(super) fn element(&self, ids: impl Iterator<Item = Id>) -> Element {
        let id = self.any(ids).expect("a tenant has nodes");
        Element { id, cid: self.element_ids[&id].clone() }
    }

    /// The items with some more.
    pub(super) fn with<const N: usize>(&self, items: [(Id, Option<[Id; 2]>); N], number: i64) -> Items {
        let new = items.map(|(id, ends)| (id, Item { ends, text: words(number) }));
        self.model.items.clone().into_iter().chain(new).collect()
    }

    /// Sends a statement that has no effect once the epoch has risen. Its own parameters begin at `$2`.
    async fn request(&self, clauses: &str, arguments: &[Value]) -> Result<(), ClusterError> {
        let arguments = [&[text(&self.guard), Value::Integer(self.epoch)], arguments].concat();
        self.query(&format!("{GUARD} {clauses}"), &arguments).await.map(drop)
    }

    async fn write(&mut self, clauses: &str, arguments: &[Value], expected: Items) -> Verdict {
        let outcome = self.request(clauses, arguments).await;
        let effect = outcome.map_or_else(|error| self.effect_of(clauses, &error), |()| Ok(Effect::Done))?;
        self.settle(clauses, effect, expected).await
    }

    async fn create(&mut self, id: Id) -> Verdict {
        let expected = self.with([(id, None), (id + 1, Some([id, id + 2])), (id + 2, None)], id);
        let arguments = [Value::Integer(id), text(&words(id)), text(&secret(id).to_string())];
        self.write(CREATE, &arguments, expected).await
    }

    async fn link(&mut self, id: Id, ends: [Id; 2]) -> Verdict {
        let arguments =
            [Value::Integer(id), text(&words(id)), Value::Integer(ends[0]), Value::Integer(ends[1])];
        self.write(LINK, &arguments, self.with([(id, Some(ends))], id)).await
    }

    /// A pattern that binds `it` to the item `$2`. A node in its guard's partition then commits in one phase.
    fn pattern(&self, id: Id) -> String {
        let pattern = if self.model.items[&id].ends.is_some() { "()-[it]->()" } else { "(it)" };
        format!("MATCH {pattern} WHERE elementId(it) = $2")
    }

    async fn update(&mut self, number: i64) -> Verdict {
        let Element { id, cid } = self.element(self.model.items.keys().copied());
        let expected = self.with([(id, self.model.items[&id].ends)], number);
        let clauses = format!("{} SET it.text = $3", self.pattern(id));
        self.write(&clauses, &[text(&cid), text(&words(number))], expected).await
    }

    async fn delete(&mut self) -> Verdict {
        let Element { id, cid } = self.element(self.model.items.keys().copied());
        let clauses = format!("{} DETACH DELETE it", self.pattern(id));
        self.write(&clauses, &[text(&cid)], without(&self.model.items, id)).await
    }

    /// Single writes share their timestamps with other commits.
    async fn write_singly(&mut self, id: Id) -> Verdict {
        let node = self.element(self.nodes());
        match self.worker.below(4) {
            0 => {
                let expected = self.with([(node.id, None)], id);
                self.send(
                    SingleWrite::UpdateNode(node, Change::Set("text", Some(graph::Value::Words(id)))),
                    expected,
                )
                .await
            }
            1 => self.delete_singly(node.id).await,
            _ => self.create_singly(id).await,
        }
    }

    async fn create_singly(&mut self, id: Id) -> Verdict {
        let node = Entity::labelled("Item")
            .with(ID, graph::Value::Integer(id))
            .with("owner", graph::Value::Integer(self.worker.number.into()))
            .with("text", graph::Value::Words(id))
            .with("secret", graph::Value::Text(secret(id)));
        self.send(SingleWrite::CreateNode(node), self.with([(id, None)], id)).await
    }

    pub(super) async fn delete_singly(&mut self, id: Id) -> Verdict {
        let node = self.element([id].into_iter());
        self.send(SingleWrite::DeleteNode(node), without(&self.model.items, id)).await
    }

    async fn send(&mut self, write: SingleWrite, expected: Items) -> Verdict {
        let (what, request) = (format!("{write:?}"), self.worker.begin_turn().id);
        let effect = match singles::execute(&self.worker, request, &write).await {
            Ok(_) => Effect::Done,
            Err(error) if matches!(error.code(), ErrorCode::NotFound | ErrorCode::Deleted) => {
                return Err(Violation::new(Check::Invariant, format!("{what}: {error}")));
            }
            Err(error) => self.effect_of(&what, &error)?,
        };
        self.settle(&what, effect, expected).await
    }

    /// A single deletion leaves a node's edges in the store. The same content must not find them again, before or after its
    /// tombstone is purged.
    async fn revive(&mut self, id: Id) -> Verdict {
        let mut ends = [self.element(self.nodes()).id, id];
        ends.rotate_left(self.one_in(3).into());
        self.create_singly(id).await?;
        if !self.model.items.contains_key(&id) {
            return Ok(());
        }
        let element_id = [text(&self.element_ids[&id])];
        self.link(id + 1, ends).await?;
        self.delete_singly(id).await?;
        let waits =
            self.worker.has(Feature::Retention) && !self.model.items.contains_key(&id) && self.one_in(3);
        for _ in (0..PURGE_POLLS_MAX).take_while(|_| waits) {
            sleep(PURGE_POLL).await;
            if self.query("CALL db.history($0)", &element_id).await.is_ok_and(|versions| versions.is_empty())
            {
                self.count("revivals-after-a-purge");
                break;
            }
        }
        self.create_singly(id).await
    }

    /// Reverts a recent commit, by its name or by its timestamp.
    async fn revert(&mut self) -> Verdict {
        let commit = self.any(self.model.commits.iter().rev().take(3)).expect("there is one").clone();
        let selection = if self.one_in(2) { "$2" } else { "$3, $3 + 1" };
        let clauses = format!("CALL db.revert({selection}) YIELD kind RETURN kind");
        let outcome = self.request(&clauses, &[text(&commit.name), Value::Integer(commit.timestamp)]).await;
        let (what, planned) = (format!("{clauses} of {commit:?}"), commit.reverted(&self.model.items));
        let says = |words| outcome.as_ref().is_err_and(|error| error.what().contains(words));
        let effect = match &outcome {
            Ok(()) if planned.is_none() => {
                return Err(Violation::new(Check::Invariant, format!("{what} passes over a later change")));
            }
            Ok(()) => {
                self.count("reverts-beside-writers");
                Effect::Done
            }
            Err(_) if says("share the timestamp") && selection != "$2" => {
                self.count("shared-timestamps-refused");
                Effect::Nothing
            }
            Err(_) if says("in the way") && planned.is_none() => Effect::Nothing,
            Err(_) if says("does not fit") && self.worker.profile.bounds != 0 => Effect::Nothing,
            Err(error) => self.effect_of(&what, error)?,
        };
        self.settle(&what, effect, planned.unwrap_or_else(|| self.model.items.clone())).await
    }

    /// Erases the first node, so that a repetition would erase another.
    async fn erase(&mut self) -> Verdict {
        let (node, keeps_current) = (self.element(self.nodes().take(1)), self.one_in(4));
        let options = format!("{{historyOnly: {keeps_current}, {NO_WAIT}}}");
        let writes = self.one_in(4);
        let last = if writes { "CREATE (:Audit {erased: nodes})" } else { "RETURN nodes" };
        let clauses = format!("{FIRST_NODE} CALL db.erase(n, {options}) YIELD nodes {last}");
        self.failpoints.threaten_outage();
        let effect = match self.request(&clauses, &[]).await {
            Ok(()) => Effect::Done,
            Err(error) if writes && error.what().contains("may not write") => Effect::Nothing,
            Err(error) => self.effect_of(&clauses, &error)?,
        };
        if effect == Effect::Nothing {
            return self.settle(&clauses, effect, Items::new()).await;
        }
        if effect == Effect::Unknown {
            self.count("erasures-resumed");
            self.raise_epoch().await?;
            let (again, arguments) = (format!("CALL db.erase($0, {options})"), [text(&node.cid)]);
            self.retry(&again, || self.query(&again, &arguments)).await?;
        }
        let expected =
            if keeps_current { self.model.items.clone() } else { without(&self.model.items, node.id) };
        let snapshot = self.read(&clauses, &[&expected]).await?;
        self.model.advance(snapshot.timestamp, snapshot.items, None);
        if keeps_current {
            self.model.truncate(node.id);
        } else {
            self.model.erase(node.id);
        }
        self.count("erasures-beside-writers");
        Ok(())
    }

    /// Changes the schema or the retention, which must change no tenant's subgraph.
    async fn administer(&mut self) -> Verdict {
        let schema = SCHEMA_CHANGES.into_iter().filter(|_| self.worker.has(Feature::Constraints));
        let periods = ["duration('PT1S')", "duration('PT1S')", "duration('PT3S')", "null"];
        let retention = periods.into_iter().filter(|_| self.worker.has(Feature::Retention));
        let retention = retention.map(|period| format!("CALL db.retention.set({period})"));
        let Some(statement) = self.any(schema.map(str::to_owned).chain(retention)) else { return Ok(()) };
        self.query(&statement, &[])
            .await
            .map(drop)
            .or_else(|error| self.effect_of(&statement, &error).map(drop))
    }
}
