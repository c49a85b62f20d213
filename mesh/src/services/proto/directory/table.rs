//! The table of remote announcements, with their expiry times and tombstones.
//!
//! The storage side of rules 1, 3 and 7 of the [directory](super).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{PublicKey, Time};

use super::{Announcement, Config, Instance, Listed};

/// Incarnation and revision.
type Version = (u64, u64);

#[derive(Debug, Default)]
pub(super) struct Table {
    nodes: BTreeMap<PublicKey, Node>,
    /// The total size of all announcements, in bytes.
    bytes: usize,
    /// The node and id of each instance, by service.
    services: BTreeMap<String, BTreeSet<(PublicKey, u64)>>,
    expiries: BTreeSet<(Time, PublicKey)>,
    /// Nodes in the order in which their announcements were learnt.
    learnt: BTreeMap<u64, PublicKey>,
    next_number: u64,
    /// For each removed node, the version that a new announcement must exceed, and the time that
    /// this tombstone was written.
    tombstones: BTreeMap<PublicKey, (Version, Time)>,
    /// Services that changed since the last `take_changed`.
    changed: BTreeSet<String>,
}

#[derive(Debug)]
struct Node {
    /// The announcement, without the instances that didn't fit.
    announcement: Announcement,
    /// The estimated signing time plus `ttl`.
    expires: Time,
    inserted: Time,
    number: u64,
}

impl Table {
    /// Whether an announcement is newer than its node's entry or tombstone.
    pub(super) fn is_newer(&self, announcement: &Announcement) -> bool {
        let (peer, version) = (announcement.peer(), announcement.version());
        match self.nodes.get(&peer) {
            Some(node) => version > node.announcement.version(),
            None => version > self.tombstones.get(&peer).map_or((0, 0), |(floor, _)| *floor),
        }
    }

    /// Whether an announcement fits once the one it replaces is removed.
    pub(super) fn has_capacity(&self, announcement: &Announcement, config: &Config) -> bool {
        let known = self.nodes.get(&announcement.peer());
        let nodes = self.nodes.len() - usize::from(known.is_some());
        let bytes = self.bytes - known.map_or(0, Node::bytes);
        nodes < config.max_nodes && bytes + announcement.bytes().len() <= config.max_bytes
    }

    pub(super) fn contains(&self, peer: &PublicKey) -> bool {
        self.nodes.contains_key(peer)
    }

    /// Inserts an announcement that is newer, fits and is verified. Returns the number of its
    /// instances that were dropped.
    pub(super) fn insert(
        &mut self,
        now: Time,
        mut announcement: Announcement,
        age: Duration,
        config: &Config,
    ) -> usize {
        let peer = announcement.peer();
        let before = self.take(&peer).map(|node| node.announcement.instances).unwrap_or_default();
        let count = announcement.instances.len();
        announcement.instances.retain(|instance| {
            let keys = self.services.entry(instance.service.clone()).or_default();
            let fits = keys.len() < config.max_instances;
            fits && keys.insert((peer, instance.id))
        });
        let left_out = count - announcement.instances.len();
        self.record_changes(&before, &announcement.instances);
        self.bytes += announcement.bytes().len();
        let expires = now + config.ttl.saturating_sub(age);
        self.expiries.insert((expires, peer));
        let number = self.next_number;
        self.next_number += 1;
        self.learnt.insert(number, peer);
        self.tombstones.remove(&peer);
        self.nodes.insert(peer, Node { announcement, expires, inserted: now, number });
        left_out
    }

    /// Removes a node and leaves a tombstone. The node is added again only by an announcement whose
    /// version exceeds both `floor` and the node's last known version.
    pub(super) fn remove(&mut self, now: Time, peer: &PublicKey, floor: Version, max_gone: usize) {
        let removed = self.take(peer);
        let version = removed.as_ref().map_or((0, 0), |node| node.announcement.version());
        if let Some(node) = removed {
            self.record_changes(&node.announcement.instances, &[]);
        }
        let earlier = self.tombstones.get(peer).map_or((0, 0), |(floor, _)| *floor);
        let floor = floor.max(version).max(earlier);
        if floor == (0, 0) {
            return;
        }
        self.tombstones.insert(*peer, (floor, now));
        if self.tombstones.len() > max_gone {
            let oldest = self.tombstones.iter().min_by_key(|(_, (_, since))| *since);
            if let Some(oldest) = oldest.map(|(peer, _)| *peer) {
                self.tombstones.remove(&oldest);
            }
        }
    }

