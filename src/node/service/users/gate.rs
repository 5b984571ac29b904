//! Which gRPC calls need a user: all of the database's services, those added later too, but those between peers.
//!
//! Nodes have no passwords: they name their data directories, as on their streams. That keeps clients out, and not somebody
//! who poses as a node, which only mutual TLS does. `docs/security.md` says so to operators.

use std::{
    net::SocketAddr,
    task::{Context, Poll},
};

use futures_util::{
    StreamExt as _,
    future::{BoxFuture, Either},
    stream,
};
use tonic::{Status, codegen::http, service::Routes};
use tower::{Service, ServiceExt as _, layer::layer_fn};

use super::Pass;
use crate::{
    error::{ClusterError, ErrorCode},
    net::{
        certified_user,
        credentials::{AUTHORIZATION, Caller},
        is_certified_client,
    },
    node::{
        service::{Answers, Services},
        txn::supervision::activity::{Client, Protocol},
    },
    placement::Incarnation,
    wire::errors,
};

const OURS: &str = "/kotoba.";
const PEERS: &str = "/kotoba.cluster.v1.PeerService/";
const RELAY: &str = "/kotoba.cluster.v1.RelayService/";
/// One that wants to be a member is none yet. The call itself sees to the rest.
const JOIN: &str = "/kotoba.cluster.v1.ClusterService/JoinCluster";
/// A node that starts knows no users, and tells only what it waits for.
const STATUS: &str = "/kotoba.cluster.v1.ClusterService/Status";

impl Pass {
    /// Why a call was let in.
    pub(in crate::node::service) fn of<M>(request: &tonic::Request<M>) -> Self {
        request.extensions().get().cloned().unwrap_or(Self::Nobody)
    }
}

impl Services {
    /// Puts the gate before all routes.
    pub(crate) fn guard(&self, routes: Routes) -> Routes {
        let services = self.clone();
        routes
            .into_axum_router()
            .layer(layer_fn(move |inner| Gate { services: services.clone(), inner }))
            .into()
    }

    /// A client whose transactions are aborted when its pass expires.
    pub(in crate::node::service) fn client(
        &self,
        protocol: Protocol,
        pass: Pass,
        address: Option<SocketAddr>,
    ) -> Client {
        let username = if let Pass::User(user) = &pass { user.0.clone() } else { String::new() };
        let services = self.clone();
        let is_authorized = move || services.serving().is_ok_and(|serving| serving.users.still_admit(&pass));
        Client {
            protocol,
            username,
            connection_id: String::new(),
            address,
            wants_early_uniqueness: false,
            is_authorized: Some(Box::new(is_authorized)),
        }
    }

    /// Ends a stream when its pass expires.
    pub(in crate::node::service) fn while_admitted<T: Send + 'static>(
        &self,
        pass: Pass,
        mut answers: Answers<T>,
    ) -> Answers<T> {
        let services = self.clone();
        let mut expiry = Some(Box::pin(async move { services.opened().await.users.expiry(&pass).await }));
        Box::pin(stream::poll_fn(move |context| {
            match expiry.as_mut().map(|expiry| expiry.as_mut().poll(context)) {
                Some(Poll::Pending) => answers.poll_next_unpin(context),
                Some(Poll::Ready(())) => {
                    expiry = None;
                    // Without one of our codes, which would say that nothing under way has taken effect.
                    Poll::Ready(Some(Err(Status::unavailable("the users have changed: connect again"))))
                }
                None => Poll::Ready(None),
            }
        }))
    }

    /// Whether a call without a name gets [`Pass::Nobody`], whatever it is for.
    fn is_open_to_all(&self) -> bool {
        !self.0.access.without_passwords && self.0.serving.get().is_some_and(|serving| !serving.users.exist())
    }

    async fn let_in(&self, call: &http::request::Parts) -> Result<Pass, ClusterError> {
        super::nodes_only::check_call(call)?;
        let path = call.uri.path();
        if !path.starts_with(OURS)
            || path.starts_with(PEERS)
            || path.starts_with(RELAY)
            || (path == STATUS && self.serving().is_err())
        {
            return Ok(Pass::Nobody);
        }
        let serving = self.serving()?;
        if self.0.access.without_passwords {
            return Ok(Pass::Member);
        }
        match call.headers.get(AUTHORIZATION).and_then(|header| Caller::parse(header.to_str().ok()?)) {
            Some(Caller::User(credentials)) => serving.users.admit(Some(credentials)).await,
            Some(Caller::Member(directory))
                if serving
                    .coordinator
                    .routing
                    .meta()
                    .active()
                    .any(|(_, member)| member.incarnation == Incarnation(directory)) =>
            {
                Ok(Pass::Member)
            }
            _ if path == JOIN || !serving.users.exist() => Ok(Pass::Nobody),
            // It may have joined just now.
            Some(Caller::Member(_)) => {
                let what = format!("node {} does not know the calling node as a member", self.node_id());
                Err(ClusterError::new(ErrorCode::Unavailable, what))
            }
            None => serving.users.admit_certified(certified_user(call).ok_or_else(super::nameless)?).await,
        }
    }
}

#[derive(Clone)]
struct Gate<S> {
    services: Services,
    inner: S,
}

impl<S, Asked, Answer> Service<http::Request<Asked>> for Gate<S>
where
    S: Service<http::Request<Asked>, Response = http::Response<Answer>, Future: Send>
        + Clone
        + Send
        + 'static,
    Asked: Send + 'static,
    Answer: Default,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Asked>) -> Self::Future {
        let is_named =
            request.headers().contains_key(AUTHORIZATION) || is_certified_client(request.extensions());
        if !is_named && self.services.is_open_to_all() {
            return Either::Left(self.inner.call(request));
        }
        let (Self { services, inner }, (mut call, body)) = (self.clone(), request.into_parts());
        Either::Right(Box::pin(async move {
            match services.let_in(&call).await {
                Ok(pass) => call.extensions.insert(pass),
                Err(error) => return Ok(errors::status(&error).into_http()),
            };
            inner.oneshot(http::Request::from_parts(call, body)).await
        }))
    }
}
