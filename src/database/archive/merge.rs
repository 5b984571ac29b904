//! Merges the records of segments into the versions of a snapshot, with two external sorts.
//!
//! The archive has versions that the cluster has since erased, collected or purged. The first sort brings each node together with
//! its outgoing edges, newest versions first, and keeps the unbroken end of each history. The second joins edges with their targets.

use std::{
    collections::BTreeMap,
    fmt::Display,
    ops::Range,
    path::{Path, PathBuf},
};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    Cid,
    archive::{Outline, Record, Version},
    numeric_id,
};
use kotoba_store::sort::{SortLimits, Sorted, Sorter};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{format::Head, unusable};

/// Records between two reports of progress.
const PROGRESS_RECORDS: u64 = 1 << 14;

pub struct Merger {
    dir: PathBuf,
    snapshot: Timestamp,
    horizon: Timestamp,
    last_index: u64,
    next_id: u64,
    by_source: Sorter,
    removals: BTreeMap<Cid, Removal>,
    users: BTreeMap<u64, String>,
}

/// What the partitions of a restore need beside the versions.
#[derive(Debug)]
pub struct Summary {
    pub clock: Timestamp,
    /// The lowest timestamp that can be read, if any version has lost its predecessors.
    pub horizon: Option<Timestamp>,
    /// Above the serial numbers of all ids, also of the entities that are gone.
    pub next_id: u64,
    pub users: BTreeMap<u64, String>,
    /// Entities whose state at the snapshot was erased later.
    pub erased: u64,
}

/// Takes the versions of a restore, in any order.
type Writer<'w> = &'w mut dyn FnMut(Version) -> Result<(), ClusterError>;

/// Which versions of an entity are gone.
#[derive(Default)]
struct Removal {
    below_index: u64,
    below_timestamp: Timestamp,
    /// The versions below this index were erased together with the entity.
    deleted_below: u64,
    survivor: Option<Version>,
}

impl Removal {
    fn covers(&self, version: &Version) -> bool {
        version.index < self.below_index || version.timestamp < self.below_timestamp
    }
}

/// Which edges belong to a node.
#[derive(Clone, Serialize, Deserialize)]
struct Lifetime {
    node: Cid,
    generations: Range<u64>,
    /// Earlier edges are those of a purged node with the same content.
    floor: Timestamp,
}

impl Lifetime {
    fn has(&self, node: Cid, generation: u64, edge: &Version) -> bool {
        self.node == node && self.generations.contains(&generation) && edge.timestamp >= self.floor
    }
}

#[derive(Serialize, Deserialize)]
enum JoinRecord {
    Node(Lifetime),
    /// With its target, the generation of that, and its id.
    Edge(Cid, u64, Version, Option<i64>),
}

impl Merger {
    pub(crate) fn new(dir: &Path, snapshot: Timestamp) -> Self {
        let by_source = Sorter::new(dir, SortLimits::DEFAULT);
        Self {
            dir: dir.into(),
            snapshot,
            horizon: Timestamp::ZERO,
            last_index: 0,
            next_id: 0,
            by_source,
            removals: BTreeMap::new(),
            users: BTreeMap::new(),
        }
    }

    /// Takes the erasures among a segment's records, and the versions in a range.
    pub(crate) fn add(
        &mut self,
        records: &[u8],
        range: &Range<Timestamp>,
        head: &Head,
    ) -> Result<(), ClusterError> {
        self.horizon = self.horizon.max(head.horizon.min(range.end));
        for record in Record::decode_all(records) {
            match record? {
                Record::Version(version) if range.contains(&version.timestamp) => {
                    self.push(&version, head.floor)?;
                }
                Record::Version(_) => {}
                Record::User(key, name) => _ = self.users.insert(key, name),
                Record::Survivor(version) => {
                    // A placeholder for the versions that were erased before the archiver could read them.
                    if !range.is_empty() && version.has_lost_predecessors() {
                        let mut placeholder = version.clone();
                        placeholder.index = 0;
                        self.push(&placeholder, Timestamp::ZERO)?;
                    }
                    self.note(&version)?;
                    let removal = self.removals.entry(version.identity()).or_default();
                    if version.outline()?.is_deletion {
                        removal.deleted_below = removal.deleted_below.max(version.index);
                    }
                    if version.index >= removal.below_index {
                        (removal.below_index, removal.survivor) = (version.index, Some(version));
                    }
                }
                Record::Absent(entity, below) => {
                    let removal = self.removals.entry(entity).or_default();
                    removal.below_timestamp = removal.below_timestamp.max(below);
                }
                Record::Removed(entity, index) => {
                    let removal = self.removals.entry(entity).or_default();
                    removal.below_index = removal.below_index.max(index.saturating_add(1));
                }
            }
        }
        Ok(())
    }

