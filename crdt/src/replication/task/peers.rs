//! Linked peers and the frames exchanged with them.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;
use aether_mesh::PeerId;
use tokio::sync::mpsc;

use super::{Driver, OpenSpace};
use crate::{
    log::proto::id::SpaceId,
    replication::{
        link::{Event, Frame, Tag, TagPrefix, VERSION, tag, tag_prefix},
        outbox::Outbox,
        proto::replica::{Fault, Input},
    },
};

/// Maximum offers remembered per peer, for spaces that this node may open later. The peer is
/// asked to repeat any others when they are needed.
pub(super) const MAX_OFFERS: usize = 4096;

/// A link to a peer.
#[derive(Debug)]
pub(super) struct Link {
    number: u64,
    pub(super) key: PublicKey,
    outbox: Outbox,
    /// The peer's version of the link protocol.
    version: u8,
    /// The tag that the peer would send to offer each local space, and the tag prefixes of active
    /// sessions.
    expected: BTreeMap<Tag, SpaceId>,
    spaces: BTreeMap<TagPrefix, SpaceId>,
    /// The peer's offers for spaces that aren't open here.
    offers: BTreeSet<Tag>,
    /// Whether there were too many of those to remember.
    has_forgotten: bool,
}

impl Driver {
    pub(super) fn on_event(&mut self, event: Event) {
        match event {
            Event::Up { peer, number, frames } => self.on_up(peer, number, frames),
            Event::Frame { peer, number, frame } => {
                if self.links.get(&peer).is_some_and(|link| link.number == number) {
                    self.on_frame(peer, frame);
                }
            }
            Event::Survey(reply) => drop(reply.send(self.survey())),
            Event::Down { peer, number } => {
                if self.links.get(&peer).is_some_and(|link| link.number == number) {
                    self.drop_link(&peer);
                }
            }
        }
    }

    fn on_up(&mut self, peer: PeerId, number: u64, frames: mpsc::Sender<Frame>) {
        self.drop_link(&peer);
        let Some(key) = aether_mesh::identity::public_key(&peer) else { return };
        let link = Link {
            number,
            key,
            outbox: Outbox::new(frames),
            version: 1,
            expected: BTreeMap::new(),
            spaces: BTreeMap::new(),
            offers: BTreeSet::new(),
            has_forgotten: false,
        };
        self.links.insert(peer, link);
        self.queue(&peer, Frame::Version(VERSION));
        for space in self.spaces.keys().copied().collect::<Vec<_>>() {
            self.offer(&peer, space);
        }
    }

    /// Offers a space to all peers.
    pub(super) fn offer_to_all(&mut self, space: SpaceId) {
        self.leads.are_reported = false;
        for peer in self.links.keys().copied().collect::<Vec<_>>() {
            self.offer(&peer, space);
        }
    }

    /// Offers a space to a peer. A peer that doesn't have the space learns nothing about it from
    /// the offer.
    pub(super) fn offer(&mut self, peer: &PeerId, space: SpaceId) {
        let me = self.key.public();
        let is_staying = self.spaces.get(&space).is_some_and(OpenSpace::is_open);
        let Some(link) = self.links.get_mut(peer).filter(|_| is_staying) else { return };
        let theirs = tag(&space, &link.key, &me);
        let is_new = link.expected.insert(theirs, space).is_none();
        let ours = tag(&space, &me, &link.key);
        let is_offered = link.offers.remove(&theirs);
        if is_new && !is_offered && link.has_forgotten {
            self.queue(peer, Frame::Recall(ours));
        }
        self.queue(peer, Frame::Offer(ours));
        if is_offered {
            self.start_session(peer, theirs);
        }
    }

