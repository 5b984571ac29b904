//! The replicated state machine: all that the engine needs to know about etcd.

use std::{fmt, time::Duration};

use kotoba_db_cluster::service::{application::Application, *};
use prost::Message;
use redb::StorageBackend;
use serde::{Deserialize, Serialize};

use crate::{
    error::{Error, Result},
    mvcc::Mvcc,
    proto::*,
    store::{Row, Rows, Store},
};

/// The timer that frees compacted history in steps. All other timers are leases, and no lease has the id 0.
const SWEEP: TimerId = TimerId(0);
/// Roughly what a log entry takes besides its command.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// A request that changes nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Query {
    Range(RangeRequest),
    Txn(TxnRequest),
    Leases,
    /// The current revision, as a [`HeaderOnly`].
    Revision,
    /// The next events of a watch, up to a revision.
    Events(WatchCreateRequest, i64),
}

/// etcd's keys, history and leases. A command is an encoded [`LogEntry`], and a reply is an encoded response of etcd's API.
pub struct Etcd {
    mvcc: Mvcc,
    flush_bytes: usize,
    /// The first storage error of a batch. The state may be half changed, so `commit` stops the replica.
    failure: Option<String>,
}

impl Etcd {
    /// Opens or creates the state. It is flushed whenever `flush_bytes` were written, which bounds both its memory and the replay at a
    /// restart.
    pub fn open(backend: impl StorageBackend, flush_bytes: usize) -> Result<Self, ApplyError> {
        let mut mvcc = Mvcc::new(Store::open(backend)?);
        mvcc.load_meta().map_err(|error| format!("{error:?}"))?;
        Ok(Self { mvcc, flush_bytes, failure: None })
    }

    fn execute(&mut self, cx: &mut Context<'_, ()>, entry: Bytes) -> Result<Bytes> {
        let mvcc = &mut self.mvcc;
        match LogEntry::decode(entry).ok().and_then(|entry| entry.command).ok_or(Error::Malformed)? {
            Command::Put(request) => mvcc.put_key(request).map(encode),
            Command::DeleteRange(request) => mvcc.delete_range(&request).map(encode),
            Command::Txn(request) => mvcc.txn(&request).map(encode),
            Command::Compact(request) => {
                mvcc.compact(request.revision)?;
                while request.physical && mvcc.sweep()? {}
                cx.set_timer(SWEEP, Duration::ZERO);
                Ok(encode(HeaderOnly { header: mvcc.header() }))
            }
            Command::Grant(request) => mvcc.grant(cx, &request).map(encode),
            Command::Revoke(lease) => mvcc.revoke(cx, lease.id).map(encode),
            Command::KeepAlive(lease) => mvcc.keep_alive(cx, lease.id).map(encode),
            Command::TimeToLive(request) => mvcc.time_to_live(cx.now(), &request).map(encode),
        }
    }

    /// Ends a command or a timer.
    fn finish<T>(&mut self, cx: &mut Context<'_, ()>, command_bytes: usize, result: &Result<T>) {
        self.mvcc.store.unflushed_bytes += command_bytes + ENTRY_OVERHEAD_BYTES;
        if let Err(Error::Storage(reason)) = result {
            self.failure.get_or_insert_with(|| reason.clone());
        }
        if self.mvcc.end_revision() {
            cx.emit(&());
        }
    }
}

pub(crate) fn encode(message: impl Message) -> Bytes {
    message.encode_to_vec().into()
}

impl Application for Etcd {
    type Command = Raw;
    type Query = Query;
    type Reply = Result<Bytes>;
    /// There is a new revision. Watches read its changes from the history.
    type Event = ();
    type Snapshot = Rows;

    fn apply(&mut self, cx: &mut Context<'_, ()>, Raw(entry): Raw) -> Self::Reply {
        let bytes = entry.len();
        let reply = self.execute(cx, entry);
        self.finish(cx, bytes, &reply);
        reply
    }

    fn on_timer(&mut self, cx: &mut Context<'_, ()>, id: TimerId) {
        let result = match id {
            SWEEP => self.mvcc.sweep().map(|has_more| {
                if has_more {
                    cx.set_timer(SWEEP, Duration::ZERO);
                }
            }),
            TimerId(lease) => self.mvcc.revoke(cx, lease.cast_signed()).map(drop),
        };
        self.finish(cx, 0, &result);
    }

    fn query(&self, query: &Query) -> Self::Reply {
        match query {
            Query::Range(request) => self.mvcc.range(request).map(encode),
            Query::Txn(request) => self.mvcc.read_only_txn(request).map(encode),
            Query::Leases => self.mvcc.leases().map(encode),
            Query::Revision => Ok(encode(HeaderOnly { header: self.mvcc.header() })),
            Query::Events(watch, until) => self.mvcc.events(watch, *until).map(encode),
        }
    }

    fn digest(&self) -> u64 {
        self.mvcc.meta.revision.cast_unsigned()
    }

    fn commit(&mut self, commit: Commit<'_>) -> Result<(), ApplyError> {
        if let Some(reason) = &self.failure {
            return Err(reason.as_str().into());
        }
        if self.mvcc.store.unflushed_bytes >= self.flush_bytes {
            self.mvcc.store.flush(commit)?;
            // The flush may have completed a restore.
            self.mvcc.load_meta().map_err(|error| format!("{error:?}"))?;
        }
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        Some(self.mvcc.store.durable_index)
    }

    fn engine_rows(&self) -> Result<Vec<Row>, ApplyError> {
        self.mvcc.store.engine_rows()
    }

    fn snapshot(&self) -> Rows {
        self.mvcc.store.rows.clone()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        self.mvcc.store.restore(snapshot)
    }
}

/// Only the replicated contents, so that a simulator can compare replicas.
impl fmt::Debug for Etcd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.mvcc.store.rows.fmt(f)
    }
}
