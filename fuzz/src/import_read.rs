//! The readers of `import`: every format, encodings, and the detection of both.
//!
//! The first byte of an input picks the file extension, the second the flags. The rest is up to three files, separated by
//! [`FILE_SEPARATOR`]. Whether a guess about a file is right is not checked; what is accepted must not depend on the
//! encoding, and must survive `export` and `import`. After a first byte of [`GENERATED`] the rest describes a graph instead,
//! which is written in a foreign format and must be read back exactly. After [`BINARY`] it is one file, such as gzip,
//! and after [`WORKSHEET`] the XML of a workbook's sheet.

mod generated;
mod workbook;

use std::{collections::BTreeSet, fs, io::BufReader};

use kotoba_db_cluster::{
    ErrorCode,
    fuzzing::{FileEntity, csv_rows, export, import},
};

use crate::{Situations, choices::Choices, heap};

/// What the seeds reach together.
pub const SITUATIONS: &[&str] = &[
    "a binary file",
    "a file that is not UTF-8",
    "a generated graph",
    "a refusal",
    "a workbook",
    "an edge",
    "another encoding",
    "equal edges",
    "labels",
    "several files",
    "typed properties",
];

/// Separates the files of an input.
pub const FILE_SEPARATOR: u8 = 0x1c;
/// The first byte of an input that describes a graph.
pub const GENERATED: u8 = b'G';
/// The first byte of an input that is not split into files.
pub const BINARY: u8 = b'B';
/// The first byte of an input that is packed as a workbook, because no mutation of an archive passes its checksums.
pub const WORKSHEET: u8 = b'W';

const EXTENSIONS: [&str; 8] = ["", "csv", "tsv", "txt", "json", "edges", "graphml", "dot"];
const FLAGS: [&[&str]; 16] = [
    &[],
    &["--format=graph"],
    &["--format=csv"],
    &["--format=edge-list"],
    &["--format=graphml"],
    &["--format=cargo-metadata"],
    &["--key=a", "--label=L"],
    &["--from=a", "--to=b", "--type=T"],
    &["--type-column=c"],
    &["--space=s", "--to-space=t", "--missing-nodes=create"],
    &["--missing-nodes=skip"],
    &["--decimal=comma"],
    &["--decimal=point"],
    &["--encoding=shift_jis"],
    &["--encoding=iso-2022-jp"],
    &["--encoding=utf-16be"],
];
const HEAP_BYTES_MAX: usize = 16 << 20;

/// Imports the files of an input.
pub fn run(bytes: &[u8]) -> Situations {
    let mut situations = Situations::default();
    match bytes {
        [GENERATED, rest @ ..] => {
            generated::check(&mut Choices::new(rest));
            situations.reach("a generated graph");
        }
        [BINARY, file @ ..] => situations.reach_if(check_binary(file), "a binary file"),
        [WORKSHEET, sheet @ ..] => situations.reach_if(check_binary(&workbook::pack(sheet)), "a workbook"),
        [extension, flags, rest @ ..] => {
            let extension = EXTENSIONS[usize::from(*extension) % EXTENSIONS.len()];
            check_files(rest, extension, FLAGS[usize::from(*flags) % FLAGS.len()], &mut situations);
        }
        _ => {}
    }
    situations
}

fn check_files(bytes: &[u8], extension: &str, flags: &[&str], situations: &mut Situations) {
    let files: Vec<_> = bytes.splitn(3, |byte| *byte == FILE_SEPARATOR).collect();
    // Each input gets one variant of each check, which keeps runs short.
    let checksum = crc32fast::hash(bytes).to_le_bytes();
    let mut variants = Choices::new(&checksum);
    check_chunking(files[0], &mut variants);
    let Ok(entities) = read(&files, extension, flags) else { return situations.reach("a refusal") };
    situations.reach_if(files.len() > 1, "several files");
    let mut edges = BTreeSet::new();
    for entity in &entities {
        situations.reach_if(entity.ends.is_some(), "an edge");
        situations.reach_if(entity.marks.edge_key.is_some(), "equal edges");
        situations.reach_if(!entity.marks.labels.is_empty(), "labels");
        situations.reach_if(!entity.marks.types.is_empty(), "typed properties");
        assert!(
            entity.ends.is_none() || edges.insert(format!("{entity:?}")),
            "two edges become one: {entity:?}"
        );
    }
    match str::from_utf8(bytes) {
        Err(_) => situations.reach("a file that is not UTF-8"),
        // These select an encoding themselves.
        Ok(text) if text.contains(['\0', '\u{feff}']) || (flags.concat() + text).contains("encoding") => {}
        Ok(text) => {
            let files: Vec<_> = text
                .splitn(3, char::from(FILE_SEPARATOR))
                .map(|file| with_bom(file, &mut variants))
                .collect();
            assert_eq!(
                read(&files, extension, flags).as_ref(),
                Ok(&entities),
                "the encoding does not matter"
            );
            situations.reach("another encoding");
        }
    }
    check_export(entities, &mut variants);
}

/// Returns whether the file has entities.
fn check_binary(file: &[u8]) -> bool {
    let Ok(entities) = read(&[file], "", &["--max-unpacked=16KiB"]) else { return false };
    let has_entities = !entities.is_empty();
    check_export(entities, &mut Choices::new(&crc32fast::hash(file).to_le_bytes()));
    has_entities
}

fn read(files: &[impl AsRef<[u8]>], extension: &str, flags: &[&str]) -> Result<Vec<FileEntity>, String> {
    let directory = tempfile::tempdir().expect("a temporary directory is created");
    let mut paths = Vec::new();
    for (number, bytes) in files.iter().enumerate() {
        let path = directory.path().join(number.to_string()).with_extension(extension);
        fs::write(&path, bytes).expect("a temporary file is written");
        paths.push(path);
    }
    heap::bounded(HEAP_BYTES_MAX, || import(&paths, flags)).map_err(|error| {
        assert!(
            !matches!(error.code(), ErrorCode::Internal | ErrorCode::File),
            "bad content is blamed: {error}"
        );
        error.to_string()
    })
}

fn with_bom(text: &str, choices: &mut Choices<'_>) -> Vec<u8> {
    let text = format!("\u{feff}{text}");
    match choices.below(3) {
        0 => text.into_bytes(),
        1 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        _ => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    }
}

/// Inputs are smaller than the importer's buffer, so the CSV reader is also given a tiny one.
fn check_chunking(mut file: &[u8], choices: &mut Choices<'_>) {
    // The importer removes a byte order mark before it reads rows.
    if file.trim_ascii_start().starts_with("\u{feff}".as_bytes()) {
        return;
    }
    let variant = choices.place(16);
    let (separator, capacity) = (b",;\t|"[variant % 4], 1 + variant / 4);
    let chunked = csv_rows(&mut BufReader::with_capacity(capacity, file), separator);
    assert_eq!(chunked, csv_rows(&mut file, separator), "buffer boundaries do not matter");
}

fn check_export(mut entities: Vec<FileEntity>, choices: &mut Choices<'_>) {
    let mut keys = BTreeSet::new();
    entities.retain(|entity| entity.ends.is_some() || keys.insert(entity.name.clone()));
    let format = ["graph", "apoc", "csv"][choices.place(3)];
    let file = export(&entities, format).expect("the graph is exported");
    assert_eq!(read(&[&file], "", &[]), Ok(entities), "export wrote:\n{}", String::from_utf8_lossy(&file));
}
