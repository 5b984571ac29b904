//! Sends the same random requests to the example and to etcd, which must be on the `PATH`, and compares the responses.
#![allow(clippy::disallowed_methods, reason = "it drives real processes")]

use std::{
    fmt::Debug,
    net::TcpListener,
    process::{Child, Command as Program, Stdio},
    time::Duration,
};

use bytes::Bytes;
use fastrand::Rng;
use kotoba_etcd::proto::*;
use prost::Message;
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Request, Streaming, client::Grpc, transport::Channel};
use tonic_prost::ProstCodec;

const SEEDS: u64 = 3;
const REQUESTS: usize = 800;
const PATIENCE: Duration = Duration::from_secs(60);

struct Server {
    process: Child,
    client: Grpc<Channel>,
}

impl Drop for Server {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

impl Server {
    async fn start(program: &mut Program, address: &str) -> Self {
        let process = program.stderr(Stdio::null()).spawn().expect("etcd is on the PATH");
        let channel = Channel::from_shared(format!("http://{address}")).unwrap().connect_lazy();
        let mut server = Self { process, client: Grpc::new(channel) };
        let probe = RangeRequest { key: "a".into(), ..Default::default() };
        let ready = async {
            while server.call::<_, HeaderOnly>("KV/Range", probe.clone()).await.is_err() {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(PATIENCE, ready).await.expect("the server starts");
        server
    }

    async fn call<Q: Wire, A: Wire>(&mut self, method: &str, request: Q) -> Result<A, (Code, String)> {
        self.client.ready().await.unwrap();
        let path = format!("/etcdserverpb.{method}").parse().unwrap();
        let response = self.client.unary(Request::new(request), path, ProstCodec::default()).await;
        response.map(|it| anonymous(it.into_inner())).map_err(|it| (it.code(), it.message().into()))
    }

    async fn open<Q: Wire, A: Wire>(
        &mut self,
        method: &str,
        first: Q,
    ) -> (mpsc::UnboundedSender<Q>, Streaming<A>) {
        let (sender, requests) = mpsc::unbounded_channel();
        sender.send(first).unwrap();
        self.client.ready().await.unwrap();
        let path = format!("/etcdserverpb.{method}").parse().unwrap();
        let requests = Request::new(UnboundedReceiverStream::new(requests));
        (sender, self.client.streaming(requests, path, ProstCodec::default()).await.unwrap().into_inner())
    }

    /// Follows a watch until it is refused, is compacted or reaches revision `last`. In that case, also asks for progress and cancels it.
    async fn watch(&mut self, watch: WatchCreateRequest, last: i64) -> (Vec<WatchResponse>, Vec<Event>) {
        let create = WatchRequest { create: Some(watch), ..Default::default() };
        let (requests, mut responses) = self.open::<_, WatchResponse>("Watch/Watch", create).await;
        let (mut others, mut events) = (Vec::new(), Vec::new());
        loop {
            let mut response =
                anonymous(timeout(PATIENCE, responses.message()).await.unwrap().unwrap().unwrap());
            if response.events.is_empty() {
                others.push(response.clone());
            }
            if response.canceled {
                return (others, events);
            }
            if response.events.last().is_some_and(|event| event.kv.mod_revision >= last) {
                let cancel = Some(Id { id: response.watch_id });
                requests.send(WatchRequest { progress: Some(()), ..Default::default() }).unwrap();
                requests.send(WatchRequest { cancel, ..Default::default() }).unwrap();
            }
            events.append(&mut response.events);
        }
    }
}

trait Wire: Message + Default + Clone + Debug + PartialEq + 'static {}

impl<M: Message + Default + Clone + Debug + PartialEq + 'static> Wire for M {}

/// Overwrites the fields of the header that differ between clusters.
fn anonymous<A: Wire>(mut response: A) -> A {
    let header = ResponseHeader { cluster_id: 1, member_id: 1, raft_term: 1, revision: 0 };
    response.merge(&HeaderOnly { header }.encode_to_vec()[..]).unwrap();
    response
}

struct Pair([Server; 2]);

impl Pair {
    async fn same<Q: Wire, A: Wire>(&mut self, method: &str, request: Q, normalize: fn(&mut A)) -> Option<A> {
        let mut responses = Vec::new();
        for server in &mut self.0 {
            let mut response = server.call(method, request.clone()).await;
            response.iter_mut().for_each(normalize);
            responses.push(response);
        }
        assert_eq!(responses[0], responses[1], "the example (left) differs from etcd on {request:?}");
        responses.remove(0).ok()
    }
}

struct Generator {
    rng: Rng,
    revision: i64,
}

impl Generator {
    fn one_in(&mut self, count: u32) -> bool {
        self.rng.u32(..count) == 0
    }

    /// Six keys at most, because etcd's sort is stable only for so few.
    fn key(&mut self) -> Bytes {
        if self.one_in(100) { "" } else { self.rng.choice(["a", "a\0", "ab", "b", "c", "d"]).unwrap() }.into()
    }

    fn range_end(&mut self) -> Bytes {
        self.rng.choice(["", "", "\0", "b", "c", "e"]).unwrap().into()
    }

    fn value(&mut self) -> Bytes {
        self.rng.choice(["", "1", "2", "3"]).unwrap().into()
    }

    fn lease(&mut self) -> i64 {
        self.rng.choice([1, 2, -1]).unwrap()
    }

    fn revision_or_zero(&mut self, one_in: u32) -> i64 {
        if self.one_in(one_in) { (self.revision + self.rng.i64(-20..3)).max(1) } else { 0 }
    }

    fn range(&mut self) -> RangeRequest {
        let (sort_order, sort_target) = (self.rng.i32(0..3), self.rng.i32(0..5));
        RangeRequest {
            key: self.key(),
            range_end: self.range_end(),
            // With a target but no order, etcd limits before it sorts.
            limit: if sort_order == 0 && sort_target != 0 { 0 } else { self.rng.i64(-1..4) },
            revision: self.revision_or_zero(3),
            sort_order,
            sort_target,
            serializable: self.one_in(4),
            keys_only: self.one_in(4),
            count_only: self.one_in(8),
            min_mod_revision: self.revision_or_zero(8),
            max_mod_revision: self.revision_or_zero(8),
            min_create_revision: self.revision_or_zero(8),
            max_create_revision: self.revision_or_zero(8),
        }
    }

    fn put(&mut self) -> PutRequest {
        PutRequest {
            key: self.key(),
            value: self.value(),
            lease: if self.one_in(4) { self.lease() } else { 0 },
            prev_kv: self.one_in(2),
            ignore_value: self.one_in(12),
            ignore_lease: self.one_in(12),
        }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest { key: self.key(), range_end: self.range_end(), prev_kv: self.one_in(2) }
    }

    fn compare(&mut self) -> Compare {
        let (result, target) = (self.rng.i32(0..4), self.rng.i32(0..5));
        let mut compare =
            Compare { result, target, key: self.key(), range_end: self.range_end(), ..Default::default() };
        match compare.target() {
            CompareTarget::Version => compare.version = self.rng.i64(0..3),
            CompareTarget::Create => compare.create_revision = self.revision_or_zero(2),
            CompareTarget::Mod => compare.mod_revision = self.revision_or_zero(2),
            CompareTarget::Value => compare.value = self.value(),
            CompareTarget::Lease => compare.lease = self.lease(),
        }
        compare
    }

    /// Only puts or only ranges can fail in one transaction, because etcd's releases report such errors in different orders.
    fn txn(&mut self, depth: u32, puts_fail: bool) -> TxnRequest {
        let op = |this: &mut Self| match this.rng.u32(..if depth < 2 { 7 } else { 6 }) {
            0 | 1 if puts_fail => Op::Range(RangeRequest { revision: 0, ..this.range() }),
            0 | 1 => Op::Range(this.range()),
            2..=4 if puts_fail => Op::Put(this.put()),
            2..=4 => Op::Put(PutRequest { lease: 0, ignore_value: false, ignore_lease: false, ..this.put() }),
            // etcd crashes if a put needs a key that its transaction has deleted.
            5 if puts_fail => Op::Range(RangeRequest { revision: 0, ..this.range() }),
            5 => Op::DeleteRange(this.delete()),
            _ => Op::Txn(this.txn(depth + 1, puts_fail)),
        };
        let mut branch = || (0..self.rng.u32(..4)).map(|_| RequestOp { request: Some(op(self)) }).collect();
        let (success, failure) = (branch(), branch());
        TxnRequest { success, failure, compare: (0..self.rng.u32(..3)).map(|_| self.compare()).collect() }
    }
}

async fn compare_request(pair: &mut Pair, random: &mut Generator) {
    let id = random.lease();
    match random.rng.u32(..100) {
        0..25 => _ = pair.same::<_, RangeResponse>("KV/Range", random.range(), |_| {}).await,
        25..48 => _ = pair.same::<_, PutResponse>("KV/Put", random.put(), |_| {}).await,
        48..52 => _ = pair.same::<_, DeleteRangeResponse>("KV/DeleteRange", random.delete(), |_| {}).await,
        52..82 => {
            let puts_fail = random.one_in(2);
            pair.same::<_, TxnResponse>("KV/Txn", random.txn(0, puts_fail), |_| {}).await;
        }
        82..84 => {
            let request =
                CompactionRequest { revision: random.revision_or_zero(1), physical: random.one_in(2) };
            pair.same::<_, HeaderOnly>("KV/Compact", request, |_| {}).await;
        }
        84..90 => {
            let request = LeaseGrantRequest { id, ttl: if random.one_in(8) { i64::MAX } else { 1000 } };
            pair.same::<_, LeaseResponse>("Lease/LeaseGrant", request, |_| {}).await;
        }
        90..93 => _ = pair.same::<_, HeaderOnly>("Lease/LeaseRevoke", Id { id }, |_| {}).await,
        93..96 => {
            let request = LeaseTimeToLiveRequest { id, keys: random.rng.bool() };
            let normalize = |response: &mut LeaseResponse| {
                response.ttl = response.ttl.min(900);
                response.keys.sort();
            };
            pair.same("Lease/LeaseTimeToLive", request, normalize).await;
        }
        96..98 => {
            let normalize =
                |response: &mut LeaseLeasesResponse| response.leases.sort_by_key(|lease| lease.id);
            pair.same("Lease/LeaseLeases", (), normalize).await;
        }
        _ => {
            let mut responses = Vec::new();
            for server in &mut pair.0 {
                let (_requests, mut stream) =
                    server.open::<_, LeaseResponse>("Lease/LeaseKeepAlive", Id { id }).await;
                responses.push(stream.message().await.unwrap().map(anonymous));
            }
            assert_eq!(responses[0], responses[1], "keep-alive of {id}");
        }
    }
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    random.revision = pair.same::<_, RangeResponse>("KV/Range", all, |_| {}).await.unwrap().header.revision;
}

async fn compare_watch(pair: &mut Pair, random: &mut Generator) {
    let watch = WatchCreateRequest {
        key: random.rng.choice(["a", "b"]).unwrap().into(),
        range_end: random.range_end(),
        start_revision: random.revision_or_zero(1).min(random.revision),
        filters: Vec::from_iter(random.rng.choice([None, Some(0), Some(1)]).unwrap()),
        prev_kv: random.rng.bool(),
        watch_id: random.rng.i64(0..3),
        ..Default::default()
    };
    // The last two revisions have an event of each kind, so one of them passes the filter.
    let put = PutRequest { key: watch.key.clone(), ..Default::default() };
    let delete = DeleteRangeRequest { key: watch.key.clone(), ..Default::default() };
    pair.same::<_, PutResponse>("KV/Put", put, |_| {}).await;
    let deleted = pair.same::<_, HeaderOnly>("KV/DeleteRange", delete, |_| {}).await.unwrap().header.revision;
    let [ours, etcd] = &mut pair.0;
    let last = deleted - i64::from(watch.filters == [1]);
    let (mut ours, mut etcd) = (ours.watch(watch.clone(), last).await, etcd.watch(watch.clone(), last).await);
    // If the watch starts at the compacted revision, etcd 3.4 has lost that revision's deletions and previous values.
    for (_, events) in [&mut ours, &mut etcd] {
        events.retain(|event| event.kv.mod_revision > watch.start_revision);
    }
    assert_eq!(ours, etcd, "the example (left) differs from etcd on {watch:?}");
}

/// One revision's events exceed the 4 MiB that the client accepts in a message, so they arrive only in fragments.
async fn compare_large_messages(pair: &mut Pair) {
    for (number, bytes) in
        [1_600_000, 1_000_000, 1_000_000, 1_000_000, 1_000_000, 1_000_000].iter().enumerate()
    {
        let put = PutRequest {
            key: format!("x{number}").into(),
            value: vec![0; *bytes].into(),
            ..Default::default()
        };
        pair.same::<_, PutResponse>("KV/Put", put, |_| {}).await;
    }
    let delete = DeleteRangeRequest { key: "x".into(), range_end: "y".into(), prev_kv: false };
    let last =
        pair.same::<_, HeaderOnly>("KV/DeleteRange", delete.clone(), |_| {}).await.unwrap().header.revision;
    let DeleteRangeRequest { key, range_end, .. } = delete;
    let watch = WatchCreateRequest {
        key,
        range_end,
        start_revision: last,
        prev_kv: true,
        fragment: true,
        ..Default::default()
    };
    let [ours, etcd] = &mut pair.0;
    assert!(ours.watch(watch.clone(), last).await == etcd.watch(watch, last).await, "the fragments differ");
}

#[tokio::test]
async fn the_example_answers_like_etcd() {
    for seed in 0..SEEDS {
        let directory = tempfile::tempdir().unwrap();
        let listeners = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [address, peer, etcd_address, etcd_peer] =
            listeners.map(|it| it.local_addr().unwrap().to_string());
        let mut ours = Program::new(env!("CARGO_BIN_EXE_kotoba-etcd"));
        ours.current_dir(&directory).args(["1", "ours", &address, &peer]);
        let mut etcd = Program::new("etcd");
        etcd.current_dir(&directory).args([
            format!("--listen-client-urls=http://{etcd_address}"),
            format!("--advertise-client-urls=http://{etcd_address}"),
            format!("--listen-peer-urls=http://{etcd_peer}"),
        ]);
        let mut pair =
            Pair([Server::start(&mut ours, &address).await, Server::start(&mut etcd, &etcd_address).await]);
        let mut random = Generator { rng: Rng::with_seed(seed), revision: 1 };
        for step in 1..=REQUESTS {
            compare_request(&mut pair, &mut random).await;
            if step % 20 == 0 {
                compare_watch(&mut pair, &mut random).await;
            }
        }
        compare_large_messages(&mut pair).await;
    }
}
