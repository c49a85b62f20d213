use super::*;

fn addresses(texts: &[&str]) -> Vec<Multiaddr> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

/// Returns the facts of a healthy node on a home network.
fn at_home() -> Facts {
    Facts {
        reachability: Some(Reachability::PortKeeping),
        outward: Egress { udp: Some(true), https_alone: false },
        has_ip6: true,
        name_server: NameServer::Answers,
        seeds: addresses(&["/ip4/203.0.113.10/udp/4001/quic-v1"]),
        peers: (3, 1),
        ahead: vec![Duration::ZERO; 3],
        ..Facts::default()
    }
}

/// Returns the finding on one subject, with all other facts as in `at_home`.
#[track_caller]
fn finding_text(about: &str, hinders: bool, change: impl FnOnce(&mut Facts)) -> String {
    let mut facts = at_home();
    change(&mut facts);
    let Diagnosis { ok, findings } = diagnose(&facts);
    assert_eq!(ok, !hinders, "{findings:?}");
    let mut all = findings.iter().filter(|finding| finding.about == about);
    let finding = all.next().unwrap_or_else(|| panic!("no finding about {about}: {findings:?}"));
    assert_eq!((finding.hinders, all.count()), (hinders, 0), "{findings:?}");
    format!("{} -> {}", finding.says, finding.advice.as_deref().unwrap_or("nothing"))
}

#[track_caller]
fn has(text: &str, words: &[&str]) {
    assert!(words.iter().all(|word| text.contains(word)), "{words:?} in: {text}");
}

#[test]
fn inbound_reachability_is_reported() {
    let reach = |hinders, reachability| {
        finding_text("reach", hinders, |facts| facts.reachability = reachability)
    };
    has(&reach(false, Some(Reachability::Public)), &["public", "directly"]);
    has(
        &reach(false, Some(Reachability::PortKeeping)),
        &["port-preserving", "hole punching", "4001"],
    );
    has(&reach(true, Some(Reachability::Symmetric)), &["symmetric", "relay", "network.external"]);
    has(&reach(false, Some(Reachability::Unknown)), &["not known yet", "two peers"]);
    has(&reach(false, None), &["local network", "--preset internet"]);
    let closed = finding_text("reach", true, |facts| {
        facts.reachability = Some(Reachability::PortKeeping);
        facts.unreached = addresses(&["/ip4/203.0.113.10/tcp/4001"]);
    });
    has(&closed, &["couldn't reach /ip4/203.0.113.10/tcp/4001", "firewall"]);
    let unaddressed = finding_text("reach", false, |facts| {
        facts.reachability = Some(Reachability::Unknown);
        facts.lacks_address = true;
    });
    has(&unaddressed, &["no address", "not ready", "--preset local"]);
}

#[test]
fn blocked_egress_is_reported() {
    has(&finding_text("udp", false, |_| ()), &["outbound UDP works"]);
    let udp = finding_text("udp", true, |facts| facts.outward.udp = Some(false));
    has(&udp, &["UDP is blocked here", "allow outbound UDP"]);
    let firewall = finding_text("firewall", true, |facts| {
        facts.outward = Egress { udp: Some(false), https_alone: true };
    });
    has(&firewall, &["all outbound traffic except TCP to port 443", "/tcp/443"]);
    has(&finding_text("ipv6", false, |facts| facts.has_ip6 = false), &["no IPv6"]);
}

#[test]
fn a_name_server_is_missed_by_who_begins_with_names() {
    for (server, word) in [
        (NameServer::Missing, "no DNS server is configured"),
        (NameServer::Silent, "is not responding"),
    ] {
        let dns = |needs_names| {
            finding_text("dns", needs_names, |facts| {
                (facts.name_server, facts.needs_dns) = (server, needs_names);
            })
        };
        has(&dns(true), &[word, "network.dns_server"]);
        has(&dns(false), &[word, "doesn't need DNS"]);
    }
    has(&finding_text("dns", false, |_| ()), &["responds"]);
}

#[test]
fn clocks_that_keep_messages_back_are_reported() {
    let old = finding_text("release", true, |facts| facts.outdated = vec![PeerId::random()]);
    assert!(old.contains("upgrade all nodes to 0.1.2 first"), "{old}");
    let clock = finding_text("clock", true, |facts| facts.wrong_clocks = vec![-7200]);
    assert!(clock.contains("2h") && clock.contains("behind"), "{clock}");
    let clocks = finding_text("clock", true, |facts| facts.wrong_clocks = vec![7200, 7300]);
    assert!(clocks.starts_with("2 peers") && clocks.contains("ahead of"), "{clocks}");
}

#[test]
fn a_clock_is_wrong_if_most_others_are_ahead() {
    let hour = Duration::from_secs(3600);
    let some = Duration::from_secs(60);
    let clock = finding_text("clock", true, |facts| facts.ahead = vec![some, hour, hour]);
    has(&clock, &["1h", "behind", "NTP"]);
    has(&finding_text("clock", false, |facts| facts.ahead = vec![hour]), &["1h", "or was fast"]);
    for ahead in [vec![], vec![some, some, hour], vec![Duration::ZERO, hour], vec![MAX_LEAD]] {
        let facts = Facts { ahead, ..at_home() };
        assert!(diagnose(&facts).ok, "{facts:?}");
    }
}

