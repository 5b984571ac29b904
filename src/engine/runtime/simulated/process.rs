//! A simulated node has no process of its own, so its resource usage is unknown.

pub fn open_files_max() -> Option<usize> {
    None
}

pub fn open_files() -> Option<usize> {
    None
}

pub fn resident_bytes() -> Option<usize> {
    None
}

pub fn cpu_time() -> Option<std::time::Duration> {
    None
}

pub fn memory_limit() -> Option<(u64, &'static str)> {
    None
}
