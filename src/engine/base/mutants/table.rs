//! The planted bugs: id, name, layer, what it breaks, the mistake, and what it needs to show.

use super::{Breaks, Layer};

mutants! {
    B01 VoteSentBeforeDurable Raft Safety
        "a vote is granted before it is durable",
        "a crash after the response is delivered and before the fsync";
    B02 LogComparedByLengthOnly Raft Safety
        "a candidate's log is compared by its length only",
        "divergent logs, of which the longer one ends in an earlier term";
    B03 HalfCountsAsMajority Raft Safety
        "half of an even number of voters counts as a majority",
        "a group of two or four, partitioned into equal halves";
    B04 DuplicateVotesCounted Raft Safety
        "votes are counted per message instead of per voter",
        "duplicated vote responses in a group of four or more, and two candidates in one term";
    B05 PreVoteResetsElectionTimer Raft Liveness
        "a pre-vote resets the election timers of the voters that reject it",
        "a lost leader, and a voter with a shorter log that campaigns repeatedly";
    B06 PreVoteRejectionTermIgnored Raft Liveness
        "a pre-candidate does not adopt the higher term of a rejection",
        "a lost leader, and the longest log on a replica whose term is lower than the others'";
    B07 StaleAppendTruncatesLog Raft Safety
        "a follower truncates on any append that ends before its last entry",
        "reordered or duplicated appends";
    B08 AckIncludesUnverifiedSuffix Raft Safety
        "a follower acknowledges its whole log instead of the prefix that the append matched",
        "a longer divergent suffix, and an append that ends before it";
    B09 FollowerCommitsUnverified Raft Safety
        "a follower caps its commit index at its own last entry instead of the last one known to match",
        "a divergent suffix, and a heartbeat that arrives before the first append of a new leader";
    B10 CommitOldTermByCount Raft Safety
        "an entry of an earlier term is committed by counting replicas",
        "leaders that change before their own first entry is committed (figure 8 of the Raft paper)";
    B11 LeaderCountsUnflushedEntries Raft Safety
        "the leader counts itself towards the quorum before its own log is durable",
        "a leader with a slow disk that crashes";
    B12 LearnersCountInQuorum Raft Safety
        "learners count towards the majority of voters",
        "a learner that is joining, and a network partition or a crash of voters";
    B13 JointElectionCountsUnion Raft Safety
        "in joint consensus, an election needs one majority of all voters instead of one in each configuration",
        "an election during joint consensus";
    B14 JointCommitIgnoresOldVoters Raft Safety
        "in joint consensus, a majority of the new configuration alone commits",
        "entries that are committed during joint consensus";
    B15 SnapshotDropsOutgoingVoters Raft Safety
        "an installed snapshot loses the outgoing voters of a joint configuration",
        "a snapshot that is taken during joint consensus";
    B16 StaleTermChunkAccepted Raft Safety
        "a deposed leader's snapshot chunk is accepted, even by a candidate or leader of a later term",
        "a delayed or duplicated chunk, an election, and a comparison by term of the leaders that replicas report";
    B17 EmptyLogStopsReplication Raft Liveness
        "a leader whose log is fully compacted sends nothing, not even a snapshot",
        "an idle leader that retains no entries, and a lagging follower";
    B18 ReadIndexBeforeTermCommit Raft Linearizability
        "a ReadIndex read is served before the leader has committed an entry of its own term",
        "a read at a new leader that does not know the commit index yet";
    B19 StaleAckConfirmsReads Raft Linearizability
        "any response of a follower confirms the latest ReadIndex round",
        "a paused or partitioned leader, and delayed responses to earlier rounds";
    B20 LeasePromiseNotPersisted Raft Linearizability
        "a voter does not persist its lease promise, and forgets it at a restart",
        "lease reads, a partitioned leader, a voter that restarts within its promise, and a candidate that is bound by none";
    B21 OverwrittenWriteCountsDurable Raft Safety
        "a completed write marks entries as durable that were overwritten meanwhile",
        "a log suffix that is overwritten while its write is in flight, and a crash after the completion";
    B22 ReconfigureBeforeTermCommit Raft Safety
        "membership is changed before the leader has committed an entry of its own term",
        "an uncommitted change by one leader, another change by the next, then the first is elected again";
    B23 RemovedLeaderCountsItself Raft Safety
        "a leader that has removed itself still counts itself towards the quorum",
        "the removal of the leader, most easily in a small group";
    B24 TornTailHidesDamage Log Durability
        "corruption in the middle of the newest segment is taken for a torn tail and truncated",
        "a flipped bit in an acknowledged batch that others follow, then a restart";

    M01 VoteNotPersisted Raft Safety
        "a vote is not persisted",
        "two candidates in one term, and a voter that restarts between their RequestVotes";
    M02 TermNotPersisted Raft Safety
        "a higher term is not persisted when it is adopted",
        "a restart of a replica that has responded in a term which it only learned from a message";
    M03 VoteTwiceInTerm Raft Safety
        "a voter grants every RequestVote of its term",
        "two candidates in one term";
    M04 CheckQuorumSkipped Raft Liveness
        "a leader that hears from no majority does not step down (no check-quorum)",
        "a one-way partition in which the leader can send but not receive";
    M05 RequestVoteBeforeDurable Raft Safety
        "a candidate sends RequestVote before its own term and vote are durable",
        "a candidate that crashes after sending it, and campaigns again in the same term";
    M06 VoteCarriedIntoNextTerm Raft Liveness
        "a vote is carried into the next term",
        "the loss of a candidate for which a majority of the others voted";
    M07 LeaderIgnoresHigherTerm Raft Liveness
        "a leader does not step down when it sees a higher term",
        "a leader that is partitioned until another is elected, then reconnected";
    M08 StaleLeaderNotToldTerm Raft Liveness
        "a message from a leader of a lower term is not answered with the current term",
        "a replica that raised its term by campaigning alone, and rejoins a group that has a leader";
    M09 StalledLeaderKeepsLeading Raft Liveness
        "a leader whose disk has stalled does not step down",
        "a leader whose disk stalls permanently while its network works";
    M10 AppendSkipsPrevTermCheck Raft Safety
        "a follower accepts entries without checking the term of the preceding entry",
        "divergent logs, or appends lost and reordered";
    M11 ConflictingEntryKept Raft Safety
        "a follower keeps its own entry where the leader has a conflicting one of a later term",
        "divergent logs";
    M12 RejectionKeepsNextIndex Raft Liveness
        "a rejected probe does not lower the follower's next index",
        "divergent logs, or a follower that restarts with a shorter log";
    M13 RejectionHintTakenAsMatch Raft Safety
        "the hint in a rejected append is taken for the match index",
        "divergent logs with a common length and term";
    M14 AckCoversAllSent Raft Safety
        "an acknowledgement counts for everything sent so far",
        "several appends in flight, the loss of the later ones, then the loss of the leader";
    M15 AckBeforeDurable Raft Durability
        "a follower acknowledges before its write is durable",
        "a crash of followers after the acknowledgement";
    M16 LostProbeNotResent Raft Liveness
        "a lost probe is never sent again",
        "the loss of a probing append or of its response";
    M17 LostAckNotRequested Raft Liveness
        "a lost acknowledgement is never requested again",
        "the loss of the last acknowledgements, and clients that send nothing until they are answered";
    M18 InflightWindowNeverFreed Raft Liveness
        "acknowledged appends never free their room in the in-flight window",
        "more than 64 appends to one follower under one leader";
    M19 HeartbeatCommitsLastIndex Raft Safety
        "a heartbeat carries the leader's last index as the commit index",
        "entries that followers hold but that are not durable on a majority";
    M20 ApplyBeforeLocallyDurable Raft Durability
        "committed entries are applied before they are durable locally",
        "a slow disk, a majority formed by the others, and a crash after applying";
    M21 RestartCommitsWholeLog Raft Safety
        "after a restart the whole log counts as committed",
        "a restart with an uncommitted tail";
    M22 FailedWriteCountsDurable Raft Durability
        "a failed write counts as durable",
        "a failed write or fsync, then a crash";
    M23 StaleBootWriteAccepted Raft Durability
        "a write completion from an earlier process incarnation is accepted",
        "a crash with writes in flight, whose completions arrive after the restart";
    M24 OverlappingConfigChanges Raft Safety
        "a membership change is accepted while the previous one is uncommitted",
        "concurrent membership changes, and a network partition";
    M25 ConfigEffectiveOnCommit Raft Safety
        "a configuration takes effect when it is committed instead of when it is appended",
        "two changes in a row, and an election won by a replica that knows of neither commit";
    M26 TruncatedConfigKept Raft Safety
        "a configuration stays in force when its entry is truncated",
        "a membership change that another leader overwrites";
    M27 RestartForgetsLoggedConfigs Raft Safety
        "configuration entries in the log are forgotten at a restart",
        "a membership change, then a restart before the log is compacted past it";
    M28 SnapshotCarriesOldestConfig Raft Safety
        "a snapshot carries the configuration at the log's start instead of the one at its own index",
        "a membership change between the log's start and a snapshot that is sent";
    M29 SnapshotDiscardsMatchingLog Raft Durability
        "a snapshot replaces a longer log that contains its last included entry",
        "a restart with a state machine that lags behind its log, and a delayed or duplicated chunk";
    M30 SnapshotAckedBeforeDurable Raft Durability
        "a snapshot is acknowledged before it is durable",
        "a crash between the acknowledgement and the end of the write";
    M31 CompactBeyondDurableState Raft Durability
        "the log is compacted up to the applied index although the applied state is not durable",
        "a compaction, then a crash before the state machine is flushed";
    M32 LostChunkNotResent Raft Liveness
        "a lost snapshot chunk is never sent again",
        "the loss of a chunk or of its response";
    M33 SnapshotBuildNotRetried Raft Liveness
        "a failed snapshot build is never retried",
        "a build that fails, and a follower that needs compacted entries";
    M34 ReadWithoutLeadershipCheck Raft Linearizability
        "a leader serves reads without confirming that it still leads",
        "a read at a leader that does not know it is deposed, after its successor has committed";
    M35 ReadJoinsRunningRound Raft Linearizability
        "a read joins the ReadIndex round that is already in flight",
        "a paused leader with responses to its round queued, a new leader meanwhile, then a read";
    M36 StepDownServesPendingReads Raft Linearizability
        "unconfirmed reads are served when the leader steps down",
        "a deposed leader with reads it could not confirm";
    M37 HeartbeatBatchMisrouted MultiRaft Liveness
        "all heartbeats of a batch are delivered to the group of the first one",
        "two groups led by one node, idle for an election timeout";
    M38 HeartbeatBatchOverwritten MultiRaft Liveness
        "a heartbeat replaces those of other groups in its batch",
        "two groups led by one node, idle for an election timeout";
    M39 EqualDeadlineLosesTimer MultiRaft Liveness
        "of two groups with the same deadline only one gets a timer",
        "two groups led by one node, whose heartbeats are aligned";
    M40 WalAckBeforeFsync Log Durability
        "the WAL acknowledges writes without an fsync",
        "a crash that loses unflushed sectors";
    M41 FailedFsyncRetried Log Durability
        "a failed fsync is retried, and the second result is trusted",
        "an fsync that fails and drops the dirty data, then a crash";
    M42 BootEpochNotIncremented Log Durability
        "a restart does not increment the boot epoch",
        "a crash with writes in flight, whose completions arrive after the restart";
    M43 PayloadNotChecksummed Log Safety
        "payloads in the WAL have no checksum",
        "a flipped bit in an entry's bytes, then a restart or a read of old entries";
    M44 TornWriteTakenForDamage Log Liveness
        "a torn batch is taken for corruption",
        "a crash in the middle of a write whose first sector survives";
    M45 CompletionMarkIgnored Log Durability
        "recovery ignores the mark which proves that a batch was completely written",
        "a flipped bit in the last acknowledged batch, and a crash that tears the next one";
    M46 HardStateMirrorIgnored Log Safety
        "recovery ignores the second copy of a term and vote",
        "a flipped bit in a last batch that holds a vote, then a restart and another candidate";
    M47 SegmentRotationForgetsVote Log Safety
        "a new segment's checkpoint omits whom a replica voted for",
        "two restarts, or a full segment and a restart, between two candidates of one term";
    M48 SegmentDirectoryNotSynced Log Durability
        "the directory is not fsynced after a new segment is renamed",
        "a write to a new segment, then a crash that loses directory entries";
    M49 RotationDropsLiveSegments Log Durability
        "a new segment marks all older ones as obsolete",
        "a rotation while older segments hold entries that are not compacted, then a restart";
    M50 EntryFetchIgnoresTerms Log Safety
        "entries are fetched for a message without comparing their terms",
        "a message whose entries are fetched late, after they were overwritten";
    M51 TruncatedEntriesStayCached Log Safety
        "truncated entries stay in the cache",
        "a truncated suffix, then new entries that are sent or applied from memory";
    M52 RecordGapUndetected Log Durability
        "recovery does not detect a gap in a group's sequence of records",
        "damage to a record of an acknowledged batch, with later records of the same group";
    M53 RequestOutcomeNotRecorded Graph Safety
        "a client session does not record the outcome of a request",
        "a retry after a lost response";
    M54 SnapshotOmitsSessions Graph Safety
        "client sessions are in neither snapshots nor the digest",
        "a snapshot, then a retry";
    M55 SessionsInMemoryOnly Graph Safety
        "client sessions are kept in memory only",
        "a restart, then a retry";
    M56 SessionKeepsTwoOutcomes Graph Safety
        "only the last two outcomes of a client are kept",
        "a client with several requests in flight, one of which is retried";
    M57 ForgottenRequestRunsAgain Graph Safety
        "a request id whose outcome was discarded counts as new again",
        "a duplicated request that arrives after its client acknowledged the response";
    M58 ReusedRequestIdUnchecked Graph Safety
        "a repeated request id is answered without comparing the operation",
        "a client that uses one id for two operations";
    M59 DigestIgnoresRemovedRows Graph Safety
        "the digest is not updated for removed rows",
        "a deleted edge or a discarded outcome, then a comparison of replicas or a snapshot";
    M60 BatchMissesOwnWrites Graph Safety
        "operations in a batch do not see the writes of earlier ones",
        "dependent operations that one replica applies in a batch and another one by one";
    M61 AppliedIndexStoredLate Graph Safety
        "the applied position is stored one batch late",
        "a restart, then a comparison with replicas that did not restart";
    M62 SnapshotImportKeepsOldRows Graph Safety
        "importing a snapshot does not remove the previous state",
        "rows removed between a replica's own state and the snapshot it installs";
    M63 ApplyDuringSnapshotInstall Raft Safety
        "entries after a snapshot are released for applying before the snapshot is installed",
        "a snapshot that replaces the log, committed entries after it, and a slow disk";
    M64 LowerTermPreVoteDropped Raft Liveness
        "a pre-vote response from a voter in a lower term is dropped as stale",
        "a voter in a lower term whose vote is needed for a majority";
    M65 NoProbeAfterCompaction Raft Liveness
        "a follower whose acknowledgements were lost is not probed once the log is compacted past them",
        "a full window of lost acknowledgements, and a compaction before they are requested again";
    M66 RecoveryTrustsPageCache Log Durability
        "recovery takes the last batch that it reads for durable",
        "a process crash between a write and its fsync, a restart, then a power failure";
    M67 RecoverySyncsWithoutRewrite Log Durability
        "recovery fsyncs the last batch without rewriting it",
        "a failed fsync, a restart of the process alone, then a power failure";
    M68 StalledVoterGrantsPreVote Raft Liveness
        "a voter whose disk has stalled grants pre-votes",
        "a voter whose disk stalls permanently, one candidate whose log is too short, and one whose log is not";
    M69 TimeoutNowIgnoresLogEnd Raft Liveness
        "a replica obeys TimeoutNow although its log does not end where the request says",
        "a delayed TimeoutNow from a leader that has kept leading and appended more";
    M70 StickinessBlocksTransfer Raft Liveness
        "a voter that has a live leader also rejects the target of a leadership transfer",
        "a leadership transfer in a healthy group";
    M71 ProposalsDuringTransfer Raft Liveness
        "a leader accepts proposals during a leadership transfer",
        "a leadership transfer while clients write without pause";
    M72 LaggingLearnerPromoted Raft Liveness
        "a learner is promoted to voter before it has caught up",
        "an operator who promotes learners regardless of their progress";
    M73 JointConsensusSkipped Raft Safety
        "several voters are changed in one step, without joint consensus",
        "replicas that replace others";
    M74 JointConfigNeverLeft Raft Liveness
        "a joint configuration is never left",
        "a change of several voters at once";
    M75 InheritedJointConfigNotLeft Raft Liveness
        "a leader does not leave a joint configuration that an earlier leader entered",
        "the loss of the leader during joint consensus";
    M76 NeededNonVoterNeverCampaigns Raft Liveness
        "a replica that is a voter for the others, but not in its own configuration, never campaigns",
        "a small group whose leader changes the membership and is lost before all others have the change";
    M77 NoLeaderStickiness Raft Liveness
        "a voter that has a live leader still considers every vote request",
        "a follower that does not hear its leader, or was removed and does not know it";

    M80 DisconnectEndsLeasePromise Raft Linearizability
        "a hint that the leader is unreachable ends a follower's lease promise",
        "lease reads, and followers that see closed connections while their leader is healthy";
    M81 LeaseStartsAtResponse Raft Linearizability
        "a lease is measured from the arrival of the responses instead of from the start of their round",
        "lease reads, slow responses, and a new leader before the overlong lease ends";
    M82 LeaseIgnoresClockDrift Raft Linearizability
        "a lease makes no allowance for clock drift",
        "a slow clock on the leader, fast ones on its voters, and a new leader right after the promises expire";
    M83 LeaseReadBeforeTermCommit Raft Linearizability
        "a lease read is served before the leader has committed an entry of its own term",
        "a lease read at a new leader that does not know the commit index yet";
    M84 CampaignDuringLeasePromise Raft Linearizability
        "a follower campaigns while its own lease promise is in force",
        "lease reads, a follower that times out within its promise, and another that has promised nothing";
    M85 LeaseWithoutQuorum Raft Linearizability
        "the promise of a single follower is enough for a lease",
        "a group of three or more, whose leader hears from only one follower while the others hold an election";
    M86 StaleReadIndexReplyAccepted Raft Linearizability
        "a follower takes any ReadIndex response of its leader for the answer to its current request",
        "follower reads, and delayed or duplicated responses to earlier ReadIndex requests";
    M87 LeaseReadAfterTimeoutNow Raft Linearizability
        "a leader serves lease reads after it has sent TimeoutNow",
        "lease reads, and a leadership transfer during which the leader is cut off from the target";
    M88 ReplyBeforeTermDurable Raft Safety
        "a response is sent before its term is durable",
        "heartbeats or snapshot chunks that carry a higher term";
    M89 StaleReplyRewindsSnapshot Raft Liveness
        "every reordered response rewinds a snapshot transfer to its offset",
        "a snapshot of many chunks, and reordered responses";
    M90 WitnessAheadOfFollowers Raft Liveness
        "witnesses are sent entries that no full replica but the leader holds",
        "a witness, writes, and the loss of the leader while its followers lag slightly";
    M91 WitnessCampaigns Raft Safety
        "a witness campaigns for leadership",
        "a witness, and the loss of the leader";
    M92 CommitDuringOldLogLease Raft Linearizability
        "a new leader commits while an earlier leader's log lease may still be valid",
        "log leases, and reads at a partitioned leader while its successor writes";
    M93 InheritedLeaseIgnoresLimbo Raft Linearizability
        "a new leader serves reads on an inherited lease without checking the entries in the limbo region",
        "log leases, bounded wall clocks, and a leader that is lost right after it has committed";
    M94 RestartExpiresLogLease Raft Linearizability
        "after a restart the log's entries count as too old to carry a lease",
        "log leases, and a restart of the replica that is elected next";
    M95 EveryRejectionResendsWindow Raft Liveness
        "every rejected append of a window makes the leader resend the window",
        "small messages, a follower that is far behind, and reordering";
    M96 StuckDelegateNeverReplaced Raft Liveness
        "a leader waits forever for a follower to which it has delegated a snapshot transfer",
        "delegated snapshots, and followers that stop or cannot reach each other during the transfer";
    M97 DelegateTakenForLeader Raft Safety
        "a follower that sends snapshot chunks on the leader's behalf is taken for the leader",
        "delegated snapshots, and a receiver that restarts during the transfer";
    M98 LowPriorityNeverCampaigns Raft Liveness
        "a replica of lower election priority waits forever for the others",
        "a group in which only members of lower priority are left";
    M99 RemovedLeaderKeepsLeading Raft Liveness
        "a leader that was removed from the group does not step down",
        "a membership change that removes the leader";
    M100 LongerLogBeatsLaterTerm Raft Safety
        "a candidate's log counts as up to date if either its last term or its length is high enough",
        "logs that end in different terms, the longer one in the earlier term";
    M101 PreVoteRaisesTerm Raft Liveness
        "a pre-vote request raises the term of its receivers",
        "members behind a one-way partition that campaign repeatedly";
    M102 HibernatingLeaderNeverWakes Raft Liveness
        "activity in a hibernating group does not wake its leader",
        "a hibernating group, a proposal, and a lost append";
    M103 ReconfigureWithoutLiveQuorum Raft Liveness
        "a membership change is accepted although no majority of the new voters is responsive",
        "the removal of one voter while another is down";
    M104 CampaignWithUnflushedWrites Raft Liveness
        "a replica campaigns while writes to its log are still in flight",
        "a slow disk or a snapshot installation, and the loss of the leader";
    M105 LeaderDisconnectIgnored Raft Liveness
        "a hint that the leader is unreachable does not shorten the election timeout",
        "a closed connection";
    M106 UncommittedLimitIgnored Raft Liveness
        "proposals are accepted beyond the limit on uncommitted bytes",
        "proposals that arrive faster than the followers' disks write";
    M107 LogRetentionIgnoresDiskSpace Raft Liveness
        "the log retains entries for a follower although there is no room for them",
        "a follower that is being sent a snapshot, and a nearly full disk";
    M108 LevelRaiseIgnoresNewMember Placement Safety
        "the feature level is raised although a member has joined that does not support it",
        "a node that joins between the leader's check of the members and its proposal";
    M310 DuplicateChunksMultiply Raft Liveness
        "a repeated snapshot chunk is answered while there is no leader, so chunks multiply",
        "a repair by snapshot without a leader, and duplicated messages";
    M311 DamagedBatchesMerged Log Durability
        "a damaged batch header after a damaged entry is taken for lost records of every group",
        "damage in two consecutive batches";
    M312 WakeRevivesSilentVoters Raft Liveness
        "a leader that wakes counts voters as responsive that were silent before it hibernated",
        "a dead voter, hibernation, then a membership change";
    M313 OversizedAppendNotSplit Raft Liveness
        "a long run of entries from disk is sent in one message, which is refused",
        "thousands of small entries of one term, a restart, and a follower that needs them";
    M314 AppendWithManyConfigsRefused Raft Liveness
        "an append with more configurations than a group may have members is refused",
        "many membership changes in an idle group, and a follower that needs them";
    M315 QuorumShrinkStrandsReads Raft Liveness
        "pending reads are not confirmed when the quorum shrinks",
        "a read that waits for a voter that is then removed";
    M316 ChunkExceedsWindow Raft Liveness
        "a snapshot chunk is sent although it ends beyond the window",
        "an acknowledgement of another snapshot at the same position";
    M317 HibernateWithAbsentWitness Raft Liveness
        "a group hibernates while a witness is away",
        "a witness that returns to an idle group";
    M318 GracefulCloseReportedInternal Node Liveness
        "a connection that HTTP/2 closes gracefully is reported as an internal error",
        "a request to a node that is stopping";
    M319 ReplicaDeletionNotDurable Node Safety
        "the state of a removed replica is not deleted durably",
        "a new replica of the same group on that node, then a power failure";
    M320 RouteToDisconnectedNode Node Liveness
        "the steps of a transaction are sent to a disconnected node first",
        "a coordinator without a replica of a group, and a silent node that has one";
    M120 CampaignWithLostEntries Raft Safety
        "a replica campaigns although its disk has lost entries",
        "a corrupted entry, a restart, and no leader";
    M121 LostEntriesAcknowledged Raft Safety
        "a replica acknowledges entries that its disk has lost",
        "a corrupted entry, a restart, and an append that arrives before the entry is repaired";
    M122 RepairOnlyFromLeader Raft Liveness
        "lost entries are requested only from a leader",
        "different corrupted entries on a majority of disks, and no leader";
    M123 DamagedReplicaRefusesRepair Raft Liveness
        "a replica that has lost an entry serves no repair requests",
        "different corrupted entries on two disks, and no leader";
    M124 RepairCountsBeforeDurable Raft Durability
        "a repaired entry counts as durable before it is written",
        "a corrupted entry, and a slow write of its repair";
    M125 LeaderSkipsRepairSnapshot Raft Liveness
        "a leader that has compacted the entry which a follower lost does not send it a snapshot",
        "a corrupted entry that all other replicas have compacted before the restart";
    M126 RepairDropsLaterEntries Log Durability
        "a repaired entry is written without rewriting the entries after it",
        "a corrupted entry that is not the last one";
    M127 NoLeaderlessRepairSnapshot Raft Liveness
        "without a leader, a replica that has compacted the entry which others lost does not send them a snapshot",
        "an entry that is corrupted on a majority of disks and compacted by all other replicas, whose logs are shorter";
    M128 AckOfLostEntriesCounted Raft Safety
        "an acknowledgement counts although the follower's disk has since lost the entries",
        "a corrupted entry that the leader has compacted, and a delayed acknowledgement";
    M129 StaleRejectionLowersMatch Raft Safety
        "a rejection that a later acknowledgement overtook is taken for a loss of acknowledged entries",
        "reordered messages, and a connection that closes between the two responses";
    M130 ExcessReadNeverAnswered Raft Liveness
        "a read beyond the limit on pending reads is never answered",
        "more pending reads than the limit";
    M131 LeaderChangeDropsQueuedReads Raft Liveness
        "reads queued behind a follower's ReadIndex request are dropped unanswered when the leader changes",
        "follower reads during a change of leader";
    M132 ReadIndexRefusalDropped Raft Liveness
        "a follower does not pass the leader's refusal of a ReadIndex request on to its reads",
        "follower reads, and a leader with too many pending reads";
    M133 StepDownDropsQueuedReads Raft Liveness
        "a leader that steps down drops the reads that have not joined a ReadIndex round yet",
        "reads at a new leader that steps down before it has committed anything";
    M134 TransferTimeoutNotReported Raft Liveness
        "the timeout of a leadership transfer is not reported",
        "a leadership transfer to a replica that cannot take over";
    M135 SecondTransferNeverAnswered Raft Liveness
        "a request to transfer leadership is not answered while another transfer is in progress",
        "two concurrent transfer requests";
    M136 FaultedReplicaIgnoresReads Raft Liveness
        "a replica that has stopped after a disk fault does not answer reads",
        "a failed fsync, then a read";
    M137 FaultedLeaderDropsWaiters Raft Liveness
        "a leader whose write has failed never answers its pending requests",
        "a failed fsync on a leader with pending reads or a leadership transfer";
    M138 RefusedProposalAppended Raft Safety
        "a proposal that is refused because of a slow disk is appended anyway",
        "more writes in flight than the limit";
    M139 RestartedFollowerNotProbed Raft Liveness
        "a follower that has restarted is not probed for how much of its log matches the leader's",
        "a restart in a group without writes";
    M140 ReadUsesPreviousRound Raft Linearizability
        "reads are confirmed by responses to the heartbeat that preceded them",
        "a read at a leader that was just deposed";
    M141 UncommittedBytesNeverFreed Raft Liveness
        "committed entries still count towards the limit on uncommitted bytes",
        "proposals whose total size reaches that limit";
    M142 LeaderMessageEndsPromise Raft Linearizability
        "every message from a leader ends the lease promise that was given to that same leader",
        "lease reads, and followers that are told that their leader is unreachable";
    M143 RestartIgnoresLeasePromise Raft Linearizability
        "a restart treats a persisted lease promise as expired",
        "lease reads, and voters that restart within their promises";
    M144 AppendSkipsLogLeaseRenewal Raft Linearizability
        "entries received from a leader do not update the time of the log's newest entry",
        "log leases, and reads at a partitioned leader while its successor writes";
    M145 TruncationKeepsDurableIndex Raft Safety
        "truncated entries still count as durable",
        "a durable suffix that is overwritten, on a slow disk";
    M146 DuplicateAppendNotAcked Raft Liveness
        "an append that carries nothing new is not acknowledged",
        "a lost acknowledgement that the leader requests again";
    M147 DuplicateConfigReapplied Raft Safety
        "configuration entries that the log already holds are registered again",
        "a membership change that is resent together with later entries";
    M148 ChunksOfTwoSnapshotsMixed Raft Safety
        "chunks of two different snapshots at the same log position are combined",
        "a leader that is replaced during a snapshot transfer, and a successor with a snapshot at the same entry";
    M149 DuplicateChunkStoredTwice Raft Safety
        "a duplicated snapshot chunk is stored twice",
        "a snapshot of many chunks, and duplicated messages";
    M150 DelegateSendsWrongSnapshot Raft Safety
        "a follower that sends a snapshot for the leader does not check that the id still names the same snapshot",
        "delegated snapshots, and a sender that restarts";
    M151 CompactionUsesNewestConfig Raft Safety
        "a compacted log starts with the newest configuration instead of the one at its start",
        "a compaction while a membership change is uncommitted";
    M152 MessageReleasedOneWriteEarly Raft Safety
        "a message that waits for a write is released one write too early",
        "votes and acknowledgements on a slow disk";
    M153 CompletionCoversNextWrite Raft Safety
        "the completion of a write also counts for the next write",
        "several writes in flight, and a message that waits for the last";
    M154 LearnerCannotBeRemoved Raft Liveness
        "a learner cannot be removed",
        "a membership change while one member is still a learner";
    M155 RepairClearsEarlierLosses Raft Safety
        "repairing the last lost entries marks all earlier lost ones as repaired",
        "several corrupted entries on one disk, with intact ones between them";
    M156 WitnessCountsAsDataCopy Raft Durability
        "a witness counts as holding a copy of an entry's payload",
        "a witness, and a full replica that lags";
    M157 TimeoutNowToLaggingTarget Raft Liveness
        "a leader sends TimeoutNow to a transfer target that lacks entries",
        "a leadership transfer to a lagging follower";
    M158 TimeoutNowBeforeCommit Raft Liveness
        "a leader sends TimeoutNow before all proposals are committed",
        "a leadership transfer while clients write";
    M159 FollowerReadsBypassLimit Raft Liveness
        "a leader accepts followers' ReadIndex requests beyond the limit on pending reads",
        "more pending reads than the limit, spread over several hosts";
    M160 HibernationMissesSilentNode MultiRaft Liveness
        "hibernating groups are not told that a node has fallen silent",
        "a hibernating group, and the loss of its leader's node";
    M161 HibernationMissesUnroutedNode MultiRaft Liveness
        "a hibernating group does not notice that its leader's node was removed from its routes",
        "a hibernating group whose leader's node is lost and replaced";
    M162 DisconnectSkipsActiveGroups MultiRaft Liveness
        "a closed connection is reported only to hibernating groups",
        "the loss of a leader's node";
    M163 DiskFullReachesOneGroup MultiRaft Liveness
        "only one group is told that the disk is full",
        "a full disk on a node that leads several groups";
    M164 DamagedReplicaVotes Raft Safety
        "a replica whose log is damaged votes",
        "a damaged log, and an election before the replica is replaced";
    M165 DamagedReplicaConfirmsLeader Raft Linearizability
        "a replica whose log is damaged confirms leadership",
        "a damaged log, and a leader that confirms its leadership";
    M166 CampaignWithFullDisk Raft Liveness
        "a replica whose disk is full campaigns",
        "a full disk, and the loss of the leader";
    M167 HibernateWithLaggingMember Raft Liveness
        "a group hibernates while a member lacks entries",
        "a learner or a lost append, then an idle group";
    M168 SegmentRenamedBeforeFsync Log Durability
        "a new segment is renamed before it is fsynced",
        "a crash that loses sectors during a segment rotation";
    M169 RotationOmitsEmptyGroups Log Safety
        "a new segment's checkpoint omits groups without entries",
        "a fully compacted log, then a restart";
    M170 HardStateMirrorNotWritten Log Safety
        "the second copy of a term and vote is not written",
        "a flipped bit in a last batch that holds a vote, then a restart";
    M171 ReplayRevivesTruncatedConfig Log Safety
        "truncated configuration entries come back at a restart",
        "a membership change that is overwritten, then a restart";
    M172 IndexTruncationOffByOne Log Safety
        "the WAL's index keeps the location of the first truncated entry",
        "a log suffix that is overwritten";
    M173 TruncationDropsWholeTerm Log Safety
        "a log that is truncated within a term loses all entries of that term",
        "an overwritten log suffix that begins in the middle of a term";
    M174 CompactionKeepsOldConfig Log Safety
        "a compacted WAL keeps the configuration of its former start",
        "a membership change, a compaction past it, then a restart";
    M175 UnwantedLearnerKept Placement Liveness
        "a learner that is no longer wanted is not removed",
        "a membership change while one member is still a learner";
    M176 ReplicaIdReused Placement Safety
        "two replicas get the same id",
        "nodes that lose their disks, one after the other";
    M177 JoinIgnoresFeatureLevel Placement Safety
        "a node is admitted that does not support the cluster's feature level",
        "a node that joins right after the level was raised";
    M178 ReplacedPeerStaysMember Placement Safety
        "a peer that has lost its disk stays a member beside its replacement",
        "a node that loses its disk";
    M179 DeletedNodeCachedAsLive Graph Safety
        "a deleted graph node stays in the cache of live nodes that edge writes consult",
        "the deletion of a node, then a write of one of its edges";
    M180 ReadTimestampNotLogged Transactions Safety
        "the highest admitted read timestamp is not logged before the next write",
        "a read, then a write";
    M181 NewLeaderSkipsTimestamp Transactions Safety
        "a new partition leader accepts reads and writes without a fresh timestamp of its own",
        "a read, an election, then a write";
    M182 ReadValidationSkipped Transactions Safety
        "a transaction does not validate its read set at commit",
        "two transactions that each write what the other has read";
    M183 CommitTimestampBeforeLocks Transactions Safety
        "a transaction gets its commit timestamp before it locks its rows",
        "a read or a write between the timestamp and the locks";
    M184 PrimaryLockedLast Transactions Safety
        "a transaction locks its primary partition last",
        "a reader that meets an intent before the transaction record exists";
    M185 LockIgnoresOtherHolder Transactions Safety
        "two transactions lock the same row",
        "two transactions that write one row";
    M186 ReadIgnoresIntents Transactions Safety
        "readers do not notice intents",
        "a read while a transaction finishes";
    M187 UndecidedTakenForAborted Transactions Safety
        "readers treat an undecided transaction as aborted",
        "a read while a transaction commits";
    M188 MissingRecordSkipsReread Transactions Safety
        "a missing transaction record is taken for an abort without rereading the intent",
        "a transaction that is resolved and cleaned up everywhere during a read";
    M189 IntentResolvedAtLocalClock Transactions Safety
        "resolved intents get their partition's clock instead of the commit timestamp",
        "a transaction over two partitions, and a read timestamp between their clocks";
    M190 ResolveLeavesClockBehind Transactions Safety
        "resolving intents does not advance the partition's clock to the commit timestamp",
        "a write after a transaction's intents were resolved";
    M191 RecordDeletedBeforeResolve Transactions Safety
        "the primary deletes the transaction record before all intents are resolved",
        "a reader that meets a remaining intent";
    M192 DuplicateLockReapplied Transactions Safety
        "a duplicated lock request locks its rows again",
        "a delayed duplicate that arrives after the transaction has ended";
    M193 DecisionNotRemembered Transactions Safety
        "a retried commit or abort does not get the original decision",
        "a lost response";
    M194 RefusalNotRemembered Transactions Safety
        "a refused one-phase commit is not remembered, and can still take effect",
        "a delayed duplicate of the request";
    M195 SingleWriteIgnoresLock Transactions Safety
        "a single write changes a row that is locked",
        "a single write and a transaction on the same row";
    M196 WriteIgnoresClientTimestamp Transactions Safety
        "a write is not ordered after the timestamps that its client has seen",
        "a client that writes to two partitions, and a concurrent reader";
    M197 OracleSkipsLeadershipCheck Transactions Safety
        "the timestamp oracle issues timestamps without confirming that it still leads",
        "a request to a deposed oracle";
    M198 OracleReusesReservedRange Transactions Safety
        "a new oracle leader issues timestamps that its predecessor may have issued",
        "an election in the oracle's group";
    M199 ReadBeforeLeaderTimestamp Transactions Safety
        "a leader admits readers before its own timestamp is committed",
        "a partition's first reader, an election that loses that timestamp's entry, and a write";
    M200 DeposedLeaderAdmitsReaders Transactions Safety
        "in the simulator's model, a deposed leader admits readers",
        "an election, and a reader that contacts the previous leader";
    M201 ScanIgnoresEnteringIntent Transactions Safety
        "a scan ignores the intent of a node that does not match its filter yet",
        "a range read while a transaction writes a row for the first time";
    M202 StaleReplicaServesRecord Transactions Safety
        "in the simulator's model, a lagging replica of the primary serves the transaction record",
        "a reader that meets an intent";
    M203 EdgeTargetNotRechecked Transactions Safety
        "the target of a new edge is checked only before the edge is written",
        "a node that is deleted while an edge to it is written";
    M204 OracleHidesLeaderChange Transactions Safety
        "the oracle does not report that it has issued a timestamp to a new partition leader",
        "an election, a write, and a reader that contacts the previous leader";
    M205 NewOracleWindowTooWide Transactions Safety
        "a new oracle leader's stable-leader window covers timestamps that its predecessors issued",
        "elections in a partition and then in the oracle's group, and a reader that contacts the previous partition leader";
    M206 LeaderConfirmedWithoutQuorum Transactions Safety
        "a partition leader counts as confirmed before a majority has responded",
        "an election, a write, and two readers that contact the previous leader";
    M207 SingleNodeIgnoresElection Transactions Safety
        "a single-node commit does not notice that another node has led a partition",
        "two elections between a transaction's reads and its commit, and a write between them";
    M208 SingleNodeIgnoresAppends Transactions Safety
        "a single-node commit does not check whether the logs have grown",
        "two transactions that each write what the other has read";
    M209 SingleNodeIgnoresEdgeWrites Transactions Safety
        "a single-node commit validates reads of edges against writes of nodes only",
        "two transactions that each write an edge that the other has read";
    M210 SingleNodeAdmitsPrimaryOnly Transactions Safety
        "in the simulator's model, a single-node commit registers its timestamp only in its primary partition",
        "a write to what it has read, and a reader between their timestamps";
    M211 SingleNodeAllowsDeletion Transactions Safety
        "a graph node is deleted by a single-node commit",
        "a single write of an edge that has checked the node just before";
    M212 SingleNodeIgnoresRemoteLeader Transactions Safety
        "in the simulator's model, a single-node commit needs to lead only the partitions that it uses",
        "an intent whose transaction is decided at a primary that another node leads";
    M213 SnapshotRenamedBeforeFsync Host Durability
        "a snapshot file is renamed before its contents are flushed",
        "a power failure after the compaction that follows";
    M214 SnapshotDirectoryNotSynced Host Durability
        "the directory is not fsynced after a snapshot file is renamed",
        "a power failure after the compaction that follows";
    M215 ReceivedSnapshotNotVerified Host Safety
        "a received snapshot is not compared with its checksum",
        "a chunk that is damaged on its way to the disk";
    M216 CompactBeyondCheckpoint Host Durability
        "the log is compacted up to the applied index instead of the checkpoint",
        "commands applied while the checkpoint is written";
    M217 CompactBeyondDurableIndex Host Durability
        "the log is compacted beyond the state machine's durable index",
        "a state machine that flushes lazily";
    M218 CheckpointDeletedEarly Host Durability
        "a checkpoint is deleted before its successor is durable",
        "a crash or a failure while the successor is written";
    M219 OldCheckpointReplacesNewer Host Durability
        "a slow checkpoint replaces a newer, installed snapshot",
        "an installation while a checkpoint is written";
    M220 InstallDeletesCheckpointEarly Host Durability
        "a checkpoint is deleted before the installation of a snapshot is logged",
        "a crash between the deletion and the log write";
    M221 SnapshotBlocksNotVerified Host Safety
        "the blocks of a snapshot file are not verified",
        "a flipped bit in a checkpoint";
    M222 UnloggedSnapshotRestored Host Liveness
        "a restart restores a received snapshot whose installation was not logged",
        "a crash after the file is written and before the installation is logged";
    M223 FlushCoversQueuedWrites Host Durability
        "a flush is reported for the writes that were queued during it",
        "a write while the disk is busy";
    M224 FailedFlushReportedDone Host Durability
        "a failed flush is reported as done",
        "a flush that fails";
    M225 DiskFullBatchDropped Host Durability
        "a batch that found the disk full is reported as written without being retried",
        "a full disk";
    M226 StaleTaskCompletionAccepted Host Durability
        "a task's completion from before a restart is accepted",
        "such a completion while a batch is being written";
    M227 EntriesReappliedOverSnapshot Host Safety
        "queued entries are applied again on top of an installed snapshot",
        "a slow state machine that is sent a snapshot";
    M228 OvertakenFetchApplied Host Safety
        "entries read from disk are applied although a snapshot overtook the read",
        "a slow disk read during a snapshot installation";
    M229 ReadBeforeIndexApplied Host Linearizability
        "a read is served before its read index is applied",
        "a read at a replica that lags";
    M230 ProposalGetsForeignReply Host Safety
        "a proposal gets the reply of the entry that replaced it",
        "a deposed leader with uncommitted entries";
    M231 OvertakenProposalRefused Host Safety
        "a proposal that a snapshot overtook is reported as refused",
        "a deposed leader that is sent a snapshot";
    M232 TimedOutProposalRefused Host Safety
        "a proposal that timed out is reported as refused",
        "an entry that commits late";
    M233 RequestTimerNotRearmed Host Liveness
        "the timer for request timeouts is not set again",
        "a request that hangs and is not the first";
    M234 InstallStrandsReads Host Liveness
        "reads are not served after a snapshot is installed",
        "a confirmed read at a follower that is sent a snapshot";
    M235 JointConfigReportedDone Host Safety
        "a membership change is reported as done in its joint configuration",
        "a change of several voters";
    M236 MissingPayloadNotReported Host Liveness
        "the core is not told that a message's payload is gone",
        "a snapshot file that cannot be read";
    M237 UnreadableCheckpointReoffered Host Liveness
        "an unreadable checkpoint is offered to followers again",
        "a flipped bit in a checkpoint that is being sent";
    M238 SnapshotDeletedDuringInstall Host Durability
        "a received snapshot is deleted while it is being installed",
        "another snapshot task that ends meanwhile";
    M239 AbandonedChunksCounted Host Safety
        "the stored chunks of an abandoned transfer count for the next one",
        "a snapshot transfer that restarts while chunks are being stored";
    M240 InstallReportedBeforeRestore Host Safety
        "an installation is reported before the state machine is restored",
        "commits during a slow restore";
    M241 RestartSkipsDirectorySync Host Durability
        "a restart relies on a snapshot file without fsyncing its directory",
        "a kill after the rename, a compaction, then a power failure";
    M242 DamagedEntriesNotReported Host Durability
        "a restart does not tell the core which entries are damaged",
        "a flipped bit in an entry";
    M243 StaleStateTakenForCurrent Host Durability
        "a state machine that is behind the log's start is taken for current",
        "a lost checkpoint";
    M244 LateReportRewindsChunks Raft Liveness
        "a delayed report of a stored chunk undoes a later one",
        "reordered reports while there is no leader";
    M245 EmptyReadNotRecorded Node Safety
        "a range read with an empty result does not enter the read set",
        "two transactions that each insert what the other found absent";
    M246 OnePhaseIgnoresRemoteReads Node Safety
        "a one-phase commit is chosen although nodes were read in other partitions",
        "write skew over two partitions, with reads by id only";
    M247 UnknownCommitReportedFailed Node Safety
        "a one-phase commit with an unknown outcome is reported as having had no effect",
        "a committed entry whose responses are lost until the deadline";
    M248 RereadSkipsLeadershipCheck Node Linearizability
        "lock resolution rereads a row within the stable-leader window, without confirming leadership",
        "a deposed leader that still holds an intent of a transaction that was cleaned up";
    M249 ValueIndexLosesRewrittenNode Node Safety
        "the write set's value index loses a node that is written a second time",
        "a write, a seek, another write of that node and another seek in one transaction";
    M250 ExpandIgnoresTargetGeneration Node Safety
        "an expansion does not compare the generation of an edge's target",
        "a target that single writes delete and create again";
    M251 OwnWritesOnEveryPage Node Safety
        "a node scan adds the transaction's own writes to every page",
        "a write, then a scan of several pages in the same transaction";
    M252 SeekReturnsOverwrittenNodes Node Safety
        "a batched seek returns stored versions of nodes that are in the write set",
        "a transaction that changes or deletes a node, then seeks its old value";
    M253 CommittedIntentRolledBack Node Durability
        "an expired intent is rolled back although the primary partition answered that it committed",
        "a coordinator that stops or stalls around its commit point";
    M254 CleanupIgnoresResolveFailure Node Durability
        "cleanup ignores a failure to resolve intents, and deletes the transaction record",
        "a dead coordinator, and a secondary partition that is unavailable until the deadline";
    M255 UnknownCommitRetried Node Safety
        "an auto-commit statement is retried after a commit with an unknown outcome",
        "a commit whose responses are lost until the deadline, and a client that still waits";
    M256 ReaderAdmittedBeforeApply Node Safety
        "a reader in the stable-leader window is admitted before the leader has applied its log",
        "a write that is appended but not applied when a reader arrives";
    M257 LeaderTimestampNotRetried Node Liveness
        "a new leader does not ask for its timestamp again after a failure",
        "an election in a partition while the oracle is unavailable until the deadline";
    M258 OldTermTimestampAccepted Node Safety
        "a leader accepts a timestamp that it requested in an earlier term",
        "a late response of the oracle, and leadership that leaves and returns meanwhile";
    M260 ReadSeesEqualTimestamp Transactions Safety
        "a read sees versions that were written at a partition clock equal to its timestamp",
        "a single write or one-phase commit between two reads of the latest reader";
    M261 ScanIgnoresLeavingIntent Transactions Safety
        "a filtered read ignores an intent that takes a node out of its result",
        "a seek or scan while a deletion, or a change of the sought value, commits";
    M262 IntentAtAdmissionIgnored Transactions Safety
        "a reader ignores intents that were written exactly at its admission index",
        "an intent in the last entry of a partition's log";
    M264 OldVersionUsesNewestTombstone Transactions Safety
        "an older version is read with the deletion flag of the newest one",
        "an updated entity that is deleted after a reader got its timestamp";
    M265 PruningIgnoresIntents Node Safety
        "a partition is pruned from a read although it holds intents",
        "a seek for a value, or for incoming edges, that only an intent has so far";
    M266 ValueMapKeepsFirstNode Node Safety
        "the in-memory value map keeps the first node of a value when a second one gets it",
        "two nodes of one partition that have, or had, the same value";
    M267 UniqueCheckSkipsUpdates Node Safety
        "uniqueness is not checked for a node that had another value before",
        "a transaction that updates a unique property to a value in use";
    M268 UniqueCheckSkipsOwnBatch Node Safety
        "single writes in one batch are not checked for uniqueness against each other",
        "concurrent single writes of one value to two nodes of one partition";
    M269 ConstraintIgnoresOldIntents Node Safety
        "constraint creation does not wait for intents that are older than the constraint",
        "a duplicate that is locked before the constraint and gets its commit timestamp after the scan's";
    M270 OnePhaseAcceptsOldCatalogue Transactions Safety
        "a one-phase commit that was checked against an older catalogue is accepted",
        "a constraint that is created between a transaction's check and its log entry";
    M271 CheckRequiresAllLabels Transactions Safety
        "a single write is checked only if its node has the labels of all constraints",
        "constraints on two labels, and a single write that violates one";
    M272 ConstraintsNotPersisted Transactions Safety
        "a partition keeps its constraints in memory only",
        "a restart after a store flush, or a snapshot, then a single write to a constrained property";
    M273 TruncatedEntryStaysMissing Raft Liveness
        "a damaged entry still counts as missing after the log is truncated exactly there",
        "a damaged uncommitted entry that is the first one a new leader overwrites";
    M274 RepairAtLogStartIgnored Raft Liveness
        "a repair request for the last compacted entry gets neither the entry nor a snapshot",
        "a damaged entry that is exactly the last one which the other replicas have compacted";
    M275 RepairDropsBatchedAppends Log Durability
        "a repair does not rewrite entries that were appended earlier in the same batch",
        "an append and a repaired entry of one group in one flush";
    M276 SnapshotDeletedBeforeFlush Node Durability
        "a received snapshot is deleted before the imported state is flushed",
        "a crash between an installation and the store's next flush";
    M277 InstallKeepsOldStateMachine Node Safety
        "the state machine is not reopened after a snapshot is installed",
        "a replica that has applied entries since its start and then needs a snapshot";
    M278 LostReplicaRestartsEmpty Node Safety
        "a replica that was lost with the node's placement map starts empty under its old id",
        "a damaged meta replica and store on a node that got a replica after it joined";
    M279 MovedEntriesNotReported Log Liveness
        "readers are not told the new locations of entries that a segment rotation rewrote",
        "a quiet group whose entries are rewritten, then read from disk";
    M280 RewriteKeepsSequenceNumber Log Durability
        "rewritten entries do not advance their group's record sequence number",
        "a rewrite, another write of that group, then a restart before the next rotation";
    M281 SegmentFitIgnoresMirrors Log Durability
        "the check for a full segment leaves out the batch's second copies of terms and votes",
        "votes in a batch that just fills its segment, then a restart";
    M282 FlushMarkOnlyAtRotation Log Durability
        "the flush mark beside the segments is updated only at a rotation",
        "a killed process, and damage to its last acknowledged batch";
    M283 StoredCommitExtendedToTail Node Safety
        "a stored commit index is extended to the log's last entry of the same term",
        "a restart with an uncommitted tail that another leader overwrites";
    M284 EmptyRoundStopsCompaction Node Liveness
        "log compaction stops for good after a round in which nothing became durable",
        "a store that has not flushed when it is asked, then more writes than the log's budget";
    M285 LockCleanupStopsAtFailure Node Liveness
        "cleanup of abandoned locks does not get past one that fails",
        "dead coordinators, and one unavailable partition";
    M286 ExpandNeverAdvances Node Liveness
        "an expansion returns empty pages without advancing",
        "any traversal";
    M287 SnapshotBackoffUnbounded Host Liveness
        "the backoff after a failed snapshot has no limit",
        "a long attempt that fails, and a follower that the quorum needs";
    M288 StagedChunkRecreatesRecord Transactions Safety
        "a later chunk of a staged commit recreates the transaction record",
        "an abort between two chunks";
    M289 CommitTimestampWhileStaging Transactions Safety
        "a staged commit gets its timestamp while its record still says that it is staging",
        "a reader with a higher timestamp before the decision";
    M290 LateRenewalResumesStaging Transactions Safety
        "a delayed renewal undoes the end of staging",
        "a renewal that is overtaken, and a reader before the decision";
    M291 CommitDeletesRecordEarly Transactions Safety
        "a commit in one partition deletes its record although pages of intents are left",
        "a reader, or the coordinator's death, before the last page";
    M292 CleanupSkipsPrimaryIntents Transactions Safety
        "cleanup deletes a record while the primary still has intents",
        "a coordinator that dies after a staged commit";
    M293 ReadIgnoresCommittedIntents Transactions Safety
        "a single read ignores the intents of a committed transaction in its primary partition",
        "a read between two pages of intents";
    M294 ResolveCursorSkipsLateChunk Transactions Safety
        "the paged resolution of intents resumes past a chunk that was locked later",
        "chunks that arrive while an aborted transaction is cleaned up";
    M295 StatementRestartKeepsWrites Node Safety
        "a restarted statement keeps the writes of its first run",
        "an explicit transaction that writes a hot key";
    M296 RefreshSkipsValidation Node Safety
        "a transaction moves to a fresh snapshot without validating its earlier reads",
        "a restart of a later statement, after a write to what an earlier one read";
    M300 RepairTimerNotRestarted Raft Liveness
        "the repair timer is not restarted while a repaired entry is written",
        "a timeout during that write";
    M301 FlushMarkNotSynced Log Durability
        "the flush mark is not fsynced when a segment begins",
        "a power loss that also takes the newest segment";
    M302 NewSegmentsNeverDeleted Log Liveness
        "new segments are missing from the list of files to delete",
        "a purge of a whole segment";
    M303 PurgeBeforeStoreFlush Node Durability
        "a node purges its log before the store's flush has finished",
        "a store that flushes lazily";
    M304 StoredCommitOffByOne Node Safety
        "a node stores a commit index that is one too high",
        "an uncommitted entry during housekeeping";
    M305 ReceivedSnapshotDirNotSynced Node Durability
        "a node does not fsync the directory of a received snapshot",
        "a power loss during the installation";
    M306 SkippedDamageNeverPurged Node Liveness
        "a damaged entry that recovery has skipped is never purged from the disk",
        "damage to the last applied entry of a quiet group";
    M307 RestartStallsLogPurge Node Liveness
        "after a restart, a log is not purged until its group applies an entry",
        "a quiet group with entries that are not rewritten";
    M321 ValidationIgnoresActivation Transactions Safety
        "validation ignores that change rows begin at the activation of their feature level",
        "a write between a transaction's read and the activation";
    M322 ImportDerivesEarlyChangeRows Transactions Safety
        "a snapshot's import derives change rows for versions from before the activation",
        "an older version that has its own timestamp";
    M323 OnePhaseSkipsPredecessorCheck Transactions Safety
        "a one-phase commit does not check the predecessors of its writes",
        "two updates of different properties of one entity";
    M324 ConflictIgnoresOldVersion Transactions Safety
        "a write lacks the conflict keys of its old version",
        "an update or deletion that takes an entity out of a result";
    M325 CoarseningDropsPredicates Transactions Safety
        "coarsening drops narrow predicates instead of widening them",
        "a large read set";
    M326 UnlabelledValuesLackKeys Transactions Safety
        "nodes without labels have no conflict keys for their values",
        "a search by value without a label";
    M327 FloatKeyDiffersFromInteger Transactions Safety
        "a float has a different conflict key from the equal integer",
        "a search for 1, and a concurrent write of 1.0";
    M328 EdgeReadOmitsSource Transactions Safety
        "a read of an edge does not depend on its source",
        "a single write that deletes the source";
    M329 ValidationSkipsStartTimestamp Transactions Safety
        "validation skips the changes at the start timestamp",
        "a write at the clock that the reader itself has raised";
    M330 KeyValidationIgnoresIntents Transactions Safety
        "a one-phase commit validates its conflict keys against versions only, not against intents",
        "a two-phase commit with an intent on the read set";
    M331 InconclusiveNotRemembered Transactions Safety
        "an inconclusive one-phase commit is not remembered",
        "a delayed duplicate, after the two-phase commit has aborted";
    M332 SearchPropertiesNotRecorded Transactions Safety
        "the properties of a search do not count as read",
        "an update that changes whether a node is found";
    M333 StagedChunkSkipsChecks Transactions Safety
        "a later chunk of a staged commit checks neither locks nor predecessors",
        "a write between two chunks";
    M334 EdgeToDeletedTargetAccepted Transactions Safety
        "a single write links to a node that a one-phase commit has deleted",
        "one partition, and a target check just before the deletion";
    M335 RefreshSkipsUnreadProperties Node Safety
        "a statement restart keeps earlier writes although other properties of their entities have changed",
        "a restart of a later statement, after an update of an unread property";
    M336 WholeEntityReadNotRecorded Node Safety
        "returning a whole entity does not count as reading its properties",
        "an update of a property that the transaction does not name";
    M337 ValidationUsesTwoViews Transactions Safety
        "validation scans change rows and intents in two views of the store",
        "an intent that is resolved between the two scans";
    M338 ProjectionIgnoresActivation Transactions Safety
        "the projection follows change rows from before their activation",
        "a projection that is built while a partition is still at the earlier feature level";
    M339 UnchangedDespiteIntents Transactions Safety
        "a partition with intents is reported unchanged to the projection",
        "a committed transaction whose intents are not resolved yet";
    M340 ProjectionKeepsOldEdges Transactions Safety
        "the projection keeps the edges of a node's earlier generation",
        "single writes that delete and create a node between two rounds";
    M341 ChangeCacheIgnoresEviction Transactions Safety
        "the cache of recent change rows is trusted after it has evicted some",
        "more changes since a transaction's start than the cache holds";
    M342 LabelListDropsSharedPage Node Safety
        "the projection drops a page from a label's list although other nodes in it have the label",
        "the deletion of one of several nodes in a page";
    M343 RemovedPropertyKept Node Safety
        "the projection keeps a property that was removed",
        "a REMOVE clause, and a read of that property";
    M344 PlanSeeksIncompleteColumn Node Safety
        "a plan keeps seeking a column of which the projection lacks values",
        "a long value that is written after the plan was made";
    M345 RelabelKeepsStaleCounts Node Safety
        "a change of labels leaves the projection's relationship counts as they were",
        "a count of relationships by the label of an end";
    M346 SortedIndexKeepsOldValue Node Safety
        "a sorted index keeps the entry of a changed value",
        "an update of an indexed property, and a range over both values";
    M347 CountReadNotRecorded Node Safety
        "a count from the projection records no read",
        "two transactions that each count and then create";
    M348 HopTargetNotRecorded Node Safety
        "a hop in the projection does not record the node that it reaches",
        "a write to that node before the reader commits";
    M349 EdgesAppliedBeforeSources Transactions Safety
        "the projection applies a page of edges before the next page has their source",
        "more changes in one partition than a page holds, with a source that changes after its edge";
    M350 EdgeWithUnknownTargetDropped Transactions Safety
        "the projection drops an edge whose target it does not have yet",
        "an edge that is applied before its target in another partition";
    M351 ParkedEdgeIgnoresGeneration Transactions Safety
        "a parked edge is linked to the next generation of its source",
        "a source that is deleted and created again before the edge's target appears";
    M352 SnapshotMovesAfterRead Node Safety
        "a transaction that has read moves to a later projection",
        "a first statement on the store, then a scan after another reader has advanced the projection";
    M353 FollowerReadBeforeApply Node Safety
        "a follower serves a read before it has applied the admission index",
        "a second read of a partition, on a node whose replica lags";
    M354 SeekOmitsRetiredRows Transactions Safety
        "a reader leaves out the index rows that were retired after its timestamp",
        "a change of a label or value between a reader's start and its seek";
    M355 FilterOmitsRetiredRows Transactions Safety
        "a membership filter leaves out retired index rows",
        "a filter that is filled after a value is gone, and an older reader of that value";
    M356 FilterMissesShortLivedValue Transactions Safety
        "a membership filter misses a value that one batch writes and retires",
        "two versions of a node in one batch, and a reader between them";
    M357 FencedLeaderAcceptsWrites Transactions Safety
        "a fenced leader accepts writes",
        "a write to a quiet graph, and a reader that had fenced it";
    M358 OracleSkipsBarrier Transactions Safety
        "the oracle answers a new partition leader without a barrier",
        "an election in a fenced partition, a write and a read, with no other entry in the meta group";
    M359 MinorityUpholdsFence Transactions Safety
        "a minority of the meta group upholds a fence",
        "a voter that lacks the entry which lifted it";
    M360 LeaderKeepsOlderFence Transactions Safety
        "a leader keeps the first of two fences",
        "an entry in the meta group between two fences, then a write and a read";
    M361 FenceIgnoresChangedPartition Node Safety
        "a reader fences a snapshot although a partition has changed",
        "a write just before the fence, at or above the snapshot's timestamp";
    M362 ClosedTimestampAboveClock Transactions Safety
        "a replica's closed timestamp is above its clock",
        "a weak read, and then a write at the clock";
    M363 ClosedTimestampIgnoresIntents Transactions Safety
        "a replica's closed timestamp passes its unresolved intents",
        "a clock that passes a commit whose intents are not resolved yet";
    M364 WeakReadSkipsClosedCheck Transactions Safety
        "a weak read does not check its replica's closed timestamp",
        "a read at a replica that lacks a version and is not the one that reported the closed timestamp";
    M365 SafeTimestampSkipsPartition Transactions Safety
        "the safe timestamp leaves out a partition that did not answer",
        "that partition behind the others, and a reader that trusts the safe timestamp";
    M366 FreshnessFromUnclosedRound Transactions Safety
        "a snapshot counts as being as recent as the last closing round, even if it does not cover that round",
        "a write before a round that a replica has not applied";
    M367 BookmarkExcludesOwnCommit Transactions Safety
        "a bookmark does not include its own commit",
        "a session read at a safe timestamp equal to its client's last commit";
    M368 RenewalIgnoresChange Transactions Safety
        "a closing round renews a snapshot although a partition has changed",
        "a write to one partition between two rounds";
    M369 ClosingSkipsFreshTimestamp Transactions Safety
        "a closing round uses the highest partition clock instead of a fresh timestamp",
        "a write at the highest clock before the round";
    M370 SearchTrustsNewerIndex Node Safety
        "a search trusts an index that is ahead of its snapshot",
        "a change of an indexed property between a transaction's beginning and its search";
    M371 IndexSearchNotRecorded Node Safety
        "a search through an index leaves no trace in the read set",
        "a transaction that searches and writes, and a concurrent write that adds a neighbour";
    M372 IndexServesTooOldReader Node Safety
        "an index serves a reader that is older than its change log",
        "an index that is built, or takes a large round, while a transaction is open";
    M373 SearchMissesOwnWrites Node Safety
        "a search through an index misses the transaction's own writes",
        "a write of an indexed property before a search in one transaction";
    M374 ImportRevivesCollectedChanges Transactions Safety
        "a snapshot's import derives the change rows of garbage-collected versions",
        "a snapshot that is installed after garbage collection has begun";
    M375 ReadIgnoresGcHorizon Transactions Safety
        "a read does not check the garbage collection horizon",
        "a read of a snapshot or of changes that garbage collection has passed";
    M376 GcPassesUnresolvedIntent Transactions Safety
        "garbage collection passes an unresolved intent",
        "a commit below the horizon whose intent outlasts a later change";
    M377 FeedResumesAtNextTimestamp Transactions Safety
        "a change feed resumes at the next timestamp, skipping the rest of the current one",
        "a consumer that restarts within a timestamp";
    M378 ErasureIgnoresLocks Transactions Safety
        "erasure ignores locks",
        "an intent on an entity while it is erased";
    M379 ValidationIgnoresGcHorizon Transactions Safety
        "validation relies on change rows that were garbage-collected",
        "a transaction that outlasts the retention, and a write to what it has read";
    M380 FeedIncludesOpenTimestamp Transactions Safety
        "a change feed includes the timestamp at which it was admitted",
        "a single write at the clock after the feed has read it";
    M381 FutureTimestampReadable Transactions Safety
        "a historical read may name a timestamp that has not been issued",
        "a new leader that commits below that timestamp";
    M382 CollectedChangeUnnoticed Transactions Safety
        "a replica reports that nothing has changed once the change is garbage-collected",
        "a replica that applies a write and its collection in one batch";
    M383 ClosedTimestampRegresses Transactions Safety
        "the closed timestamp follows a transaction's first intent, and so can decrease",
        "chunks that are locked at different clocks, and resolved in several entries";
    M384 NewEntriesTakenForRepair Log Safety
        "a new replica's entries are taken for a repair of the damaged one that its batch removes",
        "lost payloads, and then a removal and an append of that group in one flush";
    M385 ConflictReportOmitsWrites Node Liveness
        "a restarted statement reports its conflict without its writes, so reads of the key never queue",
        "a key that is hot already, and transactions that read it in one statement and write it in the next";
    M386 WritingStatementMayErase Node Safety
        "a statement that writes may erase, and is retried",
        "an erasure of the first match, and a write that conflicts with it";
    M387 RevertUndoesSharedTimestamp Node Safety
        "a revert of one timestamp undoes all commits that share it",
        "a one-phase commit, and another client's write before the next timestamp";
    M388 SnapshotMovesAfterStatement Node Safety
        "a snapshot moves after a statement that left no read set",
        "a transaction that reads its timestamp, and then scans a projection that has passed it";
    M389 RebuildIgnoresDiskSpace Node Safety
        "a rebuild ignores free disk space",
        "a dead member, and another whose disk cannot take its replica";
    M390 PartialErasureRetryable Node Safety
        "an erasure that has begun fails with an error that clients retry",
        "an erasure of the first match, and a partition without a leader after its first entry";
    M391 DanglingEdgeKeepsNames Node Safety
        "an edge to a deleted node keeps its type and property keys in use",
        "a single write that deletes the end node of the last edge with a name";
    M392 UnreportedDiskAssumedFree Node Safety
        "a member that has not reported its disk space is assumed to have room",
        "a rebuild that waits, and a restart or a broken connection";
    M393 TombstonePurgeLeavesEdges Node Safety
        "a tombstone is purged without the edges of its node",
        "a single write that deletes a node with an edge, a short retention, and the same node again";
    M394 ForkKeepsDeletedEdge Node Safety
        "a transaction's fork of the projection keeps a relationship that it has deleted",
        "a deletion, and a later statement that reads the projection";
    M395 ForkMissesLatestWrites Node Safety
        "a transaction's fork of the projection lacks the writes of the latest statements",
        "two statements that write, each followed by one that reads the projection";
    M396 NewEdgeUsesFirstGeneration Node Safety
        "a new relationship from the projection names the first generation of its nodes",
        "a node that was deleted and created again, and a link to it";
    M397 OrderedScanRecordsWrongSide Node Safety
        "an ordered scan records the entries that it has not read instead of those that it has",
        "a limit that ends the scan early, and a write before its last entry";
    M398 ExhaustedScanOmitsTail Node Safety
        "an ordered scan that has ended depends only on the entries that it found",
        "fewer rows than the limit, and an insert after them";
    M399 ShortVectorSearchTooNarrow Node Safety
        "a vector search with too few results depends only on nearer vectors",
        "fewer vectors than were wanted, and a far new one";
    M400 TextScoreIgnoresCorpus Node Safety
        "a full-text score is recorded as depending on the matches only, not on the whole corpus",
        "one match with its score, and a write to another text";
    M401 EdgeSeekOmitsEndpoints Node Safety
        "a seek of relationships does not record their nodes",
        "a single write that deletes an end node";
    M402 HopRecordedInWrongPartition Node Safety
        "a hop between two known nodes is recorded in the target's partition",
        "nodes in two partitions, and a concurrent link between them";
    M403 ResidualSkipsOldVersions Node Safety
        "residual predicates are not checked against old versions",
        "an entity that leaves a range";
    M404 ResidualSkipsIntents Node Safety
        "residual predicates are not checked against intents",
        "an insert into a range that is still locked during validation";
    M405 OnePhaseOmitsResidualKeys Node Safety
        "a one-phase commit omits the keys of residual predicates",
        "one partition, and a concurrent insert into a range";
    M406 SkippedWriteNotRecorded Node Safety
        "a skipped write does not count as reading all properties",
        "an unchanged write, another write, and a concurrent change of the first";
    M407 EqualValueWriteSkipped Node Safety
        "a write is skipped if its values are equal but not identical",
        "a write of 1.0 in place of 1";
    M408 ReplayIgnoresChangedRows Node Safety
        "a replay does not compare the rows that the client was sent",
        "a conflict that changes a result";
    M409 ReplayIgnoresExtraRows Node Safety
        "a replay does not notice further rows",
        "a conflict that appends a row to a result";
    M410 UniqueHintNotConfirmed Node Safety
        "the projection's hint for a unique key is not confirmed",
        "a key that has moved to another node since the projection's timestamp";
    M411 UniqueReadNotWidened Node Safety
        "a read by unique key stays narrow after its constraint was dropped",
        "a drop, and a duplicate before the commit";
    M412 CommitAtPassedTimestamp Transactions Safety
        "a one-phase commit takes a commit timestamp that the partition's clock has passed",
        "a later reader between the commit timestamp and the entry";
    M413 OnePhaseSkipsOwnPartition Transactions Safety
        "a one-phase commit with a commit timestamp does not validate its own partition",
        "write skew in the partition that is written";
    M414 OnePhaseSkipsOtherPartitions Transactions Safety
        "a one-phase commit does not validate the other partitions",
        "write skew across partitions";
    M415 TimestampedCommitDeletesNode Node Safety
        "a one-phase commit with a commit timestamp deletes a node",
        "a single write that links to it after the validation";
    M416 TimestampedCommitOmitsResidual Node Safety
        "a one-phase commit with a commit timestamp lacks the keys of its residual predicates",
        "a phantom of a range in the partition that is written";
    M417 OneRequestConfirmsOracle Transactions Safety
        "one requester's term confirms the oracle for a whole batch",
        "a delayed request and a new one at a deposed oracle";
    M418 HigherTermConfirmsOracle Transactions Safety
        "a voter in a later term confirms the oracle",
        "a request to a deposed oracle";
    M419 IntentCacheAssumedComplete Transactions Safety
        "a replica assumes that the only intents are those that it has written since its start",
        "a restart while a row is locked";
    M420 ConstraintScanBeforePublish Node Safety
        "a new constraint is validated before the partitions have logged it",
        "a duplicate that was checked before the constraint, and commits after the scan";
    M421 UniqueRetiredBeforeLogged Node Safety
        "a unique key is no longer enforced before the partitions have logged that it retires",
        "a duplicate before a commit that has relied on the key";
    M422 UniqueRetiredBeforeAdmission Node Safety
        "a unique key is no longer enforced before the partitions have admitted a fresh timestamp",
        "a duplicate below the snapshot of a seek that has relied on the key";
    M423 SeekTrustsUnvalidatedKey Node Safety
        "a seek relies on a unique key that is not validated yet",
        "duplicates while a constraint is being created";
    M424 StaleSnapshotShared Node Safety
        "a reader shares its snapshot although a log has grown since it began",
        "a commit and another reader between a reader's timestamp and its admission";
    M425 InterruptedInstallNotResumed Host Durability
        "a restart does not finish an interrupted installation",
        "a crash between the log's write and the restore";
    M426 RestoreBeforeInstallLogged Host Durability
        "a state is restored before the installation is logged",
        "a snapshot, and a slow flush";
    M427 DeleteBeforeRemovalLogged Host Durability
        "a replica's state is deleted before its removal is logged",
        "a crash during a removal";
    M428 FetchSkipsNewCommits Host Safety
        "entries that are committed during a read from disk are skipped",
        "new commits during a replay";
    M429 RestoreDuringApply Host Safety
        "a restore does not wait for the batch that is being applied",
        "a snapshot for a replica that applies in the background";
    M430 ServiceSnapshotOmitsSessions Host Safety
        "a service's snapshot lacks its sessions",
        "a retry at a restored replica";
    M431 ExpiredSessionForgotten Host Safety
        "an expired session is forgotten at once",
        "a retry after the session timeout";
    M432 ForwardTimeoutReportedRefused Host Safety
        "a forwarded command that timed out is reported as refused",
        "a lost reply";
    M433 StaleIncarnationReplyAccepted Host Safety
        "a reply to a request from before a restart is accepted",
        "a delayed reply, and a quick restart";
    M434 RemovedReplicaRestarts Host Safety
        "a removed replica can be started again",
        "a group that is added after its removal";
    M435 PendingCommandsAcked Host Liveness
        "a member acknowledges its own pending commands",
        "a retry that is concurrent with a later command";
    M436 LearnedAddressesForgotten Host Liveness
        "a restart replaces learned addresses with the configured ones",
        "a restart of members that have moved";
    M437 UnreadableEntryKept Host Liveness
        "a leader keeps an entry that it cannot read for a follower",
        "an entry that goes bad while its leader runs, in a quiet group";
    M438 FootprintChangeStrandsWaiters Node Liveness
        "a lock holder that changes its footprint unblocks no earlier waiter",
        "two retries that wait for each other's hot keys";
    M439 DropSkipsSeal Databases Linearizability
        "a drop frees the name without sealing the partitions",
        "a node that has not heard of the drop";
    M440 SealedPartitionAcceptsWrites Databases Linearizability
        "a sealed partition takes writes",
        "a write at a node that has not heard of the drop";
    M441 SealedPartitionServesReads Databases Linearizability
        "a sealed partition serves strong reads",
        "a read at a node that has not heard of the drop";
    M442 DatabaseJobNotResumed Databases Liveness
        "nobody resumes a database's job",
        "a coordinator that dies during a drop";
    M443 UnknownNameSkipsCatchUp Databases Linearizability
        "an unknown database name is refused without asking the meta group",
        "a statement at another node right after the creation";
    M444 GcIgnoresCopyPin Databases Liveness
        "a partition garbage-collects history while it is copied",
        "a short retention, and a repartitioning";
    M445 RepartitionDropsSessions Databases Linearizability
        "repartitioning leaves the sessions behind",
        "a retry across the switch";
    M446 SwitchAfterUnseal Databases Linearizability
        "a switch succeeds although the source was unsealed",
        "a slow coordinator, and another one that resumes the database";
    M447 SessionIgnoresLaterLayout Databases Linearizability
        "a session read does not notice a token of a later layout",
        "a node that has not heard of the switch";
    M448 BranchOracleStartsTooLow Databases Linearizability
        "a branch's oracle begins below the timestamps of its source",
        "a read of a new branch";
    M449 ErasureDoesNotRestartCopy Databases Liveness
        "an erasure does not restart a copy",
        "an erasure during a repartitioning";
    M450 RepartitionDropsIntents Databases Linearizability
        "repartitioning leaves intents behind",
        "a two-phase commit that is decided just before the seal";
    M451 LoadingReplicaServesReads Databases Linearizability
        "a replica that is still loading serves weak reads",
        "a session read at a slow follower, after the switch";
    M452 LostStateNotRefetched Databases Liveness
        "a replica that has lost its state stops voting instead of fetching the state again",
        "damaged tables on two nodes";
    M453 PurgedDatabaseIdReused Databases Linearizability
        "the id of a purged database is used again",
        "a node that misses a purge and the next creation";
    M454 DropPurgesImmediately Databases Linearizability
        "a dropped database is purged at once",
        "an undrop";
    M455 DatabaseNameKeepsCase Databases Linearizability
        "a request's database name keeps its case",
        "a name in upper case";
    M456 DatabaseNameAllowsPath Databases Safety
        "a database's name may be a path",
        "a name with a slash";
    M457 RoleSpansAllDatabases Databases Safety
        "a role in one database holds in all",
        "a user of another database";
    M458 ForeignDatabasesVisible Databases Safety
        "lists and errors show databases in which the user has no role",
        "a user of another database";
    M459 ForeignStatementsVisible Databases Safety
        "every user sees the running statements of all databases",
        "an open transaction in another database";
    M460 BackupReadsWrongDatabase Databases Safety
        "a backup of the default database gets the rows of another",
        "a backup of a cluster with a second database";
    M461 NamedGraphSnapshotNotPinned Node Safety
        "a named graph does not protect its snapshot from garbage collection",
        "a retention that is shorter than the graph's life";
    M462 NamedGraphRebuiltFromPresent Node Safety
        "a named graph is rebuilt from current data instead of from its snapshot",
        "a write after the projection, and a call at another node";
    M463 CachedGraphOutlivesErasure Node Safety
        "a cached named graph outlives an erasure",
        "an erasure of a projected node";
    M464 ArchiverAdvancesOnFailure Node Safety
        "the archiver advances although the store has refused a segment",
        "a failing store";
    M465 ArchiverSkipsCollectedChanges Node Safety
        "the archiver skips changes that were collected",
        "an outage of the store that is longer than the retention";
    M466 RestoreIgnoresLaterErasures Node Safety
        "a restore from the archive ignores later erasures",
        "a restore to a time before an erasure";
    M467 NoFullBackupAfterGap Node Liveness
        "no full backup follows a gap in the archive",
        "an outage of the store that is longer than the retention";
    M468 ArchiverSkipsTimestampClose Node Safety
        "the archiver reads below a timestamp that is not closed",
        "a commit that is under way";
    M469 ArchiveGapDropsIdleRange Node Safety
        "a gap in the archive drops the idle range before it",
        "a long outage of the store that begins while nothing is written";
    M470 SingleNodeIgnoresUpgrade Transactions Safety
        "a single-node commit does not wait until all partitions have the cluster's feature level",
        "an upgrade, and a write to a partition that was read and has no strides yet";
    M471 EmptiedNodeFoundsNewCluster Databases Safety
        "an emptied node without peers ignores the members that dial it, and founds a second cluster",
        "a first node that loses its disk";
    M472 PurgeTrustsWallClock Databases Safety
        "a dropped database is purged by the wall clock",
        "a clock that is days ahead";
    M473 ReplacementSkipsWriteCheck Databases Safety
        "a branch replaces its source's database without a check under the seal",
        "a write while the copy is made";
    M474 ErasureSkipsDerivedDatabases Databases Safety
        "an erasure does not reach branches and dropped predecessors",
        "an erasure after a replacement, and an undrop";
    M475 AuditIgnoresLostSegment Node Liveness
        "an audit of the archive ignores a lost segment",
        "a store that loses an object";
    M476 EmptiedMemberVotes Host Safety
        "a service's member with an empty directory votes at once under its old id",
        "a lost disk, a leader that is cut off, and a third member that lags";
    M477 EmptiedMemberReusesSession Host Safety
        "a readmitted member continues its predecessor's session",
        "a lost disk, and the same seed at both starts";
    M478 ClockSpansLeaders Host Safety
        "the log's clock subtracts the readings of two leaders",
        "a timer, and a new leader whose clock is ahead";
    M479 TimerIgnoresDrift Host Safety
        "a timer has no margin for the drift of clocks",
        "a leader whose clock is fast, and a quick network";
    M480 ServiceSnapshotOmitsTimers Host Safety
        "a service's snapshot lacks its timers",
        "a timer that is set across a snapshot";
    M481 MissingVersionApplied Host Safety
        "a member applies the entries of a version that it lacks",
        "a downgrade after the version has risen";
    M482 NewerCommandApplied Host Safety
        "a command is applied before the group has its version",
        "a new client during a rolling upgrade";
    M483 SessionsNotAwaited Host Safety
        "the log is compacted up to a machine's durable index before its sessions are stored",
        "a machine with its own storage, a restart, and a retry";
    M484 SessionsAheadOfMachine Host Durability
        "sessions are stored before the machine has made their commands durable",
        "a machine that flushes lazily, a compaction, and a crash";
    M485 SubscriptionSkipsLostEvents Host Safety
        "a subscription continues behind events that are no longer kept",
        "a subscriber that fails over to a restarted member";
    M486 ClientTimeoutReportedRefused Host Safety
        "a client reports a command without a response as having no effect",
        "a lost response, and an outage that outlasts the client's timeout";
    M487 ClientAcksOpenCommands Host Liveness
        "a client acknowledges its own open commands",
        "concurrent commands that arrive out of order";
    M488 FlushSkipsDeletions Graph Safety
        "the store's flush leaves out deleted keys",
        "a row that is flushed, and then deleted";
    M489 FlushReportsLaterBatches Graph Durability
        "the store reports the batches that were committed during a flush as durable",
        "a commit during a flush, and a crash";
    M490 RecreatedGroupKeepsSpace Graph Durability
        "the store does not record the new space of a group that was dropped and written again",
        "a snapshot that replaces a flushed state, and a restart";
    M491 WaitingJobRunsCopy Databases Liveness
        "a job that waits for another database also runs that database's copy",
        "a repartitioning that begins while a refused replacement reopens its target";
    M492 OvertakenCopierCancels Databases Liveness
        "a copier compares digests after its pause has ended, and cancels the copy",
        "a slow coordinator, and another one that loads later versions";
    M493 CollectedEntityNotReported Databases Safety
        "an erasure of history does not report a branch that keeps an entity which its source has collected",
        "a deletion after a branch, and a short retention";
    M494 DanglingEdgesNotReported Databases Safety
        "an erasure does not report a relative that has only the edges of a deleted node",
        "a single write that deletes a node with an edge, and a short retention";
    M495 DamagedReplicaPurges Raft Safety
        "a replica whose log is damaged purges it, and records the wrong members at its start",
        "damage that loses a configuration, and a compaction";
    M496 RemovalClearsWatermarks Host Liveness
        "a member takes the log of a removed group for lost, and cannot found later groups without all others",
        "a crash during a removal, and a founder of the next group that loses its disk";
    M497 SplitOverridesStatedCount Databases Safety
        "the directory accepts an automatic repartitioning of a database whose partition count is stated",
        "a count that is stated while the database is measured";
    M498 SplitsRunConcurrently Databases Safety
        "the directory accepts an automatic repartitioning while another copy runs",
        "two databases that outgrow their partitions together";
    M499 CloneKeepsLaterVersions Databases Safety
        "a clone keeps the versions from its branch point on",
        "a write between the branch point and the founding";
    M500 CloneIgnoresIntents Databases Safety
        "a partition is cloned while a transaction may still commit below the branch point",
        "a two-phase commit that is unresolved at the founding";
    M501 UnfoundedCloneIsOpened Databases Safety
        "a clone is opened although no founder has its state",
        "founders that are too slow";
}
