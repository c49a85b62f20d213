//! Account statements: every balance change, reconstructed from blocks.
//!
//! Application events are indexed by account, but fees and stakes appear only in transactions.
//! Blocks are therefore scanned backwards, skipping those that can't be relevant.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use aether_consensus::{
    GroupId,
    proto::{block::Block, item::Item},
};
use aether_core::PublicKey;
use aether_ledger::{
    Address, EventPosition, Ledger as Machine, Mempool, NodeKey, Signers, Transaction,
    TransactionId,
    tokens::{Call, Symbol, Tokens, TransferEvent},
    transactions,
};
use aether_node_api::{
    ledgers::{
        LedgerAccounts, LedgerChange, LedgerHolder, LedgerKind, LedgerPayment, LedgerStatement,
    },
    problem::Problem,
};
use aether_node_frame::server::params;
use axum::{
    Json,
    extract::{Path, Query, State},
};
use serde::Deserialize;

use super::{
    blocks::{Epochs, is_charged, ledger_genesis, read_blocks},
    current, mempool_of, parse_address,
};
use crate::{
    groups::{GroupEntry, submit_problem},
    ledgers::Api,
};

/// Maximum number of blocks scanned per response. They are read `PAGE` at a time.
const MAX_BLOCKS: u64 = 4096;

const PAGE: u64 = 128;

/// Number of events read at a time.
const BATCH_SIZE: usize = 1024;

/// Query parameters for a page of a statement.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct StatementQuery {
    before: Option<u64>,
    limit: Option<usize>,
}

/// Lists all changes to an account's balances, newest first: payments, fees, stakes and issuance.
/// The current balance minus all changes equals the initial balance. An empty page may be followed
/// by another. Pages end at a block boundary, so they may exceed the limit.
///
/// The amount of a redeemed stake is computed from the genesis and this node's blocks. It can be
/// wrong if the stake changed in a block at or below `begins_after`; use a node with all blocks in
/// that case.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/accounts/{address}/statement",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("address" = String, Path, description = "The account's address."),
        ("before" = Option<u64>, Query, description = "The previous page's `next`, a height."),
        ("limit" = Option<usize>, Query, description = "50 by default, 1,000 at most."),
    ),
    responses(
        (status = 200, body = LedgerStatement),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address.", body = Problem),
    ))]
pub(super) async fn statement(
    State(api): State<Api>,
    Path((ledger, address)): Path<(String, String)>,
    Query(StatementQuery { before, limit }): Query<StatementQuery>,
) -> Result<Json<LedgerStatement>, Problem> {
    let address = parse_address(&address)?;
    let joined = current(&api, &ledger).await?;
    let mempool = mempool_of(&joined)?;
    let status = mempool.group().status().await.map_err(submit_problem)?;
    let limit = params::page_limit(limit.unwrap_or(50), 1000)?;
    let mut to = before.map_or(status.height, |before| before.saturating_sub(1).min(status.height));
    let mut changes = Vec::new();
    let end = to.saturating_sub(MAX_BLOCKS);
    let account = Statement { joined: &joined, mempool, address };
    while to > status.begins_after && to > end && changes.len() < limit {
        let after = to.saturating_sub(PAGE).max(status.begins_after);
        let blocks = read_blocks(mempool, after, to).await?;
        let transfers = account.events(after, to).await?;
        to = after;
        for block in blocks.iter().rev() {
            changes.extend(account.changes(block, &transfers).await?);
            if changes.len() >= limit {
                to = block.header().height - 1;
                break;
            }
        }
    }
    let is_whole = to <= status.begins_after;
    let time_ms = match status.begins_after {
        0 => ledger_genesis(&joined)?.time,
        first => match read_blocks(mempool, first, first + 1).await?.first() {
            Some(block) => block.header().time,
            None => 0,
        },
    };
    let next = (!is_whole).then_some(to + 1);
    Ok(Json(LedgerStatement { changes, next, begins_after: status.begins_after, time_ms }))
}

/// The query parameter for a page of accounts.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AccountsQuery {
    after: Option<String>,
}

/// Lists the coin balances of all accounts. They sum to the ledger's initial supply.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/accounts",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("after" = Option<String>, Query, description = "The previous page's `next`."),
    ),
    responses(
        (status = 200, body = LedgerAccounts),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address.", body = Problem),
    ))]
