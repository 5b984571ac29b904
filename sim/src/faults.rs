//! The fault schedule that both simulation engines share.
//!
//! This module draws the engine-independent part of a fault: its kind (by the profile's weights), target, duration and links, and the time
//! until the next one. Each engine injects it in its own way. Kinds that an engine lists as unsupported in its [`Sight`] are not drawn.

mod links;

pub use links::{FLAP_EVERY, Links, Pattern, flap};

use std::time::Duration;

use kotoba_db_cluster::raft::GroupId;

use crate::{
    choice::{Chooser, Topic},
    history::{TrueTime, nanos},
    profile::Profile,
};

const PAUSE_MAX: Duration = Duration::from_secs(4);
const STALL_MAX: Duration = Duration::from_secs(12);
const FULL_MAX: Duration = Duration::from_secs(6);
const JUMP_MAX: Duration = Duration::from_secs(10);
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The maximum delay before followers are notified that their leader is gone.
const HEARSAY_MAX: Duration = Duration::from_millis(100);

pub use crate::choice::FIRST_FAULT;
/// The usual maximum downtime of a killed process, followed by the occasional maximum.
const DOWN_MAX: TrueTime = 3_000_000_000;
const DOWN_LONG_MAX: TrueTime = 20_000_000_000;
/// See [`downtime`].
pub const DOWN_MIN: TrueTime = 20_000_000;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A process is killed.
    Crash,
    /// All processes are killed, or all but one.
    Outage,
    /// A process is paused.
    Pause,
    /// A data directory is lost.
    Wipe,
    /// A process receives a duplicate write completion, or one from an earlier incarnation.
    StaleCompletion,
    /// A leader loses its followers.
    Deposition,
    /// A connection is reported as closed, or a replica is told to campaign.
    Hint,
    /// Links change.
    Links,
    /// A follower's replies are lost.
    LostAnswers,
    /// A disk stalls.
    Stall,
    /// A disk is full.
    Full,
    /// A flush fails.
    FailedFlush,
    /// A disk corrupts its data.
    Damage,
    /// A clock jumps.
    Jump,
    /// A group's voters change.
    Resize,
}

impl Kind {
    const ALL: [Self; 15] = [
        Self::Crash,
        Self::Outage,
        Self::Pause,
        Self::Wipe,
        Self::StaleCompletion,
        Self::Deposition,
        Self::LostAnswers,
        Self::Hint,
        Self::Links,
        Self::Stall,
        Self::Full,
        Self::FailedFlush,
        Self::Damage,
        Self::Jump,
        Self::Resize,
    ];

    const fn weight(self, profile: &Profile) -> u32 {
        let Profile { process, disk, network, .. } = profile;
        match self {
            Self::Crash => process.crashes,
            Self::Outage => process.outages,
            Self::Pause => process.pauses,
            Self::Wipe => process.wipes,
            Self::StaleCompletion => process.stale_completions,
            Self::Deposition => process.depositions,
            Self::LostAnswers => network.lost_answers,
            Self::Hint => process.hints,
            Self::Links => network.partitions,
            Self::Stall => disk.stalls,
            Self::Full => disk.full,
            Self::FailedFlush => disk.failed_flushes,
            Self::Damage => disk.damage,
            Self::Jump => profile.clock.jumps,
            Self::Resize => profile.administration.resizes,
        }
    }
}

/// A fault, ready to inject. Hosts are numbered from zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A host's process is killed, and started again later.
    Crash(usize),
    /// All processes are killed, except this one.
    Outage(Option<usize>),
    /// A host's process is paused for this long, while its clock keeps running.
    Pause(usize, TrueTime),
    /// A host's data directory is lost, if every group can recover from that.
    Wipe(usize),
    /// A host's process receives a duplicate write completion, or one from an earlier incarnation.
    StaleCompletion(usize),
    /// A leader loses its followers, and does not know yet.
    Deposition(Deposition),
    /// The first host is notified that its connection to the second closed. If both are the same, it is told to campaign.
    Hint(usize, usize),
    /// Links change.
    Links(Links),
    /// One follower's replies are lost for a while.
    LostAnswers(LostAnswers),
    /// A host's disk stalls for this long.
    Stall(usize, TrueTime),
    /// A host's disk is full for this long.
    Full(usize, TrueTime),
    /// A host's next flush fails.
    FailedFlush(usize),
    /// A host's disk corrupts its data, if every group can recover from that.
    Damage(usize),
    /// A host's clock jumps forward by this much.
    Jump(usize, TrueTime),
    /// Some group's voters change.
    Resize,
}

