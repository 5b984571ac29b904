//! Faults that strike the node or the group that a step of the transaction protocol is about.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_db_cluster::{probe::Failpoint, raft::GroupId};
use madsim::{
    plugin::{node, simulator},
    task::NodeId,
};
use tokio::sync::mpsc;

use super::{
    super::{
        auditor::Auditor,
        clients::now,
        cluster::Cluster,
        disk::End,
        profile::{Conditions, Profile},
        random::SharedChooser,
        scenario::Run,
        wire::Wires,
    },
    failpoints::CHOOSER,
};
use crate::{
    choice::Topic,
    history::{TrueTime, nanos},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    CrashNode,
    CrashLeader,
    /// The leader is cut off from its peers, and goes on serving clients.
    DeposeLeader,
    /// The same, and its successor applies late.
    LaggingSuccessor,
    /// No node reaches another until deadlines have passed. Clients stay connected.
    Outage,
    /// The same several times and briefly, so that leaders lose their groups and regain them.
    RepeatedOutage,
}

impl Fault {
    const WEIGHTED: [Self; 9] = {
        use Fault::{CrashLeader, CrashNode, DeposeLeader, LaggingSuccessor, Outage, RepeatedOutage};
        [
            CrashNode,
            CrashNode,
            CrashLeader,
            DeposeLeader,
            DeposeLeader,
            LaggingSuccessor,
            LaggingSuccessor,
            Outage,
            RepeatedOutage,
        ]
    };

    const fn name(self) -> &'static str {
        match self {
            Self::CrashNode => "nodes-crashed-at-a-step",
            Self::CrashLeader => "leaders-crashed-at-a-step",
            Self::DeposeLeader => "leaders-deposed-at-a-step",
            Self::LaggingSuccessor => "successors-lagging",
            Self::Outage => "outages-beyond-a-deadline",
            Self::RepeatedOutage => "outages-repeated",
        }
    }
}

pub(super) struct Striker {
    /// A task of the victim cannot carry out its own crash.
    strikes: mpsc::UnboundedSender<(Fault, NodeId)>,
    /// The end of the last [`Fault::RepeatedOutage`].
    unstable_until: AtomicU64,
    cluster: Arc<Cluster>,
    auditor: Auditor,
    conditions: Conditions,
    profile: Profile,
    random: SharedChooser,
}

impl Striker {
    pub(super) fn start(cluster: &Arc<Cluster>, auditor: &Auditor, run: &Run) -> Arc<Self> {
        let (strikes, mut struck) = mpsc::unbounded_channel();
        let striker = Arc::new(Self {
            strikes,
            unstable_until: AtomicU64::new(0),
            cluster: Arc::clone(cluster),
            auditor: auditor.clone(),
            conditions: run.conditions.clone(),
            profile: run.profile.clone(),
            random: run.random.clone(),
        });
        let own = Arc::clone(&striker);
        madsim::task::spawn(async move {
            while let Some((fault, victim)) = struck.recv().await {
                madsim::task::spawn(Arc::clone(&own).strike(fault, victim));
            }
        });
        striker
    }

    fn below(&self, bound: u64) -> u64 {
        self.random.below(Topic::Aim, CHOOSER, bound)
    }

    fn up_to(&self, longest: Duration) -> Duration {
        Duration::from_nanos(self.below(nanos(longest)))
    }

    /// Until when leaders change again and again, if they do now.
    pub(super) fn unstable_until(&self) -> Option<TrueTime> {
        Some(self.unstable_until.load(Relaxed)).filter(|until| *until > now())
    }

    /// Starts a fault. Returns how long the task at the failpoint is held.
    pub(super) fn aim(&self, failpoint: Failpoint, group: GroupId) -> Duration {
        self.start_fault(Fault::WEIGHTED[self.below(Fault::WEIGHTED.len() as u64) as usize], failpoint, group)
    }

    /// Like [`Self::aim`], with an outage that outlasts the deadline of the next step.
    pub(super) fn aim_outage(&self, failpoint: Failpoint, group: GroupId) -> Duration {
        self.start_fault(Fault::Outage, failpoint, group)
    }

    /// Like [`Self::aim`], with outages in which leaders lose their groups and regain them.
    pub(super) fn aim_repeated_outage(&self, failpoint: Failpoint, group: GroupId) -> Duration {
        self.start_fault(Fault::RepeatedOutage, failpoint, group)
    }

    fn start_fault(&self, fault: Fault, failpoint: Failpoint, group: GroupId) -> Duration {
        let leader =
            self.auditor.leaders().into_iter().find_map(|(led, leader)| leader.filter(|_| led == group));
        let victim = leader.filter(|_| fault != Fault::CrashNode).unwrap_or_else(node);
        self.cluster.fault(fault.name(), &format!("n{victim}, when n{} is {failpoint:?} in {group}", node()));
        self.strikes.send((fault, victim)).expect("the receiver lives as long as the run");
        // The step races with the fault, or goes on under the next leader.
        if self.below(2) == 0 { Duration::ZERO } else { self.up_to(self.profile.shared.election * 4) }
    }

    async fn strike(self: Arc<Self>, fault: Fault, victim: NodeId) {
        let (nodes, election) = (self.cluster.nodes(), self.profile.shared.election);
        let others = || nodes.iter().map(|node| node.id).filter(|node| *node != victim);
        if fault == Fault::LaggingSuccessor {
            let until = now() + nanos(election + self.up_to(election * 3));
            others().for_each(|other| self.conditions.stall_applier(other, until));
        }
        // About one round of replication.
        self.cluster.await_fault_end(self.up_to(Duration::from_millis(10))).await;
        match fault {
            Fault::CrashNode | Fault::CrashLeader => {
                let Some(machine) = nodes.iter().find(|node| node.id == victim && self.cluster.is_up(node))
                else {
                    return;
                };
                self.cluster.kill(machine, if self.below(3) == 2 { End::PowerLost } else { End::Killed });
                self.cluster.await_fault_end(self.up_to(election * 2)).await;
                self.cluster.restart(machine);
            }
            Fault::DeposeLeader | Fault::LaggingSuccessor => {
                // Followers that see their connections close elect a successor before the leader steps down.
                if self.below(2) == 0 {
                    others().for_each(|other| _ = simulator::<Wires>().break_between(victim, other));
                }
                let links: Vec<_> = others().flat_map(|other| [(victim, other), (other, victim)]).collect();
                self.cut(&links, election + self.up_to(election * 3)).await;
            }
            Fault::Outage => {
                self.cut(&self.all_links(), self.profile.request_timeout + self.up_to(election)).await;
            }
            Fault::RepeatedOutage => {
                self.unstable_until.store(now() + nanos(election * 12), Relaxed);
                for _ in 0..3 {
                    self.cut(&self.all_links(), election * 2).await;
                    self.cluster.await_fault_end(election * 2).await;
                }
            }
        }
    }

    fn all_links(&self) -> Vec<(NodeId, NodeId)> {
        let nodes = self.cluster.nodes();
        let pairs = nodes.iter().flat_map(|from| nodes.iter().map(|to| (from.id, to.id)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    async fn cut(&self, links: &[(NodeId, NodeId)], duration: Duration) {
        for &(from, to) in links {
            simulator::<Wires>().cut(from, to);
        }
        self.cluster.await_fault_end(duration).await;
        for &(from, to) in links {
            simulator::<Wires>().reconnect(from, to);
        }
    }
}
