//! Routes for ledgers: groups that maintain accounts. They are joined like any other group.

mod blocks;
mod events;
mod fees;
mod founding;
mod lists;
mod proofs;
mod reading;
mod rules;
mod signing;
mod staking;
mod statement;

use std::time::Duration;

use aether_ledger::{
    Account, Address, Event, GenesisConfig, Mempool, Prices, Receipt,
    endpoint::{self, Failure},
    tokens::{Tokens, TransferEvent, holdings},
};
use aether_mesh::{access::Role, identity::peer_id};
use aether_node_api::{
    errors::error_chain,
    ledgers::{
        Ledger, LedgerAccount, LedgerPayment, LedgerPayments, LedgerQuery, LedgerStanding,
        LedgerTransaction, Ledgers,
    },
    problem::Problem,
};
use aether_node_frame::{
    server::{Input, Routes, Tag, params},
    typed,
};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State},
    http::StatusCode,
};
use futures::future::{FutureExt as _, join_all};
use serde::Deserialize;
use utoipa_axum::routes;

use self::reading::{catch_up, current, read_current, read_state};
use super::{Api, application::LedgerMember, explorer};
use crate::groups::{GroupEntry, group_problem, submit_problem, with_deadline};

/// Default number of payments per page.
const DEFAULT_PAYMENTS: usize = 50;

/// Maximum number of payments per page.
const MAX_PAYMENTS: usize = 1000;

/// How long the list of ledgers waits for them to catch up. The overview waits little longer.
const LIST_PATIENCE: Duration = Duration::from_secs(2);

const TAG: Tag = Tag::of_resources("ledgers", "Groups that maintain accounts and balances.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(show))
        .reader(routes!(blocks::genesis))
        .reader(routes!(blocks::blocks))
        .reader(routes!(blocks::block))
        .reader(routes!(blocks::charged))
        .reader(routes!(events::watch))
        .reader(routes!(lists::rules))
        .reader(routes!(lists::names))
        .reader(routes!(lists::name))
        .reader(routes!(lists::tokens))
        .reader(routes!(lists::escrows))
        .reader(routes!(account))
        .reader(routes!(statement::accounts))
        .reader(routes!(payments))
        .reader(routes!(statement::statement))
        .reader(routes!(proofs::prove))
        .reader(routes!(proofs::prove_token))
        .reader(routes!(events::watch_account))
        .reader(routes!(transaction))
        .reader(routes!(blocks::signed))
        .reader(routes!(proofs::prove_transaction))
        .reader(routes!(proofs::prove_row))
        .reader(routes!(signing::nonce))
        .with(Role::Reader, Input::LARGE.or_form(), routes!(signing::fee))
        .with(Role::Writer, Input::LARGE.or_form(), routes!(submit))
        .with(Role::Admin, Input::LARGE, routes!(founding::create))
        .admin(routes!(rules::vote))
        .admin(routes!(fees::collect))
        .map(|router| router.layer(axum::middleware::from_fn(reading::mark_stale)))
        .pages("/explorer", explorer::pages())
}

/// Lists the node's ledgers that have started.
#[utoipa::path(get, path = "/v1/ledgers", responses((status = 200, body = Ledgers)))]
async fn list(State(api): State<Api>) -> Json<Ledgers> {
    let all = api.groups.list().await;
    // A ledger in which this node is far behind is listed all the same.
    let ledgers = all.iter().filter_map(|joined| mempool_of(joined).ok());
    if tokio::time::timeout(LIST_PATIENCE, join_all(ledgers.map(catch_up))).await.is_err() {
        reading::note_stale();
    }
    let known = join_all(all.iter().map(describe)).await;
    Json(Ledgers { ledgers: known.into_iter().filter_map(Result::ok).collect() })
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct ShowQuery {
    /// Answers at once with this node's height, even if it is behind.
    local: Option<bool>,
}

/// Returns a ledger's height, the parameters for signing, and the validators.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}",
    params(
        ("ledger" = String, Path, description = "The id, or the name if it is unique."),
        ShowQuery,
    ),
    responses(
        (status = 200, body = Ledger),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "Not started yet, or not a ledger.", body = Problem),
    ))]
async fn show(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    Query(ShowQuery { local }): Query<ShowQuery>,
) -> Result<Json<Ledger>, Problem> {
    let joined = match local {
        Some(true) => api.groups.get(&ledger).await.map_err(group_problem)?,
        _ => current(&api, &ledger).await?,
    };
    describe(&joined).await.map(Json)
}

