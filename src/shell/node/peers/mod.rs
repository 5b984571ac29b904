//! The peer transport: multiplexed gRPC streams between nodes.
//!
//! Two nodes share one long-lived bidirectional stream for everything but snapshots. The node with the lower id dials, and both send. Each
//! side's first frame is its hello. A node that does not match the meta group's record for its id is refused, with the reason, before any
//! of its messages is processed. Snapshots use dedicated connections (`bulk`), so that they never delay a heartbeat. If the direct path is
//! broken, connections are tunnelled through a third node (`relay`).
//!
//! ```text
//! driver, router ─────── send, forward ──▶ PeerQueue ── FrameStream ──▶ transport
//! driver ◀── Command::Frame, Command::PeerClosed ── receive ◀── transport
//! router ◀─────── ForwardHandler, CallHandler ──┘
//! ```
//!
//! Sending never blocks. Without a connection or queue space, a Raft message is dropped and counted, which Raft tolerates, and a forward
//! fails as not sent. Receiving waits for the driver, so a slow node slows only its inbound streams.

mod bulk;
mod calls;
mod claims;
mod forward;
mod gossip;
mod hello;
mod inbound;
mod member_keys;
mod outbound;
mod pacer;
mod probe;
mod queue;
mod refusals;
mod relay;
mod reports;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Mutex, OnceLock, RwLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use kotoba_base::{InsertAll as _, level::FeatureLevel, limits::TUNNELS_MAX};
use kotoba_db_cluster_proto::v1;
use kotoba_runtime::{MutexExt as _, RwLockExt as _};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc, watch},
    task::JoinHandle,
    time::{Instant, timeout},
};

pub use calls::{CallHandler, CallReplier};
pub use claims::Claims;
pub use forward::{ForwardError, ForwardResponder};
pub(crate) use forward::{ForwardHandler, ForwardReplier, ForwardResult};
pub(crate) use hello::{
    ERROR_CODE_METADATA, Gone, HelloError, HelloRefusal, PeerCluster, PeerHello, PeerRecord,
};
pub use hello::{GoneReason, LocalHello, PROTOCOL_VERSION};
pub use inbound::PeerServer;
use kotoba_consensus::raft::{BootEpoch, PeerId};
use kotoba_placement::capacity::Capacity;
use kotoba_placement::{
    ADDRESS_BYTES_MAX, ClusterId, Incarnation, MetaState, NodeId,
    health::{LinkSample, Report},
};
use kotoba_rpc::{
    error::ClusterError,
    net::{path::Tunnel, tls::Tls},
    types::config::NetworkTuning,
};
pub use member_keys::{Authenticator, MemberKeys};
pub(crate) use probe::Prober;

use self::{
    bulk::BulkSender,
    gossip::GossipState,
    hello::Known,
    pacer::Pacer,
    queue::{PeerQueue, Pushed},
    refusals::Refusals,
};
use super::{
    data_dir::node_key::{Challenge, PublicKey},
    handle::{Command, metrics::Metrics},
};

pub(crate) struct PeersConfig {
    /// This node's id.
    pub(crate) own: PeerId,
    pub(crate) cluster_id: ClusterId,
    pub(crate) hello: LocalHello,
    /// Certificates, if connections are encrypted.
    pub(crate) tls: Option<Tls>,
    /// Adds the cluster secret to calls.
    pub(crate) signature: kotoba_rpc::net::credentials::Signature,
    /// Checks the other members' proofs.
    pub(crate) authenticator: Authenticator,
    pub(crate) network: NetworkTuning,
    /// The driver's queue, which receives the frames.
    pub(crate) commands: mpsc::Sender<Command>,
    /// Records round-trip times.
    pub(crate) metrics: Metrics,
    /// Further addresses to try when a member does not respond at its known one: all members may have moved at the same time.
    pub(crate) listed: Vec<String>,
}

/// The streams to the other nodes. Cheap to clone.
#[derive(Clone)]
pub struct Peers(Arc<Inner>);

