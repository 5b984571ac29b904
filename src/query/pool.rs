//! Memory that statements and transactions share.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// Bytes that all who share it may hold together. Clones are the same pool.
#[derive(Clone, Debug)]
pub struct Pool {
    held: Arc<AtomicUsize>,
    bytes_max: usize,
}

impl Pool {
    /// One of so many bytes.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { held: Arc::default(), bytes_max }
    }
}

/// What one holds of a pool, until it is dropped.
#[derive(Debug)]
pub(crate) struct Share {
    pool: Pool,
    /// Who that is, like "a statement".
    holder: &'static str,
    bytes: usize,
    bytes_max: usize,
}

impl Share {
    pub(crate) fn new(pool: Pool, holder: &'static str, bytes_max: usize) -> Self {
        Self { pool, holder, bytes: 0, bytes_max }
    }

    /// Holds more. Where that is too much it is counted all the same, and the error says more than what it is.
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes += bytes;
        let all = self.pool.held.fetch_add(bytes, Relaxed) + bytes;
        if self.bytes > self.bytes_max {
            return Err(format!("more than the {} MiB that {} may take", self.bytes_max >> 20, self.holder));
        }
        if bytes > 0 && all > self.pool.bytes_max {
            let max = self.pool.bytes_max >> 20;
            return Err(format!("more than other statements have left of the {max} MiB that all share"));
        }
        Ok(())
    }

    /// Gives bytes back, at most all that it holds.
    pub(crate) fn release(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.pool.held.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_one_holds_another_lacks_until_it_is_gone() {
        let pool = Pool::new(3 << 20);
        let [mut a, mut b, mut c] = [(); 3].map(|()| Share::new(pool.clone(), "one", 2 << 20));
        assert_eq!(a.hold(2 << 20), Ok(()));
        assert!(b.hold(2 << 20).is_err_and(|why| why.contains("3 MiB that all share")));
        drop((a, b));
        assert_eq!(c.hold(2 << 20), Ok(()));
        assert!(c.hold(1).is_err_and(|why| why.contains("2 MiB that one may take")));
    }
}
