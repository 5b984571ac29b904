//! The unary consensus RPCs, with one Raft message per call.
//!
//! Nodes use their peer streams instead. These calls step the same core with the same messages, and return its reply. Omitted fields get
//! defaults: the meta group, and the replicas that follow from the node ids and the partition map. Validation is as on a peer stream: the
//! core checks the message, and the caller must be named as a member.

use std::time::Duration;

use bytes::Bytes;
use kotoba_base::limits::{APPEND_BYTES_MAX, APPEND_ENTRIES_MAX};
use kotoba_consensus::raft::{
    Append, AppendOutcome, Body, CampaignReason, Configuration, ConfigurationEntry, EntryRange, GroupId,
    Index, Message, Position, ReplicaId, RequestVote, RoleKind, Round, Term, TermRuns, VoteKind,
};
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{Command as GraphCommand, Execute, RequestId};
use kotoba_node::handle::{Command, of_request};
use kotoba_placement::{ClusterId, MetaState, NodeId, PartitionId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::{convert, errors},
};
use tokio::{sync::oneshot, time::timeout};

use super::Services;

/// How long to wait for the core's reply. It sends none for a message that it rejects.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The group, sender and receiver of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Endpoints {
    group: GroupId,
    from: ReplicaId,
    to: ReplicaId,
}

impl Services {
    pub(super) async fn do_request_vote(
        &self,
        request: v1::VoteRequest,
    ) -> Result<v1::VoteResponse, ClusterError> {
        let endpoints = self.endpoints(
            request.group,
            &request.candidate_id,
            (request.from, request.to),
            &request.cluster_id,
        )?;
        let campaign = Term(request.term);
        let (ballot, term) = if request.pre_vote {
            (VoteKind::PreVote, Term(request.term.saturating_sub(1)))
        } else {
            (VoteKind::Vote, campaign)
        };
        let last = Position::new(Index(request.last_log_index), Term(request.last_log_term));
        let body = Body::RequestVote(RequestVote {
            ballot,
            campaign_term: campaign,
            last,
            reason: CampaignReason::LeaderLost,
        });
        let answer = self.step_core(endpoints, term, body, Vec::new()).await?;
        Ok(match answer {
            Some(Message { term, body: Body::RequestVoteReply(reply), .. }) => {
                v1::VoteResponse { term: term.0, vote_granted: reply.granted }
            }
            // A replica with a live leader ignores vote requests.
            Some(_) | None => v1::VoteResponse { term: self.term(endpoints.group)?, vote_granted: false },
        })
    }

    pub(super) async fn do_append_entries(
        &self,
        request: v1::AppendEntriesRequest,
    ) -> Result<v1::AppendEntriesResponse, ClusterError> {
        let endpoints = self.endpoints(
            request.group,
            &request.leader_id,
            (request.from, request.to),
            &request.cluster_id,
        )?;
        let term = Term(request.term);
        let (append, payloads) = append_of(request)?;
        let answer = self.step_core(endpoints, term, Body::Append(append), payloads).await?;
        match answer {
            Some(Message { term, body: Body::AppendReply(reply), .. }) => Ok(match reply.outcome {
                AppendOutcome::Accepted(index) => {
                    v1::AppendEntriesResponse { term: term.0, success: true, match_index: index.0 }
                }
                AppendOutcome::Rejected { hint, .. } => {
                    v1::AppendEntriesResponse { term: term.0, success: false, match_index: hint.index.0 }
                }
            }),
            Some(message) => {
                Ok(v1::AppendEntriesResponse { term: message.term.0, success: false, match_index: 0 })
            }
            None => {
                let what = format!(
                    "replica {} of group {} did not answer the append",
                    endpoints.to.0, endpoints.group.0
                );
                Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
            }
        }
    }

    pub(super) async fn do_heartbeat(
        &self,
        request: &v1::HeartbeatRequest,
    ) -> Result<v1::HeartbeatResponse, ClusterError> {
        let router = &self.member()?.router;
        member(&router.routing.meta(), &request.from_node)?;
        let groups = router.handle.status().await.map_err(|error| of_request(error, PartitionId(0)))?;
        let meta = groups.iter().find(|group| group.group == GroupId::META);
        let role = match meta.map(|group| group.role) {
            Some(RoleKind::Leader) => v1::NodeRole::Leader,
            Some(RoleKind::Candidate | RoleKind::PreCandidate) => v1::NodeRole::Candidate,
            Some(RoleKind::Follower | RoleKind::Faulted) | None => v1::NodeRole::Follower,
        };
        Ok(v1::HeartbeatResponse {
            node_id: self.node_id().0.clone(),
            role: role.into(),
            last_log_index: meta.map_or(0, |group| group.last.0),
            commit_index: meta.map_or(0, |group| group.commit.0),
        })
    }

