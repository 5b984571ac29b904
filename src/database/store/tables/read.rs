//! Point reads and scans that merge the memtables with the tables. The newest version of a row wins.

use std::{cell::Cell, cmp::Ordering, collections::BTreeMap, ops::ControlFlow, sync::Arc, time::Duration};

use bytes::Bytes;
use kotoba_base::InsertAll as _;
use kotoba_runtime::fs;
use lsm_tree::{UserKey, UserValue};

use super::{Error, GroupKey, buffer::Group, row::Row, tree::Version};

/// The attempts of a read to get a file descriptor, and the pause between them.
const ATTEMPTS: u32 = 40;
const PAUSE: Duration = Duration::from_millis(100);

/// Receives a row and decides whether to continue.
type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// A snapshot of the rows. Tables that it can see are kept on disk until it is dropped.
#[derive(Clone, Debug)]
pub(crate) struct TablesView {
    groups: BTreeMap<GroupKey, Group>,
    version: Arc<Version>,
}

/// The bounds and direction of a scan.
#[derive(Clone, Debug)]
pub(crate) struct ScanRange<'k> {
    /// The inclusive lower bound.
    pub(crate) start: &'k [u8],
    /// The exclusive upper bound. `None` means unbounded.
    pub(crate) end: Option<&'k [u8]>,
    pub(crate) descending: bool,
}

/// Retries a read while file descriptors are exhausted.
pub(super) fn retry_while_busy<T>(mut read: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
    let mut attempts = 1;
    loop {
        match read() {
            Err(Error::Busy { .. }) if attempts < ATTEMPTS || fs::waits_forever_for_descriptors() => {
                std::thread::park_timeout(PAUSE);
            }
            result => return result,
        }
        attempts += 1;
    }
}

impl TablesView {
    pub(super) fn new(groups: impl Iterator<Item = (GroupKey, Group)>, version: &Arc<Version>) -> Self {
        Self { groups: groups.insert_all(), version: Arc::clone(version) }
    }

    /// The value of a key.
    ///
    /// # Errors
    /// If the disk fails or a table is damaged.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let name = GroupKey::of(key);
        let Some(group) = self.groups.get(&name) else { return Ok(None) };
        if group.is_lost {
            return Err(Error::lost());
        }
        match group.value(name.strip(key)) {
            Some(value) => Ok(value),
            None => retry_while_busy(|| self.version.get(group.space, name.strip(key))),
        }
    }

    /// Visits the rows in order, until `visit` breaks.
    ///
    /// # Errors
    /// If the disk fails or a table is damaged. The rows visited until then were correct.
    pub(crate) fn scan(&self, range: &ScanRange<'_>, visit: Visit<'_>) -> Result<(), Error> {
        if range.end.is_some_and(|end| end <= range.start) {
            return Ok(());
        }
        let first = GroupKey::of(range.start);
        let groups = match range.end.map(|end| (GroupKey::of(end), end)) {
            // The range has no key of that group, so it does not matter whether the group is lost.
            Some((bound, end)) if bound.strip(end).is_empty() => self.groups.range(first..bound),
            Some((last, _)) => self.groups.range(first..=last),
            None => self.groups.range(first..),
        };
        let mut scan = |(&name, group): (&GroupKey, &Group)| {
            let mut scan = GroupScan { name, group, version: &self.version, key: Vec::new(), has_key: false };
            scan.run(range, visit)
        };
        let ended = if range.descending {
            groups.rev().map(&mut scan).find(|flow| !matches!(flow, Ok(ControlFlow::Continue(()))))
        } else {
            groups.map(&mut scan).find(|flow| !matches!(flow, Ok(ControlFlow::Continue(()))))
        };
        ended.map_or(Ok(()), |flow| flow.map(drop))
    }
}

/// A scan of one group.
struct GroupScan<'v> {
    name: GroupKey,
    group: &'v Group,
    version: &'v Version,
    /// The last key visited.
    key: Vec<u8>,
    /// Whether `key` is set.
    has_key: bool,
}

