//! The graph store's manifest and tables, as `docs/internals/storage.md` describes them.

use std::{fs, ops::ControlFlow, path::Path};

use kotoba_db_cluster::storage::graph_store::{KeyRange, Order, ReadView as _, TablesOptions, TablesStore};
use xxhash_rust::xxh3::xxh3_64;

use crate::{choices::Choices, edit::edited};

/// The sample's file, and the id of its only table.
const FILE: &str = "1.sst";
const TABLE: u64 = 2;

/// Edits the manifest or one frame of a table, and reads the store in every way.
pub(super) fn store(choices: &mut Choices<'_>, scratch: &Path) -> Option<()> {
    let options = TablesOptions::default();
    let keys = Vec::from_iter((0..40).map(|number| [0, 0, 0, 1, 9, number]));
    // The first block is compressed, and the second is not.
    let value = |key: &[u8; 6]| if key[5] < 20 { vec![7; 210] } else { xxh3_64(key).to_le_bytes().to_vec() };
    TablesStore::import(scratch, &options, |add| keys.iter().try_for_each(|key| add(key, &value(key))))
        .expect("the directory is writable");

    let path = scratch.join(if choices.once_in(4) { "manifest" } else { FILE });
    let mut bytes = fs::read(&path).expect("it was just written");
    if path.ends_with(FILE) {
        edit_frame(&mut bytes, choices);
    } else {
        let copy = &bytes[..bytes.len() / 2 - 8];
        let padding = copy.iter().rev().take_while(|byte| **byte == 0).count();
        bytes = edited(copy[..=copy.len() - padding].to_vec(), choices);
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        bytes = bytes.repeat(2);
    }
    fs::write(path, bytes).expect("the file is writable");

    let start = keys[choices.place(keys.len())].to_vec();
    let ranges = [KeyRange::prefix(&[]), KeyRange::prefix(&start), KeyRange { start, end: None }];
    // A store refuses a group after its first error.
    let open = || TablesStore::open_stepped(scratch, &options);
    let scans =
        ranges.iter().flat_map(|range| [Order::Ascending, Order::Descending].map(|order| (range, order)));
    let scanned =
        scans.map(|(range, order)| open()?.scan(range, order, &mut |_, _| ControlFlow::Continue(())));
    let failures = scanned.filter(Result::is_err).count();
    let store = open().ok()?;
    (keys.iter().all(|key| store.get(key).is_ok()) && failures == 0).then_some(())
}

/// The frame keeps its length, which the index and the manifest record.
fn edit_frame(file: &mut [u8], choices: &mut Choices<'_>) {
    let checksum = |file: &[u8], start: usize, end: usize| {
        (xxh3_64(&file[start..end]) ^ TABLE.rotate_left(32) ^ start as u64).to_le_bytes()
    };
    let mut next = 0;
    let frames = [(); 4].map(|()| {
        let start = next;
        let end = (start..=file.len() - 8).find(|&end| file[end..].starts_with(&checksum(file, start, end)));
        next = end.expect("the table has two data blocks, an index and a filter") + 8;
        (start, next - 8)
    });
    let (start, end) = frames[choices.place(frames.len())];
    let bytes = edited(file[start..end].to_vec(), choices);
    file[start..end].iter_mut().zip(bytes).for_each(|(old, new)| *old = new);
    let checksum = checksum(file, start, end);
    file[end..end + 8].copy_from_slice(&checksum);
}
