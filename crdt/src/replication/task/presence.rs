//! Passing presence between a space's presence task and the links.

use aether_core::PublicKey;
use tokio::sync::watch;

use super::Driver;
use crate::{
    log::proto::{
        id::SpaceId,
        space::{Mode, Role},
    },
    replication::proto::listeners::{Frames, Listeners, PeerStates},
};

/// A request from a space's presence task.
#[derive(Debug)]
pub(crate) enum PresenceRequest {
    Listen(watch::Sender<PeerStates>),
    Say(Vec<u8>),
    Stop,
}

/// The presence of a space whose task is running.
#[derive(Debug)]
pub(super) struct Listening {
    listeners: Listeners,
    task: watch::Sender<PeerStates>,
}

/// Whether the presence of a node with this role is shown.
fn is_visible(mode: Mode, role: Option<Role>) -> bool {
    match mode {
        // Reading requires a grant, so every member is visible.
        Mode::Granted | Mode::Group(_) | Mode::Private => role.is_some(),
        // Anyone can read this space, so only writers are visible.
        Mode::Readable | Mode::Open => role >= Some(Role::Writer),
    }
}

impl Driver {
    pub(super) fn on_presence_request(&mut self, space: SpaceId, request: PresenceRequest) {
        let Some(open) = self.spaces.get_mut(&space) else { return };
        let was_listening = open.presence.is_some();
        match request {
            PresenceRequest::Listen(task) => {
                open.presence = Some(Listening { listeners: Listeners::default(), task });
                self.refresh_presence(space, false);
            }
            PresenceRequest::Say(state) => {
                self.update_presence(space, |listeners| listeners.set_own(state));
            }
            PresenceRequest::Stop => {
                let frames = open.presence.take().map(|listening| listening.listeners.stop());
                self.send_presence(space, frames.unwrap_or_default());
            }
        }
        if self.spaces.get(&space).is_some_and(|open| open.presence.is_some() != was_listening) {
            self.update_interest(space);
        }
    }

    pub(super) fn on_presence_frame(&mut self, space: SpaceId, from: PublicKey, frame: &[u8]) {
        self.update_presence(space, |listeners| listeners.on_frame(from, frame));
    }

    /// Follows the replica's sessions, and the roles that new entries may have changed.
    pub(super) fn refresh_presence(&mut self, space: SpaceId, has_new_entries: bool) {
        let Some(open) = self.spaces.get(&space) else { return };
        let Some(listening) = &open.presence else { return };
        // Presence goes only to those who may read. In a private space they must also get keys.
        let is_private = open.opened.genesis.is_private();
        let may_listen = |peer: &PublicKey| {
            open.replica.may_read(peer) && (!is_private || open.replica.access().is_recipient(peer))
        };
        let peers = || open.replica.peers().filter(may_listen);
        if !listening.listeners.peers().eq(peers()) {
            let peers = peers().collect();
            // Those who have lost their role would go on showing this node's last state.
            let known = |peer: &PublicKey| listening.listeners.peers().any(|other| other == *peer);
            let shut_out = open.replica.peers().filter(|peer| !may_listen(peer)).filter(known);
            let leave_frames: Frames = shut_out.map(|peer| (peer, Vec::new())).collect();
            self.update_presence(space, |listeners| {
                [leave_frames, listeners.set_peers(peers)].concat()
            });
        } else if has_new_entries {
            self.update_presence(space, |_| Frames::new());
        }
    }

    fn update_presence(&mut self, space: SpaceId, update: impl FnOnce(&mut Listeners) -> Frames) {
        let Some(open) = self.spaces.get_mut(&space) else { return };
        let Some(Listening { listeners, task }) = &mut open.presence else { return };
        let frames = update(listeners);
        let mode = open.opened.genesis.mode();
        let heard = listeners.heard(|peer| is_visible(mode, open.replica.access().role_of(peer)));
        if *task.borrow() != heard {
            task.send_replace(heard);
        }
        self.send_presence(space, frames);
    }
}
