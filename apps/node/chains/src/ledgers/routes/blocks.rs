//! Routes for ledger blocks and their contents.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use aether_consensus::{
    View,
    proto::{block::Block, leaders::Leaders},
};
use aether_ledger::{
    Ledger as Machine, Mempool, Refused, Transaction, TransactionId, endpoint, tokens::Tokens,
};
use aether_light::{Genesis, Handover, Validators};
use aether_mesh::{PeerId, identity::peer_id};
use aether_node_api::{
    ledgers::{LedgerBlock, LedgerBlocks, LedgerCall, LedgerContent},
    problem::Problem,
};
use aether_node_frame::{server::params, typed};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
    response::IntoResponse,
};
use serde::Deserialize;

use super::{catch_up, current, mempool_of, problem};
use crate::{
    groups::{GroupEntry, group_problem, octets, submit_problem, with_deadline},
    ledgers::Api,
};

/// Default number of blocks per page.
const DEFAULT_BLOCKS: u64 = 20;

/// Maximum number of blocks per page.
const MAX_BLOCKS: u64 = 200;

/// Query parameters for a page of blocks.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct BlocksQuery {
    before: Option<u64>,
    limit: Option<u64>,
}

/// Lists the final blocks, newest first. A node that is no archive, or is still fetching the early
/// blocks, lacks those.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/blocks",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("before" = Option<u64>, Query, description = "The previous page's `next`."),
        ("limit" = Option<u64>, Query, description = "20 by default, 200 at most."),
    ),
    responses(
        (status = 200, body = LedgerBlocks),
        (status = 404, description = "No such ledger.", body = Problem),
    ))]
pub(super) async fn blocks(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    Query(BlocksQuery { before, limit }): Query<BlocksQuery>,
) -> Result<Json<LedgerBlocks>, Problem> {
    let joined = current(&api, &ledger).await?;
    let mempool = mempool_of(&joined)?;
    let status = mempool.group().status().await.map_err(submit_problem)?;
    let newest = before.map_or(status.height, |before| before.saturating_sub(1).min(status.height));
    let limit = params::page_limit(limit.unwrap_or(DEFAULT_BLOCKS), MAX_BLOCKS);
    let after = newest.saturating_sub(limit).max(status.begins_after);
    let mut found = read_blocks(mempool, after, newest).await?;
    found.reverse();
    let epochs =
        Epochs::load(&joined, found.first().map_or(0, |block| block.header().epoch)).await?;
    Ok(Json(LedgerBlocks {
        blocks: found.iter().map(|block| epochs.describe(block)).collect(),
        next: (after > status.begins_after).then_some(after + 1),
    }))
}

/// Returns a final block and its transactions.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/blocks/{height}",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("height" = u64, Path, description = "The block's height."),
    ),
    responses(
        (status = 200, body = LedgerContent),
        (status = 404, description = "No such ledger, or this node doesn't have the block.",
            body = Problem),
    ))]
pub(super) async fn block(
    State(api): State<Api>,
    Path((ledger, height)): Path<(String, u64)>,
) -> Result<Json<LedgerContent>, Problem> {
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let mempool = mempool_of(&joined)?;
    let block = block_at(mempool, height).await?;
    let chain = mempool.group().id();
    let included: Vec<(TransactionId, Transaction)> = aether_ledger::transactions(&block)
        .map(|transaction| (transaction.id(&chain), transaction))
        .collect();
    let ids: Vec<TransactionId> = included.iter().map(|(id, _)| *id).collect();
    let done = mempool.group().query_local(move |ledger, view| {
        let is_done = |id| ledger.receipt(view, id).is_some_and(|receipt| receipt.height == height);
        // A duplicated transaction took effect only once.
        let mut known = BTreeSet::new();
        ids.iter().map(|id| is_done(id) && known.insert(id)).collect::<Vec<_>>()
    });
    let done = done.await.map_err(submit_problem)?;
    let calls = included.into_iter().zip(done).map(|((id, transaction), done)| LedgerCall {
        id,
        sender: transaction.sender(),
        nonce: transaction.nonce,
        fee: transaction.fee,
        call: ciborium::from_reader(&transaction.call[..]).ok(),
        done,
    });
    let block = Epochs::load(&joined, block.header().epoch).await?.describe(&block);
    Ok(Json(LedgerContent { block, calls: calls.collect() }))
}

/// Lists the ids of the transactions that a block has refused, and that have paid their fee.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/blocks/{height}/charged",
    operation_id = "listChargedLedgerTransactions",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("height" = u64, Path, description = "The block's height."),
    ),
    responses(
        (status = 200, body = Vec<String>),
        (status = 404, description = "No such ledger, or this node doesn't have the block.",
            body = Problem),
    ))]
pub(super) async fn charged(
    State(api): State<Api>,
    Path((ledger, height)): Path<(String, u64)>,
) -> Result<Json<BTreeSet<TransactionId>>, Problem> {
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let mempool = mempool_of(&joined)?;
    let block = block_at(mempool, height).await?;
    let chain = mempool.group().id();
    let ids: Vec<_> = aether_ledger::transactions(&block).map(|sent| sent.id(&chain)).collect();
    let charged = mempool.group().query_local(move |ledger, view| {
        ids.into_iter().filter(|id| is_charged(ledger, view, id, height)).collect()
    });
    charged.await.map(Json).map_err(submit_problem)
}

