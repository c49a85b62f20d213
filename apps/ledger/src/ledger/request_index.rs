//! An in-memory index of the request ids that accounts have used.
//!
//! Every payment with a request id must be checked against the account's earlier requests. The
//! ledger state stores no request ids, so checking against the state means scanning the account's
//! whole history. Blocks do contain the ids, so the index is built from the blocks on first use,
//! and updated as transactions are applied.

use std::{cell::RefCell, collections::BTreeMap, mem};

use aether_consensus::{Group, SubmitError, View};
use aether_ledger_client::{Receipt, Signers, Transaction, TransactionId};

use crate::{
    block::transactions,
    ledger::{Application, Ledger},
};

/// The maximum number of indexed requests across all accounts, which take about 100 MB. An account
/// with more requests is checked without the index.
const MAX_REQUESTS: usize = 1 << 20;

/// The nonces, fees and transaction ids of an account's requests, keyed by the `expires` field,
/// which encodes the request id.
type Requests = BTreeMap<u64, Vec<(u64, u64, TransactionId)>>;

/// The requests of each account that has been looked up.
pub(crate) type RequestIndex = RefCell<BTreeMap<Signers, Requests>>;

/// The result of looking up a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestStatus {
    /// The id is unused.
    New,
    /// The request took effect.
    Applied(Receipt),
    /// The account used the id for a different call.
    Conflict(TransactionId),
}

impl<A: Application> Ledger<A> {
    /// Adds a transaction that took effect to the index.
    pub(crate) fn index_request(&self, transaction: &Transaction, id: TransactionId) {
        let mut all = self.requests.borrow_mut();
        if transaction.is_request()
            && let Some(requests) = all.get_mut(&transaction.signers)
        {
            requests.entry(transaction.expires).or_default().push((
                transaction.nonce,
                transaction.fee,
                id,
            ));
        }
    }

    fn index_account(&self, signers: &Signers, requests: Requests) {
        let mut all = self.requests.borrow_mut();
        if all.values().map(Requests::len).sum::<usize>() + requests.len() > MAX_REQUESTS {
            all.clear();
        }
        all.insert(signers.clone(), requests);
    }

    fn request_status(&self, view: &View<'_>, request: &Transaction) -> Option<RequestStatus> {
        let all = self.requests.borrow();
        let same = all.get(&request.signers)?.get(&request.expires);
        let done = same.into_iter().flatten().find_map(|(nonce, fee, id)| {
            // Blocks also contain transactions that had no effect.
            let receipt = self.receipt(view, id)?;
            // The minimum fee may have changed with the rules.
            Some((Transaction { nonce: *nonce, fee: *fee, ..request.clone() }, receipt))
        });
        Some(match done {
            None => RequestStatus::New,
            Some((as_then, receipt)) if as_then.id(&self.chain) == receipt.id => {
                RequestStatus::Applied(receipt)
            }
            Some((_, receipt)) => RequestStatus::Conflict(receipt.id),
        })
    }
}

/// Looks up a request. Returns `None` if blocks are missing or contain too many requests.
pub(crate) async fn look_up<A: Application>(
    group: &Group<Ledger<A>>,
    request: &Transaction,
) -> Result<Option<RequestStatus>, SubmitError> {
    let (mut read, mut at) = (Requests::new(), 0);
    loop {
        let (asked, mut found) = (request.clone(), mem::take(&mut read));
        let known = group.query_local(move |ledger, view| {
            if view.height() == at && ledger.request_status(view, &asked).is_none() {
                ledger.index_account(&asked.signers, mem::take(&mut found));
            }
            ledger.request_status(view, &asked).ok_or(found)
        });
        match known.await? {
            Ok(known) => return Ok(Some(known)),
            Err(found) => read = found,
        }
        let status = group.status().await?;
        if status.begins_after > 0 || read.len() > MAX_REQUESTS {
            return Ok(None);
        }
        let mut blocks = group.subscribe(at);
        while at < status.height {
            let block = blocks.next().await.ok_or(SubmitError::Closed)?;
            at = block.header().height;
            let own = transactions(&block).filter(|it| it.signers == request.signers);
            for it in own.filter(Transaction::is_request) {
                read.entry(it.expires).or_default().push((it.nonce, it.fee, it.id(&group.id())));
            }
        }
    }
}