/// The followers of a leader are falsely notified that it is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deposition {
    /// The group it leads.
    pub group: GroupId,
    /// The host it is on.
    pub leader: usize,
    /// Whether messages to the leader are held back, and whether messages from it are.
    pub held: (bool, bool),
    /// The duration.
    pub length: TrueTime,
    /// The delay before the first follower is notified.
    pub begin: TrueTime,
}

/// A follower's replies are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostAnswers {
    /// The affected group.
    pub group: GroupId,
    /// The follower's host.
    pub follower: usize,
    /// The leader's host.
    pub leader: usize,
    /// The duration.
    pub length: TrueTime,
    /// The delay after which the follower is killed, if it is. A restart forgets what was acknowledged, and the leader's progress.
    pub killed_after: Option<TrueTime>,
}

/// An engine's view of its cluster when a fault is due.
#[derive(Clone, Debug)]
pub struct Sight {
    /// The number of hosts.
    pub hosts: usize,
    /// Each group, and the host that leads it.
    pub leaders: Vec<(GroupId, Option<usize>)>,
    /// The kinds of fault that the engine cannot inject.
    pub left_out: &'static [Kind],
}

/// Draws the time until the next fault, and the fault that is due now, if any.
pub fn next(choices: &mut Chooser, profile: &Profile, sight: &Sight) -> (TrueTime, Option<Fault>) {
    choices.next_turn_of_faults();
    let every = nanos(profile.fault_every);
    let wait = 1 + every / 2 + choices.below(Topic::FaultTime, 0, every);
    let fault = draw_kind(choices, profile, sight.left_out)
        .and_then(|kind| Draw { choices, sight }.fault(kind, nanos(profile.election)));
    (wait, fault)
}

fn draw_kind(choices: &mut Chooser, profile: &Profile, left_out: &[Kind]) -> Option<Kind> {
    let weights = Kind::ALL.map(|kind| {
        let weight = if left_out.contains(&kind) { 0 } else { kind.weight(profile) };
        (kind, u64::from(weight))
    });
    let total: u64 = weights.iter().map(|(_, weight)| weight).sum();
    let mut drawn = choices.below(Topic::Fault, 0, total + 1).checked_sub(1)?;
    for (kind, weight) in weights {
        if drawn < weight {
            return Some(kind);
        }
        drawn -= weight;
    }
    unreachable!("a number below the sum of all weights falls into one of them")
}

/// How long a host's killed process stays down.
pub fn downtime(choices: &mut Chooser, host: u32) -> TrueTime {
    let longest = if choices.below(Topic::Down, host, 8) == 1 { DOWN_LONG_MAX } else { DOWN_MAX };
    DOWN_MIN + choices.below(Topic::Down, host, longest)
}

/// A host's clock drift in parts per million. Negative means slow.
pub fn drift(choices: &mut Chooser, host: u32, profile: &Profile) -> i64 {
    // 0, -1, 1, -2, 2, ...: zero is the true clock.
    let drift = choices.below(Topic::Clock, host, 2 * u64::from(profile.clock.drift_ppm) + 1);
    let half = i64::try_from(drift.div_ceil(2)).expect("drifts are small");
    if drift.is_multiple_of(2) { half } else { -half }
}

/// Draws a fault's parameters.
struct Draw<'a> {
    choices: &'a mut Chooser,
    sight: &'a Sight,
}

