//! The task that owns the queue, submits its transactions, and reports their outcomes.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use aether_consensus::{
    Applied, Group, SubmitError,
    sharing::{Event, Offer, Sharing, nonces::Source},
};
use aether_core::Hash;
use aether_ledger_client::{Address, Receipt, TransactionId};
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, MissedTickBehavior, interval, sleep},
};

use super::{
    Bounds, Outcome, Pending, Request,
    queue::{Entry, Queue, Verified},
};
use crate::{
    error::{CallError, MempoolError},
    genesis::GenesisConfig,
    ledger::{Application, Ledger, stake_changes},
    reading::set_clock,
    refused::Refused,
};

/// The maximum bytes of transactions in flight to the consensus group. The group processes
/// transactions in arrival order, so with a higher limit fewer of them would be ordered by fee.
const MAX_IN_FLIGHT: usize = 1 << 20;

/// The maximum number of transaction outcomes retained.
const MAX_OUTCOMES: usize = 1 << 14;

const TICK: Duration = Duration::from_millis(500);
/// The ticks without a block after which all transactions are shared.
const STALLED_TICKS: u8 = 3;
/// The queue's time at the start. Shared transactions may have arrived before that.
const FIRST_TIME: Duration = Duration::from_secs(1 << 32);

/// A transaction's account, nonce and id.
type Place = (Address, u64, TransactionId);

/// A transaction that is queued, in flight or recently resolved.
struct Tracked<A: Application> {
    place: Place,
    outcome: watch::Sender<Option<Outcome<A>>>,
}

/// The group's result for a submitted transaction.
type GroupResult<A> =
    Result<Applied<Result<Receipt, Refused<<A as Application>::Error>>>, SubmitError>;

pub(super) struct MempoolTask<A: Application> {
    group: Group<Ledger<A>>,
    bounds: Bounds,
    queue: Queue,
    sharing: Sharing,
    outcomes: BTreeMap<TransactionId, Tracked<A>>,
    /// The resolved transactions, oldest first.
    resolved: VecDeque<TransactionId>,
    in_flight: FuturesUnordered<BoxFuture<'static, (Place, GroupResult<A>)>>,
    /// The transactions in flight.
    sent: BTreeMap<Place, Entry>,
    has_staking: bool,
    /// The queued transactions that a block has found to change the validators.
    unchecked: BTreeSet<TransactionId>,
    /// The total size of the transactions in flight.
    bytes: usize,
    /// Whether submission is paused until the next block or tick.
    is_paused: bool,
    /// The ticks for which ready transactions have seen no block.
    ticks: u8,
    /// The reference point for queueing times.
    started: Instant,
}

/// Reads the local clock. Queueing times do not affect consensus.
#[expect(clippy::disallowed_methods, reason = "queueing times do not affect consensus")]
fn now() -> Instant {
    Instant::now()
}

impl<A: Application> MempoolTask<A> {
    pub(super) fn new(group: Group<Ledger<A>>, bounds: Bounds, sharing: Sharing) -> Self {
        Self {
            has_staking: GenesisConfig::of(group.genesis()).is_ok_and(|it| it.staking.is_some()),
            unchecked: BTreeSet::new(),
            group,
            bounds,
            queue: Queue::new(bounds),
            sharing,
            outcomes: BTreeMap::new(),
            resolved: VecDeque::new(),
            in_flight: FuturesUnordered::new(),
            sent: BTreeMap::new(),
            bytes: 0,
            is_paused: false,
            ticks: 0,
            started: now(),
        }
    }

    fn time(&self) -> Duration {
        FIRST_TIME + self.started.elapsed()
    }

