//! A state machine of your own, replicated, in a runtime of your own: here threads and channels.
//! `cargo run --example custom_state_machine --no-default-features`
//!
//! Three members keep scores. Each has the consensus core, a write-ahead log, and the scores; each is one thread
//! that waits for a message, a command or the next deadline. The log's disk is memory: put `OsDisk` (feature `disk`),
//! or a `Disk` of your own, in its place. No snapshots, so the log grows; `embed.rs` is the same loop with less around it.
#![allow(clippy::print_stdout, reason = "an example talks to its reader")]
#![allow(clippy::disallowed_methods, reason = "this is a runtime: threads and clocks belong here")]

use std::{
    collections::{BTreeMap, VecDeque},
    sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    thread,
    time::{Duration, Instant as Clock},
};

use bytes::Bytes;
use kotoba_db_cluster::{
    raft::{
        AppendPlan, Body, BootEpoch, Configuration, EntrySource, GroupId, HardState, Index, Input, Instant,
        Message, Now, Output, PayloadId, Position, Proposal, Refusal, Replica, ReplicaId, Settings,
        SnapshotMeta, Term,
    },
    storage::wal::{
        Entry, EntryKind, GatherError, GroupWrite, LogId, LogIndex, LogReader, MemDisk, Recovery, WalOptions,
        WalWriter,
    },
};

/// The state machine: it does what commands say, one after the other, and knows nothing of replicas.
#[derive(Clone, Debug, PartialEq, Default)]
struct Scores(BTreeMap<String, i64>);

impl Scores {
    /// `ann 3` gives Ann three points. Answers how many she has.
    fn apply(&mut self, command: &[u8]) -> String {
        let text = String::from_utf8_lossy(command);
        let (name, points) = text.split_once(' ').unwrap_or((&text, "0"));
        let score = self.0.entry(name.to_owned()).or_default();
        *score += points.parse::<i64>().unwrap_or(0);
        format!("{name} has {score}")
    }
}

/// Where a client waits for its answer. Refused, it is told who leads, if that is known.
type Client = Sender<Result<String, Option<ReplicaId>>>;

/// What can happen to a member.
enum Event {
    /// A message of another member, with the entries it is about.
    Message(Message, Vec<(EntryKind, Bytes)>),
    /// A client's command.
    Command(Bytes, Client),
    /// Somebody wants to see the scores.
    Look(Sender<Scores>),
    /// The member ends. What remains of it is its disk, and the inbox that the others know.
    Stop(Sender<(MemDisk, Receiver<Event>)>),
}

/// How long a client waits for one member.
const PATIENCE: Duration = Duration::from_secs(2);
const GROUP: GroupId = GroupId(1);
const MEMBERS: [ReplicaId; 3] = [ReplicaId(1), ReplicaId(2), ReplicaId(3)];

struct Member {
    replica: Replica,
    wal: WalWriter<MemDisk>,
    log: LogIndex,
    scores: Scores,
    applied: Index,
    /// The payloads of the input being handled, and the index of the first.
    held: (Index, Vec<(EntryKind, Bytes)>),
    asking: Option<Client>,
    waiting: BTreeMap<Index, (Term, Client)>,
    /// What the core is still to be told.
    due: VecDeque<Input>,
    others: BTreeMap<ReplicaId, Sender<Event>>,
    begun: Clock,
}

impl Member {
    /// Step 1: start from what the disk holds. The state machine is empty: the log fills it again.
    fn start(id: ReplicaId, disk: MemDisk, others: BTreeMap<ReplicaId, Sender<Event>>) -> Self {
        let (wal, recovery) = open(id, disk);
        let found = &recovery.groups[&GROUP];
        assert_eq!(found.damage, None, "a damaged log may neither vote nor lead");
        let restored = found.restored(found.start.position.index);
        let settings = Settings::new(id, recovery.boot, id.0);
        let applied = restored.applied;
        let replica = Replica::recover(settings, restored, Now::default()).expect("the log is sound");
        let log = LogIndex::of_recovery(&recovery, 1 << 20);
        let (due, waiting, begun) = (VecDeque::new(), BTreeMap::new(), Clock::now());
        let (scores, held, asking) = (Scores::default(), (Index::ZERO, Vec::new()), None);
        Self { replica, wal, log, scores, applied, held, asking, waiting, due, others, begun }
    }

