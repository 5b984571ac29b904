//! Remote requests, which cover many partitions of another node at once: pushdown and invalidations, from feature level 4.
//!
//! These only save work. If one fails, for whatever reason, the reader falls back to plain read requests.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use kotoba_db_cluster_proto::v1;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    requests::View,
    scan::{Part, Scan},
    transport::{ADMISSION, ResponseSize},
    value_codec::WireValues,
};
use crate::{
    error::{ClusterError, ErrorCode},
    graph::watch::News,
    level::FeatureLevel,
    node::txn::{
        Access, CacheUse, Transaction, Transactions,
        contention::LockRequest,
        statement::{
            autocommit::{context, to_cluster_error},
            planning::reserve_plan,
        },
        supervision::reservation::{Cost, Purpose, Reservation, cluster_error, fits},
    },
    placement::PartitionId,
    query::{Fragment, Value},
    raft::{GroupMap, Index, PeerId},
    txn::Timestamp,
    wire::errors,
};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RemoteRequest {
    /// Returns a list of [`NewsReply`].
    News { timestamp: Timestamp, partitions: Vec<Since> },
    /// Returns [`Applied`].
    Apply(Apply),
    /// Returns a list of [`Listing`](crate::node::txn::supervision::registry::Listing). Earlier versions refuse this and the next as
    /// unreadable.
    List,
    /// Returns [`Terminations`](crate::node::txn::supervision::registry::Terminations).
    Terminate(Vec<u64>),
    /// Returns an optional [`LockStatus`](crate::txn::LockStatus). Earlier versions refuse it too.
    Lock(LockRequest),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Since {
    partition: u32,
    /// The admission index. 0: the reader is not admitted yet.
    admitted: Index,
    heard: Index,
}

/// The reader's admission index and the invalidations, as far as they are available.
pub(crate) type NewsReply = Option<(Index, Option<News>)>;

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

impl Transaction {
    /// Whether the transaction may use the read cache. A writer would have to read all of it from the partitions anyway.
    pub(crate) fn uses_cache(&self) -> bool {
        self.cache_use == CacheUse::Enabled && !self.may_write()
    }

    pub(crate) fn may_write(&self) -> bool {
        self.access == Access::Writing || !self.write_set.is_empty()
    }

    /// Fetches the invalidations of all partitions, once.
    pub(crate) async fn fetch_invalidations(&mut self) {
        if self.cache_use == CacheUse::Untried && !self.may_write() {
            let mut view = View {
                activity: &self.activity,
                timestamp: self.timestamp,
                committing: None,
                admitted: &mut self.admitted,
            };
            self.cache_use =
                self.shell.fetch_invalidations(self.shell.partitions().collect(), &mut view).await.into();
        }
    }
}

impl Transactions {
    pub(crate) fn has_pushdown(&self) -> bool {
        self.coordinator.handle.shared.level() >= FeatureLevel::CATALOGUE
    }

    /// Admits a reader to partitions, and applies their invalidations to the cache. Returns whether all of them reported.
    pub(crate) async fn fetch_invalidations(
        &self,
        partitions: Vec<PartitionId>,
        view: &mut View<'_>,
    ) -> bool {
        let mut routes: BTreeMap<PeerId, Vec<Since>> = BTreeMap::new();
        {
            let memory = self.cache.read();
            for partition in partitions {
                let Some(leader) = self.leader_of(partition, 0) else { return false };
                let admitted = view.admitted.get(&partition.group()).copied().unwrap_or(Index::ZERO);
                routes.entry(leader).or_default().push(Since {
                    partition: partition.0,
                    admitted,
                    heard: memory.invalidations.position(partition.group()),
                });
            }
        }
        let timestamp = view.timestamp;
        let asking = routes.iter().map(|(&peer, partitions)| async move {
            if peer == self.peer() {
                return self.news_here(timestamp, partitions).await;
            }
            let errand = RemoteRequest::News { timestamp, partitions: partitions.clone() };
            self.send(peer, &errand, ADMISSION * 2).await.unwrap_or_default()
        });
        let told = join_all(asking).await;
        for ((&peer, asked), told) in routes.iter().zip(&told) {
            let refused = asked.iter().zip(told).filter(|(_, told)| told.is_none());
            for (since, _) in refused {
                self.coordinator.routing.try_next(PartitionId(since.partition).group(), peer);
            }
        }
        let (mut memory, mut heard) = (self.cache.write(), 0);
        for (since, told) in routes.values().zip(told).flat_map(|(asked, told)| asked.iter().zip(told)) {
            let Some((admitted, news)) = told else { continue };
            view.admitted.insert(PartitionId(since.partition).group(), admitted);
            if let Some(news) = news {
                memory.invalidations.enter(PartitionId(since.partition).group(), &news, timestamp);
                heard += 1;
            }
        }
        heard == routes.values().map(Vec::len).sum::<usize>()
    }

    async fn news_here(&self, timestamp: Timestamp, asked: &[Since]) -> Vec<NewsReply> {
        let partitions: Vec<_> =
            asked.iter().map(|since| (PartitionId(since.partition), since.admitted)).collect();
        let told = |(since, admitted): (&Since, Result<Index, _>)| {
            Some((admitted.ok()?, self.coordinator.reads.news(PartitionId(since.partition), since.heard)))
        };
        asked.iter().zip(self.admit(&partitions, timestamp, self.window.get()).await).map(told).collect()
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
        if !fits(fragment.parameters(), self.budget.page_bytes()) {
            return None;
        }
        let (count, parameters) =
            (parts.len(), WireValues::of(&[Value::Map(Arc::new(fragment.parameters().clone()))])?);
        let apply =
            Apply { timestamp, scan: scan.clone(), parts, text: fragment.text().to_owned(), parameters };
        let Applied { rows, parts } =
            self.send(peer, &RemoteRequest::Apply(apply), self.coordinator.deadline).await?;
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
            admitted.insert(self.coordinator.checked_partition(part.partition)?.group(), *index);
        }
        let parts: Vec<Part> = parts.into_iter().map(|(part, _)| part).collect();
        let view = View { activity: &activity, timestamp, committing: None, admitted: &mut admitted };
        let (mut nodes, mut ends) = (Vec::new(), Vec::new());
        for (part, page) in
            parts.iter().zip(self.pages(&scan, &parts, view, CacheUse::Untried, &mut memory).await?)
        {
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

    async fn send<T: DeserializeOwned>(
        &self,
        peer: PeerId,
        errand: &RemoteRequest,
        within: Duration,
    ) -> Option<T> {
        if !self.has_pushdown() {
            return None;
        }
        self.send_at_any_level(peer, errand, within).await
    }

    /// `None`: the node is down, or does not know the remote request.
    pub(crate) async fn send_at_any_level<T: DeserializeOwned>(
        &self,
        peer: PeerId,
        errand: &RemoteRequest,
        within: Duration,
    ) -> Option<T> {
        let request = v1::LookRequest { errand: encoded(errand).into(), ..v1::LookRequest::default() };
        let size = match errand {
            RemoteRequest::News { .. } | RemoteRequest::Lock(_) => ResponseSize::Small,
            RemoteRequest::Apply(_) | RemoteRequest::List | RemoteRequest::Terminate(_) => ResponseSize::Any,
        };
        let answers = self.request(peer, request, size, self.window.get(), within).await;
        let answers =
            answers.inspect_err(|error| tracing::debug!(peer = peer.0, %error, "a request failed")).ok()?;
        postcard::from_bytes(&answers.first()?.looked).ok()
    }

    /// Serves another node's remote request.
    pub(crate) async fn serve_remote_request(
        self: &Arc<Self>,
        errand: &[u8],
    ) -> Result<Vec<u8>, ClusterError> {
        match postcard::from_bytes(errand).map_err(|_| unreadable())? {
            RemoteRequest::News { timestamp, partitions } => {
                for since in &partitions {
                    self.coordinator.checked_partition(since.partition)?;
                }
                Ok(encoded(&self.news_here(timestamp, &partitions).await))
            }
            RemoteRequest::Apply(apply) => {
                // The job is cancelled with the request: when its statement ends, or its coordinator dies.
                let shell = Arc::clone(self);
                self.job(Box::pin(async move { Ok(encoded(&shell.apply_here(apply).await?)) })).await?
            }
            RemoteRequest::List => Ok(encoded(&self.registry.list())),
            RemoteRequest::Terminate(ids) => Ok(encoded(&self.registry.terminate(&ids))),
            RemoteRequest::Lock(request) => Ok(encoded(&self.serve_lock_request(request).await)),
        }
    }
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("plain data always encodes")
}

fn unreadable() -> ClusterError {
    errors::malformed("a remote request of a transaction cannot be read")
}
