//! How a simulated node opens, freezes and drops partitions for its rebalancer.

use std::collections::VecDeque;

use aether_core::{Hash, Protocol as _, Time};
use aether_crdt::proto::{
    partitions::{MapRequest, Placement, rebalancer},
    replica::Replica,
    sync::Row,
    time::Wall,
};

use super::{Node, Output, Purpose, entries};
use crate::{
    feeds::host::{self, Host, Rows},
    partitions::{Event, packet::Packet, space_index::SpaceIndex},
};

/// How long to wait for a member to respond to a request to compare replicas.
const COMPARE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

impl Node {
    /// Reloads the member list from the synced state.
    pub(super) fn reload(&mut self, now: Time) {
        let control = self.hosts.get_mut(&SpaceIndex::CONTROL).expect("it is always there");
        if *control.replica.base_mut() == self.loaded {
            return;
        }
        self.loaded.clone_from(control.replica.base_mut());
        let catalog = control.replica.store().catalog();
        let Ok(read) = Placement::read(self.genesis.space_id(), &self.loaded, catalog);
        if let Some(placement) = read.filter(|placement| Some(placement) != self.placement()) {
            self.rebalancer.handle(now, rebalancer::Input::View(Box::new(placement)));
        }
    }

    pub(super) fn keep(&mut self, now: Time, output: rebalancer::Output) {
        match output {
            rebalancer::Output::Open { partition } => {
                self.outputs.push_back(Output::Open(SpaceIndex::of(partition)));
            }
            rebalancer::Output::Ask { partition, peer, epoch } => {
                let view = self.placement().map(Placement::view).expect("it has one");
                let Some(host) = self.hosts.get_mut(&SpaceIndex::of(partition)) else { return };
                let digest = host.replica.digest();
                let rows: Vec<Row> = host.replica.rows().values().cloned().collect();
                let (id, what) = (self.number(), Purpose::Rebalance { partition, epoch, digest });
                let is_there = self.peers.contains(&peer);
                let until = if is_there { now + COMPARE_TIMEOUT } else { now };
                self.requests.insert(id, (peer, until, what));
                self.send(peer, Packet::Ask(id, MapRequest::compare(partition, &view, &rows)));
            }
            rebalancer::Output::Compare { partition, peer } => {
                self.host(now, SpaceIndex::of(partition), host::Input::Compare(peer));
            }
            rebalancer::Output::Freeze { partition } => {
                self.frozen.insert(SpaceIndex::of(partition), false);
                self.withdraw(now, SpaceIndex::of(partition));
            }
            rebalancer::Output::Thaw { partition } => {
                self.outputs.push_back(Output::Sometimes("frost ended"));
                if self.frozen.remove(&SpaceIndex::of(partition)).is_some() {
                    self.offer(now, SpaceIndex::of(partition));
                }
            }
            rebalancer::Output::Drop { partition, digest } => {
                self.drop_copy(now, partition, digest)
            }
        }
    }

    fn drop_copy(&mut self, now: Time, partition: u16, digest: Hash) {
        let place = SpaceIndex::of(partition);
        let owners = self.placement().map(|placement| placement.owners(partition).to_vec());
        let is_just = self.frozen.contains_key(&place)
            && self.hosts.get_mut(&place).is_some_and(|host| host.replica.digest() == digest);
        if !is_just {
            self.violated("what is frozen has changed".to_owned());
            return self.rebalancer.handle(now, rebalancer::Input::Kept { partition });
        }
        let Some(mut host) = self.hosts.remove(&place) else { return };
        let entries = entries(&host.replica);
        let rows = host.replica.base_mut().keys().cloned().collect();
        self.outputs.push_back(Output::Sometimes("copy dropped"));
        let dropped = Event::Dropped(partition, owners.unwrap_or_default(), entries);
        self.outputs.push_back(Output::Observed(dropped));
        self.outputs.push_back(Output::Drop { place, rows });
    }

    /// Reports the partition replicas that have finished freezing.
    pub(super) fn freeze(&mut self, now: Time) {
        for (place, is_reported) in &mut self.frozen {
            let Some(host) = self.hosts.get_mut(place) else { continue };
            let is_idle = self.writing.get(place).is_none_or(VecDeque::is_empty);
            if !*is_reported && is_idle && host.replica.is_synced() {
                *is_reported = true;
                let partition = place.partition().expect("the control space isn't frozen");
                let digest = host.replica.digest();
                self.rebalancer.handle(now, rebalancer::Input::Frozen { partition, digest });
            }
        }
    }

    pub(super) fn on_opened(&mut self, now: Time, place: SpaceIndex) {
        let wall = self.wall.1.as_millis() + now.since(self.wall.0).as_millis() as u64;
        self.last += 1;
        let mut seed = place.seed(self.seed);
        seed[8..16].copy_from_slice(&self.last.to_be_bytes());
        let genesis = place.genesis(&self.genesis);
        let keys = self.key.clone().into();
        let replica = Replica::open(Default::default(), genesis, keys, seed, Rows::new(), None);
        let replica = replica.expect("rows in memory are read");
        let partition = place.partition().expect("the control space is open");
        if !self.hosts.contains_key(&place) {
            let host = Host::new(replica, self.me, now, Wall::from_millis(wall));
            self.hosts.insert(place, host);
            self.offer(now, place);
        }
        self.rebalancer.handle(now, rebalancer::Input::Opened { partition });
        self.take_hints(now, partition);
    }
}
