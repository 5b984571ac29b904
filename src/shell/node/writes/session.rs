//! The node's own client session, for requests that come without one.
//!
//! A partition keeps only the outcomes of a client's newest requests. If ids ran far ahead of a request in flight, its id would expire. So
//! a new request waits while the oldest one in flight is too far behind.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
};

use kotoba_base::limits::SESSION_OUTCOMES_MAX;
use kotoba_db_cluster_proto::v1::ClientResponse;
use kotoba_graph::GraphOperation;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{MutexExt as _, random};
use tokio::sync::Notify;

use super::prepare::{Session, Write};
use crate::routing::Router;

/// The maximum span of the ids in flight. It is small in tests, so that they reach it.
const SPAN_MAX: u64 = if cfg!(test) { 16 } else { SESSION_OUTCOMES_MAX as u64 / 2 };

/// A session of this process, with a unique client id.
#[derive(Debug, Default)]
pub struct NodeSession {
    client_id: OnceLock<String>,
    ids: Mutex<Ids>,
    ended: Notify,
}

#[derive(Debug, Default)]
struct Ids {
    last: u64,
    in_flight: BTreeSet<u64>,
}

/// A request's slot in the session, held until it is dropped.
#[derive(Debug)]
pub struct Turn<'a> {
    owner: &'a NodeSession,
    session: Session,
}

impl NodeSession {
    /// Reserves the next request id, waiting while the window is full.
    ///
    /// # Errors
    /// If the system gives no random bytes for the client id.
    pub async fn turn(&self) -> Result<Turn<'_>, ClusterError> {
        let client_id = self.client_id()?;
        loop {
            let ended = self.ended.notified();
            tokio::pin!(ended);
            // Register for the notification before checking, so that no wakeup is lost.
            ended.as_mut().enable();
            if let Some((request_id, acked_below)) = self.ids().take() {
                let session = Session { client_id: client_id.to_owned(), request_id, acked_below };
                return Ok(Turn { owner: self, session });
            }
            ended.await;
        }
    }

    /// Carries out one operation under this session.
    pub async fn execute(
        &self,
        router: &Arc<Router>,
        operation: GraphOperation,
        hint: Option<PartitionId>,
    ) -> Result<ClientResponse, ClusterError> {
        let turn = self.turn().await?;
        Ok(router.execute_write(Write::new(turn.session(), operation, hint)).await)
    }

    /// The client id, generated on first use.
    ///
    /// # Errors
    /// If the system gives no random bytes for it.
    pub(crate) fn client_id(&self) -> Result<&str, ClusterError> {
        if let Some(client_id) = self.client_id.get() {
            return Ok(client_id);
        }
        let mut bytes = [0; 16];
        random::fill(&mut bytes).map_err(|error| {
            ClusterError::new(ErrorCode::Internal, format!("the system gives no random bytes: {error}"))
        })?;
        Ok(self.client_id.get_or_init(|| format!("node-{:032x}", u128::from_be_bytes(bytes))))
    }

    fn ids(&self) -> MutexGuard<'_, Ids> {
        self.ids.locked()
    }
}

impl Ids {
    /// The next id, and the id below which every request has ended.
    fn take(&mut self) -> Option<(u64, u64)> {
        let next = self.last + 1;
        let oldest = self.in_flight.first().copied().unwrap_or(next);
        if next - oldest >= SPAN_MAX {
            return None;
        }
        self.last = next;
        self.in_flight.insert(next);
        Some((next, oldest))
    }
}

impl Turn<'_> {
    pub fn session(&self) -> Session {
        self.session.clone()
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.owner.ids().in_flight.remove(&self.session.request_id);
        self.owner.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ids_rise_and_wait_for_the_oldest_request() {
        let session = NodeSession::default();
        let oldest = session.turn().await.expect("there are random bytes");
        assert_eq!((oldest.session().request_id, oldest.session().acked_below), (1, 1));
        for expected in 2..=SPAN_MAX {
            let turn = session.turn().await.expect("there is room");
            assert_eq!((turn.session().request_id, turn.session().acked_below), (expected, 1));
        }
        assert_eq!(session.ids().take(), None);
        let (next, ()) = tokio::join!(session.turn(), async { drop(oldest) });
        let next = next.expect("there is room again");
        assert_eq!((next.session().request_id, next.session().acked_below), (SPAN_MAX + 1, SPAN_MAX + 1));
    }
}
