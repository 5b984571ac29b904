//! Finds entities by values: in a sorted index, or by a hash join.

use std::{borrow::Cow, cmp::Ordering, ops::Range, sync::Arc};

use super::{
    super::{
        Halt, Run,
        batch::{Batch, Column},
        entities::Detail,
        inbox::Inbox,
        keys::{KeyTable, first_rows},
        vector::Evaluator,
    },
    Step,
    hash_join::JoinTable,
    scan::Pages,
};
use crate::{
    graph::Condition,
    model::{compare::equal, error::Error, meter::MemoryReservation, value::Value},
    plan::{Expr, IndexOrder, IndexScan, Seek},
    projection::{Bounds, DenseId},
};

const NAME: &str = "A look-up by values";
/// Rows of the first output. A `LIMIT` may want no more.
const FIRST_ROWS: usize = 32;

/// Entities, each after the number of its key.
type Entries = Arc<Vec<(u32, DenseId)>>;

#[derive(Debug, Default)]
pub(crate) struct Seeking {
    input: Batch,
    probes: Probes,
    /// The table of a hash join, while it is built.
    table: Option<JoinTable>,
    /// What a hash join or a short range has found. `None`: the ranges are those of the seek's index.
    entries: Option<Entries>,
    /// For each probe, the entries that have not been passed on yet.
    ranges: Vec<Range<usize>>,
    next: usize,
    output_rows: usize,
}

/// The keys that the rows of a batch seek.
#[derive(Debug, Default)]
struct Probes {
    rows: Vec<u32>,
    keys: Vec<Column>,
    /// The lower bound, the upper bound and the prefix.
    bounds: [Option<Column>; 3],
    /// The input rows for which a speculative value may have failed.
    failed_rows: Vec<u32>,
    memory: MemoryReservation,
}

impl Seeking {
    pub(super) fn advance(
        &mut self,
        inbox: &mut Inbox,
        seek: &Seek,
        step: Step<'_>,
    ) -> Result<Option<Batch>, Halt> {
        let run = step.run;
        if self.next == self.ranges.len() && self.table.is_none() {
            self.probes.memory.release(&run.meter);
            let is_light = || !seek.is_one_of && seek.values.iter().all(Expr::is_light);
            let Some((input, probes)) =
                inbox.evaluate(is_light, run, |batch| Probes::of(seek, Evaluator { run, batch }))?
            else {
                return Ok(None);
            };
            (self.input, self.probes, self.next, self.ranges) = (input, probes, 0, Vec::new());
            match &seek.index {
                _ if !self.probes.failed_rows.is_empty() => {
                    run.reads.scan(&seek.scan, step);
                    self.table =
                        Some(JoinTable::take(seek, &self.probes.keys, self.probes.rows.len(), step)?);
                }
                Some(index) => {
                    self.ranges = self.probes.seek(index, run)?;
                    self.entries = self.read_short_range(seek, index, step)?;
                    if self.entries.is_none() && !self.is_ordered_scan(seek) {
                        self.probes.record(seek, Some(index), None, step);
                    }
                }
                None if self.probes.rows.is_empty() => {}
                None => {
                    self.probes.record(seek, None, None, step);
                    self.table =
                        Some(JoinTable::take(seek, &self.probes.keys, self.probes.rows.len(), step)?);
                }
            }
        }
        if let Some(table) = &mut self.table
            && !table.build(seek, step)?
        {
            return Ok(Some(Batch::default()));
        }
        if let Some(mut table) = self.table.take() {
            self.ranges = table.probe(&self.probes.keys, self.probes.rows.len(), step)?;
            self.entries = Some(Arc::clone(&table.entries));
            if seek.is_speculative() && run.env().memo.has_failed_speculation.get() {
                self.join_failures(&table);
            }
            table.put_back(step);
        }
        Ok(Some(self.pass_on(seek, step)?))
    }

    /// Joins each key or value that has failed with the whole other side. The filter raises the error if such a row is a match otherwise.
    fn join_failures(&mut self, table: &JoinTable) {
        let Probes { rows, failed_rows, .. } = &mut self.probes;
        let mut joined = Vec::from_iter(rows.iter().copied().zip(self.ranges.drain(..)));
        joined.extend(rows.iter().map(|row| (*row, table.null_keys())));
        joined.extend(failed_rows.iter().map(|row| (*row, 0..table.entries.len())));
        joined.sort_by_key(|(row, _)| *row);
        (*rows, self.ranges) = joined.into_iter().unzip();
    }

