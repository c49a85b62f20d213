//! The receiving side of a session. See rules 1, 3 and 16 of the [replica](super::super).

use std::time::Duration;

use aether_core::Time;

use super::{Context, REPLY_TIMEOUT, Session};
use crate::{
    log::proto::rows::Base,
    replication::proto::{
        replica::{
            outbox::Outbox,
            types::{Fault, Intake},
        },
        sync::Message,
    },
};

/// Minimum interval between reports of early entries to a peer.
const CLOCK_REPORT_INTERVAL: Duration = Duration::from_secs(10);

impl Session {
    /// Records the arrival of the session's `n`th entry.
    pub(crate) fn on_entry(&mut self, now: Time, n: u64, bytes: usize) -> Result<(), Fault> {
        // On a slow link, the hello or its answer waits behind entries.
        self.reply_deadline = now + REPLY_TIMEOUT;
        self.claims.entry_at = now;
        if self.receiving.begin(n, bytes) { Ok(()) } else { Err(Fault::Unasked) }
    }

    /// Tells the peer what became of an entry. Returns `false` if that has to wait for a sync.
    pub(crate) fn answer_entry<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        n: u64,
        header: &[u8],
        intake: Intake,
        quota: Option<u64>,
    ) -> bool {
        match intake {
            Intake::Accepted(id, placed) if placed.is_kept() => {
                self.progress.gaps.advance(&id.feed, id.number);
                self.announcing.note_held(id.feed, id.number);
                if id.feed.author == self.peer {
                    self.claims.pushed = Some(id);
                }
                return false;
            }
            Intake::Staged => return false,
            Intake::Known(position) if position > cx.synced.position() => return false,
            Intake::Known(_) => {}
            Intake::Accepted(..) | Intake::Rejected => self.explain_rejection(cx, header, quota),
            Intake::Early(_) => self.report_clock(cx),
        }
        self.resolve(n, matches!(intake, Intake::Known(_)));
        self.acknowledge(cx.outbox);
        true
    }

    /// Records the outcome of a received entry.
    pub(crate) fn resolve(&mut self, n: u64, is_synced: bool) {
        self.receiving.end(n, is_synced);
    }

    /// Sends acknowledgements for the entries whose outcomes are known.
    pub(crate) fn acknowledge(&mut self, outbox: &mut Outbox) {
        while let Some(message) = self.receiving.ack() {
            outbox.send(self.peer, message);
        }
    }

    /// Reports the local clock, because the peer sent an entry dated too far ahead. Rate-limited,
    /// as the peer may have sent many.
    fn report_clock<B: Base>(&mut self, cx: &mut Context<'_, B>) {
        if self.next_clock_report <= cx.now {
            self.next_clock_report = cx.now + CLOCK_REPORT_INTERVAL;
            cx.outbox.send(self.peer, Message::Early { clock: cx.wall.as_millis() });
        }
    }
}
