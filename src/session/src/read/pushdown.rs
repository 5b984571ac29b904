//! Remote requests, which cover many partitions of another node at once: pushdown, from feature level 4.
//!
//! These only save work. If one fails, for whatever reason, the reader falls back to plain read requests.

use std::{sync::Arc, time::Duration};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::{
    placement::PartitionId,
    raft::{GroupMap, Index, PeerId},
};
use kotoba_db_cluster_proto::v1;
use kotoba_isolation::{
    access::scan::Part,
    errors::cluster_error,
    memory::{Cost, Purpose, Reservation, fits},
    reader::View,
};
use kotoba_query::{Fragment, Value};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors,
};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    scan::Scan,
    transport::{ReadService, ResponseSize},
    value_codec::WireValues,
};
use crate::{
    TransactionManager,
    contention::LockRequest,
    statement::{
        autocommit::{context, to_cluster_error},
        planning::reserve_plan,
    },
};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RemoteRequest {
    /// The invalidations of a read cache, which earlier versions ask for. Refused.
    Invalidations,
    /// Returns [`Applied`].
    Apply(Apply),
    /// Returns a list of [`Listing`](crate::supervision::registry::Listing). Earlier versions refuse this and the next as
    /// unreadable.
    List,
    /// Returns [`Terminations`](crate::supervision::registry::Terminations).
    Terminate(Vec<u64>),
    /// Returns an optional [`LockStatus`](kotoba_txn::LockStatus). Earlier versions refuse it too.
    Lock(LockRequest),
}

/// Applies a fragment to one page of each part.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Apply {
    timestamp: Timestamp,
    scan: Scan,
    parts: Vec<(Part, Index)>,
    pub(crate) text: String,
    pub(crate) parameters: WireValues,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Applied {
    pub(crate) rows: Vec<WireValues>,
    /// For each part, the admission index and the start of the next page.
    parts: Vec<(Index, Option<Vec<u8>>)>,
}

/// The result of a fragment that was pushed down to another node.
pub(crate) struct Outcome {
    pub(crate) rows: Vec<Vec<Value>>,
    pub(crate) parts: Vec<(Index, Option<Vec<u8>>)>,
}

impl TransactionManager {
    pub(crate) fn has_pushdown(&self) -> bool {
        self.router.handle.shared.level() >= FeatureLevel::CATALOGUE
    }

    /// Has another node apply a fragment to one page of each part.
    pub(crate) async fn apply_at(
        &self,
        peer: PeerId,
        timestamp: Timestamp,
        scan: &Scan,
        parts: Vec<(Part, Index)>,
        fragment: &Fragment,
    ) -> Option<Outcome> {
        if !self.has_pushdown() || !fits(fragment.parameters(), self.budget.page_bytes()) {
            return None;
        }
        let (count, parameters) =
            (parts.len(), WireValues::of(&[Value::Map(Arc::new(fragment.parameters().clone()))])?);
        let apply =
            Apply { timestamp, scan: scan.clone(), parts, text: fragment.text().to_owned(), parameters };
        let Applied { rows, parts } =
            self.reads.send_remote(peer, &RemoteRequest::Apply(apply), self.router.deadline).await?;
        let rows = rows.into_iter().map(WireValues::into_values).collect::<Option<_>>()?;
        (parts.len() == count).then_some(Outcome { rows, parts })
    }

    async fn apply_here(
        &self,
        Apply { timestamp, scan, parts, text, parameters }: Apply,
    ) -> Result<Applied, ClusterError> {
        let Some(Value::Map(parameters)) = parameters.into_values().and_then(|mut values| values.pop())
        else {
            return Err(unreadable());
        };
        let activity = self.internal_activity();
        let _plan_memory = reserve_plan(&activity, &text).map_err(to_cluster_error)?;
        let mut memory = Reservation::new(&activity, Purpose::Page);
        let fragment = Fragment::parse(&text, Arc::unwrap_or_clone(parameters)).map_err(to_cluster_error)?;
        let mut admitted = GroupMap::default();
        for (part, index) in &parts {
            admitted.insert(self.router.checked_partition(part.partition)?.group(), *index);
        }
        let parts: Vec<Part> = parts.into_iter().map(|(part, _)| part).collect();
        let view = View { supervisor: &*activity, timestamp, committing: None, admitted: &mut admitted };
        let (mut nodes, mut ends) = (Vec::new(), Vec::new());
        for (part, page) in parts.iter().zip(self.pages(&scan, &parts, &fragment, view, &mut memory).await?) {
            nodes.extend(page.items);
            ends.push((admitted[&PartitionId(part.partition).group()], page.resume));
        }
        let context = context(&activity).map_err(to_cluster_error)?;
        let rows = fragment
            .apply_monitored(nodes, context, activity.pool.clone(), Some(activity.clone()))
            .map_err(to_cluster_error)?;
        let before = memory.bytes();
        memory.add_values(rows.iter().flatten(), Cost::CONVERSION).map_err(cluster_error)?;
        if memory.bytes() - before > 8 * self.budget.page_bytes() {
            return Err(ClusterError::new(ErrorCode::TooLarge, "the rows of a fragment exceed a page"));
        }
        let rows: Option<_> = rows.iter().map(|row| WireValues::of(row)).collect();
        Ok(Applied { rows: rows.ok_or_else(|| errors::malformed("a row cannot be sent"))?, parts: ends })
    }

    /// Serves another node's remote request.
    pub(crate) async fn serve_remote_request(
        self: &Arc<Self>,
        request: &[u8],
    ) -> Result<Vec<u8>, ClusterError> {
        match postcard::from_bytes(request).map_err(|_| unreadable())? {
            RemoteRequest::Invalidations => Err(unreadable()),
            RemoteRequest::Apply(apply) => {
                // The job is cancelled with the request: when its statement ends, or its coordinator dies.
                let manager = Arc::clone(self);
                self.job(Box::pin(async move { Ok(encoded(&manager.apply_here(apply).await?)) })).await?
            }
            RemoteRequest::List => Ok(encoded(&self.registry.list())),
            RemoteRequest::Terminate(ids) => Ok(encoded(&self.registry.terminate(&ids))),
            RemoteRequest::Lock(request) => Ok(encoded(&self.locks.serve(request).await)),
        }
    }
}

impl ReadService {
    /// `None`: the node is down, or does not know the remote request.
    pub(crate) async fn send_remote<T: DeserializeOwned>(
        &self,
        peer: PeerId,
        remote: &RemoteRequest,
        within: Duration,
    ) -> Option<T> {
        let request = v1::LookRequest { errand: encoded(remote).into(), ..v1::LookRequest::default() };
        let size = match remote {
            RemoteRequest::Lock(_) => ResponseSize::Small,
            _ => ResponseSize::Any,
        };
        let answers = self.request(peer, request, size, self.window.get(), within).await;
        let answers = answers
            .inspect_err(|error| kotoba_runtime::debug!(peer = peer.0, %error, "a request failed"))
            .ok()?;
        postcard::from_bytes(&answers.first()?.looked).ok()
    }
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("plain data always encodes")
}

fn unreadable() -> ClusterError {
    errors::malformed("a remote request of a transaction cannot be read")
}
