//! How nodes tell each other of a [`Calm`]: in the metadata of their calls, which earlier versions neither send nor read.

use std::sync::{Mutex, MutexGuard};

use tonic::metadata::{MetadataMap, MetadataValue};

use crate::txn::{Calm, Timestamp};

/// Both of its numbers, 8 bytes each, big-endian.
const CALM: &str = "kotoba-calm-bin";
/// Says that a number is not drawn for a new leader.
const READER: &str = "kotoba-reader";

/// Who draws a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drawer {
    /// A new leader of a partition, or somebody who does not say.
    Leader,
    /// Anybody else.
    Reader,
}

impl Drawer {
    pub(super) fn write(self, metadata: &mut MetadataMap) {
        if self == Self::Reader {
            metadata.insert(READER, MetadataValue::from_static("1"));
        }
    }

    pub(super) fn read(metadata: &MetadataMap) -> Self {
        if metadata.contains_key(READER) { Self::Reader } else { Self::Leader }
    }
}

pub(super) fn write(Calm { after, through }: Calm, metadata: &mut MetadataMap) {
    let numbers = [after, through].map(|number| number.0.to_be_bytes());
    metadata.insert_bin(CALM, MetadataValue::from_bytes(numbers.as_flattened()));
}

pub(super) fn read(metadata: &MetadataMap) -> Option<Calm> {
    let bytes = metadata.get_bin(CALM)?.to_bytes().ok()?;
    let (&[after, through], []) = bytes.as_chunks() else { return None };
    let [after, through] = [after, through].map(u64::from_be_bytes).map(Timestamp);
    Some(Calm { after, through })
}

/// The latest one that this node has heard of.
#[derive(Debug, Default)]
pub(super) struct Latest(Mutex<Option<Calm>>);

impl Latest {
    pub(super) fn get(&self) -> Option<Calm> {
        *self.lock()
    }

    pub(super) fn hear(&self, calm: Option<Calm>) {
        let mut latest = self.lock();
        *latest = latest.iter().copied().chain(calm).max_by_key(|calm| calm.through);
    }

    fn lock(&self) -> MutexGuard<'_, Option<Calm>> {
        self.0.lock().expect("no holder of this lock panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_says_nothing_may_be_a_leader_and_vouches_for_nobody() {
        let mut metadata = MetadataMap::new();
        Drawer::Leader.write(&mut metadata);
        assert!(metadata.is_empty());
        assert_eq!((Drawer::read(&metadata), read(&metadata)), (Drawer::Leader, None));
        let calm = Calm { after: Timestamp(1), through: Timestamp(258) };
        write(calm, &mut metadata);
        Drawer::Reader.write(&mut metadata);
        assert_eq!((Drawer::read(&metadata), read(&metadata)), (Drawer::Reader, Some(calm)));
        assert_eq!(metadata.into_headers()["kotoba-calm-bin"], "AAAAAAAAAAEAAAAAAAABAg");
    }
}