struct Inner {
    config: PeersConfig,
    capacity: Mutex<Option<Capacity>>,
    members: RwLock<Members>,
    handler: OnceLock<Arc<dyn ForwardHandler>>,
    call_handler: OnceLock<Arc<dyn CallHandler>>,
    gossip_state: OnceLock<Mutex<GossipState>>,
    counters: Counters,
    refusals: Mutex<Refusals>,
    /// Limits the rate of snapshots to all peers together.
    pacer: Pacer,
    /// The fatal error once a peer reports that this node is no longer a member.
    evicted: watch::Sender<Option<ClusterError>>,
    /// The runtime of the connections. Senders may be outside it.
    runtime: Handle,
    /// A permit for each connection that this node relays.
    tunnels: Arc<Semaphore>,
    started: Instant,
}

#[derive(Default)]
struct Members {
    closed: bool,
    /// The cluster's feature level.
    level: FeatureLevel,
    by_peer: BTreeMap<PeerId, Arc<Member>>,
    gone: BTreeMap<PeerId, Gone>,
    /// The Bolt addresses of the members that have left since this node started.
    former_bolt: BTreeMap<PeerId, String>,
}

impl Members {
    fn known(&self, peer: PeerId) -> Known<'_> {
        match (self.by_peer.get(&peer), self.gone.get(&peer)) {
            (Some(member), _) => Known::Member(&member.record),
            (None, Some(&gone)) => Known::Gone(gone),
            (None, None) => Known::Nothing,
        }
    }
}

/// One other node.
struct Member {
    record: PeerRecord,
    queue: Arc<PeerQueue>,
    bulk: BulkSender,
    /// The task that dials the member, if that is this node's role.
    dialer: OnceLock<JoinHandle<()>>,
    /// The address that it reported, if that differs from the registered one.
    reported_address: Mutex<Option<String>>,
    /// It has advertised that it leads only if no other node can.
    has_election_delay: AtomicBool,
    /// Its advertised feature level.
    level: AtomicU32,
    /// Its advertised Bolt address; empty if it has none.
    bolt: Mutex<String>,
    /// The address that it gave on its latest stream, and this node's proof for it.
    proof: Mutex<(String, Bytes)>,
    /// The member through which it is dialled.
    relay: watch::Sender<Option<PeerId>>,
}

impl Member {
    /// The address that it gave on its open stream, or else the registered one. A member that has moved may need a snapshot of the meta
    /// group before it can find the leader that registers its new address.
    fn current_address(&self) -> String {
        let stated = self.proof.locked().0.clone();
        if self.queue.is_connected() && !stated.is_empty() { stated } else { self.record.address.clone() }
    }

    /// Resolves when the member has left, or this node stops.
    fn dropped(&self) -> impl Future<Output = ()> + use<> {
        let mut relay = self.relay.subscribe();
        async move { while relay.changed().await.is_ok() {} }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some(dialer) = self.dialer.get() {
            dialer.abort();
        }
        self.queue.close_current();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct PeerCounters {
    /// Messages dropped for lack of a connection or queue space. Raft retransmits what still matters.
    pub messages_dropped: u64,
    pub(crate) messages_malformed: u64,
    /// Raft messages received in frames, including heartbeats and their replies.
    pub messages_received: u64,
    pub frames_received: u64,
    /// Connections established.
    pub(crate) connections: u64,
    /// Handshakes refused by either side.
    pub(crate) refusals: u64,
}

#[derive(Default)]
struct Counters {
    messages_dropped: AtomicU64,
    messages_malformed: AtomicU64,
    messages_received: AtomicU64,
    frames_received: AtomicU64,
    connections: AtomicU64,
    refusals: AtomicU64,
}

fn count(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("own", &self.0.config.own).finish_non_exhaustive()
    }
}

impl Peers {
    /// Starts without members: see [`Peers::set_members`]. Must be called within a runtime, which then runs all connections.
    pub(crate) fn new(config: PeersConfig) -> Self {
        Self(Arc::new(Inner {
            pacer: Pacer::new(config.network.snapshot_bytes_per_second),
            config,
            capacity: Mutex::default(),
            members: RwLock::default(),
            handler: OnceLock::new(),
            call_handler: OnceLock::new(),
            gossip_state: OnceLock::new(),
            counters: Counters::default(),
            refusals: Mutex::default(),
            evicted: watch::Sender::new(None),
            runtime: Handle::current(),
            tunnels: Arc::new(Semaphore::new(TUNNELS_MAX)),
            started: Instant::now(),
        }))
    }

