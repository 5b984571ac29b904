//! The source of all nondeterminism in a run: a sequence of choices that can be recorded, replayed and shrunk.
//!
//! A run draws a number at a [`Point`], which names the topic, the subject and the time. Zero is always the *calm* (default) choice: no
//! fault, no delay, no operation, the first alternative. So the nonzero choices, the [`Schedule`], describe a run, and shrinking sets
//! choices to zero. That requires that removing one choice leaves the others unchanged, so no counter spans the whole run. A message loss
//! is keyed by its link and time, and survives the removal of a crash elsewhere. The fifth fault stays the fifth when the fourth is removed
//! ([`Pace`]).
//!
//! The same world therefore serves random search ([`Seeded`]), coverage-guided fuzzing ([`FuzzBytes`]), shrinking and replay
//! ([`Recorded`]).

mod seeded;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use serde::{Deserialize, Serialize};

use kotoba_base::InsertAll as _;

pub use self::seeded::Seeded;
use crate::history::TrueTime;

macro_rules! topics {
    ($($pace:ident { $($(#[$doc:meta])* $name:ident,)* })*) => {
        /// What a choice decides.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Topic {
            $($($(#[$doc])* $name,)*)*
        }

        impl Topic {
            /// All topics.
            pub const ALL: &'static [Self] = &[$($(Self::$name,)*)*];

            /// How the topic's choices are keyed.
            #[must_use]
            pub const fn pace(self) -> Pace {
                match self {
                    $($(Self::$name => Pace::$pace,)*)*
                }
            }
        }
    };
}

topics! {
    Once {
        /// How the run is set up: sizes, limits, which faults there are and how often.
        Profile,
        /// Which hosts the liveness phase keeps healthy.
        Core,
    }
    Faults {
        /// Which fault comes next.
        Fault,
        /// The time until the next fault.
        FaultTime,
        /// The target of a fault.
        Victim,
        /// How links change.
        Link,
        /// Outages, pauses, stale completions, hints.
        Process,
        /// Disk faults.
        Disk,
        /// Clock faults.
        Clock,
        /// Membership changes.
        Members,
    }
    Clients {
        /// A client's operation.
        Client,
        /// When a client wakes next.
        ClientTime,
        /// Whether a client sends a request when it wakes.
        Asks,
        /// How many requests it sends at once.
        Burst,
        /// Whether it contacts a host other than the one that answered last.
        Stray,
        /// The host it contacts.
        Asked,
    }
    Moments {
        /// A replica's random seed.
        Seed,
        /// Whether a message is lost.
        Message,
        /// Whether a message is late.
        Late,
        /// Whether a message arrives twice.
        Repeat,
        /// Whether a message arrives once more, seconds later.
        Replay,
        /// A message's latency.
        Delay,
        /// When a flapping link toggles.
        Flap,
        /// What a crash does to a disk.
        Crash,
        /// How long a process stays down, or lives on with a failed disk.
        Down,
        /// Whether and when a host is notified that another one went down.
        Hearsay,
        /// Whether a process is killed around a certain message.
        Aim,
        /// Whether a process is killed around a certain write.
        AimAtWrite,
        /// The fault that immediately follows an election.
        Elected,
        /// Whether a completion from an earlier incarnation arrives during a write.
        Stale,
        /// Whether a snapshot can be built.
        Build,
        /// Disk latency.
        DiskTime,
        /// Whether a snapshot chunk is corrupted.
        Chunk,
        /// Whether a process's background work is delayed: applying, snapshots, completions.
        Tardy,
        /// The length of that delay.
        Scheduling,
        /// Whether a log is compacted, and how much is left.
        Compaction,
        /// How much padding a snapshot gets.
        Padding,
        /// Whether an operator is impatient, or asks twice.
        Operator,
        /// Whether an operator transfers leadership, and to whom.
        Transfer,
        /// Whether a read may use a lease.
        ReadMode,
    }
    Faults {
        /// Which entries are corrupted, and where.
        Spoil,
    }
    Moments {
        /// Whether a process is killed during a critical write, and in which of its disk operations.
        Tear,
        /// Whether voters restart while their lease promise to a leader is still valid.
        Promised,
        /// Whether nodes are removed from the routing table, and when others learn of it.
        Listed,
        /// Whether the leader of a hibernating group goes down.
        Silent,
        /// Which memory reservations are refused.
        Memory,
    }
}

/// What keys the choices of a topic, besides their subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Nothing: they are made once.
    Once,
    /// The number of earlier faults.
    Faults,
    /// The number of the client's earlier wake-ups.
    Clients,
    /// The simulated time.
    Moments,
}

impl Topic {
    /// Whether such choices are numerous and individually minor.
    const fn is_frequent(self) -> bool {
        matches!(
            self,
            Self::Message
                | Self::Late
                | Self::Repeat
                | Self::Replay
                | Self::Delay
                | Self::DiskTime
                | Self::Crash
                | Self::Tardy
                | Self::Scheduling
                | Self::Compaction
                | Self::Padding
        )
    }
}

/// The key of a choice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Point {
    /// What is decided.
    pub topic: Topic,
    /// The subject: a host, a client, a link, or 0.
    pub of: u32,
    /// When, by the topic's [`Pace`].
    pub turn: u32,
}

impl fmt::Debug for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{}/{}", self.topic, self.of, self.turn)
    }
}

/// A source of choices.
pub trait Source: fmt::Debug + Send {
    /// A number below `below`, which is at least 1. Zero is the calm choice.
    fn number(&mut self, point: Point, below: u64) -> u64;

    /// True in about `permille` of 1,000 cases; false is the calm choice.
    fn chance(&mut self, point: Point, permille: u32) -> bool {
        // Zero must mean false, so the range for true starts at 1.
        (1..=u64::from(permille)).contains(&self.number(point, 1_000))
    }

    /// Sets the current time.
    fn now(&mut self, now: TrueTime) {
        let _ = now;
    }

    /// A clone that makes the same choices from here on.
    fn boxed(&self) -> Box<dyn Source>;
}

impl Source for Box<dyn Source> {
    fn number(&mut self, point: Point, below: u64) -> u64 {
        (**self).number(point, below)
    }

    fn chance(&mut self, point: Point, permille: u32) -> bool {
        (**self).chance(point, permille)
    }

    fn now(&mut self, now: TrueTime) {
        (**self).now(now);
    }

    fn boxed(&self) -> Box<dyn Source> {
        (**self).boxed()
    }
}

/// When a client first wakes.
pub(crate) const fn first_wake(client: u32) -> TrueTime {
    client as TrueTime * 1_000_000
}

/// Draws choices from a [`Source`]. A clone continues with the same choices.
#[derive(Debug)]
pub struct Chooser {
    source: Box<dyn Source>,
    moment: u32,
    faults: u32,
    clients: Vec<u32>,
}

/// The width of a time bucket for [`Pace::Moments`]. A change elsewhere that shifts events within a bucket leaves their choices unchanged.
const MOMENT_NANOS: TrueTime = 10_000_000;
/// When the first fault is due.
pub const FIRST_FAULT: TrueTime = 1_000_000_000;
/// Clients whose turns are counted.
const CLIENTS_MAX: usize = 1_024;

impl Clone for Chooser {
    fn clone(&self) -> Self {
        let Self { source, moment, faults, clients } = self;
        Self { source: source.boxed(), moment: *moment, faults: *faults, clients: clients.clone() }
    }
}

impl Chooser {
    /// A chooser that draws from `source`.
    pub fn new(source: impl Source + 'static) -> Self {
        Self { source: Box::new(source), moment: 0, faults: 0, clients: Vec::new() }
    }

    /// A chooser that always makes the calm choice.
    #[must_use]
    pub fn calm() -> Self {
        Self::new(Recorded::new(&Schedule::default()))
    }

    /// Sets the current time.
    pub fn now(&mut self, now: TrueTime) {
        self.moment = u32::try_from(now / MOMENT_NANOS).unwrap_or(u32::MAX);
        self.source.now(now);
    }

    /// Advances the fault counter when a fault is due.
    pub fn next_turn_of_faults(&mut self) {
        self.faults += 1;
    }

    /// Advances a client's counter when it wakes.
    pub fn next_turn_of_client(&mut self, client: u32) {
        let at = client as usize;
        if at >= self.clients.len() && at < CLIENTS_MAX {
            self.clients.resize(at + 1, 0);
        }
        if let Some(turn) = self.clients.get_mut(at) {
            *turn += 1;
        }
    }

    fn point(&self, topic: Topic, of: u32) -> Point {
        let turn = match topic.pace() {
            Pace::Once => 0,
            Pace::Faults => self.faults,
            Pace::Clients => self.clients.get(of as usize).copied().unwrap_or(0),
            Pace::Moments => self.moment,
        };
        Point { topic, of, turn }
    }

    /// A number below `below`, or zero if there is nothing to choose.
    pub fn below(&mut self, topic: Topic, of: u32, below: u64) -> u64 {
        if below <= 1 {
            return 0;
        }
        let number = self.source.number(self.point(topic, of), below);
        assert!(number < below, "a source keeps to its bound");
        number
    }

    /// True in about `permille` of 1,000 cases; false is the calm choice.
    pub fn chance(&mut self, topic: Topic, of: u32, permille: u32) -> bool {
        permille > 0 && self.source.chance(self.point(topic, of), permille)
    }

    /// An element of `list`; the first is the calm choice.
    pub fn one_of<T: Copy>(&mut self, topic: Topic, of: u32, list: &[T]) -> T {
        let at = self.below(topic, of, list.len() as u64);
        list[usize::try_from(at).expect("below a length")]
    }
}

/// Choices from a fuzzer's bytes; calm ones when they are used up.
///
/// Frequent, minor choices (message faults, disk latency, which sectors survive a crash, delays) are read from the end of the input, all
/// others from its start. So one byte more or less for a delay does not shift the faults of processes and links, and splicing two inputs is
/// meaningful.
#[derive(Clone, Debug)]
pub struct FuzzBytes {
    bytes: Arc<[u8]>,
    /// Bytes consumed from the start, and from the end.
    read: (usize, usize),
}

impl FuzzBytes {
    /// A source that reads its choices from `bytes`.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Self {
        Self { bytes: bytes.into(), read: (0, 0) }
    }

    /// The next byte for a topic, or zero.
    fn byte(&mut self, topic: Topic) -> u64 {
        let (front, back) = self.read;
        if front + back >= self.bytes.len() {
            return 0;
        }
        let at = if topic.is_frequent() {
            self.read.1 += 1;
            self.bytes.len() - 1 - back
        } else {
            self.read.0 += 1;
            front
        };
        u64::from(self.bytes[at])
    }
}

/// The number of values that one byte can choose between.
const BYTE: u64 = 256;

impl Source for FuzzBytes {
    /// Consumes one byte. In a larger range it picks one of 256 evenly spaced numbers.
    fn number(&mut self, point: Point, below: u64) -> u64 {
        let byte = self.byte(point.topic);
        if below <= BYTE { byte % below } else { byte * (below / BYTE) }
    }

    fn chance(&mut self, point: Point, permille: u32) -> bool {
        let odds = (u64::from(permille) * BYTE / 1_000).max(1);
        (1..=odds).contains(&self.byte(point.topic))
    }

    fn boxed(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}

/// A choice that is not the calm one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Choice {
    /// The choice's key.
    #[serde(flatten)]
    pub point: Point,
    /// Its ordinal among the choices at that point, from 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub nth: u32,
    /// The number chosen.
    pub number: u64,
}

fn is_zero(nth: &u32) -> bool {
    *nth == 0
}

/// All choices of a run that are not calm ones.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Schedule {
    /// In the order they were made.
    pub choices: Vec<Choice>,
}

