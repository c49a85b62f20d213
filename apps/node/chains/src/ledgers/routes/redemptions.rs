//! The amounts of redeemed stakes. A redemption names no amount and emits no event, so its amount
//! is computed from the genesis, the owner's earlier calls, and the validator's offences.

use std::collections::{BTreeMap, BTreeSet};

use aether_consensus::proto::{block::Block, item::Item};
use aether_core::PublicKey;
use aether_ledger::{Address, NodeKey, TransactionId, tokens::Call};
use aether_node_api::problem::Problem;
use axum::http::StatusCode;
use tokio::sync::Mutex;

use super::{
    blocks::{Epochs, distinct_transactions, is_charged, read_blocks},
    mempool_of,
};
use crate::groups::{GroupEntry, submit_problem};

/// The most owners whose scans are kept.
const MAX_OWNERS: usize = 1024;

/// The number of blocks read at a time.
const PAGE: u64 = 128;

/// The scans of a ledger's blocks. They outlive a request that times out, so the next goes on.
#[derive(Default)]
pub(in crate::ledgers) struct Redemptions(Mutex<BTreeMap<Address, Scan>>);

impl Redemptions {
    /// Returns the coins that an owner's transaction at `height` has redeemed, or `None` if that
    /// depends on blocks that this node lacks.
    pub(super) async fn amount(
        &self,
        joined: &GroupEntry,
        owner: Address,
        id: &TransactionId,
        height: u64,
    ) -> Result<Option<u64>, Problem> {
        let group = mempool_of(joined)?.group();
        let start = group.query_local(move |ledger, _| {
            let config = ledger.beginning();
            let own = config.stakes.iter().filter(|(_, staker, _)| *staker == owner);
            Scan {
                stakes: own.map(|(NodeKey(validator), _, coins)| (*validator, *coins)).collect(),
                slashed_percent: config.staking.map_or(0, |staking| staking.lost.min(100).into()),
                ..Scan::default()
            }
        });
        let start = start.await.map_err(submit_problem)?;
        let mut scans = self.0.lock().await;
        if scans.len() >= MAX_OWNERS && !scans.contains_key(&owner) {
            scans.pop_first();
        }
        let scan = scans.entry(owner).or_insert(start);
        while scan.height < height {
            let next = scan.height + 1;
            scan.read_page(joined, owner, height).await?;
            if scan.height < next {
                let detail = format!("failed to read block {next}: try again, or ask another node");
                return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail));
            }
        }
        Ok(scan.redeemed.get(id).copied())
    }
}

/// An owner's stakes, as of the block at `height`.
#[derive(Default)]
pub struct Scan {
    pub height: u64,
    pub slashed_percent: u64,
    pub stakes: BTreeMap<PublicKey, u64>,
    /// Whether skipped blocks may have calls by the owner.
    pub may_lack_calls: bool,
    /// The validators that skipped blocks may have slashed.
    pub maybe_slashed: BTreeSet<PublicKey>,
    /// A validator is slashed once for each epoch.
    pub slashed: BTreeSet<(PublicKey, u64)>,
    pub redeemed: BTreeMap<TransactionId, u64>,
}

/// What a block tells about an owner's stakes.
#[derive(Clone, Copy)]
pub enum Change {
    /// The owner has used its first nonce, so no earlier block has a call by it.
    FirstCall,
    Staked {
        validator: PublicKey,
        coins: u64,
    },
    Redeemed {
        validator: PublicKey,
        id: TransactionId,
    },
    Equivocated {
        validator: PublicKey,
        epoch: u64,
    },
}

impl Scan {
    /// Reads the next blocks, up to `last` at most. If cancelled, it applies no block in part.
    async fn read_page(
        &mut self,
        joined: &GroupEntry,
        owner: Address,
        last: u64,
    ) -> Result<(), Problem> {
        let mempool = mempool_of(joined)?;
        let status = mempool.group().status().await.map_err(submit_problem)?;
        if self.height < status.begins_after {
            for (epoch, index) in status.offenders {
                self.maybe_slashed.insert(Epochs::load(joined, epoch).await?.key(epoch, index));
            }
            self.may_lack_calls = true;
            self.height = status.begins_after;
        }
        for block in read_blocks(mempool, self.height, last.min(self.height + PAGE)).await? {
            // Blocks may have been dropped since the status was read.
            if block.header().height != self.height + 1 {
                break;
            }
            for change in changes(joined, owner, &block).await? {
                self.apply(change);
            }
            self.height += 1;
        }
        Ok(())
    }

    pub fn apply(&mut self, change: Change) {
        match change {
            Change::FirstCall => self.may_lack_calls = false,
            Change::Staked { validator, coins } => {
                let stake = self.stakes.entry(validator).or_default();
                *stake = stake.saturating_add(coins);
            }
            Change::Redeemed { validator, id } => {
                let coins = self.stakes.remove(&validator).unwrap_or(0);
                if !self.may_lack_calls && !self.maybe_slashed.contains(&validator) {
                    self.redeemed.insert(id, coins);
                }
            }
            Change::Equivocated { validator, epoch } => {
                if self.slashed.insert((validator, epoch))
                    && let Some(stake) = self.stakes.get_mut(&validator)
                {
                    *stake -= *stake / 100 * self.slashed_percent;
                }
            }
        }
    }
}

/// Returns a block's changes in the order of their effects: calls first, and then offences.
async fn changes(
    joined: &GroupEntry,
    owner: Address,
    block: &Block,
) -> Result<Vec<Change>, Problem> {
    let group = mempool_of(joined)?.group();
    let height = block.header().height;
    let mut own: Vec<_> = distinct_transactions(group.id(), block)
        .filter(|(_, transaction)| transaction.sender() == owner)
        .collect();
    // The copy of a transaction that took effect may not be its first in the block.
    own.sort_by_key(|(_, transaction)| transaction.nonce);
    let mut changes = Vec::new();
    for (id, transaction) in own {
        let change = match ciborium::from_reader(&transaction.call[..]) {
            Ok(Call::Stake { validator: NodeKey(validator), coins }) => {
                Some(Change::Staked { validator, coins })
            }
            Ok(Call::Redeem { validator: NodeKey(validator) }) => {
                Some(Change::Redeemed { validator, id })
            }
            _ if transaction.nonce == 0 => None,
            _ => continue,
        };
        let outcome = group.query_local(move |ledger, view| {
            let is_done = ledger.receipt(view, &id).is_some_and(|receipt| receipt.height == height);
            (is_done, is_charged(ledger, view, &id, height))
        });
        let (is_done, is_charged) = outcome.await.map_err(submit_problem)?;
        if transaction.nonce == 0 && (is_done || is_charged) {
            changes.push(Change::FirstCall);
        }
        changes.extend(change.filter(|_| is_done));
    }
    for (epoch, index) in equivocations(block) {
        let validator = Epochs::load(joined, epoch).await?.key(epoch, index);
        changes.push(Change::Equivocated { validator, epoch });
    }
    Ok(changes)
}

/// Returns the epoch and validator index of each equivocation that a block proves.
fn equivocations(block: &Block) -> Vec<(u64, u16)> {
    let offences = block.items().filter_map(|item| match Item::decode(item) {
        Ok(Item::Evidence(offence)) => Some((offence.epoch(), offence.offender())),
        _ => None,
    });
    offences.collect()
}