    /// Sets the handler of forwarded writes. Until then they fail as unavailable. A second handler is ignored.
    pub(crate) fn set_forward_handler(&self, handler: Arc<dyn ForwardHandler>) {
        let _ = self.0.handler.set(handler);
    }

    /// Updates the members, and must be called whenever the meta state changes. Streams to unchanged members stay open, and the others are
    /// closed. From then on, nodes below the cluster's feature level are refused.
    pub(crate) fn set_members_of(&self, state: &MetaState, level: FeatureLevel) {
        self.0.members.write_locked().level = level;
        let record = |(peer, member): (PeerId, &kotoba_placement::Member)| PeerRecord {
            peer,
            node_id: member.node.clone(),
            address: member.address.clone(),
            incarnation: member.incarnation,
        };
        let gone = state.members.iter().filter_map(|(&peer, member)| {
            let reason = GoneReason::of(member.status)?;
            Some((peer, Gone { incarnation: member.incarnation, reason }))
        });
        self.set_members(state.active().map(record), gone.insert_all());
    }

    /// Sets the active members, skipping this node, and the data directories of former members.
    fn set_members(&self, records: impl IntoIterator<Item = PeerRecord>, gone: BTreeMap<PeerId, Gone>) {
        let mut members = self.0.members.write_locked();
        if members.closed {
            return;
        }
        members.gone = gone;
        let mut before = std::mem::take(&mut members.by_peer);
        for record in records.into_iter().filter(|record| record.peer != self.0.config.own) {
            let member = match before.remove(&record.peer) {
                Some(member) if member.record == record => member,
                Some(_) | None => self.member(record),
            };
            members.by_peer.insert(member.record.peer, member);
        }
        let bolt = |member: &Member| member.bolt.locked().clone();
        members.former_bolt.extend(before.iter().map(|(peer, member)| (*peer, bolt(member))));
        drop(members);
        // Close the remaining streams outside the lock, because that completes their forwards.
        for gone in before.into_values() {
            gone.queue.close_current();
        }
    }

    /// Queues a message without payload, or an append. It is dropped and counted if there is no connection or queue space.
    pub(crate) fn send(&self, peer: PeerId, message: v1::RaftMessage) {
        let pushed = self.member_of(peer).map_or(Pushed::NotConnected, |member| member.queue.push(message));
        self.note(pushed, 1);
    }

    /// Queues a pulse: heartbeats and their replies.
    pub(crate) fn send_pulse(
        &self,
        peer: PeerId,
        boot: BootEpoch,
        heartbeats: Vec<v1::Heartbeat>,
        replies: Vec<v1::HeartbeatReply>,
    ) {
        let messages = (heartbeats.len() + replies.len()) as u64;
        let pushed = self
            .member_of(peer)
            .map_or(Pushed::NotConnected, |member| member.queue.push_pulse(boot, heartbeats, replies));
        self.note(pushed, messages);
    }

    /// Queues membership reports for the meta group's leader.
    pub(crate) fn send_members(&self, peer: PeerId, reports: Vec<v1::GroupMembers>) {
        let messages = reports.len() as u64;
        let pushed =
            self.member_of(peer).map_or(Pushed::NotConnected, |member| member.queue.push_members(reports));
        self.note(pushed, messages);
    }

    /// Queues a snapshot chunk on a dedicated connection, which is opened on demand. It is dropped and counted if the queue is full, and
    /// lost if the connection breaks.
    pub(crate) fn send_bulk(&self, peer: PeerId, message: v1::RaftMessage) {
        let pushed =
            self.member_of(peer).map_or(Pushed::NotConnected, |member| member.bulk.send(self, peer, message));
        self.note(pushed, 1);
    }

    /// Sends a client's write to its partition's leader without blocking. `responder` always gets a result.
    pub fn forward_with(&self, peer: PeerId, partition: u32, command: Bytes, responder: ForwardResponder) {
        match self.member_of(peer) {
            Some(member) => member.queue.push_forward(partition, command, responder),
            None => responder.answer(Err(ForwardError::Unavailable)),
        }
    }

