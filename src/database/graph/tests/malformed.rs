//! Snapshots with valid checksums and malformed items: an import refuses them or keeps every item.

use std::{io::Cursor, ops::ControlFlow};

use super::*;
use crate::{
    migrate::fixture::old_rows,
    state::{digest::full_digest, layout::State},
    transfer::snapshot::{ImportError, export, import},
};

/// A decoded snapshot. Keys include the group.
#[derive(Clone)]
struct Snapshot {
    state: State,
    position: Position,
    items: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Snapshot {
    /// Two nodes and two edges; one of each has a second version.
    fn sample(level: FeatureLevel) -> Self {
        let mut bench = Bench::at_level(level);
        let [a, b] = ["a", "b"].map(|name| bench.ok(create_node(name)).cid);
        bench.ok(create_edge(a, "kept", b, 1));
        let edge = bench.ok(create_edge(a, "deleted", b, 1)).cid;
        bench.ok(delete_edge(edge, 1));
        bench.ok(update_node(a, "x", 1));
        let position = bench.machine.applied();
        if level == FeatureLevel::FIRST {
            return Self { state: State::Rows, position, items: old_rows(&bench.store, GROUP).unwrap() };
        }
        let (state, mut items) = (State::Content, BTreeMap::new());
        let mut collect = |key: &[u8], value: &[u8]| {
            items.insert(key.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        };
        state.scan(&bench.store, GROUP, None, &mut collect).unwrap();
        Self { state, position, items }
    }

    fn with(&self, key: Vec<u8>, value: &[u8]) -> Self {
        let mut changed = self.clone();
        changed.items.insert(key, value.to_vec());
        changed
    }

    fn encode(&self) -> Vec<u8> {
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).unwrap().to_le_bytes();
        let crc = |bytes: &[u8]| crc32fast::hash(bytes).to_le_bytes();
        let (mut body, mut digest) = (Vec::new(), 0_u128);
        for (key, value) in &self.items {
            body.extend([&length(&key[4..]), &length(value), &key[4..], value].concat());
            digest = digest.wrapping_add(self.state.sum(key, value));
        }
        let mut header = b"KDBSNAP".to_vec();
        header.push(if self.state == State::Content { 2 } else { 1 });
        header.extend(GROUP.0.to_le_bytes());
        header.extend(self.position.index.0.to_le_bytes());
        header.extend(self.position.term.0.to_le_bytes());
        header.extend(digest.to_le_bytes());
        let trailer = [&(self.items.len() as u64).to_le_bytes()[..], &digest.to_le_bytes()].concat();
        [&header[..], &crc(&header), &length(&body), &crc(&body), &body, &[0; 4], &crc(&trailer), &trailer]
            .concat()
    }

    /// Whether the import accepts the snapshot. Asserts that it then round-trips, and otherwise changes nothing.
    fn imports(&self) -> bool {
        let (store, stream) = (Bench::new().store, self.encode());
        let before = rows_of(&store);
        match import(&store, GROUP, &mut Cursor::new(&stream)) {
            Ok(header) if self.state == State::Rows => {
                assert_eq!(full_digest(&store, GROUP).unwrap().0, header.digest);
                // The rows at an edge's ends are derived anew.
                let contents = |mut rows: BTreeMap<Vec<u8>, Vec<u8>>| {
                    rows.retain(|key, _| !matches!(key[4], 0x20 | 0x21));
                    rows.into_keys().collect::<Vec<_>>()
                };
                assert_eq!(contents(old_rows(&store, GROUP).unwrap()), contents(self.items.clone()));
                true
            }
            Ok(header) => {
                assert_eq!(full_digest(&store, GROUP), Ok((header.digest, self.items.len() as u64)));
                let exported: Vec<u8> =
                    export(store.view(), GROUP).unwrap().flat_map(Result::unwrap).collect();
                assert!(exported == stream, "the export differs from the imported stream");
                true
            }
            Err(error) => {
                assert!(matches!(error, ImportError::Damaged(_)), "{error}");
                assert_eq!(rows_of(&store), before);
                false
            }
        }
    }
}

#[test]
fn a_repeated_version_is_refused() {
    let mut sample = Snapshot::sample(FeatureLevel::CURRENT);
    sample.position.index = Index(100);
    assert!(sample.imports());
    for (key, value) in &sample.items {
        let Some((entity, _)) = content::split_key(key) else { continue };
        for index in [1_u64, 99] {
            assert!(!sample.with([entity, &index.to_be_bytes()].concat(), value).imports());
        }
    }
}

#[test]
fn a_level_row_in_a_version_1_stream_is_refused() {
    let sample = Snapshot::sample(FeatureLevel::FIRST);
    for suffix in [&b""[..], b"x"] {
        let key = rows::key(GROUP, rows::LEVEL, &[suffix]);
        assert!(!sample.with(key, &level::row(FeatureLevel::FIRST)).imports());
    }
}

#[test]
fn a_version_beyond_the_snapshot_position_is_refused() {
    for mut sample in LEVELS.map(Snapshot::sample) {
        assert!(sample.imports());
        sample.position.index.0 -= 1;
        assert!(!sample.imports());
    }
}

#[test]
fn a_key_too_long_for_the_store_is_refused() {
    for sample in LEVELS.map(Snapshot::sample) {
        assert!(!sample.with(rows::key(GROUP, u8::MAX, &[&vec![0; 1 << 16]]), b"").imports());
    }
}

#[test]
fn a_node_label_is_imported_up_to_its_limit() {
    let limit = kotoba_base::limits::LABEL_BYTES_MAX;
    for length in [1 << 16, limit + 1, limit] {
        let marks = Marks { labels: ["l".repeat(length)].into(), ..Marks::default() };
        let block = NodeBlock { key: None, properties: BTreeMap::new() }.encode_with(&marks).unwrap();
        let key = rows::key(GROUP, rows::NODE, &[Cid::of(&block).digest(), &2_u64.to_be_bytes()]);
        let snapshot = Snapshot::sample(FeatureLevel::CURRENT).with(key, &[&[0], &block[..]].concat());
        assert_eq!(snapshot.imports(), length == limit);
    }
}

/// An edge block whose label does not fit the length field of a key.
pub(super) fn edge_with_oversized_label() -> Bytes {
    let edge = EdgeBlock {
        label: "l".repeat(1 << 16),
        source: node_cid("a"),
        target: node_cid("b"),
        source_generation: Generation::FIRST,
        target_generation: Generation::FIRST,
        properties: BTreeMap::new(),
    };
    edge.encode().unwrap()
}

#[test]
fn an_oversized_edge_label_in_a_version_1_stream_is_refused() {
    let block = edge_with_oversized_label();
    let key = rows::key(GROUP, 0x10, &[Cid::of(&block).digest()]);
    let row = [&[2][..], &2_u64.to_le_bytes(), &block].concat();
    assert!(!Snapshot::sample(FeatureLevel::FIRST).with(key, &row).imports());
}

#[test]
fn every_single_altered_item_is_refused_or_kept() {
    for sample in [FeatureLevel::FIRST, FeatureLevel::CURRENT].map(Snapshot::sample) {
        let mut altered = Vec::new();
        for table in 0..=u8::MAX {
            altered.push(sample.with(rows::key(GROUP, table, &[b"extra"]), b"row"));
        }
        for key in sample.items.keys() {
            altered.extend(sample.items.values().map(|value| sample.with(key.clone(), value)));
            let mut without = sample.clone();
            without.items.remove(key);
            altered.push(without);
        }
        let kept = altered.iter().filter(|snapshot| snapshot.imports()).count();
        assert!(0 < kept && kept < altered.len(), "both outcomes occur");
    }
}
