//! Delays and faults aimed at the steps of the transaction protocol.
//!
//! Each failpoint has its own timer and strikes at the first task after that, so a rare step is hit as often as a common one.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use kotoba_db_cluster::{
    probe::{Event, Failpoint, Probe, Step},
    raft::GroupId,
    runtime::Waiting,
};
use madsim::{
    plugin::{node, simulator},
    task::NodeId,
    time::sleep,
};
use tokio::sync::{mpsc, oneshot};

use super::{
    super::{
        clients::now,
        cluster::Cluster,
        dice::Dice,
        disk::End,
        overseer::Overseer,
        profile::{Conditions, Profile},
        scenario::Run,
        wire::Wires,
        work_limit,
    },
    lock,
    timestamps::Timestamps,
};
use crate::{
    choice::Topic,
    history::{TrueTime, nanos},
};

/// Keeps these choices apart from those about machines.
const CHOOSER: u32 = 1000;

/// What happens at failpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Injection {
    Nothing,
    /// Short delays, which let transactions overtake each other.
    Delays,
    /// Those, and faults.
    Faults,
    /// Coordinators stop for good in the middle of a commit.
    AbandonCommits,
    /// No transaction's entry reaches this partition.
    DropProposals(GroupId),
    /// Tasks wait at one failpoint until this time.
    Hold(Failpoint, TrueTime),
    /// From its deciding entry until its deadline, a coordinator gets no response from that partition.
    LoseDecisions,
    /// Every task at this failpoint waits until its node begins the step again, as it does in a later term.
    HoldAcrossTerms(Step),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The task stands still, for up to longer than its deadline.
    Stall,
    CrashNode,
    CrashLeader,
    /// The leader is cut off from its peers, and goes on serving clients.
    DeposeLeader,
    /// The same, and its successor applies late.
    LaggingSuccessor,
    /// No node reaches another until deadlines have passed. Clients stay connected.
    Outage,
}

impl Fault {
    const WEIGHTED: [Self; 10] = {
        use Fault::{CrashLeader, CrashNode, DeposeLeader, LaggingSuccessor, Outage, Stall};
        [
            Stall,
            Stall,
            CrashNode,
            CrashNode,
            CrashLeader,
            DeposeLeader,
            DeposeLeader,
            LaggingSuccessor,
            LaggingSuccessor,
            Outage,
        ]
    };

    const fn situation(self) -> &'static str {
        match self {
            Self::Stall => "steps-stalled",
            Self::CrashNode => "nodes-crashed-at-a-step",
            Self::CrashLeader => "leaders-crashed-at-a-step",
            Self::DeposeLeader => "leaders-deposed-at-a-step",
            Self::LaggingSuccessor => "successors-lagging",
            Self::Outage => "outages-beyond-a-deadline",
        }
    }
}

pub(super) struct Failpoints {
    pub(super) timestamps: Mutex<Timestamps>,
    injection: Mutex<Injection>,
    /// When the faults began, and when each failpoint strikes next.
    due: Mutex<(TrueTime, BTreeMap<Failpoint, TrueTime>)>,
    /// Until when each node gets no response from each partition.
    muted: Mutex<BTreeMap<(NodeId, GroupId), TrueTime>>,
    /// Dropping one releases a task.
    held: Mutex<BTreeMap<(NodeId, GroupId), oneshot::Sender<()>>>,
    /// The longest time between two faults of one failpoint. Zero: there are none.
    period: TrueTime,
    delays_permille: u32,
    memory_errors_permille: u32,
    /// A task of the victim cannot carry out its own crash.
    strikes: mpsc::UnboundedSender<(Fault, NodeId)>,
    cluster: Arc<Cluster>,
    overseer: Overseer,
    pub(super) conditions: Conditions,
    profile: Profile,
    dice: Dice,
}

