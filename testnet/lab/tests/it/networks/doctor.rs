//! Network diagnostics for operators, tested on virtual hosts.

use std::{path::Path, thread};

use aether_lab::hosts::{Host, Nat, World};
use serde_json::Value;

use super::{Node, aether_on, until, world};

impl Node {
    /// Waits until the node reports this reachability.
    fn until_reachability(&self, reachability: &str) {
        until(reachability, || {
            self.ask(&["status"]).filter(|is| is["reachability"] == reachability)
        });
    }

    /// Waits until the node reports `path` as its route to a peer, with `why` among the reasons.
    fn until_path(&self, peer: &str, path: &str, why: &str) -> Value {
        until(&format!("{path} {why}"), || {
            let known = self.peers().into_iter().find(|known| known["peer"] == peer)?;
            let says = known["why_relayed"].as_str().unwrap_or_default();
            (known["path"] == path && says.contains(why)).then_some(known)
        })
    }
}

/// Starts two public nodes that listen on QUIC and on `also`. Returns them with their addresses.
fn publics(world: &mut World, folder: &Path, also: [&[&str]; 2]) -> ([Node; 2], [String; 2]) {
    let mut start = |name, also: &[&str], seed: &[&str]| {
        let (host, ip) = world.public().unwrap();
        let listen = ["--preset", "internet", "--listen", "/ip4/0.0.0.0/udp/4001/quic-v1"];
        let node = Node::start_with(&host, folder, name, [&listen, also, seed].concat());
        let address = format!("/ip4/{ip}/udp/4001/quic-v1/p2p/{}", node.id());
        (node, address)
    };
    let (first, seed) = start("first", also[0], &[]);
    let (second, other) = start("second", also[1], &["--seed", &seed]);
    ([first, second], [seed, other])
}

fn finding<'a>(diagnosis: &'a Value, about: &str) -> &'a Value {
    let mut all = diagnosis["findings"].as_array().unwrap().iter();
    all.find(|finding| finding["about"] == about).unwrap_or(&Value::Null)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn nodes_say_how_they_and_their_peers_are_reached_and_why_not_better() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    // Only QUIC reveals a NAT, and on a busy machine TCP would win the race.
    let (publics, [seed, _]) = publics(&mut world, folder.path(), [&[]; 2]);
    let homes = [("ann", Nat::PortKeeping), ("bob", Nat::PortKeeping), ("cyd", Nat::Symmetric)];
    let [ann, bob, cyd] = homes.map(|(name, nat)| {
        let host = world.home(nat).unwrap();
        Node::start(&host, folder.path(), name, Some(&seed))
    });
    publics[0].until_reachability("public");
    ann.until_reachability("port-keeping");
    cyd.until_reachability("symmetric");
    ann.until_path(&publics[0].id(), "direct", "");
    ann.until_path(&bob.id(), "punched", "");
    let relayed = ann.until_path(&cyd.id(), "relayed", "the peer is behind a symmetric NAT");
    assert_eq!(relayed["relayed"], true);
    let relays = publics.each_ref().map(Node::id);
    assert!(relays.iter().any(|relay| relayed["relay"] == **relay), "{relayed:#}");
    cyd.until_path(&ann.id(), "relayed", "this node is behind a symmetric NAT");

    for (node, code, words) in [
        (&publics[0], 0, "peers can connect to this node directly"),
        (&ann, 0, "hole punching"),
        (&cyd, 5, "symmetric NAT"),
    ] {
        let output = node.command(&["doctor"]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.code() == Some(code) && text.contains(words), "{words}: {text}");
    }
    let table = cyd.run(&["peers"]);
    assert!(table.contains("relayed via 12D3"), "{table}");
    let table = cyd.run(&["status"]);
    assert!(table.contains("behind a symmetric NAT"), "{table}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_doctor_looks_around_where_no_node_runs() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let tcp = ["/ip4/0.0.0.0/tcp/4001", "/ip4/0.0.0.0/tcp/443"];
    let (_publics, seeds) = publics(&mut world, folder.path(), [&tcp, &tcp[..1]]);
    let by = |seed: &String, way: &str| seed.replace("udp/4001/quic-v1", way);
    let doctor = |host: &Host, seeds: &[String]| {
        let data = folder.path().join("none");
        let mut command = aether_on(host, &data);
        command.args(["doctor", "--output", "json"]);
        command.args(["--preset", "internet", "--seed"]).args(seeds);
        let output = command.output().unwrap();
        assert!(!data.exists(), "nothing is left behind");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        let diagnosis: Value = serde_json::from_slice(&output.stdout).expect(&said);
        (output.status.code(), diagnosis)
    };
    let blocks = |host: &Host, what: &str| {
        let rules = format!(
            "table inet firewall {{
                 chain out {{ type filter hook output priority 0; oifname eth0 {what} drop; }}
             }}"
        );
        let done = host.command("nft").arg(rules).status().unwrap();
        assert!(done.success());
    };

    let [home, office, no_udp, only_https, no_seed] =
        [(); 5].map(|()| world.home(Nat::PortKeeping).unwrap());
    // On this host, another process occupies the node's port.
    let _other = Node::start(&office, folder.path(), "other", None);
    for host in [&no_udp, &only_https, &no_seed] {
        blocks(host, "meta l4proto udp");
    }
    for host in [&only_https, &no_seed] {
        blocks(host, "tcp dport != 443");
    }
    let finds = |host: &Host, seeds: &[String], about: &str| {
        let (code, found) = doctor(host, seeds);
        assert_eq!(code, Some(5), "{about}: {found:#}");
        assert_eq!(finding(&found, about)["hinders"], true, "{found:#}");
    };

    let (code, found) = doctor(&home, &seeds);
    assert_eq!((code, &found["ok"]), (Some(0), &Value::Bool(true)), "{found:#}");
    let reach = finding(&found, "reach")["says"].as_str().unwrap();
    assert!(reach.contains("port-preserving NAT"), "{found:#}");
    // Each of these waits until its time is up.
    thread::scope(|scope| {
        scope.spawn(|| finds(&office, &seeds, "ports"));
        scope.spawn(|| finds(&no_udp, &[seeds[0].clone(), by(&seeds[0], "tcp/4001")], "udp"));
        scope.spawn(|| finds(&no_seed, &[by(&seeds[1], "tcp/4001")], "peers"));
        finds(&only_https, &[by(&seeds[0], "tcp/443"), by(&seeds[1], "tcp/4001")], "firewall");
    });
}
