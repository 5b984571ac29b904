//! The messages of etcd's v3 API that are served, and [`Command`], which wraps them for the Raft log.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};
use serde::{Deserialize, Serialize};

/// Declares prost messages with one line for each field: its name, its type, and its `#[prost]` attribute.
macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident { $($field:ident: $type:ty = $encoding:tt,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, ::prost::Message, Serialize, Deserialize)]
        pub struct $name { $(#[prost $encoding] pub $field: $type,)* }
    )*};
}

messages! {
    ResponseHeader {
        cluster_id: u64 = (uint64, tag = 1),
        member_id: u64 = (uint64, tag = 2),
        revision: i64 = (int64, tag = 3),
        raft_term: u64 = (uint64, tag = 4),
    }
    /// Any response, read or written without its other fields.
    HeaderOnly {
        header: ResponseHeader = (message, required, tag = 1),
    }
    KeyValue {
        key: Bytes = (bytes = "bytes", tag = 1),
        create_revision: i64 = (int64, tag = 2),
        mod_revision: i64 = (int64, tag = 3),
        version: i64 = (int64, tag = 4),
        value: Bytes = (bytes = "bytes", tag = 5),
        lease: i64 = (int64, tag = 6),
    }
    RangeRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
        range_end: Bytes = (bytes = "bytes", tag = 2),
        limit: i64 = (int64, tag = 3),
        revision: i64 = (int64, tag = 4),
        sort_order: i32 = (enumeration = "SortOrder", tag = 5),
        sort_target: i32 = (enumeration = "SortTarget", tag = 6),
        serializable: bool = (bool, tag = 7),
        keys_only: bool = (bool, tag = 8),
        count_only: bool = (bool, tag = 9),
        min_mod_revision: i64 = (int64, tag = 10),
        max_mod_revision: i64 = (int64, tag = 11),
        min_create_revision: i64 = (int64, tag = 12),
        max_create_revision: i64 = (int64, tag = 13),
    }
    RangeResponse {
        header: ResponseHeader = (message, required, tag = 1),
        kvs: Vec<KeyValue> = (message, repeated, tag = 2),
        more: bool = (bool, tag = 3),
        count: i64 = (int64, tag = 4),
    }
    PutRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
        value: Bytes = (bytes = "bytes", tag = 2),
        lease: i64 = (int64, tag = 3),
        prev_kv: bool = (bool, tag = 4),
        ignore_value: bool = (bool, tag = 5),
        ignore_lease: bool = (bool, tag = 6),
    }
    PutResponse {
        header: ResponseHeader = (message, required, tag = 1),
        prev_kv: Option<KeyValue> = (message, optional, tag = 2),
    }
    DeleteRangeRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
        range_end: Bytes = (bytes = "bytes", tag = 2),
        prev_kv: bool = (bool, tag = 3),
    }
    DeleteRangeResponse {
        header: ResponseHeader = (message, required, tag = 1),
        deleted: i64 = (int64, tag = 2),
        prev_kvs: Vec<KeyValue> = (message, repeated, tag = 3),
    }
    /// The operands are a `oneof` in etcd, which has the same encoding. `target` selects one.
    Compare {
        result: i32 = (enumeration = "CompareResult", tag = 1),
        target: i32 = (enumeration = "CompareTarget", tag = 2),
        key: Bytes = (bytes = "bytes", tag = 3),
        version: i64 = (int64, tag = 4),
        create_revision: i64 = (int64, tag = 5),
        mod_revision: i64 = (int64, tag = 6),
        value: Bytes = (bytes = "bytes", tag = 7),
        lease: i64 = (int64, tag = 8),
        range_end: Bytes = (bytes = "bytes", tag = 64),
    }
    RequestOp {
        request: Option<Op> = (oneof = "Op", tags = "1, 2, 3, 4"),
    }
    ResponseOp {
        response: Option<OpResponse> = (oneof = "OpResponse", tags = "1, 2, 3, 4"),
    }
    TxnRequest {
        compare: Vec<Compare> = (message, repeated, tag = 1),
        success: Vec<RequestOp> = (message, repeated, tag = 2),
        failure: Vec<RequestOp> = (message, repeated, tag = 3),
    }
    TxnResponse {
        header: ResponseHeader = (message, required, tag = 1),
        succeeded: bool = (bool, tag = 2),
        responses: Vec<ResponseOp> = (message, repeated, tag = 3),
    }
    CompactionRequest {
        revision: i64 = (int64, tag = 1),
        physical: bool = (bool, tag = 2),
    }
    WatchRequest {
        create: Option<WatchCreateRequest> = (message, optional, tag = 1),
        cancel: Option<Id> = (message, optional, tag = 2),
        progress: Option<()> = (message, optional, tag = 3),
    }
    WatchCreateRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
        range_end: Bytes = (bytes = "bytes", tag = 2),
        start_revision: i64 = (int64, tag = 3),
        progress_notify: bool = (bool, tag = 4),
        filters: Vec<i32> = (enumeration = "EventType", repeated, tag = 5),
        prev_kv: bool = (bool, tag = 6),
        watch_id: i64 = (int64, tag = 7),
        fragment: bool = (bool, tag = 8),
    }
    WatchResponse {
        header: ResponseHeader = (message, required, tag = 1),
        watch_id: i64 = (int64, tag = 2),
        created: bool = (bool, tag = 3),
        canceled: bool = (bool, tag = 4),
        compact_revision: i64 = (int64, tag = 5),
        cancel_reason: String = (string, tag = 6),
        fragment: bool = (bool, tag = 7),
        events: Vec<Event> = (message, repeated, tag = 11),
    }
    Event {
        kind: i32 = (enumeration = "EventType", tag = 1),
        kv: KeyValue = (message, required, tag = 2),
        prev_kv: Option<KeyValue> = (message, optional, tag = 3),
    }
    /// Any message that only names a lease or a watch.
    Id {
        id: i64 = (int64, tag = 1),
    }
    LeaseGrantRequest {
        ttl: i64 = (int64, tag = 1),
        id: i64 = (int64, tag = 2),
    }
    LeaseTimeToLiveRequest {
        id: i64 = (int64, tag = 1),
        keys: bool = (bool, tag = 2),
    }
    /// The response to `LeaseTimeToLive`. Those to `LeaseGrant` and `LeaseKeepAlive` have its first three fields.
    LeaseResponse {
        header: ResponseHeader = (message, required, tag = 1),
        id: i64 = (int64, tag = 2),
        ttl: i64 = (int64, tag = 3),
        granted_ttl: i64 = (int64, tag = 4),
        keys: Vec<Bytes> = (bytes = "bytes", repeated, tag = 5),
    }
    LeaseLeasesResponse {
        header: ResponseHeader = (message, required, tag = 1),
        leases: Vec<Id> = (message, repeated, tag = 2),
    }
    StatusResponse {
        header: ResponseHeader = (message, required, tag = 1),
        leader: u64 = (uint64, tag = 4),
        raft_index: u64 = (uint64, tag = 5),
        raft_term: u64 = (uint64, tag = 6),
        raft_applied_index: u64 = (uint64, tag = 7),
    }
}

