//! The options that select what is run, shared by all commands.

use clap::ValueEnum as _;
use serde::{Deserialize, Serialize};

use super::{
    CommandError,
    engines::Engine,
    machines::{MachineName, Simulated},
    mutants, program,
};
use crate::{
    profile::{Clocks, FailureRate, Scale, Setup},
    runner,
};

/// Options; a file that holds a run holds them too, under the same names.
#[derive(Clone, Debug, Default, PartialEq, clap::Args, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Subject {
    /// What is simulated [default: world].
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) engine: Option<Engine>,
    /// The replicated state machine; --engine madsim takes only transactions [default: registers].
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) machine: Option<MachineName>,
    /// A fixed load for measuring speed: five hosts, one group, a minute of faults.
    #[arg(long)]
    #[serde(skip_serializing_if = "is_not_said")]
    pub(super) benchmark: bool,
    /// Short runs of a few seconds.
    #[arg(long, conflicts_with = "benchmark")]
    #[serde(skip_serializing_if = "is_not_said")]
    pub(super) short: bool,
    /// A cluster of one node, with --engine madsim: it commits and finds nodes in ways of its own.
    #[arg(long, conflicts_with = "benchmark")]
    #[serde(skip_serializing_if = "is_not_said")]
    pub(super) one_node: bool,
    /// With --engine madsim: nodes begin at a lower feature level, and are upgraded one by one among the faults.
    #[arg(long)]
    #[serde(skip_serializing_if = "is_not_said")]
    pub(super) upgrade: bool,
    /// With --engine madsim: databases are created, copied and dropped among the faults.
    #[arg(long, conflicts_with = "upgrade")]
    #[serde(skip_serializing_if = "is_not_said")]
    pub(super) databases: bool,
    /// Share of replication messages to drop beside all other faults, from 0 to 1 (`ReplicationConfig::failure_rate`).
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) failure_rate: Option<FailureRate>,
    /// Whether clocks keep the bounds that lease reads rely on, with --engine world.
    #[arg(long, value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) clocks: Option<Clocks>,
    /// Put a known bug into the engine (with --engine world this needs a build with `--cfg kotoba_mutants`).
    #[arg(long)]
    // Another program, not another run.
    #[serde(skip)]
    pub(super) mutant: Option<String>,
}

fn is_not_said(flag: &bool) -> bool {
    !flag
}

impl Subject {
    /// Returns the engine, or an error if it does not support a given option. `others` pairs the command's other fast-engine options with
    /// whether they were given.
    pub(super) fn engine(&self, others: &[(&str, bool)]) -> Result<Engine, CommandError> {
        let whole =
            [("--one-node", self.one_node), ("--upgrade", self.upgrade), ("--databases", self.databases)];
        program::allows(&[("--machine", self.machine.is_some()), ("--engine", self.engine.is_some())])?;
        program::allows(&whole)?;
        program::allows(&[("--mutant", self.mutant.is_some())])?;
        if let Some((option, _)) = whole.iter().find(|(_, is_given)| *is_given)
            && self.engine != Some(Engine::Madsim)
        {
            let what = format!("only the whole program runs with {option}; next: add --engine madsim");
            return Err(CommandError::Usage(what));
        }
        let own = [
            ("a --machine other than transactions", self.machine.is_some() && !self.has_transactions()),
            ("--short", self.short),
            ("--clocks", self.clocks.is_some()),
        ];
        self.engine.unwrap_or_default().with(&[&own, others].concat())
    }

    /// Whether clients run transactions.
    pub(super) fn has_transactions(&self) -> bool {
        self.machine == Some(MachineName::Transactions)
    }

    /// The selected state machine.
    pub(super) fn machine(&self) -> &'static dyn Simulated {
        program::own().map_or_else(|| self.machine.unwrap_or_default().machine(), |own| own.machine)
    }

    /// Its name.
    pub(super) fn machine_name(&self) -> &'static str {
        program::own().map_or_else(|| self.machine.unwrap_or_default().name(), |own| own.name)
    }

    pub(super) fn setup(&self) -> Setup {
        let scale = match (self.benchmark, self.short) {
            (true, _) => Scale::Benchmark,
            (false, true) => Scale::Short,
            (false, false) => Scale::Drawn,
        };
        Setup {
            scale,
            failure_rate: self.failure_rate.unwrap_or_default(),
            clocks: self.clocks.unwrap_or_default(),
        }
    }

    /// Must be called before this process's first run of the fast engine.
    pub(super) fn begin(&self) -> Result<(), CommandError> {
        runner::silence_panics();
        mutants::activate(self.mutant.as_deref())
    }

    /// These options, with a file's as defaults.
    pub(super) fn or(&self, file: &Self) -> Self {
        let scaled = if self.benchmark || self.short { self } else { file };
        Self {
            engine: self.engine.or(file.engine),
            machine: self.machine.or(file.machine),
            benchmark: scaled.benchmark,
            short: scaled.short,
            one_node: self.one_node || file.one_node,
            upgrade: self.upgrade || file.upgrade,
            databases: self.databases || file.databases,
            failure_rate: self.failure_rate.or(file.failure_rate),
            clocks: self.clocks.or(file.clocks),
            mutant: self.mutant.clone(),
        }
    }

    /// The options that a recording does not store.
    pub(super) fn beside_file(&self) -> Self {
        Self { mutant: self.mutant.clone(), ..Self::default() }
    }

    /// A command line with these options. `what` names the subcommand and the run.
    pub(super) fn command(&self, what: &str) -> String {
        let flag = |is_said: bool| is_said.then(String::new);
        let options = [
            (" --engine ", self.engine.map(|engine| engine.name().to_owned())),
            (" --machine ", self.machine.map(|machine| machine.name().to_owned())),
            (" --benchmark", flag(self.benchmark)),
            (" --short", flag(self.short)),
            (" --one-node", flag(self.one_node)),
            (" --upgrade", flag(self.upgrade)),
            (" --databases", flag(self.databases)),
            (" --failure-rate ", self.failure_rate.map(|rate| rate.to_string())),
            (
                " --clocks ",
                self.clocks.and_then(|clocks| Some(clocks.to_possible_value()?.get_name().to_owned())),
            ),
            (" --mutant ", self.mutant.clone()),
        ];
        let said = options.into_iter().filter_map(|(option, value)| Some(format!("{option}{}", value?)));
        said.fold(format!("{} {what}", program::called()), |command, option| command + &option)
    }
}
