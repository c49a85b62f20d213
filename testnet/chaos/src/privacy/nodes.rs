//! Sets up, starts, stops and moves the nodes.

use std::{collections::BTreeMap, env, fs, net::Ipv4Addr, path::Path};

use anyhow::{Context as _, Result, ensure};

use super::{World, accounts, belongings::Belongings, friends::Sharing, replicas};
use crate::{
    clock::note,
    http::Api,
    machine::{Account, Machine, faketime_library},
    needs,
    process::tool,
    proto::privacy::{Mesh, OWNER, Plan, Preset, Step, Story, Transport},
    run::Programs,
    sandbox::Sandbox,
};

/// The user id of the first account.
const FIRST_USER: u32 = 60_100;
/// Numbers above this belong to no machine and no node of a plan.
const PLANNED: u8 = 10;

pub(super) struct Node {
    pub(super) machine: Machine,
    host: Ipv4Addr,
    /// Nodes with the same number must meet, and no others may.
    pub(super) circle: usize,
    /// The secrets that must no longer admit here.
    pub(super) former_secrets: Vec<String>,
    /// How often the cluster's secret was changed here.
    pub(super) generation: u8,
    /// A closed mesh's invite.
    invite: Option<String>,
}

impl Node {
    pub(super) fn address(&self, transport: Transport) -> String {
        let port = self.machine.port;
        match transport {
            Transport::Tcp => format!("/ip4/{}/tcp/{port}", self.host),
            Transport::Quic => format!("/ip4/{}/udp/{port}/quic-v1", self.host),
        }
    }
}

impl World {
    pub(crate) fn new(plan: Plan, programs: &Programs) -> Result<Self> {
        let sandbox = Sandbox::find().context("private meshes need namespaces")?;
        sandbox.enter_public_folder()?;
        let publish = |program: &Path, name| sandbox.publish_program(program, name);
        let programs = Programs {
            current: publish(&programs.current, "aether")?,
            old: programs.old.as_ref().map(|old| publish(old, "aether-old")).transpose()?,
        };
        let mut world = Self {
            programs,
            sandbox,
            has_users: needs::USERS.check(),
            nodes: Vec::new(),
            belongings: Belongings::new(plan.seed),
            used_line: String::new(),
            sharing: Sharing::default(),
            replicas: None,
            counter: PLANNED,
            tally: BTreeMap::new(),
            plan,
        };
        for node in 0..world.plan.places.len() {
            let node = world.new_node(node)?;
            world.nodes.push(node);
        }
        Ok(world)
    }

    fn new_node(&self, node: usize) -> Result<Node> {
        let place = self.plan.places[node];
        let old = self.programs.old.as_ref().filter(|_| place.is_released);
        let program = old.unwrap_or(&self.programs.current);
        let mut machine = Machine::new(node, program, Some(self.sandbox))?;
        let home = env::current_dir()?.join(format!("home{}-{}", place.account, place.machine));
        fs::create_dir_all(&home)?;
        let user = self.has_users.then_some(FIRST_USER + u32::from(place.account));
        if let Some(user) = user {
            tool("chown", &[&user.to_string(), &home.to_string_lossy(), &machine.name])?;
        }
        machine.account = Some(Account { home, user });
        if self.plan.sets_clock_of(node) && needs::CLOCKS.check() {
            machine.faketime = Some(faketime_library()?);
            machine.set_clock(0)?;
        }
        let first_at_home = self.plan.places.iter().position(|other| other.has_home_of(place));
        let circle = if self.is_configured(node) { OWNER } else { first_at_home.unwrap_or(node) };
        let host = self.host(place.machine)?;
        Ok(Node { machine, host, circle, former_secrets: Vec::new(), generation: 0, invite: None })
    }

    /// Whether a node meets the owner's by its settings alone, as a neighbour did before 0.2.0.
    fn is_configured(&self, node: usize) -> bool {
        let has_replicas = matches!(self.plan.story, Story::Cluster | Story::Upgrade(_));
        has_replicas && !self.plan.is_late_stranger(node)
    }

    /// Returns a machine's address, which is in the sandbox's own network.
    fn host(&self, machine: u8) -> Result<Ipv4Addr> {
        let address = match self.plan.preset {
            Preset::Local => return Ok(Ipv4Addr::new(127, 0, 0, machine + 1)),
            Preset::Lan => Ipv4Addr::new(192, 168, 0, machine + 1),
            Preset::Internet => Ipv4Addr::new(203, 0, 113, machine + 1),
        };
        self.sandbox.add_address(address)?;
        Ok(address)
    }

