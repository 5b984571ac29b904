//! Talking to the other nodes.
//!
//! Two nodes share one long-lived bidirectional stream for everything but bulk: the one with the
//! smaller number dials, both send. Each side's first frame introduces it; a node that is not who
//! the meta group knows under its number is refused, with the reason, before anything it says is
//! looked at. Snapshots travel on connections of their own (`bulk`), so that they never delay a
//! heartbeat. Where the direct path is broken, connections are tunnelled through a third node (`relay`).
//!
//! ```text
//! driver, router ─────── send, forward ──▶ PeerQueue ── FrameStream ──▶ transport
//! driver ◀── Command::Frame, Command::PeerClosed ── receive ◀── transport
//! router ◀─────── ForwardHandler, CallHandler ──┘
//! ```
//!
//! Sending never waits: what finds no room or no connection is dropped and counted, which Raft
//! tolerates, or answered as not sent. Receiving waits for the driver, so that a slow node slows
//! only the streams into it.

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
    gossip::Gossiping,
    hello::Known,
    pacer::Pacer,
    queue::{PeerQueue, Pushed},
    refusals::Refusals,
};
use super::{
    data_dir::node_key::{Challenge, PublicKey},
    handle::{Command, metrics::Metrics},
};

/// What a node needs to talk to others.
pub(crate) struct PeersConfig {
    /// This node's number.
    pub(crate) own: PeerId,
    /// The cluster.
    pub(crate) cluster_id: ClusterId,
    /// How this node introduces itself.
    pub(crate) hello: LocalHello,
    /// Certificates, where connections are encrypted.
    pub(crate) tls: Option<Tls>,
    /// Adds the cluster secret to calls.
    pub(crate) signature: kotoba_rpc::net::credentials::Signature,
    /// Checks the other members' proofs.
    pub(crate) authenticator: Authenticator,
    /// Time-outs.
    pub(crate) network: NetworkTuning,
    /// Where frames go.
    pub(crate) commands: mpsc::Sender<Command>,
    /// Where it is noted how long others take to answer.
    pub(crate) metrics: Metrics,
    /// Other addresses at which members may be: where they do not answer at the one they are known
    /// by, they may have moved, all at the same time.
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
    gossiping: OnceLock<Mutex<Gossiping>>,
    counters: Counters,
    refusals: Mutex<Refusals>,
    /// For the snapshots to all of them.
    pacer: Pacer,
    /// What ends this node: another one says that it does not count any more.
    ousted: watch::Sender<Option<ClusterError>>,
    /// Where connections live: who sends need not be there.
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
    /// Where the members that have left since this node started served Bolt.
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
    /// Dials it, where that is this node's part.
    dialer: OnceLock<JoinHandle<()>>,
    /// Where it said it is, if that is not where it is known to be.
    heard_at: Mutex<Option<String>>,
    /// It said that it leads only where nobody else can.
    has_election_delay: AtomicBool,
    /// The feature level that it said it can do.
    level: AtomicU32,
    /// Where it said that it serves Bolt; empty where it does not.
    bolt: Mutex<String>,
    /// The address that it gave on its latest stream, and this node's proof for it.
    proof: Mutex<(String, Bytes)>,
    /// The member through which it is dialled.
    relay: watch::Sender<Option<PeerId>>,
}

impl Member {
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

/// What the streams counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct PeerCounters {
    /// Messages that found no connection or no room. Raft repeats what still matters.
    pub messages_dropped: u64,
    /// Messages that arrived and were not well formed.
    pub(crate) messages_malformed: u64,
    /// Messages of replicas that arrived in frames, heartbeats and their answers included.
    pub messages_received: u64,
    /// Frames that arrived.
    pub frames_received: u64,
    /// Connections that came about.
    pub(crate) connections: u64,
    /// Introductions that were refused, by either side.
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
    /// Knows nobody yet: see [`Peers::set_members`]. To be called from within a runtime, in which
    /// all connections are kept from then on.
    pub(crate) fn new(config: PeersConfig) -> Self {
        Self(Arc::new(Inner {
            pacer: Pacer::new(config.network.snapshot_bytes_per_second),
            config,
            capacity: Mutex::default(),
            members: RwLock::default(),
            handler: OnceLock::new(),
            call_handler: OnceLock::new(),
            gossiping: OnceLock::new(),
            counters: Counters::default(),
            refusals: Mutex::default(),
            ousted: watch::Sender::new(None),
            runtime: Handle::current(),
            tunnels: Arc::new(Semaphore::new(TUNNELS_MAX)),
            started: Instant::now(),
        }))
    }

