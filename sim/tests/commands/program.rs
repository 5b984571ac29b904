//! The program as people and scripts use it.

use std::{
    env, fs,
    io::{BufRead as _, BufReader, Read as _},
    process::{Command, Stdio},
};

use kotoba_sim::{
    history::History,
    machine::{RegisterAnswer, RegisterOperation},
};

fn program(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kotoba-sim"));
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

#[test]
fn a_reader_that_leaves_ends_a_command_quietly() {
    let mut process = program(&["replay", "3"]).spawn().expect("it starts");
    let mut output = BufReader::new(process.stdout.take().expect("it is piped"));
    let mut first = String::new();
    output.read_line(&mut first).expect("it prints lines");
    drop(output);
    let mut said = String::new();
    process.stderr.take().expect("it is piped").read_to_string(&mut said).expect("it is text");
    assert!(process.wait().expect("it ends").success(), "{said}");
    assert!(first.contains("host") && !said.contains("panicked") && !said.contains("error"), "{said}");
}

#[test]
fn what_an_engine_has_no_use_for_is_refused() {
    for arguments in [
        &["replay", "3", "--engine", "madsim", "--brief"][..],
        &["replay", "3", "--engine", "madsim", "--short"],
        &["run", "--engine", "madsim", "--machine", "graph"],
        &["shrink", "3", "--engine", "madsim", "--jobs", "2"],
        &["report", "3", "--engine", "madsim"],
        &["verify", "0..3", "--engine", "madsim", "--other", "target/debug/kotoba-sim"],
        &["replay", "3", "--schedule", "small.json"],
    ] {
        let output = program(arguments).output().expect("it starts");
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(!output.stderr.is_empty(), "{arguments:?}");
    }
}

#[test]
fn a_run_writes_its_history_and_its_choices() {
    let path = |name: &str| format!("{}/{name}", env!("CARGO_TARGET_TMPDIR"));
    let (history, choices) = (path("history.jsonl"), path("choices.json"));
    let arguments = ["replay", "3", "--brief", "--short", "--history", &history, "--to", &choices];
    let output = program(&arguments).output().expect("it starts");
    assert!(output.status.success());
    let written = fs::File::open(&history).expect("it was written");
    let read = History::<RegisterOperation, RegisterAnswer>::read_json_lines(BufReader::new(written));
    assert!(!read.expect("it is a history").operations.is_empty());
    let again = program(&["replay", &choices, "--brief"]).output().expect("it starts");
    assert!(again.status.success() && again.stdout == output.stdout, "the file holds the same run");
}

#[test]
fn a_corpus_that_is_not_there_says_what_to_do() {
    let output = program(&["corpus"]).current_dir(env::temp_dir()).output().expect("it starts");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("next:"));
}