impl Schedule {
    /// Whether all choices are calm.
    #[must_use]
    pub const fn is_calm(&self) -> bool {
        self.choices.is_empty()
    }
}

/// Replays a schedule, and makes the calm choice everywhere else.
#[derive(Clone, Debug)]
pub struct Recorded {
    numbers: Arc<BTreeMap<(Point, u32), u64>>,
    asked: Asked,
}

/// Counts the draws at each point. Turns never repeat, so only the latest turn of each is kept.
#[derive(Clone, Debug, Default)]
struct Asked {
    /// By `of` and then topic, where `of` is below [`Self::DENSE`].
    dense: Vec<(u32, u32)>,
    sparse: BTreeMap<(Topic, u32), (u32, u32)>,
}

impl Asked {
    const DENSE: u32 = 256;

    /// Returns the ordinal of the next choice at this point.
    fn next(&mut self, point: Point) -> u32 {
        let (turn, next) = if point.of < Self::DENSE {
            let at = point.of as usize * Topic::ALL.len() + point.topic as usize;
            if at >= self.dense.len() {
                self.dense.resize(at + 1, (0, 0));
            }
            &mut self.dense[at]
        } else {
            self.sparse.entry((point.topic, point.of)).or_default()
        };
        if *turn != point.turn {
            (*turn, *next) = (point.turn, 0);
        }
        *next += 1;
        *next - 1
    }
}

