//! The three comparisons of Cypher: equality (`=`), comparability (`<`) and the total order of `ORDER BY`.

use std::{
    cmp::Ordering,
    hash::{Hash, Hasher},
    sync::Arc,
};

use crate::model::{
    temporal,
    value::{Duration, Value},
};

/// Cypher's `=`. `None`: the result is unknown, because of a null.
#[must_use]
pub fn equal(a: &Value, b: &Value) -> Option<bool> {
    match (a, b) {
        (Value::Null, _) | (_, Value::Null) => None,
        (Value::List(a), Value::List(b)) => {
            if a.len() != b.len() {
                return Some(false);
            }
            all_equal(a.iter().zip(b.iter()))
        }
        (Value::Map(a), Value::Map(b)) => {
            if !a.keys().eq(b.keys()) {
                return Some(false);
            }
            all_equal(a.values().zip(b.values()))
        }
        (Value::Integer(_) | Value::Float(_), Value::Integer(_) | Value::Float(_)) => {
            Some(compare_numbers(a, b) == Some(Ordering::Equal))
        }
        (Value::Node(a), Value::Node(b)) => Some(a.id == b.id),
        (Value::Relationship(a), Value::Relationship(b)) => Some(a.id == b.id),
        (Value::Path(_), Value::Path(_)) => Some(order(a, b) == Ordering::Equal),
        _ => Some(a == b || temporal::compare(a, b) == Some(Ordering::Equal)),
    }
}

fn all_equal<'a>(pairs: impl Iterator<Item = (&'a Value, &'a Value)>) -> Option<bool> {
    let mut is_known = true;
    for (a, b) in pairs {
        match equal(a, b) {
            Some(false) => return Some(false),
            Some(true) => {}
            None => is_known = false,
        }
    }
    is_known.then_some(true)
}

/// Cypher's `<`. The outer `None` is an unknown result. The inner one means that a NaN makes the values unordered.
pub(crate) fn compare(a: &Value, b: &Value) -> Option<Option<Ordering>> {
    match (a, b) {
        (Value::Integer(_) | Value::Float(_), Value::Integer(_) | Value::Float(_)) => {
            Some(compare_numbers(a, b))
        }
        (Value::String(a), Value::String(b)) => Some(Some(a.cmp(b))),
        (Value::Boolean(a), Value::Boolean(b)) => Some(Some(a.cmp(b))),
        (Value::List(a), Value::List(b)) => {
            for (a, b) in a.iter().zip(b.iter()) {
                match equal(a, b) {
                    Some(true) => {}
                    Some(false) => return compare(a, b),
                    None => return None,
                }
            }
            Some(Some(a.len().cmp(&b.len())))
        }
        _ => temporal::compare(a, b).map(Some),
    }
}

fn compare_numbers(a: &Value, b: &Value) -> Option<Ordering> {
    match (a, b) {
        (Value::Integer(a), Value::Integer(b)) => Some(a.cmp(b)),
        (Value::Float(a), Value::Float(b)) => a.partial_cmp(b),
        (Value::Integer(a), Value::Float(b)) => compare_mixed(*a, *b),
        (Value::Float(a), Value::Integer(b)) => compare_mixed(*b, *a).map(Ordering::reverse),
        _ => None,
    }
}

/// Exact: an integer may have more digits than a float.
fn compare_mixed(integer: i64, float: f64) -> Option<Ordering> {
    const BEYOND: f64 = 9_223_372_036_854_775_808.0;
    if float.is_nan() {
        return None;
    }
    if float >= BEYOND {
        return Some(Ordering::Less);
    }
    if float < -BEYOND {
        return Some(Ordering::Greater);
    }
    let whole = float.trunc();
    #[expect(clippy::cast_possible_truncation, reason = "it is whole, and within the bounds")]
    let by_whole = integer.cmp(&(whole as i64));
    Some(by_whole.then(0.0_f64.total_cmp(&(float - whole + 0.0))))
}

