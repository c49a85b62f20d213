//! Idempotent requests.
//!
//! A nonce ensures that a transaction takes effect only once, but that is not enough. Two identical
//! concurrent calls would be a single transaction, and a client that loses a reply and signs again
//! with the next nonce would pay twice. A call can therefore carry a request id. The id is
//! stored in the expiry field, so members of any release treat it as an expiry that is never
//! reached.
//!
//! Request ids are stored nowhere else. A member that has all blocks
//! [indexes](crate::ledger::request_index) the request ids in those blocks. Other members rely on
//! transaction ids, which are hashes of a transaction's contents, and which the ledger stores for
//! every transaction that took effect. For each nonce that the account has used, these members
//! compute the transaction id that the request would have had, and look it up.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Range,
};

use aether_consensus::{Group, SubmitError};
use aether_ledger_client::{Receipt, Transaction, TransactionId};
use aether_light::GroupId;

use crate::{
    error::{CallError, MempoolError},
    events::{Event, EventPosition},
    host::Caller,
    ledger::{
        Application, Ledger,
        calls::guarded,
        request_index::{RequestStatus, look_up},
    },
    mempool::{Mempool, Pending},
    refused::Refused,
};

/// The number of ids looked up, or events read, per query. A query blocks all others.
const PAGE_SIZE: usize = 512;
/// The maximum number of transaction ids tried in search of a conflicting use of a request id.
const MAX_CANDIDATES: u64 = 1 << 22;

impl<A: Application> Mempool<A> {
    /// Queues a transaction that has a [request id](Transaction::request), unless its account has
    /// made the same request before. In that case the earlier result is returned, whichever nonce
    /// or member was used, and however long ago.
    ///
    /// **Guarantee.** Of all transactions submitted this way with the same account, id, signers,
    /// call and fee, only one takes effect. If the application can
    /// [reconstruct](Application::recall) its calls, a different call with the same id is also
    /// refused.
    ///
    /// **Cost.** The first call scans all blocks, and later calls scan none. If that call is
    /// dropped, the next continues its scan. If early blocks are missing, every call scans the
    /// account's whole history.
    ///
    /// # Errors
    /// As for [`submit`](Self::submit). Also fails if the request id was used for a different call,
    /// or if the fee is not exactly the minimum. Later lookups of the request assume the minimum
    /// fee.
    pub async fn submit_once(
        &self,
        transaction: Transaction,
    ) -> Result<Pending<A>, CallError<A::Error>> {
        match self.find_request(&transaction).await? {
            Some(receipt) => Ok(Pending::resolved(receipt.id, Ok(receipt))),
            None => self.submit(transaction).await,
        }
    }

    /// Returns the receipt of a [request](Transaction::request) that its account has made before,
    /// with any nonce. Linearizable.
    ///
    /// # Errors
    /// As for [`submit_once`](Self::submit_once).
    pub async fn find_request(
        &self,
        transaction: &Transaction,
    ) -> Result<Option<Receipt>, CallError<A::Error>> {
        find_receipt(self.group(), transaction).await
    }
}

/// Returns the receipt if the account has made this request before. Otherwise the request is safe
/// to submit: if another of the account's transactions is executed first, the request fails the
/// nonce check.
pub(crate) async fn find_receipt<A: Application>(
    group: &Group<Ledger<A>>,
    transaction: &Transaction,
) -> Result<Option<Receipt>, CallError<A::Error>> {
    let (asked, sender, nonce) = (transaction.clone(), transaction.sender(), transaction.nonce);
    let known = group.query(move |ledger, view| {
        let next = ledger.account(view, &sender).nonce;
        (next, ledger.least_fee_at(view, &asked), ledger.least_fees(view, &asked), view.height())
    });
    let (next, least, fees, height) = known.await?;
    if nonce > next {
        // A transaction with a lower nonce may still turn out to be the same request.
        return Err(Refused::Early { nonce, next }.into());
    }
    if least.is_some_and(|least| transaction.fee > least) && !fees.contains(&transaction.fee) {
        return Err(MempoolError::Dear.into());
    }
    if next == 0 {
        // Anyone can make up accounts, and they must not cost a scan each.
        return Ok(None);
    }
    match look_up(group, transaction).await? {
        Some(RequestStatus::New) => return Ok(None),
        Some(RequestStatus::Applied(receipt)) => return Ok(Some(receipt)),
        Some(RequestStatus::Conflict(id)) => return Err(MempoolError::Other { id }.into()),
        None => {}
    }
    for nonces in pages(next) {
        let ids: Vec<_> = candidate_ids(group.id(), transaction, &fees, nonces).collect();
        let found = group.query_local(move |ledger, view| {
            ids.iter().find_map(|name| ledger.receipt(view, name))
        });
        if let Some(receipt) = found.await? {
            return Ok(Some(receipt));
        }
    }
    match find_conflict(group, transaction, (next, height)).await? {
        Some(id) => Err(MempoolError::Other { id }.into()),
        None => Ok(None),
    }
}

/// Splits `0..end` into pages, highest first.
fn pages(end: u64) -> impl Iterator<Item = Range<u64>> {
    let count = u64::try_from(PAGE_SIZE).expect("the page size fits in a u64");
    (0..end.div_ceil(count)).map(move |page| {
        let end = end - page * count;
        end.saturating_sub(count)..end
    })
}

