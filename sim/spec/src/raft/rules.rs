//! The preconditions and the properties. Sections are those of Ongaro's thesis, *Consensus: Bridging Theory and Practice* (2014).

rules! {
    TermsRise "A replica's term only rises (section 3.3).",
    OneVote "A replica votes for one candidate in a term (3.4).",
    UpToDate "A replica votes only for a log that is at least as up to date as its own (3.6.1).",
    DurableRequest "A candidate requests votes only once its term and its log are durable (3.8).",
    DurableVote "A vote counts only once it is durable (3.8).",
    VoteQuorum "A leader has the votes of a quorum of its newest configuration (3.4, 4.3).",
    CurrentLeader "A replica takes entries only from the leader of its current term (3.5).",
    OnlyConflicts "A replica deletes only entries that conflict with new ones (3.5).",
    AckMatches "A replica acknowledges only entries that match the leader's (3.5).",
    DurableAck "A replica acknowledges only durable entries (3.8, 10.2.1).",
    CommitQuorum "A leader commits only what a quorum has acknowledged in its term (3.5, 4.3).",
    CommitOwnTerm "A leader counts the replicas only of an entry of its own term (3.6.2).",
    ApplyCommitted "A replica applies only committed entries (3.5).",
    ApplyDurable "A replica applies only entries that are durable in its own log (3.8).",
    InstallCommitted "A snapshot has only committed entries (5.1).",
    RestartKeeps "A restart finds every write that was reported as durable (3.8).",
    OneChange "A leader changes the members only once the previous change is committed (4.1).",
    ChangeAfterCommit "A leader changes the members only after a commit in its own term (raft-dev, 10 July 2015).",
    QuorumsOverlap "The quorums of consecutive configurations intersect (4.1, 4.3).",
    ConfirmInTerm "A replica confirms only the leader of its current term (6.4).",
    ReadQuorum "A leader serves a read once a quorum has confirmed it after the read began (6.4).",
    ReadEarlierTerms "A read covers all entries that its leader has inherited (6.4).",
    ReadOwnTerm "A read covers all that its leader had committed when the read began (6.4).",
    DurablePromise "A lease promise counts only once it is durable, and stays so while it lasts (6.4.1).",
    KeepsPromise "A replica does not vote while its lease promise lasts (6.4.1).",
    LeaseLasts "A lease rests on a quorum's promises or on a young committed entry (6.4.1; LeaseGuard).",
    LeaseDrift "A lease ends early enough for the bound on clock drift (6.4.1).",
    LeaseNotGivenUp "A leader has no lease once it has told another replica to campaign (6.4.1).",
    AwaitsOldLease "With the log as the lease, a new leader neither commits nor hands over until earlier leases have ended (LeaseGuard).",
    FloorIsNew "A replica that has lost its disk returns at an entry that was created afterwards.",
    FloorIsCommitted "That entry, its floor, is committed.",
    VoteAboveFloor "A replica votes only for a log that reaches its floor.",
    FollowAboveFloor "A replica acknowledges and confirms no leader of a term before its floor's.",
}

/// What the preconditions must ensure (figure 3.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Property {
    /// A term has at most one leader.
    ElectionSafety,
    /// A leader has all entries that were committed in earlier terms.
    LeaderCompleteness,
    /// All committed and applied entries lie on one path.
    StateMachineSafety,
    /// A replica's log has all that its state machine has applied.
    AppliedIsLogged,
    /// A read covers all that was committed when it began.
    Linearizability,
}
