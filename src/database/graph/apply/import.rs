//! The log entry that creates many entities at once, from feature level 10.
//!
//! It covers the common case of an import. If an entity is locked, constrained, deleted or changed, or lacks an endpoint, the whole
//! entry is refused and the importer falls back to single operations.

use bytes::Bytes;
use kotoba_base::hashed::HashSet;
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Outcome;

use crate::{
    Block, Cid, EdgeBlock, Kind, RequestId,
    apply::{Applying, ROWS_PER_ENTRY},
    model::command::{self, KIND_IMPORT},
    state::{
        rows::{self, Creation},
        session::Request,
        stored::{Stored, decode_storable},
        transaction::fingerprint,
    },
};

/// The first blocks in one request, their bytes, and the bytes of each.
pub const BATCH_BLOCKS_MAX: usize = 16_384;
pub const BATCH_BYTES_MAX: usize = 4 << 20;
pub const BLOCK_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub struct ImportEntry<'b> {
    /// The edges' targets were found in the generations that the blocks name. If not, only a retry succeeds, with its first outcome.
    pub are_targets_live: bool,
    pub blocks: Vec<&'b [u8]>,
}

impl<'b> ImportEntry<'b> {
    /// A client has one batch in flight, so a request acknowledges all before it.
    pub fn encode(&self, client_id: &str, request: RequestId) -> Bytes {
        let bytes = self.blocks.iter().map(|block| block.len() + 4).sum();
        let mut out = command::session_bytes(KIND_IMPORT, client_id, request, request, bytes);
        out.push(self.are_targets_live.into());
        for block in &self.blocks {
            out.extend((block.len() as u32).to_le_bytes());
            out.extend_from_slice(block);
        }
        out.into()
    }

    pub(crate) fn decode(payload: &'b [u8]) -> Option<(Request<'b>, Self)> {
        let (client_id, request_id, acked_below, body) = command::split_session(KIND_IMPORT, payload)?;
        let (&flag, mut rest) =
            body.split_first().filter(|(flag, _)| **flag <= 1 && !client_id.is_empty())?;
        let (request, mut blocks) =
            (Request::new(client_id, request_id, acked_below, fingerprint(rest)), Vec::new());
        while !rest.is_empty() {
            let length = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?) as usize;
            blocks.push(rest.split_off(..length).filter(|_| length <= BLOCK_BYTES_MAX)?);
        }
        Some((request, Self { are_targets_live: flag == 1, blocks }))
    }
}

impl Applying<'_> {
    pub(crate) fn import(&mut self, entry: &ImportEntry<'_>) -> Result<Outcome, StoreError> {
        if self.is_sealed() {
            return Ok(Outcome::Unfinished);
        }
        if !entry.are_targets_live {
            return Ok(Outcome::Refused);
        }
        let (mut new, mut seen) = (Vec::with_capacity(entry.blocks.len()), HashSet::default());
        let mut targets = HashSet::default();
        for &block in &entry.blocks {
            let cid = Cid::of(block);
            let (key, edge) = match decode_storable(block) {
                Ok(Block::Node(_)) => (rows::node_key(self.group, cid), None),
                Ok(Block::Edge(edge)) if self.can_connect(&edge, &mut targets)? => {
                    (rows::out_key(self.group, edge.source, &edge.label, cid), Some(edge))
                }
                _ => return Ok(Outcome::Refused),
            };
            if self.holder_of(&key)?.is_some() {
                return Ok(Outcome::Refused);
            }
            match Stored::edge_at(cid, key, |key| self.overlay.peek(key))? {
                Some(stored) if stored.head.version.is_none() => {}
                None if !self.defined.guard.requires_check(
                    edge.as_ref().map(|edge| &*edge.label),
                    None,
                    block,
                )? =>
                {
                    new.extend(seen.insert(cid).then_some((cid, block, edge)));
                }
                _ => return Ok(Outcome::Refused),
            }
        }

        self.prepare_single_write(false)?;
        self.overlay.reserve(new.len() * ROWS_PER_ENTRY);
        let (when, created) = (self.when(self.clock), new.len() as u32);
        let kind = |edge: &Option<EdgeBlock>| if edge.is_some() { Kind::Edge } else { Kind::Node };
        let mut changes = Vec::from_iter(new.iter().map(|(cid, _, edge)| (*cid, kind(edge))));
        // Change rows in key order are appended to their memtable.
        changes.sort_unstable_by_key(|(cid, _)| *cid);
        changes.into_iter().for_each(|(cid, kind)| self.log_change(cid, kind, when, None));
        for (cid, block, edge) in new {
            let creation = Creation { when, id: self.assign_id() };
            if let Some(edge) = &edge {
                let first = (cid, Bytes::copy_from_slice(block));
                Stored::begin_edge(
                    self.group,
                    first,
                    edge,
                    creation,
                    self.activation,
                    &mut self.overlay,
                    &mut self.digest,
                );
            } else {
                Stored::write_node(self.group, cid, block, creation, &mut self.overlay, &mut self.digest);
                self.live_nodes.add(cid);
            }
        }
        Ok(Outcome::Imported(created, self.clock))
    }

    /// `targets` are those that the entry's earlier edges have had checked.
    fn can_connect(
        &mut self,
        edge: &EdgeBlock,
        targets: &mut HashSet<(Cid, u64)>,
    ) -> Result<bool, StoreError> {
        Ok(self.check_source(edge)? == Ok(edge.source_generation)
            && (!targets.insert((edge.target, edge.target_generation.0)) || self.check_target(edge)?.is_ok()))
    }
}
