//! A mesh of nodes that choose their links, in steps of a second.

use super::*;

struct Mesh {
    max_links: usize,
    nodes: Vec<Neighbours<usize>>,
    /// Each node's spaces, its links, and what its next survey reports as opened.
    spaces: Vec<BTreeSet<usize>>,
    links: Vec<BTreeSet<usize>>,
    opened: Vec<Option<BTreeSet<usize>>>,
    now: Time,
    dials: usize,
}

impl Mesh {
    fn new(size: usize, max_links: usize) -> Self {
        Self {
            max_links,
            nodes: (0..size).map(|_| Neighbours::new(max_links)).collect(),
            spaces: vec![BTreeSet::new(); size],
            links: vec![BTreeSet::new(); size],
            opened: vec![None; size],
            now: Time::ZERO,
            dials: 0,
        }
    }

    fn open(&mut self, node: usize, space: usize, likely: Option<usize>) {
        self.spaces[node].insert(space);
        self.opened[node] = Some(likely.into_iter().collect());
    }

    fn survey(&mut self, node: usize) -> Survey<usize> {
        let links = &self.links[node];
        let mut sessions: BTreeMap<_, _> = links.iter().map(|peer| (*peer, usize::MAX)).collect();
        for space in &self.spaces[node] {
            let peers: Vec<_> =
                links.iter().filter(|peer| self.spaces[**peer].contains(space)).collect();
            for peer in &peers {
                sessions.insert(**peer, peers.len().min(sessions[*peer]));
            }
        }
        Survey { sessions, opened: self.opened[node].take() }
    }

    fn step(&mut self) {
        self.now = self.now + Duration::from_secs(1);
        let size = self.nodes.len();
        for node in 0..size {
            let members: Vec<usize> = (node + 1..size).chain(0..node).collect();
            let survey = self.survey(node);
            let links = &mut self.links;
            let plan = self.nodes[node]
                .plan(self.now, &members, survey, |peer| links[node].contains(peer));
            for peer in plan.close {
                links[node].remove(&peer);
                links[peer].remove(&node);
            }
            for peer in plan.open {
                self.dials += 1;
                if links[peer].len() < self.max_links && self.nodes[peer].admit(self.now) {
                    links[node].insert(peer);
                    links[peer].insert(node);
                }
            }
            assert!(links[node].len() <= self.max_links);
        }
    }

    fn run(&mut self, seconds: usize) {
        (0..seconds).for_each(|_| self.step());
    }

    fn is_connected(&self) -> bool {
        let mut reached = BTreeSet::from([0]);
        let mut next = vec![0];
        while let Some(node) = next.pop() {
            next.extend(self.links[node].iter().filter(|peer| reached.insert(**peer)));
        }
        reached.len() == self.nodes.len()
    }
}

fn pairs_find_each_other(size: usize, max_links: usize) {
    let half = size / 2;
    for all_share_one in [false, true] {
        let mut mesh = Mesh::new(size, max_links);
        for node in 0..size {
            mesh.open(node, node % half, None);
            if all_share_one {
                mesh.open(node, size, None);
            }
        }
        mesh.run(90);
        assert!((0..half).all(|node| mesh.links[node].contains(&(node + half))));
        assert!(!all_share_one || mesh.is_connected());
        mesh.dials = 0;
        mesh.run(20);
        assert_eq!(mesh.dials, 0, "the mesh comes to rest");

        let unlinked: Vec<usize> = (1..size).filter(|peer| !mesh.links[0].contains(peer)).collect();
        let [.., unknown, issuer] = unlinked[..] else { panic!("{unlinked:?}") };
        mesh.open(0, unknown % half, None);
        mesh.open(0, issuer % half, Some(issuer));
        mesh.step();
        assert!(mesh.links[0].contains(&issuer), "a ticket's issuer comes first");
        mesh.run(90);
        assert!([half, unknown, issuer].iter().all(|peer| mesh.links[0].contains(peer)));
    }
}

#[test]
fn nodes_that_share_a_space_find_each_other_among_more_members_than_links() {
    pairs_find_each_other(24, 16);
}

#[test]
#[ignore = "long: 400 nodes with the default limit"]
fn nodes_that_share_a_space_find_each_other_among_400() {
    pairs_find_each_other(400, 256);
}

#[test]
fn more_clients_than_a_server_has_links_take_turns() {
    let mut mesh = Mesh::new(24, 16);
    for client in 1..24 {
        mesh.open(0, client, None);
        mesh.open(client, client, Some(0));
    }
    for _ in 0..2 {
        let mut served = BTreeSet::new();
        for _ in 0..180 {
            mesh.step();
            served.extend(mesh.links[0].iter().copied());
        }
        assert_eq!(served.len(), 23);
    }
}

#[test]
fn a_node_that_all_visit_at_once_keeps_connections_free() {
    let mut mesh = Mesh::new(40, 32);
    for node in 1..40 {
        mesh.open(node, node, Some(0));
    }
    let mut visitors = BTreeSet::new();
    for _ in 0..30 {
        mesh.step();
        assert!(mesh.links[0].len() <= 24, "{:?}", mesh.links[0]);
        visitors.extend(mesh.links[0].iter().copied());
    }
    assert!(visitors.len() > mesh.max_links, "too few to fill all links: {visitors:?}");
}