impl Recorded {
    /// A source that replays `schedule`.
    #[must_use]
    pub fn new(schedule: &Schedule) -> Self {
        let numbers = schedule.choices.iter().map(|choice| ((choice.point, choice.nth), choice.number));
        Self { numbers: Arc::new(numbers.insert_all()), asked: Asked::default() }
    }
}

impl Source for Recorded {
    fn number(&mut self, point: Point, below: u64) -> u64 {
        let nth = self.asked.next(point);
        let number = self.numbers.get(&(point, nth)).copied().unwrap_or(0);
        // A bound may have shrunk with the schedule.
        number.min(below - 1)
    }

    fn boxed(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}

/// Records the choices of another source. Clones share the recording.
#[derive(Debug)]
pub struct Recorder {
    source: Box<dyn Source>,
    now: TrueTime,
    asked: Asked,
    notes: Notes,
}

/// The recording of a [`Recorder`].
#[derive(Clone, Debug, Default)]
pub struct Notes(Arc<Mutex<Vec<(TrueTime, Choice)>>>);

impl Notes {
    /// The choices recorded so far.
    #[must_use]
    pub fn schedule(&self) -> Schedule {
        Schedule { choices: self.timed().into_iter().map(|(_, choice)| choice).collect() }
    }

    /// The choices recorded so far, with their times.
    #[must_use]
    pub fn timed(&self) -> Vec<(TrueTime, Choice)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Recorder {
    /// Records the choices of `source`.
    pub fn new(source: impl Source + 'static) -> (Self, Notes) {
        let notes = Notes::default();
        (Self { source: Box::new(source), now: 0, asked: Asked::default(), notes: notes.clone() }, notes)
    }

    fn note(&mut self, point: Point, number: u64) {
        let nth = self.asked.next(point);
        if number != 0 {
            let mut choices = self.notes.0.lock().unwrap_or_else(PoisonError::into_inner);
            choices.push((self.now, Choice { point, nth, number }));
        }
    }
}

impl Source for Recorder {
    fn number(&mut self, point: Point, below: u64) -> u64 {
        let number = self.source.number(point, below);
        self.note(point, number);
        number
    }

