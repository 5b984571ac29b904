//! An offline import, compared with what the online import would send.

use std::{collections::BTreeSet, fs};

use kotoba_graph::{Cid, EdgeBlock, Generation, Properties, bulk, cut::Cut};
use kotoba_node::backup::{file_name, inspect};
use kotoba_placement::PartitionId;
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::import::{identity_of_node, matching, spill_map::key_hash, spools::Spools};

const PARTITIONS: u32 = 3;

/// The identities of all entities, and how many edges are skipped.
type Entities = (BTreeSet<Cid>, u64);

fn online(paths: &[PathBuf], options: &Options) -> Result<Entities, ClusterError> {
    let mut load = formats::read_all(paths, options, Spools::new()?)?;
    matching::check(&mut load, options.missing_nodes == Some(Missing::Skip))?;
    let Spools { names, named, edges, .. } = &mut load.sink;
    let cid = |name: &str| named.get(key_hash(name.as_bytes())).unwrap().unwrap().cid();
    let (mut entities, mut skipped): Entities =
        (names.read()?.filter_map(|name| cid(&name.unwrap().1)).collect(), 0);
    for edge in edges.read()?.map(Result::unwrap) {
        let Some((source, target)) = cid(&edge.name.from).zip(cid(&edge.name.to)) else {
            skipped += 1;
            continue;
        };
        let (label, properties, first) = (edge.name.label.clone(), edge.properties()?, Generation::FIRST);
        let block = EdgeBlock {
            label,
            source,
            target,
            source_generation: first,
            target_generation: first,
            properties,
        };
        entities.insert(Cid::of(&block.encode_with(&edge.marks)?));
    }
    Ok((entities, skipped))
}

fn offline(paths: &[PathBuf], options: &Options, backup: &Path) -> Result<Entities, ClusterError> {
    let report = import(paths, options, backup, PartitionCount::stated(PARTITIONS))
        .inspect_err(|_| assert!(!backup.exists()))?;
    let (mut entities, mut ids) = (BTreeSet::new(), BTreeSet::new());
    for (partition, saved) in (0..).map(PartitionId).zip(Manifest::read(backup)?.partitions) {
        assert_eq!(inspect(backup, partition)?.digest, saved.digest);
        let mut file = fs::File::open(backup.join(file_name(partition))).unwrap();
        bulk::read_items(partition.group(), &mut file, &Cut::default(), |key, value| {
            if let bulk::Role::Version(_) = bulk::Role::of(key, value)? {
                // The flags are followed by the numeric id and the block.
                let (id, block) = postcard::take_from_bytes::<u64>(&value[1..]).unwrap();
                assert!(ids.insert(id), "the id {id} was assigned twice");
                entities.insert(Cid::of(block));
            }
            Ok(())
        })
        .unwrap();
    }
    assert_eq!(report.nodes.created + report.edges.created, entities.len() as u64);
    Ok((entities, report.skipped.get(END_MISSING).map_or(0, |(count, _)| *count)))
}

/// A line of JSON. Names are few, so that they repeat, conflict and lack nodes.
fn any_line() -> impl Strategy<Value = serde_json::Value> {
    let key = || (0..6).prop_map(|number| format!("n{number}"));
    let name = move || prop_oneof![5 => key(), 1 => key().prop_map(|key| identity_of_node(&key, Properties::new()).unwrap().to_string())];
    let edge = move || {
        (name(), name(), "[ab]").prop_map(|(from, to, edge)| json!({ "edge": edge, "from": from, "to": to }))
    };
    let with = |name: &'static str| {
        move |(mut line, value): (serde_json::Value, serde_json::Value)| {
            line[name] = value;
            line
        }
    };
    prop_oneof![
        100 => key().prop_map(|key| json!({ "node": key })),
        1 => key().prop_map(|key| json!({ "node": key, "properties": { "other": true } })),
        100 => edge(),
        40 => (edge(), "#2|k|#2#2".prop_map(Into::into)).prop_map(with("key")),
        20 => (edge(), (0..2).prop_map(|weight| json!({ "weight": weight }))).prop_map(with("properties")),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn it_makes_the_entities_and_errors_of_an_online_import(
        files in [vec(any_line(), 0..40), vec(any_line(), 0..120)],
        missing_nodes in prop::sample::select(&[None, Some(Missing::Create), Some(Missing::Skip)]),
        label in vec("L", 0..2),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["1.jsonl", "2.jsonl"].map(|name| dir.path().join(name));
        for (path, lines) in paths.iter().zip(files) {
            fs::write(path, String::from_iter(lines.iter().map(|line| format!("{line}\n")))).unwrap();
        }
        let options = Options { missing_nodes, label, ..Options::default() };
        // Behind this they say where they looked.
        let told = |error: ClusterError| (error.code(), error.what().split(" in the files").next().map(str::to_owned));
        prop_assert_eq!(
            offline(&paths, &options, &dir.path().join("backup")).map_err(told),
            online(&paths, &options).map_err(told)
        );
    }
}

#[test]
fn a_parallel_edge_whose_key_becomes_too_long_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (path, edge) =
        (dir.path().join("g"), json!({ "edge": "e", "from": "a", "to": "a", "key": "k".repeat(1024) }));
    fs::write(&path, format!("{{\"node\":\"a\"}}\n{edge}\n{edge}")).unwrap();
    let refusal = offline(&[path], &Options::default(), &dir.path().join("backup")).unwrap_err();
    assert!(refusal.what().contains("line 3: ") && refusal.what().contains("1026 bytes"), "{refusal}");
}

#[test]
fn a_dry_run_counts_and_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (path, backup) = (dir.path().join("g.txt"), dir.path().join("backup"));
    fs::write(&path, "1 2\n1 2\n2 3").unwrap();
    let report =
        import(&[path], &Options { dry_run: true, ..Options::default() }, &backup, PartitionCount::AUTOMATIC)
            .unwrap();
    assert_eq!((report.nodes.created, report.edges.created, backup.exists()), (3, 3, false));
}
