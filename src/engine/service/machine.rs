//! [`Deduplicated`]: an application together with the engine's replicated state, as one state machine of the host.

use alloc::{boxed::Box, format, string::String, sync::Arc, vec::Vec};
use core::mem;

use bytes::Bytes;
use kotoba_consensus::raft::Term;
use kotoba_host::{
    ApplyError, Index, Position, Snapshot, SnapshotError, SnapshotReader, SnapshotWriter, StateMachine,
    engine::guarded,
};

use crate::{
    Commit, Context, ServiceError,
    application::{self, Decode},
    serialized::encode,
    state::{
        EngineState, StateView,
        checksum::CheckResult,
        entry::{Control, Entry, RequestId},
    },
};

/// A reply must fit into a packet.
const REPLY_BYTES_MAX: usize = 32 << 20;
/// The most timers that one entry fires, so that many equal deadlines cause no pause.
const TIMERS_PER_TICK: usize = 1024;

/// An application with its sessions, timers and version, as the tasks of a [`Service`](crate::Service) carry it.
#[derive(Debug)]
pub struct Deduplicated<M> {
    pub(crate) inner: M,
    pub(crate) state: EngineState,
    /// For a plain machine with its own storage: the index of the stored attachment, from which a restart replays the log.
    pub(crate) attached: Index,
    /// The durable index of `inner` when it was opened, up to which replay skips commands. Zero once a snapshot is restored.
    stored: Index,
    /// The version that the group needs and the application lacks. No entry is applied from then on.
    pub(crate) missing_version: Option<u32>,
    pub(crate) news: News,
}

/// What the service has not collected yet.
#[derive(Debug, Default)]
pub(crate) struct News {
    /// The state was replaced, and the events up to this index are unknown.
    pub(crate) events_lost_to: Option<Index>,
    pub(crate) events: Vec<(Index, Bytes)>,
    pub(crate) checks: Vec<CheckResult>,
}

/// The query of a [`Deduplicated`] machine.
#[derive(Clone, Debug)]
pub struct Question<Q>(pub(crate) QuestionKind<Q>);

#[derive(Clone, Debug)]
pub(crate) enum QuestionKind<Q> {
    Query(Q),
    Export,
}

/// The reply of a [`Deduplicated`] machine.
#[derive(Debug)]
pub struct Answer<R, S>(pub(crate) AnswerKind<R, S>);

#[derive(Debug)]
pub(crate) enum AnswerKind<R, S> {
    Query(Result<R, ServiceError>),
    Export(Box<View<S>>),
    /// The index of the first execution, and its encoded reply.
    Command(Index, EncodedReply),
    /// A control entry, or any entry while the machine is paused.
    Nothing,
}

type EncodedReply = Result<Arc<[u8]>, ServiceError>;
pub(crate) type AnswerOf<M> =
    Answer<<M as application::Application>::Reply, <M as application::Application>::Snapshot>;

