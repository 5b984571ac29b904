//! CPU slots: bound how many long computations run at once.
//!
//! Tenants take turns. A tenant's waiters are served by virtual deadline: arrival time plus the CPU time already used. A
//! statement of 20 ms overtakes endless ones, which take turns among themselves and never starve.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    thread::{self, Thread},
    time::Duration,
};

use tokio::time::Instant;

/// How far CPU time already used can move a waiter back.
const PENALTY_MAX: Duration = Duration::from_millis(500);
/// A holder that reaches no checkpoint for this long loses its slot, so that it cannot block all others.
const LEASE: Duration = Duration::from_millis(250);
/// How often a waiter checks for cancellation and expired leases.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

#[derive(Debug)]
pub(super) struct Slots {
    pub(super) count: usize,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    next_ticket: u64,
    /// When each holder got its slot, and its tenant, by ticket.
    holders: BTreeMap<u64, (Instant, u32)>,
    waiters: BTreeMap<(Instant, u64), (Thread, u32)>,
    /// When each tenant last got a slot, since the last time that all were free.
    served: BTreeMap<u32, Instant>,
}

impl Queue {
    /// The first waiter of the tenant that has the fewest slots, and has waited longest for one.
    fn next(&self) -> Option<(&(Instant, u64), &Thread)> {
        let held = |tenant: &u32| self.holders.values().filter(|(_, holder)| holder == tenant).count();
        let next = self.waiters.iter().min_by_key(|(_, (_, tenant))| (held(tenant), self.served.get(tenant)));
        next.map(|(key, (thread, _))| (key, thread))
    }
}

/// A CPU slot, released on drop.
#[derive(Debug)]
pub(super) struct Slot {
    slots: Arc<Slots>,
    ticket: u64,
    pub(super) since: Instant,
}

impl Slots {
    pub(super) fn new(count: usize) -> Arc<Self> {
        Arc::new(Self { count, queue: Mutex::default() })
    }

    /// Blocks until it is the caller's turn. Returns `None` if `gives_up` returns true first.
    pub(super) fn acquire(
        self: &Arc<Self>,
        tenant: u32,
        used: Duration,
        gives_up: &dyn Fn() -> bool,
    ) -> Option<Slot> {
        // The planner continues after a failed checkpoint, and must not wait at each further one.
        if gives_up() {
            return None;
        }
        let mut queue = self.lock();
        let ticket = queue.next_ticket;
        queue.next_ticket += 1;
        let key = (Instant::now() + used.min(PENALTY_MAX), ticket);
        queue.waiters.insert(key, (thread::current(), tenant));
        let slot = loop {
            let now = Instant::now();
            queue.holders.retain(|_, (since, _)| now - *since < LEASE);
            if queue.holders.len() < self.count && queue.next().is_some_and(|(next, _)| *next == key) {
                queue.holders.insert(ticket, (now, tenant));
                queue.served.insert(tenant, now);
                break Some(Slot { slots: Arc::clone(self), ticket, since: now });
            }
            drop(queue);
            thread::park_timeout(POLL_INTERVAL);
            let is_over = gives_up();
            queue = self.lock();
            if is_over {
                break None;
            }
        };
        queue.waiters.remove(&key);
        self.wake_next(&queue);
        slot
    }

    fn wake_next(&self, queue: &Queue) {
        if queue.holders.len() < self.count
            && let Some((_, next)) = queue.next()
        {
            next.unpark();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("no holder of this lock panics")
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut queue = self.slots.lock();
        queue.holders.remove(&self.ticket);
        if queue.holders.is_empty() && queue.waiters.is_empty() {
            queue.served.clear();
        }
        self.slots.wake_next(&queue);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_overtakes_the_backlog_of_another() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        queue.waiters.extend(
            (0..).zip([7, 7, 7, 8]).map(|(ticket, tenant)| ((now, ticket), (thread::current(), tenant))),
        );
        assert_eq!(queue.next().unwrap().0.1, 0);
        queue.served.insert(7, now);
        assert_eq!(queue.next().unwrap().0.1, 3);
        queue.holders.insert(9, (now, 8));
        assert_eq!(queue.next().unwrap().0.1, 0);
    }
}
