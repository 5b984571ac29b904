//! Compares what a node reports as durable with what the worst power loss would leave on its disk.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use kotoba_db_cluster::{
    multiraft::Node,
    placement::database::INDEX_GAP,
    raft::{GroupId, Index, Position, ReplicaId, Status, WriteToken},
    storage::wal::{GroupWrite, LogIndex, ReadDisk as _, Recovery},
};
use madsim::{plugin::simulator, task::NodeId};

use super::{
    super::{
        disk::{Disks, LOG_DIR, SNAPSHOT_DIR},
        log_image,
        store::AppliedIndexes,
    },
    AuditState, Auditor, Watched, host,
};
use crate::check::{Check, Verdict, Violation, durability, recovery};

/// Without a change of files, the log is audited at one flush in this many.
const AUDIT_EVERY: u64 = 32;
/// Magic, checksum and length of a file with commit indexes (`docs/internals/wal-format.md`).
const COMMIT_HEADER_BYTES: usize = 12;
const COMMIT_FILE_BYTES: usize = 4096;

/// The stored commit indexes of a node.
type CommitPoints = BTreeMap<GroupId, (ReplicaId, Position)>;

/// Damage that a node is to repair without an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Loss {
    Payloads,
    Records,
    State,
}

/// What the audits remember of one machine.
#[derive(Default)]
pub(super) struct Audit {
    pub(super) loss: Option<Loss>,
    pub(super) log_id: [u8; 16],
    /// Its log is recovered, and its replicas have not started yet.
    pub(super) is_restarting: bool,
    /// What its store holds durably.
    store: AppliedIndexes,
    /// Groups that have lost records, until their logs are removed.
    pub(super) unusable: BTreeSet<GroupId>,
    /// The log's files at the last audit.
    files: Vec<String>,
    flushes: u64,
    /// The sequence number of its durable commit indexes.
    commit_sequence: u64,
}

impl Audit {
    /// Whether neither a durable state nor a durable snapshot reaches the start of a usable log.
    fn lacks_state(&self, machine: NodeId, group: GroupId, start: Position) -> bool {
        self.store.get(&group).copied().unwrap_or_default() < start.index
            && !self.unusable.contains(&group)
            && !has_snapshot(machine, group, start)
    }
}

impl Auditor {
    /// The groups of which some node runs a replica, or has a durable state.
    pub(in super::super) fn held_groups(&self) -> BTreeSet<GroupId> {
        let held = |watched: &Watched| {
            let running =
                watched.groups.iter().filter(|(_, known)| known.status.is_some()).map(|(group, _)| group);
            Vec::from_iter(running.chain(watched.audit.store.keys()).copied())
        };
        self.lock().machines.values().flat_map(held).collect()
    }

    /// Segments are small enough to be recovered at many flushes.
    pub(in super::super) fn audit_logs(&self) {
        self.lock().audits_logs = true;
    }

    pub(in super::super) fn store_opened(&self, machine: NodeId, applied: AppliedIndexes) {
        self.lock().of(machine).audit.store = applied;
    }

    pub(in super::super) fn store_flushed(&self, machine: NodeId, applied: AppliedIndexes) {
        let mut overseen = self.lock();
        overseen.of(machine).audit.store = applied;
        overseen.audit_states(machine);
    }

    /// A machine has suffered a loss, or no trace of it is left.
    pub(in super::super) fn set_loss(&self, machine: NodeId, loss: Option<Loss>) {
        let mut overseen = self.lock();
        let watched = overseen.of(machine);
        (watched.audit.loss, watched.harmed) = (loss, false);
    }

    /// Whether a repair has removed every group from a node's log. Until a new replica writes, a restart cannot tell that from a
    /// lost log, and needs an operator.
    pub(in super::super) fn has_discarded_all(&self, machine: NodeId) -> bool {
        let mut overseen = self.lock();
        let watched = overseen.of(machine);
        watched.audit.loss.is_some()
            && watched.kept.as_ref().is_some_and(|kept| kept.groups().next().is_none())
    }

    /// A machine's process has ended.
    pub(in super::super) fn killed(&self, machine: NodeId) {
        self.lock().of(machine).groups.values_mut().for_each(|known| known.status = None);
    }

