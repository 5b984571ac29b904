//! Three regions with a client each: every figure of `docs/reference/performance.md` is measured here and checked against its bound.
//!
//! First region A has all voters, and B and C a learner each. Then every region has one voter. In both layouts each region
//! loses its power once. Time passes in the network, the disks and timers; the processor takes none.

use std::{fmt::Display, ops::Range, time::Duration};

use kotoba_db_cluster::{
    QueryOptions, RaftTuning,
    client::{Client, ClientOptions, ReadFrom, v1},
    error::ClusterError,
    query::{Map, Value},
};
use madsim::{
    plugin::simulator,
    runtime::NodeHandle,
    time::{TimeHandle, sleep},
};

use self::Region::{A, B, C};
use super::{
    certificates::Certificates,
    clients::{self, Register},
    cluster::{self, Cluster},
    disk::End,
    verdict,
    wire::Wires,
};
use crate::{
    check::{Check, Violation},
    madsim::outcome::Failure,
};

/// The region of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Region {
    A,
    B,
    C,
}

impl Region {
    pub(super) const fn of_node(number: u8) -> Self {
        match number {
            4 => B,
            5 => C,
            _ => A,
        }
    }

    pub(super) const fn round_trip(self, other: Self) -> Duration {
        match (self, other) {
            (A, A) | (B, B) | (C, C) => Duration::from_micros(500),
            (A, B) | (B, A) => Duration::from_millis(40),
            (C, _) | (_, C) => Duration::from_millis(120),
        }
    }

    /// The defaults, and the election delays that `docs/operate/regions.md` recommends.
    pub(super) fn tuning(self) -> RaftTuning {
        let delay = match self {
            A => 0,
            B => 100,
            C => 500,
        };
        RaftTuning { election_delay: Duration::from_millis(delay), ..RaftTuning::default() }
    }
}

/// Until leaders and clients are back where they belong.
const SETTLE: Duration = Duration::from_secs(35);
/// Milliseconds that a request may take beyond its latency between regions.
const SLACK: u128 = 15;
/// The longest write outage after the leaders are lost, in milliseconds.
const FAILOVER: u128 = 5_000;

/// A ring of accounts, a write to it, and two reads whose results are known.
const RING: &str = "UNWIND range(0, 19) AS i CREATE (a:Account {i: i, balance: 0}) WITH collect(a) AS all
    UNWIND all AS a WITH a, all[(a.i + 1) % 20] AS b CREATE (a)-[:PAYS]->(b)";
const TRANSFER: &str =
    "MATCH (a:Account {i: 0})-[:PAYS]->(b) SET a.balance = a.balance - 1, b.balance = b.balance + 1";
const TOTAL: (&str, i64) = ("MATCH (a:Account) RETURN sum(a.balance) + count(a)", 20);
const HOPS: (&str, i64) = ("MATCH (:Account {i: 0})<--()<--()<--()<--()<--()<--(z) RETURN z.i", 14);

/// Plays the run.
pub(super) async fn play(cluster: &Cluster, certificates: &Certificates) -> Result<(), Failure> {
    for node in cluster.nodes() {
        simulator::<Wires>().place(node.id, Region::of_node(node.number));
    }
    let mut users = Vec::new();
    for node in [1, 4, 5] {
        users.push(User::beside(node, cluster.client_machine(node, certificates)).await?);
    }
    let registers = users[0].call(async |client| clients::create_registers(&client).await).await?.0;
    let mut stage = Stage { cluster, users, registers, layout: "voters in A", value: 0 };

    stage.assign(&[("n4", v1::MemberRole::Learner), ("n5", v1::MemberRole::Learner)]).await?;
    stage.measure(0).await?;
    stage.lose(B, A, 0..SLACK, 0).await?;
    stage.lose(C, A, 0..SLACK, 0).await?;
    stage.measure_cypher().await?;
    stage.lose_all_voters().await?;
    stage.gossip_over_a_broken_link().await?;

    stage.layout = "a voter in each";
    let (vote, rest) = (v1::MemberRole::Voter, v1::MemberRole::Drained);
    stage.assign(&[("n4", vote), ("n5", vote), ("n2", rest), ("n3", rest)]).await?;
    stage.measure(40).await?;
    stage.lose(C, A, 40..40 + SLACK, 40).await?;
    stage.lose(B, A, 120..120 + SLACK, 120).await?;
    stage.lose(A, B, 120..FAILOVER, 120).await?;
    stage.layout = "all are back";
    stage.measure(40).await?;
    stage.users[0].call(async |client| Ok(verdict::converges(&client).await)).await?.0
}

