//! Availability trials: a healthy period, one lasting fault, and recovery, with default timing and paced clients.
//!
//! The overseer's safety checks run throughout, as in every other run.

mod injection;
mod workload;

use std::{cmp::Reverse, collections::BTreeMap, fmt::Display, ops::Range, sync::Arc, time::Duration};

use kotoba_db_cluster::{client::Client, raft::GroupId};
use madsim::{
    plugin::simulator,
    runtime::NodeHandle,
    time::{TimeHandle, sleep},
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::workload::{History, Workload};
use super::{
    auditor::Auditor,
    cluster::{Cluster, Machine},
    regions::Region,
    scenario::{OBSERVER, Run},
    verdict,
    wire::Wires,
};
use crate::madsim::{
    outcome::Failure,
    scenarios::{Control, Fault, Scenario, Victim},
};

/// The share of the healthy rate that clients must reach in the fault's last third.
const RATE_MIN: f64 = 0.8;
/// The longest time without a successful call.
const GAP_MAX: Duration = Duration::from_secs(6);
/// How long the healed cluster may take to return to normal.
const RECOVERY_MAX: Duration = Duration::from_secs(180);
/// Changes of one group's leader: away and back, each with one detour.
const LEADER_CHANGES_MAX: usize = 4;
/// How often a node may raise the same alarm: once, and one relapse.
const ALARMS_MAX: u32 = 2;

const WARM_UP: Duration = Duration::from_secs(3);
const HEALTHY_PERIOD: Duration = Duration::from_secs(3);
/// How long the cluster must stay normal to count as recovered.
const STABLE_PERIOD: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

/// One run of a scenario.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trial {
    pub(super) scenario: Scenario,
    pub(super) seed: u64,
    /// How long the fault lasts.
    pub(super) duration: Duration,
}

impl Trial {
    /// Draws a parameter. The scenario is part of the draw, so one seed covers all severities across the matrix.
    pub(super) fn draw<T: Copy>(&self, parameter: &str, values: &[T]) -> T {
        let hash = xxh3_64_with_seed(format!("{} {parameter}", self.scenario).as_bytes(), self.seed);
        values[(hash % values.len() as u64) as usize]
    }

    /// The rebuild delay, where the default would hide what the trial is about.
    pub(super) fn rebuild_delay(&self) -> Option<Duration> {
        if self.is_control() {
            return Some(self.duration / 10);
        }
        // The rate is measured while replicas move.
        (self.scenario.fault == Fault::Rebuild).then(|| self.duration * 2 / 3)
    }

    const fn is_control(&self) -> bool {
        matches!(self.scenario.fault, Fault::Control(_))
    }
}

/// Plays a trial. A violation of safety takes precedence over missed demands, which are reported together.
pub(super) async fn play(
    trial: Trial,
    cluster: &Arc<Cluster>,
    auditor: &Auditor,
    run: &Run,
) -> Result<(), Failure> {
    if trial.scenario.fault == Fault::Control(Control::Regions) {
        for (node, region) in
            cluster.nodes().iter().zip([Region::A, Region::B, Region::C].into_iter().cycle())
        {
            simulator::<Wires>().place(node.id, region);
        }
    }
    let (observer, client) = workload::connect(cluster, run, OBSERVER).await;
    let stage = Stage { trial, cluster, auditor, observer, client };
    stage.observe(async |client| verdict::serves(&client).await).await?;
    stage.observe(async |client| workload::populate(&client).await).await?;
    sleep(WARM_UP).await;

    let mut leaders = Leaders::new();
    let measurement = tokio::select! {
        biased;
        measurement = stage.measure(run) => measurement?,
        () = stage.follow_leaders(&mut leaders) => unreachable!("it never ends"),
    };
    let tls = if run.profile.tls { ", TLS" } else { "" };
    cluster.tell("figure", &format!("{}{tls}", measurement.row()));
    let mut misses = measurement.misses(&trial);
    misses.extend(stage.flapping(&leaders));
    misses.extend(stage.excess_alarm());
    misses.extend(cluster.troubles());

    stage.observe(async |client| verdict::serves(&client).await).await?;
    stage.observe(async move |client| measurement.history.audit(&client).await).await?;
    stage.observe(async |client| verdict::converges(&client).await).await?;
    if misses.is_empty() { Ok(()) } else { Err(miss(misses.join("; "))) }
}

