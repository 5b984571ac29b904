//! Compares and sorts the rows of batches.

use std::cmp::Ordering;

use super::{
    Run,
    batch::{Batch, Column},
};
use crate::{
    model::{compare::order, error::Error, meter::container_address, schema::EntityKind, value::Value},
    projection::{DenseId, NO_ID},
};

/// A row of some batches: its batch, and its place there.
pub(super) type Place = (u32, u32);
/// A row of one batch.
pub(super) type RowOf<'a> = (&'a Batch, usize);

/// Columns to sort by, after the origin.
#[derive(Clone, Debug, Default)]
pub(super) struct SortOrder(pub(super) Vec<SortColumn>);

#[derive(Clone, Copy, Debug)]
pub(super) struct SortColumn {
    pub(super) column: usize,
    pub(super) is_descending: bool,
}

impl SortOrder {
    pub(super) fn ascending(columns: impl IntoIterator<Item = usize>) -> Self {
        Self(columns.into_iter().map(|column| SortColumn { column, is_descending: false }).collect())
    }

    #[inline]
    pub(super) fn compare(&self, a: RowOf<'_>, b: RowOf<'_>, run: &Run) -> Result<Ordering, Error> {
        let mut found = a.0.origins[a.1].cmp(&b.0.origins[b.1]);
        for key in &self.0 {
            if found.is_ne() {
                break;
            }
            found = key.compare(a, b, run)?;
        }
        Ok(found)
    }

    /// The places of all rows in this order. Equal rows keep theirs.
    pub(super) fn sort(&self, batches: &[Batch], run: &Run) -> Result<Vec<Place>, Error> {
        let prefixes = self.0.first().and_then(|key| key.prefixes(batches, run));
        let places = (0..).zip(batches).flat_map(|(number, batch)| {
            (0..).zip(&batch.origins).map(move |(row, origin)| (*origin, (number, row)))
        });
        let mut keyed: Vec<(u32, u64, Place)> = match prefixes {
            Some(prefixes) => {
                places.zip(prefixes).map(|((origin, place), prefix)| (origin, prefix, place)).collect()
            }
            None => places.map(|(origin, place)| (origin, 0, place)).collect(),
        };
        run.meter.tick(keyed.len() * (keyed.len().max(1).ilog2() as usize) / 4)?;
        keyed.sort_unstable();
        let row = |(number, row): Place| (&batches[number as usize], row as usize);
        let is_after = |a: Place, b: Place| {
            run.meter.tick(1)?;
            Ok(self.compare(row(a), row(b), run)?.is_gt())
        };
        let (mut sorted, mut spare) = (Vec::with_capacity(keyed.len()), Vec::new());
        for ties in keyed.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)) {
            let start = sorted.len();
            sorted.extend(ties.iter().map(|(.., place)| *place));
            merge_sort(&mut sorted[start..], &mut spare, &is_after)?;
        }
        Ok(sorted)
    }
}

impl SortColumn {
    #[inline]
    pub(super) fn compare(self, (a, i): RowOf<'_>, (b, j): RowOf<'_>, run: &Run) -> Result<Ordering, Error> {
        let found = match (a.column(self.column), b.column(self.column)) {
            (Column::Integers(a), Column::Integers(b)) => a[i].cmp(&b[j]),
            (a, b) if a.is_null(i) || b.is_null(j) => a.is_null(i).cmp(&b.is_null(j)),
            (Column::Entities(kind, a), Column::Entities(_, b)) => {
                let table = run.projection().table(*kind);
                if a[i] == b[j] { Ordering::Equal } else { table.identity(a[i]).cmp(table.identity(b[j])) }
            }
            (a, b) => match (&*a.value(i), &*b.value(j)) {
                (a, b)
                    if container_address(a).is_some_and(|address| container_address(b) == Some(address)) =>
                {
                    Ordering::Equal
                }
                (a, b) => run.meter.tick_comparison(a, b).map(|()| order(a, b))?,
            },
        };
        Ok(if self.is_descending { found.reverse() } else { found })
    }

