//! Generated `axum` applications, each asked the same with the layer and without.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use aether_cdn::{Edge, EdgeCache, PathRule, Purge, Scope};
use aether_mesh::{Node, Preset};
use aether_wait::until;
use axum::{
    Extension, Router,
    body::{Body, to_bytes},
    extract::{ConnectInfo, OriginalUri, Request, State},
    middleware::map_request,
    response::Response,
    routing::{MethodRouter, any},
};
use futures::future::join_all;
use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng as _, SeedableRng as _},
};
use tower_layer::Layer as _;
use tower_service::Service as _;

use crate::edges::TestEdge;

/// What a handler says about its response, and whether that allows sharing it between users.
const POLICIES: [(u16, &str, bool); 11] = [
    (200, "cache-control: max-age=600", true),
    (200, "cache-control: public, max-age=600", true),
    (404, "cache-control: s-maxage=600", true),
    (200, "", false),
    (200, "etag: \"1\"", false),
    (200, "etag: \"1\"\ncache-control: no-cache", false),
    (200, "last-modified: Mon, 05 Jan 2026 10:00:00 GMT", false),
    (200, "cache-control: private, max-age=600", false),
    (404, "", false),
    (500, "", false),
    (503, "", false),
];
const CREDENTIALS: [&str; 5] = ["cookie", "authorization", "api-key", "x-customer", "badge"];
const HOSTS: [&str; 4] =
    ["north.shop.test", "south.shop.test", "north.shop.test:81", "NORTH.shop.test"];
/// Headers that applications take for a part of the URL.
const FORWARDED: [(&str, &str); 6] = [
    ("accept", "*/*"),
    ("accept", "*/*"),
    ("x-forwarded-host", "east.shop.test"),
    ("x-forwarded-proto", "https"),
    ("forwarded", "for=192.0.2.1;host=west.shop.test"),
    ("x-forwarded-prefix", "/v2"),
];

#[derive(Clone, Copy, Debug)]
enum Place {
    Route,
    InnerRouter,
    OuterRouter,
    Around,
}

#[derive(Clone, Debug)]
struct Shape {
    place: Place,
    depth: usize,
    /// Whether a middleware in front of everything picks the path by a header.
    rewrites: bool,
    credential: &'static str,
}

#[derive(Clone)]
struct Tenant(String);

#[derive(Clone)]
enum Cache {
    None,
    Lone(EdgeCache),
    Shared(Edge),
}

/// Calls `$wrap` with the cache's layer, or else evaluates to `$plain`.
macro_rules! layered {
    ($cache:expr, $plain:expr, |$layer:ident| $wrap:expr) => {
        match $cache {
            Cache::None => $plain,
            Cache::Lone(cache) => (|$layer: aether_cdn::CacheLayer| $wrap)(cache.layer()),
            Cache::Shared(edge) => (|$layer: aether_cdn::EdgeLayer| $wrap)(edge.layer()),
        }
    };
}

/// Shows all that it knows of a request, but the user only if its policy keeps that private.
async fn page(
    State((credential, runs)): State<(&str, Arc<AtomicUsize>)>,
    request: Request,
) -> Response {
    runs.fetch_add(1, Relaxed);
    tokio::task::yield_now().await;
    let number = request.uri().query().and_then(|query| query.parse::<usize>().ok());
    let (status, said, is_shared) = POLICIES[number.unwrap()];
    let fields = request.headers();
    let names = FORWARDED[2..].iter().map(|(name, _)| *name).chain(["host"]);
    let seen: Vec<_> = names.map(|name| fields.get(name)).collect();
    let user = fields.get(credential).filter(|_| !is_shared);
    let Some((OriginalUri(original), Tenant(tenant))) =
        request.extensions().get().zip(request.extensions().get())
    else {
        panic!("the extensions are lost")
    };
    let text =
        format!("{} {} {original} {tenant} {seen:?} {user:?}", request.method(), request.uri());
    let status =
        if fields.contains_key("if-none-match") && said.contains("etag") { 304 } else { status };
    crate::response(status, said, &text).map(Body::new)
}

async fn find_tenant(mut request: Request) -> Request {
    let tenant = Tenant(request.headers()["host"].to_str().unwrap().to_owned());
    request.extensions_mut().insert(tenant);
    request
}

async fn pick_language(mut request: Request) -> Request {
    if request.headers().contains_key("x-german") {
        *request.uri_mut() = request.uri().to_string().replace("/page", "/seite").parse().unwrap();
    }
    request
}