    /// Steps 2 and 6: wait for something, hand it over, go on.
    fn run(mut self, inbox: Receiver<Event>) {
        loop {
            let deadline = self.replica.deadline().map_or(Duration::MAX, |at| at.since(self.now().monotonic));
            match inbox.recv_timeout(deadline) {
                Err(RecvTimeoutError::Timeout) => self.due.push_back(Input::Tick),
                Err(RecvTimeoutError::Disconnected) => return,
                Ok(Event::Message(message, entries)) => {
                    let first = match &message.body {
                        Body::Append(append) => append.entries.first,
                        _ => Index::ZERO,
                    };
                    self.held = (first, entries);
                    self.due.push_back(Input::Message { message, payload: Some(PayloadId(0)) });
                }
                Ok(Event::Command(command, answer)) => {
                    let proposal = Proposal { count: 1, bytes: command.len() as u64, payload: PayloadId(0) };
                    self.held = (self.replica.last().index.next(), vec![(EntryKind::Normal, command)]);
                    self.asking = Some(answer);
                    self.due.push_back(Input::Propose(proposal));
                }
                Ok(Event::Look(answer)) => drop(answer.send(self.scores.clone())),
                Ok(Event::Stop(answer)) => {
                    drop(answer.send((self.wal.close().expect("memory does not fail"), inbox)));
                    return;
                }
            }
            while let Some(input) = self.due.pop_front() {
                self.handle(input);
            }
        }
    }

    fn now(&self) -> Now {
        let nanos = u64::try_from(self.begun.elapsed().as_nanos()).expect("fewer than 500 years");
        Now { monotonic: Instant(nanos), wall: None }
    }

    /// Steps 3 to 5: hand over one input, carry out every output, report what is done.
    fn handle(&mut self, input: Input) {
        let now = self.now();
        self.replica.handle(now, input);
        let (mut writes, mut tokens) = (Vec::new(), Vec::new());
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Write(plan) => {
                    let entries =
                        plan.append.as_ref().map_or_else(Vec::new, |append| self.entries_of(append));
                    let (hard_state, truncate_from) =
                        (plan.hard_state.map(|state| *state), plan.truncate_from);
                    let write = GroupWrite { hard_state, truncate_from, entries, ..GroupWrite::of(GROUP) };
                    self.log.submitted(&write);
                    writes.push(write);
                    tokens.push(plan.token);
                }
                Output::Send(message) => self.send(message),
                Output::Commit(upto) => self.apply(upto),
                Output::Proposed { last, .. } => {
                    let answer = self.asking.take().expect("one command is proposed at a time");
                    self.waiting.insert(last.index, (last.term, answer));
                }
                Output::ProposalRefused { reason, .. } => {
                    let leader = if let Refusal::NotLeader(leader) = reason { leader } else { None };
                    self.asking.take().map(|answer| answer.send(Err(leader)));
                }
                Output::RoleChanged(report) => println!("  {}: {:?}", self.replica.id(), report.role),
                other => panic!("without snapshots, reads and changes of members nobody asks for {other:?}"),
            }
        }
        if !writes.is_empty() {
            // One flush for all of them. When it returns they are durable.
            let receipt = self.wal.write(&writes).expect("memory does not fail");
            self.log.written(&receipt);
            self.due.extend(tokens.into_iter().map(|token| Input::Persisted { token, result: Ok(()) }));
        }
    }

    /// The entries that a write adds, with their bytes.
    fn entries_of(&self, append: &AppendPlan) -> Vec<Entry> {
        let first = append.range.first;
        let held: Vec<(EntryKind, Bytes)> = match &append.source {
            EntrySource::Empty => vec![(EntryKind::Empty, Bytes::new())],
            EntrySource::Configuration(members) => vec![(EntryKind::Configuration, members.encode().into())],
            // A message may begin with entries that the log has already.
            EntrySource::Payload(_) => {
                let known = usize::try_from(first.0 - self.held.0.0).expect("messages are short");
                self.held.1[known..].to_vec()
            }
        };
        let term = |index| append.range.runs.term_at(index).expect("a range names every entry's term");
        let entry = |(index, (kind, payload))| Entry { index, term: term(index), kind, payload };
        (first.0..).map(Index).zip(held).map(entry).collect()
    }

    /// Sends a message with the entries it names, which must be exactly those.
    fn send(&mut self, message: Message) {
        let mut entries = Vec::new();
        if let Body::Append(append) = &message.body
            && !append.entries.is_empty()
        {
            let first = append.entries.first;
            let Some(found) = self.read(self.log.gather(GROUP, first, &append.entries.runs)) else {
                self.due.push_back(Input::GatherFailed { to: message.to, index: first });
                return;
            };
            entries = found.into_iter().map(|entry| (entry.kind, entry.payload)).collect();
        }
        // Who is gone gets nothing.
        let _ = self.others[&message.to].send(Event::Message(message, entries));
    }

    fn read(&self, gathered: Result<Vec<Entry>, GatherError>) -> Option<Vec<Entry>> {
        match gathered {
            Ok(entries) => Some(entries),
            Err(GatherError::OnDisk(plan)) => {
                LogReader::new(self.wal.disk(), self.wal.log_id()).read(&plan).ok()
            }
            Err(GatherError::Gone | GatherError::Damaged) => None,
        }
    }

    fn apply(&mut self, upto: Index) {
        let committed = self.log.entries(GROUP, self.applied.next(), upto, u64::MAX);
        for entry in self.read(committed).expect("what is committed is there") {
            let answer = match entry.kind {
                EntryKind::Normal => self.scores.apply(&entry.payload),
                EntryKind::Empty | EntryKind::Configuration => String::new(),
            };
            if let Some((term, client)) = self.waiting.remove(&entry.index) {
                // Another leader may have put its own entry there.
                let _ = client.send(if term == entry.term { Ok(answer) } else { Err(None) });
            }
        }
        self.applied = upto;
        self.log.applied(GROUP, upto);
        self.due.push_back(Input::Applied(upto));
    }
}