#[test]
fn an_isolated_node_gets_advice() {
    has(&finding_text("peers", false, |_| ()), &["3 connected, 1 through a relay"]);
    let udp = finding_text("peers", true, |facts| facts.peers = (0, 0));
    has(&udp, &["the seed is unreachable", "4001", "its TCP address"]);
    let both = finding_text("peers", true, |facts| {
        facts.peers = (0, 0);
        facts.seeds = addresses(&["/ip4/203.0.113.10/tcp/4001", "/dns4/example.org/tcp/4001"]);
    });
    has(&both, &["all 2 seeds are unreachable", "same mesh", "443"]);
    let named = finding_text("peers", true, |facts| {
        (facts.peers, facts.seeds, facts.needs_dns) = ((0, 0), Vec::new(), true);
    });
    has(&named, &["no DNS name resolves to a reachable node", "the seed is running"]);
    let first =
        finding_text("peers", false, |facts| (facts.peers, facts.seeds) = ((0, 0), Vec::new()));
    has(&first, &["no seed", "--seed"]);
}

#[test]
fn other_problems_are_reported() {
    let taken = addresses(&["/ip4/0.0.0.0/udp/4001/quic-v1", "/ip4/0.0.0.0/tcp/4001"]);
    let ports = finding_text("ports", true, |facts| facts.in_use = taken);
    has(&ports, &["another program", "udp/4001/quic-v1, /ip4", "network.listen"]);
    let access = finding_text("access", true, |facts| facts.access = Some("it ended".into()));
    has(&access, &["it ended"]);
}

#[test]
fn a_relay_is_explained_as_far_as_it_can_be() {
    let why = |own, is_symmetric, udp, failed| {
        why_relayed(&RelayFacts { own: Some(own), is_symmetric, udp, failed })
    };
    let tried = (3, Some(Duration::from_secs(120)));
    assert_eq!(
        why(Reachability::Symmetric, Some(true), Some(true), tried),
        "both nodes are behind symmetric NATs; hole punching was tried 3 times, most recently 2m \
         ago"
    );
    let own = why(Reachability::Symmetric, Some(false), None, (0, None));
    assert_eq!(own, "this node is behind a symmetric NAT; hole punching has not been tried yet");
    let once = (1, Some(Duration::ZERO));
    let theirs = why(Reachability::PortKeeping, Some(true), None, once);
    has(&theirs, &["the peer is behind a symmetric NAT", "tried once, 0s ago"]);
    let blocked = why(Reachability::Unknown, None, Some(false), (0, None));
    assert_eq!(blocked, "UDP is blocked here; hole punching has not been tried yet");
    assert_eq!(why_relayed(&RelayFacts::default()), "hole punching requires --preset internet");
}

#[test]
fn what_limits_transfers_is_named() {
    let tcp =
        finding_text("tcp", false, |facts| facts.links.congestion_control = Some("cubic".into()));
    has(&tcp, &["refuses BBR", "modprobe"]);
    let quic = ("/ip4/0.0.0.0/udp/0/quic-v1".parse().unwrap(), "not supported".to_owned());
    let lacking = finding_text("transport", false, |facts| facts.links.unopened = vec![quic]);
    has(&lacking, &["quic-v1: not supported", "other addresses"]);
    for (bytes, peers, hinders) in
        [(128 << 10, 1, true), (128 << 10, 0, false), (1 << 30, 1, false)]
    {
        let mut limits = aether_mesh::CircuitLimits::default();
        limits.bytes = Some(bytes);
        let relay = (PeerId::random(), limits, peers);
        has(&finding_text("relay", hinders, |facts| facts.links.relays.push(relay)), &["iB"]);
    }
    let missing = finding_text("relay", true, |facts| facts.links.missing_relays.push("R".into()));
    has(&missing, &["R has not accepted", "relay.any_mesh"]);
}

#[test]
fn a_clock_that_outruns_a_relays_reservations_is_named() {
    let relay = Some(PeerId::random());
    has(&finding_text("clock", true, |facts| facts.links.relay_behind = relay), &["ahead", "NTP"]);
}

#[test]
fn the_signs_of_a_split_are_named() {
    let seedless = finding_text("split", false, |facts| facts.missing.seeds = facts.seeds.clone());
    has(&seedless, &["no seed", "203.0.113.10"]);
    let lose = |facts: &mut Facts, count| {
        facts.members = 7;
        facts.missing.members = vec![PeerId::random(); count];
    };
    has(&finding_text("split", false, |facts| lose(facts, 4)), &["4 of the 12 members"]);
    let mut few = at_home();
    lose(&mut few, 3);
    assert_eq!(split(&few), None);
}
