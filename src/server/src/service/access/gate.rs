//! The layer before all routes of the gRPC port, which authenticates and authorizes each call.

use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, Either};
use kotoba_consensus::placement::{Incarnation, database::LayoutId};
use kotoba_node::users::Login;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{
        certified_user, client_address,
        credentials::{AUTHORIZATION, Caller},
        database::{self, DatabaseRef},
        is_certified_client,
        secret::SECRET_HEADER,
    },
    types::Role,
    wire::errors,
};
use tonic::{codegen::http, service::Routes};
use tower::{Service, ServiceExt as _, layer::layer_fn};

use super::{Permit, methods::Requirement};
use crate::service::{Services, databases};

/// A node that starts knows no users, and tells only what it waits for.
const STATUS: &str = "/kotoba.cluster.v1.ClusterService/Status";

impl Services {
    /// Puts the gate before all routes.
    pub(crate) fn guard(&self, routes: Routes) -> Routes {
        let services = self.clone();
        routes
            .into_axum_router()
            .layer(layer_fn(move |inner| Gate { services: services.clone(), inner }))
            .into()
    }

    /// Whether an anonymous call is let in at once, whatever its method.
    fn is_open_to_all(&self) -> bool {
        let access = &self.0.access;
        !access.without_passwords
            && access.cluster_secret.is_none()
            && self.0.serving.get().is_some_and(|serving| {
                !serving.users.exist() && serving.transactions.current().layout().is_serving()
            })
    }

    /// Also gives the call the services of the database that it names.
    async fn admit(&self, call: &mut http::request::Parts) -> Result<Permit, ClusterError> {
        let (path, requirement) = (call.uri.path(), Requirement::of(call.uri.path()));
        let caller = call.headers.get(AUTHORIZATION).and_then(|header| Caller::parse(header.to_str().ok()?));
        if matches!(requirement, Requirement::Peer | Requirement::Member)
            || matches!(caller, Some(Caller::Member(_)))
        {
            let token = call.headers.get(SECRET_HEADER).map(http::HeaderValue::as_bytes);
            self.0.access.authenticate_peer(&call.extensions, token)?;
        }
        let needed = match requirement {
            Requirement::Public | Requirement::Peer => return Ok(Permit::default()),
            Requirement::User(_) if path == STATUS && self.serving().is_err() => return Ok(Permit::default()),
            Requirement::Join => {
                return Ok(Permit { login: self.authenticate(call, caller).await?, needed: None });
            }
            Requirement::User(needed) => needed,
            Requirement::Member => Some(Role::Admin),
        };
        let claims_membership = matches!(caller, Some(Caller::Member(_)));
        let (login, users) = (self.authenticate(call, caller).await?, &self.serving()?.users);
        if claims_membership && login.is_anonymous() && users.exist() {
            // It may have joined just now.
            let what = format!("node {} does not know the calling node as a member", self.node_id());
            return Err(ClusterError::new(ErrorCode::Unavailable, what));
        }
        let services = match databases::named_in(&call.headers)? {
            Some(DatabaseRef::Id(id)) if claims_membership => self.of_layout(LayoutId(id.0))?,
            None if claims_membership => self.clone(),
            Some(named) => {
                users.authorize(&login, None, "the call")?;
                self.open_database(&named, &login).await?
            }
            None => self.unpaused().await?,
        };
        let users = &services.serving()?.users;
        users.authorize(&login, needed, path.rsplit('/').next().unwrap_or(path))?;
        call.extensions.insert(services);
        Ok(Permit { login, needed })
    }

    /// A caller that names neither a user nor a known member is anonymous.
    async fn authenticate(
        &self,
        call: &http::request::Parts,
        caller: Option<Caller>,
    ) -> Result<Login, ClusterError> {
        let (serving, address) = (self.serving()?, client_address(&call.extensions));
        let is_member = |directory| {
            let meta = serving.router.routing.meta();
            meta.active().any(|(_, member)| member.incarnation == Incarnation(directory))
        };
        match (caller, certified_user(call)) {
            _ if self.0.access.without_passwords => Ok(Login::trusted()),
            (Some(Caller::User(credentials)), _) => serving.authenticate(Some(credentials), address).await,
            (Some(Caller::Member(directory)), _) if is_member(directory) => Ok(Login::trusted()),
            (None, Some(user)) if serving.users.exist() => {
                serving.users.authenticate_certified(user, address, serving.catch_up()).await
            }
            (Some(Caller::Member(_)) | None, _) => Ok(Login::default()),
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
        let is_named = request.headers().contains_key(AUTHORIZATION)
            || request.headers().contains_key(database::HEADER)
            || is_certified_client(request.extensions());
        if !is_named && self.services.is_open_to_all() {
            return Either::Left(self.inner.call(request));
        }
        let (Self { services, inner }, (mut call, body)) = (self.clone(), request.into_parts());
        Either::Right(Box::pin(async move {
            match services.admit(&mut call).await {
                Ok(permit) => call.extensions.insert(permit),
                Err(error) => return Ok(errors::status(&error).into_http()),
            };
            inner.oneshot(http::Request::from_parts(call, body)).await
        }))
    }
}
