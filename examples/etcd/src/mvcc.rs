//! Keys with revisions (multi-version concurrency control), as these rows:
//!
//! | key | value |
//! |---|---|
//! | `h`, revision, sequence | The history: a [`Change`]. It links to the previous change of the same key. |
//! | `k`, key | The index: the key's latest change, without key and value. |
//! | `a`, lease, key | Nothing: the key is attached to the lease. |
//! | `l`, lease | A lease. |
//! | `m` | [`Meta`]. |

use bytes::Bytes;
use prost::Message;

use crate::{
    error::{Error, Result},
    proto::*,
    store::Store,
};

/// A watch reads about this much history at a time, because queries delay heartbeats.
const PAGE_BYTES: usize = 256 << 10;

#[derive(Clone, Message)]
pub(crate) struct Change {
    /// Version 0 marks a deletion.
    #[prost(message, required, tag = 1)]
    pub(crate) kv: KeyValue,
    /// The position within its revision.
    #[prost(uint32, tag = 2)]
    sequence: u32,
    /// The row of the previous change, which compaction may have removed.
    #[prost(bytes = "vec", tag = 3)]
    previous: Vec<u8>,
}

impl Change {
    fn row(&self) -> Vec<u8> {
        history_row(self.kv.mod_revision, self.sequence)
    }

    pub(crate) fn is_put(&self) -> bool {
        self.kv.version > 0
    }
}

#[derive(Clone, Message)]
pub(crate) struct Meta {
    #[prost(int64, tag = 1, default = 1)]
    pub(crate) revision: i64,
    /// The oldest revision that can be read.
    #[prost(int64, tag = 2, default = -1)]
    pub(crate) compacted: i64,
    /// The revision at which [`Mvcc::sweep`] continues.
    #[prost(int64, tag = 3)]
    swept: i64,
}

fn history_row(revision: i64, sequence: u32) -> Vec<u8> {
    [&b"h"[..], &revision.to_be_bytes(), &sequence.to_be_bytes()].concat()
}

fn index_row(key: &[u8]) -> Vec<u8> {
    [b"k", key].concat()
}

fn attachment_row(lease: i64, key: &[u8]) -> Vec<u8> {
    [b"a", &lease.to_be_bytes()[..], key].concat()
}

/// Whether a key is in a range. An empty end means the start alone, and a zero byte means no end.
fn contains(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    if end.is_empty() { key == start } else { start <= key && (end == [0] || key < end) }
}

pub(crate) struct Mvcc {
    pub(crate) store: Store,
    pub(crate) meta: Meta,
    /// The number of changes that the current command has made. They share one revision.
    changes: u32,
}

impl Mvcc {
    pub(crate) fn new(store: Store) -> Self {
        Self { store, meta: Meta::default(), changes: 0 }
    }

    pub(crate) fn load_meta(&mut self) -> Result<()> {
        self.meta = self.store.rows.get(b"m")?.unwrap_or_default();
        Ok(())
    }

    fn save_meta(&mut self) {
        self.store.set(b"m".into(), &self.meta);
    }

    pub(crate) fn header(&self) -> ResponseHeader {
        ResponseHeader::at(self.meta.revision)
    }

    /// The latest change of a key, without its value.
    pub(crate) fn latest(&self, key: &Bytes) -> Result<Option<Change>> {
        let change = self.store.rows.get::<Change>(&index_row(key))?;
        Ok(change.map(|change| Change { kv: KeyValue { key: key.clone(), ..change.kv }, ..change }))
    }

    /// Visits the keys of a range that existed at a revision, in order. Their values may be missing: see [`with_value`](Self::with_value).
    pub(crate) fn visit(
        &self,
        (start, end): (&Bytes, &[u8]),
        revision: i64,
        mut visitor: impl FnMut(Change),
    ) -> Result<()> {
        let mut rewind = |mut change: Option<Change>| {
            while let Some(newer) = change.take_if(|change| change.kv.mod_revision > revision) {
                change = self.store.rows.get(&newer.previous)?;
            }
            change.filter(Change::is_put).map(&mut visitor);
            Ok(())
        };
        let end = match end {
            [] => return rewind(self.latest(start)?),
            [0] => b"l".into(),
            end => index_row(end),
        };
        self.store.rows.scan(&index_row(start), &end)?.try_for_each(|row| {
            let (row, value) = row?;
            let mut change = Change::decode(value)?;
            change.kv.key = Bytes::from(row).slice(1..);
            rewind(Some(change))
        })
    }

    /// The keys of a range that exist now.
    pub(crate) fn current(&self, start: &Bytes, end: &[u8]) -> Result<Vec<Change>> {
        let mut changes = Vec::new();
        self.visit((start, end), self.meta.revision, |change| changes.push(change))?;
        Ok(changes)
    }

    pub(crate) fn with_value(&self, change: &Change) -> Result<KeyValue> {
        let stored = self.store.rows.get::<Change>(&change.row())?;
        Ok(stored.ok_or_else(|| Error::Storage("a row of the history is missing".into()))?.kv)
    }

