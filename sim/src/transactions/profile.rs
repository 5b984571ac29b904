//! The sizes, rates and timeouts of one run. Rates are per thousand, and times are in scheduler steps.

use kotoba_db_cluster::FeatureLevel;

use crate::choice::{Chooser, Topic};

/// A rise of the feature level.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Upgrade {
    pub(crate) from: FeatureLevel,
    /// The steps between the start of the clients and the rise.
    pub(crate) delay: u64,
}

/// No client is served before the cluster's level has risen, but the partitions lag.
const MIGRATION: Option<Upgrade> = Some(Upgrade { from: FeatureLevel::STAGED_COMMITS, delay: 0 });
const ROLLING_UPGRADE: Option<Upgrade> = Some(Upgrade { from: FeatureLevel::OLDEST_SERVED, delay: 3_000 });

/// Which nodes lead the partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topology {
    Distributed,
    /// One node is the only voter of all partitions, which allows single-node commits.
    SingleNode,
    /// Like `SingleNode`, but each election moves a partition to a second node, or back.
    Rebalancing,
}

/// The operations that clients prefer. A narrow mix repeats races that the full one rarely meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mix {
    Full,
    /// Nodes, read by identity.
    Points,
    /// Transactions delete nodes, and single writes link to them.
    Links,
    /// Transactions read a node and write another of its partition. Half of them also write a second partition.
    WriteSkew,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Profile {
    pub(crate) topology: Topology,
    pub(crate) mix: Mix,
    pub(crate) partitions: usize,
    /// `None`: the cluster has the current feature level.
    pub(crate) upgrade: Option<Upgrade>,
    pub(crate) clients: u32,
    /// Graph nodes that may exist. Few give conflicts, and many fill pages.
    pub(crate) nodes: usize,
    /// Distinct numbers among property values.
    pub(crate) values: u64,
    /// The seed of the internal bounds.
    pub(crate) bounds: u64,
    /// With a size for their write buffer, the first replica of each partition keeps its rows in the production tables.
    pub(crate) table_buffer_bytes: Option<u64>,
    /// Timestamps in one reservation.
    pub(crate) reservation: u64,
    /// Whether sessions let partitions discard outcomes. A slow request prevents that in production.
    pub(crate) acknowledges: bool,
    /// Whether commits that have read other partitions try one phase. A node stops that while it fails.
    pub(crate) tries_one_phase: bool,
    /// Whether requests to the oracle come from voters of its group.
    pub(crate) has_term_reports: bool,
    /// The longest pause between two operations of a client.
    pub(crate) think_time: u64,
    pub(crate) lock_timeout: u64,
    pub(crate) request_timeout: u64,
    /// The share of operations that create a constraint.
    pub(crate) constraints: u32,
    /// The share of the others that are single operations.
    pub(crate) singles: u32,
    /// Faults by the clock.
    pub(crate) random_faults: u32,
    /// Faults at the steps of reads and commits.
    pub(crate) aimed_faults: u32,
    /// Elections that cut off a reader which has just met an intent, together with the leader.
    pub(crate) isolated_readers: u32,
    /// Commits that wait for another: before they begin, or before they resolve their intents.
    pub(crate) overtaken_commits: u32,
    /// Proposals of a leader's cleanup that miss their deadline.
    pub(crate) failed_cleanups: u32,
    pub(crate) coordinator_crashes: u32,
    /// Statements and commits of Cypher that are refused memory.
    pub(crate) refusals: u32,
    pub(crate) stalls: u32,
    pub(crate) delays: u32,
    pub(crate) duplicates: u32,
    pub(crate) lost_responses: u32,
}

