//! Turns a client's request into a log entry: validates it, canonicalizes it and finds its partition.

use bytes::Bytes;
use kotoba_base::{level::FeatureLevel, limits::CLIENT_ID_BYTES_MAX};
use kotoba_db_cluster_proto::v1::{self, ClientRequest, ClientResponse};
use kotoba_graph::{
    Cid, Generation, GraphOperation, RequestId, RoutingKey,
    commit::Preamble,
    routing_key,
    single::{Extras, IfUnchanged},
};
use kotoba_placement::{PartitionId, Register};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::settings::ClusterSettings,
    wire::{convert, entities::marks_from_wire, marks},
};
use kotoba_txn::Timestamp;

use super::outcome;
use crate::routing::Router;

/// The idempotency key of a write.
#[derive(Clone, Debug)]
pub struct Session {
    pub client_id: String,
    pub request_id: u64,
    pub acked_below: u64,
}

/// A validated write.
#[derive(Clone, Debug)]
pub struct Write {
    pub session: Session,
    pub operation: GraphOperation,
    /// The partition the client says the entity is in.
    pub hint: Option<PartitionId>,
    pub extras: Extras,
    /// The requesting user; empty if there is none.
    pub user: String,
}

/// A write, and what it needs before it can be proposed.
#[derive(Debug)]
pub struct Prepared {
    pub(crate) write: Write,
    pub(crate) need: Need,
}

/// What has to be known before a write can be proposed.
#[derive(Debug)]
pub(crate) enum Need {
    /// Nothing: the partition follows from the operation.
    Nothing { partition: PartitionId, command: Bytes },
    /// The generation of an edge's target, by a linearizable read.
    Target { partition: PartitionId, target: Cid, target_partition: PartitionId },
    /// An edge's partition and target. The client's hint is tried first.
    Edge { edge: Cid, hint: Option<PartitionId> },
    /// Whether the client's timestamp was issued. A clock that is raised beyond the oracle would hide writes from all readers.
    IssuedTimestamp,
    /// A timestamp close to the time of the write.
    RecentTimestamp,
    /// The migration of an old cluster. Only its queued writes get this far.
    Migration,
}

impl Session {
    /// # Errors
    /// If the client id or the request id is invalid.
    pub fn check(&self) -> Result<(), ClusterError> {
        let refuse = |code, what: String| Err(ClusterError::new(code, what));
        if self.client_id.is_empty() {
            return refuse(ErrorCode::MalformedValue, "the request's client_id is empty".to_owned());
        }
        if self.client_id.len() > CLIENT_ID_BYTES_MAX {
            let length = self.client_id.len();
            let what =
                format!("the request's client_id has {length} bytes, {CLIENT_ID_BYTES_MAX} are possible");
            return refuse(ErrorCode::TooLarge, what);
        }
        if self.request_id == 0 {
            let what = format!("a request of client {} has request_id 0, ids begin at 1", self.client_id);
            return refuse(ErrorCode::MalformedValue, what);
        }
        Ok(())
    }
}

impl Write {
    /// A write without extras or a user.
    pub fn new(session: Session, operation: GraphOperation, hint: Option<PartitionId>) -> Self {
        Self { session, operation, hint, extras: Extras::default(), user: String::new() }
    }

    /// The entry to propose for an operation that is complete.
    pub(crate) fn command(&self) -> Bytes {
        encode(&self.session, &self.operation)
    }

    /// The entry to propose for an edge whose target has this generation, which is 0 if it is not live. The state machine, not the router,
    /// then refuses the operation, so that a retry of a successful request still gets the first outcome.
    pub(crate) fn command_for_target(&self, generation: u64) -> Bytes {
        let mut operation = self.operation.clone();
        match &mut operation {
            GraphOperation::CreateEdge { target_generation, .. }
            | GraphOperation::UpdateEdge { target_generation, .. }
            | GraphOperation::DeleteEdge { target_generation, .. } => {
                *target_generation = Generation(generation);
            }
            GraphOperation::CreateNode { .. }
            | GraphOperation::UpdateNode { .. }
            | GraphOperation::DeleteNode { .. } => {}
        }
        encode(&self.session, &operation)
    }

    /// The node's CID if the response is "not found". It may name an edge or a version.
    pub(super) fn node_missing(&self, answer: &ClientResponse) -> Option<Cid> {
        self.node_changed().filter(|_| outcome::is(answer, ErrorCode::NotFound))
    }

    /// The node that is to be changed or deleted.
    pub(crate) fn node_changed(&self) -> Option<Cid> {
        match &self.operation {
            GraphOperation::UpdateNode { cid, .. } | GraphOperation::DeleteNode { cid } => Some(*cid),
            GraphOperation::CreateNode { .. }
            | GraphOperation::CreateEdge { .. }
            | GraphOperation::UpdateEdge { .. }
            | GraphOperation::DeleteEdge { .. } => None,
        }
    }

    /// The entity of an update or deletion.
    pub(crate) fn entity(&self) -> Option<Cid> {
        match &self.operation {
            GraphOperation::UpdateNode { cid, .. }
            | GraphOperation::DeleteNode { cid }
            | GraphOperation::UpdateEdge { cid, .. }
            | GraphOperation::DeleteEdge { cid, .. } => Some(*cid),
            GraphOperation::CreateNode { .. } | GraphOperation::CreateEdge { .. } => None,
        }
    }

