//! The wire format of KotobaDB Cluster: protobuf messages and gRPC services,
//! generated from `proto/kotoba/cluster/v1/cluster.proto`.
//!
//! The code is part of the crate, and a test generates it again. Byte fields decode into
//! [`bytes::Bytes`](prost::bytes::Bytes) that share the received frame.

#![forbid(unsafe_code)]

mod codec;

/// Version 1 of the wire format.
pub mod v1 {
    #![allow(missing_docs, clippy::all, reason = "generated code")]
    include!("generated/kotoba.cluster.v1.rs");
}

/// The encoded `FileDescriptorSet` of everything in this crate, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/kotoba.cluster.v1.bin");
