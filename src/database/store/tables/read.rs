//! Reading rows: the newest wherever they are.

use std::{cell::Cell, cmp::Ordering, collections::BTreeMap, ops::ControlFlow, sync::Arc, time::Duration};

use bytes::Bytes;
use kotoba_base::InsertAll as _;
use kotoba_runtime::fs;
use lsm_tree::{UserKey, UserValue};

use super::{Error, GroupKey, buffer::Group, row::Row, tree::Version};

/// How often, and after which pauses, a read tries to get a file descriptor.
const ATTEMPTS: u32 = 40;
const PAUSE: Duration = Duration::from_millis(100);

/// Receives a row and says whether to go on.
type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// Rows as they were at one moment. Tables that it can see are kept on disk until it is dropped.
#[derive(Clone, Debug)]
pub(crate) struct TablesView {
    groups: BTreeMap<GroupKey, Group>,
    version: Arc<Version>,
}

/// Where a scan begins and ends, and in which direction it goes.
#[derive(Clone, Debug)]
pub(crate) struct Stretch<'k> {
    /// The smallest key.
    pub(crate) start: &'k [u8],
    /// The first key behind; `None`: to the last.
    pub(crate) end: Option<&'k [u8]>,
    pub(crate) descending: bool,
}

/// Repeats a read for which there was no file descriptor.
pub(super) fn patiently<T>(mut read: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
    let mut attempts = 1;
    loop {
        match read() {
            Err(Error::Busy { .. }) if attempts < ATTEMPTS || fs::never_gives_up() => {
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
    /// Where the disk fails or a table is damaged.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let name = GroupKey::of(key);
        let Some(group) = self.groups.get(&name) else { return Ok(None) };
        if group.is_lost {
            return Err(Error::lost());
        }
        match group.value(name.strip(key)) {
            Some(value) => Ok(value),
            None => patiently(|| self.version.get(group.space, name.strip(key))),
        }
    }

    /// Shows rows one by one, in order, until `visit` breaks.
    ///
    /// # Errors
    /// Where the disk fails or a table is damaged; rows shown until then were right.
    pub(crate) fn scan(&self, stretch: &Stretch<'_>, visit: Visit<'_>) -> Result<(), Error> {
        if stretch.end.is_some_and(|end| end <= stretch.start) {
            return Ok(());
        }
        let first = GroupKey::of(stretch.start);
        let groups = match stretch.end.map(|end| (GroupKey::of(end), end)) {
            // Nothing of that group is asked for, so it does not matter whether it is lost.
            Some((behind, end)) if behind.strip(end).is_empty() => self.groups.range(first..behind),
            Some((last, _)) => self.groups.range(first..=last),
            None => self.groups.range(first..),
        };
        let mut scan = |(&name, group): (&GroupKey, &Group)| {
            let mut scan = GroupScan { name, group, version: &self.version, key: Vec::new(), shown: false };
            scan.run(stretch, visit)
        };
        let ended = if stretch.descending {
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
    /// The last key that was looked at.
    key: Vec<u8>,
    /// Whether there was one.
    shown: bool,
}

impl GroupScan<'_> {
    fn run(&mut self, stretch: &Stretch<'_>, visit: Visit<'_>) -> Result<ControlFlow<()>, Error> {
        if self.group.is_lost {
            return Err(Error::lost());
        }
        patiently(|| {
            // After an attempt that failed it goes on behind what was shown.
            let reached = self.shown.then(|| self.key.clone());
            let mut rest = stretch.clone();
            let behind;
            match &reached {
                Some(key) if stretch.descending => rest.end = Some(key),
                Some(key) => {
                    behind = [key, &[0][..]].concat();
                    rest.start = &behind;
                }
                None => {}
            }
            self.attempt(&rest, visit)
        })
    }

    fn attempt(&mut self, stretch: &Stretch<'_>, visit: Visit<'_>) -> Result<ControlFlow<()>, Error> {
        let (name, group) = (self.name, self.group);
        let within = |key| (GroupKey::of(key) == name).then(|| name.strip(key));
        let (start, end) = (within(stretch.start).unwrap_or_default(), stretch.end.and_then(within));
        let behind = end.map_or_else(|| group.space.next().key(&[]), |end| group.space.key(end));
        let (version, first, is_empty) = (self.version, group.space.key(start), Cell::new(true));
        let on_disk = (!version.empty_ranges.covers(&first, &behind))
            .then(|| version.range(first.clone(), Some(behind.clone())));
        let (is_read, on_disk) =
            (on_disk.is_some(), on_disk.into_iter().flatten().inspect(|_| is_empty.set(false)));
        let (changed, leaving) = (group.changed.range(start, end), group.leaving.range(start, end));
        let flow = if stretch.descending {
            self.merge(changed.rev(), leaving.rev(), on_disk.rev(), Ordering::Greater, visit)
        } else {
            self.merge(changed, leaving, on_disk, Ordering::Less, visit)
        };
        // The merge has asked the tables for a row before it has shown any.
        if is_read && is_empty.get() {
            version.empty_ranges.insert(first, behind);
        }
        flow
    }

    /// Shows the rows of three sources in order; `first` says how the next key compares to the others.
    fn merge<'r>(
        &mut self,
        changed: impl Iterator<Item = Row<'r>>,
        leaving: impl Iterator<Item = Row<'r>>,
        on_disk: impl Iterator<Item = Result<(UserKey, UserValue), Error>>,
        first: Ordering,
        visit: Visit<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let (mut changed, mut leaving) = (changed.peekable(), leaving.peekable());
        let name = self.name;
        let prefix = name.as_slice();
        let mut on_disk = on_disk.peekable();
        loop {
            // The next key of each source, without what names the group.
            let newest = changed.peek().map(|row| row.key);
            let older = leaving.peek().map(|row| row.key);
            let oldest = match on_disk.peek() {
                Some(Ok((key, _))) => Some(&key[4..]),
                Some(Err(error)) => return Err(error.clone()),
                None => None,
            };
            let sooner = |one: Option<&'_ [u8]>, other: Option<&'_ [u8]>| match (one, other) {
                (Some(one), Some(other)) => one.cmp(other) == first,
                (one, _) => one.is_some(),
            };
            let (in_newest, in_older, in_oldest) = (
                newest.is_some() && !sooner(older, newest) && !sooner(oldest, newest),
                older.is_some() && !sooner(newest, older) && !sooner(oldest, older),
                oldest.is_some() && !sooner(newest, oldest) && !sooner(older, oldest),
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
            self.shown = true;
            let newest = changed.next_if(|_| in_newest);
            let older = leaving.next_if(|_| in_older);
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
