//! Accounting of a statement's work and memory.
//!
//! **Work** is counted in units of about one expression node. At intervals the statement's [`Monitor`] may cancel it.
//!
//! **Memory** is charged in two ways. Values are reference-counted and move freely between rows, so a *large* value that the statement
//! builds is entered into the [`ledger`], which charges it once, for as long as anything refers to it. Everything else (small values,
//! entities, rows, hash tables) is charged by its holder: an operator through a [`MemoryReservation`], an expression through a
//! [`ScopedReservation`].

mod ledger;
mod reservation;
mod size;

use std::{
    cell::{Cell, RefCell},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use self::ledger::Ledger;
pub use self::size::map_bytes;
pub(crate) use self::{
    reservation::{MemoryReservation, ScopedReservation},
    size::{
        Size, VALUE_BYTES, container_address, node_bytes, relationship_bytes, shallow_bytes, value_bytes,
    },
};
use super::{
    error::Error,
    monitor::Monitor,
    pool::{Pool, Share},
};

/// Units of work between two calls of the monitor.
const CHECK_INTERVAL: usize = 4096;
/// Units of work that take about a millisecond.
pub(crate) const TIME_SLICE: usize = 1 << 16;
/// Bytes that are copied or compared in one unit of work.
pub(crate) const BYTES_PER_UNIT: usize = 16;
/// The holder of the rows between two operators.
pub(crate) const IN_TRANSIT: &str = "A batch of rows";
/// Bytes taken from the pool at a time: its counter is shared between threads.
const GRANULE: usize = 16 << 10;

/// The work and memory of one statement.
#[derive(Debug)]
pub(crate) struct Meter {
    monitor: Option<Arc<dyn Monitor>>,
    has_read_all_properties: Cell<bool>,
    work: Cell<u64>,
    next_check: Cell<u64>,
    next_sweep: Cell<u64>,
    next_recount: Cell<u64>,
    /// Bytes entered into the ledger since the last recount.
    entered: Cell<usize>,
    /// Bytes of holdings that were dropped without a release.
    abandoned: Arc<AtomicUsize>,
    held: Cell<usize>,
    /// Bytes taken from the pool: at least `held`.
    granted: Cell<usize>,
    bytes_max: usize,
    share: RefCell<Share>,
    ledger: RefCell<Ledger>,
    /// The last holder that needed more memory, other than a batch in transit.
    growing: RefCell<String>,
}

impl Meter {
    pub(crate) fn new(pool: Pool, bytes_max: usize, monitor: Option<Arc<dyn Monitor>>) -> Self {
        // No allocation is larger, and sums of two sizes cannot overflow.
        let bytes_max = bytes_max.min(usize::MAX / 4);
        Self {
            monitor,
            has_read_all_properties: Cell::new(false),
            work: Cell::new(0),
            next_check: Cell::new(CHECK_INTERVAL as u64),
            next_sweep: Cell::new(0),
            next_recount: Cell::new(0),
            entered: Cell::new(0),
            abandoned: Arc::default(),
            held: Cell::new(0),
            granted: Cell::new(0),
            bytes_max,
            share: RefCell::new(Share::new(pool, "a statement", bytes_max)),
            ledger: RefCell::default(),
            growing: RefCell::default(),
        }
    }

    pub(crate) fn monitor(&self) -> Option<&dyn Monitor> {
        self.monitor.as_deref()
    }

    /// Tells the monitor that the result may depend on properties that the statement does not name.
    pub(crate) fn read_all_properties(&self) {
        if !self.has_read_all_properties.replace(true) {
            self.monitor.iter().for_each(|monitor| monitor.reads_all_properties());
        }
    }

    /// Units of work so far.
    pub(crate) fn work(&self) -> u64 {
        self.work.get()
    }

    /// Whether a time slice has passed since [`Meter::work`] was `start`.
    pub(crate) fn is_slice_over(&self, start: u64) -> bool {
        self.work() - start >= TIME_SLICE as u64
    }

    /// Counts work that is about to be done. Fails if the statement is cancelled.
    #[inline]
    pub(crate) fn tick(&self, units: usize) -> Result<(), Error> {
        self.count(units);
        if self.work() < self.next_check.get() { Ok(()) } else { self.check(units) }
    }

    #[inline]
    fn count(&self, units: usize) {
        self.work.set(self.work() + units as u64);
    }

    #[cold]
    fn check(&self, units: usize) -> Result<(), Error> {
        self.next_check.set(self.work() + CHECK_INTERVAL as u64);
        if self.work() >= self.next_sweep.get() {
            self.sweep();
        }
        match &self.monitor {
            Some(monitor) if units >= TIME_SLICE => Ok(monitor.check_before_long_step()?),
            Some(monitor) => Ok(monitor.check()?),
            None => Ok(()),
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.held.get()
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Whether operators should stop buffering rows only for speed.
    pub(crate) fn is_under_pressure(&self) -> bool {
        self.held.get() > self.bytes_max / 2
    }

    /// Charges bytes. The error names `holder`, and then nothing is charged.
    #[inline]
    pub(crate) fn hold(&self, bytes: usize, holder: &str) -> Result<(), Error> {
        if bytes > self.granted.get() - self.held.get() {
            self.make_room(bytes, holder)?;
        }
        self.held.set(self.held.get() + bytes);
        Ok(())
    }

    #[cold]
    fn make_room(&self, bytes: usize, holder: &str) -> Result<(), Error> {
        let grant = |spare: usize| {
            let more = self
                .held
                .get()
                .saturating_add(bytes)
                .saturating_add(spare)
                .saturating_sub(self.granted.get());
            self.share.borrow_mut().try_hold(more).map(|()| self.granted.set(self.granted.get() + more))
        };
        if holder != IN_TRANSIT {
            holder.clone_into(&mut self.growing.borrow_mut());
        }
        if grant(GRANULE).is_ok() {
            return Ok(());
        }
        self.sweep();
        grant(0).map_err(|limit| {
            // A small batch is not the cause.
            let growing = self.growing.borrow();
            let holder = if bytes < self.held.get() / 2 && !growing.is_empty() { &growing } else { holder };
            let message = format!("{holder} needs {limit}: read less at a time, or filter earlier");
            Error::run(Error::MEMORY, "", message)
        })
    }

    pub(crate) fn release(&self, bytes: usize) {
        // Tests and fuzzers find a miscount. In production it must not fail a statement.
        if cfg!(any(unoptimised, debug_assertions)) {
            assert!(bytes <= self.held.get(), "only what was charged is released");
        }
        self.held.set(self.held.get().saturating_sub(bytes));
        let spare = self.granted.get() - self.held.get();
        if spare > 2 * GRANULE {
            self.share.borrow_mut().release(spare - GRANULE);
            self.granted.set(self.held.get() + GRANULE);
        }
    }

    /// Charges the memory and the work of an allocation that is about to be made.
    pub(crate) fn reserve<'a>(
        &'a self,
        bytes: usize,
        holder: &'a str,
    ) -> Result<ScopedReservation<'a>, Error> {
        let mut reservation = ScopedReservation::new(self, holder);
        reservation.grow(bytes)?;
        self.tick(bytes / BYTES_PER_UNIT)?;
        Ok(reservation)
    }

    /// Releases the bytes of the holdings that have been dropped.
    pub(crate) fn release_abandoned(&self) {
        if self.abandoned.load(Relaxed) > 0 {
            self.release(self.abandoned.swap(0, Relaxed));
        }
    }

    /// Releases the values of the ledger that nothing refers to any more.
    pub(crate) fn sweep(&self) {
        let mut ledger = self.ledger.borrow_mut();
        self.count(ledger.len());
        self.release(ledger.sweep() + self.abandoned.swap(0, Relaxed));
        // Sweeping stays a small part of all work, however many values live.
        self.next_sweep.set(self.work() + 16 * ledger.len() as u64);
    }
}