/// The snapshot of a [`Deduplicated`] machine, or why there is none.
#[derive(Debug)]
pub struct View<S>(Result<(StateView, S), &'static str>);

/// The admitted commands of a plain machine, which are applied together.
#[derive(Default)]
struct Run<'a> {
    commands: Vec<(Position, Bytes)>,
    /// Each command's id, and the slot of its answer.
    requests: Vec<(RequestId<'a>, usize)>,
}

impl<M: application::Application> Deduplicated<M> {
    /// Loads the engine's state: from the machine's own rows, or else from the group's attachment.
    pub(crate) fn open(inner: M, attachment: Option<EngineState>) -> Result<Self, String> {
        let durable = inner.durable_index();
        let stored = durable.unwrap_or_default();
        // A machine that has lost its storage must not continue from the attachment.
        let mut state = attachment.filter(|it| it.header.last_command <= stored);
        if durable.is_some() && M::PLAIN.is_none() {
            let rows = inner.engine_rows().map_err(|error| format!("engine_rows has failed: {error}"))?;
            let from_rows = EngineState::from_rows(&rows).map_err(|error| format!("engine_rows: {error}"))?;
            if from_rows.applied == stored && stored > Index::ZERO {
                state = Some(from_rows);
            } else if stored == Index::ZERO || rows.is_empty() && state.is_some() {
                state.get_or_insert_default().replace_rows(&rows);
            } else {
                return Err(format!(
                    "durable_index is {}, but engine_rows are at {}; next: store both in one atomic write",
                    stored.0, from_rows.applied.0
                ));
            }
        }
        let state = state.unwrap_or_default();
        let missing_version = Some(state.version()).filter(|version| version > M::VERSIONS.end());
        Ok(Self { inner, attached: state.applied, stored, missing_version, news: News::after(&state), state })
    }

    /// A machine that no service runs, for a simulator that applies the log to it.
    ///
    /// # Errors
    /// If its stored rows are inconsistent.
    #[doc(hidden)]
    pub fn detached(inner: M) -> Result<Self, String> {
        Self::open(inner, None)
    }

    /// The application, unless it has paused or is replaying entries that it has stored already.
    #[doc(hidden)]
    pub fn current(&self) -> Option<(Index, &M)> {
        (self.missing_version.is_none() && self.state.applied >= self.stored)
            .then_some((self.state.applied, &self.inner))
    }

    /// Pauses for good unless the application has this version.
    fn supports(&mut self, version: u32) -> bool {
        if !M::VERSIONS.contains(&version) && !mutant!(MissingVersionApplied) {
            self.missing_version = Some(version);
        }
        self.missing_version.is_none()
    }

    /// Applies an entry. A plain machine's new command joins `run`, which fills in its answer.
    fn apply_entry<'a>(
        &mut self,
        (position, bytes): &'a (Position, Bytes),
        run: &mut Run<'a>,
        answers: &mut [AnswerOf<M>],
    ) -> Result<AnswerOf<M>, ApplyError> {
        let index = position.index;
        let (clock_ms, entry) =
            Entry::parse(bytes).ok_or_else(|| format!("entry {} has an unknown format", index.0))?;
        let version = match entry {
            Entry::Control(Control::Upgrade(version)) => Some(version.max(self.state.version())),
            // A request that has expired already may precede a new group's first upgrade.
            Entry::Command(_, id, _) if id.sequence < id.acked_below => None,
            Entry::Control(Control::Tick | Control::Check(_)) | Entry::Command(..) => {
                Some(self.state.version())
            }
        };
        if version.is_some_and(|version| !self.supports(version)) {
            return Ok(Answer(AnswerKind::Nothing));
        }
        self.state.applied = index;
        self.state.header.clock.advance(position.term, clock_ms);
        let (limits, id, command) = match entry {
            Entry::Command(limits, id, command) => (limits, id, command),
            Entry::Control(control) => {
                self.finish_run(run, answers)?;
                self.apply_control(*position, control);
                return Ok(Answer(AnswerKind::Nothing));
            }
        };
        let EngineState { header, sessions, .. } = &mut self.state;
        if header.version > 0 {
            sessions.expire_closed(header.clock.now_ms);
        }
        let reply = match sessions.admit((index, header.clock.now_ms), limits, id, &command) {
            Ok(Some(first)) => {
                let pending = run.commands.iter().position(|(position, _)| position.index == first.index);
                let Some(slot) = pending.map(|at| run.requests[at].1) else {
                    return Ok(Answer(AnswerKind::Command(first.index, first.reply)));
                };
                self.finish_run(run, answers)?;
                let AnswerKind::Command(_, reply) = &answers[slot].0 else {
                    unreachable!("its run is finished")
                };
                return Ok(Answer(AnswerKind::Command(first.index, reply.clone())));
            }
            Ok(None) if index <= self.stored => {
                header.checksum.lose();
                header.last_command = index;
                Err(ServiceError::BadReply("the leader has lost it in a restart".into()))
            }
            Ok(None) if M::PLAIN.is_some() => {
                run.commands.push((*position, command));
                run.requests.push((id, answers.len()));
                return Ok(Answer(AnswerKind::Nothing));
            }
            Ok(None) => self.execute(*position, command),
            Err(error) => {
                return Ok(Answer(AnswerKind::Command(index, Err(error))));
            }
        };
        self.state.sessions.set_reply(id, index, &reply);
        Ok(Answer(AnswerKind::Command(index, reply)))
    }

    /// A member that cannot decode a newer command must end up like one that can, so both refuse it.
    fn execute(&mut self, position: Position, command: Bytes) -> EncodedReply {
        let version = self.state.version();
        let refused = |reason| {
            ServiceError::Refused(format!("the group's version {version} has no such command: {reason}"))
        };
        let command = M::Command::decode(command).map_err(refused)?;
        if M::version_of(&command) > version && !mutant!(NewerCommandApplied) {
            return Err(refused("upgrade all members first".into()));
        }
        let reply =
            self.inner.apply(&mut Context::new(position, &mut self.state, &mut self.news.events), command);
        self.record(position.index, &reply)
    }

    fn finish_run(&mut self, run: &mut Run<'_>, answers: &mut [AnswerOf<M>]) -> Result<(), ApplyError> {
        let Some(apply_batch) = M::PLAIN.filter(|_| !run.commands.is_empty()) else { return Ok(()) };
        let Run { commands, requests } = mem::take(run);
        let mut replies = Vec::with_capacity(commands.len());
        apply_batch(&mut self.inner, &commands, &mut replies)?;
        if replies.len() != commands.len() {
            return Err("apply_batch must push one reply for each command".into());
        }
        for (((position, _), (id, slot)), reply) in commands.iter().zip(requests).zip(&replies) {
            let reply = self.record(position.index, reply);
            self.state.sessions.set_reply(id, position.index, &reply);
            answers[slot] = Answer(AnswerKind::Command(position.index, reply));
        }
        Ok(())
    }

    /// Adds a command's reply to the checksum, and encodes it.
    fn record(&mut self, index: Index, reply: &M::Reply) -> EncodedReply {
        self.state.header.last_command = index;
        self.state.header.checksum.add(M::hash_reply(reply));
        match encode(reply).map_err(ServiceError::BadReply)? {
            bytes if bytes.len() <= REPLY_BYTES_MAX => Ok(bytes.into()),
            bytes => Err(ServiceError::oversized_reply(bytes.len(), REPLY_BYTES_MAX)),
        }
    }

    fn apply_control(&mut self, position: Position, control: Control) {
        let Self { inner, state, news, .. } = self;
        match control {
            Control::Upgrade(version) => {
                let before = state.version();
                if state.header.version == 0 {
                    state.header.checksum.start();
                }
                state.header.version = version.max(before);
                if version > before {
                    inner.on_upgrade(&mut Context::new(position, state, &mut news.events));
                }
            }
            Control::Tick => {
                for _ in 0..TIMERS_PER_TICK {
                    let Some(id) = state.timers.pop_due(state.header.clock.now_ms) else { break };
                    state.header.checksum.add(id.0);
                    inner.on_timer(&mut Context::new(position, state, &mut news.events), id);
                }
            }
            Control::Check(basis) => {
                news.checks.push(state.header.checksum.check(position.index, basis, inner.digest()));
            }
        }
    }
}

