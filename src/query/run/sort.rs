//! ORDER BY, with a top-k where a LIMIT follows.

use std::{cmp::Ordering, mem::take};

use super::{
    super::{
        error::Error,
        eval::{evaluate, order},
        meter::{Holding, Meter, container_address},
        plan::{Expr, SortKey},
        value::Value,
    },
    Output, Row, Run, Stage, State,
    rows::row_count,
};

const NAME: &str = "ORDER BY";

#[derive(Debug)]
pub(super) struct Sorting {
    entries: Vec<Entry>,
    /// Rows that are wanted for each origin.
    limit: usize,
    /// The number of entries at which those beyond the limit are dropped.
    prune_at: usize,
    /// For each origin that has enough rows, the place of the last one. Rows that sort behind it are not wanted.
    cutoffs: Vec<Option<usize>>,
}

#[derive(Debug, Default)]
struct Entry {
    key: Vec<Value>,
    row: Row,
}

impl Stage {
    pub(super) fn sort(
        &mut self,
        keys: &[SortKey],
        limit: Option<&Expr>,
        run: &Run,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            let limit = limit.map(|limit| row_count(limit, "LIMIT", run)).transpose()?;
            let limit = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
            let cutoffs = vec![None; self.origins];
            self.state = State::Sort(Sorting {
                entries: Vec::new(),
                limit,
                prune_at: limit.saturating_mul(2),
                cutoffs,
            });
        }
        let State::Sort(sorting) = &mut self.state else { return Ok(Output::Finished) };
        let env = run.env();
        let Some(rows) = self.inbox.take(run.batch) else {
            if !self.inbox.is_complete {
                return Ok(Output::Hungry);
            }
            sorting.prune(keys, env.meter)?;
            let rows = sorting.entries.drain(..).map(|entry| entry.row).collect();
            return Ok(self.done(rows, run));
        };
        let mut key = Vec::new();
        for mut row in rows {
            key.clear();
            key.reserve_exact(keys.len());
            for part in keys {
                key.push(evaluate(&part.value, &mut row.values, &env)?);
            }
            if let Some(last) = sorting.cutoffs[row.origin]
                && compare(&key, &sorting.entries[last].key, keys, env.meter)?.is_ge()
            {
                continue;
            }
            let entry = Entry { key: take(&mut key), row };
            entry.retain(&mut self.held, env.meter)?;
            sorting.entries.push(entry);
            if sorting.entries.len() > sorting.prune_at {
                sorting.prune(keys, env.meter)?;
                self.held.release(env.meter);
                sorting.entries.iter().try_for_each(|entry| entry.retain(&mut self.held, env.meter))?;
            }
        }
        Ok(Output::Rows(Vec::new()))
    }
}

impl Entry {
    fn retain(&self, held: &mut Holding, meter: &Meter) -> Result<(), Error> {
        held.retain(&self.key, 2 * size_of::<Self>(), NAME, meter)?;
        self.row.retain(held, NAME, meter)
    }
}

impl Sorting {
    /// Sorts, and drops what is beyond the limit.
    fn prune(&mut self, keys: &[SortKey], meter: &Meter) -> Result<(), Error> {
        sort_by(&mut self.entries, |a, b| match a.row.origin.cmp(&b.row.origin) {
            Ordering::Equal => compare(&a.key, &b.key, keys, meter),
            by_origin => meter.tick(1).map(|()| by_origin),
        })?;
        let (mut origin, mut rank, mut kept) = (0, 0, 0);
        self.entries.retain(|entry| {
            (origin, rank) = (entry.row.origin, if entry.row.origin == origin { rank + 1 } else { 1 });
            if rank == self.limit {
                self.cutoffs[origin] = Some(kept);
            }
            kept += usize::from(rank <= self.limit);
            rank <= self.limit
        });
        self.prune_at = self.prune_at.max(2 * kept);
        Ok(())
    }
}

/// Compares two keys, ascending unless `keys` says otherwise.
pub(super) fn compare(a: &[Value], b: &[Value], keys: &[SortKey], meter: &Meter) -> Result<Ordering, Error> {
    for (place, (a, b)) in a.iter().zip(b).enumerate() {
        if container_address(a).is_some_and(|address| container_address(b) == Some(address)) {
            meter.tick(1)?;
            continue;
        }
        meter.tick_comparison(a, b)?;
        match order(a, b) {
            Ordering::Equal => {}
            found if keys.get(place).is_some_and(|key| key.is_descending) => return Ok(found.reverse()),
            found => return Ok(found),
        }
    }
    Ok(Ordering::Equal)
}

/// A stable merge sort. Unlike the standard one, its comparison can cancel it.
pub(super) fn sort_by<T: Default>(
    items: &mut Vec<T>,
    compare: impl Fn(&T, &T) -> Result<Ordering, Error>,
) -> Result<(), Error> {
    fn sort(
        places: &mut [usize],
        left: &mut Vec<usize>,
        is_after: &impl Fn(usize, usize) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let middle = places.len() / 2;
        if middle == 0 {
            return Ok(());
        }
        sort(&mut places[..middle], left, is_after)?;
        sort(&mut places[middle..], left, is_after)?;
        if !is_after(places[middle - 1], places[middle])? {
            return Ok(());
        }
        places[..middle].clone_into(left);
        let (mut next, mut right) = (0, middle);
        for &item in &*left {
            while right < places.len() && is_after(item, places[right])? {
                places[next] = places[right];
                (next, right) = (next + 1, right + 1);
            }
            places[next] = item;
            next += 1;
        }
        Ok(())
    }
    let mut places = Vec::from_iter(0..items.len());
    sort(&mut places, &mut Vec::new(), &|a, b| Ok(compare(&items[a], &items[b])?.is_gt()))?;
    *items = places.into_iter().map(|place| take(&mut items[place])).collect();
    Ok(())
}

#[cfg(test)]
mod tests {
    proptest::proptest! {
        #[test]
        fn the_sort_agrees_with_the_standard_one(mut items: Vec<(u8, u16)>) {
            let mut expected = items.clone();
            expected.sort_by_key(|(key, _)| key % 8);
            super::sort_by(&mut items, |a, b| Ok((a.0 % 8).cmp(&(b.0 % 8)))).unwrap();
            assert_eq!(items, expected);
        }
    }
}
