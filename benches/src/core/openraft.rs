//! openraft: its tasks share one thread, entries are handed over together, payloads are shared buffers. Logs and snapshots are in
//! memory; a snapshot holds nothing, because nobody here ever needs one.

use std::{
    collections::{BTreeMap, VecDeque},
    io::Cursor,
    ops::{Bound, RangeBounds},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use openraft::{
    BasicNode, Config, EntryPayload, LogId, LogState, RaftLogReader, RaftSnapshotBuilder, ServerState,
    Snapshot, SnapshotMeta, SnapshotPolicy, StorageError, StoredMembership, Vote,
    error::{InstallSnapshotError, RPCError, RaftError, RemoteError},
    network::{RPCOption, RaftNetwork, RaftNetworkFactory},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
        VoteRequest, VoteResponse,
    },
    storage::{LogFlushed, RaftLogStorage, RaftStateMachine},
};
use tokio::runtime::Runtime;

use super::{
    Group, KEPT_MAX,
    payloads::{Payloads, look},
};

openraft::declare_raft_types!(Types: D = Bytes, R = ());

type Node = openraft::Raft<Types>;
type Entry = openraft::Entry<Types>;
type Answer<T> = Result<T, StorageError<u64>>;

/// Longer than anything here takes.
const PATIENCE: Duration = Duration::from_secs(10);

pub(crate) struct OpenRaft {
    runtime: Runtime,
    nodes: Arc<OnceLock<Vec<Node>>>,
    sums: Vec<Arc<AtomicU64>>,
}

impl OpenRaft {
    pub(crate) fn new(nodes: u64, depth: usize) -> Self {
        let config = Config {
            // Replicas sleep while others are measured: that is no reason for an election.
            enable_tick: false,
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
            let waiting = first.wait(Some(PATIENCE));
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
            let mut answers = Vec::with_capacity(payloads.len() as usize);
            for payload in payloads.each() {
                answers.push(leader.client_write_ff(payload).await.expect("the leader lives"));
            }
            for answer in answers {
                answer.await.expect("the leader lives").expect("it leads on");
            }
        });
    }

    fn finish(&mut self) -> Vec<u64> {
        self.runtime.block_on(async {
            let leader = &self.nodes()[0];
            let last = leader.metrics().borrow().last_log_index;
            leader.trigger().heartbeat().await.expect("the leader lives");
            for node in self.nodes() {
                let waiting = node.wait(Some(PATIENCE));
                waiting.applied_index_at_least(last, "the heartbeat told").await.expect("all keep up");
            }
        });
        self.sums.iter().map(|sum| sum.load(Ordering::Relaxed)).collect()
    }
}

#[derive(Clone)]
struct Network(Arc<OnceLock<Vec<Node>>>);

struct Connection {
    to: u64,
    node: Node,
}

type Sent<T, E = RaftError<u64>> = Result<T, RPCError<u64, BasicNode, E>>;

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, to: u64, _: &BasicNode) -> Connection {
        let nodes = self.0.get().expect("nobody speaks before all are there");
        let node = nodes[usize::try_from(to).expect("a handful of replicas")].clone();
        Connection { to, node }
    }
}

impl RaftNetwork<Types> for Connection {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Sent<AppendEntriesResponse<u64>> {
        self.node.append_entries(request).await.map_err(|error| RemoteError::new(self.to, error).into())
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Sent<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        unreachable!("all keep up")
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> Sent<VoteResponse<u64>> {
        self.node.vote(request).await.map_err(|error| RemoteError::new(self.to, error).into())
    }
}

#[derive(Default)]
struct Entries {
    vote: Option<Vote<u64>>,
    purged: Option<LogId<u64>>,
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
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(&mut self, range: R) -> Answer<Vec<Entry>> {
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

    async fn get_log_state(&mut self) -> Answer<LogState<Types>> {
        Ok(self.with(|entries| LogState {
            last_purged_log_id: entries.purged,
            last_log_id: entries.kept.back().map(|entry| entry.log_id).or(entries.purged),
        }))
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Answer<()> {
        self.with(|entries| entries.vote = Some(*vote));
        Ok(())
    }

    async fn read_vote(&mut self) -> Answer<Option<Vote<u64>>> {
        Ok(self.with(|entries| entries.vote))
    }

    async fn append<I>(&mut self, new: I, written: LogFlushed<Types>) -> Answer<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.with(|entries| entries.kept.extend(new));
        written.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Answer<()> {
        self.with(|entries| entries.kept.truncate(entries.place(from.index)));
        Ok(())
    }

    async fn purge(&mut self, to: LogId<u64>) -> Answer<()> {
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
    applied: Option<LogId<u64>>,
    members: StoredMembership<u64, BasicNode>,
    sum: Arc<AtomicU64>,
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Answer<Snapshot<Types>> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.members.clone(),
            snapshot_id: format!("{:?}", self.applied),
        };
        Ok(Snapshot { meta, snapshot: Box::default() })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Answer<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Answer<Vec<()>>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let (mut answers, mut sum) = (Vec::new(), 0);
        for entry in entries {
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Normal(payload) => sum += look(&payload),
                EntryPayload::Membership(members) => {
                    self.members = StoredMembership::new(Some(entry.log_id), members);
                }
                EntryPayload::Blank => {}
            }
            answers.push(());
        }
        self.sum.fetch_add(sum, Ordering::Relaxed);
        Ok(answers)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Answer<Box<Cursor<Vec<u8>>>> {
        unreachable!("all keep up")
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, BasicNode>,
        _: Box<Cursor<Vec<u8>>>,
    ) -> Answer<()> {
        unreachable!("all keep up")
    }

    async fn get_current_snapshot(&mut self) -> Answer<Option<Snapshot<Types>>> {
        Ok(None)
    }
}
