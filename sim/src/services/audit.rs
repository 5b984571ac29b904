//! The application's state machine, compared after each batch with a reference that applies one command at a time.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use kotoba_db_cluster::service::{
    ApplyError, Bytes, Index, Position, SnapshotError, SnapshotReader, StateMachine,
};

use super::ServiceWorkload;
use crate::{
    cause::Cause,
    check::{Check, Verdict, Violation},
    difference::told,
};

/// How often a batch is applied again one by one, to tell chance from a rule.
const REPEATS: usize = 8;

/// Each command begins with its id, which its retries share.
pub(super) type CommandId = u64;
/// A machine's own storage.
pub(super) type Store<M> = Rc<RefCell<(M, Index)>>;

type Reply<W> = <<W as crate::machine::Workload>::Machine as StateMachine>::Reply;

pub(super) struct Execution<W: ServiceWorkload> {
    pub(super) command: CommandId,
    pub(super) reply: String,
    /// The index of the command before it.
    previous: Index,
    /// The reference's state after it.
    state: W::Machine,
}

/// A group's history.
pub(super) struct Ledger<W: ServiceWorkload> {
    pub(super) executions: BTreeMap<Index, Execution<W>>,
    pub(super) indexes: BTreeMap<CommandId, Index>,
    /// The highest index that a client was told.
    pub(super) acknowledged: Index,
    /// Why a replica's machine has returned an error.
    pub(super) failure: Option<Violation>,
}

impl<W: ServiceWorkload> Default for Ledger<W> {
    fn default() -> Self {
        Self {
            executions: BTreeMap::new(),
            indexes: BTreeMap::new(),
            acknowledged: Index::ZERO,
            failure: None,
        }
    }
}

/// Applies commands that begin with their ids, as one batch. A probe is not for the application.
fn apply<W: ServiceWorkload>(
    machine: &mut W::Machine,
    commands: &[(Position, Bytes)],
) -> Vec<Option<Reply<W>>> {
    let is_probe = |bytes: &Bytes| bytes.len() == size_of::<CommandId>();
    let own = commands.iter().filter(|(_, bytes)| !is_probe(bytes));
    let (own, mut replies) =
        (Vec::from_iter(own.map(|(at, bytes)| (*at, bytes.slice(size_of::<CommandId>() + 1..)))), Vec::new());
    if !own.is_empty() {
        machine.apply_batch(&own, &mut replies).expect("the state machine applies its commands");
    }
    assert_eq!(replies.len(), own.len(), "apply_batch must push one reply for each command");
    assert_eq!(W::invariant(machine), Ok(()), "the invariant holds");
    let mut replies = replies.into_iter();
    commands.iter().map(|(_, bytes)| (!is_probe(bytes)).then(|| replies.next()).flatten()).collect()
}

impl<W: ServiceWorkload> Ledger<W> {
    fn state_after(&self, command: Index) -> W::Machine {
        self.executions.get(&command).map(|it| it.state.clone()).unwrap_or_default()
    }

    /// Adds a command that follows the one at `previous`, or checks that it is the one that others have applied there.
    fn record(&mut self, previous: Index, entry: &(Position, Bytes)) -> Verdict {
        let (id, _) = entry.1.split_first_chunk().expect("only proposed commands are applied");
        let (command, index) = (CommandId::from_le_bytes(*id), entry.0.index);
        if self.last_command(Index(u64::MAX)) == previous {
            let mut state = self.state_after(previous);
            let reply = format!("{:?}", apply::<W>(&mut state, std::slice::from_ref(entry))[0]);
            self.executions.insert(index, Execution { command, reply, previous, state });
        }
        if *self.indexes.entry(command).or_insert(index) != index {
            return Err(Violation::new(
                Check::ExactlyOnce,
                format!("command {command} is applied again at {index}"),
            ));
        }
        match self.executions.get(&index) {
            Some(first) if (first.command, first.previous) == (command, previous) => Ok(()),
            _ => Err(Violation::new(
                Check::StateMachineSafety,
                format!("replicas apply different commands up to {index}"),
            )),
        }
    }

    /// How a machine that has applied these commands differs from the reference.
    fn difference(
        &self,
        machine: &W::Machine,
        commands: &[(Position, Bytes)],
        replies: &[Option<Reply<W>>],
    ) -> Option<String> {
        let expected = commands.iter().map(|(position, _)| &self.executions[&position.index]);
        if let Some((first, reply)) =
            expected.clone().zip(replies).find(|(first, reply)| first.reply != format!("{reply:?}"))
        {
            return Some(format!(
                "\n  the log gives the reply {}\n  the replica replies {reply:?}",
                first.reply
            ));
        }
        let state = &expected.last()?.state;
        (W::digest(state) != W::digest(machine))
            .then(|| told(("the log gives", state), ("the replica has", machine)))
    }

