//! A persistent sequence: a copy-on-write B+ tree whose items are addressed by rank.
//!
//! The caller keeps the items sorted, by whatever order it searches with. A rank is a cursor that borrows nothing.

use std::{hint::select_unpredictable, sync::Arc};

use super::PageSize;

/// Bytes of a full leaf, about.
const LEAF_BYTES: usize = 4096;
/// Children of a full branch.
const BRANCH_CHILDREN: usize = 64;
/// Binary searches that advance together.
const LOCKSTEP_KEYS: usize = 32;

#[derive(Clone, Debug)]
pub(crate) enum Sequence<T> {
    Leaf(Arc<Vec<T>>),
    Branch(Arc<Vec<Child<T>>>),
}

/// A subtree, which is never empty.
#[derive(Clone, Debug)]
pub(crate) struct Child<T> {
    /// The items of this child and of those before it.
    end: usize,
    last: T,
    tree: Sequence<T>,
}

impl<T> Default for Sequence<T> {
    fn default() -> Self {
        Self::Leaf(Arc::default())
    }
}

impl<T: Clone> Sequence<T> {
    pub(crate) fn from_sorted(items: &[T], size: PageSize) -> Self {
        let leaves = items.chunks(Self::leaf_max(size)).map(|items| Self::Leaf(Arc::new(items.to_vec())));
        let mut level: Vec<Self> = leaves.collect();
        while level.len() > 1 {
            level =
                level.chunks(size.limit(BRANCH_CHILDREN)).map(|trees| Self::branch(trees.to_vec())).collect();
        }
        level.pop().unwrap_or_default()
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Leaf(items) => items.len(),
            Self::Branch(children) => children.last().map_or(0, |child| child.end),
        }
    }

    /// The rank of the first item for which `is_before` is false.
    pub(crate) fn partition_point(&self, mut is_before: impl FnMut(&T) -> bool) -> usize {
        let (offset, items) = self.leaf_with_partition_point(&mut is_before);
        offset + items.partition_point(is_before)
    }

    /// The same for each of many keys. The searches of a group advance in lockstep, so that their cache misses overlap.
    pub(crate) fn partition_points<K>(&self, keys: &[K], is_before: impl Fn(&T, &K) -> bool) -> Vec<usize> {
        let leaf = |key| self.leaf_with_partition_point(|item| is_before(item, key));
        let mut windows: Vec<_> = keys.iter().map(leaf).collect();
        for (windows, keys) in windows.chunks_mut(LOCKSTEP_KEYS).zip(keys.chunks(LOCKSTEP_KEYS)) {
            while windows.iter().any(|(_, items)| !items.is_empty()) {
                for (window, key) in windows.iter_mut().zip(keys).filter(|((_, items), _)| !items.is_empty())
                {
                    let ((rank, items), half) = (*window, window.1.len() / 2);
                    let (after, before) = ((rank + half + 1, &items[half + 1..]), (rank, &items[..half]));
                    *window = select_unpredictable(is_before(&items[half], key), after, before);
                }
            }
        }
        windows.into_iter().map(|(rank, _)| rank).collect()
    }

    /// The rank of that leaf's first item, and its items. Empty if all items are before the point.
    #[inline]
    fn leaf_with_partition_point(&self, mut is_before: impl FnMut(&T) -> bool) -> (usize, &[T]) {
        let (mut tree, mut offset) = (self, 0);
        loop {
            match tree {
                Self::Leaf(items) => return (offset, items),
                Self::Branch(children) => {
                    let place = children.partition_point(|child| is_before(&child.last));
                    offset += start_of(children, place);
                    let Some(child) = children.get(place) else { return (offset, &[]) };
                    tree = &child.tree;
                }
            }
        }
    }

    /// The items from a rank to the end of its leaf. Empty beyond the last item.
    pub(crate) fn chunk(&self, mut rank: usize) -> &[T] {
        let mut tree = self;
        loop {
            match tree {
                Self::Leaf(items) => return items.get(rank..).unwrap_or_default(),
                Self::Branch(children) => {
                    let place = children.partition_point(|child| child.end <= rank);
                    let Some(child) = children.get(place) else { return &[] };
                    (tree, rank) = (&child.tree, rank - start_of(children, place));
                }
            }
        }
    }

    pub(crate) fn get(&self, rank: usize) -> Option<&T> {
        self.chunk(rank).first()
    }

    pub(crate) fn iter_from(&self, mut rank: usize) -> impl Iterator<Item = &T> {
        let chunks = std::iter::from_fn(move || {
            let chunk = self.chunk(rank);
            rank += chunk.len();
            (!chunk.is_empty()).then_some(chunk)
        });
        chunks.flatten()
    }

    pub(crate) fn insert(&mut self, rank: usize, item: T, size: PageSize) {
        if let Some(right) = self.insert_or_split(rank, item, size) {
            *self = Self::branch(vec![std::mem::take(self), right]);
        }
    }

    /// Returns the right half of a tree that has overflowed.
    fn insert_or_split(&mut self, rank: usize, item: T, size: PageSize) -> Option<Self> {
        match self {
            Self::Leaf(items) => {
                let items = Arc::make_mut(items);
                insert_sparingly(items, rank, item);
                (items.len() > Self::leaf_max(size)).then(|| {
                    // Ascending inserts leave full leaves behind.
                    let right = items.split_off(if rank + 1 == items.len() { rank } else { items.len() / 2 });
                    items.shrink_to_fit();
                    Self::Leaf(Arc::new(right))
                })
            }
            Self::Branch(children) => {
                let children = Arc::make_mut(children);
                let place = children.partition_point(|child| child.end < rank);
                let start = start_of(children, place);
                let right = children[place].tree.insert_or_split(rank - start, item, size);
                children[place..].iter_mut().for_each(|child| child.end += 1);
                let end = children[place].end;
                children[place].refresh(start);
                if let Some(tree) = right {
                    children.insert(place + 1, Child { end, last: tree.last().clone(), tree });
                }
                (children.len() > size.limit(BRANCH_CHILDREN).max(3)).then(|| {
                    Self::branch(children.drain(children.len() / 2..).map(|child| child.tree).collect())
                })
            }
        }
    }

    /// Removes an item. Leaves are dropped when they are empty, and never merged.
    pub(crate) fn remove(&mut self, rank: usize) {
        self.remove_below(rank);
        if self.len() == 0 {
            *self = Self::default();
        }
    }

    fn remove_below(&mut self, rank: usize) {
        match self {
            Self::Leaf(items) => remove_sparingly(Arc::make_mut(items), rank),
            Self::Branch(children) => {
                let children = Arc::make_mut(children);
                let place = children.partition_point(|child| child.end <= rank);
                let start = start_of(children, place);
                children[place].tree.remove_below(rank - start);
                children[place..].iter_mut().for_each(|child| child.end -= 1);
                match children[place].tree.len() {
                    0 => drop(children.remove(place)),
                    _ => children[place].refresh(start),
                }
            }
        }
    }

    fn leaf_max(size: PageSize) -> usize {
        size.limit(LEAF_BYTES / size_of::<T>())
    }

    fn last(&self) -> &T {
        let last = match self {
            Self::Leaf(items) => items.last(),
            Self::Branch(children) => children.last().map(|child| &child.last),
        };
        last.expect("no subtree is empty")
    }

    fn branch(trees: Vec<Self>) -> Self {
        let mut end = 0;
        let child = |tree: Self| {
            end += tree.len();
            Child { end, last: tree.last().clone(), tree }
        };
        Self::Branch(Arc::new(trees.into_iter().map(child).collect()))
    }
}

