//! Many nodes at one site.

use std::{path::Path, thread, time::Duration};

use aether_lab::hosts::{Host, Nat, World};

use super::{Node, Reader, full, missing, public, publish, until, world};

/// Publishes concurrently from `writers` nodes, and checks that all nodes receive every message.
fn all_read(nodes: &[Node], writers: usize, count: usize, pause: Duration) {
    let names: Vec<String> = (0..writers).map(|n| format!("node {n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let readers: Vec<Reader> =
        nodes.iter().map(|node| Reader::start(node, "news", writers * count)).collect();
    thread::scope(|scope| {
        for (node, name) in nodes.iter().zip(&names) {
            scope.spawn(move || publish(node, "news", name, count, pause));
        }
    });
    for (node, reader) in nodes.iter().zip(readers) {
        let missing = missing(&reader.finish(), &names, count);
        assert_eq!(missing, [""; 0], "{}", node.data.display());
    }
}

/// Starts a node on each host.
fn start_all(hosts: &[Host], folder: &Path, args: &[&str]) -> Vec<Node> {
    let begin = |(n, host): (usize, &Host)| {
        Node::spawn(host, folder, &format!("node{n}"), args.iter().copied())
    };
    let mut nodes: Vec<Node> = hosts.iter().enumerate().map(begin).collect();
    nodes.iter_mut().for_each(Node::wait);
    nodes
}

/// Waits until every node knows all others.
fn until_known(nodes: &[Node]) {
    for node in nodes {
        let alive = || node.peers().iter().filter(|peer| peer["state"] == "alive").count();
        until("all to be known", || (alive() == nodes.len() - 1).then_some(()));
    }
}

/// Kills a tenth of the nodes and disconnects another tenth, at least one each, then restores all.
fn inject_faults(world: &mut World, nodes: &mut [Node], folder: &Path, args: &[&str]) {
    let each = (nodes.len() / 10).max(1);
    // Spare node 0, which is the seed for the others.
    let (killed, cut) = (1..=2 * each).partition::<Vec<usize>, _>(|n| *n <= each);
    for n in &killed {
        nodes[*n].kill();
    }
    for n in &cut {
        world.cut(&nodes[*n].host).unwrap();
    }
    thread::sleep(Duration::from_secs(full(60, 3) as u64));
    for n in cut {
        world.heal(&nodes[n].host).unwrap();
    }
    for n in killed {
        let Node { host, data, .. } = &nodes[n];
        let name = data.file_name().unwrap().to_str().unwrap();
        nodes[n] = Node::start_with(host, folder, name, args.iter().copied());
    }
    until_known(nodes);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn an_office_behind_one_address_is_not_punished_for_it() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (first, seed) = public(&mut world, folder.path());
    let second = world.public().unwrap().0;
    let second = Node::start(&second, folder.path(), "second", Some(&seed));
    let hosts = world.site(&[Nat::Symmetric], full(30, 4) as u8).unwrap();
    let args = ["--preset", "internet", "--seed", &seed];
    let mut nodes = start_all(&hosts, folder.path(), &args);
    nodes.extend([first, second]);
    until_known(&nodes);
    // Five minutes in a full run, otherwise a few seconds.
    let pause = Duration::from_millis(full(10_000, 200) as u64);
    all_read(&nodes, nodes.len(), full(30, 10), pause);
    let scores = nodes.iter().flat_map(Node::peers).filter_map(|peer| peer["score"].as_f64());
    let lowest = scores.reduce(f64::min).expect("somebody is connected");
    eprintln!("{} nodes behind one address: the lowest score is {lowest}", hosts.len());
    assert!(lowest >= 0.0, "{lowest}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn nodes_on_one_network_find_each_other_without_an_address() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let hosts = world.site(&[], full(50, 3) as u8).unwrap();
    let args = ["--preset", "lan"];
    let mut nodes = start_all(&hosts, folder.path(), &args);
    until_known(&nodes);
    all_read(&nodes, full(5, 3), 20, Duration::ZERO);
    inject_faults(&mut world, &mut nodes, folder.path(), &args);
    all_read(&nodes, full(5, 3), 20, Duration::ZERO);
}

#[test]
#[ignore = "many nodes: testnet/nightly.sh networks"]
fn three_sites_that_began_with_one_address_survive_what_strikes_a_fifth() {
    let Some(mut world) = world() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (public, seed) = public(&mut world, folder.path());
    let args = ["--preset", "internet", "--seed", &seed];
    let sites = [0; 3].map(|_| world.site(&[Nat::PortKeeping], full(10, 1) as u8).unwrap());
    let mut nodes = vec![public];
    nodes.extend(start_all(&sites.concat(), folder.path(), &args));
    until_known(&nodes);
    all_read(&nodes, 4, 20, Duration::ZERO);
    inject_faults(&mut world, &mut nodes, folder.path(), &args);
    all_read(&nodes, 4, 20, Duration::ZERO);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn a_site_with_too_many_hosts_is_refused() {
    let Some(mut world) = world() else { return };
    assert!(world.site(&[], 251).is_err_and(|error| error.to_string().contains("250 hosts")));
}
