//! `recover`: salvages the data of a cluster that has permanently lost a majority of its nodes.

use std::{path::PathBuf, process::ExitCode};

use kotoba_node::backup::recover::{self, Plan};
use kotoba_placement::database::DEFAULT_NAME;
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::{args::RecoverCommand, output, progress::Progress};

pub(super) fn run(command: RecoverCommand) -> Result<ExitCode, ClusterError> {
    match command {
        RecoverCommand::Plan { directories, database } => plan(&directories, database.as_deref()),
        RecoverCommand::Apply { plan, confirm, consistent, partial, backup } => {
            let plan = Plan::read(&plan)?;
            if confirm != plan.confirm {
                let what = format!("this plan needs --confirm {:?}, not {confirm:?}", plan.confirm);
                return Err(ClusterError::new(ErrorCode::Usage, what));
            }
            if may_split_transactions(&plan) && !consistent && !partial {
                let what = "the latest transactions may be left in part: choose --consistent, which goes back to the last complete \
                            state, or --partial, which keeps every write";
                return Err(ClusterError::new(ErrorCode::Usage, what));
            }
            let progress = Progress::new("recover", plan.partitions.len() as u64);
            if consistent {
                let left_out = plan.carry_out_consistent(&backup, || progress.increment())?;
                drop(progress);
                output::message(&format!(
                    "left out for consistency: {} versions, and {} log entries that were not applied",
                    left_out.versions, left_out.entries
                ));
            } else {
                plan.carry_out(&backup, || progress.increment())?;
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

/// Prints the plan on standard output, and a summary on standard error.
fn plan(directories: &[PathBuf], database: Option<&str>) -> Result<ExitCode, ClusterError> {
    output::message("reading the logs and graphs of the data directories …");
    let (plan, others) = recover::plan(directories, database.unwrap_or(DEFAULT_NAME))?;
    if database.is_none() && !others.is_empty() {
        let what = format!(
            "each database needs a plan of its own: add --database with {DEFAULT_NAME}, {}",
            others.join(", ")
        );
        return Err(ClusterError::new(ErrorCode::Usage, what));
    }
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
    if may_split_transactions(&plan) {
        output::message(
            "the latest transactions may be there in part: add --consistent to leave those out, or --partial to keep them",
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether the operator has to choose. With a lost partition no consistent state is left, which the confirmation says.
fn may_split_transactions(Plan { partitions, .. }: &Plan) -> bool {
    partitions.len() > 1
        && partitions.iter().all(|planned| planned.from.is_some())
        && partitions.iter().any(|planned| !planned.complete)
}