/// The total order of `ORDER BY`, which also defines equivalence for `DISTINCT` and grouping.
pub(crate) fn order(a: &Value, b: &Value) -> Ordering {
    let by_rank = type_rank(a).cmp(&type_rank(b));
    if by_rank != Ordering::Equal {
        return by_rank;
    }
    match (a, b) {
        (Value::Map(a), Value::Map(b)) => {
            let by_keys = a.len().cmp(&b.len()).then_with(|| a.keys().cmp(b.keys()));
            by_keys.then_with(|| first_difference(a.values().zip(b.values())))
        }
        (Value::List(a), Value::List(b)) => {
            first_difference(a.iter().zip(b.iter())).then(a.len().cmp(&b.len()))
        }
        (Value::Node(a), Value::Node(b)) => a.id.cmp(&b.id),
        (Value::Relationship(a), Value::Relationship(b)) => a.id.cmp(&b.id),
        (Value::Path(a), Value::Path(b)) => {
            let nodes = a.nodes.iter().map(|node| node.id).cmp(b.nodes.iter().map(|node| node.id));
            nodes.then_with(|| a.relationships.iter().map(|r| r.id).cmp(b.relationships.iter().map(|r| r.id)))
        }
        (Value::Point(a), Value::Point(b)) => {
            // Without the sign of zero, which `=` ignores too.
            let coordinates = [(a.x, b.x), (a.y, b.y), (a.z.unwrap_or(0.0), b.z.unwrap_or(0.0))];
            coordinates
                .iter()
                .fold(a.srid.cmp(&b.srid), |found, (a, b)| found.then((a + 0.0).total_cmp(&(b + 0.0))))
        }
        (Value::String(a), Value::String(b)) => a.cmp(b),
        (Value::Bytes(a), Value::Bytes(b)) => a.cmp(b),
        (Value::Boolean(a), Value::Boolean(b)) => a.cmp(b),
        // Numbers that do not compare are NaN, which comes last.
        (Value::Integer(_) | Value::Float(_), _) => compare_numbers(a, b).unwrap_or_else(|| {
            matches!(a, Value::Float(a) if a.is_nan()).cmp(&matches!(b, Value::Float(b) if b.is_nan()))
        }),
        (Value::Duration(a), Value::Duration(b)) => {
            let key = |duration: &Duration| {
                let Duration { months, days, seconds, .. } = *duration;
                (temporal::sort_key_of_duration(duration), months, days, seconds)
            };
            key(a).cmp(&key(b))
        }
        _ => temporal::compare(a, b).unwrap_or(Ordering::Equal),
    }
}

fn first_difference<'a>(pairs: impl Iterator<Item = (&'a Value, &'a Value)>) -> Ordering {
    pairs.map(|(a, b)| order(a, b)).find(|found| *found != Ordering::Equal).unwrap_or(Ordering::Equal)
}

/// The rank of a value's type in the order of `ORDER BY`.
pub(crate) fn type_rank(value: &Value) -> u8 {
    match value {
        Value::Map(_) => 0,
        Value::Node(_) => 1,
        Value::Relationship(_) => 2,
        Value::List(_) => 3,
        Value::Path(_) => 4,
        Value::Point(_) => 5,
        Value::DateTime(_) => 6,
        Value::LocalDateTime(_) => 7,
        Value::Date(_) => 8,
        Value::Time(_) => 9,
        Value::LocalTime(_) => 10,
        Value::Duration(_) => 11,
        Value::String(_) => 12,
        Value::Boolean(_) => 13,
        Value::Integer(_) | Value::Float(_) => 14,
        Value::Bytes(_) => 15,
        Value::Null => 16,
    }
}

/// Values as a key of a sorted map.
#[derive(Clone, Debug)]
pub struct Key(pub Arc<[Value]>);

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        first_difference(self.0.iter().zip(other.0.iter())).then(self.0.len().cmp(&other.0.len()))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Key {}

/// A hash table key. Two keys are equal if their values are equivalent under `order`.
#[derive(Clone, Debug)]
pub struct Same(pub Value);

impl PartialEq for Same {
    fn eq(&self, other: &Self) -> bool {
        order(&self.0, &other.0) == Ordering::Equal
    }
}

impl Eq for Same {}

impl Hash for Same {
    fn hash<H: Hasher>(&self, state: &mut H) {
        hash(&self.0, state);
    }
}

/// A hash that is equal for values that are equivalent under [`order`].
pub(crate) fn hash_value(value: &Value) -> u64 {
    let mut hasher = kotoba_base::hashed::Fixed::default();
    hash(value, &mut hasher);
    hasher.finish()
}

