//! Builds a new generation of tables, by importing another store or by salvaging damaged tables.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    iter::once,
    path::Path,
    sync::{Arc, PoisonError},
};

use kotoba_base::InsertAll as _;

use super::{
    Error, GroupKey, OpenTree, Space, Store, TablesOptions,
    generation::{self, Generation, Generations},
    lock, own,
    tree::Tree,
};

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn failed(error: io::Error) -> Error {
    Error::of_io("write", &error)
}

/// Writes a generation of tables. `write` fills it, and returns each group's space and the next free one.
fn write(
    generations: &Generations,
    number: u64,
    options: &TablesOptions,
    write: impl FnOnce(&Tree) -> Result<(BTreeMap<GroupKey, Space>, Space), Error>,
) -> Result<Generation, Error> {
    let directory = generations.begin(number).map_err(failed)?;
    let written = Tree::open(&directory, options).and_then(|tree| {
        let (groups, next) = write(&tree)?;
        let groups = groups.into_iter().map(|(group, space)| own::group(group, space));
        tree.write(once(own::header(next)).chain(groups).map(|(key, value)| (key, Some(value))))
    });
    // A failed attempt may have filled the disk.
    written.inspect_err(|_| drop(fs::remove_dir_all(&directory)))?;
    generations.finish(number).map_err(failed)
}

/// Whether there is a store in a directory.
///
/// # Errors
/// If that cannot be determined.
pub(crate) fn exists(directory: &Path) -> Result<bool, Error> {
    generation::any(directory).map_err(failed)
}

/// Creates a store from rows given in key order. After any failure or crash, the directory has all of them or no store.
///
/// # Errors
/// If the disk fails or is full, or the rows end with an error.
pub(crate) fn import<V: AsRef<[u8]>, E: From<Error>>(
    directory: &Path,
    options: &TablesOptions,
    rows: impl Iterator<Item = Result<(V, V), E>>,
) -> Result<(), E> {
    assert!(!exists(directory)?, "{} holds a store already", directory.display());
    let generations = Generations::lock(directory).map_err(failed)?;
    let mut problem = None;
    let written = write(&generations, 1, options, |tree| {
        let (mut groups, mut next) = (BTreeMap::new(), Space::OWN.next());
        let rows = rows.map_while(|row| row.map_err(|error| problem = Some(error)).ok());
        tree.write(rows.map(|(key, value)| {
            let group = GroupKey::of(key.as_ref());
            let space = *groups.entry(group).or_insert_with(|| {
                let space = next;
                next = space.next();
                space
            });
            (space.key(group.strip(key.as_ref())), Some(value.as_ref().to_vec()))
        }))?;
        if problem.is_some() {
            return Err(Error::Io { action: "read", cause: "the rows ended too early".to_owned() });
        }
        Ok((groups, next))
    });
    match problem {
        Some(error) => Err(error),
        None => Ok(written.and_then(|_| generations.sync().map_err(failed))?),
    }
}

impl Store {
    /// Opens a generation that was renamed into place. A restart would use it, so nothing more may be written to the old one: the
    /// store retries until it opens, or fails.
    fn open_written(&self, generation: &Arc<Generation>) -> Result<OpenTree, Error> {
        loop {
            let synced = self.generations.sync().map_err(failed);
            match synced.and_then(|()| OpenTree::open(generation, &self.options)) {
                Ok(current) => return Ok(current),
                Err(error) if error.is_transient() && self.signals.pause() => {}
                Err(error) => {
                    let error = Error::Io { action: "open new tables", cause: error.to_string() };
                    self.write().failed = Some(error.clone());
                    return Err(error);
                }
            }
        }
    }

    /// Copies all fully readable groups into a new generation, which replaces the current one. The other groups are lost.
    pub(super) fn rebuild(&self) -> Result<(), Error> {
        let _alone = lock(&self.writing);
        let old = self.open_tree();
        let (named, version) = {
            let buffer = self.read();
            (buffer.named.clone(), Arc::clone(&buffer.version))
        };
        tracing::warn!("a table of the graph store is damaged: what can be read is written to new ones");
        let (mut lost, mut problem) = (BTreeSet::new(), None);
        let generation = Arc::new(write(&self.generations, old.generation.next(), &self.options, |tree| {
            let mut spaces: Vec<(Space, GroupKey)> =
                named.iter().map(|(&group, &space)| (space, group)).collect();
            spaces.sort_unstable();
            let rows = spaces.into_iter().flat_map(|(space, group)| {
                let (start, end) = (space.0.to_be_bytes().to_vec(), space.next().0.to_be_bytes().to_vec());
                version.range(start, Some(end)).map(move |row| (group, row))
            });
            let rows = rows.map_while(|(group, row)| match row {
                _ if old.tree.is_stopped() => {
                    problem = Some(Error::Busy { action: "go on" });
                    None
                }
                Ok((key, value)) => Some(Some((key, Some(value)))),
                Err(Error::Damaged { .. }) => {
                    lost.insert(group);
                    Some(None)
                }
                Err(error) => {
                    problem = Some(error);
                    None
                }
            });
            tree.write(rows.flatten())?;
            if let Some(error) = problem.take() {
                return Err(error);
            }
            let next = named.values().max().map_or(Space::OWN.next(), |space| space.next());
            let next = next.max(self.read().next_space());
            Ok((
                named.iter().filter(|(group, _)| !lost.contains(group)).map(|(&g, &s)| (g, s)).insert_all(),
                next,
            ))
        })?);
        let current = Arc::new(self.open_written(&generation)?);
        current.tree.keep_only(named.values().copied().insert_all());
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&current);
        old.generation.retire();
        self.publish(&current, |buffer, version| {
            buffer.lose(&lost);
            buffer.version = version;
        });
        match lost.len() {
            0 => tracing::warn!("nothing is lost of the graph store: the damage was in obsolete rows"),
            lost => tracing::error!(
                "{lost} groups of the graph store are damaged, and need their state from others"
            ),
        }
        Ok(())
    }
}
