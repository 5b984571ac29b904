//! Clients of etcd: the three calls that are measured, by the names and numbers of its published interface.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use hdrhistogram::Histogram;
use prost::Message;
use tokio::task::JoinSet;
use tonic::{
    Request, Status,
    client::Grpc,
    codegen::http::uri::PathAndQuery,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

use super::{Figures, Load, Op};

/// Values that reads ask for.
const READ_VALUES: u64 = 1000;
/// The longest latency told apart, in microseconds.
const LATENCY_MICROS_MAX: u64 = 60_000_000;

#[derive(Clone, PartialEq, Message)]
pub(super) struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    found: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

/// What is not looked at.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Nothing {}

async fn call<Q, A>(channel: Channel, path: &'static str, request: Q) -> Result<A, Status>
where
    Q: Message + Default + Send + Sync + 'static,
    A: Message + Default + Send + Sync + 'static,
{
    let mut client = Grpc::new(channel);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = PathAndQuery::from_static(path);
    client
        .unary(Request::new(request), path, ProstCodec::<Q, A>::default())
        .await
        .map(tonic::Response::into_inner)
}

fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().enable_all().build()?)
}

fn channel(address: &str) -> anyhow::Result<Channel> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true).connect_lazy())
}

/// The address of the one that leads: where its clients fare best.
pub(super) fn leader(addresses: &[String]) -> anyhow::Result<String> {
    runtime()?.block_on(async {
        for address in addresses {
            let status =
                call::<_, StatusResponse>(channel(address)?, "/etcdserverpb.Maintenance/Status", Nothing {});
            let status = status.await?;
            if status.leader != 0 && status.header.is_some_and(|header| header.member == status.leader) {
                return Ok(address.clone());
            }
        }
        anyhow::bail!("nobody leads yet")
    })
}

/// Each client sends its next operation when its last one is answered. All share a connection: that is fastest.
pub(super) fn load(leader: &str, load: Load, time: Duration) -> anyhow::Result<Figures> {
    static RUN: AtomicU64 = AtomicU64::new(0);
    let run = RUN.fetch_add(1, Ordering::Relaxed);
    runtime()?.block_on(async {
        let (channel, value) = (channel(leader)?, Arc::new(vec![b'x'; load.payload]));
        // Once is enough, and costs the servers time.
        if load.op != Op::Put && get(channel.clone(), "read-0".into(), false).await?.found.is_empty() {
            for number in 0..READ_VALUES {
                put(channel.clone(), format!("read-{number}"), &value).await?;
            }
        }
        let (begun, mut clients) = (Instant::now(), JoinSet::new());
        for client in 0..u64::from(load.clients) {
            let (channel, value) = (channel.clone(), Arc::clone(&value));
            clients.spawn(async move {
                let mut latencies = Histogram::<u64>::new_with_max(LATENCY_MICROS_MAX, 3)?;
                for number in 0_u64.. {
                    let sent = Instant::now();
                    if begun.elapsed() >= time {
                        break;
                    }
                    let channel = channel.clone();
                    match load.op {
                        Op::Put => put(channel, format!("{run}-{client}-{number}"), &value).await?,
                        Op::Get | Op::GetEventual => {
                            let key = format!("read-{}", (client * 101 + number * 37) % READ_VALUES);
                            let answer = get(channel, key, load.op == Op::GetEventual).await?;
                            ensure!(
                                answer.found.first().is_some_and(|found| found.value == *value),
                                "a wrong value"
                            );
                        }
                    }
                    if begun.elapsed() < time {
                        latencies.saturating_record(u64::try_from(sent.elapsed().as_micros())?);
                    }
                }
                Ok(latencies)
            });
        }
        let mut latencies = Histogram::<u64>::new_with_max(LATENCY_MICROS_MAX, 3)?;
        while let Some(ended) = clients.join_next().await {
            latencies.add(ended.context("a client panicked")??)?;
        }
        let millis = |percentile| latencies.value_at_percentile(percentile) as f64 / 1000.0;
        let per_s = latencies.len() as f64 / time.as_secs_f64();
        Ok(Figures { per_s, p50_ms: millis(50.0), p99_ms: millis(99.0), ..Figures::default() })
    })
}

/// Writes until a write is acknowledged; each of the addresses is asked in its turn.
pub(super) fn await_write(addresses: &[String]) -> anyhow::Result<()> {
    /// Nobody answers within this time while nobody leads.
    const PATIENCE: Duration = Duration::from_millis(50);
    runtime()?.block_on(async {
        let channels = addresses.iter().map(|address| channel(address));
        let channels = channels.collect::<anyhow::Result<Vec<_>>>()?;
        for channel in channels.iter().cycle() {
            let write = put(channel.clone(), "failover".to_owned(), b"x");
            if let Ok(Ok(())) = tokio::time::timeout(PATIENCE, write).await {
                return Ok(());
            }
        }
        anyhow::bail!("there is nobody to ask")
    })
}

/// Writes this many new keys.
pub(super) fn fill(leader: &str, keys: u64, value_bytes: usize) -> anyhow::Result<()> {
    const CLIENTS: usize = 256;
    runtime()?.block_on(async {
        let (channel, mut clients) = (channel(leader)?, JoinSet::new());
        for client in 0..CLIENTS as u64 {
            let (channel, value) = (channel.clone(), vec![b'x'; value_bytes]);
            clients.spawn(async move {
                for number in (client..keys).step_by(CLIENTS) {
                    put(channel.clone(), format!("fill-{number}"), &value).await?;
                }
                Ok(())
            });
        }
        clients.join_all().await.into_iter().collect()
    })
}

/// Waits until a member answers a linearizable read of a key that [`fill`] has written.
pub(super) fn await_read(address: &str, patience: Duration) -> anyhow::Result<()> {
    runtime()?.block_on(async {
        let begun = Instant::now();
        loop {
            match get(channel(address)?, "fill-0".into(), false).await {
                Ok(answer) => return answer.found.first().map(drop).context("a key is lost"),
                Err(status) => ensure!(begun.elapsed() < patience, "{address} does not serve: {status}"),
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
}

async fn get(channel: Channel, key: String, serializable: bool) -> Result<RangeResponse, Status> {
    call(channel, "/etcdserverpb.KV/Range", RangeRequest { key: key.into(), serializable }).await
}

async fn put(channel: Channel, key: String, value: &[u8]) -> anyhow::Result<()> {
    let request = PutRequest { key: key.into(), value: value.to_vec() };
    call::<_, Nothing>(channel, "/etcdserverpb.KV/Put", request).await?;
    Ok(())
}
