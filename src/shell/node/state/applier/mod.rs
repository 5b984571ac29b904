//! Applying committed entries beside the driver loop.
//!
//! One thread owns the state machines of all groups of a node. It gets committed entries in order,
//! gives each batch to its group's machine in one atomic store batch, and reports how far it came and what
//! those who proposed them are to be told. It also installs snapshots, because that replaces a state
//! between two entries, and takes the views that snapshots are built from.

use std::{
    collections::{BTreeSet, VecDeque},
    mem::{replace, take},
    path::{Path, PathBuf},
    sync::Arc,
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, GroupMap, Index, Position};
use kotoba_graph::{SharedLiveNodes, VerifyId, seal::Seal, snapshot::ImportError};
use kotoba_placement::{MetaGroup, MetaState, database::LayoutId};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{fs, thread::Inbox};
use kotoba_storage::wal::Entry;
use kotoba_store::graph_store::{GraphStore, StoreError};
use kotoba_txn::Timestamp;

use super::{
    machine::{self, Machine},
    map_file::MapFile,
    views::{BACKGROUND, KeptViews},
};
use crate::{
    data_dir::disk_space::DiskSpaceGuard,
    handle::{Applied, AppliedOutcome, ProposalResult, RequestError, Responder, Shared},
};

/// Something for the applier to do. Jobs are done in order.
#[derive(Debug)]
pub(crate) enum Job<V> {
    /// Apply committed entries. What is applied is reported when all of them are.
    Apply(Vec<Portion>),
    /// Note how far a group's state was applied before the restart, so that its log is purged without a new entry.
    Resume { group: GroupId, applied: Index },
    /// Make the first states of a new database's groups durable.
    Found(Vec<(GroupId, Position)>),
    /// Put a received snapshot in the place of a group's state.
    Install { group: GroupId, position: Position, file: PathBuf },
    /// Hand a view of a group's state to the snapshot builder.
    View { group: GroupId, to: ViewReceiver<V> },
    /// Forget the state of a group whose replica has ended here.
    Forget { group: GroupId },
    /// Go on making durable what is applied, without waiting for it: all of it soon, or what is worth it.
    Persist { all: bool },
    /// Make everything durable and end.
    Stop,
}

/// Where a view goes: a closure, so that the applier does not know who builds snapshots.
pub(crate) struct ViewReceiver<V>(pub(crate) Box<dyn FnOnce(V) + Send>);

impl<V> std::fmt::Debug for ViewReceiver<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ViewReceiver")
    }
}

/// Committed entries of one group, in order and without a gap to those before.
#[derive(Debug)]
pub(crate) struct Portion {
    pub(crate) group: GroupId,
    pub(crate) entries: Vec<Entry>,
    /// Who proposed which of them here, in order.
    pub(crate) waiters: Vec<(Index, Responder)>,
}

/// After so many answers of a job they are given, though it is not done.
const ANSWERS_TOGETHER: usize = 64;

/// Marks that wait for the store to become durable, beside the newest.
const MARKS_KEPT: usize = 8;

/// How far the state of a group has come.
#[derive(Debug)]
pub(crate) struct Reached {
    pub(crate) group: GroupId,
    /// It includes entries up to this one.
    pub(crate) index: Index,
    /// Its digest there.
    pub(crate) digest: u128,
    /// The clock of transactions there.
    pub(crate) clock: Timestamp,
    pub(crate) seal: Seal,
}

/// Entries that were applied.
#[derive(Debug, Default)]
pub(crate) struct Done {
    /// How far the states have come.
    pub(crate) reached: Vec<Reached>,
    /// The states of these groups had these digests at markers for comparisons in the background.
    pub(crate) compared: Vec<(GroupId, Index, u128)>,
    /// For those who proposed them. The driver gives them: to wake it once costs less than to wake everybody from
    /// another thread.
    pub(crate) answers: Vec<(Responder, ProposalResult)>,
}

impl Done {
    /// Tells those who wait.
    pub(crate) fn answer(self) {
        for (responder, result) in self.answers {
            responder.answer(result);
        }
    }
}

