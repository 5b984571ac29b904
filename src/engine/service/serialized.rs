//! Snapshots of states that implement serde's traits.

use alloc::{format, string::String, vec::Vec};

use kotoba_host::{Snapshot, SnapshotError, SnapshotReader, SnapshotWriter};
use postcard::{DecodeError, DeserializerError};
use serde::{Serialize, de::DeserializeOwned};

/// A snapshot in postcard's format, which is encoded in memory and has no field names. Read it back with [`deserialize`].
#[derive(Clone, Debug)]
pub struct Serialized<S>(pub S);

impl<S: Serialize> Snapshot for Serialized<S> {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        Ok(out.put_record(&encode(&self.0)?)?)
    }
}

/// Reads what a [`Serialized`] wrote.
///
/// # Errors
/// If the file is damaged, or holds another type.
pub fn deserialize<S: DeserializeOwned>(snapshot: &mut SnapshotReader<'_>) -> Result<S, SnapshotError> {
    Ok(decode(&snapshot.record()?)?)
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, String> {
    postcard::to_vec(value).map_err(|error| format!("postcard cannot encode it: {error}"))
}

pub(crate) fn decode<S: DeserializeOwned>(bytes: &[u8]) -> Result<S, String> {
    let reason = match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => return Ok(value),
        Ok((_, rest)) => format!("{} bytes are left over", rest.len()),
        // postcard names its errors by their variants, such as "Pop".
        Err(DeserializerError::Decode(DecodeError::Pop(_))) => "the bytes end too early".into(),
        Err(DeserializerError::UnsupportedDeserAny) => {
            "the type needs a self-describing format, as `serde_json::Value` and untagged enums do".into()
        }
        Err(error) => format!("the bytes hold another type ({error})"),
    };
    Err(format!("postcard cannot decode it as {}: {reason}", core::any::type_name::<S>()))
}

/// Appends the encoding of one of this crate's own types, which cannot fail.
pub(crate) fn append(out: &mut Vec<u8>, value: &impl Serialize) {
    postcard::to_extend(value, out).expect("postcard encodes plain data");
}

/// Encodes one of this crate's own types.
pub(crate) fn to_vec(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("postcard encodes plain data")
}
