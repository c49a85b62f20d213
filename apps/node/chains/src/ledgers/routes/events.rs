//! Event streams of finalized blocks and payments.

use std::{collections::VecDeque, time::Duration};

use aether_consensus::{Blocks, Group};
use aether_ledger::{Address, EventPosition, Ledger as Machine, Mempool, endpoint, tokens::Tokens};
use aether_node_api::{
    ledgers::{LedgerBlock, LedgerPayment},
    problem::Problem,
};
use aether_node_frame::server::last_event_id;
use axum::{
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    response::sse::{Event, Sse},
};
use futures::{Stream, stream};
use tokio::time::timeout;

use super::{blocks::Epochs, mempool_of, parse_address, payment, problem};
use crate::{
    groups::{GroupEntry, group_problem, submit_problem},
    ledgers::Api,
};

/// Number of payments read at a time.
const PAGE: usize = 256;

/// How long this node may take to learn of a block that a client has seen elsewhere.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Streams final blocks as server-sent events named `block`, starting now or after the block given
/// by `Last-Event-ID`. Each event's id is the block's height.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/events",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("last-event-id" = Option<u64>, Header, description = "The last event id received."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = LedgerBlock),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid event id, or no such block.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn watch(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let group = mempool_of(&joined)?.group();
    let after = resume_after(group, &headers).await?;
    let blocks = group.subscribe(after);
    let epochs = Epochs::load(&joined, 0).await?;
    let reader = BlockStream { joined, blocks, epochs };
    Ok(api.events_with_ids(permit, Some(after), stream::unfold(reader, BlockStream::next)))
}

/// Returns the height after which a stream starts. Refuses a block that the ledger hasn't reached:
/// the client has followed an earlier ledger with the same id, and would wait in vain.
async fn resume_after(group: &Group<Machine<Tokens>>, headers: &HeaderMap) -> Result<u64, Problem> {
    let height = async || Ok::<_, Problem>(group.status().await.map_err(submit_problem)?.height);
    let Some(after) = last_event_id(headers)? else {
        endpoint::catch_up(group, true).await.map_err(problem)?;
        return height().await;
    };
    if after <= height().await? {
        return Ok(after);
    }
    // Only a quorum can tell that this node isn't merely behind the one that the client used.
    if !matches!(timeout(CATCH_UP, Machine::query(group, |_, _| ())).await, Ok(Ok(()))) {
        return Ok(after);
    }
    let newest = height().await?;
    if after <= newest {
        return Ok(after);
    }
    let detail = format!(
        "can't resume after block {after}, since the ledger is at block {newest}; if it was reset, \
         start again without Last-Event-ID"
    );
    Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail))
}

/// A subscriber to final blocks.
struct BlockStream {
    joined: GroupEntry,
    blocks: Blocks<Machine<Tokens>>,
    epochs: Epochs,
}

impl BlockStream {
    async fn next(mut self) -> Option<((Option<u64>, &'static str, LedgerBlock), Self)> {
        let block = self.blocks.next().await?;
        let epoch = block.header().epoch;
        if !self.epochs.contains(epoch) {
            self.epochs = Epochs::load(&self.joined, epoch).await.ok()?;
        }
        let event = (Some(block.header().height), "block", self.epochs.describe(&block));
        Some((event, self))
    }
}

/// Streams an account's outgoing and incoming payments as server-sent events named `payment`,
/// starting now or after the block given by `Last-Event-ID`. The last payment of each block has the
/// block's height as its id.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/accounts/{address}/events",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("address" = String, Path, description = "The account's address."),
        ("last-event-id" = Option<u64>, Header, description = "The last event id received."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = LedgerPayment),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address or event id.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn watch_account(
    State(api): State<Api>,
    Path((ledger, address)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let address = parse_address(&address)?;
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let mempool = mempool_of(&joined)?.clone();
    let after = resume_after(mempool.group(), &headers).await?;
    let blocks = mempool.group().subscribe(after);
    let cursor = (after, u32::MAX);
    let ready = VecDeque::new();
    let payments = PaymentStream { mempool, address, blocks, cursor, ready, is_partial: false };
    Ok(api.events_with_ids(permit, Some(after), stream::unfold(payments, PaymentStream::next)))
}

/// A subscriber to an account's payments.
struct PaymentStream {
    mempool: Mempool<Tokens>,
    address: Address,
    blocks: Blocks<Machine<Tokens>>,
    cursor: EventPosition,
    ready: VecDeque<LedgerPayment>,
    /// Whether the last block in `ready` may have further payments.
    is_partial: bool,
}

impl PaymentStream {
    async fn next(mut self) -> Option<((Option<u64>, &'static str, LedgerPayment), Self)> {
        while self.ready.is_empty() {
            let address = self.address;
            let cursor = self.cursor;
            let events = self.mempool.group().query_local(move |ledger, view| {
                ledger.since(view, address.as_bytes(), cursor, PAGE)
            });
            let events = events.await.ok()?;
            match events.last() {
                Some(last) => self.cursor = last.place,
                None => drop(self.blocks.next().await?),
            }
            self.is_partial = events.len() == PAGE;
            self.ready.extend(events.iter().filter_map(payment));
        }
        let payment = self.ready.pop_front()?;
        // Only a block's last payment gets an event id, so that a client that resumes from that id
        // has received all of the block's payments.
        let is_last = match self.ready.front() {
            Some(next) => next.height > payment.height,
            None => !self.is_partial,
        };
        Some(((is_last.then_some(payment.height), "payment", payment), self))
    }
}
