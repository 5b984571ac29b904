//! Serves `Transact` with its messages as bytes.
//!
//! The generated server would decode and encode on the connection's task, and without a bound: a value of two bytes takes
//! over a hundred once decoded.

use std::{
    convert::Infallible,
    future::ready,
    task::{Context, Poll},
};

use bytes::{Buf as _, BufMut as _, Bytes};
use futures_util::future::BoxFuture;
use kotoba_base::limits::{ANSWER_MESSAGE_BYTES_MAX, GRPC_MESSAGE_BYTES_MAX};
use kotoba_db_cluster_proto::v1::{self, transaction_service_server::TransactionServiceServer};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::{
    Status,
    body::Body,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::http,
    server::{Grpc, NamedService},
};
use tower::{Service, service_fn};

use crate::service::{Services, answer};

/// The transaction service: `Transact` is served here, the other calls by the generated server.
#[derive(Clone)]
pub(in crate::service) struct TransactionRoutes {
    services: Services,
    generated: TransactionServiceServer<Services>,
}

impl TransactionRoutes {
    pub(in crate::service) fn new(services: Services) -> Self {
        let generated = TransactionServiceServer::new(services.clone())
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(ANSWER_MESSAGE_BYTES_MAX);
        Self { services, generated }
    }
}

impl NamedService for TransactionRoutes {
    const NAME: &'static str = TransactionServiceServer::<Services>::NAME;
}

impl Service<http::Request<Body>> for TransactionRoutes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != "/kotoba.cluster.v1.TransactionService/Transact" {
            return self.generated.call(request);
        }
        let services = self.services.clone();
        let transact = service_fn(move |request| {
            ready(
                answer(services.of(&request).do_transact(request))
                    .map(|response| services.with_fitness(response)),
            )
        });
        let mut grpc = Grpc::new(RawCodec)
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(ANSWER_MESSAGE_BYTES_MAX);
        Box::pin(async move { Ok(grpc.streaming(transact, request).await) })
    }
}

struct RawCodec;

fn buffer_settings() -> BufferSettings {
    BufferSettings::new(512, 32 << 10)
}

impl Codec for RawCodec {
    type Encode = super::Encoded;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = super::Encoded;
    type Error = Status;

    fn encode(&mut self, message: Self::Item, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message.bytes);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

/// The messages of a request that contain others.
#[derive(Clone, Copy)]
enum Shape {
    Request,
    Statement,
    MapEntry,
    Datum,
    List,
    Map,
    Node,
    Relationship,
    Path,
}

impl Shape {
    fn field(self, tag: u32) -> Option<Self> {
        Some(match (self, tag) {
            (Self::Request, 2) => Self::Statement,
            (Self::Statement, 2) | (Self::Map, 1) | (Self::Node, 3) | (Self::Relationship, 5) => {
                Self::MapEntry
            }
            (Self::MapEntry, 2) | (Self::List, 1) => Self::Datum,
            (Self::Datum, 7) => Self::List,
            (Self::Datum, 8) => Self::Map,
            (Self::Datum, 11) | (Self::Path, 1) => Self::Node,
            (Self::Datum, 12) | (Self::Path, 2) => Self::Relationship,
            (Self::Datum, 13) => Self::Path,
            _ => return None,
        })
    }

    /// Stops at malformed bytes, as the decoder will.
    fn measure(self, mut message: &[u8], depth_left: u32, bytes: &mut usize) -> Option<()> {
        while !message.is_empty() {
            let (tag, kind) = decode_key(&mut message).ok()?;
            if let Some(inner) = self.field(tag).filter(|_| kind == WireType::LengthDelimited) {
                let length = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
                // Vectors and hash maps grow by doubling.
                *bytes += 2 * size_of::<v1::Datum>();
                inner.measure(message.split_off(..length)?, depth_left.checked_sub(1)?, bytes)?;
            } else {
                *bytes += 2 * size_of::<String>();
                skip_field(kind, tag, &mut message, DecodeContext::default()).ok()?;
            }
        }
        Some(())
    }
}

/// Estimates the memory that decoding a `TransactRequest` takes.
pub(super) fn decoded_bytes(request: &[u8]) -> usize {
    /// The decoder's own limit.
    const DEPTH_MAX: u32 = 100;
    let mut bytes = 3 * request.len();
    Shape::Request.measure(request, DEPTH_MAX, &mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kotoba_query::Value;
    use kotoba_rpc::wire::statements::datum;
    use prost::Message as _;

    use super::*;

    #[test]
    fn nested_values_count_by_their_number_and_texts_by_their_length() {
        let size = |value| {
            let map = Value::Map(Arc::new([("key".into(), value)].into()));
            let statement =
                v1::Statement { text: String::new(), parameters: [("p".into(), datum(&map))].into() };
            decoded_bytes(
                &v1::TransactRequest { what: Some(v1::transact_request::What::Run(statement)) }
                    .encode_to_vec(),
            )
        };
        assert!(size(Value::List(Arc::new(vec![Value::Null; 10_000]))) > 10_000 * size_of::<v1::Datum>());
        assert!(size(Value::String("x".repeat(10_000).into())) < 40_000);
    }
}
