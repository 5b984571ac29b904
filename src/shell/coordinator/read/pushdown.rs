//! Pushdown: another node applies a fragment of a statement to its partitions.
//!
//! That only saves work. If it fails, for whatever reason, the reader falls back to plain read requests.

use std::sync::Arc;

use kotoba_consensus::raft::{GroupMap, Index, PeerId};
use kotoba_isolation::{
    access::scan::Part,
    errors::cluster_error,
    memory::{Cost, Purpose, Reservation, fits},
    reader::View,
};
use kotoba_placement::PartitionId;
use kotoba_query::{Fragment, Value};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors,
};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use super::{
    remote::{RemoteRequest, unreadable},
    scan::Scan,
    value_codec::WireValues,
};
use crate::{
    manager::TransactionManager,
    statement::{
        autocommit::{context, to_cluster_error},
        planning::reserve_plan,
    },
};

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
            self.reads.send_remote(peer, &RemoteRequest::Apply(apply), self.router.deadline).await?;
        let rows = rows.into_iter().map(WireValues::into_values).collect::<Option<_>>()?;
        (parts.len() == count).then_some(Outcome { rows, parts })
    }

    pub(super) async fn apply_here(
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
}
