//! Scripted races and faults in an otherwise healthy cluster. The replay judges them like all other operations.
//!
//! Among random faults, a deadline seldom passes at just one step, and the next fault hides what got stuck.

use std::time::Duration;

use kotoba_db_cluster::{
    client::Client,
    placement::PartitionId,
    probe::{
        Failpoint::{After, Before},
        Step,
    },
};
use madsim::time::sleep;

use super::{
    super::{clients::now, cluster::Cluster},
    WORKERS, Workload,
    failpoints::{Injection, outage},
    journal::Phase,
    leftovers, lock, schema, singles,
    worker::{Generator, WAIT_TIMEOUT, Worker},
};
use crate::{
    check::Verdict,
    choice::Topic,
    history::nanos,
    serial::{
        generator::{CONSTRAINTS, RACE_LABEL},
        graph::{Entity, Value},
        pattern::{Pattern, Selector},
        single::SingleWrite,
        statement::{Change, Projection, Statement, Write},
    },
};

const RACE_CONSTRAINT: usize = CONSTRAINTS.len() - 1;
/// Commits whose coordinators stop for good.
const ABANDONED: usize = 8;
/// Long enough for a commit without faults.
const IMPATIENCE: Duration = Duration::from_millis(300);
/// The longest time until a leader begins to clean up.
const CLEANUP_DELAY: Duration = Duration::from_secs(4);

impl Workload {
    fn first(&self) -> &Worker {
        &self.workers[0].1
    }

    fn below(&self, bound: u32) -> u32 {
        self.first().dice.below(Topic::Core, 1, bound.into()) as u32
    }

    /// Runs before the random faults. Afterwards the cluster must serve.
    pub(super) async fn drill(&mut self, cluster: &Cluster) {
        if self.first().profile.begins_with_catalogue() {
            self.race_with_constraint().await;
        }
        self.read_before_apply(cluster).await;
        self.write_behind_fence(cluster).await;
        self.enter(Phase::Faults, Injection::Nothing);
        if self.below(3) > 0 {
            cluster.note("decisions-lost", "");
            self.failpoints.inject(Injection::LoseDecisions);
            self.spawn(WORKERS.len(), |worker| async move {
                _ = worker.write_blindly(1 + usize::from(worker.number % 2), WAIT_TIMEOUT).await;
            });
            self.join().await;
        }
        if self.below(3) > 0 {
            cluster.note("leader-timestamps-delayed", "");
            self.delay_leader_timestamps(cluster).await;
        }
        self.enter(Phase::WarmUp, Injection::Nothing);
        self.spawn(1, |worker| async move { worker.audit(&mut worker.begin_turn(), 4).await });
        self.join().await;
    }

    /// A constraint is created while the commit of a duplicate is held at one step.
    async fn race_with_constraint(&mut self) {
        let steps = [
            Before(Step::OnePhaseCommit),
            Before(Step::Prewrite),
            Before(Step::CommitTimestamp),
            After(Step::Validation),
        ];
        let mut has_competed = false;
        for step in steps {
            if self.below(3) == 0 {
                continue;
            }
            self.failpoints.inject(Injection::Nothing);
            self.spawn(1, |worker| async move {
                _ = worker.run(WAIT_TIMEOUT, |generator| create(generator, 1)).await;
            });
            self.join().await;
            self.failpoints.inject(Injection::Hold(step, now() + nanos(IMPATIENCE * 2 / 3)));
            let nodes = if step == Before(Step::OnePhaseCommit) { 1 } else { 3 };
            self.spawn(1, |worker| async move {
                _ = worker.run(WAIT_TIMEOUT, |generator| create(generator, nodes)).await;
            });
            sleep(IMPATIENCE / 8).await;
            self.spawn(1, |worker| async move { schema::change(&worker, RACE_CONSTRAINT).await });
            self.join().await;
            let exists = lock(&self.journal).schema.has(RACE_CONSTRAINT);
            if exists && !std::mem::replace(&mut has_competed, true) {
                self.compete_for_values().await;
            }
            self.spawn(1, |worker| async move {
                let pattern = Pattern::Nodes(Selector::Like(Entity::labelled(RACE_LABEL)));
                worker.run(WAIT_TIMEOUT, |_| Statement::Read(pattern.clone(), Projection::Count)).await;
                worker
                    .run(WAIT_TIMEOUT, |_| {
                        Statement::Write(Write::Delete { pattern, limit: 100, detaches: true }, false)
                    })
                    .await;
                if exists {
                    schema::change(&worker, RACE_CONSTRAINT).await;
                }
            });
            self.join().await;
        }
    }

