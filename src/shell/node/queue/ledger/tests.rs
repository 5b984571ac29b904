//! Tests of the queue with a model disk and partitions, with crashes and failures at any point.

use std::collections::BTreeMap;

use kotoba_graph::{NodeBlock, Value, testing::update_node};
use proptest::prelude::*;

use super::*;

const PACE: Pace = Pace { burst: 3, soon: Duration::from_millis(100), later: Duration::from_secs(5) };

fn update(client: u64, request_id: u64, entity: u8) -> Write {
    let cid = Cid::of(&[entity]);
    Write {
        user: String::new(),
        extras: Default::default(),
        session: Session { client_id: format!("client {client}"), request_id, acked_below: 0 },
        operation: update_node(cid, "n", request_id.cast_signed()),
        hint: Some(PartitionId(u32::from(entity % 3))),
    }
}

/// A model of the log on disk.
#[derive(Default)]
struct Disk {
    start: Index,
    entries: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, write: GroupWrite) {
        for entry in write.entries {
            let last = self.entries.last().map_or(self.start, |entry| entry.index);
            assert_eq!(entry.index, last.next(), "a gap in the log");
            self.entries.push(entry);
        }
        if let Some(purge) = write.purge {
            let last = self.entries.last().map_or(self.start, |entry| entry.index);
            assert!(purge.position.index <= last && purge.position.index > self.start);
            self.start = purge.position.index;
            self.entries.retain(|entry| entry.index > purge.position.index);
        }
    }

    fn recover(&self) -> Ledger {
        Ledger::recover(PACE, self.start, &self.entries, Instant::now()).expect("a sound log")
    }
}

/// All enqueued writes, and those that the partitions have executed.
#[derive(Default)]
struct World {
    disk: Disk,
    taken: Vec<Write>,
    sent: Vec<Write>,
    /// Per entity, in order. A session lets each take effect once.
    executed: BTreeMap<Cid, Vec<RequestKey>>,
    now: Option<Instant>,
}

impl World {
    fn now(&mut self) -> Instant {
        *self.now.get_or_insert_with(Instant::now)
    }

    fn save(&mut self, ledger: &mut Ledger, later: Duration) {
        let now = self.now() + later;
        if let Some((write, numbers)) = ledger.write(now) {
            self.disk.write(write);
            numbers.into_iter().for_each(|number| ledger.stored(number));
        }
    }