impl Failpoints {
    pub(super) fn start(cluster: &Arc<Cluster>, overseer: &Overseer, run: &Run) -> Arc<Self> {
        let pick = |list: &[u32]| run.dice.with(|choices| choices.one_of(Topic::Profile, CHOOSER, list));
        let (strikes, mut struck) = mpsc::unbounded_channel();
        let failpoints = Arc::new(Self {
            timestamps: Mutex::default(),
            injection: Mutex::new(Injection::Delays),
            due: Mutex::default(),
            muted: Mutex::default(),
            held: Mutex::default(),
            period: nanos(Duration::from_secs(pick(&[0, 25, 25, 50, 50, 100]).into())),
            delays_permille: pick(&[0, 20, 50, 100]),
            memory_errors_permille: pick(&[0, 0, 20]),
            strikes,
            cluster: Arc::clone(cluster),
            overseer: overseer.clone(),
            conditions: run.conditions.clone(),
            profile: run.profile.clone(),
            dice: run.dice.clone(),
        });
        let striker = Arc::clone(&failpoints);
        madsim::task::spawn(async move {
            while let Some((fault, victim)) = struck.recv().await {
                madsim::task::spawn(Arc::clone(&striker).strike(fault, victim));
            }
        });
        failpoints
    }

    pub(super) fn inject(&self, injection: Injection) {
        *lock(&self.injection) = injection;
        lock(&self.held).clear();
        *lock(&self.due) = (now(), BTreeMap::new());
    }

    fn below(&self, bound: u64) -> u64 {
        self.dice.below(Topic::Aim, CHOOSER, bound)
    }

    fn up_to(&self, longest: Duration) -> Duration {
        Duration::from_nanos(self.below(nanos(longest)))
    }

    fn chance(&self, permille: u32) -> bool {
        self.dice.with(|choices| choices.chance(Topic::Tardy, CHOOSER, permille))
    }

    fn is_due(&self, failpoint: Failpoint) -> bool {
        let (began, due) = &mut *lock(&self.due);
        let wait = || self.period - self.below(self.period);
        let due = due.entry(failpoint).or_insert_with(|| *began + wait());
        let is_due = self.period > 0 && *due <= now();
        if is_due {
            *due = now() + wait();
        }
        is_due
    }

    /// Starts a fault. Returns how long the task at the failpoint is held.
    fn aim(&self, failpoint: Failpoint, group: GroupId) -> Duration {
        let fault = Fault::WEIGHTED[self.below(Fault::WEIGHTED.len() as u64) as usize];
        let leader =
            self.overseer.leaders().into_iter().find_map(|(led, leader)| leader.filter(|_| led == group));
        let victim =
            leader.filter(|_| !matches!(fault, Fault::Stall | Fault::CrashNode)).unwrap_or_else(node);
        self.cluster
            .note(fault.situation(), &format!("n{victim}, when n{} is {failpoint:?} in {group}", node()));
        self.strikes.send((fault, victim)).expect("the receiver lives as long as the run");
        match fault {
            Fault::Stall => self.up_to(self.profile.request_timeout * 3 / 2),
            // The step races with the fault, or goes on under the next leader.
            _ if self.below(2) == 0 => Duration::ZERO,
            _ => self.up_to(self.profile.shared.election * 4),
        }
    }

