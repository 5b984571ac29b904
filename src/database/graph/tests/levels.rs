//! The feature level as part of a partition's state.

use std::io::Cursor;

use kotoba_base::level::FeatureLevel;

use super::*;
use crate::transfer::snapshot::{check, export, import, inspect};

const SECOND: FeatureLevel = FeatureLevel::CURRENT;

fn stream(bench: &Bench) -> Vec<u8> {
    let chunks = export(bench.store.view(), GROUP).unwrap();
    chunks.flat_map(|chunk| chunk.unwrap().to_vec()).collect()
}

#[test]
fn the_first_level_leaves_no_trace() {
    let mut bench = Bench::new();
    bench.ok(create_node("a"));
    let (rows, digest) = (rows_of(&bench.store), bench.machine.digest());
    let next = bench.machine.applied().index.next();
    let effects = bench.apply(&[(next, Term(1), &level_entry(FeatureLevel::FIRST))]);
    assert_eq!(effects, [(next, Effect::Nothing)]);
    assert_eq!((bench.machine.level(), bench.machine.digest()), (FeatureLevel::FIRST, digest));
    let names = |rows: BTreeMap<Vec<u8>, Bytes>| rows.into_keys().collect::<Vec<_>>();
    assert_eq!(names(rows_of(&bench.store)), names(rows));
}

#[test]
fn a_level_holds_from_its_entry_on_and_only_rises() {
    let mut bench = Bench::new();
    let (raise, unknown) = (level_entry(SECOND), [1, 2, 99, 0, 0, 0]);
    let entries =
        [(Index(2), Term(1), &unknown[..]), (Index(3), Term(1), &raise), (Index(4), Term(1), &raise)];
    let malformed = Effect::Operation(Err(GraphError::Malformed));
    let effects = bench.apply(&entries);
    assert_eq!(
        effects,
        [(Index(2), malformed), (Index(3), Effect::Nothing), (Index(4), Effect::Nothing)],
        "a level that this program cannot do is like any other unknown entry"
    );
    assert_eq!(bench.machine.level(), SECOND);
    bench.apply(&[(Index(5), Term(1), &level_entry(FeatureLevel::FIRST))]);
    assert_eq!(bench.machine.level(), SECOND);
    assert_eq!(level_of(&bench.store, GROUP).unwrap(), SECOND);
    assert_eq!(GraphMachine::open(&bench.store, GROUP).unwrap().level(), SECOND);
    bench.check_digest();
}

#[test]
fn a_released_program_takes_the_entry_for_malformed() {
    assert_eq!(Command::decode(&level_entry(SECOND)), Err(CommandError::Kind(2)));
}

#[test]
fn snapshots_carry_the_level() {
    let mut bench = Bench::new();
    bench.ok(create_node("a"));
    let before = stream(&bench);
    let next = bench.machine.applied().index.next();
    bench.apply(&[(next, Term(1), &level_entry(SECOND))]);
    let after = stream(&bench);
    let level = |stream: &[u8]| inspect(GROUP, &mut Cursor::new(stream)).unwrap().1;
    assert_eq!((level(&before), level(&after)), (FeatureLevel::FIRST, SECOND));
    assert_eq!(check(GROUP, &mut Cursor::new(&after)).unwrap().digest, bench.machine.digest());
    for (stream, level) in [(&after, SECOND), (&before, FeatureLevel::FIRST)] {
        import(&bench.store, GROUP, &mut Cursor::new(stream)).unwrap();
        assert_eq!(GraphMachine::open(&bench.store, GROUP).unwrap().level(), level);
    }
}