impl Profile {
    pub(crate) fn draw(choices: &mut Chooser) -> Self {
        use Mix::{Full, Links, Points};
        use Topology::{Distributed, Rebalancing, SingleNode};
        let topic = Topic::Profile;
        let topology =
            choices.one_of(topic, 0, &[Distributed, Distributed, Distributed, SingleNode, Rebalancing]);
        // A single-node commit needs logs that stand still.
        let think_times = if topology == Distributed { [0, 0, 500] } else { [500, 3_000, 6_000] };
        let mixes: &[Mix] = match topology {
            Distributed => &[Full, Full, Full, Full, Points, Links],
            SingleNode => &[Full, Full, Points, Links, Links],
            Rebalancing => &[Full, Points, Points, Points],
        };
        let stalls = if topology == Distributed { [0, 0, 200] } else { [0, 400, 800] };
        let profile = Self {
            topology,
            mix: choices.one_of(topic, 20, mixes),
            stalls: choices.one_of(topic, 21, &stalls),
            partitions: choices.one_of(topic, 1, &[2, 3, 3, 1]),
            upgrade: choices.one_of(topic, 22, &[None, None, None, MIGRATION, MIGRATION, ROLLING_UPGRADE]),
            clients: choices.one_of(topic, 2, &[3, 4, 6]),
            nodes: choices.one_of(topic, 3, &[3, 4, 6, 6, 10, 24]),
            values: choices.one_of(topic, 4, &[2, 2, 4]),
            bounds: if choices.chance(topic, 5, 750) { choices.below(topic, 6, 1 << 16) } else { 0 },
            table_buffer_bytes: choices
                .chance(topic, 67, 125)
                .then(|| choices.one_of(topic, 68, &[1 << 20, 16 << 10])),
            reservation: choices.one_of(topic, 7, &[8, 2, 32]),
            acknowledges: choices.chance(topic, 8, 500),
            tries_one_phase: choices.chance(topic, 60, 500),
            has_term_reports: choices.chance(topic, 61, 400),
            think_time: choices.one_of(topic, 9, &think_times),
            lock_timeout: choices.one_of(topic, 10, &[1_500, 500, 100]),
            request_timeout: choices.one_of(topic, 11, &[20_000, 4_000, 1_200]),
            constraints: choices.one_of(topic, 12, &[0, 60, 200]),
            singles: choices.one_of(topic, 13, &[150, 350, 650]),
            random_faults: choices.one_of(topic, 14, &[0, 100, 400]),
            aimed_faults: choices.one_of(topic, 15, &[0, 15, 60]),
            isolated_readers: if choices.chance(topic, 62, 200) { 400 } else { 0 },
            overtaken_commits: if choices.chance(topic, 63, 250) { 400 } else { 0 },
            failed_cleanups: if choices.chance(topic, 64, 250) { 400 } else { 0 },
            coordinator_crashes: choices.one_of(topic, 16, &[0, 20, 80]),
            refusals: if choices.chance(topic, 66, 250) { 400 } else { 0 },
            delays: choices.one_of(topic, 17, &[0, 40, 150]),
            duplicates: choices.one_of(topic, 18, &[0, 50, 300]),
            lost_responses: choices.one_of(topic, 19, &[0, 30, 120]),
        };
        match choices.below(topic, 65, 20) {
            17 => profile.with_write_skew(),
            18 => Self {
                mix: Links,
                singles: 350,
                clients: 3,
                stalls: 800,
                upgrade: None,
                ..profile.on_single_node()
            },
            19 => Self { mix: Points, upgrade: MIGRATION, stalls: 800, ..profile.on_single_node() },
            _ => profile,
        }
    }

    /// One-phase commits often meet the intents of two-phase ones, which then abort.
    const fn with_write_skew(self) -> Self {
        Self {
            mix: Mix::WriteSkew,
            topology: Topology::Distributed,
            upgrade: None,
            partitions: 2,
            nodes: 4,
            singles: 150,
            overtaken_commits: 400,
            coordinator_crashes: 80,
            ..self
        }
    }

    /// Many transactions read several partitions, write one, and find the logs unchanged.
    const fn on_single_node(self) -> Self {
        Self {
            topology: Topology::SingleNode,
            partitions: 3,
            nodes: 6,
            think_time: 3_000,
            stalls: 400,
            constraints: 0,
            ..self
        }
    }
}