async fn describe(joined: &GroupEntry) -> Result<Ledger, Problem> {
    let group = mempool_of(joined)?.group();
    let status = group.status().await.map_err(submit_problem)?;
    let prices = group.query_local(|ledger, _| ledger.beginning().prices);
    let Prices { base, byte, work, .. } = match prices.await {
        Ok(prices) => prices,
        // A halted member answers no queries. Decoding is slower, as it reads the first accounts.
        Err(error) => {
            let config = GenesisConfig::decode(&group.genesis().application);
            config.map_err(|_| submit_problem(error))?.prices
        }
    };
    Ok(Ledger {
        id: group.id().to_string(),
        name: joined.name().to_owned(),
        height: status.height,
        root: status.root.to_string(),
        fee: base,
        fee_per_byte: byte,
        fee_per_work: work,
        validators: status.validators.iter().map(|validator| peer_id(&validator.key)).collect(),
    })
}

/// Returns an account's balances. The read is linearizable and needs a quorum of validators; with
/// `local` it returns this node's state, which may be stale.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/accounts/{address}",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("address" = String, Path, description = "The account's address."),
        LedgerQuery,
    ),
    responses(
        (status = 200, body = LedgerAccount),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address.", body = Problem),
        (status = 504, description = "No quorum answered in time.", body = Problem),
    ))]
async fn account(
    State(api): State<Api>,
    Path((ledger, address)): Path<(String, String)>,
    Query(query): Query<LedgerQuery>,
) -> Result<Json<LedgerAccount>, Problem> {
    let address = parse_address(&address)?;
    let found = read_state(&api, &ledger, query, move |ledger, view| {
        let Account { nonce, coins } = ledger.account(view, &address);
        let tokens = holdings(view, &address);
        let height = view.height();
        LedgerAccount { address, coins, tokens, nonce, height }
    });
    found.await.map(Json)
}

/// Query parameters for a page of payments.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PaymentsQuery {
    before: Option<String>,
    limit: Option<usize>,
}

/// Lists an account's outgoing and incoming payments, newest first.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/accounts/{address}/payments",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("address" = String, Path, description = "The account's address."),
        ("before" = Option<String>, Query, description = "The previous page's `next`."),
        ("limit" = Option<usize>, Query, description = "50 by default, 1,000 at most."),
    ),
    responses(
        (status = 200, body = LedgerPayments),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address or page cursor.", body = Problem),
    ))]
async fn payments(
    State(api): State<Api>,
    Path((ledger, address)): Path<(String, String)>,
    Query(PaymentsQuery { before, limit }): Query<PaymentsQuery>,
) -> Result<Json<LedgerPayments>, Problem> {
    let address = parse_address(&address)?;
    let place = |text: &str| {
        let (height, number) = text.split_once('/')?;
        Some((height.parse().ok()?, number.parse().ok()?))
    };
    let wrong = || {
        Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "invalid `before` cursor: pass the `next` value of the previous page",
        )
    };
    let before = before.map(|text| place(&text).ok_or_else(wrong)).transpose()?;
    let limit = params::page_limit(limit.unwrap_or(DEFAULT_PAYMENTS), MAX_PAYMENTS);
    let events = read_current(&api, &ledger, move |ledger, view| {
        ledger.newest(view, address.as_bytes(), before, limit + 1)
    });
    let mut events = events.await?;
    let has_more = events.len() > limit;
    events.truncate(limit);
    let last = events.last().filter(|_| has_more);
    let next = last.map(|Event { place: (height, number), .. }| format!("{height}/{number}"));
    Ok(Json(LedgerPayments { payments: events.iter().filter_map(payment).collect(), next }))
}

fn payment(event: &Event) -> Option<LedgerPayment> {
    let TransferEvent { from, to, token, amount } = event.read()?;
    Some(LedgerPayment { id: event.id, height: event.place.0, from, to, amount, token })
}

/// Query parameters for submitting a transaction.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct SubmitQuery {
    deadline_seconds: Option<f64>,
    once: bool,
    /// Ignored; accepted for compatibility.
    #[serde(rename = "local")]
    _local: bool,
}

