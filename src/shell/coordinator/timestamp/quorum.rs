//! Confirms that the oracle still leads: by [the terms of a majority](kotoba_txn::Leadership), or else by a heartbeat round.

use std::time::Duration;

use futures_util::future::join_all;
use kotoba_consensus::raft::{GroupId, Index, ReadMode};
use kotoba_node::{
    handle::{ReadUntil, fence::FenceCommand},
    routing::Router,
};
use kotoba_txn::TermReport;
use tokio::time::Instant;

use crate::calls::{self, Call, Reply};

/// The longest round trip for which saving messages is worth some latency.
pub(super) const NEAR: Duration = Duration::from_millis(5);
/// How often a busy oracle runs a heartbeat round anyway. That keeps its group from hibernating.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct QuorumCheck {
    /// When the next heartbeat round is due.
    round_due: Option<Instant>,
    /// A heartbeat round takes the quickest majority, so voters are polled only while they answer at once.
    polls_from: Option<Instant>,
    /// The polls that have failed. After each, polls begin with another voter.
    failures: usize,
}

impl QuorumCheck {
    /// Returns an applied index that covers all that was committed before the requests. `None`: this node may not lead.
    pub(super) async fn confirm(
        &mut self,
        router: &Router,
        requests: &[Option<TermReport>],
    ) -> Option<Index> {
        let (handle, began, failures) = (&router.handle, Instant::now(), self.failures);
        if self.round_due > Some(began)
            && let Some(commit) = self.confirm_by_terms(router, requests).await
        {
            if handle.hint(GroupId::META)?.applied() < commit {
                handle.wait_applied(GroupId::META, commit).await.ok()?;
            }
            return Some(commit);
        }
        let index = handle.read(GroupId::META, ReadMode::Index, ReadUntil::Applied).await.ok()?;
        self.round_due = Some(Instant::now() + ROUND_INTERVAL);
        if began.elapsed() >= NEAR || self.failures > failures {
            self.polls_from = self.round_due;
        }
        Some(index)
    }

    async fn confirm_by_terms(&mut self, router: &Router, requests: &[Option<TermReport>]) -> Option<Index> {
        let (leadership, peers) = router.handle.fence_request(FenceCommand::Leadership).await?;
        let polled = leadership.to_poll(requests, self.failures);
        if !polled.is_empty() && self.polls_from > Some(Instant::now()) {
            return None;
        }
        let peers = leadership.voters.iter().zip(peers).filter(|(voter, _)| polled.contains(voter));
        let replies = join_all(peers.map(|(_, peer)| calls::send(router, peer, || Call::Term, NEAR))).await;
        let report = |reply| if let Ok(Some(Reply::Term(report))) = reply { report } else { None };
        let is_confirmed =
            leadership.is_confirmed(requests, &Vec::from_iter(replies.into_iter().filter_map(report)));
        self.failures += usize::from(!is_confirmed);
        is_confirmed.then_some(leadership.commit)
    }
}
