//! Coverage counters for the situations that a run reached. A run that exercised nothing proves nothing.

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
            /// All situations.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Its name in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            /// Whether it is an injected fault, as opposed to a consequence of one.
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
    /// An idle leader announced hibernation.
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
    /// A leader with a lease received a read that may use it.
    ReadByLease = "reads-by-lease",
    /// A new leader served a read on an inherited lease, while it had entries in limbo.
    ReadInherited = "reads-by-inherited-lease",
    /// A follower received a read index.
    ReadAtFollower = "reads-at-followers",
    /// A client retried an unanswered request.
    Retried = "requests-retried",
    /// A client gave up on an operation.
    GivenUp = "requests-given-up",
    /// A request appeared in the log twice.
    Repeated = "requests-repeated-in-the-log",
    /// A request was refused because its client had already acknowledged it.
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
    /// A follower sent a snapshot chunk to another on the leader's behalf.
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
    /// The entries for a message could not be read.
    GatherFailed = "gathers-failed",
    /// A configuration change was appended.
    MembersChanged = "member-changes",
    /// Several voters were changed at once, by joint consensus.
    JointChange = "member-changes-joint",
    /// A configuration change was refused.
    MembersRefused = "member-changes-refused",
    /// A truncation rolled back a configuration change.
    MembersRolledBack = "member-changes-rolled-back",
    /// A leadership transfer ended with the leader stepping down.
    HandedOver = "leaderships-handed-over",
    /// A leadership transfer ended with the leader still in office.
    KeptLeadership = "leaderships-kept",
    /// A process was killed.
    Crashed = "crashes",
    /// A process was killed while its disk was writing.
    CrashedWriting = "crashes-inside-disk-operations",
    /// A process died without its machine, so unflushed data is still readable.
    DiedAlone = "crashes-of-the-process-alone",
    /// Every process was killed at once.
    Outage = "outages-of-a-majority",
    /// A restart cut a torn tail.
    TornTail = "torn-tails-cut",
    /// A restart kept a batch that had not been reported.
    UnreportedKept = "unreported-batches-kept",
    /// A process was paused.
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
    /// A write was misdirected: its target lacks it, and another location was overwritten.
    Misdirected = "writes-misdirected",
    /// A disk was damaged before another disk's loss was repaired.
    HarmedTogether = "disks-harmed-together",
    /// An entry's payload was corrupted on a disk.
    Spoilt = "entries-spoilt",
    /// Entries were corrupted on several disks before any was repaired.
    SpoiltTogether = "entries-spoilt-together",
    /// A replica refetched all its corrupted entries from its peers.
    Mended = "disks-mended",
    /// A restart detected and reported damage.
    DamageFound = "damages-found",
    /// A clock jumped.
    ClockJumped = "clock-jumps",
    /// A link was cut.
    Partitioned = "partitions",
    /// A leader's followers were told that it is gone.
    Deposed = "leaders-deposed",
    /// One follower's replies were lost for a while.
    AnswersLost = "answers-lost",
    /// A snapshot could not be built.
    BuildFailed = "snapshot-builds-failed",
    /// One copy of a term or vote was damaged.
    PromiseDamaged = "promises-damaged",
    /// A host outside the healthy core was faulty but still running.
    BrokenAlive = "hosts-broken-alive",
    /// A link was clogged and released.
    Clogged = "links-clogged",
    /// A message was lost.
    MessageLost = "messages-lost",
    /// A link opened and closed again and again.
    Flapping = "links-flapping",
    /// A node was notified that a connection closed, or was told to campaign.
    ConnectionsBroken = "connections-broken",
    /// A message arrived twice.
    MessageRepeated = "messages-repeated",
    /// A message overtook another one.
    MessageOvertaken = "messages-late",
    /// A completion was reported twice, or came from an earlier incarnation.
    StaleCompletion = "stale-completions",
    /// Background work was delayed.
    Late = "late-work",
    /// A process was killed inside the write that begins a segment.
    TornSegment = "crashes-while-a-segment-begins",
    /// A process was killed inside a write that holds a term and entries of it.
    TornTerm = "crashes-inside-a-term-and-its-entries",
    /// A leader's voters restarted while their lease promises were still valid.
    PromisesBroken = "restarts-within-lease-promises",
    /// A node was removed from the routing table.
    Unlisted = "nodes-no-longer-listed",
    /// The leader of a hibernating group went down while clients were idle.
    EndedSilently = "leaders-lost-while-hibernating",
    /// An entry that was corrupted on one disk was compacted away on all others.
    Forgotten = "spoilt-entries-forgotten-by-others",
    /// A replica started with a damaged log.
    BeganDamaged = "replicas-started-damaged",
    /// A leader noticed that a disk had lost what it had acknowledged.
    LossNoticed = "lost-acknowledgements-noticed",
    /// A transaction committed.
    TransactionCommitted = "transactions-committed",
    /// A transaction was aborted.
    TransactionAborted = "transactions-aborted",
    /// A reader found a row locked.
    LockedRowRead = "locked-rows-read",
    /// A transaction's locks were resolved by another that ran into them.
    LocksRemoved = "locks-removed",
    /// A coordinator died with its transaction under way.
    CoordinatorDied = "coordinators-died",
    /// An edge was written while its target was deleted.
    EdgeRefused = "edges-refused-after-the-write",
    /// A statement or a commit was refused a memory reservation.
    MemoryRefused = "reservations-refused",
    /// A transaction was refused, although a concurrent write had changed none of its results.
    AbortedNeedlessly = "needless-aborts",
    /// A database switched to a new layout.
    Repartitioned = "databases-repartitioned",
    /// An automatic repartitioning began.
    Split = "databases-split",
    /// The copy of a branch was completed.
    Branched = "databases-branched",
    /// A partition of a branch was founded with the rows of its source.
    Cloned = "partitions-cloned",
    /// A database took the place of another.
    Replaced = "databases-replaced",
    /// A dropped database was deleted.
    DatabasePurged = "databases-purged",
    /// An erasure was acknowledged.
    Erased = "erasures",
    /// An archived time was restored and compared.
    ArchiveRestored = "archived-times-restored",
    /// An object of an archive was deleted, because it had expired.
    ArchiveExpired = "archived-objects-expired",
    /// The checker found a linearization of the run's history.
    Explained = "histories-explained",
    /// The linearizability check ran out of steps without a verdict.
    Unexplained = "histories-not-decided",
}