    pub(super) async fn run(mut self, mut requests: mpsc::Receiver<Request<A>>, height: u64) {
        let mut blocks = self.group.subscribe(height);
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            while !self.is_paused
                && let Some(entry) = self.queue.take(MAX_IN_FLIGHT.saturating_sub(self.bytes))
            {
                self.send(entry).await;
            }
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => self.on_request(request).await,
                    None => return,
                },
                Some((place, reply)) = self.in_flight.next() => self.on_result(place, reply).await,
                _ = ticks.tick() => {
                    self.on_tick();
                    // A member that has stopped says so to its callers.
                    let _ = set_clock(&self.group).await;
                }
                block = blocks.next() => match block {
                    Some(block) => self.on_block(block.header().time).await,
                    None => return,
                },
            }
        }
    }

    /// Submits a transaction to the group, unless it would leave the ledger without a quorum.
    async fn send(&mut self, entry: Entry) {
        self.bytes += entry.len;
        let changes_stake = self.has_staking
            && Ledger::<A>::effects_of(&entry.transaction).is_some_and(|it| it.changes_stake);
        let checked = match self.unchecked.remove(&entry.id) || changes_stake {
            true => stake_changes::check_quorum(&self.group, &entry.transaction).await,
            false => Ok(()),
        };
        // Send one at a time. Concurrent sends could reorder an account's transactions, and
        // would hold channel capacity while they are not polled.
        let sent = match checked {
            Ok(()) => self.group.send(&entry.transaction).await,
            Err(error) => Err(error),
        };
        let place = (entry.sender, entry.transaction.nonce, entry.id);
        self.sent.insert(place, entry);
        self.in_flight.push(Box::pin(async move {
            let answer = match sent {
                Ok(sent) => sent.wait().await,
                Err(error) => Err(error),
            };
            if let Ok(Applied { reply: Err(Refused::Changing), .. }) = answer {
                sleep(stake_changes::RETRY).await;
            }
            (place, answer)
        }));
    }

    async fn on_request(&mut self, request: Request<A>) {
        // A caller may have dropped its receiver.
        match request {
            Request::Find { id, reply } => drop(reply.send(self.find(&id))),
            Request::Add { entry, next, reply } => {
                let sender = entry.sender;
                let nonce = entry.transaction.nonce;
                let added = self.add(*entry, next, Source::Client, Duration::ZERO);
                self.refresh_if_stuck(sender).await;
                let is_shared = |entry: &Entry| self.sharing.has(entry.id.0.as_bytes());
                if self.queue.is_held_up(&sender, nonce, is_shared) {
                    self.share_nonce(sender, nonce);
                }
                let _ = reply.send(added);
            }
            Request::Share { id, reply } => {
                if let Some((sender, nonce, _)) = self.outcomes.get(&id).map(|known| known.place) {
                    self.refresh_nonces(vec![sender]).await;
                    self.share_nonce(sender, nonce);
                }
                let _ = reply.send(());
            }
            Request::Take { offers, reply } => {
                self.on_offers(offers).await;
                let _ = reply.send(());
            }
            Request::NextNonce { account, reply } => {
                let used =
                    self.group.query_local(move |ledger, view| ledger.account(view, &account));
                let used = used.await;
                let is_free = |nonce: &u64| self.with_nonce(account, *nonce).next().is_none();
                let next =
                    used.map(|used| (used.nonce..=u64::MAX).find(is_free).unwrap_or(u64::MAX));
                let _ = reply.send(next);
            }
        }
    }

    /// Iterates over the transactions with a nonce that are queued or in flight.
    fn with_nonce(&self, sender: Address, nonce: u64) -> impl Iterator<Item = &Entry> {
        let place = |byte| (sender, nonce, TransactionId(Hash::from_bytes([byte; 32])));
        let sent = self.sent.range(place(0)..=place(u8::MAX));
        sent.map(|(_, entry)| entry).chain(self.queue.waiting().get(&sender, nonce))
    }

    fn share_nonce(&self, sender: Address, nonce: u64) {
        self.with_nonce(sender, nonce).for_each(|entry| self.share(entry));
    }

    fn share(&self, entry: &Entry) {
        let id = entry.id.0.as_bytes();
        if !self.sharing.has(id) {
            self.sharing.share(*id, &entry.transaction.encode());
        }
    }

    /// Queues the valid transactions of other members, or of the journal.
    async fn on_offers(&mut self, offers: Vec<(Offer, Verified, u64)>) {
        let mut senders = BTreeSet::new();
        for (offer, entry, next) in offers {
            let Verified { id, sender, .. } = entry;
            let nonce = entry.transaction.nonce;
            // A late copy must not revive what a client was told is refused.
            let known = self.find(&id).and_then(|pending| pending.outcome());
            if known.is_some_and(|outcome| {
                outcome.err().is_none_or(|error| matches!(*error, CallError::Refused(_)))
            }) {
                continue;
            }
            match self.add(entry, next, Source::of(&offer), Duration::from_millis(offer.age)) {
                Ok(_) => self.sharing.keep(*id.0.as_bytes(), offer),
                // The other member must learn what it has lost to.
                Err(_) => self.share_nonce(sender, nonce),
            }
            senders.insert(sender);
        }
        self.refresh_nonces(senders.into_iter().collect()).await;
    }

    /// Takes over or shares what makes no progress, and sets the metrics.
    fn on_tick(&mut self) {
        self.is_paused = false;
        self.queue.on_tick();
        let time = self.time();
        let census = self.queue.census(self.sent.values(), time);
        self.ticks = if census.ready == 0 { 0 } else { self.ticks.saturating_add(1) };
        if self.ticks >= STALLED_TICKS {
            let all = self.sent.values().chain(self.queue.waiting().entries());
            all.for_each(|entry| self.share(entry));
        }
        self.sharing.report(&census);
    }

    /// Rereads an account's nonce if its transactions are queued behind a nonce gap. A past block
    /// may have closed the gap, and there may be no further block to trigger a refresh.
    async fn refresh_if_stuck(&mut self, account: Address) {
        if self.queue.is_stuck(&account) {
            self.refresh_nonces(vec![account]).await;
        }
    }

    fn find(&self, id: &TransactionId) -> Option<Pending<A>> {
        Some(Pending { id: *id, outcome: self.outcomes.get(id)?.outcome.subscribe() })
    }

    fn add(
        &mut self,
        entry: Verified,
        next: u64,
        source: Source,
        age: Duration,
    ) -> Result<Pending<A>, MempoolError> {
        let id = entry.id;
        let nonce = entry.transaction.nonce;
        if let Some(pending) = self.find(&id)
            && !matches!(pending.outcome(), Some(Err(_)))
        {
            return Ok(pending);
        }
        let sender = entry.sender;
        for evicted in self.queue.add(entry, next, source, self.time().saturating_sub(age))? {
            let is_rival = evicted.sender == sender && evicted.transaction.nonce == nonce;
            let why = if is_rival { MempoolError::Replaced } else { MempoolError::Full };
            self.resolve(evicted.id, Err(why.into()));
        }
        let tracked = Tracked { place: (sender, nonce, id), outcome: watch::Sender::new(None) };
        let outcome = tracked.outcome.subscribe();
        if self.outcomes.insert(id, tracked).is_some() {
            // This is a retry of a failed transaction.
            self.resolved.retain(|ended| *ended != id);
        }
        Ok(Pending { id, outcome })
    }

    /// Publishes the outcome of a transaction.
    fn resolve(&mut self, id: TransactionId, outcome: Result<Receipt, CallError<A::Error>>) {
        match &outcome {
            Ok(_) => tracing::trace!(transaction = %id, "transaction is final"),
            Err(error) => tracing::debug!(transaction = %id, %error, "transaction failed"),
        }
        self.sharing.forget(id.0.as_bytes());
        self.unchecked.remove(&id);
        if outcome.is_err() {
            self.sharing.count(Event::Dropped, 1);
        }
        if let Some(tracked) = self.outcomes.get(&id) {
            tracked.outcome.send_replace(Some(outcome.map_err(Arc::new)));
            self.resolved.push_back(id);
        }
        if self.resolved.len() > MAX_OUTCOMES
            && let Some(oldest) = self.resolved.pop_front()
        {
            self.outcomes.remove(&oldest);
        }
    }

    /// Handles the group's result for an in-flight transaction.
    async fn on_result(&mut self, place: Place, answer: GroupResult<A>) {
        let Some(entry) = self.sent.remove(&place) else { return };
        self.bytes -= entry.len;
        let id = entry.id;
        let error = match answer {
            Ok(Applied { reply: Ok(receipt), .. }) => {
                self.queue.on_finalized(&entry.sender);
                return self.resolve(id, Ok(receipt));
            }
            Ok(Applied { reply: Err(Refused::Early { .. } | Refused::Full), .. }) => {
                return self.retry(entry);
            }
            Ok(Applied { reply: Err(Refused::Changing), .. }) => {
                self.unchecked.insert(id);
                return self.retry(entry);
            }
            Err(SubmitError::Busy) => {
                self.is_paused = true;
                return self.retry(entry);
            }
            Ok(Applied { reply: Err(refused), .. }) => CallError::Refused(refused),
            Err(error @ SubmitError::Refused { .. }) => {
                // Validators refuse a whole batch, with the reason of its first transaction.
                let asked = entry.transaction.clone();
                let own = self
                    .group
                    .query_local(move |ledger, view| ledger.check_admission(view, &asked));
                own.await.ok().and_then(Result::err).map_or(error.into(), CallError::Refused)
            }
            Err(error @ (SubmitError::Long { .. } | SubmitError::Encode { .. })) => error.into(),
            Err(error) if self.sharing.has(id.0.as_bytes()) => return self.persist(entry, error),
            Err(error) => CallError::Group(error),
        };
        let (sender, nonce, _) = place;
        let _ = self.queue.on_failed(entry, false);
        self.resolve_failed((id, sender, nonce), error).await;
        self.refresh_if_stuck(sender).await;
    }

    /// Reports the outcome of a transaction that failed on this member. The transaction may still
    /// have succeeded through another member. If it hasn't and its nonce is already used, it can
    /// never succeed.
    async fn resolve_failed(
        &mut self,
        (id, sender, nonce): (TransactionId, Address, u64),
        error: CallError<A::Error>,
    ) {
        let known = self.group.query_local(move |ledger, view| {
            (ledger.outcome(view, &id), ledger.account(view, &sender).nonce)
        });
        let outcome = match (known.await, error) {
            (Ok((Some(Ok(receipt)), _)), _) => Ok(receipt),
            // Whoever hears that the nonce is used signs again, and would pay again.
            (
                Ok((Some(Err(charged)), _)),
                CallError::Group(_) | CallError::Refused(Refused::Used { .. }),
            ) => Err(charged.into()),
            (Ok((None, next)), CallError::Group(_)) if next > nonce => {
                Err(Refused::Used { nonce, next }.into())
            }
            (_, error) => Err(error),
        };
        self.resolve(id, outcome);
    }

    /// Requeues a shared transaction that the group has not decided on. Those who wait for it hear
    /// that its outcome is unknown, unless the next attempt will tell.
    fn persist(&mut self, entry: Entry, error: SubmitError) {
        if let Some(tracked) = self.outcomes.get_mut(&entry.id)
            && !matches!(error, SubmitError::ReplyLost)
        {
            let waiting = std::mem::replace(&mut tracked.outcome, watch::Sender::new(None));
            waiting.send_replace(Some(Err(Arc::new(error.into()))));
        }
        self.is_paused = true;
        self.retry(entry);
    }

    /// Requeues a transaction for another attempt.
    fn retry(&mut self, entry: Entry) {
        if let Some(replaced) = self.queue.on_failed(entry, true) {
            self.resolve(replaced.id, Err(MempoolError::Replaced.into()));
        }
    }

    /// Handles a finalized block, which may unblock or expire queued transactions.
    async fn on_block(&mut self, time: u64) {
        self.is_paused = false;
        self.ticks = 0;
        let oldest = self.time().saturating_sub(self.bounds.patience);
        for late in self.queue.expire(time, oldest) {
            self.resolve(late.id, Err(MempoolError::Late.into()));
        }
        let stuck = self.queue.stuck();
        if !stuck.is_empty() {
            self.refresh_nonces(stuck).await;
        }
    }

    /// Updates the queue with the current nonces of these accounts.
    async fn refresh_nonces(&mut self, accounts: Vec<Address>) {
        let nonces = self.group.query_local(move |ledger, view| {
            let next = |address: Address| (address, ledger.account(view, &address).nonce);
            accounts.into_iter().map(next).collect::<Vec<_>>()
        });
        for (address, next) in nonces.await.unwrap_or_default() {
            let before = self.queue.left_to_others(&address).map(|entry| entry.id);
            for late in self.queue.update_nonce(&address, next) {
                let nonce = late.transaction.nonce;
                let error = Refused::Used { nonce, next }.into();
                self.resolve_failed((late.id, address, nonce), error).await;
            }
            let first = self.queue.left_to_others(&address).filter(|one| Some(one.id) != before);
            if let Some(first) = first.cloned() {
                self.drop_if_refused(first).await;
            }
        }
    }

    /// Tries another member's transaction whose turn has come. If that member finds it refused,
    /// the nonce must be free here too.
    async fn drop_if_refused(&mut self, entry: Entry) {
        let Verified { id, sender, transaction, .. } = entry.item;
        let nonce = transaction.nonce;
        let tried = self.group.query_local(move |ledger, view| {
            match ledger.would_charge(view, &transaction) {
                // A block will use the nonce, whatever becomes of the call.
                true => ledger.check_payable(view, &transaction),
                false => ledger.check_admission(view, &transaction).map(drop),
            }
        });
        if let Ok(Err(refused)) = tried.await {
            self.queue.remove(&sender, nonce);
            self.resolve_failed((id, sender, nonce), refused.into()).await;
        }
    }
}
