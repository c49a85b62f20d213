//! Tests of rules that need no edge.

use std::sync::Arc;

use super::*;

fn rule(pattern: &str, change: impl FnOnce(&mut PathRule)) -> Result<CompiledRule, EdgeError> {
    let mut rule = PathRule::new(pattern);
    change(&mut rule);
    CompiledRule::new(rule)
}

fn redirect(pattern: &str, target: &str) -> Result<CompiledRule, EdgeError> {
    rule(pattern, |rule| rule.redirect = Some(target.to_owned()))
}

fn set(rules: impl IntoIterator<Item = Result<CompiledRule, EdgeError>>) -> RuleSet {
    RuleSet::new(rules.into_iter().map(|rule| Arc::new(rule.expect("it is valid"))).collect())
}

#[test]
fn the_pattern_with_most_fixed_characters_wins() {
    let patterns = ["/", "*.ts", "/live/", "/live/*.m3u8", "/café/*"];
    let rules = set(patterns.map(|it| rule(it, |rule| rule.control = Some("public".into()))));
    for (address, pattern) in [
        ("/a.ts?b", "*.ts"),
        ("/account?a=.ts", "/"),
        ("/live/a.ts", "/live/"),
        ("/live/a/b.m3u8", "/live/*.m3u8"),
        ("/caf%c3%a9/", "/café/*"),
    ] {
        assert_eq!(
            rules.given(None).controlling(address).unwrap().rule.pattern,
            pattern,
            "{address}"
        );
    }
}

#[test]
fn redirects_keep_the_query_and_stay_on_their_host() {
    let rules = set([
        redirect("/old/", "/$1"),
        redirect("/blog/*/*.html", "https://blog.example/$2?year=$1"),
        redirect("/same", "/same"),
    ]);
    let location = |address| {
        Some(rules.redirect(address, &Visit::default(), &[])?.headers()["location"].clone())
    };
    assert_eq!(location("/old/a/b?c=d").unwrap(), "/a/b?c=d");
    assert_eq!(location("/old//evil.example").unwrap(), "/evil.example");
    assert_eq!(location("/old/\\evil.example").unwrap(), "/%5Cevil.example");
    assert_eq!(location("/blog/2026/$1.html?a").unwrap(), "https://blog.example/$1?year=2026&a");
    assert_eq!((location("/same"), location("/other")), (None, None));
    for wrong in ["https://example.org$1", "new", "/$2", "/a b", "https://"] {
        assert!(redirect("/old/", wrong).is_err(), "{wrong}");
    }
}

#[test]
fn only_the_named_parameters_are_ignored() {
    let ignore = |rule: &mut PathRule| rule.ignored_parameters = vec!["utm_*".into(), "a".into()];
    let rules = set([rule("/", ignore)]);
    let rules = rules.given(None);
    assert_eq!(rules.without_ignored("/?utm_source=x&ab=1&a&c=utm_").unwrap(), "/?ab=1&c=utm_");
    assert_eq!(rules.without_ignored("/p?utm%5Fid=1").unwrap(), "/p");
    assert_eq!(rules.without_ignored("/?b=1"), None);
}

#[test]
fn rules_that_would_surprise_are_refused() {
    let is_sound = |pattern, target| {
        let new = redirect(pattern, target).unwrap();
        new.check_effect().is_ok()
            && set([redirect(pattern, target)]).loop_through(&new, &[]).is_none()
    };
    assert!(
        is_sound("/", "/soon.html") && is_sound("/old/", "/$1") && is_sound("*.htm", "/$1.html")
    );
    assert!(!is_sound("/loop/", "/loop/new/$1") && !is_sound("/s?x=*", "/"));
    let is_spelled = |control: &str| {
        PathRule { control: Some(control.into()), ..PathRule::new("/") }.check_spelling().is_ok()
    };
    assert!(is_spelled("Max-Age=1, private=\"a, b\"") && !is_spelled("max-age=600, privat"));
}

#[test]
fn headers_that_frame_a_response_stay() {
    assert!(rule("/", |rule| rule.removed_headers = vec!["Content-Length".into()]).is_err());
    assert!(rule("/", |rule| rule.set_headers = vec![("a".into(), "b\r\nc: d".into())]).is_err());
}

#[test]
fn a_released_rule_keeps_the_text_that_edges_compare() {
    let rule = PathRule { control: Some("no-store".into()), ..PathRule::new("/a") };
    let released = "PathRule { pattern: \"/a\", control: Some(\"no-store\"), \
                    ignored_parameters: [], set_headers: [], removed_headers: [], redirect: None, \
                    is_temporary: false, origin: None }";
    assert_eq!(format!("{rule:?}"), released);
    assert_ne!(format!("{:?}", PathRule { blocks: true, ..rule }), released);
}

#[test]
fn a_stored_rule_round_trips_with_and_without_conditions() {
    let plain = PathRule { control: Some("no-store".into()), ..PathRule::new("/a") };
    let mut conditional = plain.clone();
    conditional.conditions.cookies.push("session".into());
    for rule in [plain, conditional] {
        let stored = ciborium::Value::serialized(&StoredRule::from(rule.clone())).unwrap();
        assert_eq!(stored.deserialized::<StoredRule>().unwrap().into_rule(), rule);
    }
}
