//! What each database must contain, and the checks against that. Every written value is unique.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use kotoba_db_cluster::{
    placement::database::{DatabaseCommand, DatabaseId, Directory, LayoutId},
    storage::graph_store::{KeyRange, Order, ReadView as _},
    txn::Timestamp,
};

use super::{World, cluster::Cluster};
use crate::{check::Verdict, situations::Situation, transactions::cluster::intact};

/// Names a node.
pub(super) type Key = u64;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    Create(Key),
    Set(Key, String),
    Delete(Key),
    Link(Key, Key, String),
}

/// An effect in the serial order: a commit at a timestamp of its own precedes the writes at a partition's clock.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) at: Timestamp,
    pub(super) is_at_clock: bool,
    pub(super) serial: u64,
    pub(super) effect: Effect,
}

/// The nodes with their values, and the edges with theirs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Graph {
    pub(super) nodes: BTreeMap<Key, Option<String>>,
    pub(super) edges: BTreeSet<(Key, Key, String)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    pub(super) versions: BTreeSet<Version>,
    source: Option<DatabaseId>,
    /// It was created to replace another database.
    is_successor: bool,
    pub(super) is_automatic: bool,
    /// Values that an erasure has reported as gone from it.
    erased: BTreeSet<String>,
    dropped_at: Option<u64>,
    /// An admin has allowed its purge before its time.
    pub(super) may_be_purged: bool,
}

#[derive(Default)]
pub(super) struct Reference {
    /// Purged databases too.
    pub(super) databases: BTreeMap<DatabaseId, Contents>,
    layouts: BTreeSet<LayoutId>,
    /// The timestamp of each operation that has committed.
    pub(super) commits: BTreeMap<u64, Timestamp>,
    /// The nodes whose erasure has begun in some database. That has no place in the serial order, so they are not compared.
    pub(super) erasing: BTreeSet<Key>,
    /// The names that an admin has replaced with `discardLaterWrites`.
    pub(super) discarded: BTreeSet<String>,
}

impl Effect {
    pub(super) fn concerns(&self, key: Key) -> bool {
        match *self {
            Self::Create(own) | Self::Set(own, _) | Self::Delete(own) => own == key,
            Self::Link(source, target, _) => source == key || target == key,
        }
    }

    pub(super) fn value(&self) -> Option<&String> {
        if let Self::Set(_, value) | Self::Link(.., value) = self { Some(value) } else { None }
    }
}

impl Reference {
    /// Tracks which partition counts are stated. `new` is the id of a database that the command has created.
    pub(super) fn on_command(&mut self, command: &DatabaseCommand, new: DatabaseId) {
        let (id, is_automatic) = match *command {
            DatabaseCommand::CreateAutomatic { .. } => (new, true),
            DatabaseCommand::Stage { is_automatic, .. } => (new, is_automatic),
            DatabaseCommand::SetAutomatic(id, is_automatic) => (id, is_automatic),
            DatabaseCommand::Repartition(id, _) => (id, false),
            _ => return,
        };
        self.of(id).is_automatic = is_automatic;
    }

    pub(super) fn of(&mut self, id: DatabaseId) -> &mut Contents {
        self.databases.entry(id).or_default()
    }

    /// A strong read has every version that was committed before it began, and equals the serial order at its snapshot.
    pub(super) fn check_read(
        &mut self,
        id: DatabaseId,
        snapshot: Timestamp,
        due: Option<Timestamp>,
        mut found: Graph,
    ) -> Verdict {
        ensure!(
            due < Some(snapshot),
            RealTime,
            "a read of database {id} at {snapshot} began after a commit at {due:?}"
        );
        crate::probe::result(format_args!("{id} {found:?}"));
        let mut graph = Graph::default();
        for version in self.of(id).versions.iter().take_while(|version| version.at < snapshot) {
            match version.effect.clone() {
                Effect::Create(key) => _ = graph.nodes.insert(key, None),
                Effect::Set(key, value) => _ = graph.nodes.insert(key, Some(value)),
                Effect::Link(source, target, value) => _ = graph.edges.insert((source, target, value)),
                Effect::Delete(key) => graph.remove(key),
            }
        }
        for key in &self.erasing {
            [&mut graph, &mut found].into_iter().for_each(|graph| graph.remove(*key));
        }
        ensure!(
            found == graph,
            Serializability,
            "database {id} has {found:?} at {snapshot}, and must have {graph:?}"
        );
        Ok(())
    }

    /// Values are gone from every database that the erasure has not reported. One that is newer than the erasure has what its source had.
    pub(super) fn on_erased(
        &mut self,
        values: &[String],
        before: &Directory,
        after: &Directory,
        held_by: &[DatabaseId],
    ) {
        let mut clean = BTreeSet::new();
        for (id, _) in after.all().filter(|(id, _)| !held_by.contains(id)) {
            if before.get(id).is_some() || self.of(id).source.is_none_or(|source| clean.contains(&source)) {
                clean.insert(id);
                self.of(id).erased.extend(values.iter().cloned());
            }
        }
    }

