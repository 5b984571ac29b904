//! `suite`: every machine on both engines, the corpus and the determinism check, within a time budget.

mod parts;
mod summary;

use std::{num::NonZeroUsize, thread, time::Duration};

use self::{
    parts::Part,
    summary::{Row, Status, Summary},
};
use super::{
    CommandError,
    budget::{self, Budget},
    engines::Engine,
    failure,
    output::{self, Format},
};
use crate::{madsim::launch, runner};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// Wall-clock time to simulate for, such as 90s, 5m or 1h. Every part gets a share and runs at least once. Build time does not count.
    #[arg(long, default_value = "2m", value_parser = budget::parse)]
    budget: Duration,
    /// The seed that each part counts up from.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=u64::MAX / 2))]
    first_seed: u64,
    /// Run only the parts of this engine [default: both].
    #[arg(long, value_enum)]
    engine: Option<Engine>,
    /// Threads, or processes for madsim [default: one per core].
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// How the summary is printed.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    runner::silence_panics();
    let summary = thread::scope(|scope| {
        if arguments.engine.is_none() {
            scope.spawn(|| launch::build_in_background(output::message));
        }
        run_parts(arguments)
    });
    let printed = summary.print(arguments.output);
    failure::check(summary.failures).and(printed)
}

fn run_parts(arguments: &Arguments) -> Summary {
    let parts = parts::all();
    let is_selected = |part: &&Part| arguments.engine.is_none_or(|engine| engine == part.engine());
    let mut summary = Summary::new(arguments.budget);
    let mut left = arguments.budget;
    let mut is_madsim_built = true;
    for (index, part) in parts.iter().enumerate() {
        let heading = format!("[{}/{}] {}", index + 1, parts.len(), part.name);
        let row = if !is_selected(&part) {
            Row::skipped(part, "excluded by --engine")
        } else if part.engine() == Engine::Madsim && !is_madsim_built {
            Row::skipped(part, "the madsim build failed")
        } else {
            output::message(&format!("{heading} ({:.0} s of the budget left)", left.as_secs_f64()));
            let weights: u32 = parts[index..].iter().filter(is_selected).map(Part::weight).sum();
            let share = left / weights * part.weight();
            let budget = Budget::start(share);
            let result = part.run(arguments, budget);
            let row = Row::new(part, &result, budget.elapsed());
            summary.failures.extend(result.failures);
            if part.is_build() {
                is_madsim_built = row.status == Status::Passed;
            } else {
                // Later parts get what this one leaves, and do not pay for its overrun.
                left -= budget.elapsed().min(share);
                summary.seconds += row.seconds;
            }
            row
        };
        output::message(&format!("{heading}: {}, {}", row.status.name(), row.detail));
        summary.add(row);
    }
    summary
}
