//! Checks that a unique key is enforced from its validation to the last transaction that relies on it. Any commit that was not checked
//! in between counts, whether or not it happens to write a duplicate.

use std::collections::BTreeSet;

use kotoba_db_cluster::txn::Timestamp;
use kotoba_isolation::{ReadSnapshot, constraints::Constraints};

use crate::{
    check::Verdict,
    transactions::history::{History, OperationId, Position, Rank},
};

/// Snapshots and commits, each with its version of the constraints.
#[derive(Default)]
pub(super) struct KeyHistory {
    enforcing_versions: BTreeSet<u64>,
    validations: Vec<(Position, u64)>,
    relying_snapshots: Vec<(Position, u64)>,
    relying_commits: Vec<(OperationId, u64)>,
    unchecked_commits: Vec<(OperationId, u64)>,
    /// Relying commits that were undecided when enforcement ended. Any duplicate could precede them, so they must abort.
    overtaken_commits: Vec<(OperationId, u64)>,
}

/// The version of the constraints, if a seek in the snapshot may rely on the key.
fn key_version(snapshot: &ReadSnapshot) -> Option<u64> {
    snapshot
        .constraints()
        .filter(|constraints| !constraints.unique_keys.is_empty())
        .map(|constraints| constraints.version)
}

/// Those that have committed.
fn positions(history: &History, commits: &[(OperationId, u64)]) -> Vec<(Position, u64)> {
    commits.iter().filter_map(|(id, version)| Some((history.operations[*id].position?, *version))).collect()
}

impl KeyHistory {
    pub(super) fn on_constraints(&mut self, constraints: &Constraints, history: &History) {
        if constraints.enforced.is_empty() {
            let is_undecided = |(id, _): &&(OperationId, u64)| history.operations[*id].position.is_none();
            self.overtaken_commits.extend(self.relying_commits.iter().filter(is_undecided));
        } else {
            self.enforcing_versions.insert(constraints.version);
        }
    }

    pub(super) fn on_validation(&mut self, timestamp: Timestamp, version: u64) {
        self.validations.push((Position(timestamp, Rank::Snapshot), version));
    }

    pub(super) fn on_snapshot(&mut self, snapshot: &ReadSnapshot) {
        let position = Position(snapshot.timestamp(), Rank::Snapshot);
        self.relying_snapshots.extend(key_version(snapshot).map(|version| (position, version)));
    }

    /// A write set was checked against a version of the constraints.
    pub(super) fn on_prepared(&mut self, id: OperationId, snapshot: &ReadSnapshot, version: u64) {
        if key_version(snapshot) == Some(version) {
            self.relying_commits.push((id, version));
        } else if !self.enforcing_versions.contains(&version) {
            self.unchecked_commits.push((id, version));
        }
    }

    /// Where a seek may rely on the key, whether one has or not.
    pub(super) fn uses(&self, history: &History) -> Vec<(Position, u64)> {
        [&self.relying_snapshots[..], &positions(history, &self.relying_commits)].concat()
    }

    pub(super) fn check(&self, history: &History) -> Verdict {
        let late = positions(history, &self.overtaken_commits);
        ensure!(
            late.is_empty(),
            Invariant,
            "the commits at {late:?} rely on a key whose enforcement had ended"
        );
        let uses = self.uses(history);
        for (commit, own) in positions(history, &self.unchecked_commits) {
            let scan = self.validations.iter().find(|(scan, version)| own < *version && commit > *scan);
            ensure!(
                scan.is_none(),
                Invariant,
                "a commit at {commit:?} was not checked against a key that was validated at {scan:?}"
            );
            let user = uses.iter().find(|(user, version)| own > *version && commit < *user);
            ensure!(
                user.is_none(),
                Invariant,
                "a commit at {commit:?} was no longer checked against a key that is relied on at {user:?}"
            );
        }
        Ok(())
    }
}
