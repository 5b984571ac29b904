//! A real node's responses: paging within the message limit, reported truncation, and exactly-once requests.
#![allow(clippy::disallowed_types, reason = "the public API's operations hold hash maps")]

use std::collections::{BTreeSet, HashMap};

use kotoba_db_cluster::{
    ClusterConfig, KotobaCluster, NodeId, Operation, Receipt, Value,
    client::{Client, ClientOptions, ReadFrom, v1},
    error::ErrorCode,
    graph::{Cid, OperationDetails},
    limits::{ANSWER_BYTES_MAX, GRPC_MESSAGE_BYTES_MAX, STREAM_READS_MAX},
};
use kotoba_db_cluster_proto::v1::cluster_service_client::ClusterServiceClient;
use prost::Message as _;
use tempfile::TempDir;
use tonic::transport::Channel;

struct Alone {
    cluster: KotobaCluster,
    endpoint: String,
    _dir: TempDir,
}

impl Alone {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = ClusterConfig { partition_count: 2, ..ClusterConfig::default() };
        let builder = KotobaCluster::builder(NodeId("n".to_owned())).config(config);
        let mut cluster = builder.data_dir(dir.path().join("data")).build().await.unwrap();
        cluster.start("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let endpoint = cluster.address().unwrap().to_string();
        Self { cluster, endpoint, _dir: dir }
    }

    async fn client(&self) -> Client {
        Client::connect(vec![self.endpoint.clone()], ClientOptions::default()).await.unwrap()
    }

