//! Forwarding to a development server, with the WebSocket by which it reloads modules.

use std::{net::IpAddr, sync::LazyLock, time::Duration};

use aether_node_api::{errors::error_chain, problem::Problem};
use aether_node_frame::server::listeners::Upgrades;
use axum::{
    body::Body,
    extract::Request,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use hyper::upgrade;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioIo},
};
use reqwest::Url;
use tokio::{io::copy_bidirectional, time::timeout};

use crate::apps::invalid;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const FORWARDED: &str = "aether-forwarded";

static CLIENT: LazyLock<Client<HttpConnector, Body>> =
    LazyLock::new(|| Client::builder(TokioExecutor::new()).build_http());

/// Returns the host and port of a development server's URL.
pub(crate) fn address(url: &str) -> Result<String, Problem> {
    let is_loopback = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    };
    let is_near = |url: &Url| url.scheme() == "http" && url.host_str().is_some_and(is_loopback);
    let parsed = Url::parse(url).ok().filter(|url| is_near(url) && url.path() == "/");
    parsed.map(|url| url.authority().to_owned()).ok_or_else(|| {
        invalid(format!("invalid server {url:?}: expected one such as http://localhost:5173"))
    })
}

pub(super) async fn forward(url: &str, mut request: Request) -> Result<Response, Problem> {
    let failed = |why: String| {
        let detail = format!("the development server at {url} doesn't answer: {why}; start it");
        Problem::new(StatusCode::BAD_GATEWAY, detail)
    };
    if request.headers_mut().insert(FORWARDED, HeaderValue::from_static("1")).is_some() {
        return Err(invalid(format!("{url} leads back to a node: name the development server")));
    }
    let path = request.uri().path_and_query().map_or("", |path| path.as_str());
    let target = format!("http://{}/{}", address(url)?, path.trim_start_matches('/'));
    *request.uri_mut() = target.parse().map_err(invalid)?;
    request.headers_mut().remove(header::COOKIE);
    let tunnel = Tunnel::of(&mut request);
    let answer = timeout(ANSWER_TIMEOUT, CLIENT.request(request)).await;
    let answer = answer.map_err(|late| failed(late.to_string()))?;
    let mut response = answer.map_err(|error| failed(error_chain(&error)))?.map(Body::new);
    tunnel.join(&mut response, ());
    Ok(response)
}

/// The client's end of a forwarded request, in case that turns into a WebSocket.
pub(crate) struct Tunnel {
    upgrades: Upgrades,
    near: upgrade::OnUpgrade,
}

impl Tunnel {
    pub(crate) fn of(request: &mut Request) -> Self {
        Self { upgrades: Upgrades::of(request), near: upgrade::on(request) }
    }

    /// Connects both ends if the server has switched protocols, and holds `guard` meanwhile.
    pub(crate) fn join(self, response: &mut Response, guard: impl Send + 'static) {
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return;
        }
        let far = upgrade::on(response);
        self.upgrades.run(async {
            if let Ok((near, far)) = tokio::try_join!(self.near, far) {
                // Either side may just leave.
                let _ = copy_bidirectional(&mut TokioIo::new(near), &mut TokioIo::new(far)).await;
            }
            drop(guard);
        });
    }
}
