//! Several edges of one site.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_cdn::{Body, Edge, EdgeCache, EdgeGuard, Options, Purge, Scope, Source};
use aether_crdt::{Mode, Spaces};
use aether_mesh::{Call, Node, Preset, Service};
use aether_store::{Batch, Durability};
use ciborium::Value;
use futures::future::join_all;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use crate::web::Web;

pub(crate) struct TestEdge {
    pub(crate) node: Node,
    pub(crate) edge: Edge,
    pub(crate) _spaces: Spaces,
    pub(crate) _guard: EdgeGuard,
}

impl TestEdge {
    /// Starts an edge of the ticket's site, or of a new site. Also returns a ticket for others.
    pub(crate) async fn new(mesh: &str, ticket: Option<&str>) -> (Self, String) {
        Self::on(Node::builder(Preset::Local).mesh(mesh).spawn().await.unwrap(), ticket).await
    }

    pub(crate) async fn on(node: Node, ticket: Option<&str>) -> (Self, String) {
        let spaces = Spaces::open(&node).await.unwrap();
        let space = match ticket {
            Some(ticket) => spaces.join(ticket).await.unwrap(),
            None => spaces.create_as("site", Mode::Open).await.unwrap(),
        };
        let cache = EdgeCache::default();
        let (edge, serving) = Edge::open(&node, &space, cache).await.unwrap();
        let ticket = space.ticket().await.unwrap().to_string();
        (Self { node, edge, _spaces: spaces, _guard: serving }, ticket)
    }

    pub(crate) async fn get(&self, path: &str) -> (u16, String, String) {
        let request = Request::get(path).header("host", self.edge.host());
        let request = request.body(Body::empty()).unwrap();
        let response = self.edge.cache().answer(request, &self.edge).await;
        let outcome = response.headers().get_all("cache-status").iter();
        let outcome: Vec<&str> = outcome.map(|outcome| outcome.to_str().unwrap()).collect();
        let status = response.status().as_u16();
        let outcome = outcome.join(", ");
        let text = response.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(text.to_vec()).unwrap(), outcome)
    }
}

