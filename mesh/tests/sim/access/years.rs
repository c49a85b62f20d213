//! Years of a closed mesh, a day at a time. Admins are offline for longer than memberships last,
//! machines fail and are replaced, laptops and admin keys are stolen, disks are restored from old
//! backups, and clocks are skewed within bounds. In the end exactly the legitimate members are
//! admitted.

use std::{collections::BTreeSet, time::Duration};

use aether_core::{Domain, Genesis, Protocol as _, PublicKey, SecretKey, Time};
use aether_mesh::proto::access::{
    AccessControl, AdmissionPolicy, CLOCK_SKEW, Capability, Config, Input, Invite, Issuer, Members,
    Message, Output, REVOCATION_LASTS, Revocation, Revocations, Role, Wall,
};
use aether_sim::{Draw, Outcome, Run, Runner, Sometimes};

use super::{START, TERM};

const DAY: Duration = Duration::from_secs(24 * 3600);
const YEARS: u32 = 3;
/// Days that a node may be offline: up to twice the lifetime of a membership.
const AWAY: std::ops::RangeInclusive<u64> = 1..=60;
const TRACE: Domain = Domain::new("aether 2026-12 test of years in a closed mesh");

/// The state that survives a restart.
#[derive(Clone, Debug)]
struct Disk {
    own: Capability,
    revocations: Revocations,
    members: Members,
}

#[derive(Debug)]
struct Node {
    key: SecretKey,
    id: PublicKey,
    /// Index of the admin key that the node holds.
    root: Option<usize>,
    /// The node's clock skew plus `CLOCK_SKEW / 2`, so that it is never negative.
    ahead: Duration,
    disk: Disk,
    /// A backup of the disk, and the day it was made.
    backup: Option<(Disk, u32)>,
    running: Option<(AccessControl, AdmissionPolicy)>,
    back: u32,
    /// Whether an attacker controls the node.
    stolen: bool,
}

#[derive(Debug)]
struct Mesh {
    draw: Draw,
    day: u32,
    genesis: Genesis,
    /// Two admin keys in use, and a spare.
    admins: Vec<SecretKey>,
    /// Indices of the lost or stolen admin keys.
    bad: BTreeSet<usize>,
    nodes: Vec<Node>,
    links: BTreeSet<(usize, usize)>,
    mail: Vec<(usize, PublicKey, Message)>,
    /// Revoked keys, with the day of revocation.
    revoked: Vec<(PublicKey, u32)>,
    sometimes: Sometimes,
    trace: Vec<u8>,
    events: u64,
    ends: bool,
}

impl Mesh {
    fn found(draw: Draw) -> Self {
        let admins: Vec<SecretKey> = (200..203).map(|n| SecretKey::from_bytes([n; 32])).collect();
        let genesis = Genesis::closed("years", admins.iter().map(SecretKey::public));
        let mut mesh = Self {
            draw,
            day: 0,
            genesis: genesis.expect("a name and three keys"),
            admins,
            bad: BTreeSet::new(),
            nodes: Vec::new(),
            links: BTreeSet::new(),
            mail: Vec::new(),
            revoked: Vec::new(),
            sometimes: Sometimes::default(),
            trace: Vec::new(),
            events: 0,
            ends: false,
        };
        mesh.add_admin(0);
        mesh.add_admin(1);
        for _ in 0..4 {
            mesh.invite();
        }
        mesh
    }

    fn now(&self) -> Time {
        Time::ZERO + DAY * self.day
    }

    /// Returns a node's wall-clock time.
    fn wall(&self, node: usize) -> Wall {
        START + DAY * self.day + self.nodes[node].ahead - CLOCK_SKEW / 2
    }

    fn root(&self, admin: usize) -> Issuer {
        Issuer::root(&self.genesis, self.admins[admin].clone()).expect("it is an admin's key")
    }

    /// Returns an admin key that is neither lost nor stolen.
    fn good_admin(&self) -> usize {
        (0..self.admins.len()).find(|admin| !self.bad.contains(admin)).expect("one is left")
    }

    fn add(&mut self, key: SecretKey, root: Option<usize>, own: Capability) -> usize {
        let ahead = self.draw.duration(Duration::ZERO..=CLOCK_SKEW);
        let (revocations, members) = (Revocations::of(&self.genesis), Members::default());
        let disk = Disk { own, revocations, members };
        let (running, backup) = (None, None);
        self.nodes.push(Node {
            id: key.public(),
            key,
            root,
            ahead,
            disk,
            backup,
            running,
            back: self.day,
            stolen: false,
        });
        self.nodes.len() - 1
    }

