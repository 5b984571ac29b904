//! The situations that a batch of seeds must reach. A simulator that no longer reaches one passes without testing it.

use super::{engines::Engine, machines::MachineName, program, subject::Subject};
use crate::{
    hosts, log,
    madsim::outcome::{EXPECTED, EXPECTED_OF_DATABASES, EXPECTED_OF_DRILLS, EXPECTED_OF_TRANSACTIONS},
    profile::{Scale, Setup},
    services,
    situations::{Probe, Situation},
    transactions,
};

/// Short runs meet a situation up to ten times less often.
const SHORT_FACTOR: u64 = 10;
/// Short runs end before these happen.
const NOT_IN_SHORT_RUNS: [Situation; 2] = [Situation::ReadInherited, Situation::TornSegment];

/// Runs of the whole program with transactions have fewer faults of storage, and seldom other clients.
const TRANSACTIONS_FACTOR: u64 = 12;

/// The tables of madsim and of the transaction protocol name batches that usually meet a situation. A batch this many times
/// larger does not miss it by chance.
const MARGIN: u64 = 10;

/// These depend on the operations of a machine: a user's may never read.
const WORKLOAD_DEPENDENT: [Situation; 6] = [
    Situation::ReadAnswered,
    Situation::ReadAtFollower,
    Situation::ReadByLease,
    Situation::ReadInherited,
    Situation::RefusedBusy,
    Situation::Explained,
];

/// Each expected situation, with the number of seeds from which its absence is a failure.
pub(super) fn thresholds(subject: &Subject, engine: Engine) -> Vec<(&'static str, u64)> {
    // Other setups turn faults off or starve the cluster, so the usual rates do not apply.
    if subject.one_node || ![Scale::Drawn, Scale::Short].map(Setup::from).contains(&subject.setup()) {
        return Vec::new();
    }
    match engine {
        Engine::World if subject.has_transactions() => {
            transactions::EXPECTED.map(|(situation, seeds)| (situation.name(), seeds * MARGIN)).to_vec()
        }
        Engine::World if subject.machine == Some(MachineName::Cypher) => {
            transactions::EXPECTED_OF_CYPHER.map(|situation| (situation.name(), 200)).to_vec()
        }
        Engine::World if subject.machine == Some(MachineName::Pairs) => {
            transactions::EXPECTED_OF_PAIRS.map(|situation| (situation.name(), 200)).to_vec()
        }
        Engine::World if subject.machine == Some(MachineName::Databases) => {
            crate::databases::EXPECTED.map(|situation| (situation.name(), 200)).to_vec()
        }
        Engine::World if subject.machine == Some(MachineName::Hosts) => {
            hosts::EXPECTED.map(|situation| (situation.name(), 200)).to_vec()
        }
        Engine::World
            if subject.machine == Some(MachineName::Services)
                || super::program::own().is_some_and(|own| own.is_service) =>
        {
            services::EXPECTED.map(|situation| (situation.name(), 200)).to_vec()
        }
        Engine::World if subject.machine == Some(MachineName::Applications) => {
            crate::service::leases::EXPECTED.map(|situation| (situation.name(), 200)).to_vec()
        }
        Engine::World if subject.machine == Some(MachineName::Log) => {
            log::EXPECTED.map(|situation| (situation.name(), 200)).to_vec()
        }
        Engine::World => {
            let situations =
                Situation::ALL.iter().filter_map(|&situation| world_threshold(subject, situation));
            situations.chain(Probe::EXPECTED.into_iter().filter(|_| !subject.short)).collect()
        }
        Engine::Madsim => {
            let factor = if subject.has_transactions() { TRANSACTIONS_FACTOR } else { 1 };
            let mut table = EXPECTED.map(|(name, seeds)| (name, seeds * factor)).to_vec();
            if !subject.has_transactions() && !subject.upgrade {
                table.extend(EXPECTED_OF_DRILLS.map(|name| (name, 50)));
            }
            table.extend(
                EXPECTED_OF_TRANSACTIONS
                    .iter()
                    .filter(|_| subject.has_transactions())
                    .filter(|(name, _)| !subject.databases || !name.starts_with("rebuilds-"))
                    .copied(),
            );
            table.extend(
                EXPECTED_OF_DATABASES
                    .iter()
                    .filter(|_| subject.databases && !subject.has_transactions())
                    .map(|name| (*name, 20)),
            );
            table.extend(subject.databases.then_some(("default-databases-repartitioned", 10)));
            table.extend(subject.upgrade.then_some(("levels-raised-among-faults", 10)));
            table.into_iter().map(|(name, seeds)| (name, seeds * MARGIN)).collect()
        }
    }
}

fn world_threshold(subject: &Subject, situation: Situation) -> Option<(&'static str, u64)> {
    let is_exempt = (subject.short && NOT_IN_SHORT_RUNS.contains(&situation))
        // The graph serves these reads about six times less often than the registers: too rarely to expect.
        || (subject.machine == Some(MachineName::Graph) && situation == Situation::ReadInherited)
        || (program::own().is_some() && WORKLOAD_DEPENDENT.contains(&situation));
    let seeds = situation.expected_within().filter(|_| !is_exempt)?;
    Some((situation.name(), if subject.short { seeds * SHORT_FACTOR } else { seeds }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::{Clocks, FailureRate};

    #[test]
    fn thresholds_follow_the_setup() {
        let plain = Subject::default;
        for (subject, engine, expected) in [
            (plain(), Engine::World, Some(200)),
            (Subject { short: true, ..plain() }, Engine::World, Some(2_000)),
            (Subject { benchmark: true, ..plain() }, Engine::World, None),
            (Subject { clocks: Some(Clocks::FalseWall), ..plain() }, Engine::World, None),
            (Subject { failure_rate: FailureRate::new(1.0), ..plain() }, Engine::World, None),
            (plain(), Engine::Madsim, Some(200)),
            (Subject { one_node: true, ..plain() }, Engine::Madsim, None),
        ] {
            let found = thresholds(&subject, engine).into_iter().find(|(name, _)| *name == "partitions");
            assert_eq!(found.map(|(_, seeds)| seeds), expected, "{subject:?}");
        }
    }
}
