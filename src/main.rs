//! The program: see the module `cli` of the library.

#[cfg(kotoba_mutants)]
compile_error!("the program is never built with bugs in it: `kotoba_mutants` is for tests of the library");

use std::{
    env,
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
};

use mimalloc::MiMalloc;
use rustix::process::{Resource, getrlimit};

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// By default each thread keeps its own segments of 32 MiB mapped, however empty. These options make threads share them.
const COMPACT_HEAP: [(&str, &str); 3] = [
    ("MIMALLOC_TARGET_SEGMENTS_PER_THREAD", "2"),
    ("MIMALLOC_MAX_SEGMENT_RECLAIM", "100"),
    ("MIMALLOC_EAGER_COMMIT", "0"),
];

fn main() -> ExitCode {
    compact_heap_under_rlimit();
    kotoba_db_cluster::cli::run(env::args_os())
}

/// Resource limits count mapped memory, not resident memory. The allocator reads its options before `main`, so under such a
/// limit the process executes itself again with them.
fn compact_heap_under_rlimit() {
    let is_limited =
        [Resource::Data, Resource::As].into_iter().any(|resource| getrlimit(resource).current.is_some());
    let missing: Vec<_> = COMPACT_HEAP.into_iter().filter(|(name, _)| env::var_os(name).is_none()).collect();
    if is_limited
        && !missing.is_empty()
        && let Ok(program) = env::current_exe()
    {
        let mut arguments = env::args_os();
        // If this fails the program runs with the defaults.
        let _ = Command::new(program)
            .arg0(arguments.next().unwrap_or_default())
            .args(arguments)
            .envs(missing)
            .exec();
    }
}
