//! Step-by-step tests of commits. The simulator runs them under faults.

use alloc::{collections::BTreeMap, vec, vec::Vec};

use super::*;

const PRIMARY: GroupId = GroupId(1);
const SECONDARY: GroupId = GroupId(2);

fn attempt(age: u64) -> Attempt {
    Attempt { age: Timestamp(age), coordinator: 1, number: age }
}

type Commit = Coordinator<u32, u32>;

fn no_reads() -> ReadKeys {
    ReadKeys { predicates: Predicates::default(), properties: PropertySet::All }
}

fn commit(partitions: &[GroupId], reads: Option<ReadKeys>) -> Commit {
    let writes =
        partitions.iter().map(|partition| (*partition, vec![partition.0])).collect::<BTreeMap<_, _>>();
    let reads = reads.map(LocalReads::Keys);
    Coordinator::new(Plan { attempt: attempt(5), from: Timestamp(5), primary: PRIMARY, writes, reads })
}

/// The entries that the coordinator proposes now, and their partitions.
fn proposed(commit: &mut Commit) -> Vec<(u64, GroupId, Entry<u32, u32>)> {
    let mut proposed = Vec::new();
    while let Some(output) = commit.poll_output() {
        let Output::Propose(Request { number, to, entry }) = output else { panic!("{output:?}") };
        proposed.push((number, to, entry));
    }
    proposed
}

fn only(commit: &mut Commit) -> (u64, GroupId, Entry<u32, u32>) {
    let [one] = proposed(commit).try_into().expect("one entry");
    one
}

#[test]
fn the_commit_timestamp_is_allocated_after_all_partitions_are_locked() {
    let mut commit = commit(&[PRIMARY, SECONDARY], None);
    let holder = Holder { attempt: attempt(5), primary: PRIMARY };
    for partition in [PRIMARY, SECONDARY] {
        let (number, to, entry) = only(&mut commit);
        assert_eq!((to, entry), (partition, Entry::Lock { holder, writes: vec![partition.0] }));
        commit.on_outcome(number, Outcome::Locked);
    }
    assert!(matches!(commit.poll_output(), Some(Output::AllocateTimestamp)));
    let at = Timestamp(9);
    commit.on_timestamp(at);
    assert!(matches!(commit.poll_output(), Some(Output::Validate(Timestamp(9)))));
    commit.on_validated(true);
    let (number, to, entry) = only(&mut commit);
    assert_eq!((to, entry), (PRIMARY, Entry::Commit { attempt: attempt(5), at, others: vec![SECONDARY] }));
    commit.on_outcome(number, Outcome::Decided(Some(at)));
    assert!(matches!(commit.poll_output(), Some(Output::Answer(Some(Timestamp(9))))));
    let (number, to, entry) = only(&mut commit);
    assert_eq!((to, entry), (SECONDARY, Entry::Finish { attempt: attempt(5), decision: Some(at) }));
    commit.on_outcome(number, Outcome::Done);
    // Only now may the primary delete the record.
    let (number, to, entry) = only(&mut commit);
    assert_eq!((to, entry), (PRIMARY, Entry::Forget(attempt(5))));
    commit.on_outcome(number, Outcome::Done);
    assert!(commit.has_ended());
}

#[test]
fn a_younger_lock_holder_is_aborted_and_an_older_one_wins() {
    let mut commit = commit(&[PRIMARY], None);
    let (lock, _, first) = only(&mut commit);
    let younger = Holder { attempt: attempt(7), primary: SECONDARY };
    commit.on_outcome(lock, Outcome::Met(younger));
    let (number, to, entry) = only(&mut commit);
    assert_eq!((to, entry), (SECONDARY, Entry::Abort(attempt(7))));
    assert!(commit.may_repeat(lock));
    commit.on_outcome(number, Outcome::Decided(None));
    let (number, to, entry) = only(&mut commit);
    assert_eq!((to, entry), (PRIMARY, Entry::Finish { attempt: attempt(7), decision: None }));
    commit.on_outcome(number, Outcome::Done);
    assert_eq!(only(&mut commit), (lock, PRIMARY, first), "the same request again");
    let older = Holder { attempt: attempt(3), primary: SECONDARY };
    commit.on_outcome(lock, Outcome::Met(older));
    assert!(!commit.may_repeat(lock));
    assert!(matches!(commit.poll_output(), Some(Output::Answer(None))));
    assert!(commit.has_ended());
}