    /// Replaces a scan of the `ordered` index by the sorted entities of [`Seek::range`], if sorting them is cheaper than passing
    /// the others.
    fn read_short_range(
        &mut self,
        seek: &Seek,
        ordered: &IndexScan,
        step: Step<'_>,
    ) -> Result<Option<Entries>, Halt> {
        let run = step.run;
        let (Some(range), [scanned]) = (&seek.range, &mut self.ranges[..]) else { return Ok(None) };
        let bounds = bound_columns(Some(range), Evaluator { run, batch: &self.input })?;
        let probe = Probes { rows: vec![0], bounds, ..Probes::default() };
        let ranks = probe.seek(range, run)?.remove(0);
        if ranks.len().saturating_pow(2) > scanned.len() * IndexScan::TOP_ROWS as usize {
            return Ok(None);
        }
        probe.record(seek, Some(range), None, step);
        run.meter.tick(32 * ranks.len())?;
        let found = sorted_index(range, run).entries.iter_from(ranks.start).take(ranks.len());
        let mut ids = ordered.key.sorted(run.projection().table(seek.scan.kind), found.map(|entry| entry.id));
        if ordered.order == Some(IndexOrder::Descending) {
            ids.reverse();
        }
        *scanned = 0..ids.len();
        Ok(Some(Arc::new(ids.into_iter().map(|id| (0, id)).collect())))
    }

    /// Whether it reads one range in the order of a `Top`, which may not want the rest. That read is recorded as it proceeds.
    fn is_ordered_scan(&self, seek: &Seek) -> bool {
        self.entries.is_none()
            && self.ranges.len() == 1
            && seek.index.as_ref().is_some_and(|index| index.order.is_some())
    }

    /// Records an ordered scan up to the last of the `passed` entries, or whole if it has ended.
    fn record_ordered_scan(&self, seek: &Seek, passed: usize, step: Step<'_>) {
        let (Some(index), [rest]) = (&seek.index, &self.ranges[..]) else { return };
        let last = (passed > 0 && (!rest.is_empty() || mutant!(ExhaustedScanOmitsTail))).then(|| match index
            .order
        {
            Some(IndexOrder::Descending) => (rest.end, Ordering::Less),
            _ => (rest.start - 1, Ordering::Greater),
        });
        let entries = &sorted_index(index, step.run).entries;
        let last = last.and_then(|(rank, unread)| Some((entries.get(rank)?.value(seek.keys.len()), unread)));
        self.probes.record(seek, Some(index), last.as_ref(), step);
    }

    fn pass_on(&mut self, seek: &Seek, step: Step<'_>) -> Result<Batch, Error> {
        let (run, projection) = (step.run, step.run.projection());
        let index = seek
            .index
            .as_ref()
            .filter(|_| self.entries.is_none())
            .map(|index| (sorted_index(index, run), index.order == Some(IndexOrder::Descending)));
        self.output_rows =
            (4 * self.output_rows).max(bound!(FIRST_ROWS).max(self.ranges.len())).min(run.batch);
        let (mut rows, mut ids) = (Vec::new(), Vec::new());
        while let Some(range) = self.ranges.get_mut(self.next).filter(|_| ids.len() < self.output_rows) {
            let row = self.probes.rows[self.next];
            let count = if step.is_wanted(&self.input, row as usize) {
                range.len().min(self.output_rows - ids.len())
            } else {
                0
            };
            match index {
                Some((index, true)) => {
                    let start = ids.len();
                    range.end -= count;
                    ids.extend(index.entries.iter_from(range.end).take(count).map(|entry| entry.id));
                    ids[start..].reverse();
                }
                Some((index, false)) => {
                    ids.extend(index.entries.iter_from(range.start).take(count).map(|entry| entry.id));
                }
                None => {
                    let found = self.entries.iter().flat_map(|entries| &entries[range.start..][..count]);
                    ids.extend(found.map(|(_, id)| *id));
                }
            }
            range.start += if matches!(index, Some((_, true))) { 0 } else { count };
            rows.resize(ids.len(), row);
            self.next += usize::from(range.start == range.end || count == 0);
        }
        run.meter.tick(ids.len())?;
        run.count_hits(step.place, ids.len());
        if self.is_ordered_scan(seek) {
            self.record_ordered_scan(seek, ids.len(), step);
        }
        run.reads.found(&seek.scan, &ids, step);
        if seek.index.as_ref().is_some_and(|index| seek.scan.tags[..] != *index.key.tag.as_slice()) {
            let (pages, table) = (Pages::new(&seek.scan, projection), projection.table(seek.scan.kind));
            (rows, ids) = rows.into_iter().zip(ids).filter(|(_, id)| pages.has(table, *id)).unzip();
        }
        Ok(step.joined(&self.input, &rows, [(seek.scan.slot, seek.scan.kind, ids)]))
    }
}

fn sorted_index<'r>(index: &IndexScan, run: &'r Run) -> &'r crate::projection::SortedIndex {
    run.projection().index(&index.key).expect("a plan is made anew when an index is dropped")
}

/// The lower bound, the upper bound and the prefix of an index scan.
fn bound_columns(index: Option<&IndexScan>, evaluator: Evaluator<'_>) -> Result<[Option<Column>; 3], Halt> {
    let bounds =
        index.map_or([None; 3], |index| [&index.lower, &index.upper, &index.prefix].map(Option::as_ref));
    let mut columns = [None, None, None];
    for (column, bound) in columns.iter_mut().zip(bounds) {
        *column = match bound.map(|bound| evaluator.detailed(bound, Detail::Identity)).transpose() {
            // The filter behind the seek fails too, if any row reaches it.
            Err(Halt::Error(error)) if error.code.starts_with("Neo.ClientError.Statement") => None,
            bound => bound?.map(Cow::into_owned),
        };
    }
    Ok(columns)
}

