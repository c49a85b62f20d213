//! Offers, packets and requests between a simulated node and its peers.

use aether_core::{Protocol as _, PublicKey, Time};
use aether_crdt::proto::partitions::{Comparison, MapRequest, MapResponse, rebalancer};

use super::{Node, Purpose, Requester};
use crate::{
    feeds::host,
    partitions::{operation::ReplyTo, packet::Packet, space_index::SpaceIndex},
};

impl Node {
    /// Offers a space to peers, and starts sessions with those that have it.
    pub(super) fn offer(&mut self, now: Time, place: SpaceIndex) {
        for peer in self.peers.clone() {
            self.send(peer, Packet::Offer(place));
        }
        for peer in self.peers.clone() {
            if self.offers.contains(&(peer, place)) {
                self.host(now, place, host::Input::Up(peer));
            }
        }
    }

    pub(super) fn withdraw(&mut self, now: Time, place: SpaceIndex) {
        for peer in self.peers.clone() {
            self.send(peer, Packet::Withdraw(place));
            self.host(now, place, host::Input::Down(peer));
        }
    }

    pub(super) fn on_packet(&mut self, now: Time, from: PublicKey, packet: Packet) {
        match packet {
            Packet::Offer(place) => {
                self.offers.insert((from, place));
                if !self.frozen.contains_key(&place) {
                    self.host(now, place, host::Input::Down(from));
                    self.host(now, place, host::Input::Up(from));
                }
            }
            Packet::Withdraw(place) => {
                self.offers.remove(&(from, place));
                self.host(now, place, host::Input::Down(from));
            }
            Packet::Space(place, packet) => {
                if !self.frozen.contains_key(&place) {
                    self.host(now, place, host::Input::Packet { from, packet });
                }
            }
            Packet::Ask(id, request) => {
                if let Some(response) =
                    self.on_request(now, Requester(from), request, ReplyTo::Peer(from, id))
                {
                    self.send(from, Packet::Said(id, response));
                }
            }
            Packet::Said(id, response) => {
                if let Some((peer, _, what)) = self.requests.remove(&id) {
                    self.on_response(now, peer, what, Some(response));
                }
            }
        }
    }

    /// Handles a response, or the failure of a request.
    pub(super) fn on_response(
        &mut self,
        now: Time,
        from: PublicKey,
        what: Purpose,
        response: Option<MapResponse>,
    ) {
        match what {
            Purpose::Operation(id) => self.on_operation_response(now, id, from, response),
            Purpose::Rebalance { partition, epoch, digest } => {
                let input = match response {
                    Some(MapResponse::Compared {
                        same_view,
                        owns,
                        has_copy,
                        covers_yours: covers_ours,
                        covers_mine: covers_theirs,
                    }) => {
                        let response = Comparison {
                            same_view,
                            owns,
                            has_copy,
                            covers_ours,
                            covers_theirs,
                            digest,
                        };
                        rebalancer::Input::Said { partition, from, epoch, said: response }
                    }
                    _ => rebalancer::Input::Unreached { partition, from, epoch },
                };
                self.rebalancer.handle(now, input);
            }
        }
    }

    pub(in crate::partitions) fn ask(
        &mut self,
        until: Time,
        peer: PublicKey,
        request: MapRequest,
        operation: u64,
    ) {
        let id = self.number();
        self.requests.insert(id, (peer, until, Purpose::Operation(operation)));
        self.send(peer, Packet::Ask(id, request));
    }

    pub(super) fn on_down(&mut self, now: Time, peer: PublicKey) {
        self.peers.remove(&peer);
        self.offers.retain(|(of, _)| *of != peer);
        for place in self.hosts.keys().copied().collect::<Vec<_>>() {
            self.host(now, place, host::Input::Down(peer));
        }
        let lost = self.requests.iter().filter(|(_, (of, ..))| *of == peer);
        for id in lost.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some((peer, _, what)) = self.requests.remove(&id) {
                self.on_response(now, peer, what, None);
            }
        }
    }
}
