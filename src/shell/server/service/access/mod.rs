//! Access control for the gRPC port: `methods` says what each method requires, and `gate` enforces it before any service sees a call.
//!
//! A call is a *peer's* unless its certificate is a client's or it lacks the cluster secret. A peer names itself as a member by its
//! data directory's id. Once there are users it must also prove that with the directory's key.

mod call_record;
mod gate;
mod methods;

use std::{net::SocketAddr, task::Poll, time::Duration};

use futures_util::{StreamExt as _, stream};
use kotoba_consensus::raft::GroupId;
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

use super::{ResponseStream, Services, Serving, audit::Entry, members::Hop};

/// How long a node tries to fetch the latest users before it falls back to its cached ones.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// The node's access settings for clients and peers.
#[derive(Debug)]
pub(crate) struct Access {
    /// The Bolt address for clients on the same machine.
    pub(crate) local_bolt: Option<SocketAddr>,
    pub(crate) exposure: Exposure,
    /// Whether gRPC skips password authentication.
    pub(crate) without_passwords: bool,
    pub(crate) cluster_secret: Option<ClusterSecret>,
    pub(crate) first_admin: Option<Credentials>,
}

impl Access {
    /// For `status`.
    pub(super) fn warnings(&self, are_members_authenticated: bool) -> Vec<String> {
        let mut warnings = self.exposure.warnings();
        let is_open = !are_members_authenticated && !self.authenticates_peers();
        warnings.extend(is_open.then(|| OPEN_PEER_CALLS.to_owned()));
        warnings
    }

    /// Whether every peer call needs a certificate or the cluster secret.
    pub(crate) fn authenticates_peers(&self) -> bool {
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

/// The gate's authentication result for a call.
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

    /// Whether the cluster has no users and is too old to create one. The meta group confirms that, because the local replica may lag.
    async fn is_migrating_without_users(&self) -> bool {
        let handle = &self.router.handle;
        let holds = || {
            !handle.shared.is_migrated()
                && self.users.accounts().is_ok_and(|known| known.iter().next().is_none())
        };
        let catch_up = async {
            let index = self.router.barriers.confirm(GroupId::META, CATCH_UP_TIMEOUT).await.ok()?;
            timeout(CATCH_UP_TIMEOUT, handle.wait_applied(GroupId::META, index)).await.ok()?.ok()
        };
        holds() && Box::pin(catch_up).await.is_some() && holds()
    }

    async fn catch_up(&self) {
        let _ = timeout(CATCH_UP_TIMEOUT, self.transactions.refresh_registers()).await;
    }
}

impl Services {
    /// A node may join by itself, but only an admin may announce one. Records in the request whether the node presented a credential.
    pub(super) fn authorize_join(
        &self,
        request: &mut Request<kotoba_db_cluster_proto::v1::JoinRequest>,
    ) -> Result<(), ClusterError> {
        if request.get_ref().incarnation.is_empty() {
            return self.member()?.users.authorize(
                &Permit::of(request).login,
                Some(Role::Admin),
                "adding a member",
            );
        }
        let token = request.metadata().get(SECRET_HEADER).map(|token| token.as_bytes());
        self.0.access.authenticate_peer(request.extensions(), token)?;
        let is_admin = self.member()?.users.allows(&Permit::of(request).login, Some(Role::Admin));
        // A forwarding member counts as an admin, and reports what the joining node presented.
        let is_forwarded = is_admin && Hop::of(request.metadata()) == Hop::Forwarded;
        let join = request.get_mut();
        if !is_forwarded {
            (join.is_authorized, join.challenge) =
                (is_admin, self.member()?.router.peers.challenge().0.to_vec().into());
        }
        join.is_authorized |= self.0.access.requires_secret();
        Ok(())
    }

    /// Ends a stream when its login expires or loses the role, or its database is dropped.
    pub(super) fn while_permitted<T: Send + 'static>(
        &self,
        permit: Permit,
        responses: ResponseStream<T>,
    ) -> ResponseStream<T> {
        self.supervise(permit, false, responses)
    }

    /// Like `while_permitted`, but also ends the stream when its layout is retired.
    pub(super) fn while_current<T: Send + 'static>(
        &self,
        permit: Permit,
        responses: ResponseStream<T>,
    ) -> ResponseStream<T> {
        self.supervise(permit, true, responses)
    }

    fn supervise<T: Send + 'static>(
        &self,
        permit: Permit,
        needs_layout: bool,
        mut responses: ResponseStream<T>,
    ) -> ResponseStream<T> {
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
                Some(Poll::Pending) => responses.poll_next_unpin(context),
                Some(Poll::Ready(why)) => {
                    expiry = None;
                    // No error code of ours: that would claim that no request in flight has taken effect.
                    Poll::Ready(Some(Err(Status::unavailable(why))))
                }
                None => Poll::Ready(None),
            }
        }))
    }
}