/// What the applier reports to the driver.
#[derive(Debug)]
pub(crate) enum ApplyEvent {
    /// Entries were applied.
    Applied(Done),
    /// A snapshot is installed.
    Installed(Reached),
    /// A group's first state, which has this digest, is durable.
    Founded(GroupId, u128, Seal),
    /// The meta group's state changed.
    Meta(Arc<MetaState>),
    /// The state of a group has another feature level.
    Level(GroupId, FeatureLevel),
    /// Nothing is left of a group's state.
    Forgotten(GroupId),
    /// Everything up to these indexes is durable in the store.
    Persisted(Vec<(GroupId, Index)>),
    /// There is no room on the disk, and nothing is applied (`true`); or there is again (`false`).
    Full(bool),
    /// The group's state machine failed: it applies nothing more.
    Failed { group: GroupId, code: ErrorCode, problem: String },
}

/// The state machines of a node.
pub(crate) struct Applier<S: GraphStore> {
    store: S,
    machines: GroupMap<Machine<S>>,
    /// Groups whose failure was reported. Entries that were queued by then would be applied behind a gap.
    failed: BTreeSet<GroupId>,
    applied: GroupMap<Index>,
    /// How far the states were when the store had committed so much.
    marks: VecDeque<(u64, Vec<(GroupId, Index)>)>,
    living: Arc<SharedLiveNodes>,
    map_file: MapFile,
    views: Arc<KeptViews<S::View>>,
    shared: Arc<Shared>,
    guard: DiskSpaceGuard,
    report: Report,
}

