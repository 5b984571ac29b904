//! Admins: they create, copy, replace, drop and erase, and may leave any job to the meta group's leader.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::placement::database::{DatabaseCommand, DatabaseId, DatabaseOptions, PartitionCount};
use kotoba_error::ClusterError;
use kotoba_jobs::{
    Jobs, Layout, Node as _, Origin, Successor,
    erasure::{Erasure, Request, Target},
};

use super::{
    CLIENTS,
    client::{Client, KEYS, NAMES, node_cid, transact},
    executor::with,
    layout::SimLayout,
    network::REQUEST_TIMEOUT,
    node::Host,
    reference::{Effect, Key},
    settle,
};
use crate::{situations::Situation, trace::Kind};

/// Operations of each admin.
const OPERATIONS: u32 = 5;
/// A database's name is also the name of its backup's folder.
const INVALID_NAMES: [&str; 4] = ["a/b/c", "a\\b", "ab", "a b"];

/// Creates the first database, and fills it and the default one.
pub(super) async fn prepare() {
    let (mut client, jobs) = (Client::new(CLIENTS + 2), Jobs::on(&Host(0)));
    _ = jobs.create(NAMES[0], partition_count(&client), None, DatabaseOptions::default()).await;
    _ = jobs.finish(DatabaseId(1)).await;
    if has_splits() {
        _ = jobs.propose(DatabaseCommand::SetAutomatic(DatabaseId::DEFAULT, true)).await;
    }
    for name in [NAMES[0], NAMES[2]] {
        let Some(layout) = client.open(Host(0), name).await else { continue };
        for key in 0..KEYS as Key {
            client.write(&layout, Effect::Create(key)).await;
        }
        for _ in 0..4 {
            transact(&layout, client.key(), client.key(), client.below(2) == 0).await;
        }
    }
}

pub(super) async fn work(id: u32) {
    let admin = Client::new(id);
    for _ in 0..OPERATIONS {
        admin.think(3_000).await;
        let host = admin.host();
        // An error leaves the outcome unknown, like a crash.
        _ = host.run(operate(&admin, host)).await;
    }
    admin.think(3_000).await;
}

async fn operate(admin: &Client, host: Host) -> Result<(), ClusterError> {
    let (jobs, name, partitions) = (Jobs::on(&host), admin.name().to_lowercase(), partition_count(admin));
    let (kind, options) = (admin.below(16), DatabaseOptions::default());
    with(|world| world.log(Kind::Client, host.0, format_args!("admin operation {kind} on {name}")));
    let Some(layout) = admin.open(host, &name).await else {
        let directory = host.directory();
        let dropped = directory.iter().rfind(|(_, it)| it.name == name && it.kept_until.is_some());
        let id = match dropped {
            Some((id, _)) if kind < 4 => jobs.propose(DatabaseCommand::Undrop(id)).await.map(|_| id)?,
            Some((id, database)) if kind < 7 => {
                with(|world| world.reference.of(id).may_be_purged = true);
                return jobs.propose(DatabaseCommand::Purge(id, database.epoch)).await.map(drop);
            }
            _ => {
                let origin = origin(admin, host).await?;
                _ = jobs.create(&name, partitions, origin, options).await?;
                host.directory().named(&name).unwrap_or_default()
            }
        };
        return jobs.finish(id).await;
    };
    let id = layout.database();
    match kind {
        0 => {
            let name = INVALID_NAMES[admin.below(INVALID_NAMES.len())];
            let is_refused = jobs.create(name, partitions, None, options).await?.is_err();
            with(|world| world.require(verdict!(is_refused, Invariant, "a database is named {name}")));
        }
        1..4 if has_splits() => _ = jobs.propose(DatabaseCommand::SetAutomatic(id, kind == 1)).await?,
        1..6 => _ = jobs.repartition(&layout, partitions.count).await?,
        6..9 => erase(admin, &layout).await?,
        9..13 => {
            let (origin, discards_later_writes) = (origin(admin, host).await?, admin.below(6) == 5);
            with(|world| world.reference.discarded.extend(discards_later_writes.then_some(name)));
            let successor =
                Successor { partitions, origin, options: &|options| options, discards_later_writes };
            _ = jobs.stage(id, successor).await?;
        }
        _ => {
            let destroys = admin.below(4) == 3;
            with(|world| world.reference.of(id).may_be_purged |= destroys);
            jobs.drop_database(id, destroys).await?;
            jobs.finish(id).await?;
        }
    }
    Ok(())
}

