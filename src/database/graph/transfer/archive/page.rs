//! Reads the records of a partition in pages. Nothing is pinned: each page reports the horizon, and the archiver checks it.

use std::{collections::BTreeSet, ops::ControlFlow};

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Endpoints, Record, Version};
use crate::{
    Cid,
    read::closed,
    state::{
        changes::{self, ChangeRow, ChangeScan},
        content,
        horizon::Horizon,
        level,
        rows::{self, KEY_PREFIX, Origin, VersionItem, When},
        stored::Stored,
    },
    transfer::copy::{PAGE_BYTES, Page},
};

/// The timestamps must be closed in the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    /// All versions below a timestamp.
    Full(Timestamp),
    /// The versions from the first timestamp on, and below the second.
    Changes(Timestamp, Timestamp),
    /// The oldest versions of some entities. The cursor is a list of their identities.
    Survivors,
}

pub(crate) fn read_page(
    view: &dyn ReadView,
    group: GroupId,
    selection: Selection,
    cursor: &[u8],
) -> Result<Page, StoreError> {
    // A deleted replica must not pass for an empty one.
    rows::applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
    let page = Page { horizon: Horizon::of(view, group)?.oldest, ..Page::default() };
    let mut reader = Reader { view, group, page, users: BTreeSet::new(), cost: 0 };
    let after = [&rows::group_prefix(group)[..], cursor].concat();
    match selection {
        Selection::Full(below) => reader.full(below, &after)?,
        Selection::Changes(from, below) => reader.changes(from, below, &after)?,
        Selection::Survivors => reader.survivors(cursor)?,
    }
    Ok(reader.page)
}

struct Reader<'v> {
    view: &'v dyn ReadView,
    group: GroupId,
    page: Page,
    /// The users whose names are in the page.
    users: BTreeSet<u64>,
    cost: usize,
}

impl Reader<'_> {
    fn full(&mut self, below: Timestamp, after: &[u8]) -> Result<(), StoreError> {
        // An edge that was collected whole would otherwise lack only its deletion.
        if let Some((entity, index)) = content::split_key(after)
            && self.stored(entity)?.is_none_or(|stored| stored.head.index != index)
            && self.view.get(&rows::history_key(entity, index))?.is_none()
        {
            Record::Removed(identity_of(entity)?, index.0).append_to(&mut self.page.archived);
        }
        let mut result = Ok(());
        content::scan(self.view, self.group, Some(after), &mut |key, value| {
            result = self.item(below, key, value);
            if result.is_err() || rows::table_of(key) >= Some(rows::SESSION) {
                return ControlFlow::Break(());
            }
            self.advance(&key[KEY_PREFIX - 1..])
        })?;
        result
    }

    fn item(&mut self, below: Timestamp, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let Some((entity, index)) = content::split_key(key) else { return Ok(()) };
        let item = VersionItem::parse(value)?;
        let version = self.version(entity, item.when(index), item.id, item.origin, item.block)?;
        if version.timestamp < below {
            Record::Version(version).append_to(&mut self.page.archived);
        } else if version.has_lost_predecessors() {
            Record::Survivor(version).append_to(&mut self.page.archived);
        }
        Ok(())
    }

    fn changes(&mut self, from: Timestamp, below: Timestamp, after: &[u8]) -> Result<(), StoreError> {
        let view = self.view;
        match level::activation_of(view, self.group)? {
            Some(activation) if activation.floor < from => {}
            _ => self.page.horizon = self.page.horizon.max(below),
        }
        let range = changes::range(self.group, from, below).after(after);
        if range.is_empty() {
            return Ok(());
        }
        let mut scan = ChangeScan::new(view, range, None, None);
        while let Some((key, row)) = scan.next()? {
            let change = ChangeRow::parse(&key, &row)?;
            let entity = change.entity(self.group, &mut |key| view.get(key))?;
            let (when, block) = entity.version_at(change.when.index, &mut |key| view.get(key))?;
            Record::Version(self.version(
                &entity.key,
                when,
                entity.head.id,
                Origin::of(&entity.head),
                &block,
            )?)
            .append_to(&mut self.page.archived);
            if self.advance(&key[KEY_PREFIX - 1..]).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn survivors(&mut self, mut identities: &[u8]) -> Result<(), StoreError> {
        let view = self.view;
        while let Some((identity, rest)) = identities.split_first_chunk() {
            identities = rest;
            let Some(entity) = Stored::any(view, self.group, Cid::from_digest(*identity))? else { continue };
            let mut oldest = Ok(entity.head.index);
            view.scan(
                &KeyRange::prefix(&rows::history_prefix(&entity.key)),
                Order::Ascending,
                &mut |key, _| {
                    oldest = rows::parse_history_key(key);
                    ControlFlow::Break(())
                },
            )?;
            let (when, block) = entity.version_at(oldest?, &mut |key| view.get(key))?;
            Record::Survivor(self.version(
                &entity.key,
                when,
                entity.head.id,
                Origin::of(&entity.head),
                &block,
            )?)
            .append_to(&mut self.page.archived);
            if self.advance(rest).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn version(
        &mut self,
        entity: &[u8],
        when: When,
        id: Option<i64>,
        origin: Option<Origin>,
        block: &[u8],
    ) -> Result<Version, StoreError> {
        self.cost += entity.len() + block.len();
        if let Some(stamp) = when.stamp.filter(|stamp| stamp.user > 0 && self.users.insert(stamp.user)) {
            Record::User(stamp.user, stamp.user_name(self.view, self.group)?)
                .append_to(&mut self.page.archived);
        }
        let is_later_edge =
            rows::table_of(entity) == Some(rows::OUT) && Cid::of(block) != identity_of(entity)?;
        let target =
            if is_later_edge { self.stored(entity)?.and_then(|edge| edge.head.target) } else { None };
        Ok(Version {
            entity: entity[KEY_PREFIX - 1..].to_vec(),
            index: when.index.0,
            timestamp: when
                .timestamp
                .map_or_else(|| closed::clock_before(self.view, self.group, when.index.0 + 1), Ok)?,
            stamp: when.stamp,
            is_truncated: origin.is_some(),
            key: origin.and_then(|origin| origin.key),
            endpoints: target.map(|end| Endpoints {
                target: end.node,
                source_generation: end.source_generation.0,
                target_generation: end.target_generation.0,
            }),
            block: block.to_vec(),
            id,
        })
    }

    fn stored(&self, entity: &[u8]) -> Result<Option<Stored>, StoreError> {
        Stored::edge_at(identity_of(entity)?, entity.to_vec(), |key| self.view.get(key))
    }

    /// Ends the page at this cursor if it is full.
    fn advance(&mut self, cursor: &[u8]) -> ControlFlow<()> {
        if self.cost < bound!(PAGE_BYTES, 1024) {
            return ControlFlow::Continue(());
        }
        (self.page.has_more, self.page.after) = (true, cursor.to_vec());
        ControlFlow::Break(())
    }
}

fn identity_of(entity: &[u8]) -> Result<Cid, StoreError> {
    entity.last_chunk().copied().map(Cid::from_digest).ok_or(StoreError::Damaged("an entity's key"))
}
