//! What production does with sockets and threads: proposing until an outcome is known, reading at replicas, drawing numbers.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, btree_map},
    rc::Rc,
};

use kotoba_db_cluster::{
    raft::{GroupId, Index},
    txn::{AtOnce, Decision, Encounter, Growth, Holder, Outcome, Reach, Reader, Record, Timestamp, Verdict},
};

use super::{
    event::{Event, Kind},
    oracle::{Numbers, Waiting},
    partition::{Fate, Partition, Place},
    rows::{Entry, Name, RequestId, Row, Value},
    tasks::{Task, step},
};
use crate::{
    choice::{Chooser, Topic},
    situations::{Situation, Situations},
    trace::{self, Detail, Line, Trace},
};

/// What a run is made of.
pub(super) struct World {
    pub(super) choices: Chooser,
    pub(super) trace: Trace,
    pub(super) situations: Situations,
    pub(super) time: u64,
    pub(super) partitions: Vec<Partition>,
    pub(super) events: Vec<Event>,
    /// Entries that were proposed: any may arrive again.
    pub(super) sent: Vec<(usize, Option<RequestId>, Entry)>,
    pub(super) numbers: Numbers,
    pub(super) rows: u32,
    /// One node is the only voter of all partitions.
    pub(super) is_alone: bool,
    /// Then clients may take their time, and another node may lead for a while.
    is_leisurely: bool,
    /// What that node has appended, and the partition that another one leads for a while.
    pub(super) growth: Growth,
    pub(super) away: Option<usize>,
    /// Until this step the first leader of partition 0 commits nothing. Then it dies, and all its entries with it.
    pub(super) cut_off_until: u64,
}

impl World {
    pub(super) fn new(mut choices: Chooser, trace: Trace) -> Self {
        let partitions = choices.one_of(Topic::Profile, 0, &[2, 3]);
        let rows = choices.one_of(Topic::Profile, 1, &[3, 4, 6, 10]);
        let kind = choices.below(Topic::Profile, 4, 5);
        let away = (kind == 4 && choices.chance(Topic::Profile, 5, 400)).then_some(0);
        let cut_off_until = if kind == 0 { choices.one_of(Topic::Profile, 6, &[0, 0, 100, 400]) } else { 0 };
        Self {
            choices,
            trace,
            situations: Situations::default(),
            time: 0,
            partitions: (0..partitions).map(|number| Partition::new(GroupId(number))).collect(),
            events: Vec::new(),
            sent: Vec::new(),
            numbers: Numbers::new(),
            rows,
            is_alone: kind >= 3,
            is_leisurely: kind == 4,
            growth: Growth::default(),
            away,
            cut_off_until,
        }
    }

    /// A row that a transaction under way writes and one that it has read, while another node leads where it writes too.
    pub(super) fn crosswise(&self) -> Option<(Row, Row)> {
        let away = self.away?;
        let is_here = |row: &&Row| self.place(**row) != away;
        let open = |event: &&Event| event.ended.is_none() && !event.writes.iter().all(|row| is_here(&row));
        self.events.iter().rev().filter(open).find_map(|event| {
            let read = event.reads.keys().filter(is_here).find(|row| !event.writes.contains(row))?;
            Some((*event.writes.iter().find(is_here)?, *read))
        })
    }

    /// Rows lie in partitions by their remainder.
    pub(super) fn place(&self, row: Row) -> usize {
        row as usize % self.partitions.len()
    }

    /// Every second row of a partition counts as an edge.
    pub(super) fn reach(&self, rows: impl IntoIterator<Item = Row>) -> Reach {
        let reach = |row| [Reach::Nodes, Reach::Edges][row as usize / self.partitions.len() % 2];
        rows.into_iter().map(reach).reduce(|a, b| if a == b { a } else { Reach::All }).unwrap_or(Reach::Nodes)
    }

    pub(super) fn propose(
        &mut self,
        to: usize,
        request: Option<RequestId>,
        entry: Entry,
        changes: Reach,
    ) -> Place {
        if self.away != Some(to) {
            self.growth.on_appended(changes);
        }
        self.partitions[to].propose(request, entry)
    }

    /// The leader of a partition dies, and its successor has so many of the entries that were not applied.
    pub(super) fn elect(&mut self, place: usize, kept: usize) {
        self.partitions[place].elect(kept);
        self.away = (self.is_leisurely && self.away != Some(place)).then_some(place);
        if self.away != Some(place) {
            self.growth.on_elected();
        }
    }