    /// Queues this node's health report for every peer.
    pub(crate) fn send_report(&self, report: &Report) {
        let capacity = *self.0.capacity.locked();
        let report = Bytes::from(postcard::to_vec(&(report, capacity)).expect("plain data always encodes"));
        for member in self.0.members.read_locked().by_peer.values() {
            member.queue.push_report(report.clone());
        }
    }

    /// Sets the disk capacity for later health reports.
    pub(crate) fn report_capacity(&self, capacity: Capacity) {
        *self.0.capacity.locked() = Some(capacity);
    }

    /// The disk capacities that the connected peers have reported.
    pub(crate) fn capacities(&self) -> BTreeMap<PeerId, Capacity> {
        let members = self.0.members.read_locked();
        members.by_peer.iter().filter_map(|(peer, member)| Some((*peer, member.queue.capacity()?))).collect()
    }

    /// What the stream to a peer has measured since the last call.
    pub(crate) fn take_sample(&self, peer: PeerId) -> LinkSample {
        let Some(member) = self.member_of(peer) else { return LinkSample::default() };
        let sample = member.queue.take_sample();
        if let Some(took) = sample.round_trip {
            self.0.config.metrics.round_trip(&member.record.node_id, took);
        }
        sample
    }

    /// The next multiple of a period. Timers on this grid share their wake-ups.
    pub fn next_tick(&self, period: Duration) -> Instant {
        let now = Instant::now();
        now + period - Duration::from_nanos_u128((now - self.0.started).as_nanos() % period.as_nanos())
    }

    /// Whether [`Peers::close`] was called.
    pub(crate) fn is_closed(&self) -> bool {
        self.0.members.read_locked().closed
    }

    /// The connected peers, in ascending order.
    pub fn connected(&self) -> Vec<PeerId> {
        let members = self.0.members.read_locked();
        let connected = members.by_peer.iter().filter(|(_, member)| member.queue.is_connected());
        connected.map(|(&peer, _)| peer).collect()
    }

    /// The longest pause between two attempts to dial a peer.
    pub fn reconnect_pause_max(&self) -> Duration {
        self.0.config.network.reconnect_backoff_max
    }

    pub fn counters(&self) -> PeerCounters {
        let Counters {
            messages_dropped,
            messages_malformed,
            messages_received,
            frames_received,
            connections,
            refusals,
        } = &self.0.counters;
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        PeerCounters {
            messages_dropped: load(messages_dropped),
            messages_malformed: load(messages_malformed),
            messages_received: load(messages_received),
            frames_received: load(frames_received),
            connections: load(connections),
            refusals: load(refusals),
        }
    }

    /// Closes all streams permanently. Must precede a graceful server shutdown, which waits for calls in progress, including streams.
    pub fn close(&self) {
        let mut members = self.0.members.write_locked();
        members.closed = true;
        let gone = std::mem::take(&mut members.by_peer);
        drop(members);
        for member in gone.into_values() {
            if let Some(dialer) = member.dialer.get() {
                dialer.abort();
            }
            member.bulk.close();
            member.queue.close_current();
        }
    }

    fn member(&self, record: PeerRecord) -> Arc<Member> {
        let dials = self.0.config.own < record.peer;
        let member = Arc::new(Member {
            record,
            queue: Arc::default(),
            bulk: BulkSender::default(),
            dialer: OnceLock::new(),
            reported_address: Mutex::default(),
            has_election_delay: AtomicBool::default(),
            level: AtomicU32::default(),
            bolt: Mutex::default(),
            proof: Mutex::default(),
            relay: watch::Sender::default(),
        });
        let (record, queue) = (member.record.clone(), Arc::clone(&member.queue));
        let dialer = if dials {
            self.0.runtime.spawn(outbound::keep_connected(
                self.clone(),
                record,
                queue,
                member.relay.subscribe(),
            ))
        } else {
            self.0.runtime.spawn(outbound::watch_address(self.clone(), record, queue))
        };
        let _ = member.dialer.set(dialer);
        member
    }

    fn member_of(&self, peer: PeerId) -> Option<Arc<Member>> {
        self.0.members.read_locked().by_peer.get(&peer).map(Arc::clone)
    }

