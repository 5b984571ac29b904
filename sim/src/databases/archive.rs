//! The archive: an object store that loses objects, the production archivers, and restores of the times that it offers.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    path::Path,
    sync::Arc,
    time::Duration,
};

use kotoba_archive::{
    Archiver, CHECKPOINT, Catalog, Chore, Cutoff, Folder, Kind as SegmentKind, LayoutSource, Metadata,
    Pending, Store, Sweeper, Upkeep,
};
use kotoba_db_cluster::{
    graph::{Block, Value, archive::Version},
    placement::{TimeAnchors, database::DatabaseId},
    txn::Timestamp,
};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_jobs::{Layout as _, Node as _};

use super::{
    World,
    executor::{sleep, with},
    layout::SimLayout,
    node::Host,
    reference::{Graph, Key},
};
use crate::{
    check::{Verdict, Violation},
    choice::Topic,
    situations::Situation,
    trace::Kind,
    transactions::cluster::intact,
};

const ROUND_INTERVAL: u64 = 400;
const FULL_BACKUP_INTERVAL: Duration = Duration::from_secs(6);

#[derive(Default)]
pub(super) struct Archive {
    objects: BTreeMap<String, Vec<u8>>,
    /// The databases that have lost an object.
    damaged: BTreeSet<DatabaseId>,
    /// What each database's archiver still has to read.
    holds: BTreeMap<DatabaseId, Timestamp>,
    /// The archiver that has written all of a database's objects, and knows that. Otherwise an object may be referred to by none, and
    /// the checkpoint may be an outdated one.
    sole_writers: BTreeMap<DatabaseId, Option<u64>>,
    /// The end of each period that was seen to be restorable, and whether only a checkpoint may have had that.
    offered: BTreeSet<(DatabaseId, Timestamp, bool)>,
    /// The values that were erased in each database.
    pub(super) erased: BTreeMap<DatabaseId, Vec<String>>,
}

impl World {
    /// A hold is known only to the archiver's node, and ends when that falls far behind.
    pub(super) fn archive_hold(&mut self, id: DatabaseId) -> Option<Timestamp> {
        let is_held = self.profile.has_archive && !self.fault(Topic::Compaction, 150);
        is_held.then(|| self.archive.holds.get(&id).copied().unwrap_or_default())
    }
}

/// The object store as a node reaches it. Without a node, a request takes no time.
#[derive(Debug)]
struct Bucket {
    host: Option<Host>,
    id: u64,
}

impl Bucket {
    fn folder(host: Option<Host>, id: DatabaseId) -> Folder {
        Folder::new(Arc::new(Self { host, id: with(World::next_serial) }), "cluster", id)
    }

    fn request<'a, T: Send + 'static>(
        &self,
        serve: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) -> T + Send + 'static,
    ) -> Pending<'a, T> {
        let serve = |world: &mut World| Ok(serve(&mut world.archive.objects));
        match self.host {
            Some(host) => Box::pin(host.send(serve)),
            None => Box::pin(std::future::ready(with(serve))),
        }
    }
}