fn has_splits() -> bool {
    with(|world| world.profile.split_window.is_some())
}

fn partition_count(admin: &Client) -> PartitionCount {
    PartitionCount { count: 1 + admin.below(3) as u32, is_automatic: has_splits() && admin.below(4) > 0 }
}

/// Mostly a branch of some database, as it is now.
async fn origin(admin: &Client, host: Host) -> Result<Option<Origin>, ClusterError> {
    match admin.open(host, &admin.name()).await.filter(|_| admin.below(5) < 4) {
        Some(source) => (&source as &dyn Layout).branch_origin(None).await.map(Some),
        None => Ok(None),
    }
}

async fn erase(admin: &Client, layout: &SimLayout) -> Result<(), ClusterError> {
    let (jobs, id, key, keeps_current) =
        (Jobs::on(&layout.host), layout.database(), admin.key(), admin.below(4) == 3);
    let (before, mut values) = with(|world| {
        world.reference.erasing.insert(key);
        let effects = world.reference.of(id).versions.iter().map(|version| &version.effect);
        let erased =
            effects.filter(|it| it.concerns(key) && (!keeps_current || matches!(it, Effect::Set(..))));
        let values = Vec::from_iter(erased.filter_map(Effect::value).cloned());
        (world.cluster.directory(), values)
    });
    values.pop_if(|_| keeps_current);
    let request = Request { targets: [Target::Identity(*node_cid(key).digest())].into(), keeps_current };
    let resolved = jobs.resolve_targets(layout, &request).await?;
    let erasure = Erasure { calls: BTreeMap::from([(request, resolved)]), wait: Duration::from_secs(5) };
    with(|world| world.open_erasures += 1);
    jobs.erase(layout, &erasure).await?;
    let others = jobs.erase_derived(id, &erasure).await?;
    with(|world| {
        world.open_erasures -= 1;
        let marks = world.cluster.retention(id).erasing.len();
        world.require(verdict!(marks <= world.open_erasures, Bounds, "an erasure leaves its mark in {id}"));
    });
    let held_by = Vec::from_iter(others.held_by.into_iter().map(|(id, _)| id));
    with(|world| {
        world.situations.count(Situation::Erased);
        world.log(
            Kind::Client,
            layout.host.0,
            format_args!("node {key} is erased in {id}, and held by {held_by:?}"),
        );
        world.archive.erased.entry(id).or_default().extend(values.clone());
        world.reference.on_erased(&values, &before, &world.cluster.directory(), &held_by);
        world.require(world.reference.check_erasures(&world.cluster));
    });
    Ok(())
}

/// Without faults, a repartitioning must succeed.
pub(super) async fn repartition_in_quiet() {
    let (admin, directory) = (Client::new(CLIENTS + 2), || with(|world| world.cluster.directory()));
    // An automatic repartitioning would make the database busy.
    with(|world| world.profile.split_window = None);
    super::executor::sleep(REQUEST_TIMEOUT).await;
    settle().await;
    let before = directory();
    let (id, database) =
        before.all().filter(|(_, it)| it.is_open()).last().expect("the default database is open");
    _ = Host(0).catch_up().await;
    let layout = SimLayout::known(Host(0), database.layout).expect("the node has caught up");
    let begun = Jobs::on(&Host(0)).repartition(&layout, 1 + admin.below(3) as u32).await;
    settle().await;
    let after = directory().get(id).cloned();
    let has_switched = after.as_ref().is_some_and(|after| after.layout != database.layout);
    let verdict =
        verdict!(has_switched, Liveness, "a repartitioning without faults has failed: {begun:?}, {after:?}");
    with(|world| world.require(verdict));
}
