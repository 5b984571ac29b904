//! The directories and packets of three members of release 4e3137c6. Their counter was 3 at the snapshot, and then rose by 4.

use std::{fs, time::Duration};

use flate2::read::GzDecoder;
use kotoba_db_cluster::host::*;

const ARCHIVE: &[u8] = include_bytes!("../../golden/host-4e3137c6.tar.gz");

#[derive(Debug, Default, PartialEq)]
struct Recovered {
    snapshot: u64,
    commands: Vec<u8>,
}

impl StateMachine for Recovered {
    type Query = ();
    type Reply = ();
    type Snapshot = Vec<u8>;

    fn apply(&mut self, _: Position, command: &Bytes) {
        self.commands.extend(command);
    }

    fn query(&self, (): &()) {}

    fn snapshot(&self) -> Vec<u8> {
        unreachable!("the log is too short to be compacted")
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        self.snapshot = u64::from_le_bytes(snapshot.array()?);
        Ok(())
    }
}

#[test]
fn released_logs_snapshots_and_packets_are_read() {
    let directory = tempfile::tempdir().unwrap();
    tar::Archive::new(GzDecoder::new(ARCHIVE)).unpack(&directory).unwrap();
    let mut members = [0, 1, 2].map(|id| {
        let disks = Disks::directory(directory.path().join(id.to_string())).unwrap();
        let (config, machine) = (Config::new("counter"), Recovered::default());
        Member::<_, ()>::open(config, ReplicaId(id), Start::Resume, machine, disks, Duration::ZERO).unwrap()
    });
    for now in (0..10_000).map(Duration::from_millis) {
        for at in 0..members.len() {
            while let Some(action) = members[at].0.poll(now).unwrap() {
                let (member, storage) = &mut members[at];
                match action {
                    Action::Send { to, packet } => _ = members[to.0 as usize].0.receive(packet).unwrap(),
                    Action::Task(task) => member.complete(storage.run(task)),
                    _ => {}
                }
            }
        }
    }
    for (member, _) in &members {
        assert_eq!(member.machine(), Some(&Recovered { snapshot: 3, commands: vec![4] }));
    }

    let packets = fs::read_to_string(directory.path().join("packets.txt")).unwrap();
    assert!(packets.lines().count() > 20);
    for line in packets.lines() {
        let [from, to, packet] = Vec::from_iter(line.split(' '))[..] else { panic!("{line}") };
        let sender = members[to.parse::<usize>().unwrap()].0.receive(hex::decode(packet).unwrap());
        assert_eq!(sender, Ok(ReplicaId(from.parse().unwrap())), "{line}");
    }
}
