//! Batches the [checks of edges' targets](kotoba_graph::read::target) by partition.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_db_cluster_proto::v1::{self, ClientResponse};
use kotoba_graph::{
    Cid, Generation,
    read::target::{TargetCheck, TargetState, UNDECIDED},
};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use super::{Attempt, Event, Pipeline};

/// One request per partition is in flight. Later checks are batched into the next.
#[derive(Default)]
pub(super) struct TargetChecks {
    /// Each write's token, target and timestamp, which is 0 before it is written.
    waiting: BTreeMap<PartitionId, Vec<(u64, Cid, u64)>>,
    pending: BTreeSet<PartitionId>,
}

/// What is known of an edge's target.
pub(super) struct Target {
    node: Cid,
    partition: PartitionId,
    check: TargetCheck,
    /// The response, held back during the second check.
    pub(super) written: Option<ClientResponse>,
}

pub(super) struct TargetAnswer {
    checks: Vec<(u64, Cid, u64)>,
    known: Timestamp,
    generations: Result<Vec<u64>, ClusterError>,
}

impl Pipeline {
    pub(super) fn check_target(&mut self, token: u64, node: Cid, partition: PartitionId) {
        self.targets.waiting.entry(partition).or_default().push((token, node, 0));
    }

    /// Responds to an applied write, after a second check if it needs one.
    pub(super) fn confirm_target(&mut self, token: u64, response: ClientResponse) {
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        let needs_recheck = |target: &&mut Box<Target>| {
            response.change() == v1::Change::Created && target.check.needs_recheck(Timestamp(response.number))
        };
        let Some(target) = in_flight.target.as_mut().filter(needs_recheck) else {
            return self.answer(token, response);
        };
        self.router.handle.database.learn_timestamp(Timestamp(response.number));
        self.targets.waiting.entry(target.partition).or_default().push((token, target.node, response.number));
        (target.written, in_flight.uncertain) = (Some(response), true);
    }

    pub(super) fn send_target_checks(&mut self) {
        let TargetChecks { waiting, pending } = &mut self.targets;
        for (partition, checks) in waiting.extract_if(.., |partition, _| pending.insert(*partition)) {
            let (router, events) = (Arc::clone(&self.router), self.events.0.clone());
            kotoba_runtime::spawn(async move {
                let (known, targets) = (
                    router.known().stride_end(),
                    checks.iter().map(|&(_, node, timestamp)| (node, timestamp)),
                );
                let generations = match known {
                    Timestamp::ZERO => {
                        router.live_generations(partition, targets.map(|(node, _)| node).collect()).await
                    }
                    _ => router.target_lives(partition, targets.collect()).await,
                };
                let _ = events.send(Event::Targets(partition, TargetAnswer { checks, known, generations }));
            });
        }
    }

    pub(super) fn on_targets(
        &mut self,
        partition: PartitionId,
        TargetAnswer { checks, known, generations }: TargetAnswer,
    ) {
        self.targets.pending.remove(&partition);
        let generations = match generations {
            Ok(generations) => generations,
            Err(failure) => {
                return checks.iter().for_each(|(token, ..)| self.on_lookup_failed(*token, failure.clone()));
            }
        };
        for ((token, node, timestamp), generation) in checks.into_iter().zip(generations) {
            let Some(in_flight) = self.writes.get_mut(&token) else { continue };
            if generation == UNDECIDED.0 {
                self.schedule_retry(
                    token,
                    Attempt::not_done(ErrorCode::Busy, format!("{node} is locked by a transaction")),
                );
            } else if timestamp == 0 {
                let command = in_flight.write.command_for_target(generation);
                in_flight.command = Some(self.router.entry(&in_flight.write, command, known.stride_start()));
                let check = TargetCheck { generation: Generation(generation), known };
                in_flight.target = Some(Box::new(Target { node, partition, check, written: None }));
                self.attempt(token);
            } else if let Some(target) = &mut in_flight.target
                && let Some(written) = target.written.take()
            {
                if target.check.recheck(Generation(generation)) == TargetState::Live {
                    self.answer(token, written);
                } else {
                    let what = format!("the edge's target {node} is deleted");
                    self.fail(token, &ClusterError::new(ErrorCode::EndpointMissing, what));
                }
            }
        }
    }
}
