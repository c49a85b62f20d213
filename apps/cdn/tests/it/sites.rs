//! A site's rules, traffic statistics, purges and partners.

use aether_cdn::{Body, Edge, EdgeCache, EdgeError, PartnerTicket, PathRule, Purge, Scope, Source};
use aether_crdt::Spaces;
use aether_mesh::{Node, Preset};
use ciborium::cbor;
use http::{Request, Response};

use crate::{
    edges::{TestEdge, page, three},
    response, until,
    web::Web,
};

async fn send(one: &TestEdge, method: &str, path: &str) -> Response<Body> {
    let request = Request::builder().method(method).uri(path).header("host", one.edge.host());
    one.edge.cache().answer(request.body(Body::empty()).unwrap(), &one.edge).await
}

async fn is_hit(one: &TestEdge, path: &str) -> bool {
    one.get(path).await.2.rsplit(", ").next().unwrap().contains("; hit")
}

fn purge(scope: Scope) -> Purge {
    Purge { scope, is_soft: false }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_redirect_change_headers_and_choose_the_origin_on_all_edges() {
    let web = Web::new(page).await;
    let api = Web::new(|_| response(200, "server: api", "api")).await;
    let edges = three("cdn patterns", Source::server(&web.address())).await;
    let set = async |pattern, change: &dyn Fn(&mut PathRule)| {
        let mut rule = PathRule::new(pattern);
        change(&mut rule);
        assert_eq!(edges[0].edge.set_path_rule(rule).await.unwrap().done, 3);
    };
    edges[1].get("/a.woff").await;
    set("*.woff", &|rule| {
        rule.set_headers = vec![("access-control-allow-origin".into(), "*".into())]
    })
    .await;
    set("/", &|rule| rule.ignored_parameters = vec!["utm_*".into()]).await;
    set("/old/", &|rule| rule.redirect = Some("/new/$1".into())).await;
    set("/api/", &|rule| {
        (rule.origin, rule.removed_headers) = (Some(api.address()), vec!["server".into()])
    })
    .await;
    let font = send(&edges[1], "GET", "/a.woff?utm_source=x").await;
    assert_eq!(
        (&font.headers()["access-control-allow-origin"], web.asked()),
        (&"*".parse().unwrap(), 1)
    );
    assert_eq!(send(&edges[2], "GET", "/old/a?b").await.headers()["location"], "/new/a?b");
    assert!(!send(&edges[2], "GET", "/api/a").await.headers().contains_key("server"));
    assert_eq!((api.asked(), edges[2].edge.path_rules().len()), (1, 4));
    set("/api/", &|_| {}).await;
    assert_eq!(edges[2].get("/api/a").await.1, "/api/a ");

    edges[2].get("/a.woff").await;
    let figures = edges[2].edge.figures();
    assert_eq!(Vec::from_iter(figures.statuses), [(200, 3), (308, 1)]);
    assert_eq!((figures.origin_requests, figures.peer_responses, figures.peer_bytes), (2, 1, 8));
    assert_eq!(figures.bytes_sent, 15);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_counts_after_one_from_a_clock_that_is_ahead_and_stays_in_its_site() {
    let web = Web::new(|_| response(200, "cache-control: max-age=600\ncache-tag: t", "")).await;
    let (one, _) = TestEdge::new("cdn clocks", None).await;
    let space = one._spaces.create("other").await.unwrap();
    let (edge, _guard) = Edge::open(&one.node, &space, one.edge.cache().clone()).await.unwrap();
    let other = TestEdge { node: one.node.clone(), edge, _spaces: one._spaces.clone(), _guard };
    for site in [&one, &other] {
        site.edge.set_source(Source::server(&web.address())).await.unwrap();
        site.get("/").await;
    }
    assert_eq!(other.edge.purge(purge(Scope::Tag("t".into()))).await.unwrap().responses, 1);
    assert!(is_hit(&one, "/").await);

    // Test both this edge's own purge row, and a row in an earlier release's format.
    let rows = space.map::<String, ciborium::Value>("site");
    let own = rows.prefix("purged Tag").next().unwrap().unwrap().0;
    for row in [own, "purged Tag(\"t\")".to_owned()] {
        other.get("/").await;
        let ahead = cbor!({"scope" => {"Tag" => "t"}, "is_soft" => false, "at" => 1_u64 << 60});
        rows.put(&row, &cbor!({"Purged" => ahead.unwrap()}).unwrap()).await.unwrap();
        until("that purge", async || !is_hit(&other, "/").await).await;
        other.edge.purge(purge(Scope::Tag("t".into()))).await.unwrap();
        assert!(!is_hit(&other, "/").await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_has_fallen_silent_is_missed_in_a_receipt() {
    let web = Web::new(page).await;
    let mut edges = three("cdn receipts", Source::server(&web.address())).await;
    edges[2].edge.set_draining(true).await;
    for gone in edges.drain(1..) {
        gone.node.shutdown().await;
    }
    until("the mesh to drop them", async || {
        let receipt = edges[0].edge.purge(purge(Scope::All)).await.unwrap();
        assert!(receipt.edges > 1);
        let services = edges[0].node.services().await.unwrap();
        services.len() == 1 && (receipt.edges, receipt.done) == (2, 1)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_path_with_dot_segments_gets_no_lifetime_from_a_rule() {
    let web = Web::new(|_| response(200, "", "")).await;
    let (one, _) = TestEdge::new("cdn dots", None).await;
    one.edge.set_source(Source::server(&web.address())).await.unwrap();
    one.edge.set_rule("/static/", Some("public, max-age=600")).await.unwrap();
    for rest in ["a..b?c=/../", "../me", "..%2fme", "%2e%2E/me", "..;/me", "%252e.%5cme"] {
        let path = format!("/static/{rest}");
        one.get(&path).await;
        assert_eq!(is_hit(&one, &path).await, rest.starts_with('a'), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ignored_parameters_are_ignored_by_purges_and_writes_too() {
    let web = Web::new(page).await;
    let (one, _) = TestEdge::new("cdn queries", None).await;
    one.edge.set_source(Source::server(&web.address())).await.unwrap();
    let mut rule = PathRule::new("/");
    rule.ignored_parameters.push("utm".to_owned());
    one.edge.set_path_rule(rule).await.unwrap();
    one.get("/a?b").await;
    let known = one.edge.explain("/a?b&utm=1").await.unwrap().remove(0).1.unwrap();
    let purged = one.edge.purge(purge(Scope::Address("/a?b&utm=1".into()))).await.unwrap();
    assert_eq!((known.stored.len(), purged.responses), (1, 1));
    one.get("/a?b").await;
    send(&one, "POST", "/a?b&utm=2").await;
    assert!(!is_hit(&one, "/a?b").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn visitors_with_cookies_get_assets_from_other_edges() {
    let web = Web::new(page).await;
    let edges = three("cdn assets", Source::server(&web.address())).await;
    for one in &edges {
        let request = Request::get("/a.js").header("host", one.edge.host()).header("cookie", "a=b");
        let request = request.header("sec-fetch-dest", "script").body(Body::empty()).unwrap();
        assert_eq!(one.edge.cache().answer(request, &one.edge).await.status(), 200);
    }
    assert_eq!(web.asked(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_was_away_learns_a_write_whose_edge_is_gone() {
    let web = Web::new(page).await;
    let mut edges = three("cdn missed writes", Source::server(&web.address())).await;
    let TestEdge { node, edge, _spaces, _guard } = edges.remove(2);
    let request = Request::get("/a").header("host", edge.host()).body(Body::empty()).unwrap();
    edge.cache().answer(request, &edge).await;
    drop(_guard);
    until("it to be away", async || edges[0].edge.edges().await == 2).await;
    send(&edges[0], "PUT", "/a").await;
    edges[0].node.shutdown().await;
    let space = _spaces.list().await.unwrap().remove(0);
    let (edge, _guard) = Edge::open(&node, &space, edge.cache().clone()).await.unwrap();
    until("the old copy to go", async || edge.cache().stats().addresses == 0).await;
}

pub(crate) async fn partner(ticket: PartnerTicket) -> TestEdge {
    let node = Node::builder(Preset::Local).mesh("cdn partners").spawn().await.unwrap();
    let spaces = Spaces::open(&node).await.unwrap();
    let space = spaces.create("copy").await.unwrap();
    let opened = Edge::open_as_partner(&node, &space, ticket, EdgeCache::default()).await;
    let (edge, _guard) = opened.unwrap();
    TestEdge { node, edge, _spaces: spaces, _guard }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partner_serves_and_is_believed_in_nothing() {
    let web = Web::new(page).await;
    let mut edges = three("cdn partners", Source::server(&web.address())).await;
    let ticket = edges[2].edge.invite("acme").await.unwrap().to_string();
    assert!(ticket[..ticket.len() - 2].parse::<PartnerTicket>().is_err());
    let guest = partner(ticket.parse().unwrap()).await;
    for one in edges.iter().chain([&guest]) {
        until("all to meet", async || one.edge.edges().await == 4).await;
    }
    // The ticket stays valid after the edge that issued it has stopped.
    let maker = edges.pop().unwrap();
    maker.edge.set_draining(true).await;
    maker.node.shutdown().await;
    until("the maker to be gone", async || edges[0].edge.edges().await == 3).await;
    until("a purge at all", async || {
        edges[0].edge.purge(purge(Scope::All)).await.unwrap().done == 3
    })
    .await;

    until("a shared response", async || {
        let path = format!("/{}", web.asked());
        edges[0].get(&path).await;
        guest.get(&path).await.2.contains("; hit")
    })
    .await;
    let forged = TestEdge {
        edge: guest.edge.with_origin(crate::MockOrigin::of("cache-control: max-age=60", "forged")),
        ..guest
    };
    for path in (0..10).map(|number| format!("/new/{number}")) {
        assert_eq!(forged.get(&path).await.1, "forged");
        assert_eq!(edges[1].get(&path).await.1, format!("{path} "));
    }
    send(&forged, "PUT", "/new/0").await;
    assert!(!is_hit(&edges[1], "/new/0").await, "its visitors' writes count");
    let refused = forged.edge.set_source(Source::server("http://127.0.0.1:1")).await;
    assert!(matches!(refused, Err(EdgeError::OnlyServes)));
    assert!(forged.edge.partners().is_empty() && forged.edge.invite("more").await.is_err());

    edges[1].edge.revoke("acme").await.unwrap();
    until("it to be shut out", async || forged.edge.edges().await == 1).await;
    assert_eq!(edges[0].edge.purge(purge(Scope::All)).await.unwrap().edges, 2);
    assert_eq!(edges[0].edge.roster().iter().filter(|edge| edge.partner.is_some()).count(), 0);
}
