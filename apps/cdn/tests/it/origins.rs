//! Sites that have several servers, and servers that have several sites.

use std::{
    num::NonZeroU32,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_cdn::{Body, EdgeCache, Failure, Origin as _, Server, Upstream, Upstreams};
use futures::future::join_all;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::web::Web;

/// Starts a server that returns `status` for every request.
async fn web(status: u16) -> Web {
    Web::new(move |request| {
        let text = format!("{status} {}", request.uri());
        Response::builder().status(status).body(text.into()).unwrap()
    })
    .await
}

fn servers(urls: &[String], timeout: Duration, health: Option<&str>) -> Upstreams {
    Upstreams::new(urls, timeout, health).unwrap()
}

async fn ask(servers: &Upstreams, method: &str) -> Result<(u16, String), Failure> {
    let request = Request::builder().method(method).uri("/a").body(Body::empty()).unwrap();
    let response = servers.fetch(request).await?;
    let status = response.status().as_u16();
    let text = response.into_body().collect().await?.to_bytes();
    Ok((status, String::from_utf8(text.to_vec()).unwrap()))
}

/// Returns a URL on which nothing listens.
async fn nowhere() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    format!("http://{}", listener.local_addr().unwrap())
}

const LONG: Duration = Duration::from_secs(60);

#[tokio::test]
async fn nobody_notices_a_server_that_is_down() {
    let one = web(200).await;
    let two = web(200).await;
    let both = servers(&[one.address(), nowhere().await, two.address()], LONG, None);
    for _ in 0..10 {
        let all = join_all((0..20).map(|_| ask(&both, "GET"))).await;
        assert!(all.into_iter().all(|answer| answer.unwrap() == (200, "200 /a".into())));
    }
    assert!(one.asked() > 20 && two.asked() > 20, "{} and {}", one.asked(), two.asked());
    let statuses = both.standings().into_iter();
    let known = statuses.map(|one| (one.is_asked, one.latency.is_some()));
    assert_eq!(known.collect::<Vec<_>>(), [(true, true), (false, false), (true, true)]);
}

#[tokio::test]
async fn a_server_that_says_503_may_be_alone_with_that() {
    let broken = web(503).await;
    let well = web(200).await;
    let both = servers(&[broken.address(), well.address()], LONG, None);
    for _ in 0..20 {
        assert_eq!(ask(&both, "GET").await.unwrap().0, 200);
    }
    // A request with possible side effects isn't retried.
    let mut said = Vec::new();
    while !(said.contains(&200) && said.contains(&503)) {
        let before = broken.asked() + well.asked();
        said.push(ask(&both, "POST").await.unwrap().0);
        assert_eq!(broken.asked() + well.asked(), before + 1);
    }
    let alone = servers(&[broken.address(), broken.address()], LONG, None);
    assert_eq!(ask(&alone, "GET").await.unwrap(), (503, "503 /a".into()), "its own words");
}

#[tokio::test]
async fn what_may_have_been_done_is_not_done_again() {
    let rude = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", rude.local_addr().unwrap());
    let heard = Arc::new(AtomicUsize::default());
    let mut tasks = JoinSet::new();
    let counted = heard.clone();
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (mut stream, _) = rude.accept().await.unwrap();
            let counted = counted.clone();
            connections.spawn(async move {
                // Receive the request, then disconnect.
                if stream.read_u8().await.is_ok() {
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    });
    let well = web(200).await;
    let both = servers(&[url, well.address()], LONG, None);
    let asked = || heard.load(Ordering::Relaxed) + well.asked();
    loop {
        let before = asked();
        let answer = ask(&both, "POST").await;
        assert_eq!(asked(), before + 1);
        if answer.is_err() {
            break;
        }
    }
    assert_eq!(ask(&both, "GET").await.unwrap().0, 200);
}

/// Serves requests, but closes a connection when a request arrives after it has been idle for a
/// second.
async fn serve_until_idle(mut stream: TcpStream) {
    let mut head: Vec<u8> = Vec::new();
    loop {
        let next = tokio::time::timeout(Duration::from_secs(1), stream.read_u8());
        match next.await {
            Ok(Ok(byte)) => head.push(byte),
            Ok(Err(_)) => return,
            // Receive the next request, then disconnect.
            Err(_) => return drop(stream.read_u8().await),
        }
        if head.ends_with(b"\r\n\r\n") {
            head.clear();
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        }
    }
}

#[tokio::test]
async fn nothing_is_lost_on_a_connection_that_ends() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            connections.spawn(serve_until_idle(listener.accept().await.unwrap().0));
        }
    });
    let alone = servers(&[url], LONG, None);
    for method in ["GET", "POST"] {
        for _ in 0..2 {
            assert_eq!(ask(&alone, method).await.unwrap().0, 200, "{method}");
            tokio::time::sleep(Duration::from_millis(1500)).await;
        }
    }
}

