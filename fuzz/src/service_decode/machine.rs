//! An application that uses events, timers and rows.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_db_cluster::service::{
    ApplyError, Commit, Context, Index, Serialized, SnapshotError, SnapshotReader, TimerId,
    application::Application, deserialize,
};

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A machine's own storage: its index, and the engine's rows.
#[derive(Clone, Default)]
pub(super) struct Stored(Arc<Mutex<(Index, Rows)>>);

impl Stored {
    fn lock(&self) -> MutexGuard<'_, (Index, Rows)> {
        self.0.lock().expect("a panic ends the run")
    }

    pub(super) fn forge(&self, mut forge: impl FnMut(Vec<u8>) -> Vec<u8>) {
        let rows = &mut self.lock().1;
        *rows = std::mem::take(rows).into_iter().map(|(key, value)| (forge(key), forge(value))).collect();
    }
}

#[derive(Default)]
pub(super) struct Counter {
    pub(super) sum: u64,
    stored: Option<Stored>,
}

impl Counter {
    pub(super) fn on(stored: Stored) -> Self {
        Self { sum: 0, stored: Some(stored) }
    }
}

impl Application for Counter {
    type Command = u64;
    type Query = ();
    type Reply = u64;
    type Event = u64;
    type Snapshot = Serialized<u64>;

    fn apply(&mut self, cx: &mut Context<'_, u64>, amount: u64) -> u64 {
        self.sum = self.sum.saturating_add(amount);
        cx.set_timer(TimerId(self.sum), Duration::from_millis(amount));
        cx.emit(&self.sum);
        self.sum
    }

    fn on_timer(&mut self, cx: &mut Context<'_, u64>, TimerId(id): TimerId) {
        cx.emit(&id);
    }

    fn query(&self, (): &()) -> u64 {
        self.sum
    }

    fn snapshot(&self) -> Serialized<u64> {
        Serialized(self.sum)
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        deserialize(snapshot).map(|sum| self.sum = sum)
    }

    fn commit(&mut self, commit: Commit<'_>) -> Result<(), ApplyError> {
        let Some(stored) = &self.stored else { return Ok(()) };
        let (index, rows) = &mut *stored.lock();
        *index = commit.index();
        for (key, value) in commit.engine_rows() {
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        self.stored.as_ref().map(|stored| stored.lock().0)
    }

    fn engine_rows(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>, ApplyError> {
        Ok(self.stored.iter().flat_map(|stored| stored.lock().1.clone()).collect())
    }
}
