//! Rules share nothing that the origin or another rule calls private, unless they say so.

use std::sync::{Arc, Mutex};

use aether_cdn::{Body, Edge, EdgeCache, Options, PathRule, Purge, Scope};
use http::{Request, Response};
use http_body_util::BodyExt as _;

use crate::{MockOrigin, ask, edges::TestEdge, request, response, served::rule};

/// Patterns that all match `PATH`, each with those that it lies inside.
const PATTERNS: [(&str, &[&str]); 5] = [
    ("/", &[]),
    ("/my/", &["/"]),
    ("*.json", &["/"]),
    ("/my/*.json", &["/", "/my/", "*.json"]),
    ("*/profile*", &["/"]),
];
const PATH: &str = "/my/profile.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Forbids(&'static str),
    Bypasses,
    Lifetime,
    SharesPrivate,
}

const KINDS: [Kind; 5] = [
    Kind::Forbids("no-store"),
    Kind::Forbids("private"),
    Kind::Bypasses,
    Kind::Lifetime,
    Kind::SharesPrivate,
];

/// What the origin says, and whether that is private.
const HEADERS: [(&str, bool); 10] = [
    ("", false),
    ("cache-control: no-cache", false),
    ("cache-control: private\ncdn-cache-control: max-age=5", false),
    ("cache-control: private", true),
    ("cache-control: max-age=0\ncache-control: No-Store", true),
    ("cache-control: max-age=60\ncdn-cache-control: private", true),
    ("cache-control: private\ncdn-cache-control: public", true),
    ("cdn-cache-control: No-Store", true),
    ("surrogate-control: no-store", true),
    ("surrogate-control: private", true),
];

async fn send(edge: &Edge, path: &str, lines: &str) -> Response<Body> {
    let mut request = request("GET", path, lines);
    request.headers_mut().insert("host", edge.host());
    edge.cache().answer(request, edge).await
}

async fn text(edge: &Edge, path: &str, lines: &str) -> String {
    let body = send(edge, path, lines).await.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(body.to_vec()).unwrap()
}

fn visitor(request: &Request<Body>) -> &str {
    request.headers()["x-who"].to_str().unwrap()
}

fn rule_of(pattern: &str, kind: Kind) -> PathRule {
    rule(pattern, |rule| match kind {
        Kind::Forbids(control) => rule.control = Some(control.into()),
        Kind::Bypasses => rule.bypasses_cache = true,
        Kind::Lifetime | Kind::SharesPrivate => {
            rule.control = Some("public, max-age=600".into());
            rule.shares_private = kind == Kind::SharesPrivate;
        }
    })
}

