//! The simulated TCP network: connections can be slow, hang, break, or be partitioned.
//!
//! A connection is two ordered byte pipes. A cut link blocks its direction, both for data and for new connections. What was sent, including
//! an end of file or a reset, waits and arrives once the link heals. So both sides see a partition as silence, as in a real network.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::{Future, poll_fn},
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use bytes::{Buf as _, Bytes};
use kotoba_db_cluster::runtime::{Acceptor, Connection};
use madsim::{
    Config,
    plugin::Simulator,
    rand::{GlobalRng, Rng as _},
    task::NodeId,
    time::{Sleep, TimeHandle},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    profile::{Conditions, retransmission_delay},
    regions::Region,
    stream::Stream,
};

/// The maximum bytes in flight in one direction of a connection.
const PIPE_BYTES_MAX: usize = 4 << 20;
/// How long a segment travels, in microseconds, unless it is late or lost.
const LATENCY_MICROS: std::ops::Range<u64> = 100..2_000;

/// Whether a machine has halted inside a disk operation, after which its traffic is dropped.
pub(super) type IsHalted = Arc<dyn Fn(NodeId) -> bool + Send + Sync>;

/// One direction of the connections that one end of a link has dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Path {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) dialler: NodeId,
}

impl Path {
    /// The direction away from the dialler.
    pub(super) const fn dialled(from: NodeId, to: NodeId) -> Self {
        Self { from, to, dialler: from }
    }

    /// The other direction of the same connections.
    pub(super) const fn reversed(self) -> Self {
        Self { from: self.to, to: self.from, ..self }
    }
}

/// What is wrong with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Impairment {
    Cut,
    Loss { permille: u32 },
    Delay(Duration),
}

/// The network.
#[derive(Clone)]
pub(super) struct Wires(Arc<Inner>);

struct Inner {
    state: Mutex<State>,
    rng: Stream,
    time: TimeHandle,
}

#[derive(Default)]
struct State {
    nodes: BTreeMap<IpAddr, NodeId>,
    addresses: BTreeMap<NodeId, IpAddr>,
    lives: BTreeMap<NodeId, Life>,
    regions: BTreeMap<NodeId, Region>,
    listeners: BTreeMap<SocketAddr, Listening>,
    /// Directions in which nothing gets through.
    cut: BTreeSet<(NodeId, NodeId)>,
    impairments: BTreeMap<Path, Impairment>,
    pipes: Vec<Weak<Pipe>>,
    /// Tasks whose connection attempts are blocked.
    hanging: Vec<Waker>,
    segments: BTreeMap<Path, u64>,
    is_halted: Option<IsHalted>,
    conditions: Option<Conditions>,
}

/// The successive processes of a node.
#[derive(Clone, Copy, Debug, Default)]
struct Life {
    number: u64,
    /// The machine has no power, so it does not even refuse connections.
    dark: bool,
}

#[derive(Default)]
struct Listening {
    life: u64,
    arrived: VecDeque<Endpoint>,
    waker: Option<Waker>,
}

/// One direction of a connection.
struct Pipe {
    path: Path,
    flow: Mutex<Flow>,
}

#[derive(Default)]
struct Flow {
    segments: VecDeque<(Instant, Bytes)>,
    bytes: usize,
    last_due: Option<Instant>,
    /// When the sender closed the pipe. Nothing follows the queued segments.
    ended: Option<Instant>,
    /// The time from which both sides see the connection as broken.
    broken: Option<Instant>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Flow {
    fn wake(&mut self) {
        for waker in self.reader.take().into_iter().chain(self.writer.take()) {
            waker.wake();
        }
    }
}

impl Pipe {
    fn flow(&self) -> MutexGuard<'_, Flow> {
        self.flow.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Simulator for Wires {
    fn new(_: &GlobalRng, time: &TimeHandle, _: &Config) -> Self {
        Self(Arc::new(Inner { state: Mutex::default(), rng: Stream::named("network"), time: time.clone() }))
    }
}

impl Wires {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Instant {
        self.0.time.now_instant()
    }

    /// Sets the sources of the halted state and of the network conditions.
    pub(super) fn ask(&self, is_halted: IsHalted, conditions: Conditions) {
        let mut state = self.state();
        (state.is_halted, state.conditions) = (Some(is_halted), Some(conditions));
    }

    /// A node has this address.
    pub(super) fn attach(&self, node: NodeId, ip: IpAddr) {
        let mut state = self.state();
        state.nodes.insert(ip, node);
        state.addresses.insert(node, ip);
    }

