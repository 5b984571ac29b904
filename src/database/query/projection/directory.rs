//! A persistent sparse array of pages: a copy-on-write radix tree of two levels.

use std::sync::Arc;

const BLOCK_PAGES: usize = 64;

type Block<T> = [Option<Arc<T>>; BLOCK_PAGES];

#[derive(Debug)]
pub(crate) struct Directory<T: ?Sized>(Arc<Vec<Option<Arc<Block<T>>>>>);

impl<T: ?Sized> Clone for Directory<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: ?Sized> Default for Directory<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T: ?Sized> Directory<T> {
    #[inline]
    pub(crate) fn get(&self, number: u32) -> Option<&Arc<T>> {
        let number = number as usize;
        self.0.get(number / BLOCK_PAGES)?.as_ref()?[number % BLOCK_PAGES].as_ref()
    }

    /// The entry of a page, after copying the path to it where that is shared.
    pub(super) fn entry(&mut self, number: u32) -> &mut Option<Arc<T>> {
        let (blocks, number) = (Arc::make_mut(&mut self.0), number as usize);
        if blocks.len() <= number / BLOCK_PAGES {
            blocks.resize(number / BLOCK_PAGES + 1, None);
        }
        let block = blocks[number / BLOCK_PAGES].get_or_insert_with(|| Arc::new([const { None }; _]));
        &mut Arc::make_mut(block)[number % BLOCK_PAGES]
    }
}

impl<T: Clone + Default> Directory<T> {
    /// A page for writing, which is created if it is missing.
    pub(super) fn page_mut(&mut self, number: u32) -> &mut T {
        Arc::make_mut(self.entry(number).get_or_insert_default())
    }
}
