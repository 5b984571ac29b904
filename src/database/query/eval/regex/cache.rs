//! A cache by pattern, bounded in bytes.

use std::{collections::BTreeMap, mem, sync::Arc};

/// Approximates LRU with two generations: when the young one is full, it replaces the old one.
#[derive(Debug)]
pub(super) struct Cache<T> {
    young: BTreeMap<Arc<str>, (T, usize)>,
    old: BTreeMap<Arc<str>, (T, usize)>,
    young_bytes: usize,
    generation_bytes_max: usize,
}

impl<T: Clone> Cache<T> {
    pub(super) const fn new(bytes_max: usize) -> Self {
        Self {
            young: BTreeMap::new(),
            old: BTreeMap::new(),
            young_bytes: 0,
            generation_bytes_max: bytes_max / 2,
        }
    }

    pub(super) fn get(&mut self, pattern: &str) -> Option<T> {
        if let Some((pattern, (value, bytes))) = self.old.remove_entry(pattern) {
            self.insert(pattern, value, bytes);
        }
        self.young.get(pattern).map(|(value, _)| value.clone())
    }

    pub(super) fn insert(&mut self, pattern: Arc<str>, value: T, bytes: usize) {
        if bytes > self.generation_bytes_max {
            return;
        }
        if self.young_bytes + bytes > self.generation_bytes_max {
            self.old = mem::take(&mut self.young);
            self.young_bytes = 0;
        }
        self.young_bytes += bytes;
        self.young.insert(pattern, (value, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_in_use_stays_while_the_size_is_bounded() {
        let mut cache = Cache::new(100);
        cache.insert("hot".into(), 0, 10);
        for number in 1..200 {
            cache.insert(number.to_string().into(), number, if number % 50 == 0 { 500 } else { number % 30 });
            assert_eq!(cache.get("hot"), Some(0));
            assert!(
                cache.young.values().chain(cache.old.values()).map(|entry| entry.1).sum::<usize>() <= 100
            );
        }
        assert_eq!(cache.get("1"), None);
    }
}