/// Opens a member's log. A new one begins as if with a snapshot at 1/t1: the same for all members.
fn open(id: ReplicaId, disk: MemDisk) -> (WalWriter<MemDisk>, Recovery) {
    let options = WalOptions { segment_bytes: 1 << 20, ..WalOptions::new(LogId([id.0 as u8; 16])) };
    let (mut wal, recovery) = WalWriter::open(disk, options).expect("a sound log");
    if recovery.groups.contains_key(&GROUP) {
        return (wal, recovery);
    }
    let configuration = Configuration::of_voters(MEMBERS).expect("three distinct replicas");
    let start = SnapshotMeta { position: Position::new(Index(1), Term(1)), configuration };
    let hard_state = Some(HardState { term: Term(1), ..HardState::default() });
    let genesis = GroupWrite { hard_state, install: Some(start), ..GroupWrite::of(GROUP) };
    wal.write(&[genesis]).expect("memory does not fail");
    assert_eq!(recovery.boot, BootEpoch(1), "a log is new once");
    open(id, wal.close().expect("memory does not fail"))
}

/// The members as their clients see them.
struct Cluster {
    inboxes: BTreeMap<ReplicaId, Sender<Event>>,
}

impl Cluster {
    /// Starts a member on this disk. The others find it under its id.
    fn start(&self, id: ReplicaId, disk: MemDisk, inbox: Receiver<Event>) {
        let others = self.inboxes.clone();
        thread::spawn(move || Member::start(id, disk, others).run(inbox));
    }

    /// Asks one member after the other until one has done it. Returns its answer and who that was. One that does not
    /// answer may have done it all the same: where that matters, commands need numbers that the state machine knows.
    fn ask(&self, command: &str) -> (String, ReplicaId) {
        for &id in MEMBERS.iter().cycle() {
            let (answer, answers) = channel();
            let command = Bytes::copy_from_slice(command.as_bytes());
            if self.inboxes[&id].send(Event::Command(command, answer)).is_ok()
                && let Ok(Ok(text)) = answers.recv_timeout(PATIENCE)
            {
                return (text, id);
            }
            thread::sleep(Duration::from_millis(20));
        }
        unreachable!("it goes round for ever")
    }

    fn scores(&self, id: ReplicaId) -> Option<Scores> {
        let (answer, answers) = channel();
        self.inboxes[&id].send(Event::Look(answer)).ok()?;
        answers.recv().ok()
    }
}

fn main() {
    let mut receivers = BTreeMap::new();
    let mut cluster = Cluster { inboxes: BTreeMap::new() };
    for id in MEMBERS {
        let (sender, receiver) = channel();
        cluster.inboxes.insert(id, sender);
        receivers.insert(id, receiver);
    }
    for (id, receiver) in receivers {
        cluster.start(id, MemDisk::new(), receiver);
    }
    println!("{}", cluster.ask("ann 3").0);
    let (text, leader) = cluster.ask("bob 5");
    println!("{text}; {leader} leads, and is stopped");

    let (answer, remains) = channel();
    cluster.inboxes[&leader].send(Event::Stop(answer)).expect("it runs");
    let (disk, inbox) = remains.recv().expect("it leaves them");
    println!("{}", cluster.ask("ann 4").0);

    println!("{leader} comes back with its disk");
    // What was sent to it meanwhile is lost, as on a network.
    while inbox.try_recv().is_ok() {}
    cluster.start(leader, disk, inbox);
    let expected = Scores([("ann".to_owned(), 7), ("bob".to_owned(), 5)].into());
    while MEMBERS.iter().any(|&id| cluster.scores(id).as_ref() != Some(&expected)) {
        thread::sleep(Duration::from_millis(20));
    }
    println!("all three hold {expected:?}");
}

#[test]
fn it_ends_well() {
    main();
}
