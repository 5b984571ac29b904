//! `completions` and `manual`: the command line's definition, for shells and for `man`.

use std::{fs, path::Path, process::ExitCode};

use clap::CommandFactory as _;
use clap_complete::Shell;
use kotoba_rpc::error::{ClusterError, ErrorCode};

use crate::{args::Arguments, output};

pub(super) fn completions(shell: Shell) -> Result<ExitCode, ClusterError> {
    // Buffered, because the generator panics at a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "kotoba-cluster", &mut script);
    let mut script = String::from_utf8_lossy(&script).into_owned();
    if shell == Shell::Bash {
        // clap_complete 4.6 escapes a hyphen in the program's name in two ways, and so never matches a subcommand.
        script = script.replace("kotoba__subcmd__cluster", "kotoba__cluster");
    }
    output::write(script.as_bytes())?;
    Ok(ExitCode::SUCCESS)
}

pub(super) fn write_pages(directory: &Path) -> Result<ExitCode, ClusterError> {
    let failed = |error| {
        ClusterError::new(ErrorCode::File, format!("cannot write to {}: {error}", directory.display()))
    };
    fs::create_dir_all(directory).map_err(failed)?;
    clap_mangen::generate_to(Arguments::command(), directory).map_err(failed)?;
    Ok(ExitCode::SUCCESS)
}