    fn address_of(&self, peer: PeerId) -> Option<String> {
        self.member_of(peer).map(|member| member.current_address())
    }

    /// The tunnel to the member at an address, if it has one.
    fn tunnel_at(&self, address: &str) -> Option<Arc<dyn Tunnel>> {
        let members = self.0.members.read_locked();
        let peer = members.by_peer.values().find(|member| member.record.address == address)?.record.peer;
        drop(members);
        self.tunnel_to(peer)
    }

    /// The member that matches a hello's name, id and directory, without authentication.
    fn identify(&self, hello: &v1::Hello) -> Result<PeerRecord, HelloRefusal> {
        let members = self.0.members.read_locked();
        let record =
            hello::recognise(hello, self.0.config.cluster_id, members.level, |peer| members.known(peer));
        record.cloned().inspect_err(|_| count(&self.0.counters.refusals, 1))
    }

    /// Identifies and authenticates the member behind a stream's hello.
    fn recognise(&self, hello: &v1::Hello) -> Result<Arc<Member>, HelloRefusal> {
        let members = self.0.members.read_locked();
        let recognised =
            hello::recognise(hello, self.0.config.cluster_id, members.level, |peer| members.known(peer));
        match recognised.and_then(|record| self.check_proof(record, hello).map(|()| record)) {
            Ok(record) => {
                let member = &members.by_peer[&record.peer];
                member.has_election_delay.store(hello.has_election_delay, Ordering::Relaxed);
                member.level.store(hello.feature_level, Ordering::Relaxed);
                member.bolt.locked().clone_from(&hello.bolt_address);
                let proof = self.0.config.hello.answering(hello).proof;
                *member.proof.locked() = (hello.address.clone(), proof);
                Ok(Arc::clone(member))
            }
            Err(refusal) => {
                count(&self.0.counters.refusals, 1);
                Err(refusal)
            }
        }
    }

    fn check_proof(&self, record: &PeerRecord, hello: &v1::Hello) -> Result<(), HelloRefusal> {
        self.verify_member(record.incarnation, &hello.proof).map_err(|error| {
            HelloRefusal::new(error.code(), format!("node {} is refused: {}", record.node_id, error.what()))
        })
    }

    /// Checks the proof that a member has addressed to this node.
    ///
    /// # Errors
    /// If a proof is required, and this one is invalid.
    pub fn verify_member(&self, sender: Incarnation, proof: &[u8]) -> Result<(), ClusterError> {
        self.authenticator().verify(sender, &self.challenge().0, proof)
    }

    pub fn challenge(&self) -> Challenge {
        self.0.config.hello.challenge()
    }

    /// This node's proof for a member. It is empty until they have had a stream.
    fn proof_for_member(&self, peer: PeerId) -> Bytes {
        let proof = |member: Arc<Member>| member.proof.locked().1.clone();
        self.member_of(peer).map(proof).unwrap_or_default()
    }

    pub fn authenticator(&self) -> &Authenticator {
        &self.0.config.authenticator
    }

    /// The key of this node's data directory.
    pub fn own_key(&self) -> PublicKey {
        self.0.config.hello.key().public()
    }

    /// Authenticates a member that has dialled this node. A refusal is returned to the caller and logged.
    fn admit(&self, hello: &v1::Hello) -> Result<Arc<Member>, HelloRefusal> {
        self.recognise(hello).inspect_err(|refusal| {
            let mut refusals = self.0.refusals.locked();
            if refusals.should_log(refusal, Instant::now()) {
                let error = ClusterError::from(refusal.clone());
                tracing::warn!("a node that dialled is refused: {}", error.report());
            } else {
                tracing::debug!("a node that dialled is refused: {refusal}");
            }
        })
    }

