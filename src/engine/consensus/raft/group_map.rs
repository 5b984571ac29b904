//! A sorted map keyed by group id. Every message and every entry causes several lookups in such maps.

use alloc::vec::Vec;
use core::ops::Index;

use super::GroupId;

/// An ordered map for keys that seldom change. A lookup needs no search if the group ids are consecutive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[doc(hidden)]
pub struct GroupMap<V> {
    groups: Vec<GroupId>,
    values: Vec<V>,
}

impl<V> Default for GroupMap<V> {
    fn default() -> Self {
        Self::with_capacity(0)
    }
}

/// The position of a group, or its insertion point.
#[inline]
fn search(groups: &[GroupId], group: GroupId) -> Result<usize, usize> {
    let guess = groups.first().map_or(0, |first| group.0.wrapping_sub(first.0)) as usize;
    if groups.get(guess) == Some(&group) { Ok(guess) } else { groups.binary_search(&group) }
}

impl<V> GroupMap<V> {
    pub fn with_capacity(groups: usize) -> Self {
        Self { groups: Vec::with_capacity(groups), values: Vec::with_capacity(groups) }
    }

    pub fn len(&self) -> usize {
        self.groups.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn contains_key(&self, group: &GroupId) -> bool {
        search(&self.groups, *group).is_ok()
    }

    pub fn get(&self, group: &GroupId) -> Option<&V> {
        self.values.get(search(&self.groups, *group).ok()?)
    }

    pub fn get_mut(&mut self, group: &GroupId) -> Option<&mut V> {
        self.values.get_mut(search(&self.groups, *group).ok()?)
    }

    pub fn get_or_insert_with(&mut self, group: GroupId, new: impl FnOnce() -> V) -> &mut V {
        let at = search(&self.groups, group).unwrap_or_else(|at| {
            self.values.insert(at, new());
            self.groups.insert(at, group);
            at
        });
        &mut self.values[at]
    }

    pub fn insert(&mut self, group: GroupId, value: V) {
        match search(&self.groups, group) {
            Ok(at) => self.values[at] = value,
            Err(at) => {
                self.values.insert(at, value);
                self.groups.insert(at, group);
            }
        }
    }

    pub fn remove(&mut self, group: &GroupId) -> Option<V> {
        let at = search(&self.groups, *group).ok()?;
        self.groups.remove(at);
        Some(self.values.remove(at))
    }

    pub fn keys(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.iter()
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.values.iter()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&GroupId, &V)> + Clone {
        self.groups.iter().zip(&self.values)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&GroupId, &mut V)> {
        self.groups.iter().zip(&mut self.values)
    }
}

impl<V> Index<&GroupId> for GroupMap<V> {
    type Output = V;

    fn index(&self, group: &GroupId) -> &V {
        self.get(group).expect("the group is in the map")
    }
}

impl<V> FromIterator<(GroupId, V)> for GroupMap<V> {
    fn from_iter<I: IntoIterator<Item = (GroupId, V)>>(pairs: I) -> Self {
        let mut map = Self::default();
        pairs.into_iter().for_each(|(group, value)| map.insert(group, value));
        map
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use super::*;

    #[test]
    fn behaves_like_an_ordered_map_with_and_without_gaps() {
        let (mut map, mut twin) = (GroupMap::default(), BTreeMap::new());
        for step in 0_u32..5000 {
            let drawn = xxhash_rust::xxh3::xxh3_64(&step.to_le_bytes());
            let group = GroupId(((drawn % 9) as u32).wrapping_sub(1));
            assert_eq!(map.get(&group), twin.get(&group));
            match drawn / 9 % 3 {
                0 => assert_eq!(map.remove(&group), twin.remove(&group)),
                1 => assert_eq!(map.get_or_insert_with(group, || step), twin.entry(group).or_insert(step)),
                _ => {
                    map.insert(group, step);
                    twin.insert(group, step);
                }
            }
            assert!(map.iter().eq(&twin));
        }
    }
}