impl Probes {
    fn of(seek: &Seek, evaluator: Evaluator<'_>) -> Result<Self, Halt> {
        let value = |value| Ok(evaluator.detailed(value, Detail::Identity)?.into_owned());
        let keys = seek.values.iter().map(value).collect::<Result<Vec<_>, Halt>>()?;
        let bounds = bound_columns(seek.index.as_ref(), evaluator)?;
        let mut probes =
            Self { rows: (0..evaluator.batch.len() as u32).collect(), keys, bounds, ..Self::default() };
        if evaluator.run.env().memo.has_failed_speculation.get() {
            let sides = || seek.values.iter().zip(&probes.keys);
            let has_failed = |row: &u32| {
                sides().any(|(value, column)| {
                    matches!(value, Expr::Speculative(..)) && column.is_null(*row as usize)
                })
            };
            probes.failed_rows = probes.rows.iter().copied().filter(has_failed).collect();
        }
        if seek.is_one_of {
            probes.unwind_last_key(evaluator.run)?;
        }
        // Null and NaN equal nothing, also inside a list.
        let can_match = |key: &Column, probe: usize| {
            matches!(key, Column::Integers(_)) || {
                let value = key.value(probe);
                equal(&value, &value) == Some(true)
            }
        };
        let kept = Vec::from_iter(
            (0..probes.rows.len() as u32)
                .filter(|probe| probes.keys.iter().all(|key| can_match(key, *probe as usize))),
        );
        if kept.len() < probes.rows.len() {
            probes.select(&kept);
        }
        Ok(probes)
    }

    fn select(&mut self, probes: &[u32]) {
        self.rows = probes.iter().map(|probe| self.rows[*probe as usize]).collect();
        self.keys
            .iter_mut()
            .chain(self.bounds.iter_mut().flatten())
            .for_each(|column| *column = column.select(probes));
    }

    fn bounds_of(&self, probe: usize) -> Bounds {
        let [lower, upper, prefix] =
            self.bounds.each_ref().map(|bound| Some(bound.as_ref()?.value(probe).into_owned()));
        Bounds { lower, upper, prefix }
    }

    /// Reports what the probes select. `last` is as in [`Condition::Range`].
    fn record(
        &self,
        seek: &Seek,
        index: Option<&IndexScan>,
        last: Option<&(Value, Ordering)>,
        step: Step<'_>,
    ) {
        let condition = |probe| {
            let (property, bounds) = (index?.key.properties.get(self.keys.len())?, self.bounds_of(probe));
            (!bounds.is_open() || last.is_some()).then(|| Condition::Range {
                property: Arc::clone(property),
                bounds: bounds.into(),
                last: last.cloned(),
            })
        };
        step.run.reads.seek(seek, &self.keys, self.rows.len(), &condition, step);
    }

    /// Makes a probe of each distinct item of each row's list.
    fn unwind_last_key(&mut self, run: &Run) -> Result<(), Error> {
        let (lists, mut rows, mut items) =
            (self.keys.pop().expect("the list is the last value"), Vec::new(), Column::NULL);
        for row in 0..self.rows.len() {
            match &*lists.value(row) {
                Value::Null => {}
                Value::List(list) => {
                    self.memory.add(list.len() * 4 * size_of::<Value>(), NAME, &run.meter)?;
                    run.meter.tick(8 * list.len())?;
                    for item in list.iter() {
                        items.push(rows.len(), item.clone());
                        rows.push(row as u32);
                    }
                }
                single => {
                    items.push(rows.len(), single.clone());
                    rows.push(row as u32);
                }
            }
        }
        self.select(&rows);
        self.keys.push(items);
        let mut seen = KeyTable::default();
        let numbers = seen.assign(&self.rows, &self.keys[self.keys.len() - 1..], NAME, &run.meter)?;
        seen.clear(&run.meter);
        self.select(&first_rows(&numbers, 0));
        Ok(())
    }

    /// The entries of an index for each probe.
    fn seek(&self, index: &IndexScan, run: &Run) -> Result<Vec<Range<usize>>, Error> {
        let (index, mut known) = (sorted_index(index, run), Vec::new());
        if let ([key], [None, None, None]) = (&self.keys[..], &self.bounds) {
            known.extend((0..self.rows.len()).map(|probe| key.value(probe).into_owned()));
            run.meter.tick(known.iter().map(|value| 32 + run.meter.cost(value)).sum())?;
            return Ok(index.seek_each(&known));
        }
        let range = |probe| {
            known.clear();
            known.extend(self.keys.iter().map(|key| key.value(probe).into_owned()));

            run.meter.tick(32 + known.iter().map(|value| run.meter.cost(value)).sum::<usize>())?;
            Ok(index.seek(&known, &self.bounds_of(probe)))
        };
        (0..self.rows.len()).map(range).collect()
    }
}
