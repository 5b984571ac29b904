//! The planted bugs: id, layer, what it breaks, the mistake, and what it needs to show.

use super::{Breaks, Layer};

mutants! {
    B01 Raft Safety "a granted vote is answered before the vote is durable",
        "a crash between sending and flushing, the message already delivered";
    B02 Raft Safety "a candidate's log is compared by its length only",
        "divergent logs, the longer one of an earlier term";
    B03 Raft Safety "half of an even number is taken for a majority",
        "groups of two or four, split in the middle";
    B04 Raft Safety "votes are counted by messages, not by voters",
        "duplicated grants in groups of four or more, two candidates of one term";
    B05 Raft Liveness "a pre-vote resets the time-outs of those who refuse it",
        "the leader gone, and a voter with a shorter log that tries again and again";
    B06 Raft Liveness "the refusal of a pre-vote does not teach its later term",
        "the replica with the longest log in an earlier term than the others, the leader gone";
    B07 Raft Safety "a follower truncates on any append that ends before its last entry",
        "reordered or duplicated appends";
    B08 Raft Safety "a follower acknowledges all its log instead of what the message showed to be equal",
        "a longer divergent suffix, and an append that ends before it";
    B09 Raft Safety "a follower commits up to its own last entry instead of the last verified one",
        "a divergent suffix, and a heartbeat that arrives before the first append of a new leader";
    B10 Raft Safety "an entry of an earlier term is committed by counting replicas",
        "leaders that change before their own first entry is committed (figure 8 of the paper)";
    B11 Raft Safety "the leader counts itself before its own log is durable",
        "a slow disk under the leader, and its crash";
    B12 Raft Safety "learners count towards the majority of voters",
        "a learner that is joining, and a partition or crash of voters";
    B13 Raft Safety "while a group changes several voters, votes are counted over all of them together",
        "an election in the middle of such a change";
    B14 Raft Safety "while a group changes several voters, the new ones alone commit",
        "entries committed in the middle of such a change";
    B15 Raft Safety "a snapshot that is installed loses the voters that are being left",
        "a snapshot taken in the middle of a change of several voters";
    B16 Raft Safety "a chunk of a deposed leader's snapshot is taken, also by who stands or leads by then",
        "a slow or repeated chunk and an election; the leaders that replicas report, compared by term";
    B17 Raft Liveness "a leader whose log is purged to the tip sends nothing, not even a snapshot",
        "an idle leader that keeps nothing for followers, and one that is behind";
    B18 Raft Linearizability "a read is served before the leader committed an entry of its own term",
        "a new leader that does not know yet what is committed, read at once";
    B19 Raft Linearizability "any answer of a follower confirms the latest round of reads",
        "a paused or cut-off leader, and answers to earlier rounds that come late";
    B20 Raft Linearizability "a voter that restarts forgets the promise that a lease rests on",
        "reads by lease, a voter that restarts within the promise, a candidate that is free, the leader cut off";
    B21 Raft Safety "the completion of a write proves entries durable that were overwritten meanwhile",
        "a tail overwritten while its write is under way, a crash after the completion";
    B22 Raft Safety "members are changed before the leader committed an entry of its own term",
        "an uncommitted change of one leader, another change by the next, then the first leads again";
    B23 Raft Safety "a leader that removed itself goes on counting itself",
        "a leader that is taken out of its group, a small one at best";
    B24 Log Durability "damage in the middle of the newest segment is taken for a torn tail, and cut",
        "a flipped bit in an acknowledged batch that others follow, then a restart";

    M01 Raft Safety "a vote is not written down",
        "two candidates of one term, the voter restarted between their requests";
    M02 Raft Safety "a later term is not written down when it is learnt",
        "a restart of a replica that promised something in a term it had only heard of";
    M03 Raft Safety "a voter grants every request of its term",
        "two candidates of one term";
    M04 Raft Liveness "a leader that nobody answers goes on leading",
        "a one-way partition: the leader is heard and hears nothing";
    M05 Raft Safety "a vote is asked for before the candidate's own term and vote are durable",
        "a candidate that crashes after asking, and stands again in the same term";
    M06 Raft Liveness "a vote is carried into the next term",
        "the one who was voted for is gone, a majority of the others voted for it";
    M07 Raft Liveness "a leader does not step down when it hears of a later term",
        "a leader cut off until another is elected, then connected again";
    M08 Raft Liveness "who speaks for an earlier term is not told the later one",
        "a replica that stood alone in later terms comes back to a group with a leader";
    M09 Raft Liveness "a leader whose disk does not answer goes on leading",
        "a disk that stalls for good under a leader, its network well";
    M10 Raft Safety "entries are accepted whatever stands before them",
        "divergent logs, or appends lost and reordered";
    M11 Raft Safety "a follower keeps its own entry where the leader has another of a later term",
        "divergent logs";
    M12 Raft Liveness "a rejected probe does not make the leader go back",
        "divergent logs, or a follower that restarts with a shorter log";
    M13 Raft Safety "the hint of a rejection is taken for a match",
        "divergent logs of a common length and term";
    M14 Raft Safety "an acknowledgement counts for everything sent so far",
        "several appends in flight, the later ones lost, the leader gone";
    M15 Raft Durability "a follower acknowledges before its write is durable",
        "a crash of followers after the acknowledgement";
    M16 Raft Liveness "a lost probe is never sent again",
        "a lost append while the leader probes, or its lost answer";
    M17 Raft Liveness "a lost acknowledgement is never asked for again",
        "the last acknowledgements lost, and clients that are silent until they are answered";
    M18 Raft Liveness "room in the window of messages in flight is never returned",
        "more than 64 appends to one follower under one leader";
    M19 Raft Safety "a heartbeat tells the leader's last entry as committed",
        "entries that followers hold and no majority has durably";
    M20 Raft Durability "committed entries are applied before they are durable here",
        "a slow disk, a majority of others, and a crash after applying";
    M21 Raft Safety "after a restart the whole log is taken for committed",
        "a restart with an uncommitted tail";
    M22 Raft Durability "a failed write counts as durable",
        "a write or flush that fails, a crash after it";
    M23 Raft Durability "the completion of a write of an earlier life is believed",
        "a crash with writes under way, whose completions arrive after the restart";
    M24 Raft Safety "members are changed while the change before is not committed",
        "several clients that change members at once, and a partition";
    M25 Raft Safety "a configuration counts when it is committed, not when it is appended",
        "two changes in a row, and an election won by one who heard of neither's commit";
    M26 Raft Safety "a configuration stays in force when its entry is truncated",
        "a change of members that another leader overrides";
    M27 Raft Safety "configurations among the log's entries are forgotten at a restart",
        "a change of members, then a restart before the log is purged behind it";
    M28 Raft Safety "a snapshot carries the oldest configuration known instead of the one at its place",
        "a change of members between the log's start and a snapshot that is sent";
    M29 Raft Durability "a snapshot takes the place of a longer log that holds its position",
        "a restart whose state machine lags behind its log, and a chunk that comes late or twice";
    M30 Raft Durability "a snapshot is acknowledged before it is durable",
        "a crash between the acknowledgement and the write's end";
    M31 Raft Durability "the log forgets what is applied, although its effect is not durable",
        "a crash between applying and flushing the state machine, after a purge";
    M32 Raft Liveness "a lost part of a snapshot is never sent again",
        "a lost chunk, or its lost answer";
    M33 Raft Liveness "a snapshot that could not be built is never tried again",
        "a build that fails, and a follower behind the purged log";
    M34 Raft Linearizability "a leader serves reads without asking whether it still leads",
        "a deposed leader that does not know it, read after another committed";
    M35 Raft Linearizability "a read joins the round that is under way",
        "a paused leader, answers to its round in its queue, another leader meanwhile, then a read";
    M36 Raft Linearizability "reads that wait are served when leadership ends",
        "a deposed leader with reads it could not confirm";
    M37 MultiRaft Liveness "a batch of heartbeats goes to the group of its first one",
        "two groups of one leader, idle for an election time-out";
    M38 MultiRaft Liveness "a heartbeat takes the place of another group's in the batch",
        "two groups of one leader, idle for an election time-out";
    M39 MultiRaft Liveness "of two groups due at the same moment only one has a timer",
        "two groups of one leader, whose heartbeats fall on one grid";
    M40 Log Durability "writes are acknowledged before they are flushed",
        "a crash that loses unflushed sectors";
    M41 Log Durability "a failed flush is tried again, and the second answer believed",
        "a flush that fails and loses what it should have kept, then a crash";
    M42 Log Durability "a restart does not begin a new life",
        "a crash with writes under way, whose completions arrive after the restart";
    M43 Log Safety "payloads have no checksum",
        "a flipped bit in an entry's bytes, then a restart or a read of old entries";
    M44 Log Liveness "a batch that a crash tore is taken for damage",
        "a crash in the middle of a write that leaves its first sector";
    M45 Log Durability "the mark of the batch before is not looked at",
        "a flipped bit in the last acknowledged batch, and a crash that tears the next one";
    M46 Log Safety "the second copy of a term and vote is not looked at",
        "a flipped bit in the last batch, a vote in it, then a restart and another candidate";
    M47 Log Safety "a new segment forgets whom a group voted for",
        "two restarts, or a full segment and a restart, between two candidates of one term";
    M48 Log Durability "the name of a new segment is not flushed",
        "a crash that loses names, after a write to a new segment";
    M49 Log Durability "a new segment ends the need for every older one",
        "full segments while entries in older ones are not purged, then a restart";
    M50 Log Safety "entries are gathered without comparing terms",
        "a message whose entries are fetched late, when others overwrote them";
    M51 Log Safety "entries that were truncated stay in the cache",
        "a truncated tail, then entries of the new one sent or applied from memory";
    M52 Log Durability "a record that is missing between others of its group is not missed",
        "damage to a record of an acknowledged batch, others of the group behind it";
    M53 Graph Safety "the outcome of a request is not remembered",
        "a request repeated after its answer was lost";
    M54 Graph Safety "sessions are neither in snapshots nor in the digest",
        "a snapshot, then a repeated request";
    M55 Graph Safety "sessions are kept in memory only",
        "a restart, then a repeated request";
    M56 Graph Safety "only the last two outcomes of a client are kept",
        "a client with several requests under way, one of them repeated";
    M57 Graph Safety "an id that was forgotten is new again",
        "a duplicated request that arrives after its client acknowledged the answer";
    M58 Graph Safety "a repeated id is answered without comparing the operation",
        "a client that uses an id twice";
    M59 Graph Safety "the digest does not count removed rows",
        "a deletion of an edge or a forgotten outcome, then a comparison or a snapshot";
    M60 Graph Safety "operations of a batch do not see those before them",
        "dependent operations applied together here and one by one elsewhere";
    M61 Graph Safety "the applied position is stored one batch late",
        "a restart, then a comparison with replicas that did not";
    M62 Graph Safety "an imported snapshot does not remove what was there",
        "rows removed between a replica's own state and the snapshot it installs";
    M63 Raft Safety "entries behind a snapshot are announced before the snapshot is installed",
        "a snapshot that replaces the log, entries behind it that are committed, and a slow disk";
    M64 Raft Liveness "the answer to a pre-vote from a voter that is terms behind is dropped as stale",
        "a voter in an earlier term without whose vote there is no majority";
    M65 Raft Liveness "a follower whose acknowledgements were lost is not asked again once the log is purged past them",
        "a full window of lost acknowledgements, and a purge before they are asked for again";
    M66 Log Durability "a restart takes the last batch it reads for durable",
        "a process that dies between a write and its flush, the machine lives on; later its power fails";
    M67 Log Durability "a restart flushes the last batch it reads, and does not write it again",
        "a flush that fails, a restart of the process alone, then a power failure";
    M68 Raft Liveness "a voter whose disk does not answer says yes to trials",
        "a disk that stalls for good under a voter, a candidate whose log is too short, and one whose log is not";
    M69 Raft Liveness "a replica takes over whatever its log holds",
        "the leader's wish that comes late, when it leads on and has appended more";
    M70 Raft Liveness "who has a leader refuses the vote also to the one the leader chose",
        "leadership handed over while everybody is well";
    M71 Raft Liveness "a leader goes on taking proposals while it hands leadership over",
        "clients that never pause, and a leader that is to hand over";
    M72 Raft Liveness "a learner that has not caught up is given a vote",
        "an operator who promotes whoever is there";
    M73 Raft Safety "several voters are changed in one step",
        "replicas that take the place of others";
    M74 Raft Liveness "a joint configuration is never left",
        "several voters changed at once";
    M75 Raft Liveness "a joint configuration is left by nobody but the leader who entered it",
        "a leader that is gone in the middle of a change of several voters";
    M76 Raft Liveness "a replica that others take for a voter, and it does not, never stands for election",
        "a leader that changes the members and is gone before all others have heard of it, in a small group";
    M77 Raft Liveness "whoever has a leader listens to everybody who wants to be one",
        "a follower that does not hear its leader, or was removed and does not know it";

    M80 Raft Linearizability "a hint that the leader's node is gone ends the promise to it",
        "reads by lease, and followers that hear of closed connections while their leader is well";
    M81 Raft Linearizability "a lease is measured from the answers, not from when they were asked for",
        "reads by lease, and answers that travel for long, another leader before the last of them is old";
    M82 Raft Linearizability "a lease takes clocks to be equally fast",
        "a slow clock under the leader, a fast one under its voters, another leader right behind the promises' end";
    M83 Raft Linearizability "a read is served by lease before the leader committed in its own term",
        "a new leader that does not know yet what is committed, read by lease at once";
    M84 Raft Linearizability "who promised to help elect nobody stands for election itself",
        "reads by lease, a follower that times out within its promise, and one that promised nothing";
    M85 Raft Linearizability "one promise makes a lease",
        "groups of three or more, a leader that hears of one follower only while the others elect";
    M86 Raft Linearizability "any answer of the leader confirms the reads that a follower asks for",
        "reads at a follower, and answers to its earlier questions that come late or twice";
    M87 Raft Linearizability "a leader reads by lease after it offered leadership to another",
        "reads by lease, leadership handed over while the leader is cut off from the one it chose";
    M88 Raft Safety "an answer leaves before its term is durable",
        "heartbeats and parts of snapshots that bring a later term";
    M89 Raft Liveness "an answer that was overtaken makes a leader begin the snapshot there again, each time",
        "snapshots in many parts, answers out of order";
    M90 Raft Liveness "witnesses are told of entries that no full replica but the leader holds",
        "a witness, writes, and a leader that is lost while its followers are a little behind";
    M91 Raft Safety "a witness stands for election",
        "a witness, and a leader that is lost";
    M92 Raft Linearizability "a new leader commits while an earlier one may read by the log",
        "the log as the lease, and a leader that is cut off and read from while another writes";
    M93 Raft Linearizability "a new leader reads by the lease it inherited what entries in limbo change",
        "the log as the lease, bounded wall time, a leader that is lost right after it has committed";
    M94 Raft Linearizability "the log counts as old after a restart",
        "the log as the lease, and restarts of whoever is elected next";
    M95 Raft Liveness "each message of a window that is refused makes a leader send the window again",
        "small messages, a follower that is far behind, and messages that overtake each other";
    M96 Raft Liveness "a leader waits for ever for a follower that was to send another one the state",
        "snapshots, and followers that stop or cannot reach each other while they send them";
    M97 Raft Safety "who sends a part of a snapshot in the leader's place is taken for the leader",
        "snapshots sent by followers, and one that restarts while it receives them";
    M98 Raft Liveness "who has a lower priority waits for the others for ever",
        "members of lower priority that are left alone";
    M99 Raft Liveness "a leader that was removed leads on",
        "changes of members that take the leader out";
    M100 Raft Safety "a log is as good as another one where its term or its length is",
        "logs that end in different terms, the longer one in the earlier";
    M101 Raft Liveness "a pre-vote raises the term of those who are asked",
        "members that are cut off one way and ask again and again";
    M102 Raft Liveness "what happens in a hibernating group does not wake its leader",
        "a hibernating group, a proposal, and a lost append";
    M103 Raft Liveness "members are changed although a majority of the new voters does not answer",
        "a voter that is gone for a while, another one that is taken out";
    M104 Raft Liveness "one asks for votes while its disk has not written what its log will be",
        "a slow disk, or a snapshot that is being installed, and a leader that is gone";
    M105 Raft Liveness "a hint that the leader's node is gone is not heeded",
        "a closed connection";
    M106 Raft Liveness "proposals are taken however much is not committed yet",
        "proposals faster than the followers' disks";
    M107 Raft Liveness "the log keeps what a follower needs although there is no room",
        "a follower that is being sent a snapshot, and a disk that is about to be full";
    M108 Placement Safety "the feature level is raised although a member joined that cannot do it",
        "a node that joins between the leader's look at the members and its proposal";
    M310 Raft Liveness "a repeated snapshot chunk is answered while there is no leader, so chunks multiply",
        "a repair by snapshot without a leader, and duplicated messages";
    M311 Log Durability "a damaged batch header behind a damaged entry is taken for lost records of every group",
        "damage in two consecutive batches";
    M312 Raft Liveness "a leader that wakes counts voters as responsive that were silent before it hibernated",
        "a dead voter, hibernation, then a membership change";
    M313 Raft Liveness "a long run of entries from disk is sent in one message, which is refused",
        "thousands of small entries of one term, a restart, and a follower that needs them";
    M314 Raft Liveness "an append with more configurations than a group may have members is refused",
        "many membership changes in an idle group, and a follower that needs them";
    M315 Raft Liveness "pending reads are not confirmed when the quorum shrinks",
        "a read that waits for a voter that is then removed";
    M316 Raft Liveness "a snapshot chunk is sent although it ends beyond the window",
        "an acknowledgement of another snapshot at the same position";
    M317 Raft Liveness "a group hibernates while a witness is away",
        "a witness that returns to an idle group";
    M318 Node Liveness "a connection that HTTP/2 closes gracefully is reported as an internal error",
        "a request to a node that is stopping";
    M319 Node Safety "the state of a removed replica is not deleted durably",
        "a new replica of the same group on that node, then a power failure";
    M320 Node Liveness "the steps of a transaction are sent to a disconnected node first",
        "a coordinator without a replica of a group, and a silent node that has one";
    M120 Raft Safety "a replica whose disk has lost entries stands for election",
        "an entry spoilt on a disk, a restart, and nobody who leads";
    M121 Raft Safety "a replica acknowledges entries that its disk has lost",
        "an entry spoilt on a disk, a restart, and a leader that asks before the entry is back";
    M122 Raft Liveness "entries that a disk has lost are asked of nobody but a leader",
        "different entries spoilt on most disks, and nobody who leads";
    M123 Raft Liveness "who has lost an entry gives others none",
        "different entries spoilt on two disks, and nobody who leads";
    M124 Raft Durability "an entry that was lost counts as durable before it is written",
        "an entry spoilt on a disk, and a slow write of it";
    M125 Raft Liveness "a leader that has forgotten what a follower lost does not send it the state",
        "an entry spoilt on a disk, and forgotten by all others before the restart";
    M126 Log Durability "an entry that is given back is written without those behind it",
        "an entry spoilt on a disk that is not the last one";
    M127 Raft Liveness "who has forgotten what others lost gives them no state while nobody leads",
        "an entry spoilt on most disks, and forgotten by all others, whose logs end before";
    M128 Raft Safety "an acknowledgement counts although the disk has lost since what it was about",
        "an entry spoilt on a disk and purged by the leader, and an acknowledgement that comes late";
    M129 Raft Safety "a refusal that was overtaken by an acknowledgement is taken for its loss",
        "messages out of order, and a connection that closes between the two answers";
    M130 Raft Liveness "a read for which there is no room is never answered",
        "more reads than may wait";
    M131 Raft Liveness "reads that wait behind a question are forgotten with the leader that was asked",
        "reads at a follower, while its leader changes";
    M132 Raft Liveness "a leader's no to a question is handed on to none of its reads",
        "reads at a follower, and a leader with too many of them";
    M133 Raft Liveness "a leader that steps down forgets the reads that are in no round yet",
        "reads at a new leader that has committed nothing, and its end";
    M134 Raft Liveness "nobody is told that leadership was not taken over in time",
        "leadership handed over to one that cannot take it";
    M135 Raft Liveness "a wish for another leader is not answered while an earlier one is under way",
        "two operators";
    M136 Raft Liveness "a replica that has stopped answers no read",
        "a failed flush, then a read";
    M137 Raft Liveness "a leader whose write failed forgets who waits for its answers",
        "a failed flush under a leader that is asked for reads, or is handing over";
    M138 Raft Safety "a proposal that is refused for a slow disk is appended all the same",
        "more writes under way than may be";
    M139 Raft Liveness "a follower that restarted is not asked how much of its log is the leader's",
        "a restart in a group that nobody writes to";
    M140 Raft Linearizability "reads are confirmed by answers to the heartbeat before them",
        "a leader that was just deposed, and read from";
    M141 Raft Liveness "what is committed still counts as uncommitted",
        "as many bytes as may be uncommitted";
    M142 Raft Linearizability "each word of a leader ends the lease promise that it was given",
        "reads by lease, and followers that are told that their leader is gone";
    M143 Raft Linearizability "a restart takes a lease promise for one that ended with its process",
        "reads by lease, and voters that restart within their promises";
    M144 Raft Linearizability "what a log takes from a leader does not make it younger",
        "the log as the lease, and a leader that is cut off and read from while another writes";
    M145 Raft Safety "entries that were truncated still count as durable",
        "a tail that was durable and is overwritten, on a slow disk";
    M146 Raft Liveness "an append that brings nothing new is not answered",
        "a lost acknowledgement, which is asked for again";
    M147 Raft Safety "configurations of entries that the log holds already enter once more",
        "a change of members, sent again together with what follows it";
    M148 Raft Safety "parts of two snapshots of one position are put together",
        "a leader that is replaced while it sends the state, and the state at the same entry";
    M149 Raft Safety "a part of the state that comes twice is stored twice",
        "snapshots in many parts, and messages that arrive twice";
    M150 Raft Safety "who sends the state in the leader's place sends what has the name, whatever it is",
        "snapshots sent by followers, one of which restarts";
    M151 Raft Safety "a purged log begins with the newest members instead of those at its start",
        "a purge while a change of members is not committed";
    M152 Raft Safety "a message leaves one write before the one it waits for",
        "votes and acknowledgements on a slow disk";
    M153 Raft Safety "a write that is done counts for the one behind it",
        "several writes under way, and a message that waits for the last";
    M154 Raft Liveness "a learner cannot be taken out again",
        "members that change while one of them still learns";
    M155 Raft Safety "with the last lost entries all before them count as back",
        "several entries spoilt on a disk, with others between them";
    M156 Raft Durability "a witness counts as one who has what is in an entry",
        "a witness, and a full replica that is behind";
    M157 Raft Liveness "leadership is offered to one that lacks entries",
        "leadership handed over to one that is behind";
    M158 Raft Liveness "leadership is offered before all that was proposed is committed",
        "leadership handed over while clients write";
    M159 Raft Liveness "a leader takes questions of followers however many reads wait",
        "more reads than may wait, at several hosts";
    M160 MultiRaft Liveness "a node that falls silent is not missed by the groups that hibernate",
        "a hibernating group, and the end of its leader's node";
    M161 MultiRaft Liveness "nobody misses a node that is no longer listed where it leads a hibernating group",
        "a hibernating group, and a leader's node that is lost and replaced";
    M162 MultiRaft Liveness "a closed connection is told to hibernating groups only",
        "a leader's node that ends";
    M163 MultiRaft Liveness "one group alone learns that the disk is full",
        "a full disk under leaders of several groups";
    M164 Raft Safety "a replica whose log is damaged votes",
        "a damaged log, and an election before the replica is replaced";
    M165 Raft Linearizability "a replica whose log is damaged confirms who leads",
        "a damaged log, and a leader that asks";
    M166 Raft Liveness "a replica without room on its disk stands for election",
        "a full disk, and a leader that is gone";
    M167 Raft Liveness "a group hibernates while a member lacks entries",
        "a learner, or a lost append, and then no work";
    M168 Log Durability "a new segment gets its name before it is flushed",
        "a crash that loses sectors while a segment begins";
    M169 Log Safety "a new segment does not tell of groups without entries",
        "a log that is purged to its end, then a restart";
    M170 Log Safety "the second copy of a term and vote is not written",
        "a flipped bit in the last batch, a vote in it, then a restart";
    M171 Log Safety "configurations that were truncated come back at a restart",
        "a change of members that is taken back, then a restart";
    M172 Log Safety "a truncated log still knows the place of the first entry that is gone",
        "a tail that is overwritten";
    M173 Log Safety "a log that is truncated within a term loses all entries of that term",
        "a tail that is overwritten and begins in the middle of a term";
    M174 Log Safety "where a log is purged, the members stay those of its former start",
        "a change of members, a purge behind it, then a restart";
    M175 Placement Liveness "a learner that is not wanted any more stays",
        "members that change while one of them still learns";
    M176 Placement Safety "two replicas get one number",
        "nodes that lose their disks, one after the other";
    M177 Placement Safety "a node is let in that cannot do the cluster's feature level",
        "a node that joins right after the level was raised";
    M178 Placement Safety "who lost its disk stays a member beside its successor",
        "a node that loses its disk";
    M179 Graph Safety "a node that was deleted is remembered as living by whoever links it",
        "a node that is deleted, and then an edge of it";
    M180 Transactions Safety "what was promised to readers does not enter the log before the next write",
        "a reader, and then a write";
    M181 Transactions Safety "a new leader takes readers and writes without a number of its own",
        "a reader, an election, and then a write";
    M182 Transactions Safety "a transaction does not look whether its reads still hold when it commits",
        "two transactions that write what the other one has read";
    M183 Transactions Safety "a transaction draws its number before it locks its rows",
        "a reader or a write between the number and the locks";
    M184 Transactions Safety "a transaction locks its home last",
        "a reader that finds a row locked before the home knows why";
    M185 Transactions Safety "two transactions lock the same row",
        "two transactions that write one row";
    M186 Transactions Safety "readers do not notice that a row is locked",
        "a reader while a transaction ends";
    M187 Transactions Safety "readers take an undecided transaction for one that will not commit",
        "a reader while a transaction commits";
    M188 Transactions Safety "a home without a record of a transaction is taken for an abort at once",
        "a transaction that ends everywhere while somebody reads";
    M189 Transactions Safety "a transaction's rows get the number of their partition when they are unlocked",
        "a transaction over two partitions, and a reader between their clocks";
    M190 Transactions Safety "unlocking a transaction's rows leaves the clock behind",
        "a write behind a transaction that was unlocked";
    M191 Transactions Safety "the home forgets a transaction before all its rows are unlocked",
        "a reader at a row that is still locked";
    M192 Transactions Safety "rows are locked again when the request comes again",
        "a late copy of a request, after the transaction has ended";
    M193 Transactions Safety "who asks again what was decided does not get the first answer",
        "a lost answer";
    M194 Transactions Safety "a transaction in one entry that was refused may still happen",
        "a late copy of a request";
    M195 Transactions Safety "a single write changes a row that is locked",
        "a write and a transaction on one row";
    M196 Transactions Safety "what a client has seen does not come before what it writes next",
        "a client that writes to two partitions while somebody reads";
    M197 Transactions Safety "a leader of the oracle gives out numbers without asking whether it still leads",
        "a request to a leader that was deposed";
    M198 Transactions Safety "a new leader of the oracle gives out numbers that others may have",
        "an election in the oracle's group";
    M199 Transactions Safety "a leader lets readers in before its own number is committed",
        "a partition's first reader, an election that loses the number, and a write";
    M200 Transactions Safety "in the simulator's model, a deposed leader lets readers in",
        "an election, and a reader that asks the leader before";
    M201 Transactions Safety "a scan ignores the intent of a node that does not match its filter yet",
        "a reader of a range while a transaction writes a row for the first time";
    M202 Transactions Safety "in the simulator's model, a replica that is behind answers for a transaction's home",
        "a reader at a locked row";
    M203 Transactions Safety "in the simulator's model, the target of a new edge is looked at before the edge only",
        "a node that is deleted while an edge to it is written";
    M204 Transactions Safety "the oracle does not tell that a new leader of a partition has drawn a number",
        "an election, a write, and a reader that asks the leader before";
    M205 Transactions Safety "a new leader of the oracle vouches for numbers that others gave out",
        "elections in a partition and then in the oracle's group, and a reader that asks the leader before";
    M206 Transactions Safety "a leader counts as confirmed before a majority has answered",
        "an election, a write, and two readers that ask the leader before";
    M207 Transactions Safety "a commit at once does not notice that another node has led a partition",
        "two elections between a transaction's reads and its commit, and a write between them";
    M208 Transactions Safety "a commit at once does not look whether the logs have grown",
        "two transactions that each write what the other one has read";
    M209 Transactions Safety "a commit at once takes reads of edges for reads of nodes",
        "two transactions that each write an edge that the other one has read";
    M210 Transactions Safety "in the simulator's model, a commit at once enters its home only",
        "a write to what it has read, and a reader between their numbers";
    M211 Transactions Safety "a node is deleted by a commit at once",
        "a single write of an edge that has looked at the node just before";
    M212 Transactions Safety "in the simulator's model, a commit at once needs to lead only what it has read",
        "a lock that is met, and decided at a home that another node leads";
    M213 Host Durability "a snapshot file is renamed before its contents are flushed",
        "a power failure after the compaction that follows";
    M214 Host Durability "a snapshot file's name is not flushed",
        "a power failure after the compaction that follows";
    M215 Host Safety "a received snapshot is not compared with its checksum",
        "a chunk that is damaged on its way to the disk";
    M216 Host Durability "the log is compacted up to the applied index instead of the checkpoint",
        "commands applied while the checkpoint is written";
    M217 Host Durability "the log is compacted beyond a machine's durable index",
        "a machine that flushes lazily";
    M218 Host Durability "a checkpoint is deleted before its successor is durable",
        "a crash or a failure while the successor is written";
    M219 Host Durability "a slow checkpoint replaces a newer, installed snapshot",
        "an installation while a checkpoint is written";
    M220 Host Durability "a checkpoint is deleted before the installation of a snapshot is logged",
        "a crash in between";
    M221 Host Safety "the blocks of a snapshot file are not verified",
        "a flipped bit in a checkpoint";
    M222 Host Liveness "a restart restores a received snapshot whose installation was not logged",
        "a crash between the file and the log's record";
    M223 Host Durability "a flush is reported for the writes that were queued during it",
        "a write while the disk is busy";
    M224 Host Durability "a failed flush is reported as done",
        "a flush that fails";
    M225 Host Durability "a batch that found the disk full is reported without being written again",
        "a full disk";
    M226 Host Durability "a task's completion from before a restart is accepted",
        "such a completion while a batch is at the disk";
    M227 Host Safety "queued entries are applied again on top of an installed snapshot",
        "a slow state machine that is sent a snapshot";
    M228 Host Safety "entries read from disk are applied although a snapshot overtook the read",
        "a slow read beside an installation";
    M229 Host Linearizability "a read is served before its read index is applied",
        "a read at a replica that lags";
    M230 Host Safety "a proposal gets the reply of the entry that replaced it",
        "a deposed leader with uncommitted entries";
    M231 Host Safety "a proposal that a snapshot overtook is reported as refused",
        "a deposed leader that is sent a snapshot";
    M232 Host Safety "a proposal that timed out is reported as refused",
        "an entry that commits late";
    M233 Host Liveness "the timer for request timeouts is not set again",
        "a request that hangs and is not the first";
    M234 Host Liveness "reads are not served after a snapshot is installed",
        "a confirmed read at a follower that is sent a snapshot";
    M235 Host Safety "a membership change is reported as done in its joint configuration",
        "a change of several voters";
    M236 Host Liveness "the core is not told that a message's payload is gone",
        "a snapshot file that cannot be read";
    M237 Host Liveness "an unreadable checkpoint is offered to followers again",
        "a flipped bit in a checkpoint that is being sent";
    M238 Host Durability "a received snapshot is deleted while it is being installed",
        "another snapshot task that ends meanwhile";
    M239 Host Safety "the stored chunks of an abandoned transfer count for the next one",
        "a transfer that begins anew while a task runs";
    M240 Host Safety "an installation is reported before the state machine is restored",
        "commits during a slow restore";
    M241 Host Durability "a restart relies on a snapshot whose name is not flushed",
        "a kill after the rename, a compaction, then a power failure";
    M242 Host Durability "a restart does not tell the core which entries are damaged",
        "a flipped bit in an entry";
    M243 Host Durability "a state that is behind the log is taken for current",
        "a lost checkpoint";
    M244 Raft Liveness "a late report of a stored chunk takes back a later one",
        "reports that overtake each other while nobody leads";
    M245 Node Safety "a range read with an empty result does not enter the read set",
        "two transactions that each insert what the other found absent";
    M246 Node Safety "a one-phase commit is chosen although nodes were read in other partitions",
        "write skew over two partitions, with reads by id only";
    M247 Node Safety "a one-phase commit with an unknown outcome is reported as having had no effect",
        "a committed entry whose responses are lost until the deadline";
    M248 Node Linearizability "lock resolution rereads a row within the stable-leader window, without confirming leadership",
        "a deposed leader that still holds an intent of a transaction that was cleaned up";
    M249 Node Safety "the write set's value index loses a node that is written a second time",
        "a write, a seek, another write of that node and another seek in one transaction";
    M250 Node Safety "an expansion does not compare the generation of an edge's target",
        "a target that single writes delete and create again";
    M251 Node Safety "a node scan adds the transaction's own writes to every page",
        "a write, then a scan of several pages in the same transaction";
    M252 Node Safety "a batched seek returns stored versions of nodes that are in the write set",
        "a transaction that changes or deletes a node, then seeks its old value";
    M253 Node Durability "an expired intent is rolled back although the primary partition answered that it committed",
        "a coordinator that stops or stalls around its commit point";
    M254 Node Durability "cleanup ignores a failure to resolve intents, and deletes the transaction record",
        "a dead coordinator, and a secondary partition that is unavailable until the deadline";
    M255 Node Safety "an auto-commit statement is retried after a commit with an unknown outcome",
        "a commit whose responses are lost until the deadline, and a client that still waits";
    M256 Node Safety "a reader in the stable-leader window is admitted before the leader has applied its log",
        "a write that is appended but not applied when a reader arrives";
    M257 Node Liveness "a new leader does not ask for its timestamp again after a failure",
        "an election in a partition while the oracle is unavailable until the deadline";
    M258 Node Safety "a leader accepts a timestamp that it requested in an earlier term",
        "a late response of the oracle, and leadership that leaves and returns meanwhile";
    M259 Transactions Safety "one-phase validation ignores intents on the read set",
        "a one-phase commit between another transaction's validation and the resolution of its intents";
    M260 Transactions Safety "a read sees versions that were written at a partition clock equal to its timestamp",
        "a single write or one-phase commit between two reads of the latest reader";
    M261 Transactions Safety "a filtered read ignores an intent that takes a node out of its result",
        "a seek or scan while a deletion, or a change of the sought value, commits";
    M262 Transactions Safety "a reader ignores intents that were written exactly at its admission index",
        "an intent in the last entry of a partition's log";
    M263 Transactions Safety "validation of a range read compares the entities but not their versions",
        "write skew on properties of entities that were found by a seek, scan or expansion";
    M264 Transactions Safety "an older version is read with the deletion flag of the newest one",
        "an updated entity that is deleted after a reader got its timestamp";
    M265 Node Safety "a partition is pruned from a read although it holds intents",
        "a seek for a value, or for incoming edges, that only an intent has so far";
    M266 Node Safety "the in-memory value map keeps the first node of a value when a second one gets it",
        "two nodes of one partition that have, or had, the same value";
    M267 Node Safety "uniqueness is not checked for a node that had another value before",
        "a transaction that updates a unique property to a value in use";
    M268 Node Safety "single writes in one batch are not checked for uniqueness against each other",
        "concurrent single writes of one value to two nodes of one partition";
    M269 Node Safety "constraint creation does not wait for intents that are older than the constraint",
        "a duplicate that is locked before the constraint and gets its commit timestamp after the scan's";
    M270 Transactions Safety "a one-phase commit that was checked against an older catalogue is accepted",
        "a constraint that is created between a transaction's check and its log entry";
    M271 Transactions Safety "a single write is checked only if its node has the labels of all constraints",
        "constraints on two labels, and a single write that violates one";
    M272 Transactions Safety "a partition keeps its constraints in memory only",
        "a restart after a store flush, or a snapshot, then a single write to a constrained property";
    M273 Raft Liveness "a damaged entry still counts as missing after the log is truncated exactly there",
        "a damaged uncommitted entry that is the first one a new leader overwrites";
    M274 Raft Liveness "a repair request for the last compacted entry gets neither the entry nor a snapshot",
        "a damaged entry up to which exactly the other replicas have compacted";
    M275 Log Durability "a repair does not rewrite entries that were appended earlier in the same batch",
        "an append and a repaired entry of one group in one flush";
    M276 Node Durability "a received snapshot is deleted before the imported state is flushed",
        "a crash between an installation and the store's next flush";
    M277 Node Safety "the state machine is not reopened after a snapshot is installed",
        "a replica that has applied entries since its start and then needs a snapshot";
    M278 Node Safety "a replica that was lost with the node's placement map starts empty under its old id",
        "a damaged meta replica and store on a node that got a replica after it joined";
    M279 Log Liveness "readers are not told the new locations of entries that a segment rotation rewrote",
        "a quiet group whose entries are rewritten, then read from disk";
    M280 Log Durability "rewritten entries do not advance their group's record sequence number",
        "a rewrite, another write of that group, then a restart before the next rotation";
    M281 Log Durability "the check for a full segment leaves out the batch's second copies of terms and votes",
        "votes in a batch that just fills its segment, then a restart";
    M282 Log Durability "the flush mark beside the segments is updated only at a rotation",
        "a killed process, and damage to its last acknowledged batch";
    M283 Node Safety "a stored commit index is extended to the log's last entry of the same term",
        "a restart with an uncommitted tail that another leader overwrites";
    M284 Node Liveness "log compaction stops for good after a round in which nothing became durable",
        "a store that has not flushed when it is asked, then more writes than the log's budget";
    M285 Node Liveness "cleanup of abandoned locks does not get past one that fails",
        "dead coordinators, and one unavailable partition";
    M286 Node Liveness "an expansion returns empty pages without advancing",
        "any traversal";
    M287 Host Liveness "the backoff after a failed snapshot has no limit",
        "a long attempt that fails, and a follower that the quorum needs";
    M288 Transactions Safety "a later chunk of a staged commit recreates the transaction record",
        "an abort between two chunks";
    M289 Transactions Safety "a staged commit gets its timestamp while its record still says that it is staging",
        "a reader with a higher timestamp before the decision";
    M290 Transactions Safety "a delayed renewal undoes the end of staging",
        "a renewal that is overtaken, and a reader before the decision";
    M291 Transactions Safety "a commit in one partition deletes its record although pages of intents are left",
        "a reader, or the coordinator's death, before the last page";
    M292 Transactions Safety "cleanup deletes a record while the primary still has intents",
        "a coordinator that dies after a staged commit";
    M293 Transactions Safety "a single read ignores the intents of a committed transaction in its primary partition",
        "a read between two pages of intents";
    M294 Transactions Safety "a page of intents resumes behind a chunk that was locked later",
        "chunks that arrive while an aborted transaction is cleaned up";
    M295 Node Safety "a restarted statement keeps the writes of its first run",
        "an explicit transaction that writes a hot key";
    M296 Node Safety "a transaction moves to a fresh snapshot without validating its earlier reads",
        "a restart of a later statement, after a write to what an earlier one read";
    M300 Raft Liveness "the repair timer is not restarted while a repaired entry is written",
        "a timeout during that write";
    M301 Log Durability "the flush mark is not flushed when a segment begins",
        "a power loss that also takes the newest segment";
    M302 Log Liveness "new segments are missing from the list of files to delete",
        "a purge of a whole segment";
    M303 Node Durability "a node purges its log before the store's flush has finished",
        "a store that flushes lazily";
    M304 Node Safety "a node stores the index after its commit index",
        "an uncommitted entry during housekeeping";
    M305 Node Durability "a node does not flush the name of a received snapshot",
        "a power loss during the installation";
    M306 Node Liveness "a damaged entry that recovery has skipped is never purged from the disk",
        "damage to the last applied entry of a quiet group";
    M307 Node Liveness "after a restart, a log is not purged until its group applies an entry",
        "a quiet group with entries that are not rewritten";
    M321 Transactions Safety "validation ignores that change rows begin at the activation of their feature level",
        "a write between a transaction's read and the activation";
    M322 Transactions Safety "a snapshot's import derives change rows for versions from before the activation",
        "an older version that has its own timestamp";
    M323 Transactions Safety "a one-phase commit does not check the predecessors of its writes",
        "two updates of different properties of one entity";
    M324 Transactions Safety "a write lacks the conflict keys of its old version",
        "an update or deletion that takes an entity out of a result";
    M325 Transactions Safety "coarsening drops narrow predicates instead of widening them",
        "a large read set";
    M326 Transactions Safety "nodes without labels have no conflict keys for their values",
        "a search by value without a label";
    M327 Transactions Safety "a float has another conflict key than the equal integer",
        "a search for 1 beside a write of 1.0";
    M328 Transactions Safety "a read of an edge does not depend on its source",
        "a single write that deletes the source";
    M329 Transactions Safety "validation skips the changes at the start timestamp",
        "a write at the clock that the reader itself has raised";
    M330 Transactions Safety "a one-phase commit validates its keys against versions only",
        "a two-phase commit with an intent on the read set";
    M331 Transactions Safety "an inconclusive one-phase commit is not remembered",
        "a delayed duplicate, after the two-phase commit has aborted";
    M332 Transactions Safety "the properties of a search do not count as read",
        "an update that changes whether a node is found";
    M333 Transactions Safety "a later chunk of a staged commit checks neither locks nor predecessors",
        "a write between two chunks";
    M334 Transactions Safety "a single write links to a node that a one-phase commit has deleted",
        "one partition, and a target check just before the deletion";
    M335 Node Safety "a restart keeps earlier writes although other properties of their entities have changed",
        "a restart of a later statement, after an update of an unread property";
    M336 Node Safety "returning a whole entity does not count as reading its properties",
        "an update of a property that the transaction does not name";
    M337 Transactions Safety "validation scans change rows and intents in two views of the store",
        "an intent that is resolved between the two scans";
    M338 Transactions Safety "the projection follows change rows from before their activation",
        "a projection that is built while a partition is still at the earlier feature level";
    M339 Transactions Safety "a partition with intents is reported unchanged to the projection",
        "a committed transaction whose intents are not resolved yet";
    M340 Transactions Safety "the projection keeps the edges of a node's earlier generation",
        "single writes that delete and create a node between two rounds";
    M341 Transactions Safety "the cache of recent change rows is trusted after it has evicted some",
        "more changes since a transaction's start than the cache holds";
    M342 Node Safety "the projection drops a page from a label's list although other nodes in it have the label",
        "the deletion of one of several nodes in a page";
    M343 Node Safety "the projection keeps a property that was removed",
        "REMOVE, and a read of that property";
    M344 Node Safety "a plan keeps seeking a column of which the projection lacks values",
        "a long value that is written after the plan was made";
    M345 Node Safety "a change of labels leaves the projection's relationship counts as they were",
        "a count of relationships by the label of an end";
    M346 Node Safety "a sorted index keeps the entry of a changed value",
        "an update of an indexed property, and a range over both values";
    M347 Node Safety "a count from the projection records no read",
        "two transactions that each count and then create";
    M348 Node Safety "a hop in the projection does not record the node that it reaches",
        "a write to that node before the reader commits";
    M349 Transactions Safety "the projection applies a page of edges before the next page has their source",
        "more changes in one partition than a page holds, with a source that changes after its edge";
    M350 Transactions Safety "the projection drops an edge whose target it does not have yet",
        "an edge that is applied before its target in another partition";
    M351 Transactions Safety "a parked edge is linked to the next generation of its source",
        "a source that is deleted and created again before the edge's target appears";
    M352 Node Safety "a transaction that has read moves to a later projection",
        "a first statement on the store, then a scan after another reader has advanced the projection";
    M353 Node Safety "a follower serves a read before it has applied the admission index",
        "a second read of a partition, on a node whose replica lags";
    M354 Transactions Safety "a reader leaves out the index rows that were retired after its timestamp",
        "a change of a label or value between a reader's start and its seek";
    M355 Transactions Safety "a membership filter leaves out retired index rows",
        "a filter that is filled after a value is gone, and an older reader of that value";
    M356 Transactions Safety "a membership filter misses a value that one batch writes and retires",
        "two versions of a node in one batch, and a reader between them";
    M357 Transactions Safety "a fenced leader accepts writes",
        "a write to a quiet graph, and a reader that had fenced it";
    M358 Transactions Safety "the oracle answers a new partition leader without a barrier",
        "an election in a fenced partition, a write and a read, with no other entry in the meta group";
    M359 Transactions Safety "a minority of the meta group upholds a fence",
        "a voter that lacks the entry which lifted it";
    M360 Transactions Safety "a leader keeps the first of two fences",
        "an entry in the meta group between two fences, then a write and a read";
    M361 Node Safety "a reader fences a snapshot although a partition has changed",
        "a write just before the fence, at or above the snapshot's timestamp";
    M362 Transactions Safety "a replica is closed above its clock",
        "a weak read, and then a write at the clock";
    M363 Transactions Safety "a replica is closed above its intents",
        "a clock that passes a commit whose intents are not resolved yet";
    M364 Transactions Safety "a weak read does not check that its replica is closed",
        "another replica than the one that reported, which lacks a version";
    M365 Transactions Safety "the safe timestamp leaves out a partition that did not answer",
        "that partition behind the others, and a reader that trusts the safe timestamp";
    M366 Transactions Safety "a snapshot is as recent as the last round, closed or not",
        "a write before a round that a replica has not applied";
    M367 Transactions Safety "a bookmark does not include its own commit",
        "a session read at a safe timestamp equal to its client's last commit";
    M368 Transactions Safety "a round renews a snapshot although a partition has changed",
        "a write to one partition between two rounds";
    M369 Transactions Safety "a closing round levels the clocks, without a fresh timestamp",
        "a write at the highest clock before the round";
    M370 Node Safety "a search trusts an index that is ahead of its snapshot",
        "a change of an indexed property between a transaction's beginning and its search";
    M371 Node Safety "a search through an index leaves no trace in the read set",
        "a transaction that searches and writes, beside a write that adds a neighbour";
    M372 Node Safety "an index serves a reader that is older than its change log",
        "an index that is built, or takes a large round, while a transaction is open";
    M373 Node Safety "a search through an index misses the transaction's own writes",
        "a write of an indexed property before a search in one transaction";
    M374 Transactions Safety "an import derives the change rows of collected versions",
        "a snapshot that is installed after collection has begun";
    M375 Transactions Safety "a read does not check the horizon",
        "a read of a snapshot or of changes that collection has passed";
    M376 Transactions Safety "collection passes an unresolved intent",
        "a commit below the horizon whose intent outlasts a later change";
    M377 Transactions Safety "a feed resumes at the next timestamp",
        "a consumer that restarts within a timestamp";
    M378 Transactions Safety "erasure ignores locks",
        "an intent on an entity while it is erased";
    M379 Transactions Safety "validation trusts change rows that were collected",
        "a transaction that outlasts the retention, and a write to what it has read";
    M380 Transactions Safety "a feed includes the timestamp at which it was admitted",
        "a single write at the clock after the feed has read it";
    M381 Transactions Safety "a read of the past may name a timestamp that was not issued",
        "a new leader that commits below that timestamp";
    M382 Transactions Safety "a replica says that nothing has changed when the change is collected",
        "a replica that applies a write and its collection in one batch";
    M383 Transactions Safety "the closed timestamp follows a transaction's first intent, and so can decrease",
        "chunks that are locked at different clocks, and resolved in several entries";
    M384 Log Safety "a new replica's entries are taken for a repair of the damaged one that its batch removes",
        "lost payloads, and then a removal and an append of that group in one flush";
    M385 Node Liveness "a restarted statement reports its conflict without its writes, so reads of the key never queue",
        "a key that is hot already, and transactions that read it in one statement and write it in the next";
    M386 Node Safety "a statement that writes may erase, and is retried",
        "an erasure of the first match, and a write that conflicts with it";
    M387 Node Safety "a revert of one timestamp undoes all commits that share it",
        "a one-phase commit, and another client's write before the next timestamp";
    M388 Node Safety "a snapshot moves after a statement that left no read set",
        "a transaction that reads its timestamp, and then scans a projection that has passed it";
    M389 Node Safety "a rebuild ignores the room on the disks",
        "a dead member, and another whose disk cannot take its replica";
    M390 Node Safety "an erasure that has begun fails with an error that clients retry",
        "an erasure of the first match, and a partition without a leader after its first entry";
    M391 Node Safety "an edge to a deleted node keeps its type and property keys in use",
        "a single write that deletes the end node of the last edge with a name";
    M392 Node Safety "a member that has not reported its disk has room",
        "a rebuild that waits, and a restart or a broken connection";
    M393 Node Safety "a tombstone is purged without the edges of its node",
        "a single write that deletes a node with an edge, a short retention, and the same node again";
    M394 Node Safety "a transaction's fork of the projection keeps a relationship that it has deleted",
        "a deletion, and a later statement that reads the projection";
    M395 Node Safety "a fork lacks the writes of the latest statements",
        "two statements that write, each followed by one that reads the projection";
    M396 Node Safety "a new relationship from the projection names the first generation of its nodes",
        "a node that was deleted and created again, and a link to it";
    M397 Node Safety "an ordered scan depends on the entries that it has not read",
        "a limit that ends the scan early, and a write before its last entry";
    M398 Node Safety "an ordered scan that has ended depends only on the entries that it found",
        "fewer rows than the limit, and an insert behind them";
    M399 Node Safety "a vector search with too few results depends only on nearer vectors",
        "fewer vectors than were wanted, and a far new one";
    M400 Node Safety "a full-text score depends only on the matches",
        "one match with its score, and a write to another text";
    M401 Node Safety "a seek of relationships does not record their nodes",
        "a single write that deletes an end node";
    M402 Node Safety "a hop between two known nodes is recorded in the target's partition",
        "nodes in two partitions, and a concurrent link between them";
    M403 Node Safety "residual predicates are not checked against old versions",
        "an entity that leaves a range";
    M404 Node Safety "residual predicates are not checked against intents",
        "an insert into a range that is still locked during validation";
    M405 Node Safety "a one-phase commit omits the keys of residual predicates",
        "one partition, and a concurrent insert into a range";
    M406 Node Safety "a skipped write does not count as reading all properties",
        "an unchanged write, another write, and a concurrent change of the first";
    M407 Node Safety "a write is skipped if its values are equal, and not identical",
        "1.0 in place of 1";
    M408 Node Safety "a replay does not compare the rows that the client was sent",
        "a conflict that changes a result";
    M409 Node Safety "a replay does not notice further rows",
        "a conflict that appends a row to a result";
    M410 Node Safety "the projection's hint for a unique key is not confirmed",
        "a key that has moved to another node since the projection's timestamp";
    M411 Node Safety "a read by unique key stays narrow after its constraint was dropped",
        "a drop, and a duplicate before the commit";
    M412 Transactions Safety "a one-phase commit takes a commit timestamp that the partition's clock has passed",
        "a later reader between the commit timestamp and the entry";
    M413 Transactions Safety "a one-phase commit with a commit timestamp does not validate its own partition",
        "write skew in the partition that is written";
    M414 Transactions Safety "a one-phase commit does not validate the other partitions",
        "write skew across partitions";
    M415 Node Safety "a one-phase commit with a commit timestamp deletes a node",
        "a single write that links to it after the validation";
    M416 Node Safety "a one-phase commit with a commit timestamp lacks the keys of its residual predicates",
        "a phantom of a range in the partition that is written";
    M417 Transactions Safety "one requester's term confirms the oracle for a whole batch",
        "a delayed request and a new one at a deposed oracle";
    M418 Transactions Safety "a voter in a later term confirms the oracle",
        "a request to a deposed oracle";
    M419 Transactions Safety "a replica takes the intents that it has written since its start for all",
        "a restart while a row is locked";
    M420 Node Safety "a new constraint is validated before the partitions have logged it",
        "a duplicate that was checked before the constraint, and commits after the scan";
    M421 Node Safety "a unique key is no longer enforced before the partitions have logged that it retires",
        "a duplicate before a commit that has relied on the key";
    M422 Node Safety "a unique key is no longer enforced before the partitions have admitted a fresh timestamp",
        "a duplicate below the snapshot of a seek that has relied on the key";
    M423 Node Safety "a seek relies on a unique key that is not validated yet",
        "duplicates while a constraint is being created";
    M424 Node Safety "a reader shares its snapshot although a log has grown since it began",
        "a commit and another reader between a reader's timestamp and its admission";
    M425 Host Durability "a restart does not finish an interrupted installation",
        "a crash between the log's write and the restore";
    M426 Host Durability "a state is restored before the installation is logged",
        "a snapshot, and a slow flush";
    M427 Host Durability "a replica's state is deleted before its removal is logged",
        "a crash during a removal";
    M428 Host Safety "entries that are committed during a read from disk are skipped",
        "a replay beside new commits";
    M429 Host Safety "a restore does not wait for the batch that is being applied",
        "a snapshot for a replica that applies in the background";
    M430 Host Safety "a service's snapshot lacks its sessions",
        "a retry at a restored replica";
    M431 Host Safety "an expired session is forgotten at once",
        "a retry after the session timeout";
    M432 Host Safety "a forwarded command that timed out is reported as refused",
        "a lost reply";
    M433 Host Safety "a reply to a request from before a restart is accepted",
        "a delayed reply, and a quick restart";
    M434 Host Safety "a removed replica can be started again",
        "a group that is added after its removal";
    M435 Host Liveness "a member acknowledges its own pending commands",
        "a retry beside a later command";
    M436 Host Liveness "learned addresses are not stored",
        "a restart of members that have moved";
    M437 Host Liveness "a leader keeps an entry that it cannot read for a follower",
        "an entry that goes bad while its leader runs, in a quiet group";
    M438 Node Liveness "a lock holder that changes its footprint unblocks no earlier waiter",
        "two retries that wait for each other's hot keys";
    M439 Databases Linearizability "a drop frees the name without sealing the partitions",
        "a node that has not heard of the drop";
    M440 Databases Linearizability "a sealed partition takes writes",
        "a write at a node that has not heard of the drop";
    M441 Databases Linearizability "a sealed partition serves strong reads",
        "a read at a node that has not heard of the drop";
    M442 Databases Liveness "nobody resumes a database's job",
        "a coordinator that dies during a drop";
    M443 Databases Linearizability "an unknown name is refused without asking the meta group",
        "a statement at another node right after the creation";
    M444 Databases Liveness "a partition collects history while it is copied",
        "a short retention, and a repartitioning";
    M445 Databases Linearizability "repartitioning leaves the sessions behind",
        "a retry across the switch";
    M446 Databases Linearizability "a switch succeeds although the source was unsealed",
        "a slow coordinator, and another one that resumes the database";
    M447 Databases Linearizability "a session read does not notice a token of a later layout",
        "a node that has not heard of the switch";
    M448 Databases Linearizability "a branch's oracle begins below the timestamps of its source",
        "a read of a new branch";
    M449 Databases Liveness "an erasure does not restart a copy",
        "an erasure during a repartitioning";
    M450 Databases Linearizability "repartitioning leaves intents behind",
        "a two-phase commit that is decided just before the seal";
    M451 Databases Linearizability "a replica that is still loading serves weak reads",
        "a session read at a slow follower, after the switch";
    M452 Databases Liveness "a replica that has lost its state stops voting",
        "damaged tables on two nodes";
    M453 Databases Linearizability "the id of a purged database is used again",
        "a node that misses a purge and the next creation";
    M454 Databases Linearizability "a dropped database is purged at once",
        "an undrop";
    M455 Databases Linearizability "a request's database name keeps its case",
        "a name in upper case";
    M456 Databases Safety "a database's name may be a path",
        "a name with a slash";
    M457 Databases Safety "a role in one database holds in all",
        "a user of another database";
    M458 Databases Safety "lists and errors show databases in which the user has no role",
        "a user of another database";
    M459 Databases Safety "every user sees the running statements of all databases",
        "an open transaction in another database";
    M460 Databases Safety "a backup of the default database gets the rows of another",
        "a backup at feature level 9";
    M461 Node Safety "a named graph does not hold its snapshot",
        "a retention that is shorter than the graph's life";
    M462 Node Safety "a named graph is rebuilt from the present",
        "a write after the projection, and a call at another node";
    M463 Node Safety "a cached named graph outlives an erasure",
        "an erasure of a projected node";
    M464 Node Safety "the archiver advances although the store has refused a segment",
        "a failing store";
    M465 Node Safety "the archiver skips changes that were collected",
        "an outage of the store that is longer than the retention";
    M466 Node Safety "a restore from the archive ignores later erasures",
        "a restore to a time before an erasure";
    M467 Node Liveness "no full backup follows a gap in the archive",
        "an outage of the store that is longer than the retention";
    M468 Node Safety "the archiver reads below a timestamp that is not closed",
        "a commit that is under way";
    M469 Node Safety "a gap in the archive drops the idle range before it",
        "a long outage of the store that begins while nothing is written";
    M470 Transactions Safety "a single-node commit does not wait until all partitions have the cluster's feature level",
        "an upgrade, and a write to a partition that was read and has no strides yet";
    M471 Databases Safety "an emptied node without peers ignores the members that dial it, and founds a second cluster",
        "a first node that loses its disk";
    M472 Databases Safety "a dropped database is purged by the wall clock",
        "a clock that is days ahead";
    M473 Databases Safety "a branch replaces its source's database without a check under the seal",
        "a write while the copy is made";
    M474 Databases Safety "an erasure does not reach branches and dropped predecessors",
        "an erasure after a replacement, and an undrop";
    M475 Node Liveness "an audit of the archive ignores a lost segment",
        "a store that loses an object";
}
