//! A self-checking demo: four members on loopback, in one process.

use std::{
    collections::BTreeSet,
    io::{self, Write},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    thread,
    time::Duration,
};

use kotoba_db_cluster::host::{Event, ReplicaId, Start};

use crate::{
    cli::{self, Options, Result},
    client::Client,
};

const TIMEOUT: Duration = Duration::from_secs(120);
const KEYS: usize = 50;

pub(crate) fn run(serve: fn(Options) -> Result) -> Result {
    let directory = tempfile::tempdir()?;
    let ids = [1, 2, 3, 4].map(ReplicaId);
    let listeners = ids.iter().map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
    let addresses = listeners.iter().map(TcpListener::local_addr).collect::<io::Result<Vec<_>>>()?;
    let (observer, events) = mpsc::channel();
    let mut servers = Vec::new();
    for (id, listener) in ids.into_iter().zip(listeners) {
        let observer = observer.clone();
        let options = Options {
            id,
            directory: directory.path().join(id.0.to_string()),
            start: if id == ids[3] { Start::Join } else { Start::Bootstrap(ids[..3].to_vec()) },
            config: cli::config(Some(32 << 10)),
            listener,
            peers: ids.into_iter().zip(addresses.clone()).filter(|(peer, _)| *peer != id).collect(),
            on_event: Box::new(move |event| _ = observer.send((id, event))),
        };
        servers.push(thread::spawn(move || {
            serve(options).inspect_err(|error| eprintln!("member {}: {error}", id.0))
        }));
    }
    let wait_for = |members: &[ReplicaId], is_expected: fn(&Event) -> bool| -> Result {
        let mut waiting = BTreeSet::from_iter(members);
        while !waiting.is_empty() {
            let (id, event) = events.recv_timeout(TIMEOUT)?;
            if is_expected(&event) && waiting.remove(&id) {
                println!("  member {}: {event}", id.0);
            }
        }
        Ok(())
    };

    println!("Writing {KEYS} keys to three members in {}", directory.path().display());
    let value = |key| format!("{key:04}").repeat(1000);
    let mut cluster = Client::new(&addresses, TIMEOUT);
    for key in 0..KEYS {
        cluster.call(&format!("put {key} {}", value(key)))?;
    }
    // A member that fell behind gets a snapshot in place of its own compaction.
    wait_for(&ids[..3], |event| matches!(event, Event::Compacted(..) | Event::SnapshotInstalled(..)))?;

    println!("Adding member 4");
    cluster.call("add 4")?;
    wait_for(&ids[3..], |event| matches!(event, Event::SnapshotInstalled(..)))?;

    println!("Deleting one key, and reading all at member 4");
    cluster.call("delete 0")?;
    let mut fourth = Client::new(&addresses[3..], TIMEOUT);
    for key in 0..KEYS {
        if fourth.call(&format!("get {key}"))? != (key > 0).then(|| value(key)) {
            return Err(format!("member 4 has a wrong value for key {key}").into());
        }
    }

    for address in addresses {
        TcpStream::connect(address)?.write_all(b"stop\n")?;
    }
    for server in servers {
        server.join().map_err(|_| "a member panicked")??;
    }
    println!("All values are correct. To run a cluster of your own, see --help.");
    Ok(directory.close()?)
}