    pub(super) fn say(&mut self, kind: trace::Kind, host: Option<u32>, text: impl FnOnce() -> String) {
        if self.trace.is_read() {
            let (at, detail) = (nanos(self.time), Detail::None);
            self.trace.line(Line { at, kind, host, from: None, sent: None, detail, text: text() });
        }
    }
}

/// A step counts for ten milliseconds: so choices of different steps are told apart.
pub(super) fn nanos(step: u64) -> u64 {
    step * 10_000_000
}

/// From which index on the replicas of a partition may answer a reader.
pub(super) type View = BTreeMap<usize, usize>;

/// A transaction met one that is older.
#[derive(Debug)]
pub(super) struct GaveUp;

/// The run, for everybody in it.
pub(super) struct Model {
    world: RefCell<World>,
    begun: RefCell<Vec<Task>>,
}

impl Model {
    pub(super) fn new(world: World) -> Self {
        Self { world: RefCell::new(world), begun: RefCell::default() }
    }

    pub(super) fn with<T>(&self, what: impl FnOnce(&mut World) -> T) -> T {
        what(&mut self.world.borrow_mut())
    }

    pub(super) fn into_world(self) -> World {
        self.world.into_inner()
    }

    pub(super) fn begin(&self, task: Task) {
        self.begun.borrow_mut().push(task);
    }

    pub(super) fn take_begun(&self) -> Vec<Task> {
        self.begun.take()
    }

    pub(super) fn below(&self, topic: Topic, of: u32, below: u64) -> u64 {
        self.with(|world| world.choices.below(topic, of, below))
    }

    /// There are no clocks here: any moment may be the one.
    pub(super) fn is_late(&self, of: u32) -> bool {
        self.with(|world| world.choices.chance(Topic::Tardy, of, 20))
    }

    /// Where one node leads all, much depends on what happens between two steps of a client.
    pub(super) async fn dawdle(&self, of: u32, steps: &[u32]) {
        let choose =
            |world: &mut World| world.is_leisurely.then(|| world.choices.one_of(Topic::Delay, of, steps));
        for _ in 0..self.with(choose).unwrap_or(0) {
            step().await;
        }
    }

    pub(super) async fn draw(&self) -> Timestamp {
        self.draw_as(false).await
    }

    pub(super) async fn draw_as(&self, is_leader: bool) -> Timestamp {
        let answer = Rc::new(Cell::new(None));
        self.with(|world| {
            let is_mistaken = world.choices.chance(Topic::Stale, 0, 300);
            world.numbers.ask(Waiting { answer: Rc::clone(&answer), is_leader }, is_mistaken);
        });
        loop {
            if let Some(number) = answer.get() {
                return number;
            }
            step().await;
        }
    }

    /// Has an entry applied, as often as it takes to learn its outcome. Nothing where its sender is gone before.
    pub(super) async fn send(
        &self,
        to: usize,
        request: Option<RequestId>,
        entry: Entry,
        sender: &Cell<bool>,
    ) -> Option<Outcome> {
        self.send_changing(to, request, entry, Reach::All, sender).await
    }

    /// The same for who knows what it changes.
    pub(super) async fn send_changing(
        &self,
        to: usize,
        request: Option<RequestId>,
        entry: Entry,
        changes: Reach,
        sender: &Cell<bool>,
    ) -> Option<Outcome> {
        while sender.get() {
            if !self.with(|world| world.partitions[to].gate.takes_writes()) {
                step().await;
                continue;
            }
            let place = self.with(|world| {
                world.sent.push((to, request, entry.clone()));
                world.propose(to, request, entry.clone(), changes)
            });
            loop {
                match self.with(|world| world.partitions[to].fate(place)) {
                    Fate::Waits => step().await,
                    Fate::Lost => break,
                    Fate::Applied(outcome) => {
                        let is_lost = self.with(|world| world.choices.chance(Topic::Message, to as u32, 50));
                        if !is_lost {
                            return Some(outcome);
                        }
                        break;
                    }
                }
            }
            step().await;
        }
        None
    }

    /// Has the only entry of a transaction appended once, where its reads hold. Nothing: nobody knows what became of it.
    pub(super) async fn send_at_once(
        &self,
        home: usize,
        entry: Entry,
        changes: Reach,
        at_once: AtOnce,
        read: &[usize],
    ) -> Option<Outcome> {
        step().await;
        self.dawdle(home as u32, &[0, 0, 10, 100]).await;
        let place = self.with(|world| {
            let entered = read.iter().filter(|_| !mutant!(M210)).chain([&home]);
            let number = at_once.number(world.growth, world.numbers.last, &world.partitions[home].gate)?;
            let is_away =
                world.away.is_some_and(|away| !mutant!(M212) || away == home || read.contains(&away));
            if is_away || !world.partitions[home].gate.takes_writes() {
                return None;
            }
            entered.for_each(|place| world.partitions[*place].gate.admit(number));
            Some(world.propose(home, None, entry, changes))
        });
        let Some(place) = place else { return Some(Outcome::Refused) };
        loop {
            match self.with(|world| world.partitions[home].fate(place)) {
                Fate::Waits => step().await,
                Fate::Lost => return None,
                Fate::Applied(outcome) => return Some(outcome),
            }
        }
    }