/// Returns the kind of the rule that should win, if it shares.
fn winner(pair: [((&str, &[&str]), Kind); 2]) -> Option<Kind> {
    let allows = |kind| matches!(kind, Kind::Lifetime | Kind::SharesPrivate);
    let is_eligible = |((_, around), kind): &((&str, &[&str]), Kind)| {
        allows(*kind)
            && pair.iter().all(|((other, _), kind)| allows(*kind) || around.contains(other))
    };
    let fixed = |((pattern, _), _): &((&str, _), _)| pattern.replace('*', "").len();
    pair.into_iter().filter(is_eligible).max_by_key(fixed).map(|(_, kind)| kind)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_pair_of_rules_shares_more_or_less_than_it_says() {
    let (one, _) = TestEdge::new("cdn rule pairs", None).await;
    let edge = one.edge.with_origin(MockOrigin::new(|request| {
        let headers: usize = request.headers()["x-headers"].to_str().unwrap().parse().unwrap();
        Ok(response(200, HEADERS[headers].0, visitor(request)))
    }));
    let rules = PATTERNS.iter().flat_map(|pattern| KINDS.map(|kind| (*pattern, kind)));
    let pairs = rules.clone().flat_map(|first| rules.clone().map(move |second| [first, second]));
    let identities = ["", "cookie: a=b", "authorization: a"];
    let pairs = pairs.filter(|[((first, _), _), ((second, _), _)]| first < second);
    // Every fourth pair still has each pair of patterns, and each pair of kinds.
    for (round, pair) in pairs.enumerate().step_by(aether_checks::size(4, 1)) {
        for ((pattern, _), kind) in pair {
            edge.set_path_rule(rule_of(pattern, kind)).await.unwrap();
        }
        for (headers, (said, is_private)) in HEADERS.iter().enumerate() {
            let is_shared =
                winner(pair).is_some_and(|kind| !is_private || kind == Kind::SharesPrivate);
            // Each pair of rules meets a third of the nine pairs of visitors.
            for visitors in ((round + headers) % 3..9).step_by(3) {
                let path = format!("{PATH}?{headers}-{visitors}");
                let lines =
                    |who, identity| format!("x-who: {who}\nx-headers: {headers}\n{identity}");
                let ann = lines("ann", identities[visitors / 3]);
                let bob = lines("bob", identities[visitors % 3]);
                assert_eq!(text(&edge, &path, &ann).await, "ann");
                let seen = text(&edge, &path, &bob).await;
                assert_eq!(seen == "ann", is_shared, "{pair:?}, {said:?}, {ann:?}, {bob:?}");
            }
        }
        for ((pattern, _), _) in pair {
            edge.set_path_rule(PathRule::new(pattern)).await.unwrap();
        }
        edge.cache().purge(&Purge { scope: Scope::All, is_soft: false });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_prohibition_holds_for_spellings_that_were_stored_before() {
    let (one, _) = TestEdge::new("cdn private spellings", None).await;
    let edge =
        one.edge.with_origin(MockOrigin::new(|request| Ok(response(200, "", visitor(request)))));
    edge.set_path_rule(rule_of("*.json", Kind::Lifetime)).await.unwrap();
    let paths = ["/my/a.json", "//my/a.json", "/./my/a.json", "/MY/a.json", "/my%2Fa.json"];
    for path in paths {
        assert_eq!(text(&edge, path, "x-who: ann").await, "ann", "{path}");
        assert_eq!(text(&edge, path, "x-who: bob").await, "ann", "{path} wasn't stored");
    }
    edge.set_rule("/my/", Some("no-store")).await.unwrap();
    for path in paths {
        assert_eq!(text(&edge, path, "x-who: bob").await, "bob", "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn private_headers_and_revalidations_outlast_a_rule() {
    let (one, _) = TestEdge::new("cdn private parts", None).await;
    let next = Arc::new(Mutex::new((200, "")));
    let said = next.clone();
    let last_whole = Mutex::new((200, ""));
    let edge = one.edge.with_origin(MockOrigin::new(move |request| {
        let mut answer = *said.lock().unwrap();
        let mut last_whole = last_whole.lock().unwrap();
        // A visitor can have the last byte before the edge has seen the body end. Until then the
        // edge asks without a validator, and no origin answers that with 304.
        match answer.0 {
            200 => *last_whole = answer,
            304 if !request.headers().contains_key("if-none-match") => answer = *last_whole,
            _ => {}
        }
        let (status, said) = answer;
        let who = visitor(request);
        Ok(response(status, &format!("etag: \"1\"\nx-user: {who}\n{said}"), who))
    }));
    let expire = || edge.cache().purge(&Purge { scope: Scope::All, is_soft: true });
    let user = async |who: &str| {
        let response = send(&edge, "/", &format!("x-who: {who}")).await;
        let user = response.headers().get("x-user").map(|user| user.to_str().unwrap().to_owned());
        response.into_body().collect().await.unwrap();
        user
    };
    for kind in [Kind::SharesPrivate, Kind::Lifetime] {
        edge.set_path_rule(rule_of("/", kind)).await.unwrap();
        *next.lock().unwrap() = (200, "set-cookie: a=b");
        assert_eq!([user("ann").await.unwrap(), user("bob").await.unwrap()], ["ann", "bob"]);
        for first in ["cache-control: private=\"x-user\"", "cdn-cache-control: no-cache=\"x-user\""]
        {
            edge.cache().purge(&Purge { scope: Scope::All, is_soft: false });
            for answer in [(200, first), (304, ""), (304, "")] {
                *next.lock().unwrap() = answer;
                expire();
                assert_eq!((user("ann").await, user("bob").await), (Some("ann".into()), None));
            }
        }
    }
    *next.lock().unwrap() = (304, "cache-control: private");
    expire();
    user("ann").await;
    *next.lock().unwrap() = (503, "");
    assert_eq!(send(&edge, "/", "x-who: bob").await.status(), 503, "it is no fallback either");
}

#[tokio::test]
async fn a_slice_that_the_origin_calls_private_is_not_stored() {
    let cache = EdgeCache::new(Options { largest: 3, ..Options::default() });
    let origin = MockOrigin::new(|request| {
        let range = request.headers()["range"].to_str().unwrap().trim_start_matches("bytes=");
        let control = if range == "0-2" { "max-age=60" } else { "private" };
        let said = format!("cache-control: {control}\netag: \"1\"\ncontent-range: bytes {range}/6");
        Ok(response(206, &said, visitor(request)))
    });
    for (who, range) in [("all", "0-2"), ("ann", "3-5"), ("bob", "3-5")] {
        let asked = request("GET", "/", &format!("x-who: {who}\nrange: bytes={range}"));
        assert_eq!(ask(&cache, &origin, asked).await.1, who);
    }
}
