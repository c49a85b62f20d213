//! The port for monitoring: the API's `/metrics` and health routes without its checks, and nothing
//! else.

use std::net::SocketAddr;

use aether_listener::Listener;
use aether_node_api::problem::Problem;
use aether_node_frame::{
    feature::{Endpoint, Startup},
    server::{Trust, serve::Server},
    settings::Auth,
};
use anyhow::Context as _;
use axum::{
    extract::Request,
    http::{StatusCode, header},
    middleware,
};
use tokio::net::TcpListener;

const PATHS: [&str; 4] = ["/metrics", "/health", "/health/live", "/health/ready"];

/// Enough for scrapers and probes, and too few to take the files of other listeners.
const MAX_CONNECTIONS: usize = 128;

pub(super) async fn listen(
    address: SocketAddr,
    trust_network: bool,
    start: &mut Startup<'_>,
) -> anyhow::Result<Endpoint> {
    let socket = TcpListener::bind(address).await.with_context(|| {
        format!("failed to bind the metrics to {address}; choose another address in metrics.listen")
    })?;
    let url = format!("http://{}", socket.local_addr()?);
    tracing::info!(url, "serving metrics and health checks");
    let router = start.server.unguarded().layer(middleware::map_request(admit));
    let listener = Listener::new("metrics", socket).max_connections(MAX_CONNECTIONS);
    let is_open = trust_network || !address.ip().is_loopback();
    let auth = if is_open { Auth::None } else { Auth::Account };
    let server = Server::new(router, None, false).trusting(auth);
    server.spawn(listener, start.listeners);
    Ok(Endpoint { protocol: "metrics", url, resource: None })
}

/// Refuses all other routes, what a browser sends on behalf of a page, and metrics for strangers.
async fn admit(request: Request) -> Result<Request, Problem> {
    if !PATHS.contains(&request.uri().path()) {
        let detail = format!("not found: this port serves only {}", PATHS.join(", "));
        return Err(Problem::new(StatusCode::NOT_FOUND, detail));
    }
    let headers = request.headers();
    let is_of_page = headers.get("sec-fetch-site").is_some_and(|site| site != "none");
    if is_of_page || headers.contains_key(header::ORIGIN) {
        return Err(Problem::new(StatusCode::FORBIDDEN, "requests from web pages are not allowed"));
    }
    match Trust::of(&request) {
        Trust::Stranger(why) if request.uri().path() == "/metrics" => {
            let detail = format!("{why}; to admit it, set metrics.trust_network = true");
            Err(Problem::new(StatusCode::FORBIDDEN, detail))
        }
        _ => Ok(request),
    }
}
