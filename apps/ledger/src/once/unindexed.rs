//! Finding a request in blocks that no member has any more.
//!
//! The state has the id of every transaction that took effect, which is a hash of its contents. So
//! a member computes the id that the request would have had with each old nonce, and looks it up.
//! This finds another call with the same request id only if the application can
//! [recall](Application::recall) it.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Range,
};

use aether_consensus::{Group, LocalRows, SubmitError, View};
use aether_ledger_client::{Address, Receipt, Transaction, TransactionId};
use aether_light::GroupId;

use crate::{
    error::{CallError, MempoolError},
    events::{Event, EventPosition},
    host::Caller,
    ledger::{Application, Ledger, calls::guarded},
    records::Gap,
};

/// The number of ids looked up, or events read, per query. A query blocks all others.
const PAGE_SIZE: usize = 512;
/// The maximum number of transaction ids tried in search of a conflicting use of a request id.
const MAX_CANDIDATES: u64 = 1 << 22;
/// The key prefix of the local rows with an account's nonce (8) at a height (8) above a gap.
const NONCES: u8 = b'n';

/// Returns the receipt of a request that was made in a gap of the records, or below it.
pub(super) async fn find<A: Application>(
    group: &Group<Ledger<A>>,
    request: &Transaction,
    gap: Gap,
) -> Result<Option<Receipt>, CallError<A::Error>> {
    let asked = request.clone();
    let known = group.with_local_rows(move |ledger, view, rows| {
        (nonce_above(ledger, view, rows, &asked.sender(), gap), ledger.least_fees(view, &asked))
    });
    let ([next, height], fees) = known.await?;
    for nonces in pages(next) {
        let ids: Vec<_> = candidate_ids(group.id(), request, &fees, nonces).collect();
        let found = group.query_local(move |ledger, view| {
            ids.iter().find_map(|name| ledger.receipt(view, name))
        });
        if let Some(receipt) = found.await? {
            return Ok(Some(receipt));
        }
    }
    match find_conflict(group, request, (next, height)).await? {
        Some(id) => Err(MempoolError::Other { id }.into()),
        None => Ok(None),
    }
}

/// Returns an account's next nonce and the height, as of its first lookup after a gap. So the cost
/// of a lookup doesn't grow with the account's later transactions.
fn nonce_above<A: Application>(
    ledger: &Ledger<A>,
    view: &View<'_>,
    rows: &mut LocalRows<'_, '_>,
    account: &Address,
    gap: Gap,
) -> [u64; 2] {
    let key = [&[NONCES], &account.as_bytes()[..]].concat();
    if let [nonce, height] = rows.get(&key).unwrap_or_default().as_chunks().0
        && u64::from_be_bytes(*height) >= gap.last
    {
        return [*nonce, *height].map(u64::from_be_bytes);
    }
    let now = [ledger.account(view, account).nonce, view.height()];
    rows.put(&key, now.map(u64::to_be_bytes).concat());
    now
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
