//! The API's connections: TLS, client certificates, and the limit on concurrent requests.

use std::{convert::Infallible, net::SocketAddr};

use aether_listener::{Accepted, Listener, Tls};
use aether_mesh::PeerId;
use aether_node_api::{
    client::IDENTIFY,
    problem::{CONTENT_TYPE, NO_CERTIFICATE, Problem},
};
use axum::{
    Json, Router,
    extract::Request,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use hyper::{body::Incoming, service::Service as _};
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use super::{Listeners, Trust, guard::is_probe, limiter::Limiter, listeners::serve_http};
use crate::settings::Auth;

/// Maximum connections; further ones are refused.
const MAX_CONNECTIONS: usize = 4096;

/// Maximum concurrent requests; further ones wait, except health probes.
const MAX_REQUESTS: usize = 256;

/// The first byte of a TLS connection: the handshake record type (RFC 8446, section 5.1).
const HANDSHAKE: u8 = 22;

/// A request's extension: the other end of its connection.
#[derive(Clone, Copy, Debug)]
pub struct ClientAddress(pub SocketAddr);

/// Returns the API's listener, which reserves its share of the open-file limit.
pub fn listener(socket: TcpListener, is_tls: bool) -> Listener {
    // Each connection may need two file descriptors: its socket, and a blob's file.
    let listener =
        Listener::new("api", socket).files_per_connection(2).max_connections(MAX_CONNECTIONS);
    if is_tls {
        return listener;
    }
    let problem = Problem::busy("too many connections: retry with fewer at a time");
    listener.refusal(aether_listener::http::refusal(CONTENT_TYPE, &to_json(&problem)))
}

fn to_json(problem: &Problem) -> String {
    serde_json::to_string(problem).expect("a problem document always serializes")
}

/// State shared by all connections.
#[derive(Clone)]
pub struct Server {
    router: Router,
    tls: Option<Tls>,
    /// Whether requests other than health probes need a client certificate. The TLS handshake
    /// verifies any certificate that is presented.
    needs_certificate: bool,
    requests: Limiter,
    auth: Auth,
    /// The id that a client gets for [`IDENTIFY`].
    node: Option<PeerId>,
}

impl Server {
    pub fn new(router: Router, tls: Option<Tls>, needs_certificate: bool) -> Self {
        let requests = Limiter::new(MAX_REQUESTS);
        Self { router, tls, needs_certificate, requests, auth: Auth::Token, node: None }
    }

    /// Sets whose requests have full [`Trust`]. Default: nobody's.
    #[must_use]
    pub fn trusting(self, auth: Auth) -> Self {
        Self { auth, ..self }
    }

    /// Tells the clients that ask which node they have reached.
    #[must_use]
    pub fn identifying(self, node: PeerId) -> Self {
        Self { node: Some(node), ..self }
    }

    /// Serves until the node is told to stop, then drains.
    pub fn spawn(self, listener: Listener, listeners: &mut Listeners) {
        let stop = listeners.stop();
        listeners.spawn(async move {
            listener.serve(stop, |stream, accepted| self.clone().accept(stream, accepted)).await;
        });
    }

    async fn accept(self, stream: TcpStream, accepted: Accepted) {
        let client = ClientAddress(accepted.peer());
        let trust = Trust::of_connection(self.auth, &stream).await;
        let Some(tls) = &self.tls else {
            let answer = |request| self.clone().answer(request, client, trust.clone(), false);
            return serve_http(stream, &accepted, answer).await;
        };
        let mut first = [0];
        if stream.peek(&mut first).await.is_ok_and(|len| len == 1) && first[0] != HANDSHAKE {
            return accepted.reject(stream, plaintext_response().as_bytes()).await;
        }
        let config = tls.borrow().clone();
        let Some(stream) = accepted.handshake(stream, config).await else { return };
        let has_certificate = stream.get_ref().1.peer_certificates().is_some();
        let answer = |request| self.clone().answer(request, client, trust.clone(), has_certificate);
        serve_http(stream, &accepted, answer).await;
    }

    async fn answer(
        self,
        mut request: Request<Incoming>,
        client: ClientAddress,
        trust: Trust,
        has_certificate: bool,
    ) -> Result<Response, Infallible> {
        request.extensions_mut().insert(client);
        request.extensions_mut().insert(trust);
        let is_stranger = self.needs_certificate && !has_certificate;
        let router = TowerToHyperService::new(self.router);
        let mut response = if is_probe(request.uri()) {
            router.call(request).await?
        } else if is_stranger {
            Problem::new(StatusCode::FORBIDDEN, NO_CERTIFICATE).into_response()
        } else if let Some(node) = self.node.filter(|_| request.headers().contains_key(IDENTIFY)) {
            Json(json!({ "peer": node.to_string() })).into_response()
        } else {
            match self.requests.admit().await {
                Ok(_permit) => router.call(request).await?,
                Err(problem) => problem.into_response(),
            }
        };
        if is_stranger {
            // Don't let clients without a certificate occupy a connection slot.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response)
    }
}

/// Builds the response for a client that doesn't use TLS.
fn plaintext_response() -> String {
    let detail = "this API requires TLS: use an https:// URL";
    let problem = to_json(&Problem::new(StatusCode::BAD_REQUEST, detail));
    format!(
        "HTTP/1.1 400 Bad Request\r\nContent-Type: {CONTENT_TYPE}\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{problem}",
        problem.len()
    )
}
