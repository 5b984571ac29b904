//! Runs a test's seeds, shrinks the first that fails, and words the failure.

use std::{
    env,
    fmt::Write as _,
    sync::Once,
    thread,
    time::{Duration, Instant},
};

use super::{Plan, member::Version, world::World};
use crate::{
    check::Violation,
    choice::{Chooser, Recorded, Recorder, Seeded, Source},
    history::{TrueTime, nanos},
    outcome::{self, Outcome, Reading, caught, seconds},
    shrink::{Attempt, Effort, Waits},
    trace::{Kind, Trace},
};

/// A few seconds in an unoptimised build.
const EFFORT: Effort = Effort { runs: 400, events: 50_000, jobs: 1 };
/// The first run's log is applied again after this time, so that even a clock of whole seconds has moved.
const CLOCK_STEP: Duration = Duration::from_millis(1_100);
const LINES_MAX: usize = 40;

struct Finished {
    reading: Reading,
    versions: Vec<Box<dyn Version>>,
    checked: Vec<usize>,
}

fn run(plan: &Plan, source: Box<dyn Source>, trace: Trace, until: TrueTime) -> Finished {
    let mut world = World::new(plan, Chooser::new(source), trace);
    let violation = caught(|| world.run(until)).unwrap_or_else(Err).err();
    Finished { reading: world.cluster.finish(violation), versions: world.versions, checked: world.checked }
}

/// Runs the choices of a source to the end.
#[cfg(feature = "database")]
pub(super) fn read(plan: &Plan, source: Box<dyn Source>, trace: Trace) -> Reading {
    run(plan, source, trace, TrueTime::MAX).reading
}

#[expect(clippy::disallowed_methods, reason = "real time must pass to reveal a machine that reads it")]
pub(super) fn run_seeds(plan: &Plan) -> Result<(), String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(outcome::silence_panics);
    let chosen = env::var("KOTOBA_SEED")
        .ok()
        .map(|text| text.parse::<u64>().map_err(|_| format!("KOTOBA_SEED={text} is no number")));
    let (chosen, mut first, mut checked) = (chosen.transpose()?, None, vec![0; plan.checks.len()]);
    for seed in chosen.map_or(plan.seeds.clone(), |seed| seed..seed.saturating_add(1)) {
        let finished = run(plan, Box::new(Seeded::new(seed)), Trace::hashing(), TrueTime::MAX);
        if let Some(violation) = finished.reading.outcome.violation {
            return Err(describe(plan, seed, &violation));
        }
        checked.iter_mut().zip(finished.checked).for_each(|(sum, count)| *sum += count);
        first.get_or_insert((seed, finished.versions, Instant::now()));
        if let Some((seed, versions, _)) = first.as_mut().filter(|(.., ended)| ended.elapsed() >= CLOCK_STEP)
        {
            replay_later(*seed, &std::mem::take(versions))?;
        }
    }
    let (seed, versions, ended) = first.ok_or("the test has no seed")?;
    thread::sleep(CLOCK_STEP.saturating_sub(ended.elapsed()));
    replay_later(seed, &versions)?;
    match checked.iter().position(|count| *count == 0).filter(|_| chosen.is_none()) {
        Some(at) => {
            Err(format!("check {} has seen nothing; next: have a client record values of its type", at + 1))
        }
        None => Ok(()),
    }
}

fn replay_later(seed: u64, versions: &[Box<dyn Version>]) -> Result<(), String> {
    let replay = || versions.iter().try_for_each(|version| version.check_replay(&mut || 1));
    let failed = |violation| {
        format!(
            "seed {seed} failed when its log was applied again a second later, as a wall clock would: {violation}"
        )
    };
    caught(replay).unwrap_or_else(Err).map_err(failed)
}

fn describe(plan: &Plan, seed: u64, violation: &Violation) -> String {
    let attempt = |source, until| {
        let (recorder, notes) = Recorder::new(source);
        let Outcome { violation, events, simulated, .. } =
            run(plan, Box::new(recorder), Trace::hashing(), until).reading.outcome;
        Attempt {
            check: violation.map(|it| it.check),
            choices: notes.timed(),
            waits: Waits::default(),
            events,
            at: nanos(simulated),
        }
    };
    let again =
        |schedule: &_| run(plan, Box::new(Recorded::new(schedule)), Trace::reading(), TrueTime::MAX).reading;
    let mut lines = Vec::new();
    let small = outcome::shrink_by(Box::new(Seeded::new(seed)), EFFORT, &attempt, |schedule| {
        let reading = again(schedule);
        lines = reading.trace.lines().to_vec();
        reading.outcome
    });
    // A machine that is not deterministic may not fail again.
    let small = small.filter(|small| small.violation.check == violation.check);
    let mut text =
        format!("seed {seed} failed: {}\n", small.as_ref().map_or(violation, |small| &small.violation));
    if let Some(small) = small {
        let (before, after) = (small.before, small.schedule.choices.len());
        _ = writeln!(text, "shrunk from {before} random choices to {after}, the run ends with these events:");
        for line in &lines[lines.len().saturating_sub(LINES_MAX)..] {
            let member =
                line.host.filter(|_| line.kind != Kind::Client).map(|node| format!("member {}: ", node + 1));
            _ = writeln!(text, "  {:7.3} s  {}{}", seconds(line.at), member.unwrap_or_default(), line.text);
        }
    }
    let test = thread::current().name().filter(|name| *name != "main").unwrap_or_default().to_owned();
    text + format!("repeat it: KOTOBA_SEED={seed} cargo test {test}").trim_end()
}
