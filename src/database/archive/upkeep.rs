//! Orders the work on a database's archive beside its rounds. It is a pure state machine: times are inputs, from any monotonic clock.
//!
//! ```text
//! start ─▶ Audit ─a loss, or a day has passed─▶ FullBackup ─▶ Audit ─nothing is lost─▶ Expiry
//! ```

use std::{ops::Range, time::Duration};

use kotoba_txn::Timestamp;

/// Intervals of the rounds between two audits or sweeps.
const AUDIT_INTERVALS: u32 = 20;
/// A listing is followed by a pause of so many times its duration, because its cost grows with the archive.
const LISTING_PAUSE_FACTOR: u32 = 50;
const LISTING_PAUSE_MAX: Duration = Duration::from_mins(30);
const RETRY_MAX: Duration = Duration::from_mins(5);

/// In the order of their priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Chore {
    /// Looks for lost objects that a restore to the present needs.
    Audit,
    FullBackup,
    Expiry,
    /// Marks and expires the folders of destroyed databases.
    Sweep,
}

/// The state of the newest full backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Base {
    Recent,
    Old,
    /// No unbroken chain leads from a full backup to the present.
    Missing,
}

/// The owner's current state.
#[derive(Clone, Copy, Debug)]
pub struct Situation {
    /// How far the rounds have come. Zero: there was none yet.
    pub through: Timestamp,
    pub base: Base,
    /// The version of the directory of databases, for the archiver that sweeps.
    pub directory: Option<u64>,
}

#[derive(Debug)]
pub struct Upkeep {
    interval: Duration,
    /// By [`Chore`].
    timers: [Timer; 4],
    /// Where the rounds were at the last audit. `None`: there was none since the last full backup.
    audited: Option<Timestamp>,
    is_expiry_due: bool,
    /// The directory's version at the last sweep, and when it is repeated without a change of that.
    swept: Option<(Option<u64>, Duration)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Timer {
    not_before: Duration,
    failures: u32,
}

impl Upkeep {
    /// An expiry is due at once, because a predecessor's may have failed.
    pub fn new(interval: Duration) -> Self {
        Self { interval, timers: Default::default(), audited: None, is_expiry_due: true, swept: None }
    }

    pub fn next(&self, now: Duration, Situation { through, base, directory }: Situation) -> Option<Chore> {
        let is_wanted = |chore| match chore {
            // An idle database has few rounds, and so few audits.
            Chore::Audit => self.audited != Some(through),
            Chore::FullBackup => base != Base::Recent,
            // Older backups stay while the newest may be broken.
            Chore::Expiry => self.is_expiry_due && self.audited.is_some() && base != Base::Missing,
            Chore::Sweep => {
                directory.is_some() && self.swept.is_none_or(|(seen, due)| seen != directory || due <= now)
            }
        };
        [Chore::Audit, Chore::FullBackup, Chore::Expiry, Chore::Sweep].into_iter().find(|chore| {
            through > Timestamp::ZERO && self.timers[*chore as usize].not_before <= now && is_wanted(*chore)
        })
    }

    /// `seen` is the situation in which the chore was chosen.
    pub fn on_success(&mut self, chore: Chore, seen: Situation, Range { start, end }: Range<Duration>) {
        let periodic = end + (self.interval * AUDIT_INTERVALS).max(listing_pause(end.saturating_sub(start)));
        let mut not_before = end + self.interval;
        match chore {
            Chore::Audit => (self.audited, not_before) = (Some(seen.through), periodic),
            Chore::FullBackup => {
                (self.audited, self.is_expiry_due, self.swept) = (None, true, None);
                self.timers[Chore::Audit as usize] = Timer::default();
                self.timers[Chore::Expiry as usize] = Timer::default();
            }
            Chore::Expiry => self.is_expiry_due = false,
            Chore::Sweep => self.swept = Some((seen.directory, periodic)),
        }
        self.timers[chore as usize] = Timer { not_before, failures: 0 };
    }

