//! Routes for proofs of a ledger's rows.

use aether_ledger::{
    Account, Receipt, endpoint, row_key,
    tokens::{Symbol, holding},
};
use aether_node_api::{ledgers::LedgerQuery, problem::Problem};
use aether_node_frame::typed;
use axum::{
    extract::{Path, Query, State},
    http::StatusCode,
    response::IntoResponse,
};
use serde::Deserialize;

use super::{catch_up, mempool_of, parse_address, problem};
use crate::{
    groups::{group_problem, octets, with_deadline},
    ledgers::Api,
};

/// Returns a proof of an account's coin balance, after waiting for the next final block. `aether
/// ledger verify` checks it without a node, using only the group's ticket.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/accounts/{address}/proof",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("address" = String, Path, description = "The account's address."),
        LedgerQuery,
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address.", body = Problem),
        (status = 504, description = "No block was finalized in time.", body = Problem),
    ))]
pub(super) async fn prove(
    State(api): State<Api>,
    Path((ledger, address)): Path<(String, String)>,
    Query(query): Query<LedgerQuery>,
) -> Result<impl IntoResponse, Problem> {
    row_proof(&api, &ledger, Account::row(&parse_address(&address)?), query, false).await
}

/// Returns a proof of an account's balance of a token, which reflects all that was final
/// before the call. The npm package verifies it.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/accounts/{address}/tokens/{token}/proof",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("address" = String, Path, description = "The account's address."),
        ("token" = String, Path, description = "The token's symbol."),
        LedgerQuery,
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address or symbol.", body = Problem),
        (status = 504, description = "No block was finalized in time.", body = Problem),
    ))]
pub(super) async fn prove_token(
    State(api): State<Api>,
    Path((ledger, address, token)): Path<(String, String, String)>,
    Query(query): Query<LedgerQuery>,
) -> Result<impl IntoResponse, Problem> {
    let token = Symbol::try_from(token)
        .map_err(|error| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error))?;
    let key = row_key(&holding(&token, &parse_address(&address)?));
    row_proof(&api, &ledger, key, query, false).await
}

/// Returns a proof that a transaction took effect, and in which block, or that it hasn't yet. Waits
/// for the next final block. It is verified like an account proof.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/transactions/{id}/proof",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("id" = String, Path, description = "The transaction's id."),
        LedgerQuery,
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "No such ledger, or invalid id.", body = Problem),
        (status = 504, description = "No block was finalized in time.", body = Problem),
    ))]
pub(super) async fn prove_transaction(
    State(api): State<Api>,
    Path((ledger, name)): Path<(String, String)>,
    Query(query): Query<LedgerQuery>,
) -> Result<impl IntoResponse, Problem> {
    let id = endpoint::parse_id(&typed::hex_id(&name)).map_err(problem)?;
    row_proof(&api, &ledger, Receipt::row(&id), query, false).await
}

#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct RowQuery {
    /// Has an idle ledger make a block first, so that the proof has a recent time.
    fresh: bool,
    /// Deadline in seconds: 10 by default, a day at most.
    deadline_seconds: Option<f64>,
}

/// Returns a proof of any row's value, or of its absence. `aether-ledger-client` verifies it.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/rows/{key}/proof",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("key" = String, Path, description = "The row's full key, in hex."),
        RowQuery,
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid key, or such rows aren't proved.", body = Problem),
        (status = 504, description = "No block was finalized in time.", body = Problem),
    ))]
pub(super) async fn prove_row(
    State(api): State<Api>,
    Path((ledger, key)): Path<(String, String)>,
    Query(RowQuery { fresh, deadline_seconds }): Query<RowQuery>,
) -> Result<impl IntoResponse, Problem> {
    let key = endpoint::parse_row(&key).map_err(problem)?;
    row_proof(&api, &ledger, key, LedgerQuery { local: false, deadline_seconds }, fresh).await
}

async fn row_proof(
    api: &Api,
    ledger: &str,
    key: Vec<u8>,
    query: LedgerQuery,
    fresh: bool,
) -> Result<impl IntoResponse + use<>, Problem> {
    let joined = api.groups.get(ledger).await.map_err(group_problem)?;
    let mempool = mempool_of(&joined)?;
    if !query.local {
        catch_up(mempool).await?;
    }
    let proving = endpoint::prove(mempool.group(), key, fresh);
    Ok(octets(with_deadline(query.deadline_seconds, proving).await?))
}
