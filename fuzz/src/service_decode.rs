//! The decoders of a replicated service: its members' packets, its clients' requests and responses, its log entries, snapshots, rows and
//! files.
//!
//! A small service runs as usual, and the input forges some of those bytes on their way. Checksums are renewed, so that the decoders behind
//! them are reached.

mod cluster;
mod forger;
mod machine;

use std::{
    pin::pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
    time::Duration,
};

use kotoba_db_cluster::{
    host::{restore_from_slice, snapshot_to_vec},
    raft::Term,
    service::{Bytes, Client, Deduplicated, Index, Position, StateMachine as _},
};

use self::{
    cluster::{Cluster, GROUP, Link},
    forger::{Forger, Site},
    machine::{Counter, Stored},
};
use crate::{Situations, choices::Choices, heap};

/// What the seeds reach together.
pub const SITUATIONS: &[&str] = &[
    "a refused packet",
    "an accepted packet",
    "a refused request",
    "a refused response",
    "a refused file",
    "an accepted file",
    "a refused entry",
    "an accepted entry",
    "a refused snapshot",
    "an accepted snapshot",
    "refused rows",
    "accepted rows",
];
const HEAP_BYTES_MAX: usize = 32 << 20;

/// Runs one input.
///
/// # Panics
/// If the service panics, its heap grows beyond a bound, or it is harmed by a client.
pub fn run(bytes: &[u8]) -> Situations {
    let forger = Forger::new(&mut Choices::new(bytes));
    heap::bounded(HEAP_BYTES_MAX, || match forger.site {
        Site::Packet | Site::Request | Site::Response | Site::File => serve(forger),
        Site::Entry | Site::Snapshot | Site::Row => replay(forger),
    })
}

/// The network completes every call at once.
fn finish<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("a client with one request waits for something other than its network"),
    }
}

fn serve(forger: Forger) -> Situations {
    let site = forger.site;
    let link = Arc::new(Link(Mutex::new(Cluster::new(forger))));
    let connect =
        || Client::<Counter>::over(link.clone(), ["0", "1"], GROUP).with_timeout(Duration::from_secs(4));
    let client = connect();
    let mut events = client.subscribe(Index::ZERO);
    let results = [
        finish(client.propose(1)).is_ok(),
        finish(client.propose(2)).is_ok(),
        finish(client.read(())).is_ok(),
        // Without an event it would wait for ever.
        link.cluster().has_events() && finish(events.next()).is_ok(),
    ];
    drop((events, client));
    let mut cluster = link.cluster();
    let has_failed = results.contains(&false);
    cluster.reached.reach_if(has_failed && site == Site::Request, "a refused request");
    cluster.reached.reach_if(has_failed && site == Site::Response, "a refused response");
    cluster.restart(2);
    cluster.forger.stop();
    drop(cluster);
    // Members trust each other, and their own disks. They do not trust clients.
    if matches!(site, Site::Request | Site::Response) {
        finish(connect().propose(3)).expect("no client harms the service");
    }
    link.cluster().reached.clone()
}

/// Two commands, a retry, and each kind of control entry, in the format of `docs/engine/host.md`.
fn entries(clock_ms: u64) -> Vec<Vec<u8>> {
    let command = |client: &[u8], sequence: u64| {
        let (stamp, request) = ((0_u32, clock_ms, 1_000_u64, 2_u64), (client, sequence, sequence - 1));
        postcard::to_vec(&(stamp, request, 1_u64))
    };
    let control = |kind: u32| postcard::to_vec(&(1_u32, clock_ms, kind));
    let entries = [
        postcard::to_vec(&(1_u32, clock_ms, 0_u32, 1_u32)),
        command(b"\0a", clock_ms),
        command(b"\0b", clock_ms),
        command(b"\0a", clock_ms),
        control(1),
        postcard::to_vec(&(1_u32, clock_ms, 2_u32, 0_u32)),
    ];
    entries.into_iter().map(|entry| entry.expect("plain data encodes")).collect()
}

/// Applies entries to a machine, carries its state over as a snapshot or as rows, and applies more.
fn replay(mut forger: Forger) -> Situations {
    let (mut reached, mut last, site) =
        (Situations::default(), Position::new(Index(1), Term(1)), forger.site);
    let mut apply = |machine: &mut Deduplicated<Counter>, clock_ms, forger: &mut Forger| {
        let mut forged = |entry| {
            last.index = last.index.next();
            (last, Bytes::from(forger.pass(Site::Entry, entry)))
        };
        let batch = Vec::from_iter(entries(clock_ms).into_iter().map(&mut forged));
        machine.apply_batch(&batch, &mut Vec::new()).map(|()| last)
    };
    let stored = Stored::default();
    let open = |stored: &Stored| Deduplicated::detached(Counter::on(stored.clone()));
    let mut machine = open(&stored).expect("it is empty");
    let Ok(position) = apply(&mut machine, 1, &mut forger) else {
        assert_eq!(site, Site::Entry, "valid entries are applied");
        reached.reach("a refused entry");
        return reached;
    };
    reached.reach_if(site == Site::Entry, "an accepted entry");
    // A machine that lacks a forged version has no snapshot.
    let Ok(snapshot) = snapshot_to_vec(machine.snapshot(), position) else { return reached };
    let next = if site == Site::Row {
        stored.forge(|bytes| forger.pass(Site::Row, bytes));
        open(&stored).inspect_err(|_| reached.reach("refused rows")).ok()
    } else {
        let mut next = open(&Stored::default()).expect("it is empty");
        let restored =
            restore_from_slice(&mut next, position, &forger.pass(Site::Snapshot, snapshot.clone()));
        if site == Site::Entry {
            assert!(restored.is_ok(), "a machine reads its own snapshot: {restored:?}");
        }
        restored.inspect_err(|_| reached.reach("a refused snapshot")).ok().map(|()| next)
    };
    if let Some(mut next) = next {
        reached.reach_if(site == Site::Row, "accepted rows");
        reached.reach_if(site == Site::Snapshot, "an accepted snapshot");
        // The later clocks expire sessions and fire timers.
        [2, 5_000, 70_000].into_iter().for_each(|clock_ms| _ = apply(&mut next, clock_ms, &mut forger));
    }
    reached
}