    pub(crate) fn not_found(&self) -> ClusterError {
        let what = match self.entity() {
            Some(cid) => format!("no partition has an entity {cid}"),
            None => "no partition has the entity".to_owned(),
        };
        ClusterError::new(ErrorCode::NotFound, what)
    }
}

fn encode(session: &Session, operation: &GraphOperation) -> Bytes {
    operation.entry(&session.client_id, RequestId(session.request_id), RequestId(session.acked_below))
}

impl Router {
    /// Validates a client's request, and determines what it needs.
    ///
    /// # Errors
    /// If no node could execute the request.
    pub fn prepare(&self, request: ClientRequest, user: &str) -> Result<Prepared, ClusterError> {
        let session = Session {
            client_id: request.client_id,
            request_id: request.request_id,
            acked_below: request.acked_below,
        };
        session.check()?;
        let operation = request.operation.ok_or_else(|| {
            let what =
                format!("request {} of client {} has no operation", session.request_id, session.client_id);
            ClusterError::new(ErrorCode::MalformedValue, what)
        })?;
        let operation = convert::operation_from_wire(operation)?;
        convert::known::<v1::Consistency>(request.consistency, "consistency")?;
        let hint = self.hinted_partition(request.partition)?;
        let extras = Extras {
            after: Timestamp(request.after),
            marks: request.marks.map(marks_from_wire).unwrap_or_default(),
            if_unchanged: IfUnchanged::requested(request.if_different),
            breaks_constraint: false,
        };
        marks::check(&extras, &operation)?;
        Ok(self.prepare_write(Write { session, operation, hint, extras, user: user.to_owned() }))
    }

    /// Refuses a write that exceeds the disk space or the database's quota.
    pub(super) fn check_room(&self, partition: PartitionId, write: &Write) -> Result<(), ClusterError> {
        self.handle.check_room(partition).and_then(|()| self.check_quota(write))
    }

    pub(crate) fn check_quota(&self, write: &Write) -> Result<(), ClusterError> {
        self.handle.database.check_quota(|| {
            matches!(write.operation, GraphOperation::DeleteNode { .. } | GraphOperation::DeleteEdge { .. })
        })
    }

    pub(crate) fn prepare_write(&self, write: Write) -> Prepared {
        let need = self.need(&write);
        Prepared { write, need }
    }

    /// The entry for a write's command. In a cluster without transactions and users that is mostly the command itself. `checked` was
    /// known before the target of an edge was read.
    pub(super) fn entry(&self, write: &Write, command: Bytes, checked: Timestamp) -> Bytes {
        let known = self.known();
        let (after, if_unchanged) =
            (known.max(write.extras.after.min(known.stride_end())), self.if_unchanged(write));
        let extras = Extras { after, if_unchanged, ..write.extras.clone() };
        let entry =
            if after == Timestamp::ZERO && extras.are_optional() { command } else { extras.before(&command) };
        Preamble { user: &write.user, known: checked, is_batch: false }.before(entry)
    }

    fn if_unchanged(&self, Write { operation, extras, .. }: &Write) -> IfUnchanged {
        let shared = &self.handle.shared;
        let settings =
            || ClusterSettings::decode(shared.default_database.registers().get(Register::Settings));
        let follows_setting = extras.if_unchanged == IfUnchanged::Write
            && matches!(operation, GraphOperation::UpdateNode { .. } | GraphOperation::UpdateEdge { .. })
            && shared.level() >= FeatureLevel::UNCHANGED_UPDATES;
        if follows_setting && settings().skips_unchanged_writes() {
            IfUnchanged::SkipBySetting
        } else {
            extras.if_unchanged
        }
    }

    pub(super) fn need(&self, write: &Write) -> Need {
        if !self.handle.shared.is_migrated() {
            return Need::Migration;
        }
        // No write can have a higher timestamp before the oracle issues a new one.
        if write.extras.after > self.known().stride_end() {
            return Need::IssuedTimestamp;
        }
        if self.needs_recent_timestamp() {
            return Need::RecentTimestamp;
        }
        let key = match &write.operation {
            GraphOperation::CreateNode { block } if !write.extras.marks.is_empty() => {
                RoutingKey::Identity(Cid::of(&write.extras.mark(block)))
            }
            operation => routing_key(operation),
        };
        let meta = self.routing.meta();
        let partition_of = |cid: &Cid| meta.map.partition_of(&cid.to_bytes());
        match (key, &write.operation) {
            (RoutingKey::Identity(source), GraphOperation::CreateEdge { target, .. }) => Need::Target {
                partition: partition_of(&source),
                target: *target,
                target_partition: partition_of(target),
            },
            (RoutingKey::Identity(cid), _) => Need::Nothing {
                partition: partition_of(&cid),
                command: self.entry(write, write.command(), Timestamp::ZERO),
            },
            (RoutingKey::Edge(edge), _) => match (self.locations.get(&edge), self.targets.get(&edge)) {
                (Some(partition), Some(target)) => {
                    Need::Target { partition, target, target_partition: partition_of(&target) }
                }
                (Some(_), None) | (None, _) => Need::Edge { edge, hint: write.hint },
            },
        }
    }
}
