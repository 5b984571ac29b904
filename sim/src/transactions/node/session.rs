//! Client sessions, which make retries idempotent.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    rc::Rc,
};

use kotoba_db_cluster::graph::RequestId;

use crate::transactions::executor::Sim;

#[derive(Clone)]
pub(crate) struct Session {
    name: Rc<str>,
    acknowledges: bool,
    ids: Rc<RefCell<Ids>>,
    /// A read was refused because of the horizon, and waits to be dropped.
    pub(crate) has_expired_read: Rc<Cell<bool>>,
}

#[derive(Default)]
struct Ids {
    last: u64,
    open: BTreeSet<u64>,
}

/// A request id. Once it is dropped, partitions may discard its outcome.
pub(crate) struct Ticket {
    session: Session,
    pub(crate) id: RequestId,
    pub(crate) acked_below: RequestId,
}

impl Session {
    pub(crate) fn new(sim: &Sim, name: &str) -> Self {
        Self {
            name: name.into(),
            acknowledges: sim.with(|world| world.profile.acknowledges),
            ids: Rc::default(),
            has_expired_read: Rc::default(),
        }
    }

    pub(crate) fn ticket(&self) -> Ticket {
        let ids = &mut *self.ids.borrow_mut();
        ids.last += 1;
        ids.open.insert(ids.last);
        let oldest = ids.open.first().copied().filter(|_| self.acknowledges);
        Ticket { session: self.clone(), id: RequestId(ids.last), acked_below: RequestId(oldest.unwrap_or(0)) }
    }
}

impl Ticket {
    pub(crate) fn client(&self) -> &str {
        &self.session.name
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.session.ids.borrow_mut().open.remove(&self.id.0);
    }
}