    /// Puts a machine in a region.
    pub(super) fn place(&self, node: NodeId, region: Region) {
        self.state().regions.insert(node, region);
    }

    /// Lets nothing through from one node to another.
    pub(super) fn cut(&self, from: NodeId, to: NodeId) {
        self.state().cut.insert((from, to));
    }

    /// Lets everything through again.
    pub(super) fn reconnect(&self, from: NodeId, to: NodeId) {
        self.state().cut.remove(&(from, to));
        self.stir();
    }

    /// Whether nothing gets through.
    pub(super) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.state().cut.contains(&(from, to))
    }

    /// Sets or removes the impairment of paths.
    pub(super) fn impair(&self, paths: &[Path], impairment: Option<Impairment>) {
        for &path in paths {
            match impairment {
                Some(impairment) => self.state().impairments.insert(path, impairment),
                None => self.state().impairments.remove(&path),
            };
        }
        self.stir();
    }

    /// Heals all links.
    pub(super) fn heal(&self) {
        self.state().cut.clear();
        self.state().impairments.clear();
        self.stir();
    }

    /// Breaks all connections between two nodes. Returns how many there were.
    pub(super) fn break_between(&self, one: NodeId, other: NodeId) -> usize {
        let at = self.now();
        let pipes = self.pipes(|pipe| [(one, other), (other, one)].contains(&(pipe.path.from, pipe.path.to)));
        for pipe in &pipes {
            break_at(pipe, at);
        }
        pipes.len() / 2
    }

    /// Ends a process. If its machine stays up, peers are notified at once.
    pub(super) fn end(&self, node: NodeId, dark: bool) {
        let mut state = self.state();
        let life = state.lives.entry(node).or_default();
        life.number += 1;
        life.dark = dark;
        let ip = state.addresses.get(&node).copied();
        let gone: Vec<_> = state.listeners.extract_if(.., |address, _| Some(address.ip()) == ip).collect();
        drop(state);
        // Connections that were not accepted end outside the lock.
        drop(gone);
        if !dark {
            self.reset(node);
        }
    }

    /// Powers a machine on, which then refuses the previous process's connections.
    pub(super) fn begin(&self, node: NodeId) {
        self.state().lives.entry(node).or_default().dark = false;
        self.reset(node);
        self.stir();
    }

    fn reset(&self, node: NodeId) {
        let at = self.now() + Duration::from_millis(1);
        for pipe in self.pipes(|pipe| pipe.path.from == node || pipe.path.to == node) {
            break_at(&pipe, at);
        }
    }

    /// Segments that were sent.
    pub(super) fn segments(&self) -> u64 {
        self.state().segments.values().sum()
    }

    /// Segments between one node and some others, in both directions.
    pub(super) fn segments_between(&self, node: NodeId, others: &[NodeId]) -> u64 {
        let is_between = |one, other| one == node && others.contains(&other);
        let state = self.state();
        let paths = state
            .segments
            .iter()
            .filter(|(path, _)| is_between(path.from, path.to) || is_between(path.to, path.from));
        paths.map(|(_, count)| count).sum()
    }

    fn pipes(&self, wanted: impl Fn(&Pipe) -> bool) -> Vec<Arc<Pipe>> {
        let mut state = self.state();
        state.pipes.retain(|pipe| pipe.strong_count() > 0);
        state.pipes.iter().filter_map(Weak::upgrade).filter(|pipe| wanted(pipe)).collect()
    }

    /// Wakes all waiting tasks.
    fn stir(&self) {
        for pipe in self.pipes(|_| true) {
            pipe.flow().wake();
        }
        let hanging = std::mem::take(&mut self.state().hanging);
        hanging.into_iter().for_each(Waker::wake);
    }

    fn life(&self, node: NodeId) -> u64 {
        self.state().lives.entry(node).or_default().number
    }

    fn is_mute(&self, node: NodeId, life: u64) -> bool {
        let state = self.state();
        let over = state.lives.get(&node).is_some_and(|present| present.number != life);
        let is_halted = state.is_halted.clone();
        drop(state);
        over || is_halted.is_some_and(|is_halted| is_halted(node))
    }

    fn latency(&self, path: Path) -> Duration {
        let impairment = self.state().impairments.get(&path).copied();
        let delay = match impairment {
            Some(Impairment::Delay(delay)) => delay,
            Some(Impairment::Loss { permille }) => retransmission_delay(&mut self.0.rng.clone(), permille),
            Some(Impairment::Cut) | None => Duration::ZERO,
        };
        self.base_latency(path.from, path.to) + delay
    }

