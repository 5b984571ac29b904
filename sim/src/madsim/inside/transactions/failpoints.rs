//! Delays and faults aimed at the steps of the transaction protocol.
//!
//! In each run a few failpoints are slow. Besides, a hold or a fault is drawn when the first task of a round reaches a failpoint, so
//! a rare step is hit as often as a common one. Some holds end when another task reaches a certain step, which lines up the two.

use std::{
    collections::{BTreeMap, BTreeSet},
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
    plugin::node,
    task::NodeId,
    time::{sleep, timeout},
};
use tokio::sync::watch;

use super::{
    super::{
        auditor::Auditor,
        clients::now,
        cluster::Cluster,
        profile::{Conditions, Profile},
        random::SharedChooser,
        scenario::Run,
        swarm::{Feature, Picker},
        work_limit,
    },
    lock,
    strikes::Striker,
    timestamps::Timestamps,
};
use crate::{
    choice::Topic,
    history::{TrueTime, nanos},
};

/// Keeps these choices apart from those about machines.
pub(super) const CHOOSER: u32 = 1000;
/// A failpoint is rare until the run has reached it this often.
const RARE_ARRIVALS: u32 = 10;
/// About how many different failpoints a round reaches.
const FAILPOINTS_PER_ROUND: u64 = 18;
/// Enough for another node to take up a copy.
const SWITCH_HOLD: Duration = Duration::from_secs(4);
const DELAY_MAX: Duration = Duration::from_millis(60);

/// What happens at failpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Injection {
    Nothing,
    /// Short delays, which let transactions overtake each other.
    Delays,
    /// The same at every failpoint.
    Jitter,
    /// Those, long holds, and faults.
    Faults,
    /// Coordinators stop for good in the middle of a commit.
    AbandonCommits,
    /// No transaction's entry reaches this partition.
    DropProposals(GroupId),
}

/// Which tasks wait at a failpoint, beside the one that began the hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    NoOther,
    Group(GroupId),
    All,
}

/// What ends a hold before its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trigger {
    Nothing,
    /// Another task reaches a rare failpoint.
    RareStep,
    /// The node begins the step again, so that the held result is that of an earlier request.
    Repetition(NodeId, GroupId, Step),
}

struct Hold {
    failpoint: Failpoint,
    scope: Scope,
    until: TrueTime,
    trigger: Trigger,
    /// Dropping it releases the tasks.
    release: watch::Sender<()>,
}

impl Hold {
    fn wait(&self) -> Waiting<()> {
        let (left, mut released) =
            (Duration::from_nanos(self.until.saturating_sub(now())), self.release.subscribe());
        Box::pin(async move { drop(timeout(left, released.changed()).await) })
    }
}

#[derive(Default)]
struct Schedule {
    holds: Vec<Hold>,
    /// How often the run has reached each failpoint, and whether that is a slow one.
    arrivals: BTreeMap<Failpoint, (u32, bool)>,
    /// The failpoints that this round has reached.
    reached: BTreeSet<Failpoint>,
    /// A fault strikes at the first new failpoint after this many.
    strike_after: Option<usize>,
    /// An outage follows the next proposal.
    is_outage_due: bool,
    /// A commit of this round is still to lose its responses.
    is_response_loss_due: bool,
    /// The rounds that have begun.
    rounds: u32,
}

pub(super) struct Failpoints {
    pub(super) timestamps: Mutex<Timestamps>,
    injection: Mutex<Injection>,
    schedule: Mutex<Schedule>,
    /// Tells held switches that another coordinator is about to pause the database.
    pauses: watch::Sender<()>,
    holds_permille: u32,
    memory_errors_permille: u32,
    striker: Arc<Striker>,
    cluster: Arc<Cluster>,
    conditions: Conditions,
    profile: Profile,
    random: SharedChooser,
}

fn pause(duration: Duration) -> Waiting<()> {
    Box::pin(async move {
        if !duration.is_zero() {
            sleep(duration).await;
        }
    })
}