    async fn strike(self: Arc<Self>, fault: Fault, victim: NodeId) {
        let (nodes, election) = (self.cluster.nodes(), self.profile.shared.election);
        let others = || nodes.iter().map(|node| node.id).filter(|node| *node != victim);
        if fault == Fault::LaggingSuccessor {
            let until = now() + nanos(election + self.up_to(election * 3));
            others().for_each(|other| self.conditions.stall_applier(other, until));
        }
        // About one round of replication.
        sleep(self.up_to(Duration::from_millis(10))).await;
        match fault {
            Fault::Stall => {}
            Fault::CrashNode | Fault::CrashLeader => {
                let Some(machine) = nodes.iter().find(|node| node.id == victim && self.cluster.is_up(node))
                else {
                    return;
                };
                self.cluster.kill(machine, if self.below(3) == 2 { End::PowerLost } else { End::Killed });
                sleep(self.up_to(election * 2)).await;
                self.cluster.restart(machine);
            }
            Fault::DeposeLeader | Fault::LaggingSuccessor => {
                // Followers that see their connections close elect a successor before the leader steps down.
                if self.below(2) == 0 {
                    others().for_each(|other| _ = simulator::<Wires>().break_between(victim, other));
                }
                let links: Vec<_> = others().flat_map(|other| [(victim, other), (other, victim)]).collect();
                cut(&links, election + self.up_to(election * 3)).await;
            }
            Fault::Outage => outage(&self.cluster, self.profile.request_timeout + self.up_to(election)).await,
        }
    }
}

/// Cuts all links between nodes for a while.
pub(super) async fn outage(cluster: &Cluster, duration: Duration) {
    let nodes = cluster.nodes();
    let pairs = nodes.iter().flat_map(|from| nodes.iter().map(|to| (from.id, to.id)));
    let links: Vec<_> = pairs.filter(|(from, to)| from != to).collect();
    cut(&links, duration).await;
}

async fn cut(links: &[(NodeId, NodeId)], duration: Duration) {
    for &(from, to) in links {
        simulator::<Wires>().cut(from, to);
    }
    sleep(duration).await;
    for &(from, to) in links {
        simulator::<Wires>().mend(from, to);
    }
}

impl Probe for Failpoints {
    fn reach(&self, failpoint: Failpoint, group: GroupId) -> Waiting<()> {
        work_limit::charge();
        let injection = *lock(&self.injection);
        if failpoint == Failpoint::Before(Step::LeaderTimestamp) {
            lock(&self.timestamps).leader_asks(node(), group);
        }
        let pause = match (injection, failpoint) {
            (Injection::Hold(at, until), _) if at == failpoint => {
                Duration::from_nanos(until.saturating_sub(now()))
            }
            (Injection::LoseDecisions, Failpoint::Before(Step::Commit | Step::OnePhaseCommit)) => {
                lock(&self.muted)
                    .entry((node(), group))
                    .or_insert(now() + nanos(self.profile.request_timeout));
                Duration::ZERO
            }
            (Injection::LoseDecisions, Failpoint::After(Step::Proposal))
                if lock(&self.muted).get(&(node(), group)) > Some(&now()) =>
            {
                return Box::pin(pending());
            }
            (Injection::HoldAcrossTerms(held), Failpoint::Before(step)) if step == held => {
                lock(&self.held).remove(&(node(), group));
                Duration::ZERO
            }
            (Injection::HoldAcrossTerms(held), Failpoint::After(step)) if step == held => {
                let (release, released) = oneshot::channel();
                lock(&self.held).insert((node(), group), release);
                return Box::pin(async { _ = released.await });
            }
            (Injection::AbandonCommits, Failpoint::After(Step::Commit)) => return Box::pin(pending()),
            (Injection::AbandonCommits, Failpoint::After(Step::Prewrite)) if self.chance(250) => {
                return Box::pin(pending());
            }
            (Injection::DropProposals(to), Failpoint::Before(Step::Proposal)) if to == group => {
                return Box::pin(pending());
            }
            (Injection::Faults, _) if self.is_due(failpoint) => self.aim(failpoint, group),
            (Injection::Delays | Injection::Faults, _) if self.chance(self.delays_permille) => {
                self.up_to(Duration::from_millis(80))
            }
            _ => Duration::ZERO,
        };
        Box::pin(async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
        })
    }

    fn trace(&self, event: Event<'_>) {
        lock(&self.timestamps).record(node(), event, now());
    }

    fn is_out_of_memory(&self) -> bool {
        *lock(&self.injection) == Injection::Faults && self.chance(self.memory_errors_permille)
    }
}
