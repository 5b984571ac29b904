//! State repair: a replica with damaged tables and an intact log fetches a snapshot from another replica.

use std::{
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use kotoba_consensus::raft::{GroupId, Index, Position};
use kotoba_db_cluster_proto::v1;
use kotoba_graph::snapshot::SnapshotHeader;
use kotoba_node::{
    backup::unwritable,
    handle::{
        Command,
        status::{GroupFault, name_of},
    },
    reads::remote::blocking,
    routing::Router,
};
use kotoba_placement::{GroupIdExt as _, database::LayoutId};
use kotoba_rpc::{error::ClusterError, wire::errors};
use kotoba_runtime::fs::File;
use tokio::time::{Instant, sleep, timeout};

use super::{ResponseStream, Services, backup};

/// The pause between repair rounds, and between polls of an import.
const PAUSE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);
/// A node that sends nothing for this long is abandoned for another.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

impl Services {
    /// Runs until the node stops.
    pub(crate) async fn repair_states(self, data_dir: PathBuf) {
        let handle = &self.opened().await.router.handle;
        while timeout(PAUSE, handle.commands.closed()).await.is_err() {
            for (group, applied) in handle.lost_states() {
                // Restarts and erasures delete files with this name pattern.
                let file = data_dir.join("snapshots").join(format!("built-{}-fetched.snapshot", group.0));
                tokio::select! {
                    biased;
                    () = handle.commands.closed() => return,
                    repaired = Box::pin(self.repair_state(group, applied, &file)) => if let Err(error) = repaired {
                        tracing::warn!("the state of {} is not repaired yet: {}", name_of(group), error.what());
                    }
                }
            }
        }
    }

    async fn repair_state(&self, group: GroupId, applied: Index, file: &Path) -> Result<(), ClusterError> {
        let services = self.of_layout(LayoutId::of(group))?;
        let router = &services.serving()?.router;
        let mut fetched = Err(ClusterError::Unavailable("no other replica is connected".into()));
        let peers = router
            .routing
            .replicas(group.local())
            .into_iter()
            .filter(|peer| router.peers.is_connected(*peer));
        for address in Vec::from_iter(peers.filter_map(|peer| router.routing.address(peer))) {
            if fetched.is_err() {
                fetched = download(
                    router,
                    &address,
                    v1::FetchStateRequest { group: group.0, min_index: applied.0 },
                    file,
                )
                .await;
            }
        }
        let (position, began) = (fetched?, Instant::now());
        let is_lost = || {
            router
                .handle
                .hint(group.local())
                .is_some_and(|hint| hint.fault().is_some_and(GroupFault::is_lost_state))
        };
        let import =
            |reply| Command::ImportState { group: group.local(), position, file: file.to_owned(), reply };
        while is_lost()
            && !router
                .handle
                .request(import)
                .await
                .map_err(|_| ClusterError::Unavailable("the import has failed".into()))?
        {
            if began.elapsed() >= STALL_TIMEOUT {
                return Err(ClusterError::Unavailable("its log has not reached that state".into()));
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    pub(super) async fn send_state(
        &self,
        group: GroupId,
        min_index: Index,
    ) -> Result<ResponseStream<v1::BackupPart>, ClusterError> {
        let services = self.of_layout(LayoutId::of(group))?;
        let router = &services.serving()?.router;
        let applied = timeout(router.deadline, router.handle.wait_applied(group.local(), min_index)).await;
        if !matches!(applied, Ok(Ok(_))) {
            return Err(ClusterError::Unavailable(format!(
                "the replica on node {} is damaged too, or behind",
                self.node_id()
            )));
        }
        backup::parts(router.reads.export_state(group)?).await
    }
}

/// Downloads a snapshot and returns its log position. The import validates the rest.
async fn download(
    router: &Router,
    address: &str,
    request: v1::FetchStateRequest,
    path: &Path,
) -> Result<Position, ClusterError> {
    let (timed_out, refused) = (
        |_| ClusterError::Unavailable(format!("the node at {address} does not answer")),
        |status| errors::of_status(&status),
    );
    let mut parts = timeout(STALL_TIMEOUT, router.channels.copies(address)?.fetch_state(request))
        .await
        .map_err(timed_out)?
        .map_err(refused)?
        .into_inner();
    let (mut file, mut header) = (None, None);
    while let Some(v1::BackupPart { data }) =
        timeout(STALL_TIMEOUT, parts.message()).await.map_err(timed_out)?.map_err(refused)?
    {
        header = header.or_else(|| SnapshotHeader::read(&mut &data[..]).ok());
        let path = path.to_owned();
        let write = move || {
            let opened = file.map_or_else(|| File::create(&path), Ok);
            opened
                .and_then(|mut file| file.write_all(&data).map(|()| file))
                .map_err(|error| unwritable(&path, &error))
        };
        file = Some(blocking(write).await?);
    }
    header.map(|header| header.position).ok_or_else(|| errors::malformed("a state has no header"))
}
