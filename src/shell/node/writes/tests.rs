//! Tests of pipelines against a mock driver with scripted results.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{BusyReason, GroupId, Index, PeerId, Refusal, RoleKind, Term};
use kotoba_db_cluster_proto::v1::{self, ClientRequest, ClientResponse, operation};
use kotoba_graph::{
    Cid, Command as GraphCommand, Generation, GraphOperation, Receipt,
    copy::{PageReply, PageRequest},
    mvcc::{Quota, ReadOp, ReadRequest, ReadResponse},
    read::{IfTruncated, Page, PageOf},
    transaction::Left,
};
use kotoba_placement::{GenesisMember, Incarnation, MetaState, NodeId, PartitionId, database::LayoutId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::channels::Channels,
    types::{Version, config::NetworkTuning},
};
use kotoba_runtime::MutexExt as _;
use tokio::sync::mpsc;

use super::Pipeline;
use crate::{
    data_dir::identity::Identity,
    handle::{
        Applied, AppliedOutcome, Command, GroupHint, NodeHandle, ProposalResult, RequestError, Shared,
        metrics::Metrics, status::GroupFault,
    },
    peers::{LocalHello, Peers, PeersConfig},
    routing::{Route, Router, Routing},
    state::local::{Frames, LocalEdge, LocalEntity, LocalPage, LocalReads},
};

const PARTITIONS: u32 = 4;

/// A store in which every node is live, except those in `dead`.
#[derive(Debug, Default)]
struct MockStore {
    dead: Vec<Cid>,
    lookups: AtomicU64,
}

impl LocalReads for MockStore {
    fn copy_page(&self, _: PartitionId, _: &PageRequest) -> Result<PageReply, ClusterError> {
        unreachable!("the tests copy nothing")
    }

    fn stored_bytes(&self, _: PartitionId) -> u64 {
        0
    }

    fn oldest_pin(&self, _: PartitionId) -> Result<Option<LayoutId>, ClusterError> {
        Ok(None)
    }

    fn export_state(&self, _: GroupId) -> Result<Frames, ClusterError> {
        unreachable!("the tests repair nothing")
    }

    fn of_layout(&self, _: LayoutId) -> Arc<dyn LocalReads> {
        unreachable!("the tests have one database")
    }

    fn entity(&self, _: PartitionId, _: &Cid) -> Result<Option<LocalEntity>, ClusterError> {
        Ok(None)
    }
    fn generations(&self, _: PartitionId, cids: &[Cid]) -> Result<Vec<u64>, ClusterError> {
        self.lookups.fetch_add(1, Ordering::Relaxed);
        Ok(cids.iter().map(|cid| u64::from(!self.dead.contains(cid)) * 3).collect())
    }
    fn holders(
        &self,
        _: PartitionId,
        _: kotoba_graph::transaction::ReadScope<'_>,
    ) -> Result<std::collections::BTreeSet<kotoba_txn::Holder>, ClusterError> {
        Ok(Default::default())
    }
    /// Nodes get a new generation at timestamp 9.
    fn target_lives(&self, _: PartitionId, targets: &[(Cid, u64)]) -> Result<Vec<u64>, ClusterError> {
        self.lookups.fetch_add(1, Ordering::Relaxed);
        Ok(targets.iter().map(|(_, number)| 3 + u64::from(*number >= 9)).collect())
    }
    fn live(&self, _: PartitionId, lives: &[(Cid, u64)]) -> Result<Vec<bool>, ClusterError> {
        Ok(lives.iter().map(|(_, life)| *life == 1).collect())
    }

