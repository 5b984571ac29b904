//! Changes a [`Table`]: allocates dense ids, and keeps columns, counts and page lists in step.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    DenseId, PageSize,
    cells::{Cell, Cells},
    table::{Members, NO_NUMERIC_ID, PAGE_SLOTS, Page, PropertyId, Table, Tag, locate},
};
use crate::{
    model::value::{Map, Value},
    projection::numeric_id::derived_id,
};

/// Columns of a page beyond which values stay in the store: a sparse column takes as much room as a full one.
const PAGE_COLUMNS_MAX: usize = 64;
const PAGE_BYTES: usize = size_of::<Page>() + 160;
const TAG_SET_BYTES: usize = 160;

/// The state of a table's only writer, which no snapshot shares.
#[derive(Debug, Default)]
pub(super) struct TableEditor {
    pub(super) table: Table,
    size: PageSize,
    /// The pages with a free slot, after their tag set.
    open_pages: BTreeSet<(u32, u32)>,
    free_pages: Vec<u32>,
    /// Plans made before the latest changes may be poor, or may seek a column that lacks values.
    pub(super) invalidates_plans: bool,
    /// The bytes of the column vectors that were copied because a snapshot shared them.
    pub(super) copied_bytes: usize,
}

impl TableEditor {
    pub(super) fn new(size: PageSize) -> Self {
        Self { size, ..Self::default() }
    }

    /// An editor of a snapshot's table. It knows no free slots, so new entities get pages of their own and copy none.
    pub(super) fn fork(table: Table) -> Self {
        Self { table, ..Self::default() }
    }

    pub(super) fn topology_bytes(&self) -> usize {
        self.table.page_bytes + self.table.tags.bytes + self.table.tag_set_numbers.len() * TAG_SET_BYTES
    }