    /// A number for each row that sorts like its value, ties apart. `None`: the values are not all of one simple type.
    fn prefixes(self, batches: &[Batch], run: &Run) -> Option<Vec<u64>> {
        let (mut prefixes, mut class) = (Vec::with_capacity(batches.iter().map(Batch::len).sum()), None);
        for batch in batches {
            for row in 0..batch.len() {
                let prefix = match batch.column(self.column) {
                    Column::Entities(kind, ids) => entity_prefix(*kind, ids[row], run),
                    column => match &*column.value(row) {
                        Value::Null => u64::MAX,
                        value
                            if *class.get_or_insert(std::mem::discriminant(value))
                                == std::mem::discriminant(value) =>
                        {
                            value_prefix(value)?
                        }
                        _ => return None,
                    },
                };
                prefixes.push(if self.is_descending { !prefix } else { prefix });
            }
        }
        Some(prefixes)
    }
}

fn bytes_prefix(bytes: &[u8]) -> u64 {
    let mut first = [0; 8];
    first.iter_mut().zip(bytes).for_each(|(own, byte)| *own = *byte);
    u64::from_be_bytes(first)
}

fn entity_prefix(kind: EntityKind, id: DenseId, run: &Run) -> u64 {
    if id == NO_ID { u64::MAX } else { bytes_prefix(run.projection().table(kind).identity(id)) }
}

fn value_prefix(value: &Value) -> Option<u64> {
    let signed = |number: i64| number.cast_unsigned() ^ 1 << 63;
    Some(match value {
        Value::Integer(number) => signed(*number),
        Value::Float(number) if number.is_nan() => u64::MAX,
        Value::Float(number) if *number < 0.0 => !number.to_bits(),
        Value::Float(number) => number.to_bits() | 1 << 63,
        Value::String(text) => bytes_prefix(text.as_bytes()),
        Value::Date(date) => signed(date.days),
        Value::DateTime(instant) => signed(instant.seconds),
        Value::LocalDateTime(instant) => signed(instant.seconds),
        Value::Node(node) => bytes_prefix(&node.id.0),
        _ => return None,
    })
}

/// A stable merge sort. Unlike the standard one, its comparison can cancel it.
fn merge_sort<T: Copy>(
    items: &mut [T],
    left: &mut Vec<T>,
    is_after: &impl Fn(T, T) -> Result<bool, Error>,
) -> Result<(), Error> {
    let middle = items.len() / 2;
    if middle == 0 {
        return Ok(());
    }
    merge_sort(&mut items[..middle], left, is_after)?;
    merge_sort(&mut items[middle..], left, is_after)?;
    if !is_after(items[middle - 1], items[middle])? {
        return Ok(());
    }
    items[..middle].clone_into(left);
    let (mut next, mut right) = (0, middle);
    for &item in &*left {
        while right < items.len() && is_after(item, items[right])? {
            items[next] = items[right];
            (next, right) = (next + 1, right + 1);
        }
        items[next] = item;
        next += 1;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn the_sort_agrees_with_the_standard_one(mut items: Vec<(u8, u16)>) {
            let mut expected = items.clone();
            expected.sort_by_key(|(key, _)| key % 8);
            merge_sort(&mut items, &mut Vec::new(), &|a, b| Ok(a.0 % 8 > b.0 % 8)).unwrap();
            assert_eq!(items, expected);
        }

        #[test]
        fn prefixes_sort_like_their_values(floats in [proptest::num::f64::ANY; 2], integers: [i64; 2], texts: [String; 2]) {
            for [a, b] in [floats.map(Value::Float), integers.map(Value::Integer), texts.map(|text| Value::String(text.into()))] {
                let by_prefix = value_prefix(&a).cmp(&value_prefix(&b));
                assert!(by_prefix.is_eq() || by_prefix == order(&a, &b), "{a:?} {b:?}");
            }
        }
    }
}
