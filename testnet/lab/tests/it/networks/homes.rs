//! Nodes behind home routers, communicating directly and through a relay.

use std::{fs, path::Path, time::Duration, time::Instant};

use aether_lab::hosts::{Host, Nat, World};

use super::{Node, Reader, full, missing, public, publish, until, world};

fn share_blob(folder: &Path, ann: &Node, bob: &Node, mebibytes: usize) {
    let (file, copy) = (folder.join("file"), folder.join("copy"));
    let content: Vec<u8> = (0..mebibytes << 18).flat_map(|n| (n as u32).to_le_bytes()).collect();
    fs::write(&file, &content).unwrap();
    let begun = Instant::now();
    let id = ann.run(&["blob", "add", file.to_str().unwrap()]);
    let id = id.split_whitespace().next().expect("a blob has an id");
    bob.run(&["blob", "get", id, copy.to_str().unwrap()]);
    assert!(fs::read(&copy).unwrap() == content, "the copy is another");
    eprintln!("{mebibytes} MiB in {:?}", begun.elapsed());
}

fn share_space(ann: &Node, bob: &Node) {
    ann.run(&["space", "create", "notes"]);
    bob.run(&["space", "join", &ann.run(&["space", "ticket", "notes"])]);
    ann.run(&["map", "put", "notes", "m", "k", "6"]);
    until("the space", || (bob.ask(&["map", "get", "notes", "m", "k"])? == 6).then_some(()));
}

/// Exercises every feature among three nodes behind home routers and one public node.
fn do_all(folder: &Path, public: &Node, [ann, bob, cleo]: [&Node; 3]) {
    let count = full(1000, 20);
    let reader = Reader::start(bob, "news", count);
    publish(ann, "news", "line", count, Duration::ZERO);
    assert_eq!(missing(&reader.finish(), &["line"], count), [""; 0]);

    share_blob(folder, ann, bob, full(64, 1));

    // A node that stores no part of a partitioned map calls a service on the nodes that do.
    ann.run(&["pmap", "create", "stock", "--partitions", "4"]);
    ann.run(&["pmap", "serve", "stock"]);
    bob.run(&["pmap", "join", &ann.run(&["pmap", "ticket", "stock"])]);
    until("a call", || bob.try_run(&["pmap", "put", "stock", "k", "5"]));
    assert_eq!(bob.run(&["pmap", "get", "stock", "k"]), "5");

    share_space(ann, bob);

    let ticket = ann.run(&["group", "create", "club"]);
    for node in [bob, cleo, public] {
        node.run(&["group", "join", &ticket]);
    }
    until("a decision", || cleo.try_run(&["group", "put", "club", "k", "7"]));
    assert_eq!(bob.run(&["group", "get", "club", "k"]), "7");
}

