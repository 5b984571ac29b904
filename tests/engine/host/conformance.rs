//! The conformance suite for log backends passes a correct one, and names the rule that each planted bug violates.

use std::ops::RangeInclusive;

use kotoba_db_cluster::host::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    KeepsTheFirstValue,
    ReadExcludesItsEnd,
    DeletionExcludesItsEnd,
    DeletesBeforeAllPuts,
    DeletesAfterAllPuts,
    SortsLittleEndian,
    SortsSigned,
    NarrowsIndexes,
    DeletesWithinOneGroup,
    BuffersTheLastWrite,
    SkipsEmptyValues,
    CutsLargeValues,
    ReadsOnePage,
    DropsAWrite,
}

struct Faulty {
    bug: Bug,
    store: MemLogBackend,
    before_last_write: MemLogBackend,
    writes: usize,
}

impl Faulty {
    fn distort(&self, change: &LogChange) -> Option<LogChange> {
        Some(match (self.bug, change.clone()) {
            (Bug::KeepsTheFirstValue, LogChange::Put(key, _))
                if !items(&self.store, key..=key).is_empty() =>
            {
                return None;
            }
            (Bug::SkipsEmptyValues, LogChange::Put(_, value)) if value.is_empty() => return None,
            (Bug::DropsAWrite, _) if self.writes == 100 => return None,
            (Bug::NarrowsIndexes, LogChange::Put(key, value)) => {
                LogChange::Put(LogKey::new(key.group, Index(key.index.0 % (1 << 32))), value)
            }
            (Bug::CutsLargeValues, LogChange::Put(key, value)) => {
                LogChange::Put(key, value.slice(..value.len().min(1 << 24)))
            }
            (Bug::DeletionExcludesItsEnd, LogChange::DeleteRange(keys)) => {
                let (last, _) =
                    items(&self.store, keys.clone()).into_iter().rfind(|(key, _)| key < keys.end())?;
                LogChange::DeleteRange(*keys.start()..=last)
            }
            (Bug::DeletesWithinOneGroup, LogChange::DeleteRange(keys)) => {
                let (first, last) = keys.into_inner();
                LogChange::DeleteRange(first..=last.min(LogKey::new(first.group, Index(u64::MAX))))
            }
            (_, change) => change,
        })
    }

    fn reopen(self) -> Self {
        let store =
            if self.bug == Bug::BuffersTheLastWrite { self.before_last_write.clone() } else { self.store };
        Self { store, ..self }
    }
}

impl LogBackend for Faulty {
    fn write(&mut self, changes: &[LogChange]) -> Result<(), DiskError> {
        let mut changes: Vec<_> = changes.iter().filter_map(|change| self.distort(change)).collect();
        match self.bug {
            Bug::DeletesBeforeAllPuts => changes.sort_by_key(|change| matches!(change, LogChange::Put(..))),
            Bug::DeletesAfterAllPuts => {
                changes.sort_by_key(|change| matches!(change, LogChange::DeleteRange(_)));
            }
            _ => {}
        }
        (self.before_last_write, self.writes) = (self.store.clone(), self.writes + 1);
        self.store.write(&changes)
    }

    fn read(
        &self,
        keys: RangeInclusive<LogKey>,
        visit: &mut dyn FnMut(LogKey, Bytes),
    ) -> Result<(), DiskError> {
        let mut found = items(&self.store, keys.clone());
        match self.bug {
            Bug::ReadExcludesItsEnd => found.retain(|(key, _)| key < keys.end()),
            Bug::SortsLittleEndian => found.sort_by_key(|(key, _)| (key.group, key.index.0.to_le_bytes())),
            Bug::SortsSigned => found.sort_by_key(|(key, _)| (key.group, key.index.0.cast_signed())),
            Bug::ReadsOnePage => found.truncate(10_000),
            _ => {}
        }
        found.into_iter().for_each(|(key, value)| visit(key, value));
        Ok(())
    }
}

pub(super) fn items(backend: &impl LogBackend, keys: RangeInclusive<LogKey>) -> Vec<(LogKey, Bytes)> {
    let mut found = Vec::new();
    backend.read(keys, &mut |key, value| found.push((key, value))).unwrap();
    found
}

#[test]
fn the_backend_in_memory_conforms_also_as_a_trait_object() {
    let backend: Box<dyn LogBackend + Send> = Box::new(MemLogBackend::new());
    assert_eq!(check_log_backend(backend, |backend| backend), Ok(()));
}

#[test]
fn each_planted_bug_is_reported_under_its_rule() {
    for (bug, rule) in [
        (Bug::KeepsTheFirstValue, "a put replaces"),
        (Bug::ReadExcludesItsEnd, "a read includes both ends"),
        (Bug::DeletionExcludesItsEnd, "a deletion includes both ends"),
        (Bug::DeletesBeforeAllPuts, "apply in order"),
        (Bug::DeletesAfterAllPuts, "apply in order"),
        (Bug::SortsLittleEndian, "keys are ordered"),
        (Bug::SortsSigned, "keys are ordered"),
        (Bug::NarrowsIndexes, "keys are ordered"),
        (Bug::DeletesWithinOneGroup, "may span groups"),
        (Bug::BuffersTheLastWrite, "survive reopening"),
        (Bug::SkipsEmptyValues, "empty or large"),
        (Bug::CutsLargeValues, "empty or large"),
        (Bug::ReadsOnePage, "many keys"),
        (Bug::DropsAWrite, "random changes"),
    ] {
        let backend =
            Faulty { bug, store: MemLogBackend::new(), before_last_write: MemLogBackend::new(), writes: 0 };
        let report = check_log_backend(backend, Faulty::reopen).expect_err(rule);
        assert!(report.contains(rule), "{bug:?}: {report}");
    }
}

#[test]
fn a_backend_with_data_is_refused_before_the_suite_can_delete_it() {
    let mut backend = MemLogBackend::new();
    backend.write(&[LogChange::Put(LogKey::MIN, "data".into())]).unwrap();
    assert_eq!(
        check_log_backend(backend, |backend| backend).unwrap_err(),
        "the rule \"a new backend is empty\" is violated: a read of all keys gave (group 0, index 0) = b\"data\" instead of no further key"
    );
}

#[test]
fn the_bytes_of_keys_sort_as_the_keys_do() {
    let grid = [0, 255, 256, u32::MAX]
        .map(|group| [0, 255, 256, 1 << 32, u64::MAX].map(|index| LogKey::new(GroupId(group), Index(index))));
    let keys = grid.as_flattened();
    assert!(keys.is_sorted() && keys.is_sorted_by_key(|key| key.to_bytes()));
    assert!(keys.iter().all(|key| LogKey::from_bytes(key.to_bytes()) == *key));
}
