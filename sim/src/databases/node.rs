//! A node: its stale view of the directory, and the tasks that it runs while it leads.

use std::{cell::Cell, collections::BTreeMap, rc::Rc, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    FeatureLevel,
    placement::{
        MetaState, Plan, TimeAnchors,
        capacity::{Capacities, Capacity},
        database::{DatabaseId, DatabaseRefusal, Directory, DirectoryChange, LayoutId, NewLayout, Now},
    },
    raft::PeerId,
};
use kotoba_error::ClusterError;
use kotoba_jobs::{
    CopyPhase, DirectoryEdit, Jobs, Layout, Node, Origin, Pending, Schedule, Settings, SplitPolicy, Splitter,
    SteadyNodes,
};
use kotoba_query::BoxFuture;

use super::{
    World, archive,
    executor::{sleep, spawn, until, with},
    layout::SimLayout,
    network::{NODES, REQUEST_TIMEOUT},
};
use crate::choice::Topic;

/// How often a node applies the meta group's log, and after how many of those steps it looks for stalled jobs.
const STEP: u64 = 50;
const STEPS_PER_TICK: u64 = 40;
const UNIX_START: u64 = 1_800_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Host(pub(super) usize);

impl World {
    fn catch_up(&mut self, node: usize) {
        self.nodes[node].view = self.cluster.directories.len() - 1;
    }

    pub(super) fn view(&self, node: usize) -> &Arc<Directory> {
        &self.cluster.directories[self.nodes[node].view].1
    }
}

pub(super) async fn supervise(host: Host) {
    with(|world| world.elect(0));
    spawn(async move {
        loop {
            host.run(maintain(host)).await;
        }
    });
    spawn(async move {
        loop {
            host.run(split(host)).await;
        }
    });
    spawn(archive::run(host));
    let mut schedule = Schedule::<Rc<Cell<bool>>>::default();
    for step in 1..u64::MAX {
        sleep(STEP).await;
        let has_changed = with(|world| {
            if world.fault(Topic::Stale, 10) {
                world.nodes[host.0].lags_until =
                    world.time + world.choices.one_of(Topic::Down, 1, &[500, 4_000]);
            }
            if world.fault(Topic::Clock, 1) {
                world.nodes[host.0].clock_error = world.choices.one_of(Topic::Clock, 1, &[86_400, 0]);
            }
            let before = world.nodes[host.0].view;
            if world.time >= world.nodes[host.0].lags_until {
                world.catch_up(host.0);
            }
            world.nodes[host.0].view != before
        });
        if has_changed || step % STEPS_PER_TICK == 0 {
            let start = |id| spawn(async move { host.run(Jobs::on(&host).resume(id)).await });
            schedule.resume(&host, step % STEPS_PER_TICK == 0, |has_ended| has_ended.get(), start);
        }
    }
}

/// Keeps the cluster's uptime current, ends abandoned transactions, and removes expired history. The next round repeats what fails.
async fn maintain(host: Host) {
    let mut purged = BTreeMap::<LayoutId, _>::new();
    loop {
        sleep(700).await;
        if !host.leads() {
            continue;
        }
        _ = host.refresh_uptime().await;
        let directory = host.directory();
        for (_, database) in directory.all().filter(|(_, database)| !database.is_incomplete()) {
            let Some(layout) = SimLayout::known(host, database.layout) else { continue };
            _ = layout.abort_abandoned().await;
            if database.is_open() {
                _ = remove_expired(host, &layout, purged.entry(database.layout).or_default()).await;
            }
        }
    }
}

async fn split(host: Host) {
    let mut splitter = Splitter::default();
    loop {
        sleep(400).await;
        splitter.tick(&host).await;
    }
}

