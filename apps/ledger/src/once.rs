//! Idempotent requests.
//!
//! A nonce ensures that a transaction takes effect only once, but that is not enough. Two identical
//! concurrent calls would be a single transaction, and a client that loses a reply and signs again
//! with the next nonce would pay twice. A call can therefore carry a request id. The id is
//! stored in the expiry field, so members of any release treat it as an expiry that is never
//! reached.
//!
//! Each request that takes effect is [recorded](crate::records) under its id.

mod unindexed;

use aether_consensus::{Group, ReadRows, View};
use aether_ledger_client::{Receipt, Transaction, TransactionId};

use crate::{
    error::{CallError, MempoolError},
    ledger::{Application, Ledger, index},
    mempool::{Mempool, Pending},
    reading::until_current,
    records::{self, Gap, PastRequest},
    refused::Refused,
};

impl<A: Application> Mempool<A> {
    /// Queues a transaction that has a [request id](Transaction::request), unless its account has
    /// made the same request before. In that case the earlier result is returned, whichever nonce
    /// or member was used, and however long ago.
    ///
    /// **Guarantee.** Of all transactions submitted this way with the same account and id, only one
    /// takes effect, and a different call with that id is refused. If the id was used in a block of
    /// the [first edition](Ledger::is_second_edition) that no member has any more, a different call
    /// is noticed only if the application can [reconstruct](Application::recall) the earlier one.
    ///
    /// **Cost.** One lookup. A member that is still indexing blocks of the first edition finishes
    /// that first.
    ///
    /// # Errors
    /// As for [`submit`](Self::submit). Also fails if the request id was used for a different call,
    /// or if a ledger of the first edition is offered more than the minimum fee.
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
    until_current(group).await?;
    let look_up = || {
        let request = transaction.clone();
        group.with_local_rows(move |ledger, view, rows| ledger.look_up(view, rows, &request))
    };
    let mut found = look_up().await?;
    if matches!(found, Lookup::Unindexed(..)) {
        index::complete(group).await?;
        found = look_up().await?;
    }
    match found {
        Lookup::New => Ok(None),
        Lookup::Applied(receipt) => Ok(Some(receipt)),
        Lookup::Unindexed(gap, other) => match unindexed::find(group, transaction, gap).await? {
            None => other.map_or(Ok(None), |id| Err(MempoolError::Other { id }.into())),
            found => Ok(found),
        },
        Lookup::Early { next } => Err(Refused::Early { nonce: transaction.nonce, next }.into()),
        Lookup::Refused(error) => Err(error.into()),
    }
}

/// What the records say about a request.
enum Lookup {
    New,
    Applied(Receipt),
    /// It isn't recorded, but this member lacks some records. Another call may have its id.
    Unindexed(Gap, Option<TransactionId>),
    /// A transaction with a lower nonce may still turn out to be the same request.
    Early {
        next: u64,
    },
    Refused(MempoolError),
}

impl<A: Application> Ledger<A> {
    fn look_up(&self, view: &View<'_>, records: &dyn ReadRows, request: &Transaction) -> Lookup {
        let next = self.account(view, &request.sender()).nonce;
        if request.nonce > next {
            return Lookup::Early { next };
        }
        // In the first edition, members look for a request under the minimum fee.
        if !self.is_second_edition(view)
            && self.least_fee_at(view, request).is_some_and(|least| request.fee > least)
            && !self.least_fees(view, request).contains(&request.fee)
        {
            return Lookup::Refused(MempoolError::Dear);
        }
        // A member that lacked records may have let a second call have the id. Each of the two must
        // find its own receipt, since whoever is refused pays again under another id.
        let mut other = None;
        for PastRequest { nonce, fee, id } in records::requests(records, request) {
            // A local record may be left from a block that was executed again with another result.
            let Some(receipt) = self.receipt(view, &id) else { continue };
            if (Transaction { nonce, fee, ..request.clone() }).id(&self.chain) == id {
                return Lookup::Applied(receipt);
            }
            other.get_or_insert(id);
        }
        match (records::top_gap(records, view.height()).filter(|_| next > 0), other) {
            (Some(gap), _) => Lookup::Unindexed(gap, other),
            (None, Some(id)) => Lookup::Refused(MempoolError::Other { id }),
            (None, None) => Lookup::New,
        }
    }
}
