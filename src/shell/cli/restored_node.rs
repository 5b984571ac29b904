//! Loads further databases into a data directory that has just been restored, by running its node.

use std::{net::Ipv4Addr, path::Path, sync::Arc, time::Duration};

use kotoba_coordinator::Databases;
use kotoba_node::{
    backup::{Backup, Manifest},
    launch::default_loader,
    reads::remote::blocking,
    users::{Accounts, Change, Login},
};
use kotoba_placement::database::{DatabaseId, DatabaseOptions, LayoutId};
use kotoba_rpc::error::ClusterError;
use kotoba_server::start::{self, NodeConfig, RunningNode};
use tokio::{runtime::Handle, time::sleep};

use crate::{progress::Count, settings::Settings};

const POLL: Duration = Duration::from_millis(50);
/// A request that times out ends the restore, and there is no other node to turn to. So it outlasts a slow disk or a busy machine.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// Loads a backup as a new database, and returns its id. The loader sorts in `scratch`.
pub(super) async fn add_database(
    node: &RunningNode,
    (name, options): (String, DatabaseOptions),
    (dir, manifest): (&Path, Manifest),
    scratch: &Path,
) -> Result<DatabaseId, ClusterError> {
    let databases = &node.services.serving()?.databases;
    let (target, dir, scratch) = (Arc::clone(databases), dir.to_owned(), scratch.to_owned());
    let layout = blocking(move || load(&target, name, (&dir, &manifest), &scratch)).await?;
    databases.configure(layout, options).await
}

/// Runs the new node on a free port of loopback, where neither clients nor future members find it.
pub(super) async fn start_alone(settings: &Settings) -> Result<RunningNode, ClusterError> {
    let mut config = NodeConfig {
        listen: (Ipv4Addr::LOCALHOST, 0).into(),
        peers: Vec::new(),
        bolt: None,
        without_passwords: false,
        ..settings.clone().into_node_config()
    };
    config.tuning.network.request_timeout = config.tuning.network.request_timeout.max(REQUEST_TIMEOUT);
    let node = start::start(config, default_loader()).await?;
    while !node.services.is_serving().await {
        if node.has_ended() {
            return Err(node.ended().await.err().unwrap_or(ClusterError::NoLeader));
        }
        sleep(POLL).await;
    }
    Ok(node)
}

/// It blocks.
fn load(
    databases: &Arc<Databases>,
    name: String,
    (dir, manifest): (&Path, &Manifest),
    scratch: &Path,
) -> Result<LayoutId, ClusterError> {
    let (backup, runtime, mut progress) =
        (Backup::check(dir, manifest, &|| ())?, Handle::current(), Count::new("versions loaded"));
    let layout = runtime.block_on(databases.begin_load(
        name,
        manifest.partitions.len() as u32,
        backup.fingerprint(),
        backup.last_index(),
    ))?;
    backup.send_records(scratch, &mut |records| {
        progress.add(records.len());
        runtime.block_on(
            databases.write_load(layout, &postcard::to_vec(&records).expect("plain data always encodes")),
        )
    })?;
    runtime.block_on(databases.finish_load(layout, &backup.control()?.encode())).map(|()| layout)
}

/// Gives the users the roles in a new database that they had in the saved one, where it had the id `saved`.
pub(super) async fn grant(
    node: &RunningNode,
    accounts: &Accounts,
    saved: DatabaseId,
    new: DatabaseId,
) -> Result<(), ClusterError> {
    let (default, mut accounts) = (&node.services.serving()?.databases.default, accounts.clone());
    let existing = default.users.accounts()?;
    accounts.map_grants(|id| (id == saved).then_some(new));
    for (name, account) in
        accounts.iter().filter(|(name, account)| !account.grants.is_empty() && existing.get(name).is_some())
    {
        let change =
            Change::Scoped { is_granted: true, grants: account.grants.clone(), names: vec![name.to_owned()] };
        default.change_users(&Login::trusted(), change).await?;
    }
    Ok(())
}