/// Whether the block at `height` has refused a transaction, and taken its fee.
fn is_charged(ledger: &Machine<Tokens>, view: &View<'_>, id: &TransactionId, height: u64) -> bool {
    let outcome = ledger.outcome(view, id);
    matches!(outcome, Some(Err(Refused::Charged { height: at, .. })) if at == height)
}

/// Returns the signed binary form of a transaction that took effect.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/transactions/{id}/signed",
    operation_id = "getSignedLedgerTransaction",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("id" = String, Path, description = "The transaction's id."),
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404,
            description = "No such ledger, or this node has no record that the transaction took \
                effect.",
            body = Problem),
    ))]
pub(super) async fn signed(
    State(api): State<Api>,
    Path((ledger, name)): Path<(String, String)>,
) -> Result<impl IntoResponse, Problem> {
    let joined = current(&api, &ledger).await?;
    let name = typed::hex_id(&name);
    Ok(octets(endpoint::signed(mempool_of(&joined)?.group(), &name).await.map_err(problem)?))
}

/// Returns the ledger's binary genesis, whose hash is the ledger's id. It is used to verify proofs.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/genesis",
    params(("ledger" = String, Path, description = "The ledger's id, or its name.")),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "No such ledger.", body = Problem),
    ))]
pub(super) async fn genesis(
    State(api): State<Api>,
    Path(ledger): Path<String>,
) -> Result<impl IntoResponse, Problem> {
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let genesis = ledger_genesis(&joined)?.encode();
    Ok(octets(genesis.expect("the genesis of a started group is within the size limits")))
}

fn ledger_genesis(joined: &GroupEntry) -> Result<&Genesis, Problem> {
    mempool_of(joined)?;
    Ok(joined.genesis().expect("an open ledger has a genesis"))
}

async fn block_at(mempool: &Mempool<Tokens>, height: u64) -> Result<Arc<Block>, Problem> {
    let mut status = mempool.group().status().await.map_err(submit_problem)?;
    if height > status.height {
        catch_up(mempool).await?;
        status = mempool.group().status().await.map_err(submit_problem)?;
    }
    let missing = || {
        let detail = format!(
            "block {height} not found: this node has blocks {} to {}",
            status.begins_after + 1,
            status.height
        );
        Problem::new(StatusCode::NOT_FOUND, detail)
    };
    if height <= status.begins_after || height > status.height {
        return Err(missing());
    }
    read_blocks(mempool, height - 1, height).await?.pop().ok_or_else(missing)
}

/// Reads the final blocks with heights in `(after, to]`. Block `to` must be final. Fails if one of
/// them can't be read, so that no list has a gap.
async fn read_blocks(
    mempool: &Mempool<Tokens>,
    after: u64,
    to: u64,
) -> Result<Vec<Arc<Block>>, Problem> {
    let reading = async {
        let mut found = Vec::new();
        let mut blocks = mempool.group().subscribe(after);
        while found.last().map_or(after, |block: &Arc<Block>| block.header().height) < to {
            let Some(block) = blocks.next().await else { return Ok(None) };
            found.push(block);
        }
        found.retain(|block| block.header().height <= to);
        Ok(Some(found))
    };
    with_deadline(None, reading).await?.ok_or_else(|| {
        Problem::busy(format!(
            "failed to read the blocks {} to {to}: see this node's log, and ask another member",
            after + 1
        ))
    })
}

/// The validator set and leader schedule of each epoch.
pub(super) struct Epochs(Vec<(Validators, Leaders)>);

impl Epochs {
    /// Loads all epochs up to and including `epoch`, which must be the epoch of a final block.
    /// Waits if the validator set handover from the previous epoch is not on disk yet.
    pub(super) async fn load(joined: &GroupEntry, epoch: u64) -> Result<Self, Problem> {
        let group = mempool_of(joined)?.group();
        let first = ledger_genesis(joined)?;
        let known = async {
            loop {
                let later = group.handovers().await?;
                if u64::try_from(later.len()).is_ok_and(|ended| ended >= epoch) {
                    return Ok(later);
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let later = with_deadline(None, known).await?.into_iter().map(|Handover { next, .. }| next);
        let epochs = std::iter::once(first.validators.clone()).chain(later);
        Ok(Self(epochs.map(|set| (set.clone(), Leaders::new(&set))).collect()))
    }

    pub(super) fn contains(&self, epoch: u64) -> bool {
        usize::try_from(epoch).is_ok_and(|epoch| epoch < self.0.len())
    }

    fn epoch(&self, epoch: u64) -> &(Validators, Leaders) {
        let known = usize::try_from(epoch).ok().and_then(|epoch| self.0.get(epoch));
        known.expect("epochs were loaded up to the block's epoch")
    }

    pub(super) fn describe(&self, block: &Block) -> LedgerBlock {
        let header = block.header();
        let (set, leaders) = self.epoch(header.epoch);
        let peer = |place| -> PeerId {
            peer_id(&set.get(place).expect("a final block has valid validator indices").key)
        };
        let mut missed: Vec<u16> = (header.parent_view + 1..header.view)
            .take(Validators::MAX)
            .map(|view| leaders.of(view))
            .collect();
        missed.sort_unstable();
        missed.dedup();
        LedgerBlock {
            height: header.height,
            id: block.hash().to_string(),
            time_ms: header.time,
            proposer: peer(header.proposer),
            missed: missed.into_iter().map(peer).collect(),
            transactions: aether_ledger::transactions(block).count(),
        }
    }
}
