//! openraft: its tasks share one thread, entries are handed over together, payloads are shared buffers. Logs and snapshots are in
//! memory, and snapshots are empty, because no follower falls behind.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt, io,
    ops::{Bound, RangeBounds},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use openraft::{
    BasicNode, Config, EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, ServerState, Snapshot,
    SnapshotMeta, SnapshotPolicy, StoredMembership,
    alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf},
    async_runtime::WatchReceiver as _,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, v2::RaftNetworkV2},
    raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse, WriteOption},
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
};
use tokio::runtime::Runtime;

use super::{
    Group, KEPT_MAX,
    payloads::{Payloads, look},
};

openraft::declare_raft_types!(Types: D = Command, R = ());

/// A payload with the `Display` that openraft requires.
#[derive(Clone, Debug)]
struct Command(Bytes);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

type Node = openraft::Raft<Types, Machine>;
type Entry = EntryOf<Types>;
type LogId = LogIdOf<Types>;
type Vote = VoteOf<Types>;

/// Longer than an election or a round of replication takes.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct OpenRaft {
    runtime: Runtime,
    nodes: Arc<OnceLock<Vec<Node>>>,
    sums: Vec<Arc<AtomicU64>>,
}

impl OpenRaft {
    pub(crate) fn new(nodes: u64, depth: usize) -> Self {
        let config = Config {
            // Replicas sleep while others are measured: that must neither start an election nor end the leader's lease.
            enable_tick: false,
            election_timeout_min: 3_600_000,
            election_timeout_max: 7_200_000,
            max_payload_entries: depth.max(300) as u64,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(KEPT_MAX),
            max_in_snapshot_log_to_keep: KEPT_MAX,
            ..Config::default()
        };
        let config = Arc::new(config.validate().expect("a sound configuration"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a thread is enough");
        let (all, mut sums) = (Arc::new(OnceLock::new()), Vec::new());
        runtime.block_on(async {
            let mut group = Vec::new();
            for id in 0..nodes {
                let (network, machine) = (Network(Arc::clone(&all)), Machine::default());
                sums.push(Arc::clone(&machine.sum));
                let node = Node::new(id, Arc::clone(&config), network, Log::default(), machine).await;
                group.push(node.expect("an empty log is sound"));
            }
            let members: BTreeMap<u64, BasicNode> = (0..nodes).map(|id| (id, BasicNode::default())).collect();
            let first = all.get_or_init(|| group)[0].clone();
            first.initialize(members).await.expect("all are new");
            let waiting = first.wait(Some(TIMEOUT));
            waiting.state(ServerState::Leader, "nobody else stands").await.expect("all vote");
        });
        Self { runtime, nodes: all, sums }
    }

    fn nodes(&self) -> &[Node] {
        self.nodes.get().expect("filled when the group began")
    }
}

impl Group for OpenRaft {
    fn commit(&mut self, payloads: &Payloads) {
        let leader = &self.nodes()[0];
        self.runtime.block_on(async {
            let replies =
                leader.client_write_many(payloads.each().map(Command), WriteOption::default()).await;
            let mut replies = replies.expect("the leader runs");
            while let Some(reply) = replies.try_next().await.expect("the leader runs") {
                reply.expect("the leader does not change");
            }
        });
    }

    fn finish(&mut self) -> Vec<u64> {
        self.runtime.block_on(async {
            let leader = &self.nodes()[0];
            let last = leader.metrics().borrow_watched().last_log_index;
            leader.trigger().heartbeat().await.expect("the leader lives");
            for node in self.nodes() {
                let waiting = node.wait(Some(TIMEOUT));
                waiting.applied_index_at_least(last, "the heartbeat told").await.expect("all keep up");
            }
        });
        self.sums.iter().map(|sum| sum.load(Ordering::Relaxed)).collect()
    }
}

#[derive(Clone)]
struct Network(Arc<OnceLock<Vec<Node>>>);

struct Connection(Node);

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, to: u64, _: &BasicNode) -> Connection {
        let nodes = self.0.get().expect("nobody speaks before all are there");
        Connection(nodes[usize::try_from(to).expect("a handful of replicas")].clone())
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        self.0.append_entries(request).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        unreachable!("no follower falls behind")
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.0.vote(request).await.map_err(|error| Unreachable::new(&error).into())
    }
}

#[derive(Default)]
struct Entries {
    vote: Option<Vote>,
    purged: Option<LogId>,
    kept: VecDeque<Entry>,
}

impl Entries {
    /// Where the entry of an index is kept, or would be.
    fn place(&self, index: u64) -> usize {
        let first = self.purged.map_or(0, |purged| purged.index + 1);
        usize::try_from(index.saturating_sub(first)).expect("a log in memory").min(self.kept.len())
    }
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Entries>>);

impl Log {
    fn with<T>(&self, act: impl FnOnce(&mut Entries) -> T) -> T {
        act(&mut self.0.lock().expect("no holder panics"))
    }
}

impl RaftLogReader<Types> for Log {
    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.with(|entries| entries.vote))
    }

    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(&mut self, range: R) -> io::Result<Vec<Entry>> {
        Ok(self.with(|entries| {
            let first = match range.start_bound() {
                Bound::Included(&first) => entries.place(first),
                Bound::Excluded(&before) => entries.place(before + 1),
                Bound::Unbounded => 0,
            };
            let end = match range.end_bound() {
                Bound::Included(&last) => entries.place(last + 1),
                Bound::Excluded(&end) => entries.place(end),
                Bound::Unbounded => entries.kept.len(),
            };
            entries.kept.range(first..end).cloned().collect()
        }))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        Ok(self.with(|entries| LogState {
            last_purged_log_id: entries.purged,
            last_log_id: entries.kept.back().map(|entry| entry.log_id).or(entries.purged),
        }))
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.with(|entries| entries.vote = Some(*vote));
        Ok(())
    }

    async fn append<I>(&mut self, new: I, written: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.with(|entries| entries.kept.extend(new));
        written.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.with(|entries| entries.kept.truncate(last.map_or(0, |last| entries.place(last.index + 1))));
        Ok(())
    }

    async fn purge(&mut self, to: LogId) -> io::Result<()> {
        self.with(|entries| {
            let end = entries.place(to.index + 1);
            entries.kept.drain(..end);
            entries.purged = Some(to);
        });
        Ok(())
    }
}

#[derive(Clone, Default)]
struct Machine {
    applied: Option<LogId>,
    members: StoredMembershipOf<Types>,
    sum: Arc<AtomicU64>,
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, ()>> {
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.members.clone() };
        Ok(Snapshot { meta, snapshot: () })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let mut sum = 0;
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Normal(Command(payload)) => sum += look(&payload),
                EntryPayload::Membership(members) => {
                    self.members = StoredMembership::new(Some(entry.log_id), members);
                }
                EntryPayload::Blank => {}
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        self.sum.fetch_add(sum, Ordering::Relaxed);
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, (): ()) -> io::Result<()> {
        unreachable!("no follower falls behind")
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, ()>>> {
        Ok(None)
    }
}
