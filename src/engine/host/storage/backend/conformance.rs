//! The conformance suite for log backends: one scenario for each rule, in which every read is compared with a model.

use alloc::{collections::BTreeMap, format, string::String, vec::Vec};
use core::ops::RangeInclusive;

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index};
use xxhash_rust::xxh3::xxh3_64;

use super::{LogBackend, LogChange, LogKey};
use crate::PACKET_BYTES_MAX;

const ALL: RangeInclusive<LogKey> = LogKey::MIN..=LogKey::MAX;
/// Numbers on both sides of the places where a little-endian, textual, narrow or signed encoding sorts wrongly.
const GROUPS: [u32; 8] = [0, 9, 10, 255, 256, 1 << 16, 1 << 31, u32::MAX];
const INDEXES: [u64; 10] = [0, 1, 9, 10, 255, 256, (1 << 32) - 1, 1 << 32, 1 << 63, u64::MAX];
const RANDOM_WRITES: usize = 200;

/// Tests an implementation of [`LogBackend`]. Call it from a `#[test]`, with an empty `backend`. `reopen` must drop the backend that it
/// is given, and open the same data again. The suite is deterministic, makes about 250 writes, and stores one value of
/// [`PACKET_BYTES_MAX`] bytes.
///
/// The suite cannot cut the power or fill the disk. So **it passes a backend that never flushes**, one whose writes are not atomic in a
/// crash, and one that returns `DiskError::Full` after a partial write. Check those three in your store's documentation and settings.
///
/// # Errors
/// The first rule that the backend violates, and the difference that showed it.
pub fn check_log_backend<L: LogBackend>(backend: L, mut reopen: impl FnMut(L) -> L) -> Result<(), String> {
    // Each scenario relies only on the rules before it, so that a failure names its cause.
    let rules: [(&str, Scenario<L>); 12] = [
        ("a new backend is empty", |subject| subject.compare(ALL)),
        ("a read returns what was written", written_values),
        ("a put replaces the key's value", overwrites),
        ("a read includes both ends of its range, and nothing beyond", read_bounds),
        ("a deletion includes both ends of its range, and nothing beyond", deletion_bounds),
        ("the changes of a write apply in order", order_of_changes),
        ("keys are ordered by group and then by index, as unsigned numbers", order_of_keys),
        ("a range may span groups, and may end at the lowest or the highest key", wide_ranges),
        ("puts and deletions survive reopening", reopening),
        ("a value may be empty or large", value_sizes),
        ("a write or a read may have many keys", many_keys),
        ("random changes have the same effect as on an ordered map", random_changes),
    ];
    let mut subject = Subject { backend: Some(backend), reopen: &mut reopen, model: BTreeMap::new() };
    rules.into_iter().try_for_each(|(rule, scenario)| {
        scenario(&mut subject).map_err(|difference| format!("the rule \"{rule}\" is violated: {difference}"))
    })
}

type Scenario<L> = fn(&mut Subject<'_, L>) -> Result<(), String>;

fn written_values<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    subject.check(&[put(1, "first"), put(2, "second")])?;
    subject.check(&[put(3, "third")])
}

fn overwrites<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    subject.check(&[put(2, "a longer value")])?;
    subject.check(&[put(2, "short")])
}

fn read_bounds<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    subject.check(&[put(4, "fourth"), put(6, "sixth")])?;
    [2..=4, 3..=3, 5..=5, 0..=1, 5..=7, 7..=8]
        .into_iter()
        .try_for_each(|indexes| subject.compare(keys(indexes)))
}

fn deletion_bounds<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    [2..=3, 5..=5, 4..=4, 0..=7].into_iter().try_for_each(|indexes| subject.check(&[delete(indexes)]))
}

fn order_of_changes<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    subject.check(&[put(1, "earlier"), put(2, "kept"), put(1, "later")])?;
    subject.check(&[delete(1..=2), put(2, "put after a deletion")])?;
    subject.check(&[put(3, "put before a deletion"), delete(3..=4)])?;
    subject.check(&[put(5, "old"), put(6, "old"), delete(5..=6), put(5, "new")])
}

fn order_of_keys<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    let grid = GROUPS.into_iter().flat_map(|group| INDEXES.map(|index| key(group, index)));
    subject.check(&grid.rev().map(|key| LogChange::Put(key, format!("{key}").into())).collect::<Vec<_>>())?;
    subject.read_and_delete(key(9, 255)..=key(9, 1 << 32))
}

fn wide_ranges<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    subject.read_and_delete(key(10, 0)..=key(10, u64::MAX))?;
    subject.read_and_delete(key(255, 1 << 32)..=key(1 << 16, 9))?;
    subject.read_and_delete(LogKey::MIN..=LogKey::MIN)?;
    subject.read_and_delete(LogKey::MAX..=LogKey::MAX)
}

fn reopening<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    subject.reopen()?;
    for change in [put(2, "replaced"), delete(2..=2), put(2, "put again"), LogChange::DeleteRange(ALL)] {
        subject.check(&[change])?;
        subject.reopen()?;
    }
    Ok(())
}

