//! Carrying presence between the linked peers of one space.
//!
//! A session delivers frames in order and has an end, so a state is sent only when it changes, and
//! lasts as long as the session. A node sends changes only to the peers that it has heard from.
//!
//! | frame | meaning |
//! |---|---|
//! | 0, state | the sender's state |
//! | 1, state | the same, and the sender asks for the receiver's |
//! | nothing | the sender has no state, and has stopped listening |
//!
//! Other frames are ignored.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use aether_core::PublicKey;

const TELLS: u8 = 0;
const ASKS: u8 = 1;
/// Maximum size of a state in bytes.
const MAX_STATE: usize = 16 << 10;

/// Frames to send, with their receivers.
pub(crate) type Frames = Vec<(PublicKey, Vec<u8>)>;

/// The presence of each visible peer.
pub(crate) type PeerStates = BTreeMap<PublicKey, Arc<[u8]>>;

/// This node's state, and its peers'. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    own: Vec<u8>,
    /// Each peer with a session, and its state if it listens.
    peers: BTreeMap<PublicKey, Option<Arc<[u8]>>>,
}

impl Listeners {
    fn frame(&self, kind: u8) -> Vec<u8> {
        [&[kind][..], &self.own].concat()
    }

    /// Returns the peers with a session, ascending.
    pub(crate) fn peers(&self) -> impl Iterator<Item = PublicKey> {
        self.peers.keys().copied()
    }

    /// Sets the peers with a session, and asks the new ones for their states.
    pub(crate) fn set_peers(&mut self, mut peers: BTreeSet<PublicKey>) -> Frames {
        self.peers.retain(|key, _| peers.remove(key));
        self.peers.extend(peers.iter().map(|key| (*key, None)));
        peers.into_iter().map(|key| (key, self.frame(ASKS))).collect()
    }

    pub(crate) fn set_own(&mut self, state: Vec<u8>) -> Frames {
        self.own = state;
        let listening = self.peers.iter().filter(|(_, state)| state.is_some());
        listening.map(|(key, _)| (*key, self.frame(TELLS))).collect()
    }

    pub(crate) fn on_frame(&mut self, from: PublicKey, frame: &[u8]) -> Frames {
        let Some(known) = self.peers.get_mut(&from) else { return Frames::new() };
        match frame {
            [] => *known = None,
            [kind @ (TELLS | ASKS), state @ ..] if state.len() <= MAX_STATE => {
                // A new listener may have missed a change since this node asked it.
                let is_new = known.replace(state.into()).is_none();
                if is_new || *kind == ASKS {
                    return vec![(from, self.frame(TELLS))];
                }
            }
            _ => {}
        }
        Frames::new()
    }

    pub(crate) fn stop(self) -> Frames {
        self.peers.into_keys().map(|key| (key, Vec::new())).collect()
    }

    /// Returns the states of the peers that are visible.
    pub(crate) fn heard(&self, is_visible: impl Fn(&PublicKey) -> bool) -> PeerStates {
        let states = self.peers.iter().filter_map(|(key, state)| Some((*key, state.clone()?)));
        states.filter(|(key, _)| is_visible(key)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    fn key(side: usize) -> PublicKey {
        PublicKey::from_bytes([side as u8; 32])
    }

    #[test]
    fn any_order_of_starts_changes_stops_and_deliveries_ends_in_agreement_and_silence() {
        const STEPS: u32 = 6;
        for script in 0..6_usize.pow(STEPS) {
            let mut nodes: [Option<Listeners>; 2] = [None, None];
            let mut inboxes: [VecDeque<Vec<u8>>; 2] = Default::default();
            let mut steps = (0..STEPS).map(|step| script / 6_usize.pow(step) % 6);
            for count in 0..40 {
                let waiting = || inboxes.iter().position(|inbox| !inbox.is_empty());
                let Some(step) = steps.next().or_else(waiting) else { break };
                let side = step % 2;
                let node = &mut nodes[side];
                let frames = match step / 2 {
                    0 => (node.as_mut().zip(inboxes[side].pop_front()))
                        .map(|(node, frame)| node.on_frame(key(1 - side), &frame)),
                    1 => node.as_mut().map(|node| node.set_own(vec![count])),
                    _ if node.is_some() => node.take().map(Listeners::stop),
                    _ => Some(node.get_or_insert_default().set_peers([key(1 - side)].into())),
                };
                inboxes[1 - side].extend(frames.into_iter().flatten().map(|(_, frame)| frame));
            }
            assert!(inboxes.iter().all(VecDeque::is_empty), "script {script}");
            for (side, node) in nodes.iter().enumerate() {
                let Some(node) = node else { continue };
                let heard = node.peers[&key(1 - side)].as_deref();
                assert_eq!(heard, nodes[1 - side].as_ref().map(|other| &other.own[..]), "{script}");
            }
        }
    }

    #[test]
    fn only_valid_states_of_visible_peers_are_heard() {
        let mut node = Listeners::default();
        let greetings = node.set_peers([key(2)].into());
        assert_eq!(greetings, [(key(2), vec![ASKS])]);
        assert_eq!(node.on_frame(key(2), &[TELLS; MAX_STATE + 2]), []);
        assert_eq!(node.on_frame(key(2), &[2]), []);
        assert_eq!(node.on_frame(key(3), &[ASKS]), []);
        assert_eq!(node.set_own(vec![7]), []);
        node.on_frame(key(2), &[TELLS, 8]);
        assert_eq!([true, false].map(|shown| node.heard(|_| shown).len()), [1, 0]);
        node.set_peers([key(1)].into());
        assert_eq!(node.heard(|_| true), PeerStates::new());
        assert!(node.peers().eq([key(1)]));
        assert_eq!(node.stop(), [(key(1), Vec::new())]);
    }
}
