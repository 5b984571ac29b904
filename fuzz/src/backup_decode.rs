//! The decoders of archives, backups and the registers in them.
//!
//! `fuzz/archive` is what release c3c9cbcd archived of a small graph with updates, an erasure, indexes, a named graph and a user. The input
//! edits it under renewed checksums, or edits the backup that is fetched from it. What is accepted is then restored.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    pin::pin,
    sync::{Arc, LazyLock},
    task::{Context, Poll, Waker},
};

use kotoba_db_cluster::{
    FeatureLevel, NodeId, Tuning,
    error::ClusterError,
    fuzzing::{
        Backup, FirstNode, MANIFEST, Manifest, Repartitioning,
        archive::{CHECKPOINT, Catalog, Folder, Pending, Store, fetch, pack, unpack},
        recode_register,
    },
    placement::{Register, database::DatabaseId},
    txn::Timestamp,
};

use crate::{Situations, choices::Choices, edit::edited, heap};

/// What the seeds reach together.
pub const SITUATIONS: &[&str] = &[
    "a problem that verify finds",
    "a refused archive",
    "a refused backup",
    "a refused register",
    "a repartitioned restore",
    "a restore of an edited archive",
    "a restore to an earlier time",
    "an edited register",
];
const CLUSTER: &str = "18752f2cc653e364bb32d42dd005db81";
const REGISTERS: [Register; 8] = [
    Register::Catalogue,
    Register::Users,
    Register::Retention,
    Register::Settings,
    Register::SchemaHistory,
    Register::NamedGraphs,
    Register::Erasures,
    Register::MemberKeys,
];
/// An object may claim 64 MiB.
const HEAP_BYTES_MAX: usize = 96 << 20;

/// The objects by name.
#[derive(Clone, Debug)]
struct Archive(BTreeMap<String, Vec<u8>>);

static ARCHIVE: LazyLock<Archive> = LazyLock::new(|| {
    let files =
        fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/archive")).expect("the archive is checked in");
    let read = |file: fs::DirEntry| Some((file.file_name().into_string().ok()?, fs::read(file.path()).ok()?));
    Archive(files.map(|file| file.ok().and_then(read).expect("its objects are readable")).collect())
});