impl Failpoints {
    pub(super) fn start(cluster: &Arc<Cluster>, auditor: &Auditor, run: &Run) -> Arc<Self> {
        let pick = |name, list: &[u32]| run.random.with(|choices| Picker(choices).pick(name, list));
        Arc::new(Self {
            timestamps: Mutex::default(),
            injection: Mutex::new(Injection::Delays),
            schedule: Mutex::default(),
            pauses: watch::Sender::new(()),
            holds_permille: pick("holds", &[0, 30, 30, 60]),
            memory_errors_permille: pick("memory errors", &[0, 0, 0, 0, 20]),
            striker: Striker::start(cluster, auditor, run),
            cluster: Arc::clone(cluster),
            conditions: run.conditions.clone(),
            profile: run.profile.clone(),
            random: run.random.clone(),
        })
    }

    pub(super) fn inject(&self, injection: Injection) {
        *lock(&self.injection) = injection;
        lock(&self.schedule).holds.clear();
    }

    /// Returns whether the round's fault is aimed at a step.
    pub(super) fn begin_round(&self) -> bool {
        let mut schedule = lock(&self.schedule);
        schedule.rounds += 1;
        schedule.is_response_loss_due = self.profile.swarm.has(Feature::LostCommitResponses);
        let is_aimed = self.is_unstable_round(schedule.rounds) || self.below(3) == 1;
        let strike_after = is_aimed.then(|| self.below(FAILPOINTS_PER_ROUND) as usize);
        (schedule.strike_after, schedule.reached) = (strike_after, BTreeSet::new());
        // Readers then arrive while entries are in the log, and not applied.
        if self.below(4) == 1 {
            let (until, hits_all) = (now() + nanos(self.up_to(3 * DELAY_MAX)), self.below(2) == 1);
            let nodes = self.cluster.nodes().iter().filter(|_| hits_all || self.below(2) == 1);
            nodes.for_each(|node| self.conditions.stall_applier(node.id, until));
        }
        strike_after.is_some()
    }

    fn is_unstable_round(&self, round: u32) -> bool {
        round == 1 && self.profile.swarm.has(Feature::UnstableLeaders)
    }

    /// Now and then interrupts an operation that takes effect entry by entry.
    pub(super) fn threaten_outage(&self) {
        if *lock(&self.injection) == Injection::Faults && self.below(4) == 3 {
            lock(&self.schedule).is_outage_due = true;
        }
    }

    /// Waits until no task is held.
    pub(super) async fn await_holds(&self) {
        let waits: Vec<_> = lock(&self.schedule).holds.iter().map(Hold::wait).collect();
        for wait in waits {
            wait.await;
        }
    }

    fn below(&self, bound: u64) -> u64 {
        self.random.below(Topic::Aim, CHOOSER, bound)
    }

    fn up_to(&self, longest: Duration) -> Duration {
        Duration::from_nanos(self.below(nanos(longest)))
    }

    fn chance(&self, permille: u32) -> bool {
        self.random.with(|choices| choices.chance(Topic::Tardy, CHOOSER, permille))
    }

    /// Some holds outlast a lock's timeout, an election or the deadline.
    fn draw_hold(&self, failpoint: Failpoint, group: GroupId) -> Hold {
        let (election, deadline) = (self.profile.shared.election, self.profile.request_timeout);
        let trigger = match (self.below(3), failpoint) {
            (1, _) => Trigger::RareStep,
            (2, Failpoint::After(step)) => Trigger::Repetition(node(), group, step),
            _ => Trigger::Nothing,
        };
        let (least, scope) = match trigger {
            Trigger::Repetition(..) => (election * 5, Scope::NoOther),
            Trigger::Nothing | Trigger::RareStep => (
                [DELAY_MAX, election * 2, election * 2, deadline][self.below(4) as usize],
                [Scope::NoOther, Scope::NoOther, Scope::Group(group), Scope::All][self.below(4) as usize],
            ),
        };
        let length = least + self.up_to(least / 3);
        let what = format!(
            "n{} {failpoint:?} in {group} for {length:?} or until {trigger:?}, with {scope:?}",
            node()
        );
        self.cluster.note("steps-stalled", &what);
        Hold { failpoint, scope, until: now() + nanos(length), trigger, release: watch::Sender::new(()) }
    }

