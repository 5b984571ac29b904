//! A key-value service with a Raft group for each shard, which adds and removes shards under load.
//!
//! One group is the catalogue. Each member follows it: it starts the shards that are listed and deletes the others.
//! The three members share this process, but only talk over TCP.
#![allow(clippy::print_stdout, reason = "a command-line program")]

#[path = "kv/store.rs"]
mod store;

use std::{collections::VecDeque, net::TcpListener, path::Path, sync::Arc, time::Duration};

use kotoba_db_cluster::service::{
    Bytes, GroupId, ReplicaId, Server, ServerConfig, ServiceError, Settings, Start,
};
use store::Store;
use tokio::{sync::watch, time::sleep};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Members = watch::Receiver<Vec<Server<Store>>>;

const CATALOGUE: GroupId = GroupId(1);
const SHARDS_AT_ONCE: usize = 3;
const PAUSE: Duration = Duration::from_millis(20);

async fn start(settings: Settings, start: Start, directory: &Path) -> Result<Server<Store>> {
    let mut config = ServerConfig::new(settings.clone(), directory.join(settings.id.0.to_string()));
    config.on_event = Arc::new(|_| {});
    let server = Server::start(config, start, Store::default()).await?;
    let member = server.clone();
    tokio::spawn(async move {
        while member.metrics().await.is_some() {
            if let Err(error) = reconcile(&member, settings.bootstrap()).await {
                println!("member {} cannot follow the catalogue now: {error}", settings.id.0);
            }
            sleep(PAUSE).await;
        }
    });
    Ok(server)
}

async fn reconcile(member: &Server<Store>, bootstrap: Start) -> Result<()> {
    let list = member.read("shards".into()).await?.value.unwrap_or_default();
    let shards: Vec<_> =
        str::from_utf8(&list)?.split_whitespace().flat_map(str::parse).map(GroupId).collect();
    for &shard in &shards {
        if member.group(shard).metrics().await.is_none() {
            member.add_group(shard, bootstrap.clone(), Store::default()).await?;
        }
    }
    for stored in member.groups().await? {
        if stored != CATALOGUE && !shards.contains(&stored) {
            member.remove_group(stored).await?;
        }
    }
    Ok(())
}

/// Sends a command to each member in turn until one answers, and returns the key's previous value.
async fn put(
    members: &Members,
    group: GroupId,
    sequence: u64,
    key: &str,
    value: &str,
) -> Result<Option<Bytes>> {
    let mut attempt = sequence as usize;
    loop {
        let member = members.borrow()[attempt % 3].group(group);
        match member.propose_once(key, sequence, format!("put {key} {value}")).await {
            Err(
                ServiceError::NotHere
                | ServiceError::Unavailable
                | ServiceError::Unknown
                | ServiceError::Busy,
            ) => sleep(PAUSE).await,
            result => return Ok(result?.value),
        }
        attempt += 1;
    }
}

/// Counts in a shard while somebody watches. A lost or repeated write would show in the previous value.
async fn count(members: Members, shard: GroupId, progress: watch::Sender<u64>) -> Result<u64> {
    let mut count = 0;
    while progress.send(count).is_ok() {
        let previous = put(&members, shard, count, "count", &(count + 1).to_string()).await?;
        assert_eq!(previous.unwrap_or("0".into()), count.to_string());
        count += 1;
    }
    Ok(count)
}

#[tokio::main]
async fn main() -> Result<()> {
    let (directory, ids) = (tempfile::tempdir()?, [1, 2, 3].map(ReplicaId));
    let listeners = ids.map(|_| TcpListener::bind("127.0.0.1:0"));
    let addresses =
        listeners.into_iter().map(|it| Ok(it?.local_addr()?.to_string())).collect::<Result<Vec<_>>>()?;
    let settings = |id| Settings::new("shards", id, ids.into_iter().zip(addresses.clone()));
    let mut servers = Vec::new();
    for id in ids {
        servers.push(start(settings(id), settings(id).bootstrap(), directory.path()).await?);
    }
    let ((publish, members), mut shards) = (watch::channel(servers.clone()), VecDeque::new());
    // A removed group's id is never used again.
    for id in 2..10 {
        let (progress, mut watcher) = watch::channel(0);
        shards.push_back((id, watcher.clone(), tokio::spawn(count(members.clone(), GroupId(id), progress))));
        if shards.len() > SHARDS_AT_ONCE
            && let Some((oldest, watcher, writer)) = shards.pop_front()
        {
            drop(watcher);
            println!("removing shard {oldest} after {} writes", writer.await??);
        }
        if id == 6 {
            println!("stopping member 3");
            servers[2].shut_down().await;
        } else if id == 8 {
            println!("restarting member 3");
            servers[2] = start(settings(ids[2]), Start::Resume, directory.path()).await?;
            publish.send_replace(servers.clone());
        }
        let list: Vec<_> = shards.iter().map(|(id, ..)| id.to_string()).collect();
        put(&members, CATALOGUE, id.into(), "shards", &list.join(" ")).await?;
        watcher.wait_for(|count| *count >= 10).await?;
        println!("added shard {id}");
    }
    let mut groups = vec![CATALOGUE];
    for (id, watcher, writer) in shards {
        drop(watcher);
        println!("shard {id} has {} writes", writer.await??);
        groups.push(GroupId(id));
    }
    for server in &servers {
        while server.groups().await? != groups {
            sleep(PAUSE).await;
        }
    }
    println!("each member stores {groups:?}; no write was lost or repeated");
    Ok(())
}