    fn fresh(&self) -> SecretKey {
        let n = u16::try_from(self.nodes.len()).expect("few nodes").to_be_bytes();
        let mut bytes = [9; 32];
        bytes[..2].copy_from_slice(&n);
        SecretKey::from_bytes(bytes)
    }

    fn add_admin(&mut self, admin: usize) -> usize {
        let (key, at) = (self.fresh(), START + DAY * self.day - CLOCK_SKEW);
        let own = self.root(admin).admit(key.public(), Role::Admin, at, TERM, None);
        self.add(key, Some(admin), own.expect("within the rules"))
    }

    fn invite(&mut self) {
        let (key, at) = (self.fresh(), START + DAY * self.day - CLOCK_SKEW / 2);
        let token = SecretKey::from_bytes(key.public().as_bytes().to_owned());
        let root = self.root(self.good_admin());
        let invite = Invite::new(&root, token, Role::Writer, at, at + DAY * 7, TERM, Vec::new());
        let joined = invite.expect("within the rules").join(key.public(), at);
        self.add(key, None, joined.expect("it holds for a week").capability);
    }

    fn start(&mut self, at: usize) {
        let (now, wall) = (self.now(), self.wall(at));
        let root = self.nodes[at].root.map(|admin| self.root(admin));
        let node = &mut self.nodes[at];
        let Disk { own, revocations, members } = node.disk.clone();
        let config = Config { state_interval: DAY * 3, ..Config::default() };
        let genesis = self.genesis.clone();
        let clock = (now, wall);
        let control = AccessControl::new(
            config,
            genesis.clone(),
            node.key.clone(),
            root.clone(),
            own.clone(),
            revocations.clone(),
            clock,
        );
        let control = control.expect("its own capability is in order");
        let own = (own, *control.own().1);
        let (key, clock_skew) = (node.key.clone(), CLOCK_SKEW);
        let policy = AdmissionPolicy { genesis, key, root, clock_skew, own, revocations, members };
        node.running = Some((control, policy));
    }

    fn stop(&mut self, at: usize) {
        self.nodes[at].save();
        self.nodes[at].running = None;
        for other in 0..self.nodes.len() {
            self.unlink(at, other);
        }
    }

    fn unlink(&mut self, a: usize, b: usize) {
        if self.links.remove(&(a.min(b), a.max(b))) {
            for (node, peer) in [(a, b), (b, a)] {
                let peer = self.nodes[peer].id;
                self.drive(node, Input::Disconnected { peer });
            }
        }
    }

    /// Feeds a node an input and applies its outputs.
    fn drive(&mut self, at: usize, input: Input) {
        let (now, wall) = (self.now(), self.wall(at));
        let Some((control, policy)) = &mut self.nodes[at].running else { return };
        control.handle(now, input);
        let mut cut = Vec::new();
        while let Some(output) = control.poll_output() {
            self.events += 1;
            match output {
                Output::Send { to, message } => self.mail.push((at, to, message)),
                Output::Cut { peer, .. } => cut.push(peer),
                Output::Admitted(pass) => drop(policy.members.met(pass, wall)),
                Output::Adopted { capability, pass } => policy.own = (*capability, pass),
                Output::Keep(revocation) => drop(policy.revocations.insert(revocation, wall)),
                Output::Forget(key) => policy.revocations.forget(&key),
                Output::LockedOut(_) => self.sometimes.hit("node locked out"),
                Output::Full | Output::Fault { .. } => panic!("{output:?} among honest nodes"),
            }
        }
        for peer in cut {
            let peer = self.nodes.iter().position(|node| node.id == peer);
            self.unlink(at, peer.expect("it was connected"));
        }
    }

    fn deliver(&mut self) {
        while !self.mail.is_empty() {
            for (from, to, message) in std::mem::take(&mut self.mail) {
                let to = self.nodes.iter().position(|node| node.id == to);
                let to = to.expect("it was connected");
                let is_linked = self.links.contains(&(from.min(to), from.max(to)));
                if is_linked && !self.draw.chance(0.05) {
                    let from = self.nodes[from].id;
                    self.drive(to, Input::Message { from, message });
                }
            }
        }
    }

    /// Presents `from`'s capability to `to`. If `to` refuses it but issues a replacement, presents
    /// the replacement.
    fn present(&mut self, from: usize, to: usize) -> Option<Capability> {
        let wall = self.wall(to);
        let own = self.nodes[from].running.as_ref()?.1.own.0.clone();
        let key = self.nodes[from].id;
        let policy = &self.nodes[to].running.as_ref()?.1;
        if policy.check(&key, &own, wall).is_ok() {
            return Some(own);
        }
        let renewed = policy.readmit(&key, &own, wall)?;
        self.sometimes.hit("let in again");
        self.drive(from, Input::Renewed(Box::new(renewed.clone())));
        Some(renewed)
    }

