//! What needs the standard library: directory locks, and panics in tasks.

use std::{env, path::Path, process::Command, time::Duration};

use kotoba_db_cluster::{host::*, storage::wal::OsDisk};

use super::cluster::config;

#[test]
fn a_data_directory_is_refused_while_it_is_in_use() {
    let directory = tempfile::tempdir().unwrap();
    let Disks { log, snapshots } = Disks::directory(directory.path()).unwrap();
    drop(log);
    let error = Disks::directory(directory.path()).unwrap_err().to_string();
    assert!(error.contains(&format!("in use by process {}", std::process::id())), "{error}");
    drop(snapshots);
    Disks::directory(directory.path()).unwrap();
}

#[test]
fn a_second_process_cannot_open_a_disk() {
    const VARIABLE: &str = "KOTOBA_TEST_OPEN_DISK";
    if let Some(path) = env::var_os(VARIABLE) {
        OsDisk::open(Path::new(&path)).unwrap();
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let other_process = || {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--nocapture", "a_second_process_cannot_open_a_disk"]).env(VARIABLE, directory.path());
        command.output().unwrap()
    };
    // One process may open it twice, for a reader beside the writer.
    for disk in [(), ()].map(|()| OsDisk::open(directory.path()).unwrap()) {
        assert!(String::from_utf8_lossy(&other_process().stderr).contains("in use by another process"));
        drop(disk);
    }
    assert!(other_process().status.success());
}

struct Panicking;

impl StateMachine for Panicking {
    type Query = ();
    type Reply = ();
    type Snapshot = Self;

    fn apply(&mut self, _: Position, _: &Bytes) {}

    fn query(&self, (): &()) {}

    fn snapshot(&self) -> Self {
        Self
    }

    fn restore(&mut self, _: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        unreachable!("no snapshot is ever written")
    }
}

impl Snapshot for Panicking {
    fn write(self, _: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        panic!("a bug in the application")
    }
}

#[test]
fn a_panic_in_a_snapshot_task_is_reported_to_the_member() {
    let (id, now) = (ReplicaId(1), Duration::ZERO);
    let (mut member, mut storage) =
        Member::<_, ()>::open(config(), id, Start::Bootstrap(vec![id]), Panicking, Disks::in_memory(), now)
            .unwrap();
    member.compact();
    let mut events = String::new();
    while let Some(action) = member.poll(now).unwrap() {
        match action {
            Action::Task(task) => member.complete(storage.run(task)),
            other => events += &format!("{other:?}"),
        }
    }
    assert!(events.contains("the state machine panicked"), "{events}");
}
