//! The group in the simulator, and what its members send.

use std::{cell::RefCell, rc::Rc, time::Duration};

use aether_consensus::raft::proto::{Config, Digest, Input, Message, Raft, ReplicaId};
use aether_core::{
    PublicKey,
    wire::{Reader, Writer},
};
use aether_sim::{At, Boot, Draw, Effects, NodeId, Subject};

use super::{
    checks::{Event, History},
    disk::{Job, Machine, load, rows},
    member::{In, Member, Out},
};

pub(super) fn node_of(id: ReplicaId) -> NodeId {
    NodeId(id.node.as_bytes()[0].into())
}

pub(super) fn replica(node: u8, incarnation: u64) -> ReplicaId {
    ReplicaId { node: PublicKey::from_bytes([node; 32]), incarnation }
}

pub(super) fn write_id(writer: &mut Writer, id: ReplicaId) {
    writer.u8(id.node.as_bytes()[0]).u64(id.incarnation);
}

pub(super) fn read_id(reader: &mut Reader<'_>) -> Option<ReplicaId> {
    Some(replica(reader.u8().ok()?, reader.u64().ok()?))
}

pub(super) fn encode(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer::default();
    write(&mut writer);
    writer.finish()
}

#[derive(Debug)]
pub(super) enum Packet {
    /// A message for the incarnation `to`.
    Raft {
        from: ReplicaId,
        to: u64,
        message: Message,
    },
    Fetch,
    /// The sender's term and state.
    Snapshot(u64, Machine),
    /// The sender's checksum, unless it has halted.
    Digest(Option<Digest>),
}

impl Packet {
    fn write(&self, writer: &mut Writer) {
        match self {
            Self::Raft { from, to, message } => {
                write_id(writer.u8(0), *from);
                message.write(writer.u64(*to));
            }
            Self::Fetch => _ = writer.u8(1),
            Self::Snapshot(term, machine) => machine.write(writer.u8(2).u64(*term)),
            Self::Digest(digest) => {
                writer.u8(3);
                digest.iter().for_each(|digest| digest.write(writer));
            }
        }
    }

    fn decode(bytes: &[u8]) -> Self {
        let reader = &mut Reader::new(bytes);
        match reader.u8().unwrap() {
            0 => {
                let (from, to) = (read_id(reader).unwrap(), reader.u64().unwrap());
                Self::Raft { from, to, message: Message::read(reader).unwrap() }
            }
            1 => Self::Fetch,
            3 => Self::Digest(Digest::read(reader).ok()),
            _ => Self::Snapshot(reader.u64().unwrap(), Machine::read(reader)),
        }
    }
}

#[derive(Debug)]
pub(super) enum Command {
    Propose(u64),
    /// Stalls the disk for this long.
    Stall(Duration),
    /// Makes the state machine apply the next entry differently.
    Miscount,
    Raft(Input),
}

#[derive(Clone, Debug)]
pub(super) struct Cluster {
    config: Config,
    pub(super) target: usize,
    /// Each node's current incarnation. Detecting a lost disk is not the core's job.
    incarnations: Rc<RefCell<Vec<u64>>>,
    pub(super) history: Rc<RefCell<History>>,
}

impl Cluster {
    pub(super) fn new(config: Config, nodes: usize, target: usize) -> Self {
        let incarnations = Rc::new(RefCell::new(vec![1; nodes]));
        Self { config, target, incarnations, history: Rc::default() }
    }

    pub(super) fn id(&self, node: NodeId) -> ReplicaId {
        replica(node.0.try_into().unwrap(), self.incarnations.borrow()[node.0])
    }

    pub(super) fn is_current(&self, id: &ReplicaId) -> bool {
        self.id(node_of(*id)) == *id
    }

    pub(super) fn reincarnate(&self, node: NodeId) {
        // Scramble the number, since real incarnation ids are unordered.
        let incarnation = &mut self.incarnations.borrow_mut()[node.0];
        *incarnation = (*incarnation * 75 + 74) % 65_537;
    }

    /// Whether the group has at least three voters, and has replaced every lost replica.
    pub(super) fn can_spare_one(&self) -> bool {
        let membership = &self.history.borrow().membership;
        membership.voters.len() >= 3 && membership.members().all(|id| self.is_current(id))
    }
}

impl Subject for Cluster {
    type Node = Member;
    type Command = Command;
    type Event = Event;

    fn boot(&self, boot: Boot<'_>) -> Member {
        let (me, now) = (self.id(boot.at.node), boot.at.now);
        let (mut stored, machine) = load(boot.disk);
        stored.check().unwrap();
        let is_founder = me == replica(0, 1) && stored.log.last().index == 0;
        let founding = is_founder.then(|| stored.found(me, self.target.try_into().unwrap()));
        let mut draw = Draw::new(u64::from_be_bytes(*boot.seed.first_chunk().unwrap()));
        let raft = Raft::new(me, self.config, stored, draw.number(0..=1 << 60), now);
        let mut member = Member::new(raft, machine, boot.nodes, draw, now);
        // These initial writes become durable with the founder's first sync, which persists its
        // vote.
        member.queue.jobs.extend(founding.iter().flatten().map(|write| Job::Write(rows(write))));
        member
    }

    fn message(&self, _: At, from: NodeId, bytes: &[u8]) -> Option<In> {
        Some(In::Packet(from, Packet::decode(bytes)))
    }

    fn timeout(&self, _: At) -> In {
        In::Timeout
    }

    fn command(&self, _: At, command: Command) -> In {
        In::Command(command)
    }

    fn output(&self, _: At, output: Out, effects: &mut Effects<Self>) {
        match output {
            Out::Send(to, packet) => effects.send(to, encode(|writer| packet.write(writer))),
            Out::Disk(Job::Write(rows)) => effects.write(rows),
            Out::Disk(Job::Sync(serial)) => {
                effects.sync();
                effects.input(In::Command(Command::Raft(Input::Synced(serial))));
            }
            Out::Event(event) => effects.observe(event),
            Out::Sometimes(name) => effects.sometimes(name),
        }
    }

    fn describe(&self, bytes: &[u8]) -> String {
        let mut text = match Packet::decode(bytes) {
            Packet::Raft { message, .. } => format!("{message:?}"),
            packet => format!("{packet:?}"),
        };
        text.truncate(200);
        text
    }
}
