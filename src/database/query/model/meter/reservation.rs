//! Memory that an operator or an expression retains.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use kotoba_base::hashed::HashSet;

use super::{
    super::{error::Error, value::Value},
    Meter, VALUE_BYTES,
    size::Sharing,
};

/// The bytes charged by one operator, until it releases them or is dropped.
#[derive(Debug, Default)]
pub(crate) struct MemoryReservation {
    bytes: usize,
    /// Addresses of shared allocations that are charged already.
    charged: HashSet<usize>,
    /// Where the meter finds the bytes after a drop.
    abandoned: Option<Arc<AtomicUsize>>,
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        if let Some(abandoned) = self.abandoned.as_ref().filter(|_| self.bytes > 0) {
            abandoned.fetch_add(self.bytes, Relaxed);
        }
    }
}

impl MemoryReservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn add(&mut self, bytes: usize, holder: &str, meter: &Meter) -> Result<(), Error> {
        meter.hold(bytes, holder)?;
        self.abandoned.get_or_insert_with(|| Arc::clone(&meter.abandoned));
        self.bytes += bytes;
        Ok(())
    }

    /// Charges values that are retained until the release, and `overhead` bytes for their container.
    pub(crate) fn retain<'v>(
        &mut self,
        values: impl IntoIterator<Item = &'v Value>,
        overhead: usize,
        holder: &str,
        meter: &Meter,
    ) -> Result<(), Error> {
        let mut bytes = overhead;
        for value in values {
            meter.tick(1)?;
            bytes += VALUE_BYTES + meter.measure(value, &mut Sharing::Once(&mut self.charged)).bytes;
        }
        self.add(bytes, holder, meter)
    }

    /// Appends a value to a list that is retained until the release.
    pub(crate) fn push(
        &mut self,
        list: &mut Vec<Value>,
        value: Value,
        holder: &str,
        meter: &Meter,
    ) -> Result<(), Error> {
        if list.len() == list.capacity() {
            let more = list.len() / 2 + 1;
            self.add(more * VALUE_BYTES, holder, meter)?;
            // The old buffer lives until it is copied.
            let _old = meter.reserve(size_of_val(&list[..]), holder)?;
            list.reserve_exact(more);
        }
        let size = meter.measure(&value, &mut Sharing::Once(&mut self.charged));
        list.push(value);
        self.add(size.bytes, holder, meter)
    }

    pub(crate) fn release(&mut self, meter: &Meter) {
        self.release_bytes(self.bytes, meter);
    }

    /// Releases the share of `part` items out of `whole`.
    pub(crate) fn release_part(&mut self, part: usize, whole: usize, meter: &Meter) {
        self.release_bytes(if part >= whole { self.bytes } else { self.bytes / whole * part }, meter);
    }

    pub(crate) fn release_bytes(&mut self, bytes: usize, meter: &Meter) {
        self.bytes -= bytes;
        // The addresses may be used again.
        self.charged = HashSet::default();
        meter.release(bytes);
    }
}

/// The bytes charged for a value under construction, until this is dropped.
#[derive(Debug)]
pub(crate) struct ScopedReservation<'a> {
    meter: &'a Meter,
    holder: &'a str,
    bytes: usize,
}

impl<'a> ScopedReservation<'a> {
    pub(crate) fn new(meter: &'a Meter, holder: &'a str) -> Self {
        Self { meter, holder, bytes: 0 }
    }

    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Error> {
        self.meter.hold(bytes, self.holder)?;
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for ScopedReservation<'_> {
    fn drop(&mut self) {
        self.meter.release(self.bytes);
    }
}
