//! Making the [records](crate::records) that a member lacks from old blocks, once, newest first.
//!
//! A member builds its index of the first edition's blocks once, in the background, and fetches the
//! blocks that it lacks from the other members. Payments with an id, and the oldest page of a
//! statement, wait until the index is complete. If no member has those blocks, a statement begins
//! after them, and lists only payments before that.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use aether_consensus::{
    BlockCursor, Genesis, Group, SubmitError, View,
    proto::{block::Block, item::Item},
};
use aether_core::PublicKey;
use aether_ledger_client::{Address, Signers, Transaction, TransactionId};
use aether_light::{GroupId, Handover};
use tokio::{sync::Mutex, time::sleep};

use super::{Application, Ledger};
use crate::{
    block::transactions,
    records::{self, Cause, Movement, Records, Stamp},
    refused::Refused,
    staking,
};

/// The pause after which a member looks for missing blocks again.
const RETRY: Duration = Duration::from_secs(10);

/// Held by the caller that builds the index, so that others don't repeat its work. A cursor is
/// valid at any moment, so [`Ledger`] stays unwind safe.
pub(crate) type Indexing = AssertUnwindSafe<Arc<Mutex<BlockCursor>>>;

/// What the index needs of a block. It is decoded outside of the thread that votes.
struct OldBlock {
    height: u64,
    time: u64,
    proposer: Address,
    transactions: Vec<(TransactionId, Transaction)>,
    /// The validators that it has evidence against, with the epoch.
    offenders: Vec<(PublicKey, u64)>,
}

impl OldBlock {
    /// Returns `None` if the handover to the block's epoch is missing.
    fn of(block: &Block, chain: GroupId, genesis: &Genesis, later: &[Handover]) -> Option<Self> {
        let key = |epoch: u64, index| {
            let handover = || later.iter().find(|handover| handover.header.epoch + 1 == epoch);
            let set = if epoch == 0 { &genesis.validators } else { &handover()?.next };
            set.get(index).map(|validator| validator.key)
        };
        let offenders = block.items().filter_map(|item| match Item::decode(item) {
            Ok(Item::Evidence(proof)) => {
                Some((key(proof.epoch(), proof.offender())?, proof.epoch()))
            }
            _ => None,
        });
        let header = block.header();
        Some(Self {
            height: header.height,
            time: header.time,
            proposer: Signers::one(key(header.epoch, header.proposer)?).address(),
            transactions: transactions(block).map(|one| (one.id(&chain), one)).collect(),
            offenders: offenders.collect(),
        })
    }
}

/// Indexes the blocks without records, as far down as this member or a peer has them. If it is
/// cancelled, the next call goes on.
pub(crate) async fn complete<A: Application>(group: &Group<Ledger<A>>) -> Result<(), SubmitError> {
    let cursor = group.query_local(|ledger, _| Arc::clone(&ledger.indexing)).await?;
    let mut cursor = cursor.lock().await;
    let next_gap = || group.with_local_rows(|_, view, rows| records::top_gap(rows, view.height()));
    while let Some(gap) = next_gap().await? {
        let blocks = group.blocks_down_from(gap.last, &mut cursor).await?;
        if blocks.is_empty() {
            break;
        }
        let handovers = group.handovers().await?;
        let missing = blocks.iter().filter(|block| block.header().height >= gap.first);
        let decoded = missing.map(|old| OldBlock::of(old, group.id(), group.genesis(), &handovers));
        let Some(decoded) = decoded.collect::<Option<Vec<_>>>() else {
            // The end of an epoch is on its way to disk.
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        let written = group.with_local_rows(move |ledger, view, rows| {
            for block in &decoded {
                for (key, value) in ledger.records_of(view, block) {
                    rows.put(&key, value);
                }
                records::note_covered(rows, block.height, block.time);
            }
        });
        written.await?;
    }
    Ok(())
}

/// Keeps the index complete, so that lookups needn't wait for it. Never ends.
pub(crate) async fn maintain<A: Application>(group: &Group<Ledger<A>>) {
    loop {
        if let Err(error) = complete(group).await {
            tracing::debug!(%error, "failed to index old blocks: will retry");
        }
        sleep(RETRY).await;
    }
}

impl<A: Application> Ledger<A> {
    /// Returns the records that applying a block of the first edition would have made.
    fn records_of(&self, view: &View<'_>, block: &OldBlock) -> Records {
        let OldBlock { height, time, .. } = *block;
        let mut records = Records::new();
        let mut events = 0;
        for (order, (id, transaction, is_done)) in (0..).zip(self.executed(view, block)) {
            let sender = transaction.sender();
            records.extend(records::of_request(transaction, &sender, &id).filter(|_| is_done));
            let effects = Self::effects_of(transaction).filter(|_| is_done).unwrap_or_default();
            let fee = Movement::fee(sender, block.proposer, transaction.fee);
            let movements = Some(fee).filter(|fee| fee.amount > 0).into_iter();
            let stamp = Stamp { height, events, order, id, number: 0, time };
            records
                .extend(records::of_movements(stamp, movements.chain(effects.movement).collect()));
            events += effects.events;
        }
        if self.config.staking.is_some() {
            for (offender, epoch) in &block.offenders {
                let movement = staking::slashing(Cause::PastSlash, offender, *epoch);
                let stamp = Stamp::of_slash(height, time, offender, *epoch);
                records.extend(records::of_movements(stamp, vec![movement]));
            }
        }
        records
    }

    /// Returns the transactions that have used their nonce in a block, in that order, and whether
    /// their calls took effect. A block may have a transaction twice, and the first time too early.
    fn executed<'b>(
        &self,
        view: &View<'_>,
        block: &'b OldBlock,
    ) -> Vec<(TransactionId, &'b Transaction, bool)> {
        let outcome = |(id, transaction): &'b (TransactionId, Transaction)| {
            let (height, is_done) = match self.outcome(view, id)? {
                Ok(receipt) => (receipt.height, true),
                Err(Refused::Charged { height, .. }) => (height, false),
                Err(_) => return None,
            };
            (height == block.height).then_some((*id, transaction, is_done))
        };
        let mut copies: Vec<_> = block.transactions.iter().filter_map(outcome).collect();
        let mut unused = BTreeMap::<_, BTreeSet<u64>>::new();
        for (_, transaction, _) in &copies {
            unused.entry(&transaction.signers).or_default().insert(transaction.nonce);
        }
        copies.retain(|(_, transaction, _)| {
            let nonces = unused.entry(&transaction.signers).or_default();
            nonces.first() == Some(&transaction.nonce) && nonces.remove(&transaction.nonce)
        });
        copies
    }
}
