//! Applying committed entries beside the driver loop.
//!
//! One thread owns the state machines of all groups of a node. It gets committed entries in order,
//! gives each batch to its group's machine in one atomic store batch, and reports how far it came and what
//! those who proposed them are to be told. It also installs snapshots, because that replaces a state
//! between two entries, and takes the views that snapshots are built from.

use std::{
    collections::{BTreeSet, VecDeque},
    mem::take,
    path::PathBuf,
    sync::Arc,
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::{
    placement::{MetaGroup, MetaState, database::LayoutId},
    raft::{GroupId, GroupMap, Index, Position},
};
use kotoba_graph::{SharedLiveNodes, VerifyId, seal::Seal, snapshot::ImportError};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_storage::{
    graph_store::{GraphStore, StoreError},
    wal::Entry,
};
use kotoba_txn::Timestamp;

use super::{
    machine::{self, Machine},
    map_file::MapFile,
    views::{BACKGROUND, KeptViews},
};
use crate::handle::{Applied, AppliedOutcome, ProposalResult, RequestError, Responder, Shared};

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
            report,
        }
    }

    /// Does one job. Returns whether to go on.
    pub(crate) fn run(&mut self, job: Job<S::View>) -> bool {
        match job {
            Job::Apply(portions) => {
                let waiters = portions.iter().map(|portion| portion.waiters.len()).sum();
                let (reached, answers) = (Vec::with_capacity(portions.len()), Vec::with_capacity(waiters));
                let mut done = Done { reached, answers, compared: Vec::new() };
                for portion in portions {
                    self.apply(portion, &mut done);
                    if done.answers.len() >= ANSWERS_TOGETHER {
                        self.report(ApplyEvent::Applied(take(&mut done)));
                    }
                }
                self.report(ApplyEvent::Applied(done));
            }
            Job::Resume { group, applied } => self.applied.insert(group, applied),
            Job::Found(groups) => self.found(&groups),
            Job::Install { group, position, file } => self.install(group, position, &file),
            Job::View { group, to } => (to.0)(self.store.group_view(group)),
            Job::Forget { group } => self.forget(group),
            Job::Persist { all } => {
                self.views.expire();
                self.begin_persist(all);
            }
            Job::Stop => {
                self.persist();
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

    fn apply(&mut self, portion: Portion, done: &mut Done) {
        let Portion { group, entries, waiters } = portion;
        if self.failed.contains(&group) {
            return abandon(waiters);
        }
        let mut rest = entries.as_slice();
        let mut waiters = VecDeque::from(waiters);
        while !rest.is_empty() {
            let answered = done.answers.len();
            let applied = self.machine(group).and_then(|machine| {
                let before = machine.level();
                let applied = machine.apply(rest, |index, outcome| {
                    answer(index, Some(outcome), &mut waiters, &mut done.answers);
                })?;
                Ok((applied, Some(machine.level()).filter(|level| *level != before)))
            });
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

    fn found(&mut self, groups: &[(GroupId, Position)]) {
        let digests: Result<Vec<_>, _> =
            groups.iter().map(|&(group, position)| machine::found(&self.store, group, position)).collect();
        match digests.and_then(|digests| self.store.persist().map(|()| digests)).map_err(ClusterError::from) {
            Ok(digests) => groups.iter().zip(digests).for_each(|((group, _), (digest, seal))| {
                self.report(ApplyEvent::Founded(*group, digest, seal));
            }),
            Err(error) => groups.iter().for_each(|(group, _)| self.fail(*group, Vec::new(), &error)),
        }
    }

    fn install(&mut self, group: GroupId, position: Position, file: &std::path::Path) {
        if !mutant!(M277) {
            self.machines.remove(&group);
        }
        self.failed.remove(&group);
        let installed = super::snapshots::import(&self.store, group, position, file);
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

    fn forget(&mut self, group: GroupId) {
        self.machines.remove(&group);
        self.applied.remove(&group);
        // The next replica of the group must not purge its log by this one's applied index.
        for (_, reached) in &mut self.marks {
            reached.retain(|(marked, _)| *marked != group);
        }
        self.failed.remove(&group);
        match machine::forget(&self.store, group) {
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
            self.marks.pop_front_if(|(mark, _)| *mark <= progress.durable || mutant!(M303))
        {
            durable = reached;
        }
        self.report(ApplyEvent::Persisted(durable));
    }

    /// For a node that stops: the next start need not apply again what is on disk.
    fn persist(&mut self) {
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
    /// State digest behind the batch.
    pub(crate) digest: u128,
    /// The clock of transactions there.
    pub(crate) clock: Timestamp,
    pub(crate) seal: Seal,
}

#[cfg(test)]
mod tests {
    use kotoba_graph::{
        self as graph, Command, GraphMachine, RequestId,
        testing::{Failing, create_node},
    };
    use kotoba_storage::{graph_store::MemoryStore, wal::EntryKind};

    use super::*;
    use crate::{state::first_state::GENESIS, writes::tests::shared};

    #[test]
    fn entries_behind_those_that_failed_are_not_applied() {
        let (store, group) = (MemoryStore::new(), GroupId(1));
        let living = SharedLiveNodes::new(1 << 20);
        let mut applier = Applier::new(
            store.clone(),
            living,
            MapFile::new("unused".as_ref()),
            Arc::default(),
            shared(&["a"]),
            Box::new(drop),
        );
        let apply = |index| {
            let entry =
                Entry { index, term: GENESIS.term, kind: EntryKind::Empty, payload: bytes::Bytes::new() };
            Job::Apply(vec![Portion { group, entries: vec![entry], waiters: Vec::new() }])
        };
        let reached = || graph::applied(&store, group).unwrap().unwrap().position.index;
        // A failure that passes: the state cannot be opened for the first entry, but for the second.
        applier.run(apply(Index(2)));
        GraphMachine::create(&store, group, GENESIS).unwrap();
        applier.run(apply(Index(3)));
        assert_eq!(reached(), GENESIS.index);
        // The next replica in this place is served.
        applier.run(Job::Forget { group });
        GraphMachine::create(&store, group, GENESIS).unwrap();
        applier.run(apply(Index(2)));
        assert_eq!(reached(), Index(2));
        // Nor does a machine pass over entries that were lost without a failure.
        applier.run(apply(Index(4)));
        assert_eq!(reached(), Index(2));
    }

    #[test]
    fn outcomes_are_unknown_where_the_store_refuses_their_batch() {
        let (store, group) = (MemoryStore::new(), GroupId(1));
        GraphMachine::create(&store, group, GENESIS).unwrap();
        let report = Box::new(|event| {
            if let ApplyEvent::Applied(done) = event {
                done.answer();
            }
        });
        let (store, living) = (Failing::after(&store, 1), SharedLiveNodes::new(1 << 20));
        let mut applier = Applier::new(
            store,
            living,
            MapFile::new("unused".as_ref()),
            Arc::default(),
            shared(&["a"]),
            report,
        );
        let (to, mut answers) = tokio::sync::mpsc::unbounded_channel();
        let entry = |index: u64| {
            let command =
                Command::execute("client", RequestId(index), RequestId(0), create_node(&index.to_string()));
            let payload = command.unwrap().encode();
            Entry { index: Index(index), term: GENESIS.term, kind: EntryKind::Normal, payload }
        };
        let portion = |indexes: [u64; 2]| Portion {
            group,
            entries: indexes.map(entry).into(),
            waiters: indexes.map(|index| (Index(index), Responder::Many(index, to.clone()))).into(),
        };
        // The store takes the first and refuses the second.
        applier.run(Job::Apply([[2, 3], [4, 5], [6, 7]].map(portion).into()));
        let (mut applied, mut unknown) = (BTreeSet::new(), BTreeSet::new());
        while let Ok((index, result)) = answers.try_recv() {
            match result {
                Ok(_) => applied.insert(index),
                Err(RequestError::OutcomeUnknown) => unknown.insert(index),
                Err(error) => panic!("{error:?}"),
            };
        }
        assert_eq!((applied, unknown), ([2, 3].into(), [4, 5, 6, 7].into()));
    }
}