fn application(shape: &Shape, cache: &Cache, runs: &Arc<AtomicUsize>) -> Router {
    let at = |place: Place| if place as u8 == shape.place as u8 { cache } else { &Cache::None };
    let route: MethodRouter = any(page).with_state((shape.credential, Arc::clone(runs)));
    let route = layered!(at(Place::Route), route, |layer| route.layer(layer));
    let mut app = Router::new().route("/page", route.clone()).route("/seite", route);
    app = layered!(at(Place::InnerRouter), app, |layer| app.layer(layer));
    for level in 0..shape.depth {
        app = Router::new().nest(&format!("/{{level{level}}}"), app);
    }
    app = layered!(at(Place::OuterRouter), app, |layer| app.layer(layer));
    app =
        layered!(at(Place::Around), app, |layer| Router::new().fallback_service(layer.layer(app)));
    if shape.rewrites {
        app = Router::new().fallback_service(map_request(pick_language).layer(app));
    }
    app.layer(map_request(find_tenant))
}

async fn send(app: &Router, request: Request) -> (u16, String) {
    let response = app.clone().call(request).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), 1 << 16).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

fn pick<T: Copy>(random: &mut ChaCha8Rng, all: &[T]) -> T {
    all[random.next_u32() as usize % all.len()]
}

/// Returns a request twice. All come from one address, as behind a proxy.
fn draw_request(random: &mut ChaCha8Rng, shape: &Shape, policy: usize) -> [Request; 2] {
    let prefix: String = (0..shape.depth).map(|_| pick(random, &["/a", "/b"])).collect();
    let method = pick(random, &["GET", "GET", "GET", "GET", "GET", "GET", "GET", "POST"]);
    let mut fields = vec![("host", pick(random, &HOSTS)), pick(random, &FORWARDED)];
    fields.extend(
        pick(random, &[None, Some("ann"), Some("bo")]).map(|user| (shape.credential, user)),
    );
    fields.extend(pick(random, &[None, Some(("x-german", "1"))]));
    [(); 2].map(|()| {
        let request = Request::builder().method(method).uri(format!("{prefix}/page?{policy}"));
        let request = fields.iter().fold(request, |all, (name, value)| all.header(*name, *value));
        let client = ConnectInfo(SocketAddr::from(([192, 0, 2, 7], 1)));
        request.extension(client).body(Body::empty()).unwrap()
    })
}

/// Returns how many runs of the handler the layer has saved.
async fn compare(seed: u64, cache: Cache) -> usize {
    let random = &mut ChaCha8Rng::seed_from_u64(seed);
    let places = [Place::Route, Place::InnerRouter, Place::OuterRouter, Place::Around];
    let shape = Shape {
        place: places[seed as usize % 4],
        depth: seed as usize / 4 % 3,
        rewrites: pick(random, &[false, true]),
        credential: pick(random, &CREDENTIALS),
    };
    let runs: [Arc<AtomicUsize>; 2] = Default::default();
    let plain = application(&shape, &Cache::None, &runs[0]);
    let cached = application(&shape, &cache, &runs[1]);
    for policy in (0..POLICIES.len()).flat_map(|policy| [policy; 3]) {
        let requests: Vec<_> = (0..12).map(|_| draw_request(random, &shape, policy)).collect();
        let asked = requests.into_iter().map(async |[first, second]| {
            let shown = format!("seed {seed}, {shape:?}: {first:?}");
            let (expected, got) = (send(&plain, first).await, send(&cached, second).await);
            // Those who waited for an outage learn of it, without the page.
            let is_outage = got == (503, "request to the origin failed\n".to_owned());
            assert!(
                got == expected || is_outage && expected.0 == 503,
                "{shown}: {got:?}, not {expected:?}"
            );
        });
        join_all(asked).await;
    }
    runs[0].load(Relaxed) - runs[1].load(Relaxed)
}

#[tokio::test]
async fn no_visitor_gets_a_response_that_was_not_shared_with_them() {
    let (one, _) = TestEdge::new("cdn layers", None).await;
    let mut saved = [0, 0];
    for seed in 0..24 {
        saved[0] += compare(seed, Cache::Lone(EdgeCache::default())).await;
        saved[1] += compare(seed, Cache::Shared(one.edge.clone())).await;
        one.edge.purge(Purge { scope: Scope::All, is_soft: false }).await.unwrap();
    }
    assert!(saved.iter().all(|runs| *runs > 200), "{saved:?}");
}

