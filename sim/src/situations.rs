//! What really happened in a run: a run that exercised nothing proves nothing.

use std::collections::BTreeMap;

use kotoba_base::InsertAll as _;

macro_rules! situations {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// Something worth counting.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Situation {
            $($(#[$doc])* $name,)*
        }

        impl Situation {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Its name in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            /// Whether it is a fault that the simulator makes, not something that follows from one.
            #[must_use]
            pub const fn is_fault(self) -> bool {
                matches!(
                    self,
                    Self::Crashed
                        | Self::CrashedWriting
                        | Self::DiedAlone
                        | Self::Outage
                        | Self::Paused
                        | Self::Wiped
                        | Self::DiskFull
                        | Self::DiskStalled
                        | Self::FlushFailed
                        | Self::Damaged
                        | Self::Misdirected
                        | Self::Spoilt
                        | Self::SpoiltTogether
                        | Self::HarmedTogether
                        | Self::ClockJumped
                        | Self::Partitioned
                        | Self::Deposed
                        | Self::Flapping
                        | Self::ConnectionsBroken
                        | Self::AnswersLost
                        | Self::BuildFailed
                        | Self::PromiseDamaged
                        | Self::BrokenAlive
                        | Self::Clogged
                        | Self::MessageLost
                        | Self::MessageRepeated
                        | Self::MessageOvertaken
                        | Self::StaleCompletion
                        | Self::TornSegment
                        | Self::TornTerm
                        | Self::PromisesBroken
                        | Self::ClosedAhead
                        | Self::ClosedUnderLoad
                        | Self::Unlisted
                        | Self::EndedSilently
                        | Self::Forgotten
                        | Self::Late
                        | Self::CoordinatorDied
                )
            }
        }
    };
}

