//! Fault themes: correlated settings of a profile.
//!
//! Independently drawn settings rarely combine well: a lost acknowledgement only matters if windows are small *and* logs are purged at once
//! *and* the leader stays. So three in five runs have a theme, which overrides its own settings and leaves the rest as drawn.

use std::time::Duration;

use super::Profile;

/// The weight of having no theme.
const WITHOUT: usize = 8;

/// A fault theme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Theme {
    /// Healthy leaders are deposed, and get client requests before they notice.
    Depositions,
    /// Acknowledgements are lost, windows are full, logs are purged at once.
    LostAnswers,
    /// Crashes and partitions right after votes and elections.
    Elections,
    /// Damaged and lost disks, several at a time, and restarts that have to find it.
    Damage,
    /// Frequent restarts on slow disks, whose completions arrive in a later incarnation.
    EarlierLives,
    /// Membership changes by operators who do not wait.
    Members,
    /// Flushes fail, disks are full or stall.
    FailingDisks,
    /// Followers catch up by snapshots, in small chunks that are delayed and duplicated.
    Snapshots,
    /// Repeated leadership transfers, whose messages may arrive after the transfer was abandoned.
    Transfers,
    /// Lease reads under large clock drift, while followers are falsely told that their leader is gone.
    Leases,
    /// Reordered messages, closing connections and bursts of requests.
    Connections,
    /// Payloads are corrupted on most disks, and the other replicas have compacted them.
    Spoilt,
}

impl Theme {
    const ALL: [Self; 12] = [
        Self::Depositions,
        Self::LostAnswers,
        Self::Elections,
        Self::Damage,
        Self::EarlierLives,
        Self::Members,
        Self::FailingDisks,
        Self::Snapshots,
        Self::Transfers,
        Self::Leases,
        Self::Connections,
        Self::Spoilt,
    ];

    /// The theme's relative frequency.
    const fn weight(self) -> usize {
        match self {
            // The bugs of these themes need several faults to coincide.
            Self::Damage => 4,
            Self::Snapshots | Self::Leases | Self::Spoilt => 2,
            Self::Depositions
            | Self::LostAnswers
            | Self::Elections
            | Self::EarlierLives
            | Self::Members
            | Self::FailingDisks
            | Self::Transfers
            | Self::Connections => 1,
        }
    }

    /// Draws one, or none: `pick` chooses from a list whose first number is the calm one.
    pub(super) fn draw(pick: &mut impl FnMut(&[u64]) -> u64) -> Option<Self> {
        let each = (1..).zip(Self::ALL).flat_map(|(number, it)| std::iter::repeat_n(number, it.weight()));
        let drawn = pick(&std::iter::repeat_n(0, WITHOUT).chain(each).collect::<Vec<_>>());
        usize::try_from(drawn).ok()?.checked_sub(1).map(|at| Self::ALL[at])
    }

