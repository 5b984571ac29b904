//! A replicated key-value server on `std` threads, with TCP, files, snapshots and membership changes.
//!
//! ```console
//! $ cargo run --no-default-features --features disk --example kv_threads             # a demo
//! $ cargo run --no-default-features --features disk --example kv_threads -- --help   # a cluster of your own
//! ```
//!
//! One thread owns the [`Member`] and never waits for a disk or a socket.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line program")]
#![allow(clippy::disallowed_methods, reason = "threads and clocks belong to the application")]

mod cli;
mod client;
mod demo;
mod protocol;
mod store;

use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    process::ExitCode,
    sync::{
        Arc,
        mpsc::{self, Receiver, Sender, SyncSender},
    },
    thread,
    time::Instant,
};

use kotoba_db_cluster::host::{Action, Completion, ConfigurationChange, Disks, Member, Storage, Task};

use cli::{Options, Result};
use protocol::{CONNECTIONS_MAX, LINE_BYTES_MAX, PEER_GREETING, PEER_TIMEOUT, QUEUE_MAX, Request, response};
use store::Store;

enum Input {
    Packet(Vec<u8>),
    Request(Request, Sender<String>),
    Completion(Completion<Store>),
}

fn main() -> ExitCode {
    cli::main(serve)
}

fn serve(options: Options) -> Result {
    let Options { id, directory, start, config, listener, peers, on_event } = options;
    let (clock, disks) = (Instant::now(), Disks::directory(directory)?);
    let (mut member, storage) = Member::open(config, id, start, Store::default(), disks, clock.elapsed())?;
    let Storage { mut log, mut snapshots } = storage;
    let peers: BTreeMap<_, _> = peers.into_iter().map(|(id, address)| (id, spawn_sender(address))).collect();

    thread::scope(|scope| {
        let (inbox, inputs) = mpsc::sync_channel(QUEUE_MAX);
        // A thread each, so that no commit waits behind a snapshot.
        let log = spawn_worker(scope, inbox.clone(), move |task| log.run(task));
        let snapshots = spawn_worker(scope, inbox.clone(), move |task| snapshots.run(task));
        thread::spawn(move || accept(&listener, &inbox));
        loop {
            // All inputs between two polls share their packets and one flush.
            let first = inputs.recv_timeout(member.timeout(clock.elapsed())).ok();
            for input in first.into_iter().chain(inputs.try_iter().take(QUEUE_MAX)) {
                match input {
                    Input::Packet(packet) => {
                        _ = member.receive(packet).inspect_err(|error| eprintln!("{error}"));
                    }
                    Input::Request(request, reply) => match request {
                        Request::Write(command) => member.propose(command, reply),
                        Request::Get(key) => member.read(key, reply),
                        Request::Add(id) => member.add_voter(id, reply),
                        Request::Remove(id) => member.reconfigure(ConfigurationChange::Remove(id), reply),
                        Request::Stop => return Ok(()),
                    },
                    Input::Completion(completion) => member.complete(completion),
                }
            }
            while let Some(action) = member.poll(clock.elapsed())? {
                match action {
                    // A full queue drops the packet. Raft retransmits.
                    Action::Send { to, packet } => _ = peers.get(&to).map(|queue| queue.try_send(packet)),
                    Action::Task(Task::Log(task)) => log.send(task)?,
                    Action::Task(Task::Snapshot(task)) => snapshots.send(task)?,
                    Action::Reply { tag, result } => _ = tag.send(response(result.map(|done| done.value))),
                    Action::Reconfigured { tag, result } => _ = tag.send(response(result.map(|()| None))),
                    Action::Event(event) => on_event(*event),
                }
            }
        }
    })
}

/// Starts a thread for disk tasks. Its queue must neither block nor drop; the member's flow control bounds it.
fn spawn_worker<'scope, T: Send + 'scope>(
    scope: &'scope thread::Scope<'scope, '_>,
    inbox: SyncSender<Input>,
    mut run: impl FnMut(T) -> Completion<Store> + Send + 'scope,
) -> Sender<T> {
    let (queue, tasks) = mpsc::channel();
    scope.spawn(move || tasks.iter().try_for_each(|task| inbox.send(Input::Completion(run(task))).ok()));
    queue
}

/// Starts a thread that sends packets to one peer, and reconnects when there is something to send.
fn spawn_sender(address: SocketAddr) -> SyncSender<Vec<u8>> {
    let (queue, packets) = mpsc::sync_channel(QUEUE_MAX);
    thread::spawn(move || {
        let mut reported = None;
        for first in &packets {
            if let Err(error) = send_packets(address, first, &packets)
                && reported.replace(error.kind()) != Some(error.kind())
            {
                eprintln!("cannot send to {address}: {error}");
            }
        }
    });
    queue
}

fn send_packets(address: SocketAddr, first: Vec<u8>, packets: &Receiver<Vec<u8>>) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, PEER_TIMEOUT)?;
    stream.set_nodelay(true)?;
    stream.set_write_timeout(Some(PEER_TIMEOUT))?;
    stream.write_all(PEER_GREETING)?;
    [first].into_iter().chain(packets).try_for_each(|packet| stream.write_all(&protocol::frame(&packet)))
}

fn accept(listener: &TcpListener, inbox: &SyncSender<Input>) {
    // Each connection holds one reference.
    let inbox = Arc::new(inbox.clone());
    loop {
        match listener.accept() {
            Ok((stream, from)) if Arc::strong_count(&inbox) <= CONNECTIONS_MAX => {
                let inbox = Arc::clone(&inbox);
                thread::spawn(move || {
                    serve_connection(&stream, &inbox).unwrap_or_else(|error| eprintln!("{from}: {error}"));
                });
            }
            Ok((_, from)) => eprintln!("{from}: too many connections"),
            Err(error) => eprintln!("cannot accept a connection: {error}"),
        }
    }
}

/// Returns when the other side closes the connection or the member stops.
fn serve_connection(mut stream: &TcpStream, inbox: &SyncSender<Input>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        (&mut reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        let request = match &line[..] {
            [] => return Ok(()),
            PEER_GREETING => return receive_packets(reader, inbox),
            [.., b'\n'] => Request::parse(&line),
            _ => return stream.write_all(protocol::INCOMPLETE),
        };
        let (reply, replies) = mpsc::channel();
        match request {
            Ok(request) => _ = inbox.send(Input::Request(request, reply)),
            Err(error) => _ = reply.send(error.to_owned()),
        }
        let Ok(response) = replies.recv() else { return Ok(()) };
        stream.write_all(response.as_bytes())?;
    }
}

fn receive_packets(mut reader: impl BufRead, inbox: &SyncSender<Input>) -> io::Result<()> {
    while !reader.fill_buf()?.is_empty() {
        let mut header = [0; 4];
        reader.read_exact(&mut header)?;
        let mut packet = protocol::packet_buffer(header)?;
        reader.read_exact(&mut packet)?;
        _ = inbox.send(Input::Packet(packet));
    }
    Ok(())
}