    fn execute(&mut self, write: &Write) {
        let [cid] = entities_of(&write.operation)[..] else { panic!("an update touches one entity") };
        let done = self.executed.entry(cid).or_default();
        if !done.contains(&key_of(write)) {
            done.push(key_of(write));
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Take {
        client: u64,
        entity: u8,
    },
    /// The same request once more, perhaps after it was delivered.
    Repeat(prop::sample::Index),
    Deliver,
    /// A sent write takes effect, and its response arrives or is lost.
    Execute {
        which: prop::sample::Index,
        answered: bool,
    },
    Fail(prop::sample::Index),
    Wait(u64),
    Crash,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let which = any::<prop::sample::Index>;
    let step = prop_oneof![
        4 => (0..3_u64, 0..5_u8).prop_map(|(client, entity)| Step::Take { client, entity }),
        1 => which().prop_map(Step::Repeat),
        4 => Just(Step::Deliver),
        4 => (which(), any::<bool>()).prop_map(|(which, answered)| Step::Execute { which, answered }),
        2 => which().prop_map(Step::Fail),
        1 => (0..6_000_u64).prop_map(Step::Wait),
        1 => Just(Step::Crash),
    ];
    prop::collection::vec(step, 1..120)
}

proptest! {
    #[test]
    fn everything_taken_takes_effect_once_and_in_order(steps in steps()) {
        let (mut world, mut ledger) = (World::default(), Ledger::new(PACE));
        let mut ids = 0;
        for step in steps {
            match step {
                Step::Take { client, entity } => {
                    ids += 1;
                    let write = update(client, ids, entity);
                    prop_assert!(matches!(take(&mut ledger, &write).unwrap(), Taken::New(_)));
                    world.save(&mut ledger, Duration::ZERO);
                    world.taken.push(write);
                }
                Step::Repeat(which) if !world.taken.is_empty() => {
                    // A finished write is enqueued again, and its session deduplicates it.
                    take(&mut ledger, which.get(&world.taken)).unwrap();
                    world.save(&mut ledger, Duration::ZERO);
                }
                Step::Deliver => {
                    let now = world.now();
                    world.sent.extend(ledger.deliver(now));
                }
                Step::Execute { which, answered } if !world.sent.is_empty() => {
                    let write = world.sent.remove(which.index(world.sent.len()));
                    world.execute(&write);
                    let lost = || ClusterError::new(ErrorCode::UnknownOutcome, "no answer");
                    let answer = answered.then_some(()).ok_or_else(lost);
                    let now = world.now();
                    ledger.answered(&key_of(&write), answer, now);
                }
                Step::Fail(which) if !world.sent.is_empty() => {
                    let write = world.sent.remove(which.index(world.sent.len()));
                    let now = world.now();
                    ledger.answered(&key_of(&write), Err(ClusterError::NoLeader), now);
                }
                Step::Wait(millis) => {
                    let now = world.now() + Duration::from_millis(millis);
                    world.now = Some(now);
                    world.save(&mut ledger, Duration::ZERO);
                }
                Step::Crash => {
                    ledger = world.disk.recover();
                    world.sent.clear();
                }
                Step::Repeat(_) | Step::Execute { .. } | Step::Fail(_) => {}
            }
        }
        // Drain the queue without further faults.
        for write in std::mem::take(&mut world.sent) {
            world.execute(&write);
            let now = world.now();
            ledger.answered(&key_of(&write), Ok(()), now);
        }
        while ledger.counts() != (0, 0) {
            let now = world.now() + PACE.later;
            world.now = Some(now);
            let writes = ledger.deliver(now);
            prop_assert!(!writes.is_empty(), "{:?} are stuck", ledger.counts());
            for write in writes {
                world.execute(&write);
                ledger.answered(&key_of(&write), Ok(()), now);
            }
        }
        world.save(&mut ledger, SETTLE_WITHIN);
        prop_assert!(world.disk.entries.is_empty(), "the log of an empty queue is empty");
        let mut expected = BTreeMap::<Cid, Vec<RequestKey>>::new();
        for write in &world.taken {
            expected.entry(entities_of(&write.operation)[0]).or_default().push(key_of(write));
        }
        prop_assert_eq!(expected, world.executed);
    }
}

fn take(ledger: &mut Ledger, write: &Write) -> Result<Taken, ClusterError> {
    ledger.take(write, LaneKey::new(&write.operation, write.hint, None), Instant::now())
}

/// A world with one durable write of each entity.
fn with_writes(entities: impl IntoIterator<Item = u8>) -> (World, Ledger) {
    let (mut world, mut ledger) = (World::default(), Ledger::new(PACE));
    for entity in entities {
        take(&mut ledger, &update(0, u64::from(entity) + 1, entity)).unwrap();
    }
    world.save(&mut ledger, Duration::ZERO);
    (world, ledger)
}

#[test]
fn a_refused_write_is_kept_until_it_is_retried_or_discarded() {
    let (mut world, mut ledger) = with_writes(0..2);
    let now = world.now();
    for write in ledger.deliver(now) {
        ledger.answered(&key_of(&write), Err(ClusterError::NotFound("no such node".into())), now);
    }
    assert_eq!(ledger.counts(), (0, 2));
    world.save(&mut ledger, Duration::ZERO);
    let mut ledger = world.disk.recover();
    assert_eq!(ledger.counts(), (0, 2));
    assert!(ledger.deliver(now + PACE.later).is_empty());
    let refused: Vec<_> = ledger.refused(0).map(|refused| (refused.number, refused.error.what())).collect();
    assert_eq!(refused.len(), 2);
    assert_eq!(refused[0].1, "no such node");
    assert_eq!(ledger.refused(refused[0].0 + 1).count(), 1);

    let (forgotten, again) = (refused[0].0, refused[1].0);
    assert!(ledger.decide(forgotten, None, now));
    assert!(!ledger.decide(forgotten, None, now));
    let session = Session { client_id: "another".into(), request_id: 1, acked_below: 0 };
    assert!(ledger.decide(again, Some(session), now));
    world.save(&mut ledger, Duration::ZERO);
    let mut ledger = world.disk.recover();
    assert_eq!(ledger.counts(), (1, 0));
    assert_eq!(ledger.deliver(now)[0].session.client_id, "another");
}

#[test]
fn a_refusal_frees_the_entity_and_a_fault_of_the_cluster_keeps_the_order() {
    use kotoba_rpc::error::{GrpcCode, Retry};
    let is_refused = |code| {
        let (mut world, mut ledger) = with_writes([0]);
        take(&mut ledger, &update(0, 2, 0)).unwrap();
        world.save(&mut ledger, Duration::ZERO);
        let (now, mut ledger) = (world.now(), world.disk.recover());
        let first = ledger.deliver(now).remove(0);
        ledger.answered(&key_of(&first), Err(ClusterError::new(code, "no")), now);
        let next = ledger.deliver(now + PACE.later).remove(0).session.request_id;
        assert_eq!(ledger.counts(), if next == 2 { (1, 1) } else { (2, 0) }, "{code}");
        next == 2
    };
    for &code in ErrorCode::ALL {
        let grpc = code.grpc_code();
        if code.retry() == Retry::Same || matches!(grpc, GrpcCode::Internal | GrpcCode::DataLoss) {
            assert!(!is_refused(code), "{code}");
        } else if grpc == GrpcCode::InvalidArgument && code != ErrorCode::Configuration {
            assert!(is_refused(code), "{code}");
        }
    }
    for code in
        [ErrorCode::Constraint, ErrorCode::ChangedSince, ErrorCode::Deleted, ErrorCode::SessionExpired]
    {
        assert!(is_refused(code), "{code}");
    }
}

#[test]
fn an_unavailable_partition_blocks_only_its_own_writes() {
    let (mut world, mut ledger) = with_writes(0..6);
    let now = world.now();
    let sent = ledger.deliver(now);
    assert_eq!(sent.len(), 6);
    for write in &sent {
        let up = write.hint != Some(PartitionId(1));
        ledger.answered(&key_of(write), up.then_some(()).ok_or(ClusterError::NoLeader), now);
    }
    assert_eq!(ledger.counts(), (2, 0));
    // Two quick attempts with one write each, then a long pause.
    let mut at = now;
    for pause in [PACE.soon, PACE.soon, PACE.later] {
        assert!(ledger.deliver(at).is_empty());
        at += pause;
        assert!(ledger.deadline().is_some_and(|deadline| deadline <= at));
        let probe = ledger.deliver(at);
        assert_eq!(probe.len(), 1);
        ledger.answered(&key_of(&probe[0]), Err(ClusterError::NoLeader), at);
    }
    at += PACE.later;
    let probe = ledger.deliver(at);
    ledger.answered(&key_of(&probe[0]), Ok(()), at);
    assert_eq!(ledger.deliver(at).len(), 1);
}

#[test]
fn the_log_stays_short_while_one_write_is_stuck() {
    let (mut world, mut ledger) = with_writes([1]);
    let now = world.now();
    let stuck = ledger.deliver(now);
    ledger.answered(&key_of(&stuck[0]), Err(ClusterError::NoLeader), now);
    for id in 10..40_000 {
        take(&mut ledger, &update(0, id, 0)).unwrap();
        world.save(&mut ledger, Duration::ZERO);
        for write in ledger.deliver(now) {
            ledger.answered(&key_of(&write), Ok(()), now);
        }
        assert!(world.disk.entries.len() < 3 * STALE_MIN);
    }
    world.save(&mut ledger, SETTLE_WITHIN);
    assert_eq!(world.disk.recover().counts(), (1, 0));
}

#[test]
fn a_full_queue_and_a_reused_request_id_are_refused() {
    let (_, mut ledger) = with_writes([1]);
    let other = Write { operation: update(0, 9, 2).operation, ..update(0, 2, 1) };
    assert_eq!(take(&mut ledger, &other).unwrap_err().code(), ErrorCode::RequestReused);
    assert_eq!(take(&mut ledger, &update(0, 2, 1)).unwrap(), Taken::Durable);
    let large = |id: u64| {
        let text = Value::String("x".repeat(1 << 19));
        let properties = [("text".to_owned(), text), ("id".to_owned(), Value::Int(id.cast_signed()))].into();
        let block = NodeBlock { key: None, properties }.encode().unwrap();
        Write { operation: GraphOperation::CreateNode { block }, ..update(1, id, 0) }
    };
    let taken = (1..=200).take_while(|&id| take(&mut ledger, &large(id)).is_ok()).count();
    assert_eq!(taken, 127, "64 MiB");
    assert_eq!(take(&mut ledger, &large(300)).unwrap_err().code(), ErrorCode::Busy);
}

#[test]
fn many_refused_writes_are_not_written_again_and_again() {
    let (mut world, mut ledger) = (World::default(), Ledger::new(PACE));
    let now = world.now();
    let count = 3 * STALE_MIN as u64;
    for id in 1..=count {
        take(&mut ledger, &update(id % 4, id, 0)).unwrap();
    }
    world.save(&mut ledger, Duration::ZERO);
    let mut written = world.disk.entries.len();
    while ledger.counts().0 > 0 {
        for write in ledger.deliver(now) {
            ledger.answered(&key_of(&write), Err(ClusterError::NotFound("no such node".into())), now);
        }
        let end = world.disk.entries.last().map(|entry| entry.index.0);
        world.save(&mut ledger, Duration::ZERO);
        written += usize::try_from(
            world.disk.entries.last().map(|entry| entry.index.0).max(end).unwrap() - end.unwrap(),
        )
        .unwrap();
    }
    assert_eq!(written as u64, 2 * count, "each was taken and refused");
}

#[test]
fn a_failing_write_does_not_starve_its_lane() {
    let (mut world, mut ledger) = with_writes([0, 3, 6, 9]);
    let now = world.now();
    for write in ledger.deliver(now) {
        ledger.answered(&key_of(&write), Err(ClusterError::NoLeader), now);
    }
    let (mut at, mut tried) = (now, BTreeSet::new());
    for _ in 0..4 {
        at += PACE.later;
        for write in ledger.deliver(at) {
            tried.insert(write.session.request_id);
            ledger.answered(&key_of(&write), Err(ClusterError::NoLeader), at);
        }
    }
    assert_eq!(tried.len(), 4, "{tried:?}");
}

#[test]
fn later_writes_cannot_push_a_waiting_one_out_of_its_session() {
    let (mut ledger, now) = (Ledger::new(PACE), Instant::now());
    let take = |ledger: &mut Ledger, write: &Write| {
        let taken = ledger.take(write, LaneKey::new(&write.operation, write.hint, None), now);
        let Taken::New(number) = taken.map_err(|error| error.code())? else { panic!("the request is new") };
        ledger.stored(number);
        assert_eq!(ledger.deliver(now).len(), 1);
        Ok(())
    };
    let slow = update(1, 1, 0);
    assert_eq!(take(&mut ledger, &slow), Ok(()));
    for write in (2..=SESSION_OUTCOMES_MAX as u64).map(|id| update(1, id, 3)) {
        assert_eq!(take(&mut ledger, &write), Ok(()));
        ledger.answered(&key_of(&write), Ok(()), now);
    }
    assert_eq!(take(&mut ledger, &update(1, 9000, 3)), Err(ErrorCode::Busy));
    assert_eq!(take(&mut ledger, &update(1, 9001, 1)), Ok(()), "another partition has its own window");
    ledger.answered(&key_of(&slow), Ok(()), now);
    assert_eq!(take(&mut ledger, &update(1, 9000, 3)), Ok(()));
}