    /// The replicas that run on a machine.
    pub(in super::super) fn replicas(&self, machine: NodeId) -> BTreeMap<GroupId, Status> {
        self.lock()
            .of(machine)
            .groups
            .iter()
            .filter_map(|(group, known)| Some((*group, known.status.clone()?)))
            .collect()
    }

    /// A group that has left a machine, and whose log, state or built snapshot has not.
    pub(in super::super) fn leftover(&self, machine: NodeId) -> Option<GroupId> {
        let mut overseen = self.lock();
        let (watched, files) = (overseen.of(machine), simulator::<Disks>().names(machine, SNAPSHOT_DIR));
        let built = files
            .iter()
            .filter_map(|name| name.strip_prefix("built-")?.split('-').next()?.parse().ok())
            .map(GroupId);
        let logs = watched.kept.iter().flat_map(recovery::Kept::groups);
        logs.chain(watched.audit.store.keys().copied())
            .chain(built)
            .find(|group| !watched.groups.contains_key(group))
    }

    /// Gives a stopped node the cluster's commit indexes. Their files are not ordered with the log, so they may be ahead of it.
    pub(in super::super) fn advance_stored_commits(&self, machine: NodeId) {
        simulator::<Disks>().write_back(machine);
        let (mut overseen, (sequence, mut points)) = (self.lock(), stored_commits(machine));
        for (group, (_, position)) in &mut points {
            if let Some((index, term)) = overseen.committed.get(group).and_then(BTreeMap::last_key_value) {
                *position = Position::new(*index, *term);
            }
        }
        let body = postcard::to_vec(&(sequence + 1, points)).expect("plain data encodes");
        let checksum = crc32fast::hash(&[&overseen.of(machine).audit.log_id[..], &body].concat());
        let length = u32::try_from(body.len()).expect("few groups");
        let mut file = [&b"KDBc"[..], &checksum.to_le_bytes(), &length.to_le_bytes(), &body].concat();
        file.resize(COMMIT_FILE_BYTES, 0);
        simulator::<Disks>().put(machine, &Path::new(LOG_DIR).join(commit_file(sequence + 1)), &file);
    }

    /// A group whose lost state is not back on some node. If the group is idle, its replica there still looks current.
    pub(in super::super) fn unrepaired(&self) -> Option<GroupId> {
        let overseen = self.lock();
        let mut victims = overseen.machines.iter().filter(|(_, it)| it.audit.loss == Some(Loss::State));
        victims.find_map(|(&machine, Watched { kept, audit, .. })| {
            let kept = kept.as_ref()?;
            kept.groups().find(|&group| {
                kept.durable(group)
                    .is_some_and(|(_, start, _)| audit.lacks_state(machine, group, start.position))
            })
        })
    }

    /// A group that changes its members, or has one that has not applied all that is committed.
    pub(in super::super) fn unsettled(&self) -> Option<GroupId> {
        let overseen = self.lock();
        let is_current = |group: GroupId, id| {
            let known =
                overseen.places.get(&(group, id)).and_then(|at| overseen.machines[at].groups.get(&group));
            known.and_then(|known| known.status.as_ref()).is_some_and(|status| {
                status.id == id && Some(&status.applied) >= overseen.decided.get(&group)
            })
        };
        overseen.in_force.keys().copied().find(|&group| {
            !overseen.in_force[&group].are(|members| {
                !members.is_joint() && members.members().into_iter().all(|id| is_current(group, id))
            })
        })
    }
}

/// The newest commit indexes that are durable, and their sequence number. They fit one sector, so they are never torn.
pub(in super::super) fn stored_commits(machine: NodeId) -> (u64, CommitPoints) {
    let image = simulator::<Disks>().log_image(machine, |name| name.starts_with("committed."));
    let decode = |name: String| {
        let (sequence, points) =
            postcard::from_bytes(image.contents(&name)?.get(COMMIT_HEADER_BYTES..)?).ok()?;
        assert!(sequence == 0 || name == commit_file(sequence), "commit indexes alternate between two files");
        Some((sequence, points))
    };
    let files = image.list().unwrap_or_default().into_iter().filter_map(decode);
    files.max_by_key(|(sequence, _): &(u64, CommitPoints)| *sequence).unwrap_or_default()
}

fn commit_file(sequence: u64) -> String {
    format!("committed.{}", sequence % 2)
}