    /// Applies the theme's settings to a profile.
    pub(super) fn shape(self, profile: &mut Profile, pick: &mut impl FnMut(&[u64]) -> u64) {
        let millis = Duration::from_millis;
        let mut few = |list: &[u64]| u32::try_from(pick(list)).expect("numbers of the lists are small");
        profile.chaos = Duration::from_secs(20);
        profile.fault_every = millis(u64::from(few(&[400, 150, 800])));
        profile.hosts = profile.hosts.max(3);
        match self {
            Self::Depositions => {
                profile.think = millis(u64::from(few(&[40, 100])));
                profile.disk.latency = Duration::from_micros(300);
                profile.process.depositions = 40;
                profile.process.aimed_crashes = few(&[0, 20]);
                profile.network.late = (few(&[0, 300]), millis(100));
                profile.late_reads = (few(&[0, 300]), millis(1_000));
            }
            Self::LostAnswers => {
                profile.think = millis(40);
                profile.network.lost_answers = 40;
                profile.limits.inflight_messages = usize::try_from(few(&[1, 3])).expect("small");
                stay_in_office(profile);
                profile.process.crashes = few(&[0, 10]);
                profile.disk.failed_builds = few(&[0, 300]);
                purge_at_once(profile, few(&[0, 10]));
            }
            Self::Elections => {
                profile.process.aimed_crashes = few(&[50, 100]);
                profile.process.crashes = 20;
                profile.process.hints = 20;
                profile.process.depositions = few(&[0, 20]);
                profile.administration.transfers = few(&[0, 100]);
            }
            Self::Damage => {
                profile.disk.damage = few(&[30, 10]);
                profile.disk.latency = millis(u64::from(few(&[1, 20])));
                profile.process.crashes = 30;
                profile.segment_bytes = u64::from(few(&[64 << 10, 20 << 10]));
                profile.administration.compactions = few(&[100, 500]);
                profile.process.wipes = few(&[0, 10]);
            }
            Self::EarlierLives => {
                profile.process.stale_completions = 30;
                profile.process.crashes = 40;
                profile.disk.latency = millis(u64::from(few(&[20, 100])));
            }
            Self::Members => {
                profile.administration.resizes = 60;
                profile.administration.impatience = 500;
                profile.administration.transfers = few(&[0, 50]);
                profile.process.hints = 20;
                profile.process.depositions = few(&[0, 20]);
                profile.network.partitions = few(&[0, 10]);
            }
            Self::FailingDisks => {
                profile.disk.failed_flushes = 30;
                profile.disk.full = few(&[0, 5]);
                profile.disk.stalls = few(&[0, 5]);
            }
            Self::Snapshots => {
                profile.network.late = (300, millis(u64::from(few(&[700, 100]))));
                profile.network.replay = 50;
                profile.network.lost_answers = few(&[10, 40]);
                profile.disk.latency = millis(u64::from(few(&[1, 100])));
                profile.process.depositions = 20;
                profile.disk.failed_builds = few(&[0, 300]);
                profile.limits.snapshot_chunk_bytes = u64::from(few(&[256, 1 << 20]));
                profile.snapshot_padding = 600;
                purge_at_once(profile, few(&[0, 10]));
            }
            Self::Transfers => {
                profile.think = millis(40);
                profile.disk.latency = Duration::from_micros(300);
                // Longer than the leader's timeout.
                profile.network.late = (300, millis(2_000));
                profile.network.replay = few(&[0, 50]);
                stay_in_office(profile);
                profile.administration.transfers = 300;
            }
            Self::Leases => {
                profile.leased_reads = 900;
                profile.clock.drift_ppm = few(&[200_000, 200_000, 0]);
                profile.clock.jumps = 0;
                profile.think = millis(u64::from(few(&[40, 100])));
                profile.disk.latency = Duration::from_micros(300);
                profile.process.depositions = 40;
                profile.process.pauses = few(&[20, 0]);
                profile.process.crashes = few(&[20, 0]);
                profile.network.partitions = few(&[20, 0]);
                profile.network.late = (few(&[0, 300]), millis(100));
                profile.network.replay = few(&[0, 50]);
            }
            Self::Connections => {
                profile.think = millis(100);
                profile.clients = profile.clients.min(4);
                profile.burst = u64::from(few(&[8, 30]));
                profile.limits.append_entries = u64::from(few(&[3, 1]));
                profile.limits.inflight_messages = usize::try_from(few(&[64, 3])).expect("small");
                profile.disk.latency = Duration::from_micros(300);
                stay_in_office(profile);
                (profile.network.holds, profile.process.hints) = (50, 40);
                profile.network.late = (few(&[50, 300]), millis(u64::from(few(&[5, 30]))));
                profile.network.lost_answers = few(&[10, 0]);
            }
            Self::Spoilt => {
                profile.think = millis(u64::from(few(&[40, 100])));
                profile.disk.damage = 60;
                profile.network.duplication = 20;
                profile.disk.spoils_only = true;
                profile.disk.latency = millis(u64::from(few(&[1, 20])));
                profile.process.crashes = few(&[10, 0]);
                profile.network.partitions = few(&[0, 10]);
                profile.administration.compactions = few(&[20, 100]);
            }
        }
    }
}

/// Keeps leaders stable, except for the theme's own faults.
fn stay_in_office(profile: &mut Profile) {
    let process = &mut profile.process;
    (process.outages, process.pauses, process.wipes) = (0, 0, 0);
    (process.hints, process.depositions, process.aimed_crashes) = (0, 0, 0);
    let disk = &mut profile.disk;
    (disk.stalls, disk.full, disk.failed_flushes, disk.damage) = (0, 0, 0, 0);
    profile.network.partitions = 0;
    profile.clock.jumps = 0;
    profile.administration.resizes = 0;
    profile.administration.transfers = 0;
}

fn purge_at_once(profile: &mut Profile, kept: u32) {
    profile.retained_bytes = 0;
    profile.administration.compactions = 500;
    profile.administration.kept_entries = u64::from(kept);
}
