//! Routes for EVM chains. They are joined like any other group.

mod genesis;
mod votes;

use std::time::Duration;

use aether_consensus::{Freshness, SubmitError};
use aether_evm::{
    ChainConfig, ChainError, GenesisFile, MULTICALL3, RULES, Rpc,
    proofs::Subject,
    text::{parse_address, parse_amount},
};
use aether_mesh::{access::Role, identity};
use aether_node_api::{
    evm::{Chain, ChainProof, ChainQuery, NewChain},
    groups::Group,
    problem::Problem,
};
use aether_node_frame::server::{Input, Routes, Tag};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::{StatusCode, header},
    response::IntoResponse,
};
use data_encoding::BASE64;
use serde::Deserialize;
use serde_json::json;
use utoipa_axum::routes;

use super::{
    Api,
    config::sum_balances,
    explorer,
    first::chains,
    listener::{find, rpc_of},
};
use crate::groups::{GroupEntry, ProofFile, Proved, found, with_deadline};

const TAG: Tag = Tag::of_resources("chains", "Groups that run Ethereum's virtual machine.");

/// The pause after a barrier that no quorum has answered.
const BARRIER_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(show))
        .with(Role::Reader, Input::LARGE, routes!(query))
        .with(Role::Writer, Input::LARGE, routes!(rpc))
        .reader(routes!(prove))
        .with(Role::Admin, Input::LARGE, routes!(create))
        .with(Role::Admin, Input::LARGE, routes!(votes::vote))
        .with(Role::Admin, Input::up_to(genesis::MAX_IMPORT), routes!(genesis::import))
        .reader(routes!(genesis::export))
        .pages("/explorer/evm", explorer::pages())
}

fn invalid(why: impl ToString) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why.to_string())
}

/// Waits until this node has every block that was final before the call.
async fn catch_up(rpc: &Rpc) -> Result<(), SubmitError> {
    while rpc.chain().group().barrier().await?.freshness != Freshness::Current {
        tokio::time::sleep(BARRIER_PAUSE).await;
    }
    Ok(())
}

/// Founds a chain with this node as a validator. Other nodes join with the group's ticket.
#[utoipa::path(post, path = "/v1/chains", request_body = NewChain, responses(
    (status = 201, body = Group),
    (status = 409, description = "The name is taken, or there are too many.", body = Problem),
    (status = 422, description = "A name, an address or a number is invalid.", body = Problem),
    (status = 507, description = "The change can't be stored.", body = Problem),
))]
async fn create(
    State(api): State<Api>,
    Json(new): Json<NewChain>,
) -> Result<(StatusCode, Json<Group>), Problem> {
    found(&api.groups, &new.group, configure(&new, None)?.encode(), None).await
}

/// Returns a new chain's parameters: those of the request, or else of its file.
fn configure(new: &NewChain, file: Option<&GenesisFile>) -> Result<ChainConfig, Problem> {
    let chain_id = new.chain_id.or_else(|| file?.chain_id());
    let chain_id = chain_id.map_or_else(random_chain_id, Ok).map_err(invalid)?;
    let mut config =
        file.map_or_else(|| ChainConfig::new(chain_id), |file| file.full_config(chain_id));
    if let Some(rules) = new.rules.filter(|rules| *rules != RULES) {
        return Err(invalid(format!("invalid rules version {rules}: new chains have {RULES}")));
    }
    config.decisions.extend(votes::parse(&new.decisions)?);
    let balance = |(address, wei): (&String, &String)| {
        Ok((parse_address(address)?, parse_amount(wei, "wei")?))
    };
    config.accounts = sum_balances(new.accounts.iter().map(balance)).map_err(invalid)?;
    config.gas_price = new.gas_price.unwrap_or(config.gas_price);
    config.gas_limit = new.gas_limit.unwrap_or(config.gas_limit);
    let governor = new.governor.as_deref().map(parse_address).transpose().map_err(invalid)?;
    config.governor = governor.or(config.governor);
    config.history = new.history_seconds.map_or(config.history, Duration::from_secs);
    config.check().map_err(invalid)?;
    Ok(config)
}

/// Returns an id of 31 bits, which all tools take. It is above those of the well-known chains.
pub(super) fn random_chain_id() -> anyhow::Result<u64> {
    let [a, b, c, d, ..] = identity::generate()?.to_bytes();
    Ok(u64::from(u32::from_be_bytes([a, b, c, d]) >> 2 | 1 << 30))
}

async fn describe(api: &Api, entry: &GroupEntry) -> Result<Chain, Problem> {
    let rpc = rpc_of(entry)?;
    let config = rpc.chain().config();
    let name = entry.name();
    let id = rpc.chain().group().id().to_string();
    let path = api.first.path_of(entry).await;
    let url = api.url.as_ref().map(|url| format!("{url}{path}"));
    // A member without a block knows only how the chain started.
    let decided = rpc.chain().governance().await.ok();
    let decided = decided.as_ref();
    let open = rpc.chain().open_votes().await.unwrap_or_default();
    let governor = decided.map_or(config.governor, |now| now.governor);
    let (oldest_block, oldest_state) = rpc.chain().oldest_block_and_state().await.ok().unzip();
    Ok(Chain {
        viem: viem(name, config.chain_id, url.as_deref()),
        rpc: url,
        id,
        name: name.to_owned(),
        chain_id: config.chain_id,
        block: rpc.chain().block_number(),
        gas_price: decided.map_or(config.gas_price, |now| now.settings.gas_price),
        gas_limit: decided.map_or(config.gas_limit, |now| now.settings.gas_limit),
        governor: governor.map(|governor| governor.to_string()),
        governance: decided.map(|now| votes::describe(now, &open)),
        history_seconds: config.history.as_secs(),
        oldest_block,
        oldest_state,
    })
}

