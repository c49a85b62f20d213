//! What a replica has to tell its driver.

use std::collections::VecDeque;

use aether_core::PublicKey;

use super::{Fault, Output, WriteError};
use crate::replication::proto::sync::{Message, Notice};

/// Maximum number of notices that wait for the driver.
const MAX_NOTICES: usize = 16;

/// The outputs and notices that the driver hasn't polled yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Outbox {
    outputs: VecDeque<Output>,
    notices: VecDeque<(PublicKey, Notice)>,
}

impl Outbox {
    pub(super) fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(super) fn send(&mut self, to: PublicKey, message: Message) {
        self.push(Output::Send { to, message });
    }

    pub(super) fn close(&mut self, peer: PublicKey, fault: Option<Fault>) {
        self.push(Output::Close { peer, fault });
    }

    pub(super) fn refuse(&mut self, token: u64, why: WriteError) {
        self.push(Output::Refused { token, why });
    }

    /// Queues a notice, unless too many wait.
    pub(super) fn notify(&mut self, to: PublicKey, notice: Notice) {
        if self.notices.len() < MAX_NOTICES {
            self.notices.push_back((to, notice));
        }
    }

    /// Queues a notice that the peer depends on. A driver that gets these polls after each input.
    pub(super) fn tell(&mut self, to: PublicKey, notice: Notice) {
        self.notices.push_back((to, notice));
    }

    pub(super) fn pop(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Takes the next output if it sends such an entry to this peer: its header and payload.
    #[cfg(feature = "net")]
    pub(super) fn pop_entry_to(
        &mut self,
        peer: &PublicKey,
        is_wanted: fn(&[u8], &[u8]) -> bool,
    ) -> Option<(Vec<u8>, Vec<u8>)> {
        let Output::Send { to, message: Message::Entry { header, payload, .. } } =
            self.outputs.front_mut()?
        else {
            return None;
        };
        let is_taken = to == peer && is_wanted(header, payload);
        let entry =
            is_taken.then(|| (std::mem::take(&mut **header), std::mem::take(&mut **payload)))?;
        self.outputs.pop_front();
        Some(entry)
    }

    pub(super) fn pop_notice(&mut self) -> Option<(PublicKey, Vec<u8>)> {
        self.notices.pop_front().map(|(peer, notice)| (peer, notice.encode()))
    }
}