    /// Holds the responses to a group's proposals beyond the deadline of a commit that begins now.
    fn lose_responses(&self, group: GroupId) -> Hold {
        self.cluster.fault("commit-responses-lost", &format!("n{} in {group}", node()));
        Hold {
            failpoint: Failpoint::After(Step::Proposal),
            scope: Scope::Group(group),
            until: now() + nanos(self.profile.request_timeout + DELAY_MAX),
            trigger: Trigger::Nothing,
            release: watch::Sender::new(()),
        }
    }

    /// Counts an arrival. Returns whether the failpoint is rare, and how long this task is delayed there.
    fn arrive(&self, failpoint: Failpoint) -> (bool, Duration) {
        let (Failpoint::Before(step) | Failpoint::After(step)) = failpoint;
        // Only a slow commit spans a change of the schema.
        let is_in_commit = matches!(step, Step::Prewrite | Step::CommitTimestamp | Step::Validation);
        let odds = if is_in_commit && self.profile.swarm.has(Feature::Constraints) { 4 } else { 12 };
        let is_slow = || self.random.with(|choices| Picker(choices).one_in(&format!("{failpoint:?}"), odds));
        let arrivals = &mut lock(&self.schedule).arrivals;
        let (count, is_slow) = arrivals.entry(failpoint).or_insert_with(|| (0, is_slow()));
        *count += 1;
        // Few of the most frequent steps are delayed, or the run would be long.
        let permille = if *is_slow { 40_000 / (*count).max(50) } else { 10 };
        // At first, every step is rare.
        let is_rare =
            *count <= RARE_ARRIVALS && arrivals.values().any(|(count, _)| *count > 5 * RARE_ARRIVALS);
        (is_rare, if self.chance(permille) { self.up_to(DELAY_MAX) } else { Duration::ZERO })
    }

    /// A copy's coordinator meets a fault, and goes on when a successor has resumed the database.
    fn hold_switch(&self) -> Waiting<()> {
        let (election, mut pauses) = (self.profile.shared.election, self.pauses.subscribe());
        self.striker.aim(Failpoint::Before(Step::Switch), GroupId::META);
        Box::pin(async move {
            _ = timeout(SWITCH_HOLD, pauses.changed()).await;
            sleep(election).await;
        })
    }

    /// Writes, erasures and collection then fall between a copy's first page and its seal.
    fn hold_pause(&self) -> Waiting<()> {
        let has_predecessor = self.pauses.send(()).is_ok();
        pause(if has_predecessor {
            3 * self.profile.shared.election
        } else {
            self.up_to(SWITCH_HOLD / 2) * self.below(2) as u32
        })
    }

    /// May delay a new leader's request for a timestamp. The allocation then fails, unless the oracle is on the same node.
    fn delay_leader_timestamp(&self, failpoint: Failpoint, group: GroupId) -> Option<Waiting<()>> {
        let is_due = failpoint == Failpoint::Before(Step::LeaderTimestamp)
            && self.profile.swarm.has(Feature::OverdueLeaderTimestamps)
            && self.chance(600);
        is_due.then(|| {
            self.cluster.note("leader-timestamps-overdue", &format!("n{} in {group}", node()));
            pause(self.profile.request_timeout)
        })
    }

    /// While leaders are unstable, may hold a step's result until the node repeats the step in a later term.
    fn hold_until_later_term(&self, failpoint: Failpoint, group: GroupId, is_rare: bool) -> Option<Hold> {
        let (Failpoint::After(step), Some(until)) = (failpoint, self.striker.unstable_until()) else {
            return None;
        };
        let is_due = step == Step::LeaderTimestamp && self.profile.swarm.has(Feature::UnstableLeaders)
            || is_rare && self.chance(600);
        let (trigger, release) = (Trigger::Repetition(node(), group, step), watch::Sender::new(()));
        is_due.then_some(Hold { failpoint, scope: Scope::NoOther, until, trigger, release })
    }

