//! What a mempool calls, and what it implements.

use std::{sync::Arc, time::Duration};

use aether_core::Time;
use aether_mesh::Clock;
use futures::future::BoxFuture;
use tokio::{sync::watch, time::timeout};

use super::{
    metrics::{Census, Event, Metrics},
    proto::{Board, Bookmarks, Held, Id, Rounds},
};
use crate::{env::wall, error::SubmitError};

/// How long a round waits for a validator.
const ROUND_WAIT: Duration = Duration::from_secs(2);
/// How long bookmarks wait for a quorum.
const EXCHANGE_WAIT: Duration = Duration::from_secs(10);
/// How long a transaction waits for the disk.
const JOURNAL_WAIT: Duration = Duration::from_secs(30);

/// A transaction from another member or from the journal. Nobody has checked it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Offer {
    /// Its encoding.
    pub bytes: Arc<[u8]>,
    /// The milliseconds for which it has waited.
    pub age: u64,
    /// Whether a client gave it to this member, before a restart.
    pub is_own: bool,
    /// Whether it replaces a transaction with its nonce, if neither outbids the other.
    pub prevails: bool,
}

/// A mempool that shares its transactions.
pub trait Pool: Send + Sync {
    /// Checks transactions, and [keeps](Sharing::keep) those that are valid and have room. After an
    /// error they are offered again.
    fn take(&self, offers: Vec<Offer>) -> BoxFuture<'_, Result<(), SubmitError>>;

    /// Hears that a client has [asked](Sharing::tell_asked) another member for a nonce.
    fn on_asked(&self, _account: &Id) {}
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) board: Board,
    pub(super) rounds: Rounds,
    pub(super) bookmarks: Bookmarks,
    pub(super) clock: Clock,
    /// Whether the mempool has got the journal's transactions.
    pub(super) is_restored: bool,
    /// The numbers below which transactions have gone to the journal, and are on disk.
    pub(super) written: u64,
    pub(super) synced: u64,
    /// The rows that the journal has to remove.
    pub(super) removed: Vec<(u64, Id)>,
    /// Why the journal takes nothing.
    pub(super) failure: Option<SubmitError>,
}

impl State {
    fn remove(&mut self, id: &Id) -> bool {
        let written = self.board.remove(id).filter(|number| *number < self.written);
        self.removed.extend(written.map(|number| (number, *id)));
        written.is_some()
    }
}

/// A mempool's handle to its journal and to the other members. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Sharing {
    pub(super) state: watch::Sender<State>,
    pub(super) metrics: Arc<Metrics>,
}

impl Sharing {
    /// Whether a transaction is shared.
    pub fn has(&self, id: &Id) -> bool {
        self.state.borrow().board.get(id).is_some()
    }

    /// Begins to share a transaction that a client gave to this member, unless it is shared.
    pub fn share(&self, id: Id, bytes: &[u8]) {
        if !self.has(&id) {
            let held = Held::new(id, bytes.into(), wall(), true);
            self.state.send_if_modified(|state| state.board.insert(held));
        }
    }

    /// Shares a transaction that the mempool has [taken](Pool::take).
    pub fn keep(&self, id: Id, offer: Offer) {
        let held = Held::new(id, offer.bytes, wall().saturating_sub(offer.age), offer.is_own);
        self.state.send_if_modified(|state| state.board.insert(held));
    }

    /// Stops sharing a transaction that has left the mempool. Other members decide for themselves.
    pub fn forget(&self, id: &Id) {
        self.state.send_if_modified(|state| state.remove(id));
    }

    /// Tells the other members that a client has asked for an account's next nonce.
    pub fn tell_asked(&self, account: Id) {
        self.state.send_modify(|state| state.board.on_asked(account, true));
    }

    /// Waits until the mempool has been offered all that other members had
    /// [flushed](Self::flush) before the call. Takes a round trip, and at most two seconds.
    pub async fn fetch(&self) {
        self.round(Rounds::is_over).await;
    }

    /// Waits until the shared transactions are on disk and have reached the validators, and until
    /// the mempool has been offered the rivals that prevail.
    ///
    /// # Errors
    /// The member has stopped, or can't write to its disk.
    pub async fn flush(&self) -> Result<(), SubmitError> {
        let end = self.state.borrow().board.end();
        self.round(Rounds::is_decided).await;
        self.until(JOURNAL_WAIT, |state| state.synced >= end || state.failure.is_some()).await;
        let state = self.state.borrow();
        match &state.failure {
            Some(failure) => Err(failure.clone()),
            None if state.synced < end => Err(SubmitError::Busy),
            None => Ok(()),
        }
    }

    /// Reads or changes this member's bookmarks, at the present time of their clock.
    pub fn bookmarks<T>(&self, with: impl FnOnce(&mut Bookmarks, Time) -> T) -> T {
        let mut result = None;
        self.state
            .send_modify(|state| result = Some(with(&mut state.bookmarks, state.clock.now())));
        result.expect("the closure has run")
    }

    /// Waits until a quorum, or all validators that can be reached, have got the changes of
    /// bookmarks and have answered the questions. Returns `false` if that takes over ten seconds.
    pub async fn exchange_bookmarks(&self) -> bool {
        let mut round = 0;
        self.state.send_modify(|state| round = state.rounds.begin());
        self.until(EXCHANGE_WAIT, |state| state.rounds.is_answered(round)).await
    }

    /// Counts an event in the metrics.
    pub fn count(&self, event: Event, times: usize) {
        self.metrics.count(event, times);
    }

    /// Sets the gauges of the metrics.
    pub fn report(&self, census: &Census) {
        self.metrics.report(census, self.state.borrow().board.count());
    }

    async fn round(&self, is_over: fn(&Rounds, u64) -> bool) {
        let mut round = 0;
        self.state.send_modify(|state| round = state.rounds.begin());
        let is_done = |state: &State| {
            matches!(state.failure, Some(SubmitError::Closed))
                || (state.is_restored && is_over(&state.rounds, round))
        };
        if !self.until(ROUND_WAIT, is_done).await {
            self.state.send_modify(|state| state.rounds.give_up(round));
        }
    }

    async fn until(&self, most: Duration, is_done: impl FnMut(&State) -> bool) -> bool {
        timeout(most, self.state.subscribe().wait_for(is_done)).await.is_ok()
    }
}
