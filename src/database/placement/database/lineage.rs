//! Database lineage: which databases derive from which, and how one replaces another. From feature level 11.
//!
//! A *successor* is built without a name, while its *target* keeps serving. When the successor is complete, the target is dropped, and
//! its name passes on in the same change that completes its seal. A successor that descends from its target also takes the target's
//! place in the family: the branch that it was copied from becomes its branch, and is no longer its source.

use alloc::{string::String, vec::Vec};

use serde::{Deserialize, Serialize};

use super::{Database, DatabaseId, Directory};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lineage {
    /// The database has all writes of its parent below this timestamp. 0: that is not known.
    pub fork: u64,
    /// The first database of its family, which may be purged by now. `None`: the parent's family, or else the database itself.
    pub family: Option<DatabaseId>,
    /// The [uptime](super::Now::uptime) at which a dropped database is purged.
    pub expires: Option<u64>,
    /// Set while the database is a successor.
    pub replacement: Option<Replacement>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Replacement {
    pub target: DatabaseId,
    /// The replacement is abandoned if the target has a write from this timestamp on.
    pub guard: Option<u64>,
    /// The target is dropped, and only its seal is outstanding.
    pub is_committed: bool,
}

impl Directory {
    /// The id that the next new database gets.
    pub const fn next_id(&self) -> DatabaseId {
        DatabaseId(self.last_id.0 + 1)
    }

    /// The database that is about to replace this one.
    pub fn successor(&self, target: DatabaseId) -> Option<(DatabaseId, Replacement)> {
        self.iter().find_map(|(id, database)| {
            Some((id, database.lineage.replacement.filter(|replacement| replacement.target == target)?))
        })
    }

    /// A database, its parent, and so on.
    fn ancestry(&self, id: DatabaseId) -> impl Iterator<Item = DatabaseId> {
        core::iter::successors(Some(id), |id| self.get(*id)?.parent)
    }

    /// The timestamp from which a database may lack the writes of an ancestor. `None`: `ancestor` is not an ancestor.
    pub fn divergence(&self, id: DatabaseId, ancestor: DatabaseId) -> Option<u64> {
        let path = self.ancestry(id).position(|id| id == ancestor)?;
        self.ancestry(id).take(path).filter_map(|id| Some(self.get(id)?.lineage.fork)).min()
    }

    /// The other databases that an erasure in this one must reach, each after its parent: its branches and theirs, and the dropped
    /// databases that had its name. Other sources and siblings are never among them.
    pub fn derived(&self, id: DatabaseId) -> Vec<DatabaseId> {
        let is_predecessor = |other: &Database| other.kept_until.is_some() && other.name == self.name(id);
        let derived = self.iter().filter(|(other, database)| {
            *other != id && (is_predecessor(database) || self.ancestry(*other).any(|ancestor| ancestor == id))
        });
        let mut derived = Vec::from_iter(derived.map(|(id, _)| id));
        derived.sort_by_key(|id| self.ancestry(*id).count());
        derived
    }

    /// The databases that share history with this one or a predecessor, and that an erasure in it does not reach.
    pub fn relatives(&self, id: DatabaseId) -> Vec<DatabaseId> {
        let mut reached = self.derived(id);
        reached.push(id);
        let families = Vec::from_iter(reached.iter().map(|id| self.family(*id)));
        let all = self.all().map(|(id, _)| id);
        all.filter(|other| !reached.contains(other) && families.contains(&self.family(*other))).collect()
    }

    pub(super) fn family(&self, id: DatabaseId) -> DatabaseId {
        let recorded = self.ancestry(id).find_map(|id| self.get(id)?.lineage.family);
        recorded.or_else(|| self.ancestry(id).last()).unwrap_or(id)
    }

    /// Whether a database without a parent may become a branch of another.
    pub(super) fn may_adopt(&self, id: DatabaseId, parent: DatabaseId) -> bool {
        !id.is_default()
            && self.get(id).is_some_and(|database| database.parent.is_none())
            && self.get(parent).is_some()
            && self.ancestry(parent).all(|ancestor| ancestor != id)
    }

    /// Frees the name of a database that is sealed or purged, or gives it to its successor.
    pub(super) fn release_name(&mut self, id: DatabaseId) -> Option<()> {
        self.names.retain(|_, holder| *holder != id);
        let (successor, _) = self.successor(id)?;
        let database = self.get_mut(successor)?;
        database.lineage.replacement = None;
        let (name, source, fork) = (database.name.clone(), database.parent, database.lineage.fork);
        self.names.insert(name, successor);
        self.promote(successor, id)?;
        // The source has exactly what the successor had when it was copied.
        self.set_parent(source.filter(|source| *source != id)?, Some(successor), fork)
    }

    /// Puts a database into the place of an ancestor, which becomes its branch.
    pub(super) fn promote(&mut self, id: DatabaseId, ancestor: DatabaseId) -> Option<()> {
        let divergence = self.divergence(id, ancestor)?;
        let (parent, fork) = self.get(ancestor).map(|former| (former.parent, former.lineage.fork))?;
        self.set_parent(id, parent, fork.min(divergence))?;
        self.set_parent(ancestor, Some(id), divergence)
    }

    /// The ancestor that has replaced a database.
    pub(super) fn replacing_ancestor(&self, id: DatabaseId) -> Option<DatabaseId> {
        let has_replaced_it = |other: &DatabaseId| *other > id && self.name(*other) == self.name(id);
        self.ancestry(id).filter(has_replaced_it).last()
    }

    pub(super) fn set_parent(&mut self, id: DatabaseId, parent: Option<DatabaseId>, fork: u64) -> Option<()> {
        let database = self.get_mut(id)?;
        (database.parent, database.lineage.fork) = (parent, if parent.is_some() { fork } else { 0 });
        Some(())
    }

    /// Deletes a successor, and records the reason in its target.
    pub(super) fn abandon(&mut self, successor: DatabaseId, reason: String) -> Option<()> {
        let target = self.get(successor)?.lineage.replacement?.target;
        self.get_mut(target)?.failure = Some(reason);
        self.purge(successor)
    }

    /// The lineages that differ from the default, which is all that feature level 10 has.
    pub(crate) fn lineages(&self) -> Vec<(DatabaseId, Lineage)> {
        let all = self.iter().map(|(id, database)| (id, database.lineage));
        all.filter(|(_, lineage)| *lineage != Lineage::default()).collect()
    }

    /// Restores decoded lineages. Returns false unless [`Self::lineages`] then returns exactly these.
    pub(crate) fn restore_lineages(&mut self, lineages: &[(DatabaseId, Lineage)]) -> bool {
        for (id, lineage) in lineages {
            self.databases.get_mut(id).into_iter().for_each(|database| database.lineage = *lineage);
        }
        self.lineages() == lineages
    }

    /// Whether the ancestry is acyclic and, for a successor, its target holds its name and has no other successor.
    pub(super) fn has_valid_lineage(&self, id: DatabaseId) -> bool {
        let replacement = self.get(id).and_then(|database| database.lineage.replacement);
        self.ancestry(id).nth(self.databases.len() + 1).is_none()
            && replacement.is_none_or(|replacement| {
                self.named(self.name(id)) == Some(replacement.target)
                    && self.successor(replacement.target).is_some_and(|(only, _)| only == id)
            })
    }
}
