//! The system's randomness.

pub(crate) use getrandom::Error;

/// Fills `bytes` with random data.
#[expect(clippy::disallowed_methods, reason = "the one place where randomness enters a node")]
pub fn fill(bytes: &mut [u8]) -> Result<(), Error> {
    getrandom::fill(bytes)
}

/// A random number.
pub fn u32() -> Result<u32, Error> {
    getrandom::u32()
}

/// Which health measurements to falsify: only the simulator does.
pub const fn false_alarm() -> Option<u64> {
    None
}
