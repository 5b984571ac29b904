//! The records of the queue's log. `docs/internals/wal-format.md` has the format.

use bytes::Bytes;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

/// One entry of the queue's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Record {
    /// A write was enqueued. Its command follows.
    Taken {
        number: u64,
        /// The write's partition, if it is known.
        partition: Option<u32>,
        /// For a new edge: the target's partition.
        target: Option<u32>,
    },
    /// The partition refused it.
    Refused { number: u64, code: String, what: String },
    /// These writes were delivered or discarded.
    Done { numbers: Vec<u64> },
}

impl Record {
    /// The bytes of the entry: `version 01 | record as postcard | command`.
    pub(super) fn encode(&self, command: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(32 + command.len());
        out.push(VERSION);
        let mut out = postcard::serialize_with_flavor(self, out).expect("a vector takes everything");
        out.extend_from_slice(command);
        out.into()
    }

    /// Reads an entry back, and its command without a copy.
    ///
    /// # Errors
    /// If a later version wrote it, or it is malformed despite a valid checksum.
    pub(super) fn decode(entry: &Bytes) -> Result<(Self, Bytes), ClusterError> {
        let malformed = |what: String| ClusterError::new(ErrorCode::DataDirDamaged, what);
        match entry.split_first() {
            Some((&VERSION, rest)) => {
                let (record, command) = postcard::take_from_bytes(rest)
                    .map_err(|error| malformed(format!("an entry of the queue cannot be read: {error}")))?;
                Ok((record, entry.slice_ref(command)))
            }
            version => {
                let version = version.map_or(0, |(version, _)| *version);
                let what =
                    format!("an entry of the queue has version {version}, this program knows {VERSION}");
                Err(malformed(what))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Data directories hold these bytes: they may never change.
    #[test]
    fn the_format_is_fixed() {
        let records = [
            (
                Record::Taken { number: 300, partition: Some(7), target: Some(9) },
                "0100ac0201070109636f6d6d616e64",
            ),
            (Record::Taken { number: 1, partition: None, target: None }, "0100010000636f6d6d616e64"),
            (
                Record::Refused { number: 2, code: "KDB-0009".into(), what: "no".into() },
                "010102084b44422d30303039026e6f636f6d6d616e64",
            ),
            (Record::Done { numbers: vec![1, 300] }, "01020201ac02636f6d6d616e64"),
        ];
        for (record, hex) in records {
            let entry = record.encode(b"command");
            assert_eq!(data_encoding::HEXLOWER.encode(&entry), hex, "{record:?}");
            assert_eq!(Record::decode(&entry).unwrap(), (record, Bytes::from_static(b"command")));
        }
        for damaged in [&b""[..], b"\x02\x00", b"\x01\x09", b"\x01\x00\xff"] {
            Record::decode(&Bytes::from_static(damaged)).unwrap_err();
        }
    }
}
