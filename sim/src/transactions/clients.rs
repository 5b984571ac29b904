//! What clients do.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use kotoba_db_cluster::txn::{
    AtOnce, Attempt, Coordinator, Decision, Growth, Outcome, Output, Plan, Reach, Reader, Timestamp,
};

use super::{
    event::Kind,
    model::{Model, View, World},
    rows::{Entry, Name, RequestId, Row, Value},
    tasks::{Alive, Task, mortal, step},
};
use crate::{choice::Topic, situations::Situation};

/// The largest number that a client has seen. It brings it with its next write.
type Seen = Rc<Cell<Timestamp>>;

fn see(seen: &Seen, number: Timestamp) {
    seen.set(seen.get().max(number));
}

/// One after the other.
pub(super) async fn client(model: Rc<Model>, client: u32, operations: u32) {
    let seen = Seen::default();
    for _ in 0..operations {
        model.with(|world| world.choices.next_turn_of_client(client));
        // Else hardly any commit finds the logs as they were.
        let is_away = model.with(|world| world.away.is_some());
        model.dawdle(client, if is_away { &[0, 100, 300, 1_000] } else { &[0, 10, 30, 100] }).await;
        match model.below(Topic::Client, client, 4) {
            0 => single(&model, client, &seen).await,
            1 => query(&model, client, &seen).await,
            _ => transaction(&model, client, &seen).await,
        }
    }
}

/// Some of these, each once.
fn sample<T: Copy>(model: &Model, client: u32, all: impl IntoIterator<Item = T>, count: u64) -> Vec<T> {
    let mut left: Vec<T> = all.into_iter().collect();
    let count = count.min(left.len() as u64);
    (0..count).map(|_| left.remove(model.below(Topic::Client, client, left.len() as u64) as usize)).collect()
}

/// One write. Some are edges that lead to a node in another partition.
async fn single(model: &Model, client: u32, seen: &Seen) {
    let rows = model.with(|world| world.rows);
    let row = model.below(Topic::Client, client, rows.into()) as Row;
    let target = (model.below(Topic::Client, client, u64::from(rows) + 1) as Row).checked_sub(1);
    // A node that is being deleted is worth most.
    let deleted = |world: &mut World| {
        world.events.iter().rfind(|event| event.ended.is_none() && event.deletes.is_some())?.deletes
    };
    let target = model.with(deleted).filter(|_| model.with(|world| world.is_alone)).or(target);
    let place_of = |row| model.with(|world| world.place(row));
    let known = model.with(|world| world.numbers.last);
    if let Some(target) = target {
        let fresh = model.fresh(place_of(target)).await;
        // With what it is about to become.
        let value = model.with(|world| {
            let state = world.partitions[world.place(target)].state(fresh);
            [state.newest(target), Vec::from_iter(state.locked.get(&target).map(|(name, _)| *name))].concat()
        });
        if model.is_deleted(target, &value) {
            return;
        }
        model.dawdle(client, &[0, 30, 100]).await;
    }
    let name = model.begin_event(Kind::Single, client);
    model.change_event(name, |event| (event.writes, event.target) = (vec![row], target));
    let (place, alive) = (place_of(row), Cell::new(true));
    let number = loop {
        let entry = Entry::Write { write: (row, name), after: seen.get() };
        match model.send(place, Some(RequestId { of: name, number: 0 }), entry, &alive).await {
            Some(Outcome::Written(at)) => break at,
            Some(Outcome::Met(holder)) if model.is_late(client) => model.remove(holder, place).await,
            _ => step().await,
        }
    };
    if let Some(target) = target.filter(|_| number > known && !mutant!(M203)) {
        // The target may have been deleted since it was looked up.
        let place = place_of(target);
        let mut view = View::from([(place, model.admit(place, number).await)]);
        let query = Reader::Query { is_impatient: false };
        let value = model.read(target, Timestamp(number.0 + 1), &mut view, query).await;
        if model.is_deleted(target, &value.expect("queries never give up")) {
            model.change_event(name, |event| event.is_refused = true);
            model.with(|world| world.situations.count(Situation::EdgeRefused));
        }
    }
    see(seen, number);
    model.end_event(name, Some(number), Kind::Single);
}

async fn query(model: &Model, client: u32, seen: &Seen) {
    let name = model.begin_event(Kind::Query, client);
    let (rows, partitions) = model.with(|world| (world.rows, world.partitions.len()));
    let count = 1 + model.below(Topic::Client, client, rows.into());
    let rows = sample(model, client, 0..rows, count);
    let count = [0, 0, 1, 2][model.below(Topic::Client, client, 4) as usize];
    let ranges = sample(model, client, 0..partitions, count);
    let number = model.draw().await;
    let reads = model.look(&rows, &ranges, number, Reader::Query { is_impatient: false }).await;
    model.change_event(name, |event| event.reads = reads.expect("queries never give up"));
    see(seen, number);
    model.end_event(name, Some(number), Kind::Query);
}