pub(super) async fn accounts(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    Query(AccountsQuery { after }): Query<AccountsQuery>,
) -> Result<Json<LedgerAccounts>, Problem> {
    let after = after.as_deref().map(parse_address).transpose()?;
    let joined = current(&api, &ledger).await?;
    let group = mempool_of(&joined)?.group();
    let found = group.query_local(move |ledger, view| {
        (ledger.accounts(view, after.as_ref(), BATCH_SIZE), view.height())
    });
    let (found, height) = found.await.map_err(submit_problem)?;
    let next = found.last().filter(|_| found.len() == BATCH_SIZE).map(|(address, _)| *address);
    let funded = found.into_iter().filter(|(_, account)| account.coins > 0);
    let accounts =
        funded.map(|(address, account)| LedgerHolder { address, coins: account.coins }).collect();
    Ok(Json(LedgerAccounts { accounts, next, height }))
}

/// An account's transfer events, by transaction.
type Transfers = BTreeMap<TransactionId, Vec<TransferEvent>>;

struct Statement<'a> {
    joined: &'a GroupEntry,
    mempool: &'a Mempool<Tokens>,
    address: Address,
}

impl Statement<'_> {
    /// Returns the account's events at heights in `(after, to]`.
    async fn events(&self, after: u64, to: u64) -> Result<Transfers, Problem> {
        let mut transfers = Transfers::new();
        let mut at: EventPosition = (after, u32::MAX);
        loop {
            let address = self.address;
            let events = self.mempool.group().query_local(move |ledger, view| {
                ledger.since(view, address.as_bytes(), at, BATCH_SIZE)
            });
            let events = events.await.map_err(submit_problem)?;
            let is_last = events.len() < BATCH_SIZE;
            for event in events {
                if event.place.0 > to {
                    return Ok(transfers);
                }
                at = event.place;
                transfers.entry(event.id).or_default().extend(event.read::<TransferEvent>());
            }
            if is_last {
                return Ok(transfers);
            }
        }
    }

    /// Returns the changes that a block made to the account, newest first.
    async fn changes(
        &self,
        block: &Block,
        transfers: &Transfers,
    ) -> Result<Vec<LedgerChange>, Problem> {
        let chain = self.mempool.group().id();
        let header = *block.header();
        let included: Vec<_> = distinct(chain, transactions(block)).collect();
        if included.is_empty() {
            return Ok(Vec::new());
        }
        let epochs = Epochs::load(self.joined, header.epoch).await?;
        let proposer = epochs.key(header.epoch, header.proposer);
        let proposer = Signers::one(proposer).address();
        let matters = |id: &TransactionId, transaction: &Transaction| {
            proposer == self.address
                || transaction.sender() == self.address
                || transfers.contains_key(id)
        };
        let included: Vec<_> =
            included.into_iter().filter(|(id, transaction)| matters(id, transaction)).collect();
        let ids: Vec<_> = included.iter().map(|(id, _)| *id).collect();
        let done = self.mempool.group().query_local(move |ledger, view| {
            let is_done = |id| {
                ledger.receipt(view, id).is_some_and(|receipt| receipt.height == header.height)
            };
            ids.iter()
                .map(|id| (is_done(id), is_charged(ledger, view, id, header.height)))
                .collect::<Vec<_>>()
        });
        let done = done.await.map_err(submit_problem)?;
        let mut changes = Vec::new();
        for ((id, transaction), (is_done, is_charged)) in included.into_iter().zip(done) {
            if !(is_done || is_charged) {
                continue;
            }
            let change = |kind, (from, to), amount, token| LedgerChange {
                payment: LedgerPayment { id, height: header.height, from, to, amount, token },
                time_ms: header.time,
                kind,
            };
            let sender = transaction.sender();
            if transaction.fee > 0 && (sender == self.address || proposer == self.address) {
                let way = (sender, proposer);
                changes.push(change(LedgerKind::Fee, way, transaction.fee, None));
            }
            for TransferEvent { from, to, token, amount } in
                transfers.get(&id).into_iter().flatten().cloned()
            {
                changes.push(change(kind_of(&from, &to), (from, to), amount, token));
            }
            if is_done
                && sender == self.address
                && let Some((kind, way, amount, token)) =
                    self.call_effect(&transaction, header.height).await?
            {
                changes.push(change(kind, way, amount, token));
            }
        }
        changes.reverse();
        Ok(changes)
    }

    /// Returns the effect of one of the account's own calls that emitted no event.
    async fn call_effect(
        &self,
        transaction: &Transaction,
        height: u64,
    ) -> Result<Option<Effect>, Problem> {
        let me = self.address;
        let stakes = Address::of_application("stakes");
        let Ok(call) = ciborium::from_reader(&transaction.call[..]) else { return Ok(None) };
        Ok(match call {
            Call::Issue { token, amount } | Call::Mint { token, amount } => {
                (amount > 0).then_some((LedgerKind::Issue, (me, me), amount, Some(token)))
            }
            Call::Burn { token, amount } => Some((LedgerKind::Burn, (me, me), amount, Some(token))),
            Call::Stake { coins, .. } => Some((LedgerKind::Stake, (me, stakes), coins, None)),
            Call::Redeem { validator } => {
                let coins = self.redeemed(&validator, height).await?;
                Some((LedgerKind::Stake, (stakes, me), coins, None))
            }
            _ => None,
        })
    }

    /// Returns a validator's stake at the time it was redeemed in block `height`.
    async fn redeemed(&self, validator: &NodeKey, height: u64) -> Result<u64, Problem> {
        let group = self.mempool.group();
        let config = group.query_local(|ledger, _| ledger.beginning().clone());
        let config = config.await.map_err(submit_problem)?;
        let first = config.stakes.iter().find(|(key, _, _)| key == validator);
        let mut stake = first.map_or(0, |(_, _, coins)| *coins);
        let lost = config.staking.map_or(0, |staking| u64::from(staking.lost.min(100)));
        let mut at = group.status().await.map_err(submit_problem)?.begins_after;
        let mut offences = BTreeSet::new();
        while at < height {
            let to = (at + PAGE).min(height);
            for block in read_blocks(self.mempool, at, to).await? {
                stake = self.stake_after(&block, height, validator, stake).await?;
                for (epoch, index) in equivocations(&block) {
                    let offender = Epochs::load(self.joined, epoch).await?.key(epoch, index);
                    if offender == validator.0 && offences.insert((epoch, index)) {
                        stake -= stake / 100 * lost;
                    }
                }
            }
            at = to;
        }
        Ok(stake)
    }

    /// Returns a validator's stake after a block, ignoring the redemption at height `until`.
    async fn stake_after(
        &self,
        block: &Arc<Block>,
        until: u64,
        validator: &NodeKey,
        mut stake: u64,
    ) -> Result<u64, Problem> {
        let chain = self.mempool.group().id();
        let height = block.header().height;
        for (id, transaction) in distinct(chain, transactions(block)) {
            let coins = match ciborium::from_reader(&transaction.call[..]) {
                Ok(Call::Stake { validator: to, coins }) if to == *validator => Some(coins),
                Ok(Call::Redeem { validator: of }) if of == *validator && height < until => None,
                _ => continue,
            };
            let done = self.mempool.group().query_local(move |ledger: &Machine<Tokens>, view| {
                ledger.receipt(view, &id).is_some_and(|receipt| receipt.height == height)
            });
            if done.await.map_err(submit_problem)? {
                stake = coins.map_or(0, |coins| stake + coins);
            }
        }
        Ok(stake)
    }
}