fn broken(what: impl Display) -> Failure {
    Violation::new(Check::Liveness, what.to_string()).into()
}

/// A client that was given the node next to it.
struct User {
    machine: NodeHandle,
    client: Client,
}

impl User {
    async fn beside(node: u8, machine: NodeHandle) -> Result<Self, Failure> {
        simulator::<Wires>().place(machine.id(), Region::of_node(node));
        let connecting = machine.spawn(async move {
            let endpoints = vec![cluster::address(node).to_string()];
            let client = Client::connect(endpoints, ClientOptions::default()).await.map_err(broken)?;
            verdict::serves(&client).await.map(|()| client)
        });
        Ok(Self { client: connecting.await.expect("nobody kills clients")?, machine })
    }

    /// What a call on its machine gives, and how long it takes.
    async fn call<T, F>(&self, call: impl FnOnce(Client) -> F) -> Result<(T, Duration), Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ClusterError>> + Send + 'static,
    {
        let began = TimeHandle::current().elapsed();
        let answer = self.machine.spawn(call(self.client.clone())).await.expect("nobody kills clients");
        Ok((answer.map_err(broken)?, TimeHandle::current().elapsed() - began))
    }
}

struct Stage<'a> {
    cluster: &'a Cluster,
    /// One for each region.
    users: Vec<User>,
    registers: Vec<Register>,
    layout: &'static str,
    /// What was written to all registers last.
    value: u64,
}

