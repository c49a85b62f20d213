//! The side of the edge. It stores nothing, and sees all that it passes on.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_crdt::serve_streams;
use aether_listener::{Listener, Tls};
use aether_mesh::{Node, PeerId, Share, Stream};
use aether_node_api::problem::Problem;
use aether_node_frame::{
    feature::Startup,
    server::{limiter::Limiter, serve::Server},
};
use anyhow::{Context as _, Error};
use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpListener,
    sync::{OwnedSemaphorePermit, watch},
    time::timeout,
};

use super::{
    MAX_PATTERN, REGISTER, share,
    tunnels::{MAX_TUNNELS, Tunnels},
};
use crate::apps::{
    config::AppsSettings,
    origin::{
        guard::host,
        limits::{FORWARDED_FOR, address_of},
        proxy::Tunnel,
        refusal,
    },
    run_until_stop,
    urls::Pattern,
};

/// The most requests of one home node at a time, besides its pages.
const MAX_REQUESTS: usize = 512;
const MAX_PAGES: usize = MAX_TUNNELS as usize - MAX_REQUESTS;
const MAX_REGISTRATIONS: usize = 4096;
/// How long the node may take to answer, which includes the time of an upload.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1800);
/// How long a node that isn't allowed gets to read that.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);

struct Edge {
    node: Node,
    homes: BTreeMap<PeerId, Home>,
}

struct Home {
    pattern: Pattern,
    share: Share,
    /// Each open registration has a receiver.
    registrations: watch::Sender<()>,
    tunnels: Tunnels,
    pages: Limiter,
    requests: Limiter,
}

impl Home {
    async fn admit(&self, is_page: bool) -> Result<OwnedSemaphorePermit, Problem> {
        let full = || Problem::busy("too many pages are connected to this node: close some");
        if is_page {
            self.pages.try_acquire().ok_or_else(full)
        } else {
            self.requests.admit().await
        }
    }
}

/// Opens the listener for other nodes' visitors, if there is one.
pub(in crate::apps) async fn pass_visitors_on(
    start: &mut Startup<'_>,
    settings: &AppsSettings,
    tls: Option<Tls>,
) -> anyhow::Result<()> {
    let Some(address) = settings.edge_address().map_err(Error::msg)? else { return Ok(()) };
    let socket = TcpListener::bind(address).await.with_context(|| {
        format!("failed to bind to {address}; choose another address with --app-edge-listen")
    })?;
    let home = |peer, pattern| Home {
        pattern,
        share: share(start.node, start.node.id(), peer),
        registrations: watch::Sender::new(()),
        tunnels: Tunnels::default(),
        pages: Limiter::new(MAX_PAGES),
        requests: Limiter::new(MAX_REQUESTS),
    };
    let homes = settings.homes().map_err(Error::msg)?.into_iter();
    let homes = homes.map(|(peer, pattern)| (peer, home(peer, pattern))).collect();
    let edge = Arc::new(Edge { node: start.node.clone(), homes });

    let incoming = start.node.accept_shared_streams(REGISTER).await?;
    let registrar = Arc::clone(&edge);
    let register = move |stream| Arc::clone(&registrar).register(stream);
    let serving = serve_streams(start.node.clone(), incoming, MAX_REGISTRATIONS, register);
    run_until_stop(start.listeners, serving);

    let router = Router::new().fallback(move |request: Request| async move {
        let present = refusal::presenter(request.headers());
        edge.pass_on(request).await.unwrap_or_else(present)
    });
    Server::new(router, tls, false).spawn(Listener::new("app", socket), start.listeners);
    Ok(())
}

impl Edge {
    async fn register(self: Arc<Self>, stream: Stream) -> Option<()> {
        let peer = stream.peer();
        let home = self.homes.get(&peer);
        let (mut writer, mut reader) = stream.into_frames(MAX_PATTERN);
        if let Some(home) = home {
            home.share.accept(peer);
            home.tunnels.reset().await;
        }
        let _registration = home.map(|home| home.registrations.subscribe());
        let answer = home.map_or("", |home| home.pattern.as_str()).to_owned();
        let stay = async {
            writer.send(answer.into()).await.ok()?;
            reader.next().await.ok().map(drop)
        };
        if home.is_some() { stay.await } else { timeout(REFUSAL_TIMEOUT, stay).await.ok()? }
    }

    async fn pass_on(&self, mut request: Request) -> Result<Response, Problem> {
        let host = host(request.headers());
        let found = self.homes.iter().find(|(_, home)| home.pattern.app_at(host).is_some());
        let (peer, home) = found.ok_or_else(|| {
            let detail = format!("this edge has no app at {host:?}: check the link");
            Problem::new(StatusCode::NOT_FOUND, detail)
        })?;
        let away = || Problem::busy("the node that hosts this app is away: try again later");
        if home.registrations.is_closed() {
            return Err(away());
        }
        let opener = home.tunnels.to(&self.node, *peer).await.ok_or_else(away)?;
        let permit = Arc::new(home.admit(request.headers().contains_key(header::UPGRADE)).await?);
        let stream = opener.open().await.ok_or_else(away)?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|_| away())?;
        let held = Arc::clone(&permit);
        #[expect(clippy::disallowed_methods, reason = "dropping the response ends the task")]
        aether_task::spawn(async move { (connection.with_upgrades().await, held) });
        let client = HeaderValue::try_from(address_of(&request).to_string());
        request.headers_mut().insert(FORWARDED_FOR, client.expect("an address is ASCII"));
        let tunnel = Tunnel::of(&mut request);
        let answer = timeout(ANSWER_TIMEOUT, sender.send_request(request)).await;
        let mut response = answer.ok().and_then(Result::ok).ok_or_else(away)?.map(Body::new);
        tunnel.join(&mut response, permit);
        Ok(response)
    }
}