    /// Returns the nodes whose addresses are in a node's settings.
    fn seeds(&self, node: usize) -> Vec<usize> {
        let places = &self.plan.places;
        let is_seed = |other: &usize| match self.is_configured(node) {
            true => self.is_configured(*other),
            // Only the preset lan finds the account's other folders by itself.
            false => self.plan.preset != Preset::Lan && places[*other].has_home_of(places[node]),
        };
        (0..places.len()).filter(|other| *other != node).filter(is_seed).collect()
    }

    /// Writes a node's settings. They name no mesh.
    pub(super) fn configure(&self, index: usize) -> Result<()> {
        let node = &self.nodes[index];
        let listen = [Transport::Quic, Transport::Tcp].map(|transport| node.address(transport));
        let seeds = self.seeds(index).into_iter();
        let seeds = Vec::from_iter(seeds.map(|seed| self.nodes[seed].address(Transport::Tcp)));
        let mut settings = format!(
            "preset = '{}'\napi.listen = '127.0.0.1:{}'\n\
             network.listen = {listen:?}\nnetwork.seeds = {seeds:?}\n",
            format!("{:?}", self.plan.preset).to_lowercase(),
            node.machine.api.port,
        );
        if self.plan.preset == Preset::Internet {
            settings += &format!("network.external = {listen:?}\n");
        }
        if let Some(invite) = &node.invite {
            settings += &format!("access.invite = '{invite}'\n");
        }
        if index == OWNER && self.plan.has_services {
            settings += &accounts::listener_settings();
        }
        if index != OWNER && self.plan.steps.contains(&Step::Snapshot) {
            // An archive would fetch the blocks before its snapshot, and so hide that it took one.
            settings += "groups.archive = false\n";
        }
        let own = self.plan.owners_nodes();
        if self.plan.mesh() == Mesh::Cluster && own.contains(&index) {
            settings += &replicas::cluster_settings(self.plan.seed, node, index, own.len());
        }
        Ok(fs::write(node.machine.file("toml"), settings)?)
    }

    pub(super) fn start(&mut self, node: usize) -> Result<()> {
        self.configure(node)?;
        let is_first = self.nodes[node].machine.peer.is_empty();
        if is_first && self.plan.mesh() == Mesh::Closed {
            self.enter_closed_mesh(node)?;
        }
        let machine = &mut self.nodes[node].machine;
        let before = machine.peer.clone();
        machine.spawn()?;
        ensure!(machine.comes_up()?, "node {node} has ended: {}", machine.last_words());
        ensure!(is_first || machine.peer == before, "node {node} has lost its key");
        if is_first {
            note(&format!("node {node} is {}", machine.peer));
        }
        Ok(())
    }

    fn enter_closed_mesh(&mut self, node: usize) -> Result<()> {
        let owner = &mut self.nodes[OWNER].machine;
        let admin = format!("--admin {}/admin", owner.name);
        if node == OWNER {
            owner.role = format!("run {admin}");
            return owner.must(&format!("mesh new acme {admin}")).map(drop);
        }
        let invite = owner.must(&format!("mesh invite {admin} --role validator"))?.output;
        self.nodes[node].invite = Some(invite);
        self.configure(node)
    }

    pub(super) fn stop(&mut self, node: usize, signal: &str) -> Result<()> {
        let machine = &mut self.nodes[node].machine;
        ensure!(machine.is_running(), "node {node} has ended: {}", machine.last_words());
        machine.end(signal).map(drop)
    }

    pub(super) fn change_ports(&mut self, node: usize) -> Result<()> {
        self.stop(node, "TERM")?;
        self.nodes[node].machine.port += 100;
        self.start(node)
    }

    pub(super) fn change_address(&mut self, node: usize) -> Result<()> {
        self.stop(node, "TERM")?;
        let machine = self.next_number();
        self.nodes[node].host = self.host(machine)?;
        self.start(node)
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].machine.process.is_some()).collect()
    }

    pub(super) fn is_current(&self, node: usize) -> bool {
        self.nodes[node].machine.program == self.programs.current
    }

    pub(super) fn api(&self, node: usize) -> Api {
        self.nodes[node].machine.api
    }

    pub(super) fn peer(&self, node: usize) -> &str {
        &self.nodes[node].machine.peer
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) fn must(&self, node: usize, line: &str) -> Result<String> {
        Ok(self.nodes[node].machine.must(line)?.output)
    }
}