/// Returns an application that shows how often its handler has run.
fn counter() -> Router {
    let count = async |Extension(runs): Extension<Arc<AtomicUsize>>| {
        ([("cache-control", "max-age=600")], runs.fetch_add(1, Relaxed).to_string())
    };
    Router::new().route("/{*path}", any(count)).layer(Extension(Arc::<AtomicUsize>::default()))
}

async fn visit(app: &Router, url: &str, fields: &[(&str, &str)]) -> (u16, String) {
    let request =
        fields.iter().fold(Request::get(url), |all, (name, value)| all.header(*name, *value));
    let proxy = ConnectInfo(SocketAddr::from(([10, 0, 0, 1], 1)));
    send(app, request.extension(proxy).body(Body::empty()).unwrap()).await
}

#[tokio::test]
async fn rules_see_the_visitor_and_the_whole_path_under_a_nested_layer() {
    let (one, _) = TestEdge::new("cdn layer rules", None).await;
    let layer = one.edge.layer().trusted_proxies(["10.0.0.0/8".parse().unwrap()]);
    let app = Router::new().nest("/shop", counter().layer(layer));
    let (mut rate, mut block) = (PathRule::new("/shop/login"), PathRule::new("/shop/admin"));
    rate.rate = Some("1/min".into());
    block.blocks = true;
    block.conditions.clients.push("192.0.2.0/24".into());
    for rule in [rate, block] {
        one.edge.change_rule(rule).await.unwrap();
    }
    for (path, client, status) in [
        ("login", "192.0.2.1", 200),
        ("login", "192.0.2.1", 429),
        ("login", "192.0.2.2", 200),
        ("admin", "192.0.2.1", 403),
        ("admin", "198.51.100.1", 200),
    ] {
        let url = format!("http://a.test/shop/{path}");
        assert_eq!(visit(&app, &url, &[("x-forwarded-for", client)]).await.0, status, "{path}");
    }
}

#[tokio::test]
async fn an_edge_that_hears_no_purges_serves_without_its_cache() {
    let (TestEdge { edge, _guard: guard, .. }, _) = TestEdge::new("cdn deaf", None).await;
    let app = counter().layer(edge.layer());
    let page = async || visit(&app, "http://a.test/page", &[]).await.1;
    assert_eq!([page().await, page().await], ["0", "0"]);
    drop(guard);
    until("the cache to be bypassed", async || page().await != page().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_embedded_edge_lives_with_its_router_and_catches_up_when_it_opens_again() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let embed = async |number: usize, ticket: Option<String>| {
        let node = Node::builder(Preset::Local).mesh("cdn embed").data(folders[number].path());
        let node = node.spawn().await.unwrap();
        let edge = Edge::embed(&node, "shop").ticket(ticket).await.unwrap();
        // The router has the edge too, which must not keep it for ever.
        let routes = counter().layer(Extension(edge.clone()));
        (Router::new().fallback_service(edge.layer().layer(routes)), node, edge)
    };
    let (_app, _, first) = embed(0, None).await;
    let (app, node, _) = embed(1, Some(first.ticket().await.unwrap())).await;
    until("the edges to meet", async || first.edges().await == 2).await;
    let purge = |path: &str| Purge { scope: Scope::Address(path.to_owned()), is_soft: false };
    let urls = ["http://a.test/kept", "http://a.test/purged", "http://b.test/kept"];
    for (url, run) in urls.into_iter().zip(["0", "1", "2"]) {
        assert_eq!(visit(&app, url, &[]).await.1, run);
    }
    let report = first.purge_host("B.test", &[purge("/kept")]).await.unwrap();
    assert_eq!((report.confirmed.len(), report.responses), (2, vec![1]));
    let ending = node.store().ending();
    node.shutdown().await;
    drop((app, node));
    let ended =
        tokio::task::spawn_blocking(move || ending.wait(std::time::Duration::from_secs(60)));
    assert!(ended.await.unwrap(), "somebody still has the store");
    first.purge(purge("/purged")).await.unwrap();
    let (app, _, again) = embed(1, None).await;
    again.wait_for_edges(std::time::Duration::from_secs(60)).await;
    for (url, is_hit) in urls.into_iter().zip([true, false, false]) {
        let request = Request::get(url).body(Body::empty()).unwrap();
        let response = app.clone().call(request).await.unwrap();
        let status = response.headers()["cache-status"].to_str().unwrap();
        assert_eq!(status.contains("; hit"), is_hit, "{url}: {status}");
    }
}
