//! How nodes exchange a [`LeaderWindow`]: in the metadata of their calls.

use std::sync::{Mutex, MutexGuard};

use kotoba_runtime::MutexExt as _;
use kotoba_txn::{LeaderWindow, Requester, Timestamp};
use tonic::metadata::{MetadataMap, MetadataValue};

/// The metadata key of a window: both its timestamps, 8 bytes each, big-endian.
const WINDOW: &str = "kotoba-calm-bin";
/// The metadata key which says that a timestamp is not requested for a new leader.
const READER: &str = "kotoba-reader";
/// The metadata key which says that it is requested for a two-phase commit.
const COMMITTER: &str = "kotoba-committer";

pub(crate) fn write_requester(requester: Requester, metadata: &mut MetadataMap) {
    for (key, is_set) in
        [(READER, requester != Requester::Leader), (COMMITTER, requester == Requester::Committer)]
    {
        if is_set {
            metadata.insert(key, MetadataValue::from_static("1"));
        }
    }
}

pub(crate) fn read_requester(metadata: &MetadataMap) -> Requester {
    match [READER, COMMITTER].map(|key| metadata.contains_key(key)) {
        [false, _] => Requester::Leader,
        [true, false] => Requester::Reader,
        [true, true] => Requester::Committer,
    }
}

pub(crate) fn write(LeaderWindow { after, through }: LeaderWindow, metadata: &mut MetadataMap) {
    let numbers = [after, through].map(|timestamp| timestamp.0.to_be_bytes());
    metadata.insert_bin(WINDOW, MetadataValue::from_bytes(numbers.as_flattened()));
}

pub(crate) fn read(metadata: &MetadataMap) -> Option<LeaderWindow> {
    let bytes = metadata.get_bin(WINDOW)?.to_bytes().ok()?;
    let (&[after, through], []) = bytes.as_chunks() else { return None };
    let [after, through] = [after, through].map(u64::from_be_bytes).map(Timestamp);
    Some(LeaderWindow { after, through })
}

/// The latest window that this node has seen.
#[derive(Debug, Default)]
pub(crate) struct Latest(Mutex<Option<LeaderWindow>>);

impl Latest {
    pub(crate) fn get(&self) -> Option<LeaderWindow> {
        *self.lock()
    }

    pub(crate) fn observe(&self, window: Option<LeaderWindow>) {
        let mut latest = self.lock();
        *latest = latest.iter().copied().chain(window).max_by_key(|window| window.through);
    }

    fn lock(&self) -> MutexGuard<'_, Option<LeaderWindow>> {
        self.0.locked()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_metadata_means_a_leader_request_without_a_window() {
        let mut metadata = MetadataMap::new();
        write_requester(Requester::Leader, &mut metadata);
        assert!(metadata.is_empty());
        assert_eq!((read_requester(&metadata), read(&metadata)), (Requester::Leader, None));
        let window = LeaderWindow { after: Timestamp(1), through: Timestamp(258) };
        write(window, &mut metadata);
        write_requester(Requester::Reader, &mut metadata);
        assert_eq!((read_requester(&metadata), read(&metadata)), (Requester::Reader, Some(window)));
        assert_eq!(metadata.into_headers()["kotoba-calm-bin"], "AAAAAAAAAAEAAAAAAAABAg");
    }
}
