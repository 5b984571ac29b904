//! The program's allocator: mimalloc, or the system's under a tight resource limit.
//!
//! `RLIMIT_DATA` and `RLIMIT_AS` count mapped memory. With the threads of long statements, mimalloc maps up to four times what
//! is resident, and a node aborts far below its budget. glibc with few arenas maps little more than it uses.

#![expect(unsafe_code, reason = "choosing an allocator at run time takes an implementation of `GlobalAlloc`")]

use std::{
    alloc::{GlobalAlloc, Layout, System},
    sync::LazyLock,
};

use mimalloc::MiMalloc;
use rustix::process::{Resource, getrlimit};

/// A larger limit leaves room for mimalloc's segments.
const TIGHT_LIMIT_MAX: u64 = 64 << 30;

/// Decided once, at the first allocation, without allocating.
static USES_SYSTEM: LazyLock<bool> = LazyLock::new(|| {
    let limit =
        [Resource::Data, Resource::As].into_iter().filter_map(|resource| getrlimit(resource).current).min();
    limit.filter(|bytes| *bytes <= TIGHT_LIMIT_MAX).map(limit_arenas).is_some()
});

pub(crate) struct Allocator;

macro_rules! forward {
    ($($method:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        #[inline]
        unsafe fn $method(&self, $($argument: $type),*) $(-> $result)? {
            // SAFETY: the caller upholds the contract of the same method.
            unsafe { if *USES_SYSTEM { System.$method($($argument),*) } else { MiMalloc.$method($($argument),*) } }
        }
    )*};
}

// SAFETY: the choice never changes, so every call in the life of the process goes to one sound allocator.
unsafe impl GlobalAlloc for Allocator {
    forward! {
        alloc(layout: Layout) -> *mut u8;
        alloc_zeroed(layout: Layout) -> *mut u8;
        dealloc(pointer: *mut u8, layout: Layout);
        realloc(pointer: *mut u8, layout: Layout, size: usize) -> *mut u8;
    }
}

/// One arena for each 512 MiB of the limit: each keeps its free memory to itself.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn limit_arenas(limit_bytes: u64) {
    use std::ffi::c_int;

    const M_ARENA_MAX: c_int = -8;
    // SAFETY: this is glibc's signature, and it takes any two integers.
    unsafe extern "C" {
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
    mallopt(M_ARENA_MAX, (limit_bytes >> 29).clamp(1, 8) as c_int);
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn limit_arenas(_limit_bytes: u64) {}
