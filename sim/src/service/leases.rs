//! The machine `applications`: leases with timers, events and an upgrade, in memory or with storage of their own. It tests the engine's
//! side of all that, through the interface that users have.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    future::poll_fn,
    mem,
    ops::RangeInclusive,
    task::Poll,
    time::Duration,
};

use kotoba_db_cluster::service::{
    ApplyError, Commit, Context, Index, ReadConsistency, Serialized, ServiceError, SnapshotError,
    SnapshotReader, TimerId, application::Application, deserialize,
};
use serde::{Deserialize, Serialize};

use super::{Actor, Disk, Plan, report, service_with};
use crate::{
    choice::{Point, Source, Topic},
    outcome::Reading,
    situations::Situation,
    trace::Trace,
};

/// The situations that 200 seeds must reach.
pub(crate) const EXPECTED: [Situation; 5] = [
    Situation::SnapshotInstalled,
    Situation::CrashedWriting,
    Situation::DiskFull,
    Situation::Paused,
    Situation::Wiped,
];

const TTL: Duration = Duration::from_millis(900);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct State {
    /// The live leases.
    leases: BTreeSet<u64>,
    /// Counts the commands and the expiries, by steps that depend on the version.
    revision: u64,
    step: u64,
    /// One for each command, by which a read shows whether one was applied.
    tokens: BTreeSet<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Stored {
    index: Index,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

struct Leases<const VERSION: u32> {
    state: State,
    /// `None` for a state in memory.
    disk: Option<(Disk, Stored)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    /// Grants or renews a lease.
    Grant { lease: u64, token: u64 },
    /// Only version 2 has it.
    Skip,
}

/// Each event names the revision before it, so that a subscriber sees gaps.
#[derive(Debug, Serialize, Deserialize)]
struct Revised {
    from: u64,
    to: u64,
    expired: Option<u64>,
}

impl<const VERSION: u32> Leases<VERSION> {
    fn open(disk: Option<Disk>) -> Self {
        let stored = disk.as_ref().and_then(|disk| postcard::from_bytes(&disk.contents()).ok());
        let (state, stored) = stored.unwrap_or_default();
        Self { state, disk: disk.map(|disk| (disk, stored)) }
    }

    fn revise(&mut self, cx: &mut Context<'_, Revised>, expired: Option<u64>) {
        let to = self.state.revision + 1 + self.state.step;
        cx.emit(&Revised { from: mem::replace(&mut self.state.revision, to), to, expired });
    }
}

impl<const VERSION: u32> fmt::Debug for Leases<VERSION> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let State { leases, revision, step, tokens } = &self.state;
        write!(f, "{:?}", (leases, revision, step, tokens.len()))
    }
}

impl<const VERSION: u32> Application for Leases<VERSION> {
    type Command = Command;
    /// A lease and a token.
    type Query = (u64, u64);
    /// The revision, and whether the lease and the token are there.
    type Reply = (u64, bool, bool);
    type Event = Revised;
    type Snapshot = Serialized<State>;

    const VERSIONS: RangeInclusive<u32> = 1..=VERSION;

    fn apply(&mut self, cx: &mut Context<'_, Revised>, command: Command) -> Self::Reply {
        assert!(cx.version() <= VERSION, "a program runs only its own versions");
        if let Command::Grant { lease, token } = command {
            assert!(self.state.tokens.insert(token), "a command is applied once");
            self.state.leases.insert(lease);
            cx.set_timer(TimerId(lease), TTL);
        } else {
            assert_eq!(cx.version(), 2, "a command waits for its version");
        }
        self.revise(cx, None);
        (self.state.revision, true, true)
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Revised>, TimerId(lease): TimerId) {
        assert!(self.state.leases.remove(&lease), "a timer fires once");
        self.revise(cx, Some(lease));
    }

    fn on_upgrade(&mut self, _: &mut Context<'_, Revised>) {
        self.state.step += 1;
    }

    fn version_of(command: &Command) -> u32 {
        if matches!(command, Command::Skip) { 2 } else { 1 }
    }

    fn query(&self, (lease, token): &(u64, u64)) -> Self::Reply {
        (self.state.revision, self.state.leases.contains(lease), self.state.tokens.contains(token))
    }

    fn digest(&self) -> u64 {
        self.state.revision
    }

