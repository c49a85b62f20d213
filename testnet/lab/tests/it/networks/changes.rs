//! Networks that change during traffic, and peers that disappear.

use std::{
    fs,
    io::Write as _,
    process::Stdio,
    thread,
    time::{Duration, Instant},
};

use aether_lab::hosts::{Nat, World};
use serde_json::Value;

use super::{Node, Reader, full, missing, public, publish, sh, until, world};

/// Returns the longest gap between received lines, counting only time with a working network path.
/// `paths` holds the times at which a new path became available.
fn silence(begun: Instant, read: &[Instant], paths: &[Instant]) -> Duration {
    let mut last = begun;
    let mut longest = Duration::ZERO;
    for at in read {
        let path = paths.iter().filter(|path| **path > last && *path < at).max();
        longest = longest.max(*at - *path.unwrap_or(&last));
        last = *at;
    }
    longest
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn two_homes_go_on_talking_when_their_networks_change() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (_public, seed) = public(&mut world, folder.path());
    let hosts = [0; 2].map(|_| world.home(Nat::PortKeeping).unwrap());
    let [ann, bob] = [("ann", &hosts[0]), ("bob", &hosts[1])]
        .map(|(name, host)| Node::start(host, folder.path(), name, Some(&seed)));
    let bob_id = bob.id();
    until("a link", || ann.is_relayed(&bob_id));
    let rounds = full(10, 1);
    let reader = Reader::start(&bob, "news", 1 << 20);
    let mut writer = ann.command(&["topic", "publish", "news", "--wait", "1"]);
    let mut writer = writer.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut count = 0;
    // Publishes for so many seconds, and if there is a path, until new lines arrive too. Returns
    // the number of all lines.
    let mut talk = |seconds: usize, has_path: bool| {
        let end = Instant::now() + Duration::from_secs(seconds as u64);
        let earlier = count;
        until("new lines", || {
            writeln!(writer.stdin.as_ref().unwrap(), "line {count}").unwrap();
            count += 1;
            (Instant::now() >= end && (!has_path || reader.so_far().len() > earlier)).then_some(())
        });
        count
    };
    let begun = Instant::now();
    let mut paths = Vec::new();
    for _ in 0..rounds {
        talk(2, true);
        world.move_home(&hosts[0]).unwrap();
        paths.push(Instant::now());
        let sent = talk(full(23, 0), true);
        // A gap is given up if a cut interrupts its repair for five seconds.
        until("the repair", || (reader.so_far().len() >= sent).then_some(()));
        world.cut(&hosts[1]).unwrap();
        talk(5, false);
        world.heal(&hosts[1]).unwrap();
        paths.push(Instant::now());
        talk(full(10, 0), true);
    }
    assert!(writer.wait().unwrap().success());
    let read = until("all lines", || Some(reader.so_far()).filter(|read| read.len() >= count));
    reader.stop();
    let times: Vec<Instant> = read.iter().map(|(at, _)| *at).collect();
    let silence = silence(begun, &times, &paths);
    eprintln!("{rounds} moves and cuts: the longest silence with a path is {silence:?}");
    assert_eq!(missing(&read, &["line"], count), [""; 0]);
}

/// Whether a node believes that it is connected to a peer.
fn is_connected(node: &Node, peer: &str) -> bool {
    node.peers().iter().any(|known| known["peer"] == peer && known["connected"] == true)
}

