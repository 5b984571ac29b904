//! Scans a partition at a timestamp, so that an export of many pages and partitions reads one snapshot.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{
    Block, Cid, Kind, Marks,
    mvcc::{Found, Identity},
};
use kotoba_node::reads::context::ReadContext;
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::EntityKind,
    wire::{convert::properties_to_wire, entities::marks_to_wire},
};
use kotoba_txn::Timestamp;

use super::Serving;

impl Serving {
    pub(super) async fn scan_snapshot(
        &self,
        partition: PartitionId,
        kind: Kind,
        v1::ScanRequest { resume, limit, snapshot, .. }: v1::ScanRequest,
        context: ReadContext<'_>,
    ) -> Result<v1::ScanResponse, ClusterError> {
        let after = (!resume.is_empty()).then(|| resume.to_vec());
        let (found, resume) =
            self.transactions.scan_at(Timestamp(snapshot), partition, kind, after, limit).await?;
        let mut page = v1::ScanResponse {
            snapshot,
            done: resume.is_none(),
            resume: resume.unwrap_or_default().into(),
            ..Default::default()
        };
        let keys = self.keys_of_changed_nodes(&found, context).await?;
        for found in found {
            let (entity, marks) = describe(found, &keys)?;
            if marks != Marks::default() {
                page.marks.insert(entity.cid.clone(), marks_to_wire(marks));
            }
            page.entities.push(entity);
        }
        Ok(page)
    }

    /// Only a node's first block has its key. That never changes, so the latest state has it too.
    async fn keys_of_changed_nodes(
        &self,
        found: &[Found],
        context: ReadContext<'_>,
    ) -> Result<BTreeMap<Identity, String>, ClusterError> {
        let changed = found.iter().filter(|found| found.edge.is_none() && found.version != found.identity);
        let key_of = |node: Identity| {
            Box::pin(async move {
                let latest = self.reads.entity(Cid::from_digest(node), context).await?;
                Ok::<_, ClusterError>(match latest.map(|latest| latest.value.kind) {
                    Some(EntityKind::Node { key: Some(key) }) => Some((node, key)),
                    _ => None,
                })
            })
        };
        let keys = try_join_all(Vec::from_iter(changed.map(|node| key_of(node.identity)))).await?;
        Ok(keys.into_iter().flatten().collect())
    }
}

fn describe(found: Found, keys: &BTreeMap<Identity, String>) -> Result<(v1::Entity, Marks), ClusterError> {
    let text = |digest| Cid::from_digest(digest).to_string();
    let (block, marks) = Block::decode_with_marks(&found.block).map_err(|error| {
        let what = format!("the block of {} is damaged: {error}", text(found.identity));
        ClusterError::new(ErrorCode::Internal, what)
    })?;
    let (key, properties) = match block {
        Block::Node(first) => (first.key, first.properties),
        Block::Edge(first) => (None, first.properties),
        Block::Version(later) => (keys.get(&found.identity).cloned(), later.properties),
    };
    let mut entity = v1::Entity {
        cid: text(found.identity),
        version: text(found.version),
        kind: if found.edge.is_some() { Kind::Edge } else { Kind::Node }.name().to_owned(),
        key: key.unwrap_or_default(),
        generation: found.generation,
        properties: properties_to_wire(properties),
        ..v1::Entity::default()
    };
    if let Some(edge) = found.edge {
        (entity.label, entity.source, entity.target) = (edge.label, text(edge.source), text(edge.target));
    }
    Ok((entity, marks))
}