    fn snapshot(&self) -> Self::Snapshot {
        Serialized(self.state.clone())
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        deserialize(snapshot).map(|state| self.state = state)
    }

    fn commit(&mut self, commit: Commit<'_>) -> Result<(), ApplyError> {
        let Some((disk, stored)) = self.disk.as_mut().filter(|_| commit.index().0.is_multiple_of(5)) else {
            return Ok(());
        };
        stored.index = commit.index();
        for (key, value) in commit.engine_rows() {
            match value {
                Some(value) => stored.rows.insert(key, value),
                None => stored.rows.remove(&key),
            };
        }
        disk.replace(&postcard::to_vec(&(&self.state, &*stored)).expect("plain data"));
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        self.disk.as_ref().map(|(_, stored)| stored.index)
    }

    fn engine_rows(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>, ApplyError> {
        Ok(self.disk.iter().flat_map(|(_, stored)| stored.rows.clone()).collect())
    }
}

/// A number that no other call in the run returns. Each client calls it at most four times at once.
fn unique(client: &Actor<Leases<1>>, slot: u64) -> u64 {
    client.now().as_nanos() as u64 * 64 + client.id() as u64 * 4 + slot
}

/// Takes a lease, perhaps renews it, and sees it end neither early nor never.
async fn hold(client: &Actor<Leases<1>>) -> Result<(), ServiceError> {
    let (lease, mut proposed) = (unique(client, 0), client.now());
    let granted = client.propose(Command::Grant { lease, token: lease }).await?;
    let mut events = client.subscribe(granted.index);
    if client.below(2) == 1 {
        client.sleep(TTL / 2).await;
        let (began, token) = (client.now(), unique(client, 0));
        events = client.subscribe(client.propose(Command::Grant { lease, token }).await?.index);
        proposed = began;
    }
    let mut revision = None;
    loop {
        let event = events.next().await?.value;
        assert!(
            revision.replace(event.to).is_none_or(|last| last == event.from),
            "a subscription has no gaps"
        );
        if event.expired == Some(lease) {
            // The holder's clock may be 1 % slow.
            assert!((client.now() - proposed).mul_f64(0.99) >= TTL, "a timer does not fire early");
            return Ok(());
        }
    }
}

/// Proposes four commands at once, and checks what each outcome promises.
async fn burst(client: &Actor<Leases<1>>) -> Result<(), ServiceError> {
    let tokens = [0, 1, 2, 3].map(|slot| unique(client, slot));
    let mut calls = tokens.map(|token| (Box::pin(client.propose(Command::Grant { lease: 0, token })), None));
    poll_fn(|cx| {
        for (call, result) in calls.iter_mut().filter(|(_, result)| result.is_none()) {
            if let Poll::Ready(ended) = call.as_mut().poll(cx) {
                *result = Some(ended);
            }
        }
        if calls.iter().all(|(_, result)| result.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    for (token, result) in tokens.into_iter().zip(calls.into_iter().filter_map(|(_, result)| result)) {
        let (consistency, was_applied) = match result {
            Ok(response) if client.below(2) == 1 => (ReadConsistency::AtLeast(response.index), true),
            Ok(_) => (ReadConsistency::Linearizable, true),
            Err(ServiceError::Unknown) => continue,
            Err(error @ (ServiceError::Expired | ServiceError::BadReply(_) | ServiceError::Refused(_))) => {
                panic!("{error}")
            }
            Err(_) => (ReadConsistency::Linearizable, false),
        };
        assert_eq!(
            client.read_with((0, token), consistency).await?.value.2,
            was_applied,
            "an outcome is true"
        );
    }
    // The only client whose success counts is the one that sees its lease end.
    Err(client.propose(Command::Skip).await.err().unwrap_or(ServiceError::Busy))
}

fn plan(has_storage: bool) -> Plan {
    let test = service_with(move |disk| Leases::<1>::open(has_storage.then_some(disk)))
        .clients(2, hold)
        .clients(1, burst);
    let mut plan = test.upgrade_with(move |disk| Leases::<2>::open(has_storage.then_some(disk))).plan;
    plan.has_downgrades = true;
    plan
}

/// Runs the choices of a source.
pub(crate) fn run(mut source: Box<dyn Source>, trace: Trace) -> Reading {
    let has_storage = source.number(Point { topic: Topic::Profile, of: 3, turn: 0 }, 2) == 1;
    report::read(&plan(has_storage), source, trace)
}