    fn holds(&self, _: PartitionId, _: &Cid) -> Result<bool, ClusterError> {
        Ok(false)
    }
    fn block(&self, _: PartitionId, _: &Cid, _: IfTruncated) -> Result<Option<Bytes>, ClusterError> {
        Ok(None)
    }
    fn history(
        &self,
        _: PartitionId,
        _: &Cid,
        _: u64,
    ) -> Result<Option<kotoba_graph::read::HistoryPage<Version>>, ClusterError> {
        Ok(None)
    }
    fn out_edges(
        &self,
        _: PartitionId,
        _: &Cid,
        _: Option<&str>,
        _: &Page,
    ) -> Result<PageOf<LocalEdge>, ClusterError> {
        Ok(PageOf { items: Vec::new(), resume: None })
    }
    fn in_edges(
        &self,
        _: PartitionId,
        _: &Cid,
        _: Option<&str>,
        _: &Page,
    ) -> Result<PageOf<LocalEdge>, ClusterError> {
        Ok(PageOf { items: Vec::new(), resume: None })
    }
    fn page(
        &self,
        _: PartitionId,
        _: &crate::state::local::ScanFilter,
        _: &[u8],
        _: usize,
    ) -> Result<LocalPage, ClusterError> {
        Ok(LocalPage { entities: Vec::new(), marks: BTreeMap::new(), resume: None })
    }
    fn read_snapshot(
        &self,
        _: PartitionId,
        _: &ReadRequest<&ReadOp>,
        _: Quota<'_>,
    ) -> Result<ReadResponse, ClusterError> {
        Ok(ReadResponse::default())
    }

    fn left_of_transactions(&self, _: PartitionId) -> Result<Left, ClusterError> {
        Ok(Left::default())
    }

    fn clock(&self, _: PartitionId) -> Result<kotoba_txn::Timestamp, ClusterError> {
        Ok(kotoba_txn::Timestamp::ZERO)
    }

    fn snapshot(&self, _: PartitionId) -> Result<Frames, ClusterError> {
        Ok(Box::new(std::iter::empty()))
    }
}

/// What the driver was asked to propose, in order.
type Proposals = Arc<Mutex<Vec<(GroupId, Bytes)>>>;

/// The shared state of node `a`, which leads all groups of a cluster of these nodes.
pub(crate) fn shared(nodes: &[&str]) -> Arc<Shared> {
    let member = |(number, name): (u8, &&str)| GenesisMember {
        node_id: NodeId::from(*name),
        address: format!("127.0.0.1:{number}"),
        incarnation: Incarnation([number; 16]),
    };
    let members: Vec<_> = (1..).zip(nodes).map(member).collect();
    let factor = u32::try_from(nodes.len()).expect("a few nodes");
    let meta = MetaState::genesis(&members, PARTITIONS, factor).expect("a cluster can begin so");
    let hints = (0..=PARTITIONS)
        .map(|group| {
            let hint = GroupHint::default();
            hint.set_role(RoleKind::Leader, Term(1), Some(PeerId(1)));
            hint.set_applied(Index(1));
            hint.set_seal(kotoba_graph::seal::Seal::default());
            (GroupId(group), Arc::new(hint))
        })
        .collect();
    let shared = Shared::new(
        PeerId(1),
        kotoba_placement::MetaGroup::new(meta, FeatureLevel::CURRENT),
        Arc::default(),
        Metrics::default(),
    );
    *shared.hints.write().unwrap() = hints;
    shared
}

/// The router of a single-node cluster. `answer` gets the number of earlier proposals.
fn router(
    deadline: Duration,
    reads: Arc<MockStore>,
    mut answer: impl FnMut(usize) -> ProposalResult + Send + 'static,
) -> (Arc<Router>, Proposals) {
    let dir = tempfile::tempdir().expect("there is room for a directory");
    let identity = Identity::open(dir.path(), &NodeId::from("a")).expect("the directory is new");
    let address = "127.0.0.1:1".to_owned();
    let shared = shared(&["a"]);
    let cluster_id = shared.meta().cluster_id;
    let (commands, mut arriving) = mpsc::channel(64);
    let proposals = Proposals::default();
    let seen = Arc::clone(&proposals);
    tokio::spawn(async move {
        while let Some(command) = arriving.recv().await {
            match command {
                Command::Propose { group, entry, responder } => {
                    let before = {
                        let mut seen = seen.locked();
                        seen.push((group, entry));
                        seen.len() - 1
                    };
                    responder.answer(answer(before));
                }
                Command::Read { reply, .. } => drop(reply.send(Ok(Index(1)))),
                Command::WaitApplied { index, reply, .. } => drop(reply.send(Ok(index))),
                _ => {}
            }
        }
    });
    let peers = Peers::new(PeersConfig {
        signature: Default::default(),
        authenticator: Default::default(),
        listed: Vec::new(),
        own: PeerId(1),
        cluster_id,
        hello: LocalHello::new(
            &identity,
            crate::data_dir::node_key::NodeKey::of_seed(&[1; 32]).unwrap(),
            address.clone(),
            vec![address],
            PARTITIONS,
            1,
        ),
        tls: None,
        network: NetworkTuning::default(),
        commands: commands.clone(),
        metrics: Metrics::default(),
    });
    let handle = NodeHandle::new(commands, shared);
    let routing = Arc::new(Routing::new(handle.clone()));
    let channels = Arc::new(Channels::new(None, NetworkTuning::default()));
    (Arc::new(Router::new(handle, routing, peers, channels, reads, deadline)), proposals)
}

