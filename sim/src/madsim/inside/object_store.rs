//! The archive's store. While it is unreliable, requests are slow, fail before or after their effect, or take effect late.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_db_cluster::{
    backup::{ArchiveConfig, Pending, Store},
    error::{ClusterError, ErrorCode},
};
use madsim::{
    rand::{Rng as _, thread_rng},
    time::sleep,
};

/// A process runs one seed.
pub(super) static STORE: LazyLock<Arc<ObjectStore>> = LazyLock::new(Arc::default);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Condition {
    #[default]
    Healthy,
    Unreliable,
    Unreachable,
}

#[derive(Debug, Default)]
pub(super) struct ObjectStore(Mutex<State>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) condition: Condition,
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    /// Writes that have failed, and are still on their way.
    late: Vec<(String, Vec<u8>)>,
}

/// Nodes differ, so that some take full backups beside their changes, and some expire them.
pub(super) fn config() -> ArchiveConfig {
    let full_interval = Duration::from_secs([3, 3600, 3600][below(3) as usize]);
    let keep = (below(2) == 0).then_some(Duration::from_secs(4));
    ArchiveConfig {
        store: STORE.clone(),
        interval: Duration::from_millis(30 + below(120)),
        full_interval,
        keep,
    }
}

fn below(bound: u64) -> u64 {
    thread_rng().gen_range(0..bound)
}

fn failure() -> ClusterError {
    ClusterError::new(ErrorCode::File, "the store does not answer")
}

impl ObjectStore {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// A healthy store with the objects of this moment, as if the cluster were lost now.
    pub(super) fn frozen(&self) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { objects: self.state().objects.clone(), ..State::default() })))
    }

    /// One way of a request.
    async fn travel(&self) -> Result<(), ClusterError> {
        let condition = self.state().condition;
        if condition == Condition::Healthy {
            return Ok(());
        }
        sleep(Duration::from_millis(below(if below(8) == 0 { 400 } else { 10 }))).await;
        let State { objects, late, .. } = &mut *self.state();
        objects.extend(late.pop_if(|_| below(8) == 0));
        if condition == Condition::Unreachable || below(10) == 0 { Err(failure()) } else { Ok(()) }
    }
}

impl Store for ObjectStore {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Pending<'a, ()> {
        Box::pin(async move {
            if let Err(error) = self.travel().await {
                let mut state = self.state();
                if state.condition == Condition::Unreliable && below(2) == 0 {
                    state.late.push((key.to_owned(), bytes));
                }
                return Err(error);
            }
            tracing::debug!(target: "kotoba_sim", "the store takes {key}");
            self.state().objects.insert(key.to_owned(), bytes);
            self.travel().await
        })
    }

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        Box::pin(async move { self.travel().await.map(|()| self.state().objects.get(key).cloned()) })
    }

    fn list<'a>(&'a self, folder: &'a str, visit: &'a mut (dyn FnMut(&str, u64) + Send)) -> Pending<'a, ()> {
        Box::pin(async move {
            self.travel().await?;
            for (key, object) in &self.state().objects {
                if let Some(name) = key.strip_prefix(folder).and_then(|rest| rest.strip_prefix('/')) {
                    visit(name, object.len() as u64);
                }
            }
            Ok(())
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        Box::pin(async move { self.travel().await.map(|()| drop(self.state().objects.remove(key))) })
    }
}