    fn connect(&mut self, a: usize, b: usize) {
        if a == b || self.links.contains(&(a.min(b), a.max(b))) {
            return;
        }
        let Some(shown) = self.present(a, b) else { return };
        let Some(answer) = self.present(b, a) else { return };
        self.links.insert((a.min(b), a.max(b)));
        for (node, peer, capability) in [(b, a, shown), (a, b, answer)] {
            let (peer, capability) = (self.nodes[peer].id, Box::new(capability));
            self.drive(node, Input::Connected { peer, capability });
            self.drive(node, Input::Linked { peer });
        }
    }
}

impl Node {
    fn save(&mut self) {
        if let Some((_, policy)) = &self.running {
            let own = policy.own.0.clone();
            let (revocations, members) = (policy.revocations.clone(), policy.members.clone());
            self.disk = Disk { own, revocations, members };
        }
    }

    /// Whether the node knows all unexpired revocations.
    fn knows(&self, revoked: &[(PublicKey, u32)], today: u32) -> bool {
        let counts = |day: &u32| DAY * (today - day) < REVOCATION_LASTS - DAY;
        let holds =
            |key| self.running.as_ref().is_some_and(|(_, policy)| policy.revocations.holds(key));
        revoked.iter().filter(|(_, day)| counts(day)).all(|(key, _)| holds(key))
    }

    fn is_full(&self) -> bool {
        self.running.as_ref().is_some_and(|(_, policy)| !policy.own.1.provisional)
    }
}

/// The events of the simulation.
impl Mesh {
    /// Returns the running honest nodes, including admins.
    fn up(&self) -> Vec<usize> {
        let is_up = |at: &usize| self.nodes[*at].running.is_some() && !self.nodes[*at].stolen;
        (0..self.nodes.len()).filter(is_up).collect()
    }

    fn pass_day(&mut self) {
        self.day += 1;
        for at in 0..self.nodes.len() {
            if self.nodes[at].running.is_none() && self.nodes[at].back <= self.day {
                self.start(at);
            }
            let wall = self.wall(at);
            self.drive(at, Input::Wall(wall));
        }
        for a in 0..self.nodes.len() {
            for b in 0..a {
                // Stolen nodes try to connect occasionally, and at the end. A new member first
                // connects to its invite's seeds and learns the revocations from them.
                let is_stolen = self.nodes[a].stolen || self.nodes[b].stolen;
                let is_new = [a, b].into_iter().any(|at| !self.nodes[at].is_full());
                let chance = if is_stolen && !self.ends { 0.03 } else { 0.7 };
                if self.draw.chance(chance) && !(is_stolen && is_new) {
                    self.connect(a, b);
                }
            }
        }
        self.deliver();
        self.trace.push(u8::try_from(self.links.len() % 251).expect("below 251"));
    }

    fn happen(&mut self) {
        let up = self.up();
        let at = *self.draw.pick(&up).expect("somebody runs");
        let is_admin = self.nodes[at].root.is_some();
        // Check that the mesh is well connected. In a partitioned mesh, a revocation would reach so
        // few nodes that it could be lost.
        let pairs = up.iter().flat_map(|a| up.iter().map(move |b| (*a, *b)));
        let links = pairs.filter(|pair| self.links.contains(pair)).count();
        let is_whole = up.len() > 3 && links >= up.len() * (up.len() - 1) / 4;
        let settled = is_whole && up.iter().all(|up| self.nodes[*up].is_full());
        let informed =
            up.iter().filter(|up| self.nodes[**up].knows(&self.revoked, self.day)).count();
        let admins: Vec<usize> =
            up.iter().copied().filter(|up| self.nodes[*up].root.is_some()).collect();
        match self.draw.below(8) {
            0..=2 if settled => {
                self.nodes[at].back = self.day + self.draw.number(AWAY) as u32;
                self.stop(at);
                self.sometimes.hit(if is_admin { "admin away" } else { "member away" });
            }
            3 if settled && !is_admin && !admins.is_empty() => {
                self.steal(at);
                self.invite();
            }
            4 if settled => {
                self.nodes[at].save();
                self.nodes[at].backup = Some((self.nodes[at].disk.clone(), self.day));
            }
            5 if informed > 3 => {
                let backup = self.nodes[at].backup.take();
                let Some((disk, _)) = backup.filter(|(_, day)| self.day - day <= 60) else {
                    return;
                };
                self.stop(at);
                self.nodes[at].disk = disk;
                self.sometimes.hit("disk restored");
            }
            6 if settled && admins.len() > 1 && self.bad.is_empty() => self.lose_admin(at, &admins),
            _ => {}
        }
    }

