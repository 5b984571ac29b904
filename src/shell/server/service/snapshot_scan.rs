//! Scans a partition at a timestamp, so that an export of many pages and partitions reads one snapshot.

use futures_util::future::try_join_all;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{Block, Cid, Kind, Marks, mvcc::Found};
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
        for (entity, marks) in
            try_join_all(Vec::from_iter(found.into_iter().map(|found| self.describe(found, context)))).await?
        {
            if marks != Marks::default() {
                page.marks.insert(entity.cid.clone(), marks_to_wire(marks));
            }
            page.entities.push(entity);
        }
        Ok(page)
    }

    async fn describe(
        &self,
        found: Found,
        context: ReadContext<'_>,
    ) -> Result<(v1::Entity, Marks), ClusterError> {
        let (cid, text) = (Cid::from_digest(found.identity), |digest| Cid::from_digest(digest).to_string());
        let (block, marks) = Block::decode_with_marks(&found.block).map_err(|error| {
            ClusterError::new(ErrorCode::Internal, format!("the block of {cid} is damaged: {error}"))
        })?;
        let (key, properties) = match block {
            Block::Node(first) => (first.key, first.properties),
            Block::Edge(first) => (None, first.properties),
            Block::Version(later) if found.edge.is_some() => (None, later.properties),
            // Only a node's first block has its key. That never changes, so the latest state has it too.
            Block::Version(later) => {
                match self.reads.entity(cid, context).await?.map(|latest| latest.value.kind) {
                    Some(EntityKind::Node { key }) => (key, later.properties),
                    _ => (None, later.properties),
                }
            }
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
}
