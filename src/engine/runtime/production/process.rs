//! The process's resource usage. Each function returns `None` if the system does not report it.

use std::fs;

pub use super::{fs::open_files_max, memory::memory_limit};

/// The number of open file descriptors, including sockets.
pub fn open_files() -> Option<usize> {
    let listing = fs::read_dir("/proc/self/fd").or_else(|_| fs::read_dir("/dev/fd")).ok()?;
    // The listing itself holds one descriptor.
    listing.count().checked_sub(1)
}

/// The resident set.
pub fn resident_bytes() -> Option<usize> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"))?;
    size.trim().parse::<usize>().ok()?.checked_mul(1024)
}

/// User and system CPU time of all threads.
pub fn cpu_time() -> Option<std::time::Duration> {
    rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime).try_into().ok()
}