situations! {
    /// A leader without work announced a silence.
    Rested = "beats-before-a-silence",
    /// A replica was elected.
    Elected = "elections",
    /// A leader stepped down.
    SteppedDown = "leaders-stepped-down",
    /// An entry was committed.
    Committed = "entries-committed",
    /// A write was answered.
    WriteAnswered = "writes-answered",
    /// A read was answered.
    ReadAnswered = "reads-answered",
    /// A leader with a lease was asked for a read that may rest on it.
    ReadByLease = "reads-by-lease",
    /// A new leader read by a lease it had inherited, beside entries in limbo.
    ReadInherited = "reads-by-inherited-lease",
    /// A follower was told at which index it may serve a read.
    ReadAtFollower = "reads-at-followers",
    /// A client asked again, because it had no answer.
    Retried = "requests-retried",
    /// A client gave up on an operation.
    GivenUp = "requests-given-up",
    /// A request stood in the log twice.
    Repeated = "requests-repeated-in-the-log",
    /// A request was refused because its client was done with it.
    RefusedAsOver = "requests-refused-as-over",
    /// A client used an id for another operation.
    IdReused = "ids-reused",
    /// A log was truncated.
    Truncated = "truncations",
    /// A proposal was lost with its leader.
    ProposalLost = "proposals-lost",
    /// A proposal was refused as busy.
    RefusedBusy = "proposals-refused-busy",
    /// A snapshot was built.
    SnapshotBuilt = "snapshots-built",
    /// A follower sent another a part of a snapshot in the leader's place.
    SnapshotDelegated = "snapshot-parts-sent-by-followers",
    /// A snapshot was installed.
    SnapshotInstalled = "snapshots-installed",
    /// A witness was told where the log begins.
    WitnessMovedOn = "witnesses-told-where-the-log-begins",
    /// A restart finished an installation that a crash had interrupted.
    InstallFinished = "snapshot-installs-finished-by-restart",
    /// A log was purged.
    Purged = "purges",
    /// Entries were read back from disk to be sent or applied.
    ReadFromDisk = "entries-read-from-disk",
    /// Entries could not be gathered.
    GatherFailed = "gathers-failed",
    /// A change of members was appended.
    MembersChanged = "member-changes",
    /// Several voters were changed at once.
    JointChange = "member-changes-joint",
    /// A change of members was refused.
    MembersRefused = "member-changes-refused",
    /// A change of members was taken back by a truncation.
    MembersRolledBack = "member-changes-rolled-back",
    /// A leader was to hand leadership over, and stepped down.
    HandedOver = "leaderships-handed-over",
    /// A leader was to hand leadership over, and leads on.
    KeptLeadership = "leaderships-kept",
    /// A process was killed.
    Crashed = "crashes",
    /// A process was killed while its disk was writing.
    CrashedWriting = "crashes-inside-disk-operations",
    /// A process died and its machine lived on: what was not flushed is still read.
    DiedAlone = "crashes-of-the-process-alone",
    /// Every process was killed at once.
    Outage = "outages-of-a-majority",
    /// A restart cut a torn tail.
    TornTail = "torn-tails-cut",
    /// A restart kept a batch that had not been reported.
    UnreportedKept = "unreported-batches-kept",
    /// A process stood still.
    Paused = "pauses",
    /// A data directory was lost.
    Wiped = "directories-wiped",
    /// A disk was full.
    DiskFull = "disks-full",
    /// A disk stalled.
    DiskStalled = "disk-stalls",
    /// A flush failed.
    FlushFailed = "flushes-failed",
    /// A bit flipped, or a sector became unreadable.
    Damaged = "damages",
    /// A write went elsewhere: one place lacks it, another one lost what it held.
    Misdirected = "writes-misdirected",
    /// A disk was harmed before what another one had lost was made good.
    HarmedTogether = "disks-harmed-together",
    /// What is in an entry was spoilt on a disk.
    Spoilt = "entries-spoilt",
    /// Entries were spoilt on several disks before any was back.
    SpoiltTogether = "entries-spoilt-together",
    /// A replica had back from others all that its disk had spoilt.
    Mended = "disks-mended",
    /// A restart found and named damage.
    DamageFound = "damages-found",
    /// A clock jumped.
    ClockJumped = "clock-jumps",
    /// A link was cut.
    Partitioned = "partitions",
    /// A leader's followers were told that it is gone.
    Deposed = "leaders-deposed",
    /// The answers of one follower were lost for a while.
    AnswersLost = "answers-lost",
    /// A snapshot could not be built.
    BuildFailed = "snapshot-builds-failed",
    /// One copy of a term or vote was damaged.
    PromiseDamaged = "promises-damaged",
    /// A host outside the core was broken and not dead.
    BrokenAlive = "hosts-broken-alive",
    /// A link was clogged and released.
    Clogged = "links-clogged",
    /// A message was lost.
    MessageLost = "messages-lost",
    /// A link opened and closed again and again.
    Flapping = "links-flapping",
    /// A node was told that a connection was closed, or stood for election without a reason.
    ConnectionsBroken = "connections-broken",
    /// A message arrived twice.
    MessageRepeated = "messages-repeated",
    /// A message overtook another one.
    MessageOvertaken = "messages-late",
    /// A completion was reported twice, or from an earlier life.
    StaleCompletion = "stale-completions",
    /// A piece of work was late.
    Late = "late-work",
    /// A process was killed inside the write that begins a segment.
    TornSegment = "crashes-while-a-segment-begins",
    /// A process was killed inside a write that holds a term and entries of it.
    TornTerm = "crashes-inside-a-term-and-its-entries",
    /// The voters of a leader restarted within what they had promised it.
    PromisesBroken = "restarts-within-lease-promises",
    /// A connection was reported as closed ahead of what had come over it.
    ClosedAhead = "connections-closed-ahead-of-an-answer",
    /// A connection was reported as closed while its window was full.
    ClosedUnderLoad = "connections-closed-with-full-windows",
    /// A node was no longer listed.
    Unlisted = "nodes-no-longer-listed",
    /// A node ended while a group that it led hibernated, and nobody asked for anything.
    EndedSilently = "leaders-lost-while-hibernating",
    /// What was spoilt on one disk was forgotten by all others.
    Forgotten = "spoilt-entries-forgotten-by-others",
    /// A replica began with a damaged log.
    BeganDamaged = "replicas-started-damaged",
    /// A leader noticed that a disk had lost what it had acknowledged.
    LossNoticed = "lost-acknowledgements-noticed",
    /// A transaction committed.
    TransactionCommitted = "transactions-committed",
    /// A transaction was aborted.
    TransactionAborted = "transactions-aborted",
    /// A reader found a row locked.
    LockedRowRead = "locked-rows-read",
    /// The locks of a transaction were removed by somebody who met them.
    LocksRemoved = "locks-removed",
    /// A coordinator died with its transaction under way.
    CoordinatorDied = "coordinators-died",
    /// An edge was written while its target was deleted.
    EdgeRefused = "edges-refused-after-the-write",
    /// The search found a sequential explanation of a run's history.
    Explained = "histories-explained",
    /// The search for a sequential explanation took too long: it says nothing.
    Unexplained = "histories-not-decided",
}