/// Submits a signed transaction in binary form. Responds once it is final, or with 202 after
/// `deadline_seconds` and once the other nodes know it. Resubmitting is safe, at any node.
///
/// A transaction whose `expires` is 2^63 or more is called a request. Its `expires` only
/// distinguishes it from otherwise identical requests, so choose that value at random for each
/// payment. Status 412 means that another transaction has used the request's nonce, so the request
/// will never take effect: sign it again with the account's next nonce. After a lost response or
/// any status other than 4xx, resubmit the identical transaction until you learn the outcome.
///
/// With `once`, if the account has already made the request, even with another nonce, the earlier
/// transaction is returned and nothing is executed. Derive `expires` from the payment's purpose,
/// such as an invoice number, and use the minimum fee on a ledger of the first edition. The request
/// then takes effect once, regardless of who submits it and when.
#[utoipa::path(post, path = "/v1/ledgers/{ledger}/transactions",
    operation_id = "submitLedgerTransaction",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
        ("once" = Option<bool>, Query,
            description = "Deduplicate against transactions of any age that differ only in their \
                nonce."),
    ),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "The transaction, or an earlier duplicate, is final.",
            body = LedgerTransaction),
        (status = 202, description = "The transaction is pending.", body = LedgerTransaction),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 412, description = "Another transaction used the request's nonce.",
            body = Problem),
        (status = 422, description = "The transaction was refused. In a block, it may have paid.",
            body = Problem),
        (status = 503,
            description = "Try again later: the mempool is full of transactions with higher fees, \
                           or holds another transaction with the request's nonce.", body = Problem),
        (status = 504, description = "The outcome is unknown.", body = Problem),
    ))]
async fn submit(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    Query(SubmitQuery { deadline_seconds, once, .. }): Query<SubmitQuery>,
    body: Bytes,
) -> Result<(StatusCode, Json<LedgerTransaction>), Problem> {
    let transaction = endpoint::decode(&body, once).map_err(problem)?;
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let mempool = mempool_of(&joined)?;
    let is_live = staking::check_liveness(api.node(), mempool, &transaction, once).map(Ok);
    let patience = deadline_seconds.filter(|_| once).map(|seconds| seconds.max(10.0));
    let is_live = with_deadline(patience, is_live).await?;
    is_live.map_err(|error| problem(Failure::of_call(&error, transaction.is_request())))?;
    let deadline = deadline_seconds.map_or(endpoint::DEADLINE, params::deadline);
    let submitted = endpoint::submit(mempool, transaction, once, deadline).await;
    let (id, receipt) = submitted.map_err(problem)?;
    let status = if receipt.is_some() { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok((status, Json(LedgerTransaction { id, standing: standing(receipt) })))
}

/// Returns the status of a transaction that is final, waits at any node, or was refused here.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/transactions/{id}",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("id" = String, Path, description = "The transaction's id."),
    ),
    responses(
        (status = 200, body = LedgerTransaction),
        (status = 404, description = "No such ledger, or unknown transaction.", body = Problem),
        (status = 503, description = "This node may be behind, and can't tell.", body = Problem),
    ))]
async fn transaction(
    State(api): State<Api>,
    Path((ledger, name)): Path<(String, String)>,
) -> Result<Json<LedgerTransaction>, Problem> {
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let name = typed::hex_id(&name);
    let pending = endpoint::find(mempool_of(&joined)?, &name).await.map_err(problem)?;
    let standing = match pending.outcome().transpose() {
        Ok(receipt) => standing(receipt),
        Err(error) => LedgerStanding::Refused { why: error_chain(&*error) },
    };
    Ok(Json(LedgerTransaction { id: *pending.id(), standing }))
}

const fn standing(receipt: Option<Receipt>) -> LedgerStanding {
    match receipt {
        Some(Receipt { height, time, .. }) => LedgerStanding::Final { height, time_ms: time },
        None => LedgerStanding::Waiting,
    }
}

fn problem(Failure { status, detail }: Failure) -> Problem {
    Problem::new(status, detail)
}

/// Returns the mempool of a group, which must be an open ledger.
fn mempool_of(joined: &GroupEntry) -> Result<&Mempool<Tokens>, Problem> {
    let Some(member) = joined.downcast::<LedgerMember>().map_err(group_problem)? else {
        let detail = format!(
            "{:?} is not a ledger: use the `{}` commands, or create a ledger with \
             `aether ledger init`",
            joined.name(),
            joined.kind().command,
        );
        return Err(Problem::new(StatusCode::CONFLICT, detail));
    };
    Ok(&member.mempool)
}

fn parse_address(text: &str) -> Result<Address, Problem> {
    typed::trim(text).parse().map_err(|error: aether_ledger::AddressError| {
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error)
    })
}
