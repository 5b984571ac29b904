//! The selection of a run's state machine, behind a type-erased interface for the commands.

use std::marker::PhantomData;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::{
    choice::{Recorded, Recorder, Schedule, Source},
    databases,
    history::nanos,
    hosts, log,
    machine::{Embedded, EmbeddedRegisters, ExactlyOnce, Graph, Registers, StateMachine, Upgrades},
    profile::Setup,
    report::{self, Heading},
    runner::{self, Outcome, Small},
    service::leases,
    services::{self, ServiceWorkload},
    shrink::{Attempt, Effort, Waits, in_words},
    trace::{Line, Trace},
    transactions,
};

/// A report does not list the choices if there are more than this.
const CHOICES_MAX: usize = 400;

/// A state machine by name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum MachineName {
    /// A handful of registers: fast.
    #[default]
    Registers,
    /// The graph with its own sessions, digests and snapshots.
    Graph,
    /// Meta groups of clusters during a rolling upgrade.
    Upgrades,
    /// Registers as an embedder's state machine, with faults of snapshot files and of the host layer's tasks.
    Embedded,
    /// Transactions over several partitions: the protocol without replication, or Cypher with --engine madsim.
    Transactions,
    /// Cypher transactions with a projection and search indexes, on the same partitions without replication.
    Cypher,
    /// Pairs of a random transaction and a concurrent write, judged by an independent evaluator.
    Pairs,
    /// Drops, branches, repartitioning, replacement, retention and erasure of databases, on partitions without replication.
    Databases,
    /// `Member` and `Host` through their public API, with their own scheduler.
    Hosts,
    /// `Service`: forwarding, sessions, background applying, groups that come and go, addresses, a lost majority.
    Services,
    /// An `Application` and its clients: timers, subscriptions, upgrades, its own storage.
    Applications,
    /// The write-ahead log alone, against a model.
    Log,
}

impl MachineName {
    /// Its name on the command line.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Registers => "registers",
            Self::Graph => "graph",
            Self::Upgrades => "upgrades",
            Self::Embedded => "embedded",
            Self::Transactions => "transactions",
            Self::Cypher => "cypher",
            Self::Pairs => "pairs",
            Self::Databases => "databases",
            Self::Hosts => "hosts",
            Self::Services => "services",
            Self::Applications => "applications",
            Self::Log => "log",
        }
    }

    /// The machine.
    pub(super) fn machine(self) -> &'static dyn Simulated {
        match self {
            Self::Registers => machine::<ExactlyOnce<Registers>>(),
            Self::Graph => machine::<Graph>(),
            Self::Upgrades => machine::<ExactlyOnce<Upgrades>>(),
            Self::Embedded => machine::<ExactlyOnce<Embedded<EmbeddedRegisters>>>(),
            Self::Transactions => &Standalone(transactions::run),
            Self::Cypher => &Standalone(transactions::run_cypher),
            Self::Pairs => &Standalone(transactions::run_pairs),
            Self::Databases => &Standalone(databases::run),
            Self::Hosts => &Standalone(hosts::run),
            Self::Services => service::<EmbeddedRegisters>(),
            Self::Applications => &Standalone(leases::run),
            Self::Log => &Standalone(log::run),
        }
    }
}

/// What the commands do with a state machine.
pub(super) trait Simulated: Sync {
    /// Runs the choices of a source.
    fn run(&self, source: Box<dyn Source>, setup: Setup) -> Outcome;

    /// Like `run`, with a readable trace.
    fn read(&self, source: Box<dyn Source>, setup: Setup) -> Reading;

    /// Shrinks a failing run, and describes the remaining choices. Returns `None` if it does not fail.
    fn shrink(&self, source: Box<dyn Source>, setup: Setup, effort: Effort) -> Option<(Small, Vec<String>)>;

    /// Runs the choices of a source and shows them as a page.
    fn page(&self, source: Box<dyn Source>, setup: Setup, heading: Heading) -> (String, Outcome);
}

