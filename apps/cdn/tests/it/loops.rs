//! Origins that lead back to their site.

use std::time::Duration;

use aether_cdn::{Edge, EdgeCache, Server, Source, Upstream};
use futures::future::join_all;
use tokio::net::TcpListener;

use crate::{
    MockOrigin,
    edges::{TestEdge, page, three},
    served::{Served, rule},
    until,
    web::Web,
};

/// Checks that every kind of request ends with status 508, also when many enter at each server.
async fn assert_loops(entries: &[&Served], path: &str) {
    let upgrade = "connection: upgrade\nupgrade: websocket";
    let methods = ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS"].map(|method| (method, ""));
    for (method, lines) in
        methods.into_iter().chain([("GET", upgrade), ("GET", "cdn-loop: a;b=\"")])
    {
        let start = format!("{method} {path}");
        let visits = entries.iter().cycle().take(8).map(|entry| entry.send(&start, lines));
        for reply in join_all(visits).await {
            assert_eq!(reply.status, 508, "{start} {lines}");
        }
    }
}

fn proxy_to(url: &str) -> Server<Upstream> {
    let origin = Upstream::new(url, Duration::from_secs(60)).unwrap();
    let host = origin.host();
    Server::new(EdgeCache::default(), origin, host)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loop_ends_at_whichever_edge_it_comes_back() {
    let web = Web::new(page).await;
    let edges = three("cdn loops", Source::server(&web.address())).await;
    let served = join_all(edges.iter().map(|one| Served::new(&one.edge))).await;
    let entries: Vec<&Served> = served.iter().collect();
    let edge = &edges[0].edge;
    edge.set_path_rule(rule("/api/", |rule| rule.origin = Some(served[0].url()))).await.unwrap();
    assert_eq!(edge.last_loop(), None);
    assert_loops(&entries, "/api/a").await;
    assert!(edge.last_loop().is_some());
    assert_eq!(served[1].get("/a", "").await.status, 200);

    let proxy = Served::of(proxy_to(&served[1].url())).await;
    for url in [served[0].url(), proxy.url()] {
        edge.set_source(Source::server(&url)).await.unwrap();
        assert_loops(&entries, "/a").await;
    }
    edge.set_source(Source::server(&web.address())).await.unwrap();
    assert_eq!((served[0].get("/a", "").await.status, edges[1].edge.last_loop()), (200, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_sites_may_form_a_chain_but_no_circle() {
    let web = Web::new(page).await;
    let (front, _) = TestEdge::new("cdn chains", None).await;
    let space = front._spaces.create("back").await.unwrap();
    let (back, _guard) = Edge::open(&front.node, &space, front.edge.cache().clone()).await.unwrap();
    let [outer, inner] = [Served::new(&front.edge).await, Served::new(&back).await];
    front.edge.set_source(Source::server(&inner.url())).await.unwrap();
    back.set_source(Source::server(&web.address())).await.unwrap();
    assert_eq!(outer.get("/a", "cdn-loop: other.example").await.body, "/a ");
    back.set_source(Source::server(&outer.url())).await.unwrap();
    assert_loops(&[&outer, &inner], "/b").await;
}

#[tokio::test]
async fn requests_that_have_passed_other_sites_wait_for_no_fetch_that_has_not() {
    let origin = MockOrigin::of("cache-control: max-age=60", "");
    let cache = EdgeCache::default();
    origin.pause();
    let chains = ["", "cdn-loop: aether-1", "cdn-loop: aether-1", "cdn-loop: other"];
    let visits = chains.map(|lines| crate::ask(&cache, &origin, crate::request("GET", "/", lines)));
    tokio::join!(join_all(visits), origin.resume_after(2));
    assert_eq!(origin.asked(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_without_a_site_ends_its_loops_too() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = proxy_to(&format!("http://{}", listener.local_addr().unwrap()));
    assert_loops(&[&Served::on(listener, server)], "/").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_health_check_that_reaches_its_own_site_fails() {
    let (one, _) = TestEdge::new("cdn looping checks", None).await;
    let served = Served::new(&one.edge).await;
    // The edge would answer the check itself, and well.
    let redirect = rule("/", |rule| rule.redirect = Some("https://other.test/".into()));
    one.edge.set_path_rule(redirect).await.unwrap();
    let source = Source::Servers { urls: vec![served.url()], health: Some("/health".into()) };
    one.edge.set_source(source).await.unwrap();
    until("the checks to fail", async || one.edge.all_servers_fail_checks()).await;
    assert!(one.edge.last_loop().is_some());
}
