//! The planner and the roster together, in meshes of up to thousands: what they cost each node,
//! and that every split heals.

mod network;

use std::{collections::BTreeMap, env, time::Duration};

use aether_mesh::overlay::proto::Subject;

use self::network::{Host, Network, is_connected};

const SECOND: Duration = Duration::from_secs(1);
/// The time in which a mesh is one again, after its last fault.
const HEALING_TIME: u32 = 90;

/// What a node may hold at rest, and send each second.
const MAX_CONNECTIONS: usize = 24;
const MAX_IDLE_BYTES: u64 = 420;
/// What one member's join, leave message or failure may cost each node. That doesn't cover the new
/// connections, which cost the same in all.
const MAX_NEWS_BYTES: u64 = 2500;
const MAX_RELINKING_BYTES: u64 = 350_000;

/// Starts all machines but the `spare` last, in the course of some seconds.
fn formed(machines: usize, spare: usize, mut network: Network) -> Network {
    let gap = SECOND * 20 / machines as u32;
    for host in 0..machines - spare {
        network.start(host);
        network.run_for(gap);
    }
    network
}

/// Runs until the mesh is one. Returns the seconds that it took.
fn heal(network: &mut Network) -> Result<u32, String> {
    for seconds in 0..HEALING_TIME {
        if network.check_one_mesh().is_ok() {
            return Ok(seconds);
        }
        network.run_for(SECOND);
    }
    network.check_one_mesh().map(|()| HEALING_TIME)
}

fn sent(network: &Network) -> u64 {
    network.machines.iter().map(|machine| machine.sent).sum()
}

/// Checks the laws of a mesh at rest. Returns the bytes that all its nodes send each second.
fn rest(network: &mut Network, after: &str) -> u64 {
    network.check_one_mesh().unwrap_or_else(|why| panic!("after {after}: {why}"));
    let before = sent(network);
    network.run_for(SECOND * 16);
    let rate = (sent(network) - before) / 16;
    let each = rate / network.running().count() as u64;
    let most = network.running().map(|node| node.connections.len()).max().unwrap_or(0);
    println!("after {after}: {each} bytes a second for each node, and {most} connections at most");
    assert!(each <= MAX_IDLE_BYTES && most <= MAX_CONNECTIONS, "after {after}");
    rate
}

fn costs_stay_bounded(nodes: usize) {
    let mut network = formed(nodes + 1, 1, Network::new(nodes + 1, nodes as u64));
    heal(&mut network).expect("the mesh becomes one");
    network.run_for(SECOND * 45);
    let idle = rest(&mut network, "forming");
    assert_eq!(network.removed, [], "no living node is removed");
    type Change = fn(&mut Network, Host);
    let changes: [(&str, Host, Change); 4] = [
        ("a join", nodes, Network::start),
        ("a leave message", 1, Network::leave),
        ("a kill", 2, Network::kill),
        ("a freeze", 3, |network, host| network.machines[host].is_frozen = true),
    ];
    for (name, host, change) in changes {
        let before = sent(&network);
        change(&mut network, host);
        network.run_for(SECOND * 20);
        network.check_one_mesh().unwrap_or_else(|why| panic!("20 s after {name}: {why}"));
        network.run_for(SECOND * 20);
        let cost = (sent(&network) - before).saturating_sub(idle * 40);
        println!("{name} costs {cost} bytes among {nodes} nodes");
        // A newcomer also fetches each card once.
        assert!(cost <= MAX_RELINKING_BYTES + MAX_NEWS_BYTES * nodes as u64, "{name}");
        rest(&mut network, name);
    }
    assert!(network.removed.iter().all(|id| [2, 3].contains(id)), "no living node is removed");
    for (minority, seconds) in [(1, 250), ((nodes / 10).min(30), 60)] {
        let cost = cost_of_cut(&mut network, minority, SECOND * seconds, idle);
        println!("a cut of {minority} costs {cost} bytes among {nodes} nodes");
        // Each node that was cut off fails and joins again, however many others it has removed.
        let each = MAX_RELINKING_BYTES + MAX_NEWS_BYTES * nodes as u64;
        assert!(cost <= 2 * each * minority as u64);
        rest(&mut network, "a cut");
    }
}

/// Cuts the last nodes off for a while. Returns the bytes that it costs, beyond `idle` each second.
fn cost_of_cut(network: &mut Network, minority: usize, time: Duration, idle: u64) -> u64 {
    let before = sent(network);
    let start = network.now;
    network.machines.iter_mut().rev().take(minority).for_each(|machine| machine.side = 1);
    network.run_for(time);
    network.machines.iter_mut().for_each(|machine| machine.side = 0);
    let seconds = heal(network).expect("the mesh becomes one");
    println!("a cut of {minority} heals in {seconds} s");
    network.run_for(SECOND * 45);
    (sent(network) - before).saturating_sub(idle * network.now.since(start).as_secs())
}

#[test]
fn costs_stay_bounded_among_60() {
    costs_stay_bounded(60);
}

#[test]
#[ignore = "long: simulates 2,000 nodes"]
fn at_scale_costs_stay_bounded() {
    costs_stay_bounded(2000);
}

/// The survivors take themselves for cut off, and must not keep telling each other of the dead.
#[test]
fn a_mesh_that_loses_most_nodes_removes_each_once() {
    for survivors in [3, 10] {
        let mut network = formed(60, 0, Network::new(60, survivors as u64));
        network.run_for(SECOND * 30);
        network.machines[survivors..].iter_mut().for_each(|machine| machine.is_frozen = true);
        // Nodes that hear nobody are up to nine times as slow to remove others.
        network.run_for(SECOND * 200);
        network.check_one_mesh().expect("the dead are removed");
        assert_eq!(network.removed.len(), survivors * (60 - survivors));
    }
}