/// Returns the ids that a transaction would have with each of `fees` and `nonces`.
fn candidate_ids(
    chain: GroupId,
    transaction: &Transaction,
    fees: &BTreeSet<u64>,
    nonces: Range<u64>,
) -> impl Iterator<Item = TransactionId> {
    let mut candidate = transaction.clone();
    let pairs = nonces.rev().flat_map(move |nonce| fees.iter().map(move |fee| (nonce, *fee)));
    pairs.map(move |(nonce, fee)| {
        candidate.fee = fee;
        candidate.nonce = nonce;
        candidate.id(&chain)
    })
}

/// Searches for an earlier, different call with the same request id, among the account's calls that
/// can be reconstructed from events.
///
/// All fields of such a call's transaction are known except the nonce. That nonce is lower than the
/// nonces of later reconstructed calls, and the gap is at most the number of calls that could not
/// be reconstructed.
async fn find_conflict<A: Application>(
    group: &Group<Ledger<A>>,
    request: &Transaction,
    (next, height): (u64, u64),
) -> Result<Option<TransactionId>, CallError<A::Error>> {
    let (mut calls, mut known) = (CallHistory::new(group, request, height), 0);
    while calls.next().await?.is_some() {
        known += 1;
    }
    let others = next.saturating_sub(known);
    if known.saturating_mul(others + 1) > MAX_CANDIDATES {
        return Err(MempoolError::Unclear.into());
    }
    let mut calls = CallHistory::new(group, request, height);
    for end in (1..=next).rev() {
        let Some((id, candidate, fees)) = calls.next().await? else { break };
        let nonces = end.saturating_sub(others + 1)..end;
        if candidate_ids(group.id(), &candidate, &fees, nonces).any(|name| name == id) {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

/// A past call's transaction id, a transaction that combines the call with the request id being
/// checked, and the fees that it may have paid.
type PastCall = (TransactionId, Transaction, BTreeSet<u64>);

/// A cursor over an account's calls, reconstructed from events, newest first.
struct CallHistory<'a, A: Application> {
    group: &'a Group<Ledger<A>>,
    request: &'a Transaction,
    ready: VecDeque<PastCall>,
    /// The position to continue from, or `None` at the end.
    before: Option<EventPosition>,
}

impl<'a, A: Application> CallHistory<'a, A> {
    /// Creates a cursor over the calls up to and including block `height`.
    fn new(group: &'a Group<Ledger<A>>, request: &'a Transaction, height: u64) -> Self {
        Self { group, request, ready: VecDeque::new(), before: Some((height + 1, 0)) }
    }

    async fn next(&mut self) -> Result<Option<PastCall>, SubmitError> {
        while let (None, Some(before)) = (self.ready.front(), self.before) {
            let request = self.request.clone();
            let read = self.group.query_local(move |ledger, view| {
                let sender = request.sender();
                let events = ledger.newest(view, sender.as_bytes(), Some(before), PAGE_SIZE);
                let (emitted, next) = by_transaction(&events);
                let candidate = |emitted: &[Event]| {
                    let call = A::recall(&sender, emitted)?;
                    let signers = request.signers.clone();
                    let mut candidate = Transaction::new(ledger.chain(), signers, 0, &call).ok()?;
                    candidate.expires = request.expires;
                    let fees = ledger.least_fees(view, &candidate);
                    Some((emitted[0].id, candidate, fees))
                };
                let calls = emitted.into_iter().filter(|events| events[0].id != Caller::NOBODY.id);
                (calls.filter_map(|events| guarded(|| candidate(events))?).collect(), next)
            });
            (self.ready, self.before) = read.await?;
        }
        Ok(self.ready.pop_front())
    }
}

/// Groups a newest-first page of events by transaction. Also returns the position at which to
/// continue with older events.
fn by_transaction(events: &[Event]) -> (Vec<&[Event]>, Option<EventPosition>) {
    let mut emitted: Vec<&[Event]> = events.chunk_by(|one, other| one.id == other.id).collect();
    if events.len() < PAGE_SIZE {
        return (emitted, None);
    }
    // The last transaction's events may continue on the next page.
    if emitted.len() > 1 {
        emitted.pop();
    }
    let next = emitted.last().and_then(|emitted| emitted.last()).map(|event| event.place);
    (emitted, next)
}

#[cfg(test)]
mod tests {
    use aether_core::Hash;

    use super::*;

    #[test]
    fn pages_hold_each_number_once() {
        for end in [0, 1, 511, 512, 513, 1030] {
            let all: Vec<u64> = pages(end).flat_map(Iterator::rev).collect();
            assert_eq!(all, (0..end).rev().collect::<Vec<_>>());
        }
    }

    #[test]
    fn events_of_a_transaction_stay_together() {
        let event = |id: u8, number| Event {
            place: (1, number),
            id: TransactionId(Hash::from_bytes([id; 32])),
            data: Vec::new(),
        };
        let full: Vec<Event> = (0..512).rev().map(|at| event(u8::from(at < 200), at)).collect();
        let (emitted, next) = by_transaction(&full);
        assert_eq!((emitted.len(), emitted[0].len(), next), (1, 312, Some((1, 200))));
        let (emitted, next) = by_transaction(&full[1..]);
        assert_eq!((emitted.len(), next), (2, None));
        let long = vec![event(1, 7); 512];
        let (emitted, next) = by_transaction(&long);
        assert_eq!((emitted.len(), next), (1, Some((1, 7))), "one that tells more than a page");
    }
}