    async fn raw(&self) -> ClusterServiceClient<Channel> {
        let client = ClusterServiceClient::connect(format!("http://{}", self.endpoint)).await.unwrap();
        client.max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    async fn execute(&self, operation: Operation) -> Receipt {
        self.cluster.execute_operation(operation).await.unwrap()
    }

    async fn node(&self, number: i64) -> Cid {
        let properties = HashMap::from([("n".to_owned(), Value::Int(number))]);
        self.execute(Operation::CreateNode { properties }).await.cid
    }

    async fn edge(&self, source_cid: Cid, target_cid: Cid) -> Cid {
        let properties = HashMap::new();
        let create = Operation::CreateEdge { source_cid, target_cid, label: "l".to_owned(), properties };
        self.execute(create).await.cid
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neighbours_come_in_pages() {
    let mut alone = Alone::start().await;
    let hub = alone.node(0).await;
    let mut edges = Vec::new();
    for number in 1..=5 {
        let other = alone.node(number).await;
        edges.push(alone.edge(hub, other).await.to_string());
    }
    // A self-loop is both outgoing and incoming, so it gives two neighbours.
    let own = alone.edge(hub, hub).await.to_string();
    edges.extend([own.clone(), own]);
    edges.sort_unstable();
    let mut raw = alone.raw().await;
    let mut request = v1::NeighborsRequest {
        cid: hub.to_string(),
        direction: v1::Direction::Both.into(),
        limit: 2,
        ..Default::default()
    };
    let (mut found, mut sizes) = (Vec::new(), Vec::new());
    loop {
        let page = raw.neighbors(request.clone()).await.unwrap().into_inner();
        sizes.push(page.neighbors.len());
        found.extend(page.neighbors.into_iter().map(|neighbor| neighbor.edge));
        if page.resume.is_empty() {
            break;
        }
        request.resume = page.resume;
    }
    found.sort_unstable();
    assert_eq!((found, sizes), (edges.clone(), vec![2, 2, 2, 1]));

    let client = alone.client().await;
    let from = ReadFrom::default();
    let all = client.neighbors(&hub.to_string(), v1::Direction::Both, "", from).await.unwrap();
    assert_eq!(all.len(), edges.len());

    let refused = |status: tonic::Status| status.metadata().get("kdb-error-code").cloned();
    request.direction = 9;
    let code = refused(raw.neighbors(request.clone()).await.unwrap_err());
    assert_eq!(code.unwrap(), "KDB-0004", "a direction that means nothing");
    request.direction = 0;
    request.resume = b"nowhere".to_vec().into();
    assert_eq!(refused(raw.neighbors(request).await.unwrap_err()).unwrap(), "KDB-0004");

    let query = |limit| v1::QueryRequest {
        query: Some(v1::query_request::Query::ByLabel("l".to_owned())),
        limit,
        ..Default::default()
    };
    // Six edges and their source.
    let (some, all) = (client.query(query(6)).await.unwrap(), client.query(query(7)).await.unwrap());
    assert_eq!((some.entities.len(), some.cut), (6, true));
    assert_eq!((all.entities.len(), all.cut), (7, false));
    assert_eq!(client.query(query(1)).await.unwrap().entities.len(), 1);
    let mut stray = query(0);
    stray.resume = b"nowhere".to_vec().into();
    assert_eq!(client.query(stray).await.unwrap_err().code(), ErrorCode::MalformedValue);
    alone.cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn query_pages_miss_no_result() {
    let mut alone = Alone::start().await;
    let mut wanted = Vec::new();
    for number in 0..60 {
        let color = if number % 3 == 0 { "red" } else { "blue" };
        let properties = HashMap::from([
            ("n".to_owned(), Value::Int(number)),
            ("color".to_owned(), Value::String(color.to_owned())),
        ]);
        let cid = alone.execute(Operation::CreateNode { properties }).await.cid;
        if color == "red" {
            wanted.push(cid.to_string());
        }
    }
    wanted.sort_unstable();
    let client = alone.client().await;
    for limit in [1, 2, 7, 19, 20, 21] {
        let red = v1::Value { kind: Some(v1::value::Kind::StringValue("red".to_owned())) };
        let equals = v1::PropertyEquals { name: "color".to_owned(), value: Some(red) };
        let query = Some(v1::query_request::Query::ByProperty(equals));
        let mut request = v1::QueryRequest { query, limit, ..Default::default() };
        let mut found = Vec::new();
        loop {
            let page = client.query(request.clone()).await.unwrap();
            assert!(page.entities.len() <= limit as usize);
            assert_eq!(page.cut, !page.resume.is_empty());
            found.extend(page.entities.into_iter().map(|entity| entity.cid));
            if !page.cut {
                break;
            }
            request.resume = page.resume;
        }
        found.sort_unstable();
        assert_eq!(found, wanted, "{limit} at a time");
    }
    alone.cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_larger_than_a_message_is_read_whole() {
    let mut alone = Alone::start().await;
    let cid = alone.node(0).await;
    let text = "x".repeat(1_000_000);
    let updates = 2 * GRPC_MESSAGE_BYTES_MAX / text.len() / 2 + 2;
    assert!(updates * text.len() > GRPC_MESSAGE_BYTES_MAX);
    for number in 0..updates {
        let properties = HashMap::from([("t".to_owned(), Value::String(format!("{number}{text}")))]);
        alone.execute(Operation::UpdateNode { cid, properties }).await;
    }
    let client = alone.client().await;
    let history = client.history(&cid.to_string(), ReadFrom::default()).await.unwrap().unwrap();
    assert_eq!(history.len(), updates + 1);
    assert!(history.windows(2).all(|pair| pair[0].log_index < pair[1].log_index), "each once, in order");
    let request = v1::HistoryRequest { cid: cid.to_string(), skip: 1, ..Default::default() };
    let page = alone.raw().await.history(request).await.unwrap().into_inner();
    assert_eq!(page.total, updates as u64 + 1);
    assert_eq!(page.versions.len(), ANSWER_BYTES_MAX / text.len(), "{}", page.encoded_len());
    assert_eq!(page.versions[0], history[1]);
    alone.cluster.stop().await.unwrap();
}

/// The default message limit of a gRPC client.
const ORDINARY_MESSAGE_BYTES: usize = 4 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_client_can_read_full_pages() {
    let mut alone = Alone::start().await;
    let mut written = BTreeSet::new();
    for number in 0..150 {
        let properties = HashMap::from([
            ("n".to_owned(), Value::Int(number)),
            ("color".to_owned(), Value::String("red".to_owned())),
            ("text".to_owned(), Value::String("x".repeat(70_000))),
            ("numbers".to_owned(), Value::Array(vec![Value::Int(-1); 100])),
        ]);
        written.insert(alone.execute(Operation::CreateNode { properties }).await.cid.to_string());
    }
    let mut ordinary = ClusterServiceClient::connect(format!("http://{}", alone.endpoint)).await.unwrap();

    let (mut found, mut largest) = (Vec::new(), 0);
    for partition in 0..2 {
        let mut request = v1::ScanRequest { partition, limit: 10_000, ..Default::default() };
        loop {
            let page = ordinary.scan(request.clone()).await.unwrap().into_inner();
            largest = largest.max(page.encoded_len());
            found.extend(page.entities.into_iter().map(|entity| entity.cid));
            if page.done {
                break;
            }
            request.resume = page.resume;
        }
    }
    assert_eq!((found.len(), found.into_iter().collect()), (written.len(), written.clone()));
    assert!(largest > ORDINARY_MESSAGE_BYTES / 2, "pages are used: {largest}");

    let red = v1::Value { kind: Some(v1::value::Kind::StringValue("red".to_owned())) };
    let equals = v1::PropertyEquals { name: "color".to_owned(), value: Some(red) };
    let query = Some(v1::query_request::Query::ByProperty(equals));
    let mut request = v1::QueryRequest { query, ..Default::default() };
    let mut found = Vec::new();
    loop {
        let page = ordinary.query(request.clone()).await.unwrap().into_inner();
        found.extend(page.entities.into_iter().map(|entity| entity.cid));
        if !page.cut {
            break;
        }
        request.resume = page.resume;
    }
    assert_eq!((found.len(), found.into_iter().collect()), (written.len(), written));
    alone.cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_named_request_takes_effect_once() {
    let mut alone = Alone::start().await;
    let cid = alone.node(0).await;
    let update = |number| Operation::UpdateNode {
        cid,
        properties: HashMap::from([("n".to_owned(), Value::Int(number))]),
    };
    let details = OperationDetails::default;
    let first = alone.cluster.execute_as("app", 7, update(1), details()).await.unwrap();
    alone.execute(update(2)).await;
    let again = alone.cluster.execute_as("app", 7, update(1), details()).await.unwrap();
    assert_eq!(first, again);
    let client = alone.client().await;
    let history = client.history(&cid.to_string(), ReadFrom::default()).await.unwrap().unwrap();
    assert_eq!(history.len(), 3);
    let reused = alone.cluster.execute_as("app", 7, update(3), details()).await;
    assert_eq!(reused.unwrap_err().code(), ErrorCode::RequestReused);
    for (client_id, request_id) in [("", 1), ("app", 0)] {
        let refused = alone.cluster.execute_as(client_id, request_id, update(3), details()).await;
        assert_eq!(refused.unwrap_err().code(), ErrorCode::MalformedValue);
    }
    alone.cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_operation_on_an_edge_reports_the_wrong_kind() {
    let mut alone = Alone::start().await;
    let client = alone.client().await;
    let (a, b) = (alone.node(1).await, alone.node(2).await);
    let edge = alone.edge(a, b).await;
    let kinds = [
        v1::operation::Kind::UpdateNode(v1::UpdateNode { cid: edge.to_string(), ..Default::default() }),
        v1::operation::Kind::DeleteNode(v1::DeleteNode { cid: edge.to_string() }),
    ];
    for kind in kinds {
        let operation = v1::Operation { kind: Some(kind) };
        let error = client.execute(operation, None).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::WrongKind, "{error}");
    }
    let nobody = v1::DeleteNode { cid: Cid::of(b"nobody").to_string() };
    let operation = v1::Operation { kind: Some(v1::operation::Kind::DeleteNode(nobody)) };
    assert_eq!(client.execute(operation, None).await.unwrap_err().code(), ErrorCode::NotFound);
    alone.cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_joins_by_its_name_is_told_the_configuration() {
    let mut alone = Alone::start().await;
    let mut raw = alone.raw().await;
    let join = |name: &str| v1::JoinRequest {
        node: Some(v1::NodeId { id: name.to_owned(), ..Default::default() }),
        ..Default::default()
    };
    let config = raw.join_cluster(join("n")).await.unwrap().into_inner().config.unwrap();
    assert_eq!(config.nodes.iter().map(|node| node.id.as_str()).collect::<Vec<_>>(), ["n"]);
    let refused = raw.join_cluster(join("nobody")).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::FailedPrecondition, "{refused:?}");
    alone.cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_answers_each_read_for_itself() {
    let mut alone = Alone::start().await;
    let mut cids = Vec::new();
    for number in 0..20 {
        cids.push(alone.node(number).await);
    }
    let reader = alone.client().await.reader();
    let mut reading = tokio::task::JoinSet::new();
    // More than one stream takes at a time.
    for at in 0..2 * STREAM_READS_MAX {
        let (here, cid) = (reader.clone(), cids[at % cids.len()].to_string());
        reading.spawn(async move {
            let entity = here.entity(&cid, ReadFrom::default()).await.unwrap().unwrap();
            assert_eq!(entity.cid, cid);
            let n = entity.properties["n"].kind.clone();
            assert_eq!(n, Some(v1::value::Kind::IntValue((at % 20) as i64)));
        });
        let reader = reader.clone();
        reading.spawn(async move {
            let malformed = reader.entity("no cid", ReadFrom::default()).await.unwrap_err();
            assert_eq!(malformed.code(), ErrorCode::MalformedCid);
            let nobody = Cid::of(&at.to_be_bytes()).to_string();
            assert_eq!(reader.entity(&nobody, ReadFrom::default()).await, Ok(None));
        });
    }
    while let Some(read) = reading.join_next().await {
        read.unwrap();
    }
    alone.cluster.stop().await.unwrap();
}
