//! Account statements: every balance change, reconstructed from blocks.
//!
//! Application events are indexed by account, but fees and stakes appear only in transactions.
//! Blocks are therefore scanned backwards, skipping those that can't be relevant.

use std::collections::BTreeMap;

use aether_consensus::proto::block::Block;
use aether_ledger::{
    Address, EventPosition, Mempool, Signers, Transaction, TransactionId,
    tokens::{Call, Symbol, Tokens, TransferEvent},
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
    blocks::{Epochs, distinct_transactions, is_charged, ledger_genesis, read_blocks},
    current, member_of, mempool_of, parse_address,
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
/// The statement covers the blocks above the last page's `begins_after`. On a node that lacks the
/// first blocks, it also ends at a redeemed stake whose amount may depend on those blocks.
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
    let mut begins_after = status.begins_after;
    // The time of a block that this node has, but can't account for.
    let mut unknown_block_time = None;
    while to > begins_after && to > end && changes.len() < limit {
        let after = to.saturating_sub(PAGE).max(begins_after);
        let blocks = read_blocks(mempool, after, to).await?;
        let transfers = account.events(after, to).await?;
        to = after;
        for block in blocks.iter().rev() {
            match account.changes(block, &transfers).await {
                Ok(found) => changes.extend(found),
                Err(ChangesError::LacksEarlierBlocks) => {
                    begins_after = block.header().height;
                    unknown_block_time = Some(block.header().time);
                    break;
                }
                Err(ChangesError::Failed(problem)) => return Err(problem),
            }
            if changes.len() >= limit {
                to = block.header().height - 1;
                break;
            }
        }
    }
    let time_ms = match (unknown_block_time, begins_after) {
        (Some(time), _) => time,
        (None, 0) => ledger_genesis(&joined)?.time,
        (None, first) => match read_blocks(mempool, first, first + 1).await?.first() {
            Some(block) => block.header().time,
            None => 0,
        },
    };
    let next = (to > begins_after).then_some(to + 1);
    Ok(Json(LedgerStatement { changes, next, begins_after, time_ms }))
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
    ) -> Result<Vec<LedgerChange>, ChangesError> {
        let chain = self.mempool.group().id();
        let header = *block.header();
        let included: Vec<_> = distinct_transactions(chain, block).collect();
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
                    self.call_effect(&id, &transaction, header.height).await?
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
        id: &TransactionId,
        transaction: &Transaction,
        height: u64,
    ) -> Result<Option<Effect>, ChangesError> {
        let me = self.address;
        let stakes = Address::of_application("stakes");
        let Ok(call) = ciborium::from_reader(&transaction.call[..]) else { return Ok(None) };
        Ok(match call {
            Call::Issue { token, amount } | Call::Mint { token, amount } => {
                (amount > 0).then_some((LedgerKind::Issue, (me, me), amount, Some(token)))
            }
            Call::Burn { token, amount } => Some((LedgerKind::Burn, (me, me), amount, Some(token))),
            Call::Stake { coins, .. } => Some((LedgerKind::Stake, (me, stakes), coins, None)),
            Call::Redeem { .. } => {
                let redemptions = &member_of(self.joined)?.redemptions;
                let coins = redemptions.amount(self.joined, me, id, height).await?;
                let coins = coins.ok_or(ChangesError::LacksEarlierBlocks)?;
                Some((LedgerKind::Stake, (stakes, me), coins, None))
            }
            _ => None,
        })
    }
}

/// Why the changes that a block made are unknown.
enum ChangesError {
    LacksEarlierBlocks,
    Failed(Problem),
}

impl From<Problem> for ChangesError {
    fn from(problem: Problem) -> Self {
        Self::Failed(problem)
    }
}

/// A balance change: kind, sender and recipient, amount, and token.
type Effect = (LedgerKind, (Address, Address), u64, Option<Symbol>);

fn kind_of(from: &Address, to: &Address) -> LedgerKind {
    let escrows = Address::of_application("escrow");
    if *from == escrows || *to == escrows { LedgerKind::Escrow } else { LedgerKind::Payment }
}