#[derive(Clone, Copy, PartialEq)]
enum Site {
    Nothing,
    Object,
    /// The records at the end of a head, whose length is renewed.
    Records,
    Name,
    Register,
    File(&'static str),
}

/// Runs one input.
///
/// # Panics
/// If a decoder panics, the heap grows beyond a bound, or the unchanged archive is refused.
pub fn run(bytes: &[u8]) -> Situations {
    use Site::{File, Name, Nothing, Object, Records};
    let (mut choices, mut reached) = (Choices::new(bytes), Situations::default());
    let sites =
        [Nothing, Object, Records, Records, Name, Site::Register, File(MANIFEST), File("anchors.json")];
    let site = sites[choices.place(sites.len())];
    let scratch = tempfile::tempdir().expect("there is a temporary directory");
    let result = heap::bounded(HEAP_BYTES_MAX, || restore(site, &mut choices, scratch.path(), &mut reached));
    assert!(site != Nothing || result.is_ok(), "the unchanged archive is restored: {result:?}");
    reached
}

fn restore(
    site: Site,
    choices: &mut Choices<'_>,
    scratch: &Path,
    reached: &mut Situations,
) -> Result<(), ClusterError> {
    let (earlier, partitions) = (choices.place(4), choices.once_in(4).then_some(3));
    let folder = Folder::new(Arc::new(ARCHIVE.edited(site, choices)), CLUSTER, DatabaseId::DEFAULT);
    let catalog = finish(Catalog::read(folder))?;
    reached.reach_if(!finish(catalog.verify(&|| ()))?.is_empty(), "a problem that verify finds");
    let as_of = catalog.segments.iter().rev().take(earlier).map(|segment| segment.end).next_back();

    let dir = &scratch.join("backup");
    fs::create_dir(dir).expect("the directory is new");
    let fetched = finish(fetch(&catalog, as_of, None, dir, &|| ()));
    let manifest = fetched.inspect_err(|_| reached.reach("a refused archive"))?.manifest;
    match site {
        Site::Register => edit_register(manifest, choices, reached).write(dir)?,
        Site::File(name) => {
            let bytes = fs::read(dir.join(name)).expect("a backup has this file");
            fs::write(dir.join(name), edited(bytes, choices)).expect("the file is writable");
        }
        Site::Nothing | Site::Object | Site::Records | Site::Name => {}
    }

    let restored = Manifest::read(dir).and_then(|manifest| {
        let backup = Backup::check(dir, &manifest, &|| ())?;
        _ = manifest.clone().rewound(Timestamp(1));
        backup.send_records(scratch, &mut |_| Ok(()))?;
        let node = FirstNode {
            id: &NodeId("n1".to_owned()),
            address: "127.0.0.1:1",
            data_dir: &scratch.join("node"),
            replication_factor: None,
            tuning: &Tuning::default(),
            max_feature_level: FeatureLevel::CURRENT,
        };
        backup.restore(node, partitions.map(|partitions| Repartitioning { partitions, keeps_sessions: true }))
    });
    restored.inspect_err(|_| reached.reach("a refused backup"))?;
    reached.reach_if(site == Site::Records, "a restore of an edited archive");
    reached.reach_if(partitions.is_some(), "a repartitioned restore");
    reached.reach_if(earlier > 1, "a restore to an earlier time");
    Ok(())
}

fn edit_register(manifest: Manifest, choices: &mut Choices<'_>, reached: &mut Situations) -> Manifest {
    let (mut registers, register) =
        (manifest.registers().expect("they were just written"), REGISTERS[choices.place(REGISTERS.len())]);
    let bytes = edited(registers.get(register).to_vec(), choices);
    match recode_register(register, &bytes) {
        Some(encoded) => {
            assert_eq!(recode_register(register, &encoded), Some(encoded), "{register:?} survives encoding");
            reached.reach("an edited register");
        }
        None => reached.reach("a refused register"),
    }
    registers.set(register, bytes);
    let timestamp = manifest.timestamp().map(|timestamp| timestamp.0);
    manifest.with(timestamp, &registers)
}

fn with_edited_records(head: &[u8], choices: &mut Choices<'_>) -> Vec<u8> {
    let split = (0..head.len()).find_map(|at| match postcard::take_from_bytes::<Vec<u8>>(&head[at..]) {
        Ok((records, [])) => Some((&head[..at], records)),
        _ => None,
    });
    let (fields, records) = split.expect("a head ends with its records");
    [fields, &postcard::to_vec(&edited(records, choices)).expect("plain data encodes")].concat()
}

impl Archive {
    fn edited(&self, site: Site, choices: &mut Choices<'_>) -> Self {
        let mut objects = self.0.clone();
        if !matches!(site, Site::Object | Site::Records | Site::Name) {
            return Self(objects);
        }
        let name = self.0.keys().nth(choices.place(self.0.len())).expect("the index is in range");
        let (name, object) = objects.remove_entry(name).expect("it was just listed");
        let key = |name: &str| format!("{CLUSTER}/0/{name}");
        let payload = if name == CHECKPOINT { Some(object) } else { unpack(&key(&name), &object) };
        let payload = payload.expect("the checked-in objects are whole");
        let (name, payload) = match site {
            Site::Name => (String::from_utf8_lossy(&edited(name.into(), choices)).into_owned(), payload),
            Site::Records if name != CHECKPOINT => (name, with_edited_records(&payload, choices)),
            _ => (name, edited(payload, choices)),
        };
        let object = if name == CHECKPOINT { payload } else { pack(&key(&name), &payload) };
        objects.insert(name, object);
        Self(objects)
    }
}

impl Store for Archive {
    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        Box::pin(async move { Ok(key.splitn(3, '/').nth(2).and_then(|name| self.0.get(name)).cloned()) })
    }

    fn list<'a>(
        &'a self,
        _: &'a str,
        after: &'a str,
        visit: &'a mut (dyn FnMut(&str, u64) + Send),
    ) -> Pending<'a, ()> {
        let objects = self.0.iter().filter(|(name, _)| name.as_str() > after);
        objects.for_each(|(name, object)| visit(name, object.len() as u64));
        Box::pin(async { Ok(()) })
    }

    fn folders<'a>(&'a self, _: &'a str) -> Pending<'a, Vec<String>> {
        unreachable!("a restore of one database lists no folders")
    }

    fn put<'a>(&'a self, _: &'a str, _: Vec<u8>) -> Pending<'a, ()> {
        unreachable!("a restore only reads")
    }

    fn delete<'a>(&'a self, _: &'a str) -> Pending<'a, ()> {
        unreachable!("a restore only reads")
    }
}

/// The store completes every call at once, so a future only yields.
fn finish<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return output;
        }
    }
}