fn has_snapshot(machine: NodeId, group: GroupId, at: Position) -> bool {
    let path = format!("{SNAPSHOT_DIR}/received-{}-{}-{}.snapshot", group.0, at.index.0, at.term.0);
    simulator::<Disks>().is_durable(machine, Path::new(&path))
}

impl Watched {
    /// A recovery finds the acknowledged writes, and a prefix of the others.
    pub(super) fn explains(&self, host: u32, found: &Recovery) -> Verdict {
        let Some(kept) = &self.kept else { return Ok(()) };
        let may_lack_records = self.damaged || self.audit.loss == Some(Loss::Records);
        let compare = if may_lack_records { recovery::recovered } else { log_image::intact };
        let mut after = kept.clone();
        let mut verdict = compare(host, kept, &after, found);
        for writes in self.in_doubt.values() {
            if verdict.is_ok() {
                break;
            }
            after.carry_out(writes);
            verdict = compare(host, kept, &after, found);
        }
        verdict
    }
}

impl AuditState {
    fn fail(&mut self, machine: NodeId, group: GroupId, what: &str) {
        self.judge(Err(Violation::new(Check::Recovery, format!("host {} {group}: {what}", host(machine)))));
    }

    /// The log has reported a flush.
    pub(super) fn audit_flush(&mut self, machine: NodeId) {
        self.audit_states(machine);
        if !self.audits_logs {
            return;
        }
        self.audit_commits(machine);
        let (watched, files) = (self.of(machine), simulator::<Disks>().names(machine, LOG_DIR));
        watched.audit.flushes += 1;
        let is_due = watched.audit.files != files || watched.audit.flushes.is_multiple_of(AUDIT_EVERY);
        let Some(kept) = watched.kept.as_ref().filter(|_| is_due && !watched.damaged) else { return };
        let image = simulator::<Disks>().log_image(machine, |name| !name.ends_with(".spare"));
        let verdict =
            log_image::reopen(image, kept).and_then(|found| watched.explains(host(machine), &found));
        watched.audit.files = files;
        self.count("logs-audited");
        let supposing = |Violation { check, message }| {
            Violation::new(check, format!("supposing a power loss: {message}"))
        };
        self.judge(verdict.map_err(supposing));
    }

    /// Where each log begins, a durable state or snapshot ends.
    fn audit_states(&mut self, machine: NodeId) {
        let Some(kept) = &self.of(machine).kept else { return };
        let starts: Vec<_> =
            kept.groups().filter_map(|group| Some((group, kept.durable(group)?.1.position))).collect();
        starts.into_iter().for_each(|(group, start)| self.audit_state(machine, group, start));
    }

    fn audit_state(&mut self, machine: NodeId, group: GroupId, start: Position) {
        let audit = &self.of(machine).audit;
        if audit.loss != Some(Loss::State) && audit.lacks_state(machine, group, start) {
            let state = audit.store.get(&group).copied().unwrap_or_default();
            self.fail(
                machine,
                group,
                &format!(
                    "the log begins at {start}, the durable state is at {state}, and no snapshot is durable"
                ),
            );
        }
    }

    /// The core is told that the state is durable up to `index`.
    pub(super) fn audit_compaction(&mut self, machine: NodeId, group: GroupId, index: Index) {
        let state = self.of(machine).audit.store.get(&group).copied().unwrap_or_default();
        if index > state {
            self.fail(
                machine,
                group,
                &format!("the state counts as durable up to {index}, and is up to {state}"),
            );
        }
    }

    /// An installed snapshot is durable in the store, and its file is gone.
    pub(super) fn audit_applied(&mut self, machine: NodeId, group: GroupId, index: Index) {
        let start = self.of(machine).kept.as_ref().and_then(|kept| Some(kept.durable(group)?.1.position));
        let Some(start) = start.filter(|start| start.index == index) else { return };
        self.audit_state(machine, group, start);
        if has_snapshot(machine, group, start) {
            self.fail(machine, group, &format!("the snapshot at {start} is installed, and its file is kept"));
        }
    }

    /// The core learns that a snapshot is installed only when the state includes it.
    pub(super) fn audit_installation(&mut self, machine: NodeId, group: GroupId, reported: WriteToken) {
        if let Some(known) = self.of(machine).groups.get_mut(&group)
            && let Some((_, index)) = known.installing.take_if(|(token, _)| *token == reported)
            && known.applied < index
        {
            self.fail(machine, group, &format!("the snapshot at {index} is reported before it is restored"));
        }
    }

