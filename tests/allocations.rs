//! Committing entries costs the core no allocation once its buffers have grown.
//!
//! Three replicas run in one thread with direct delivery, and each keeps its payloads in a ring buffer. The test has its own process,
//! because it counts the allocations of the whole process.

use std::{alloc::System, collections::VecDeque, time::Duration};

use kotoba_db_cluster::raft::{
    AppendPlan, Body, BootEpoch, Configuration, EntrySource, HardState, Index, Input, Instant, Limits,
    Message, Now, Output, PayloadId, Position, Proposal, Replica, ReplicaId, Restored, RoleKind, Settings,
    SnapshotMeta, Term, Timing,
};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Entries kept by each replica, more than are ever in flight.
const RING: usize = 1 << 14;
const PAYLOAD_BYTES: usize = 16;
/// Rounds of proposals, once to warm up and again to count.
const ROUNDS: u64 = 100;

struct Member {
    replica: Replica,
    log: Vec<[u8; PAYLOAD_BYTES]>,
    /// The state machine: the sum of the payloads.
    sum: u64,
    applied: Index,
}

struct Group {
    members: Vec<Member>,
    messages: VecDeque<Message>,
    written: VecDeque<(usize, Input)>,
    now: Now,
    /// Entries proposed so far: the payload of the next one.
    proposed: u64,
}

impl Group {
    fn new() -> Self {
        let ids = [1, 2, 3].map(ReplicaId);
        let configuration = Configuration::of_voters(ids).expect("three distinct replicas");
        let member = |id| {
            let start = SnapshotMeta {
                position: Position::new(Index(1), Term(1)),
                configuration: configuration.clone(),
            };
            let hard_state = HardState { term: Term(1), ..HardState::default() };
            let restored = Restored { hard_state, start, applied: Index(1), ..Restored::default() };
            let settings = Settings {
                id,
                boot: BootEpoch(1),
                seed: 42,
                timing: Timing::default(),
                limits: Limits::default(),
                witness: false,
            };
            let replica = Replica::recover(settings, restored, Now::default()).expect("a sound beginning");
            Member { replica, log: vec![[0; PAYLOAD_BYTES]; RING], sum: 0, applied: Index(1) }
        };
        let members = ids.map(member).into();
        let (messages, written) = (VecDeque::new(), VecDeque::new());
        Self { members, messages, written, now: Now::default(), proposed: 0 }
    }

    fn leader(&self) -> Option<usize> {
        self.members.iter().position(|member| member.replica.role().role == RoleKind::Leader)
    }

    fn handle(&mut self, at: usize, input: Input) {
        self.members[at].replica.handle(self.now, input);
        while let Some(output) = self.members[at].replica.poll_output() {
            match output {
                Output::Write(plan) => {
                    if let Some(append) = &plan.append {
                        self.store(at, append);
                    }
                    self.written.push_back((at, Input::Persisted { token: plan.token, result: Ok(()) }));
                }
                Output::Send(message) => self.messages.push_back(message),
                Output::Commit(upto) => {
                    let member = &mut self.members[at];
                    for index in member.applied.next().0..=upto.0 {
                        let [low, ..] = member.log[slot(index)];
                        member.sum += u64::from(low);
                    }
                    member.applied = upto;
                    self.written.push_back((at, Input::Applied(upto)));
                }
                Output::Proposed { .. } | Output::Purge(_) | Output::RoleChanged(_) => {}
                other => panic!("nobody asked for {other:?}"),
            }
        }
    }

    /// A leader's own payloads are numbers; a follower's come from the leader's ring.
    fn store(&mut self, at: usize, append: &AppendPlan) {
        let range = append.range.first.0..append.range.first.0 + append.range.count();
        let leader = self.leader().expect("somebody appends");
        for index in range {
            let payload = match append.source {
                EntrySource::Payload(_) if at == leader => {
                    self.proposed += 1;
                    [self.proposed.to_le_bytes()[0]; PAYLOAD_BYTES]
                }
                EntrySource::Payload(_) => self.members[leader].log[slot(index)],
                EntrySource::Empty | EntrySource::Configuration(_) => [0; PAYLOAD_BYTES],
            };
            self.members[at].log[slot(index)] = payload;
        }
    }

    /// Delivers all messages in flight, and ticks every replica.
    fn settle(&mut self) {
        loop {
            if let Some((at, input)) = self.written.pop_front() {
                self.handle(at, input);
            } else if let Some(message) = self.messages.pop_front() {
                let at = usize::try_from(message.to.0 - 1).expect("three replicas");
                let payload = matches!(message.body, Body::Append(_)).then_some(PayloadId(0));
                self.handle(at, Input::Message { message, payload });
            } else {
                return;
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        self.now.monotonic = self.now.monotonic + time;
        for at in 0..self.members.len() {
            self.handle(at, Input::Tick);
        }
        self.settle();
    }

    /// Proposes entries one by one without waiting for any, then lets all be committed.
    fn commit(&mut self, depth: u64) {
        let leader = self.leader().expect("a quiet group keeps its leader");
        for _ in 0..depth {
            let proposal = Proposal { count: 1, bytes: PAYLOAD_BYTES as u64, payload: PayloadId(0) };
            self.handle(leader, Input::Propose(proposal));
        }
        self.settle();
    }

    /// Compacts the applied entries. This is the only allocation, once for thousands of entries.
    fn compact(&mut self) {
        for at in 0..self.members.len() {
            let index = self.members[at].applied;
            self.handle(at, Input::Compact { index, keep_bytes: 0, most_bytes: u64::MAX });
        }
    }
}

fn slot(index: u64) -> usize {
    usize::try_from(index).expect("a small number") % RING
}

#[test]
fn committed_entries_cost_no_allocation() {
    let mut group = Group::new();
    while group.leader().is_none() {
        group.pass(Duration::from_millis(50));
    }
    for depth in [16, 64, 1024] {
        // Buffers grow to what this depth needs.
        for _ in 0..ROUNDS {
            group.commit(depth);
            group.pass(Duration::from_millis(5));
        }
        group.compact();
        let (before, region) = (group.members[0].applied, Region::new(ALLOCATOR));
        for _ in 0..ROUNDS {
            group.commit(depth);
            group.pass(Duration::from_millis(5));
        }
        let change = region.change();
        let committed = group.members[0].applied.0 - before.0;
        assert_eq!(committed, ROUNDS * depth);
        assert_eq!(change.allocations + change.reallocations, 0, "{committed} entries at depth {depth}");
    }
    let sums = group.members.iter().map(|member| member.sum);
    assert!(sums.clone().all(|sum| sum > 0 && Some(sum) == sums.clone().next()), "all applied the same");
    assert!(group.now.monotonic > Instant(2_000_000_000), "beats were among what was counted");
}