    fn on_frame(&mut self, peer: PeerId, frame: Frame) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        let key = link.key;
        match frame {
            Frame::Offer(tag) if link.expected.contains_key(&tag) => self.start_session(&peer, tag),
            Frame::Offer(tag) if link.offers.len() < MAX_OFFERS => drop(link.offers.insert(tag)),
            Frame::Offer(_) => link.has_forgotten = true,
            Frame::Version(version) => link.version = version,
            Frame::Recall(theirs) => {
                if let Some(space) = link.expected.get(&theirs) {
                    let ours = tag(space, &self.key.public(), &key);
                    self.queue(&peer, Frame::Reminder(ours));
                }
            }
            Frame::Reminder(tag) if link.spaces.contains_key(&tag_prefix(&tag)) => {}
            Frame::Reminder(tag) => self.start_session(&peer, tag),
            Frame::Presence(front, bytes) => {
                if let Some(space) = link.spaces.get(&front).copied() {
                    self.on_presence_frame(space, key, &bytes);
                }
            }
            Frame::End(named) => {
                // The peer's offer may have arrived before this node had the space.
                link.offers.retain(|tag| tag_prefix(tag) != named);
                if let Some(space) = link.spaces.remove(&named) {
                    self.handle(space, Input::Disconnected { peer: key });
                    self.offer(&peer, space);
                }
            }
            Frame::Message(front, bytes) => {
                if let Some(space) = link.spaces.get(&front).copied() {
                    self.handle(space, Input::Message { from: key, bytes: bytes.into() });
                }
            }
        }
    }

    /// Starts a session with a peer that has the space.
    fn start_session(&mut self, peer: &PeerId, theirs: Tag) {
        let me = self.key.public();
        let Some(link) = self.links.get_mut(peer) else { return };
        let Some(space) = link.expected.get(&theirs).copied() else { return };
        let key = link.key;
        if link.spaces.insert(tag_prefix(&theirs), space).is_some() {
            self.handle(space, Input::Disconnected { peer: key });
        }
        self.handle(space, Input::Connected { peer: key, opens: me < key });
    }

    /// Withdraws this node's offer of a space from all peers. Each peer then resends its own offer,
    /// which this node remembers.
    pub(super) fn withdraw(&mut self, space: SpaceId) {
        let me = self.key.public();
        for peer in self.links.keys().copied().collect::<Vec<_>>() {
            let Some(link) = self.links.get_mut(&peer) else { continue };
            let key = link.key;
            let theirs = tag(&space, &key, &me);
            link.expected.remove(&theirs);
            let session = link.spaces.remove(&tag_prefix(&theirs));
            self.queue(&peer, Frame::End(tag_prefix(&tag(&space, &me, &key))));
            if session.is_some() {
                self.handle(space, Input::Disconnected { peer: key });
            }
        }
    }

    fn drop_link(&mut self, peer: &PeerId) {
        let Some(link) = self.links.remove(peer) else { return };
        self.congested.remove(&link.key);
        for space in link.spaces.into_values() {
            self.handle(space, Input::Disconnected { peer: link.key });
        }
    }

    fn link_of(&self, key: &PublicKey) -> Option<PeerId> {
        let peer = aether_mesh::identity::peer_id(key);
        self.links.contains_key(&peer).then_some(peer)
    }

    pub(super) fn send(&mut self, space: SpaceId, to: &PublicKey, message: Vec<u8>) {
        let Some(peer) = self.link_of(to) else { return };
        let ours = tag_prefix(&tag(&space, &self.key.public(), to));
        self.queue(&peer, Frame::Message(ours, message.into()));
    }

    pub(super) fn send_presence(&mut self, space: SpaceId, frames: Vec<(PublicKey, Vec<u8>)>) {
        for (to, frame) in frames {
            let Some(peer) = self.link_of(&to) else { continue };
            let ours = tag_prefix(&tag(&space, &self.key.public(), &to));
            self.queue(&peer, Frame::Presence(ours, frame.into()));
        }
    }

    pub(super) fn send_notices(&mut self, space: SpaceId) {
        while let Some(open) = self.spaces.get_mut(&space)
            && let Some((to, notice)) = open.replica.poll_notice()
        {
            self.send(space, &to, notice);
        }
    }

    /// Queues a frame, or drops the link if that fails.
    fn queue(&mut self, peer: &PeerId, frame: Frame) {
        let Some(link) = self.links.get_mut(peer) else { return };
        if !link.outbox.push(frame) {
            tracing::debug!(%peer, "replication stream's send queue is full: closing the stream");
            self.drop_link(peer);
        } else if link.outbox.is_congested() {
            self.congested.entry(link.key).or_default();
        }
    }

    pub(super) fn is_congested(&mut self, key: &PublicKey) -> bool {
        let link = self.link_of(key).and_then(|peer| self.links.get_mut(&peer));
        link.is_some_and(|link| link.outbox.is_congested())
    }

    /// Whether a linked peer runs an older release. That is known before any session starts.
    pub(super) fn is_old_peer(&self, key: &PublicKey) -> bool {
        self.link_of(key).is_some_and(|peer| self.links[&peer].version < VERSION)
    }

    /// Handles a closed session: restarts it, or drops the link if the peer was at fault.
    pub(super) fn close(&mut self, space: SpaceId, key: &PublicKey, fault: Option<Fault>) {
        let Some(peer) = self.link_of(key) else { return };
        if let Some(fault) = fault {
            tracing::warn!(%space, %peer, ?fault, "peer violated the replication protocol");
            // Tell the link task to delay redialing. If its channel is full, a later fault will
            // notify it.
            let _ = self.faults.try_send(peer);
            return self.drop_link(&peer);
        }
        let ours = tag(&space, &self.key.public(), key);
        let theirs = tag_prefix(&tag(&space, key, &self.key.public()));
        let Some(link) = self.links.get_mut(&peer) else { return };
        link.spaces.remove(&theirs);
        self.queue(&peer, Frame::End(tag_prefix(&ours)));
        // A failed replica would close the next session too, without end.
        if self.spaces.get(&space).is_some_and(|open| !open.replica.has_failed()) {
            self.queue(&peer, Frame::Offer(ours));
        }
    }
}