    fn note(&mut self, version: &Version) -> Result<(), ClusterError> {
        // The restored log continues above it.
        if version.index > u64::MAX / 2 {
            return Err(unusable(format!(
                "the archive has a version of {} with an impossible log index",
                version.identity()
            )));
        }
        self.last_index = self.last_index.max(version.index);
        self.next_id = self.next_id.max(version.id.map_or(0, numeric_id::serial_after));
        Ok(())
    }

    fn push(&mut self, version: &Version, floor: Timestamp) -> Result<(), ClusterError> {
        self.note(version)?;
        push(
            &mut self.by_source,
            &[version.node().digest(), &version.entity, &(!version.index).to_be_bytes()],
            &(version, floor, version.id),
        )
    }

    /// The highest log index of any version.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    pub fn finish(self, write: Writer<'_>, progress: &dyn Fn()) -> Result<Summary, ClusterError> {
        let mut output = Output {
            write,
            by_target: Sorter::new(&self.dir, SortLimits::DEFAULT),
            source: None,
            clock: self.snapshot,
            is_truncated: false,
            erased: 0,
        };
        let (mut versions, intact) =
            (Input::<(Version, Timestamp, Option<i64>)>::new(self.by_source, progress)?, Removal::default());
        while let Some((Version { entity, .. }, ..)) = versions.next.clone() {
            let identity = Cid::from_digest(entity.last_chunk().copied().unwrap_or_default());
            let mut history =
                std::iter::from_fn(|| versions.next_if(|(version, ..)| version.entity == entity).transpose())
                    .map(|record| record.map(|(version, floor, id)| (with_id(version, id), floor)));
            output.add_entity(
                &mut history,
                self.removals.get(&identity).unwrap_or(&intact),
                self.snapshot,
            )?;
            history.try_for_each(|older| older.map(drop))?;
        }
        drop(versions);

        let Output { write, by_target, clock, is_truncated, erased, .. } = output;
        let (mut joined, mut target) = (Input::new(by_target, progress)?, None);
        while let Some(record) = joined.next_if(|_| true)? {
            match record {
                JoinRecord::Node(lifetime) => target = Some(lifetime),
                JoinRecord::Edge(node, generation, edge, id) => {
                    if target.as_ref().is_some_and(|target| target.has(node, generation, &edge)) {
                        write(with_id(edge, id))?;
                    }
                }
            }
        }
        let horizon = (is_truncated || self.horizon > Timestamp::ZERO).then_some(self.horizon);
        Ok(Summary { clock, horizon, next_id: self.next_id, users: self.users, erased })
    }
}

struct Output<'w> {
    write: Writer<'w>,
    by_target: Sorter,
    /// That of the last node. Its outgoing edges follow.
    source: Option<Lifetime>,
    clock: Timestamp,
    is_truncated: bool,
    erased: u64,
}

