//! The replicated state machine: an ordered map of byte strings.

use std::collections::BTreeMap;

use kotoba_db_cluster::host::{
    Bytes, Position, Snapshot, SnapshotError, SnapshotReader, SnapshotWriter, StateMachine,
};

/// Its commands are `put KEY VALUE` and `delete KEY`, where a key has no spaces. Both reply with the previous value. Any
/// other command changes nothing and replies `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Store(BTreeMap<Bytes, Bytes>);

impl StateMachine for Store {
    /// A key.
    type Query = Bytes;
    type Reply = Option<Bytes>;
    type Snapshot = Self;

    fn apply(&mut self, _: Position, command: &Bytes) -> Option<Bytes> {
        let mut words = command.splitn(3, |&byte| byte == b' ');
        match (words.next()?, words.next()?, words.next()) {
            // Copied, because a slice of the command would keep its whole packet in memory.
            (b"put", key, Some(value)) => {
                self.0.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))
            }
            (b"delete", key, None) => self.0.remove(key),
            _ => None,
        }
    }

    fn query(&self, key: &Bytes) -> Option<Bytes> {
        self.0.get(key).cloned()
    }

    /// Copies the tree, and shares keys and values. For millions of keys, use a persistent map.
    fn snapshot(&self) -> Self {
        self.clone()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        self.0.clear();
        while snapshot.remaining() > 0 {
            self.0.insert(snapshot.record()?.into(), snapshot.record()?.into());
        }
        Ok(())
    }
}

impl Snapshot for Store {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        for (key, value) in self.0 {
            out.put_record(&key)?;
            out.put_record(&value)?;
        }
        Ok(())
    }
}
