//! The bytes that wait to be written to one connection.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, watch};

/// The bytes at which a connection is cut off, as in nats-server.
const MAX_PENDING: usize = 64 << 20;
/// The bytes at which publishers are slowed down.
const CONGESTED: usize = 4 << 20;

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
pub(super) struct Outbox {
    pending: Mutex<(Vec<u8>, State)>,
    filled: Notify,
    emptied: Notify,
    /// The pings that were added, and those that were answered.
    pings: watch::Sender<(u64, u64)>,
}

impl Outbox {
    fn lock(&self) -> MutexGuard<'_, (Vec<u8>, State)> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends whole operations. Returns whether the connection is congested, unless it is lost.
    pub(super) fn push(&self, write: impl FnOnce(&mut Vec<u8>)) -> Option<bool> {
        let (bytes, state @ State::Open) = &mut *self.lock() else { return None };
        if bytes.is_empty() {
            self.filled.notify_one();
        }
        write(bytes);
        if bytes.len() > MAX_PENDING {
            (*bytes, *state) = (Vec::new(), State::Overflowed);
        }
        (*state == State::Open).then_some(bytes.len() > CONGESTED)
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
        self.lock().0.len() > CONGESTED
    }

    /// Whether another message could make it overflow.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.lock().0.len() > MAX_PENDING / 4 * 3
    }

    pub(super) fn has_overflowed(&self) -> bool {
        self.lock().1 == State::Overflowed
    }

    pub(super) fn close(&self) {
        if let (_, state @ State::Open) = &mut *self.lock() {
            *state = State::Closed;
        }
        self.filled.notify_one();
    }

    /// Waits until there are bytes or no more will come, and swaps them with an empty buffer.
    pub(super) async fn take(&self, buffer: &mut Vec<u8>) -> State {
        loop {
            {
                let (bytes, state) = &mut *self.lock();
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
