//! The program `kotoba-sim`.

use std::process::ExitCode;

/// A simulated second makes tens of thousands of small allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    kotoba_sim::cli::main()
}
