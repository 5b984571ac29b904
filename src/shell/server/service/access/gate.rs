//! Middleware for all routes of the gRPC port, which authenticates and authorizes each call.

use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, Either};
use kotoba_node::users::Login;
use kotoba_placement::{Incarnation, database::LayoutId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{
        certified_user, client_address,
        credentials::{AUTHORIZATION, Caller, PROOF_HEADER, parse_proof},
        database::{self, DatabaseRef},
        is_certified_client,
        secret::SECRET_HEADER,
    },
    types::Role,
    wire::errors,
};
use tonic::{codegen::http, service::Routes};
use tower::{Service, ServiceExt as _, layer::layer_fn};

use super::{Permit, call_record::CallRecord, methods::Requirement};
use crate::service::{Services, databases};

/// A starting node knows no users, so it serves this call to anyone, but reports only what it is waiting for.
const STATUS: &str = "/kotoba.cluster.v1.ClusterService/Status";

/// The extension of a call that a known member makes.
#[derive(Clone)]
struct FromMember;

impl Services {
    /// Puts the gate before all routes.
    pub(crate) fn guard(&self, routes: Routes) -> Routes {
        let services = self.clone();
        routes
            .into_axum_router()
            .layer(layer_fn(move |inner| Gate { services: services.clone(), inner }))
            .into()
    }

    /// Whether anonymous calls to any method are admitted without checks.
    fn is_open_to_all(&self) -> bool {
        let access = &self.0.access;
        !access.without_passwords
            && access.cluster_secret.is_none()
            && self.0.serving.get().is_some_and(|serving| {
                !serving.users.exist() && serving.transactions.current().layout().is_serving()
            })
    }

    /// Authenticates and authorizes a call, and attaches the services of the database that it names.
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
            Requirement::User(_) if path == STATUS && self.member().is_err() => return Ok(Permit::default()),
            Requirement::Join => {
                let login = self.authenticate(call, caller).await?;
                call.extensions.insert(login.clone());
                return Ok(Permit { login, needed: None });
            }
            Requirement::User(needed) => needed,
            Requirement::Member => Some(Role::Admin),
        };
        let claims_membership = matches!(caller, Some(Caller::Member(_)));
        let (login, users) = (self.authenticate(call, caller).await?, &self.member()?.users);
        if claims_membership && !login.is_anonymous() {
            call.extensions.insert(FromMember);
        } else {
            call.extensions.insert(login.clone());
        }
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
        call.extensions.insert(services.clone());
        let users = &services.member()?.users;
        users.authorize(&login, needed, path.rsplit('/').next().unwrap_or(path))?;
        Ok(Permit { login, needed })
    }

    /// A caller that names neither a user nor a known member is anonymous.
    async fn authenticate(
        &self,
        call: &http::request::Parts,
        caller: Option<Caller>,
    ) -> Result<Login, ClusterError> {
        let (serving, address) = (self.member()?, client_address(&call.extensions));
        let is_member = |directory| {
            let meta = serving.router.routing.meta();
            meta.active().any(|(_, member)| member.incarnation == Incarnation(directory))
        };
        match (caller, certified_user(call)) {
            _ if self.0.access.without_passwords => Ok(Login::trusted()),
            (Some(Caller::User(credentials)), _) => {
                // The first admin is created after a migration, which may wait for that admin to remove a dead member.
                let first_admin = self.0.access.first_admin.as_ref().filter(|_| serving.users.awaits_first());
                if first_admin.is_some_and(|admin| admin.matches(&credentials))
                    && serving.is_migrating_without_users().await
                {
                    return Ok(Login::trusted());
                }
                serving.authenticate(Some(credentials), address).await
            }
            (Some(Caller::Member(directory)), _) if is_member(directory) => {
                let proof = call.headers.get(PROOF_HEADER).map(|header| parse_proof(header.as_bytes()));
                let verified =
                    serving.router.peers.verify_member(Incarnation(directory), &proof.unwrap_or_default());
                // A member learns this node's challenge from their stream, which may not be open yet.
                verified.map_err(|error| ClusterError::Unavailable(error.what()))?;
                Ok(Login::trusted())
            }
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

impl<S, RequestBody, ResponseBody> Service<http::Request<RequestBody>> for Gate<S>
where
    S: Service<http::Request<RequestBody>, Response = http::Response<ResponseBody>, Future: Send>
        + Clone
        + Send
        + 'static,
    RequestBody: Send + 'static,
    ResponseBody: Default,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<RequestBody>) -> Self::Future {
        let is_named = request.headers().contains_key(AUTHORIZATION)
            || request.headers().contains_key(database::HEADER)
            || is_certified_client(request.extensions());
        let is_audited = CallRecord::is_wanted(&self.services, request.uri().path());
        if !is_named && !is_audited && self.services.is_open_to_all() {
            return Either::Left(self.inner.call(request));
        }
        let (Self { services, inner }, (mut call, body)) = (self.clone(), request.into_parts());
        Either::Right(Box::pin(async move {
            let admitted = services.admit(&mut call).await;
            // A member's call follows from a client's, which was logged where it arrived.
            let is_member = admitted.is_ok() && call.extensions.get::<FromMember>().is_some();
            let record = (is_audited && !is_member).then(|| CallRecord::of(&services, &mut call));
            let response = match admitted {
                Ok(permit) => {
                    call.extensions.insert(permit);
                    inner.oneshot(http::Request::from_parts(call, body)).await?
                }
                Err(error) => errors::status(&error).into_http(),
            };
            if let Some(record) = record {
                record.end(&response);
            }
            Ok(response)
        }))
    }
}
