use futures::{StreamExt as _, future::select_all};
use libp2p::{
    Swarm, Transport as _,
    core::{transport::MemoryTransport, upgrade::Version},
    gossipsub::IdentTopic,
    identity::Keypair,
    noise, swarm, yamux,
};

use super::*;

#[test]
fn every_preset_is_accepted_upstream() {
    for preset in [Preset::Local, Preset::Lan, Preset::Internet] {
        behaviour(preset, 256, &mut Registry::default()).unwrap();
    }
    topic_score().validate().unwrap();
}

#[test]
fn an_office_behind_one_address_is_not_punished() {
    let params = peer_score(Preset::Internet, 256);
    assert!(params.ip_colocation_factor_threshold >= 30.0);
    assert!(params.ip_colocation_factor_weight < 0.0, "but who takes most places is");
}

#[test]
fn ten_forgeries_reach_the_graylist() {
    let params = topic_score();
    let penalty = params.invalid_message_deliveries_weight * 10.0 * 10.0;
    let best = params.first_message_deliveries_weight * params.first_message_deliveries_cap
        + params.time_in_mesh_weight * params.time_in_mesh_cap;
    assert!(penalty + best < thresholds().graylist_threshold);
}

type Node = Swarm<gossipsub::Behaviour>;

fn node() -> Node {
    let key = Keypair::generate_ed25519();
    let transport = MemoryTransport::default()
        .upgrade(Version::V1)
        .authenticate(noise::Config::new(&key).unwrap())
        .multiplex(yamux::Config::default())
        .boxed();
    let gossip = behaviour(Preset::Local, 256, &mut Registry::default()).unwrap();
    let config = swarm::Config::with_tokio_executor();
    let mut node = Swarm::new(transport, gossip, key.public().to_peer_id(), config);
    node.listen_on("/memory/0".parse().unwrap()).unwrap();
    node
}

/// Returns how many peers each node has in its mesh that also have the node in theirs.
fn degrees(nodes: &[Node]) -> Vec<usize> {
    let forwards = |from: &Node, to: &Node| {
        from.behaviour().all_mesh_peers().any(|peer| peer == to.local_peer_id())
    };
    let degree =
        |node| nodes.iter().filter(|peer| forwards(node, peer) && forwards(peer, node)).count();
    nodes.iter().map(degree).collect()
}

async fn run_until(nodes: &mut [Node], condition: impl Fn(&[Node]) -> bool) {
    let run = async {
        while !condition(nodes) {
            // A change of a mesh causes no event.
            let event = select_all(nodes.iter_mut().map(|node| node.next()));
            let _ = tokio::time::timeout(Duration::from_millis(20), event).await;
        }
    };
    let result = tokio::time::timeout(Duration::from_secs(120), run).await;
    assert!(result.is_ok(), "timed out with meshes of {:?} peers", degrees(nodes));
}

/// Each newcomer dials the others, as after a restart or from behind a NAT. The first four nodes
/// fill each other's meshes.
#[tokio::test]
async fn every_newcomer_gets_a_place_in_the_mesh() {
    let mut nodes: Vec<Node> = Vec::new();
    for earlier in 0..9 {
        let mut newcomer = node();
        for address in nodes.iter().flat_map(Swarm::listeners) {
            newcomer.dial(address.clone()).unwrap();
        }
        nodes.push(newcomer);
        run_until(&mut nodes, |nodes| {
            let peers = nodes[earlier].behaviour().all_peers();
            let subscribers = peers.filter(|(_, topics)| !topics.is_empty()).count();
            subscribers == earlier && nodes[earlier].listeners().next().is_some()
        })
        .await;

        nodes[earlier].behaviour_mut().subscribe(&IdentTopic::new("news")).unwrap();
        let wanted = earlier.min(MESH_DEGREE - 1)..=MESH_DEGREE;
        run_until(&mut nodes, |nodes| degrees(nodes).iter().all(|degree| wanted.contains(degree)))
            .await;
    }
}
