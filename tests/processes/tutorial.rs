//! Runs the commands of `docs/start/tutorial.md`, and compares what they print with the page.

use std::{
    env,
    fs::{self, File},
    process::{Command, Stdio},
};

use crate::{
    command::{Killed, without_settings},
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    program,
};

const PAGE: &str = include_str!("../../docs/start/tutorial.md");
const START: &str = "kotoba-cluster\n";

/// Each command of the console blocks, and the lines that the page shows below it.
fn steps() -> Vec<(String, Vec<&'static str>)> {
    let mut steps: Vec<(String, Vec<&str>)> = Vec::new();
    for block in PAGE.split("```console\n").skip(1) {
        for line in block.lines().take_while(|line| *line != "```") {
            let is_open = |command: &str| {
                command.ends_with("\\\n") || (command.contains("<<'END'") && !command.ends_with("\nEND\n"))
            };
            match (steps.last_mut(), line.strip_prefix("$ ")) {
                (Some((command, _)), _) if is_open(command) => *command += &format!("{line}\n"),
                (_, Some(command)) => steps.push((format!("{command}\n"), Vec::new())),
                (last, None) => last.expect("a block begins with a command").1.push(line),
            }
        }
    }
    steps
}

/// `…` in the page stands for any text.
fn shows(printed: &str, line: &str) -> bool {
    printed.lines().any(|own| {
        let rest = line.split('…').try_fold(own, |rest, part| rest.split_once(part).map(|(_, rest)| rest));
        rest.is_some_and(|rest| rest.is_empty() || line.ends_with('…'))
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tutorial_works_as_written() {
    let turn = Cluster::prepare(1, 1);
    let (directory, address, log) = (turn.path(""), &turn.nodes[0].address, turn.path("log"));
    let path = format!("{}:{}", program().parent().unwrap().display(), env::var("PATH").unwrap());
    let shell = |line: &str| {
        let mut command = Command::new("sh");
        without_settings(&mut command);
        command.args(["-c", line]).current_dir(&directory).stdin(Stdio::null());
        command.envs([("PATH", &path), ("KOTOBA_ADDRESS", address), ("KOTOBA_ENDPOINTS", address)]);
        command
    };
    let (steps, mut node) = (steps(), None);
    assert!(steps.len() > 10 && steps.iter().filter(|(command, _)| command == START).count() == 2);
    for (command, expected) in steps {
        let printed = if command == START {
            drop(node.take());
            node = Some(Killed(
                shell("exec kotoba-cluster").stderr(File::create(&log).unwrap()).spawn().unwrap(),
            ));
            let started = async || {
                fs::read_to_string(&log).ok().filter(|log| log.contains("Ctrl-c")).ok_or_else(String::new)
            };
            eventually("next step in the log", WAIT_TIMEOUT, started).await.replace(address, "127.0.0.1:8080")
        } else {
            let output = shell(&format!("exec 2>&1\n{command}")).output().unwrap();
            assert!(output.status.success(), "{command}{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        // Another program may have Bolt's default port.
        for line in expected.iter().map(|line| line.replace("7687", "…")) {
            assert!(shows(&printed, &line), "{command}does not print {line:?}:\n{printed}");
        }
    }
}
