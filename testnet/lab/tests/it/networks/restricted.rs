//! Hosts with only one outbound route, or with no address family in common.

use std::{fs, path::Path, time::Duration};

use aether_lab::hosts::{Ip, Nat};

use super::{Node, Reader, full, missing, public, publish, sh, until, world};

/// Checks that two nodes receive each other's messages, and that one can fetch a file from the
/// other, which requires a connection between them.
fn check_exchange(folder: &Path, [one, other]: [&Node; 2]) {
    let id = other.id();
    until("a link", || one.is_relayed(&id));
    for (from, to) in [(one, other), (other, one)] {
        let reader = Reader::start(to, "news", 20);
        publish(from, "news", "line", 20, Duration::ZERO);
        assert_eq!(missing(&reader.finish(), &["line"], 20), [""; 0]);
    }
    let (file, copy) = (folder.join("file"), folder.join("copy"));
    let size = full(3, 1) << 20;
    fs::write(&file, vec![7; size]).unwrap();
    let blob = one.run(&["blob", "add", file.to_str().unwrap()]);
    let blob = blob.split_whitespace().next().expect("a blob has an id");
    other.run(&["blob", "get", blob, copy.to_str().unwrap()]);
    assert_eq!(fs::read(&copy).unwrap().len(), size);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_firewall_that_lets_only_https_out_is_enough() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (host, ip) = world.public().unwrap();
    let listen =
        ["/udp/4001/quic-v1", "/tcp/4001", "/tcp/443"].map(|to| format!("/ip4/0.0.0.0{to}"));
    let listen = listen.iter().map(String::as_str);
    let args = ["--preset", "internet", "--listen"].into_iter().chain(listen);
    let public = Node::start_with(&host, folder.path(), "public", args);
    let seed = |port| format!("/ip4/{ip}/tcp/{port}/p2p/{}", public.id());
    let office = world.home(Nat::Symmetric).unwrap();
    world.let_out_only(&office, 443).unwrap();
    let office = Node::start(&office, folder.path(), "office", Some(&seed(443)));
    let home = world.home(Nat::PortKeeping).unwrap();
    let home = Node::start(&home, folder.path(), "home", Some(&seed(4001)));
    check_exchange(folder.path(), [&office, &home]);
}

#[test]
#[ignore = "takes a minute: testnet/nightly.sh networks"]
fn a_public_host_behind_a_closed_firewall_gets_a_relay() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (_public, seed) = public(&mut world, folder.path());
    let _others = ["second", "third"].map(|name| {
        let (host, _) = world.public().unwrap();
        Node::start(&host, folder.path(), name, Some(&seed))
    });
    let (host, _) = world.public().unwrap();
    let rules = "chain to { type filter hook input priority 0; iifname eth0 ct state new drop; }";
    sh(&host, &format!("nft 'table inet firewall {{ {rules}; }}'"));
    let closed = Node::start(&host, folder.path(), "closed", Some(&seed));
    until("a reservation", || closed.run(&["status"]).contains("p2p-circuit").then_some(()));
}

#[test]
#[ignore = "takes a minute: testnet/nightly.sh networks"]
fn a_public_host_that_nobody_dials_stays_public() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (_public, seed) = public(&mut world, folder.path());
    let open = Node::start(&world.public().unwrap().0, folder.path(), "open", Some(&seed));
    // An address that hasn't passed a test by then counts as blocked.
    std::thread::sleep(Duration::from_secs(55));
    assert!(!open.run(&["status"]).contains("p2p-circuit"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn hosts_without_a_kind_of_address_in_common_talk_by_one_that_has_both() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (host, addresses) = world.public_by(Ip::Both).unwrap();
    let both = Node::start(&host, folder.path(), "both", None);
    let id = both.id();
    let [new, old] = [(Ip::V6, "ip6", &addresses[1]), (Ip::V4, "ip4", &addresses[0])].map(
        |(ip, kind, address)| {
            let host = world.public_by(ip).unwrap().0;
            let seed = format!("/{kind}/{address}/udp/4001/quic-v1/p2p/{id}");
            Node::start(&host, folder.path(), kind, Some(&seed))
        },
    );
    check_exchange(folder.path(), [&new, &old]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_home_behind_two_routers_has_direct_links() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (_public, seed) = public(&mut world, folder.path());
    let inner = world.site(&[Nat::PortKeeping; 2], 1).unwrap().remove(0);
    let inner = Node::start(&inner, folder.path(), "inner", Some(&seed));
    let home = world.home(Nat::PortKeeping).unwrap();
    let home = Node::start(&home, folder.path(), "home", Some(&seed));
    check_exchange(folder.path(), [&inner, &home]);
    let id = home.id();
    until("a direct link", || (inner.is_relayed(&id) == Some(false)).then_some(()));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_first_node_in_a_cloud_serves_homes_though_it_has_hundreds_of_private_addresses() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (host, ip) = world.cloud().unwrap();
    sh(&host, "seq -f 'addr add 172.18.%g.1/24 dev lo' 200 | ip -batch -");
    let cloud = Node::start(&host, folder.path(), "cloud", None);
    let seed = format!("/ip4/{ip}/udp/4001/quic-v1/p2p/{}", cloud.id());
    let homes = ["ann", "bob"].map(|name| {
        Node::start(&world.home(Nat::PortKeeping).unwrap(), folder.path(), name, Some(&seed))
    });
    check_exchange(folder.path(), homes.each_ref());
    assert_eq!(cloud.ask(&["status"]).unwrap()["reachability"], "public");
    assert_ne!(homes[0].ask(&["status"]).unwrap()["reachability"], "public");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_host_without_ipv6_and_without_a_name_server_runs_a_node() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (host, ip) = world.public().unwrap();
    // The kernel may have no IPv6 in the first place.
    let flags = "/proc/sys/net/ipv6/conf/*/disable_ipv6";
    sh(&host, &format!("for flag in {flags}; do [ ! -e $flag ] || echo 1 >$flag; done"));
    sh(&host, "! grep -s nameserver /etc/resolv.conf");
    let public = Node::start(&host, folder.path(), "public", None);
    until("its address", || public.run(&["status"]).contains(&ip).then_some(()));
}
