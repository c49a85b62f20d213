//! An in-memory index of the request ids that accounts have used.
//!
//! Every payment with a request id must be checked against the account's earlier requests. The
//! ledger state stores no request ids, so checking against the state means scanning the account's
//! whole history. Blocks do contain the ids. From an account's first lookup on, its requests are
//! indexed as they are applied, and lookups scan the earlier blocks.
//!
//! A long chain takes longer to scan than a client waits. So the scan's progress is kept in the
//! index, and the next lookup continues it.

use std::{collections::BTreeMap, ops::RangeInclusive, panic::AssertUnwindSafe, sync::Arc};

use aether_consensus::{Group, SubmitError, View};
use aether_ledger_client::{Receipt, Signers, Transaction, TransactionId};
use tokio::sync::Mutex;

use crate::{
    block::transactions,
    ledger::{Application, Ledger},
};

/// The maximum number of indexed requests across all accounts, which take about 100 MB. An account
/// with more requests is checked without the index.
const MAX_REQUESTS: usize = if cfg!(test) { 8 } else { 1 << 20 };

/// A scan saves its progress after this many blocks, or this many bytes of blocks.
const PAGE_BLOCKS: u64 = 256;
const PAGE_BYTES: usize = 2 << 20;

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

/// The requests of each account that has been looked up.
#[derive(Default)]
pub(crate) struct RequestIndex {
    /// `None` marks an account with too many requests.
    accounts: BTreeMap<Signers, Option<AccountRequests>>,
    /// The number of requests in `accounts`.
    len: usize,
    /// The height of the state that the index describes.
    height: u64,
    /// Held by the lookup that scans, so that concurrent lookups don't repeat its work. The lock
    /// guards no data, so [`Ledger`] stays unwind safe.
    scanning: AssertUnwindSafe<Arc<Mutex<()>>>,
}

struct AccountRequests {
    /// The nonces, fees and transaction ids of the requests, keyed by the `expires` field, which
    /// encodes the request id.
    requests: BTreeMap<u64, Vec<(u64, u64, TransactionId)>>,
    /// The heights of the blocks that have yet to be scanned.
    unscanned: RangeInclusive<u64>,
}

/// An account's requests in consecutive blocks.
struct Page {
    heights: RangeInclusive<u64>,
    requests: Vec<(Transaction, TransactionId)>,
}

impl RequestIndex {
    /// Notes that a block is being applied.
    pub(crate) fn begin_block(&mut self, height: u64) {
        self.check_height(height - 1);
        self.height = height;
    }

    /// Empties the index if the state got to `height` in another way than block by block, such as
    /// from a snapshot. The index would lack requests, and let them take effect again.
    fn check_height(&mut self, height: u64) {
        if self.height != height {
            self.accounts.clear();
            self.len = 0;
            self.height = height;
        }
    }

    /// Adds a transaction, if it is a request of an indexed account.
    pub(crate) fn add(&mut self, transaction: &Transaction, id: TransactionId) {
        if transaction.is_request()
            && let Some(Some(account)) = self.accounts.get_mut(&transaction.signers)
        {
            let same = account.requests.entry(transaction.expires).or_default();
            same.push((transaction.nonce, transaction.fee, id));
            self.len += 1;
            if self.len > MAX_REQUESTS {
                self.make_room(&transaction.signers);
            }
        }
    }

    /// Drops all other accounts, and gives up on this account if it is too large by itself.
    fn make_room(&mut self, signers: &Signers) {
        self.accounts.retain(|other, account| other == signers || account.is_none());
        let kept = self.accounts.values().flatten().flat_map(|account| account.requests.values());
        self.len = kept.map(Vec::len).sum();
        if self.len > MAX_REQUESTS {
            self.accounts.insert(signers.clone(), None);
            self.len = 0;
        }
    }

    /// Begins to index an account, unless it is known. Returns the heights that remain to be
    /// scanned, or `None` if the account has too many requests.
    fn track(&mut self, signers: &Signers) -> Option<RangeInclusive<u64>> {
        let new = AccountRequests { requests: BTreeMap::new(), unscanned: 1..=self.height };
        let account = self.accounts.entry(signers.clone()).or_insert(Some(new));
        account.as_ref().map(|account| account.unscanned.clone())
    }

    /// Adds a page, if it continues the account's scan. The account may have been dropped since.
    fn add_page(&mut self, signers: &Signers, page: &Page) {
        if let Some(Some(account)) = self.accounts.get_mut(signers)
            && account.unscanned.start() == page.heights.start()
        {
            account.unscanned = page.heights.end() + 1..=*account.unscanned.end();
            page.requests.iter().for_each(|(transaction, id)| self.add(transaction, *id));
        }
    }
}

