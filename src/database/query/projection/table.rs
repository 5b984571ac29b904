//! All nodes, or all relationships: pages of up to 256 entities, each with its own property columns.
//!
//! A *tag* is a label or a relationship type. A page is filled with entities of one set of tags, so its columns are dense and a
//! scan skips other pages. A node keeps its dense id when its labels change.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    DenseId,
    cells::{Cell, Cells},
    dictionary::Dictionary,
    directory::Directory,
    sequence::Sequence,
};
use crate::model::value::{Map, Value};

pub(super) const PAGE_SLOTS: usize = 256;
/// Keeps an entity out of the index of numeric ids.
pub(super) const NO_NUMERIC_ID: i64 = -1;
/// Entities on different pages whose values are read together.
const GATHERED_IDS: usize = 64;

/// A label or a relationship type, by its number.
pub(crate) type Tag = u32;
/// A property name, by its number.
pub(crate) type PropertyId = u32;

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(super) pages: Directory<Page>,
    /// Page numbers are below this.
    pub(super) page_bound: u32,
    pub(crate) tags: Dictionary,
    pub(crate) properties: Dictionary,
    /// The sorted sets of tags that entities have, by number.
    pub(super) tag_sets: Directory<[Tag]>,
    pub(super) tag_set_numbers: Arc<BTreeMap<Vec<Tag>, u32>>,
    pub(super) by_tag: Directory<Members>,
    pub(super) all: Members,
    pub(super) columns: Directory<ColumnStatistics>,
    /// Bytes of the pages, without their columns.
    pub(super) page_bytes: usize,
    pub(super) column_bytes: usize,
}

/// The entities with some tag.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    pub(crate) count: u64,
    /// The sorted numbers of the pages that have any.
    pub(crate) pages: Sequence<u32>,
    /// The count when plans were last invalidated because of it.
    pub(super) planned_count: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ColumnStatistics {
    /// Values that only the store has.
    pub(super) stored: usize,
    pub(super) value_bytes: usize,
    pub(super) is_evicted: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Page {
    pub(super) live: Slots,
    /// The tag set that the page is filled with.
    pub(super) tag_set: u32,
    /// The tag set of each slot, once one differs.
    pub(super) tag_sets: Option<Arc<[u32; PAGE_SLOTS]>>,
    pub(super) identities: Arc<Vec<[u8; 32]>>,
    /// [`NO_NUMERIC_ID`] while an entity is being added or removed.
    pub(super) numeric_ids: Arc<Vec<i64>>,
    /// The source and target of each relationship.
    pub(super) ends: Arc<Vec<[DenseId; 2]>>,
    /// Sorted by property.
    pub(super) columns: Vec<(PropertyId, Arc<Cells>)>,
}

/// A set of the slots of a page.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slots([u64; PAGE_SLOTS / 64]);

impl Slots {
    #[inline]
    pub(super) fn has(&self, slot: usize) -> bool {
        self.0[slot / 64 % self.0.len()] >> (slot % 64) & 1 == 1
    }

    pub(super) fn set(&mut self, slot: usize, is_member: bool) {
        let word = &mut self.0[slot / 64];
        *word = *word & !(1 << (slot % 64)) | u64::from(is_member) << (slot % 64);
    }

    pub(super) fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0 == [0; _]
    }

    pub(super) fn first_missing(&self) -> Option<usize> {
        let place = self.0.iter().position(|word| *word != u64::MAX)?;
        Some(64 * place + self.0[place].trailing_ones() as usize)
    }

    pub(super) fn iter(self) -> impl Iterator<Item = usize> {
        self.0.into_iter().enumerate().flat_map(|(place, word)| {
            let words = std::iter::successors(Some(word), |word| Some(word & word.wrapping_sub(1)));
            words.take_while(|word| *word != 0).map(move |word| 64 * place + word.trailing_zeros() as usize)
        })
    }
}

/// The page number and the slot of an entity.
#[inline]
pub(super) fn locate(id: DenseId) -> (u32, usize) {
    (id / PAGE_SLOTS as u32, id as usize % PAGE_SLOTS)
}

impl Page {
    #[inline]
    pub(super) fn tag_set_of(&self, slot: usize) -> u32 {
        self.tag_sets.as_ref().map_or(self.tag_set, |sets| sets[slot])
    }

    #[inline]
    pub(super) fn cells(&self, property: PropertyId) -> Option<&Cells> {
        let place = match self.columns.len() {
            ..=8 => self.columns.iter().position(|(own, _)| *own == property)?,
            _ => self.columns.binary_search_by_key(&property, |(own, _)| *own).ok()?,
        };
        Some(&self.columns[place].1)
    }
}

impl Table {
    #[inline]
    pub(super) fn page(&self, id: DenseId) -> (&Page, usize) {
        let (number, slot) = locate(id);
        (self.pages.get(number).expect("a live entity has a page"), slot)
    }

    /// Dense ids are below this.
    pub(crate) fn id_bound(&self) -> usize {
        self.page_bound as usize * PAGE_SLOTS
    }

    /// The entities with a tag, or all.
    pub(crate) fn members(&self, tag: Option<Tag>) -> &Members {
        tag.map_or(&self.all, |tag| self.by_tag.get(tag).expect("every tag has had a member"))
    }

