//! The group in the simulator.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, time::Duration};

use aether_consensus::proto::{
    comparison::Halt,
    pace::Pacing,
    record::Record,
    simplex::{Config, Fault},
};
use aether_core::Hash;
use aether_light::{Choice, Evidence, GroupId, Vote};
use aether_sim::{At, Boot, Effects, Mixed, NodeId, Subject};

use crate::{
    checks::Model,
    liar::{Byzantine, Kind},
    member::{In, Member, Out, Stored, key, validators},
    packet::Packet,
    standing::{Order, Surroundings, read_notes},
};

/// The disk location of the log records.
const LOG: &[u8] = b"log";
const CHAIN: &[u8] = b"chain";

#[derive(Debug)]
pub(crate) enum Event {
    Final {
        height: u64,
        hash: Hash,
        commands: Vec<u64>,
    },
    Halted(Halt),
    Said(Vote),
    Certified(Vote),
    /// A node equivocated.
    Evidence(usize, Evidence),
    Penalized(usize, Fault),
}

#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub(crate) validators: usize,
    pub(crate) followers: usize,
    pub(crate) liars: BTreeMap<NodeId, Kind>,
    pub(crate) model: Rc<RefCell<Model>>,
}

impl Cluster {
    pub(crate) fn new(validators: usize, followers: usize) -> Self {
        Self { validators, followers, liars: BTreeMap::new(), model: Rc::default() }
    }

    pub(crate) fn lie(&mut self, node: NodeId, kind: Kind) {
        self.liars.insert(node, kind);
    }

    /// Returns the number of messages sent by honest nodes.
    pub(crate) fn sent(&self) -> u64 {
        self.model.borrow().sent
    }

    fn config(&self, node: NodeId) -> Config {
        let me = u16::try_from(node.0).ok().filter(|_| node.0 < self.validators);
        Config {
            group: GroupId::from_hash(Hash::from_bytes([42; 32])),
            epoch: 3,
            validators: validators(0..self.validators),
            me,
            pacing: Pacing::default(),
            renewal: Duration::from_secs(1),
        }
    }

    fn member(&self, boot: &Boot<'_>) -> Member {
        let config = self.config(boot.at.node);
        let group = config.group;
        let rows = |prefix: &'static [u8]| {
            boot.disk.iter().filter(move |(key, _)| key.starts_with(prefix))
        };
        let records: Vec<Record> = rows(LOG)
            .map(|(_, bytes)| Record::decode(&group, bytes).expect("what was put is read back"))
            .collect();
        let stored = rows(CHAIN).map(|(key, bytes)| {
            let height = key[CHAIN.len()..].try_into().expect("eight bytes");
            (u64::from_be_bytes(height), Stored::decode(&group, bytes))
        });
        let model = self.model.borrow();
        let anchor = model.anchors.get(&boot.at.node).cloned().unwrap_or_default();
        let is_forgetful = model.forgetful == Some(boot.at.node);
        let surroundings = Surroundings {
            notes: read_notes(boot, anchor),
            folder: Hash::from_bytes([u8::from(is_forgetful && model.is_copy); 32]),
            is_forgetful,
        };
        Member::new(config, boot, &records, stored.collect(), surroundings)
    }
}

impl Subject for Cluster {
    type Node = Mixed<Member, Byzantine>;
    type Command = u64;
    type Event = Event;

    fn boot(&self, boot: Boot<'_>) -> Self::Node {
        let node = boot.at.node;
        match self.liars.get(&node) {
            Some(kind) => {
                let twins = [self.member(&boot), self.member(&boot)];
                Mixed::Liar(Box::new(Byzantine::new(*kind, twins, key(node.0), &boot)))
            }
            None => {
                let mut member = self.member(&boot);
                self.model.borrow_mut().started(node, member.simplex.tip().height);
                member.drain(boot.at.now);
                member.commit_records();
                Mixed::Honest(Box::new(member))
            }
        }
    }

    fn message(&self, at: At, from: NodeId, bytes: &[u8]) -> Option<In> {
        let group = self.config(at.node).group;
        Some(In::Packet(from.0, Packet::decode(&group, bytes)?))
    }

    fn timeout(&self, _: At) -> In {
        In::Timeout
    }

    fn command(&self, at: At, command: u64) -> In {
        if let Some(order) = Order::of(command) {
            return In::Order(order);
        }
        self.model.borrow_mut().submitted(at, command);
        In::Submit(command)
    }

    fn connection(&self, _: At, peer: NodeId, up: bool) -> Option<In> {
        Some(if up { In::Connected(peer.0) } else { In::Disconnected(peer.0) })
    }

    fn output(&self, at: At, output: Out, effects: &mut Effects<Self>) {
        if !matches!(output, Out::Persist(_)) && !self.liars.contains_key(&at.node) {
            effects.sync();
        }
        match output {
            Out::Persist(bytes) => {
                let mut model = self.model.borrow_mut();
                model.records += 1;
                effects.put([LOG, &model.records.to_be_bytes()].concat(), bytes);
            }
            Out::Note(location, bytes) => {
                effects.put(location.to_vec(), bytes);
                effects.sync();
            }
            Out::Halted(halt) => effects.observe(Event::Halted(halt)),
            Out::Store { height, through, bytes } => {
                effects.put([CHAIN, &height.to_be_bytes()].concat(), bytes);
                effects.sync();
                if let Some((epoch, view)) = through {
                    effects.input(In::Stored(epoch, view));
                }
            }
            Out::Send(to, packet) => {
                if !self.liars.contains_key(&at.node) {
                    self.model.borrow_mut().sent += 1;
                }
                effects.send(NodeId(to), packet.encode());
            }
            Out::Final { height, hash, commands } => {
                effects.observe(Event::Final { height, hash, commands });
            }
            Out::Said(vote) => effects.observe(Event::Said(vote)),
            Out::Certified(vote) => {
                if vote.choice == Choice::Nullify {
                    effects.sometimes("a view was nullified");
                }
                effects.observe(Event::Certified(vote));
            }
            Out::Evidence(offender, evidence) => {
                effects.sometimes("evidence");
                effects.observe(Event::Evidence(offender, evidence));
            }
            Out::Penalized(peer, fault) => effects.observe(Event::Penalized(peer, fault)),
            Out::Sometimes(name) => effects.sometimes(name),
        }
    }

    fn describe(&self, bytes: &[u8]) -> String {
        let group = self.config(NodeId(0)).group;
        match Packet::decode(&group, bytes) {
            Some(packet) => {
                let mut text = format!("{packet:?}");
                text.truncate(160);
                text
            }
            None => format!("{} bytes", bytes.len()),
        }
    }
}
