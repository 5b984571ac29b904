//! A replicated queue: `queue ID PORT DIRECTORY bootstrap|resume`. Members use port `PORT + ID`, and clients `PORT + 20 + ID`.
#![allow(clippy::wildcard_imports, reason = "as in the guide")]

use kotoba_db_cluster::service::*;
use std::{collections::VecDeque, env, error::Error};
use tokio::io::{self, AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

struct Queue(VecDeque<String>);

impl StateMachine for Queue {
    type Query = ();
    type Reply = String;
    type Snapshot = Serialized<VecDeque<String>>;

    fn apply(&mut self, _: Position, command: &Bytes) -> String {
        match command.strip_prefix(b"push ") {
            Some(item) => self.0.push_back(String::from_utf8_lossy(item).into()),
            None => return self.0.pop_front().unwrap_or("-".into()),
        }
        "done".into()
    }
    fn query(&self, (): &()) -> String {
        Vec::from(self.0.clone()).join(" ")
    }
    fn snapshot(&self) -> Self::Snapshot {
        Serialized(self.0.clone())
    }
    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        deserialize(snapshot).map(|items| self.0 = items)
    }
}

async fn answer(queue: &Server<Queue>, line: &str) -> Result<String, Box<dyn Error>> {
    let (client, sequence, command) = match Vec::from_iter(line.splitn(4, ' '))[..] {
        ["push", client, sequence, item] => (client, sequence.parse()?, format!("push {item}")),
        ["pop", client, sequence] => (client, sequence.parse()?, "pop".into()),
        ["list"] => return Ok(queue.read(()).await?.value),
        _ => return Err("expected push CLIENT N ITEM, pop CLIENT N or list".into()),
    };
    Ok(queue.propose_once(client, sequence, command).await?.value)
}

async fn serve(queue: Server<Queue>, stream: TcpStream) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines.next_line().await? {
        let result = answer(&queue, &line).await.map_err(|e| e.to_string());
        let text = result.map_or_else(|e| format!("err {e}\n"), |v| format!("ok {v}\n"));
        lines.get_mut().write_all(text.as_bytes()).await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [_, id, port, directory, mode] = &Vec::from_iter(env::args())[..] else {
        return Err("usage: queue ID PORT DIRECTORY bootstrap|resume".into());
    };
    let (id, port): (u64, u64) = (id.parse()?, port.parse()?);
    let members = (1..=3).map(|n| (ReplicaId(n), format!("127.0.0.1:{}", port + n)));
    let settings = Settings::new("queue", ReplicaId(id), members);
    let start = if mode == "bootstrap" { settings.bootstrap() } else { Start::Resume };
    let config = ServerConfig::new(settings, directory);
    let queue = Server::start(config, start, Queue(VecDeque::new())).await?;
    let clients = TcpListener::bind(format!("127.0.0.1:{}", port + 20 + id)).await?;
    loop {
        tokio::spawn(serve(queue.clone(), clients.accept().await?.0));
    }
}