    #[inline]
    pub(crate) fn identity(&self, id: DenseId) -> &[u8; 32] {
        let (page, slot) = self.page(id);
        &page.identities[slot]
    }

    #[inline]
    pub(crate) fn numeric_id(&self, id: DenseId) -> i64 {
        let (page, slot) = self.page(id);
        page.numeric_ids[slot]
    }

    /// The source and target of a relationship.
    #[inline]
    pub(crate) fn ends(&self, id: DenseId) -> [DenseId; 2] {
        let (page, slot) = self.page(id);
        page.ends[slot]
    }

    #[inline]
    pub(crate) fn tags_of(&self, id: DenseId) -> &[Tag] {
        let (page, slot) = self.page(id);
        self.tag_set(page.tag_set_of(slot))
    }

    #[inline]
    pub(super) fn tag_set(&self, number: u32) -> &[Tag] {
        self.tag_sets.get(number).expect("the tag set is interned")
    }

    #[inline]
    pub(crate) fn has_tags(&self, id: DenseId, tags: &[Tag]) -> bool {
        let own = self.tags_of(id);
        tags.iter().all(|tag| own.contains(tag))
    }

    /// Appends the entities of a page that have all of some tags.
    pub(crate) fn scan_page(&self, number: u32, tags: &[Tag], found: &mut Vec<DenseId>) {
        let Some(page) = self.pages.get(number) else { return };
        let has_tags = |set| tags.iter().all(|tag| self.tag_set(set).contains(tag));
        let id = |slot: usize| number * PAGE_SLOTS as u32 + slot as u32;
        match &page.tag_sets {
            None if !has_tags(page.tag_set) => {}
            None if page.live.len() == PAGE_SLOTS => found.extend((0..PAGE_SLOTS).map(id)),
            None => found.extend(page.live.iter().map(id)),
            Some(sets) => found.extend(page.live.iter().filter(|slot| has_tags(sets[*slot])).map(id)),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        (0..self.properties.len())
            .filter_map(|property| self.columns.get(property))
            .all(|column| column.stored == 0)
    }

    /// Whether some value of a property has to be read from the store.
    pub(crate) fn has_stored_values(&self, name: &str) -> bool {
        let statistics = self.properties.number(name).and_then(|property| self.columns.get(property));
        statistics.is_some_and(|statistics| statistics.stored > 0)
    }

    #[inline]
    pub(crate) fn cell(&self, id: DenseId, property: PropertyId) -> Cell {
        let (page, slot) = self.page(id);
        page.cells(property).map_or(Cell::Value(Value::Null), |cells| cells.get(slot))
    }

    /// The values of a property, as far as they are integers: the result may be shorter than `ids`.
    pub(crate) fn integers(&self, ids: &[DenseId], property: PropertyId) -> Vec<i64> {
        if !ids.is_sorted() {
            return self.scattered_integers(ids, property);
        }
        let (mut numbers, mut last) = (Vec::with_capacity(ids.len()), (u32::MAX, None));
        for id in ids {
            let (number, slot) = locate(*id);
            if last.0 != number {
                last = (number, self.pages.get(number).and_then(|page| page.cells(property)));
            }
            let Some(found) = last.1.and_then(|cells| cells.integer(slot)) else { break };
            numbers.push(found);
        }
        numbers
    }

    /// The same in two passes over each group of ids. The cache misses of a short loop overlap.
    fn scattered_integers(&self, ids: &[DenseId], property: PropertyId) -> Vec<i64> {
        let (mut numbers, mut columns) = (Vec::with_capacity(ids.len()), [None; GATHERED_IDS]);
        for group in ids.chunks(GATHERED_IDS) {
            for (cells, id) in columns.iter_mut().zip(group) {
                *cells = self.pages.get(locate(*id).0).and_then(|page| page.cells(property));
            }
            for (cells, id) in columns.iter().zip(group) {
                let Some(found) = cells.and_then(|cells| cells.integer(locate(*id).1)) else {
                    return numbers;
                };
                numbers.push(found);
            }
        }
        numbers
    }

    /// All properties of an entity. `None`: one has to be read from the store.
    pub(super) fn properties_of(&self, id: DenseId) -> Option<Map> {
        let ((page, slot), mut properties) = (self.page(id), Map::new());
        for (property, cells) in page.columns.iter().filter(|(_, cells)| cells.has(slot)) {
            let Cell::Value(value) = cells.get(slot) else { return None };
            properties.insert(Arc::clone(self.properties.name(*property)), value);
        }
        Some(properties)
    }

    /// Up to about `count` entities with a tag, spread over its pages.
    pub(crate) fn sample(&self, tag: Option<Tag>, count: usize) -> Vec<DenseId> {
        let (pages, mut sample, mut ids) = (&self.members(tag).pages, Vec::new(), Vec::new());
        let sampled = pages.len().min(count);
        for turn in 0..sampled {
            ids.clear();
            let number = pages.get(turn * pages.len() / sampled).expect("the rank is within the pages");
            self.scan_page(*number, tag.as_slice(), &mut ids);
            // A prime stride does not follow the period of generated data.
            let picks =
                (0..count.div_ceil(sampled).min(ids.len())).map(|pick| (turn + pick) * 257 % ids.len());
            sample.extend(picks.map(|place| ids[place]));
        }
        sample
    }
}
