//! Access control for the gRPC port: `methods` says what each method requires, and `gate` enforces it before any service sees a call.
//!
//! A call is a *peer's* unless its certificate is a client's or it lacks the cluster secret. A peer names itself as a member by its
//! data directory's id. Once there are users it must also prove that with the directory's key.

mod call_record;
mod gate;
mod methods;

use std::{net::SocketAddr, task::Poll, time::Duration};

use futures_util::{StreamExt as _, stream};
use kotoba_node::{handle::layout::Stage, users::Login};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{
        credentials::Credentials,
        exposure::Exposure,
        is_certified_client,
        secret::{ClusterSecret, OPEN_PEER_CALLS, SECRET_HEADER},
    },
    types::Role,
};
use tokio::time::timeout;
use tonic::{Request, Status, codegen::http::Extensions};

use super::{Answers, Services, Serving, audit::Entry, members::Hop};

/// How long a node tries to fetch the latest users, before it goes by those it knows.
const CATCH_UP: Duration = Duration::from_millis(500);

/// How clients and peers get at a node.
#[derive(Debug)]
pub(crate) struct Access {
    /// Where it serves Bolt to its own machine.
    pub(crate) local_bolt: Option<SocketAddr>,
    pub(crate) exposure: Exposure,
    /// Its gRPC services ask nobody for a password.
    pub(crate) without_passwords: bool,
    pub(crate) cluster_secret: Option<ClusterSecret>,
}

impl Access {
    /// For `status`.
    pub(super) fn warnings(&self, are_members_authenticated: bool) -> Vec<String> {
        let mut warnings = self.exposure.warnings();
        let is_open = !are_members_authenticated && !self.screens_peers();
        warnings.extend(is_open.then(|| OPEN_PEER_CALLS.to_owned()));
        warnings
    }

    /// Whether every peer call needs a certificate or the cluster secret.
    pub(crate) fn screens_peers(&self) -> bool {
        self.has_mutual_tls() || self.requires_secret()
    }

    pub(super) fn has_mutual_tls(&self) -> bool {
        self.exposure.grpc.1.is_some()
    }

    fn requires_secret(&self) -> bool {
        self.cluster_secret.as_ref().is_some_and(ClusterSecret::is_required)
    }

    /// Refuses a call that is not a peer's.
    fn authenticate_peer(&self, connection: &Extensions, token: Option<&[u8]>) -> Result<(), ClusterError> {
        if is_certified_client(connection) {
            let what = "only a node may make this call, and the certificate is that of a client";
            return Err(ClusterError::new(ErrorCode::Tls, what));
        }
        self.cluster_secret.as_ref().map_or(Ok(()), |secret| secret.verify(token))
    }
}

/// What the gate has found out about a call.
#[derive(Clone, Debug, Default)]
pub(super) struct Permit {
    pub(super) login: Login,
    /// The role that its method needs.
    needed: Option<Role>,
}

impl Permit {
    pub(super) fn of<M>(request: &Request<M>) -> Self {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// The name of a call's user. Empty: it has none.
    pub(super) fn user_of<M>(request: &Request<M>) -> String {
        request.extensions().get::<Self>().map(|permit| permit.login.name()).unwrap_or_default()
    }
}

impl Serving {
    /// Checks a client's password.
    pub(super) async fn authenticate(
        &self,
        credentials: Option<Credentials>,
        address: Option<SocketAddr>,
    ) -> Result<Login, ClusterError> {
        let name =
            self.logs.audit.as_ref().and(credentials.as_ref()).map(|credentials| credentials.user.clone());
        let login = self.users.authenticate(credentials, address, self.catch_up()).await;
        if let (Err(error), Some(audit), Some(name)) = (&login, &self.logs.audit, name) {
            // An unknown name may be a password in the wrong field.
            let user = if self.users.accounts()?.get(&name).is_some() { name } else { String::new() };
            audit.push(&Entry {
                event: "logon",
                user,
                address,
                outcome: &error.code().to_string(),
                ..Entry::default()
            });
        }
        login
    }

    async fn catch_up(&self) {
        let _ = timeout(CATCH_UP, self.transactions.refresh_registers()).await;
    }
}

impl Services {
    /// A node may come by itself, but only an admin announces one. Notes in the request whether its node has shown a credential.
    pub(super) fn authorize_join(
        &self,
        request: &mut Request<kotoba_db_cluster_proto::v1::JoinRequest>,
    ) -> Result<(), ClusterError> {
        if request.get_ref().incarnation.is_empty() {
            return self.serving()?.users.authorize(
                &Permit::of(request).login,
                Some(Role::Admin),
                "adding a member",
            );
        }
        let token = request.metadata().get(SECRET_HEADER).map(|token| token.as_bytes());
        self.0.access.authenticate_peer(request.extensions(), token)?;
        let is_admin = self.serving()?.users.allows(&Permit::of(request).login, Some(Role::Admin));
        // A member that forwards the request is an admin itself, and reports what the joining node has shown.
        let is_forwarded = is_admin && Hop::of(request.metadata()) == Hop::PassedOn;
        let join = request.get_mut();
        if !is_forwarded {
            (join.is_authorized, join.challenge) =
                (is_admin, self.serving()?.router.peers.challenge().0.to_vec().into());
        }
        join.is_authorized |= self.0.access.requires_secret();
        Ok(())
    }

    /// Ends a stream when its login expires or loses the role, or its database is dropped.
    pub(super) fn while_permitted<T: Send + 'static>(
        &self,
        permit: Permit,
        answers: Answers<T>,
    ) -> Answers<T> {
        self.supervise(permit, false, answers)
    }

    /// The same for a stream that cannot move to another layout.
    pub(super) fn while_current<T: Send + 'static>(&self, permit: Permit, answers: Answers<T>) -> Answers<T> {
        self.supervise(permit, true, answers)
    }

    fn supervise<T: Send + 'static>(
        &self,
        permit: Permit,
        needs_layout: bool,
        mut answers: Answers<T>,
    ) -> Answers<T> {
        let (services, Permit { login, needed }) = (self.clone(), permit);
        let mut expiry = Some(Box::pin(async move {
            let serving = services.opened().await;
            tokio::select! {
                biased;
                () = serving.users.expiry(&login, needed) => "the users have changed: connect again",
                () = serving.transactions.database().closed() => "the database was dropped",
                () = serving.transactions.layout().until(|stage| stage >= Stage::Retired), if needs_layout => "the database was repartitioned",
            }
        }));
        Box::pin(stream::poll_fn(move |context| {
            match expiry.as_mut().map(|expiry| expiry.as_mut().poll(context)) {
                Some(Poll::Pending) => answers.poll_next_unpin(context),
                Some(Poll::Ready(why)) => {
                    expiry = None;
                    // Without one of our codes, which would say that nothing under way has taken effect.
                    Poll::Ready(Some(Err(Status::unavailable(why))))
                }
                None => Poll::Ready(None),
            }
        }))
    }
}
