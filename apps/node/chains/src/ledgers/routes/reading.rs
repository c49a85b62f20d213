//! How routes read a ledger. Each passes the barrier, and none makes a block. If the node reaches
//! no quorum, a balance or a name waits for one, and any other answer says that it may be old.

use std::cell::Cell;

use aether_consensus::View;
use aether_ledger::{Ledger, Mempool, endpoint, tokens::Tokens};
use aether_node_api::{client::STALE, ledgers::LedgerQuery, problem::Problem};
use axum::{extract::Request, http::HeaderValue, middleware::Next, response::Response};

use super::{mempool_of, problem};
use crate::{
    groups::{GroupEntry, group_problem, submit_problem, with_deadline},
    ledgers::Api,
};

tokio::task_local! {
    /// Whether the request has read a ledger that may be behind.
    static IS_STALE: Cell<bool>;
}

/// Adds the header that says that an answer may be old.
pub(super) async fn mark_stale(request: Request, next: Next) -> Response {
    let marked = async {
        let mut response = next.run(request).await;
        if IS_STALE.with(Cell::get) {
            response.headers_mut().insert(STALE, HeaderValue::from_static("true"));
        }
        response
    };
    IS_STALE.scope(Cell::new(false), marked).await
}

/// Notes that the answer to this request may be old.
pub(super) fn note_stale() {
    // Outside of a request there is nobody to tell.
    let _ = IS_STALE.try_with(|is_stale| is_stale.set(true));
}

/// Waits until this node has all that any node has shown, unless no quorum answers.
pub(super) async fn catch_up(mempool: &Mempool<Tokens>) -> Result<(), Problem> {
    let is_current = endpoint::catch_up(mempool.group(), true).await;
    if !matches!(is_current, Ok(true)) {
        note_stale();
    }
    is_current.map(drop).map_err(problem)
}

/// Finds a ledger, and [catches up](catch_up).
pub(super) async fn current(api: &Api, ledger: &str) -> Result<GroupEntry, Problem> {
    let joined = api.groups.get(ledger).await.map_err(group_problem)?;
    catch_up(mempool_of(&joined)?).await?;
    Ok(joined)
}

/// Reads a [current] ledger.
pub(super) async fn read_current<T: Send + 'static>(
    api: &Api,
    ledger: &str,
    read: impl FnOnce(&Ledger<Tokens>, &View<'_>) -> T + Send + 'static,
) -> Result<T, Problem> {
    let joined = current(api, ledger).await?;
    mempool_of(&joined)?.group().query_local(read).await.map_err(submit_problem)
}

/// Reads linearizably, or else `local`ly.
pub(super) async fn read_state<T: Send + 'static>(
    api: &Api,
    ledger: &str,
    LedgerQuery { local, deadline_seconds }: LedgerQuery,
    read: impl FnOnce(&Ledger<Tokens>, &View<'_>) -> T + Send + 'static,
) -> Result<T, Problem> {
    let joined = api.groups.get(ledger).await.map_err(group_problem)?;
    let group = mempool_of(&joined)?.group();
    match local {
        true => group.query_local(read).await.map_err(submit_problem),
        false => with_deadline(deadline_seconds, Ledger::query(group, read)).await,
    }
}
