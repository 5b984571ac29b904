//! Validates writes against their groups' logs before anything is written.

use kotoba_consensus::raft::{GroupMap, Index};

use crate::wal::{Entry, GroupWrite, WriteError, repair::is_repair, state::GroupState};

/// The bounds that the groups' logs will have after the writes admitted so far.
#[derive(Default)]
pub(in crate::wal) struct Staging {
    groups: GroupMap<Staged>,
}

#[derive(Clone, Copy)]
struct Staged {
    start: Index,
    last: Index,
    damaged: bool,
}

impl Staging {
    /// Checks that a write continues its group's log.
    pub(super) fn admit(
        &mut self,
        groups: &GroupMap<GroupState>,
        write: &GroupWrite,
    ) -> Result<(), WriteError> {
        let fresh = Staged { start: Index::ZERO, last: Index::ZERO, damaged: false };
        let staged = self.groups.get_or_insert_with(write.group, || {
            groups.get(&write.group).map_or(fresh, |state| Staged {
                start: state.start.position.index,
                last: state.index.last().index,
                damaged: state.refuses_writes(),
            })
        });
        if write.remove {
            *staged = fresh;
        }
        if staged.damaged {
            return Err(WriteError::Damaged(write.group));
        }
        if is_repair(write, staged.last) {
            let index = groups.get(&write.group).map(|state| &state.index);
            let is_exact_copy = |entry: &Entry| {
                index.is_some_and(|index| {
                    index.damaged().contains_key(&entry.index)
                        && index.holds(entry.position())
                        && index.fits(entry.index, &entry.payload)
                })
            };
            // A repair rewrites the log from its first entry on, so a gap would drop the entries in it.
            let first = write.entries[0].index.max(staged.start.next());
            let mut expected = (first.0..).map(Index).zip(&write.entries);
            return match expected.find(|(at, entry)| entry.index != *at || !is_exact_copy(entry)) {
                Some((_, entry)) => Err(WriteError::OutOfOrder {
                    group: write.group,
                    expected: staged.last.next(),
                    found: entry.index,
                }),
                None => Ok(()),
            };
        }
        staged.change(write)
    }
}

impl Staged {
    fn change(&mut self, write: &GroupWrite) -> Result<(), WriteError> {
        let refuse = |expected, found| Err(WriteError::OutOfOrder { group: write.group, expected, found });
        if let Some(meta) = &write.install {
            let to = meta.position.index;
            if to < self.start {
                return refuse(self.start, to);
            }
            (self.start, self.last) = (to, self.last.max(to));
        }
        if let Some(from) = write.truncate_from {
            if from <= self.start {
                return refuse(self.start.next(), from);
            }
            self.last = self.last.min(from.previous());
        }
        for entry in &write.entries {
            if entry.index != self.last.next() {
                return refuse(self.last.next(), entry.index);
            }
            self.last = entry.index;
        }
        if let Some(meta) = &write.purge {
            if meta.position.index > self.last {
                return refuse(self.last, meta.position.index);
            }
            self.start = self.start.max(meta.position.index);
        }
        Ok(())
    }
}