/// Returns the argument of viem's `defineChain`.
fn viem(name: &str, chain_id: u64, url: Option<&str>) -> serde_json::Value {
    let sockets: Vec<_> = url.iter().map(|url| url.replacen("http", "ws", 1)).collect();
    json!({
        "id": chain_id,
        "name": name,
        "nativeCurrency": { "name": "Ether", "symbol": "ETH", "decimals": 18 },
        "rpcUrls": { "default": { "http": url.as_slice(), "webSocket": sockets } },
        "contracts": { "multicall3": { "address": MULTICALL3.to_string() } },
        "blockTime": 250,
    })
}

/// Lists the node's chains that have started.
#[utoipa::path(get, path = "/v1/chains", responses((status = 200, body = Vec<Chain>)))]
async fn list(State(api): State<Api>) -> Json<Vec<Chain>> {
    let all = chains(&api.groups).await;
    let mut described = Vec::new();
    for entry in &all {
        described.extend(describe(&api, entry).await.ok());
    }
    Json(described)
}

/// Returns a chain's parameters, and this node's latest block.
#[utoipa::path(get, path = "/v1/chains/{chain}",
    params(("chain" = String, Path, description = "The id, or the name if it is unique.")),
    responses((status = 200, body = Chain)))]
async fn show(State(api): State<Api>, Path(chain): Path<String>) -> Result<Json<Chain>, Problem> {
    let entry = find(&api.groups, &chain).await?;
    describe(&api, &entry).await.map(Json)
}

/// Calls a method of Ethereum's JSON-RPC that only reads, and returns its `result` or `error`. It
/// sees every block that any node has shown before, unless `evm.stale_reads` is on.
#[utoipa::path(post, path = "/v1/chains/{chain}/query", request_body = ChainQuery,
    params(("chain" = String, Path, description = "The id, or the name if it is unique.")),
    responses((status = 200, body = serde_json::Value)))]
async fn query(
    State(api): State<Api>,
    Path(chain): Path<String>,
    Json(query): Json<ChainQuery>,
) -> Result<impl IntoResponse, Problem> {
    Ok(answer(rpc_of(&find(&api.groups, &chain).await?)?.read_only(), query).await)
}

/// Like `query`, but also sends signed transactions.
#[utoipa::path(post, path = "/v1/chains/{chain}/rpc", operation_id = "callChain",
    request_body = ChainQuery,
    params(("chain" = String, Path, description = "The id, or the name if it is unique.")),
    responses((status = 200, body = serde_json::Value)))]
async fn rpc(
    State(api): State<Api>,
    Path(chain): Path<String>,
    Json(query): Json<ChainQuery>,
) -> Result<impl IntoResponse, Problem> {
    Ok(answer(rpc_of(&find(&api.groups, &chain).await?)?, query).await)
}

async fn answer(rpc: Rpc, ChainQuery { method, params, .. }: ChainQuery) -> impl IntoResponse {
    let request = json!({ "id": 1, "method": method, "params": params }).to_string();
    ([(header::CONTENT_TYPE, "application/json")], rpc.handle(request.as_bytes()).await)
}

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct ProofQuery {
    /// An address, or the hash of a transaction.
    of: String,
    /// A slot of that address, to prove instead of its balance and nonce.
    slot: Option<String>,
    /// How long to wait for a block that certifies the state.
    deadline_seconds: Option<f64>,
}

/// Returns a proof of a current balance or slot, or of a receipt. It reflects all that was final on
/// this node before the call, and needs a quorum.
#[utoipa::path(get, path = "/v1/chains/{chain}/proof",
    params(
        ("chain" = String, Path, description = "The id, or the name if it is unique."),
        ProofQuery,
    ),
    responses(
        (status = 200, body = ChainProof),
        (status = 410, description = "This node doesn't keep the receipt.", body = Problem),
        (status = 422, description = "Invalid address, hash or slot.", body = Problem),
        (status = 504, description = "The validators didn't agree in time.", body = Problem),
    ))]
async fn prove(
    State(api): State<Api>,
    Path(chain): Path<String>,
    Query(ProofQuery { of, slot, deadline_seconds }): Query<ProofQuery>,
) -> Result<Json<ChainProof>, Problem> {
    let subject = match (of.parse(), slot) {
        (Ok(hash), None) => Subject::Receipt(hash),
        (_, None) => Subject::Account(parse_address(&of).map_err(invalid)?),
        (_, Some(slot)) => {
            let wrong = |_| invalid(format!("invalid slot {slot:?}: expected a number"));
            Subject::Slot(parse_address(&of).map_err(invalid)?, slot.parse().map_err(wrong)?)
        }
    };
    let rpc = rpc_of(&find(&api.groups, &chain).await?)?;
    let proved = with_deadline(deadline_seconds, async {
        catch_up(&rpc).await?;
        let proof = match rpc.chain().prove(subject).await {
            Ok(proof) => Ok(proof),
            Err(ChainError::NotKept(why)) => Err(Problem::new(StatusCode::GONE, why.to_string())),
            Err(ChainError::Member(error)) => return Err(error),
            Err(_) => return Err(SubmitError::Expired),
        };
        Ok((proof, rpc.chain().group().handovers().await?))
    });
    let (proof, handovers) = proved.await?;
    let missing =
        || Problem::new(StatusCode::NOT_FOUND, format!("transaction {of} is in no block"));
    let proof = proof?.ok_or_else(missing)?;
    let row = ProofFile::new(Proved::Row { key: proof.key, proof: proof.row }, handovers);
    let inclusion = proof.inclusion.map(|inclusion| json!(inclusion));
    Ok(Json(ChainProof { row: BASE64.encode(&row.encode()), inclusion }))
}