    /// The number of a set of labels or of a type.
    pub(super) fn tag_set<'n>(&mut self, names: impl IntoIterator<Item = &'n Arc<str>>) -> u32 {
        let mut tags: Vec<Tag> =
            names.into_iter().map(|name| self.table.tags.intern(name, self.size)).collect();
        tags.sort_unstable();
        if let Some(number) = self.table.tag_set_numbers.get(&tags) {
            return *number;
        }
        let next = self.table.tag_set_numbers.len() as u32;
        *self.table.tag_sets.entry(next) = Some(tags[..].into());
        Arc::make_mut(&mut self.table.tag_set_numbers).insert(tags, next);
        next
    }

    /// Adds an entity without properties. Snapshots are immutable, so the id of a deleted entity can be used again at once.
    pub(super) fn insert(&mut self, identity: [u8; 32], tag_set: u32, ends: Option<[DenseId; 2]>) -> DenseId {
        fn put<T: Copy>(items: &mut Arc<Vec<T>>, slot: usize, item: T) {
            let items = Arc::make_mut(items);
            if slot < items.len() {
                items[slot] = item;
            } else {
                items.reserve_exact((slot + 1).next_power_of_two() - slot);
                items.push(item);
            }
        }
        let open =
            self.open_pages.range((tag_set, 0)..=(tag_set, u32::MAX)).next().map(|(_, number)| *number);
        let number = open.unwrap_or_else(|| self.open_page(tag_set));
        let page = self.table.pages.page_mut(number);
        let (slot, before) = (page.live.first_missing().expect("the page is open"), bytes_of(page));
        page.live.set(slot, true);
        put(&mut page.identities, slot, identity);
        put(&mut page.numeric_ids, slot, NO_NUMERIC_ID);
        if let Some(ends) = ends {
            put(&mut page.ends, slot, ends);
        }
        if let Some(sets) = &mut page.tag_sets {
            Arc::make_mut(sets)[slot] = tag_set;
        }
        self.table.page_bytes += bytes_of(page) - before;
        if page.live.len() == self.size.limit(PAGE_SLOTS) {
            self.open_pages.remove(&(tag_set, number));
        }
        self.join(number, None);
        self.tags(tag_set).iter().for_each(|tag| self.join(number, Some(*tag)));
        number * PAGE_SLOTS as u32 + slot as u32
    }

    fn open_page(&mut self, tag_set: u32) -> u32 {
        let number = self.free_pages.pop().unwrap_or(self.table.page_bound);
        assert!(number < DenseId::MAX / PAGE_SLOTS as u32, "the memory limit keeps dense ids within 32 bits");
        self.table.page_bound = self.table.page_bound.max(number + 1);
        let page = Page { tag_set, ..Page::default() };
        self.table.page_bytes += bytes_of(&page);
        *self.table.pages.entry(number) = Some(Arc::new(page));
        self.open_pages.insert((tag_set, number));
        number
    }

    pub(super) fn remove(&mut self, id: DenseId) {
        self.set_properties(id, &Map::new());
        let (number, slot) = locate(id);
        let page = self.table.pages.page_mut(number);
        let (own_set, page_set) = (page.tag_set_of(slot), page.tag_set);
        page.live.set(slot, false);
        self.open_pages.insert((page_set, number));
        if page.live.is_empty() {
            self.table.page_bytes -= bytes_of(page);
            *self.table.pages.entry(number) = None;
            self.open_pages.remove(&(page_set, number));
            self.free_pages.push(number);
        }
        self.leave(number, None);
        self.tags(own_set).iter().for_each(|tag| self.leave(number, Some(*tag)));
    }

    /// Without an `allocated` id an entity keeps the one that it has, or else gets the derived one.
    pub(super) fn assign_numeric_id(&mut self, id: DenseId, allocated: Option<i64>) {
        let is_new = self.table.numeric_id(id) == NO_NUMERIC_ID;
        if let Some(numeric_id) = allocated.or_else(|| is_new.then(|| derived_id(self.table.identity(id)))) {
            self.set_numeric_id(id, numeric_id);
        }
    }

    /// Removes all that indexes sort an entity by.
    pub(super) fn clear(&mut self, id: DenseId) {
        self.set_properties(id, &Map::new());
        self.set_numeric_id(id, NO_NUMERIC_ID);
    }

    fn set_numeric_id(&mut self, id: DenseId, numeric_id: i64) {
        if self.table.numeric_id(id) != numeric_id {
            let (number, slot) = locate(id);
            Arc::make_mut(&mut self.table.pages.page_mut(number).numeric_ids)[slot] = numeric_id;
        }
    }

    /// Changes the labels of a node.
    pub(super) fn set_tags(&mut self, id: DenseId, tag_set: u32) {
        let (number, slot) = locate(id);
        let page = self.table.pages.page_mut(number);
        let (old_set, before) = (page.tag_set_of(slot), bytes_of(page));
        Arc::make_mut(page.tag_sets.get_or_insert_with(|| Arc::new([page.tag_set; _])))[slot] = tag_set;
        self.table.page_bytes += bytes_of(page) - before;
        let (old, new) = (self.tags(old_set), self.tags(tag_set));
        new.iter().filter(|tag| !old.contains(tag)).for_each(|tag| self.join(number, Some(*tag)));
        old.iter().filter(|tag| !new.contains(tag)).for_each(|tag| self.leave(number, Some(*tag)));
    }

    pub(super) fn tags(&self, tag_set: u32) -> Arc<[Tag]> {
        Arc::clone(self.table.tag_sets.get(tag_set).expect("the tag set is interned"))
    }

    fn members(&mut self, tag: Option<Tag>) -> &mut Members {
        match tag {
            Some(tag) => self.table.by_tag.page_mut(tag),
            None => &mut self.table.all,
        }
    }

    /// An entity of a page has gained a tag.
    fn join(&mut self, page: u32, tag: Option<Tag>) {
        let size = self.size;
        let members = self.members(tag);
        let rank = members.pages.partition_point(|other| *other < page);
        if members.pages.get(rank) != Some(&page) {
            members.pages.insert(rank, page, size);
        }
        members.count += 1;
        self.invalidates_plans |= members.has_drifted();
    }

    /// An entity of a page has lost a tag.
    fn leave(&mut self, page: u32, tag: Option<Tag>) {
        let has_others = self.table.pages.get(page).is_some_and(|page| {
            let has_tag =
                |slot| tag.is_none_or(|tag| self.table.tag_set(page.tag_set_of(slot)).contains(&tag));
            page.live.iter().any(has_tag)
        });
        let members = self.members(tag);
        if !has_others || mutant!(LabelListDropsSharedPage) {
            let rank = members.pages.partition_point(|other| *other < page);
            if members.pages.get(rank) == Some(&page) {
                members.pages.remove(rank);
            }
        }
        members.count -= 1;
        self.invalidates_plans |= members.has_drifted();
    }

    /// Replaces all properties of an entity. Columns whose value stays the same are not copied.
    pub(super) fn set_properties(&mut self, id: DenseId, properties: &Map) {
        let (page, slot) = self.table.page(id);
        let is_gone = |(property, cells): &&(PropertyId, Arc<Cells>)| {
            cells.has(slot) && !properties.contains_key(self.table.properties.name(*property))
        };
        let gone: Vec<PropertyId> =
            page.columns.iter().filter(is_gone).map(|(property, _)| *property).collect();
        for property in gone.into_iter().filter(|_| !mutant!(RemovedPropertyKept)) {
            self.set_cell(id, property, Cell::Value(Value::Null));
        }
        for (name, value) in properties {
            let property = self.table.properties.intern(name, self.size);
            let (page, _) = self.table.page(id);
            let is_crowded = page.columns.len() >= bound!(PAGE_COLUMNS_MAX, 4)
                && page.cells(property).is_none_or(|cells| cells.value_bytes() == 0);
            let is_evicted = self.table.columns.get(property).is_some_and(|column| column.is_evicted);
            let cell = if is_crowded || is_evicted { Cell::Stored } else { Cell::of(value) };
            if !self.table.cell(id, property).is_identical(&cell) {
                self.set_cell(id, property, cell);
            }
        }
    }

    fn set_cell(&mut self, id: DenseId, property: PropertyId, cell: Cell) {
        let (number, slot) = locate(id);
        self.edit_cells(number, property, |cells| Arc::make_mut(cells).set(slot, cell));
    }

    fn edit_cells(&mut self, page: u32, property: PropertyId, edit: impl FnOnce(&mut Arc<Cells>)) {
        let columns = &mut self.table.pages.page_mut(page).columns;
        let place = columns.binary_search_by_key(&property, |(own, _)| *own).unwrap_or_else(|place| {
            columns.insert(place, (property, Arc::default()));
            self.table.column_bytes += Cells::overhead_bytes();
            place
        });
        let figures = |cells: &Cells| (cells.stored_count(), cells.value_bytes());
        let before = figures(&columns[place].1);
        if Arc::strong_count(&columns[place].1) > 1 {
            self.copied_bytes += columns[place].1.vector_bytes() + Cells::overhead_bytes();
        }
        edit(&mut columns[place].1);
        let mut after = figures(&columns[place].1);
        if columns[place].1.is_empty() {
            columns.remove(place);
            self.table.column_bytes -= Cells::overhead_bytes();
            after = (0, 0);
        }
        if after != before {
            let column = self.table.columns.page_mut(property);
            let had_stored = column.stored > 0;
            column.stored = column.stored + after.0 - before.0;
            column.value_bytes = column.value_bytes + after.1 - before.1;
            self.table.column_bytes = self.table.column_bytes + after.1 - before.1;
            self.invalidates_plans |=
                had_stored != (column.stored > 0) && !mutant!(PlanSeeksIncompleteColumn);
        }
    }

    /// The property whose values take the most bytes, and those.
    pub(super) fn largest_column(&self) -> Option<(usize, PropertyId)> {
        let bytes = |property| Some((self.table.columns.get(property)?.value_bytes, property));
        (0..self.table.properties.len()).filter_map(bytes).filter(|(bytes, _)| *bytes > 0).max()
    }

    /// Leaves all values of a property to the store, from now on too.
    pub(super) fn evict(&mut self, property: PropertyId) {
        self.table.columns.page_mut(property).is_evicted = true;
        for number in 0..self.table.page_bound {
            if self.table.pages.get(number).is_some_and(|page| page.cells(property).is_some()) {
                self.edit_cells(number, property, |cells| *cells = Arc::new(cells.evicted()));
            }
        }
    }
}

impl Members {
    /// Whether the count has doubled or halved since this last said so.
    fn has_drifted(&mut self) -> bool {
        let has_drifted = self.count > 2 * self.planned_count + 8 || self.planned_count > 2 * self.count + 8;
        if has_drifted {
            self.planned_count = self.count;
        }
        has_drifted
    }
}

fn bytes_of(page: &Page) -> usize {
    let slots = |length: usize| if length == 0 { 0 } else { length.next_power_of_two() };
    PAGE_BYTES
        + slots(page.identities.len()) * size_of::<([u8; 32], i64)>()
        + slots(page.ends.len()) * size_of::<[DenseId; 2]>()
        + page.tag_sets.as_deref().map_or(0, size_of_val)
}
