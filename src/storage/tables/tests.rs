use std::cell::RefCell;

use super::*;

thread_local! {
    /// The tables that a reader finds damaged during the next merge.
    static FOUND_DAMAGED: RefCell<Option<Arc<Generation>>> = const { RefCell::new(None) };
}

#[test]
fn damage_that_a_reader_notices_during_a_merge_does_not_stop_the_store() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tables = Tables::open(directory.path(), &TablesOptions::default()).expect("a new directory");
    let change = Change { key: vec![0, 0, 0, 1, 1], value: Some(Bytes::from_static(b"x")), fresh: true };
    tables.commit(&[change]).expect("it is sound");
    tables.persist().expect("there is room");
    FOUND_DAMAGED.set(Some(Arc::clone(&tables.store.place().generation)));
    tables.store.merge(|_| match FOUND_DAMAGED.take() {
        Some(generation) => {
            generation.damaged.store(true, Relaxed);
            Err(Error::Damaged { action: "merge", cause: "a bit was flipped".to_owned() })
        }
        None => Ok(false),
    });
    assert!(tables.progress().is_ok(), "it copied what can be read, and goes on");
    let view = tables.store.place().version();
    assert!(view.range(vec![0, 0, 0, 1], None).next().is_some_and(|row| row.is_ok()), "the row is there");
}