    pub(crate) fn attached_keys(&self, lease: i64) -> Result<Vec<Bytes>> {
        let prefix = attachment_row(lease, &[]);
        let rows = self.store.rows.scan(&prefix, b"b")?;
        rows.take_while(|row| !matches!(row, Ok((row, _)) if !row.starts_with(&prefix)))
            .map(|row| Ok(Bytes::from(row?.0).slice(prefix.len()..)))
            .collect()
    }

    /// Sets a key, given its [`latest`](Self::latest) change.
    pub(crate) fn put(&mut self, latest: Option<&Change>, key: Bytes, value: Bytes, lease: i64) {
        let mod_revision = self.write_revision();
        let (create_revision, version) = match latest.filter(|it| it.is_put()) {
            Some(latest) => (latest.kv.create_revision, latest.kv.version + 1),
            None => (mod_revision, 1),
        };
        self.append(latest, KeyValue { key, create_revision, mod_revision, version, value, lease });
    }

    pub(crate) fn delete(&mut self, latest: &Change) {
        let (key, mod_revision) = (latest.kv.key.clone(), self.write_revision());
        self.append(Some(latest), KeyValue { key, mod_revision, ..KeyValue::default() });
    }

    fn write_revision(&self) -> i64 {
        self.meta.revision + i64::from(self.changes == 0)
    }

    fn append(&mut self, latest: Option<&Change>, kv: KeyValue) {
        if let Some(latest) = latest.filter(|it| it.kv.lease != 0) {
            self.store.remove(attachment_row(latest.kv.lease, &kv.key));
        }
        if kv.lease != 0 {
            self.store.set(attachment_row(kv.lease, &kv.key), &());
        }
        let (index, previous) = (index_row(&kv.key), latest.map(Change::row).unwrap_or_default());
        let mut change = Change { kv, sequence: self.changes, previous };
        (self.meta.revision, self.changes) = (change.kv.mod_revision, self.changes + 1);
        self.store.set(change.row(), &change);
        (change.kv.key, change.kv.value) = (Bytes::new(), Bytes::new());
        self.store.set(index, &change);
    }

    /// Ends a command, and returns whether it has made a revision.
    pub(crate) fn end_revision(&mut self) -> bool {
        let has_changed = std::mem::take(&mut self.changes) > 0;
        if has_changed {
            self.save_meta();
        }
        has_changed
    }

    /// The changes from revision `start` up to but excluding `end`, and the revision that follows them. A page has whole revisions.
    fn history_page(&self, start: i64, end: i64) -> Result<(Vec<Change>, i64)> {
        let (mut page, mut bytes) = (Vec::new(), 0);
        for row in self.store.rows.scan(&history_row(start, 0), &history_row(end, 0))? {
            let (_, value) = row?;
            let change = Change::decode(value.clone())?;
            if bytes >= PAGE_BYTES && change.sequence == 0 {
                return Ok((page, change.kv.mod_revision));
            }
            bytes += value.len();
            page.push(change);
        }
        Ok((page, end))
    }

    /// A watch's next events, at most up to revision `until`. The header has the last revision that was read.
    pub(crate) fn events(&self, watch: &WatchCreateRequest, until: i64) -> Result<WatchResponse> {
        let mut response = WatchResponse { watch_id: watch.watch_id, ..WatchResponse::default() };
        if watch.start_revision < self.meta.compacted {
            return Ok(WatchResponse { canceled: true, compact_revision: self.meta.compacted, ..response });
        }
        let (page, next) = self.history_page(watch.start_revision, until.min(self.meta.revision) + 1)?;
        response.header.revision = next - 1;
        for change in page {
            let kind = if change.is_put() { EventType::Put } else { EventType::Delete }.into();
            if contains(&watch.key, &watch.range_end, &change.kv.key) && !watch.filters.contains(&kind) {
                let previous = if watch.prev_kv { self.store.rows.get(&change.previous)? } else { None };
                let prev_kv = previous.filter(Change::is_put).map(|previous| previous.kv);
                response.events.push(Event { kind, kv: change.kv, prev_kv });
            }
        }
        Ok(response)
    }

    /// Refuses reads before a revision from now on. [`sweep`](Self::sweep) frees the space.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<()> {
        Error::Compacted.unless(revision > self.meta.compacted)?;
        Error::FutureRevision.unless(revision <= self.meta.revision)?;
        self.meta.compacted = revision;
        self.save_meta();
        Ok(())
    }

    /// Removes a page of the changes that no read can reach any more, and returns whether more are left.
    pub(crate) fn sweep(&mut self) -> Result<bool> {
        let (page, next) = self.history_page(self.meta.swept, self.meta.compacted)?;
        for change in page {
            if !change.is_put() {
                self.store.remove(change.row());
                if self.latest(&change.kv.key)?.is_some_and(|latest| latest.row() == change.row()) {
                    self.store.remove(index_row(&change.kv.key));
                }
            }
            if !change.previous.is_empty() {
                self.store.remove(change.previous);
            }
        }
        self.meta.swept = next;
        self.save_meta();
        Ok(next < self.meta.compacted)
    }
}