/// A run with its readable trace.
pub(super) struct Reading {
    pub(super) outcome: Outcome,
    pub(super) lines: Vec<Line>,
    /// The client history, as `docs/engine/histories.md` describes.
    pub(super) history: Vec<u8>,
}

/// The machine of this type.
pub(super) fn machine<M: StateMachine + 'static>() -> &'static dyn Simulated {
    &const { Of::<M>(PhantomData) }
}

/// This workload's state machine as a service.
pub(super) fn service<W: ServiceWorkload + 'static>() -> &'static dyn Simulated {
    &const { Standalone(services::run::<W>) }
}

/// A simulation with an event loop of its own.
struct Standalone(fn(Box<dyn Source>, Trace) -> runner::Reading);

impl Simulated for Standalone {
    fn run(&self, source: Box<dyn Source>, _: Setup) -> Outcome {
        (self.0)(source, Trace::hashing()).outcome
    }

    fn read(&self, source: Box<dyn Source>, _: Setup) -> Reading {
        let runner::Reading { outcome, trace, history } = (self.0)(source, Trace::reading());
        Reading { outcome, lines: trace.lines().to_vec(), history }
    }

    fn shrink(&self, source: Box<dyn Source>, setup: Setup, effort: Effort) -> Option<(Small, Vec<String>)> {
        let run = |source, _| {
            let (recorder, notes) = Recorder::new(source);
            let Outcome { violation, events, simulated, .. } = self.run(Box::new(recorder), setup);
            let check = violation.map(|violation| violation.check);
            Attempt { check, choices: notes.timed(), waits: Waits::default(), events, at: nanos(simulated) }
        };
        let again = |schedule: &Schedule| self.run(Box::new(Recorded::new(schedule)), setup);
        let small = runner::shrink_by(source, effort, &run, again)?;
        let lines = self.read(Box::new(Recorded::new(&small.schedule)), setup).lines;
        Some((small, lines.into_iter().map(|line| line.text).collect()))
    }

    fn page(&self, source: Box<dyn Source>, setup: Setup, heading: Heading) -> (String, Outcome) {
        let Reading { outcome, lines, .. } = self.read(source, setup);
        (report::page_of_lines(&heading, &lines, &outcome), outcome)
    }
}

struct Of<M>(PhantomData<fn() -> M>);

impl<M: StateMachine> Simulated for Of<M> {
    fn run(&self, source: Box<dyn Source>, setup: Setup) -> Outcome {
        runner::run_source::<M>(source, setup)
    }

    fn read(&self, source: Box<dyn Source>, setup: Setup) -> Reading {
        let (outcome, world) = runner::read_world::<M>(source, setup);
        let mut history = Vec::new();
        let written = world.history().write_json_lines(M::key, &mut history);
        written.expect("memory takes everything, and operations and answers are plain data");
        Reading { outcome, lines: world.trace().lines().to_vec(), history }
    }

    fn shrink(&self, source: Box<dyn Source>, setup: Setup, effort: Effort) -> Option<(Small, Vec<String>)> {
        let small = runner::shrink::<M>(source, setup, effort)?;
        let (recorder, notes) = Recorder::new(Recorded::new(&small.schedule));
        let (_, world) = runner::read_world::<M>(recorder, setup);
        let words = in_words(&notes.timed(), world.trace().lines(), world.hosts());
        Some((small, words))
    }

    fn page(&self, source: Box<dyn Source>, setup: Setup, mut heading: Heading) -> (String, Outcome) {
        let (recorder, notes) = Recorder::new(source);
        let (outcome, world) = runner::read_world::<M>(recorder, setup);
        let noted = notes.timed();
        if noted.len() <= CHOICES_MAX {
            heading.schedule = in_words(&noted, world.trace().lines(), world.hosts());
        }
        (report::page(&heading, &world, &outcome), outcome)
    }
}
