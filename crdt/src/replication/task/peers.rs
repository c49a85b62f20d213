//! Linked peers and the frames exchanged with them.

use std::collections::BTreeMap;

use aether_core::PublicKey;
use aether_mesh::PeerId;
use tokio::sync::mpsc;

use super::{Driver, OpenSpace};
use crate::{
    log::proto::id::SpaceId,
    replication::{
        link::{Event, Frame, VERSION, tag},
        outbox::Outbox,
        pack::{self, Pack},
        proto::{
            offers::{MAX_OFFERS, Offers, Step, Steps, Tag, tag_prefix},
            replica::{Fault, Input},
            sync::Message,
        },
    },
};

/// Maximum number of closed spaces whose offers wait on a link. Only a new link clears them.
pub(super) const MAX_CLOSED: usize = 1024;

/// A link to a peer.
#[derive(Debug)]
pub(super) struct Link {
    number: u64,
    pub(super) key: PublicKey,
    outbox: Outbox,
    /// Whether the peer has stated a supported version. Until then its frames are ignored, so no
    /// session starts.
    is_supported: bool,
    offers: Offers<SpaceId>,
    pub(super) is_outsider: bool,
    /// The spaces that an outsider has to offer first, by its tags.
    withheld: BTreeMap<Tag, SpaceId>,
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
            is_supported: false,
            offers: Offers::new(MAX_OFFERS),
            is_outsider: self.is_outsider(&peer),
            withheld: BTreeMap::new(),
        };
        self.links.insert(peer, link);
        self.schedule_review_of_outsiders();
        self.queue(&peer, Frame::Version(VERSION));
        for space in self.spaces.keys().copied().collect::<Vec<_>>() {
            self.offer(&peer, space);
        }
    }

    /// Offers a space to all peers.
    pub(super) fn offer_to_all(&mut self, space: SpaceId) {
        self.update_interest(space);
        self.start_sharing(space);
        for peer in self.links.keys().copied().collect::<Vec<_>>() {
            self.offer(&peer, space);
        }
    }

    /// Offers a space to a peer. A peer that doesn't have the space learns nothing about it from
    /// the offer. An outsider gets the offer only if it is [expected](OpenSpace::expects) to have
    /// the space, or has shown so by its own offer.
    pub(super) fn offer(&mut self, peer: &PeerId, space: SpaceId) {
        let Some(open) = self.spaces.get(&space).filter(|open| open.is_open()) else { return };
        let Some(link) = self.links.get_mut(peer) else { return };
        if link.is_outsider && !open.is_shareable() {
            return;
        }
        let theirs = tag(&space, &link.key, &self.key.public());
        if link.is_outsider && !link.offers.is_offered(&theirs) && !open.expects(peer, &link.key) {
            link.withheld.insert(theirs, space);
            return;
        }
        link.withheld.remove(&theirs);
        let steps = link.offers.open(space, theirs);
        self.take_steps(peer, steps);
    }

    fn on_offer(&mut self, peer: &PeerId, theirs: &Tag) {
        let Some(link) = self.links.get_mut(peer) else { return };
        let is_shareable = |id: &_| self.spaces.get(id).is_some_and(OpenSpace::is_shareable);
        let withheld = link.withheld.remove(theirs).filter(is_shareable);
        let mut steps = link.offers.on_offer(theirs);
        if let Some(space) = withheld {
            // Nothing has paired with the offer, since this node has made none.
            steps = link.offers.open(space, *theirs);
        }
        self.take_steps(peer, steps);
    }

    fn on_frame(&mut self, peer: PeerId, frame: Frame) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        let key = link.key;
        let steps = match frame {
            Frame::Version(version) => {
                link.is_supported = version >= VERSION;
                return;
            }
            _ if !link.is_supported => return,
            Frame::Offer(theirs) => return self.on_offer(&peer, &theirs),
            Frame::End(prefix) => link.offers.on_end(prefix),
            Frame::Recall(theirs) => link.offers.on_recall(&theirs),
            Frame::Reminder(theirs) => link.offers.on_reminder(&theirs),
            Frame::Presence(prefix, bytes) => {
                let Some(space) = link.offers.on_message(prefix) else { return };
                return self.on_presence_frame(space, key, &bytes);
            }
            Frame::Message(prefix, bytes) => {
                let Some(space) = link.offers.on_message(prefix) else { return };
                return self.handle(space, Input::Message { from: key, bytes: bytes.into() });
            }
            Frame::Entries(prefix, pack) => {
                let Some(space) = link.offers.on_message(prefix) else { return };
                return self.on_pack(space, key, pack);
            }
        };
        self.take_steps(&peer, steps);
    }

    fn on_pack(&mut self, space: SpaceId, from: PublicKey, pack: Pack) {
        self.pause_on_congested(space);
        let now = self.now();
        if let Some(open) = self.spaces.get_mut(&space) {
            open.replica.receive_entries(now, from, pack.first, pack.entries, pack.checked);
            self.drain(space);
        }
    }

    fn take_steps(&mut self, peer: &PeerId, steps: Steps<SpaceId>) {
        let Some((space, steps)) = steps else { return };
        let Some(key) = self.links.get(peer).map(|link| link.key) else { return };
        let me = self.key.public();
        let ours = tag(&space, &me, &key);
        for step in steps {
            match step {
                Step::Offer => self.queue(peer, Frame::Offer(ours)),
                Step::End => self.queue(peer, Frame::End(tag_prefix(&ours))),
                Step::Recall => self.queue(peer, Frame::Recall(ours)),
                Step::Remind => self.queue(peer, Frame::Reminder(ours)),
                // A full queue has dropped the link.
                Step::Start if !self.links.contains_key(peer) => {}
                Step::Start => {
                    self.accept_again(space, &key);
                    self.handle(space, Input::Connected { peer: key, opens: me < key });
                    // The peer may lack a card.
                    self.wake_people(space);
                }
                Step::Stop => self.handle(space, Input::Disconnected { peer: key }),
            }
        }
    }

    /// Ends a space's sessions. Those peers then offer it again, which this node remembers.
    pub(super) fn withdraw(&mut self, space: SpaceId) {
        self.set_interests(space, None, None);
        let max_tracked = self.spaces.len() + MAX_CLOSED;
        for peer in self.links.keys().copied().collect::<Vec<_>>() {
            self.end_session(&peer, space);
            if self.links.get(&peer).is_some_and(|link| link.offers.tracked() > max_tracked) {
                self.drop_link(&peer);
            }
        }
    }

    fn end_session(&mut self, peer: &PeerId, space: SpaceId) {
        let Some(link) = self.links.get_mut(peer) else { return };
        let theirs = tag(&space, &link.key, &self.key.public());
        link.withheld.remove(&theirs);
        let steps = link.offers.close(&theirs);
        self.take_steps(peer, steps);
    }

    pub(super) fn drop_link(&mut self, peer: &PeerId) {
        let Some(link) = self.links.remove(peer) else { return };
        self.congested.remove(&link.key);
        for space in link.offers.sessions() {
            self.handle(space, Input::Disconnected { peer: link.key });
        }
    }

    fn link_of(&self, key: &PublicKey) -> Option<PeerId> {
        let peer = aether_mesh::identity::peer_id(key);
        self.links.contains_key(&peer).then_some(peer)
    }

    /// Sends a replica's message. A small entry takes those that follow it along, in a pack.
    pub(super) fn send_message(&mut self, space: SpaceId, to: &PublicKey, message: Message) {
        let peer = self.link_of(to);
        let mut following = Vec::new();
        if let (Some(_), Some(open), Message::Entry { header, payload, .. }) =
            (peer, self.spaces.get_mut(&space), &message)
            && pack::is_small(header, payload)
        {
            let next = || open.replica.poll_entry_to(to, pack::is_small);
            following.extend(std::iter::from_fn(next).take(pack::MAX_ENTRIES - 1));
        }
        match (peer, message) {
            (Some(peer), Message::Entry { n, header, payload }) if !following.is_empty() => {
                following.insert(0, (header.into(), payload.into()));
                let pack = Pack { first: n, entries: following, checked: Vec::new() };
                let ours = tag_prefix(&tag(&space, &self.key.public(), to));
                self.queue(&peer, Frame::Entries(ours, pack));
            }
            (_, message) => self.send(space, to, message.encode()),
        }
    }

    fn send(&mut self, space: SpaceId, to: &PublicKey, message: Vec<u8>) {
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
        self.end_session(&peer, space);
        // A failed replica would close the next session too, without end.
        if self.spaces.get(&space).is_some_and(|open| !open.replica.has_failed()) {
            self.offer(&peer, space);
        }
    }
}