    fn diagnose(&self, previous: Index, commands: &[(Position, Bytes)], difference: &str) -> Violation {
        let differs_one_by_one = || {
            let mut machine = self.state_after(previous);
            commands.chunks(1).any(|one| {
                let replies = apply::<W>(&mut machine, one);
                self.difference(&machine, one, &replies).is_some()
            })
        };
        let is_by_chance = commands.len() == 1 || (0..REPEATS).any(|_| differs_one_by_one());
        let cause = if is_by_chance { Cause::NotDeterministic } else { Cause::Batching };
        cause.violation(
            format_args!("in a batch of {} from {} on", commands.len(), commands[0].0.index),
            difference,
        )
    }

    /// Keeps a failure for the world, and stops the replica.
    fn fail(&mut self, failure: Violation) -> ApplyError {
        self.failure.get_or_insert(failure).to_string().into()
    }

    /// The index of the last command up to `index`.
    pub(super) fn last_command(&self, index: Index) -> Index {
        self.executions.range(..=index).next_back().map_or(Index::ZERO, |(at, _)| *at)
    }
}

pub(super) struct Audited<W: ServiceWorkload> {
    inner: W::Machine,
    last_command: Index,
    ledger: Rc<RefCell<Ledger<W>>>,
    store: Option<Store<W::Machine>>,
}

impl<W: ServiceWorkload> Audited<W> {
    pub(super) fn open(ledger: Rc<RefCell<Ledger<W>>>, store: Option<Store<W::Machine>>) -> Self {
        let (inner, durable) = store.as_ref().map(|store| store.borrow().clone()).unwrap_or_default();
        let last_command = ledger.borrow().last_command(durable);
        Self { inner, last_command, ledger, store }
    }

    fn flush(&self, index: Index) {
        self.store.iter().for_each(|store| *store.borrow_mut() = (self.inner.clone(), index));
    }
}

impl<W: ServiceWorkload> StateMachine for Audited<W> {
    /// `None` only asks how far the state is.
    type Query = Option<<W::Machine as StateMachine>::Query>;
    /// With the index of the state's last command.
    type Reply = (Index, Option<<W::Machine as StateMachine>::Reply>);
    type Snapshot = <W::Machine as StateMachine>::Snapshot;

    fn apply(&mut self, _: Position, _: &Bytes) -> Self::Reply {
        unreachable!("a service applies batches")
    }

    fn apply_batch(
        &mut self,
        commands: &[(Position, Bytes)],
        replies: &mut Vec<Self::Reply>,
    ) -> Result<(), ApplyError> {
        let (mut ledger, previous) = (self.ledger.borrow_mut(), self.last_command);
        for entry in commands {
            ledger.record(self.last_command, entry).map_err(|failure| ledger.fail(failure))?;
            self.last_command = entry.0.index;
        }
        let own = apply::<W>(&mut self.inner, commands);
        if let Some(difference) = ledger.difference(&self.inner, commands, &own) {
            let failure = ledger.diagnose(previous, commands, &difference);
            return Err(ledger.fail(failure));
        }
        replies.extend(commands.iter().map(|(position, _)| position.index).zip(own));
        if ledger.executions[&self.last_command].command.is_multiple_of(3) {
            self.flush(self.last_command);
        }
        Ok(())
    }

    fn query(&self, query: &Self::Query) -> Self::Reply {
        (self.last_command, query.as_ref().map(|query| self.inner.query(query)))
    }

    fn snapshot(&self) -> Self::Snapshot {
        self.inner.snapshot()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let (index, mut ledger) = (snapshot.position().index, self.ledger.borrow_mut());
        self.inner.restore(snapshot)?;
        self.last_command = ledger.last_command(index);
        let expected = ledger.state_after(self.last_command);
        if W::digest(&self.inner) != W::digest(&expected) {
            let difference = told(("the log gives", &expected), ("the replica has", &self.inner));
            return Err(ledger.fail(Cause::Snapshot.violation(format_args!("at {index}"), &difference)));
        }
        self.flush(index);
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        self.store.as_ref().map(|store| store.borrow().1)
    }
}
