//! Tests the one-line program for a custom state machine, using the example `bank`. The example's own tests run here too.

#[allow(dead_code, reason = "its main function is that of the example")]
#[path = "../examples/bank.rs"]
mod bank;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

/// The example, which cargo builds beside all tests.
fn program() -> PathBuf {
    let folder = Path::new(env!("CARGO_BIN_EXE_kotoba-sim")).parent().expect("target/PROFILE");
    let program = folder.join("examples").join(format!("bank{}", env::consts::EXE_SUFFIX));
    assert!(program.exists(), "cargo build -p kotoba-sim --example bank comes first: {}", program.display());
    program
}

fn run(arguments: &[&str]) -> Output {
    let mut command = Command::new(program());
    command.args(arguments).stdin(Stdio::null()).current_dir(env::temp_dir());
    command.output().expect("it starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn all_commands_are_there_anywhere() {
    let help = text(&run(&["--help"]).stdout);
    for command in ["run", "replay", "shrink", "report", "verify"] {
        assert!(help.contains(&format!("\n  {command} ")), "{help}");
    }
    assert!(help.contains("Bank") && !help.contains("mutants"), "{help}");
    let options = text(&run(&["run", "--help"]).stdout);
    assert!(options.contains("--seeds") && !options.contains("--machine"), "{options}");

    let ran = run(&["run", "--seeds", "0..2", "--short"]);
    assert!(text(&ran.stdout).contains("2 seeds, 0 failed"), "{}", text(&ran.stderr));
    let replayed = run(&["replay", "3", "--short", "--brief"]);
    assert!(replayed.status.success() && text(&replayed.stdout).contains("Transfer { from: "));
    let page = format!("{}/bank.html", env!("CARGO_TARGET_TMPDIR"));
    assert!(run(&["report", "3", "--short", "--to", &page]).status.success());
    assert!(fs::read_to_string(&page).expect("it was written").contains("replay 3 --short"));
}

#[test]
fn what_only_the_simulator_s_own_program_can_do_is_refused() {
    for arguments in
        [["run", "--machine", "graph"], ["run", "--engine", "madsim"], ["run", "--mutant", "B03"]]
    {
        let output = run(&arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(text(&output.stderr).contains("next:"), "{}", text(&output.stderr));
    }
}
