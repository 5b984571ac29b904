//! A lock service on three members, and its client. `docs/engine/applications.md` explains it.
#![allow(
    clippy::print_stdout,
    clippy::wildcard_imports,
    reason = "an example is brief, and prints its results"
)]

mod machine;

use std::{env, error::Error};

use kotoba_db_cluster::service::*;
use machine::{Command, LEASE, Locks};

fn address(port: u64) -> String {
    format!("127.0.0.1:{port}")
}

async fn serve(id: u64, directory: &str) -> Result<(), Box<dyn Error>> {
    let settings = Settings::new("locks", ReplicaId(id), (1..=3).map(|n| (ReplicaId(n), address(7100 + n))));
    let start = settings.bootstrap();
    let server = Server::start(ServerConfig::new(settings, directory), start, Locks::default()).await?;
    server.serve_clients(&address(7120 + id), Security::Loopback).await?;
    Err(server.failure().await.into())
}

async fn hold(client: &Client<Locks>, name: &str) -> Result<(), Box<dyn Error>> {
    let token = loop {
        let response = client.propose(Command::Acquire(name.into())).await?;
        if let Some(token) = response.value {
            break token;
        }
        let mut events = client.subscribe(response.index);
        while events.next().await?.value != (name.into(), None) {}
    };
    println!("holding {name} with the token {token}");
    while client.propose(Command::Renew(token)).await?.value.is_some() {
        tokio::time::sleep(LEASE / 4).await;
    }
    Err("the lease has expired".into())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    match &Vec::from_iter(env::args())[1..] {
        [command, id, directory] if command == "serve" => serve(id.parse()?, directory).await,
        [command, name] if command == "hold" => {
            hold(&Client::connect((7121..=7123).map(address), Security::Loopback).await?, name).await
        }
        _ => Err("usage: locks serve ID DIRECTORY, or locks hold NAME".into()),
    }
}
