//! The host's list of groups: founding, joining, opening, closing and deleting them.
//!
//! A group is loaded from the store only after a checkpoint with all its writes.

use std::sync::Arc;

use aether_core::PublicKey;
use aether_mesh::identity::peer_id;
use aether_store::CommitError;
use tokio::sync::{oneshot, watch};

use super::Host;
use crate::{
    env::{random_nonce, random_number},
    error::SubmitError,
    execution::erased::Machine,
    raft::{
        concerns::Concern,
        error::OpenError,
        handle::Options,
        inquiry::{Answer, Question},
        proto::{Base, HardState, Log, LogId, ReplicaId, Stored, Write},
        published::Published,
        replica::{Io, Replica, ReplicaRun},
        report::Report,
        storage::{Head, Slot, Storage, Succession, Table},
        ticket::{Invitation, Secret},
    },
};

/// The group to open.
#[derive(Debug)]
pub(crate) enum Target {
    /// The stored group of this name, or else a new one with this many voters.
    Found(String, u8),
    /// The stored group with this secret, or else a new replica of it.
    Join(Invitation),
    /// The stored group of this name.
    Reopen(String),
    /// A new group that continues the log of the stored group of this name.
    Recover(String),
    /// A new group with this table as its state. It replaces any stored group of this name.
    Restore { name: String, voters: u8, table: Table },
}

/// A request that concerns the list of groups.
#[derive(Debug)]
pub(crate) enum Admin {
    Open(Target, Opener),
    List(oneshot::Sender<Vec<String>>),
    Find(String, oneshot::Sender<Option<Invitation>>),
    Forget(String, Notify),
    /// Stops the group with this secret, because the given node is in a group that has replaced it.
    Supersede(Secret, PublicKey, oneshot::Sender<()>),
    /// Deletes a table that no group uses.
    Discard(Table, Notify),
    /// Answers a node's inquiry.
    Answer(PublicKey, Vec<Question>, oneshot::Sender<Vec<Answer>>),
    /// Has all open groups follow a jump of the clock.
    ConfirmTime(oneshot::Sender<()>),
    /// Lists the concerns of the open group of this name, and of its subgroups.
    Concerns(String, oneshot::Sender<Vec<Concern>>),
}

pub(crate) type Notify = oneshot::Sender<Result<(), OpenError>>;
type Opener = (Arc<dyn Machine + Sync>, Options, oneshot::Sender<Result<Opened, OpenError>>);

/// The parts of an open group that a handle needs.
#[derive(Clone, Debug)]
pub(crate) struct Opened {
    pub(crate) slot: Slot,
    pub(crate) run: ReplicaRun,
    pub(crate) group: Arc<Invitation>,
    pub(crate) storage: Storage,
    pub(crate) published: watch::Receiver<Published>,
}

/// Work that waits for a checkpoint with all earlier writes.
#[derive(Debug)]
pub(super) enum Deferred {
    Open(Slot, Opener),
    Recover(Slot, Opener),
    Delete(Slot, Notify),
    Notify(Notify),
}

impl Deferred {
    pub(super) fn fail(self, error: &CommitError) {
        let error = error.clone().into();
        match self {
            Self::Open(_, (.., reply)) | Self::Recover(_, (.., reply)) => {
                drop(reply.send(Err(error)))
            }
            Self::Delete(_, done) | Self::Notify(done) => drop(done.send(Err(error))),
        }
    }
}

impl Host {
    fn find(&self, name: &str) -> Result<Slot, OpenError> {
        let found = self.groups.iter().find(|(_, group)| group.name == name);
        found.map(|(slot, _)| *slot).ok_or_else(|| OpenError::NotFound { name: name.to_owned() })
    }

    pub(super) fn replica_id(&self, slot: Slot) -> ReplicaId {
        let node = self.node.secret_key().public();
        ReplicaId { node, incarnation: self.witness.incarnation(slot) }
    }

    pub(super) fn on_admin(&mut self, admin: Admin) {
        match admin {
            Admin::List(reply) => {
                let _ = reply.send(self.groups.values().map(|it| it.name.clone()).collect());
            }
            Admin::Forget(name, reply) => match self.find(&name) {
                Ok(slot) => self.delete(slot, reply),
                Err(error) => drop(reply.send(Err(error))),
            },
            Admin::Find(name, reply) => {
                let _ = reply.send(self.find(&name).ok().map(|slot| self.groups[&slot].clone()));
            }
            Admin::Supersede(secret, successor, done) => {
                let found = self.groups.iter().find(|(_, group)| group.secret == secret);
                if let Some((&slot, _)) = found {
                    self.on_superseded(slot, successor);
                }
                let _ = done.send(());
            }
            Admin::Discard(table, done) => {
                self.io.discard(table);
                self.deferred.push(Deferred::Notify(done));
            }
            Admin::Answer(asker, questions, reply) => {
                let _ = reply.send(self.answer(asker, &questions));
            }
            Admin::Concerns(name, reply) => drop(reply.send(self.concerns(&name))),
            Admin::ConfirmTime(done) => {
                self.for_all(|replica, _| replica.clocks.confirm());
                let _ = done.send(());
            }
            Admin::Open(target, opener) => match (self.prepare(&target), target) {
                (Err(error), _) => drop(opener.2.send(Err(error))),
                (Ok(slot), Target::Recover(_)) => {
                    self.keep_report(slot);
                    self.close(slot, SubmitError::Closed);
                    self.deferred.push(Deferred::Recover(slot, opener));
                }
                (Ok(slot), _) => {
                    if self.replicas.get(&slot).is_some_and(|it| it.published.is_closed()) {
                        self.close(slot, SubmitError::Closed);
                    }
                    self.deferred.push(Deferred::Open(slot, opener));
                }
            },
        }
    }