    fn base_latency(&self, from: NodeId, to: NodeId) -> Duration {
        let region = |node| self.state().regions.get(&node).copied();
        if let Some((from, to)) = region(from).zip(region(to)) {
            return from.round_trip(to) / 2;
        }
        let mut rng = self.0.rng.clone();
        let conditions = self.state().conditions.clone();
        let delay = conditions.map_or(Duration::ZERO, |conditions| conditions.delay(&mut rng));
        Duration::from_micros(rng.gen_range(LATENCY_MICROS)) + delay
    }

    /// Begins to listen.
    ///
    /// # Errors
    /// If the address is another node's, or taken.
    pub(super) fn listen(&self, node: NodeId, address: SocketAddr) -> io::Result<Box<dyn Acceptor>> {
        let mut state = self.state();
        let own = state.addresses.get(&node).copied();
        if !address.ip().is_unspecified() && Some(address.ip()) != own {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        let ip = own.ok_or(io::ErrorKind::AddrNotAvailable)?;
        let free = |port: &u16| !state.listeners.contains_key(&SocketAddr::new(ip, *port));
        let port = Some(address.port()).filter(|port| *port != 0);
        let port = port.or_else(|| (49_152..u16::MAX).find(free)).ok_or(io::ErrorKind::AddrInUse)?;
        let address = SocketAddr::new(ip, port);
        if state.listeners.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let life = state.lives.entry(node).or_default().number;
        state.listeners.insert(address, Listening { life, ..Listening::default() });
        drop(state);
        Ok(Box::new(Listener { wires: self.clone(), address, life }))
    }

    /// Connects. Hangs if the link is cut, or the machine has no power.
    pub(super) async fn connect(self, from: NodeId, to: SocketAddr) -> io::Result<Box<dyn Connection>> {
        let Some(other) = self.state().nodes.get(&to.ip()).copied() else {
            return Err(io::ErrorKind::HostUnreachable.into());
        };
        let (life, path) = (self.life(from), Path::dialled(from, other));
        loop {
            poll_fn(|context| self.poll_way(from, other, context)).await;
            let time = self.latency(path) + self.latency(path.reversed());
            self.0.time.sleep(time).await;
            if self.is_mute(from, life) {
                std::future::pending::<()>().await;
            }
            let mut state = self.state();
            if !state.is_open(from, other) {
                continue;
            }
            let answering = state.lives.entry(other).or_default().number;
            let Some(listening) = state.listeners.get_mut(&to) else {
                return Err(io::ErrorKind::ConnectionRefused.into());
            };
            let pipe = |path| Arc::new(Pipe { path, flow: Mutex::default() });
            let (there, back) = (pipe(path), pipe(path.reversed()));
            let end = |owner, life, read: &Arc<Pipe>, write: &Arc<Pipe>| Endpoint {
                wires: self.clone(),
                owner,
                life,
                read: Arc::clone(read),
                write: Arc::clone(write),
                timer: None,
            };
            listening.arrived.push_back(end(other, answering, &there, &back));
            if let Some(waker) = listening.waker.take() {
                waker.wake();
            }
            state.pipes.extend([Arc::downgrade(&there), Arc::downgrade(&back)]);
            return Ok(Box::new(end(from, life, &back, &there)));
        }
    }

    fn poll_way(&self, from: NodeId, to: NodeId, context: &Context<'_>) -> Poll<()> {
        let mut state = self.state();
        if state.is_open(from, to) {
            return Poll::Ready(());
        }
        state.hanging.push(context.waker().clone());
        Poll::Pending
    }
}

impl State {
    fn is_open(&self, from: NodeId, to: NodeId) -> bool {
        let dark = self.lives.get(&to).is_some_and(|life| life.dark);
        let path = Path::dialled(from, to);
        !dark && !self.blocks(path) && !self.blocks(path.reversed())
    }