    /// Steps the core with a message. `None` if it does not reply.
    async fn step_core(
        &self,
        endpoints: Endpoints,
        term: Term,
        body: Body,
        payloads: Vec<Bytes>,
    ) -> Result<Option<Message>, ClusterError> {
        let handle = &self.member()?.router.handle;
        let message = Message { from: endpoints.from, to: endpoints.to, term, body };
        let (reply, answer) = oneshot::channel();
        let command = Command::Consensus { group: endpoints.group, message, payloads, reply };
        handle.send(command).await.map_err(|error| of_request(error, PartitionId(0)))?;
        Ok(timeout(REPLY_TIMEOUT, answer).await.ok().and_then(Result::ok))
    }

    fn term(&self, group: GroupId) -> Result<u64, ClusterError> {
        Ok(self.member()?.router.routing.term(group))
    }

    fn endpoints(
        &self,
        group: u32,
        node: &str,
        ids: (u64, u64),
        cluster: &str,
    ) -> Result<Endpoints, ClusterError> {
        let handle = &self.member()?.router.handle;
        let meta = handle.meta();
        if !cluster.is_empty() && ClusterId::from_hex(cluster) != Some(meta.cluster_id) {
            let what = format!("a message of cluster {cluster:?} came to cluster {}", meta.cluster_id);
            return Err(ClusterError::new(ErrorCode::PeerOfOtherCluster, what));
        }
        resolve(&meta, GroupId(group), node, ids, |descriptor| descriptor.replica_at(handle.shared.peer))
    }
}

fn member(meta: &MetaState, node: &str) -> Result<kotoba_consensus::raft::PeerId, ClusterError> {
    let found = meta.active_peer(&NodeId(node.to_owned()));
    found.ok_or_else(|| {
        let what = format!("no member of cluster {} is called {node:?}", meta.cluster_id);
        ClusterError::new(ErrorCode::NotFound, what)
    })
}

/// Resolves a message's sender and receiver. Any ids that are given must match the map.
fn resolve(
    meta: &MetaState,
    group: GroupId,
    node: &str,
    (from, to): (u64, u64),
    own: impl Fn(&kotoba_placement::GroupDescriptor) -> Option<ReplicaId>,
) -> Result<Endpoints, ClusterError> {
    let peer = member(meta, node)?;
    let missing = |whose: &str| {
        ClusterError::new(ErrorCode::NotFound, format!("{whose} has no replica of group {}", group.0))
    };
    let descriptor = meta.map.group(group).ok_or_else(|| {
        ClusterError::new(
            ErrorCode::NotFound,
            format!("cluster {} has no group {}", meta.cluster_id, group.0),
        )
    })?;
    let sender = descriptor.replica_at(peer).ok_or_else(|| missing(node))?;
    let receiver = own(descriptor).ok_or_else(|| missing("the node asked"))?;
    let agrees = |given: u64, known: ReplicaId| given == 0 || given == known.0;
    if !agrees(from, sender) || !agrees(to, receiver) {
        let what = format!(
            "a message from replica {from} to {to} of group {} came, {node} has replica {} and this node {}",
            group.0, sender.0, receiver.0
        );
        return Err(ClusterError::new(ErrorCode::Superseded, what));
    }
    Ok(Endpoints { group, from: sender, to: receiver })
}

/// Converts the request to the core's append, and the payload of each entry.
fn append_of(request: v1::AppendEntriesRequest) -> Result<(Append, Vec<Bytes>), ClusterError> {
    if request.entries.len() as u64 > APPEND_ENTRIES_MAX {
        let what = format!(
            "{} entries are appended at once, {APPEND_ENTRIES_MAX} are possible",
            request.entries.len()
        );
        return Err(ClusterError::new(ErrorCode::TooLarge, what));
    }
    let prev = Position::new(Index(request.prev_log_index), Term(request.prev_log_term));
    let (mut runs, mut configurations, mut payloads) = (TermRuns::default(), Vec::new(), Vec::new());
    let mut last = prev;
    for entry in request.entries {
        let at = Position::new(Index(entry.index), Term(entry.term));
        let follows = last.index.0.checked_add(1) == Some(entry.index) && last.term <= at.term;
        if !follows || at.term.0 > request.term || !runs.push(at) {
            return Err(errors::malformed(format!(
                "entry {} does not follow the one before it",
                entry.index
            )));
        }
        let payload = payload_of(entry, &mut configurations)?;
        payloads.push(payload);
        last = at;
    }
    let bytes: u64 = payloads.iter().map(|payload| payload.len() as u64).sum();
    if bytes > APPEND_BYTES_MAX && payloads.len() > 1 {
        let what = format!("{bytes} bytes of entries are appended at once, {APPEND_BYTES_MAX} are possible");
        return Err(ClusterError::new(ErrorCode::TooLarge, what));
    }
    let append = Append {
        prev,
        entries: EntryRange { first: Index(prev.index.0.saturating_add(1)), bytes, runs },
        configurations: configurations.into(),
        commit: Index(request.leader_commit),
        round: Round(0),
        created: None,
        without_payloads: false,
    };
    Ok((append, payloads))
}

