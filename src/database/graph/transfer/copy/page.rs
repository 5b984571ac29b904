//! Reads a partition in pages. A request is stateless, so any replica that has passed a read barrier serves it.

use std::ops::ControlFlow;

use kotoba_consensus::raft::{GroupId, Index};
use kotoba_placement::database::{LayoutId, SealEpoch};
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::{Holder, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    read::closed,
    state::{
        changes::{self, ChangeRow, ChangeScan},
        content,
        cursor::Cursor,
        digest::row_sum,
        horizon::{Horizon, check_snapshot},
        rows::{self, KEY_PREFIX, Origin, VersionItem},
        seal::Seal,
        session::{SessionCopy, SessionRow},
        transaction::left_from,
    },
    transfer::{
        archive,
        copy::{
            Record, load,
            pin::{Pin, pin_of},
        },
        cut,
    },
};

/// The size at which a page ends. Applying one holds up the other groups of a node.
pub const PAGE_BYTES: usize = 256 << 10;
/// A skipped row counts with its size divided by this.
const PASSED_DIVISOR: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRequest {
    /// The target of the copy.
    pub copy: LayoutId,
    pub pass: Pass,
    /// Where the last page of the pass has ended.
    pub after: Vec<u8>,
    /// The partition must have this seal, and no intent.
    pub sealed: Option<SealEpoch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pass {
    /// The history below a timestamp, without sessions.
    Snapshot(Timestamp),
    /// What the partition had at the pin.
    Pinned,
    /// The later versions, as far as the partition is closed.
    Changes,
    /// The constraints, the users, the next numeric id, and the sessions that were used after the pin.
    Sessions,
    /// Nothing: the pin must still hold. With a seal it needs no pin.
    Probe,
    /// What the versions add to the digest.
    Digest,
    /// What a target's versions add to the digests of their sources. It needs no pin, like the next.
    Loaded,
    /// The bytes of the graph's rows.
    Size,
    /// Records for a continuous backup, without a pin.
    Archive(archive::Selection),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageReply {
    Page(Page),
    /// These transactions may still add to the pass.
    Locked(Vec<Holder>),
    /// There was an erasure.
    Unpinned,
    /// The snapshot is no longer retained.
    Expired,
    /// The partition has another seal: the copy was resumed, cancelled or completed.
    Outdated,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub records: Vec<Record>,
    /// The last key that was read, without its group.
    pub after: Vec<u8>,
    pub has_more: bool,
    /// The result of a pass without records.
    pub sum: u128,
    /// The encoded records of [`Pass::Archive`], and the lowest timestamp for which they are complete.
    #[serde(with = "serde_bytes")]
    pub archived: Vec<u8>,
    pub horizon: Timestamp,
}

/// # Errors
/// If the store fails or a row is damaged.
pub fn read_page(
    view: &dyn ReadView,
    group: GroupId,
    request: &PageRequest,
) -> Result<PageReply, StoreError> {
    let &PageRequest { copy, pass, ref after, sealed } = request;
    let mut reader = Reader { view, group, page: Page { after: after.clone(), ..Page::default() }, cost: 0 };
    let after = [&rows::group_prefix(group)[..], after].concat();
    let holders = || left_from(view, group, None).map(|(_, holders)| Vec::from_iter(holders));
    let closed = || closed::closed_timestamp(view, group, None, None);
    match (pass, pin_of(view, group, copy)?) {
        (Pass::Archive(selection), _) => {
            reader.page = archive::read_page(view, group, selection, &request.after)?;
        }
        (Pass::Size, _) => reader.measure(&after)?,
        (Pass::Loaded, _) => match view.get(&load::key(group))? {
            Some(row) => reader.page.sum = load::parse(&row)?,
            None => return Ok(PageReply::Outdated),
        },
        (Pass::Probe, None) if sealed.is_some() => match holders()? {
            _ if sealed != Some(Seal::of(view, group)?.epoch) => return Ok(PageReply::Outdated),
            holders if !holders.is_empty() => return Ok(PageReply::Locked(holders)),
            _ => {}
        },
        (_, None) => return Ok(PageReply::Unpinned),
        _ if sealed.is_some() && sealed != Some(Seal::of(view, group)?.epoch) => {
            return Ok(PageReply::Outdated);
        }
        _ if sealed.is_some() && !holders()?.is_empty() && !mutant!(RepartitionDropsIntents) => {
            return holders().map(PageReply::Locked);
        }
        (Pass::Snapshot(below), _) if closed()? < below => return holders().map(PageReply::Locked),
        (Pass::Snapshot(below), _) if check_snapshot(Horizon::of(view, group)?.oldest, below).is_err() => {
            return Ok(PageReply::Expired);
        }
        (Pass::Snapshot(_) | Pass::Pinned, Some(pin)) => reader.contents(pass, pin, &after)?,
        (Pass::Sessions, Some(pin)) => {
            reader.contents(pass, pin, &after.max(rows::key(group, rows::SESSION, &[])))?;
        }
        (Pass::Changes, Some(pin)) => {
            reader.changes(pin, if sealed.is_some() { Timestamp(u64::MAX) } else { closed()? }, &after)?;
        }
        (Pass::Probe, _) => {}
        (Pass::Digest, _) => reader.digest()?,
    }
    Ok(PageReply::Page(reader.page))
}

struct Reader<'v> {
    view: &'v dyn ReadView,
    group: GroupId,
    page: Page,
    cost: usize,
}

impl Reader<'_> {
    /// Consumes a row. Breaks when the page is full.
    fn pass(&mut self, key: &[u8], row: &[u8], record: Option<Record>) -> ControlFlow<()> {
        self.cost += record.as_ref().map_or((key.len() + row.len()).div_ceil(PASSED_DIVISOR), Record::bytes);
        self.page.records.extend(record);
        key[KEY_PREFIX - 1..].clone_into(&mut self.page.after);
        self.page.has_more = self.cost >= bound!(PAGE_BYTES, 4096);
        if self.page.has_more { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn contents(&mut self, pass: Pass, pin: Pin, after: &[u8]) -> Result<(), StoreError> {
        let mut result = Ok(());
        content::scan(self.view, self.group, Some(after), &mut |key, value| match self
            .record(pass, pin, key, value)
        {
            Ok(record) => self.pass(key, value, record),
            Err(error) => {
                result = Err(error);
                ControlFlow::Break(())
            }
        })?;
        result
    }

    fn record(&self, pass: Pass, pin: Pin, key: &[u8], value: &[u8]) -> Result<Option<Record>, StoreError> {
        if rows::table_of(key) == Some(rows::SESSION) {
            let row = SessionRow::decode(value)?;
            let own_pass = if row.last_used.0 < pin.index { Pass::Pinned } else { Pass::Sessions };
            return (pass == own_pass && !mutant!(RepartitionDropsSessions))
                .then(|| self.session(&key[KEY_PREFIX..], row))
                .transpose();
        }
        let record =
            Record::of_item(key, value, |index| closed::clock_before(self.view, self.group, index.0 + 1))?;
        let is_wanted = match (&record, pass) {
            (Some(Record::Version { timestamp, .. }), Pass::Snapshot(below)) => {
                *timestamp < below
                    || cut::outlives_cut(below, rows::table_of(key), &VersionItem::parse(value)?)
            }
            _ => content::split_key(key).is_none_or(|(_, index)| index < Index(pin.index)),
        };
        Ok(record.filter(|_| is_wanted))
    }

    fn session(
        &self,
        client: &[u8],
        SessionRow { client_id, open_from, outcomes: count, .. }: SessionRow,
    ) -> Result<Record, StoreError> {
        let mut rows =
            Cursor::new(self.view, KeyRange::prefix(&rows::key(self.group, rows::OUTCOME, &[client])));
        let outcome = |_| {
            let outcome = rows
                .next()?
                .and_then(|(key, row)| Some((u64::from_be_bytes(*key.last_chunk()?), row.to_vec())));
            outcome.ok_or(StoreError::Damaged("a session's outcomes"))
        };
        let outcomes = (0..count).map(outcome).collect::<Result<_, _>>()?;
        Ok(Record::Session(SessionCopy { client_id, open_from, outcomes }))
    }

    fn changes(&mut self, pin: Pin, closed: Timestamp, after: &[u8]) -> Result<(), StoreError> {
        let range = changes::range(self.group, pin.closed, closed).after(after);
        if range.is_empty() {
            return Ok(());
        }
        let mut scan = ChangeScan::new(self.view, range, None, None);
        while let Some((key, row)) = scan.next()? {
            let change = ChangeRow::parse(&key, &row)?;
            let record = (change.when.index.0 >= pin.index).then(|| self.version(change)).transpose()?;
            if self.pass(&key, &row, record).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn version(&self, change: ChangeRow) -> Result<Record, StoreError> {
        let entity = change.entity(self.group, &mut |key| self.view.get(key))?;
        let ((when, block), mut item) =
            (entity.version_at(change.when.index, &mut |key| self.view.get(key))?, Vec::new());
        rows::put_item(&mut item, when, entity.head.id, Origin::of(&entity.head).as_ref(), &block);
        let key = [&entity.key[KEY_PREFIX - 1..], &when.index.0.to_be_bytes()].concat();
        Ok(Record::Version { key, item, timestamp: when.timestamp.unwrap_or_default() })
    }

    /// Subtracts the other rows from the partition's digest, so it reads no version.
    fn digest(&mut self) -> Result<(), StoreError> {
        self.page.sum =
            rows::applied(&self.view, self.group)?.ok_or(StoreError::NoState(self.group.0))?.digest;
        for tables in [rows::COUNTERS..=rows::LEVEL, rows::HORIZON..=rows::HORIZON, rows::SESSION..=u8::MAX] {
            _ = content::plain(self.view, self.group, tables, None, &mut |key, row| {
                self.page.sum = self.page.sum.wrapping_sub(row_sum(key, row));
                ControlFlow::Continue(())
            })?;
        }
        Ok(())
    }

    fn measure(&mut self, after: &[u8]) -> Result<(), StoreError> {
        let [start, end] = [rows::NODE, rows::SESSION].map(|table| rows::key(self.group, table, &[]));
        self.view.scan(&KeyRange { start, end: Some(end) }.after(after), Order::Ascending, &mut |key, row| {
            self.page.sum += (key.len() + row.len()) as u128;
            self.pass(key, row, None)
        })
    }
}
