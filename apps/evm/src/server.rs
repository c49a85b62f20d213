//! JSON-RPC over HTTP and WebSocket, on one port.

mod socket;

use std::{fmt, sync::Arc, time::Duration};

use aether_listener::{
    Accepted, Listener, Stop, Tls,
    account::{self, Stranger},
    http::{Connection, Guard},
};
use axum::{
    body::{Body, to_bytes},
    extract::{FromRequestParts as _, Request, WebSocketUpgrade, ws::WebSocket},
    http::{HeaderValue, Method, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use futures::future::{BoxFuture, FutureExt as _};
use hyper::body::Incoming;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    time::timeout,
};

use crate::rpc::{self, Rpc};

/// The maximum size of a request or a batch, as in geth.
const MAX_MESSAGE: usize = 5 << 20;
/// How long a client may take to send a request's body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

type Find = dyn Fn(Option<String>) -> BoxFuture<'static, Result<Rpc, String>> + Send + Sync;

/// A listener for the JSON-RPC of one or more chains.
///
/// It holds no keys, so whoever reaches it can read the chain and send what they have signed. Web
/// pages are refused unless they come from this machine, from a browser extension, or from
/// [`origins`](Self::origins). On a developer's chain, whoever reaches it can change anything,
/// unless it [guards such chains](Self::guard_dev_chains).
#[derive(Clone)]
pub struct Server {
    find: Arc<Find>,
    guard: Guard,
    tls: Option<Tls>,
    /// What other accounts are told at a developer's chain, if they are refused there.
    stranger_advice: Option<&'static str>,
}

fn unless_dev(rpc: Rpc, stranger: &Stranger, advice: &str) -> Result<Rpc, String> {
    match rpc.chain().config().is_dev {
        true => Err(format!("this is a developer's chain, and {stranger}; {advice}")),
        false => Ok(rpc),
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("guard", &self.guard).finish_non_exhaustive()
    }
}

impl Server {
    /// Serves one chain at every path.
    pub fn single(rpc: Rpc) -> Self {
        Self::new(move |_| std::future::ready(Ok(rpc.clone())))
    }

    /// Serves the chain that `find` returns for the name in the path, which is `None` for `/`.
    /// Clients get its error message.
    pub fn new<F>(find: impl Fn(Option<String>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Rpc, String>> + Send + 'static,
    {
        Self {
            find: Arc::new(move |name| find(name).boxed()),
            guard: Guard::default(),
            tls: None,
            stranger_advice: None,
        }
    }

    /// Also admits web pages of these origins, such as `https://app.example`, or of any for `*`.
    #[must_use]
    pub fn origins(mut self, origins: Vec<String>) -> Self {
        self.guard.origins = origins.into();
        self
    }

    /// Also answers under these host names, besides `localhost` and IP addresses, or any for `*`.
    #[must_use]
    pub fn hosts(mut self, hosts: Vec<String>) -> Self {
        self.guard.hosts = hosts.into();
        self
    }

    /// Enables TLS, with a configuration that can be replaced while the server runs.
    #[must_use]
    pub fn tls(self, tls: Tls) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Serves a developer's chain, whose writes need no signature, only to the [account] that runs
    /// this process. Any other client is refused with `advice`.
    #[must_use]
    pub fn guard_dev_chains(self, advice: &'static str) -> Self {
        Self { stranger_advice: Some(advice), ..self }
    }

    /// Returns the server for one client.
    async fn for_client(self, stream: &TcpStream) -> Self {
        let Some(advice) = self.stranger_advice else { return self };
        let Err(stranger) = account::check_client(stream).await else { return self };
        let all = self.find;
        let find = move |name| {
            let stranger = stranger.clone();
            all(name).map(move |found| unless_dev(found?, &stranger, advice)).boxed()
        };
        Self { find: Arc::new(find), ..self }
    }

    /// Serves until `stop` completes. Requests in flight then get five seconds to finish.
    pub async fn run_until(self, socket: TcpListener, stop: impl Future<Output = ()>) {
        aether_listener::run_until(stop, |stop| self.run_boxed(socket, stop)).await;
    }

    /// Boxed, so that the server is compiled in this crate.
    fn run_boxed(self, socket: TcpListener, stop: Stop) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut listener = Listener::new("evm", socket);
            if self.tls.is_none() {
                let body = rpc::unavailable(b"", "too many connections");
                listener =
                    listener.refusal(aether_listener::http::refusal("application/json", &body));
            }
            let accept = |stream, accepted: Accepted| {
                let server = self.clone();
                async move {
                    let server = server.for_client(&stream).await;
                    match server.tls.as_ref().map(|tls| tls.borrow().clone()) {
                        Some(tls) => {
                            server.serve(accepted.handshake(stream, tls).await?, &accepted).await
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
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        accepted: &Accepted,
    ) {
        // A WebSocket comes back to this task, so that it stays within the listener's limits.
        let (upgrades, mut upgraded) = mpsc::channel(1);
        let connection = Connection::new(stream, accepted.stopping(), move |request| {
            accepted.set_established();
            self.clone().answer(request, upgrades.clone())
        });
        if let Err(error) = connection.serve(aether_listener::http::builder()).await {
            tracing::debug!(peer = %accepted.peer(), %error, "connection failed");
        }
        if let Some((socket, rpc)) = upgraded.recv().await {
            Box::pin(socket::serve(socket, &rpc, accepted.stopping())).await;
        }
    }

    async fn answer(
        self,
        request: Request<Incoming>,
        upgrades: mpsc::Sender<(WebSocket, Rpc)>,
    ) -> Response {
        if let Err(why) = self.guard.check("evm.", request.headers(), request.uri()) {
            return (StatusCode::FORBIDDEN, why).into_response();
        }
        let origin = request.headers().get(header::ORIGIN).cloned();
        let mut response = self.route(request, upgrades).await;
        if let Some(origin) = origin {
            response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        }
        response.headers_mut().insert(header::VARY, HeaderValue::from_static("origin"));
        response
    }

    async fn route(
        &self,
        request: Request<Incoming>,
        upgrades: mpsc::Sender<(WebSocket, Rpc)>,
    ) -> Response {
        let (mut head, body) = request.into_parts();
        let name =
            Some(head.uri.path().trim_matches('/').to_owned()).filter(|name| !name.is_empty());
        if head.method == Method::OPTIONS {
            let allowed = [
                ("access-control-allow-methods", "POST"),
                ("access-control-allow-headers", "*, authorization"),
                ("access-control-allow-private-network", "true"),
                ("access-control-max-age", "600"),
            ];
            return (StatusCode::NO_CONTENT, allowed).into_response();
        }
        if head.method == Method::POST {
            return self.post(name, Body::new(body)).await;
        }
        let Ok(upgrade) = WebSocketUpgrade::from_request_parts(&mut head, &()).await else {
            let hint = "this is Ethereum's JSON-RPC: POST a request, or open a WebSocket\n";
            return (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "POST")], hint)
                .into_response();
        };
        match (self.find)(name).await {
            Ok(rpc) => upgrade.max_message_size(MAX_MESSAGE).on_upgrade(async move |socket| {
                // The listener may have stopped.
                let _ = upgrades.send((socket, rpc)).await;
            }),
            Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
        }
    }

    async fn post(&self, name: Option<String>, body: Body) -> Response {
        let message = match timeout(BODY_TIMEOUT, to_bytes(body, MAX_MESSAGE)).await {
            Ok(Ok(message)) => message,
            Ok(Err(_)) => {
                let why = format!("request too large: the limit is {MAX_MESSAGE} bytes\n");
                return (StatusCode::PAYLOAD_TOO_LARGE, why).into_response();
            }
            Err(_) => return StatusCode::REQUEST_TIMEOUT.into_response(),
        };
        let answer = match (self.find)(name).await {
            Ok(rpc) => rpc.handle(&message).await,
            Err(why) => rpc::unavailable(&message, &why),
        };
        ([(header::CONTENT_TYPE, "application/json")], answer).into_response()
    }
}