/// An entry's payload: the given bytes, or else the encoded operation.
fn payload_of(
    entry: v1::LogEntry,
    configurations: &mut Vec<ConfigurationEntry>,
) -> Result<Bytes, ClusterError> {
    match convert::known::<v1::EntryKind>(entry.kind, "entry's kind")? {
        v1::EntryKind::Empty if entry.payload.is_empty() => Ok(Bytes::new()),
        v1::EntryKind::Empty => {
            Err(errors::malformed(format!("entry {} is empty and has bytes", entry.index)))
        }
        v1::EntryKind::Configuration => {
            let configuration = Configuration::decode(&entry.payload).map_err(|error| {
                errors::malformed(format!("entry {} is no configuration: {error}", entry.index))
            })?;
            configurations.push(ConfigurationEntry { index: Index(entry.index), configuration });
            Ok(entry.payload)
        }
        v1::EntryKind::Normal if !entry.payload.is_empty() => Ok(entry.payload),
        v1::EntryKind::Normal => {
            let operation = entry.operation.ok_or_else(|| {
                errors::malformed(format!("entry {} has neither bytes nor an operation", entry.index))
            })?;
            let command = GraphCommand::Execute(Execute {
                client_id: entry.client_id,
                request_id: RequestId(entry.request_id),
                acked_below: RequestId(0),
                operation: convert::operation_from_wire(operation)?,
            });
            Ok(command.encode())
        }
    }
}

#[cfg(test)]
mod tests {
    use kotoba_placement::{GenesisMember, Incarnation};

    use super::*;

    fn request(entries: Vec<v1::LogEntry>) -> v1::AppendEntriesRequest {
        v1::AppendEntriesRequest {
            term: 5,
            prev_log_index: 7,
            prev_log_term: 2,
            entries,
            ..Default::default()
        }
    }

    fn entry(index: u64, term: u64) -> v1::LogEntry {
        v1::LogEntry { index, term, payload: Bytes::from_static(b"payload"), ..Default::default() }
    }

    #[test]
    fn entries_become_a_range_with_term_runs() {
        let (append, payloads) = append_of(request(vec![entry(8, 2), entry(9, 2), entry(10, 5)]))
            .expect("the entries follow each other");
        assert_eq!((append.entries.first, append.entries.count(), append.entries.bytes), (Index(8), 3, 21));
        let runs = [Position::new(Index(9), Term(2)), Position::new(Index(10), Term(5))];
        assert_eq!(append.entries.runs.as_slice(), runs);
        assert_eq!(payloads.len(), 3);
    }

    #[test]
    fn entries_that_do_not_follow_each_other_are_refused() {
        let huge = v1::AppendEntriesRequest { prev_log_index: u64::MAX, ..request(vec![entry(0, 5)]) };
        let cases = [
            request(vec![entry(9, 2)]),
            request(vec![entry(8, 1)]),
            request(vec![entry(8, 6)]),
            request(vec![entry(8, 2), entry(8, 2)]),
            request(vec![v1::LogEntry { index: 8, term: 2, ..Default::default() }]),
            huge,
        ];
        for request in cases {
            let refused = append_of(request.clone()).err().map(|error| error.code());
            assert_eq!(refused, Some(ErrorCode::MalformedValue), "{request:?}");
        }
    }

    #[test]
    fn an_operation_becomes_the_entry_that_the_log_would_hold() {
        let operation = v1::Operation {
            kind: Some(v1::operation::Kind::DeleteNode(v1::DeleteNode {
                cid: kotoba_graph::Cid::of(b"x").to_string(),
            })),
        };
        let entry = v1::LogEntry {
            index: 8,
            term: 2,
            operation: Some(operation),
            client_id: "client".into(),
            request_id: 3,
            ..Default::default()
        };
        let (_, payloads) = append_of(request(vec![entry])).expect("the entry is well formed");
        let GraphCommand::Execute(execute) = GraphCommand::decode(&payloads[0]).expect("it is a command")
        else {
            panic!("an operation is no marker");
        };
        assert_eq!((execute.client_id.as_str(), execute.request_id), ("client", RequestId(3)));
    }

    #[test]
    fn replicas_follow_from_node_ids_and_must_agree_where_given() {
        let member = |name: &str, byte| GenesisMember {
            node_id: NodeId::from(name),
            address: format!("127.0.0.1:{}", 8000 + u16::from(byte)),
            incarnation: Incarnation([byte; 16]),
        };
        let meta =
            MetaState::genesis(&[member("a", 1), member("b", 2)], 2, 2).expect("a cluster can begin so");
        let own = |descriptor: &kotoba_placement::GroupDescriptor| {
            descriptor.replica_at(kotoba_consensus::raft::PeerId(1))
        };
        let endpoints = resolve(&meta, GroupId::META, "b", (0, 0), own).expect("both are members");
        assert_ne!(endpoints.from, endpoints.to);
        assert_eq!(
            resolve(&meta, GroupId::META, "b", (endpoints.from.0, endpoints.to.0), own),
            Ok(endpoints)
        );
        assert!(resolve(&meta, GroupId::META, "b", (99, 0), own).is_err());
        assert!(resolve(&meta, GroupId::META, "c", (0, 0), own).is_err());
        assert!(resolve(&meta, GroupId(9), "b", (0, 0), own).is_err());
    }
}