/// Nodes that join overload their seed more and more, until it answers only after 20 seconds. The
/// usual suspicion timeout is 4 to 12.
#[test]
fn an_overloaded_seed_is_not_removed_and_removes_nobody() {
    const JOINING: usize = 10;
    for (seed, nodes) in [12, 20, 30, 50].into_iter().cycle().take(8).enumerate() {
        let mut network = formed(nodes, JOINING, Network::new(nodes, seed as u64));
        network.run_for(SECOND * 10);
        for host in nodes - JOINING..nodes {
            network.machines[0].backlog += SECOND * 2;
            network.start(host);
            network.run_for(SECOND * 5);
        }
        network.run_for(SECOND * 40);
        network.machines[0].backlog = Duration::ZERO;
        heal(&mut network).expect("the mesh becomes one");
        assert_eq!(network.removed, [], "seed {seed}, {nodes} nodes");
    }
}

#[test]
fn the_participants_in_each_subject_are_connected() {
    const NODES: usize = 50;
    let mut network = formed(NODES, 0, Network::new(NODES, 1));
    let subjects = [2_usize, 5, 18, 30, NODES].map(|size| {
        let subject = Subject::new("test", &size.to_be_bytes());
        let first = network.draw.below(NODES - size + 1);
        (first..first + size).for_each(|host| network.join_subject(host, subject));
        (subject, first..first + size)
    });
    for killed in [None, Some(7), Some(20)] {
        killed.into_iter().for_each(|host| network.kill(host));
        network.run_for(SECOND * 5);
        for (subject, hosts) in &subjects {
            let nodes = network.machines[hosts.clone()].iter().filter_map(|it| it.node.as_ref());
            let partners = nodes.map(|node| (node.id, node.planner.partners([*subject].iter())));
            let partners: BTreeMap<_, _> = partners.collect();
            assert!(is_connected(&partners), "{hosts:?} after killing {killed:?}");
        }
    }
}

/// Causes a random fault, and returns its name.
fn cause_fault(network: &mut Network) -> &'static str {
    let share = 0.05 + 0.9 * network.draw.below(100) as f64 / 100.0;
    let all = 0..network.machines.len();
    let some: Vec<Host> = all.filter(|_| network.draw.chance(share)).collect();
    let pause = network.draw.duration(Duration::ZERO..=SECOND * 40);
    match network.draw.below(5) {
        0 => {
            some.iter().for_each(|host| network.machines[*host].side = 1);
            "cut"
        }
        1 => {
            for host in network.seeds.clone() {
                network.wipe(host);
                network.run_for(pause / 2);
                network.start(host);
            }
            "reinstalled seeds"
        }
        kind @ (2 | 3) => {
            let hosts = if kind == 2 { some } else { (0..network.machines.len()).collect() };
            hosts.iter().for_each(|host| network.kill(*host));
            network.run_for(pause);
            hosts.iter().for_each(|host| network.start(*host));
            "mass restart"
        }
        _ => {
            network.machines.iter_mut().for_each(|machine| machine.side = 0);
            "mend"
        }
    }
}

/// Returns the seconds that the mesh took to become one after the last fault.
fn faults_heal(seed: u64, most: usize) -> Result<u32, String> {
    let mut draw = aether_sim::Draw::new(seed);
    // Each doubling of the size is as likely as the next.
    let nodes = (20.0 * (most as f64 / 20.0).powf(draw.below(1001) as f64 / 1000.0)) as usize;
    let mut network = Network::new(nodes, seed);
    network.seeds = (0..=draw.below(3)).collect();
    let behind_nat = [0.0, 0.0, 0.2, 0.5][draw.below(4)];
    for machine in &mut network.machines[3..] {
        machine.is_behind_nat = draw.chance(behind_nat);
    }
    let mut network = formed(nodes, 0, network);
    let mut faults = Vec::new();
    for _ in 0..=draw.below(4) {
        network.run_for(draw.duration(SECOND..=SECOND * 60));
        faults.push(cause_fault(&mut network));
    }
    if network.machines.iter().any(|machine| machine.side != 0) {
        network.run_for(draw.duration(SECOND..=SECOND * 120));
        network.machines.iter_mut().for_each(|machine| machine.side = 0);
    }
    // Right after a short cut, the mesh may only seem to be one.
    network.run_for(SECOND * HEALING_TIME / 3);
    let context = |why| format!("seed {seed}, {nodes} nodes, NAT {behind_nat}, {faults:?}: {why}");
    let seconds = HEALING_TIME / 3 + heal(&mut network).map_err(context)?;
    if seconds <= HEALING_TIME { Ok(seconds) } else { Err(context(format!("took {seconds} s"))) }
}

/// Runs the seed that `AETHER_SEED` names, or so many.
fn all_faults_heal(seeds: u64, most: usize) {
    let chosen = env::var("AETHER_SEED").ok().and_then(|seed| seed.parse().ok());
    let seeds = chosen.map_or(0..seeds, |seed| seed..seed + 1);
    let (healed, failed): (Vec<_>, Vec<_>) =
        seeds.map(|seed| faults_heal(seed, most)).partition(Result::is_ok);
    println!("the slowest took {:?} s", healed.into_iter().flatten().max());
    assert_eq!(failed, []);
}

#[test]
fn cuts_restarts_and_reinstalled_seeds_heal() {
    all_faults_heal(4, 40);
}

#[test]
#[ignore = "long: simulates 1,000 meshes of up to 300 nodes"]
fn at_scale_cuts_restarts_and_reinstalled_seeds_heal() {
    all_faults_heal(1000, 300);
}
