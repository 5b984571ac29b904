//! The codecs of transaction messages and of registers, opened to the fuzz targets. `None` means that the codec refuses its input.

use kotoba_db_cluster_proto::v1;
use kotoba_graph::history::Retention;
use kotoba_isolation::{
    constraints::{catalogue::Catalogue, schema_history::SchemaHistory},
    values,
};
use kotoba_jobs::erasure::ErasureLog;
use kotoba_node::{peers::MemberKeys, users::Accounts};
use kotoba_placement::{PartitionId, Register, Registers};
use kotoba_query::{Value, gds::Catalog};
use kotoba_rpc::types::settings::ClusterSettings;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    calls::Call,
    read::{
        pushdown::Applied,
        remote::RemoteRequest,
        transport::{Codec, read_answer, write_answer},
        value_codec::WireValues,
    },
    supervision::registry::{Listing, Terminations},
};

pub mod archive {
    pub use kotoba_archive::*;
    pub use kotoba_node::backup::fetch;
}

pub mod node {
    pub use kotoba_node::{
        data_dir::identity::Identity,
        queue::drain_queue,
        reads::{neighbors::NeighborCursor, recode_search_cursor},
    };
    pub use kotoba_rpc::net::credentials::Caller;

    pub use crate::past::point_in_time::{PointInTime, cursor};
}

pub mod search {
    pub use kotoba_query::search::EntityKey;
    pub use kotoba_search::{IndexDirectory, IndexWriter, open};
}

/// A message as its receiver decodes it.
#[derive(Debug, Default)]
pub struct DecodedMessage {
    /// The message, encoded again.
    pub bytes: Vec<u8>,
    /// The values that it carries.
    pub values: Vec<Value>,
    /// The fragment that it asks to run. The last value holds the parameters.
    pub fragment: Option<String>,
}

/// Encodes a row of values.
#[must_use]
pub fn encode_values(values: &[Value]) -> Option<Vec<u8>> {
    WireValues::of(values).as_ref().map(encode)
}

/// Decodes a row of values.
#[must_use]
pub fn decode_values(bytes: &[u8]) -> Option<DecodedMessage> {
    let (sent, message) = decode::<WireValues>(bytes)?;
    Some(DecodedMessage { values: sent.into_values()?, ..message })
}

/// Decodes the read requests of one batch, and encodes each again.
#[must_use]
pub fn recode_read_requests(requests: &[&[u8]]) -> Vec<Option<Vec<u8>>> {
    let (mut reader, mut writer) = (Codec::default(), Codec::default());
    let recode = |bytes: &&[u8]| {
        let (timestamp, visit) = reader.read(PartitionId(0), bytes).ok()?;
        writer.write(visit, timestamp).ok()
    };
    requests.iter().map(recode).collect()
}

/// Decodes a read response, and the entities in it.
#[must_use]
pub fn decode_read_response(bytes: &[u8]) -> Option<DecodedMessage> {
    let answer =
        v1::SnapshotReadResult { response_bytes: bytes.to_vec().into(), ..v1::SnapshotReadResult::default() };
    let (index, response) = read_answer(&answer).ok()?;
    let entities = response.found.iter().map(|found| match found.edge {
        None => values::node(found).map(Value::Node),
        Some(_) => values::relationship(found).map(Value::Relationship),
    });
    let values = entities.collect::<Result<_, _>>().ok()?;
    Some(DecodedMessage {
        bytes: write_answer(Ok((index, response))).response_bytes.into(),
        values,
        fragment: None,
    })
}

/// Decodes a remote request.
#[must_use]
pub fn decode_remote_request(bytes: &[u8]) -> Option<DecodedMessage> {
    let (request, message) = decode(bytes)?;
    let RemoteRequest::Apply(apply) = request else { return Some(message) };
    Some(DecodedMessage { values: apply.parameters.into_values()?, fragment: Some(apply.text), ..message })
}

/// Decodes the response to a remote request that runs a fragment.
#[must_use]
pub fn decode_fragment_rows(bytes: &[u8]) -> Option<DecodedMessage> {
    let (applied, message) = decode::<Applied>(bytes)?;
    let rows = applied.rows.into_iter().map(WireValues::into_values).collect::<Option<Vec<_>>>()?;
    Some(DecodedMessage { values: rows.concat(), ..message })
}

/// Decodes a call on the peer stream.
#[must_use]
pub fn decode_call(bytes: &[u8]) -> Option<DecodedMessage> {
    decode::<Call>(bytes).map(|(_, message)| message)
}

/// Decodes the response to a remote request that lists transactions.
#[must_use]
pub fn decode_listings(bytes: &[u8]) -> Option<DecodedMessage> {
    decode::<Vec<Listing>>(bytes).map(|(_, message)| message)
}

/// Decodes the response to a remote request that terminates transactions.
#[must_use]
pub fn decode_terminations(bytes: &[u8]) -> Option<DecodedMessage> {
    decode::<Terminations>(bytes).map(|(_, message)| message)
}

/// Decodes the value of a register, and encodes it again.
#[must_use]
pub fn recode_register(register: Register, bytes: &[u8]) -> Option<Vec<u8>> {
    Some(match register {
        Register::Catalogue => Catalogue::decode(bytes).ok()?.encode(),
        Register::Users => Accounts::decode(bytes).ok()?.encode(),
        Register::Retention => Retention::decode(bytes)?.encode(),
        Register::Settings => ClusterSettings::decode(bytes).encode(),
        Register::SchemaHistory => SchemaHistory::decode(bytes).ok()?.encode(),
        Register::NamedGraphs => Catalog::decode(bytes, 0)?.encode(),
        Register::Erasures => ErasureLog::decode(bytes).ok()?.encode(),
        Register::MemberKeys => {
            let mut registers = Registers::default();
            registers.set(register, bytes.to_vec());
            MemberKeys::of(&registers).ok()?.encode()
        }
    })
}

fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<(T, DecodedMessage)> {
    let decoded = postcard::from_bytes(bytes).ok()?;
    let bytes = encode(&decoded);
    Some((decoded, DecodedMessage { bytes, ..DecodedMessage::default() }))
}

fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(message).expect("plain data always encodes")
}