fn applied() -> ProposalResult {
    let cid = Cid::of(b"entity");
    let receipt = Receipt { cid, version: cid, index: Index(7) };
    Ok(Applied { index: Index(7), outcome: AppliedOutcome::Graph(Ok(receipt), Default::default()) })
}

fn refused(reason: Refusal) -> ProposalResult {
    Err(RequestError::Refused(reason))
}

fn request(id: u64, kind: operation::Kind) -> ClientRequest {
    ClientRequest {
        client_id: "client".into(),
        request_id: id,
        operation: Some(v1::Operation { kind: Some(kind) }),
        ..ClientRequest::default()
    }
}

fn create(id: u64) -> ClientRequest {
    let value = v1::Value { kind: Some(v1::value::Kind::IntValue(id.cast_signed())) };
    let create = v1::CreateNode { properties: [("n".to_owned(), value)].into(), key: String::new() };
    request(id, operation::Kind::CreateNode(create))
}

fn edge(id: u64, target: Cid) -> ClientRequest {
    let create = v1::CreateEdge {
        source_cid: Cid::of(&id.to_be_bytes()).to_string(),
        target_cid: target.to_string(),
        label: "knows".into(),
        ..v1::CreateEdge::default()
    };
    request(id, operation::Kind::CreateEdge(create))
}

fn code(response: &ClientResponse) -> Option<ErrorCode> {
    ErrorCode::from_text(&response.error_code)
}

#[tokio::test]
async fn an_attempt_that_fails_is_made_again_with_the_same_bytes() {
    let (router, proposals) = router(Duration::from_secs(20), Arc::default(), |before| match before {
        0 => refused(Refusal::Busy(BusyReason::UncommittedBytes)),
        1 => Err(RequestError::OutcomeUnknown),
        2 => refused(Refusal::NotLeader(None)),
        _ => applied(),
    });
    let response = router.execute(create(5), "").await;
    assert!(response.success, "{response:?}");
    assert_eq!((response.request_id, response.log_index), (5, 7));
    let proposals = proposals.locked();
    assert_eq!(proposals.len(), 4);
    assert!(proposals.iter().all(|proposal| *proposal == proposals[0]));
}

#[tokio::test]
async fn a_deadline_tells_whether_an_attempt_may_still_take_effect() {
    let cases: [(fn() -> ProposalResult, ErrorCode); 2] = [
        (|| Err(RequestError::OutcomeUnknown), ErrorCode::UnknownOutcome),
        (|| refused(Refusal::NotLeader(None)), ErrorCode::NoLeader),
    ];
    for (answer, expected) in cases {
        let (router, _) = router(Duration::from_millis(100), Arc::default(), move |_| answer());
        let response = router.execute(create(1), "").await;
        assert_eq!((response.success, code(&response)), (false, Some(expected)));
    }
}

#[tokio::test]
async fn every_write_of_a_pipeline_is_answered_once() {
    const WRITES: u64 = 500;
    let (router, _) = router(Duration::from_secs(20), Arc::default(), |before| {
        if before % 7 == 3 { Err(RequestError::OutcomeUnknown) } else { applied() }
    });
    let mut pipeline = Pipeline::new(router);
    (1..=WRITES).for_each(|id| pipeline.submit(create(id), ""));
    let mut answered = Vec::new();
    while pipeline.in_flight() > 0 {
        let response = pipeline.next().await;
        assert!(response.success, "{response:?}");
        answered.push(response.request_id);
    }
    answered.sort_unstable();
    assert_eq!(answered, (1..=WRITES).collect::<Vec<_>>());
}

