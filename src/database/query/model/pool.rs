//! Memory that statements and transactions share.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// A holder of at most this many bytes may overdraw a full pool, so that large statements do not make small ones fail.
const SMALL_HOLDER_BYTES: usize = 1 << 20;

/// A memory budget with several holders. Clones are the same pool. Small holders together may exceed it by a quarter.
#[derive(Clone, Debug)]
pub struct Pool {
    total: Arc<AtomicUsize>,
    /// The part of the total that is held through a child pool.
    subtotal: Option<Arc<AtomicUsize>>,
    tenant: Option<Arc<Tenant>>,
    bytes_max: usize,
}

/// One of the parties that share a pool fairly.
#[derive(Debug)]
struct Tenant {
    held: Arc<AtomicUsize>,
    /// Each of them has a reference.
    all: Arc<()>,
}

impl Pool {
    /// A pool with this capacity.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { total: Arc::default(), subtotal: None, tenant: None, bytes_max }
    }

    /// The same budget, whose [`Pool::held_bytes`] counts only what is held through the child and its clones.
    #[must_use]
    pub fn child(&self) -> Self {
        Self { subtotal: Some(Arc::default()), ..self.clone() }
    }

    /// The same budget for another tenant. While there are several, each leaves a quarter of what the others have left. So a newcomer
    /// finds room, and tenants that keep asking converge on equal shares (Choudhury and Hahne's dynamic threshold).
    #[doc(hidden)]
    #[must_use]
    pub fn for_new_tenant(&self) -> Self {
        let all = self.tenant.as_ref().map(|tenant| Arc::clone(&tenant.all)).unwrap_or_default();
        Self { tenant: Some(Arc::new(Tenant { held: Arc::default(), all })), ..self.clone() }
    }

    /// Bytes that are held now.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.subtotal.as_ref().unwrap_or(&self.total).load(Relaxed)
    }

    fn counters(&self) -> impl Iterator<Item = &Arc<AtomicUsize>> {
        std::iter::once(&self.total)
            .chain(&self.subtotal)
            .chain(self.tenant.as_ref().map(|tenant| &tenant.held))
    }
}

/// One holder's reservation in a pool, until it is dropped.
#[derive(Debug)]
#[doc(hidden)]
pub struct Share {
    pool: Pool,
    /// The holder, for messages, like "a statement".
    holder: &'static str,
    bytes: usize,
    bytes_max: usize,
}

impl Share {
    pub fn new(pool: Pool, holder: &'static str, bytes_max: usize) -> Self {
        Self { pool, holder, bytes: 0, bytes_max }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records bytes that are allocated already, even beyond a limit. The error names that limit.
    pub fn hold(&mut self, bytes: usize) -> Result<(), String> {
        let others = self.pool.total.fetch_add(bytes, Relaxed);
        let verdict = self.check(bytes, others);
        self.pool.counters().skip(1).for_each(|part| _ = part.fetch_add(bytes, Relaxed));
        self.bytes += bytes;
        verdict
    }

    /// Reserves bytes before they are allocated. After an error nothing more is held.
    pub fn try_hold(&mut self, bytes: usize) -> Result<(), String> {
        self.check(bytes, self.pool.total.load(Relaxed))?;
        self.hold(bytes).inspect_err(|_| self.release(bytes))
    }

    fn check(&self, bytes: usize, pool_bytes: usize) -> Result<(), String> {
        let (own, pool_max) = (self.bytes.saturating_add(bytes), self.pool.bytes_max);
        if own > self.bytes_max {
            return Err(format!("more than the {} MiB that {} may take", self.bytes_max >> 20, self.holder));
        }
        let overdraft = if own <= SMALL_HOLDER_BYTES { pool_max / 4 } else { 0 };
        let is_full = pool_bytes.saturating_add(bytes) > pool_max.saturating_add(overdraft);
        if bytes > 0 && (is_full || kotoba_base::is_reservation_refused()) {
            let max = pool_max >> 20;
            return Err(format!("more than other statements have left of the {max} MiB that all share"));
        }
        if let Some(tenant) = self
            .pool
            .tenant
            .as_ref()
            .filter(|tenant| bytes > 0 && overdraft == 0 && Arc::strong_count(&tenant.all) > 1)
        {
            let held = tenant.held.load(Relaxed);
            let share = pool_max.saturating_sub(pool_bytes.saturating_sub(held)) / 4 * 3;
            if held.saturating_add(bytes) > share {
                return Err(format!(
                    "more than other statements have left of the {} MiB that their database may take now",
                    share >> 20
                ));
            }
        }
        Ok(())
    }

    /// Gives bytes back, at most all that it holds.
    pub fn release(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.pool.counters().for_each(|counter| _ = counter.fetch_sub(bytes, Relaxed));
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
    fn a_tenant_leaves_room_only_if_there_is_another() {
        let first = Pool::new(64 << 20).for_new_tenant();
        let share = |pool: &Pool| Share::new(pool.clone(), "one", usize::MAX);
        assert_eq!(share(&first).try_hold(64 << 20), Ok(()));
        let [mut greedy, mut late] = [&first, &first.for_new_tenant()].map(share);
        assert_eq!(greedy.try_hold(48 << 20), Ok(()));
        assert!(greedy.try_hold(1).is_err());
        assert_eq!(late.try_hold(12 << 20), Ok(()));
    }

    #[test]
    fn a_small_holder_is_served_by_a_full_pool() {
        let pool = Pool::new(4 << 20);
        let child = pool.child();
        let [mut large, mut small, mut late] =
            [&pool, &child, &pool].map(|pool| Share::new(pool.clone(), "one", 8 << 20));
        assert_eq!(large.try_hold(4 << 20), Ok(()));
        assert!(large.try_hold(1).is_err());
        assert_eq!(small.try_hold(1 << 20), Ok(()));
        assert!(late.try_hold(1).is_err());
        assert_eq!((pool.held_bytes(), child.held_bytes()), (5 << 20, 1 << 20));
    }

    #[test]
    fn a_share_is_reserved_until_it_is_dropped() {
        let pool = Pool::new(3 << 20);
        let [mut a, mut b, mut c] = [(); 3].map(|()| Share::new(pool.clone(), "one", 2 << 20));
        assert_eq!(a.hold(2 << 20), Ok(()));
        assert!(b.hold(2 << 20).is_err_and(|why| why.contains("3 MiB that all share")));
        drop((a, b));
        assert_eq!(c.hold(2 << 20), Ok(()));
        assert!(c.hold(1).is_err_and(|why| why.contains("2 MiB that one may take")));
    }
}
