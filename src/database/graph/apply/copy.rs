//! Applies the entries of a copy: pins in its source, and pages in its target.

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_placement::database::LayoutId;
use kotoba_store::graph_store::StoreError;
use kotoba_txn::{Outcome, Timestamp};

use crate::{
    Cid,
    apply::Applying,
    state::{
        content,
        digest::{id_sum, version_sum},
        guard::Defined,
        horizon::Sweep,
        overlay::Before,
        rows::{self, Creation, VersionItem, When},
        session::Sessions,
        stored::{Builder, Stored},
    },
    transfer::copy::{
        CopyEntry, Record, load,
        pin::{self, Mark, Pin, Pins},
    },
};

/// The approximate number of rows that a version writes.
const ROWS_PER_RECORD: usize = 6;

impl Applying<'_> {
    pub(crate) fn copy(&mut self, sessions: &mut Sessions, entry: CopyEntry) -> Result<Outcome, StoreError> {
        match entry {
            CopyEntry::Pin(copy, clock) => self.pin(copy, clock).map(|()| Outcome::Done),
            CopyEntry::Release(oldest) => self.release_pins(oldest).map(|()| Outcome::Done),
            CopyEntry::Load(records) => self.load(sessions, records),
        }
    }

    pub(crate) fn load(
        &mut self,
        sessions: &mut Sessions,
        records: Vec<Record>,
    ) -> Result<Outcome, StoreError> {
        let Some(row) = self.overlay.get(&load::key(self.group))? else { return Ok(Outcome::Refused) };
        let (mut sum, mut builder, mut outcome) =
            (load::parse(&row)?, Builder::new(self.group), Outcome::Done);
        (builder.activation, builder.horizon) = (self.activation, self.horizon.clone());
        self.overlay.reserve(records.len() * ROWS_PER_RECORD);
        for record in records {
            let Some(added) = self.load_record(sessions, &mut builder, record)? else {
                outcome = Outcome::Refused;
                break;
            };
            sum = sum.wrapping_add(added);
        }
        self.digest += builder.digest;
        self.overlay.replace(&load::key(self.group), &sum.to_le_bytes()).map(|()| outcome)
    }

    pub(crate) fn end_load(&mut self) -> Result<(), StoreError> {
        if let Some(row) = self.overlay.get(&load::key(self.group))? {
            self.overlay.remove(&load::key(self.group), Before::Value(row));
        }
        Ok(())
    }

    /// Returns what the record adds to the sum. `None`: it does not fit.
    fn load_record(
        &mut self,
        sessions: &mut Sessions,
        builder: &mut Builder,
        record: Record,
    ) -> Result<Option<u128>, StoreError> {
        match record {
            Record::Version { key, item, timestamp } => {
                let key = [&rows::group_prefix(self.group)[..], &key].concat();
                return self.load_version(builder, &key, &item.into(), timestamp);
            }
            Record::Horizon { oldest, unerased, fence } => {
                let horizon = &mut builder.horizon;
                (horizon.oldest, horizon.unerased) =
                    (horizon.oldest.max(oldest), horizon.unerased.max(unerased));
                (horizon.fence, horizon.sweep) = (horizon.fence.max(fence), Sweep::Done);
                self.horizon.clone_from(horizon);
                self.save_horizon()?;
            }
            Record::Constraints(row) => {
                let Ok(defined) = Defined::parse(&row) else { return Ok(None) };
                self.define(defined.guard)?;
            }
            Record::User(user, name) => {
                self.overlay.replace(&rows::key(self.group, rows::USER, &[&user]), name.as_bytes())?;
            }
            Record::NextId(serial) => self.raise_next_id(serial),
            Record::Session(copy) => {
                return Ok(sessions.merge(&mut self.overlay, &copy, self.index, self.level)?.then_some(0));
            }
        }
        Ok(Some(0))
    }

    fn load_version(
        &mut self,
        builder: &mut Builder,
        key: &[u8],
        row: &Bytes,
        timestamp: Timestamp,
    ) -> Result<Option<u128>, StoreError> {
        let place = content::split_key(key).filter(|(_, index)| *index < self.index);
        let Some(((entity, index), mut item)) = place.zip(VersionItem::parse(row).ok()) else {
            return Ok(None);
        };
        let Some(identity) = entity.last_chunk().copied().map(Cid::from_digest) else { return Ok(None) };
        if builder.last().is_none_or(|last| last.key != entity) {
            builder.last = Stored::edge_at(identity, entity.to_vec(), |key| self.overlay.peek(key))?;
        }
        if let Some(last) = &mut builder.last {
            item.id = None;
            // An erased node gets its key back when it is created again.
            let key = item.origin.take().and_then(|origin| origin.key);
            if let Some(key) = key.filter(|_| last.head.is_truncated && last.head.key.is_none()) {
                last.set_key(self.group, key, &mut self.overlay);
            }
            if last.head.index >= index {
                return Ok(Some(0));
            }
        }
        let (original, block) = (item.when(index), row.slice_ref(item.block));
        // The builder reads no row, so an error is one of the record.
        let taken = builder.take_version(
            entity,
            item.origin,
            Creation { when: When { timestamp: Some(timestamp), ..original }, id: item.id },
            block,
            &mut self.overlay,
        );
        Ok(taken
            .ok()
            .and(builder.last())
            .map(|last| version_sum(last.version(), original).wrapping_add(id_sum(entity, item.id))))
    }

    pub(crate) fn pin(&mut self, copy: LayoutId, clock: Timestamp) -> Result<(), StoreError> {
        self.raise_clock(clock)?;
        let mut pins = self.pins()?;
        if pins.contains_key(&copy) || u64::from(copy.0) < self.mark(Mark::Released)? {
            return Ok(());
        }
        pins.insert(copy, Some(Pin { index: self.index.0, closed: self.closed_timestamp()? }));
        self.save_pins(&pins)
    }

    pub(crate) fn release_pins(&mut self, oldest: LayoutId) -> Result<(), StoreError> {
        let kept = self.pins()?.split_off(&oldest);
        self.raise_mark(Mark::Released, oldest.0.into())?;
        self.save_pins(&kept)
    }

    pub(crate) fn on_key_restored(&mut self) -> Result<(), StoreError> {
        if self.is_pinned()? { self.raise_mark(Mark::KeyRestored, self.index.0) } else { Ok(()) }
    }

    fn mark(&mut self, mark: Mark) -> Result<u64, StoreError> {
        pin::parse_mark(self.overlay.get(&mark.key(self.group))?)
    }

    fn raise_mark(&mut self, mark: Mark, number: u64) -> Result<(), StoreError> {
        if self.level >= FeatureLevel::CLONES && number > self.mark(mark)? {
            self.overlay.replace(&mark.key(self.group), &number.to_le_bytes())?;
        }
        Ok(())
    }

    pub(crate) fn break_pins(&mut self) -> Result<(), StoreError> {
        let mut pins = self.pins()?;
        pins.values_mut().for_each(|pin| *pin = None);
        if pins.is_empty() || mutant!(ErasureDoesNotRestartCopy) { Ok(()) } else { self.save_pins(&pins) }
    }

    pub(crate) fn is_pinned(&mut self) -> Result<bool, StoreError> {
        Ok(self.pins()?.values().any(Option::is_some) && !mutant!(GcIgnoresCopyPin))
    }

    fn pins(&mut self) -> Result<Pins, StoreError> {
        pin::parse(self.overlay.get(&pin::key(self.group))?)
    }

    fn save_pins(&mut self, pins: &Pins) -> Result<(), StoreError> {
        self.overlay
            .replace(&pin::key(self.group), &postcard::to_vec(pins).expect("plain data always encodes"))
    }
}