/// Pairs transactions with their ids. A block may repeat one, which took effect only once.
fn distinct(
    chain: GroupId,
    transactions: impl Iterator<Item = Transaction>,
) -> impl Iterator<Item = (TransactionId, Transaction)> {
    let mut known = BTreeSet::new();
    let identified = transactions.map(move |transaction| (transaction.id(&chain), transaction));
    identified.filter(move |(id, _)| known.insert(*id))
}

/// A balance change: kind, sender and recipient, amount, and token.
type Effect = (LedgerKind, (Address, Address), u64, Option<Symbol>);

fn kind_of(from: &Address, to: &Address) -> LedgerKind {
    let escrows = Address::of_application("escrow");
    if *from == escrows || *to == escrows { LedgerKind::Escrow } else { LedgerKind::Payment }
}

/// Returns the epoch and validator index of each equivocation that a block proves.
fn equivocations(block: &Block) -> Vec<(u64, u16)> {
    let offences = block.items().filter_map(|item| match Item::decode(item) {
        Ok(Item::Evidence(offence)) => Some((offence.epoch(), offence.offender())),
        _ => None,
    });
    offences.collect()
}

impl Epochs {
    /// Returns the key of a validator, by its index in an epoch.
    fn key(&self, epoch: u64, place: u16) -> PublicKey {
        self.validators(epoch).get(place).expect("a final block has valid validator indices").key
    }
}