    fn chance(&mut self, point: Point, permille: u32) -> bool {
        let yes = self.source.chance(point, permille);
        self.note(point, u64::from(yes));
        yes
    }

    fn now(&mut self, now: TrueTime) {
        self.now = now;
        self.source.now(now);
    }

    fn boxed(&self) -> Box<dyn Source> {
        let Self { source, now, asked, notes } = self;
        Box::new(Self { source: source.boxed(), now: *now, asked: asked.clone(), notes: notes.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(chooser: &mut Chooser) -> Vec<u64> {
        (0..50)
            .map(|at| {
                let of = at % 3;
                let number = chooser.below(Topic::Delay, of, 1 + u64::from(at) * 1_000);
                number + u64::from(chooser.chance(Topic::Message, of, 300))
            })
            .collect()
    }

    #[test]
    fn a_seed_always_means_the_same_choices() {
        let first = ask(&mut Chooser::new(Seeded::new(7)));
        assert_eq!(first, ask(&mut Chooser::new(Seeded::new(7))));
        assert_ne!(first, ask(&mut Chooser::new(Seeded::new(8))));
        let mut source = Seeded::new(7);
        let point = Point { topic: Topic::Delay, of: 0, turn: 0 };
        // Pinned: a change makes every recorded seed stale.
        assert_eq!([0; 4].map(|_| source.number(point, 1_000_000)), GOLDEN);
    }

    const GOLDEN: [u64; 4] = [329_585, 134_740, 695_341, 668_964];

    #[test]
    fn a_new_draw_leaves_other_choices_alone() {
        let mut chooser = Chooser::new(Seeded::new(7));
        chooser.below(Topic::Disk, 0, 10);
        chooser.below(Topic::Delay, 3, 10);
        assert_eq!(ask(&mut chooser), ask(&mut Chooser::new(Seeded::new(7))));
    }

    #[test]
    fn a_recorded_run_repeats_the_one_it_was_recorded_from() {
        let (recorder, notes) = Recorder::new(Seeded::new(3));
        let answers = ask(&mut Chooser::new(recorder));
        assert_eq!(answers, ask(&mut Chooser::new(Recorded::new(&notes.schedule()))));
    }

    #[test]
    fn an_empty_schedule_is_calm() {
        assert!(
            ask(&mut Chooser::new(Recorded::new(&Schedule::default()))).iter().all(|&number| number == 0)
        );
        assert!(ask(&mut Chooser::new(FuzzBytes::new(&[]))).iter().all(|&number| number == 0));
    }

    #[test]
    fn a_byte_more_for_delays_leaves_the_rest_alone() {
        let faults = |bytes: &[u8]| {
            let mut chooser = Chooser::new(FuzzBytes::new(bytes));
            let mut faults = Vec::new();
            for _ in 0..20 {
                faults.push(chooser.below(Topic::Process, 0, 1_000_000));
                let _delay = chooser.below(Topic::Delay, 1, 1_000);
            }
            faults
        };
        let bytes: Vec<u8> = (1..=60).collect();
        let more = [&bytes[..], &[7]].concat();
        assert_eq!(faults(&bytes), faults(&more));
        assert!(faults(&bytes).iter().all(|&number| (1..1_000_000).contains(&number)));
    }

    #[test]
    fn a_chance_keeps_its_odds() {
        let mut chooser = Chooser::new(Seeded::new(1));
        let hits = (0..10_000).filter(|_| chooser.chance(Topic::Message, 0, 250)).count();
        assert!((2_300..2_700).contains(&hits), "{hits} of 10,000 at 250 permille");
        assert!(!(0..1_000).any(|_| chooser.chance(Topic::Message, 0, 0)));
    }

    #[test]
    fn a_choice_stays_what_it_is_when_others_are_taken_out() {
        // Two clients wake in turn and draw different amounts; message losses are keyed by time.
        let run = |chooser: &mut Chooser| {
            let mut seen = Vec::new();
            for step in 0..40_u32 {
                chooser.now(u64::from(step) * 25_000_000);
                let client = step % 2;
                chooser.next_turn_of_client(client);
                for at in 0..=chooser.below(Topic::Burst, client, 3) {
                    seen.push((step, at, chooser.below(Topic::Client, client, 100)));
                }
                seen.push((step, 9, u64::from(chooser.chance(Topic::Message, client, 500))));
            }
            seen.retain(|(_, _, number)| *number != 0);
            seen
        };
        let (recorder, notes) = Recorder::new(Seeded::new(5));
        let all = run(&mut Chooser::new(recorder));
        let mut schedule = notes.schedule();
        schedule.choices.retain(|choice| choice.point.turn > 10 && choice.point.topic != Topic::Burst);
        let some = run(&mut Chooser::new(Recorded::new(&schedule)));
        assert!(!some.is_empty() && some.len() < all.len());
        assert!(some.iter().all(|one| all.contains(one)), "{some:?} is no part of {all:?}");
    }
}
