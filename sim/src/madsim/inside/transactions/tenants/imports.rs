//! A tenant imports a node and its edges in batches, deletes the node, and repeats the first batch.

use bytes::Bytes;
use kotoba_db_cluster::{
    client::v1,
    graph::{Cid, EdgeBlock, Generation, Marks, NodeBlock, Properties, Value},
};

use super::{Effect, Tenant, model::Items, operations::words};
use crate::{
    check::{Check, Verdict, Violation},
    serial::graph::Id,
};

impl Tenant {
    pub(super) async fn import(&mut self, id: Id) -> Verdict {
        let owner = self.worker.number.into();
        let properties = |own| {
            Properties::from([
                ("id".into(), Value::Int(own)),
                ("owner".into(), Value::Int(owner)),
                ("text".into(), Value::String(words(id))),
            ])
        };
        let marks = Marks { labels: ["Item".to_owned()].into(), ..Marks::default() };
        let node = NodeBlock { key: None, properties: properties(id) }
            .encode_with(&marks)
            .expect("its values are plain");
        let other = self.element(self.nodes());
        if !self.send_batch(id, vec![node.clone(); 2], self.with([(id, None)], id)).await? {
            return Ok(());
        }
        // The other node may be in a later generation. Then the batch must be refused.
        let edge = |own| EdgeBlock {
            label: "LINK".into(),
            source: Cid::of(&node),
            target: other.cid.parse().expect("an element id is a CID"),
            source_generation: Generation::FIRST,
            target_generation: Generation::FIRST,
            properties: properties(own),
        };
        let edges = [id + 1, id + 2].map(|own| edge(own).encode().expect("its values are plain"));
        self.send_batch(
            id + 1,
            edges.into(),
            self.with([id + 1, id + 2].map(|own| (own, Some([id, other.id]))), id),
        )
        .await?;
        if self.one_in(2) {
            return Ok(());
        }
        self.delete_singly(id).await?;
        if self.send_batch(id, vec![node; 2], self.model.items.clone()).await? {
            self.count("import-batches-repeated");
            return Ok(());
        }
        Err(Violation::new(
            Check::ExactlyOnce,
            format!("the repeated batch of node {id} has another outcome"),
        ))
    }

    /// Repeats a batch for one partition until it has an outcome. Returns whether that has created anything.
    async fn send_batch(&mut self, id: Id, blocks: Vec<Bytes>, expected: Items) -> Result<bool, Violation> {
        let request = &v1::ImportBatchRequest { client_id: format!("import-{id}"), request_id: 1, blocks };
        let send = || {
            self.worker
                .client
                .call_load(|mut service| async move { service.import_batch(request.clone()).await })
        };
        let is_created = self.retry("a batch", send).await?.created > 0;
        self.settle("a batch", if is_created { Effect::Done } else { Effect::Nothing }, expected)
            .await
            .map(|()| is_created)
    }
}