impl Stage<'_> {
    async fn assign(&self, roles: &[(&'static str, v1::MemberRole)]) -> Result<(), Failure> {
        for &(node, role) in roles {
            self.users[0].call(async move |client| client.assign_duty(node, role, 0).await).await?;
        }
        sleep(SETTLE).await;
        Ok(())
    }

    /// Reports a measurement, which must lie within these milliseconds.
    fn figure(&self, what: &str, time: Duration, bounds: Range<u128>) -> Result<(), Failure> {
        let line = format!("{:<16} {what:<36} {:>7.1} ms", self.layout, time.as_secs_f64() * 1e3);
        self.cluster.tell("figure", &line);
        if bounds.contains(&time.as_millis()) {
            Ok(())
        } else {
            Err(broken(format!("{line}, not {bounds:?}")))
        }
    }

    /// Writes every register. Returns the longest time.
    async fn write(&mut self, from: Region) -> Result<Duration, Failure> {
        let mut longest = Duration::ZERO;
        for Register { cid, partition } in self.registers.clone() {
            let update = clients::update(&cid, &(self.value + 1).to_string());
            let write = async move |client: Client| client.execute(update, Some(partition)).await;
            longest = longest.max(self.users[from as usize].call(write).await?.1);
        }
        self.value += 1;
        Ok(longest)
    }

    /// Reads every register, which must have the last value. Returns the longest time and the highest age.
    async fn read(
        &self,
        from: Region,
        consistency: v1::Consistency,
    ) -> Result<(Duration, Duration), Failure> {
        let (mut longest, mut oldest) = (Duration::ZERO, 0);
        for Register { cid, partition } in self.registers.clone() {
            let terms = ReadFrom { partition: Some(partition), ..ReadFrom::with(consistency) };
            let read = async move |client: Client| client.entity_answer(&cid, terms).await;
            let (answer, took) = self.users[from as usize].call(read).await?;
            let value = answer.entity.map(|entity| clients::value_of(&entity.properties));
            if value != Some(self.value.to_string()) {
                return Err(broken(format!(
                    "a {consistency:?} read in {from:?} gives {value:?}, not {}",
                    self.value
                )));
            }
            longest = longest.max(took);
            oldest = oldest.max(answer.staleness.and_then(|told| told.age_millis).unwrap_or(u64::MAX));
        }
        Ok((longest, Duration::from_millis(oldest)))
    }

    /// `majority`: the round trip from A to the nearest one, in milliseconds.
    async fn measure(&mut self, majority: u128) -> Result<(), Failure> {
        for from in [A, B, C] {
            let ways = from.round_trip(A).as_millis() + majority;
            // The client learns who leads, and connects.
            self.write(from).await?;
            self.write(from).await?;
            let took = self.write(from).await?;
            self.figure(&format!("write from {from:?}"), took, ways..ways + SLACK)?;
            let (took, _) = self.read(from, v1::Consistency::Strong).await?;
            // It may have to wait for a round of heartbeats that is under way.
            self.figure(&format!("strong read from {from:?}"), took, ways..ways + majority + SLACK)?;
            sleep(Duration::from_millis(300)).await;
            let (mut longest, mut oldest) = (Duration::ZERO, Duration::ZERO);
            for round in 0..20 {
                let (took, age) = self.read(from, v1::Consistency::Eventual).await?;
                longest = longest.max(took);
                // A node refreshes the age of its state more often while it serves reads.
                oldest = if round < 10 { age } else { oldest.max(age) };
                sleep(Duration::from_millis(30)).await;
            }
            self.figure(&format!("eventual read in {from:?}"), longest, 0..5)?;
            self.figure("  its age", oldest, ways..2 * ways + 200)?;
        }
        Ok(())
    }

    /// Runs a statement on a stream that is open already. Returns its time and its age.
    async fn cypher(
        &self,
        from: Region,
        (text, expected): (&'static str, i64),
        options: QueryOptions,
    ) -> Result<(Duration, Option<Duration>), Failure> {
        let read = async move |client: Client| {
            let mut node = client.statements_with(options).await?;
            let began = TimeHandle::current().elapsed();
            Ok((node.query(text, &Map::new()).await?, TimeHandle::current().elapsed() - began))
        };
        let ((records, took), _) = self.users[from as usize].call(read).await?;
        if records.rows != [[Value::Integer(expected)]] {
            return Err(broken(format!("`{text}` in {from:?} gives {:?}", records.rows)));
        }
        Ok((took, records.freshness.age))
    }

    async fn write_cypher(&self, text: &'static str) -> Result<(), Failure> {
        self.users[A as usize]
            .call(async move |client| client.cypher(text, &Map::new()).await)
            .await
            .map(drop)
    }

    /// Reads at the learners, each just after a transfer.
    async fn measure_cypher(&self) -> Result<(), Failure> {
        let (strong, eventual) = (QueryOptions::default(), QueryOptions::eventual(None));
        self.write_cypher(RING).await?;
        for from in [B, C] {
            let way = from.round_trip(A).as_millis();
            self.cypher(from, TOTAL, strong).await?;
            sleep(Duration::from_secs(2)).await;
            let [mut hops, mut local, mut oldest] = [Duration::ZERO; 3];
            for round in 0..20 {
                self.write_cypher(TRANSFER).await?;
                let (took, age) = self.cypher(from, TOTAL, eventual).await?;
                local = local.max(took);
                if round >= 10 {
                    oldest = oldest.max(age.unwrap_or(Duration::MAX));
                }
                sleep(Duration::from_millis(50)).await;
            }
            sleep(Duration::from_secs(6)).await;
            for _ in 0..10 {
                self.write_cypher(TRANSFER).await?;
                hops = hops.max(self.cypher(from, HOPS, strong).await?.0);
            }
            self.figure(&format!("Cypher, eventual in {from:?}"), local, 0..5)?;
            self.figure("  its age", oldest, way..8 * way + 300)?;
            self.figure("  strong, six hops, after a write", hops, way..3 * way + SLACK)?;
            let (mut quiet, mut first) = (Vec::new(), Duration::ZERO);
            for _ in 0..3 {
                sleep(Duration::from_secs(2)).await;
                for _ in 0..21 {
                    sleep(Duration::from_millis(200)).await;
                    quiet.push(self.cypher(from, HOPS, strong).await?.0);
                }
                self.write_cypher(TRANSFER).await?;
                first = first.max(self.cypher(from, HOPS, strong).await?.0);
            }
            // Every five seconds the oracle reserves timestamps. That entry lifts the fence, and one or two reads go without.
            quiet.sort_unstable();
            self.figure("  strong, quiet graph: p85", quiet[quiet.len() * 85 / 100], way..way + SLACK)?;
            // Such a read takes a timestamp and a round. Between them it waits if the projection is fetching a new fence's timestamp.
            self.figure("  the longest of them", quiet[quiet.len() - 1], way..3 * way + SLACK)?;
            self.figure("  after its first write", first, way..3 * way + SLACK)?;
        }
        Ok(())
    }

    fn switch_off(&self, region: Region) {
        for node in self.cluster.nodes().iter().filter(|node| Region::of_node(node.number) == region) {
            self.cluster.kill(node, End::PowerLost);
        }
    }

    /// The loss of a region that has no majority: how long the first writes take, and those after them.
    async fn lose(
        &mut self,
        lost: Region,
        from: Region,
        first: Range<u128>,
        majority: u128,
    ) -> Result<(), Failure> {
        self.write(from).await?;
        self.switch_off(lost);
        let took = self.write(from).await?;
        self.figure(&format!("{lost:?} lost: first write from {from:?}"), took, first)?;
        sleep(Duration::from_secs(5)).await;
        self.write(from).await?;
        let took = self.write(from).await?;
        // Without A, the leader may be in C, which adds a round trip.
        let detour = if lost == A { majority } else { 0 };
        self.figure("  later writes", took, majority..majority + detour + SLACK)?;
        // The client of that region finds another node, and has to come back for the next measurement.
        sleep(Duration::from_secs(1)).await;
        self.read(lost, v1::Consistency::Eventual).await?;
        self.cluster.heal();
        sleep(if lost == A { SETTLE } else { Duration::from_secs(8) }).await;
        Ok(())
    }

    /// The link between B and C is cut: B reaches C through A, until C is gone.
    async fn gossip_over_a_broken_link(&self) -> Result<(), Failure> {
        // A call makes the client probe the node in B, and return to it.
        self.read(B, v1::Consistency::Eventual).await?;
        sleep(Duration::from_secs(5)).await;
        let (b, c) = (self.cluster.nodes()[3].id, self.cluster.nodes()[4].id);
        simulator::<Wires>().cut(b, c);
        simulator::<Wires>().cut(c, b);
        sleep(Duration::from_secs(5)).await;
        let after = async |millis, expected: [&str; 2]| {
            sleep(Duration::from_millis(millis)).await;
            let listed = self.users[B as usize].call(async |client| client.members().await).await?.0;
            let found = [listed.members[4].state.as_str(), listed.members[4].health.as_str()];
            if found == expected {
                Ok(())
            } else {
                Err(broken(format!("B takes C for {found:?}, not {expected:?}")))
            }
        };
        for _ in 0..60 {
            after(200, ["up", "alive"]).await?;
        }
        self.switch_off(C);
        after(4_000, ["unreachable", "suspected"]).await?;
        after(17_000, ["unreachable", "failed"]).await?;
        self.cluster.heal();
        after(5_000, ["up", "alive"]).await
    }

    /// Learners keep serving reads and report their age, but no node accepts writes.
    async fn lose_all_voters(&mut self) -> Result<(), Failure> {
        // This leaves the projection in B behind the safe timestamp, and its next refresh finds no oracle.
        self.cypher(B, TOTAL, QueryOptions::default()).await?;
        self.write_cypher(TRANSFER).await?;
        self.cypher(A, TOTAL, QueryOptions::eventual(Some(Duration::from_millis(1)))).await?;
        self.write(A).await?;
        sleep(Duration::from_millis(300)).await;
        self.read(B, v1::Consistency::Eventual).await?;
        sleep(Duration::from_millis(100)).await;
        self.switch_off(A);
        sleep(Duration::from_secs(1)).await;
        let (took, _) = self.cypher(B, TOTAL, QueryOptions::eventual(None)).await?;
        self.figure("A lost for 1 s: Cypher in B", took, 0..500 + SLACK)?;
        sleep(Duration::from_secs(9).saturating_sub(took)).await;
        let (took, age) = self.read(B, v1::Consistency::Eventual).await?;
        self.figure("A lost for 10 s: eventual read in B", took, 0..5)?;
        self.figure("  its age", age, 10_000..10_500)?;
        let (took, _) = self.cypher(B, HOPS, QueryOptions::eventual(None)).await?;
        self.figure("  the same in Cypher", took, 0..5)?;
        if self.write(B).await.is_ok() {
            return Err(broken("learners alone acknowledged a write"));
        }
        self.cluster.heal();
        sleep(Duration::from_secs(10)).await;
        Ok(())
    }
}