fn value_sizes<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    // The period is prime, so that swapped pages or chunks change the value.
    let mut large = (0..=u8::MAX).chain([0]).collect::<Vec<_>>().repeat(PACKET_BYTES_MAX.div_ceil(257));
    large.truncate(PACKET_BYTES_MAX);
    subject.check(&[put(1, ""), put(2, large)])?;
    subject.reopen()?;
    subject.check(&[LogChange::DeleteRange(ALL)])
}

fn many_keys<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    subject.check(&(1..=20_000).map(|index| put(index, format!("{index}"))).collect::<Vec<_>>())?;
    subject.check(&[delete(2..=19_999)])
}

fn random_changes<L: LogBackend>(subject: &mut Subject<'_, L>) -> Result<(), String> {
    let mut random = Random(0);
    for _ in 0..RANDOM_WRITES {
        let changes: Vec<_> = (0..=random.below(12)).map(|_| random.change()).collect();
        subject.check(&changes)?;
        subject.compare(random.range())?;
        if random.below(20) == 0 {
            subject.reopen()?;
        }
    }
    Ok(())
}

/// A backend, and the map that it must equal.
struct Subject<'a, L> {
    /// `None` only while the backend is reopened.
    backend: Option<L>,
    reopen: &'a mut dyn FnMut(L) -> L,
    model: BTreeMap<LogKey, Bytes>,
}

impl<L: LogBackend> Subject<'_, L> {
    /// Writes to the backend and the model, and compares them.
    fn check(&mut self, changes: &[LogChange]) -> Result<(), String> {
        let backend = self.backend.as_mut().expect("the backend is open");
        backend.write(changes).map_err(|error| format!("a write failed: {error}"))?;
        for change in changes {
            match change {
                LogChange::Put(key, value) => _ = self.model.insert(*key, value.clone()),
                LogChange::DeleteRange(keys) => self.model.retain(|key, _| !keys.contains(key)),
            }
        }
        self.compare(ALL)
    }

    fn read_and_delete(&mut self, keys: RangeInclusive<LogKey>) -> Result<(), String> {
        self.compare(keys.clone())?;
        self.check(&[LogChange::DeleteRange(keys)])
    }

    fn reopen(&mut self) -> Result<(), String> {
        self.backend = self.backend.take().map(&mut self.reopen);
        self.compare(ALL).map_err(|difference| format!("after reopening, {difference}"))
    }

    fn compare(&self, keys: RangeInclusive<LogKey>) -> Result<(), String> {
        let (backend, mut found) = (self.backend.as_ref().expect("the backend is open"), Vec::new());
        let read = match &keys {
            keys if *keys == ALL => "a read of all keys".into(),
            keys => format!("a read from {} to {}", keys.start(), keys.end()),
        };
        backend
            .read(keys.clone(), &mut |key, value| found.push((key, value)))
            .map_err(|error| format!("{read} failed: {error}"))?;
        let expected: Vec<_> = self.model.range(keys).map(|(key, value)| (*key, value.clone())).collect();
        match (0..found.len().max(expected.len())).find(|&at| found.get(at) != expected.get(at)) {
            Some(at) => Err(format!(
                "{read} gave {} instead of {}",
                describe(found.get(at)),
                describe(expected.get(at))
            )),
            None => Ok(()),
        }
    }
}

fn describe(item: Option<&(LogKey, Bytes)>) -> String {
    match item {
        Some((key, value)) if value.len() <= 64 => format!("{key} = {value:?}"),
        Some((key, value)) => format!("{key} = {} bytes with the hash {:016x}", value.len(), xxh3_64(value)),
        None => "no further key".into(),
    }
}

/// A generator whose draws depend only on its seed.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.0 = xxh3_64(&self.0.to_le_bytes());
        self.0 % bound
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    fn key(&mut self) -> LogKey {
        key(self.pick(&GROUPS), self.pick(&INDEXES))
    }

    /// A range that mostly lies within one group, so that deletions leave enough keys to compare.
    fn range(&mut self) -> RangeInclusive<LogKey> {
        let (one, mut other) = (self.key(), self.key());
        if self.below(8) > 0 {
            other.group = one.group;
        }
        one.min(other)..=one.max(other)
    }

    fn change(&mut self) -> LogChange {
        if self.below(5) == 0 {
            return LogChange::DeleteRange(self.range());
        }
        let words = self.pick(&[0, 1, 1, 20, 600]);
        LogChange::Put(self.key(), self.below(u64::MAX).to_le_bytes().repeat(words).into())
    }
}

fn key(group: u32, index: u64) -> LogKey {
    LogKey::new(GroupId(group), Index(index))
}

fn keys(indexes: RangeInclusive<u64>) -> RangeInclusive<LogKey> {
    key(1, *indexes.start())..=key(1, *indexes.end())
}

fn put(index: u64, value: impl Into<Bytes>) -> LogChange {
    LogChange::Put(key(1, index), value.into())
}

fn delete(indexes: RangeInclusive<u64>) -> LogChange {
    LogChange::DeleteRange(keys(indexes))
}