#[test]
fn a_failed_validation_aborts_in_all_partitions() {
    let mut commit = commit(&[PRIMARY, SECONDARY], None);
    for _ in 0..2 {
        let (number, ..) = only(&mut commit);
        commit.on_outcome(number, Outcome::Locked);
    }
    assert!(matches!(commit.poll_output(), Some(Output::AllocateTimestamp)));
    commit.on_timestamp(Timestamp(9));
    assert!(matches!(commit.poll_output(), Some(Output::Validate(_))));
    commit.on_validated(false);
    let (number, to, entry) = only(&mut commit);
    assert_eq!((to, entry), (PRIMARY, Entry::Abort(attempt(5))));
    commit.on_outcome(number, Outcome::Decided(None));
    assert!(matches!(commit.poll_output(), Some(Output::Answer(None))));
    let (number, to, entry) = only(&mut commit);
    assert_eq!((to, entry), (SECONDARY, Entry::Finish { attempt: attempt(5), decision: None }));
    commit.on_outcome(number, Outcome::Done);
    assert!(commit.has_ended(), "an aborted transaction leaves no record");
}

#[test]
fn a_single_partition_commit_takes_one_entry() {
    let mut commit = commit(&[PRIMARY], Some(no_reads()));
    let (number, to, entry) = only(&mut commit);
    assert_eq!(
        (to, entry),
        (PRIMARY, Entry::OnePhase { from: Timestamp(5), reads: no_reads(), writes: vec![1] })
    );
    commit.on_outcome(number, Outcome::Refused);
    assert!(matches!(commit.poll_output(), Some(Output::Answer(None))));
    assert!(commit.has_ended());
}

#[test]
fn a_leader_writes_above_admitted_readers() {
    use kotoba_consensus::raft::Index;
    let mut read_tracker = ReadTracker::new(Index(4));
    assert!(!read_tracker.accepts_writes(), "the inherited log is not applied yet");
    read_tracker.on_applied(Index(4), Timestamp(7));
    assert!(
        !read_tracker.accepts_writes() && read_tracker.needs_timestamp(),
        "an earlier leader may have admitted readers"
    );
    read_tracker.on_timestamp(Timestamp(9));
    assert!(
        read_tracker.accepts_writes() && !read_tracker.admits_readers(Index(6)),
        "its timestamp is not in the log yet"
    );
    assert_eq!(read_tracker.before_write(), Some(Timestamp(9)));
    read_tracker.on_logged(Timestamp(9), Index(6));
    assert!(!read_tracker.admits_readers(Index(5)) && read_tracker.admits_readers(Index(6)));
    assert_eq!(read_tracker.before_write(), None);
    read_tracker.admit(Timestamp(12));
    assert_eq!(
        [read_tracker.before_write(), read_tracker.before_write()],
        [Some(Timestamp(12)); 2],
        "until it is logged"
    );
    read_tracker.on_logged(Timestamp(12), Index(7));
    assert_eq!(read_tracker.before_write(), None);
}

/// Writes are their own sizes: two fit in a chunk, and two chunks in the window.
fn staged(primary: usize, other: usize) -> Commit {
    let writes = [(PRIMARY, vec![5; primary]), (SECONDARY, vec![5; other])].into();
    let plan = Plan {
        attempt: attempt(5),
        from: Timestamp(5),
        primary: PRIMARY,
        writes,
        reads: Some(LocalReads::Keys(no_reads())),
    };
    Coordinator::with_staging(
        plan,
        &Staging { chunk_bytes: 10, window_bytes: 20, one_phase_bytes: 30, size: |write| *write as usize },
    )
}