impl Store for Bucket {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Pending<'a, ()> {
        Box::pin(async move {
            let (id, key) = (folder_of(key), key.to_owned());
            let was_sole = with(|world| {
                world.log(Kind::Disk, self.host.map_or(0, |host| host.0), format_args!("writes {key}"));
                world.archive.sole_writers.insert(id, None).is_none_or(|writer| writer == Some(self.id))
            });
            self.request(|objects| _ = objects.insert(key, bytes)).await?;
            with(|world| world.archive.sole_writers.insert(id, was_sole.then_some(self.id)));
            Ok(())
        })
    }

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        let key = key.to_owned();
        self.request(move |objects| objects.get(&key).cloned())
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        visit: &'a mut (dyn FnMut(&str, u64) + Send),
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            for (key, size) in self
                .request(|objects| Vec::from_iter(objects.iter().map(|(key, it)| (key.clone(), it.len()))))
                .await?
            {
                let name = key.strip_prefix(folder).and_then(|rest| rest.strip_prefix('/'));
                name.filter(|name| *name > after).into_iter().for_each(|name| visit(name, size as u64));
            }
            Ok(())
        })
    }

    fn folders<'a>(&'a self, _: &'a str) -> Pending<'a, Vec<String>> {
        self.request(|objects| {
            Vec::from_iter(BTreeSet::from_iter(objects.keys().map(|key| folder_of(key).to_string())))
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        let key = key.to_owned();
        with(|world| world.situations.count(Situation::ArchiveExpired));
        self.request(move |objects| _ = objects.remove(&key))
    }
}

fn folder_of(key: &str) -> DatabaseId {
    DatabaseId(key.split('/').nth(1).and_then(|id| id.parse().ok()).expect("a key has its database's id"))
}

async fn source(host: Host, id: DatabaseId) -> Result<LayoutSource, ClusterError> {
    let layout = SimLayout::known(host, id.home()).ok_or(ClusterError::NoLeader)?.current().await;
    let partitions = layout.partition_count();
    let describe = Box::new(move |registers| Ok(Metadata { partitions, registers, ..Metadata::default() }));
    Ok(LayoutSource { node: Arc::new(host), layout: Arc::new(layout), describe })
}

/// Archives all databases while the node leads, and restores one of their times after each round.
pub(super) async fn run(host: Host) {
    while with(|world| world.profile.has_archive) {
        sleep(100).await;
        let archiving = async {
            let mut archivers = BTreeMap::new();
            while host.leads() {
                sleep(ROUND_INTERVAL).await;
                for (id, _) in host.directory().all().filter(|(_, database)| database.is_open()) {
                    // The next round repeats what fails.
                    _ = round(host, id, &mut archivers).await;
                    let verdict = sample(id).await;
                    with(|world| world.require(verdict));
                }
            }
        };
        host.run(archiving).await;
    }
}

async fn round(
    host: Host,
    id: DatabaseId,
    archivers: &mut BTreeMap<DatabaseId, (Archiver, Upkeep, Sweeper)>,
) -> Result<(), ClusterError> {
    let (archiver, upkeep, sweeper) = match archivers.entry(id) {
        Entry::Occupied(running) => running.into_mut(),
        Entry::Vacant(new) => {
            let archiver = Archiver::resume(Bucket::folder(Some(host), id), id.to_string()).await?;
            let sweeper = Sweeper::new(archiver.folder.clone());
            new.insert((archiver, Upkeep::new(Duration::from_millis(ROUND_INTERVAL / 4)), sweeper))
        }
    };
    let source = source(host, id).await?;
    archiver.archive_changes(&source).await?;
    with(|world| {
        world.archive.holds.insert(id, archiver.oldest_needed());
        if world.fault(Topic::Disk, world.profile.lost_objects) {
            lose_object(world, id);
        }
    });
    loop {
        let (began, now, directory) = (host.elapsed(), host.now().unix, host.directory());
        let situation = kotoba_archive::Situation {
            through: archiver.through(),
            base: archiver.base(Duration::from_secs(now), FULL_BACKUP_INTERVAL),
            directory: id.is_default().then(|| directory.version()),
        };
        let Some(chore) = upkeep.next(began, situation) else { return Ok(()) };
        let keep = Duration::from_millis(with(|world| world.profile.archive_keep));
        let cutoff = Cutoff::new(keep, source.layout.known_timestamp(), &TimeAnchors::default(), now);
        let done = match chore {
            Chore::Audit => archiver.audit().await.map(|loss| check_loss(id, loss.as_ref())),
            Chore::FullBackup => archiver.take_full_backup(&source).await.map(drop),
            Chore::Expiry => {
                async { Catalog::read(archiver.folder.clone()).await?.expiry(cutoff).run(&|| ()).await }.await
            }
            Chore::Sweep => sweeper.sweep(&source, &|id| directory.is_purged(id), Some(cutoff)).await,
        };
        done.inspect_err(|_| upkeep.on_failure(chore, began..host.elapsed()))?;
        upkeep.on_success(chore, situation, began..host.elapsed());
    }
}

/// An archiver that another has overtaken may miss what that one has expired.
fn check_loss(id: DatabaseId, loss: Option<&ClusterError>) {
    with(|world| {
        let may_miss = world.archive.damaged.contains(&id) || world.archive.sole_writers[&id].is_none();
        world.require(verdict!(
            loss.is_none() || may_miss,
            Invariant,
            "database {id} has lost nothing, and {loss:?}"
        ));
    });
}

fn lose_object(world: &mut World, id: DatabaseId) {
    let own = Vec::from_iter(world.archive.objects.keys().filter(|key| folder_of(key) == id).cloned());
    if !own.is_empty() {
        let key = &own[own.len() - 1 - world.choices.below(Topic::Disk, 1, own.len() as u64) as usize];
        world.log(Kind::Fault, 0, format_args!("{key} is lost"));
        world.archive.objects.remove(key);
        world.archive.damaged.insert(id);
        if key.ends_with(CHECKPOINT) {
            world.archive.sole_writers.insert(id, None);
        }
    }
}

/// Makes all that a database has committed restorable.
pub(super) async fn flush(host: Host, id: DatabaseId) -> Result<(), ClusterError> {
    if with(|world| world.profile.has_archive) {
        let archiver = Archiver::resume(Bucket::folder(Some(host), id), id.to_string()).await?;
        archiver.flush(&source(host, id).await?, &|_| ()).await?;
    }
    Ok(())
}

/// Restores the end of the last period, or a time within it.
async fn sample(id: DatabaseId) -> Verdict {
    let catalog = intact(Catalog::read(Bucket::folder(None, id)).await);
    let Some((first, last)) = catalog.periods().pop() else { return Ok(()) };
    let back = with(|world| {
        world.archive.offered.insert((id, last.end, last.kind == SegmentKind::Idle));
        world.choices.below(Topic::ReadMode, 1, 3) * (last.end.0 - first.end.0) / 3
    });
    restore(&catalog, Some(Timestamp(last.end.0 - back)), None).await.map(drop)
}

/// Every time that was offered can be restored until it expires. After a flush, so can the present, and nothing that was erased.
pub(super) async fn audit() {
    let directory = with(|world| world.cluster.directory());
    for (id, _) in directory.all().filter(|(_, it)| it.is_open() && with(|world| world.profile.has_archive)) {
        let verdict = audit_database(id).await;
        with(|world| world.require(verdict));
    }
}

/// Returns the offered times that can be restored. `verify` must report why any other cannot.
async fn check_offered(id: DatabaseId) -> Result<Vec<Timestamp>, Violation> {
    let catalog = intact(Catalog::read(Bucket::folder(None, id)).await);
    let (is_damaged, has_sole_writer, mut offered) = with(|world| {
        let cutoff = intact(world.issue_timestamp(id)).0.saturating_sub(world.profile.archive_keep * 1_000);
        let Archive { damaged, sole_writers, offered, .. } = &world.archive;
        let has_sole_writer = sole_writers.get(&id).is_some_and(Option::is_some);
        let kept = offered
            .iter()
            .filter(|(of, end, is_idle)| *of == id && end.0 >= cutoff && (has_sole_writer || !is_idle));
        (damaged.contains(&id), has_sole_writer, Vec::from_iter(kept.map(|(_, end, _)| *end)))
    });
    let problems = intact(catalog.verify(&|| ()).await);
    ensure!(
        is_damaged || offered.is_empty() || problems.is_empty(),
        Invariant,
        "the archive of database {id} has lost nothing, and {problems:?}"
    );
    for time in std::mem::take(&mut offered) {
        let is_restored = restore(&catalog, Some(time), None).await?.is_some();
        ensure!(
            is_restored || !has_sole_writer || !problems.is_empty(),
            Invariant,
            "database {id} cannot be restored at {time}, and verifies"
        );
        offered.extend(is_restored.then_some(time));
    }
    Ok(offered)
}

async fn audit_database(id: DatabaseId) -> Verdict {
    let offered = check_offered(id).await?;
    with(|world| {
        world.choices.chance(Topic::Disk, 2, 10 * world.profile.lost_objects).then(|| lose_object(world, id))
    });
    let due = with(|world| world.reference.of(id).versions.last().map(|version| version.at));
    // Collection may overtake the first full backup.
    let mut flushed = flush(Host(0), id).await;
    for _ in 0..2 {
        flushed = if flushed.is_ok() { flushed } else { flush(Host(0), id).await };
    }
    ensure!(flushed.is_ok(), Liveness, "database {id} cannot be archived after the faults: {flushed:?}");
    let catalog = intact(Catalog::read(Bucket::folder(None, id)).await);
    ensure!(
        restore(&catalog, None, due).await?.is_some(),
        Liveness,
        "the present of database {id} cannot be restored"
    );
    let (erased, periods) =
        (with(|world| world.archive.erased.remove(&id).unwrap_or_default()), catalog.periods());
    for time in offered
        .into_iter()
        .filter(|time| periods.iter().any(|(first, last)| (first.end..=last.end).contains(time)))
    {
        let values = restore(&catalog, Some(time), None).await?;
        let left = values.into_iter().flatten().find(|value| erased.contains(value));
        ensure!(
            left.is_none(),
            Invariant,
            "a restore of database {id} at {time} has the erased value {left:?}"
        );
    }
    Ok(())
}

/// Compares a restore with the reference, and returns the values of all its versions. Only a damaged archive may refuse it.
async fn restore(
    catalog: &Catalog,
    as_of: Option<Timestamp>,
    due: Option<Timestamp>,
) -> Result<Option<Vec<String>>, Violation> {
    let (id, mut versions) = (catalog.folder.database, Vec::new());
    let merged = catalog.merge(as_of, Path::new(""), &|| ()).await.and_then(|merged| {
        let mut keep = |version| {
            versions.push(version);
            Ok(())
        };
        merged.merger.finish(&mut keep, &|| ())?;
        Ok(as_of.unwrap_or(catalog.newest()))
    });
    let snapshot = match merged {
        Ok(snapshot) => snapshot,
        Err(error) => {
            let is_excused = with(|world| world.archive.damaged.contains(&id))
                && matches!(error.code(), ErrorCode::Backup | ErrorCode::Usage);
            return verdict!(is_excused, LostAcknowledgements, "database {id} at {as_of:?}: {error}")
                .map(|()| None);
        }
    };
    let (graph, values) = graph_of(versions);
    with(|world| {
        world.situations.count(Situation::ArchiveRestored);
        world.reference.check_read(id, snapshot, due, graph).map(|()| Some(values))
    })
}

/// The latest state of some versions, and all their values.
fn graph_of(mut versions: Vec<Version>) -> (Graph, Vec<String>) {
    versions.sort_by_key(|version| version.index);
    let (mut latest, mut values) = (BTreeMap::new(), Vec::new());
    for version in versions {
        let properties = intact(Block::decode(&version.block)).into_properties();
        let key = if let Some(Value::Int(key)) = properties.get("k") { Some(*key as Key) } else { None };
        let value =
            if let Some(Value::String(value)) = properties.get("v") { Some(value.clone()) } else { None };
        values.extend(value.clone());
        latest.insert(version.identity(), (version.node(), intact(version.outline()), key, value));
    }
    latest.retain(|_, (_, outline, ..)| !outline.is_deletion);
    let mut graph = Graph::default();
    let key_of =
        |node, generation| latest.get(&node).filter(|it| it.1.generation == generation).and_then(|it| it.2);
    for (source, outline, key, value) in latest.values().cloned() {
        graph.nodes.extend(key.map(|key| (key, value.clone())));
        let ends = outline
            .endpoints
            .and_then(|it| key_of(source, it.source_generation).zip(key_of(it.target, it.target_generation)));
        graph.edges.extend(ends.zip(value).map(|((source, target), value)| (source, target, value)));
    }
    (graph, values)
}