#[tokio::test]
async fn edges_carry_the_generation_of_their_target_and_lookups_are_batched() {
    const EDGES: u64 = 200;
    let (alive, dead) = (Cid::of(b"alive"), Cid::of(b"dead"));
    let reads = Arc::new(MockStore { dead: vec![dead], ..MockStore::default() });
    let (router, proposals) = router(Duration::from_secs(20), Arc::clone(&reads), |_| applied());
    let mut pipeline = Pipeline::new(router);
    (1..=EDGES).for_each(|id| pipeline.submit(edge(id, if id == 9 { dead } else { alive }), ""));
    while pipeline.in_flight() > 0 {
        pipeline.next().await;
    }
    let proposals = proposals.locked();
    assert_eq!(proposals.len() as u64, EDGES);
    for (_, entry) in proposals.iter() {
        let Ok(GraphCommand::Execute(execute)) = GraphCommand::decode(entry) else {
            panic!("every proposal is an operation");
        };
        let GraphOperation::CreateEdge { target, target_generation, .. } = execute.operation else {
            panic!("every operation creates an edge");
        };
        assert_eq!(target_generation, if target == dead { Generation::NONE } else { Generation(3) });
    }
    let lookups = reads.lookups.load(Ordering::Relaxed);
    assert!(lookups < EDGES / 10, "{lookups} lookups for {EDGES} edges");
}

#[tokio::test]
async fn requests_that_cannot_be_carried_out_are_refused_before_they_are_proposed() {
    let (router, proposals) = router(Duration::from_secs(20), Arc::default(), |_| applied());
    let cases = [
        (ClientRequest { client_id: String::new(), ..create(1) }, ErrorCode::MalformedValue),
        (ClientRequest { client_id: "x".repeat(300), ..create(1) }, ErrorCode::TooLarge),
        (create(0), ErrorCode::MalformedValue),
        (ClientRequest { operation: None, ..create(1) }, ErrorCode::MalformedValue),
        (ClientRequest { partition: Some(PARTITIONS), ..create(1) }, ErrorCode::NotFound),
        (
            request(1, operation::Kind::DeleteNode(v1::DeleteNode { cid: "nonsense".into() })),
            ErrorCode::MalformedCid,
        ),
    ];
    for (request, expected) in cases {
        let response = router.execute(request.clone(), "").await;
        assert_eq!((response.success, code(&response)), (false, Some(expected)), "{request:?}");
    }
    assert_eq!(proposals.locked().len(), 0);
}

#[tokio::test]
async fn an_edge_is_not_found_only_after_every_partition_said_so() {
    let (router, proposals) = router(Duration::from_secs(20), Arc::default(), |_| applied());
    let delete =
        request(1, operation::Kind::DeleteEdge(v1::DeleteEdge { cid: Cid::of(b"edge").to_string() }));
    let response = router.execute(delete, "").await;
    assert_eq!(code(&response), Some(ErrorCode::NotFound));
    assert_eq!(proposals.locked().len(), 0);
}

/// Takes a group's replica of this node out of service.
fn damage(handle: &NodeHandle, group: GroupId) {
    let fault = GroupFault::new(ErrorCode::DataDirDamaged, "entry 7 cannot be read");
    handle.hint(group).expect("every group is here").set_fault(fault);
}

#[tokio::test]
async fn requests_fail_at_once_if_the_only_replica_is_out_of_service() {
    let hour = Duration::from_secs(3600);
    let (router, proposals) = router(hour, Arc::default(), |_| applied());
    (0..=PARTITIONS).for_each(|group| damage(&router.handle, GroupId(group)));
    let at_once = Duration::from_secs(20);

    let delete = v1::DeleteEdge { cid: Cid::of(b"edge").to_string() };
    let writes = [create(1), edge(2, Cid::of(b"target")), request(3, operation::Kind::DeleteEdge(delete))];
    for write in writes {
        let response = tokio::time::timeout(at_once, router.execute(write, "")).await.expect("an answer");
        assert_eq!((response.success, code(&response)), (false, Some(ErrorCode::DataDirDamaged)));
        assert!(response.error_message.contains("entry 7 cannot be read"), "{response:?}");
    }
    let read = router.live_generations(PartitionId(0), vec![Cid::of(b"node")]);
    let read = tokio::time::timeout(at_once, read).await.expect("an answer").expect_err("nobody has it");
    assert_eq!(read.code(), ErrorCode::DataDirDamaged);
    let round = router.barriers.confirm(GroupId(1), hour);
    let round = tokio::time::timeout(at_once, round).await.expect("an answer").expect_err("nobody leads");
    assert_eq!(round.code(), ErrorCode::DataDirDamaged);
    assert_eq!(proposals.locked().len(), 0);
}

