//! Checks that every step of every replica and of every two-phase commit is allowed by the [specifications](kotoba_spec).
//!
//! The product records its steps in a [journal](kotoba_base::journal). `replica` and `commit` map each step to actions of a specification,
//! so a step without evidence fails even if it does no damage.

#[cfg(feature = "database")]
mod commit;
mod replica;

use std::collections::{BTreeMap, BTreeSet};

use kotoba_base::journal;
use kotoba_db_cluster::{
    multiraft::journal::Step,
    raft::{GroupId, ReplicaId},
};

use self::replica::Group;
use crate::check::{Check, Verdict, Violation};

/// The specification's state for each group of a run.
#[derive(Clone, Debug)]
pub(crate) struct Refinement {
    groups: BTreeMap<(u32, GroupId), Group>,
    /// The replicas that belong to another cluster than the first.
    clusters: BTreeMap<ReplicaId, u32>,
    /// The replicas that have lost their disks, and not started since.
    wiped: BTreeSet<(GroupId, ReplicaId)>,
    #[cfg(feature = "database")]
    commits: commit::Commits,
}

/// Starts this thread's journal.
impl Default for Refinement {
    fn default() -> Self {
        journal::set_recording(true);
        Self {
            groups: BTreeMap::new(),
            clusters: BTreeMap::new(),
            wiped: BTreeSet::new(),
            #[cfg(feature = "database")]
            commits: commit::Commits::default(),
        }
    }
}

impl Refinement {
    /// Checks the steps since the last call. On a damaged disk, a replica may restart without some of its durable writes.
    pub(crate) fn check(&mut self, is_damaged: bool) -> Verdict {
        #[cfg(feature = "database")]
        self.commits.check()?;
        journal::take::<Step>().iter().try_for_each(|step| {
            let cluster = self.clusters.get(&step.id).copied().unwrap_or_default();
            let was_wiped = self.wiped.remove(&(step.group, step.id));
            let group = self.groups.entry((cluster, step.group)).or_default();
            group.step(step, was_wiped, is_damaged).map_err(|what| {
                Violation::new(
                    Check::Specification,
                    format!("{} {} in {}: {what}", step.group, step.id, step.role.term),
                )
            })
        })
    }

    /// Drops the steps since the last call, which belong to a cluster that is not checked.
    #[cfg(madsim)]
    pub(crate) fn skip(&self) {
        _ = journal::take::<Step>();
    }

    /// The replicas with this id lose their disks, and keep the id.
    pub(crate) fn wipe(&mut self, id: ReplicaId) {
        self.wiped.extend(self.groups.keys().map(|(_, group)| (*group, id)));
    }

    /// The replicas with these ids form a new cluster, as after the loss of a majority.
    pub(crate) fn refound(&mut self, ids: impl IntoIterator<Item = ReplicaId>) {
        let next = self.clusters.values().max().map_or(1, |last| last + 1);
        self.clusters.extend(ids.into_iter().map(|id| (id, next)));
    }
}
