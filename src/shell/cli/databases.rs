//! The databases that a command covers when it is given no `--database`.

use kotoba_client::Client;
use kotoba_placement::database::DatabaseOptions;
use kotoba_query::{Map, Value};
use kotoba_rpc::error::ClusterError;
use serde::{Deserialize, Serialize};

/// A copy that is still being made has nothing of its own yet, and a database that is stopping has been dropped.
const LISTING: &str = "SHOW DATABASES YIELD id, name, currentStatus, quotaMiB, branchOf \
    WHERE id > 0 AND currentStatus IN ['online', 'starting'] RETURN name, quotaMiB, branchOf ORDER BY name";

/// A database beside `neo4j`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Further {
    pub(super) name: String,
    quota_mib: Option<u64>,
    pub(super) branch_of: Option<String>,
}

impl Further {
    pub(super) fn options(&self) -> DatabaseOptions {
        DatabaseOptions { quota_bytes: self.quota_mib.map(|mib| mib << 20), ..DatabaseOptions::default() }
    }
}

pub(super) async fn further(client: &Client) -> Result<Vec<Further>, ClusterError> {
    let of_row = |row: Vec<Value>| {
        let [Value::String(name), quota, parent] = &row[..] else { return None };
        let quota_mib = if let Value::Integer(mib) = quota { u64::try_from(*mib).ok() } else { None };
        let branch_of = if let Value::String(parent) = parent { Some(parent.to_string()) } else { None };
        Some(Further { name: name.to_string(), quota_mib, branch_of })
    };
    Ok(client.cypher(LISTING, &Map::new()).await?.rows.into_iter().filter_map(of_row).collect())
}

/// Runs a command's work in one of them. `None`: it has been dropped since it was listed.
pub(super) async fn visit<T>(
    client: &Client,
    database: &Further,
    work: impl AsyncFnOnce(Client) -> Result<T, ClusterError>,
) -> Result<Option<T>, ClusterError> {
    let Further { name, .. } = database;
    match async { work(client.database(name).await?).await }.await {
        Ok(done) => Ok(Some(done)),
        Err(_) if further(client).await.is_ok_and(|all| all.iter().all(|other| other.name != *name)) => {
            Ok(None)
        }
        Err(error) => {
            Err(ClusterError::new(error.code(), format!("in the database {name}: {}", error.what())))
        }
    }
}
