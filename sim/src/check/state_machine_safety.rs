//! Checks State Machine Safety: no two replicas apply different entries at the same index (Raft paper, section 5.4.3), and equal logs give
//! equal states.
//!
//! The ledger records the first entry that any replica commits at each index, and applies it to a reference state machine.

use kotoba_db_cluster::{
    raft::{Configuration, ConfigurationEntry, GroupId, Index, Position, Term},
    storage::wal::{Entry, EntryKind},
};

use super::{Check, Verdict, Violation};
use crate::cause::Cause;
use crate::machine::StateMachine;

/// How often the log is applied again to find out whether a difference comes by chance.
const REPLAYS: usize = 8;

/// The committed log of one group.
#[derive(Clone, Debug)]
pub struct Ledger<M: StateMachine> {
    group: GroupId,
    start: Index,
    start_term: Term,
    entries: Vec<Entry>,
    /// Digest of the state after every entry whose index is a multiple of `DIGEST_EVERY`.
    digests: Vec<u64>,
    machine: M,
    last: Position,
    /// The initial configuration, and all committed ones.
    configurations: Vec<ConfigurationEntry>,
}

impl<M: StateMachine> Ledger<M> {
    /// The ledger of a group that begins at `start` with an empty state and these members.
    pub fn new(group: GroupId, start: Position, members: Configuration) -> Self {
        Self {
            group,
            start: start.index,
            start_term: start.term,
            entries: Vec::new(),
            digests: Vec::new(),
            machine: M::create(group, start),
            last: start,
            configurations: vec![ConfigurationEntry { index: start.index, configuration: members }],
        }
    }

    /// The last entry that is committed.
    pub fn last(&self) -> Position {
        self.last
    }

    /// The committed entry at an index.
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        let at = usize::try_from(index.0.checked_sub(self.start.0 + 1)?).ok()?;
        self.entries.get(at)
    }

    /// The last committed configuration.
    pub fn configuration(&self) -> &ConfigurationEntry {
        self.configurations.last().expect("the first one stays")
    }

    /// The configuration in effect at a committed index.
    pub fn configuration_at(&self, index: Index) -> Option<&Configuration> {
        let known = (self.start..=self.last.index).contains(&index);
        let before = self.configurations.iter().rfind(|entry| entry.index <= index).filter(|_| known);
        before.map(|entry| &entry.configuration)
    }

    /// Records that a replica learned of a committed entry. Returns the machine's answer if the entry is new and holds a command.
    ///
    /// # Errors
    /// If another entry is committed there, or one is skipped.
    pub fn committed(&mut self, host: u32, entry: &Entry) -> Result<Option<Option<M::Answer>>, Violation> {
        if let Some(known) = self.entry(entry.index) {
            return if known == entry { Ok(None) } else { Err(self.differs(host, entry, known)) };
        }
        if entry.index != self.last.index.next() {
            let message =
                format!("{}: host {host} commits {} behind {}", self.group, entry.position(), self.last);
            return Err(Violation::new(Check::StateMachineSafety, message));
        }
        let answer = match entry.kind {
            EntryKind::Normal => Some(self.machine.apply(entry.position(), &entry.payload)),
            EntryKind::Empty => None,
            EntryKind::Configuration => {
                let configuration = Configuration::decode(&entry.payload).map_err(|error| {
                    let message = format!("{}: {} is committed: {error}", self.group, entry.position());
                    Violation::new(Check::StateMachineSafety, message)
                })?;
                self.configurations.push(ConfigurationEntry { index: entry.index, configuration });
                None
            }
        };
        self.last = entry.position();
        self.entries.push(entry.clone());
        if entry.index.0.is_multiple_of(M::DIGEST_EVERY) {
            self.digests.push(self.machine.digest());
        }
        if let Err(what) = self.machine.invariant() {
            let message = format!("{}: behind {}: {what}", self.group, entry.position());
            return Err(Violation::new(Check::Invariant, message));
        }
        Ok(answer)
    }

    fn differs(&self, host: u32, entry: &Entry, known: &Entry) -> Violation {
        let message = format!(
            "{}: host {host} commits {} ({}) where {} ({}) is committed",
            self.group,
            entry.position(),
            asked::<M>(entry),
            known.position(),
            asked::<M>(known)
        );
        Violation::new(Check::StateMachineSafety, message)
    }

    /// Checks a replica's state at an index.
    ///
    /// # Errors
    /// If it differs from the ledger's there.
    pub fn state(&self, host: u32, index: Index, machine: &M) -> Verdict {
        let expected = if index == self.last.index {
            self.machine.digest()
        } else if index > self.start && index.0.is_multiple_of(M::DIGEST_EVERY) {
            let at = index.0 / M::DIGEST_EVERY - self.start.0 / M::DIGEST_EVERY - 1;
            match usize::try_from(at).ok().and_then(|at| self.digests.get(at)) {
                Some(&digest) => digest,
                None => return Err(self.ahead(host, index)),
            }
        } else if index > self.last.index {
            return Err(self.ahead(host, index));
        } else {
            return Ok(());
        };
        let found = machine.digest();
        if found == expected {
            return Ok(());
        }
        let last = self.entry(index).map_or_else(String::new, |entry| {
            format!("\n  the last entry before that: {}", asked::<M>(entry))
        });
        if let Some(other) = (0..REPLAYS).map(|_| self.state_at(index)).find(|it| it.digest() != expected) {
            let mut states = [machine.clone()].into_iter().chain((0..REPLAYS).map(|_| self.state_at(index)));
            let difference = states.find(|it| it.digest() != other.digest()).map(|it| it.difference(&other));
            let place = format_args!("{}: two replays of the log differ at {index}", self.group);
            return Err(Cause::NotDeterministic.violation(place, &(difference.unwrap_or_default() + &last)));
        }
        let message = format!(
            "{}: the state of host {host} at {index} has digest {found:016x}, the log gives {expected:016x}{}{last}",
            self.group,
            machine.difference(&self.state_at(index)),
        );
        Err(Violation::new(Check::StateMachineSafety, message))
    }

    /// The state that the log gives at an index.
    fn state_at(&self, index: Index) -> M {
        let mut machine = M::create(self.group, Position::new(self.start, self.start_term));
        let entries = self.entries.iter().take_while(|entry| entry.index <= index);
        for entry in entries.filter(|entry| entry.kind == EntryKind::Normal) {
            let _answer = machine.apply(entry.position(), &entry.payload);
        }
        machine
    }

    fn ahead(&self, host: u32, index: Index) -> Violation {
        let message =
            format!("{}: host {host} applied {index}, committed is {}", self.group, self.last.index);
        Violation::new(Check::StateMachineSafety, message)
    }

    /// The term of the entry committed at an index.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.entry(index).map(|entry| entry.term)
    }
}

/// Describes an entry's command.
fn asked<M: StateMachine>(entry: &Entry) -> String {
    match entry.kind {
        EntryKind::Normal => M::describe(&entry.payload),
        EntryKind::Empty => "nothing".to_owned(),
        EntryKind::Configuration => "other members".to_owned(),
    }
}
