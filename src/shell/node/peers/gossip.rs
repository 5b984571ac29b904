//! Runs [`Gossip`] over the streams to the other nodes.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1;
use kotoba_placement::{
    NODES_MAX,
    gossip::{Gossip, Health, Heartbeat, Link, MemberLiveness, Message, Timing},
};
use kotoba_rpc::types::config::MembershipConfig;
use kotoba_runtime::{MutexExt as _, RwLockExt as _};
use tokio::time::sleep_until;

use super::{Member, Peers};

/// The bounds of the pause between two ticks.
const TICK_MIN: Duration = Duration::from_millis(1);
const TICK_MAX: Duration = Duration::from_millis(250);

/// The gossip state machine and its logical clock.
pub(super) struct GossipState {
    gossip: Gossip,
    /// Counted in ticks: a node that was paused does not blame the others for its silence.
    now: Duration,
}

impl Peers {
    /// Gossips until the streams are closed.
    pub(crate) async fn gossip(self, config: MembershipConfig) {
        let timing = Timing {
            heartbeat: config.heartbeat_interval,
            gossip: config.gossip_interval,
            detection: config.failure_detection_interval.min(config.failure_timeout),
            suspect_after: config.heartbeat_interval.saturating_mul(config.max_missed_heartbeats),
            fail_after: config.failure_timeout,
        };
        let tick = (timing.heartbeat / 4).min(timing.gossip).min(timing.detection).clamp(TICK_MIN, TICK_MAX);
        let gossip = Gossip::new(self.0.config.own, timing);
        let state =
            self.0.gossip_state.get_or_init(|| Mutex::new(GossipState { gossip, now: Duration::ZERO }));
        while let Some(links) = self.links() {
            let before = self.member_liveness();
            let messages = {
                let GossipState { gossip, now } = &mut *state.locked();
                *now += tick;
                gossip.tick(*now, &links)
            };
            for (peer, message) in messages {
                self.send_gossip(peer, &message);
            }
            self.log_changes(&before);
            sleep_until(self.next_tick(tick)).await;
        }
    }

    /// The other members' liveness, according to gossip.
    pub fn member_liveness(&self) -> BTreeMap<PeerId, MemberLiveness> {
        self.0.gossip_state.get().map(|state| state.locked().gossip.others().clone()).unwrap_or_default()
    }

    pub(super) fn receive_gossip(&self, from: PeerId, message: &v1::Gossip) {
        let Some(state) = self.0.gossip_state.get() else { return };
        let heartbeats = message.heartbeats.iter().take(NODES_MAX).map(|heartbeat| Heartbeat {
            peer: PeerId(heartbeat.peer),
            count: heartbeat.count,
            age: Duration::from_millis(heartbeat.age_millis),
        });
        let answer = {
            let GossipState { gossip, now } = &mut *state.locked();
            gossip.receive(*now, from, &Message { heartbeats: heartbeats.collect(), asks: message.asks })
        };
        if let Some(answer) = answer {
            self.send_gossip(from, &answer);
        }
    }

    fn send_gossip(&self, to: PeerId, message: &Message) {
        let Some(member) = self.member_of(to) else { return };
        let heartbeats = message.heartbeats.iter().map(|known| v1::MemberHeartbeat {
            peer: known.peer.0,
            count: known.count,
            age_millis: u64::try_from(known.age.as_millis()).unwrap_or(u64::MAX),
        });
        self.note(
            member.queue.push_gossip(v1::Gossip { heartbeats: heartbeats.collect(), asks: message.asks }),
            1,
        );
    }

    /// `None` once the streams are closed.
    fn links(&self) -> Option<BTreeMap<PeerId, Link>> {
        let members = self.0.members.read_locked();
        let link = |member: &Member| if member.queue.is_connected() { Link::Up } else { Link::Down };
        (!members.closed)
            .then(|| members.by_peer.iter().map(|(&peer, member)| (peer, link(member))).insert_all())
    }

    fn log_changes(&self, before: &BTreeMap<PeerId, MemberLiveness>) {
        for (peer, MemberLiveness { health, .. }) in self.member_liveness() {
            if before.get(&peer).is_some_and(|before| before.health != health)
                && let Some(member) = self.member_of(peer)
            {
                let (node, address) = (&member.record.node_id, &member.record.address);
                match health {
                    Health::Alive => tracing::info!("node {node} is alive again"),
                    Health::Suspected => {
                        tracing::info!("node {node} is suspected: its heartbeats are missing");
                    }
                    Health::Failed => tracing::warn!(
                        "node {node} at {address} has failed; next: start it, check the network, or `member remove {node}`"
                    ),
                }
            }
        }
    }
}
