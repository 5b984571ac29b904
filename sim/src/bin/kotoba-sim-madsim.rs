//! Runs one seed of the whole program, and prints its outcome as JSON.
//!
//! It needs `--cfg madsim`, with which `kotoba-sim run --engine madsim` builds it.

use std::process::ExitCode;

#[cfg(madsim)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[cfg(madsim)]
fn main() -> ExitCode {
    kotoba_sim::madsim::inside::main()
}

#[cfg(not(madsim))]
fn main() -> ExitCode {
    use std::io::Write as _;

    let what = "this program runs inside the madsim engine; next: kotoba-sim run --engine madsim";
    // Standard error may be closed.
    let _ = writeln!(std::io::stderr(), "{what}");
    ExitCode::from(2)
}
