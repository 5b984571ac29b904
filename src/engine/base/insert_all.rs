//! Building B-trees without a sort.

/// An alternative to `collect` for B-trees.
///
/// `collect` sorts the items first, which compiles a stable sort for each type of item and of iterator. Keep it for large
/// collections on hot paths, where it is faster.
pub trait InsertAll: Iterator + Sized {
    /// Inserts the items into an empty collection, one by one.
    fn insert_all<C: Default + Extend<Self::Item> + IntoIterator<Item = Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> InsertAll for I {}
