//! The nodes of an offline import, sorted by name: one node for each, and the table from names to CIDs.

use std::path::{Path, PathBuf};

use kotoba_graph::{Cid, bulk::Item};
use kotoba_node::backup::{BackupWriter, Shape};
use kotoba_rpc::error::ClusterError;
use kotoba_store::sort::{Sorted, Sorter};

use super::{SORT_LIMITS, decode, encode, unsortable};
use crate::{
    files::at,
    import::{
        Tally,
        load::{Files, NewNode, Place, duplicate_key},
        spill_map::{KeyHash, key_hash},
    },
    progress::Progress,
};

/// Slots of the cache that spares an edge list most repeats of its nodes.
const RECENT_NAMES: usize = if cfg!(test) { 4 } else { 1 << 20 };

/// Why a name resolves to a node, in order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A file has the node.
    Declared,
    /// Only an edge names it.
    Implied,
    /// The name is the CID of a declared node.
    Alias,
}

/// Records `hash · origin` → `place, name, identity · first block`.
pub(super) struct Nodes {
    spill_dir: PathBuf,
    by_name: Sorter,
    count: u64,
    /// Direct-mapped, and empty until an edge implies a node.
    recent: Vec<KeyHash>,
}

/// The CIDs of all names. They are looked up in ascending order of their hashes.
pub(super) struct Names(Sorted);

impl Nodes {
    pub(super) fn new(spill_dir: &Path) -> Self {
        Self {
            spill_dir: spill_dir.into(),
            by_name: Sorter::new(spill_dir, SORT_LIMITS),
            count: 0,
            recent: Vec::new(),
        }
    }

    /// Whether this name was asked for a short while ago.
    pub(super) fn is_recent(&mut self, name: &str) -> bool {
        if self.recent.is_empty() {
            self.recent = vec![KeyHash::default(); RECENT_NAMES];
        }
        let name = key_hash(name.as_bytes());
        std::mem::replace(&mut self.recent[u128::from_le_bytes(name) as usize % RECENT_NAMES], name) == name
    }

    pub(super) fn push(&mut self, node: &NewNode, origin: Origin) -> Result<(), ClusterError> {
        let (name, head) =
            (&node.record.name, encode(&(node.record.place, &node.record.name, node.identity)));
        self.count += 1;
        let key: [&[u8]; 2] = [&key_hash(name.as_bytes()), &[origin as u8]];
        self.by_name.push(&key, &[&head, &node.first_block]).map_err(unsortable)
    }

    /// Writes the first node of each name. With `has_aliases`, a declared node is also named by its CID.
    pub(super) fn write(
        self,
        files: &Files,
        shape: Shape,
        writer: &mut BackupWriter,
        has_aliases: bool,
    ) -> Result<(Names, Tally), ClusterError> {
        drop(self.recent);
        let progress = Progress::new("nodes", self.count);
        let (mut nodes, mut names) =
            (self.by_name.finish().map_err(unsortable)?, Sorter::new(&self.spill_dir, SORT_LIMITS));
        let (mut tally, mut last, mut conflict) = (Tally::default(), None, None::<(Place, String)>);
        while let Some((key, record)) = nodes.peek() {
            let ((place, name, identity), block) = decode::<(Place, &str, Cid)>(record)?;
            let (named, origin) = decode::<KeyHash>(key)?;
            let is_declared = origin == [Origin::Declared as u8];
            match last.filter(|(last, _)| *last == named) {
                None => {
                    last = Some((named, identity));
                    tally.created += 1;
                    let group = shape.group_of(identity);
                    let id = writer.assign_id(group);
                    writer.add(&Item::node(group, identity, block, shape.position.index, id))?;
                    names.push(&[key], &[identity.digest()]).map_err(unsortable)?;
                    if has_aliases && is_declared {
                        let alias = key_hash(identity.to_string().as_bytes());
                        names
                            .push(&[&alias, &[Origin::Alias as u8]], &[identity.digest()])
                            .map_err(unsortable)?;
                    }
                }
                Some(_) if !is_declared => {}
                Some((_, first)) if first == identity => tally.unchanged += 1,
                Some(_) if conflict.as_ref().is_some_and(|(earlier, _)| *earlier <= place) => {}
                Some(_) => conflict = Some((place, name.to_owned())),
            }
            nodes.advance().map_err(unsortable)?;
            progress.increment();
        }
        match conflict {
            Some((place, name)) => Err(at(files.name(place))(duplicate_key(&name))),
            None => Ok((Names(names.finish().map_err(unsortable)?), tally)),
        }
    }
}

impl Names {
    pub(super) fn find(&mut self, name: &KeyHash) -> Result<Option<Cid>, ClusterError> {
        while self.0.peek().is_some_and(|(key, _)| key < &name[..]) {
            self.0.advance().map_err(unsortable)?;
        }
        let found = self.0.peek().filter(|(key, _)| key.starts_with(name));
        Ok(found.and_then(|(_, digest)| digest.try_into().ok()).map(Cid::from_digest))
    }

    /// Lets look-ups begin again at the smallest hash.
    pub(super) fn rewind(&mut self) -> Result<(), ClusterError> {
        self.0.rewind().map_err(unsortable)
    }
}