    /// Single writes queue up at one node and compete for unique values. Then transactions make duplicates in every way.
    async fn compete_for_values(&mut self) {
        self.failpoints.inject(Injection::Hold(Before(Step::Prewrite), now() + nanos(IMPATIENCE / 4)));
        for value in 1..=4 {
            for _ in 0..4 {
                self.spawn(1, |worker| async move {
                    let mut turn = worker.begin_turn();
                    let write = SingleWrite::CreateNode(racer(&mut turn.generator, value));
                    singles::send(&worker, &turn, write).await;
                });
            }
            sleep(Duration::from_millis(10)).await;
        }
        self.join().await;
        self.spawn(1, |worker| async move {
            let set = |value| Change::Set("x", Some(Value::Integer(value)));
            for (like, change) in [
                (Entity::labelled(RACE_LABEL), set(0)),
                (Entity::labelled(RACE_LABEL), set(5)),
                (Entity::default().with("x", Value::Integer(0)), Change::AddLabel(RACE_LABEL)),
            ] {
                let pattern = Pattern::Nodes(Selector::Like(like));
                worker
                    .run(WAIT_TIMEOUT, |_| {
                        Statement::Write(Write::Update { pattern, limit: 2, change }, true)
                    })
                    .await;
            }
        });
        self.join().await;
    }

    /// A reader arrives while an entry of a one-phase or two-phase commit is in the log, and no replica has applied it.
    async fn read_before_apply(&mut self, cluster: &Cluster) {
        for nodes in [1, 3] {
            for node in cluster.nodes() {
                self.failpoints.conditions.stall_applier(node.id, now() + nanos(IMPATIENCE / 2));
            }
            self.spawn(1, |worker| async move { _ = worker.write_blindly(nodes, WAIT_TIMEOUT).await });
            sleep(IMPATIENCE / 8).await;
            self.spawn(1, |worker| async move { _ = worker.run(WAIT_TIMEOUT, scan).await });
            self.join().await;
        }
    }

    /// One node reads a quiet graph until it has fenced it. Then others write, also just before the fence and after an election.
    async fn write_behind_fence(&mut self, cluster: &Cluster) {
        let read = |worker: Worker| async move { _ = worker.run(WAIT_TIMEOUT, scan).await };
        for _ in 0..self.below(4) {
            cluster.note("quiet-graphs-read", "");
            self.enter(Phase::Faults, Injection::Nothing);
            let pauses = [0, 1_100, 0, 120, 20];
            for pause in &pauses[..3 + self.below(3) as usize] {
                sleep(Duration::from_millis(*pause)).await;
                self.spawn(1, read);
                self.join().await;
            }
            if self.below(3) == 0 {
                outage(cluster, self.first().profile.shared.election * 3).await;
            }
            sleep(Duration::from_millis(110)).await;
            self.spawn(2, |worker| async move {
                match worker.number == WORKERS[0] {
                    true => read(worker).await,
                    false => _ = worker.write_blindly(1, WAIT_TIMEOUT).await,
                }
            });
            self.join().await;
            self.spawn(1, read);
            self.join().await;
        }
    }

    /// New leaders get their timestamps only in a later term, and then not before their deadline.
    async fn delay_leader_timestamps(&mut self, cluster: &Cluster) {
        let (election, deadline) =
            (self.first().profile.shared.election, self.first().profile.request_timeout);
        self.failpoints.inject(Injection::HoldAcrossTerms(Step::LeaderTimestamp));
        for round in 0..3 {
            if round == 2 {
                self.failpoints.inject(Injection::Hold(
                    Before(Step::LeaderTimestamp),
                    now() + nanos(election * 7 + deadline),
                ));
            }
            // A reader takes a newer timestamp, and wakes hibernating groups so that their leaders notice the outage.
            self.spawn(1, |worker| async move { _ = worker.run(IMPATIENCE, scan).await });
            sleep(Duration::from_millis(30)).await;
            outage(cluster, election * 3).await;
            sleep(election * 4).await;
        }
        sleep(deadline).await;
        self.join().await;
    }

    /// Leaders must clean up after dead coordinators without a reader's help, also while another partition is unavailable.
    pub(super) async fn abandon_commits(&mut self, cluster: &Cluster, observer: &Client) -> Verdict {
        self.failpoints.inject(Injection::AbandonCommits);
        self.spawn(ABANDONED, |worker| async move { _ = worker.write_blindly(3, IMPATIENCE).await });
        self.join().await;
        let partitions = self.first().profile.shared.groups;
        if partitions > 1 && self.below(4) > 0 {
            let group = PartitionId(self.below(partitions)).group();
            cluster.note("partitions-unavailable-to-cleanup", &group.to_string());
            self.failpoints.inject(Injection::DropProposals(group));
            // Every cleanup that needs it fails, and so does one that began meanwhile.
            sleep(CLEANUP_DELAY + self.first().profile.request_timeout * 5 / 2).await;
            leftovers::are_removed(observer, cluster, Some(group)).await?;
        }
        self.failpoints.inject(Injection::Nothing);
        leftovers::are_removed(observer, cluster, None).await
    }
}

fn scan(_: &mut Generator) -> Statement {
    Statement::Read(Pattern::Nodes(Selector::Like(Entity::default())), Projection::Count)
}

fn racer(generator: &mut Generator, value: i64) -> Entity {
    Entity { labels: [RACE_LABEL].into(), ..generator.plain_node().with("x", Value::Integer(value)) }
}

fn create(generator: &mut Generator, nodes: usize) -> Statement {
    let nodes = (0..nodes).map(|_| racer(generator, 0)).collect();
    Statement::Write(Write::Create { nodes, relationships: Vec::new(), change: None }, false)
}