    /// Returns a node's last known incarnation.
    pub(super) fn incarnation(&self, peer: &PublicKey) -> Option<u64> {
        let gone = || self.tombstones.get(peer).map(|((incarnation, _), _)| *incarnation);
        self.nodes.get(peer).map(|node| node.announcement.life).or_else(gone)
    }

    /// Removes the expired announcements. Those that `lasts` spares, by their node, incarnation and
    /// time here, get another `ttl`.
    pub(super) fn remove_expired(
        &mut self,
        now: Time,
        config: &Config,
        lasts: impl Fn(&PublicKey, u64, Duration) -> bool,
    ) {
        while let Some((expires, peer)) = self.expiries.first().copied() {
            if expires > now {
                break;
            }
            match self.nodes.get_mut(&peer) {
                Some(node) if lasts(&peer, node.announcement.life, now.since(node.inserted)) => {
                    node.expires = now + config.ttl;
                    self.expiries.pop_first();
                    self.expiries.insert((node.expires, peer));
                }
                _ => self.remove(now, &peer, (0, 0), config.max_gone),
            }
        }
    }

    pub(super) fn next_expiry(&self) -> Option<Time> {
        self.expiries.first().map(|(expires, _)| *expires)
    }

    /// Takes the services that changed since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.changed)
    }

    /// Returns all instances of a service, regardless of health.
    pub(super) fn instances(&self, service: &str) -> impl Iterator<Item = Listed<'_>> + use<'_> {
        let found = self.services.get_key_value(service).into_iter();
        let keys = found.flat_map(|(service, keys)| keys.iter().map(move |at| (service, at)));
        keys.filter_map(|(service, (peer, id))| {
            let announcement = &self.nodes.get(peer)?.announcement;
            let key = (service.as_str(), *id);
            let found = announcement.instances.binary_search_by(|each| each.key().cmp(&key));
            let instance = &announcement.instances[found.ok()?];
            Some(Listed { peer: *peer, life: announcement.life, instance })
        })
    }

    /// Returns all instances of all services.
    pub(super) fn all(&self) -> impl Iterator<Item = Listed<'_>> {
        self.nodes.iter().flat_map(|(peer, node)| {
            let incarnation = node.announcement.life;
            let listed = move |instance| Listed { peer: *peer, life: incarnation, instance };
            node.announcement.instances.iter().map(listed)
        })
    }

    pub(super) fn services(&self) -> impl Iterator<Item = &str> {
        self.services.keys().map(String::as_str)
    }

    /// Returns the entries whose insertion number is less than `below`, newest first, as (insertion
    /// number, announcement, expiry).
    pub(super) fn learnt_before(
        &self,
        below: u64,
    ) -> impl Iterator<Item = (u64, &Announcement, Time)> {
        self.learnt.range(..below).rev().filter_map(|(number, peer)| {
            let node = self.nodes.get(peer)?;
            Some((*number, &node.announcement, node.expires))
        })
    }

    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn tombstone_count(&self) -> usize {
        self.tombstones.len()
    }

    /// Removes a node from every index.
    fn take(&mut self, peer: &PublicKey) -> Option<Node> {
        let node = self.nodes.remove(peer)?;
        self.bytes -= node.bytes();
        self.expiries.remove(&(node.expires, *peer));
        self.learnt.remove(&node.number);
        for instance in &node.announcement.instances {
            if let Some(keys) = self.services.get_mut(&instance.service) {
                keys.remove(&(*peer, instance.id));
                if keys.is_empty() {
                    self.services.remove(&instance.service);
                }
            }
        }
        Some(node)
    }

    /// Records the services whose instances on one node differ.
    fn record_changes(&mut self, before: &[Instance], after: &[Instance]) {
        fn of<'a>(all: &'a [Instance], service: &'a str) -> impl Iterator<Item = &'a Instance> {
            all.iter().filter(move |instance| instance.service == service)
        }
        for instance in before.iter().chain(after) {
            let service = &instance.service;
            if !self.changed.contains(service) && !of(before, service).eq(of(after, service)) {
                self.changed.insert(service.clone());
            }
        }
    }
}

impl Node {
    fn bytes(&self) -> usize {
        self.announcement.bytes().len()
    }
}
