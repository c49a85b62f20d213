//! File exports of a group: proofs and snapshots of its state.

use std::time::Duration;

use aether_consensus::{Group, SubmitError};
use aether_light::{GroupId, Header, Proof};
use aether_node_api::{
    errors::error_chain,
    groups::{self as types, NewGroup},
    problem::Problem,
};
use aether_node_frame::server::parse_peer;
use aether_registry::{Archive, Registry, RegistryInit, query};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State},
    http::{StatusCode, header},
    response::IntoResponse,
};
use serde::Deserialize;

use super::{
    found, group_problem,
    items::{ReadQuery, read_state},
    submit_problem,
};
use crate::groups::{Api, ProofFile, Proved};

/// Time allowed for a finalized block to reach the disk.
const PERSIST_TIMEOUT: Duration = Duration::from_secs(1);

/// Query parameters that select an item in a block.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProofQuery {
    height: u64,
    index: u32,
}

/// Query parameters that select the blocks above a height.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HeadersQuery {
    after: u64,
}

/// Query parameters for founding a group from a snapshot.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RestoreQuery {
    name: String,
    validators: u16,
    #[serde(default)]
    allow: String,
}

/// Returns a proof that a command is final. `aether group verify` checks it without a node, using
/// only the group's ticket, even if the validators have changed. The height and index are in the
/// command's response.
#[utoipa::path(get, path = "/v1/groups/{group}/proof",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("height" = u64, Query, description = "The block's height."),
        ("index" = u32, Query, description = "The command's index in the block."),
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "No such group or command.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
    ))]
pub(super) async fn prove(
    State(api): State<Api>,
    Path(group): Path<String>,
    Query(ProofQuery { height, index }): Query<ProofQuery>,
) -> Result<impl IntoResponse, Problem> {
    let joined = api.groups.get(&group).await.map_err(group_problem)?;
    let group = joined.registry().map_err(group_problem)?;
    let proof =
        wait_for_proof(group, ProofQuery { height, index }).await.map_err(submit_problem)?;
    let mut proof = proof.ok_or_else(|| {
        let detail = format!(
            "item {index} of block {height} not found on this node; a node that joined late lacks \
             early blocks, so try another node"
        );
        Problem::new(StatusCode::NOT_FOUND, detail)
    })?;
    group.link(&mut proof.finality).await.map_err(submit_problem)?;
    let handovers = group.handovers().await.map_err(submit_problem)?;
    Ok(octets(ProofFile::new(Proved::Item(proof), handovers).encode()))
}

/// Returns the encoded headers of the next few blocks that this node has of a group, ledger or
/// chain. With them `verify` links an old proof to a newer ticket.
#[utoipa::path(get, path = "/v1/groups/{group}/headers", operation_id = "getGroupHeaders",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("after" = u64, Query, description = "The height after which to start."),
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "No such group.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
    ))]
pub(super) async fn headers(
    State(api): State<Api>,
    Path(group): Path<String>,
    Query(HeadersQuery { after }): Query<HeadersQuery>,
) -> Result<impl IntoResponse, Problem> {
    let entry = api.groups.get(&group).await.map_err(group_problem)?;
    let member = entry.member().map_err(group_problem)?;
    let found = member.recovery().headers(after).await.map_err(submit_problem)?;
    Ok(octets(found.iter().flat_map(Header::encode).collect()))
}

/// Builds a proof, waiting briefly for a newly finalized block to reach the disk.
async fn wait_for_proof(
    group: &Group<Registry>,
    ProofQuery { height, index }: ProofQuery,
) -> Result<Option<Proof>, SubmitError> {
    let proved = async {
        loop {
            let proof = group.prove(height, index).await?;
            if proof.is_some() || group.status().await?.height < height {
                return Ok(proof);
            }
            tokio::time::sleep(PERSIST_TIMEOUT / 50).await;
        }
    };
    tokio::time::timeout(PERSIST_TIMEOUT, proved).await.unwrap_or(Ok(None))
}

/// Exports the agreed state as a file from which a new group can start. With `local`, exports this
/// node's state; in a group without a quorum, the member with the highest block is most up to date.
#[utoipa::path(get, path = "/v1/groups/{group}/snapshot",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("local" = Option<bool>, Query, description = "Read this node's state only."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "No such group.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
        (status = 504, description = "No quorum answered in time.", body = Problem),
    ))]
pub(super) async fn snapshot(
    State(api): State<Api>,
    Path(group): Path<String>,
    Query(ReadQuery { local, deadline_seconds }): Query<ReadQuery>,
) -> Result<impl IntoResponse, Problem> {
    let joined = api.groups.get(&group).await.map_err(group_problem)?;
    let id = GroupId::from_hash(joined.id());
    let archive = read_state(&api, &group, local, deadline_seconds, move |registry, view| {
        let height = view.height();
        let version = registry.version(view);
        Archive::new(id, height, version, query::entries(view, ""))
    });
    Ok(octets(archive.await?.encode()))
}

/// Founds a group from a snapshot file, with its own name and validators as in `POST /v1/groups`.
/// Use this to recover when a quorum is permanently lost.
#[utoipa::path(post, path = "/v1/groups/restore",
    params(
        ("name" = String, Query, description = "The new group's name, 1 to 64 bytes."),
        ("validators" = u16, Query, description = "The number of validators, 1 to 256."),
        ("allow" = Option<String>, Query,
            description = "Comma-separated peer ids that may join as validators."),
    ),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses(
        (status = 201, body = types::Group),
        (status = 409, description = "The node is in too many groups.", body = Problem),
        (status = 413, description = "The file is too large.", body = Problem),
        (status = 422, description = "The file is corrupt or not a snapshot.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn restore(
    State(api): State<Api>,
    Query(RestoreQuery { name, validators, allow }): Query<RestoreQuery>,
    body: Bytes,
) -> Result<(StatusCode, Json<types::Group>), Problem> {
    let archive = Archive::decode(&body);
    let archive = archive
        .map_err(|error| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error_chain(&error)))?;
    let allow = allow.split(',').filter(|peer| !peer.is_empty()).map(parse_peer);
    let new = NewGroup { name, validators, allow: allow.collect::<Result<_, _>>()? };
    let init = RegistryInit::restoring(&archive);
    found(&api.groups, &new, init.encode(), Some(&archive)).await
}

pub(crate) fn octets(bytes: Vec<u8>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/octet-stream")], bytes)
}
