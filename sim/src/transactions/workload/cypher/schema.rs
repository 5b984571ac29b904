//! Creates and drops a unique key beside the transactions, by the production protocol.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use kotoba_db_cluster::{graph::mvcc::ReadOp, placement::PartitionId, txn::Outcome};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_isolation::constraints::{
    catalogue::{Catalogue, Rule},
    change::{self, SchemaEnvironment},
};
use kotoba_query::{EntityKind, Index, SchemaChange};

use super::{Client, Run, constraints, environment::Mailbox, session};
use crate::{
    check::Verdict,
    transactions::{
        faults,
        node::{propose, reader},
    },
};

const NAME: &str = "key";

/// A node that changes the schema.
pub(super) struct SchemaClient<'a> {
    pub(super) client: &'a Client,
    pub(super) run: &'a Run,
}

/// Drops and creates the key in turns. A change may be abandoned at any step.
pub(super) async fn change_repeatedly(client: Client, run: Rc<Run>) {
    let (schema, sim) = (SchemaClient { client: &client, run: &run }, &client.sim);
    for _ in 0..client.one_of(&[1, 2, 3]) {
        client.next_turn();
        sim.sleep(client.below(3_000) as u64).await;
        // A transaction that begins just before the change, and has read nothing yet.
        session::fresh_snapshot(&client, &run, &Mailbox::new(&run.node)).await;
        let until = sim.now() + client.one_of(&[1 << 32, 1 << 32, 1 << 32, 100, 400]);
        if sim.unless(|world| world.time > until, schema.toggle_key()).await.is_none() {
            schema.resume().await;
        }
    }
}

/// May hold a transaction until the key is no longer enforced. Returns whether that has happened meanwhile.
pub(super) async fn hold_until_dropped(client: &Client, run: &Run) -> bool {
    let is_dropped = || run.node.state().constraints.enforced.is_empty();
    if is_dropped() {
        return false;
    }
    faults::hold(&client.sim, 200, |_| is_dropped()).await;
    is_dropped()
}

impl SchemaClient<'_> {
    /// Drops the key if it exists, and else creates it.
    pub(super) async fn toggle_key(&self) {
        let index = Index {
            name: NAME.into(),
            label: "A".into(),
            properties: vec!["x".into()],
            is_unique: true,
            is_required: false,
            progress: 0.0,
        };
        self.edit(|catalogue| {
            let change = match catalogue.rules.is_empty() {
                true => SchemaChange::Create { index: index.clone(), if_missing: false },
                false => SchemaChange::Drop { name: NAME.into(), if_there: false },
            };
            catalogue.change(EntityKind::Node, &change);
        });
        self.resume().await;
    }

    pub(super) async fn resume(&self) {
        let catalogue = self.run.node.state().catalogue.clone();
        if let Err(error) = change::resume(self, &catalogue).await {
            assert_eq!(error.code(), ErrorCode::Constraint, "a schema change has failed: {error}");
        }
    }

    /// No change is left unfinished, and every constraint holds.
    pub(super) async fn audit(&self) -> Verdict {
        let catalogue = self.run.node.state().catalogue.clone();
        ensure!(catalogue.is_settled(), Liveness, "a schema change has not ended: {catalogue:?}");
        for rule in &catalogue.rules {
            let violation = self.first_violation(rule).await;
            ensure!(matches!(violation, Ok(None)), Invariant, "a constraint does not hold: {violation:?}");
        }
        Ok(())
    }

    fn edit(&self, change: impl FnOnce(&mut Catalogue)) -> Catalogue {
        let mut node = self.run.node.state();
        change(&mut node.catalogue);
        node.constraints = Arc::new(node.catalogue.in_force());
        let mut keys = self.run.key_history.borrow_mut();
        self.client.sim.with(|world| keys.on_constraints(&node.constraints, &world.history));
        node.catalogue.clone()
    }
}

impl SchemaEnvironment for SchemaClient<'_> {
    fn catalogue(&self) -> Result<Catalogue, ClusterError> {
        Ok(self.run.node.state().catalogue.clone())
    }

    async fn change_catalogue(
        &self,
        change: impl FnMut(&mut Catalogue) + Send,
    ) -> Result<Catalogue, ClusterError> {
        faults::delay(&self.client.sim).await;
        Ok(self.edit(change))
    }

    fn partitions(&self) -> Vec<PartitionId> {
        self.client.partitions().map(|partition| PartitionId(partition as u32)).collect()
    }

    async fn define(&self, partitions: &[PartitionId], entry: &Bytes) -> Result<Vec<Outcome>, ClusterError> {
        let mut outcomes = Vec::new();
        for partition in partitions {
            faults::hold_until_commit(&self.client.sim, 300).await;
            let proposal = constraints::definition(partition.0 as usize, entry.clone());
            outcomes.push(propose::outcome(&self.client.sim, &proposal).await);
        }
        Ok(outcomes)
    }

    async fn pause(&self, _retries: u32) -> Result<(), ClusterError> {
        self.client.sim.sleep(150).await;
        Ok(())
    }

    async fn admit_everywhere(&self) -> Result<(), ClusterError> {
        let timestamp = self.run.node.allocate_timestamp(&self.client.sim).await;
        let mut fresh = self.run.node.reader(self.client, timestamp);
        for partition in self.client.partitions() {
            fresh.page(partition, &reader::request(ReadOp::Nodes(Vec::new()), timestamp)).await;
        }
        Ok(())
    }

    async fn first_violation(&self, rule: &Rule) -> Result<Option<ClusterError>, ClusterError> {
        session::first_violation(self.client, self.run, rule).await
    }
}
