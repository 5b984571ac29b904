//! Slow state machines, on a virtual clock.

use std::{cell::Cell, rc::Rc, time::Duration};

use kotoba_db_cluster::{host::*, storage::wal::MemDisk};

use super::cluster::config;

const MILLISECOND: Duration = Duration::from_millis(1);

/// Counts commands. Each advances the clock by as many milliseconds as it has bytes.
struct Slow(usize, Rc<Cell<Duration>>);

impl StateMachine for Slow {
    type Query = ();
    type Reply = usize;
    type Snapshot = Vec<u8>;

    fn apply(&mut self, _: Position, command: &Bytes) -> usize {
        self.1.set(self.1.get() + MILLISECOND * command.len() as u32);
        self.0 += 1;
        self.0
    }

    fn query(&self, (): &()) -> usize {
        self.0
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        unreachable!("the log is not compacted")
    }
}

struct Process {
    member: Member<Slow, ()>,
    storage: Storage<MemDisk>,
    clock: Rc<Cell<Duration>>,
    /// A background batch, and when it ends.
    applying: Option<(Duration, ApplyCompletion<Slow>)>,
}

#[derive(Default)]
struct World {
    now: Duration,
    processes: Vec<Process>,
    packets: Vec<(Duration, ReplicaId, Vec<u8>)>,
    replies: Vec<Result<usize, RequestError>>,
    events: Vec<Event>,
}

impl World {
    fn new(apply_mode: ApplyMode) -> Self {
        let (mut world, mut config, ids) = (Self::default(), config(), [0, 1, 2].map(ReplicaId));
        (config.apply_mode, config.alarm_after, config.segment_bytes) =
            (apply_mode, Some(Duration::from_secs(3)), 1 << 20);
        for id in ids {
            let (clock, start) = (Rc::default(), Start::Bootstrap(ids.into()));
            let (member, storage) = Member::open(
                config.clone(),
                id,
                start,
                Slow(0, Rc::clone(&clock)),
                Disks::in_memory(),
                world.now,
            )
            .unwrap();
            world.processes.push(Process { member, storage, clock, applying: None });
        }
        world.run(3000);
        world.events.clear();
        world
    }

    fn leader(&mut self) -> &mut Member<Slow, ()> {
        let id = self.processes.iter().find_map(|process| process.member.leader()).unwrap();
        &mut self.processes[id.0 as usize].member
    }

    fn run(&mut self, milliseconds: usize) {
        for _ in 0..milliseconds {
            self.now += MILLISECOND;
            (0..3).for_each(|id| self.turn(id));
        }
    }

    fn turn(&mut self, id: u64) {
        let Process { member, storage, clock, applying } = &mut self.processes[id as usize];
        if clock.get() > self.now {
            return;
        }
        clock.set(self.now);
        for (.., packet) in self.packets.extract_if(.., |(sent, to, _)| *sent < self.now && to.0 == id) {
            member.receive(packet).unwrap();
        }
        if let Some((_, done)) = applying.take_if(|(end, _)| *end <= self.now) {
            member.complete_apply(done);
        }
        while let Some(action) = member.poll(clock.get()).unwrap() {
            match action {
                Action::Send { to, packet } => self.packets.push((clock.get(), to, packet)),
                Action::Task(task) => member.complete(storage.run(task)),
                Action::Reply { result, .. } => self.replies.push(result.map(|response| response.value)),
                Action::Event(event) => self.events.push(*event),
                Action::Reconfigured { .. } => unreachable!(),
            }
        }
        if let Some(mut task) = member.poll_apply() {
            let (machine, commands) = task.parts();
            let replies =
                commands.iter().map(|(position, command)| machine.apply(*position, command)).collect();
            *applying = Some((clock.replace(self.now), task.finish(Ok(replies))));
        }
    }
}

#[test]
fn bursts_of_slow_commands_keep_the_leader_also_after_fast_ones() {
    let (mut world, mut total) = (World::new(ApplyMode::Inline), 0);
    for (commands, cost) in [(20, 100), (1000, 2), (5000, 0), (200, 10), (5000, 0), (80, 25)] {
        (0..commands).for_each(|_| world.leader().propose(vec![0; cost], ()));
        world.run(commands * cost + 1000);
        total += commands;
        assert_eq!(world.events, [], "{commands} of {cost} ms");
        assert!(world.processes.iter().all(|process| process.member.machine().unwrap().0 == total));
    }
    assert!(world.replies.into_iter().eq((1..=total).map(Ok)));
}

#[test]
fn a_background_command_may_outlast_elections_and_a_backlog_is_refused() {
    let mut world = World::new(ApplyMode::Background { backlog: 2 });
    for cost in [5000, 1, 1, 1] {
        world.leader().propose(vec![0; cost], ());
        world.run(1000);
    }
    world.leader().read((), ());
    assert!(world.leader().metrics().unwrap().apply_lag > Some(Duration::from_secs(3)));
    world.run(2000);
    assert_eq!(world.replies, [Err(RequestError::Busy), Ok(1), Ok(2), Ok(3), Ok(3)]);
    let alarms = world
        .events
        .iter()
        .map(|event| if let Event::Lagging(.., raised) = event { Some(*raised) } else { None });
    assert_eq!(Vec::from_iter(alarms), [true, true, true, false, false, false].map(Some));
}

#[test]
fn a_paused_follower_is_reported_as_silent_and_lagging() {
    let mut world = World::new(ApplyMode::Inline);
    let id = (world.leader().leader().unwrap().0 + 1) % 3;
    world.processes[id as usize].clock.set(world.now + Duration::from_secs(5));
    world.run(500);
    world.leader().propose("", ());
    world.run(4000);
    for follower in world.leader().metrics().unwrap().followers {
        let seconds = [follower.lag, follower.silence].map(|time| time.unwrap().as_secs());
        assert_eq!(seconds, if follower.id.0 == id { [3, 4] } else { [0, 0] });
    }
    world.run(2000);
    let alarms =
        |raised| [Event::Silent(PeerId(id), raised), Event::Lagging(GroupId(1), ReplicaId(id), raised)];
    assert_eq!(world.events, [alarms(true), alarms(false)].concat());
}
