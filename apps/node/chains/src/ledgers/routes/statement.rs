//! Routes for the accounts' statements, and for the list of accounts.

use std::time::Duration;

use aether_ledger::tokens::{self, Change, ChangeKind, Statement, TransferEvent};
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
    http::StatusCode,
};
use serde::Deserialize;
use tokio::time::timeout;

use super::{current, mempool_of, parse_address};
use crate::{groups::submit_problem, ledgers::Api};

/// How long a statement waits for the index of old blocks.
const INDEX_PATIENCE: Duration = Duration::from_secs(20);

/// Number of accounts per page.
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
/// The statement covers the blocks above the last page's `begins_after`. That is 0, unless
/// blocks of the first edition are lost or out of this node's reach.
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
        (status = 503, description = "The node is behind, or is indexing.", body = Problem),
    ))]
pub(super) async fn statement(
    State(api): State<Api>,
    Path((ledger, address)): Path<(String, String)>,
    Query(StatementQuery { before, limit }): Query<StatementQuery>,
) -> Result<Json<LedgerStatement>, Problem> {
    let address = parse_address(&address)?;
    let joined = current(&api, &ledger).await?;
    let limit = params::page_limit(limit.unwrap_or(50), 1000);
    let reading = tokens::statement(mempool_of(&joined)?.group(), address, before, limit);
    let page = timeout(INDEX_PATIENCE, reading).await.map_err(|_| {
        let detail = "this node is still indexing the ledger's old blocks: try again later";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    })?;
    let Statement { changes, next, begins_after, time, .. } = page.map_err(submit_problem)?;
    let changes = changes.into_iter().map(describe).collect();
    Ok(Json(LedgerStatement { changes, next, begins_after, time_ms: time }))
}

fn describe(Change { id, height, time, kind, transfer, .. }: Change) -> LedgerChange {
    let TransferEvent { from, to, token, amount } = transfer;
    let kind = match kind {
        ChangeKind::Fee => LedgerKind::Fee,
        ChangeKind::Escrow => LedgerKind::Escrow,
        ChangeKind::Stake => LedgerKind::Stake,
        ChangeKind::Issue => LedgerKind::Issue,
        ChangeKind::Burn => LedgerKind::Burn,
        _ => LedgerKind::Payment,
    };
    let payment = LedgerPayment { id, height, from, to, amount, token };
    LedgerChange { payment, time_ms: time, kind }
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
