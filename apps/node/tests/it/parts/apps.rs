//! Grants, links, tickets and hosts of apps.

use aether_core::{PublicKey, SecretKey};
use aether_node_api::apps::AppGrant;
use aether_node_web::apps::{
    grants::{Target, check_route},
    link::{Link, PREFIX, Series},
    ticket::{Offer, Ticket},
    urls::Pattern,
};

fn grants(write: bool) -> Vec<AppGrant> {
    let grant = |text: &str| {
        let Target { kind, name } = text.parse().unwrap();
        AppGrant { kind, id: name.clone(), name, write }
    };
    ["space:x", "topic:x", "service:x", "ledger:x", "chain:x", "pipeline:x", "blobs"]
        .map(grant)
        .into()
}

#[test]
fn no_grant_allows_more_than_its_role_or_another_resource() {
    let mut allowed = 0;
    for line in include_str!("../../golden/routes.txt").lines() {
        let words: Vec<_> = line.split_whitespace().collect();
        let allows = |write, id| {
            let parts = words[1].split('/');
            let parts: Vec<_> =
                parts.map(|part| if part.starts_with('{') { id } else { part }).collect();
            check_route(&grants(write), &words[0].parse().unwrap(), &parts.join("/")).is_ok()
        };
        let reaches_further = ["/ticket", "/copy", "/archive"].map(|end| line.contains(end));
        assert!(!allows(true, "y") && !allows(true, "x%2Fy"), "{line}");
        assert!(!allows(false, "x") || words[2] == "reader", "{line}");
        assert!(!allows(true, "x") || words[2] != "admin", "{line}");
        assert!(!allows(true, "x") || !reaches_further.contains(&true), "{line}");
        allowed += usize::from(allows(true, "%78"));
    }
    assert!(allowed > 30);
}

#[test]
fn targets_round_trip_and_typos_are_refused() {
    for text in ["blobs", "space:a:b c", "chain:evm"] {
        assert_eq!(text.parse::<Target>().unwrap().to_string(), text);
    }
    for text in ["", "space", "space:", "blobs:x", "spaces:x", "topic:a\nb"] {
        assert!(text.parse::<Target>().is_err(), "{text}");
    }
}

#[test]
fn an_outside_origin_is_one_encrypted_host_and_nothing_else_of_a_policy() {
    let is_origin = |text: &str| format!("origin:{text}").parse::<Target>().is_ok();
    let valid = "https://a.example wss://a.example:8443 https://*.a.example http://localhost:81";
    for text in valid.split(' ') {
        assert!(is_origin(text), "{text}");
    }
    let invalid = "* https: https://* https://*.example https://a.*.example http://a.example \
                   data:a a.example https://a.example/ https://A.example https://a.example:443 \
                   https://a.example;script-src https://a,b.example https://me@a.example";
    for text in invalid.split(' ').chain(["", "https://a.example 'unsafe-eval'"]) {
        assert!(!is_origin(text), "{text}");
    }
}

#[test]
fn a_link_opens_only_whole() {
    let addresses = vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap()];
    let link = Link {
        publisher: PublicKey::from_bytes([1; 32]),
        secret: [2; 16],
        mesh: [3; 2],
        addresses,
    };
    let text = link.encode();
    for at in PREFIX.len()..text.len() {
        let (front, back) = text.split_at(at);
        let other = if back.starts_with('a') { 'b' } else { 'a' };
        assert_eq!(Link::parse(&format!("{front}\n {back}")).unwrap().as_ref(), Ok(&link));
        assert!(Link::parse(&format!("{front}{other}{}", &back[1..])).unwrap().is_err());
        assert!(Link::parse(front).unwrap().is_err(), "{at}");
    }
}

#[test]
fn only_the_publishers_later_ticket_of_the_same_app_advances_a_series() {
    let [publisher, other] = [1, 2].map(|byte| SecretKey::from_bytes([byte; 32]));
    let series = Series { number: 5, ..Series::default() };
    let advances = |key: &SecretKey, number, id| {
        let ticket = Ticket {
            publisher: *key.public().as_bytes(),
            number: Some(number),
            series: Some(id),
            ..Ticket::default()
        };
        series.advanced(&publisher.public(), ticket.sign(key)).is_some()
    };
    assert!(advances(&publisher, 6, series.id()));
    assert!(!advances(&publisher, 5, series.id()));
    assert!(!advances(&other, 6, series.id()));
    assert!(!advances(&publisher, 6, "another app".into()));
}

#[test]
fn a_ticket_opens_only_as_its_publisher_signed_it() {
    let key = SecretKey::from_bytes([1; 32]);
    let ticket = Ticket {
        publisher: *key.public().as_bytes(),
        name: "flat".into(),
        files: [2; 32],
        number: Some(7),
        series: None,
        mesh_name: None,
        withdrawn_before: None,
        mesh: [3; 32],
        seeds: vec!["/ip4/127.0.0.1/tcp/1".into()],
        offers: [("blobs".into(), Offer { write: true, ticket: "t".into(), id: "i".into() })]
            .into(),
    };
    let text = ticket.sign(&key);
    for at in 0..text.len() {
        let (front, back) = text.split_at(at);
        let other = if back.starts_with('a') { 'b' } else { 'a' };
        assert_eq!(Ticket::open(&format!("{front}\r\n {back}")).as_ref(), Ok(&ticket));
        assert!(Ticket::open(&format!("{front}{other}{}", &back[1..])).is_err(), "{at}");
        assert!(Ticket::open(front).is_err(), "{at}");
    }
    assert!(Ticket::open(&ticket.sign(&SecretKey::from_bytes([9; 32]))).is_err());
}

#[test]
fn a_pattern_gives_each_app_one_host() {
    let parse = |text| Pattern::parse(text).unwrap();
    let ada = parse("https://*-ada.Example.org:443/");
    assert_eq!(ada.origin_of("notes"), "https://notes-ada.example.org");
    assert_eq!(ada.app_at("Notes-ada.example.org:8443").unwrap(), "notes");
    for host in ["-ada.example.org", "a.b-ada.example.org", "notes-ben.example.org"] {
        assert_eq!(ada.app_at(host), None, "{host}");
    }
    let all = parse("https://*.example.org");
    assert!(all.covers(&ada) && !all.covers(&parse("https://*.ada.example.org")));
    for text in ["https://a.org", "ftp://*.a.org", "https://*.a.org/b", "https://*.a@b.org"] {
        assert_eq!(Pattern::parse(text), None, "{text}");
    }
}