#[test]
fn a_large_write_set_is_locked_within_a_window_and_resolved_in_pages() {
    let mut commit = staged(7, 0);
    let (holder, at) = (Holder { attempt: attempt(5), primary: PRIMARY }, Timestamp(9));
    let stage = |count| Entry::Stage { holder, writes: vec![5; count] };
    let renew = |is_staging| Entry::Renew { attempt: attempt(5), is_staging };
    let mut step = |outcomes: &[(u64, Outcome)], expected: &[Entry<u32, u32>]| {
        outcomes.iter().for_each(|(number, outcome)| commit.on_outcome(*number, *outcome));
        assert_eq!(Vec::from_iter(proposed(&mut commit).into_iter().map(|(_, _, entry)| entry)), expected);
    };
    step(&[], &[Entry::Lock { holder, writes: vec![5; 2] }]);
    step(&[(0, Outcome::Locked)], &[stage(2), stage(2), renew(true)]);
    step(&[(2, Outcome::Locked)], &[stage(1)]);
    step(&[(1, Outcome::Locked), (4, Outcome::Locked)], &[renew(false)]);
    commit.on_outcome(5, Outcome::Done);
    assert!(matches!(commit.poll_output(), Some(Output::AllocateTimestamp)));
    commit.on_timestamp(at);
    assert!(matches!(commit.poll_output(), Some(Output::Validate(_))));
    commit.on_validated(true);
    assert!(commit.poll_output().is_none(), "a renewal is in flight");
    commit.on_outcome(3, Outcome::Done);
    let (number, _, entry) = only(&mut commit);
    assert_eq!(entry, Entry::Commit { attempt: attempt(5), at, others: Vec::new() });
    commit.on_outcome(number, Outcome::Decided(Some(at)));
    assert!(matches!(commit.poll_output(), Some(Output::Answer(Some(Timestamp(9))))));
    for outcome in [Outcome::Unfinished, Outcome::Unfinished, Outcome::Done] {
        let (number, to, entry) = only(&mut commit);
        assert_eq!((to, entry), (PRIMARY, Entry::Finish { attempt: attempt(5), decision: Some(at) }));
        commit.on_outcome(number, outcome);
    }
    assert_eq!(only(&mut commit).2, Entry::Forget(attempt(5)));
}

#[test]
fn several_chunks_try_one_phase_and_are_staged_if_that_is_inconclusive() {
    let mut commit = staged(6, 0);
    let (number, _, entry) = only(&mut commit);
    assert_eq!(entry, Entry::OnePhase { from: Timestamp(5), reads: no_reads(), writes: vec![5; 6] });
    commit.on_outcome(number, Outcome::Inconclusive);
    let holder = Holder { attempt: attempt(5), primary: PRIMARY };
    assert_eq!(only(&mut commit).2, Entry::Lock { holder, writes: vec![5; 2] });
}

#[test]
fn a_staged_commit_that_is_aborted_stops_locking_and_awaits_its_chunks() {
    let mut commit = staged(2, 20);
    let (first, ..) = only(&mut commit);
    commit.on_outcome(first, Outcome::Locked);
    let [one, two, renewal] = proposed(&mut commit).try_into().expect("a window and a renewal");
    commit.on_outcome(renewal.0, Outcome::Refused);
    commit.on_outcome(one.0, Outcome::Locked);
    let (number, _, entry) = only(&mut commit);
    assert_eq!(entry, Entry::Abort(attempt(5)));
    commit.on_outcome(number, Outcome::Decided(None));
    assert!(matches!(commit.poll_output(), Some(Output::Answer(None))) && commit.is_preempted());
    assert!(commit.poll_output().is_none(), "the second chunk may still lock rows");
    commit.on_outcome(two.0, Outcome::Locked);
    let (number, to, entry) = only(&mut commit);
    assert_eq!((to, entry), (SECONDARY, Entry::Finish { attempt: attempt(5), decision: None }));
    commit.on_outcome(number, Outcome::Done);
    assert!(commit.has_ended());
}

