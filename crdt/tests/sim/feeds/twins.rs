//! Twins: two nodes with the same key. Peers treat them as one node, and use whichever connected
//! last.

use aether_sim::Fault;

use super::*;

#[derive(Clone, Debug)]
pub(super) struct Twins {
    nodes: [NodeId; 2],
    /// The twin that each node is connected to.
    active: Rc<RefCell<BTreeMap<NodeId, NodeId>>>,
}

impl Twins {
    fn is_one(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    /// Returns the twin that `node` reaches when it addresses either of the two.
    pub(super) fn active_for(&self, node: NodeId, one: NodeId) -> Option<NodeId> {
        self.is_one(one).then(|| self.active.borrow().get(&node).copied())?
    }

    /// Whether a packet belongs to a node's current stream. A twin that opens a stream becomes the
    /// active one.
    pub(super) fn accepts(&self, node: NodeId, from: NodeId, packet: &Packet) -> bool {
        if !self.is_one(from) {
            return true;
        }
        if matches!(packet.what, PacketBody::Begin) {
            self.active.borrow_mut().insert(node, from);
        }
        !self.is_one(node) && self.active.borrow().get(&node) == Some(&from)
    }

    /// Whether a node notices a connection going up or down.
    pub(super) fn connects(&self, node: NodeId, peer: NodeId, up: bool) -> bool {
        if !self.is_one(peer) {
            return true;
        }
        if up && !self.is_one(node) {
            self.active.borrow_mut().insert(node, peer);
        }
        !self.is_one(node) && self.active.borrow().get(&node) == Some(&peer)
    }
}

/// How long each twin is active at a time, and the number of turns that each gets.
const TURN: Duration = Duration::from_secs(40);
const TURNS: usize = 4;

/// Both twins' writes reach all nodes, though only one is active at a time, and both are warned.
#[test]
fn what_two_nodes_with_one_key_write_is_kept() {
    let name = "feeds::twins::what_two_nodes_with_one_key_write_is_kept";
    Runner::new(env!("CARGO_PKG_NAME"), name).seeds_up_to(24).sometimes(&["twin found"]).run(
        |mut run| {
            let limits = Limits { nodes: 3..=5, ..Limits::streams() };
            let scenario = Scenario::draw(&mut run.draw, &limits);
            let mut sim = SpaceSim::new(scenario.nodes, None);
            let one = run.draw.below(scenario.nodes - 1);
            let nodes = [NodeId(one), NodeId(scenario.nodes - 1)];
            sim.keys[nodes[1].0] = sim.keys[one].clone();
            sim.twins = Some(Twins { nodes, active: Rc::default() });
            let mut world = world(run, scenario, &sim);
            let heals = world.heals();
            draw_writes(&mut world, &sim, heals);
            world.run_until(heals);
            for turn in 0..TURNS {
                let away = nodes[turn % 2];
                let others = world.ids().filter(|node| *node != away).collect();
                world.fault(Fault::Partition(vec![others, vec![away]]));
                world.run_for(TURN);
                world.fault(Fault::Partition(vec![world.ids().collect()]));
            }
            assert!(all_agree(&world, &sim), "somebody lacks what another has");
            check_written(&world, &sim);
            check_state(&world, &sim);
            world.finish()
        },
    );
}
