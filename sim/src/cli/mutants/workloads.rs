//! The workloads that hunt mutants, and each one's share of a hunt.

use std::fmt;

use clap::ValueEnum as _;
use kotoba_db_cluster::mutants::Layer;
use serde::{Serialize, Serializer};

use crate::cli::{engines::Engine, machines::MachineName, subject::Subject};

/// An engine with its options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Workload {
    World(MachineName),
    MadsimTransactions,
    MadsimOperations,
    MadsimOneNode,
    MadsimDatabases,
    MadsimRepartitioning,
    MadsimUpgrade,
}

/// A workload, and its percentage of a hunt's CPU time.
pub(super) type Share = (Workload, u32);

/// The workloads that run the code of a layer. The first is the default of a recorded seed.
pub(super) fn shares(layer: Layer) -> &'static [Share] {
    use MachineName::{
        Applications, Cypher, Databases, Embedded, Graph, Hosts, Log, Pairs, Registers, Services,
        Transactions, Upgrades,
    };
    use Workload::{MadsimOneNode, MadsimOperations, MadsimTransactions, MadsimUpgrade, World};
    match layer {
        Layer::Raft | Layer::MultiRaft => {
            &[(World(Registers), 75), (World(Hosts), 10), (MadsimOperations, 15)]
        }
        Layer::Log => &[
            (World(Registers), 25),
            (World(Log), 25),
            (World(Embedded), 5),
            (MadsimOperations, 35),
            (MadsimTransactions, 10),
        ],
        Layer::Host => &[
            (World(Embedded), 40),
            (World(Hosts), 10),
            (World(Services), 20),
            (World(Applications), 15),
            (MadsimOperations, 15),
        ],
        Layer::Placement => &[(World(Upgrades), 40), (MadsimOperations, 40), (MadsimUpgrade, 20)],
        Layer::Graph => &[
            (World(Graph), 8),
            (World(Transactions), 17),
            (MadsimTransactions, 45),
            (MadsimOneNode, 22),
            (MadsimUpgrade, 8),
        ],
        Layer::Transactions => {
            &[(World(Transactions), 25), (MadsimTransactions, 45), (MadsimOneNode, 22), (MadsimUpgrade, 8)]
        }
        Layer::Databases => {
            &[(World(Databases), 60), (Workload::MadsimDatabases, 70), (Workload::MadsimRepartitioning, 70)]
        }
        Layer::Node => &[
            (MadsimTransactions, 33),
            (MadsimOperations, 20),
            (MadsimOneNode, 18),
            (MadsimUpgrade, 8),
            (World(Cypher), 14),
            (World(Pairs), 7),
            (World(Transactions), 7),
            (World(Databases), 7),
        ],
    }
}

impl Workload {
    pub(super) fn named(name: &str) -> Option<Self> {
        let madsim = [
            Self::MadsimTransactions,
            Self::MadsimOperations,
            Self::MadsimOneNode,
            Self::MadsimUpgrade,
            Self::MadsimDatabases,
            Self::MadsimRepartitioning,
        ];
        MachineName::value_variants()
            .iter()
            .copied()
            .map(Self::World)
            .chain(madsim)
            .find(|it| it.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::World(machine) => machine.name(),
            Self::MadsimTransactions => "madsim-transactions",
            Self::MadsimOperations => "madsim-operations",
            Self::MadsimOneNode => "madsim-one-node",
            Self::MadsimUpgrade => "madsim-upgrade",
            Self::MadsimDatabases => "madsim-databases",
            Self::MadsimRepartitioning => "madsim-repartitioning",
        }
    }

    pub(super) fn engine(self) -> Engine {
        if matches!(self, Self::World(_)) { Engine::World } else { Engine::Madsim }
    }

    /// Single operations under madsim treat entities as registers.
    pub(super) fn machine(self) -> MachineName {
        match self {
            Self::World(machine) => machine,
            Self::MadsimOperations | Self::MadsimDatabases => MachineName::Registers,
            Self::MadsimTransactions
            | Self::MadsimOneNode
            | Self::MadsimUpgrade
            | Self::MadsimRepartitioning => MachineName::Transactions,
        }
    }

    pub(super) fn subject(self) -> Subject {
        Subject {
            engine: Some(self.engine()).filter(|engine| *engine != Engine::default()),
            machine: Some(self.machine()).filter(|machine| *machine != MachineName::default()),
            one_node: self == Self::MadsimOneNode,
            upgrade: self == Self::MadsimUpgrade,
            databases: matches!(self, Self::MadsimDatabases | Self::MadsimRepartitioning),
            ..Subject::default()
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Serialize for Workload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}
