//! Rules by host, cookie and client address; blocks, rates, redirects and fallback pages.

use aether_cdn::{Edge, PathRule, RuleOutcome, Server, Source, Visit};

use crate::{
    MockOrigin,
    edges::{TestEdge, page, three},
    response,
    served::{Served, list, rule},
    until,
    web::Web,
};

/// Ways to write `/admin/users` that some server takes for it.
const SPELLINGS: [&str; 18] = [
    "/admin/users",
    "/admin/users?a",
    "/%61dmin/users",
    "/%2561dmin/users",
    "/ADMIN/Users",
    "//admin//users",
    "/./admin/%2e/users",
    "/admin%2Fusers",
    "/admin%5cusers",
    "/admin./users%20",
    "/admin;a=b/users",
    "/;a%2fb/admin/users",
    "/a/../admin/users",
    "/a/%2e%2E/admin/users",
    "/a/..;/admin/users",
    "/admin/a%2fb/../users",
    "/admin/users/",
    "http://shop.test/admin/users",
];

/// Starts an edge whose origin answers with the client's address.
async fn site(mesh: &str, rules: Vec<PathRule>) -> (TestEdge, Edge, Served) {
    let (one, _) = TestEdge::new(mesh, None).await;
    let edge = one.edge.with_origin(MockOrigin::new(|request| {
        let client = request.headers()["x-real-ip"].to_str().unwrap();
        Ok(response(200, "cache-control: max-age=600", client))
    }));
    for rule in rules {
        edge.set_path_rule(rule).await.unwrap();
    }
    let served = Served::new(&edge).await;
    (one, edge, served)
}