    /// After a restart, no gap lies between an undamaged state and its log. Automatic replacement would hide one.
    pub(super) fn audit_restart(&mut self, machine: NodeId) {
        let Watched { kept: Some(kept), audit, damaged, .. } = self.of(machine) else { return };
        if !std::mem::take(&mut audit.is_restarting) || *damaged || audit.loss == Some(Loss::State) {
            return;
        }
        let behind = kept.groups().filter(|group| !audit.unusable.contains(group)).find(|group| {
            let state = audit.store.get(group).copied().unwrap_or_default();
            kept.durable(*group).is_some_and(|(_, start, _)| state < start.position.index)
        });
        if let Some(group) = behind {
            self.fail(machine, group, "a restart leaves the state behind the start of the log");
        }
    }

    /// A write is about to be submitted.
    pub(super) fn audit_write(&mut self, machine: NodeId, write: &GroupWrite) {
        for meta in write.install.iter().chain(&write.purge) {
            self.audit_state(machine, write.group, meta.position);
        }
    }

    fn is_committed(&self, group: GroupId, position: Position) -> bool {
        let term = self.committed.get(&group).and_then(|ledger| ledger.get(&position.index));
        let is_founding = position.index <= Index(1) || position.index.0 >= INDEX_GAP && position.term.0 == 1;
        is_founding || term == Some(&position.term)
    }

    /// Stored commit indexes name committed entries, and are never lost.
    fn audit_commits(&mut self, machine: NodeId) {
        let (sequence, points) = stored_commits(machine);
        if std::mem::replace(&mut self.of(machine).audit.commit_sequence, sequence) > sequence {
            self.fail(machine, GroupId::META, "durable commit indexes were overwritten by older ones");
        }
        for (group, (_, position)) in points {
            if !self.is_committed(group, position) {
                self.fail(machine, group, &format!("{position} is stored as committed, and is not"));
            }
        }
    }

    /// Checks the replicas that have just started.
    pub(super) fn audit_starts(&mut self, machine: NodeId, node: &Node) {
        for (group, replica) in node.groups() {
            let watched = self.machines.entry(machine).or_default();
            if watched.groups.get(&group).is_some_and(|known| known.configuration.is_some()) {
                continue;
            }
            let state = watched.audit.store.get(&group).copied().unwrap_or_default();
            // A replica without a state votes while it fetches one.
            let state = if watched.audit.loss == Some(Loss::State) {
                state.max(replica.status().start.index)
            } else {
                state
            };
            watched.groups.entry(group).or_default().applied = state;
            let log = watched.kept.as_ref().and_then(|kept| kept.durable(group)).map(|(_, _, log)| log);
            let commit = log
                .and_then(|log| log.term_at(replica.commit()))
                .map(|term| Position::new(replica.commit(), term));
            let stored = stored_commits(machine).1.remove(&group).filter(|(id, position)| {
                *id == replica.id()
                    && replica.lacking().next().is_none()
                    && log.is_some_and(|log| log.holds(*position))
            });
            let problem = if watched.audit.unusable.contains(&group) {
                "on a log that has lost records"
            } else if log.is_none() && watched.audit.store.contains_key(&group) {
                "while the state of its predecessor is on disk"
            } else if log.map_or(Position::ZERO, |log| log.last()) != replica.last() {
                "with another log than the one on disk"
            } else if replica.status().applied > state {
                "ahead of its stored state"
            } else if self.promised.get(&(group, replica.id())) > Some(&replica.role().term) {
                "before a term in which it has replied"
            } else if commit.is_some_and(|commit| !self.is_committed(group, commit)) {
                "with a commit index that is not committed"
            } else if stored.is_some_and(|(_, position)| position.index > replica.commit()) {
                "before its stored commit index"
            } else {
                continue;
            };
            self.fail(machine, group, &format!("a replica starts {problem}: {}", replica.status()));
        }
    }

    /// A replica acts on what it counts as durable.
    pub(super) fn audit_replica(&mut self, machine: NodeId, group: GroupId, node: &Node, log: &LogIndex) {
        if let Some(replica) = node.replica(group)
            && let Some(durable) = self.of(machine).kept.as_ref().and_then(|kept| kept.durable(group))
        {
            let verdict = durability::believed(group, replica, log, durable);
            self.judge(verdict);
        }
    }
}
