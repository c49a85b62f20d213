//! Kademlia's routing table, which follows the roster and causes no traffic of its own.
//!
//! Kademlia would fill its table by *bootstraps*: lookups that ask, and dial, much of the mesh. It
//! starts one half a second after each insertion into a small table, and has no setting against
//! that. But a bootstrap that is started by hand takes the place of that one, and sends nothing if
//! each of its steps is finished before Kademlia is polled again. Only a node that knows no member
//! lets bootstraps run, since its seed may be a stock peer.

use libp2p::kad::{self, QueryId, QueryResult};

use super::*;

impl Network {
    pub(super) fn on_kad(&mut self, event: kad::Event) {
        match event {
            kad::Event::InboundRequest { request } => self.on_kad_request(request),
            kad::Event::RoutingUpdated { peer, is_new_peer, addresses, .. } => {
                if is_new_peer {
                    self.on_routing_grown();
                    self.prevent_bootstrap();
                }
                self.on_discovered(addresses.iter().map(|address| (peer, address.clone())));
            }
            kad::Event::OutboundQueryProgressed {
                id, result: QueryResult::Bootstrap(_), ..
            } => {
                self.skip_bootstrap_step(id);
            }
            kad::Event::OutboundQueryProgressed { id, result, step, .. } => {
                self.on_query(id, result, step.last);
            }
            _ => {}
        }
    }

    /// Routes through a member at the addresses of its card. A connected member tells its own
    /// changes.
    pub(super) fn add_route(&mut self, peer: PeerId, addresses: Vec<Multiaddr>, is_new: bool) {
        let is_connected = self.peers.contains_key(&peer);
        let kad = &mut self.swarm.behaviour_mut().kad;
        if !is_connected {
            kad.remove_peer(&peer);
        }
        if is_new || !is_connected {
            for address in addresses {
                kad.add_address(&peer, address);
            }
        }
        // The first member's card comes after its insertion.
        if is_new && self.planner.members() == 1 {
            self.prevent_bootstrap();
        }
    }

    pub(super) fn remove_route(&mut self, peer: &PeerId) {
        self.swarm.behaviour_mut().kad.remove_peer(peer);
    }

    /// Asks the connected peers for further ones, unless the roster has members.
    pub(super) fn bootstrap_if_alone(&mut self) {
        if self.planner.members() == 0 && !self.is_alone() {
            let _ = self.swarm.behaviour_mut().kad.bootstrap();
        }
    }

    fn prevent_bootstrap(&mut self) {
        if self.planner.members() > 0
            && let Ok(id) = self.swarm.behaviour_mut().kad.bootstrap()
        {
            self.skip_bootstrap_step(id);
        }
    }

    fn skip_bootstrap_step(&mut self, id: QueryId) {
        if self.planner.members() > 0
            && let Some(mut query) = self.swarm.behaviour_mut().kad.query_mut(&id)
        {
            query.finish();
        }
    }
}
