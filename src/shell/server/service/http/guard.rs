//! Access control for the web console, which admits no one that gRPC would refuse. Data needs a user or, as with Bolt, a loopback
//! connection while there are no users.
//!
//! Any site can make a browser send requests from its machine (CSRF, DNS rebinding). So `Host` and `Origin` are checked as well as the
//! connection. There are no cookies, so a request has no ambient authority.

use std::net::IpAddr;

use axum::{
    body::{Body, to_bytes},
    http::{StatusCode, header, request::Parts, uri::Authority},
};
use kotoba_base::limits::{PAGE_STATEMENT_MAX, STATEMENT_BYTES_MAX};
use kotoba_node::users::Login;
use kotoba_placement::database::DatabaseId;
use kotoba_rpc::{
    net::{
        self,
        credentials::{AUTHORIZATION, Caller},
        database::DatabaseRef,
    },
    types::Role,
};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::{Http, Refusal};
use crate::service::{Services, databases};

/// Headers that proxies add. With one of them, the connection's address is not the browser's.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

const OTHER_SITE: &str = "Only the node's own page may ask this, with JSON: open it at the node's address.";
const OTHER_NAME: &str =
    "The node does not know itself by this name: open the page by its IP address or its advertised one.";
const IN_CLEAR: &str = "The cluster has users, and a password would travel in plain text: open the page at localhost, through \
                        an SSH tunnel if need be, or give the node TLS.";
const NO_USERS: &str = "The cluster has no users, so queries are served on loopback only: open the page at localhost, or \
                        give the node TLS and add a user with `kotoba-cluster user add NAME`.";

/// A client that may see the status.
pub(super) struct Viewer {
    /// The services of its database.
    pub(super) services: Services,
    pub(super) login: Login,
    /// Why it may see neither data nor statements.
    pub(super) data_denied: Option<&'static str>,
}

impl Http {
    /// Admits a request for data, and reads its body.
    pub(super) async fn admit_request<Q: DeserializeOwned>(
        &self,
        request: &Parts,
        body: Body,
    ) -> Result<(Viewer, Q), Refusal> {
        let viewer = self.admit(request).await?;
        if let Some(why) = viewer.data_denied {
            return Err(forbidden(why));
        }
        let Ok(Ok(bytes)) = timeout(PAGE_STATEMENT_MAX, to_bytes(body, STATEMENT_BYTES_MAX)).await else {
            let why = format!(
                "The request is longer than {STATEMENT_BYTES_MAX} bytes, or did not arrive: send a shorter one."
            );
            return Err(Refusal(StatusCode::PAYLOAD_TOO_LARGE, why));
        };
        let input = serde_json::from_slice(&bytes).map_err(|error| {
            Refusal(
                StatusCode::BAD_REQUEST,
                format!("The request cannot be read ({error}): reload the page."),
            )
        })?;
        // Authorize again, since reading the body may have taken long.
        viewer.services.serving()?.users.authorize(&viewer.login, Some(Role::Reader), "the page")?;
        Ok((viewer, input))
    }

    pub(super) async fn admit(&self, request: &Parts) -> Result<Viewer, Refusal> {
        let text = |name: &str| request.headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let host = request.uri.authority().cloned().or_else(|| text("host")?.parse().ok());
        let host = host.ok_or_else(|| forbidden(OTHER_NAME))?;
        let own_origin = format!("{}://{host}", if self.is_encrypted { "https" } else { "http" });
        // This content type needs a CORS preflight, which the node does not grant.
        let is_json = text(header::CONTENT_TYPE.as_str()) == Some("application/json");
        if !is_json || text("origin").is_some_and(|origin| !origin.eq_ignore_ascii_case(&own_origin)) {
            return Err(forbidden(OTHER_SITE));
        }

        // Anyone can point a name at this node (DNS rebinding). With TLS the browser has verified the name.
        let ip = host.host().trim_matches(['[', ']']).parse::<IpAddr>();
        let is_named = |name: &str| host.host().eq_ignore_ascii_case(name);
        let is_advertised =
            self.services.address().parse::<Authority>().is_ok_and(|own| is_named(own.host()));
        if !(self.is_encrypted || ip.is_ok() || is_named("localhost") || is_advertised) {
            return Err(forbidden(OTHER_NAME));
        }
        let is_local = net::is_from_loopback(&request.extensions)
            && (is_named("localhost") || ip.is_ok_and(|ip| ip.to_canonical().is_loopback()))
            && !PROXY_HEADERS.iter().any(|name| request.headers.contains_key(*name));

        let serving = self.services.serving()?;
        // Check this before asking for a password, so that the console shows no login form.
        if serving.users.exist() && !is_local && !self.is_encrypted {
            return Err(forbidden(IN_CLEAR));
        }
        let credentials = match text(AUTHORIZATION).and_then(Caller::parse) {
            Some(Caller::User(credentials)) => Some(credentials),
            Some(Caller::Member(_)) | None => None,
        };
        let login = serving.authenticate(credentials, net::client_address(&request.extensions)).await?;
        // A tenant without a role in the default database begins in its own.
        let own = || serving.databases.names(&login).first().map(|name| DatabaseRef::name(name));
        let named = databases::named_in(&request.headers)?
            .or_else(|| (!serving.users.allows(&login, Some(Role::Reader))).then(own)?);
        let named = named.unwrap_or(DatabaseRef::Id(DatabaseId::DEFAULT));
        let services = self.services.open_database(&named, &login).await?;
        services.serving()?.users.authorize(&login, Some(Role::Reader), "the page")?;
        let data_denied = (!is_local && login.is_anonymous()).then_some(NO_USERS);
        Ok(Viewer { services, login, data_denied })
    }
}

fn forbidden(why: &str) -> Refusal {
    Refusal(StatusCode::FORBIDDEN, why.to_owned())
}
