//! Golden files that pin format version 1.

use alloc::{format, vec::Vec};
use std::path::PathBuf;

use super::{
    super::{MemDisk, SegmentNumber, recovery::segment_name},
    append,
    model::{Model, apply, check_equal},
    open, script,
};

/// Two segments: the script, a restart, and two batches more.
fn write_golden() -> (MemDisk, Model) {
    let mut model = Model::new();
    let (mut writer, _) = open(MemDisk::new());
    for writes in script() {
        writer.write(&writes).expect("the write succeeds");
        writes.iter().for_each(|write| apply(&mut model, write));
    }
    let (mut writer, _) = open(writer.close().expect("the write succeeds"));
    for write in [append(1, 13..=14, 5), append(2, 7..=7, 2)] {
        writer.write(core::slice::from_ref(&write)).expect("the write succeeds");
        apply(&mut model, &write);
    }
    (writer.close().expect("the write succeeds"), model)
}

fn path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../tests/golden/wal").join(name)
}

fn names() -> Vec<alloc::string::String> {
    [1, 2].map(|segment| segment_name(SegmentNumber(segment))).to_vec()
}

#[test]
fn writing_gives_the_golden_bytes() {
    let (disk, _) = write_golden();
    for name in names() {
        let written = disk.contents(&name).expect("it exists");
        if std::env::var_os("KOTOBA_WRITE_GOLDEN").is_some() {
            std::fs::write(path(&name), written).expect("the repository is writable");
        }
        let golden = std::fs::read(path(&name)).expect("golden files are part of the repository");
        let differs = written.iter().zip(&golden).position(|(written, golden)| written != golden);
        assert_eq!((differs, written.len()), (None, golden.len()), "{name}");
    }
}

#[test]
fn golden_files_open() {
    let (_, model) = write_golden();
    // The first logs had all marks in front of the batches.
    for directory in ["", "marks-in-front/"] {
        let mut disk = MemDisk::new();
        for name in names() {
            let golden = std::fs::read(path(&format!("{directory}{name}")));
            disk.put(&name, golden.expect("golden files are part of the repository"));
        }
        let (writer, recovery) = open(disk);
        assert_eq!((recovery.boot.0, recovery.log_id, recovery.torn), (3, super::LOG, None));
        check_equal(writer.disk(), &recovery, &model);
    }
}
