//! Randomness that is a function of the run's seed.

use super::host::host;

/// Simulated randomness never fails, but with `Infallible` the callers' error handling would be flagged as unreachable.
pub type Error = std::io::Error;

/// Fills `bytes` with random data.
pub fn fill(bytes: &mut [u8]) -> Result<(), Error> {
    host().random(bytes);
    Ok(())
}

/// A random number.
pub fn u32() -> Result<u32, Error> {
    let mut bytes = [0; 4];
    fill(&mut bytes)?;
    Ok(u32::from_le_bytes(bytes))
}

/// Which health measurements to falsify.
pub fn false_alarm() -> Option<u64> {
    host().false_alarm()
}