#[test]
#[ignore = "takes a minute: testnet/nightly.sh networks"]
fn a_peer_that_vanished_is_soon_no_longer_connected() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (host, ip) = world.public().unwrap();
    let listen =
        ["/udp/4001/quic-v1", "/tcp/4001", "/tcp/4002/ws"].map(|to| format!("/ip4/0.0.0.0{to}"));
    let listen = listen.iter().map(String::as_str);
    let args = ["--preset", "internet", "--listen"].into_iter().chain(listen);
    let public = Node::start_with(&host, folder.path(), "public", args);
    let id = public.id();
    let at_home = |world: &mut World, name: &str, nat: Nat, to: &str| {
        let host = world.home(nat).unwrap();
        let seed = format!("/ip4/{ip}{to}/p2p/{id}");
        let node = Node::start(&host, folder.path(), name, Some(&seed));
        (host, node)
    };
    let by_tcp = at_home(&mut world, "tcp", Nat::PortKeeping, "/tcp/4001");
    let by_web = at_home(&mut world, "web", Nat::PortKeeping, "/tcp/4002/ws");
    let by_relay = at_home(&mut world, "relay", Nat::Symmetric, "/tcp/4001");
    let here = at_home(&mut world, "here", Nat::Symmetric, "/tcp/4001").1;
    let gone = [&by_tcp, &by_web, &by_relay].map(|(host, node)| (host, node.id()));
    let watched = [(&public, &gone[0].1), (&public, &gone[1].1), (&here, &gone[2].1)];
    for (node, peer) in watched {
        until("a link", || is_connected(node, peer).then_some(()));
    }
    assert_eq!(here.is_relayed(&gone[2].1), Some(true));
    let readers =
        [&by_tcp.1, &by_web.1, &by_relay.1, &here].map(|n| Reader::start(n, "news", 1 << 20));
    // Queue so much data for these peers that nothing more can be sent.
    let long = "much ".repeat(8_000);
    thread::scope(|scope| {
        scope.spawn(|| publish(&public, "news", &long, 500, Duration::from_millis(20)));
        thread::sleep(Duration::from_secs(2));
        for (host, _) in &gone {
            world.cut(host).unwrap();
        }
        let begun = Instant::now();
        for ((node, peer), how) in watched.into_iter().zip(["TCP", "WebSocket", "a relay"]) {
            until("it to be gone", || (!is_connected(node, peer)).then_some(()));
            eprintln!("vanished over {how}, and noticed after {:?}", begun.elapsed());
        }
    });
    for reader in readers {
        reader.stop();
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_node_tells_no_address_that_it_has_no_more() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (host, before) = world.public().unwrap();
    let public = Node::start(&host, folder.path(), "public", None);
    let tells = |ip: &str| {
        let status = public.ask(&["status"])?;
        Some(status["addresses"].to_string().contains(&format!("/{ip}/")))
    };
    until("its address", || tells(&before).filter(|it| *it));
    for change in [["del", &format!("{before}/24")], ["add", "203.0.113.77/24"]] {
        let mut command = host.command("ip");
        let done = command.args(["addr", change[0], change[1], "dev", "eth0"]).status().unwrap();
        assert!(done.success());
    }
    until("the new address", || tells("203.0.113.77").filter(|it| *it));
    until("the old one to go", || tells(&before).filter(|it| !it));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_laptop_with_a_new_address_gives_up_its_tcp_connections_without_waiting_for_pings() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (public, seed) = public(&mut world, folder.path());
    let host = world.home(Nat::PortKeeping).unwrap();
    world.let_out_only(&host, 4001).unwrap();
    let seed = seed.replace("udp/4001/quic-v1", "tcp/4001");
    let laptop = Node::start(&host, folder.path(), "laptop", Some(&seed));
    let reader = Reader::start(&public, "news", 40);
    until("a member", || laptop.peers().into_iter().find(|peer| peer["state"] == "alive"));
    publish(&laptop, "news", "before", 20, Duration::from_millis(50));
    sh(&host, "ip -4 addr flush dev eth0; ip addr add 192.168.1.77/24 dev eth0");
    sh(&host, "ip route add default via 192.168.1.1");
    let begun = Instant::now();
    publish(&laptop, "news", "after", 20, Duration::ZERO);
    assert_eq!(missing(&reader.finish(), &["before", "after"], 20), [""; 0]);
    eprintln!("heard again by TCP after {:?}", begun.elapsed());
    let log = fs::read_to_string(laptop.data.with_extension("log")).unwrap();
    assert!(log.contains("no response since a network change"), "{log}");
}

#[test]
#[ignore = "takes over a minute: testnet/nightly.sh networks"]
fn a_home_finds_back_to_a_seed_that_was_off_and_has_a_dead_address() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (mut public, seed) = public(&mut world, folder.path());
    let rules = "chain to { type filter hook input priority 0; tcp dport 4001 drop; }";
    sh(&public.host, &format!("nft 'table ip firewall {{ {rules}; }}'"));
    let host = world.home(Nat::PortKeeping).unwrap();
    let home = Node::start(&host, folder.path(), "home", Some(&seed));
    until("a member", || home.peers().into_iter().find(|peer| peer["state"] == "alive"));
    public.kill();
    thread::sleep(Duration::from_secs(60));
    let public = Node::start(&public.host, folder.path(), "public", None);
    let (begun, id) = (Instant::now(), public.id());
    until("a link", || is_connected(&home, &id).then_some(()));
    eprintln!("back at its seed after {:?}", begun.elapsed());
}

#[test]
#[ignore = "takes over a minute: testnet/nightly.sh networks"]
fn hole_punching_is_tried_again_after_a_passing_fault() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (_public, seed) = public(&mut world, folder.path());
    let hosts = [0; 2].map(|_| world.home(Nat::PortKeeping).unwrap());
    // Block traffic from the first home network to the second one's router.
    sh(
        &hosts[0],
        "nft 'add table ip fault; add chain ip fault out { type filter hook output priority 0; }
         add rule ip fault out ip daddr 203.0.113.102 drop'",
    );
    let [ann, bob] = [("ann", &hosts[0]), ("bob", &hosts[1])]
        .map(|(name, host)| Node::start(host, folder.path(), name, Some(&seed)));
    let id = bob.id();
    until("a link", || ann.is_relayed(&id));
    // DCUtR gives up after three attempts of ten seconds.
    thread::sleep(Duration::from_secs(40));
    assert_eq!(ann.is_relayed(&id), Some(true));
    sh(&hosts[0], "nft delete table ip fault");
    until("a direct link", || (ann.is_relayed(&id) == Some(false)).then_some(()));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn two_nodes_of_one_machine_meet_again_after_both_were_restarted() {
    // Use a separate host, so that no other test takes the nodes' ports during the restart.
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (host, _) = world.public().unwrap();
    let start = |name, seed: &[&str]| {
        let args = ["--preset", "local"].iter().chain(seed).copied();
        Node::start_with(&host, folder.path(), name, args)
    };
    let ann = start("ann", &[]);
    let status = ann.ask(&["status"]).unwrap();
    let bob = start("bob", &["--seed", status["addresses"][0].as_str().unwrap()]);
    let ids = [ann.id(), bob.id()];
    let meet = |[ann, bob]: [&Node; 2]| {
        let is_member = |peer: &Value| peer["state"] == "alive";
        until("a meeting", || {
            let is_linked = is_connected(ann, &ids[1]) && is_connected(bob, &ids[0]);
            (is_linked && bob.peers().iter().any(is_member)).then_some(())
        });
    };
    meet([&ann, &bob]);
    for mut node in [ann, bob] {
        node.stop();
    }
    meet([&start("ann", &[]), &start("bob", &[])]);
}