    /// Returns the slot of the group to open, adding the group to the list if it is new.
    fn prepare(&mut self, target: &Target) -> Result<Slot, OpenError> {
        if let Some(error) = &self.refusal {
            return Err(error.clone().into());
        }
        match target {
            Target::Reopen(name) | Target::Recover(name) => self.find(name),
            Target::Found(name, voters) => self.find(name).or_else(|_| {
                let (secret, name) = (Secret(random_nonce()), name.clone());
                let slot = self.add(Invitation { secret, name, contacts: Vec::new() });
                self.found(slot, Stored::default(), *voters);
                Ok(slot)
            }),
            Target::Join(group) => match self.find(&group.name) {
                Err(_) => Ok(self.add(group.clone())),
                Ok(slot) if self.groups[&slot].secret == group.secret => {
                    // Store the ticket's contacts: they may be more current than the stored ones.
                    self.put_group(slot, group.clone());
                    self.replicas.entry(slot).and_modify(|it| it.group = group.clone());
                    Ok(slot)
                }
                Ok(slot) if self.is_replaceable(slot) => {
                    self.delete(slot, oneshot::channel().0);
                    Ok(self.add(group.clone()))
                }
                Ok(_) => Err(OpenError::Exists { name: group.name.clone() }),
            },
            Target::Restore { name, voters, table } => Ok(self.restore(name, *voters, *table)),
        }
    }

    /// Whether a group is superseded, or this node has never received any of its data.
    fn is_replaceable(&self, slot: Slot) -> bool {
        let is_empty = |replica: &Replica| replica.raft.log().last().index == 0;
        self.succession(slot).successor.is_some() || self.replicas.get(&slot).is_some_and(is_empty)
    }

    /// Adds a group whose table is already populated. Its log starts after a snapshot, so joining
    /// nodes fetch that snapshot.
    fn restore(&mut self, name: &str, voters: u8, table: Table) -> Slot {
        let old = self.find(name).ok();
        let succession = old.map(|old| self.succession(old).next(&self.groups[&old].secret));
        old.into_iter().for_each(|old| self.delete(old, oneshot::channel().0));
        let slot = random_number();
        let base = Base { last: LogId { term: 1, index: 1 }, ..Base::default() };
        let Io { storage, journal, batch, .. } = &mut self.io;
        storage.set_garbage(batch, table, false);
        storage.put_head(batch, slot, &Head { table, applied: base.clone(), ..Head::default() });
        journal.write(slot, Write::Install { base: base.clone(), remove: 0..0 });
        let secret = Secret(random_nonce());
        self.put_group(slot, Invitation { secret, name: name.to_owned(), contacts: Vec::new() });
        self.put_succession(slot, succession.unwrap_or_default());
        let hard = HardState { term: base.last.term, vote: None };
        self.found(
            slot,
            Stored { hard, applied: base.last.index, log: Log::new(base, []) },
            voters,
        );
        slot
    }

    pub(super) fn succession(&self, slot: Slot) -> Succession {
        self.successions.get(&slot).cloned().unwrap_or_default()
    }

    pub(super) fn put_succession(&mut self, slot: Slot, succession: Succession) {
        self.io.storage.put_succession(&mut self.io.batch, slot, &succession);
        self.successions.insert(slot, succession);
        // Deferred work makes the next commit a checkpoint.
        self.deferred.push(Deferred::Notify(oneshot::channel().0));
    }

    fn add(&mut self, group: Invitation) -> Slot {
        let (slot, head) = (random_number(), Head { table: random_number(), ..Head::default() });
        self.io.storage.put_head(&mut self.io.batch, slot, &head);
        self.io.storage.trust_folder(&mut self.io.batch, slot);
        self.put_group(slot, group);
        slot
    }

    fn put_group(&mut self, slot: Slot, group: Invitation) {
        self.io.storage.put_group(&mut self.io.batch, slot, &group);
        self.groups.insert(slot, group);
    }

