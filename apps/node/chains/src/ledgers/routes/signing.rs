//! Routes for what a transaction needs before it is signed: its nonce and its fee.

use aether_ledger::endpoint;
use aether_node_api::problem::Problem;
use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
};
use serde::Serialize;
use utoipa::ToSchema;

use super::{current, mempool_of, parse_address, problem};
use crate::{groups::submit_problem, ledgers::Api};

/// The nonce for an account's next transaction.
#[derive(Serialize, ToSchema)]
pub(super) struct LedgerNonce {
    /// The first nonce that is neither used nor waiting.
    nonce: u64,
}

/// The minimum fee of a transaction.
#[derive(Serialize, ToSchema)]
pub(super) struct LedgerQuote {
    /// The fee, in coins.
    fee: u64,
    /// The same amount as a string, which no client rounds.
    fee_text: String,
}

/// Returns an account's next nonce, counting the transactions that any node has answered with 202.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/accounts/{address}/nonce",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("address" = String, Path, description = "The account's address."),
    ),
    responses(
        (status = 200, body = LedgerNonce),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address.", body = Problem),
    ))]
pub(super) async fn nonce(
    State(api): State<Api>,
    Path((ledger, address)): Path<(String, String)>,
) -> Result<Json<LedgerNonce>, Problem> {
    let address = parse_address(&address)?;
    let joined = current(&api, &ledger).await?;
    let nonce = mempool_of(&joined)?.next_nonce(&address).await.map_err(submit_problem)?;
    Ok(Json(LedgerNonce { nonce }))
}

/// Returns the minimum fee of a transaction, which is given in binary form without its signatures.
#[utoipa::path(post, path = "/v1/ledgers/{ledger}/fee", operation_id = "quoteLedgerFee",
    params(("ledger" = String, Path, description = "The ledger's id, or its name.")),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses(
        (status = 200, body = LedgerQuote),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Malformed transaction, or unknown call.", body = Problem),
    ))]
pub(super) async fn fee(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    body: Bytes,
) -> Result<Json<LedgerQuote>, Problem> {
    let joined = current(&api, &ledger).await?;
    let fee = endpoint::fee(mempool_of(&joined)?.group(), &body).await.map_err(problem)?;
    Ok(Json(LedgerQuote { fee, fee_text: fee.to_string() }))
}
