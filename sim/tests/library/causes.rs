//! Bugs that are planted in the lock service, each of which the simulator must find and name.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "these are the planted bugs")]

use std::{
    collections::{BTreeMap, HashSet},
    time::SystemTime,
};

use kotoba_db_cluster::service::{application::Application, *};
use kotoba_sim::Disk;

use crate::{
    locks::{hold, no_overlap},
    machine::{Command, LEASE, Locks},
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    None,
    HashOrder,
    IncompleteSnapshot,
    WallClock,
    Batching,
    EarlyExpiry,
    /// The machine reports an index as durable before it has flushed its file.
    MissingSync,
}

#[derive(Debug, Default, serde::Serialize, serde::Deserialize, Clone)]
struct Statistics {
    grants: u64,
    last: u64,
}

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

struct Planted {
    bug: Bug,
    locks: Locks,
    statistics: Statistics,
    /// The commands of the current batch.
    batched: u64,
    storage: Option<(Disk, Index, Rows)>,
}

impl Planted {
    fn open(bug: Bug, disk: Option<Disk>) -> Self {
        let stored = disk.as_ref().and_then(|disk| postcard::from_bytes(&disk.contents()).ok());
        let (locks, statistics, index, rows) = stored.unwrap_or_default();
        Self {
            bug,
            locks: Locks(locks),
            statistics,
            batched: 0,
            storage: disk.map(|disk| (disk, index, rows)),
        }
    }
}

impl std::fmt::Debug for Planted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Planted").field("locks", &self.locks).field("statistics", &self.statistics).finish()
    }
}

impl Application for Planted {
    type Command = Command;
    type Query = String;
    type Reply = Option<u64>;
    type Event = (String, Option<u64>);
    type Snapshot = Serialized<(BTreeMap<u64, String>, Statistics)>;

    fn apply(&mut self, cx: &mut Context<'_, Self::Event>, command: Command) -> Option<u64> {
        self.batched += 1;
        let token = self.locks.apply(cx, command)?;
        self.statistics.grants += 1;
        self.statistics.last = match self.bug {
            Bug::HashOrder => HashSet::from([token, 0]).into_iter().next()?,
            Bug::WallClock => SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs(),
            Bug::Batching => self.batched,
            _ => token,
        };
        if self.bug == Bug::EarlyExpiry {
            cx.set_timer(TimerId(token), LEASE * 8 / 10);
        }
        Some(token)
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self::Event>, id: TimerId) {
        self.locks.on_timer(cx, id);
    }

    fn query(&self, name: &String) -> Option<u64> {
        self.locks.query(name)
    }

    fn snapshot(&self) -> Self::Snapshot {
        let grants = if self.bug == Bug::IncompleteSnapshot { 0 } else { self.statistics.grants };
        Serialized((self.locks.0.clone(), Statistics { grants, ..self.statistics }))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        deserialize(snapshot).map(|stored| (self.locks.0, self.statistics) = stored)
    }

    fn commit(&mut self, commit: Commit<'_>) -> Result<(), ApplyError> {
        self.batched = 0;
        let Some((disk, index, rows)) = &mut self.storage else { return Ok(()) };
        *index = commit.index();
        for (key, value) in commit.engine_rows() {
            _ = match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
        let bytes = postcard::to_vec(&(&self.locks.0, &self.statistics, *index, &*rows)).unwrap();
        disk.write(0, &bytes);
        if self.bug != Bug::MissingSync {
            disk.replace(&bytes);
        }
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        self.storage.as_ref().map(|(_, index, _)| *index)
    }

    fn engine_rows(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>, ApplyError> {
        Ok(self.storage.iter().flat_map(|(.., rows)| rows.clone()).collect())
    }
}

fn simulate(bug: Bug, has_storage: bool) -> Result<(), String> {
    let test = kotoba_sim::service_with(move |disk| Planted::open(bug, has_storage.then_some(disk)));
    test.seeds(10).clients(3, hold).check(no_overlap).try_run()
}

fn assert_found(bug: Bug, expected: [&str; 2]) {
    let failure = simulate(bug, bug == Bug::MissingSync).unwrap_err();
    assert!(expected.iter().all(|words| failure.contains(words)), "{failure}");
}

#[test]
fn a_correct_machine_with_storage_passes() {
    simulate(Bug::None, true).unwrap();
}

#[test]
fn hash_order_is_found() {
    assert_found(Bug::HashOrder, ["not deterministic", "last"]);
}

#[test]
fn a_field_missing_from_the_snapshot_is_found() {
    assert_found(Bug::IncompleteSnapshot, ["snapshot", "grants"]);
}

#[test]
fn the_wall_clock_is_found() {
    assert_found(Bug::WallClock, ["not deterministic", "last"]);
}

#[test]
fn dependence_on_batching_is_found() {
    assert_found(Bug::Batching, ["batch", "last"]);
}

#[test]
fn a_lease_that_ends_early_is_found() {
    assert_found(Bug::EarlyExpiry, ["two holders", "KOTOBA_SEED="]);
}

#[test]
fn a_missing_flush_is_found() {
    assert_found(Bug::MissingSync, ["durable", "KOTOBA_SEED="]);
}