    fn found(&mut self, slot: Slot, mut stored: Stored, voters: u8) {
        self.io.storage.trust_folder(&mut self.io.batch, slot);
        for write in stored.found(self.replica_id(slot), voters) {
            self.io.journal.write(slot, write);
        }
    }

    pub(super) fn resume(&mut self, deferred: Deferred) {
        match deferred {
            Deferred::Notify(done) => drop(done.send(Ok(()))),
            Deferred::Open(slot, _) | Deferred::Recover(slot, _) if self.closed.contains(&slot) => {
                self.deferred.push(deferred);
            }
            Deferred::Open(slot, (machine, options, reply)) => {
                let _ = reply.send(self.start(slot, machine, options));
            }
            Deferred::Recover(slot, opener) => match self.recover(slot) {
                Ok(()) => self.deferred.push(Deferred::Open(slot, opener)),
                Err(error) => drop(opener.2.send(Err(error))),
            },
            Deferred::Delete(slot, done) => {
                if let Ok(head) = self.io.storage.head(slot) {
                    self.io.discard(head.table);
                }
                self.io.storage.remove_replica(&mut self.io.batch, slot);
                self.deferred.push(Deferred::Notify(done));
            }
        }
    }

    /// Returns the list record of a group that is stored but not open.
    fn closed_group(&self, slot: Slot) -> Result<Invitation, OpenError> {
        if self.replicas.contains_key(&slot) {
            return Err(OpenError::Taken);
        }
        self.groups.get(&slot).cloned().ok_or(OpenError::Closed)
    }

    /// Makes this node the group's only voter, and replaces the group's secret to lock out the
    /// other replicas.
    fn recover(&mut self, slot: Slot) -> Result<(), OpenError> {
        let (group, (stored, _)) = (self.closed_group(slot)?, self.io.storage.load(slot)?);
        let voters = stored.log.membership().target.max(1);
        self.put_succession(slot, self.succession(slot).next(&group.secret));
        let secret = Secret(random_nonce());
        self.put_group(slot, Invitation { secret, contacts: Vec::new(), ..group });
        self.discard_applied(slot, &stored)?;
        self.found(slot, stored, voters);
        Ok(())
    }

    fn start(
        &mut self,
        slot: Slot,
        machine: Arc<dyn Machine + Sync>,
        options: Options,
    ) -> Result<Opened, OpenError> {
        let (group, storage) = (self.closed_group(slot)?, self.io.storage.clone());
        let (identity, now) = ((slot, self.replica_id(slot), group.clone()), self.clock.now());
        let has_seeds = !self.node.config().seeds.is_empty();
        let replica = Replica::open(&self.io, identity, (machine, options), has_seeds, now)?;
        let (run, published) = (replica.run, replica.published.subscribe());
        self.slots.insert(group.secret, slot);
        self.replicas.insert(slot, replica);
        self.last_reports.remove(&slot);
        match self.succession(slot).successor {
            Some(node) => self.on_stopped(slot, SubmitError::Superseded { by: peer_id(&node) }),
            None => {
                self.replicas.entry(slot).and_modify(|new| new.on_tick(now, &mut self.io.links));
                self.dirty.insert(slot);
                self.inquiries.restart(now);
            }
        }
        Ok(Opened { slot, run, group: Arc::new(group), storage, published })
    }

    pub(super) fn close(&mut self, slot: Slot, reason: SubmitError) {
        if let Some(replica) = self.replicas.remove(&slot) {
            self.slots.remove(&replica.group.secret);
            self.closed.insert(slot);
            replica.stop(reason, &mut self.io);
        }
    }

    /// Closes a replica that cannot go on, and deletes it if the group has removed it.
    pub(super) fn on_stopped(&mut self, slot: Slot, reason: SubmitError) {
        let group = self.groups.get(&slot).map(|group| group.name.as_str());
        if matches!(reason, SubmitError::Removed) {
            tracing::info!(group, "this node was removed from the group: deleting its copy");
            self.delete(slot, oneshot::channel().0);
        } else {
            tracing::error!(group, error = %reason, "a group has stopped on this node");
            self.keep_report(slot);
            self.close(slot, reason);
        }
    }

    /// Saves a replica's last status report, so that inquiries can be answered after the replica is
    /// closed.
    fn keep_report(&mut self, slot: Slot) {
        if let Some(replica) = self.replicas.get(&slot) {
            self.last_reports.insert(slot, Report { is_running: false, ..replica.report(false) });
        }
    }

    fn delete(&mut self, slot: Slot, done: Notify) {
        self.close(slot, SubmitError::Removed);
        self.groups.remove(&slot);
        self.successions.remove(&slot);
        self.last_reports.remove(&slot);
        self.io.storage.unlist_group(&mut self.io.batch, slot);
        self.deferred.push(Deferred::Delete(slot, done));
    }
}
