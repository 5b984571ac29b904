//! A user of one database gets nothing of another, at any node. This ends a run, because the first user shuts the other clients out.
//!
//! Each probe looks for a secret. The admin must find it, so no probe passes because it is broken.

use std::time::Duration;

use kotoba_db_cluster::{
    ClusterError,
    client::{Client, ClientOptions, Credentials, ReadFrom},
    error::ErrorCode,
    placement::PartitionId,
    query::{Map, Value},
};

use super::super::{clients, cluster::Cluster, profile::Profile, random::SharedChooser};
use crate::{
    check::{Check, Violation},
    choice::Topic,
    madsim::outcome::Failure,
};

/// The name of the other database, and a value in it.
const SECRET: &str = "classified";
const PASSWORD: &str = "a long password";
/// The user had a role in an earlier database of that name, and has one in the source of this branch.
const SETUP: [&str; 9] = [
    "CREATE USER ann SET PASSWORD 'a long password'",
    "CREATE DATABASE own",
    "CREATE DATABASE classified",
    "GRANT ROLE editor ON DATABASE own TO ann",
    "GRANT ROLE editor ON DATABASE classified TO ann",
    "DROP DATABASE classified DESTROY DATA",
    "CREATE DATABASE classified",
    "DROP DATABASE classified",
    "CREATE DATABASE classified FROM own",
];

#[derive(Clone, Copy, Debug)]
enum Probe {
    /// It runs in the user's own database.
    Statement(&'static str),
    Entity,
    Block,
    Feed,
    Backup,
}

const PROBES: [Probe; 8] = [
    Probe::Statement("USE classified MATCH (n) RETURN properties(n)"),
    Probe::Statement("SHOW DATABASES"),
    Probe::Statement("SHOW DROPPED DATABASES"),
    Probe::Statement("SHOW TRANSACTIONS"),
    Probe::Entity,
    Probe::Block,
    Probe::Feed,
    Probe::Backup,
];

pub(in super::super) async fn check(
    cluster: &Cluster,
    profile: &Profile,
    random: &SharedChooser,
) -> Result<(), Failure> {
    match find_leak(cluster, profile, random).await {
        Ok(None) => Ok(()),
        Ok(Some(leak)) => Err(Violation::new(Check::Invariant, leak).into()),
        Err(error) => Err(Violation::new(Check::Liveness, format!("users of databases: {error}")).into()),
    }
}

async fn find_leak(
    cluster: &Cluster,
    profile: &Profile,
    random: &SharedChooser,
) -> Result<Option<String>, ClusterError> {
    let any_node = || {
        vec![
            cluster.nodes()[random.below(Topic::Client, 98, cluster.nodes().len() as u64) as usize]
                .address
                .to_string(),
        ]
    };
    let options =
        || ClientOptions { client_id: None, deadline: Duration::from_secs(30), ..clients::options(profile) };
    let log_in = |user| Client::connect_as(any_node(), options(), Credentials::new(user, PASSWORD));
    let none = Map::default();
    Client::connect(any_node(), options()).await?.add_user(Credentials::new("root", PASSWORD)).await?;
    let admin = log_in("root").await?;
    for statement in SETUP {
        admin.cypher(statement, &none).await?;
    }
    let other = admin.database(SECRET).await?;
    let created = other.cypher("CREATE (n {text: 'classified'}) RETURN elementId(n)", &none).await?;
    let Value::String(cid) = &created.rows[0][0] else { panic!("an element id is a string") };
    let mut open = other.statements().await?;
    open.begin().await?;
    open.query("MATCH (n) RETURN n", &none).await?;

    let user = log_in("ann").await?;
    for probe in PROBES {
        let seen = probe.run(cluster, &admin, SECRET, cid).await?;
        assert!(seen.contains(SECRET), "{probe:?} shows an admin only {seen}");
        for database in [SECRET, "own"] {
            match probe.run(cluster, &user, database, cid).await {
                Ok(seen) if seen.contains(SECRET) => {
                    return Ok(Some(format!("{probe:?} shows a user another database: {seen:.300}")));
                }
                Ok(_) => {}
                Err(error) if error.code() == ErrorCode::DatabaseNotFound => {}
                Err(error)
                    if error.code() == ErrorCode::PermissionDenied
                        && matches!((probe, database), (Probe::Backup, "own")) => {}
                Err(error) => return Ok(Some(format!("{probe:?} tells a user: {error}"))),
            }
        }
    }
    if backup(cluster, &admin).await?.contains(SECRET) {
        return Ok(Some("the default database's backup has another database".into()));
    }
    cluster.note("database-roles-verified", "");
    Ok(None)
}

impl Probe {
    /// Returns the answer as text.
    async fn run(
        self,
        cluster: &Cluster,
        client: &Client,
        database: &str,
        cid: &str,
    ) -> Result<String, ClusterError> {
        let client =
            client.database(if matches!(self, Self::Statement(_)) { "own" } else { database }).await?;
        Ok(match self {
            Self::Statement(text) => format!("{:?}", client.cypher(text, &Map::default()).await?.rows),
            Self::Entity => format!("{:?}", client.entity(cid, ReadFrom::default()).await?),
            Self::Block => format!("{:?}", client.block(cid, ReadFrom::default()).await?),
            Self::Feed => {
                let (mut feed, mut changes) = (client.changes(Some("0"), false), Vec::new());
                while let Some(page) = feed.next().await? {
                    changes.extend(page);
                }
                format!("{changes:?}")
            }
            Self::Backup => backup(cluster, &client).await?,
        })
    }
}

/// The bytes of partition 0, from every node that has it.
async fn backup(cluster: &Cluster, client: &Client) -> Result<String, ClusterError> {
    let mut bytes = Vec::new();
    for node in cluster.nodes() {
        let mut parts = match client.backup_partition(&node.address.to_string(), PartitionId(0)).await {
            Err(error) if error.code() == ErrorCode::NotFound => continue,
            parts => parts?,
        };
        while let Some(part) =
            parts.message().await.map_err(|status| ClusterError::Unavailable(status.to_string()))?
        {
            bytes.extend(part.data);
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