fn miss(what: impl Display) -> Failure {
    Failure { check: "availability".to_owned(), message: what.to_string() }
}

fn now() -> Duration {
    TimeHandle::current().elapsed()
}

/// The successive leaders of each group, by node number.
type Leaders = BTreeMap<GroupId, Vec<u8>>;

struct Stage<'a> {
    trial: Trial,
    cluster: &'a Arc<Cluster>,
    auditor: &'a Auditor,
    observer: NodeHandle,
    client: Client,
}

impl Stage<'_> {
    /// Runs a call on the observer's machine.
    async fn observe<T, F>(&self, call: impl FnOnce(Client) -> F) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        self.observer.spawn(call(self.client.clone())).await.expect("nobody kills the observer")
    }

    async fn measure(&self, run: &Run) -> Result<Measurement, Failure> {
        let member_changes = || self.auditor.counts().get("member-changes").copied().unwrap_or_default();
        let workload = Workload::start(self.cluster, run).await;
        let (started, changes_before) = (now(), member_changes());
        sleep(HEALTHY_PERIOD).await;

        let (began, (victim, peer)) = (now(), self.choose_victim());
        self.cluster.tell("fault", &format!("{} at {}", self.trial.scenario, victim.name()));
        let severity = self.inject(victim, peer).await?;
        let healed = now();

        self.cluster.tell("healed", "everything");
        self.cluster.heal();
        workload.slow_down();
        let recovery = self.recover(victim).await;
        Ok(Measurement {
            healthy: started..began,
            fault: began..healed,
            end: now(),
            severity,
            recovery,
            member_changes: member_changes() - changes_before,
            history: workload.stop().await?,
        })
    }

    fn groups_led_by(&self, machine: &Machine) -> Vec<GroupId> {
        let leaders = self.auditor.leaders().into_iter();
        leaders.filter(|(_, leader)| *leader == Some(machine.id)).map(|(group, _)| group).collect()
    }

    /// The victim and the other end of its link. Among the meta group's followers, those that lead most are hit.
    fn choose_victim(&self) -> (&Machine, &Machine) {
        let mut nodes: Vec<_> = self.cluster.nodes().iter().collect();
        nodes.sort_by_key(|node| {
            let led = self.groups_led_by(node);
            Reverse((led.contains(&GroupId::META), led.len()))
        });
        match self.trial.scenario.victim {
            Victim::Leader => (nodes[0], nodes[1]),
            Victim::Follower => (nodes[1], nodes[2]),
        }
    }

    /// Waits until the cluster stays normal. Returns how long it took to get there, or what is still wrong.
    async fn recover(&self, victim: &Machine) -> Result<Duration, String> {
        let (healed, mut normal_since) = (now(), now());
        while now() < normal_since + STABLE_PERIOD {
            if let Some(problem) = self.abnormality(victim) {
                if now() >= healed + RECOVERY_MAX {
                    return Err(format!("{RECOVERY_MAX:?} after healing, {problem}"));
                }
                normal_since = now();
            }
            sleep(POLL).await;
        }
        Ok(normal_since - healed)
    }

    fn abnormality(&self, victim: &Machine) -> Option<String> {
        if let Some(alarm) = self.cluster.alarms.all().into_iter().find(|alarm| alarm.is_raised) {
            return Some(alarm.description);
        }
        let is_idle = !self.trial.is_control() && self.groups_led_by(victim).is_empty();
        is_idle.then(|| format!("{} leads nothing", victim.name()))
    }

    async fn follow_leaders(&self, leaders: &mut Leaders) {
        loop {
            for node in self.cluster.nodes() {
                for group in self.groups_led_by(node) {
                    let succession = leaders.entry(group).or_default();
                    if succession.last() != Some(&node.number) {
                        succession.push(node.number);
                        self.cluster.tell("leader", &format!("{} leads {group}", node.name()));
                    }
                }
            }
            sleep(POLL).await;
        }
    }

    fn excess_alarm(&self) -> Option<String> {
        let alarm = self.cluster.alarms.all().into_iter().max_by_key(|alarm| alarm.times_raised)?;
        if self.trial.is_control() {
            return Some(format!("false alarm: {}", alarm.description));
        }
        let flaps = self.trial.scenario.fault != Fault::RollingRestart && alarm.times_raised > ALARMS_MAX;
        flaps.then(|| format!("a verdict flapped: {} {} times", alarm.description, alarm.times_raised))
    }

    fn flapping(&self, leaders: &Leaders) -> Option<String> {
        let (group, succession) = leaders.iter().max_by_key(|(_, succession)| succession.len())?;
        let flaps =
            self.trial.scenario.fault != Fault::RollingRestart && succession.len() > LEADER_CHANGES_MAX + 1;
        flaps.then(|| format!("the leadership of {group} flapped between the nodes {succession:?}"))
    }
}