    /// Who takes what others forward. Until it is set, forwards are answered as unavailable; a
    /// second handler is ignored.
    pub(crate) fn set_forward_handler(&self, handler: Arc<dyn ForwardHandler>) {
        let _ = self.0.handler.set(handler);
    }

    /// The other members, from the meta group's state; to be called whenever that changes. Streams
    /// to members that are as before go on, others end. From then on nobody below the cluster's feature level is
    /// talked to.
    pub(crate) fn set_members_of(&self, state: &MetaState, level: FeatureLevel) {
        self.0.members.write().expect("no holder of this lock panics").level = level;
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

    /// The other members; this node itself is left out. And the data directories that do not count any more.
    fn set_members(&self, records: impl IntoIterator<Item = PeerRecord>, gone: BTreeMap<PeerId, Gone>) {
        let mut members = self.0.members.write().expect("no holder of this lock panics");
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
        let bolt = |member: &Member| member.bolt.lock().expect("no holder of this lock panics").clone();
        members.former_bolt.extend(before.iter().map(|(peer, member)| (*peer, bolt(member))));
        drop(members);
        // Those that are left end here, outside the lock, because their forwards are answered.
        for gone in before.into_values() {
            gone.queue.close_current();
        }
    }

    /// Queues a message without payload, or an append. Dropped and counted where there is no
    /// connection or no room.
    pub(crate) fn send(&self, peer: PeerId, message: v1::RaftMessage) {
        let pushed = self.member_of(peer).map_or(Pushed::NotConnected, |member| member.queue.push(message));
        self.note(pushed, 1);
    }

    /// Queues a pulse: heartbeats and the answers to them.
    pub(crate) fn send_pulse(
        &self,
        peer: PeerId,
        life: BootEpoch,
        heartbeats: Vec<v1::Heartbeat>,
        replies: Vec<v1::HeartbeatReply>,
    ) {
        let messages = (heartbeats.len() + replies.len()) as u64;
        let pushed = self
            .member_of(peer)
            .map_or(Pushed::NotConnected, |member| member.queue.push_pulse(life, heartbeats, replies));
        self.note(pushed, messages);
    }

    /// Queues members of groups, for the node that leads the meta group.
    pub(crate) fn send_members(&self, peer: PeerId, reports: Vec<v1::GroupMembers>) {
        let messages = reports.len() as u64;
        let pushed =
            self.member_of(peer).map_or(Pushed::NotConnected, |member| member.queue.push_members(reports));
        self.note(pushed, messages);
    }

    /// Queues a chunk of a snapshot, on a connection of its own that is made when needed. Dropped
    /// and counted where there is no room; what waits when that connection breaks is lost.
    pub(crate) fn send_bulk(&self, peer: PeerId, message: v1::RaftMessage) {
        let pushed =
            self.member_of(peer).map_or(Pushed::NotConnected, |member| member.bulk.send(self, peer, message));
        self.note(pushed, 1);
    }

    /// Sends a client's write to the node that leads its partition; answered through `responder`, in
    /// every case. Waits for nothing.
    pub fn forward_with(&self, peer: PeerId, partition: u32, command: Bytes, responder: ForwardResponder) {
        match self.member_of(peer) {
            Some(member) => member.queue.push_forward(partition, command, responder),
            None => responder.answer(Err(ForwardError::Unavailable)),
        }
    }

    /// Queues this node's health report for every peer.
    pub(crate) fn send_report(&self, report: &Report) {
        let capacity = *self.0.capacity.lock().expect("no holder of this lock panics");
        let report =
            Bytes::from(postcard::to_allocvec(&(report, capacity)).expect("plain data always encodes"));
        for member in self.0.members.read().expect("no holder of this lock panics").by_peer.values() {
            member.queue.push_report(report.clone());
        }
    }

    /// Sets what later reports say of this node's disk.
    pub(crate) fn report_capacity(&self, capacity: Capacity) {
        *self.0.capacity.lock().expect("no holder of this lock panics") = Some(capacity);
    }

    /// What the connected peers have reported of their disks.
    pub(crate) fn capacities(&self) -> BTreeMap<PeerId, Capacity> {
        let members = self.0.members.read().expect("no holder of this lock panics");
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
        self.0.members.read().expect("no holder of this lock panics").closed
    }

    /// The peers there is a stream to, in ascending order.
    pub fn connected(&self) -> Vec<PeerId> {
        let members = self.0.members.read().expect("no holder of this lock panics");
        let connected = members.by_peer.iter().filter(|(_, member)| member.queue.is_connected());
        connected.map(|(&peer, _)| peer).collect()
    }

    /// What was counted so far.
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

    /// Ends all streams for good. Has to come before a graceful stop of the server, which waits
    /// for calls under way, and a stream is one.
    pub fn close(&self) {
        let mut members = self.0.members.write().expect("no holder of this lock panics");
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
            heard_at: Mutex::default(),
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
        self.0.members.read().expect("no holder of this lock panics").by_peer.get(&peer).map(Arc::clone)
    }

    fn address_of(&self, peer: PeerId) -> Option<String> {
        self.member_of(peer).map(|member| member.record.address.clone())
    }

    /// The tunnel to the member at an address, where it has one.
    fn tunnel_at(&self, address: &str) -> Option<Arc<dyn Tunnel>> {
        let members = self.0.members.read().expect("no holder of this lock panics");
        let peer = members.by_peer.values().find(|member| member.record.address == address)?.record.peer;
        drop(members);
        self.tunnel_to(peer)
    }

    /// The member whose name, number and directory an introduction has. It need not prove that.
    fn identify(&self, hello: &v1::Hello) -> Result<PeerRecord, HelloRefusal> {
        let members = self.0.members.read().expect("no holder of this lock panics");
        let record =
            hello::recognise(hello, self.0.config.cluster_id, members.level, |peer| members.known(peer));
        record.cloned().inspect_err(|_| count(&self.0.counters.refusals, 1))
    }

    /// The member that the introduction of a stream is of.
    fn recognise(&self, hello: &v1::Hello) -> Result<Arc<Member>, HelloRefusal> {
        let members = self.0.members.read().expect("no holder of this lock panics");
        let recognised =
            hello::recognise(hello, self.0.config.cluster_id, members.level, |peer| members.known(peer));
        match recognised.and_then(|record| self.check_proof(record, hello).map(|()| record)) {
            Ok(record) => {
                let member = &members.by_peer[&record.peer];
                member.has_election_delay.store(hello.has_election_delay, Ordering::Relaxed);
                member.level.store(hello.feature_level, Ordering::Relaxed);
                member.bolt.lock().expect("no holder of this lock panics").clone_from(&hello.bolt_address);
                let proof = self.0.config.hello.answering(hello).proof;
                *member.proof.lock().expect("no holder of this lock panics") = (hello.address.clone(), proof);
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
    /// If one is required, and this is none.
    pub fn verify_member(&self, sender: Incarnation, proof: &[u8]) -> Result<(), ClusterError> {
        self.authenticator().verify(sender, &self.challenge().0, proof)
    }

    pub fn challenge(&self) -> Challenge {
        self.0.config.hello.challenge()
    }

    /// This node's proof for a member. It is empty until they have had a stream.
    fn proof_for_member(&self, peer: PeerId) -> Bytes {
        let proof =
            |member: Arc<Member>| member.proof.lock().expect("no holder of this lock panics").1.clone();
        self.member_of(peer).map(proof).unwrap_or_default()
    }

    pub fn authenticator(&self) -> &Authenticator {
        &self.0.config.authenticator
    }

    /// The key of this node's data directory.
    pub fn own_key(&self) -> PublicKey {
        self.0.config.hello.key().public()
    }

    /// The member that dialled this node. Who is refused is told so, and so is the operator.
    fn admit(&self, hello: &v1::Hello) -> Result<Arc<Member>, HelloRefusal> {
        self.recognise(hello).inspect_err(|refusal| {
            let mut refusals = self.0.refusals.lock().expect("no holder of this lock panics");
            if refusals.is_news(refusal, Instant::now()) {
                let error = ClusterError::from(refusal.clone());
                tracing::warn!("a node that dialled is refused: {}", error.report());
            } else {
                tracing::debug!("a node that dialled is refused: {refusal}");
            }
        })
    }

    /// Listens to a node that introduces itself without a stream: a member may say that it moved.
    ///
    /// # Errors
    /// Where it is a data directory that does not count any more, which has to learn of it. Anybody else may
    /// ask.
    fn listen_to(&self, hello: &v1::Hello) -> Result<(), HelloRefusal> {
        let members = self.0.members.read().expect("no holder of this lock panics");
        match hello::recognise(hello, self.0.config.cluster_id, members.level, |peer| members.known(peer)) {
            Ok(record) if record.address != hello.address && hello.address.len() <= ADDRESS_BYTES_MAX => {
                let heard_at = &members.by_peer[&record.peer].heard_at;
                *heard_at.lock().expect("no holder of this lock panics") = Some(hello.address.clone());
                Ok(())
            }
            Err(refusal) if GoneReason::of_code(refusal.code).is_some() => Err(refusal),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Where else a member may be: where it said it is, and the addresses this node was told of that
    /// are no member's.
    fn other_addresses(&self, peer: PeerId) -> Vec<String> {
        let members = self.0.members.read().expect("no holder of this lock panics");
        let heard_at = members
            .by_peer
            .get(&peer)
            .and_then(|member| member.heard_at.lock().expect("no holder of this lock panics").clone());
        let taken = |address: &str| members.by_peer.values().any(|member| member.record.address == address);
        let listed = self.0.config.listed.iter().filter(|address| !taken(address)).cloned();
        heard_at.into_iter().chain(listed).collect()
    }

    /// Why this node does not count any more, once another one says so: its data directory was
    /// replaced, or it left the cluster. A node that is stopped first never learns it.
    pub async fn ousted(&self) -> ClusterError {
        let mut ousted = self.0.ousted.subscribe();
        match ousted.wait_for(Option::is_some).await.map(|told| told.clone()) {
            Ok(Some(error)) => error,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    fn oust(&self, reason: GoneReason, by: &PeerRecord) {
        let node = NodeId(self.0.config.hello.current().node_id);
        let error = reason.error(&node, &format!("node {} at {}", by.node_id, by.address));
        self.0.ousted.send_replace(Some(error));
    }

    /// Who answers at an address, whichever node that is; `None` where nobody does that is
    /// understood.
    pub async fn who_answers(&self, address: &str) -> Option<PeerHello> {
        let patience = self.0.config.network.connect_timeout * 2;
        let hello = timeout(patience, outbound::introduce(self, address, None)).await.ok()?.ok()?;
        PeerHello::parse(hello).ok()
    }

    /// Whether there is a stream to a peer.
    pub fn is_connected(&self, peer: PeerId) -> bool {
        self.member_of(peer).is_some_and(|member| member.queue.is_connected())
    }

    /// Whether a peer said that it leads only where nobody else can.
    pub(crate) fn has_election_delay(&self, peer: PeerId) -> bool {
        self.member_of(peer).is_some_and(|member| member.has_election_delay.load(Ordering::Relaxed))
    }

    /// Whether there is a stream to a peer that said that it can do this feature level.
    pub fn can_do(&self, peer: PeerId, level: FeatureLevel) -> bool {
        let can = |member: Arc<Member>| {
            member.queue.is_connected() && FeatureLevel::common(member.level.load(Ordering::Relaxed)) >= level
        };
        self.member_of(peer).is_some_and(can)
    }

    /// Where a node serves Bolt, this one and those that have left included, as far as it has said so.
    pub fn bolt_address(&self, peer: PeerId) -> Option<String> {
        let address = if peer == self.0.config.own {
            self.0.config.hello.current().bolt_address
        } else {
            let members = self.0.members.read().expect("no holder of this lock panics");
            match members.by_peer.get(&peer) {
                Some(member) => member.bolt.lock().expect("no holder of this lock panics").clone(),
                None => members.former_bolt.get(&peer)?.clone(),
            }
        };
        Some(address).filter(|address| !address.is_empty())
    }

    /// The highest feature level that this node says it can do.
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
