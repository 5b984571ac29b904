//! The archive's store. While it is unreliable, requests are slow, fail before or after their effect, or take effect late.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_db_cluster::{
    backup::{ArchiveConfig, CHECKPOINT, Pending, Store},
    error::{ClusterError, ErrorCode},
};
use madsim::{
    plugin,
    rand::{Rng as _, thread_rng},
    task::NodeId,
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
    /// The store becomes unreachable at the next checkpoint that extends a period by an idle range.
    pub(super) fails_when_idle: bool,
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    /// Writes that have failed, and are still on their way.
    late: Vec<(String, Vec<u8>)>,
    /// For each checkpoint, the nodes that have read or written its present contents.
    informed: BTreeMap<String, BTreeSet<NodeId>>,
    /// The store before and after each checkpoint that began a new chain, if its writer knew the one that it replaced.
    pub(super) new_chains: Vec<[Arc<ObjectStore>; 2]>,
}

impl State {
    fn frozen(&self) -> Arc<ObjectStore> {
        Arc::new(ObjectStore(Mutex::new(Self { objects: self.objects.clone(), ..Self::default() })))
    }

    fn replace_checkpoint(&mut self, key: &str, json: Vec<u8>) {
        let writer = plugin::node();
        let informed = self.informed.insert(key.to_owned(), BTreeSet::from([writer])).unwrap_or_default();
        let is_new_chain =
            self.objects.get(key).is_some_and(|old| field(old, "chain_start") != field(&json, "chain_start"));
        let before = (is_new_chain && informed.contains(&writer)).then(|| self.frozen());
        if self.fails_when_idle && ends_idle(&json) {
            (self.fails_when_idle, self.condition) = (false, Condition::Unreachable);
        }
        self.objects.insert(key.to_owned(), json);
        if let Some(before) = before {
            self.new_chains.push([before, self.frozen()]);
        }
    }
}

fn field(checkpoint: &[u8], name: &str) -> serde_json::Value {
    let file: serde_json::Value = serde_json::from_slice(checkpoint).expect("a checkpoint is JSON");
    file["checkpoint"].get(name).expect("a checkpoint has this field").clone()
}

fn ends_idle(checkpoint: &[u8]) -> bool {
    let end = |segment| field(checkpoint, segment).as_str()?.split('-').next()?.parse::<u64>().ok();
    end("last_full").is_some() && end("last").max(end("last_full")) < field(checkpoint, "through").as_u64()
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

fn within<'k>(folder: &str, key: &'k str) -> Option<&'k str> {
    if folder.is_empty() { Some(key) } else { key.strip_prefix(folder)?.strip_prefix('/') }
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
        self.state().frozen()
    }

    /// Simulates one direction of a request.
    async fn travel(&self) -> Result<(), ClusterError> {
        let condition = self.state().condition;
        if condition == Condition::Healthy {
            return Ok(());
        }
        sleep(Duration::from_millis(below(if below(8) == 0 { 400 } else { 10 }))).await;
        let State { objects, late, informed, .. } = &mut *self.state();
        if let Some((key, bytes)) = late.pop_if(|_| below(8) == 0) {
            informed.remove(&key);
            objects.insert(key, bytes);
        }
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
            if key.ends_with(CHECKPOINT) {
                self.state().replace_checkpoint(key, bytes);
            } else {
                self.state().objects.insert(key.to_owned(), bytes);
            }
            self.travel().await
        })
    }

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            self.travel().await?;
            let mut state = self.state();
            if key.ends_with(CHECKPOINT) {
                state.informed.entry(key.to_owned()).or_default().insert(plugin::node());
            }
            Ok(state.objects.get(key).cloned())
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        visit: &'a mut (dyn FnMut(&str, u64) + Send),
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            self.travel().await?;
            for (key, object) in &self.state().objects {
                if let Some(name) = within(folder, key).filter(|name| *name > after) {
                    visit(name, object.len() as u64);
                }
            }
            Ok(())
        })
    }

    fn folders<'a>(&'a self, parent: &'a str) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            self.travel().await?;
            let state = self.state();
            let names = state.objects.keys().filter_map(|key| Some(within(parent, key)?.split_once('/')?.0));
            Ok(BTreeSet::from_iter(names).into_iter().map(str::to_owned).collect())
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        Box::pin(async move { self.travel().await.map(|()| drop(self.state().objects.remove(key))) })
    }
}
