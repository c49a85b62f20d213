//! What an edge keeps of the others beyond its roster: who they are over a restart, and how to
//! reach them.
//!
//! A ticket names the edges that ran when it was printed. The remaining edges also look for a lost
//! edge at its address, if its port is set in `network.listen`.

use std::{sync::Mutex, time::Duration};

use aether_mesh::{Multiaddr, Node, PeerId};
use aether_store::{Batch, Durability, Keyspace};
use futures::future::join_all;
use tokio::time::sleep;

use super::{
    Edge, EdgeError, EdgeState, Location, PEER_TIMEOUT,
    roster::Roster,
    service::{NAME, endpoints::RIVAL, lock},
    state::State,
};
use crate::clock::instant;

/// Maximum number of an edge's addresses at which the others look for it.
const MAX_ADDRESSES: usize = 4;
/// Maximum number of addresses at which this edge looks for others. The mesh never forgets one.
const MAX_SOUGHT: usize = 64;
/// Maximum number of other sites' edges that are asked for their names.
const MAX_STRANGERS: usize = 16;
/// The first interval at which a site's only edge asks them. It doubles each time.
const RIVAL_INTERVAL: Duration = Duration::from_secs(15);

/// Returns the port of an address such as `/ip4/192.0.2.1/tcp/4001`.
fn port(address: &str) -> Option<&str> {
    address.split('/').nth(4)
}

/// Returns the mesh addresses at which a node would listen even after losing its data.
pub(super) async fn fixed_addresses(node: &Node) -> Vec<Multiaddr> {
    let listen: Vec<_> = node.config().listen.iter().map(ToString::to_string).collect();
    let ports: Vec<_> =
        listen.iter().filter_map(|one| port(one)).filter(|port| *port != "0").collect();
    if ports.is_empty() {
        return Vec::new();
    }
    let without_id = |address: &Multiaddr| {
        let text = address.to_string();
        let (front, _) = text.rsplit_once("/p2p/")?;
        let is_fixed = ports.contains(&port(front)?) && !front.contains("/p2p/");
        front.parse().ok().filter(|_| is_fixed)
    };
    let addresses = node.addresses().await.unwrap_or_default();
    addresses.iter().filter_map(without_id).take(MAX_ADDRESSES).collect()
}

/// The site's other own edges as this one last saw them, and where it has looked for lost ones.
pub(super) struct KnownEdges {
    node: Node,
    rows: Keyspace,
    site: String,
    /// The edges as they are on the disk.
    edges: Mutex<Vec<(PeerId, Location)>>,
    sought: Mutex<Vec<Multiaddr>>,
}

impl KnownEdges {
    /// Puts the edges that this one knew when it stopped into its roster. So an edge that starts
    /// while it is cut off doesn't take itself for the whole site.
    pub(super) fn open(node: &Node, site: &str, roster: &mut Roster) -> Result<Self, EdgeError> {
        let rows = node.store().keyspace("cdn-edges")?;
        let row = rows.get(site.as_bytes())?;
        let edges: Vec<(PeerId, Location)> =
            row.and_then(|row| ciborium::from_reader(&row[..]).ok()).unwrap_or_default();
        for (peer, location) in edges.clone() {
            roster.recall(instant(), peer, location);
        }
        let (node, site) = (node.clone(), site.to_owned());
        Ok(Self { node, rows, site, edges: Mutex::new(edges), sought: Mutex::default() })
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.edges).is_empty()
    }

    /// Writes the edges to the disk, if they have changed.
    pub(super) fn remember(&self, state: &State) {
        let edges = state.roster.statuses(None).filter(|edge| state.is_trusted(&edge.peer));
        let edges = edges.filter(|edge| edge.state != EdgeState::Stopped);
        let edges: Vec<_> = edges.map(|edge| (edge.peer, edge.location)).collect();
        let mut known = lock(&self.edges);
        let mut row = Vec::new();
        if edges != *known && ciborium::into_writer(&edges, &mut row).is_ok() {
            let mut batch = Batch::new();
            batch.put(&self.rows, self.site.clone(), &row);
            if self.node.store().try_commit(batch, Durability::Buffered).is_ok() {
                *known = edges;
            }
        }
    }

    /// Returns the addresses of lost edges that haven't been returned before, for the mesh to dial.
    /// An edge that has lost its data returns with another peer id, and may know of no other edge.
    pub(super) fn newly_lost(&self, state: &State) -> Vec<Multiaddr> {
        let mut sought = lock(&self.sought);
        let is_lost = |peer: &PeerId| state.is_trusted(peer) && !state.roster.answers(peer);
        let lost = state.roster.presences().filter(|(peer, _)| is_lost(peer));
        let addresses = lost.flat_map(|(_, told)| told.fixed_addresses.iter().take(MAX_ADDRESSES));
        let new = addresses.filter(|address| !sought.contains(address));
        let new: Vec<_> = new.take(MAX_SOUGHT - sought.len()).cloned().collect();
        sought.extend_from_slice(&new);
        new
    }
}

impl Edge {
    /// Asks the edges of the mesh's other sites whether they serve one of this site's names, and
    /// returns one that does, with the name. That is so if an edge has lost its data, and has
    /// founded a second site for lack of a ticket. Any node can claim a name, so it is only a hint.
    pub async fn rival(&self) -> Option<(PeerId, String)> {
        let names = self.names();
        if names.is_empty() {
            return None;
        }
        let strangers: Vec<_> =
            self.inner.service.directory().listed().take(MAX_STRANGERS).collect();
        let client = self.inner.node.client(NAME);
        let asked = strangers.into_iter().map(async |peer| {
            let call = client.call::<Option<String>>(RIVAL, &(&self.inner.site, &names));
            let name = call.peer(&peer).deadline(PEER_TIMEOUT / 2).await.ok()??;
            names.contains(&name).then_some((peer, name))
        });
        join_all(asked).await.into_iter().flatten().next()
    }

    /// Logs a [rival](Self::rival) of a site that has never had a second edge.
    pub(super) async fn warn_of_rival(self) {
        let mut pause = RIVAL_INTERVAL;
        while self.state().edges.len() == 1 && !self.is_partner() {
            if let Some((peer, name)) = self.rival().await {
                return tracing::warn!(
                    %peer,
                    "another site in this mesh serves {name} too: if this edge has lost its data, \
                     restart it with that site's ticket"
                );
            }
            sleep(pause).await;
            pause = pause.saturating_mul(2);
        }
    }

    /// Returns the first of these sorted names that is in this edge's settings.
    pub(super) fn first_served(&self, names: &[String]) -> Option<String> {
        let listed = &self.state().presence.names.listed;
        let mut own = listed.iter().filter(|(_, state)| state.is_own).map(|(name, _)| name);
        match listed.len() < names.len() {
            true => own.find(|name| names.binary_search(name).is_ok()),
            false => names.iter().find(|name| listed.get(*name).is_some_and(|state| state.is_own)),
        }
        .cloned()
    }

    /// Returns mesh addresses of the site's other own edges: the first of each, then the second.
    pub(super) async fn seeds_of_others(&self) -> Vec<Multiaddr> {
        let mut members = self.inner.node.members().await.unwrap_or_default();
        let state = self.state();
        members.retain(|member| state.is_trusted(&member.peer));
        members.sort_by_key(|member| member.peer);
        let seed = |turn: usize| {
            let members = members.iter();
            members.filter_map(move |one| one.addresses.get(turn)?.clone().with_p2p(one.peer).ok())
        };
        (0..4).flat_map(seed).collect()
    }
}
