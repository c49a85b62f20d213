//! `aether cdn`: serving a site while its node is repeatedly killed.

mod certificates;
mod readiness;
mod rules;
mod running;

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use axum::{Router, http::Uri};
use tokio::{net::TcpListener, task::JoinSet};

use crate::support::{Node, data, failure, http, output, stdout, until};

/// The number of times that the node is killed, unless `AETHER_KILLS` overrides it.
const KILLS: usize = 4;

/// Returns the content of a page: small for some paths, large for others.
fn page(path: &str) -> String {
    let times = if path.ends_with('0') { 40_000 } else { 10 };
    format!("{path}\n").repeat(times)
}

/// Starts an in-process web server, and returns its URL and request counter.
async fn origin(tasks: &mut JoinSet<()>) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it listens"));
    let asked = Arc::new(AtomicUsize::default());
    let counted = asked.clone();
    let answer = move |uri: Uri| async move {
        counted.fetch_add(1, Ordering::Relaxed);
        ([("cache-control", "max-age=3600"), ("surrogate-key", "all")], page(uri.path()))
    };
    tasks.spawn(async move {
        // The server stops with the test.
        let _ = axum::serve(listener, Router::new().fallback(answer)).await;
    });
    (url, asked)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_edge_comes_back_with_what_it_had() {
    let mut tasks = JoinSet::new();
    let (url, asked) = origin(&mut tasks).await;
    let home = tempfile::tempdir().unwrap();
    let settings = format!("[cdn]\nlisten = \"127.0.0.1:0\"\norigin = \"{url}\"\n");
    fs::write(home.path().join("site.toml"), settings).unwrap();
    let flags = ["--config", "site.toml"];
    let kills = std::env::var("AETHER_KILLS").map_or(KILLS, |kills| kills.parse().unwrap());
    let (mut node, http) = (Node::start_in(home, "a site", &flags).await, http());
    let get = async |site: &str, number: usize| {
        let path = format!("/{number}");
        let got = http.get(format!("{site}{path}")).send().await?;
        let is_hit = got.headers()["cache-status"].to_str().unwrap().contains("; hit");
        assert!(got.text().await? == page(&path), "{path} is torn");
        Ok::<bool, reqwest::Error>(is_hit)
    };
    let mut site = node.client.site(None).await.unwrap().url;
    for kill in 0..kills {
        for number in 0..40 {
            get(&site, number).await.unwrap();
        }
        // The latest responses may not be on disk yet, but those from before the last kill are.
        let before = asked.load(Ordering::Relaxed);
        let mut hits = 0;
        for number in 0..40 {
            hits += usize::from(get(&site, number).await.unwrap());
        }
        assert_eq!((hits, asked.load(Ordering::Relaxed)), (40, before), "after {kill} kills");
        // Kill the node while it is caching more pages.
        let storing = async {
            for number in 100 * (kill + 1).. {
                if get(&site, number).await.is_err() {
                    return;
                }
            }
        };
        let killed = async {
            tokio::time::sleep(std::time::Duration::from_millis(100 + 37 * kill as u64)).await;
            node.program.signal("KILL");
        };
        tokio::join!(storing, killed);
        let Node { program, home, .. } = node;
        drop(program);
        // The killed node left `api.json` behind, with its old API address.
        fs::remove_file(data(home.path()).join("api.json")).unwrap();
        node = Node::start_in(home, "a site", &flags).await;
        site = node.client.site(None).await.unwrap().url;
        let before = asked.load(Ordering::Relaxed);
        for number in 0..40 {
            get(&site, number).await.unwrap();
        }
        let missed = asked.load(Ordering::Relaxed) - before;
        assert!(missed < 5, "{missed} of 40 were lost by kill {kill}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_is_published_and_purged_by_commands() {
    let mut tasks = JoinSet::new();
    let (url, _) = origin(&mut tasks).await;
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("site.toml"), "[cdn]\nlisten = \"127.0.0.1:0\"\n").unwrap();
    fs::create_dir(home.path().join("www")).unwrap();
    fs::write(home.path().join("www/index.html"), "hello").unwrap();
    let node = Node::start_in(home, "commands", &["--config", "site.toml"]).await;
    let run = |arguments: &[&str]| output(&mut node.aether(arguments));
    let site = node.client.site(None).await.unwrap().url;
    let get = async |path: &str| {
        let got = http().get(format!("{site}{path}")).send().await.unwrap();
        got.text().await.unwrap()
    };
    assert!(stdout(&run(&["cdn", "status"])).contains("aether cdn publish"));
    let published = run(&["cdn", "publish", "www"]);
    assert!(stdout(&published).starts_with("applied by 1 of 1 edges"), "{published:?}");
    assert_eq!(get("/").await, "hello");
    assert!(stdout(&run(&["cdn", "origin", &url])).starts_with("applied by 1 of 1 edges"));
    assert_eq!(get("/a").await, page("/a"));
    let purged = stdout(&run(&["cdn", "purge", "--tag", "all"]));
    assert!(purged.ends_with("; 1 cached responses purged\n"), "{purged}");
    let status = stdout(&run(&["cdn", "status"]));
    assert!(status.contains(&url) && status.contains("0 of 2 requests"), "{status}");
    get("/caf%C3%A9").await;
    assert!(stdout(&run(&["cdn", "purge", "/café"])).ends_with("; 1 cached responses purged\n"));
    let again = run(&["cdn", "purge", "/café"]);
    assert!(String::from_utf8_lossy(&again.stderr).contains("no cached responses found for /café"));
    let wrong = failure(&run(&["cdn", "purge", "example.org/a"]), 1);
    assert!(wrong.contains("invalid path"), "{wrong}");
    assert!(
        stdout(&run(&["cdn", "rule", "/b", "no-store"])).starts_with("applied by 1 of 1 edges")
    );
    fs::write(node.home.path().join("pages"), "/a\n\n/b\n").unwrap();
    let warmed = run(&["cdn", "warm", "/c", "--from", "pages"]);
    assert_eq!(stdout(&warmed), "2 pages cached by 1 of 1 edges\n");
    assert!(String::from_utf8_lossy(&warmed.stderr).contains("could not cache /b"), "{warmed:?}");
    assert!(stdout(&run(&["cdn", "status"])).contains("rule       /b no-store\n"));
    assert!(
        failure(&run(&["cdn", "rule", "/b", "max-ago"]), 1).contains("invalid rule /b max-ago")
    );
    assert!(failure(&run(&["cdn", "warm", "a"]), 1).contains("expected a leading /"));
    let wrong = failure(&run(&["cdn", "origin", "nowhere"]), 1);
    assert!(wrong.contains("invalid address nowhere"), "{wrong}");
    let elsewhere = Node::start("commands elsewhere", &[]).await;
    let none = failure(&output(&mut elsewhere.aether(&["cdn", "status"])), 1);
    assert!(none.contains("aether cdn run"), "{none}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_serves_several_sites() {
    let mut tasks = JoinSet::new();
    let (url, _) = origin(&mut tasks).await;
    let home = tempfile::tempdir().unwrap();
    let settings = |hosts: &str| format!("[cdn]\nlisten = \"127.0.0.1:0\"\nhosts = [{hosts}]\n");
    fs::write(home.path().join("site.toml"), settings("")).unwrap();
    let flags = ["--config", "site.toml"];
    let node = Node::start_in(home, "several sites", &flags).await;
    assert!(output(&mut node.aether(&["space", "create", "blog"])).status.success());
    fs::write(node.home.path().join("site.toml"), settings("\"Blog.example=blog\"")).unwrap();
    let Node { program, home, .. } = node;
    drop(program);
    fs::remove_file(data(home.path()).join("api.json")).unwrap();
    let node = Node::start_in(home, "several sites", &flags).await;
    let of_blog = ["cdn", "origin", &url, "--host", "blog.example"];
    assert!(stdout(&output(&mut node.aether(&of_blog))).starts_with("applied by 1 of 1 edges"));
    let site = node.client.site(None).await.unwrap();
    assert_eq!((site.source, &site.hosts[..]), (None, &["blog.example".to_owned()][..]));
    let get = async |host: &str| {
        let got = http().get(format!("{}/a", site.url)).header("host", host).send().await.unwrap();
        (got.status().as_u16(), got.text().await.unwrap())
    };
    assert_eq!(get("blog.example").await, (200, page("/a")));
    assert_eq!(get("other.example").await.0, 502, "the first has no source yet");
    // Purging the first site leaves the blog's cache intact.
    let purged = output(&mut node.aether(&["cdn", "purge", "--all"]));
    assert!(stdout(&purged).ends_with("; 0 cached responses purged\n"), "{purged:?}");
    let none = failure(&output(&mut node.aether(&["cdn", "status", "--host", "nowhere"])), 1);
    assert!(none.contains("cdn.hosts"), "{none}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_is_served_by_tls() {
    let home = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::write(home.path().join("cert.pem"), made.cert.pem()).unwrap();
    fs::write(home.path().join("key.pem"), made.key_pair.serialize_pem()).unwrap();
    let settings = "[cdn]\nlisten = \"127.0.0.1:0\"\ncertificate = \"cert.pem\"\n\
                    key = \"key.pem\"\nhsts = \"1d\"\n";
    fs::write(home.path().join("site.toml"), settings).unwrap();
    let node = Node::start_in(home, "by tls", &["--config", "site.toml"]).await;
    let site = node.client.site(None).await.unwrap().url.replace("127.0.0.1", "localhost");
    assert!(site.starts_with("https://"), "{site}");
    let root = reqwest::Certificate::from_pem(made.cert.pem().as_bytes()).unwrap();
    let http = reqwest::Client::builder().no_proxy().tls_certs_only([root]).build().unwrap();
    let answer = http.get(&site).send().await.unwrap();
    assert_eq!(answer.status().as_u16(), 502, "it has no source yet");
    assert!(answer.headers().contains_key("cache-status"));
    assert_eq!(answer.headers()["strict-transport-security"], "max-age=86400");
    let metrics = crate::support::http().get(format!("{}/metrics", node.client.url()));
    let metrics = metrics.send().await.unwrap().text().await.unwrap();
    assert!(metrics.contains("aether_cdn_misses_total 1"), "{metrics}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: trusts by SSL_CERT_FILE")]
async fn an_origin_with_a_trusted_certificate_is_asked_by_http_2() {
    let mut tasks = JoinSet::new();
    let (url, _) = origin(&mut tasks).await;
    let (home, flags) = (tempfile::tempdir().unwrap(), ["--config", "site.toml"]);
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::write(home.path().join("cert.pem"), made.cert.pem()).unwrap();
    fs::write(home.path().join("key.pem"), made.key_pair.serialize_pem()).unwrap();
    let settings = |url: &str| format!("[cdn]\nlisten = \"127.0.0.1:0\"\norigin = \"{url}\"\n");
    let more = "certificate = \"cert.pem\"\nkey = \"key.pem\"\n\
                access_log = \"access\"\naccess_log_format = \"json\"\n";
    fs::write(home.path().join("site.toml"), settings(&url) + more).unwrap();
    let inner = Node::start_in(home, "an origin by tls", &flags).await;
    let url = inner.client.site(None).await.unwrap().url.replace("127.0.0.1", "localhost");

    for (is_trusted, status) in [(false, 502), (true, 200)] {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("site.toml"), settings(&url)).unwrap();
        let mut command = crate::support::aether(home.path());
        command.envs(is_trusted.then(|| ("SSL_CERT_FILE", inner.home.path().join("cert.pem"))));
        let outer = Node::start_by(command, home, "before an origin by tls", &flags).await;
        let get = http().get(format!("{}/a", outer.client.site(None).await.unwrap().url));
        assert_eq!(get.header("user-agent", "\"}").send().await.unwrap().status(), status);
    }
    let read = || fs::read_to_string(inner.home.path().join("access")).unwrap();
    until("the line", || async { read().ends_with('\n') }).await;
    let line: serde_json::Value = serde_json::from_str(read().lines().next().unwrap()).unwrap();
    assert!(line["protocol"] == "HTTP/2.0" && line["user_agent"] == "\"}", "{line}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_sees_what_is_asked_and_stored_and_can_close_a_site() {
    let mut tasks = JoinSet::new();
    let (url, _) = origin(&mut tasks).await;
    let home = tempfile::tempdir().unwrap();
    let settings = format!(
        "[cdn]\nlisten = \"127.0.0.1:0\"\nhosts = [\"a.example={url}\"]\naccess_log = \"access\"\n"
    );
    fs::write(home.path().join("site.toml"), settings).unwrap();
    let node = Node::start_in(home, "operated", &["--config", "site.toml"]).await;
    let run = |arguments: &[&str]| stdout(&output(&mut node.aether(arguments)));
    let site = node.client.site(None).await.unwrap().url;
    let get = async |path: &str| {
        let get = http().get(format!("{site}{path}")).header("host", "a.example");
        let response = get.header("user-agent", "a \"b\"").send().await.unwrap();
        let status = response.status().as_u16();
        // The log counts the bytes that were sent before the client left.
        response.bytes().await.unwrap();
        status
    };
    run(&["cdn", "rule", "/own/", "private", "--host", "a.example"]);
    assert_eq!((get("/a?b").await, get("/own/a?token").await), (200, 200));
    let stored = run(&["cdn", "explain", "http://a.example/a?b"]);
    assert!(stored.contains("(cache-control: max-age=3600), for visitors"), "{stored}");
    let refused = run(&["cdn", "explain", "http://a.example/own/a?token"]);
    assert!(
        refused.starts_with("rule /own/ private") && refused.contains("not cached"),
        "{refused}"
    );
    assert!(run(&["cdn", "status", "--host", "a.example"]).contains("uncached   /own/a: "));

    run(&["cdn", "maintenance", "--host", "a.example"]);
    assert_eq!(get("/a?b").await, 503);
    assert!(run(&["cdn", "status", "--host", "a.example"]).contains("for maintenance"));
    run(&["cdn", "maintenance", "--off", "--host", "a.example"]);
    assert_eq!(get("/a?b").await, 200);

    let read = || fs::read_to_string(node.home.path().join("access")).unwrap();
    until("four lines", || async { read().lines().count() >= 4 }).await;
    let line = r#" +0000] "GET /a?b HTTP/1.1" 200 30 "-" "a \"b\"" "aether; fwd=uri-miss; "#;
    assert!(read().starts_with("127.0.0.1 - - [") && read().contains(line), "{}", read());
}
