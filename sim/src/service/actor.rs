//! The user's clients: futures that wait for the simulated network and clock.

use std::{
    any::Any,
    cell::RefCell,
    collections::BTreeMap,
    fmt,
    future::poll_fn,
    ops::Deref,
    pin::Pin,
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Poll, Waker},
    time::Duration,
};

use kotoba_db_cluster::service::{
    BoxFuture, Bytes, CallError, Client, GroupId, Network, ServiceError, application::Application,
};

use crate::{
    choice::{Chooser, Topic},
    history::{TrueTime, nanos},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A client waits between two runs of its work: for the longest time in a calm run, so that a shrunk run is short.
const PAUSE_MS_MAX: u64 = 200;

/// A simulated client: a [`Client`], with a clock, random numbers and a history.
pub struct Actor<M> {
    client: Client<M>,
    link: Arc<Link>,
    stage: Rc<Stage>,
}

/// What the clients of a run share with its world.
pub(super) struct Stage {
    pub(super) wire: Arc<Mutex<Wire>>,
    pub(super) choices: RefCell<Chooser>,
    pub(super) members: usize,
    pub(super) history: RefCell<Vec<Box<dyn Any>>>,
    /// For the trace, if it is read.
    pub(super) notes: Option<RefCell<Vec<String>>>,
    /// When some client's work last succeeded, and the last error.
    pub(super) last_results: RefCell<(TrueTime, Option<ServiceError>)>,
}

/// The clients' end of the network.
#[derive(Default)]
pub(super) struct Wire {
    pub(super) now: TrueTime,
    pub(super) outbox: Vec<Operation>,
    waiting: BTreeMap<u64, Slot>,
    serials: u64,
}

/// A call or a sleep. It ends with a timeout, unless it has ended before.
pub(super) struct Operation {
    pub(super) id: u64,
    pub(super) client: usize,
    pub(super) request: Option<(usize, Bytes)>,
    pub(super) deadline: TrueTime,
}

enum Slot {
    Waiting(Waker),
    Done(Result<Bytes, CallError>),
}

pub(super) fn lock(wire: &Mutex<Wire>) -> MutexGuard<'_, Wire> {
    wire.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Wire {
    pub(super) fn end(&mut self, id: u64, result: Result<Bytes, CallError>) {
        if let Some(slot @ Slot::Waiting(_)) = self.waiting.get_mut(&id)
            && let Slot::Waiting(waker) = std::mem::replace(slot, Slot::Done(result))
        {
            waker.wake();
        }
    }
}

struct Link {
    client: usize,
    wire: Arc<Mutex<Wire>>,
}

impl Link {
    fn begin(&self, request: Option<(&str, Bytes)>, timeout: Duration) -> u64 {
        let mut wire = lock(&self.wire);
        wire.serials += 1;
        let request = request.map(|(address, bytes)| (address.parse().expect("a node's number"), bytes));
        let (id, deadline) =
            (wire.serials, wire.now.saturating_add(nanos(timeout.min(Duration::from_hours(1)))));
        wire.outbox.push(Operation { id, client: self.client, request, deadline });
        id
    }

    async fn wait(&self, request: Option<(&str, Bytes)>, timeout: Duration) -> Result<Bytes, CallError> {
        let id = self.begin(request, timeout);
        poll_fn(|cx| {
            let waiting = &mut lock(&self.wire).waiting;
            if let Some(Slot::Done(result)) = waiting.remove(&id) {
                return Poll::Ready(result);
            }
            waiting.insert(id, Slot::Waiting(cx.waker().clone()));
            Poll::Pending
        })
        .await
    }
}

impl Network for Link {
    fn call<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(self.wait(Some((address, request)), timeout))
    }

    fn send(&self, address: &str, request: Bytes) {
        self.begin(Some((address, request)), Duration::ZERO);
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move { _ = self.wait(None, duration).await })
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(lock(&self.wire).now)
    }

    fn unique(&self) -> u128 {
        let mut wire = lock(&self.wire);
        wire.serials += 1;
        wire.serials.into()
    }
}

impl<M> Actor<M> {
    /// This client's number, from 0.
    #[must_use]
    pub fn id(&self) -> usize {
        self.link.client
    }

    /// The true time since the run began. The members' clocks drift from it by up to 1 %.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.link.now()
    }

    /// Waits in simulated time.
    pub async fn sleep(&self, duration: Duration) {
        self.link.sleep(duration).await;
    }

    /// A random number below `bound`. Shrinking lowers it towards zero.
    #[must_use]
    pub fn below(&self, bound: u64) -> u64 {
        self.stage.choices.borrow_mut().below(Topic::Client, self.id() as u32, bound)
    }

    /// Adds a value to the run's history, for [`Test::check`](super::Test::check).
    pub fn record(&self, value: impl Any + fmt::Debug) {
        if let Some(notes) = &self.stage.notes {
            notes.borrow_mut().push(format!("client {} records {value:?}", self.id()));
        }
        self.stage.history.borrow_mut().push(Box::new(value));
    }
}

impl<M> Deref for Actor<M> {
    type Target = Client<M>;

    fn deref(&self) -> &Client<M> {
        &self.client
    }
}

impl<M> fmt::Debug for Actor<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Actor").field(&self.id()).finish()
    }
}

pub(super) type Performance = Pin<Box<dyn Future<Output = ()>>>;

/// Starts the client with this number. It runs until the run ends.
pub(super) type Script = Box<dyn Fn(usize, Rc<Stage>) -> Performance + Sync>;

pub(super) fn script<M: Application + 'static>(
    work: Arc<impl AsyncFn(&Actor<M>) -> Result<(), ServiceError> + Send + Sync + 'static>,
) -> Script {
    Box::new(move |id, stage| {
        let (work, link) = (Arc::clone(&work), Arc::new(Link { client: id, wire: Arc::clone(&stage.wire) }));
        let seeds = (0..stage.members).map(|node| node.to_string());
        let client = Client::over(Arc::clone(&link) as _, seeds, GroupId(1)).with_timeout(REQUEST_TIMEOUT);
        let actor = Actor { client, link, stage };
        Box::pin(async move {
            loop {
                actor.stage.choices.borrow_mut().next_turn_of_client(id as u32);
                let sooner =
                    actor.stage.choices.borrow_mut().below(Topic::ClientTime, id as u32, PAUSE_MS_MAX);
                actor.sleep(Duration::from_millis(PAUSE_MS_MAX - sooner)).await;
                match work(&actor).await {
                    Ok(()) => actor.stage.last_results.borrow_mut().0 = nanos(actor.now()),
                    Err(error) => actor.stage.last_results.borrow_mut().1 = Some(error),
                }
            }
        })
    })
}
