//! The applier: a thread that applies committed entries outside the driver loop.
//!
//! It owns the state machines of all of a node's groups. It receives committed entries in order, applies each batch as one atomic store
//! batch, and reports the applied index and the proposers' results. It also takes the views that snapshots are built from. `install`
//! replaces a group's state with a snapshot, which must happen between two of its entries.

mod background;
mod clone;
mod install;

use std::{
    collections::{BTreeSet, VecDeque},
    mem::{replace, take},
    sync::Arc,
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, GroupMap, Index, Position};
use kotoba_graph::{
    SharedLiveNodes, VerifyId,
    copy::{CloneRequest, Cloned},
    seal::Seal,
    snapshot::ImportError,
};
use kotoba_placement::{MetaGroup, MetaState, database::LayoutId};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{
    fs,
    thread::{Inbox, Outbox},
};
use kotoba_storage::wal::Entry;
use kotoba_store::graph_store::{GraphStore, StoreError};
use kotoba_txn::Timestamp;

pub(crate) use self::install::Install;
use self::install::Installs;
use super::{
    machine::{self, Machine},
    map_file::MapFile,
    views::{BACKGROUND, KeptViews},
};
use crate::{
    data_dir::disk_space::DiskSpaceGuard,
    handle::{Applied, AppliedOutcome, ProposalResult, RequestError, Responder, Shared},
};

/// A job for the applier. The jobs of one group run in order.
#[derive(Debug)]
pub(crate) enum Job<V> {
    /// Apply committed entries, and report when all of them are applied.
    Apply(Vec<GroupEntries>),
    /// Record a group's applied index from before the restart, so that its log is purged without a new entry. `is_lost`: the
    /// driver knows that its state must be replaced.
    Resume { group: GroupId, applied: Index, is_lost: bool },
    /// Make the initial states of a new database's groups durable.
    Found(Vec<(GroupId, Position)>),
    /// Like `Found`, for the partitions of a clone. `applier` is the applier's own queue.
    Clone { requests: Vec<CloneRequest>, applier: Outbox<Job<V>> },
    /// The thread of a `Clone` has ended.
    Cloned(Vec<(GroupId, Cloned)>),
    /// Replace a group's state with a received snapshot.
    Install(Install<V>),
    /// The import of a snapshot has ended.
    Imported(Result<(), ImportError>),
    /// Hand a view of a group's state to the snapshot builder.
    View { group: GroupId, to: ViewReceiver<V> },
    /// Delete the state of a removed replica.
    Forget { group: GroupId },
    /// Start flushing applied state in the background: all of it, or only what is worth flushing.
    Persist { all: bool },
    /// Make everything durable and exit.
    Stop,
}

/// A closure that receives a view, so that the applier does not depend on the snapshot builder.
pub(crate) struct ViewReceiver<V>(pub(crate) Box<dyn FnOnce(V) + Send>);

impl<V> std::fmt::Debug for ViewReceiver<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ViewReceiver")
    }
}

/// Committed entries of one group, in order and contiguous with the previous ones.
#[derive(Debug)]
pub(crate) struct GroupEntries {
    pub(crate) group: GroupId,
    pub(crate) entries: Vec<Entry>,
    /// The local proposers of these entries, in order.
    pub(crate) waiters: Vec<(Index, Responder)>,
}

/// A job reports early once it has this many results.
const RESULTS_PER_REPORT: usize = 64;

/// The maximum number of marks that wait for a store flush, besides the newest.
const MARKS_KEPT: usize = 8;

/// A group's apply progress.
#[derive(Debug)]
pub(crate) struct Reached {
    pub(crate) group: GroupId,
    /// The applied index.
    pub(crate) index: Index,
    /// The state digest at `index`.
    pub(crate) digest: u128,
    /// The partition clock at `index`.
    pub(crate) clock: Timestamp,
    pub(crate) seal: Seal,
}

/// The report of an apply job.
#[derive(Debug, Default)]
pub(crate) struct Done {
    pub(crate) reached: Vec<Reached>,
    /// The groups' digests at background verification markers.
    pub(crate) compared: Vec<(GroupId, Index, u128)>,
    /// The proposers' results. The driver delivers them: one cross-thread wakeup costs less than one per proposer.
    pub(crate) answers: Vec<(Responder, ProposalResult)>,
}

impl Done {
    /// Delivers the results.
    pub(crate) fn answer(self) {
        for (responder, result) in self.answers {
            responder.answer(result);
        }
    }
}

