//! A replicated key-value server on tokio, with TCP, files, snapshots and membership changes.
//!
//! ```console
//! $ cargo run --no-default-features --features disk --example kv_tokio             # a demo
//! $ cargo run --no-default-features --features disk --example kv_tokio -- --help   # a cluster of your own
//! ```
//!
//! One task owns the [`Member`] and never waits for a disk or a socket. `threads.rs` is the same server on threads.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line program")]
#![allow(clippy::disallowed_methods, reason = "threads and clocks belong to the application")]

mod cli;
mod client;
mod demo;
mod protocol;
mod store;

use std::{collections::BTreeMap, io, net::SocketAddr, process::ExitCode, sync::Arc, time::Instant};

use kotoba_db_cluster::host::{Action, ConfigurationChange, Disks, Member};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::{
        mpsc::{self, Receiver, Sender},
        oneshot,
    },
    task::{self, JoinSet},
    time::{sleep, timeout},
};

use cli::{Options, Result};
use protocol::{CONNECTIONS_MAX, LINE_BYTES_MAX, PEER_GREETING, PEER_TIMEOUT, QUEUE_MAX, Request, response};
use store::Store;

enum Input {
    Packet(Vec<u8>),
    Request(Request, oneshot::Sender<String>),
}

fn main() -> ExitCode {
    cli::main(|options| Runtime::new()?.block_on(serve(options)))
}

async fn serve(options: Options) -> Result {
    let Options { id, directory, start, config, listener, peers, on_event } = options;
    let clock = Instant::now();
    let (mut member, storage) = task::block_in_place(|| {
        Member::open(config, id, start, Store::default(), Disks::directory(directory)?, clock.elapsed())
    })?;
    let storage = storage.shared();
    let peers: BTreeMap<_, _> = peers.into_iter().map(|(id, address)| (id, spawn_sender(address))).collect();
    let (inbox, mut inputs) = mpsc::channel(QUEUE_MAX);
    listener.set_nonblocking(true)?;
    tokio::spawn(accept(TcpListener::from_std(listener)?, inbox));

    let (mut batch, mut disk_tasks) = (Vec::new(), JoinSet::new());
    loop {
        tokio::select! {
            // All inputs between two polls share their packets and one flush.
            _ = inputs.recv_many(&mut batch, QUEUE_MAX) => {}
            Some(completion) = disk_tasks.join_next() => member.complete(completion?),
            () = sleep(member.timeout(clock.elapsed())) => {}
        }
        for input in batch.drain(..) {
            match input {
                Input::Packet(packet) => _ = member.receive(packet).inspect_err(|error| eprintln!("{error}")),
                Input::Request(request, reply) => match request {
                    Request::Write(command) => member.propose(command, reply),
                    Request::Get(key) => member.read(key, reply),
                    Request::Add(id) => member.add_voter(id, reply),
                    Request::Remove(id) => member.reconfigure(ConfigurationChange::Remove(id), reply),
                    Request::Stop => return Ok(()),
                },
            }
        }
        while let Some(action) = member.poll(clock.elapsed())? {
            match action {
                // A full queue drops the packet. Raft retransmits.
                Action::Send { to, packet } => _ = peers.get(&to).map(|queue| queue.try_send(packet)),
                Action::Task(task) => {
                    let storage = storage.clone();
                    disk_tasks.spawn_blocking(move || storage.run(task));
                }
                Action::Reply { tag, result } => _ = tag.send(response(result.map(|done| done.value))),
                Action::Reconfigured { tag, result } => _ = tag.send(response(result.map(|()| None))),
                Action::Event(event) => on_event(*event),
            }
        }
    }
}

/// Starts a task that sends packets to one peer, and reconnects when there is something to send.
fn spawn_sender(address: SocketAddr) -> Sender<Vec<u8>> {
    let (queue, mut packets) = mpsc::channel(QUEUE_MAX);
    tokio::spawn(async move {
        let mut reported = None;
        while let Some(first) = packets.recv().await {
            if let Err(error) = send_packets(address, first, &mut packets).await
                && reported.replace(error.kind()) != Some(error.kind())
            {
                eprintln!("cannot send to {address}: {error}");
            }
        }
    });
    queue
}

async fn send_packets(
    address: SocketAddr,
    first: Vec<u8>,
    packets: &mut Receiver<Vec<u8>>,
) -> io::Result<()> {
    let mut stream = timeout(PEER_TIMEOUT, TcpStream::connect(address)).await??;
    stream.set_nodelay(true)?;
    stream.write_all(PEER_GREETING).await?;
    let mut next = Some(first);
    while let Some(packet) = next {
        timeout(PEER_TIMEOUT, stream.write_all(&protocol::frame(&packet))).await??;
        next = packets.recv().await;
    }
    Ok(())
}

async fn accept(listener: TcpListener, inbox: Sender<Input>) {
    // Each connection holds one reference.
    let inbox = Arc::new(inbox);
    loop {
        match listener.accept().await {
            Ok((stream, from)) if Arc::strong_count(&inbox) <= CONNECTIONS_MAX => {
                let inbox = Arc::clone(&inbox);
                tokio::spawn(async move {
                    serve_connection(stream, &inbox)
                        .await
                        .unwrap_or_else(|error| eprintln!("{from}: {error}"));
                });
            }
            Ok((_, from)) => eprintln!("{from}: too many connections"),
            Err(error) => eprintln!("cannot accept a connection: {error}"),
        }
    }
}

/// Returns when the other side closes the connection or the member stops.
async fn serve_connection(stream: TcpStream, inbox: &Sender<Input>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        (&mut stream).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await?;
        let request = match &line[..] {
            [] => return Ok(()),
            PEER_GREETING => return receive_packets(stream, inbox).await,
            [.., b'\n'] => Request::parse(&line),
            _ => return stream.write_all(protocol::INCOMPLETE).await,
        };
        let (reply, replies) = oneshot::channel();
        match request {
            Ok(request) => _ = inbox.send(Input::Request(request, reply)).await,
            Err(error) => _ = reply.send(error.to_owned()),
        }
        let Ok(response) = replies.await else { return Ok(()) };
        stream.write_all(response.as_bytes()).await?;
    }
}

async fn receive_packets(mut stream: BufReader<TcpStream>, inbox: &Sender<Input>) -> io::Result<()> {
    while !stream.fill_buf().await?.is_empty() {
        let mut header = [0; 4];
        stream.read_exact(&mut header).await?;
        let mut packet = protocol::packet_buffer(header)?;
        stream.read_exact(&mut packet).await?;
        _ = inbox.send(Input::Packet(packet)).await;
    }
    Ok(())
}
