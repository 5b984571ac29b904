//! The groups of an aggregation, with the state of each aggregate.

use super::{
    Run,
    batch::{Batch, Column},
    distinct::Deduplicator,
    keys::{ABSENT, KeyTable, first_rows},
    sorter::Sorter,
};
use crate::{
    eval::{Accumulator, Aggregate, AggregateKind},
    model::{error::Error, meter::MemoryReservation},
};

pub(super) const NAME: &str = "Aggregation";

/// Its input has the keys, then a sequence number, then the arguments of the aggregates.
#[derive(Debug)]
pub(super) struct Groups {
    keys: usize,
    table: KeyTable,
    /// The keys and the sequence number of each group's first row.
    firsts: Vec<Batch>,
    count: usize,
    aggregates: Vec<(States, Option<Deduplicator>)>,
    memory: MemoryReservation,
}

/// One aggregate, for each group.
#[derive(Debug)]
enum States {
    Counts(Vec<u64>),
    Others(Vec<Accumulator>),
}

impl Groups {
    pub(super) fn new(keys: usize, aggregates: &[Aggregate]) -> Self {
        let states = |aggregate: &Aggregate| {
            let is_count = matches!(aggregate.kind, AggregateKind::CountRows | AggregateKind::Count);
            let states = if is_count { States::Counts(Vec::new()) } else { States::Others(Vec::new()) };
            (states, aggregate.is_distinct.then(|| Deduplicator::new(NAME)))
        };
        let (table, firsts, memory) = Default::default();
        Self { keys, table, firsts, count: 0, aggregates: aggregates.iter().map(states).collect(), memory }
    }

    pub(super) fn bytes(&self) -> usize {
        self.table.memory.bytes() + self.memory.bytes()
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.table.is_frozen
    }

    /// Begins no further groups.
    pub(super) fn freeze(&mut self) {
        self.table.is_frozen = true;
    }

    /// Without keys, begins the groups of the first origins.
    pub(super) fn add_origins(&mut self, origins: usize, run: &Run) -> Result<(), Error> {
        let new = Batch { origins: (self.count as u32..origins as u32).collect(), ..Batch::default() };
        self.begin(new, run)
    }

    fn begin(&mut self, firsts: Batch, run: &Run) -> Result<(), Error> {
        if firsts.is_empty() {
            return Ok(());
        }
        self.count += firsts.len();
        let state_bytes = |(states, _): &(States, _)| {
            if let States::Counts(_) = states { size_of::<u64>() } else { size_of::<Accumulator>() }
        };
        let overhead = 2 * self.aggregates.iter().map(state_bytes).sum::<usize>();
        firsts.retain(0..firsts.len(), overhead, &mut self.memory, NAME, &run.meter)?;
        self.firsts.push(firsts);
        for (states, _) in &mut self.aggregates {
            match states {
                States::Counts(counts) => counts.resize(self.count, 0),
                States::Others(others) => others.resize_with(self.count, Accumulator::default),
            }
        }
        Ok(())
    }

    /// Aggregates rows. Returns their groups, which are [`ABSENT`] for the rows that a frozen table leaves out.
    pub(super) fn add(
        &mut self,
        batch: &Batch,
        aggregates: &[Aggregate],
        run: &Run,
    ) -> Result<Vec<u32>, Error> {
        let groups = if self.keys == 0 {
            self.add_origins(batch.origins.iter().max().map_or(0, |last| *last as usize + 1), run)?;
            batch.origins.clone()
        } else {
            let groups = self.table.assign(&batch.origins, &batch.columns[..self.keys], NAME, &run.meter)?;
            let mut firsts =
                batch.select_slots(&first_rows(&groups, self.count as u32), &(0..=self.keys).collect());
            firsts.columns.truncate(self.keys + 1);
            self.begin(Batch { weights: Vec::new(), ..firsts }, run)?;
            groups
        };
        let mut first = self.keys + 1;
        for ((states, distinct), aggregate) in self.aggregates.iter_mut().zip(aggregates) {
            let arguments = &batch.columns[first..first + aggregate.arguments.len()];
            first += arguments.len();
            let Some(distinct) = distinct else {
                states.add(aggregate, (&groups, &batch.weights, arguments), &mut self.memory, run)?;
                continue;
            };
            // Here a row's group is its origin.
            let all = Batch { origins: groups.clone(), weights: Vec::new(), columns: arguments.to_vec() };
            let grouped: Vec<u32> =
                (0..).zip(&groups).filter(|(_, group)| **group != ABSENT).map(|(row, _)| row).collect();
            let all = all.keep(&grouped);
            let key = [all.columns[0].clone()];
            let new = distinct.admit(all, &key, run)?;
            states.add(aggregate, (&new.origins, &[], &new.columns), &mut self.memory, run)?;
        }
        Ok(groups)
    }

    /// Moves the results of all groups to a sorter, and begins anew.
    pub(super) fn finish(
        &mut self,
        aggregates: &[Aggregate],
        results: &mut Sorter,
        run: &Run,
    ) -> Result<(), Error> {
        let Self { mut table, firsts, aggregates: mut states, mut memory, .. } =
            std::mem::replace(self, Self::new(self.keys, aggregates));
        table.clear(&run.meter);
        for ((states, distinct), aggregate) in states.iter_mut().zip(aggregates) {
            while let Some(late) = distinct.as_mut().map_or(Ok(None), |distinct| distinct.next_late(run))? {
                states.add(aggregate, (&late.origins, &[], &late.columns), &mut memory, run)?;
            }
        }
        // Collected lists are charged anew as they become values.
        memory.release(&run.meter);
        let mut start = 0;
        for mut batch in firsts {
            let groups = start..start + batch.len();
            start = groups.end;
            batch.columns.resize(self.keys + 1, Column::NULL);
            for ((states, _), aggregate) in states.iter_mut().zip(aggregates) {
                batch.columns.push(match states {
                    States::Counts(counts) => Column::Integers(
                        counts[groups.clone()]
                            .iter()
                            .map(|count| i64::try_from(*count).unwrap_or(i64::MAX))
                            .collect(),
                    ),
                    States::Others(others) => (others[groups.clone()].iter_mut())
                        .map(|accumulator| std::mem::take(accumulator).finish(aggregate, &run.meter))
                        .collect::<Result<_, _>>()?,
                });
            }
            results.push(batch, run)?;
        }
        Ok(())
    }
}

impl States {
    fn add(
        &mut self,
        aggregate: &Aggregate,
        (groups, weights, arguments): (&[u32], &[u64], &[Column]),
        memory: &mut MemoryReservation,
        run: &Run,
    ) -> Result<(), Error> {
        run.meter.tick(groups.len())?;
        let rows = groups.iter().enumerate().filter(|(_, group)| **group != ABSENT);
        let rows = rows.map(|(row, group)| (row, *group as usize, weights.get(row).copied().unwrap_or(1)));
        match self {
            Self::Counts(counts) => {
                for (_, group, weight) in
                    rows.filter(|(row, ..)| arguments.first().is_none_or(|argument| !argument.is_null(*row)))
                {
                    counts[group] = counts[group].saturating_add(weight);
                }
            }
            Self::Others(accumulators) => {
                for (row, group, weight) in rows {
                    if let Some(fraction) = arguments.get(1) {
                        accumulators[group].set_fraction(&fraction.value(row))?;
                    }
                    accumulators[group].add(
                        aggregate.kind,
                        arguments[0].value(row).into_owned(),
                        weight,
                        &run.meter,
                        memory,
                    )?;
                }
            }
        }
        Ok(())
    }
}
