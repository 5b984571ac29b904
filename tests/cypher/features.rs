//! Runs feature files. They are read at run time, so a new case needs no recompiling.

use std::{
    env, fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

use kotoba_db_cluster::query::Failure;

use crate::memory::{Conditions, Database, block_on};
use crate::tck::{self, Outcome, Scene};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The feature files below a directory whose path contains `CYPHER_FILTER`.
fn files_below(directory: &Path) -> Vec<PathBuf> {
    let filter = env::var("CYPHER_FILTER").unwrap_or_default();
    let (mut files, mut pending) = (Vec::new(), vec![directory.to_owned()]);
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "feature") {
            files.push(path);
        }
    }
    assert!(!files.is_empty(), "{} has no feature files", directory.display());
    files.retain(|path| path.to_string_lossy().contains(&filter));
    if files.is_empty() {
        announce(&format!("SKIPPED: no file below {} matches CYPHER_FILTER={filter}", directory.display()));
    }
    files.sort();
    files
}

/// The project's feature files: those that hold under any plan, and the golden plans.
pub(crate) fn own_files() -> (Vec<PathBuf>, Vec<PathBuf>) {
    let directory =
        env::var_os("CYPHER_DIR").map_or_else(|| Path::new(ROOT).join("tests/cypher"), PathBuf::from);
    files_below(&directory).into_iter().partition(|file| !file.starts_with(directory.join("plans")))
}

/// Prints past the test harness, which hides the output of tests that pass.
pub(crate) fn announce(message: &str) {
    writeln!(io::stderr().lock(), "{message}").unwrap();
}

pub(crate) async fn run<S: Scene>(
    files: &[PathBuf],
    mut make: impl AsyncFnMut() -> Result<S, Failure>,
) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for file in files {
        let found = tck::run(file, &mut make).await.unwrap();
        outcomes.extend(found.into_iter().map(|outcome| Outcome { file: file.clone(), ..outcome }));
    }
    outcomes
}

fn run_in_memory(files: &[PathBuf], conditions: Conditions) -> Vec<Outcome> {
    block_on(run(files, async || Ok(Database::new(conditions))))
}

#[track_caller]
pub(crate) fn assert_passed(setting: &str, outcomes: &[Outcome]) {
    let failures = outcomes.iter().filter_map(|Outcome { file, scenario, problem }| {
        Some(format!(
            "{}: {scenario}: {}",
            file.strip_prefix(ROOT).unwrap_or(file).display(),
            problem.as_ref()?
        ))
    });
    let failures: Vec<_> = failures.collect();
    assert!(
        failures.is_empty(),
        "{}\n{} of {} scenarios failed: {setting}",
        failures.join("\n"),
        failures.len(),
        outcomes.len()
    );
}

/// Rewrites the plans that have changed, from the last to the first so that line numbers stay valid.
fn update_plans(outcomes: &[Outcome]) {
    for Outcome { file, problem, .. } in outcomes.iter().rev() {
        let change = problem
            .as_ref()
            .and_then(|problem| problem.strip_prefix("line ")?.split_once(": the plan has changed to:\n"));
        let Some((step, plan)) = change else { continue };
        let mut lines: Vec<_> = fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect();
        let open: usize = step.parse().unwrap();
        let indent = lines[open].strip_suffix(r#"""""#).expect("a doc string follows the step").to_owned();
        let close = (open + 1..lines.len()).find(|at| lines[*at] == lines[open]).unwrap();
        lines.splice(open + 1..close, plan.lines().map(|line| format!("{indent}{line}")));
        fs::write(file, lines.join("\n") + "\n").unwrap();
    }
}

fn check_own_files(conditions: impl IntoIterator<Item = Conditions>) {
    let (files, _) = own_files();
    for conditions in conditions {
        assert_passed(&format!("{conditions:?}"), &run_in_memory(&files, conditions));
    }
}

#[test]
fn in_memory() {
    check_own_files(Conditions::EXTREMES);
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn in_memory_under_all_conditions() {
    check_own_files(Conditions::ALL);
}

#[test]
fn plans() {
    for file in own_files().1 {
        let conditions =
            if file.ends_with("projection.feature") { Conditions::PROJECTION } else { Conditions::CLUSTER };
        let run = || run_in_memory(std::slice::from_ref(&file), conditions);
        if env::var_os("UPDATE_GOLDEN").is_some() {
            update_plans(&run());
        }
        assert_passed("UPDATE_GOLDEN=1 accepts changed plans", &run());
    }
}

#[test]
fn tck() {
    check_tck(&[Conditions::PLAIN, Conditions::PROJECTION]);
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn tck_on_all_projections() {
    check_tck(&Conditions::PROJECTIONS);
}

fn check_tck(conditions: &[Conditions]) {
    let beside = Some(Path::new(ROOT).join("../shared/tck")).filter(|directory| directory.is_dir());
    let Some(directory) = env::var_os("TCK_DIR").map(PathBuf::from).or(beside) else {
        return announce(
            "SKIPPED: openCypher's TCK is not in ../shared/tck. Set TCK_DIR to a copy to run it.",
        );
    };
    for &conditions in conditions {
        let outcomes = run_in_memory(&files_below(&directory), conditions);
        assert_passed(&format!("TCK, {conditions:?}"), &outcomes);
        announce(&format!("TCK: {} scenarios passed", outcomes.len()));
    }
}