/// What the applier reports to the driver.
#[derive(Debug)]
pub(crate) enum ApplyEvent {
    Applied(Done),
    /// A snapshot is installed.
    Installed(Reached),
    /// A group's initial state, which has this digest, is durable.
    Founded(GroupId, u128, Seal),
    /// An attempt to clone a partition has ended, and its result is durable.
    Cloned(GroupId, Cloned),
    /// The meta group's state changed.
    Meta(Arc<MetaState>),
    /// A group's feature level has changed.
    Level(GroupId, FeatureLevel),
    /// A group's state is deleted.
    Forgotten(GroupId),
    /// Everything up to these indexes is durable in the store.
    /// The third field is the group's size in bytes, which bounds the log that is kept for a lagging follower.
    Persisted(Vec<(GroupId, Index, u64)>),
    /// The applier is blocked on a full disk (`true`), or has resumed (`false`).
    Full(bool),
    /// The group's state machine failed: it applies nothing more.
    Failed {
        group: GroupId,
        code: ErrorCode,
        problem: String,
    },
}

/// The state machines of a node.
pub(crate) struct Applier<S: GraphStore> {
    store: S,
    machines: GroupMap<Machine<S>>,
    /// Groups whose failure was reported. Their queued entries are dropped, because they would follow a gap.
    failed: BTreeSet<GroupId>,
    applied: GroupMap<Index>,
    /// The groups' applied indexes at each of these store commit counts.
    marks: VecDeque<(u64, Vec<(GroupId, Index)>)>,
    installs: Installs<S::View>,
    /// The threads that are cloning partitions.
    cloning: usize,
    is_stopping: bool,
    living: Arc<SharedLiveNodes>,
    map_file: MapFile,
    views: Arc<KeptViews<S::View>>,
    shared: Arc<Shared>,
    guard: DiskSpaceGuard,
    report: Report,
}

pub(crate) type Report = Box<dyn Fn(ApplyEvent) + Send>;

impl<S: GraphStore> Applier<S> {
    pub(crate) fn new(
        store: S,
        living: SharedLiveNodes,
        map_file: MapFile,
        views: Arc<KeptViews<S::View>>,
        shared: Arc<Shared>,
        guard: DiskSpaceGuard,
        report: Report,
    ) -> Self {
        Self {
            store,
            machines: GroupMap::default(),
            failed: BTreeSet::new(),
            applied: GroupMap::default(),
            marks: VecDeque::new(),
            installs: Installs::default(),
            cloning: 0,
            is_stopping: false,
            living: Arc::new(living),
            map_file,
            views,
            shared,
            guard,
            report,
        }
    }

    /// Runs jobs until it is stopped. A full disk or too many open files delay a job, but do not fail it.
    pub(crate) async fn serve(mut self, mut jobs: Inbox<Job<S::View>>) {
        fs::wait_forever_for_descriptors();
        while let Some(job) = jobs.recv().await {
            self.guard.pass().await;
            self.run(job).await;
            if self.is_stopping && self.installs.is_empty() && self.cloning == 0 {
                return self.persist_at_stop();
            }
        }
    }

    async fn run(&mut self, job: Job<S::View>) {
        let Some(job) = self.installs.defer(job) else { return };
        match job {
            Job::Apply(batches) => {
                let waiters = batches.iter().map(|group_entries| group_entries.waiters.len()).sum();
                let (reached, answers) = (Vec::with_capacity(batches.len()), Vec::with_capacity(waiters));
                let mut done = Done { reached, answers, compared: Vec::new() };
                for group_entries in batches {
                    self.apply(group_entries, &mut done).await;
                    if done.answers.len() >= RESULTS_PER_REPORT {
                        self.report(ApplyEvent::Applied(take(&mut done)));
                    }
                }
                self.report(ApplyEvent::Applied(done));
            }
            Job::Resume { group, applied, is_lost } => {
                self.applied.insert(group, applied);
                self.failed.extend(is_lost.then_some(group));
            }
            Job::Found(groups) => self.found(&groups).await,
            Job::Clone { requests, applier } => self.begin_clones(requests, applier),
            Job::Cloned(results) => self.on_cloned(results).await,
            Job::Install(install) => self.install(install).await,
            Job::Imported(imported) => {
                for job in self.on_imported(imported).await {
                    Box::pin(self.run(job)).await;
                }
            }
            Job::View { group, to } => (to.0)(self.store.group_view(group)),
            Job::Forget { group } => self.forget(group).await,
            Job::Persist { all } => {
                self.views.expire();
                self.report_damage();
                self.begin_persist(all);
            }
            Job::Stop => {
                self.is_stopping = true;
                self.installs.abandon_queued();
            }
        }
    }

