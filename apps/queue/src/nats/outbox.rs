//! The bytes that wait to be written to one connection.

use std::sync::{Mutex, MutexGuard, PoisonError};

use aether_mesh::memory::Reservation;
use tokio::sync::{Notify, watch};

/// The bytes at which a connection is cut off, as in nats-server.
const MAX_PENDING: usize = 64 << 20;
/// The bytes at which publishers are slowed down.
const CONGESTED: usize = 4 << 20;
/// The steps in which memory is reserved. Less than one isn't counted.
const STEP: usize = 64 << 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Open,
    /// It takes nothing more, and what it has is still to be written.
    Closed,
    /// It was full, and has dropped what it had.
    Overflowed,
}

#[derive(Debug, Default)]
struct Pending {
    bytes: Vec<u8>,
    state: State,
    /// The memory of `bytes`, and of those that were taken last.
    memory: Reservation,
    taken: Reservation,
    /// Whether it stays open when the node is short of memory.
    is_spared: bool,
}

impl Pending {
    /// Reserves memory for the bytes, and for their copy when the buffer grows. The node refuses
    /// the largest reservations first, so the slowest consumer is the first to fail.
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
    /// The pings that were added, and those that were answered.
    pings: watch::Sender<(u64, u64)>,
}

impl Outbox {
    fn lock(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends whole operations. Returns whether the connection is congested, unless it is lost.
    pub(super) fn push(&self, write: impl FnOnce(&mut Vec<u8>)) -> Option<bool> {
        let mut pending = Some(self.lock()).filter(|pending| pending.state == State::Open)?;
        if pending.bytes.is_empty() {
            self.filled.notify_one();
        }
        write(&mut pending.bytes);
        if pending.bytes.len() > MAX_PENDING || !(pending.has_memory() || pending.is_spared) {
            (pending.bytes, pending.state) = (Vec::new(), State::Overflowed);
            pending.memory.shrink_to(0);
            return None;
        }
        Some(pending.bytes.len() > CONGESTED)
    }

    /// Keeps it open without memory. Its senders must heed [`Self::is_nearly_full`].
    pub(super) fn spare(&self) {
        self.lock().is_spared = true;
    }

    /// Adds a ping. The future waits for its answer, which shows that all before it was done.
    pub(super) fn ping(&self) -> impl Future<Output = ()> + use<> {
        let (mut number, mut pings) = (0, self.pings.subscribe());
        self.push(|out| {
            out.extend_from_slice(b"PING\r\n");
            self.pings.send_modify(|(sent, _)| (*sent, number) = (*sent + 1, *sent + 1));
        });
        async move { drop(pings.wait_for(|(_, answered)| *answered >= number).await) }
    }

    pub(super) fn on_pong(&self) {
        self.pings.send_modify(|(_, answered)| *answered += 1);
    }

    pub(super) fn is_congested(&self) -> bool {
        self.lock().bytes.len() > CONGESTED
    }

    /// Whether another message could make it overflow.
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

    /// Waits until there are bytes or no more will come, and swaps them with an empty buffer.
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
    async fn an_outbox_slows_publishers_and_then_gives_up() {
        let (outbox, mut taken) = (Outbox::default(), Vec::new());
        let push = |len: usize| outbox.push(|out| out.resize(out.len() + len, 0));
        assert_eq!([CONGESTED, 1].map(push), [Some(false), Some(true)]);
        assert_eq!((outbox.take(&mut taken).await, taken.len()), (State::Open, CONGESTED + 1));
        taken.clear();
        assert_eq!([MAX_PENDING, 1, 1].map(push), [Some(true), None, None]);
        outbox.close();
        assert_eq!((outbox.take(&mut taken).await, taken.len()), (State::Overflowed, 0));
    }
}