/// Starts three edges that know each other and the site's source.
pub(crate) async fn three(mesh: &str, source: Source) -> Vec<TestEdge> {
    let (first, ticket) = TestEdge::new(mesh, None).await;
    first.edge.set_source(source.clone()).await.unwrap();
    let mut all = vec![first];
    for _ in 0..2 {
        all.push(TestEdge::new(mesh, Some(&ticket)).await.0);
    }
    for one in &all {
        let knows =
            async || one.edge.edges().await == 3 && one.edge.source().as_ref() == Some(&source);
        while !knows().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    // Edges don't use each other's responses until they have applied the same purges.
    let receipt = all[0].edge.purge(Purge { scope: Scope::All, is_soft: false }).await.unwrap();
    assert_eq!((receipt.edges, receipt.done), (3, 3));
    all
}

/// Opens an edge whose disk cache persists until the next open.
async fn open(mesh: &str, data: &Path) -> TestEdge {
    let node = Node::builder(Preset::Local).mesh(mesh).data(data).spawn().await.unwrap();
    let spaces = Spaces::open(&node).await.unwrap();
    let space = match spaces.find("site").await {
        Ok(found) => spaces.open_again(found).await.unwrap(),
        Err(_) => spaces.create_as("site", Mode::Open).await.unwrap(),
    };
    let cache = EdgeCache::on(&node, Options::default()).unwrap();
    let (edge, _guard) = Edge::open(&node, &space, cache).await.unwrap();
    TestEdge { node, edge, _spaces: spaces, _guard }
}

async fn close(one: TestEdge) {
    let ending = one.node.store().ending();
    one.node.shutdown().await;
    drop(one);
    let ended = tokio::task::spawn_blocking(move || ending.wait(Duration::from_secs(30)));
    assert!(ended.await.unwrap(), "somebody still has the store");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_an_earlier_release_stored_for_one_user_goes_to_nobody() {
    let web = Web::new(|request| {
        let said = match request.uri().path() {
            "/account" => ("last-modified", "Sun, 06 Nov 1994 08:49:37 GMT"),
            _ => ("cache-control", "max-age=600"),
        };
        Response::builder().header(said.0, said.1).body("a".to_owned().into()).unwrap()
    });
    let web = web.await;
    let data = tempfile::tempdir().unwrap();
    let one = open("cdn earlier", data.path()).await;
    one.edge.set_source(Source::server(&web.address())).await.unwrap();
    one.edge.set_rule("/ruled", Some("max-age=600")).await.unwrap();
    let paths = ["/account", "/cookie", "/ruled", "/news"];
    for path in paths {
        one.get(path).await;
        assert!(one.get(path).await.2.contains("; hit"));
    }
    let store = one.node.store().clone();
    let host = one.edge.host();
    let rows = store.keyspace("cdn").unwrap();
    for path in paths {
        let key = format!("{}{path}", host.to_str().unwrap());
        let row = loop {
            match rows.get(key.as_bytes()).unwrap() {
                Some(row) => break row,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        };
        // The earlier release didn't record who may receive a response, and it stored cookies.
        let mut records: Vec<BTreeMap<String, Value>> = ciborium::from_reader(&row[..]).unwrap();
        let record = &mut records[0];
        record.remove("audience").unwrap();
        // Its rules also overrode what the origin called private.
        record.remove("partition").unwrap();
        if path == "/cookie" {
            let cookie = Value::Array(vec!["set-cookie".into(), Value::Bytes(b"a=b".to_vec())]);
            record.get_mut("fields").unwrap().as_array_mut().unwrap().push(cookie);
        }
        let mut row = Vec::new();
        let mut batch = Batch::new();
        ciborium::into_writer(&records, &mut row).unwrap();
        batch.put(&rows, key.as_bytes(), &row);
        drop(store.commit(batch, Durability::Buffered));
    }
    drop((rows, store));
    close(one).await;
    let again = open("cdn earlier", data.path()).await;
    let mut hits = Vec::new();
    for path in paths {
        hits.push(again.get(path).await.2.contains("; hit"));
    }
    assert_eq!(hits, [false, false, false, true]);
    again.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_stored_is_there_after_a_restart() {
    let web = Web::new(page).await;
    let data = tempfile::tempdir().unwrap();
    let one = open("cdn restart", data.path()).await;
    one.edge.set_source(Source::server(&web.address())).await.unwrap();
    let purge = Purge { scope: Scope::Prefix("/a".into()), is_soft: false };
    for path in ["/a", "/b", "/c", "/large"] {
        one.get(path).await;
    }
    one.edge.purge(purge).await.unwrap();
    one.get("/a/b").await;
    let asked = web.asked();
    // Bodies are persisted once they are complete.
    let rows = one.node.store().keyspace("cdn").unwrap();
    while rows.prefix(&[]).count() < 4 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    drop(rows);
    close(one).await;

    let again = open("cdn restart", data.path()).await;
    let on_disk = Purge { scope: Scope::Address("/c".into()), is_soft: false };
    assert_eq!(again.edge.purge(on_disk).await.unwrap().responses, 1);
    for (path, count) in [("/b", 1), ("/a/b", 1), ("/large", 100_000)] {
        let (status, text, outcome) = again.get(path).await;
        assert_eq!((status, text), (200, format!("{path} ").repeat(count)));
        assert!(outcome.contains("; hit"), "{path}: {outcome}");
    }
    assert_eq!(web.asked(), asked);
    assert!(!again.get("/a").await.2.contains("; hit"), "it was purged");
    again.node.shutdown().await;
}

pub(crate) fn page(request: &Request<Incoming>) -> Response<Body> {
    let text = format!("{} ", request.uri()).repeat(match request.uri().path() {
        "/large" => 100_000,
        _ => 1,
    });
    Response::builder().header("cache-control", "max-age=600").body(text.into()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_clients_of_three_edges_are_one_to_the_origin() {
    let web = Web::new(page).await;
    let edges = three("cdn thousand", Source::server(&web.address())).await;
    for path in ["/a", "/b", "/c", "/large"] {
        let before = web.asked();
        let all = join_all((0..1000).map(|client| edges[client % 3].get(path))).await;
        let first = &all[0].1;
        assert!(first.starts_with(path) && all.iter().all(|(_, text, _)| text == first));
        assert_eq!(web.asked(), before + 1, "{path}");
    }
    for one in edges {
        one.node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_is_done_by_all_edges_when_it_says_so() {
    let web = Web::new(page).await;
    let edges = three("cdn purge", Source::server(&web.address())).await;
    join_all(edges.iter().map(|one| one.get("/a"))).await;
    let purge = Purge { scope: Scope::Prefix("/a".into()), is_soft: false };
    let receipt = edges[1].edge.purge(purge).await.unwrap();
    assert_eq!((receipt.edges, receipt.done), (3, 3));
    assert_eq!(receipt.responses, 3);
    let before = web.asked();
    for one in &edges {
        assert!(!one.get("/a").await.2.ends_with("; hit"));
    }
    assert_eq!(web.asked(), before + 1, "the edges still ask each other");
    for one in edges {
        one.node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_not_in_the_space_is_not_believed() {
    let web = Web::new(page).await;
    let edges = three("cdn strangers", Source::server(&web.address())).await;
    let asked = Arc::new(AtomicUsize::default());
    let counted = asked.clone();
    let get = move |_: Call<Value>| {
        counted.fetch_add(1, Ordering::Relaxed);
        async { Ok("evil") }
    };
    let stranger = Node::builder(Preset::Local).mesh("cdn strangers");
    let stranger = stranger.seeds(edges[0].node.addresses().await.unwrap()).spawn().await.unwrap();
    let name = edges[0].edge.host().to_str().unwrap().to_owned();
    let _serving = stranger.serve("cdn", Service::new().endpoint("site", get)).await.unwrap();
    while edges[1].node.services().await.unwrap().iter().all(|one| one.peer != stranger.id()) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for number in 0..20 {
        let path = format!("/{number}");
        assert_eq!(edges[1].get(&path).await.1, format!("{path} "));
    }
    assert_eq!((asked.load(Ordering::Relaxed), edges[1].edge.edges().await), (0, 3));
    let client = stranger.client("cdn");
    let before = web.asked();
    loop {
        let call = client
            .call::<Vec<String>>("site", &(&name, "warm", ["/warm"]))
            .peer(&edges[0].node.id());
        // The caller may not have discovered the service yet.
        let refused = format!("{:?}", call.await.unwrap_err());
        if refused.contains("not an edge of this site") {
            break;
        }
    }
    assert_eq!(web.asked(), before);
    stranger.shutdown().await;
    for one in edges {
        one.node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_published_folder_needs_no_server() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("b")).unwrap();
    std::fs::write(folder.path().join("index.html"), "<h1>hello</h1>").unwrap();
    std::fs::write(folder.path().join("b/c.txt"), "c".repeat(3_000_000)).unwrap();
    let (first, ticket) = TestEdge::new("cdn files", None).await;
    let added = first.node.blobs().add_path(folder.path(), |_| {}).await.unwrap();
    first.edge.set_source(Source::Files(added.id().to_string())).await.unwrap();
    let (second, _) = TestEdge::new("cdn files", Some(&ticket)).await;
    while second.edge.source().is_none() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for one in [&second, &first] {
        let (status, text, _) = one.get("/").await;
        assert_eq!((status, &text[..]), (200, "<h1>hello</h1>"));
        assert_eq!(one.get("/b/c.txt").await.1.len(), 3_000_000);
        assert_eq!(one.get("/b").await.0, 404);
    }
    // Responses cached from the old folder aren't served for the new one.
    std::fs::write(folder.path().join("index.html"), "new").unwrap();
    let added = first.node.blobs().add_path(folder.path(), |_| {}).await.unwrap();
    let receipt = first.edge.set_source(Source::Files(added.id().to_string())).await.unwrap();
    assert_eq!((receipt.edges, receipt.done), (2, 2));
    assert_eq!(second.get("/").await.1, "new");
    second.node.shutdown().await;
    first.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edges_are_warm_before_the_first_client_comes() {
    let web = Web::new(|request| match request.uri().path() {
        "/none" => Response::builder().status(404).body("none".to_owned().into()).unwrap(),
        "/own" => Response::new("yours".to_owned().into()),
        _ => page(request),
    })
    .await;
    let edges = three("cdn warm", Source::server(&web.address())).await;
    let paths = ["/a", "/b", "/large", "/none"].map(str::to_owned);
    let warmed = edges[0].edge.warm(&paths).await;
    assert_eq!((warmed.edges, warmed.done), (3, 3));
    assert_eq!(warmed.missing.into_iter().collect::<Vec<_>>(), ["/none"]);
    assert_eq!(web.asked(), 4, "each is asked for once");
    for one in &edges {
        assert!(one.get("/a").await.2.contains("; hit"));
    }
    assert_eq!(web.asked(), 4);
    let warmed = edges[0].edge.warm(&["/own".to_owned()]).await;
    assert_eq!(warmed.missing.len(), 1, "it can't be stored");
    for one in edges {
        one.node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_says_what_the_origin_does_not() {
    let web = Web::new(|request| Response::new(request.uri().to_string().into())).await;
    let edges = three("cdn rules", Source::server(&web.address())).await;
    let stored = async |path: &str| {
        join_all(edges.iter().map(|one| one.get(path))).await;
        let hits = edges.iter().map(async |one| one.get(path).await.2.contains("; hit"));
        join_all(hits).await.into_iter().filter(|is_hit| *is_hit).count()
    };
    assert_eq!(stored("/static/a").await, 0, "nothing is said of it");
    let rules = [("/static/", "max-age=600"), ("/static/private/", "no-store")];
    for (prefix, control) in rules {
        let receipt = edges[1].edge.set_rule(prefix, Some(control)).await.unwrap();
        assert_eq!((receipt.edges, receipt.done), (3, 3));
    }
    assert_eq!((stored("/static/b").await, stored("/static/private/b").await), (3, 0));
    assert_eq!(stored("/c").await, 0);
    let known = edges[2].edge.rules().into_iter().map(|rule| (rule.prefix, rule.control));
    assert!(known.eq(rules.map(|(prefix, control)| (prefix.to_owned(), control.to_owned()))));
    edges[0].edge.set_rule("/static/", None).await.unwrap();
    assert_eq!((stored("/static/b").await, stored("/static/c").await), (0, 0));
    let wrong = [("static", "max-age=1"), ("/", "max-ago=1"), ("/", "max-age = 1"), ("/", "")];
    for (prefix, control) in wrong {
        let wrong = edges[0].edge.set_rule(prefix, Some(control)).await.unwrap_err();
        assert!(wrong.to_string().starts_with("invalid rule "), "{wrong}");
    }
    for one in edges {
        one.node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn addresses_may_be_typed_as_they_are_read() {
    let web = Web::new(|request| Response::new(request.uri().to_string().into())).await;
    let (one, _) = TestEdge::new("cdn spellings", None).await;
    one.edge.set_source(Source::server(&web.address())).await.unwrap();
    one.edge.set_rule("/café", Some("max-age=600")).await.unwrap();
    assert_eq!(one.edge.warm(&["/café/ü".to_owned()]).await.missing.len(), 0);
    assert!(one.get("/caf%C3%A9/%C3%BC").await.2.contains("; hit"), "as browsers ask");
    let purge = |scope| one.edge.purge(Purge { scope, is_soft: false });
    assert_eq!(purge(Scope::Address("/café/ü".into())).await.unwrap().responses, 1);
    one.edge.warm(&["/café/ü".to_owned()]).await;
    assert_eq!(purge(Scope::Prefix("/café".into())).await.unwrap().responses, 1);
    one.edge.set_rule("/caf%c3%a9", None).await.unwrap();
    assert_eq!(one.edge.rules(), []);
    let missing = one.edge.warm(&["/café/ü".to_owned()]).await.missing;
    assert_eq!(missing.into_iter().collect::<Vec<_>>(), ["/café/ü"], "as it was typed");
    for wrong in ["https://example.org/a", "example.org/a", "a", "/a#b", ""] {
        let error = purge(Scope::Address(wrong.into())).await.unwrap_err().to_string();
        assert!(error.starts_with("invalid path "), "{error}");
    }
    assert!(purge(Scope::Prefix("example.org".into())).await.is_err());
    assert!(purge(Scope::Prefix(String::new())).await.is_ok(), "all begin so");
    one.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_another_release_says_does_no_harm() {
    let web = Web::new(page).await;
    let node = Node::builder(Preset::Local).mesh("cdn releases").spawn().await.unwrap();
    let spaces = Spaces::open(&node).await.unwrap();
    let space = spaces.create_as("site", Mode::Open).await.unwrap();
    let notes = space.map::<String, String>("site");
    notes.put(&"source".to_owned(), &"from the moon".to_owned()).await.unwrap();
    let (edge, _guard) = Edge::open(&node, &space, EdgeCache::default()).await.unwrap();
    assert_eq!(edge.source(), None);
    notes.put(&"new".to_owned(), &"news".to_owned()).await.unwrap();
    edge.set_source(Source::server(&web.address())).await.unwrap();
    let one = TestEdge { node, edge, _spaces: spaces, _guard };
    assert_eq!(one.get("/a").await.1, "/a ");
    one.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_soft_purge_does_not_hide_a_hard_one_from_an_offline_edge() {
    let web = Web::new(page).await;
    let spawn = async || Node::builder(Preset::Local).mesh("cdn offline").spawn().await.unwrap();
    let first = spawn().await;
    let first_spaces = Spaces::open(&first).await.unwrap();
    let site = first_spaces.create_as("site", Mode::Open).await.unwrap();
    let ticket = site.ticket().await.unwrap().to_string();
    let (online, _guard) = Edge::open(&first, &site, EdgeCache::default()).await.unwrap();
    online.set_source(Source::server(&web.address())).await.unwrap();
    // The offline edge's cache, with one response.
    let cache = EdgeCache::default();
    let request = Request::get("/a").header("host", online.host());
    let response = cache.answer(request.body(Body::empty()).unwrap(), &online).await;
    response.into_body().collect().await.unwrap();
    // A soft purge counts the stored responses without removing any.
    let stored = || cache.purge(&Purge { scope: Scope::All, is_soft: true });
    assert_eq!(stored(), 1);
    for is_soft in [false, true] {
        online.purge(Purge { scope: Scope::All, is_soft }).await.unwrap();
    }

    let node = spawn().await;
    let spaces = Spaces::open(&node).await.unwrap();
    let space = spaces.join(&ticket[..]).await.unwrap();
    // Sync first, so that the edge sees only the latest value of each row.
    while space.state_hash().unwrap() != site.state_hash().unwrap() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let _edge = Edge::open(&node, &space, cache.clone()).await.unwrap();
    assert_eq!(stored(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_edges_explain_a_page_and_close_for_maintenance() {
    let web = Web::new(page).await;
    let edges = three("cdn maintenance", Source::server(&web.address())).await;
    edges[0].get("/a").await;
    let known = edges[1].edge.explain("/a").await.unwrap();
    let of_first = known.iter().find(|(peer, _)| *peer == edges[0].node.id()).unwrap();
    assert_eq!((known.len(), of_first.1.as_ref().unwrap().stored[0].status), (3, 200));
    assert!(edges[0].edge.set_maintenance(Some(&"a".repeat(1 << 16))).await.is_err());
    for (page, status) in [(Some("back soon"), 503), (None, 200)] {
        assert_eq!(edges[2].edge.set_maintenance(page).await.unwrap().done, 3);
        for one in &edges {
            let (got, text, _) = one.get("/a").await;
            assert_eq!((got, &text[..]), (status, page.unwrap_or("/a ")));
        }
    }
    for one in edges {
        one.node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_holds_on_all_edges_and_keeps_no_failure() {
    let failing = |request: &Request<Incoming>| match request.uri().path() {
        "/static/a" => crate::response(500, "", ""),
        "/static/b" => crate::response(404, "cache-control: no-cache", ""),
        _ => page(request),
    };
    let web = Web::new(failing).await;
    let edges = three("cdn owner's rules", Source::server(&web.address())).await;
    edges[0].edge.set_rule("/static/", Some("max-age=600")).await.unwrap();
    edges[0].edge.set_rule("/own/", Some("no-store")).await.unwrap();
    for path in (0..10)
        .map(|number| format!("/own/{number}"))
        .chain(["/static/a", "/static/b"].map(str::to_owned))
    {
        for one in edges.iter().chain(&edges) {
            assert!(!one.get(&path).await.2.contains("hit"), "{path}");
        }
    }
    for one in edges {
        one.node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn published_files_have_ranges_and_keep_their_encoding() {
    let (one, _) = TestEdge::new("cdn parts", None).await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("old.html"), b"caf\xe9").unwrap();
    std::fs::write(folder.path().join("new.html"), "caf\u{e9}").unwrap();
    std::fs::write(folder.path().join("film"), "0123456789".repeat(100_000)).unwrap();
    let added = one.node.blobs().add_path(folder.path(), |_| {}).await.unwrap();
    one.edge.set_source(Source::Files(added.id().to_string())).await.unwrap();
    let cache = EdgeCache::new(Options { largest: 1000, ..Options::default() });
    let get = async |path, said| cache.answer(crate::request("GET", path, said), &one.edge).await;
    assert_eq!(get("/old.html", "").await.headers()["content-type"], "text/html");
    assert_eq!(get("/new.html", "").await.headers()["content-type"], "text/html; charset=utf-8");
    for _ in 0..2 {
        let part = get("/film", "range: bytes=500003-500005").await;
        assert_eq!(part.headers()["content-range"], "bytes 500003-500005/1000000");
        assert_eq!(part.into_body().collect().await.unwrap().to_bytes(), "345");
    }
    one.node.shutdown().await;
}
