//! Sending and receiving several entries at a time, for a driver that packs them.

use aether_core::{PublicKey, Time};

use super::Replica;
use crate::log::proto::{
    entry::{Checked, Header},
    rows::Base,
};

impl<B: Base> Replica<B> {
    /// Takes the next output if it sends such an entry to this peer: its header and payload.
    pub(crate) fn poll_entry_to(
        &mut self,
        peer: &PublicKey,
        is_wanted: fn(&[u8], &[u8]) -> bool,
    ) -> Option<(Vec<u8>, Vec<u8>)> {
        self.outbox.pop_entry_to(peer, is_wanted)
    }

    /// Handles a session's entries from the number `first` on, in one commit. The signatures of
    /// those that are `checked` aren't verified again.
    pub(crate) fn receive_entries(
        &mut self,
        now: Time,
        from: PublicKey,
        first: u64,
        entries: Vec<(Vec<u8>, Vec<u8>)>,
        checked: Vec<Option<Checked<Header>>>,
    ) {
        let mut checked = checked.into_iter();
        self.step(now, |replica| {
            for (index, (header, payload)) in (0..).zip(entries) {
                replica.log.expect(checked.next().flatten());
                let handled =
                    replica.on_entry(now, from, first.wrapping_add(index), &header, payload);
                replica.close_at_fault(from, handled)?;
            }
            Ok(())
        });
    }
}