impl News {
    fn after(state: &EngineState) -> Self {
        let checks = Vec::from_iter(Some(state.header.checksum.last).filter(|last| last.index > Index::ZERO));
        Self { events_lost_to: Some(state.header.last_event), events: Vec::new(), checks }
    }
}

impl<M: application::Application> StateMachine for Deduplicated<M> {
    type Query = Question<M::Query>;
    type Reply = AnswerOf<M>;
    type Snapshot = View<M::Snapshot>;

    fn apply(&mut self, position: Position, entry: &Bytes) -> Self::Reply {
        let mut answers = Vec::new();
        self.apply_batch(&[(position, entry.clone())], &mut answers)
            .expect("only apply_batch can report an error");
        answers.remove(0)
    }

    /// Deduplication does not depend on replies, so the result is the same however the log is split into batches.
    fn apply_batch(
        &mut self,
        entries: &[(Position, Bytes)],
        answers: &mut Vec<Self::Reply>,
    ) -> Result<(), ApplyError> {
        let (before, mut run) = (self.state.applied, Run::default());
        for entry in entries {
            let answer = match self.missing_version {
                None => self.apply_entry(entry, &mut run, answers)?,
                Some(_) => Answer(AnswerKind::Nothing),
            };
            answers.push(answer);
        }
        self.finish_run(&mut run, answers)?;
        if self.state.applied > before && self.state.applied >= self.stored {
            self.inner.commit(Commit(&mut self.state))?;
        }
        Ok(())
    }