impl Output<'_> {
    /// Takes an entity's versions, newest first, each with the floor of its segment.
    fn add_entity(
        &mut self,
        history: &mut dyn Iterator<Item = Result<(Version, Timestamp), ClusterError>>,
        removal: &Removal,
        snapshot: Timestamp,
    ) -> Result<(), ClusterError> {
        let Some((mut oldest, mut floor)) = history.next().transpose()? else { return Ok(()) };
        let (mut outline, survivor) =
            (oldest.outline()?, removal.survivor.as_ref().filter(|survivor| !removal.covers(survivor)));
        if removal.covers(&oldest) {
            self.erased += u64::from(!outline.is_deletion);
            // A node whose history was erased later stays in its earliest remaining version, because its edges need it.
            let is_kept = !outline.is_deletion
                && outline.endpoints.is_none()
                && oldest.index >= removal.deleted_below
                && oldest.timestamp >= removal.below_timestamp;
            let Some(survivor) = survivor.filter(|survivor| {
                is_kept && survivor.has_lost_predecessors() && survivor.timestamp >= snapshot
            }) else {
                return Ok(());
            };
            let is_first = outline.previous.is_none();
            (oldest, outline) = (survivor.clone(), survivor.outline()?);
            if outline.is_deletion {
                return Ok(());
            }
            let floor = if is_first { floor } else { creation_floor(history)? };
            return self.add_oldest(oldest, outline, outline.generation, floor);
        }

        // An erased node gets its key back when it is created again.
        let (last_generation, mut key, mut id) = (outline.generation, None, None);
        while let Some(previous) = outline.previous {
            let Some((version, its_floor)) = history.next().transpose()? else {
                floor = Timestamp::ZERO;
                break;
            };
            let earlier = version.outline()?;
            let is_linked = previous == Cid::of(&version.block);
            if removal.covers(&version) || !is_linked || earlier.is_deletion && outline.is_deletion {
                let was_purged = !is_linked
                    && version.index > 0
                    && earlier.is_deletion
                    && earlier.generation >= outline.generation;
                if !was_purged {
                    floor = creation_floor(&mut std::iter::once(Ok((version, its_floor))).chain(history))?;
                }
                break;
            }
            (key, id) = (key.or(oldest.key.take()), id.or(oldest.id.take()));
            oldest.is_truncated = false;
            self.add_version(oldest, outline)?;
            (oldest, outline, floor) = (version, earlier, its_floor);
        }
        let mut oldest =
            survivor.filter(|survivor| survivor.index == oldest.index).cloned().unwrap_or(oldest);
        if outline.previous.is_some() && !oldest.is_truncated {
            return Err(unusable(format!(
                "the archive lacks a version of {} before timestamp {}",
                oldest.identity(),
                oldest.timestamp
            )));
        }
        (oldest.key, oldest.id) = (oldest.key.or(key), oldest.id.or(id));
        self.add_oldest(oldest, outline, last_generation, floor)
    }

    fn add_oldest(
        &mut self,
        version: Version,
        outline: Outline,
        last_generation: u64,
        floor: Timestamp,
    ) -> Result<(), ClusterError> {
        if outline.endpoints.is_none() {
            let (node, generations) = (
                version.node(),
                outline.generation.saturating_add(outline.is_deletion.into())
                    ..last_generation.saturating_add(1),
            );
            let lifetime = self.source.insert(Lifetime { node, generations, floor });
            push(&mut self.by_target, &[node.digest(), &[0]], &JoinRecord::Node(lifetime.clone()))?;
        }
        self.add_version(version, outline)
    }

    fn add_version(&mut self, version: Version, outline: Outline) -> Result<(), ClusterError> {
        self.clock = self.clock.max(version.timestamp.including());
        self.is_truncated |= version.has_lost_predecessors();
        let id = version.id;
        match outline.endpoints {
            None => (self.write)(version),
            Some(ends)
                if self
                    .source
                    .as_ref()
                    .is_some_and(|source| source.has(version.node(), ends.source_generation, &version)) =>
            {
                push(
                    &mut self.by_target,
                    &[ends.target.digest(), &[1]],
                    &JoinRecord::Edge(ends.target, ends.target_generation, version, id),
                )
            }
            Some(_) => Ok(()),
        }
    }
}

/// A version's encoding leaves its id out, so the sorts carry that beside it.
fn with_id(mut version: Version, id: Option<i64>) -> Version {
    version.id = id;
    version
}

/// The floor of the newest first version among erased ones.
fn creation_floor(
    history: &mut dyn Iterator<Item = Result<(Version, Timestamp), ClusterError>>,
) -> Result<Timestamp, ClusterError> {
    for erased in history {
        let (version, floor) = erased?;
        if version.outline()?.previous.is_none() {
            return Ok(floor);
        }
    }
    Ok(Timestamp::ZERO)
}

/// Sorted records, with one read ahead.
struct Input<'p, T> {
    sorted: Sorted,
    next: Option<T>,
    count: u64,
    progress: &'p dyn Fn(),
}

impl<'p, T: DeserializeOwned> Input<'p, T> {
    fn new(sorter: Sorter, progress: &'p dyn Fn()) -> Result<Self, ClusterError> {
        let sorted = sorter.finish().map_err(unsortable)?;
        Ok(Self { next: Self::decode(&sorted)?, sorted, count: 0, progress })
    }

    fn next_if(&mut self, is_wanted: impl Fn(&T) -> bool) -> Result<Option<T>, ClusterError> {
        if !self.next.as_ref().is_some_and(is_wanted) {
            return Ok(None);
        }
        self.count += 1;
        if self.count.is_multiple_of(PROGRESS_RECORDS) {
            (self.progress)();
        }
        self.sorted.advance().map_err(unsortable)?;
        Ok(std::mem::replace(&mut self.next, Self::decode(&self.sorted)?))
    }

    fn decode(sorted: &Sorted) -> Result<Option<T>, ClusterError> {
        sorted.peek().map(|(_, record)| postcard::from_bytes(record)).transpose().map_err(unsortable)
    }
}

fn push(sorter: &mut Sorter, key: &[&[u8]], record: &impl Serialize) -> Result<(), ClusterError> {
    sorter.push(key, &[&postcard::to_vec(record).expect("plain data always encodes")]).map_err(unsortable)
}

fn unsortable(error: impl Display) -> ClusterError {
    ClusterError::new(
        ErrorCode::File,
        format!("cannot sort the archive's records in a temporary file: {error}"),
    )
}