impl Situation {
    /// The number of full-length runs of the fast engine from which never reaching the situation is a failure.
    ///
    /// At its measured rate, that many runs reach it 30 times or more. Even at half that rate, fewer than one batch in a million misses it
    /// by chance.
    #[must_use]
    pub const fn expected_within(self) -> Option<u64> {
        match self {
            // Only some machines detect reused ids, and every linearizability check should finish.
            Self::Unexplained | Self::IdReused => None,
            // Only transactions have them.
            Self::TransactionCommitted
            | Self::TransactionAborted
            | Self::LockedRowRead
            | Self::LocksRemoved
            | Self::CoordinatorDied
            | Self::EdgeRefused
            | Self::AbortedNeedlessly
            | Self::MemoryRefused => None,
            // Only `databases` has them.
            Self::Repartitioned
            | Self::Split
            | Self::Branched
            | Self::Cloned
            | Self::Replaced
            | Self::DatabasePurged
            | Self::Erased
            | Self::ArchiveRestored
            | Self::ArchiveExpired => None,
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
    FaultInRepair,
    DelayedAcrossTerms,
}

impl Probe {
    /// Their names in reports, and the number of full-length runs from which each is required.
    pub(crate) const EXPECTED: [(&str, u64); 2] =
        [("faults-during-repair", 1_000), ("messages-delayed-across-terms", 1_000)];
}

/// How often each situation occurred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Situations([u64; Situation::ALL.len() + Probe::EXPECTED.len()]);

impl Default for Situations {
    fn default() -> Self {
        Self([0; _])
    }
}

impl Situations {
    /// Counts one occurrence.
    pub fn count(&mut self, situation: Situation) {
        self.0[situation as usize] += 1;
    }

    pub(crate) fn note(&mut self, probe: Probe) {
        self.0[Situation::ALL.len() + probe as usize] += 1;
    }

    /// How often a situation occurred.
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

    /// The counts of all situations other than faults, by name.
    #[must_use]
    pub fn met(&self) -> BTreeMap<&'static str, u64> {
        self.named(|situation| !situation.is_fault())
    }

    fn named(&self, chosen: impl Fn(Situation) -> bool) -> BTreeMap<&'static str, u64> {
        let chosen = Situation::ALL.iter().copied().filter(|situation| chosen(*situation));
        chosen.map(|situation| (situation.name(), self.of(situation))).insert_all()
    }
}