    fn report(&self, event: ApplyEvent) {
        (self.report)(event);
    }

    fn fail(&mut self, group: GroupId, waiters: Vec<(Index, Responder)>, error: &ClusterError) {
        self.failed.insert(group);
        abandon(waiters);
        self.report(ApplyEvent::Failed { group, code: error.code(), problem: error.what() });
    }

    fn machine(&mut self, group: GroupId) -> Result<&mut Machine<S>, StoreError> {
        if !self.machines.contains_key(&group) {
            let mut machine = Machine::open(group, self.store.clone())?;
            machine.share_live_nodes(&self.living);
            self.machines.insert(group, machine);
        }
        Ok(self.machines.get_mut(&group).expect("inserted just now"))
    }

    /// Makes everything durable, waiting for disk space if necessary.
    async fn persist(&mut self) -> Result<(), StoreError> {
        while !self.store.try_persist()? {
            if !self.guard.wait_for_space().await {
                return Err(StoreError::Full { action: "write" });
            }
        }
        Ok(())
    }

    /// Persists the batch whose results begin at `first`. Earlier results do not wait for disk space.
    async fn persist_batch(&mut self, done: &mut Done, first: &mut usize) -> Result<(), StoreError> {
        if self.store.try_persist()? {
            return Ok(());
        }
        let answers = done.answers.split_off(take(first));
        self.report(ApplyEvent::Applied(replace(done, Done { answers, ..Done::default() })));
        self.persist().await
    }

    async fn apply(&mut self, group_entries: GroupEntries, done: &mut Done) {
        let GroupEntries { group, entries, waiters } = group_entries;
        if self.failed.contains(&group) {
            return abandon(waiters);
        }
        let mut rest = entries.as_slice();
        let mut waiters = VecDeque::from(waiters);
        while !rest.is_empty() {
            let mut answered = done.answers.len();
            let mut applied = self.machine(group).and_then(|machine| {
                let before = machine.level();
                let applied = machine.apply(rest, |index, outcome| {
                    answer(index, Some(outcome), &mut waiters, &mut done.answers);
                })?;
                Ok((applied, Some(machine.level()).filter(|level| *level != before)))
            });
            if applied.as_ref().is_ok_and(|((_, batch), _)| batch.must_persist) {
                applied = self.persist_batch(done, &mut answered).await.and(applied);
            }
            let ((count, batch), raised) = match applied {
                Ok(applied) => applied,
                Err(error) => {
                    for (_, result) in &mut done.answers[answered..] {
                        *result = Err(RequestError::OutcomeUnknown);
                    }
                    // The driver must not get applied entries after the failure.
                    self.report(ApplyEvent::Applied(take(done)));
                    return self.fail(group, waiters.into(), &error.into());
                }
            };
            if let Some(level) = raised {
                self.report(ApplyEvent::Level(group, level));
            }
            let (applied, behind) = rest.split_at(count);
            rest = behind;
            let Some(last) = applied.last().map(|entry| entry.index) else { return };
            let Batch { digest, clock, seal, .. } = batch;
            done.reached.push(Reached { group, index: last, digest, clock, seal });
            self.publish_control(group);
            match batch.verify {
                Some((index, BACKGROUND)) => done.compared.push((group, index, batch.digest)),
                Some((index, _)) => self.views.keep(group, index, self.store.group_view(group)),
                None => {}
            }
            self.applied.insert(group, last);
            answer(last, None, &mut waiters, &mut done.answers);
            if let Some(meta) = batch.meta {
                self.publish_meta(*meta);
            }
        }
    }

    /// Publishes the meta group's state. A node that has just joined was given a state that its own replica has yet to reach, and an older
    /// state must not remove the replicas placed here since.
    fn publish_meta(&mut self, meta: MetaGroup) {
        if let Err(error) = self.map_file.update(&meta) {
            return self.fail(
                GroupId::META,
                Vec::new(),
                &ClusterError::new(ErrorCode::DiskFailed, format!("the file map: {error}")),
            );
        }
        if let Some(meta) = self.shared.learn_meta(meta) {
            self.report(ApplyEvent::Meta(meta));
        }
    }

    fn publish_control(&self, group: GroupId) {
        if let Some(control) = self.machines.get(&group).and_then(Machine::control)
            && let Some(home) = self.shared.layout(LayoutId::of(group))
        {
            home.database.learn_control(control);
        }
    }