    /// Handles a hello outside a stream, with which a member may report a new address.
    ///
    /// # Errors
    /// If the sender's data directory was replaced or removed, which it has to learn. Any other caller is accepted.
    fn on_handshake(&self, hello: &v1::Hello) -> Result<(), HelloRefusal> {
        let members = self.0.members.read_locked();
        match hello::recognise(hello, self.0.config.cluster_id, members.level, |peer| members.known(peer)) {
            Ok(record) if record.address != hello.address && hello.address.len() <= ADDRESS_BYTES_MAX => {
                let reported_address = &members.by_peer[&record.peer].reported_address;
                *reported_address.locked() = Some(hello.address.clone());
                Ok(())
            }
            Err(refusal) if GoneReason::of_code(refusal.code).is_some() => Err(refusal),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Other addresses to try for a member: the one that it reported, and the configured ones that belong to no member.
    fn other_addresses(&self, peer: PeerId) -> Vec<String> {
        let members = self.0.members.read_locked();
        let reported_address =
            members.by_peer.get(&peer).and_then(|member| member.reported_address.locked().clone());
        let taken = |address: &str| members.by_peer.values().any(|member| member.record.address == address);
        let listed = self.0.config.listed.iter().filter(|address| !taken(address)).cloned();
        reported_address.into_iter().chain(listed).collect()
    }

    /// Waits until a peer reports that this node's data directory was replaced or removed. Never resolves if the node stops first.
    pub async fn evicted(&self) -> ClusterError {
        let mut evicted = self.0.evicted.subscribe();
        match evicted.wait_for(Option::is_some).await.map(|error| error.clone()) {
            Ok(Some(error)) => error,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    fn evict(&self, reason: GoneReason, by: &PeerRecord) {
        let node = NodeId(self.0.config.hello.current().node_id);
        let error = reason.error(&node, &format!("node {} at {}", by.node_id, by.address));
        self.0.evicted.send_replace(Some(error));
    }

    /// The hello of whichever node is at an address, or `None` without a valid response.
    pub async fn probe_address(&self, address: &str) -> Option<PeerHello> {
        let limit = self.0.config.network.connect_timeout * 2;
        let hello = timeout(limit, outbound::handshake(self, address, None)).await.ok()?.ok()?;
        PeerHello::parse(hello).ok()
    }

    /// Whether there is a stream to a peer.
    pub fn is_connected(&self, peer: PeerId) -> bool {
        self.member_of(peer).is_some_and(|member| member.queue.is_connected())
    }

    /// Whether a peer has advertised that it leads only if no other node can.
    pub(crate) fn has_election_delay(&self, peer: PeerId) -> bool {
        self.member_of(peer).is_some_and(|member| member.has_election_delay.load(Ordering::Relaxed))
    }

    /// The highest feature level that both this program and a peer support. `None`: the peer is not connected.
    pub fn level_of(&self, peer: PeerId) -> Option<FeatureLevel> {
        let member = self.member_of(peer).filter(|member| member.queue.is_connected())?;
        Some(FeatureLevel::common(member.level.load(Ordering::Relaxed)))
    }

    /// Whether a peer is connected and advertises exactly this level, which may be lower than the highest that a later release has.
    pub fn offers_exactly(&self, peer: PeerId, level: FeatureLevel) -> bool {
        let member = self.member_of(peer).filter(|member| member.queue.is_connected());
        member.is_some_and(|member| member.level.load(Ordering::Relaxed) == level.number())
    }

    /// A node's advertised Bolt address. This includes the local node and former members.
    pub fn bolt_address(&self, peer: PeerId) -> Option<String> {
        let address = if peer == self.0.config.own {
            self.0.config.hello.current().bolt_address
        } else {
            let members = self.0.members.read_locked();
            match members.by_peer.get(&peer) {
                Some(member) => member.bolt.locked().clone(),
                None => members.former_bolt.get(&peer)?.clone(),
            }
        };
        Some(address).filter(|address| !address.is_empty())
    }

    /// The highest feature level that this node advertises.
    pub fn offered_level(&self) -> FeatureLevel {
        self.0.config.hello.offered()
    }

    fn note_connection(&self, peer: PeerId) {
        count(&self.0.counters.connections, 1);
        tracing::debug!(peer = peer.0, "stream established");
    }

    fn note(&self, pushed: Pushed, messages: u64) {
        match pushed {
            Pushed::Queued => {}
            Pushed::NotConnected | Pushed::Full => count(&self.0.counters.messages_dropped, messages),
        }
    }
}

#[cfg(test)]
mod tests;