    /// Waits for an index, or for a later term if the entries up to it were lost.
    async fn reached(&self, place: usize, index: usize, term: u64) -> usize {
        loop {
            let reached = self.with(|world| {
                let partition = &world.partitions[place];
                let applied = partition.applied();
                (applied >= index || partition.is_beyond(term)).then_some(index.min(applied))
            });
            match reached {
                Some(reached) => return reached,
                None => step().await,
            }
        }
    }

    /// Raft's ReadIndex: replicas there hold everything that was acknowledged before.
    pub(super) async fn fresh(&self, place: usize) -> usize {
        loop {
            let position =
                |world: &mut World| (world.partitions[place].length(), world.partitions[place].term);
            let (index, term) = self.with(position);
            step().await; // a round of heartbeats
            if self.with(|world| world.partitions[place].term) == term {
                return self.reached(place, index, term).await;
            }
        }
    }

    /// Lets a reader in, without a round of heartbeats where the oracle vouches for the leader that is asked.
    async fn enter(&self, place: usize, number: Timestamp) -> usize {
        let vouched = self.with(|world| {
            let (calm, partition) = (world.numbers.calms[&number], &mut world.partitions[place]);
            let own = (partition.term, partition.applied(), partition.length());
            let (gate, (term, applied, length)) =
                match partition.deposed.as_mut().filter(|_| world.choices.chance(Topic::Stale, 1, 300)) {
                    Some(deposed) => (&mut deposed.gate, (deposed.term, deposed.applied, deposed.length)),
                    None => (&mut partition.gate, own),
                };
            if !gate.takes_readers(Index(applied as u64)) {
                return None;
            }
            let is_vouched_for = gate.is_vouched_for(number, calm) || mutant!(M200);
            gate.admit(number);
            is_vouched_for.then_some((length, term))
        });
        let Some((index, term)) = vouched else { return self.admit(place, number).await };
        let index = self.reached(place, index, term).await;
        self.with(|world| world.partitions[place].admitted.push((number, index)));
        index
    }

    /// Has a confirmed leader let a reader in: what is written later comes above its number.
    pub(super) async fn admit(&self, place: usize, number: Timestamp) -> usize {
        loop {
            let admitted = self.with(|world| {
                let partition = &mut world.partitions[place];
                let applied = Index(partition.applied() as u64);
                partition.gate.takes_readers(applied).then(|| {
                    partition.gate.admit(number);
                    (partition.length(), partition.term)
                })
            });
            step().await; // a round of heartbeats, where it was let in
            if let Some((index, term)) = admitted
                && self.with(|world| world.partitions[place].term) == term
            {
                self.with(|world| world.partitions[place].gate.on_confirmed(number));
                let index = self.reached(place, index, term).await;
                self.with(|world| world.partitions[place].admitted.push((number, index)));
                return index;
            }
        }
    }

    /// Looks at a replica that has applied so much at least.
    fn at_replica<T>(&self, place: usize, least: usize, look: impl FnOnce(&super::rows::Rows) -> T) -> T {
        self.with(|world| {
            let more = world.partitions[place].applied() - least;
            // The leader, or one that is behind it.
            let behind = world.choices.below(Topic::ReadMode, place as u32, more as u64 + 1) as usize;
            look(world.partitions[place].state(least + more - behind))
        })
    }