#[derive(Clone, PartialEq, Oneof, Serialize, Deserialize)]
pub enum Op {
    #[prost(message, tag = 1)]
    Range(RangeRequest),
    #[prost(message, tag = 2)]
    Put(PutRequest),
    #[prost(message, tag = 3)]
    DeleteRange(DeleteRangeRequest),
    #[prost(message, tag = 4)]
    Txn(TxnRequest),
}

#[derive(Clone, PartialEq, Oneof, Serialize, Deserialize)]
pub enum OpResponse {
    #[prost(message, tag = 1)]
    Range(RangeResponse),
    #[prost(message, tag = 2)]
    Put(PutResponse),
    #[prost(message, tag = 3)]
    DeleteRange(DeleteRangeResponse),
    #[prost(message, tag = 4)]
    Txn(TxnResponse),
}

/// A request that goes through the Raft log.
#[derive(Clone, PartialEq, Oneof)]
pub enum Command {
    #[prost(message, tag = 1)]
    Put(PutRequest),
    #[prost(message, tag = 2)]
    DeleteRange(DeleteRangeRequest),
    #[prost(message, tag = 3)]
    Txn(TxnRequest),
    #[prost(message, tag = 4)]
    Compact(CompactionRequest),
    #[prost(message, tag = 5)]
    Grant(LeaseGrantRequest),
    #[prost(message, tag = 6)]
    Revoke(Id),
    #[prost(message, tag = 7)]
    KeepAlive(Id),
    /// It changes nothing, but only a command can read the group's clock.
    #[prost(message, tag = 8)]
    TimeToLive(LeaseTimeToLiveRequest),
}

/// The encoding of a [`Command`].
#[derive(Clone, PartialEq, Message)]
pub struct LogEntry {
    #[prost(oneof = "Command", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    pub command: Option<Command>,
}

macro_rules! enumerations {
    ($($name:ident { $($variant:ident = $number:tt),* })*) => {$(
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
        pub enum $name { $($variant = $number),* }
    )*};
}

enumerations! {
    SortOrder { None = 0, Ascend = 1, Descend = 2 }
    SortTarget { Key = 0, Version = 1, Create = 2, Mod = 3, Value = 4 }
    CompareResult { Equal = 0, Greater = 1, Less = 2, NotEqual = 3 }
    CompareTarget { Version = 0, Create = 1, Mod = 2, Value = 3, Lease = 4 }
    EventType { Put = 0, Delete = 1 }
}

impl ResponseHeader {
    pub fn at(revision: i64) -> Self {
        Self { revision, ..Self::default() }
    }
}
