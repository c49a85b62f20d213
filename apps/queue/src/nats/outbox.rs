//! The outgoing buffer of one connection.
//!
//! A client is cut off if it lets 64 MiB pile up, or takes 10 seconds to read 256 KiB of that
//! backlog. A slow node is cut off in the same way, and then connects again.
//! `aether_nats_slow_consumers_total` counts both cases.

use std::sync::{Mutex, MutexGuard, PoisonError};

use aether_mesh::memory::Reservation;
use tokio::sync::{Notify, watch};

/// The backlog in bytes above which a connection is dropped, as in nats-server.
const MAX_PENDING: usize = 64 << 20;
/// The backlog in bytes above which publishers are slowed down.
const CONGESTED: usize = 4 << 20;
/// The granularity of memory reservations. Sizes are rounded down to it.
const STEP: usize = 64 << 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Open,
    /// Accepts no more data. Buffered data is still written.
    Closed,
    /// The buffer overflowed and was discarded.
    Overflowed,
}

#[derive(Debug, Default)]
struct Pending {
    bytes: Vec<u8>,
    state: State,
    /// The memory reserved for `bytes`.
    memory: Reservation,
    /// The memory reserved for the bytes that the writer took last.
    taken: Reservation,
    /// Whether the outbox stays open when the node is low on memory.
    is_spared: bool,
}

impl Pending {
    /// Reserves twice the buffered size, because growing the buffer copies it. The node rejects the
    /// largest reservations first, so the slowest consumer is the first to fail.
    fn has_memory(&mut self) -> bool {
        let needed = self.bytes.len() / STEP * STEP * 2;
        self.memory.resize(needed).is_ok()
    }
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    pending: Mutex<Pending>,
    filled: Notify,
    emptied: Notify,
    /// The number of pings sent, and the number answered.
    pings: watch::Sender<(u64, u64)>,
}

impl Outbox {
    fn lock(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends complete operations. Returns whether the connection is congested, or `None` if the
    /// outbox is closed or has overflowed.
    pub(super) fn push(&self, write: impl FnOnce(&mut Vec<u8>)) -> Option<bool> {
        let mut pending = Some(self.lock()).filter(|pending| pending.state == State::Open)?;
        if pending.bytes.is_empty() {
            self.filled.notify_one();
        }
        write(&mut pending.bytes);
        if pending.bytes.len() > MAX_PENDING || !(pending.has_memory() || pending.is_spared) {
            pending.bytes = Vec::new();
            pending.state = State::Overflowed;
            pending.memory.shrink_to(0);
            return None;
        }
        Some(pending.bytes.len() > CONGESTED)
    }

    /// Keeps the outbox open when the node is low on memory. Senders must then check
    /// [`Self::is_nearly_full`].
    pub(super) fn spare(&self) {
        self.lock().is_spared = true;
    }

    /// Queues a `PING`. The future resolves on its `PONG`, which proves that the peer has processed
    /// all earlier operations.
    pub(super) fn ping(&self) -> impl Future<Output = ()> + use<> {
        let mut number = 0;
        let mut pings = self.pings.subscribe();
        self.push(|out| {
            out.extend_from_slice(b"PING\r\n");
            self.pings.send_modify(|(sent, _)| {
                *sent += 1;
                number = *sent;
            });
        });
        async move { drop(pings.wait_for(|(_, answered)| *answered >= number).await) }
    }

    pub(super) fn on_pong(&self) {
        self.pings.send_modify(|(_, answered)| *answered += 1);
    }

    pub(super) fn is_congested(&self) -> bool {
        self.lock().bytes.len() > CONGESTED
    }

    /// Whether another message could overflow the outbox.
    pub(super) fn is_nearly_full(&self) -> bool {
        let mut pending = self.lock();
        pending.bytes.len() > MAX_PENDING / 4 * 3 || !pending.has_memory()
    }

    pub(super) fn has_overflowed(&self) -> bool {
        self.lock().state == State::Overflowed
    }

    pub(super) fn close(&self) {
        if let Pending { state: state @ State::Open, .. } = &mut *self.lock() {
            *state = State::Closed;
        }
        self.filled.notify_one();
    }

    /// Waits for data or for the outbox to close, then swaps the data into the empty `buffer`.
    pub(super) async fn take(&self, buffer: &mut Vec<u8>) -> State {
        loop {
            {
                let Pending { bytes, state, memory, taken, .. } = &mut *self.lock();
                std::mem::swap(memory, taken);
                memory.shrink_to(0);
                taken.shrink_to(bytes.len());
                if !bytes.is_empty() || *state != State::Open {
                    std::mem::swap(bytes, buffer);
                    self.emptied.notify_waiters();
                    return *state;
                }
            }
            self.filled.notified().await;
        }
    }

    /// Waits until the connection is not congested.
    pub(super) async fn relieved(&self) {
        let emptied = self.emptied.notified();
        if self.is_congested() {
            emptied.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn outbox_reports_congestion_and_then_overflows() {
        let outbox = Outbox::default();
        let mut taken = Vec::new();
        let push = |len: usize| outbox.push(|out| out.resize(out.len() + len, 0));
        assert_eq!([CONGESTED, 1].map(push), [Some(false), Some(true)]);
        assert_eq!((outbox.take(&mut taken).await, taken.len()), (State::Open, CONGESTED + 1));
        taken.clear();
        assert_eq!([MAX_PENDING, 1, 1].map(push), [Some(true), None, None]);
        outbox.close();
        assert_eq!((outbox.take(&mut taken).await, taken.len()), (State::Overflowed, 0));
    }
}