/// Where events go.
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
            living: Arc::new(living),
            map_file,
            views,
            shared,
            guard,
            report,
        }
    }

    /// Does jobs until it is stopped. None fails because the disk is full, or too many files are open.
    pub(crate) async fn serve(mut self, mut jobs: Inbox<Job<S::View>>) {
        fs::never_give_up();
        while let Some(job) = jobs.recv().await {
            self.guard.pass().await;
            if !self.run(job).await {
                return;
            }
        }
    }

    /// Does one job. Returns whether to go on.
    async fn run(&mut self, job: Job<S::View>) -> bool {
        match job {
            Job::Apply(portions) => {
                let waiters = portions.iter().map(|portion| portion.waiters.len()).sum();
                let (reached, answers) = (Vec::with_capacity(portions.len()), Vec::with_capacity(waiters));
                let mut done = Done { reached, answers, compared: Vec::new() };
                for portion in portions {
                    self.apply(portion, &mut done).await;
                    if done.answers.len() >= ANSWERS_TOGETHER {
                        self.report(ApplyEvent::Applied(take(&mut done)));
                    }
                }
                self.report(ApplyEvent::Applied(done));
            }
            Job::Resume { group, applied } => self.applied.insert(group, applied),
            Job::Found(groups) => self.found(&groups).await,
            Job::Install { group, position, file } => self.install(group, position, &file).await,
            Job::View { group, to } => (to.0)(self.store.group_view(group)),
            Job::Forget { group } => self.forget(group).await,
            Job::Persist { all } => {
                self.views.expire();
                self.begin_persist(all);
            }
            Job::Stop => {
                self.persist_at_stop();
                return false;
            }
        }
        true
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
            machine.remember_in(&self.living);
            self.machines.insert(group, machine);
        }
        Ok(self.machines.get_mut(&group).expect("inserted just now"))
    }

    /// Makes everything durable, and waits for room on the disk if it must.
    async fn persist(&mut self) -> Result<(), StoreError> {
        while !self.store.try_persist()? {
            if !self.guard.wait_for_room().await {
                return Err(StoreError::Full { action: "write" });
            }
        }
        Ok(())
    }

    /// Persists the batch whose answers begin at `first`. What was applied before it does not wait for room.
    async fn persist_batch(&mut self, done: &mut Done, first: &mut usize) -> Result<(), StoreError> {
        if self.store.try_persist()? {
            return Ok(());
        }
        let answers = done.answers.split_off(take(first));
        self.report(ApplyEvent::Applied(replace(done, Done { answers, ..Done::default() })));
        self.persist().await
    }

    async fn apply(&mut self, portion: Portion, done: &mut Done) {
        let Portion { group, entries, waiters } = portion;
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
                    // The driver must not hear of applied entries after the failure.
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

    /// Tells the node what the meta group decided. One that has just joined was told a state that its own
    /// replica has yet to arrive at: an older one must not take replicas away that live here by now.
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

    async fn import(&mut self, group: GroupId, position: Position, file: &Path) -> Result<(), ImportError> {
        super::snapshots::import(&self.store, group, position, file)?;
        if !mutant!(SnapshotDeletedBeforeFlush) {
            self.persist().await?;
        }
        Ok(fs::remove_file(file)?)
    }

    async fn install(&mut self, group: GroupId, position: Position, file: &Path) {
        if !mutant!(InstallKeepsOldStateMachine) {
            self.machines.remove(&group);
        }
        self.failed.remove(&group);
        let installed = self.import(group, position, file).await;
        let opened = installed.and_then(|()| Ok(self.machine(group)?));
        match opened {
            Ok(machine) => {
                let (index, digest, state) = (position.index, machine.digest(), machine.meta().cloned());
                let (level, clock, seal) = (machine.level(), machine.clock(), machine.seal());
                self.publish_control(group);
                self.applied.insert(group, index);
                if let Some(state) = state {
                    self.publish_meta(state);
                }
                self.report(ApplyEvent::Level(group, level));
                self.report(ApplyEvent::Installed(Reached { group, index, digest, clock, seal }));
            }
            Err(ImportError::Store(error)) => self.fail(group, Vec::new(), &error.into()),
            Err(error) => {
                let error = ClusterError::new(ErrorCode::DiskFailed, error.to_string());
                self.fail(group, Vec::new(), &error);
            }
        }
    }

    async fn forget(&mut self, group: GroupId) {
        self.machines.remove(&group);
        self.applied.remove(&group);
        // The next replica of the group must not purge its log by this one's applied index.
        for (_, reached) in &mut self.marks {
            reached.retain(|(marked, _)| *marked != group);
        }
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

    fn begin_persist(&mut self, all: bool) {
        let progress = match self.store.begin_persist(all) {
            Ok(progress) => progress,
            Err(error) => return self.fail_all(error),
        };
        // The oldest marks are the first to be reached, and the newest one tells most.
        self.marks.truncate(bound!(MARKS_KEPT));
        let reached = self.applied.iter().map(|(&group, &index)| (group, index)).collect();
        self.marks.push_back((progress.committed, reached));
        let mut durable = Vec::new();
        while let Some((_, reached)) =
            self.marks.pop_front_if(|(mark, _)| *mark <= progress.durable || mutant!(PurgeBeforeStoreFlush))
        {
            durable = reached;
        }
        self.report(ApplyEvent::Persisted(durable));
    }

    /// For a node that stops: the next start need not apply again what is on disk.
    fn persist_at_stop(&mut self) {
        match self.store.persist() {
            // The log has it all.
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

/// What those are told who wait for entries up to `last`, which had this outcome. Not everything that was applied was proposed here.
fn answer(
    last: Index,
    mut outcome: Option<AppliedOutcome>,
    waiters: &mut VecDeque<(Index, Responder)>,
    answers: &mut Vec<(Responder, ProposalResult)>,
) {
    while let Some((index, responder)) = waiters.pop_front_if(|(index, _)| *index <= last) {
        let outcome = outcome.take_if(|_| index == last);
        // An entry without an outcome: nobody proposes those through here.
        let result = outcome.map(|outcome| Applied { index, outcome }).ok_or(RequestError::OutcomeUnknown);
        answers.push((responder, result));
    }
}

/// What came of a batch of entries.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// The verification marker the batch ends with.
    pub(crate) verify: Option<(Index, VerifyId)>,
    /// The meta group's state, where it changed.
    pub(crate) meta: Option<Box<MetaGroup>>,
    /// Whether the batch must be durable before anybody learns of it.
    pub(crate) must_persist: bool,
    /// State digest behind the batch.
    pub(crate) digest: u128,
    /// The clock of transactions there.
    pub(crate) clock: Timestamp,
    pub(crate) seal: Seal,
}

#[cfg(test)]
mod tests;