#[test]
fn an_inconclusive_one_phase_commit_goes_on_as_a_two_phase_commit() {
    let reads = ReadKeys { predicates: Predicates::default(), properties: PropertySet::All };
    let (writes, reads) = ([(PRIMARY, vec![1])].into(), Some(LocalReads::Keys(reads)));
    let mut commit =
        Commit::new(Plan { attempt: attempt(5), from: Timestamp(5), primary: PRIMARY, writes, reads });
    let (number, _, entry) = only(&mut commit);
    assert!(matches!(entry, Entry::OnePhase { .. }) && commit.may_be_committed());
    commit.on_outcome(number, Outcome::Inconclusive);
    let (next, _, entry) = only(&mut commit);
    assert_eq!(
        entry,
        Entry::Lock { holder: Holder { attempt: attempt(5), primary: PRIMARY }, writes: vec![1] }
    );
    assert!(next != number && !commit.may_be_committed());
}

#[test]
fn timestamps_follow_the_monotonic_clock_and_anchors_the_wall_clock() {
    use kotoba_consensus::raft::Index;
    let mut oracle = Oracle::new(Index::ZERO, 10_000_000);
    oracle.on_applied(Index::ZERO, Timestamp(100));
    let mut issue = |monotonic_micros, unix_micros| {
        oracle.enqueue(());
        assert!(oracle.begin_round());
        oracle.on_confirmed();
        let anchor = oracle.on_time(ClockReading { monotonic_micros, unix_micros });
        if let Some(reserved) = oracle.reservation() {
            oracle.on_applied(Index::ZERO, reserved);
        }
        (oracle.answer().expect("it is reserved").0.0, anchor.map(|anchor| anchor.0))
    };
    assert_eq!(issue(7, 1_000_000), (101, Some(101)));
    assert_eq!(issue(7, 1_000_000), (102, None));
    assert_eq!(issue(60_000_007, 61_050_000), (60_000_101, None), "after an idle minute");
    assert_eq!(issue(60_000_017, 5), (60_000_111, Some(60_000_111)), "the wall clock was set back");
    assert_eq!(issue(60_000_027, 15), (60_000_121, None));
}

#[test]
fn other_partitions_validate_before_a_one_phase_commit_and_all_after_its_fallback() {
    let keys = ReadKeys { predicates: Predicates::default(), properties: PropertySet::All };
    let (from, writes, reads) =
        (Timestamp(5), [(PRIMARY, vec![1])].into(), Some(LocalReads::PartialKeys(keys.clone())));
    let mut commit = Commit::new(Plan { attempt: attempt(5), from, primary: PRIMARY, writes, reads });
    let validate = |commit: &mut Commit, at, skipped| {
        assert!(matches!(commit.poll_output(), Some(Output::AllocateTimestamp)));
        commit.on_timestamp(at);
        assert!(matches!(commit.poll_output(), Some(Output::Validate(own)) if own == at));
        assert_eq!((commit.validated_by_entry(), commit.may_be_committed()), (skipped, false));
        commit.on_validated(true);
        only(commit)
    };
    let (number, _, entry) = validate(&mut commit, Timestamp(8), Some(PRIMARY));
    assert_eq!(entry, Entry::OnePhaseAt { from, at: Timestamp(8), reads: keys, writes: vec![1] });
    assert!(commit.may_be_committed());
    commit.on_outcome(number, Outcome::Inconclusive);
    let (number, ..) = only(&mut commit);
    commit.on_outcome(number, Outcome::Locked);
    assert!(matches!(validate(&mut commit, Timestamp(12), None).2, Entry::Commit { at: Timestamp(12), .. }));
}
