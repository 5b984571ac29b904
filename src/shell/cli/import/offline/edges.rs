//! The edges of an offline import: two sort-merge joins replace the names of their ends by CIDs.
//!
//! The second sort also brings equal edges together. Both are stable, so those are numbered in the order of the files.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use kotoba_graph::{Block, Cid, EdgeBlock, Generation, Marks, bulk::Item};
use kotoba_node::backup::{BackupWriter, Shape};
use kotoba_rpc::error::ClusterError;
use kotoba_store::sort::{Sorted, Sorter};
use serde::{Deserialize, Serialize};

use super::{SORT_LIMITS, decode, encode, nodes::Names, unsortable};
use crate::{
    files::{at, no_room},
    import::{
        load::{Ends, Files, Place, Record, check_key},
        parallel::ParallelEdges,
        spill_map::{KeyHash, key_hash},
    },
    progress::Progress,
};

/// What equal edges may differ in. A record is this, a [`Content`], and the properties as the block of a node.
#[derive(Serialize, Deserialize)]
struct Occurrence<'r> {
    place: Place,
    #[serde(borrow)]
    key: Option<&'r str>,
}

#[derive(Serialize, Deserialize)]
struct Content<'r, Types = BTreeMap<String, String>> {
    from: &'r str,
    to: &'r str,
    label: &'r str,
    types: Types,
}

/// Edges with an end that names no node.
#[derive(Debug, Default)]
pub(super) struct Dangling {
    pub(super) count: u64,
    /// The first one in the files, and that name.
    pub(super) first: Option<(Place, String)>,
}

impl Dangling {
    fn note(&mut self, place: Place, name: &str) {
        self.count += 1;
        if self.first.as_ref().is_none_or(|(first, _)| place < *first) {
            self.first = Some((place, name.to_owned()));
        }
    }
}

pub(super) struct Edges {
    spill_dir: PathBuf,
    by_source: Sorter,
    count: u64,
    names_cids: bool,
}

impl Edges {
    pub(super) fn new(spill_dir: &Path) -> Self {
        Self {
            spill_dir: spill_dir.into(),
            by_source: Sorter::new(spill_dir, SORT_LIMITS),
            count: 0,
            names_cids: false,
        }
    }

    /// Whether any end is named by a CID.
    pub(super) fn names_cids(&self) -> bool {
        self.names_cids
    }

    pub(super) fn push(&mut self, edge: &Record<Ends>) -> Result<(), ClusterError> {
        let Ends { label, from, to } = &edge.name;
        let occurrence = Occurrence { place: edge.place, key: edge.marks.edge_key.as_deref() };
        let head = encode(&(occurrence, Content { from, to, label, types: &edge.marks.types }));
        self.count += 1;
        self.names_cids = self.names_cids || [from, to].iter().any(|name| name.parse::<Cid>().is_ok());
        self.by_source.push(&[&key_hash(from.as_bytes())], &[&head, &edge.block]).map_err(unsortable)
    }

    /// Writes the edges whose ends have nodes. Returns their number, and the others.
    pub(super) fn write(
        self,
        files: &Files,
        mut names: Names,
        shape: Shape,
        writer: &mut BackupWriter,
    ) -> Result<(u64, Dangling), ClusterError> {
        let (count, mut dangling) = (self.count, Dangling::default());
        let mut edges = self.join_sources(&mut names, &mut dangling)?;
        names.rewind()?;
        let progress = Progress::new("edges", count - dangling.count);
        let (mut parallel, mut last) = (ParallelEdges::default(), None);
        while let Some((key, record)) = edges.peek() {
            let ((to, digest), _) = decode::<(KeyHash, KeyHash)>(key)?;
            let ((source, occurrence, content), block) =
                decode::<(Cid, Occurrence<'_>, Content<'_>)>(record)?;
            if last.replace(digest) != Some(digest) {
                parallel = ParallelEdges::default();
            }
            if let Some(target) = names.find(&to)? {
                let edge_key = parallel.distinguish(digest, occurrence.key.map(str::to_owned))?;
                check_key(edge_key.as_deref().unwrap_or_default())
                    .map_err(at(files.name(occurrence.place)))?;
                let edge = EdgeBlock {
                    label: content.label.to_owned(),
                    source,
                    target,
                    source_generation: Generation::FIRST,
                    target_generation: Generation::FIRST,
                    properties: Block::decode(block).map_err(no_room)?.into_properties(),
                };
                let block =
                    edge.encode_with(&Marks { types: content.types, edge_key, ..Marks::default() })?;
                let group = shape.group_of(source);
                let id = writer.assign_id(group);
                writer.add(&Item::edge(group, &edge, &block, shape.position.index, id))?;
            } else {
                dangling.note(occurrence.place, content.to);
            }
            edges.advance().map_err(unsortable)?;
            progress.increment();
        }
        Ok((count - dangling.count, dangling))
    }

    /// Returns records `target · digest of the content` → `source's CID · record`.
    fn join_sources(self, names: &mut Names, dangling: &mut Dangling) -> Result<Sorted, ClusterError> {
        let progress = Progress::new("sources", self.count);
        let (mut edges, mut by_target) =
            (self.by_source.finish().map_err(unsortable)?, Sorter::new(&self.spill_dir, SORT_LIMITS));
        while let Some((key, record)) = edges.peek() {
            let (occurrence, rest) = decode::<Occurrence<'_>>(record)?;
            let (content, _) = decode::<Content<'_>>(rest)?;
            match names.find(&decode(key)?.0)? {
                Some(source) => {
                    let key: [&[u8]; 2] = [&key_hash(content.to.as_bytes()), &key_hash(rest)];
                    by_target.push(&key, &[source.digest(), record]).map_err(unsortable)?;
                }
                None => dangling.note(occurrence.place, content.from),
            }
            edges.advance().map_err(unsortable)?;
            progress.increment();
        }
        drop(edges);
        by_target.finish().map_err(unsortable)
    }
}
