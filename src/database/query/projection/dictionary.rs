//! Numbers for names. They only grow: a name that falls out of use keeps its number.

use std::sync::Arc;

use super::{PageSize, directory::Directory, sequence::Sequence};

/// Bytes of a name's entries and statistics, about.
const ENTRY_BYTES: usize = 256;

#[derive(Clone, Debug, Default)]
pub(crate) struct Dictionary {
    /// By length first, so that most comparisons read no text.
    sorted: Sequence<(Arc<str>, u32)>,
    names: Directory<str>,
    pub(super) bytes: usize,
}

impl Dictionary {
    pub(crate) fn len(&self) -> u32 {
        self.sorted.len() as u32
    }

    pub(crate) fn number(&self, name: &str) -> Option<u32> {
        let (found, number) = self.sorted.get(self.rank(name))?;
        (**found == *name).then_some(*number)
    }

    pub(crate) fn name(&self, number: u32) -> &Arc<str> {
        self.names.get(number).expect("the dictionary has issued the number")
    }

    pub(super) fn intern(&mut self, name: &Arc<str>, size: PageSize) -> u32 {
        self.number(name).unwrap_or_else(|| {
            let number = self.len();
            self.sorted.insert(self.rank(name), (Arc::clone(name), number), size);
            *self.names.entry(number) = Some(Arc::clone(name));
            self.bytes += ENTRY_BYTES + name.len();
            number
        })
    }

    fn rank(&self, name: &str) -> usize {
        self.sorted.partition_point(|(other, _)| {
            other.len().cmp(&name.len()).then_with(|| other.bytes().cmp(name.bytes())).is_lt()
        })
    }
}