#[test]
fn requests_for_a_replica_out_of_service_go_to_other_nodes() {
    let (commands, _arriving) = mpsc::channel(1);
    let routing = Routing::new(NodeHandle::new(commands, shared(&["a", "b", "c"])));
    let (damaged, sound) = (GroupId(1), GroupId(2));
    assert_eq!(routing.route(damaged, 0), Route::Here);
    damage(&routing.handle, damaged);
    assert!(!routing.is_here(damaged) && !routing.leads(damaged));
    let others: Vec<Route> = (0..4).map(|attempt| routing.route(damaged, attempt)).collect();
    assert!(others.contains(&Route::Peer(PeerId(2))) && others.contains(&Route::Peer(PeerId(3))));
    assert!(!others.contains(&Route::Here) && !others.contains(&Route::Nobody));
    assert_eq!(routing.permanent_failure(damaged), None, "others may answer");
    routing.learn(damaged, "127.0.0.1:3");
    assert_eq!(routing.route(damaged, 0), Route::Peer(PeerId(3)), "who leads is learnt from answers");
    assert_eq!(routing.route(sound, 0), Route::Here, "other groups are as before");
}

/// A router that knows the timestamp `known`, and whose partitions write at `written`.
fn router_with_timestamps(known: u64, written: u64, reads: Arc<MockStore>) -> (Arc<Router>, Proposals) {
    let (router, proposals) = router(Duration::from_secs(20), reads, move |_| {
        let mut applied = applied()?;
        if let AppliedOutcome::Graph(_, report) = &mut applied.outcome {
            (report.change, report.number) =
                (Some(kotoba_graph::Change::Created), kotoba_txn::Timestamp(written));
        }
        Ok(applied)
    });
    router.handle.database.known.store(known, Ordering::Relaxed);
    (router, proposals)
}

#[tokio::test]
async fn an_edge_with_a_new_timestamp_rechecks_its_target() {
    for (known, written, checks, code) in [(0, 0, 1, ""), (5, 5, 1, ""), (0, 5, 2, ""), (5, 9, 2, "KDB-0007")]
    {
        let reads = Arc::new(MockStore::default());
        let (router, _) = router_with_timestamps(known, written, Arc::clone(&reads));
        let response = router.execute(edge(1, Cid::of(b"target")), "").await;
        assert_eq!((reads.lookups.load(Ordering::Relaxed), response.error_code.as_str()), (checks, code));
    }
}

#[tokio::test]
async fn a_clients_timestamp_raises_no_clock_beyond_the_oracle() {
    let (router, proposals) = router_with_timestamps(5, 0, Arc::default());
    let ((hooks, mut requests), shared) = (mpsc::unbounded_channel(), Arc::clone(&router.handle.shared));
    router.hooks.set(hooks).expect("the first");
    tokio::spawn(async move {
        while let Some((_, reply)) = requests.recv().await {
            shared.default_database.known.fetch_add(10, Ordering::Relaxed);
            reply.send(Ok(())).expect("it waits");
        }
    });
    for (id, after) in (1..).zip([4, 9, u64::MAX]) {
        assert!(router.execute(ClientRequest { after, ..create(id) }, "").await.success);
    }
    let proposals = proposals.locked();
    assert_eq!(
        proposals.iter().map(|(_, entry)| &entry[1..3]).collect::<Vec<_>>(),
        [[4, 5], [4, 15], [4, 25]]
    );
}

#[tokio::test]
async fn a_clients_timestamp_is_not_dropped_by_a_node_unaware_of_transactions() {
    let (router, proposals) = router(Duration::from_millis(200), Arc::default(), |_| applied());
    let early = router.execute(ClientRequest { after: 5, ..create(1) }, "").await;
    assert_eq!(code(&early), Some(ErrorCode::Unavailable));
    assert!(proposals.locked().is_empty());
}
