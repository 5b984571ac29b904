//! Looking at the nodes that edges enter, which lie in other partitions.
//!
//! Before an edge is written, for the life that it belongs to. And afterwards, where a transaction may have deleted the node
//! without seeing the edge: such a one has a number up to the edge's, and had locked the node before it drew that. So where the
//! edge's number was known before the first look, that look has seen the lock, and no second one is needed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_db_cluster_proto::v1::{self, ClientResponse};
use kotoba_graph::{Cid, single::UNDECIDED};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use super::{Attempt, Event, Pipeline};

/// One question per partition is under way; the rest waits and is asked together.
#[derive(Default)]
pub(super) struct TargetChecks {
    /// Writes, their targets, and their numbers where they have any.
    waiting: BTreeMap<PartitionId, Vec<(u64, Cid, u64)>>,
    asking: BTreeSet<PartitionId>,
}

/// What is known of an edge's target.
pub(super) struct Target {
    node: Cid,
    partition: PartitionId,
    life: u64,
    /// The largest number that was given out before that was read.
    known: Option<Timestamp>,
    /// The answer, while the second look is under way.
    pub(super) written: Option<ClientResponse>,
}

pub(super) struct TargetAnswer {
    asked: Vec<(u64, Cid, u64)>,
    known: Option<Timestamp>,
    lives: Result<Vec<u64>, ClusterError>,
}

impl Pipeline {
    pub(super) fn look_at_target(&mut self, token: u64, node: Cid, partition: PartitionId) {
        self.targets.waiting.entry(partition).or_default().push((token, node, 0));
    }

    /// Answers a write that was carried out, if need be after a second look.
    pub(super) fn confirm_target(&mut self, token: u64, response: ClientResponse) {
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        // Without a life it is a repeat, which gets its first outcome.
        let is_doubtful = |target: &&mut Box<Target>| {
            response.change() == v1::Change::Created
                && target.life > 0
                && target.known.is_some_and(|known| known.0 < response.number)
        };
        let Some(target) = in_flight.target.as_mut().filter(is_doubtful) else {
            return self.answer(token, response);
        };
        self.router.handle.database.learn_timestamp(Timestamp(response.number));
        self.targets.waiting.entry(target.partition).or_default().push((token, target.node, response.number));
        (target.written, in_flight.uncertain) = (Some(response), true);
    }

    pub(super) fn ask_targets(&mut self) {
        let TargetChecks { waiting, asking } = &mut self.targets;
        for (partition, asked) in waiting.extract_if(.., |partition, _| asking.insert(*partition)) {
            let (router, events) = (Arc::clone(&self.router), self.events.0.clone());
            kotoba_runtime::spawn(async move {
                let (known, targets) = (
                    router.after().map(|known| router.reach_of(known)),
                    asked.iter().map(|&(_, node, number)| (node, number)),
                );
                let lives = match known.unwrap_or_default() {
                    Timestamp::ZERO => {
                        router.living(partition, targets.map(|(node, _)| node).collect()).await
                    }
                    _ => router.target_lives(partition, targets.collect()).await,
                };
                let _ = events.send(Event::Targets(partition, TargetAnswer { asked, known, lives }));
            });
        }
    }

    pub(super) fn on_targets(
        &mut self,
        partition: PartitionId,
        TargetAnswer { asked, known, lives }: TargetAnswer,
    ) {
        self.targets.asking.remove(&partition);
        let lives = match lives {
            Ok(lives) => lives,
            Err(failure) => {
                return asked.iter().for_each(|(token, ..)| self.not_known(*token, failure.clone()));
            }
        };
        for ((token, node, number), life) in asked.into_iter().zip(lives) {
            let Some(in_flight) = self.writes.get_mut(&token) else { continue };
            if life == UNDECIDED.0 {
                self.again(
                    token,
                    Attempt::not_done(ErrorCode::Busy, format!("{node} is locked by a transaction")),
                );
            } else if number == 0 {
                let command = in_flight.write.command_for_target(life);
                in_flight.command = Some(self.router.entry(
                    &in_flight.write,
                    command,
                    known.unwrap_or_default().stride_start(),
                ));
                in_flight.target = Some(Box::new(Target { node, partition, life, known, written: None }));
                self.attempt(token);
            } else if let Some(target) = &mut in_flight.target
                && let Some(written) = target.written.take()
            {
                if life <= target.life {
                    self.answer(token, written);
                } else {
                    let what = format!("the edge's target {node} is deleted");
                    self.fail(token, &ClusterError::new(ErrorCode::EndpointMissing, what));
                }
            }
        }
    }
}
