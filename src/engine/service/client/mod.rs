//! [`Client`]: access to a service from a program that is no member.
//!
//! The client does no I/O itself. Its decisions are in `router` and `window`, and a [`Network`] carries its requests and tells the time,
//! so the simulator runs the same code.

mod router;
mod subscription;
mod window;

use core::{
    fmt,
    future::poll_fn,
    marker::PhantomData,
    pin::{Pin, pin},
    task::Poll,
    time::Duration,
};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use kotoba_host::{GroupId, Index, Response};
use serde::Serialize;

pub use self::subscription::Subscription;
use self::{
    router::{Attempts, Router, Step},
    window::{Slot, Window},
};
use crate::{
    ReadConsistency, ServiceError,
    application::{Application, Encode},
    protocol::{Call, Reply, Request},
    serialized::{decode, encode, to_vec},
};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// A future of a [`Network`].
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A client's connections and clock. [`Client::connect`] uses gRPC and tokio.
pub trait Network: Send + Sync {
    /// Delivers a request to [`Service::serve`](crate::Service::serve) at an address, and returns the response.
    fn call<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, CallError>>;

    /// Tries to deliver a request without waiting for it.
    fn send(&self, address: &str, request: Bytes);

    /// Waits for this long.
    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()>;

    /// A reading of a monotonic clock.
    fn now(&self) -> Duration;

    /// A number that no other client of the cluster will draw, which names a session.
    fn unique(&self) -> u128;
}

/// Why a [`Network`] has no response, with a description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The request has certainly not arrived.
    NotSent(String),
    /// The request may have arrived.
    Lost(String),
}

/// A client of one group. It finds the leader, fails over, and retries each command in a session, so that it is applied once.
///
/// Clones are cheap and share the session, which is closed when the last one is dropped.
pub struct Client<M> {
    shared: Arc<Shared>,
    timeout: Duration,
    machine: PhantomData<fn() -> M>,
}

struct Shared {
    network: Arc<dyn Network>,
    group: GroupId,
    name: String,
    router: Mutex<Router>,
    window: Mutex<Window>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<M: Application> Client<M> {
    /// A client of a group, given the addresses at which some of its members serve clients. The first request learns the others.
    pub fn over(
        network: Arc<dyn Network>,
        seeds: impl IntoIterator<Item = impl Into<String>>,
        group: GroupId,
    ) -> Self {
        let unique = network.unique();
        let router = Mutex::new(Router::new(seeds.into_iter().map(Into::into).collect(), unique as usize));
        let shared =
            Shared { network, group, name: format!("{unique:032x}"), router, window: Mutex::default() };
        Self { shared: Arc::new(shared), timeout: DEFAULT_TIMEOUT, machine: PhantomData }
    }

    /// A client of another group of the same members, with a session of its own.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Self {
        let addresses = lock(&self.shared.router).addresses().to_vec();
        Self::over(Arc::clone(&self.shared.network), addresses, group).with_timeout(self.timeout)
    }

    /// A clone whose requests give up after this time, instead of 30 seconds. It must be shorter than the members' session timeout.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Applies a command exactly once, unless the call times out. Concurrent commands may be applied in any order, and those beyond
    /// the session's window wait for earlier ones.
    ///
    /// # Errors
    /// See [`ServiceError`].
    pub async fn propose(
        &self,
        command: impl Encode<M::Command>,
    ) -> Result<Response<M::Reply>, ServiceError> {
        let command = command.encode_command().map_err(ServiceError::Refused)?;
        let deadline = self.deadline();
        if lock(&self.shared.router).cluster().is_none() {
            self.shared.request(Call::Discover, deadline).await?;
        }
        let slot = self.shared.acquire_slot(deadline).await?;
        let (client, sequence, acked_below) = (&self.shared.name, slot.sequence, slot.acked_below);
        let call = Call::Propose { client, sequence, acked_below, command: &command };
        let Response { index, value } = self.shared.request(call, deadline).await?;
        Ok(Response { index, value: decode(&value).map_err(ServiceError::BadReply)? })
    }