fn hash(value: &Value, state: &mut impl Hasher) {
    match value {
        Value::Null => state.write_u64(0),
        Value::Boolean(truth) => truth.hash(state),
        Value::Integer(number) => number.hash(state),
        Value::Float(number) if number.is_nan() => state.write_u64(0),
        Value::Float(number) => match crate::model::text::truncate(*number).filter(|_| number.fract() == 0.0)
        {
            Some(whole) => whole.hash(state),
            None => number.to_bits().hash(state),
        },
        Value::String(text) => state.write(text.as_bytes()),
        Value::Bytes(bytes) => state.write(bytes),
        Value::List(items) => {
            state.write_usize(items.len());
            items.iter().for_each(|item| hash(item, state));
        }
        Value::Map(map) => {
            for (name, item) in map.iter() {
                state.write(name.as_bytes());
                hash(item, state);
            }
        }
        Value::Date(date) => date.hash(state),
        Value::LocalTime(time) => time.hash(state),
        Value::Time(time) => time.hash(state),
        Value::LocalDateTime(moment) => moment.hash(state),
        Value::DateTime(moment) => moment.hash(state),
        Value::Duration(duration) => duration.hash(state),
        // Drops the sign of zero, so that values that are equal under `=` have one hash.
        Value::Point(point) => {
            [point.x + 0.0, point.y + 0.0, point.z.unwrap_or(0.0) + 0.0].map(f64::to_bits).hash(state);
        }
        Value::Node(node) => node.id.hash(state),
        Value::Relationship(relationship) => relationship.id.hash(state),
        Value::Path(path) => {
            path.nodes.first().map(|node| node.id).hash(state);
            path.relationships.iter().for_each(|relationship| relationship.id.hash(state));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(items: &[Value]) -> Value {
        Value::List(Arc::new(items.to_vec()))
    }

    #[test]
    fn equality_has_three_answers() {
        let (one, two, null) = (Value::Integer(1), Value::Integer(2), Value::Null);
        for (a, b, expected) in [
            (one.clone(), Value::Float(1.0), Some(true)),
            (Value::Float(f64::NAN), Value::Float(f64::NAN), Some(false)),
            (one.clone(), Value::String("1".into()), Some(false)),
            (null.clone(), null.clone(), None),
            (list(&[one.clone(), null.clone()]), list(&[one.clone(), two.clone()]), None),
            (list(&[one.clone(), null.clone()]), list(&[two.clone(), two.clone()]), Some(false)),
            (list(&[]), list(&[null.clone(), null]), Some(false)),
            (Value::Integer(i64::MAX), Value::Float(9_223_372_036_854_775_807.0), Some(false)),
            (Value::Integer(1 << 53 | 1), Value::Float(9_007_199_254_740_992.0), Some(false)),
        ] {
            assert_eq!(equal(&a, &b), expected, "{a:?} = {b:?}");
            assert_eq!(equal(&b, &a), expected, "{b:?} = {a:?}");
        }
    }

    #[test]
    fn numbers_of_both_kinds_compare_exactly() {
        for (integer, float, expected) in [
            (1, 1.5, Ordering::Less),
            (-1, -1.5, Ordering::Greater),
            (0, -0.0, Ordering::Equal),
            (i64::MAX, f64::INFINITY, Ordering::Less),
            (i64::MIN, f64::NEG_INFINITY, Ordering::Greater),
            (i64::MIN, -9_223_372_036_854_775_808.0, Ordering::Equal),
            (1 << 53 | 1, 9_007_199_254_740_992.0, Ordering::Greater),
        ] {
            assert_eq!(compare_mixed(integer, float), Some(expected), "{integer} {float}");
        }
    }

    #[test]
    fn the_order_is_total() {
        let ascending = [
            list(&[]),
            list(&[Value::Integer(1)]),
            list(&[Value::Integer(1), Value::Null]),
            Value::String("".into()),
            Value::String("a".into()),
            Value::Boolean(false),
            Value::Boolean(true),
            Value::Float(-1.5),
            Value::Integer(0),
            Value::Float(f64::INFINITY),
            Value::Float(f64::NAN),
            Value::Null,
        ];
        for (i, a) in ascending.iter().enumerate() {
            for (j, b) in ascending.iter().enumerate() {
                assert_eq!(order(a, b), i.cmp(&j), "{a:?} {b:?}");
            }
        }
    }
}
