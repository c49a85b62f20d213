//! Link frames: sending them, and routing received ones to their features.

use std::io;

use aether_core::{Hash, wire::from_cbor};
use libp2p::{
    PeerId,
    request_response::{self, Message},
};
use minicbor::bytes::ByteArray;

use super::*;
use crate::{
    common::proto::{budget::Channel, frame_kind},
    link::{proto::FrameError, stream},
    metrics::Reason,
};

impl Network {
    #[tracing::instrument(level = "trace", skip(self, frame))]
    pub(super) fn send(&mut self, to: PublicKey, frame: Vec<u8>) {
        let peer = peer_id(&to);
        if self.requests.len() >= 4096 {
            return self.metrics.record_drop("link_queue");
        }
        let known = self.peers.get(&peer);
        if known.is_some_and(|known| !known.linked) || self.budget.is_banned(&to) {
            return;
        }
        let addresses = self.planner.contacts().addresses(&peer).to_vec();
        let link = &mut self.swarm.behaviour_mut().link;
        let request = link.send_request_with_addresses(&peer, frame, addresses);
        self.requests.insert(request);
    }

    /// Uses the link's stream, unless the peer has several connections. One of them may then be
    /// dead, and requests take turns among them.
    pub(super) fn post(&mut self, to: PublicKey, frame: Vec<u8>) {
        let peer = peer_id(&to);
        let is_settled = |known: &Peer| known.linked && known.connections.len() == 1;
        let fits = frame.len() <= stream::MAX_FRAME;
        if fits && self.peers.get(&peer).is_some_and(is_settled) && !self.budget.is_banned(&to) {
            self.swarm.behaviour_mut().link_stream.send(peer, frame);
        } else {
            self.send(to, frame);
        }
    }

    pub(super) fn on_link_stream(&mut self, received: &stream::Received) {
        self.on_activity(received.peer, received.connection);
        self.on_frame(received.peer, &received.frame);
    }

    pub(super) fn on_link(&mut self, event: request_response::Event<Vec<u8>, ()>) {
        if let request_response::Event::Message { peer, connection_id, .. } = &event {
            self.on_activity(*peer, *connection_id);
        }
        match event {
            request_response::Event::Message { peer, message, .. } => match message {
                Message::Request { request, channel, .. } => {
                    // Acknowledge receipt, whatever the outcome of handling the frame.
                    let _ = self.swarm.behaviour_mut().link.send_response(channel, ());
                    self.on_frame(peer, &request);
                }
                Message::Response { request_id, .. } => {
                    self.requests.remove(&request_id);
                }
            },
            request_response::Event::OutboundFailure { peer, request_id, error, .. } => {
                tracing::debug!(%peer, %error, "failed to send frame");
                self.requests.remove(&request_id);
            }
            request_response::Event::InboundFailure { peer, error, .. } => {
                tracing::debug!(%peer, %error, "failed to receive frame");
                // The codec returns `InvalidData` for an oversized frame.
                if let request_response::InboundFailure::Io(error) = error
                    && error.kind() == io::ErrorKind::InvalidData
                    && let Some(key) = self.key_of(&peer)
                {
                    self.penalize(key, Fault::Oversized);
                }
            }
            request_response::Event::ResponseSent { .. } => {}
        }
    }

    #[tracing::instrument(level = "trace", skip_all, fields(%peer, len = bytes.len()))]
    fn on_frame(&mut self, peer: PeerId, bytes: &[u8]) {
        let Some(from) = self.key_of(&peer) else { return };
        if !self.budget.admit(self.clock.now(), from, Channel::Link, bytes.len()) {
            self.metrics.over_budget.get_or_create(&Reason { reason: "link" }).inc();
            return;
        }
        match self.route(from, bytes) {
            Ok(()) => {}
            Err(FrameError::UnknownKind { kind }) => {
                tracing::debug!(%peer, kind, "ignored an unknown frame kind from a newer release");
            }
            Err(error) => {
                tracing::debug!(%peer, %error, "malformed frame");
                self.penalize(from, Fault::Malformed);
            }
        }
    }

    /// Passes a frame to its feature, or drops it if that feature's queue is full.
    fn route(&mut self, from: PublicKey, bytes: &[u8]) -> Result<(), FrameError> {
        let to_roster = |event| self.to_roster.try_send(event).then_some(()).ok_or("roster_queue");
        let to_topics = |event| self.to_topics.try_send(event).then_some(()).ok_or("link_queue");
        let queued = match frame_kind::split(bytes)? {
            (frame_kind::CARRY, body) => {
                let id = Hash::from_bytes(from_cbor::<ByteArray<32>>(body)?.into());
                self.carrying.on_asked(TopicId::from_hash(id), self.clock.now());
                to_topics(TopicsEvent::Carry { topic: TopicId::from_hash(id) })
            }
            _ => match Frame::decode(bytes)? {
                Frame::Roster(message) => to_roster(RosterEvent::Message { from, message }),
                Frame::Exchange(exchange) => to_roster(RosterEvent::Exchange { from, exchange }),
                Frame::Services(message) => {
                    let event = ServicesEvent::Message { from, message };
                    self.to_services.try_send(event).then_some(()).ok_or("services_queue")
                }
                Frame::Blobs(here) => {
                    let event = BlobsEvent::Here { from, here };
                    self.to_blobs.try_send(event).then_some(()).ok_or("blobs_queue")
                }
                Frame::Access(message) => {
                    let event = AccessEvent::Message { from, message };
                    let is_queued = self.to_access.as_ref().is_none_or(|to| to.try_send(event));
                    is_queued.then_some(()).ok_or("access_queue")
                }
                frame => to_topics(TopicsEvent::Frame { from, frame }),
            },
        };
        queued.unwrap_or_else(|queue| self.metrics.record_drop(queue));
        Ok(())
    }
}
