//! The program: see the module `cli` of the library.

#[cfg(kotoba_mutants)]
compile_error!("the program is never built with bugs in it: `kotoba_mutants` is for tests of the library");

mod allocator;

use std::{env, process::ExitCode};

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    kotoba_cli::run_as(kotoba_version::version!(), env::args_os().collect())
}
