//! The build side of a hash join: the entities of a scan, by the values of some expressions.
//!
//! The first batch of probes is hashed itself, and the scan keeps only what matches it. A join that sees a second batch hashes the
//! whole scan once, if that fits in memory. Otherwise it goes on as for the first, so that it never needs to spill.

use std::{cell::RefCell, ops::Range, sync::Arc};

use kotoba_base::hashed::HashMap;

use super::{
    super::{
        Halt,
        batch::{Batch, Column},
        entities::Detail,
        keys::{ABSENT, KeyTable},
        vector::Evaluator,
    },
    Step,
    scan::Pages,
};
use crate::{
    model::error::Error,
    plan::{Expr, Seek},
    projection::DenseId,
};

const NAME: &str = "A hash join";
/// Bytes of an entity in a table, about, and the part of a statement's memory that a table of a whole scan may take.
const ENTITY_BYTES: u64 = 256;
const SHARE: u64 = 4;

/// The number of a null key in a speculative join, where it may stand for an error.
const NULL_KEY: u32 = ABSENT - 1;

/// What each join of a statement has built. It outlives the runs of a subquery.
#[derive(Debug, Default)]
pub(crate) struct JoinTables(RefCell<HashMap<usize, Option<JoinTable>>>);

#[derive(Debug)]
pub(super) struct JoinTable {
    keys: KeyTable,
    is_whole: bool,
    /// The pages that are still to be read, and the entities that have been taken from them.
    pages: Option<Pages>,
    unread: Vec<DenseId>,
    /// Each entity after the number of its key. Sorted when all are there.
    pub(super) entries: Arc<Vec<(u32, DenseId)>>,
}

impl JoinTable {
    /// The table for a batch of probes.
    pub(super) fn take(seek: &Seek, probes: &[Column], count: usize, step: Step<'_>) -> Result<Self, Error> {
        let (run, pages) = (step.run, Pages::new(&seek.scan, step.run.projection()));
        let earlier = run.join_tables.0.borrow_mut().insert(step.place, None);
        let fits = pages.members(run.projection().table(seek.scan.kind)) * ENTITY_BYTES
            <= run.meter.bytes_max() as u64 / SHARE;
        let is_whole = match earlier {
            Some(Some(table)) => return Ok(table),
            earlier => earlier.is_some() && fits,
        };
        let mut keys = KeyTable::default();
        if !is_whole {
            keys.assign(&vec![0; count], probes, NAME, &run.meter)?;
            keys.is_frozen = true;
        }
        Ok(Self { keys, is_whole, pages: Some(pages), unread: Vec::new(), entries: Arc::default() })
    }

    /// Hashes some more entities. Returns whether the table is complete.
    pub(super) fn build(&mut self, seek: &Seek, step: Step<'_>) -> Result<bool, Halt> {
        let (run, kind) = (step.run, seek.scan.kind);
        let Some(pages) = &mut self.pages else { return Ok(true) };
        while self.unread.len() < run.batch && pages.read(run.projection().table(kind), &mut self.unread) {}
        if self.unread.is_empty() {
            run.meter.tick(4 * self.entries.len())?;
            Arc::make_mut(&mut self.entries).sort_unstable();
            (self.pages, self.keys.is_frozen) = (None, true);
            return Ok(true);
        }
        let mut batch = Batch::of_length(self.unread.len());
        batch.set(seek.scan.slot, Column::Entities(kind, self.unread.clone()));
        let key = |key| Ok(Evaluator { run, batch: &batch }.detailed(key, Detail::Identity)?.into_owned());
        let keys = seek.keys.iter().map(key).collect::<Result<Vec<_>, Halt>>()?;
        let (numbers, before) =
            (self.keys.assign(&batch.origins, &keys, NAME, &run.meter)?, self.entries.len());
        let (keeps_all, may_fail) = (seek.is_speculative(), matches!(seek.keys[..], [Expr::Speculative(..)]));
        let numbers = numbers
            .into_iter()
            .enumerate()
            .map(|(row, number)| if may_fail && keys[0].is_null(row) { NULL_KEY } else { number });
        let found = numbers.zip(self.unread.drain(..)).filter(|(number, _)| keeps_all || *number != ABSENT);
        Arc::make_mut(&mut self.entries).extend(found);
        self.keys.memory.add(
            (self.entries.len() - before) * 2 * size_of::<(u32, DenseId)>(),
            NAME,
            &run.meter,
        )?;
        Ok(false)
    }

    /// The entries that match each probe.
    pub(super) fn probe(
        &mut self,
        probes: &[Column],
        count: usize,
        step: Step<'_>,
    ) -> Result<Vec<Range<usize>>, Error> {
        let numbers = self.keys.assign(&vec![0; count], probes, NAME, &step.run.meter)?;
        Ok(numbers
            .into_iter()
            .map(|number| if number == ABSENT { 0..0 } else { self.range(number) })
            .collect())
    }

    fn range(&self, number: u32) -> Range<usize> {
        let start = self.entries.partition_point(|(own, _)| *own < number);
        start..start + self.entries[start..].partition_point(|(own, _)| *own == number)
    }

    /// The entries whose key may have failed.
    pub(super) fn null_keys(&self) -> Range<usize> {
        self.range(NULL_KEY)
    }

    /// Keeps a table of the whole scan for later batches.
    pub(super) fn put_back(mut self, step: Step<'_>) {
        if self.is_whole {
            step.run.join_tables.0.borrow_mut().insert(step.place, Some(self));
        } else {
            self.keys.clear(&step.run.meter);
        }
    }
}