    /// Reads a row as it is in the snapshot of a number.
    pub(super) async fn read(
        &self,
        row: Row,
        number: Timestamp,
        view: &mut View,
        reader: Reader,
    ) -> Result<Value, GaveUp> {
        let place = self.with(|world| world.place(row));
        if let btree_map::Entry::Vacant(unseen) = view.entry(place) {
            unseen.insert(self.enter(place, number).await);
        }
        let mut encounter = Encounter::default();
        loop {
            step().await;
            let look = |rows: &super::rows::Rows| (rows.below(row, number), rows.locked.get(&row).copied());
            let (mut value, locked) = self.at_replica(place, view[&place], look);
            let Some(holder) = Encounter::with(locked.map(|(_, holder)| holder), reader) else {
                return Ok(value);
            };
            self.with(|world| world.situations.count(Situation::LockedRowRead));
            let record = self.record(holder).await;
            let is_impatient = self.is_late(place as u32);
            let reader = match reader {
                Reader::Query { .. } => Reader::Query { is_impatient },
                Reader::Committing(_) => reader,
            };
            match encounter.judge(holder, record.as_ref(), reader) {
                Verdict::Ignore => return Ok(value),
                Verdict::Committed(at) => {
                    value.extend(locked.map(|(name, _)| name).filter(|_| at < number));
                    return Ok(value);
                }
                Verdict::LookAgain => {
                    let fresh = self.fresh(place).await;
                    view.insert(place, view[&place].max(fresh));
                }
                Verdict::Wait => {}
                Verdict::Remove => self.remove(holder, place).await,
                Verdict::GiveUp => return Err(GaveUp),
            }
        }
    }

    /// What the home of a transaction knows of it.
    async fn record(&self, holder: Holder) -> Option<Record> {
        let home = holder.home.0 as usize;
        let fresh = self.fresh(home).await;
        let least = if mutant!(M202) { fresh.saturating_sub(3) } else { fresh };
        self.at_replica(home, least, |rows| rows.records.get(&holder.attempt).cloned())
    }

    /// Asks a transaction's home to abort it, and does here what the home has decided.
    pub(super) async fn remove(&self, holder: Holder, place: usize) {
        let (attempt, alive) = (holder.attempt, Cell::new(true));
        let abort = Entry::Abort(attempt);
        let outcome = self.send(holder.home.0 as usize, None, abort, &alive).await;
        self.with(|world| world.situations.count(Situation::LocksRemoved));
        if let Some(Outcome::Decided(decision)) = outcome {
            self.send(place, None, Entry::Finish { attempt, decision }, &alive).await;
        }
    }

    /// Reads rows, and all there are in some partitions: rows that are only locked yet belong to a range.
    pub(super) async fn look(
        &self,
        rows: &[Row],
        ranges: &[usize],
        number: Timestamp,
        reader: Reader,
    ) -> Result<BTreeMap<Row, Value>, GaveUp> {
        let (mut view, mut seen) = (View::new(), BTreeMap::new());
        for &place in ranges {
            let admitted = self.enter(place, number).await;
            view.insert(place, admitted);
            let all = self
                .with(|world| (0..world.rows).filter(|row| world.place(*row) == place).collect::<Vec<_>>());
            let there = self.at_replica(place, admitted, |state| {
                all.iter().map(|row| state.has(*row)).collect::<Vec<_>>()
            });
            for (row, is_there) in all.into_iter().zip(there) {
                let value =
                    if is_there { self.read(row, number, &mut view, reader).await? } else { Value::new() };
                seen.insert(row, value);
            }
        }
        for &row in rows {
            if self.below(Topic::Delay, row, 7) == 6 {
                // Some readers are slow.
                for _ in 0..300 {
                    step().await;
                }
            }
            let value = self.read(row, number, &mut view, reader).await?;
            seen.insert(row, value);
        }
        Ok(seen)
    }

    pub(super) fn begin_event(&self, kind: Kind, client: u32) -> Name {
        self.with(|world| {
            let (name, begun) = (world.events.len() as Name, world.time);
            world.events.push(Event::new(kind, client, begun));
            name
        })
    }

    pub(super) fn change_event(&self, name: Name, change: impl FnOnce(&mut Event)) {
        self.with(|world| change(&mut world.events[name as usize]));
    }

    /// The client has its answer.
    pub(super) fn end_event(&self, name: Name, decision: Decision, kind: Kind) {
        self.with(|world| {
            let (time, done) = (world.time, decision.is_some());
            let event = &mut world.events[name as usize];
            (event.ended, event.done) = (Some(time), Some(done));
            let client = event.client;
            let text =
                || format!("client {client}: {kind:?} {name} ended: {:?}", world.events[name as usize]);
            let text = if world.trace.is_read() { text() } else { String::new() };
            world.say(trace::Kind::Client, None, || text);
            if kind == Kind::Transaction {
                let met = if done { Situation::TransactionCommitted } else { Situation::TransactionAborted };
                world.situations.count(met);
            }
        });
    }

    /// Whether a value was written by somebody who deleted this node.
    pub(super) fn is_deleted(&self, node: Row, value: &[Name]) -> bool {
        self.with(|world| value.iter().any(|name| world.events[*name as usize].deletes == Some(node)))
    }
}