async fn remove_expired(
    host: Host,
    layout: &(dyn Layout + 'static),
    purged: &mut BTreeMap<kotoba_db_cluster::placement::PartitionId, kotoba_db_cluster::txn::Timestamp>,
) -> Result<(), ClusterError> {
    if layout.retention()?.period.is_none() {
        return Ok(());
    }
    layout
        .change_retention(|retention, now| {
            retention.advance_up_to(
                with(|world| world.archive_hold(layout.database())),
                now,
                &TimeAnchors::default(),
            );
            Ok(())
        })
        .await?;
    for partition in layout.partitions() {
        Jobs::on(&host).collect(layout, partition, layout.retention()?.horizon()).await?;
    }
    Jobs::on(&host).purge(layout, purged).await.map(drop)
}

impl Node for Host {
    fn elapsed(&self) -> Duration {
        Duration::from_millis(with(|world| world.time))
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(sleep(duration.as_millis() as u64))
    }

    fn now(&self) -> Now {
        with(|world| Now {
            unix: UNIX_START + world.time / 1_000 + world.nodes[self.0].clock_error,
            uptime: Some(world.cluster.controls[&DatabaseId::DEFAULT].state.reserved),
        })
    }

    fn refresh_uptime(&self) -> Pending<'_, u64> {
        Box::pin(self.call(|world| Ok(world.issue_timestamp(DatabaseId::DEFAULT)?.0)))
    }

    fn settings(&self) -> Settings {
        let profile = with(|world| world.profile);
        Settings {
            level: FeatureLevel::CURRENT,
            request_timeout: Duration::from_millis(REQUEST_TIMEOUT),
            long_timeout: Duration::from_millis(6 * REQUEST_TIMEOUT),
            keep_dropped: Duration::from_millis(profile.keep_dropped),
            default_retention: profile.retention.map(Duration::from_millis),
            has_archive: profile.has_archive,
            clones: profile.slow_founders.is_some(),
            // Only the write rate counts, because the simulated stores have no size.
            split: profile.split_window.map(|window| SplitPolicy {
                window: Duration::from_millis(window),
                bytes: 0,
                writes_per_second: 1,
            }),
        }
    }

    fn leads(&self) -> bool {
        with(|world| world.time < world.nodes[self.0].leads_until)
    }

    fn directory(&self) -> Arc<Directory> {
        with(|world| Arc::clone(world.view(self.0)))
    }

    fn directory_changed(&self, version: u64) -> BoxFuture<'_, ()> {
        Box::pin(until(move |world| world.view(self.0).version() != version))
    }

    fn catch_up(&self) -> Pending<'_, ()> {
        let node = self.0;
        Box::pin(self.call(move |world| {
            world.catch_up(node);
            Ok(())
        }))
    }

    fn announce(&self, _: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let notify = |world: &mut World| {
                let reached =
                    Vec::from_iter((0..NODES).filter(|node| world.time >= world.nodes[*node].lags_until));
                reached.into_iter().for_each(|node| world.catch_up(node));
                Ok(())
            };
            _ = self.send(notify).await;
        })
    }

    fn change<'a>(&'a self, edit: DirectoryEdit<'a>) -> Pending<'a, Result<(), DatabaseRefusal>> {
        Box::pin(async move {
            loop {
                self.catch_up().await?;
                let (meta, directory, node) =
                    (with(|world| world.cluster.meta.state().clone()), self.directory(), self.0);
                let command = edit(&meta, &directory);
                if let Err(refusal) = directory.check(&meta, &command) {
                    return Ok(Err(refusal));
                }
                let change =
                    DirectoryChange { read: directory.version(), writer: with(World::next_serial), command };
                let commit =
                    move |world: &mut World| Ok((world.change_directory(&change), world.catch_up(node)).0);
                if self.call(commit).await? {
                    return Ok(Ok(()));
                }
            }
        })
    }

    fn steady_nodes(&self) -> Option<SteadyNodes> {
        let meta = with(|world| world.cluster.meta.state().clone());
        let peers = Vec::from_iter(meta.voting().map(|(peer, _)| peer));
        let room = Capacity { spare_bytes: u64::MAX, ..Capacity::default() };
        let capacities = Capacities(peers.iter().map(|peer| (*peer, room)).collect());
        Some(SteadyNodes { peers, replication_factor: meta.replication_factor, capacities })
    }

    fn is_fit(&self, _: PeerId) -> bool {
        true
    }

    fn place(&self, meta: &MetaState, partitions: u32, source: Option<Origin>) -> NewLayout {
        NewLayout { voters: Plan::with_absent(meta, &[].into()).place_database(partitions, |_| true), source }
    }

    fn layout(&self, id: LayoutId) -> Option<Arc<dyn Layout>> {
        Some(Arc::new(SimLayout::known(*self, id)?))
    }

    fn is_open(&self, id: DatabaseId) -> bool {
        self.directory().is_open(id)
    }

    fn inherit_roles(&self, _: DatabaseId) -> Pending<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn archive_dropped(&self, id: DatabaseId) -> Pending<'_, ()> {
        Box::pin(archive::flush(*self, id))
    }

    fn probe<'a>(&'a self, _: CopyPhase, work: Pending<'a, bool>) -> Pending<'a, bool> {
        with(|world| world.strike(self.0, 30 * world.profile.pauses));
        work
    }
}
