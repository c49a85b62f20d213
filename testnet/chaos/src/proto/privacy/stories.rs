//! Draws the places and steps of each story.

use super::{Mesh, OWNER, Place, Plan, Preset, Step, Story, Thing, Transport};
use crate::proto::dice::Dice;

const HOUR: i64 = 3600;
const YEAR: i64 = 365 * 24 * HOUR;
const CLOCKS: [i64; 6] = [-YEAR, -2 * HOUR, 2 * HOUR, 40 * 24 * HOUR, YEAR, 10 * YEAR];

/// A plan in the making.
struct Draft {
    plan: Plan,
    dice: Dice,
}

pub(super) fn draw(seed: u64, mut dice: Dice) -> Plan {
    let story = match dice.below(16) {
        0..5 => Story::Household,
        5..8 => Story::Friends(Thing::Space),
        8..10 => Story::Friends(Thing::Ledger { validators: dice.pick(&[1, 4]) }),
        10..12 => Story::Friends(Thing::App { has_ledger: dice.one_in(2) }),
        12 => Story::Cluster,
        _ => Story::Upgrade(dice.pick(&[Mesh::Default, Mesh::Cluster, Mesh::Closed])),
    };
    let preset = dice.pick(&[Preset::Local, Preset::Lan, Preset::Internet]);
    let has_services = matches!(story, Story::Household | Story::Friends(_)) && dice.one_in(3);
    let plan = Plan { seed, story, preset, has_services, places: Vec::new(), steps: Vec::new() };
    let mut draft = Draft { plan, dice };
    match story {
        Story::Household => draft.household(),
        Story::Friends(thing) => draft.friends(thing),
        Story::Cluster => draft.cluster(),
        Story::Upgrade(mesh) => draft.upgrade(mesh),
    }
    draft.plan
}

impl Draft {
    fn add(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.plan.steps.extend(steps);
    }

    /// Adds a folder, and returns its node.
    fn place(&mut self, account: u8, machine: u8) -> usize {
        self.plan.places.push(Place { account, machine, is_released: false });
        self.plan.places.len() - 1
    }

    /// Adds folders of the owner's account, each on a machine of its own.
    fn own_machines(&mut self, count: u8) -> Vec<usize> {
        (0..count).map(|machine| self.place(0, machine)).collect()
    }

    /// Adds the folder of a new account, which is often on the owner's machine.
    fn other_account(&mut self) -> usize {
        let number = u8::try_from(self.plan.places.len()).expect("a plan has few nodes");
        let machine = self.dice.pick(&[0, number, number]);
        self.place(number, machine)
    }

    fn halt(&mut self, node: usize) {
        let step = self.dice.pick(&[Step::Stop(node), Step::Kill(node)]);
        self.add([step]);
    }

    /// A node that shares its machine can only change its ports.
    fn relocate(&mut self, node: usize) {
        let machine = self.plan.places[node].machine;
        let is_alone = self.plan.places.iter().filter(|one| one.machine == machine).count() == 1;
        let moves = is_alone && !self.dice.one_in(3);
        self.add([if moves { Step::ChangeAddress(node) } else { Step::ChangePorts(node) }]);
    }

    fn probe(&mut self, node: usize, key_of: Option<usize>) {
        let transport = self.dice.pick(&[Transport::Tcp, Transport::Quic]);
        self.add([Step::Probe { node, transport, key_of }]);
    }

    fn any_but(&mut self, nodes: &[usize], excluded: usize) -> usize {
        self.dice.pick(&Vec::from_iter(nodes.iter().copied().filter(|node| *node != excluded)))
    }

    fn household(&mut self) {
        let count = self.dice.pick(&[2, 3]);
        let machines = self.own_machines(count);
        let mut own = machines.clone();
        own.extend(self.dice.one_in(2).then(|| self.place(0, 0)));
        let stranger = self.other_account();
        self.add([Step::Start(OWNER), Step::Stow]);
        self.add(own[machines.len()..].iter().copied().map(Step::Start));
        for &node in &machines[1..] {
            // The line is pasted before the first start, or while the node runs.
            let join = Step::Join { node, inviter: self.dice.below(node) };
            let order = self.dice.some(2, &[join, Step::Start(node)]);
            self.add(order);
        }
        self.add([Step::PasteUsedLine(stranger), Step::Meet]);
        for _ in 0..=self.dice.below(2) {
            self.outage(&own);
        }
        if self.dice.one_in(2) {
            self.lose_laptop(&machines);
        }
        self.probe(OWNER, None);
        self.add([Step::TryListeners]);
        self.end_household(&own, stranger);
    }

    /// One node is off and returns with a wrong clock, and another may move meanwhile.
    fn outage(&mut self, own: &[usize]) {
        let off = self.dice.pick(own);
        self.halt(off);
        if own.len() > 2 && !self.dice.one_in(3) {
            let moved = self.any_but(own, off);
            self.relocate(moved);
            self.add([Step::Meet]);
        }
        if self.dice.one_in(2) {
            let seconds = self.dice.pick(&CLOCKS);
            self.add([Step::Clock(off, seconds)]);
        }
        self.add([Step::Start(off), Step::Meet]);
    }

    /// The last machine is stolen, and goes on running.
    fn lose_laptop(&mut self, machines: &[usize]) {
        let left = &machines[..machines.len() - 1];
        let inviter = self.dice.pick(left);
        self.add([Step::Rekey(inviter)]);
        let others = left.iter().copied().filter(|node| *node != inviter);
        self.add(others.map(|node| Step::Join { node, inviter }));
        self.add([Step::Meet]);
    }

