//! Exit status, progress and last lines of the simulator's commands.

mod mock;
#[cfg(kotoba_mutants)]
mod mutants;
mod program;

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use mock::Workspace;
use serde_json::Value;

fn last_line(text: &str) -> &str {
    text.lines().last().expect("some output")
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn a_batch_too_small_for_rare_situations_passes() {
    // The default 200 seeds, shortened for a debug build. `.ci/readme` runs them at full length.
    let text = Workspace::new("small").run("", "$SIM run --short", 0);
    assert_eq!(last_line(&text), "200 seeds, 0 failed");
}

#[test]
fn a_failing_command_ends_with_its_reason_and_a_command_that_reproduces_it() {
    let cases = [
        ("", "run --short --seeds 0..2 --require locks-removed", "2 seeds never met: locks-removed"),
        ("", "run --engine madsim --seeds 0..200 --jobs 50", "200 seeds never met: connections-broken"),
        ("", "verify 0 --machine transactions --other echo", "differs in the other build"),
        ("violation", "run --engine madsim --seeds 0..2", "a write was lost"),
        ("violation", "replay 3 --engine madsim", "a write was lost"),
        ("violation", "corpus sim/corpus/program", "a write was lost"),
        ("violation", "regions", "a write was lost"),
        ("violation", "scaling 5", "a write was lost"),
        ("violation", "availability disk-slow/3 --seeds 4 --fault-seconds 60", "a write was lost"),
        ("violation", "suite --engine madsim --budget 2s", "a write was lost"),
        ("nondeterminism", "suite --engine madsim --budget 5s --jobs 1", "seed 0 differs"),
        ("nondeterminism", "verify 0 --engine madsim --machine transactions --upgrade", "seed 0 differs"),
        ("", "corpus --strict", "case.json could go stale unnoticed"),
        ("broken-build", "suite --engine madsim", "could not be built"),
    ];
    let check = |number: usize, (behaviour, arguments, reason): (&str, &str, &str)| {
        let workspace = Workspace::new(&format!("failing-{number}"));
        let text = workspace.run(behaviour, &format!("$SIM {arguments}"), 1);
        let replay = last_line(&text).strip_prefix("  replay: ").unwrap_or_else(|| panic!("{text}"));
        let jobs = if replay.contains(" run ") { "--jobs 50" } else { "" };
        for text in [&text, &workspace.run(behaviour, &format!("{replay} {jobs}"), 1)] {
            assert!(text.lines().nth_back(1).is_some_and(|line| line.contains(reason)), "{text}");
        }
    };
    // The suites mostly wait for their budgets.
    std::thread::scope(|scope| {
        for (number, case) in cases.into_iter().enumerate() {
            scope.spawn(move || check(number, case));
        }
    });
}

#[test]
fn every_part_runs_within_any_budget() {
    let text = Workspace::new("spent").run("", "$SIM suite --budget 0.000001s", 0);
    for part in [
        "registers",
        "graph",
        "upgrades",
        "transactions",
        "cypher",
        "pairs",
        "databases",
        "services",
        "applications",
        "madsim transactions",
        "madsim databases",
        "madsim operations",
    ] {
        assert!(text.contains(&format!("] {part}: passed, seeds 0..1: ")), "{text}");
    }
    assert!(last_line(&text).starts_with("suite passed: 37 of 37 parts"), "{text}");
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn the_madsim_build_shows_progress_and_is_outside_the_budget() {
    let workspace = Workspace::new("slow");
    let line = "$SIM suite --engine madsim --budget 9s --first-seed 40 --jobs 1 --output json";
    let mut suite =
        workspace.shell("slow-build", line).stdout(Stdio::piped()).spawn().expect("the shell starts");
    let mut text = String::new();
    for line in BufReader::new(suite.stdout.take().expect("a pipe")).lines() {
        text += &(line.expect("text") + "\n");
        if last_line(&text).contains("still building") {
            fs::write(workspace.0.join("finish"), "").expect("a file");
        }
    }
    assert!(suite.wait().expect("the suite ends").success(), "{text}");
    assert!(text.contains("still building") && text.contains("passed, seeds 40.."), "{text}");
    assert_eq!(text.matches("Compiling mock").count(), 1, "{text}");
    let summary: Value = serde_json::from_str(last_line(&text)).expect("JSON");
    for part in summary["parts"].as_array().expect("parts") {
        let is_madsim = part["name"].as_str().expect("a name").starts_with("madsim");
        assert_eq!(part["status"], if is_madsim { "passed" } else { "skipped" }, "{text}");
    }
    assert!((9.0..18.0).contains(&summary["seconds"].as_f64().expect("seconds")), "{text}");
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn the_fast_engine_runs_while_madsim_builds() {
    let workspace = Workspace::new("background");
    let mut suite = workspace
        .shell("slow-build", "$SIM suite --budget 2s")
        .stdout(Stdio::piped())
        .spawn()
        .expect("the shell starts");
    let mut text = String::new();
    for line in BufReader::new(suite.stdout.take().expect("a pipe")).lines() {
        text += &(line.expect("text") + "\n");
        // Until here the build cannot end.
        if last_line(&text).contains("] madsim build") {
            fs::write(workspace.0.join("finish"), "").expect("a file");
            assert!(text.contains("building kotoba-sim-madsim") && text.contains("] corpus: "), "{text}");
        }
    }
    assert!(suite.wait().expect("the suite ends").success() && workspace.0.join("finish").exists(), "{text}");
    assert_eq!(text.matches("Compiling mock").count(), 1, "{text}");
}

#[test]
fn a_loop_that_never_yields_fails_its_seed() {
    let line = "KOTOBA_SIM_CPU_LIMIT=1 $SIM run --engine madsim --seeds 7";
    let text = Workspace::new("livelock").run("endless-loop", line, 1);
    assert!(text.contains("seed 7 failed: bounds\n  livelock"), "{text}");
}

#[test]
fn a_prebuilt_engine_replaces_the_build() {
    let workspace = Workspace::new("prebuilt");
    let line = |engine| {
        format!(r#"KOTOBA_SIM_ENGINE="${{CARGO%cargo}}{engine}" $SIM run --engine madsim --seeds 7"#)
    };
    assert_eq!(last_line(&workspace.run("broken-build", &line("madsim"), 0)), "1 seeds, 0 failed");
    assert!(workspace.run("", &line("absent"), 1).contains("error: cannot start"));
}

#[test]
fn verify_runs_the_named_workload_and_needs_its_hash() {
    let workspace = Workspace::new("verify");
    let line = "$SIM verify 3 --engine madsim --machine transactions --one-node --upgrade --same-build";
    assert_eq!(last_line(&workspace.run("", line, 0)), "1 seeds: the same hash in another process");
    assert_eq!(workspace.read("runs").matches("--one-node --upgrade --transactions").count(), 2);
    assert!(workspace.run("crash", line, 1).contains("seed 3 has no hash"));
}

#[test]
fn a_case_that_misses_its_situations_is_stale_until_it_is_renewed() {
    let workspace = Workspace::new("situations");
    workspace.run("", "$SIM corpus", 0);
    workspace.write("a.json", r#"{"situations":{"elections":3},"engine":"madsim","seed":1}"#);
    let text = workspace.run("", "$SIM corpus a.json", 1);
    assert!(
        text.contains("a.json is stale: it meets elections 1 times") && text.contains("--renew"),
        "{text}"
    );
    assert!(workspace.run("", "$SIM corpus a.json --renew --cpu-seconds 2", 1).contains("no new run"));
    workspace.run("", "$SIM corpus a.json --renew && $SIM corpus a.json --strict", 0);
    assert!(workspace.read("a.json").contains(r#""seed":3"#));
}
