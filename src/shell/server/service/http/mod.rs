//! The plain HTTP endpoints on the gRPC port: probes, metrics and the web console.
//!
//! | file | subject |
//! |---|---|
//! | `files`, `page/` | the console's static files, served unchanged |
//! | `guard` | access control |
//! | `overview` | members, partitions, slow statements |
//! | `commits` | the stops of the history slider |
//! | `query`, `sheet`, `picture` | the console's statements, and their bounded results |

mod commits;
mod files;
mod guard;
mod overview;
mod picture;
mod query;
mod sheet;

use std::{convert::Infallible, path::PathBuf, sync::Arc};

use axum::{
    extract::Request,
    http::{Method, Response, StatusCode, header},
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{LIVE_PATH, METRICS_PATH, READY_PATH, is_grpc},
    types::{QueryOptions, ReadLevel},
};
use prometheus_client::encoding::prometheus_text;
use tonic::{Status, service::Routes};

use super::{
    Services,
    health::{Condition, Health},
};

/// The content security policy: no external resources, no markup from strings, and no framing.
const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'";

/// A node's HTTP endpoints.
#[derive(Debug)]
pub(crate) struct Http {
    pub(crate) services: Services,
    pub(crate) health: Health,
    pub(crate) data_dir: PathBuf,
    /// The port speaks TLS.
    pub(crate) is_encrypted: bool,
}

impl Http {
    /// Serves every request that matches no gRPC service.
    pub(crate) fn add_as_fallback(self, routes: Routes) -> Routes {
        let http = Arc::new(self);
        let service = tower::service_fn(move |request| {
            let http = Arc::clone(&http);
            async move { Ok::<_, Infallible>(http.answer(request).await) }
        });
        routes.into_axum_router().fallback_service(service).into()
    }

    async fn answer(&self, request: Request) -> Response<String> {
        if is_grpc(&request) {
            return Status::unimplemented("").into_http();
        }
        let (head, body) = request.into_parts();
        match (&head.method, head.uri.path()) {
            (_, METRICS_PATH) => match self.services.metrics(&self.health, &self.data_dir).await {
                Ok(text) => respond(StatusCode::OK, prometheus_text::CONTENT_TYPE, text),
                Err(error) => line(StatusCode::SERVICE_UNAVAILABLE, &error.report()),
            },
            // Load balancers probe with all of these.
            (&Method::GET | &Method::HEAD | &Method::OPTIONS, path @ (LIVE_PATH | READY_PATH)) => {
                match head.uri.query().filter(|_| path == READY_PATH).map(read_options) {
                    Some(Err(error)) => line(StatusCode::BAD_REQUEST, &error.what()),
                    Some(Ok(options)) if options.level != ReadLevel::Strong => {
                        self.probe_weak_reads(&options).await
                    }
                    _ => self.probe(path),
                }
            }
            (&Method::POST, "/page/overview") => json(self.overview(&head).await),
            (&Method::POST, "/page/commits") => json(self.commits(&head, body).await),
            (&Method::POST, "/page/query") => json(self.query(&head, body).await),
            (&Method::GET | &Method::HEAD, path) if let Some((kind, file)) = files::at(path) => {
                respond(StatusCode::OK, kind, file.to_owned())
            }
            _ => line(StatusCode::NOT_FOUND, "not found; next: GET /, /livez, /readyz or /metrics"),
        }
    }

    /// A node that is cut off from the majority is not ready, and may still serve weak reads.
    async fn probe_weak_reads(&self, options: &QueryOptions) -> Response<String> {
        let is_running = !matches!(self.health.condition(), Condition::Stuck | Condition::Stopping);
        match self.services.serving() {
            Ok(serving) if is_running && serving.transactions.current().serves(options).await => {
                line(StatusCode::OK, "ok")
            }
            Ok(_) if is_running => {
                let why = "not ready: it has no such snapshot; next: `kotoba-cluster status` says more";
                line(StatusCode::SERVICE_UNAVAILABLE, why)
            }
            _ => self.probe(READY_PATH),
        }
    }

    fn probe(&self, path: &str) -> Response<String> {
        let why = match self.health.condition() {
            Condition::Stuck => {
                "not live: its consensus loop or a thread has stopped; next: restart it".to_owned()
            }
            Condition::Ready => return line(StatusCode::OK, "ok"),
            _ if path == LIVE_PATH => return line(StatusCode::OK, "ok"),
            Condition::Starting => match self.services.member() {
                Ok(_) => "not ready: it is starting".to_owned(),
                Err(error) => format!("not ready: {}", error.what()),
            },
            Condition::Unready(why) => format!("not ready: {why}; next: `kotoba-cluster status` says more"),
            Condition::Stopping => "not ready: it is stopping".to_owned(),
        };
        line(StatusCode::SERVICE_UNAVAILABLE, &why)
    }
}

/// The consistency that the query of a URL asks for.
fn read_options(query: &str) -> Result<QueryOptions, ClusterError> {
    let value = |name| query.split('&').find_map(|pair| pair.strip_prefix(name));
    QueryOptions::default().with(value("consistency="), value("max_staleness_ms="))
}

/// An error response, with the text that the console shows.
struct Refusal(StatusCode, String);

impl From<ClusterError> for Refusal {
    fn from(error: ClusterError) -> Self {
        match error.code() {
            // Send no challenge: the browser would cache the password and send it unasked.
            ErrorCode::Unauthenticated => Self(StatusCode::UNAUTHORIZED, error.what()),
            ErrorCode::DatabaseNotFound => Self(StatusCode::NOT_FOUND, error.report()),
            ErrorCode::PermissionDenied => Self(StatusCode::FORBIDDEN, error.report()),
            _ => Self(StatusCode::SERVICE_UNAVAILABLE, error.report()),
        }
    }
}

fn json(answer: Result<serde_json::Value, Refusal>) -> Response<String> {
    match answer {
        Ok(json) => respond(StatusCode::OK, "application/json", json.to_string()),
        Err(Refusal(status, why)) => line(status, &why),
    }
}

fn line(status: StatusCode, text: &str) -> Response<String> {
    respond(status, "text/plain; charset=utf-8", format!("{text}\n"))
}

fn respond(status: StatusCode, kind: &'static str, body: String) -> Response<String> {
    Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, kind)
        .header(header::CACHE_CONTROL, "no-store")
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .body(body)
        .expect("the headers are constants")
}