    /// A stranger dials the owner, or some node takes the port of the owner's API.
    fn end_household(&mut self, own: &[usize], stranger: usize) {
        if self.dice.one_in(2) {
            return self.add([Step::Start(stranger), Step::Knock { stranger, at: OWNER }]);
        }
        let taker = self.dice.pick(&[stranger, own[own.len() - 1]]);
        self.add((taker != stranger).then_some(Step::Stop(taker)));
        self.halt(OWNER);
        self.add([Step::TakePort { taker, stopped: OWNER }]);
    }

    fn friends(&mut self, thing: Thing) {
        self.place(0, 0);
        let count = if thing == (Thing::Ledger { validators: 4 }) { 3 } else { 2 };
        let friends = Vec::from_iter((0..count).map(|_| self.other_account()));
        self.add((0..=count).map(Step::Start));
        self.add([Step::Stow, Step::Found]);
        let inviter = self.let_in(thing, &friends);
        self.add([Step::Exchange]);
        self.halt(inviter);
        let moved = self.any_but(&Vec::from_iter(0..=count), inviter);
        self.add([Step::Exchange]);
        self.relocate(moved);
        self.add([Step::Exchange, Step::Start(inviter), Step::Exchange]);
        let friend = self.dice.pick(&friends);
        if !matches!(thing, Thing::Ledger { .. }) && self.dice.one_in(2) {
            let newcomer = self.other_account();
            self.add([Step::Start(newcomer), Step::Expel { friend, newcomer }]);
        }
        self.add(friends.into_iter().map(Step::Audit));
        self.add([Step::Stop(friend)]);
        self.probe(OWNER, Some(friend));
    }

    /// Gives each friend the thing, and returns an inviter that the others can do without.
    fn let_in(&mut self, thing: Thing, friends: &[usize]) -> usize {
        let has_snapshot = self.dice.one_in(2);
        let from_owner = |to| Step::Share { from: OWNER, to };
        match thing {
            Thing::Space => {
                self.add([from_owner(friends[0])]);
                self.add([Step::Exchange, Step::Snapshot].into_iter().filter(|_| has_snapshot));
                let last = friends[1];
                let last = self.dice.pick(&[from_owner(last), Step::InviteReader(last)]);
                self.add([last]);
                OWNER
            }
            // No block is made without a lone validator, so a friend passes the ledger on.
            Thing::Ledger { validators: 1 } => {
                self.add(has_snapshot.then_some(Step::Snapshot));
                self.add([from_owner(friends[0]), Step::Exchange]);
                self.add([Step::Share { from: friends[0], to: friends[1] }]);
                friends[0]
            }
            Thing::Ledger { .. } | Thing::App { .. } => {
                self.add(friends.iter().copied().map(from_owner));
                OWNER
            }
        }
    }

    /// Starts the owner's nodes, which keep a store or a ledger.
    fn replicas(&mut self, is_released: bool) -> Vec<usize> {
        let count = self.dice.pick(&[3, 3, 3, 4]);
        let own = self.own_machines(count);
        self.plan.places.iter_mut().for_each(|place| place.is_released = is_released);
        self.add(own.iter().copied().map(Step::Start));
        self.add([Step::Meet, Step::Replicate(own.len()), Step::Stow]);
        own
    }

    fn cluster(&mut self) {
        let own = self.replicas(false);
        let order = self.dice.some(own.len(), &own);
        self.add(order.into_iter().map(Step::ChangeSecret));
        self.add([Step::Meet]);
        self.add(own.iter().map(|&node| Step::Close { node, neighbour: None }));
        self.end_with_stranger(&own);
    }

    fn upgrade(&mut self, mesh: Mesh) {
        let own = self.replicas(true);
        let has_neighbour = mesh == Mesh::Default && own.len() == 3 && self.dice.one_in(2);
        let neighbour = has_neighbour.then(|| self.other_account());
        if let Some(neighbour) = neighbour {
            self.plan.places[neighbour].is_released = true;
            self.add([Step::Start(neighbour), Step::Meet]);
        }
        for node in self.dice.some(own.len(), &own) {
            self.add([Step::Upgrade(node)]);
        }
        // A stranger gets nothing, even before the mesh is closed.
        self.probe(OWNER, None);
        match mesh {
            Mesh::Default => {
                let inviter = self.dice.pick(&own);
                let others = own.iter().copied().filter(|node| *node != inviter);
                self.add(others.map(|node| Step::Join { node, inviter }));
                self.add(own.iter().map(|&node| Step::Close { node, neighbour }));
            }
            Mesh::Cluster => self.add([Step::AwaitClosing]),
            Mesh::Closed => return self.add([Step::Meet, Step::CountWrites]),
        }
        if let Some(neighbour) = neighbour {
            self.add([Step::Stop(neighbour)]);
            self.probe(OWNER, Some(neighbour));
        }
        self.end_with_stranger(&own);
    }

    fn end_with_stranger(&mut self, own: &[usize]) {
        let stranger = self.other_account();
        let is_upgrade = matches!(self.plan.story, Story::Upgrade(_));
        self.plan.places[stranger].is_released = is_upgrade && self.dice.one_in(2);
        let at = self.dice.pick(own);
        self.add([Step::Start(stranger), Step::Knock { stranger, at }, Step::Meet]);
        self.add([Step::CountWrites]);
        self.probe(at, None);
    }
}