    async fn found(&mut self, groups: &[(GroupId, Position)]) {
        let mut digests: Result<Vec<_>, _> =
            groups.iter().map(|&(group, position)| machine::found(&self.store, group, position)).collect();
        if digests.is_ok() {
            digests = self.persist().await.and(digests);
        }
        match digests.map_err(ClusterError::from) {
            Ok(digests) => groups.iter().zip(digests).for_each(|((group, _), (digest, seal))| {
                self.report(ApplyEvent::Founded(*group, digest, seal));
            }),
            Err(error) => groups.iter().for_each(|(group, _)| self.fail(*group, Vec::new(), &error)),
        }
    }

    /// The group's next state must not have its log purged by this one's applied index.
    fn forget_progress(&mut self, group: GroupId) {
        self.applied.remove(&group);
        for (_, reached) in &mut self.marks {
            reached.retain(|(marked, _)| *marked != group);
        }
    }

    async fn forget(&mut self, group: GroupId) {
        self.machines.remove(&group);
        self.forget_progress(group);
        self.failed.remove(&group);
        let removed = match machine::remove(&self.store, group) {
            Ok(true) => self.persist().await,
            removed => removed.map(drop),
        };
        match removed {
            Ok(()) => self.report(ApplyEvent::Forgotten(group)),
            Err(error) => self.fail(group, Vec::new(), &error.into()),
        }
    }

    /// Starts the repair of groups in which a reader or a compaction has found damage. An idle one would otherwise stay damaged.
    fn report_damage(&mut self) {
        for group in self.store.damaged_groups() {
            if self.applied.contains_key(&group) && !self.failed.contains(&group) {
                self.fail(group, Vec::new(), &StoreError::Damaged("in a table").into());
            }
        }
    }

    fn begin_persist(&mut self, all: bool) {
        let progress = match self.store.begin_persist(all) {
            Ok(progress) => progress,
            Err(error) => return self.fail_all(error),
        };
        // Keep the oldest marks, which become durable first, and the newest, which frees the most.
        self.marks.truncate(bound!(MARKS_KEPT));
        let reached = self.applied.iter().map(|(&group, &index)| (group, index)).collect();
        self.marks.push_back((progress.committed, reached));
        let mut durable = Vec::new();
        while let Some((_, reached)) =
            self.marks.pop_front_if(|(mark, _)| *mark <= progress.durable || mutant!(PurgeBeforeStoreFlush))
        {
            durable = reached;
        }
        let sized = durable.into_iter().map(|(group, index)| (group, index, self.store.group_bytes(group)));
        self.report(ApplyEvent::Persisted(sized.collect()));
    }

    /// Flushes at shutdown, so that the next start need not apply the entries again.
    fn persist_at_stop(&mut self) {
        match self.store.persist() {
            // The log still has the entries.
            Ok(()) | Err(StoreError::Full { .. }) => {}
            Err(error) => self.fail_all(error),
        }
    }

    fn fail_all(&mut self, error: StoreError) {
        let error = error.into();
        for group in self.machines.keys().copied().collect::<Vec<_>>() {
            self.fail(group, Vec::new(), &error);
        }
    }
}

fn abandon(waiters: Vec<(Index, Responder)>) {
    for (_, responder) in waiters {
        responder.answer(Err(RequestError::OutcomeUnknown));
    }
}

/// Collects the results for the waiters up to `last`, whose entry had this outcome. Not every applied entry was proposed locally.
fn answer(
    last: Index,
    mut outcome: Option<AppliedOutcome>,
    waiters: &mut VecDeque<(Index, Responder)>,
    answers: &mut Vec<(Responder, ProposalResult)>,
) {
    while let Some((index, responder)) = waiters.pop_front_if(|(index, _)| *index <= last) {
        let outcome = outcome.take_if(|_| index == last);
        // Entries without an outcome are never proposed through this path.
        let result = outcome.map(|outcome| Applied { index, outcome }).ok_or(RequestError::OutcomeUnknown);
        answers.push((responder, result));
    }
}

/// The result of applying a batch of entries.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// The verification marker the batch ends with.
    pub(crate) verify: Option<(Index, VerifyId)>,
    /// The meta group's state, if it changed.
    pub(crate) meta: Option<Box<MetaGroup>>,
    /// Whether the batch must be durable before it is reported.
    pub(crate) must_persist: bool,
    /// The state digest after the batch.
    pub(crate) digest: u128,
    /// The partition clock after the batch.
    pub(crate) clock: Timestamp,
    pub(crate) seal: Seal,
}

#[cfg(test)]
mod tests;