    /// Simulates the theft of a machine. An admin submits a revocation of its key to another node.
    fn steal(&mut self, at: usize) {
        self.nodes[at].stolen = true;
        self.revoke(self.nodes[at].id);
        self.sometimes.hit("laptop stolen");
    }

    fn revoke(&mut self, key: PublicKey) {
        let now = START + DAY * self.day;
        let revocation = Revocation::sign(&self.root(self.good_admin()), key, now);
        let up = self.up();
        let at = *self.draw.pick(&up).expect("somebody runs");
        self.drive(at, Input::Revoke(revocation.expect("an admin may")));
        self.deliver();
        self.revoked.push((key, self.day));
    }

    /// An admin's disk fails, or its key is stolen. The spare key replaces it.
    fn lose_admin(&mut self, at: usize, admins: &[usize]) {
        let at = if self.nodes[at].root.is_some() { at } else { admins[0] };
        let lost = self.nodes[at].root.replace(2).expect("it is an admin's node");
        self.bad.insert(lost);
        if self.draw.chance(0.5) {
            self.stop(at);
            // The machine isn't really stolen. The flag only excludes it from the honest nodes,
            // since it never comes back.
            self.nodes[at].stolen = true;
            self.nodes[at].back = u32::MAX;
            self.add_admin(2);
            return self.sometimes.hit("admin's disk dead");
        }
        // The thief uses the stolen admin key to admit their own node. Both that node and the key
        // are then revoked.
        let thief = self.add_admin(lost);
        self.nodes[thief].stolen = true;
        for _ in 0..3 {
            self.pass_day();
        }
        self.stop(at);
        let own = self.root(2).admit(
            self.nodes[at].id,
            Role::Admin,
            START + DAY * self.day - CLOCK_SKEW,
            TERM,
            None,
        );
        self.nodes[at].disk.own = own.expect("within the rules");
        self.start(at);
        self.revoke(self.nodes[thief].id);
        self.revoke(self.admins[lost].public());
        let again = self.add_admin(lost);
        self.nodes[again].stolen = true;
        self.sometimes.hit("admin's key stolen");
    }

    /// Brings all honest nodes back and allows a few weeks for revocations to spread.
    fn settle(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| !node.stolen) {
            node.back = self.day;
        }
        self.ends = true;
        for _ in 0..10 {
            self.pass_day();
        }
    }

    /// Describes why the mesh hasn't converged yet, if it hasn't. Fails the test immediately if an
    /// illegitimate member is admitted.
    fn wrong(&self) -> Option<String> {
        let up = self.up();
        for a in &up {
            let (control, _) = self.nodes[*a].running.as_ref().expect("it is up");
            if control.own().1.provisional || !self.nodes[*a].knows(&self.revoked, self.day) {
                return Some(format!("node {a} is no full member, or lacks a revocation"));
            }
            for b in (0..self.nodes.len()).filter(|b| b != a) {
                let is_linked = self.links.contains(&(*a.min(&b), *a.max(&b)));
                assert!(!is_linked || up.contains(&b), "node {b} is in, at {a}");
                if !is_linked && up.contains(&b) {
                    return Some(format!("nodes {a} and {b} are apart"));
                }
            }
        }
        (up.len() < 6).then(|| format!("{} are left", up.len()))
    }
}

fn live(run: Run) -> Outcome {
    let mut mesh = Mesh::found(run.draw);
    for _ in 0..5 {
        mesh.pass_day();
    }
    while mesh.day < 365 * YEARS {
        if mesh.draw.chance(0.1) {
            mesh.happen();
        }
        mesh.pass_day();
    }
    mesh.settle();
    // A link closed today because of a lost message is re-established tomorrow.
    for _ in 0..10 {
        if mesh.wrong().is_some() {
            mesh.pass_day();
        }
    }
    assert_eq!(mesh.wrong(), None);
    Outcome { events: mesh.events, trace: TRACE.hash(&mesh.trace), sometimes: mesh.sometimes }
}

#[test]
fn in_years_all_who_should_be_in_are_and_nobody_else() {
    let demanded =
        ["admin away", "disk restored", "laptop stolen", "let in again", "node locked out"];
    let test = "access::years::in_years_all_who_should_be_in_are_and_nobody_else";
    Runner::new(env!("CARGO_PKG_NAME"), test).seeds_up_to(2).sometimes(&demanded).run(live);
}