    /// A query changes nothing, so its panic fails only that read.
    fn query(&self, Question(question): &Self::Query) -> Self::Reply {
        Answer(match (question, self.missing_version) {
            (_, Some(version)) => AnswerKind::Query(Err(ServiceError::missing_version(version))),
            (QuestionKind::Query(query), None) => {
                AnswerKind::Query(guarded(|| Ok(self.inner.query(query))).map_err(ServiceError::Refused))
            }
            (QuestionKind::Export, None) => AnswerKind::Export(Box::new(self.snapshot())),
        })
    }

    fn snapshot(&self) -> Self::Snapshot {
        View(match self.missing_version {
            Some(_) => Err("this member lacks the group's version"),
            None if self.state.applied < self.stored => {
                Err("the log is not replayed up to the machine's own storage yet")
            }
            None => Ok((self.state.view(), self.inner.snapshot())),
        })
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let Position { index, term } = snapshot.position();
        let mut state =
            EngineState::from_records(index, || snapshot.record().map_err(|error| format!("{error}")))?;
        if state.version() > *M::VERSIONS.end() {
            // The host keeps the file, so an upgraded program restores it.
            self.missing_version = Some(state.version());
            while let left @ 1.. = snapshot.remaining().min(4096) as usize {
                snapshot.fill(&mut [0; 4096][..left])?;
            }
            return Ok(());
        }
        // The terms of an imported cluster start again, and its leaders have other clocks.
        if state.header.clock.term > term {
            state.header.clock.term = Term(0);
        }
        // The first format does not record the last command.
        if state.header.version == 0 {
            state.header.last_command = index;
        }
        self.inner.restore(snapshot)?;
        if self.inner.durable_index().is_some() && M::PLAIN.is_none() {
            state.replace_rows(&self.inner.engine_rows()?);
        }
        (self.news, self.state, self.stored) = (News::after(&state), state, Index::ZERO);
        self.missing_version = None;
        self.inner.commit(Commit(&mut self.state))
    }

    fn durable_index(&self) -> Option<Index> {
        let durable = self.inner.durable_index()?;
        let is_in_rows = M::PLAIN.is_none() && durable > self.stored;
        Some(if is_in_rows || mutant!(SessionsNotAwaited) { durable } else { self.attached })
    }

    fn replay_end(&self) -> Option<Index> {
        Some(self.stored)
    }

    fn conflicts(entry: &Bytes, Question(question): &Self::Query) -> bool {
        match (Entry::parse(entry), question) {
            (Some((_, Entry::Command(.., command))), QuestionKind::Query(query)) => {
                M::conflicts(&command, query)
            }
            _ => true,
        }
    }
}

impl<R, S> Answer<R, S> {
    /// A command's encoded reply, for a simulator.
    #[doc(hidden)]
    pub fn reply(&self) -> Option<&[u8]> {
        match &self.0 {
            AnswerKind::Command(_, Ok(reply)) => Some(reply),
            _ => None,
        }
    }
}

impl<S: Snapshot> Snapshot for View<S> {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        let (state, inner) = self.0?;
        state.records().try_for_each(|record| out.put_record(&record))?;
        inner.write(out)
    }
}