    /// A linearizable read.
    ///
    /// # Errors
    /// See [`ServiceError`].
    pub async fn read(&self, query: M::Query) -> Result<Response<M::Reply>, ServiceError>
    where
        M::Query: Serialize,
    {
        self.read_with(query, ReadConsistency::Linearizable).await
    }

    /// A read that may be stale, as far as `consistency` allows.
    ///
    /// # Errors
    /// See [`ServiceError`].
    pub async fn read_with(
        &self,
        query: M::Query,
        consistency: ReadConsistency,
    ) -> Result<Response<M::Reply>, ServiceError>
    where
        M::Query: Serialize,
    {
        let query = encode(&query).map_err(ServiceError::Refused)?;
        let Response { index, value } =
            self.shared.request(Call::Read(consistency, &query), self.deadline()).await?;
        Ok(Response { index, value: decode(&value).map_err(ServiceError::Refused)? })
    }

    /// The events of all entries after `index`, such as the index of a read's response.
    #[must_use]
    pub fn subscribe(&self, index: Index) -> Subscription<M> {
        Subscription::new(self.clone(), index)
    }

    fn deadline(&self) -> Duration {
        self.shared.network.now().saturating_add(self.timeout)
    }
}

impl Shared {
    async fn acquire_slot(&self, deadline: Duration) -> Result<Slot<'_>, ServiceError> {
        let (mut slot, mut timeout) = (pin!(window::acquire(&self.window)), None);
        poll_fn(|cx| match slot.as_mut().poll(cx) {
            Poll::Ready(slot) => Poll::Ready(Ok(slot)),
            Poll::Pending => {
                let timeout = timeout
                    .get_or_insert_with(|| self.network.sleep(deadline.saturating_sub(self.network.now())));
                timeout.as_mut().poll(cx).map(|()| Err(ServiceError::Busy))
            }
        })
        .await
    }

    /// Sends a request to one member after another, until it has a final result.
    async fn request(&self, call: Call<'_>, deadline: Duration) -> Result<Response<Bytes>, ServiceError> {
        let request =
            Bytes::from(to_vec(&Request { cluster: lock(&self.router).cluster(), group: self.group, call }));
        let mut attempts = Attempts::new(matches!(call, Call::Propose { .. }), deadline);
        loop {
            let step = lock(&self.router).next_step(&mut attempts, self.network.now());
            let (address, timeout) = match step {
                Step::Call(address, timeout) => (address, timeout),
                Step::Sleep(pause) => {
                    self.network.sleep(pause).await;
                    continue;
                }
                Step::GiveUp(error) => return Err(error),
            };
            let response = self.network.call(&address, request.clone(), timeout).await;
            let malformed = |_| CallError::Lost("its response is malformed".into());
            let reply = response
                .as_ref()
                .map_err(Clone::clone)
                .and_then(|bytes| postcard::from_bytes::<Reply<'_>>(bytes).map_err(malformed));
            if let Ok(Reply { topology: Some(topology), .. }) = &reply {
                lock(&self.window).resize(topology.session_window);
            }
            if let (Some(result), Ok(bytes)) =
                (lock(&self.router).record(&mut attempts, &address, reply), &response)
            {
                return result.map(|(index, value)| Response { index, value: bytes.slice_ref(value) });
            }
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let router = lock(&self.router);
        if let Some(address) = router.preferred().filter(|_| lock(&self.window).was_used()) {
            let call = Call::Propose { client: &self.name, sequence: 0, acked_below: u64::MAX, command: &[] };
            self.network.send(
                address,
                to_vec(&Request { cluster: router.cluster(), group: self.group, call }).into(),
            );
        }
    }
}

impl<M> Clone for Client<M> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), timeout: self.timeout, machine: PhantomData }
    }
}

impl<M> fmt::Debug for Client<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("group", &self.shared.group)
            .field("session", &self.shared.name)
            .finish_non_exhaustive()
    }
}
