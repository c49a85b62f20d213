//! A gateway's connections and limits, which don't depend on the application.

use std::time::Duration;

use aether_listener::{
    Accepted, Listener, Stop, Tls,
    http::{Connection, Guard, refusal},
};
use axum::{
    Router,
    body::{Body, to_bytes},
    extract::Request,
    http::{HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use futures::future::BoxFuture;
use hyper::{body::Incoming, service::Service as _};
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    time::timeout,
};

use crate::endpoint::Failure;

const MAX_CONNECTIONS: usize = 4096;
/// The maximum size of a request's body, which holds the largest transaction.
const MAX_BODY: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const PROBLEM: &str = "application/problem+json";

#[derive(Clone, Default)]
pub(super) struct Server {
    pub(super) router: Router,
    pub(super) guard: Guard,
    pub(super) tls: Option<Tls>,
}

impl Server {
    /// Boxed, so that the server is compiled in this crate.
    pub(super) fn run(self, socket: TcpListener, stop: Stop) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut listener = Listener::new("ledger", socket).max_connections(MAX_CONNECTIONS);
            if self.tls.is_none() {
                let full = Failure::new(StatusCode::SERVICE_UNAVAILABLE, "too many connections");
                listener = listener.refusal(refusal(PROBLEM, &problem(&full)));
            }
            let accept = |stream, accepted: Accepted| {
                let server = self.clone();
                async move {
                    match server.tls.as_ref().map(|tls| tls.borrow().clone()) {
                        Some(tls) => {
                            server.serve(accepted.handshake(stream, tls).await?, &accepted).await;
                        }
                        None => server.serve(stream, &accepted).await,
                    }
                    Some(())
                }
            };
            listener.serve(stop.requested(), accept).await;
        })
    }

    async fn serve(
        self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        accepted: &Accepted,
    ) {
        let connection = Connection::new(stream, accepted.stopping(), move |request| {
            accepted.set_established();
            self.clone().answer(request)
        });
        if let Err(error) = connection.serve_http1().await {
            tracing::debug!(peer = %accepted.peer(), %error, "connection failed");
        }
    }

    async fn answer(self, request: Request<Incoming>) -> Response {
        if let Err(why) = self.guard.check("Gateway::", request.headers(), request.uri()) {
            return Failure::new(StatusCode::FORBIDDEN, why.trim()).into_response();
        }
        let origin = request.headers().get(header::ORIGIN).cloned();
        let mut response = self.route(request).await.into_response();
        let headers = response.headers_mut();
        headers.extend(origin.map(|origin| (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin)));
        headers.append(header::VARY, HeaderValue::from_static("origin"));
        headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        response
    }

    async fn route(self, request: Request<Incoming>) -> Result<Response, Failure> {
        let (head, body) = request.into_parts();
        if head.method == Method::OPTIONS {
            let allowed = [
                ("access-control-allow-methods", "*"),
                ("access-control-allow-headers", "*, authorization"),
                ("access-control-max-age", "600"),
            ];
            return Ok((StatusCode::NO_CONTENT, allowed).into_response());
        }
        let slow = |_| Failure::new(StatusCode::REQUEST_TIMEOUT, "the body didn't arrive in time");
        let body =
            timeout(BODY_TIMEOUT, to_bytes(Body::new(body), MAX_BODY)).await.map_err(slow)?;
        let body = body.map_err(|_| {
            let detail = format!("request too large: the limit is {MAX_BODY} bytes");
            Failure::new(StatusCode::PAYLOAD_TOO_LARGE, detail)
        })?;
        let request = Request::from_parts(head, Body::from(body));
        Ok(TowerToHyperService::new(self.router).call(request).await.into_response())
    }
}

/// Returns a problem document (RFC 9457).
fn problem(Failure { status, detail }: &Failure) -> String {
    let title = status.canonical_reason();
    json!({ "type": "about:blank", "title": title, "status": status.as_u16(), "detail": detail })
        .to_string()
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let is_busy = self.status == StatusCode::SERVICE_UNAVAILABLE;
        let retry = is_busy.then_some([(header::RETRY_AFTER, "1")]);
        (self.status, [(header::CONTENT_TYPE, PROBLEM)], retry, problem(&self)).into_response()
    }
}