impl Situation {
    /// The number of full-length world runs from which never meeting the situation is a failure.
    ///
    /// At the share of seeds measured to meet it, so many runs meet it 30 times or more. Even at half that share, fewer than
    /// one batch in a million misses it by chance.
    #[must_use]
    pub const fn expected_within(self) -> Option<u64> {
        match self {
            // Only some machines compare what is asked under an id, and every search should come to an end.
            Self::Unexplained | Self::IdReused => None,
            // Only transactions have them.
            Self::TransactionCommitted
            | Self::TransactionAborted
            | Self::LockedRowRead
            | Self::LocksRemoved
            | Self::CoordinatorDied
            | Self::EdgeRefused => None,
            // 0.36% of seeds.
            Self::ReadInherited => Some(10_000),
            // 1.5% to 5% of seeds.
            Self::Misdirected
            | Self::TornSegment
            | Self::BeganDamaged
            | Self::DamageFound
            | Self::MembersRolledBack
            | Self::InstallFinished => Some(2_000),
            // 5% to 15% of seeds.
            Self::TornTerm
            | Self::PromisesBroken
            | Self::SpoiltTogether
            | Self::ClosedUnderLoad
            | Self::Forgotten
            | Self::HarmedTogether
            | Self::Mended
            | Self::Spoilt
            | Self::GatherFailed
            | Self::ProposalLost
            | Self::LossNoticed => Some(1_000),
            _ => Some(200),
        }
    }
}

/// Faults of the world that are counted like a [`Situation`], which is exhaustive and cannot grow.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Probe {
    LogForked,
    FaultInRepair,
    DelayedAcrossTerms,
}

impl Probe {
    /// Their names in reports, and the number of full-length runs from which each is required.
    pub(crate) const EXPECTED: [(&str, u64); 3] = [
        ("faults-on-forked-logs", 200),
        ("faults-during-repair", 1_000),
        ("messages-delayed-across-terms", 1_000),
    ];
}

/// How often each situation was met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Situations([u64; Situation::ALL.len() + Probe::EXPECTED.len()]);

impl Default for Situations {
    fn default() -> Self {
        Self([0; _])
    }
}

impl Situations {
    /// Counts one.
    pub fn count(&mut self, situation: Situation) {
        self.0[situation as usize] += 1;
        crate::feedback::visit(situation as u64);
    }

    pub(crate) fn note(&mut self, probe: Probe) {
        self.0[Situation::ALL.len() + probe as usize] += 1;
    }

    /// How often it was met.
    #[must_use]
    pub fn of(&self, situation: Situation) -> u64 {
        self.0[situation as usize]
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (mine, theirs) in self.0.iter_mut().zip(other.0) {
            *mine += theirs;
        }
    }

    /// Faults by name.
    #[must_use]
    pub fn faults(&self) -> BTreeMap<&'static str, u64> {
        let probes = Probe::EXPECTED.iter().zip(&self.0[Situation::ALL.len()..]);
        self.named(Situation::is_fault)
            .into_iter()
            .chain(probes.map(|((name, _), count)| (*name, *count)))
            .insert_all()
    }

    /// What was met besides faults, by name.
    #[must_use]
    pub fn met(&self) -> BTreeMap<&'static str, u64> {
        self.named(|situation| !situation.is_fault())
    }

    fn named(&self, chosen: impl Fn(Situation) -> bool) -> BTreeMap<&'static str, u64> {
        let chosen = Situation::ALL.iter().copied().filter(|situation| chosen(*situation));
        chosen.map(|situation| (situation.name(), self.of(situation))).insert_all()
    }
}