impl Sequence<u64> {
    /// The first of the sorted items that is not below `key`. The leaf is searched by interpolation, so evenly spread items such as hashes
    /// cost two cache misses there, where a binary search costs six.
    pub(crate) fn interpolate(&self, key: u64) -> Option<u64> {
        let (_, items) = self.leaf_with_partition_point(|item| *item < key);
        let (first, last) = (*items.first()?, *items.last()?);
        let step = ((last - first) / items.len() as u64).max(1);
        let guess = (key.saturating_sub(first) / step).min(items.len() as u64) as usize;
        let below = items[..guess].iter().rposition(|item| *item < key);
        items[below.map_or(0, |below| below + 1)..].iter().copied().find(|item| *item >= key)
    }
}

impl<T: Clone> Child<T> {
    fn refresh(&mut self, start: usize) {
        (self.end, self.last) = (start + self.tree.len(), self.tree.last().clone());
    }
}

fn start_of<T>(children: &[Child<T>], place: usize) -> usize {
    place.checked_sub(1).map_or(0, |before| children[before].end)
}

/// Inserts into a vector that grows by an eighth, where doubling would waste a third of a projection.
pub(super) fn insert_sparingly<T>(items: &mut Vec<T>, place: usize, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact(items.len() / 8 + 2);
    }
    items.insert(place, item);
}

pub(super) fn remove_sparingly<T>(items: &mut Vec<T>, place: usize) {
    items.remove(place);
    if items.len() < items.capacity() / 2 {
        items.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn interpolation_finds_what_a_binary_search_finds(
            mut items in proptest::collection::vec((any::<u64>(), 0_u32..64).prop_map(|(bits, shift)| bits >> shift), 0..200),
            size in 2_usize..100,
        ) {
            items.sort_unstable();
            let sequence = Sequence::from_sorted(&items, PageSize::new(size));
            for key in items.iter().flat_map(|item| [item.wrapping_sub(1), *item, item.wrapping_add(1)]).chain([0, u64::MAX]) {
                prop_assert_eq!(sequence.interpolate(key), items.get(items.partition_point(|item| *item < key)).copied());
            }
        }

        #[test]
        fn every_version_equals_a_sorted_vector(
            mut model in proptest::collection::vec(any::<u8>(), 0..20),
            steps in proptest::collection::vec((any::<u8>(), proptest::bool::weighted(0.55)), 0..200),
            size in 2_usize..6,
        ) {
            let size = PageSize::new(size);
            model.sort_unstable();
            let (mut sequence, mut versions) = (Sequence::from_sorted(&model, size), Vec::new());
            for (item, inserts) in steps {
                let rank = sequence.partition_point(|other| *other < item);
                prop_assert_eq!(rank, model.partition_point(|other| *other < item));
                if inserts {
                    sequence.insert(rank, item, size);
                    model.insert(rank, item);
                } else if rank < model.len() {
                    sequence.remove(rank);
                    model.remove(rank);
                }
                versions.push((sequence.clone(), model.clone()));
            }
            let keys = Vec::from_iter((0..=u8::MAX).rev());
            let ranks = Vec::from_iter(keys.iter().map(|key| model.partition_point(|item| item < key)));
            prop_assert_eq!(sequence.partition_points(&keys, |item, key| item < key), ranks);
            for (sequence, model) in versions {
                prop_assert_eq!(sequence.len(), model.len());
                prop_assert_eq!(Vec::from_iter(sequence.iter_from(0).copied()), model);
            }
        }
    }
}