struct Measurement {
    healthy: Range<Duration>,
    fault: Range<Duration>,
    end: Duration,
    severity: String,
    recovery: Result<Duration, String>,
    member_changes: u64,
    history: History,
}

impl Measurement {
    fn last_third(&self) -> Range<Duration> {
        self.fault.end - (self.fault.end - self.fault.start) / 3..self.fault.end
    }

    fn relative_rate(&self) -> f64 {
        self.history.rate(&self.last_third()) / self.history.rate(&self.healthy)
    }

    /// The figures under the heading that the command prints.
    fn row(&self) -> String {
        let (rate, gap) = (self.relative_rate(), self.history.longest_gap(&self.fault).as_secs_f64());
        let recovery =
            self.recovery.as_ref().map_or("never".to_owned(), |time| format!("{} s", time.as_secs()));
        format!("{rate:>5.2} {gap:>5.1} s {:>6} {recovery:>8}  {}", self.history.errors.len(), self.severity)
    }

    fn misses(&self, trial: &Trial) -> Vec<String> {
        let Scenario { fault, nodes, .. } = trial.scenario;
        let mut misses = Vec::from_iter(self.recovery.clone().err());
        let rate = self.relative_rate();
        if !rate.is_finite() {
            misses.push("no call succeeded before the fault".to_owned());
        }
        // Where all nodes are slow, clients have nowhere to go.
        if !trial.is_control() {
            if rate < RATE_MIN {
                misses.push(format!(
                    "the fault's last third had {rate:.2} of the healthy rate, below {RATE_MIN}"
                ));
            }
            let gap = self.history.longest_gap(&(self.fault.start..self.end));
            if gap > GAP_MAX {
                misses.push(format!("no call succeeded for {gap:.1?}, above {GAP_MAX:?}"));
            }
            let callers = self.history.callers(&self.last_third());
            if let Some(stuck) = (1..=nodes).find(|client| !callers.contains(client)) {
                misses.push(format!("client {stuck} completed no call in the fault's last third"));
            }
        }
        if matches!(fault, Fault::RollingRestart | Fault::Control(Control::Healthy | Control::Regions))
            && let Some(first) = self.history.errors.first()
        {
            misses.push(format!("{} calls failed, first that of {first}", self.history.errors.len()));
        }
        if trial.is_control() && self.member_changes > 0 {
            misses.push(format!("replicas moved in {} membership changes", self.member_changes));
        }
        misses
    }
}