    /// Retries back off: a failed full backup leaves parts behind, and a failed expiry has listed the whole folder.
    pub fn on_failure(&mut self, chore: Chore, Range { start, end }: Range<Duration>) {
        let timer = &mut self.timers[chore as usize];
        timer.failures = timer.failures.saturating_add(1);
        let backoff = self.interval.saturating_mul(2_u32.saturating_pow(timer.failures)).min(RETRY_MAX);
        let pause = if chore == Chore::Expiry {
            backoff.max(listing_pause(end.saturating_sub(start)))
        } else {
            backoff
        };
        timer.not_before = end + pause;
    }
}

fn listing_pause(listing: Duration) -> Duration {
    (listing * LISTING_PAUSE_FACTOR).min(LISTING_PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::{Base::*, Chore::*, *};

    const SECOND: Duration = Duration::from_secs(1);

    fn seen(through: u64, base: Base) -> Situation {
        Situation { through: Timestamp(through), base, directory: None }
    }

    /// Completes all chores that are due at a second.
    fn complete(upkeep: &mut Upkeep, second: u32, mut situation: Situation) -> Vec<Chore> {
        let now = second * SECOND;
        let step = || {
            let chore = upkeep.next(now, situation)?;
            upkeep.on_success(chore, situation, now..now);
            situation.base = if chore == FullBackup { Recent } else { situation.base };
            Some(chore)
        };
        std::iter::from_fn(step).collect()
    }

    #[test]
    fn a_start_and_a_full_backup_are_followed_by_an_audit_and_an_expiry() {
        let mut upkeep = Upkeep::new(SECOND);
        assert_eq!(complete(&mut upkeep, 0, seen(0, Missing)), []);
        assert_eq!(complete(&mut upkeep, 1, seen(1, Recent)), [Audit, Expiry]);
        assert_eq!(complete(&mut upkeep, 2, seen(2, Old)), [FullBackup, Audit, Expiry]);
    }

    #[test]
    fn audits_follow_the_rounds_at_a_distance() {
        let mut upkeep = Upkeep::new(SECOND);
        complete(&mut upkeep, 0, seen(1, Recent));
        assert_eq!(complete(&mut upkeep, 19, seen(2, Recent)), []);
        assert_eq!(complete(&mut upkeep, 20, seen(2, Recent)), [Audit]);
        assert_eq!(complete(&mut upkeep, 900, seen(2, Recent)), [], "the database is idle");
        upkeep.on_success(Audit, seen(3, Recent), 900 * SECOND..902 * SECOND);
        assert_eq!(complete(&mut upkeep, 1001, seen(4, Recent)), [], "the listing was slow");
        assert_eq!(complete(&mut upkeep, 1002, seen(4, Recent)), [Audit]);
    }

    #[test]
    fn nothing_expires_before_an_audit_or_while_a_loss_is_not_repaired() {
        let mut upkeep = Upkeep::new(SECOND);
        upkeep.on_failure(Audit, SECOND..SECOND);
        assert_eq!(upkeep.next(SECOND, seen(1, Recent)), None);
        upkeep.on_success(Audit, seen(1, Recent), SECOND..SECOND);
        upkeep.on_failure(FullBackup, SECOND..SECOND);
        assert_eq!(upkeep.next(SECOND, seen(1, Missing)), None);
        assert_eq!(complete(&mut upkeep, 3, seen(1, Missing)), [FullBackup, Audit, Expiry]);
    }

    #[test]
    fn a_failed_expiry_is_retried_with_growing_pauses() {
        let (mut upkeep, situation) = (Upkeep::new(SECOND), seen(1, Recent));
        upkeep.on_success(Audit, situation, SECOND..SECOND);
        let attempts = (1..1200).filter(|second| {
            let now = *second * SECOND;
            upkeep.next(now, situation).inspect(|chore| upkeep.on_failure(*chore, now..now)) == Some(Expiry)
        });
        assert_eq!(Vec::from_iter(attempts), [1, 3, 7, 15, 31, 63, 127, 255, 511, 811, 1111]);
    }

    #[test]
    fn a_sweep_follows_a_change_of_the_directory_and_the_passing_of_time() {
        let mut upkeep = Upkeep::new(SECOND);
        let at = |version| Situation { directory: Some(version), ..seen(1, Recent) };
        assert_eq!(complete(&mut upkeep, 0, at(1)), [Audit, Expiry, Sweep]);
        assert_eq!(complete(&mut upkeep, 1, at(1)), []);
        assert_eq!(complete(&mut upkeep, 2, at(2)), [Sweep]);
        assert_eq!(complete(&mut upkeep, 22, at(2)), [Sweep]);
    }
}