fn redirect(pattern: &str, target: &str) -> PathRule {
    rule(pattern, |rule| rule.redirect = Some(target.to_owned()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_spelling_gets_past_an_allow_list() {
    let (_one, edge, served) = site("cdn allow list", Vec::new()).await;
    for pattern in ["/admin/", "/admin/users", "/admin/*s", "*/users"] {
        let mut office = rule(pattern, |rule| rule.conditions.not_clients = list("192.0.2.0/24"));
        office.blocks = true;
        edge.set_path_rule(office.clone()).await.unwrap();
        for path in SPELLINGS {
            for (client, status) in [
                ("192.0.2.7", 200),
                ("::ffff:192.0.2.7", 200),
                ("192.0.3.7", 403),
                ("192.0.2.7, 192.0.3.7", 403),
            ] {
                let reply = served.get(path, &format!("x-forwarded-for: {client}")).await;
                assert_eq!(reply.status, status, "{pattern} {path} {client}");
            }
        }
        assert_eq!(served.get("/administration", "").await.status, 200);
        let direct = Served::of(Server::new(edge.cache().clone(), edge.clone(), edge.host())).await;
        assert_eq!(direct.get("/admin/users", "x-forwarded-for: 192.0.2.7").await.status, 403);
        office.blocks = false;
        edge.set_path_rule(office).await.unwrap();
        assert_eq!(served.get("/admin/users", "").await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_spelling_hides_a_host_a_cookie_or_an_address() {
    let mut rules = vec![rule("/", |rule| rule.blocks = true); 3];
    rules[0].conditions.hosts = list("*.Old.test.");
    rules[1].conditions.cookies = list("bot_*=yes");
    rules[2].conditions.clients = list("::ffff:198.51.100.0/120");
    let (_one, edge, served) = site("cdn conditions", rules).await;
    let unforwarded =
        Served::of(Server::new(edge.cache().clone(), edge.clone(), edge.host())).await;
    for host in ["a.old.test", "A.OLD.test:8080", "a.old.test.", "a.old.test.:80", "u@a.old.test"] {
        for server in [&served, &unforwarded] {
            assert_eq!(server.get("/", &format!("host: {host}")).await.status, 403, "{host}");
        }
    }
    assert_eq!(served.get("http://a.old.test/", "").await.status, 403);
    for lines in [
        "cookie: a=é;bot_1=yes",
        "cookie: a=b\ncookie:  bot_=\"yes\" ",
        "x-forwarded-for: 198.51.100.9",
    ] {
        assert_eq!(served.get("/", lines).await.status, 403, "{lines}");
    }
    for lines in
        ["host: old.test", "cookie: bot_1=no; a=bot_1=yes", "x-forwarded-for: 198.51.101.9"]
    {
        assert_eq!(served.get("/", lines).await.status, 200, "{lines}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rate_counts_each_client_for_all_spellings_of_its_path() {
    let mut limited =
        rule("/admin/users", |rule| rule.rate = Some(format!("{}/7d", SPELLINGS.len())));
    limited.conditions.methods = list("post");
    let (_one, edge, served) = site("cdn rates", vec![limited]).await;
    let post = async |path: &str, client: &str| {
        served.send(&format!("POST {path}"), &format!("x-forwarded-for: {client}")).await
    };
    for path in SPELLINGS {
        assert_eq!(post(path, "192.0.2.1").await.status, 200);
    }
    edge.set_rule("/other", Some("no-store")).await.unwrap();
    let refused = post("/admin/users", "::ffff:192.0.2.1").await;
    assert!(refused.status == 429 && refused.header("retry-after").is_some());
    assert_eq!(post("/admin/users", "192.0.2.2").await.status, 200);
    assert_eq!(post("/shop", "192.0.2.1").await.status, 200);
    assert_eq!(served.get("/admin/users", "x-forwarded-for: 192.0.2.1").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conditional_rule_neither_stores_nor_serves_what_others_get() {
    let echo = |name: &'static str| {
        Web::new(move |request| {
            let who = request.headers()["x-who"].to_str().unwrap();
            response(200, "cache-control: max-age=600", &format!("{name} {who}"))
        })
    };
    let [web, canary] = [echo("web").await, echo("canary").await];
    let edges = three("cdn partitions", Source::server(&web.address())).await;
    let served = [Served::new(&edges[0].edge).await, Served::new(&edges[1].edge).await];
    let mut rules = [
        rule("/", |rule| rule.bypasses_cache = true),
        rule("/", |rule| rule.control = Some("no-store".into())),
        rule("/", |rule| rule.origin = Some(canary.address())),
        rule("/news/", |rule| rule.control = Some("max-age=60".into())),
    ];
    rules[0].conditions.cookies = list("session");
    rules[1].conditions.clients = list("192.0.2.1");
    rules[2].conditions.cookies = list("beta");
    for rule in rules {
        assert_eq!(edges[2].edge.set_path_rule(rule).await.unwrap().done, 3);
    }
    let kinds =
        ["cookie: session=1", "x-forwarded-for: 192.0.2.1", "cookie: beta=1", "cookie: a=b"];
    for first in 0..kinds.len() {
        for (round, server) in [0, 0, 1].into_iter().map(|at| &served[at]).enumerate() {
            for kind in (first..first + kinds.len()).map(|kind| kind % kinds.len()) {
                let lines =
                    format!("x-who: {kind}-{round}\nsec-fetch-dest: image\n{}", kinds[kind]);
                let name = if kind == 2 { "canary" } else { "web" };
                let expected = format!("{name} {kind}-{}", if kind < 2 { round } else { 0 });
                assert_eq!(server.get(&format!("/news/{first}"), &lines).await.body, expected);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_for_one_pattern_coexist_and_reach_partners() {
    let web = Web::new(page).await;
    let (one, _) = TestEdge::new("cdn partners", None).await;
    one.edge.set_source(Source::server(&web.address())).await.unwrap();
    let guest = crate::sites::partner(one.edge.invite("acme").await.unwrap()).await;
    let by_host = |hosts: &[&str], blocks| {
        rule("/", |rule| {
            rule.conditions.hosts = hosts.iter().map(|host| (*host).to_owned()).collect();
            rule.blocks = blocks;
        })
    };
    one.edge.set_rule("/", Some("max-age=1")).await.unwrap();
    for hosts in [&["a.test", "b.test"][..], &["c.test"]] {
        assert_eq!(one.edge.change_rule(by_host(hosts, true)).await.unwrap().replaced, None);
    }
    assert_eq!((one.edge.path_rules().len(), one.edge.rules().len()), (3, 1));
    until("the rules", async || guest.edge.path_rules() == one.edge.path_rules()).await;
    let removed = one.edge.change_rule(by_host(&["B.test.", "a.test"], false)).await.unwrap();
    assert_eq!(removed.replaced, Some(by_host(&["a.test", "b.test"], true)));
    until("the removal", async || guest.edge.path_rules().len() == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_that_make_no_sense_are_refused() {
    let (one, _) = TestEdge::new("cdn wrong rules", None).await;
    type Change = fn(&mut PathRule);
    let wrong: [(Change, &str); 9] = [
        (|rule| rule.rate = Some("5".into()), "invalid rate"),
        (|rule| rule.rate = Some("0/s".into()), "invalid rate"),
        (|rule| rule.rate = Some("1/4000000000d".into()), "invalid rate"),
        (|rule| rule.fallback = Some("index.html".into()), "invalid fallback"),
        (|rule| rule.conditions.hosts = list("https://a.test"), "invalid host"),
        (|rule| rule.conditions.clients = list("10.0.0/8"), "invalid client"),
        (|rule| rule.conditions.cookies = list("a=b; c"), "invalid cookie"),
        (|rule| rule.shares_private = true, "needs a lifetime"),
        (|rule| rule.redirect = Some("/a/b/$1".into()), "redirect loop"),
    ];
    for (change, words) in wrong {
        let error = one.edge.set_path_rule(rule("/a/", change)).await.unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
    one.edge.set_path_rule(redirect("/a", "/b")).await.unwrap();
    let error = one.edge.set_path_rule(redirect("/b", "/a")).await.unwrap_err().to_string();
    assert!(error.contains("through /a and /b"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redirects_come_to_an_end() {
    let mut members = redirect("/club/", "/#join");
    members.conditions.not_cookies = list("member");
    let rules = vec![
        redirect("/", "http://www.shop.test/$1"),
        redirect("/grow/", "http://www.shop.test/grow/more/$1"),
        redirect("/ping", "http://www.shop.test/pong"),
        redirect("/pong", "http://www.shop.test/ping"),
        members,
    ];
    let (_one, _, served) = site("cdn redirects", rules).await;
    let bare = served.get("/a?b", "").await;
    assert_eq!((bare.status, bare.header("location")), (308, Some("http://www.shop.test/a?b")));
    for path in ["/a?b", "/caf%c3%a9", "/grow/a", "/ping", "/pong"] {
        for host in ["www.shop.test", "WWW.shop.test.:80"] {
            assert_eq!(served.get(path, &format!("host: {host}")).await.status, 200, "{path}");
        }
    }
    let outsider = served.get("/club/a?b=1", "host: www.shop.test").await;
    assert_eq!(outsider.header("location"), Some("/?b=1#join"));
    assert_eq!(outsider.header("cache-control"), Some("no-store"));
    assert_eq!(served.get("/club/a", "host: www.shop.test\ncookie: member=1").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_page_falls_back_and_a_missing_file_does_not() {
    let (one, _) = TestEdge::new("cdn fallback", None).await;
    let web = Web::new(|request| match request.uri().path() {
        "/index.html" | "/about" => page(request),
        _ => response(404, "cache-control: max-age=600", "missing"),
    });
    let web = web.await;
    let folder = tempfile::tempdir().unwrap();
    for name in ["index.html", "about"] {
        std::fs::write(folder.path().join(name), format!("/{name} ")).unwrap();
    }
    let added = one.node.blobs().add_path(folder.path(), |_| {}).await.unwrap();
    let files = Source::Files(added.id().to_string());
    let served = Served::new(&one.edge).await;
    for (pattern, page) in [("/", "/index.html"), ("/api/", "/api/none")] {
        one.edge
            .set_path_rule(rule(pattern, |rule| rule.fallback = Some(page.into())))
            .await
            .unwrap();
    }
    let browser = "accept: text/html,*/*;q=0.8\nsec-fetch-dest: document";
    for source in [Source::server(&web.address()), files] {
        one.edge.set_source(source).await.unwrap();
        for (path, lines) in
            [("/users/7?tab=a", ""), ("/users/7", browser), ("/users/a@b.org", browser)]
        {
            let reply = served.get(path, lines).await;
            assert_eq!((reply.status, &reply.body[..]), (200, "/index.html "), "{path}");
        }
        for (path, lines) in [
            ("/app.js", ""),
            ("/app.js", browser),
            ("/logo.png", browser),
            ("/report.pdf", ""),
            ("/users/7", "accept: application/json"),
            ("/users/7", "accept: */*\nsec-fetch-dest: script"),
            ("/api/a", browser),
        ] {
            assert_eq!(served.get(path, lines).await.status, 404, "{path} {lines}");
        }
        assert_eq!(served.get("/about", browser).await.body, "/about ");
        assert!(served.send("POST /users/7", browser).await.status >= 404);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_rule_that_matches_is_explained() {
    let control =
        |pattern, control: &str| rule(pattern, |rule| rule.control = Some(control.into()));
    let mut block = rule("/", |rule| rule.blocks = true);
    block.conditions.cookies = list("bot");
    let rules = vec![
        control("/my/", "no-store"),
        control("*.json", "max-age=9"),
        control("/b", "public"),
        block,
    ];
    let (_one, edge, _) = site("cdn verdicts", rules).await;
    let mut visit = Visit::default();
    let verdicts = edge.explain_rules("/my/a.json", &visit).unwrap();
    let outcomes: Vec<_> =
        verdicts.iter().map(|one| (&one.rule.pattern[..], one.outcome, one.controls)).collect();
    let expected = [
        ("*.json", RuleOutcome::Loses, false),
        ("/my/", RuleOutcome::Applies, true),
        ("/", RuleOutcome::Unmet, false),
    ];
    assert_eq!(outcomes, expected);
    assert!(verdicts[0].reasons[0].starts_with("the rule /my/ forbids sharing"));
    visit.cookies = "bot=1".to_owned();
    let verdicts = edge.explain_rules("/my/a.json", &visit).unwrap();
    assert_eq!(verdicts[1].reasons, ["the rule / (if cookie bot) blocks the request"]);
}
