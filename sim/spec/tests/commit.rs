//! Explores the specification of two-phase commit alone: a transaction of three rows in two partitions, and a reader.

use kotoba_spec::{
    Breach,
    commit::{Cell, Outcome, Property, Record, Row, Rule, Timestamp, Transaction},
};
use stateright::{Checker as _, HasDiscoveries, Model, Property as Claim};

const SAFE: &str = "the properties hold";
const ROWS: [Row; 3] = [(0, 0), (0, 1), (1, 0)];
/// The oracle issues two timestamps, one for the commit and one for the reader.
const TIMESTAMPS: [Timestamp; 2] = [1, 2];

struct Scope {
    omitted: Option<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    transaction: Transaction,
    /// The last timestamp that the oracle has issued.
    oracle: Timestamp,
    /// The commit timestamp on its way to the coordinator.
    issued: Option<Timestamp>,
    reader: Option<Timestamp>,
    /// Whether the reader has seen the transaction's write.
    seen: Option<bool>,
    broken: Option<Property>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Move {
    WriteRecord { is_staging: bool },
    Lock(Row),
    RequestTimestamp,
    ReceiveTimestamp,
    RequestCommit(Timestamp),
    Commit(Timestamp),
    DeleteRecord,
    Resolve(Row, Option<Timestamp>),
    Answer(Option<Timestamp>),
    BeginRead,
    Read(Row),
}

impl State {
    fn take(&mut self, step: Move) -> Option<Outcome> {
        let transaction = &mut self.transaction;
        Some(match step {
            Move::WriteRecord { is_staging } => transaction.write_record(is_staging),
            Move::Lock(row) => transaction.lock(row),
            Move::RequestTimestamp => {
                self.oracle += 1;
                self.issued = Some(self.oracle);
                transaction.request_timestamp()
            }
            Move::ReceiveTimestamp => transaction.receive_timestamp(self.issued?),
            Move::RequestCommit(at) => transaction.request_commit(at),
            Move::Commit(at) => transaction.commit(at),
            Move::DeleteRecord => transaction.delete_record(),
            Move::Resolve(row, at) => transaction.resolve(row, at),
            Move::Answer(at) => transaction.answer(at),
            Move::BeginRead => {
                self.oracle += 1;
                self.reader.replace(self.oracle).is_none().then_some(Ok(()))?
            }
            Move::Read(row) => {
                let version = match (transaction.rows.get(&row), transaction.record) {
                    (Some(Cell::Locked), Some(Record::Undecided)) => return None,
                    (Some(Cell::Locked), Some(Record::Committed(at))) | (Some(&Cell::Written(at)), _) => {
                        Some(at)
                    }
                    _ => None,
                };
                let reader = self.reader?;
                self.seen.replace(version.is_some_and(|at| at < reader)).is_none().then_some(Ok(()))?
            }
        })
    }

    fn has_true_read(&self) -> bool {
        let is_visible = self.transaction.committed.zip(self.reader).is_some_and(|(at, reader)| at < reader);
        self.seen.is_none_or(|seen| seen == is_visible)
    }
}

impl Model for Scope {
    type State = State;
    type Action = Move;

    fn init_states(&self) -> Vec<State> {
        let mut transaction = Transaction::new([(0, 2), (1, 1)].into());
        transaction.omitted = self.omitted;
        vec![State { transaction, oracle: 0, issued: None, reader: None, seen: None, broken: None }]
    }

    fn actions(&self, state: &State, moves: &mut Vec<Move>) {
        if state.broken.is_some() {
            return;
        }
        moves.extend([true, false].map(|is_staging| Move::WriteRecord { is_staging }));
        moves.extend([Move::RequestTimestamp, Move::ReceiveTimestamp, Move::DeleteRecord, Move::BeginRead]);
        moves.extend(ROWS.into_iter().flat_map(|row| [Move::Lock(row), Move::Read(row)]));
        moves.extend(TIMESTAMPS.into_iter().flat_map(|at| [Move::RequestCommit(at), Move::Commit(at)]));
        for at in TIMESTAMPS.map(Some).into_iter().chain([None]) {
            moves.push(Move::Answer(at));
            moves.extend(ROWS.map(|row| Move::Resolve(row, at)));
        }
    }

    fn next_state(&self, state: &State, step: Move) -> Option<State> {
        let mut next = state.clone();
        next.broken = match next.take(step)? {
            Ok(()) => (!next.has_true_read()).then_some(Property::SnapshotReads),
            Err(Breach::Property(property)) => Some(property),
            Err(Breach::Rule(_) | Breach::Undefined(_)) => return None,
        };
        Some(next)
    }

    /// The claims of reachability show that the scope is not vacuous.
    fn properties(&self) -> Vec<Claim<Self>> {
        vec![
            Claim::always(SAFE, |_, state: &State| state.broken.is_none()),
            Claim::sometimes("a commit is read, answered and cleaned up", |_, state: &State| {
                let Transaction { record, answer, .. } = state.transaction;
                state.seen == Some(true) && answer.flatten().is_some() && record.is_none()
            }),
            Claim::sometimes("an abort is cleaned up", |_, state: &State| {
                ROWS.iter().all(|row| state.transaction.rows.get(row) == Some(&Cell::Discarded))
            }),
        ]
    }
}

#[test]
fn the_preconditions_keep_the_properties() {
    Scope { omitted: None }.checker().spawn_bfs().join().assert_properties();
}

#[test]
fn each_precondition_is_needed() {
    let is_needless = |rule: &&Rule| {
        let checker = Scope { omitted: Some(**rule) }.checker().finish_when(HasDiscoveries::AnyFailures);
        checker.spawn_bfs().join().discovery(SAFE).is_none()
    };
    assert_eq!(Vec::from_iter(Rule::ALL.iter().filter(is_needless)), [] as [&Rule; 0]);
}