    fn blocks(&self, path: Path) -> bool {
        self.cut.contains(&(path.from, path.to)) || self.impairments.get(&path) == Some(&Impairment::Cut)
    }
}

fn break_at(pipe: &Pipe, at: Instant) {
    let mut flow = pipe.flow();
    flow.broken.get_or_insert(at);
    flow.wake();
}

struct Listener {
    wires: Wires,
    address: SocketAddr,
    life: u64,
}

impl Acceptor for Listener {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Box<dyn Connection>>> {
        let mut state = self.wires.state();
        let listening = state.listeners.get_mut(&self.address).filter(|found| found.life == self.life);
        let Some(listening) = listening else { return Poll::Ready(Err(io::ErrorKind::NotConnected.into())) };
        if let Some(arrived) = listening.arrived.pop_front() {
            return Poll::Ready(Ok(Box::new(arrived)));
        }
        listening.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let mut state = self.wires.state();
        let own = state.listeners.get(&self.address).is_some_and(|found| found.life == self.life);
        // Unaccepted connections are dropped outside the lock, which closes them.
        let gone = if own { state.listeners.remove(&self.address) } else { None };
        drop(state);
        drop(gone);
    }
}

/// One side of a connection.
struct Endpoint {
    wires: Wires,
    owner: NodeId,
    life: u64,
    read: Arc<Pipe>,
    write: Arc<Pipe>,
    /// The reader's next wake-up, and its waker.
    timer: Option<(Instant, Waker, Pin<Box<Sleep>>)>,
}

impl Endpoint {
    /// Pending until then.
    fn wait_until(&mut self, until: Instant, context: &mut Context<'_>) {
        if let Some((at, waker, timer)) = &self.timer
            && *at <= until
            && waker.will_wake(context.waker())
            && !timer.is_elapsed()
        {
            return;
        }
        let mut timer = Box::pin(self.wires.0.time.sleep_until(until));
        if timer.as_mut().poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
        self.timer = Some((until, context.waker().clone(), timer));
    }
}

impl AsyncRead for Endpoint {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let now = self.wires.now();
        let cut = self.wires.state().blocks(self.read.path);
        let pipe = Arc::clone(&self.read);
        let mut flow = pipe.flow();
        flow.reader = Some(context.waker().clone());
        if cut {
            return Poll::Pending;
        }
        let mut read = false;
        while into.remaining() > 0
            && let Some((due, segment)) = flow.segments.front_mut()
            && *due <= now
        {
            let piece = segment.len().min(into.remaining());
            into.put_slice(&segment[..piece]);
            segment.advance(piece);
            read = true;
            if segment.is_empty() {
                flow.segments.pop_front();
            }
            flow.bytes -= piece;
            if let Some(waker) = flow.writer.take() {
                waker.wake();
            }
        }
        if read {
            return Poll::Ready(Ok(()));
        }
        if let Some((due, _)) = flow.segments.front() {
            let due = *due;
            drop(flow);
            self.wait_until(due, context);
            return Poll::Pending;
        }
        match (flow.broken, flow.ended) {
            (Some(at), _) if at <= now => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            (_, Some(at)) if at <= now => Poll::Ready(Ok(())),
            (broken, ended) => {
                drop(flow);
                if let Some(at) = broken.into_iter().chain(ended).min() {
                    self.wait_until(at, context);
                }
                Poll::Pending
            }
        }
    }
}

impl AsyncWrite for Endpoint {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.wires.is_mute(self.owner, self.life) {
            return Poll::Ready(Ok(bytes.len()));
        }
        let now = self.wires.now();
        let latency = self.wires.latency(self.write.path);
        // The notice that the peer is gone travels on the incoming path.
        let deaf = self.wires.state().blocks(self.read.path);
        let mut flow = self.write.flow();
        if !deaf && flow.broken.is_some_and(|at| at <= now) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if flow.bytes >= PIPE_BYTES_MAX {
            flow.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let due = (now + latency).max(flow.last_due.unwrap_or(now));
        flow.last_due = Some(due);
        flow.bytes += bytes.len();
        flow.segments.push_back((due, Bytes::copy_from_slice(bytes)));
        if let Some(waker) = flow.reader.take() {
            waker.wake();
        }
        drop(flow);
        *self.wires.state().segments.entry(self.write.path).or_default() += 1;
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.finish();
        Poll::Ready(Ok(()))
    }
}

impl Endpoint {
    fn finish(&self) {
        if self.wires.is_mute(self.owner, self.life) {
            return;
        }
        let at = self.wires.now() + self.wires.latency(self.write.path);
        let mut flow = self.write.flow();
        let at = at.max(flow.last_due.unwrap_or(at));
        flow.ended.get_or_insert(at);
        flow.wake();
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        if self.wires.is_mute(self.owner, self.life) {
            // Its process's end was announced, or will be when its machine is up again.
            return;
        }
        self.finish();
        // A peer that keeps sending learns that this side is closed.
        let at = self.wires.now() + self.wires.latency(self.write.path);
        break_at(&self.read, at);
    }
}