async fn transaction(model: &Rc<Model>, client: u32, seen: &Seen) {
    let name = model.begin_event(Kind::Transaction, client);
    let (all, partitions) = model.with(|world| (world.rows, world.partitions.len()));
    let choose = |below| model.below(Topic::Client, client, below);
    let count = choose(4);
    let mut rows = sample(model, client, 0..all, count);
    let count = u64::from(choose(4) == 3);
    let mut ranges = sample(model, client, 0..partitions, count);
    let count = 1 + choose(2) * u64::from(!model.with(|world| world.is_alone) || choose(2) == 1);
    let mut writes = sample(model, client, 0..all, count);
    // That node's entries are not counted here.
    if let Some((written, read)) = model.with(|world| world.crosswise()) {
        (rows, writes) = (vec![written], vec![read]);
    }
    let deleted = (choose(7) == 6).then(|| writes[0]);
    if let Some(node) = deleted {
        // Reads every edge that may lead there.
        (rows, ranges, writes) = (vec![node], (0..partitions).collect(), vec![node]);
    }
    let since = model.with(|world| world.growth);
    let number = model.draw().await;
    let query = Reader::Query { is_impatient: false };
    let reads = model.look(&rows, &ranges, number, query).await.expect("queries never give up");
    model.change_event(name, |event| event.reads.clone_from(&reads));
    if let Some(node) = deleted {
        let leads_there = |name: &Name| model.with(|world| world.events[*name as usize].target == Some(node));
        if model.is_deleted(node, &reads[&node]) || reads.values().flatten().any(leads_there) {
            return model.end_event(name, None, Kind::Transaction);
        }
    }
    model.change_event(name, |event| (event.writes, event.deletes) = (writes.clone(), deleted));
    let coordinate = Coordinate {
        model: Rc::clone(model),
        name,
        client,
        since,
        rows,
        ranges,
        reads,
        seen: Rc::clone(seen),
    };
    let life = (choose(4) == 3).then(|| 1 + choose(60));
    let answered = Rc::new(Cell::new(false));
    let (told, living) = (Rc::clone(&answered), Alive::new());
    let lives = living.sign();
    let model_of_task = Rc::clone(model);
    model.begin(Task::new(async move {
        let sign = living.sign();
        if !mortal(coordinate.run(number, writes, told, sign), life).await {
            model_of_task.with(|world| world.situations.count(Situation::CoordinatorDied));
        }
        drop(living);
    }));
    // What follows its answer is no business of the client.
    while lives.get() && !answered.get() {
        step().await;
    }
}

/// A transaction at its commit.
struct Coordinate {
    model: Rc<Model>,
    name: Name,
    client: u32,
    since: Growth,
    rows: Vec<Row>,
    ranges: Vec<usize>,
    reads: BTreeMap<Row, Value>,
    seen: Seen,
}

impl Coordinate {
    async fn run(self, from: Timestamp, writes: Vec<Row>, answered: Rc<Cell<bool>>, alive: Rc<Cell<bool>>) {
        let Self { model, name, client, since, rows, ranges, reads, seen } = self;
        let attempt = Attempt { age: from, coordinator: client.into(), number: name.into() };
        let group = |row: Row| model.with(|world| world.partitions[world.place(row)].here);
        let mut by_place = BTreeMap::<_, Vec<_>>::new();
        writes.iter().for_each(|row| by_place.entry(group(*row)).or_default().push((*row, name)));
        let home = *by_place
            .keys()
            .nth(model.below(Topic::Client, client, by_place.len() as u64) as usize)
            .expect("one");
        // A range has no rows that an entry could look at.
        let is_local = ranges.is_empty() && reads.keys().all(|row| group(*row) == home);
        let whole = is_local.then(|| reads.iter().map(|(row, value)| (*row, value.clone())).collect());
        let plan = Plan { attempt, from, home, writes: by_place, reads: whole };
        let changes = model.with(|world| world.reach(writes));
        if model.with(|world| world.is_alone) && plan.writes.len() == 1 && !is_local {
            let at_once = model.with(|world| AtOnce {
                since,
                reads: world.reach(reads.keys().copied()),
                deletes_node: world.events[name as usize].deletes.is_some(),
            });
            let read: Vec<_> = reads.keys().map(|row| group(*row).0 as usize).collect();
            let entry = Entry::Transact { from, reads: Vec::new(), writes: plan.writes[&home].clone() };
            match model.send_at_once(home.0 as usize, entry, changes, at_once, &read).await {
                Some(Outcome::Committed(at)) => return tell(&model, name, Some(at), &seen),
                Some(_) => {}
                None => return,
            }
        }
        let mut coordinator = Coordinator::new(plan);
        let outcomes = Rc::new(RefCell::new(Vec::new()));
        while !coordinator.has_ended() {
            match coordinator.poll_output() {
                Some(Output::Propose(request)) => {
                    let (model, outcomes, alive) =
                        (Rc::clone(&model), Rc::clone(&outcomes), Rc::clone(&alive));
                    let of = RequestId { of: name, number: request.number };
                    let changes = if request.entry.ends_another(attempt) { Reach::All } else { changes };
                    model.clone().begin(Task::new(async move {
                        if matches!(request.entry, Entry::Commit { .. } | Entry::Finish { .. }) {
                            model.dawdle(client, &[0, 30, 300]).await;
                        }
                        let outcome = model
                            .send_changing(request.to.0 as usize, Some(of), request.entry, changes, &alive)
                            .await;
                        outcomes.borrow_mut().extend(outcome.map(|outcome| (request.number, outcome)));
                    }));
                }
                Some(Output::Draw) => {
                    model.dawdle(client, &[0, 100, 300]).await;
                    coordinator.on_number(model.draw().await);
                }
                Some(Output::Refresh(at)) => {
                    let now = model.look(&rows, &ranges, at, Reader::Committing(attempt)).await;
                    coordinator.on_refreshed(now.is_ok_and(|now| now == reads));
                }
                Some(Output::Answer(decision)) => {
                    tell(&model, name, decision, &seen);
                    answered.set(true);
                }
                None => {
                    let known = outcomes.take();
                    if known.is_empty() {
                        step().await;
                    }
                    known.into_iter().for_each(|(number, outcome)| coordinator.on_outcome(number, outcome));
                }
            }
        }
    }
}

fn tell(model: &Model, name: Name, decision: Decision, seen: &Seen) {
    see(seen, decision.unwrap_or_default());
    model.end_event(name, decision, Kind::Transaction);
}