    /// What a task waits for among faults.
    fn disturb(&self, failpoint: Failpoint, group: GroupId) -> Waiting<()> {
        let (is_rare, delay) = self.arrive(failpoint);
        let Schedule { holds, reached, strike_after, is_outage_due, is_response_loss_due, rounds, .. } =
            &mut *lock(&self.schedule);
        if failpoint == Failpoint::After(Step::Proposal) && std::mem::take(is_outage_due) {
            return pause(self.striker.aim_outage(failpoint, group));
        }
        holds.retain(|hold| hold.until > now());
        let is_commit = matches!(failpoint, Failpoint::Before(Step::Commit | Step::OnePhaseCommit));
        if is_commit && *is_response_loss_due && self.chance(200) {
            *is_response_loss_due = false;
            holds.push(self.lose_responses(group));
        }
        let is_triggered = |hold: &mut Hold| match (hold.trigger, failpoint) {
            (Trigger::RareStep, _) => is_rare && self.below(2) == 1,
            (trigger, Failpoint::Before(step)) => trigger == Trigger::Repetition(node(), group, step),
            (_, Failpoint::After(_)) => false,
        };
        if holds.extract_if(.., is_triggered).count() > 0 {
            self.cluster.note("steps-lined-up", &format!("n{} {failpoint:?} in {group}", node()));
            return pause(self.up_to(DELAY_MAX));
        }
        let applies = |hold: &&Hold| {
            hold.failpoint == failpoint && [Scope::All, Scope::Group(group)].contains(&hold.scope)
        };
        if let Some(hold) = holds.iter().find(applies) {
            return hold.wait();
        }
        if let Some(wait) = self.delay_leader_timestamp(failpoint, group) {
            return wait;
        }
        if let Some(hold) = self.hold_until_later_term(failpoint, group, is_rare) {
            return holds.push_mut(hold).wait();
        }
        let is_new = reached.insert(failpoint);
        if is_new && strike_after.take_if(|count| reached.len() > *count).is_some() {
            let aim =
                if self.is_unstable_round(*rounds) { Striker::aim_repeated_outage } else { Striker::aim };
            return pause(aim(&self.striker, failpoint, group));
        }
        if (is_new || is_rare) && self.chance(self.holds_permille * if is_rare { 3 } else { 1 }) {
            return holds.push_mut(self.draw_hold(failpoint, group)).wait();
        }
        pause(delay)
    }
}

impl Probe for Failpoints {
    fn reach(&self, failpoint: Failpoint, group: GroupId) -> Waiting<()> {
        work_limit::charge();
        let injection = *lock(&self.injection);
        if failpoint == Failpoint::Before(Step::LeaderTimestamp) {
            lock(&self.timestamps).leader_asks(node(), group);
        }
        match (injection, failpoint) {
            (Injection::AbandonCommits, Failpoint::After(Step::Commit)) => Box::pin(pending()),
            (Injection::AbandonCommits, Failpoint::After(Step::Prewrite)) if self.chance(250) => {
                Box::pin(pending())
            }
            (Injection::DropProposals(to), Failpoint::Before(Step::Proposal)) if to == group => {
                Box::pin(pending())
            }
            (Injection::Faults, Failpoint::Before(Step::Switch)) if self.below(3) == 2 => self.hold_switch(),
            (_, Failpoint::Before(Step::Pause)) => self.hold_pause(),
            (Injection::Delays, _) => pause(self.arrive(failpoint).1),
            (Injection::Jitter, _) if self.chance(300) => pause(self.up_to(2 * DELAY_MAX)),
            (Injection::Faults, _) => self.disturb(failpoint, group),
            _ => pause(Duration::ZERO),
        }
    }

    fn trace(&self, event: Event<'_>) {
        lock(&self.timestamps).record(node(), event, now());
    }

    fn is_out_of_memory(&self) -> bool {
        *lock(&self.injection) == Injection::Faults && self.chance(self.memory_errors_permille)
    }
}
