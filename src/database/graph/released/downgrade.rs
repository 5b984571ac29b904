//! Exports a partition of a later feature level in the snapshot format of release 0.1, for that release's `backup`.
//!
//! Blocks cannot be rewritten, because their CIDs name entities: one that 0.1 cannot decode prevents the export. Timestamps,
//! transaction records and the reports in remembered outcomes are left out.

use std::ops::ControlFlow;

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Position};
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError, Visitor};
use kotoba_txn::Timestamp;

use crate::{
    Block, Marks,
    command::Fingerprint,
    content,
    digest::row_sum,
    layout::State,
    mvcc::reader::MvccReader,
    outcome::encode_outcome,
    rows::{self, CLOCK, INTENT, LABELLED, LEVEL, OUTCOME, RETIRED},
    single::Report,
    snapshot::{DiscardRows, Export, SnapshotHeader},
    stored::Builder,
};

/// Bytes that one step of the first pass reads.
const STEP_BYTES: usize = 256 << 10;

/// Why a partition has no snapshot of release 0.1.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[doc(hidden)]
pub enum DowngradeError {
    #[error("has node labels, typed values or relationships with keys")]
    NewerBlocks,
    /// That format has no timestamps to cut all partitions at.
    #[error("is being written while transactions run")]
    Concurrent,
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The chunks of the snapshot. Its header holds the digest, so a first pass reads the whole partition; each step of that pass
/// yields an empty chunk, which keeps a client waiting.
#[expect(missing_debug_implementations, reason = "not a part of the public API")]
pub struct Downgrade<V> {
    view: ReleasedView<V>,
    group: GroupId,
    position: Position,
    latest: Timestamp,
    builder: Builder,
    /// The last key of the first pass.
    after: Option<Vec<u8>>,
    export: Option<Export<ReleasedView<V>>>,
}

impl<V: ReadView + Clone> Downgrade<V> {
    /// Begins the export of a partition that has no locks, and no version with a timestamp above `latest`.
    pub fn new(view: V, group: GroupId, latest: Timestamp) -> Result<Self, DowngradeError> {
        let position = rows::applied(&view, group)?.ok_or(StoreError::NoState(group.0))?.position;
        for (table, error) in [
            (LABELLED, DowngradeError::NewerBlocks),
            (RETIRED, DowngradeError::NewerBlocks),
            (INTENT, DowngradeError::Concurrent),
        ] {
            if content::plain(&view, group, table..=table, None, &mut |_, _| ControlFlow::Break(()))?
                .is_break()
            {
                return Err(error);
            }
        }
        let (view, builder) = (ReleasedView(view), Builder::new(group, true));
        Ok(Self { view, group, position, latest, builder, after: None, export: None })
    }

    fn step(&mut self) -> Result<(), DowngradeError> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        content::scan(&self.view, self.group, self.after.as_deref(), &mut |key, value| {
            items.push((key.to_vec(), Bytes::copy_from_slice(value)));
            bytes += key.len() + value.len();
            if bytes < STEP_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let reader = MvccReader::new(&self.view.0, self.group, Timestamp(self.latest.0.saturating_add(1)))?;
        for (key, value) in &items {
            let Some((entity, index)) = content::split_key(key) else {
                self.builder.sums.add(row_sum(key, value));
                continue;
            };
            let item = rows::VersionItem::parse(value)?;
            let block = item.block;
            if Marks::may_be_in(block)
                && Block::decode_with_marks(block).is_ok_and(|(_, marks)| !marks.is_empty())
            {
                return Err(DowngradeError::NewerBlocks);
            }
            if !reader.sees(item.when(index)) {
                return Err(DowngradeError::Concurrent);
            }
            self.builder.take_row(entity, index, value, &mut DiscardRows)?;
        }
        self.after = items.pop().map(|(key, _)| key);
        if bytes < STEP_BYTES {
            let digest = self.builder.sums.released.expect("the builder was asked for it");
            let header = SnapshotHeader { group: self.group, position: self.position, digest };
            let state = State::Released { content: self.builder.sums.content };
            self.export = Some(Export::new(self.view.clone(), state, header));
        }
        Ok(())
    }
}

impl<V: ReadView + Clone> Iterator for Downgrade<V> {
    type Item = Result<Bytes, DowngradeError>;

    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.export {
            Some(export) => export.next().map(|chunk| Ok(chunk?)),
            None => Some(self.step().map(|()| Bytes::new())),
        }
    }
}

/// A view whose scans hide the bookkeeping that release 0.1 lacks. Exports read those tables by scans only.
#[derive(Clone)]
struct ReleasedView<V>(V);

impl<V: ReadView> ReadView for ReleasedView<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.0.scan(range, order, &mut |key, row| match rows::table_of(key) {
            Some(LEVEL | CLOCK..) => ControlFlow::Continue(()),
            Some(OUTCOME) => visit(key, without_report(row).as_deref().unwrap_or(row)),
            _ => visit(key, row),
        })
    }
}

/// `None` for a transaction's outcome. That stays, because its session counts it; no request to release 0.1 can recall it.
fn without_report(row: &[u8]) -> Option<Vec<u8>> {
    let (fingerprint, outcome) = row.split_at_checked(size_of::<Fingerprint>())?;
    let mut row = fingerprint.to_vec();
    encode_outcome(&Report::decode(outcome)?.0, &mut row);
    Some(row)
}