fn at_home(world: &mut World, folder: &Path, seed: &str, name: &str, nat: Nat) -> Node {
    Node::start(&world.home(nat).unwrap(), folder, name, Some(seed))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn homes_soon_have_direct_links_and_do_all_by_them() {
    let mut longest = Duration::ZERO;
    let pairs = full(20, 1);
    for n in 1..=pairs {
        let Some(mut world) = world() else { return };
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let (public, seed) = public(&mut world, folder);
        let [ann, bob] =
            ["ann", "bob"].map(|name| at_home(&mut world, folder, &seed, name, Nat::PortKeeping));
        let (ann_id, bob_id) = (ann.id(), bob.id());
        until("a link", || ann.is_relayed(&bob_id));
        let begun = Instant::now();
        until("a direct link", || (ann.is_relayed(&bob_id) == Some(false)).then_some(()));
        until("its other end", || (bob.is_relayed(&ann_id) == Some(false)).then_some(()));
        longest = longest.max(begun.elapsed());
        if n == pairs {
            eprintln!("{pairs} pairs had direct links, the last after {longest:?}");
            let cleo = at_home(&mut world, folder, &seed, "cleo", Nat::PortKeeping);
            do_all(folder, &public, [&ann, &bob, &cleo]);
            assert_eq!(ann.is_relayed(&bob_id), Some(false));
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn homes_that_nobody_gets_through_to_do_all_by_a_relay() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (public, seed) = public(&mut world, folder);
    let nodes =
        ["ann", "bob", "cleo"].map(|name| at_home(&mut world, folder, &seed, name, Nat::Symmetric));
    let bob_id = nodes[1].id();
    until("a link", || nodes[0].is_relayed(&bob_id));
    do_all(folder, &public, nodes.each_ref());
    assert_eq!(nodes[0].is_relayed(&bob_id), Some(true));
}

/// Starts a node with a config file, and without a seed.
fn configured(host: &Host, folder: &Path, name: &str, settings: &str) -> Node {
    let file = folder.join(name).with_extension("toml");
    fs::write(&file, settings).unwrap();
    let args = ["--preset", "internet", "--config", file.to_str().unwrap()];
    Node::start_with(host, folder, name, args)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn two_homes_meet_by_a_ticket_at_the_relay_of_another_mesh() {
    for nat in [Nat::Symmetric, Nat::PortKeeping].into_iter().take(full(2, 1)) {
        let Some(mut world) = world() else { return };
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let (host, ip) = world.public().unwrap();
        let relay = configured(&host, folder, "relay", "mesh = 'other'\nrelay.any_mesh = true");
        let relays = format!("network.relays = ['/ip4/{ip}/udp/4001/quic-v1/p2p/{}']", relay.id());
        let ann = configured(&world.home(nat).unwrap(), folder, "ann", &relays);
        let bob = Node::start(&world.home(nat).unwrap(), folder, "bob", None);
        until("a reservation", || ann.run(&["status"]).contains("p2p-circuit").then_some(()));

        share_space(&ann, &bob);
        share_blob(folder, &ann, &bob, full(100, 1));
        let stays_relayed = matches!(nat, Nat::Symmetric);
        until("the best link", || (bob.is_relayed(&ann.id())? == stays_relayed).then_some(()));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_job_shuffles_between_homes_by_a_relay() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (public, seed) = public(&mut world, folder);
    let key_flag = format!("--job-key={}", folder.join("job.key").display());
    let key = public.run(&["job", "key", &key_flag]);
    let words: String = (0..50_000_u64).map(|n| format!("{:020}\n", n.pow(3))).collect();
    fs::create_dir(folder.join("texts")).unwrap();
    fs::write(folder.join("texts/words"), &words).unwrap();
    let share = format!("--share=texts={}", folder.join("texts").display());
    let flags = ["--preset", "internet", "--seed", &seed, "--allow-jobs", &key, &share];
    let [ann, bob] = ["ann", "bob"]
        .map(|name| Node::start_with(&world.home(Nat::Symmetric).unwrap(), folder, name, flags));
    ann.run(&["queue", "create", "--members", "1"]);
    until("both workers", || (bob.ask(&["job", "nodes"])?[1]["is_up"] == true).then_some(()));

    let counts = bob.run(&["job", "run", &key_flag, "--on=texts", "--words", "--fold=count"]);
    assert!(counts == words.replace('\n', "\t2\n").trim(), "the counts are wrong");
    assert_eq!(ann.is_relayed(&bob.id()), Some(true));
}

/// Starts a node behind a forwarded port, and sets that address as `network.external`.
fn forwarded(world: &mut World, host: &Host, port: u16, folder: &Path, seed: &str) -> Node {
    let ip = world.forward(host, port).unwrap();
    let file = folder.join(format!("{port}.toml"));
    let settings = format!("[network]\nexternal = [\"/ip4/{ip}/udp/{port}/quic-v1\"]\n");
    fs::write(&file, settings).unwrap();
    let args = ["--preset", "internet", "--seed", seed, "--config", file.to_str().unwrap()];
    Node::start_with(host, folder, &format!("port{port}"), args)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn forwarded_ports_give_direct_links_from_outside_and_behind_one_router() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (_public, seed) = public(&mut world, folder);
    // The others find this node first, and dial it through the relay.
    let far = at_home(&mut world, folder, &seed, "far", Nat::Symmetric);
    until("a reservation", || far.run(&["status"]).contains("p2p-circuit").then_some(()));
    let hosts = world.site(&[Nat::Symmetric], 2).unwrap();
    let ann = forwarded(&mut world, &hosts[0], 5001, folder, &seed);
    let bob = forwarded(&mut world, &hosts[1], 5002, folder, &seed);
    let id = ann.id();
    for node in [&far, &bob] {
        until("a direct link", || (node.is_relayed(&id) == Some(false)).then_some(()));
    }
}