#[tokio::test]
async fn clients_hear_when_to_come_again_if_no_server_can_be_asked() {
    let nobody = servers(&[nowhere().await, nowhere().await], LONG, None);
    let cache = EdgeCache::default();
    let get = async |number: usize| {
        let request = Request::get(format!("/{number}")).header("host", "a").body(Body::empty());
        cache.answer(request.unwrap(), &nobody).await
    };
    let spared = loop {
        let answers = join_all((0..20).map(get)).await;
        if let Some(spared) = answers.into_iter().find(|answer| answer.status() == 503) {
            break spared;
        }
    };
    assert!(spared.headers().contains_key("retry-after"));
}

#[tokio::test]
async fn another_is_asked_when_one_does_not_begin_to_answer() {
    let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let well = web(200).await;
    let mute = format!("http://{}", mute.local_addr().unwrap());
    let both = servers(&[mute.clone(), well.address()], Duration::from_secs(4), None);
    let all = join_all((0..20).map(|_| ask(&both, "GET"))).await;
    assert!(all.into_iter().all(|answer| answer.unwrap().0 == 200));
    let alone = servers(&[mute.clone(), mute], Duration::from_millis(200), None);
    assert!(ask(&alone, "GET").await.is_err());
}

#[tokio::test]
async fn who_is_not_well_gets_nothing() {
    let sick = Web::new(|request| {
        let status = if request.uri().path() == "/health" { 500 } else { 200 };
        Response::builder().status(status).body("sick".to_owned().into()).unwrap()
    });
    let sick = sick.await;
    let well = web(200).await;
    let both = servers(&[sick.address(), well.address()], LONG, Some("/health"));
    loop {
        let all = join_all((0..20).map(|_| ask(&both, "GET"))).await;
        if all.into_iter().all(|answer| answer.unwrap().1 == "200 /a") {
            break;
        }
    }
    let nobody = servers(&[sick.address(), sick.address()], LONG, Some("/health"));
    let before = sick.asked();
    while sick.asked() < before + 4 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for _ in 0..20 {
        assert_eq!(ask(&nobody, "GET").await.unwrap().1, "sick", "there is nobody else");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn bad_addresses_are_reported() {
    let error_of = |urls: &[&str], health| {
        let urls: Vec<String> = urls.iter().map(|url| (*url).to_owned()).collect();
        Upstreams::new(&urls, LONG, health).unwrap_err().to_string()
    };
    assert!(error_of(&[], None).contains("at least one"));
    assert!(error_of(&["http://a", "a b"], None).starts_with("invalid address a b:"));
    assert!(error_of(&["http://a"], Some("health")).contains("such as /health"));
}

/// Starts a server for two sites, with an optional per-client limit on requests per second.
async fn two_sites(rate: Option<u32>) -> (std::net::SocketAddr, Vec<Web>, JoinSet<()>) {
    let webs = vec![web(200).await, web(404).await];
    let upstreams = webs.iter().map(|web| Upstream::new(&web.address(), LONG).unwrap());
    let [first, second] = upstreams.collect::<Vec<_>>().try_into().unwrap();
    let host = first.host();
    let other = second.host();
    let mut server = Server::new(EdgeCache::default(), first, host);
    server = server.site("Other.example", second, other);
    if let Some(rate) = rate {
        server = server.rate(NonZeroU32::new(rate).unwrap());
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { server.run(listener).await.unwrap() });
    (at, webs, tasks)
}

async fn head(at: std::net::SocketAddr, host: &str) -> String {
    let mut stream = TcpStream::connect(at).await.unwrap();
    let asked = format!("GET / HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
    stream.write_all(asked.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn the_host_says_which_site_is_meant() {
    let (at, _webs, _tasks) = two_sites(None).await;
    for (host, status) in [("other.example", 404), ("OTHER.EXAMPLE:8080", 404), ("any", 200)] {
        let answer = head(at, host).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{host}: {answer}");
    }
}

#[tokio::test]
async fn who_asks_too_often_has_to_wait() {
    let (at, _webs, _tasks) = two_sites(Some(1)).await;
    assert!(head(at, "any").await.starts_with("HTTP/1.1 200"));
    let refused = loop {
        let answer = head(at, "any").await;
        if !answer.starts_with("HTTP/1.1 200") {
            break answer;
        }
    };
    assert!(refused.starts_with("HTTP/1.1 429") && refused.contains("retry-after: 1\r\n"));
}
