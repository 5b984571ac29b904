//! Opening a log in a backend: one scan verifies every value and rebuilds each group's index.
//!
//! A backend's writes are atomic, so there is no torn tail. Anything corrupt or missing was acknowledged, and fails the start.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    vec::Vec,
};
use core::ops::RangeInclusive;

use bytes::Bytes;
use kotoba_consensus::raft::{BootEpoch, Configuration, ConfigurationEntry, GroupId, Index, PeerId};
use kotoba_storage::wal::{
    BatchSequence, DiskError, EntryIndex, EntryKind, LogId, OpenError, RecoveredGroup, Recovery,
};

use super::{
    BackendLogStore, LogBackend, LogKey,
    records::{GroupRecord, Header, decode_entry, place_of},
};
use crate::{
    ClusterId, StartError,
    engine::{check_owner, log_id},
    error::REPLACE,
    storage::Origin,
};

impl<L: LogBackend> BackendLogStore<L> {
    /// Recovers or creates a peer's log, and begins a new boot epoch. A log that is damaged or has another owner is not changed.
    pub(crate) fn open(
        mut backend: L,
        cluster: ClusterId,
        peer: PeerId,
    ) -> Result<(Self, Recovery), StartError> {
        let (log, mut found) = (log_id(cluster, peer), None);
        scan(&backend, Header::KEY..=Header::KEY, |_, value| {
            found = Some(Header::decode(value).ok_or("its header is corrupt, or of a later release")?);
            Ok(())
        })?;
        found.map_or(Ok(()), |found| check_owner(found.log, cluster, peer))?;
        let mut groups = BTreeMap::new();
        scan(&backend, LogKey::MIN..=LogKey::MAX, |key, value| match (found, key) {
            (None, _) => Err("it has keys but no header, so it is damaged or holds other data".into()),
            (Some(_), Header::KEY) => Ok(()),
            (Some(_), _) => replay(&mut groups, log, key, value),
        })?;
        let last = found.unwrap_or(Header { log, boot: BootEpoch(0), groups: 0 });
        check_complete(&groups, last).map_err(|reason| damaged(&reason))?;

        let header = Header { boot: BootEpoch(last.boot.0 + 1), ..last };
        backend.write(&[header.put()]).map_err(failed("writing to its backend"))?;
        let records = groups.iter().map(|(&id, group)| (id, group.record.clone())).collect();
        let recovery = Recovery {
            log_id: log,
            created: found.is_none(),
            boot: header.boot,
            next_sequence: BatchSequence(1),
            groups: groups.into_iter().map(|(id, group)| (id, group.finish())).collect(),
            damage: Vec::new(),
            torn: None,
        };
        Ok((
            Self { origin: Origin(peer, header.boot), header, groups: records, fault: None, backend },
            recovery,
        ))
    }
}

/// A group's record, and the entries that the scan has passed.
struct ScannedGroup {
    record: GroupRecord,
    index: EntryIndex,
    configurations: Vec<ConfigurationEntry>,
}

impl ScannedGroup {
    fn finish(self) -> RecoveredGroup {
        let Self { record: GroupRecord { hard_state, start, .. }, index, configurations } = self;
        let (runs, unreadable) = (index.runs(), BTreeSet::new());
        RecoveredGroup { hard_state, start, runs, configurations, damage: None, index, unreadable }
    }
}

/// Visits a range of keys until `visit` reports damage.
fn scan(
    backend: &impl LogBackend,
    keys: RangeInclusive<LogKey>,
    mut visit: impl FnMut(LogKey, Bytes) -> Result<(), String>,
) -> Result<(), StartError> {
    let mut damage = None;
    backend
        .read(keys, &mut |key, value| damage = damage.take().or_else(|| visit(key, value).err()))
        .map_err(failed("reading its backend"))?;
    damage.map_or(Ok(()), |reason| Err(damaged(&reason)))
}

/// Adds a group's record, or its next entry.
fn replay(
    groups: &mut BTreeMap<GroupId, ScannedGroup>,
    log: LogId,
    key: LogKey,
    value: Bytes,
) -> Result<(), String> {
    let bad_record = |state| format!("the hard state of group {} is {state}", key.group.0);
    let bad_entry = |index: Index, state| format!("entry {} of group {} is {state}", index.0, key.group.0);
    if key == GroupRecord::key(key.group) {
        let record = GroupRecord::decode(log, key.group, value).ok_or_else(|| bad_record("corrupt"))?;
        let index = EntryIndex::new(record.start.position);
        groups.insert(key.group, ScannedGroup { record, index, configurations: Vec::new() });
        return Ok(());
    }
    let group = groups.get_mut(&key.group).ok_or_else(|| bad_record("missing"))?;
    let previous = group.index.last();
    if !group.record.has_entry(key.index) {
        return Err(bad_entry(key.index, "still there after its deletion"));
    } else if key.index != previous.index.next() {
        return Err(bad_entry(previous.index.next(), "missing"));
    }
    let entry = decode_entry(log, key, value).ok_or_else(|| bad_entry(key.index, "corrupt"))?;
    if entry.kind == EntryKind::Configuration {
        let configuration =
            Configuration::decode(&entry.payload).map_err(|_| bad_entry(key.index, "corrupt"))?;
        group.configurations.push(ConfigurationEntry { index: key.index, configuration });
    }
    group.index.push(entry.term, place_of(&entry));
    Ok(())
}

/// Checks that no group and no suffix of a log is lost. A replica would otherwise forget its votes or acknowledgements.
fn check_complete(groups: &BTreeMap<GroupId, ScannedGroup>, header: Header) -> Result<(), String> {
    if let Some((id, group)) = groups.iter().find(|(_, group)| group.index.last().index != group.record.last)
    {
        return Err(format!("entry {} of group {} is missing", group.index.last().index.next().0, id.0));
    }
    if groups.len() as u64 != header.groups {
        return Err(format!("the number of its groups is {} instead of {}", groups.len(), header.groups));
    }
    Ok(())
}

fn damaged(reason: &str) -> StartError {
    failed("verifying its backend")(DiskError::Failed(format!("{reason}; {REPLACE}")))
}

fn failed(action: &str) -> impl FnOnce(DiskError) -> StartError {
    move |error| StartError::Log(OpenError::Disk { action: action.into(), error })
}