impl Draw<'_> {
    fn fault(mut self, kind: Kind, election: TrueTime) -> Option<Fault> {
        let host = self.victim();
        Some(match kind {
            Kind::Crash => Fault::Crash(host),
            Kind::Outage => {
                let spared = self.choices.below(Topic::Process, 0, self.sight.hosts as u64 + 1);
                Fault::Outage(spared.checked_sub(1).map(index))
            }
            Kind::Pause => Fault::Pause(host, 1 + self.below(Topic::Process, host, PAUSE_MAX)),
            Kind::Wipe => Fault::Wipe(host),
            Kind::StaleCompletion => Fault::StaleCompletion(host),
            Kind::Deposition => Fault::Deposition(self.deposition(2 * election)?),
            Kind::Hint => {
                let about = self.choices.below(Topic::Process, number(host), self.sight.hosts as u64);
                Fault::Hint(host, index(about))
            }
            Kind::Links => Fault::Links(Links::draw(self.choices, self.sight.hosts, host)?),
            Kind::LostAnswers => Fault::LostAnswers(self.lost_answers()?),
            Kind::Stall => Fault::Stall(host, self.below(Topic::Disk, host, STALL_MAX)),
            Kind::Full => Fault::Full(host, self.below(Topic::Disk, host, FULL_MAX)),
            Kind::FailedFlush => Fault::FailedFlush(host),
            Kind::Damage => Fault::Damage(host),
            Kind::Jump => Fault::Jump(host, self.below(Topic::Clock, host, JUMP_MAX)),
            Kind::Resize => Fault::Resize,
        })
    }

    fn below(&mut self, topic: Topic, host: usize, longest: Duration) -> TrueTime {
        self.choices.below(topic, number(host), nanos(longest))
    }

    /// Picks a victim, with a bias towards leaders.
    fn victim(&mut self) -> usize {
        if self.choices.below(Topic::Victim, 0, 3) == 1
            && let (_, Some(leader)) = self.group(Topic::Victim)
        {
            return leader;
        }
        index(self.choices.below(Topic::Victim, 0, self.sight.hosts as u64))
    }

    fn group(&mut self, topic: Topic) -> (GroupId, Option<usize>) {
        let drawn = self.choices.below(topic, 0, self.sight.leaders.len() as u64);
        self.sight.leaders[index(drawn)]
    }

    fn deposition(&mut self, longest: TrueTime) -> Option<Deposition> {
        let (group, leader) = self.group(Topic::Process);
        let leader = leader?;
        let held = self.choices.below(Topic::Link, 0, 4);
        let length = self.choices.below(Topic::Link, 0, longest);
        let begin = self.choices.below(Topic::Process, 0, nanos(HEARSAY_MAX));
        Some(Deposition { group, leader, held: (held & 1 == 1, held & 2 == 2), length, begin })
    }

    fn lost_answers(&mut self) -> Option<LostAnswers> {
        let (group, leader) = self.group(Topic::Process);
        let follower = index(self.choices.below(Topic::Link, 0, self.sight.hosts as u64));
        let leader = leader.filter(|&leader| leader != follower)?;
        let length = 1 + self.choices.below(Topic::Link, 0, nanos(SILENCE_MAX));
        let killed = self.choices.below(Topic::Process, 0, 4) == 1;
        let killed_after = killed.then(|| self.choices.below(Topic::Process, 0, length));
        Some(LostAnswers { group, follower, leader, length, killed_after })
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).expect("few hosts and groups")
}

fn number(host: usize) -> u32 {
    u32::try_from(host).expect("few hosts")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{choice::Seeded, profile::Scale};

    fn sight(left_out: &'static [Kind]) -> Sight {
        Sight { hosts: 5, leaders: vec![(GroupId(1), Some(2)), (GroupId(2), None)], left_out }
    }

    /// Draws many faults from a profile that enables all kinds.
    fn draw(left_out: &'static [Kind]) -> Vec<Fault> {
        let mut profile = Profile::draw(&mut Chooser::calm(), Scale::Drawn);
        let process = &mut profile.process;
        (process.crashes, process.outages, process.pauses, process.wipes) = (1, 1, 1, 1);
        (process.stale_completions, process.depositions, process.hints) = (1, 1, 1);
        (profile.network.partitions, profile.network.lost_answers) = (1, 1);
        let disk = &mut profile.disk;
        (disk.stalls, disk.full, disk.failed_flushes, disk.damage) = (1, 1, 1, 1);
        (profile.clock.jumps, profile.administration.resizes) = (1, 1);
        let mut choices = Chooser::new(Seeded::new(3));
        let every = nanos(profile.fault_every);
        let mut one = || {
            let (wait, fault) = next(&mut choices, &profile, &sight(left_out));
            assert!((every / 2..=3 * every / 2).contains(&wait), "{wait}");
            fault
        };
        (0..1_000).filter_map(|_| one()).collect()
    }

    #[test]
    fn every_kind_comes_and_leaders_are_hit_more_often() {
        let faults = draw(&[]);
        let kinds: std::collections::BTreeSet<_> =
            faults.iter().map(|fault| format!("{fault:?}").split('(').next().map(str::to_owned)).collect();
        assert_eq!(kinds.len(), Kind::ALL.len(), "{kinds:?}");
        let hits = |host| faults.iter().filter(|&&fault| fault == Fault::Crash(host)).count();
        assert!((0..5).all(|host| hits(host) > 0 && (host == 2 || hits(host) < hits(2))));
    }

    #[test]
    fn what_an_engine_cannot_do_is_not_drawn() {
        let faults = draw(&[Kind::Resize, Kind::StaleCompletion]);
        assert!(!faults.is_empty());
        assert!(!faults.iter().any(|fault| matches!(fault, Fault::Resize | Fault::StaleCompletion(_))));
    }

    #[test]
    fn the_calmest_run_has_no_faults() {
        let mut calm = Chooser::calm();
        let profile = Profile::draw(&mut calm, Scale::Drawn);
        assert_eq!(next(&mut calm, &profile, &sight(&[])).1, None);
    }
}
