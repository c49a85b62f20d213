//! Whether an edge is able to serve, and what DNS, health checks and draining make of it.

use std::{
    fs,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use aether_cdn::{
    DnsRecord, EdgeError, EdgeState, Obstacle, PathRule, Purge, Scope, Source,
    hosting::{CertificateFiles, Site},
};
use hickory_proto::{op::ResponseCode, rr::RecordType};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use tempfile::NamedTempFile;
use tokio::{net::TcpSocket, time::timeout};

use crate::{
    hosted::{Hosted, NAME, node, settings},
    response, until,
    web::Web,
};

const PURGE_ALL: Purge = Purge { scope: Scope::All, is_soft: false };

async fn origin(text: &'static str) -> Web {
    Web::new(move |_| response(200, "cache-control: max-age=3600", text)).await
}

fn shop(origin: &Web) -> Site {
    Site::named("shop").source(Source::server(&origin.address()))
}

/// Returns the URL of a port that refuses connections for as long as the socket is held.
fn closed_port() -> (String, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    (format!("http://{}", socket.local_addr().unwrap()), socket)
}

fn certificate(names: &[&str], last_year: i32) -> NamedTempFile {
    let key = KeyPair::generate().unwrap();
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let mut params = CertificateParams::new(names).unwrap();
    params.not_after = date_time_ymd(last_year, 1, 1);
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, params.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();
    file
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_name_of_a_further_site_leads_only_to_the_edges_that_have_that_site() {
    const BELOW_WILDCARD: &str = "docs.shop.example";
    const NAMED_AT_SECOND: &str = "docs.example";
    const UNRELATED: &str = "blog.example";
    let web = origin("shop").await;
    let docs_origin = origin("docs").await;
    let docs = Site::named("docs").source(Source::server(&docs_origin.address()));
    let with_wildcard = |site, number| {
        let (mut sites, options) = settings(site, number);
        sites.dns_names.push(format!("*.{NAME}"));
        (sites, options)
    };
    let (mut sites, options) = with_wildcard(shop(&web), 1);
    for name in [BELOW_WILDCARD, NAMED_AT_SECOND, UNRELATED] {
        sites = sites.host(name, docs.clone());
    }
    let first = Hosted::start(node("cdn further"), (sites, options)).await;
    let (mut sites, options) = with_wildcard(first.site().await, 2);
    sites.dns_names.push(NAMED_AT_SECOND.to_owned());
    let second = Hosted::start(node("cdn further"), (sites.clone(), options)).await;

    let all_name = async |name, expected: &[u8]| {
        first.named(name).await == expected && second.named(name).await == expected
    };
    for name in [BELOW_WILDCARD, NAMED_AT_SECOND] {
        until("only the first edge", async || all_name(name, &[1]).await).await;
    }
    until("both edges", async || all_name("www.shop.example", &[1, 2]).await).await;
    let unserved = |edge: &Hosted| Vec::from_iter(edge.edge().roster().remove(0).unserved);
    let wrong = [NAMED_AT_SECOND, BELOW_WILDCARD].map(|name| (name.into(), Obstacle::OtherSite));
    assert_eq!((unserved(&first), unserved(&second)), (vec![], wrong.to_vec()));

    let docs = Site::existing(first.host.site(UNRELATED).unwrap().ticket().await.unwrap());
    let sites = sites.host(BELOW_WILDCARD, docs.clone()).host(NAMED_AT_SECOND, docs);
    second.host.reload(&sites).await.unwrap();
    until("both edges", async || all_name(BELOW_WILDCARD, &[1, 2]).await).await;
    assert_eq!(unserved(&second), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_name_leads_only_to_the_edges_that_have_its_certificate() {
    const IMAGES: &str = "img.shop.example";
    let web = origin("shop").await;
    let start = async |site, number, file: Option<&NamedTempFile>| {
        let (mut sites, mut options) = settings(site, number);
        sites.dns_names.push(IMAGES.to_owned());
        options.certificate = file.map(|file| CertificateFiles::new(file.path(), file.path()));
        Hosted::start(node("cdn certified"), (sites, options)).await
    };
    let files = [
        certificate(&[NAME, IMAGES], 4000),
        certificate(&[NAME], 4000),
        certificate(&[NAME], 2001),
    ];
    let whole = start(shop(&web), 1, Some(&files[0])).await;
    let partial = start(whole.site().await, 2, Some(&files[1])).await;
    let expired = start(whole.site().await, 3, Some(&files[2])).await;
    let plain = start(whole.site().await, 4, None).await;
    for edge in [&whole, &partial, &expired, &plain] {
        let is_right = async || {
            edge.edge().edges().await == 4
                && edge.named(NAME).await == [1, 2]
                && edge.named(IMAGES).await == [1]
        };
        until("the answers", is_right).await;
    }
    assert_eq!(whole.host.unready(), None);
    for edge in [&partial, &expired, &plain] {
        let unready = edge.host.unready().unwrap();
        assert_eq!((unready.obstacle, unready.is_replaceable), (Obstacle::NoCertificate, true));
        assert_eq!(edge.edge().needed_for(), [""; 0]);
    }
    assert_eq!(whole.view_of(&expired).unwrap().state, EdgeState::Unable);
    let needed = whole.edge().needed_for();
    assert!(
        matches!(&needed[..], [one] if one.contains(IMAGES)),
        "{needed:?} {:?}",
        whole.edge().roster()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_origin_that_is_down_is_noticed_without_visitors_and_then_all_edges_are_named() {
    let web = origin("shop").await;
    let (mut sites, options) = settings(shop(&web), 1);
    sites.location.networks.push("10.0.0.0/8".parse().unwrap());
    let near = Hosted::start(node("cdn origins"), (sites, options)).await;
    let far = near.join(node("cdn origins"), 2).await;
    until("the near edge", async || far.named(NAME).await == [1]).await;

    let (closed, _socket) = closed_port();
    let broken = Web::new(|_| response(500, "", "")).await;
    let mut rule = PathRule::new("/api/");
    rule.origin = Some(closed.clone());
    let failing = Source::Servers { urls: vec![broken.address()], health: Some("/up".to_owned()) };
    let one_of_two = Source::Servers { urls: vec![closed.clone(), web.address()], health: None };
    for (source, rule, obstacle) in [
        (Source::server(&closed), PathRule::new("/api/"), Obstacle::OriginDown),
        (failing, PathRule::new("/api/"), Obstacle::OriginDown),
        (one_of_two.clone(), rule, Obstacle::RuleOriginDown),
    ] {
        near.edge().set_source(source).await.unwrap();
        near.edge().set_path_rule(rule).await.unwrap();
        let is_known = async || {
            let roster = far.edge().roster();
            roster.iter().all(|edge| edge.obstacles == [obstacle])
                && far.named(NAME).await == [1, 2]
        };
        until("all to be unable", is_known).await;
        assert!(far.host.unready().is_some_and(|unready| !unready.is_replaceable));

        near.edge().set_source(one_of_two.clone()).await.unwrap();
        near.edge().set_path_rule(PathRule::new("/api/")).await.unwrap();
        let is_over = async || far.host.unready().is_none() && far.named(NAME).await == [1];
        until("all to be able", is_over).await;
    }
    assert_eq!(web.asked(), 0, "a check costs the origin no request");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_origin_that_hangs_is_noticed_although_its_visitors_give_up() {
    let (url, socket) = closed_port();
    let _never_accepting = socket.listen(1024).unwrap();
    let site = Site::named("shop").source(Source::server(&url));
    let edge = Hosted::start(node("cdn hangs"), settings(site, 1)).await;
    let _other = edge.join(node("cdn hangs"), 2).await;
    assert_eq!(edge.obstacles(), []);

    let visits = AtomicU32::new(0);
    let is_noticed = async || {
        let path = format!("/{}", visits.fetch_add(1, Ordering::Relaxed));
        assert!(timeout(Duration::from_secs(1), edge.get(&path)).await.is_err());
        edge.obstacles() == [Obstacle::OriginDown]
    };
    until("the origin to count as down", is_noticed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_edge_neither_serves_nor_changes_the_site_until_it_has_heard_from_it() {
    let old = origin("old").await;
    let new = origin("new").await;
    let first = Hosted::start(node("cdn empty"), settings(shop(&old), 1)).await;
    let ticket = first.site().await.source(Source::server(&old.address()));
    let second = first.join(node("cdn empty"), 2).await;
    second.edge().set_source(Source::server(&new.address())).await.unwrap();
    first.kill().await;

    let start = |number| Hosted::start(node("cdn empty"), settings(ticket.clone(), number));
    let (wiped, other) = tokio::join!(start(1), start(3));
    // Two empty edges that meet have nothing to tell each other.
    wiped.node.dial_all(other.node.addresses().await.unwrap()).await.unwrap();
    wiped.meet(&other).await;
    assert_eq!(wiped.obstacles(), [Obstacle::NoSettings]);
    assert_eq!(wiped.host.unready().unwrap().obstacle, Obstacle::NoSettings);
    assert!(wiped.get("/").await.0 >= 500);
    for kind in [RecordType::A, RecordType::MX] {
        assert_eq!(wiped.ask(NAME, kind).await.metadata.response_code, ResponseCode::ServFail);
    }
    assert!(matches!(wiped.edge().purge(PURGE_ALL).await, Err(EdgeError::NoSettings)));

    wiped.node.dial_all(second.node.addresses().await.unwrap()).await.unwrap();
    until("all to serve", async || wiped.named(NAME).await == [1, 2, 3]).await;
    for edge in [&wiped, &other, &second] {
        assert_eq!(edge.get("/").await.1, "new");
    }
    assert_eq!(old.asked(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_joins_gives_its_origin_to_a_site_that_has_none() {
    let web = origin("shop").await;
    let first = Hosted::start(node("cdn sourceless"), settings(Site::named("shop"), 1)).await;
    assert_eq!((first.obstacles(), first.host.unready()), (vec![Obstacle::NoSource], None));
    let site = first.site().await.source(Source::server(&web.address()));
    let _second = Hosted::start(node("cdn sourceless"), settings(site, 2)).await;
    until("the origin", async || first.get("/").await.1 == "shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_edge_of_a_cluster_undoes_no_source() {
    let configured = origin("configured").await;
    let kept = origin("kept").await;
    let start = async |web: &Web, number| {
        let (sites, mut options) = settings(shop(web), number);
        options.cluster_secret = Some([7; 32]);
        Hosted::start(node("cdn cluster"), (sites, options)).await
    };
    for is_set_by_hand in [true, false] {
        let first = start(if is_set_by_hand { &configured } else { &kept }, 1).await;
        if is_set_by_hand {
            first.edge().set_source(Source::server(&kept.address())).await.unwrap();
        }
        let empty = start(&configured, 2).await;
        assert_eq!(empty.get("/").await.1, "configured");
        empty.node.dial_all(first.node.addresses().await.unwrap()).await.unwrap();
        until("the site's source", async || empty.get("/").await.1 == "kept").await;
        first.meet(&empty).await;
        until("one site", async || first.edge().purge(PURGE_ALL).await.unwrap().done == 2).await;
        assert_eq!(first.get("/").await.1, "kept");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ticket_outlives_its_edge() {
    let web = origin("shop").await;
    let first = Hosted::start(node("cdn tickets"), settings(shop(&web), 1)).await;
    let _second = first.join(node("cdn tickets"), 2).await;
    until("the mesh", async || first.node.members().await.unwrap().len() == 1).await;
    let site = first.site().await;
    first.kill().await;
    let wiped = Hosted::start(node("cdn tickets"), settings(site, 1)).await;
    until("the site", async || wiped.get("/").await.1 == "shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_cannot_read_the_settings_is_left_out_until_it_can() {
    let old = origin("old").await;
    let new = origin("new").await;
    let first = Hosted::start(node("cdn errors"), settings(shop(&old), 1)).await;
    let second = first.join(node("cdn errors"), 2).await;
    let space = second.spaces.find("shop").await.unwrap();
    second.spaces.close(space).await.unwrap();
    until("it to be left out", async || first.named(NAME).await == [1]).await;
    assert_eq!(second.obstacles(), [Obstacle::Behind]);
    first.edge().set_source(Source::server(&new.address())).await.unwrap();

    let _space = second.spaces.open_again(space).await.unwrap();
    until("it to follow again", async || second.get("/").await.1 == "new").await;
    until("it to be named", async || first.named(NAME).await == [1, 2]).await;
    second.edge().purge(PURGE_ALL).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_with_a_full_disk_names_those_that_join() {
    let web = origin("shop").await;
    let first = Hosted::start(node("cdn full"), settings(shop(&web), 1)).await;
    first.node.store().simulate_full_disk(true);
    let second = first.join(node("cdn full"), 2).await;
    let third = second.join(node("cdn full"), 3).await;
    for edge in [&first, &second, &third] {
        until("all to be named", async || edge.named(NAME).await == [1, 2, 3]).await;
    }
    first.node.store().simulate_full_disk(false);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_restarts_alone_still_misses_the_others() {
    let web = origin("shop").await;
    let data = tempfile::tempdir().unwrap();
    let start = || Hosted::start(node("cdn recall").data(data.path()), settings(shop(&web), 1));
    let first = start().await;
    let second = first.join(node("cdn recall"), 2).await;
    let known = first.node.store().keyspace("cdn-edges").unwrap();
    let host = first.edge().host();
    until("the row", async || known.get(host.as_bytes()).unwrap().is_some()).await;
    drop(known);
    first.kill().await;
    second.kill().await;
    let first = start().await;
    assert!(first.edge().needed_for()[0].contains("doesn't answer"));
    let receipt = first.edge().purge(PURGE_ALL).await.unwrap();
    assert_eq!((receipt.done, receipt.edges), (1, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_site_under_one_name_is_noticed() {
    let web = origin("shop").await;
    let first = Hosted::start(node("cdn rivals"), settings(shop(&web), 1)).await;
    let seeds = first.node.addresses().await.unwrap();
    let second = Hosted::start(node("cdn rivals").seeds(seeds), settings(shop(&web), 2)).await;
    let rival = Some((first.node.id(), NAME.to_owned()));
    until("the rival", async || second.edge().rival().await == rival).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fixed_records_are_served_by_every_edge_and_by_a_partners() {
    let web = origin("shop").await;
    let first = Hosted::start(node("cdn records"), settings(shop(&web), 1)).await;
    let record = |value| DnsRecord::new(NAME, "MX", value).unwrap();
    first.edge().add_dns_record(record("10 a.mail.example")).await.unwrap();
    let second = first.join(node("cdn records"), 2).await;
    let ticket = Site::existing(first.edge().invite("acme").await.unwrap().to_string());
    let partner = Hosted::start(node("cdn records"), settings(ticket, 3)).await;
    let all_serve = async |expected: &[&str]| {
        for edge in [&first, &second, &partner] {
            let serves = async || {
                let answers = edge.ask(NAME, RecordType::MX).await.answers;
                let mut served: Vec<_> = answers.iter().map(|one| one.data.to_string()).collect();
                served.sort();
                served == expected
            };
            until("the records", serves).await;
        }
    };
    second.edge().add_dns_record(record("20 b.mail.example")).await.unwrap();
    all_serve(&["10 a.mail.example.", "20 b.mail.example."]).await;
    let edge = first.edge();
    edge.remove_dns_records("Shop.Example.", "mx", Some("10 A.mail.example.")).await.unwrap();
    all_serve(&["20 b.mail.example."]).await;
    edge.remove_dns_records(NAME, "MX", None).await.unwrap();
    all_serve(&[]).await;
    assert!(edge.remove_dns_records(NAME, "MX", None).await.is_err());
    assert!(edge.add_dns_record(DnsRecord::new(NAME, "A", "192.0.2.9").unwrap()).await.is_err());
}
