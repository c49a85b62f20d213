//! The cache inside a program: under an `axum` router, and with hooks.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_cdn::{Body, CacheKey, EdgeCache, Failure, Origin};
use axum::{
    Extension, Router,
    extract::{ConnectInfo, Path},
    routing::get,
};
use futures::future::join_all;
use http::{Request, Response, request::Parts};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::{MockOrigin, request, response};

/// Accepts a WebSocket upgrade, and writes a greeting to the upgraded connection.
async fn upgrade(request: axum::extract::Request) -> Response<axum::body::Body> {
    assert_eq!(request.headers()["upgrade"], "websocket");
    #[expect(clippy::disallowed_methods, reason = "it ends after its greeting")]
    tokio::spawn(async move {
        let stream = hyper::upgrade::on(request).await.unwrap();
        TokioIo::new(stream).write_all(b"upgraded").await.unwrap();
    });
    let response = Response::builder().status(101).header("connection", "upgrade");
    response.header("upgrade", "websocket").body(axum::body::Body::empty()).unwrap()
}

fn routes() -> Router {
    let calls = Arc::new(AtomicUsize::default());
    let report = async |Path(id): Path<u32>, Extension(calls): Extension<Arc<AtomicUsize>>| {
        let call = calls.fetch_add(1, Ordering::Relaxed);
        ([("cache-control", "max-age=60")], format!("report {id}, call {call}"))
    };
    let client = async |ConnectInfo(client): ConnectInfo<SocketAddr>| {
        tokio::time::sleep(Duration::from_millis(200)).await;
        client.to_string()
    };
    let routes = Router::new().route("/report/{id}", get(report)).route("/client", get(client));
    routes.route("/socket", get(upgrade)).layer(Extension(calls))
}

async fn check(routes: Router) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut server = JoinSet::new();
    let service = routes.into_make_service_with_connect_info::<SocketAddr>();
    server.spawn(axum::serve(listener, service).into_future());
    let send = async |path: &str, fields: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let mut answer = String::new();
        let head = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: {fields}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.read_to_string(&mut answer).await.unwrap();
        (answer, stream.local_addr().unwrap().to_string())
    };
    for (path, text) in
        [("/report/7", "7, call 0"), ("/report/8", "8, call 1"), ("/report/7", "7, call 0")]
    {
        let (answer, _) = send(path, "close").await;
        assert!(answer.ends_with(text), "{answer}");
    }
    for (answer, own) in join_all((0..4).map(|_| send("/client", "close"))).await {
        assert!(answer.ends_with(&own), "{own}: {answer}");
    }
    let (answer, _) = send("/socket", "upgrade\r\nUpgrade: websocket").await;
    assert!(answer.starts_with("HTTP/1.1 101") && answer.ends_with("upgraded"), "{answer}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_keep_their_paths_extensions_and_upgrades_under_the_cache() {
    check(routes().layer(EdgeCache::default().layer())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_keep_them_under_an_edge() {
    let (one, _) = crate::edges::TestEdge::new("cdn routes", None).await;
    check(routes().layer(one.edge.layer())).await;
    one.node.shutdown().await;
}

/// An origin that requires a `tenant` header, and caches each tenant's responses separately.
#[derive(Clone)]
struct Tenants(MockOrigin);

impl Origin for Tenants {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        self.0.fetch(request).await
    }

    async fn before_cache(&self, request: &mut Parts) -> Option<Response<Body>> {
        let Some(tenant) = request.headers.get("tenant") else {
            return Some(response(403, "", ""));
        };
        let key = CacheKey::new(&format!("{}/{}", tenant.to_str().unwrap(), request.uri.path()));
        request.extensions.insert(key);
        None
    }

    fn after_cache(&self, request: &Parts, response: &mut Response<Body>) {
        response.headers_mut().append("asked", request.uri.to_string().parse().unwrap());
    }
}

#[tokio::test]
async fn hooks_see_hits_too_and_choose_the_key() {
    let origin = Tenants(MockOrigin::of("cache-control: max-age=60", ""));
    let cache = EdgeCache::default();
    for (path, said, status, asked) in [
        ("/a?1", "tenant: x", 200, 1),
        ("/a?2", "tenant: x", 200, 1),
        ("/a?1", "tenant: y", 200, 2),
        ("/a?1", "", 403, 2),
    ] {
        let response = cache.answer(request("GET", path, said), &origin).await;
        assert_eq!((response.status().as_u16(), origin.0.asked()), (status, asked), "{said}");
        assert_eq!(response.headers().get_all("asked").iter().collect::<Vec<_>>(), [path]);
    }
}
