//! The metrics of requests at the HTTP API.

use std::sync::Arc;

use aether_mesh::Node;
use aether_node_frame::server::Server;
use axum::{
    extract::{MatchedPath, Request, State},
    http::{Method, StatusCode},
    middleware::{self, Next},
    response::Response,
};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::Unit,
};
use tokio::time::Instant;

/// The label of a path that no route matches, and of a method that no route has.
const OTHER: &str = "other";
const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];
const SECONDS: [f64; 10] = [0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0];

/// No label has text of the client's choice, so the route table bounds their number.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Labels {
    method: &'static str,
    route: String,
    status: u16,
}

impl Labels {
    fn new(method: &Method, route: Option<&str>, status: StatusCode) -> Self {
        Self {
            method: METHODS.into_iter().find(|known| *known == method.as_str()).unwrap_or(OTHER),
            route: route.unwrap_or(OTHER).to_owned(),
            status: status.as_u16(),
        }
    }
}

struct Requests {
    counts: Family<Labels, Counter>,
    seconds: Histogram,
}

/// Makes the server count and time its requests.
pub(super) fn count(node: &Node, server: &mut Server) {
    let counts = Family::<Labels, Counter>::default();
    // Start one series at 0, so that the first requests show as a rate.
    drop(counts.get_or_create(&Labels::new(&Method::GET, None, StatusCode::NOT_FOUND)));
    let seconds = Histogram::new(SECONDS);
    let mut registry = node.metrics().lock();
    registry.register("aether_api_requests", "Requests at the HTTP API", counts.clone());
    let help = "Time until the response of the HTTP API begins";
    registry.register_with_unit("aether_api_request", help, Unit::Seconds, seconds.clone());
    let requests = Arc::new(Requests { counts, seconds });
    server.wrap(|router| router.layer(middleware::from_fn_with_state(requests, measure)));
}

async fn measure(State(requests): State<Arc<Requests>>, request: Request, next: Next) -> Response {
    let method = request.method().clone();
    let matched = request.extensions().get::<MatchedPath>().cloned();
    #[expect(clippy::disallowed_methods, reason = "the server times its own requests")]
    let started = Instant::now();
    let response = next.run(request).await;
    requests.seconds.observe(started.elapsed().as_secs_f64());
    let route = matched.as_ref().map(MatchedPath::as_str);
    requests.counts.get_or_create(&Labels::new(&method, route, response.status())).inc();
    response
}