impl<A: Application> Ledger<A> {
    /// Returns `None` unless the index has all requests of the account.
    fn request_status(&self, view: &View<'_>, request: &Transaction) -> Option<RequestStatus> {
        let mut index = self.requests.borrow_mut();
        index.check_height(view.height());
        let account = index.accounts.get(&request.signers)?.as_ref();
        let account = account.filter(|account| account.unscanned.is_empty())?;
        let same = account.requests.get(&request.expires);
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
    let asked = request.clone();
    let known = group.query_local(move |ledger, view| {
        (ledger.request_status(view, &asked), Arc::clone(&ledger.requests.borrow().scanning))
    });
    let (status, scanning) = known.await?;
    if status.is_some() || group.status().await?.begins_after > 0 {
        return Ok(status);
    }
    let _scanning = scanning.lock().await;
    let mut page = None;
    loop {
        let asked = request.clone();
        let known = group.query_local(move |ledger, view| {
            if let Some(page) = &page {
                ledger.requests.borrow_mut().add_page(&asked.signers, page);
            }
            let status = ledger.request_status(view, &asked);
            (status, ledger.requests.borrow_mut().track(&asked.signers))
        });
        page = match known.await? {
            (None, Some(unscanned)) => read_page(group, &request.signers, unscanned).await?,
            (status, _) => return Ok(status),
        };
        if page.is_none() {
            return Ok(None);
        }
    }
}

/// Reads the first page of the blocks at `heights`. Returns `None` if a block is missing.
async fn read_page<A: Application>(
    group: &Group<Ledger<A>>,
    signers: &Signers,
    heights: RangeInclusive<u64>,
) -> Result<Option<Page>, SubmitError> {
    let (first, last) = heights.into_inner();
    let mut height = first - 1;
    let end = last.min(height + PAGE_BLOCKS);
    let mut blocks = group.subscribe(height);
    let mut requests = Vec::new();
    let mut bytes = 0;
    while height < end && bytes < PAGE_BYTES {
        let block = blocks.next().await.ok_or(SubmitError::Closed)?;
        height += 1;
        if block.header().height != height {
            return Ok(None);
        }
        bytes += block.len();
        for request in transactions(&block).filter(Transaction::is_request) {
            if request.signers == *signers {
                let id = request.id(&group.id());
                requests.push((request, id));
            }
        }
    }
    Ok(Some(Page { heights: first..=height, requests }))
}

#[cfg(test)]
mod tests {
    use aether_core::{Hash, SecretKey};
    use aether_light::GroupId;

    use super::*;

    fn signers(seed: u8) -> Signers {
        Signers::one(SecretKey::from_bytes([seed; 32]).public())
    }

    fn page(signers: &Signers, heights: RangeInclusive<u64>, count: usize) -> Page {
        let chain = GroupId::from_hash(Hash::from_bytes([7; 32]));
        let requests = (0..).take(count).map(|nonce| {
            let mut request = Transaction::new(&chain, signers.clone(), nonce, &()).unwrap();
            request.request(&format!("invoice-{nonce}").parse().unwrap());
            let id = request.id(&chain);
            (request, id)
        });
        Page { heights, requests: requests.collect() }
    }

    /// An index at height 10, with one request of the account from the first five blocks.
    fn half_scanned(signers: &Signers) -> RequestIndex {
        let mut index = RequestIndex::default();
        index.begin_block(10);
        index.track(signers);
        index.add_page(signers, &page(signers, 1..=5, 1));
        index
    }

    #[test]
    fn the_index_is_kept_only_if_the_next_block_follows() {
        let ada = signers(1);
        for next in 1..20 {
            let mut index = half_scanned(&ada);
            index.begin_block(next);
            let expected = if next == 11 { (Some(6..=10), 1) } else { (Some(1..=next), 0) };
            assert_eq!((index.track(&ada), index.len), expected);
        }
    }

    #[test]
    fn a_page_counts_only_if_it_continues_the_scan() {
        let ada = signers(1);
        for first in 1..=9 {
            let mut index = half_scanned(&ada);
            index.add_page(&ada, &page(&ada, first..=9, 1));
            assert_eq!(index.track(&ada), Some(if first == 6 { 10..=10 } else { 6..=10 }));
        }
    }

    #[test]
    fn a_full_index_drops_other_accounts_and_then_gives_up() {
        let [ada, bob] = [1, 2].map(signers);
        let mut index = half_scanned(&ada);
        index.track(&bob);
        index.add_page(&bob, &page(&bob, 1..=2, MAX_REQUESTS));
        assert_eq!((index.track(&ada), index.track(&bob)), (Some(1..=10), Some(3..=10)));
        index.add_page(&bob, &page(&bob, 3..=4, 2));
        assert_eq!((index.track(&bob), index.len), (None, 0));
    }
}
