//! `recover`: what is left of a cluster that lost a majority of its nodes for good.

use std::{path::PathBuf, process::ExitCode};

use kotoba_node::backup::recover::{self, Plan};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::{args::RecoverCommand, output, progress::Progress};

pub(super) fn run(command: RecoverCommand) -> Result<ExitCode, ClusterError> {
    match command {
        RecoverCommand::Plan { directories, database } => plan(&directories, &database),
        RecoverCommand::Apply { plan, confirm, consistent, backup } => {
            let plan = Plan::read(&plan)?;
            if confirm != plan.confirm {
                let what = format!("this plan needs --confirm {:?}, not {confirm:?}", plan.confirm);
                return Err(ClusterError::new(ErrorCode::Usage, what));
            }
            let progress = Progress::new("recover", plan.partitions.len() as u64);
            if consistent {
                let left_out = plan.carry_out_consistent(&backup, || progress.one_more())?;
                drop(progress);
                output::message(&format!(
                    "left out for consistency: {} versions, and {} log entries that were not applied",
                    left_out.versions, left_out.entries
                ));
            } else {
                plan.carry_out(&backup, || progress.one_more())?;
                drop(progress);
            }
            output::line(&backup.display().to_string())?;
            output::message(&format!(
                "start a new cluster from it:  kotoba-cluster restore {} --node-id=…",
                backup.display()
            ));
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// The plan is data; what it says is also told in a few lines.
fn plan(directories: &[PathBuf], database: &str) -> Result<ExitCode, ClusterError> {
    output::message("reading the logs and graphs of the data directories …");
    let (plan, others) = recover::plan(directories, database)?;
    let json = serde_json::to_string(&plan).expect("texts and numbers always become JSON");
    output::line(&json)?;
    for planned in plan.partitions.iter().filter(|planned| !planned.complete) {
        output::message(&planned.sentence());
    }
    output::message(&format!(
        "{} partitions: {}\ncarry it out:  kotoba-cluster recover apply --plan FILE --confirm {1:?}",
        plan.partitions.len(),
        plan.confirm
    ));
    if !others.is_empty() {
        output::message(&format!(
            "the other databases need plans of their own, with --database: {}",
            others.join(", ")
        ));
    }
    let is_nothing_lost = plan.partitions.iter().all(|planned| planned.from.is_some());
    if is_nothing_lost && plan.partitions.iter().any(|planned| !planned.complete) {
        output::message("the latest transactions may be there in part; --consistent leaves those out");
    }
    Ok(ExitCode::SUCCESS)
}