impl GroupScan<'_> {
    fn run(&mut self, range: &ScanRange<'_>, visit: Visit<'_>) -> Result<ControlFlow<()>, Error> {
        if self.group.is_lost {
            return Err(Error::lost());
        }
        retry_while_busy(|| {
            // A retry resumes after the last visited key.
            let reached = self.has_key.then(|| self.key.clone());
            let mut rest = range.clone();
            let bound;
            match &reached {
                Some(key) if range.descending => rest.end = Some(key),
                Some(key) => {
                    bound = [key, &[0][..]].concat();
                    rest.start = &bound;
                }
                None => {}
            }
            self.attempt(&rest, visit)
        })
    }

    fn attempt(&mut self, range: &ScanRange<'_>, visit: Visit<'_>) -> Result<ControlFlow<()>, Error> {
        let (name, group) = (self.name, self.group);
        let within = |key| (GroupKey::of(key) == name).then(|| name.strip(key));
        let (start, end) = (within(range.start).unwrap_or_default(), range.end.and_then(within));
        let bound = end.map_or_else(|| group.space.next().key(&[]), |end| group.space.key(end));
        let (version, first, is_empty) = (self.version, group.space.key(start), Cell::new(true));
        let on_disk = (!version.empty_ranges.covers(&first, &bound))
            .then(|| version.range(first.clone(), Some(bound.clone())));
        let (is_read, on_disk) =
            (on_disk.is_some(), on_disk.into_iter().flatten().inspect(|_| is_empty.set(false)));
        let (changed, flushing) = (group.changed.range(start, end), group.flushing.range(start, end));
        let flow = if range.descending {
            self.merge(changed.rev(), flushing.rev(), on_disk.rev(), Ordering::Greater, visit)
        } else {
            self.merge(changed, flushing, on_disk, Ordering::Less, visit)
        };
        // The merge polls the tables before it visits any row, so this holds even if the visitor broke early.
        if is_read && is_empty.get() {
            version.empty_ranges.insert(first, bound);
        }
        flow
    }

    /// Merges three sorted sources. `first` is how the next key compares to the others.
    fn merge<'r>(
        &mut self,
        changed: impl Iterator<Item = Row<'r>>,
        flushing: impl Iterator<Item = Row<'r>>,
        on_disk: impl Iterator<Item = Result<(UserKey, UserValue), Error>>,
        first: Ordering,
        visit: Visit<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let (mut changed, mut flushing) = (changed.peekable(), flushing.peekable());
        let name = self.name;
        let prefix = name.as_slice();
        let mut on_disk = on_disk.peekable();
        loop {
            // The next key of each source, without the group prefix.
            let newest = changed.peek().map(|row| row.key);
            let older = flushing.peek().map(|row| row.key);
            let oldest = match on_disk.peek() {
                Some(Ok((key, _))) => Some(&key[4..]),
                Some(Err(error)) => return Err(error.clone()),
                None => None,
            };
            let precedes = |one: Option<&'_ [u8]>, other: Option<&'_ [u8]>| match (one, other) {
                (Some(one), Some(other)) => one.cmp(other) == first,
                (one, _) => one.is_some(),
            };
            let (in_newest, in_older, in_oldest) = (
                newest.is_some() && !precedes(older, newest) && !precedes(oldest, newest),
                older.is_some() && !precedes(newest, older) && !precedes(oldest, older),
                oldest.is_some() && !precedes(newest, oldest) && !precedes(older, oldest),
            );
            let Some(next) = [(in_newest, newest), (in_older, older), (in_oldest, oldest)]
                .into_iter()
                .find_map(|(is_next, key)| key.filter(|_| is_next))
            else {
                return Ok(ControlFlow::Continue(()));
            };
            self.key.clear();
            self.key.extend_from_slice(prefix);
            self.key.extend_from_slice(next);
            self.has_key = true;
            let newest = changed.next_if(|_| in_newest);
            let older = flushing.next_if(|_| in_older);
            let oldest = on_disk.next_if(|_| in_oldest);
            let flow = match (newest.or(older), oldest) {
                (Some(Row { value: Some(value), .. }), _) => visit(&self.key, value.as_slice()),
                (None, Some(Ok((_, value)))) => visit(&self.key, &value),
                _ => ControlFlow::Continue(()),
            };
            if flow.is_break() {
                return Ok(flow);
            }
        }
    }
}
