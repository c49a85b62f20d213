//! Founding a chain from a genesis file, and exporting one.

use aether_evm::{ChainError, ConfigError, GenesisFile, U256};
use aether_node_api::{errors::error_chain, evm::ChainImport, groups::Group, problem::Problem};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::{StatusCode, header},
    response::IntoResponse,
};
use serde::Deserialize;
use tokio::sync::Mutex;

use super::{catch_up, configure, invalid};
use crate::{
    evm::{
        Api,
        listener::{find, rpc_of},
    },
    groups::{found, submit_problem, with_deadline},
};

pub(super) const MAX_IMPORT: usize = 1 << 30;

/// Imports and exports take turns, since each holds a whole state in memory.
static TURN: Mutex<()> = Mutex::const_new(());

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let done = aether_task::spawn_blocking(work).await;
    done.map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

/// Founds a chain from a genesis file of geth, Besu or GoQuorum. It gets its first block once the
/// validators have joined, and this node has sent them the accounts.
#[utoipa::path(post, path = "/v1/imports/chains", operation_id = "importChain",
    request_body = ChainImport,
    responses(
        (status = 201, body = Group),
        (status = 409, description = "The name is taken, or there are too many.", body = Problem),
        (status = 422, description = "The file or a parameter is invalid.", body = Problem),
        (status = 507, description = "The file can't be stored.", body = Problem),
    ))]
pub(super) async fn import(
    State(api): State<Api>,
    Json(ChainImport { chain, genesis, .. }): Json<ChainImport>,
) -> Result<(StatusCode, Json<Group>), Problem> {
    let _turn = TURN.lock().await;
    let group = chain.group.clone();
    let reading = blocking(move || {
        let file = GenesisFile::parse(genesis.as_bytes()).map_err(invalid)?;
        configure(&chain, Some(&file)).map(|config| (config, file))
    });
    let (config, file) = reading.await??;
    if config.gas_price > 0 && !file.is_funded() && config.accounts.values().all(U256::is_zero) {
        return Err(invalid(ConfigError::Unfunded));
    }
    let unstored = |error| Problem::new(StatusCode::INSUFFICIENT_STORAGE, error_chain(&error));
    let is_new = file.stage(api.node(), &group.name).await.map_err(unstored)?;
    let founded = found(&api.groups, &group, config.encode(), None).await;
    // Otherwise, the chain that has taken the name may still need the file.
    if founded.is_err() && is_new {
        file.unstage(api.node(), &group.name).await.map_err(unstored)?;
    }
    founded
}

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportQuery {
    /// Read this node's state only, which works without a quorum.
    local: Option<bool>,
    /// How long to wait for the validators.
    deadline_seconds: Option<f64>,
}

/// Returns a genesis file with a chain's accounts, code, storage and settings.
#[utoipa::path(get, path = "/v1/chains/{chain}/export", operation_id = "exportChain",
    params(
        ("chain" = String, Path, description = "The id, or the name if it is unique."),
        ExportQuery,
    ),
    responses(
        (status = 200, body = serde_json::Value),
        (status = 409, description = "The chain has no block yet.", body = Problem),
        (status = 504, description = "No quorum answered in time.", body = Problem),
    ))]
pub(super) async fn export(
    State(api): State<Api>,
    Path(chain): Path<String>,
    Query(ExportQuery { local, deadline_seconds }): Query<ExportQuery>,
) -> Result<impl IntoResponse, Problem> {
    let rpc = rpc_of(&find(&api.groups, &chain).await?)?;
    if local != Some(true) {
        with_deadline(deadline_seconds, catch_up(&rpc)).await?;
    }
    let _turn = TURN.lock().await;
    let file = rpc.chain().export().await.map_err(|error| match error {
        ChainError::Member(error) => submit_problem(error),
        other => Problem::new(StatusCode::CONFLICT, other.to_string()),
    })?;
    Ok(([(header::CONTENT_TYPE, "application/json")], blocking(move || file.to_json()).await?))
}