    /// Searches the rows of each database's current layout for the bytes of erased values.
    pub(super) fn check_erasures(&self, cluster: &Cluster) -> Verdict {
        for (id, database) in cluster.directory().all().filter(|(_, database)| !database.is_incomplete()) {
            let Some(erased) = self.databases.get(&id).map(|it| &it.erased).filter(|it| !it.is_empty())
            else {
                continue;
            };
            let own = cluster.partitions.iter().filter(|(group, _)| LayoutId::of(**group) == database.layout);
            for (group, partition) in own {
                let mut left = None;
                intact(partition.leader.store.scan(
                    &KeyRange::prefix(&[]),
                    Order::Ascending,
                    &mut |_, row| {
                        let row = String::from_utf8_lossy(row);
                        left = left.or(erased.iter().find(|value| row.contains(*value)));
                        ControlFlow::Continue(())
                    },
                ));
                ensure!(
                    left.is_none(),
                    Invariant,
                    "{group} of database {id} still has the erased value {left:?}"
                );
            }
        }
        Ok(())
    }

    /// Whether a database is a branch of another, or of its branches, and no replacement has changed that lineage.
    fn descends(&self, id: DatabaseId, ancestor: DatabaseId) -> bool {
        let chain = Vec::from_iter(std::iter::successors(self.databases[&id].source, |id| {
            self.databases.get(id)?.source
        }));
        let is_settled = self.databases.iter().all(|(other, it)| *other == id || !it.is_successor);
        is_settled && chain.contains(&ancestor)
    }
}

impl Graph {
    fn remove(&mut self, key: Key) {
        self.nodes.remove(&key);
        self.edges.retain(|(source, target, _)| *source != key && *target != key);
    }
}

impl World {
    /// Follows one change of the directory.
    pub(super) fn check_transition(&mut self, before: &Directory, after: &Directory) -> Verdict {
        let reference = &mut self.reference;
        for (id, _) in after.layouts().filter(|(id, _)| before.partitions(*id).is_none()) {
            ensure!(reference.layouts.insert(id), Invariant, "the id of layout {} is used again", id.0);
        }
        for (id, database) in after.all() {
            let failure = database.failure.as_deref().unwrap_or_default();
            ensure!(
                !failure.contains("digest") && !failure.contains("damaged"),
                Invariant,
                "a copy of {id} is wrong: {failure}"
            );
            let Some(earlier) = before.get(id) else {
                let source = database
                    .copy
                    .as_ref()
                    .and_then(|copy| copy.source.layout())
                    .map(|layout| after.owner(layout));
                let erased = source.map(|source| reference.of(source).erased.clone()).unwrap_or_default();
                let is_successor = database.lineage.replacement.is_some();
                reference
                    .databases
                    .insert(id, Contents { source, erased, is_successor, ..Contents::default() });
                continue;
            };
            let contents = reference.of(id);
            contents.dropped_at = database.kept_until.and(contents.dropped_at.or(Some(self.time)));
            match earlier
                .copy
                .as_ref()
                .filter(|copy| database.copy.is_none() && database.layout == copy.target)
            {
                Some(copy)
                    if let Some((layout, below)) = copy.source.layout().zip(copy.source.branch_point())
                        && database.failure.is_none() =>
                {
                    let inherited =
                        reference.of(before.owner(layout)).versions.iter().filter(|it| it.at.0 < below);
                    reference.of(id).versions = inherited.cloned().collect();
                    self.situations.count(Situation::Branched);
                }
                Some(_) if earlier.layout != database.layout => {
                    self.situations.count(Situation::Repartitioned);
                }
                _ => {}
            }
            let committed = database
                .lineage
                .replacement
                .filter(|it| it.is_committed && earlier.lineage.replacement != Some(*it));
            if let Some(target) = committed.map(|replacement| replacement.target) {
                self.situations.count(Situation::Replaced);
                let is_guarded =
                    reference.descends(id, target) && !reference.discarded.contains(&database.name);
                let is_erased =
                    |version: &&Version| reference.erasing.iter().any(|key| version.effect.concerns(*key));
                let [old, new] = [target, id].map(|id| &reference.databases[&id].versions);
                let lost = old.difference(new).find(|version| is_guarded && !is_erased(version));
                ensure!(
                    lost.is_none(),
                    LostAcknowledgements,
                    "database {id} replaces {target} without its {lost:?}"
                );
            }
        }
        for (id, database) in
            before.iter().filter(|(id, it)| after.get(*id).is_none() && it.kept_until.is_some())
        {
            self.situations.count(Situation::DatabasePurged);
            let (contents, keep) = (reference.of(id), self.profile.keep_dropped);
            let kept = self.time - contents.dropped_at.unwrap_or_default();
            ensure!(
                contents.may_be_purged || kept + 10 >= keep,
                LostAcknowledgements,
                "database {id} ({}) was purged {kept} ms after its drop, and must be kept for {keep}",
                database.name
            );
        }
        Ok(())
    }

    /// The directories that were the latest at some time since `begun`.
    pub(super) fn directories_since(&self, begun: u64) -> impl Iterator<Item = &Directory> {
        let all = &self.cluster.directories;
        all[all.partition_point(|(since, _)| *since < begun).saturating_sub(1)..]
            .iter()
            .map(|(_, directory)| &**directory)
    }
}
