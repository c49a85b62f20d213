//! What the [gateway](crate::Gateway) and the routes of the `aether` program both do, so that all
//! members of a ledger are one endpoint. It may change with any release.

use std::{error::Error, time::Duration};

use aether_consensus::{Freshness, Group, SubmitError};
use aether_ledger_client::{Receipt, Transaction, TransactionId};
use aether_light::{ProofFile, Proved};
use axum::http::StatusCode;
use data_encoding::HEXLOWER_PERMISSIVE;
use tokio::time::timeout;

use crate::{
    block::transactions,
    error::{CallError, MempoolError},
    host::MAX_KEY,
    ledger::{Application, Ledger},
    mempool::{Mempool, Pending},
    refused::Refused,
};

/// How long a request waits for the group, unless it says otherwise.
pub const DEADLINE: Duration = Duration::from_secs(10);
/// The age up to which a block is fresh.
const FRESH: Duration = Duration::from_secs(5);

/// The number of causes that are told of an error. An application's may have no end.
const MAX_CAUSES: usize = 16;

/// An error response.
#[derive(Debug)]
pub struct Failure {
    /// The HTTP status.
    pub status: StatusCode,
    /// What failed, and what to do.
    pub detail: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, detail: impl ToString) -> Self {
        Self { status, detail: detail.to_string() }
    }

    pub(crate) fn invalid(detail: impl ToString) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
    }

    /// Describes a failed transaction. If it has a request id, the status tells the client whether
    /// to resubmit it or to sign it again.
    pub fn of_call<E: Error + 'static>(error: &CallError<E>, is_request: bool) -> Self {
        let status = match error {
            CallError::Group(error) => return error.clone().into(),
            CallError::Turned(MempoolError::Full) => StatusCode::SERVICE_UNAVAILABLE,
            CallError::Refused(Refused::Used { .. }) if is_request => {
                StatusCode::PRECONDITION_FAILED
            }
            CallError::Turned(
                MempoolError::Going { .. } | MempoolError::Taken { .. } | MempoolError::Replaced,
            ) if is_request => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        Self::new(status, describe(error))
    }
}

impl From<SubmitError> for Failure {
    fn from(error: SubmitError) -> Self {
        Self::new(status_of(&error), describe(&error))
    }
}

/// Returns the HTTP status for a group's error.
pub const fn status_of(error: &SubmitError) -> StatusCode {
    match error {
        SubmitError::Expired | SubmitError::UnknownGroup { .. } | SubmitError::ReplyLost => {
            StatusCode::GATEWAY_TIMEOUT
        }
        SubmitError::Behind
        | SubmitError::Busy
        | SubmitError::Halted { .. }
        | SubmitError::Unadmitted => StatusCode::SERVICE_UNAVAILABLE,
        SubmitError::Closed => StatusCode::CONFLICT,
        SubmitError::Read { .. } | SubmitError::Panicked { .. } => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
        SubmitError::Store(_) => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    }
}

/// Returns an error's message with those of its sources.
pub(crate) fn describe(error: &dyn Error) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source()).take(MAX_CAUSES);
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Waits until this member has all that any member has shown. One that is cut off can't know, and
/// passes only if `may_be_stale`. Returns whether the member is current.
pub async fn catch_up<A: Application>(
    group: &Group<Ledger<A>>,
    may_be_stale: bool,
) -> Result<bool, Failure> {
    match group.barrier().await.map(|barrier| barrier.freshness) {
        Ok(Freshness::Current) => Ok(true),
        // A halted member still has a status, and its queries fail by themselves.
        Ok(Freshness::CutOff) | Err(_) if may_be_stale => Ok(false),
        Ok(stale) => Err(Failure::new(StatusCode::SERVICE_UNAVAILABLE, stale)),
        Err(error) => Err(error.into()),
    }
}

/// Decodes a signed transaction.
pub fn decode(body: &[u8], once: bool) -> Result<Transaction, Failure> {
    let transaction =
        Transaction::decode(body).map_err(|error| Failure::invalid(describe(&error)))?;
    if once && !transaction.is_request() {
        let detail = "`once` requires a transaction whose `expires` is 2^63 or more";
        return Err(Failure::invalid(detail));
    }
    Ok(transaction)
}

/// Submits a transaction. If there is no receipt by the deadline, the other members get to know it.
pub async fn submit<A: Application>(
    mempool: &Mempool<A>,
    transaction: Transaction,
    once: bool,
    deadline: Duration,
) -> Result<(TransactionId, Option<Receipt>), Failure> {
    let is_request = transaction.is_request();
    let failed = |error: &CallError<A::Error>| Failure::of_call(error, is_request);
    let accepted = match once {
        true => {
            // Without old blocks the search is slow, so only the account's owner may ask for it.
            transaction.verify(&mempool.group().id()).map_err(Failure::invalid)?;
            timeout(deadline.max(DEADLINE), mempool.submit_once(transaction)).await
        }
        false => timeout(DEADLINE, mempool.submit(transaction)).await,
    };
    let pending = accepted.map_err(|_| SubmitError::Expired)?.map_err(|error| failed(&error))?;
    let id = *pending.id();
    let outcome = match timeout(deadline, pending.clone().wait()).await {
        Ok(outcome) => Some(outcome),
        Err(_) => match (mempool.share(&id).await, pending.outcome()) {
            // It is queued here, so the answer must not sound like a refusal.
            (Err(error), None) => {
                let detail = format!("the outcome of {id} is unknown: {}", describe(&error));
                return Err(Failure::new(StatusCode::GATEWAY_TIMEOUT, detail));
            }
            (_, outcome) => outcome,
        },
    };
    Ok((id, outcome.transpose().map_err(|error| failed(&error))?))
}

/// Returns the minimum fee of an encoded transaction without signatures.
pub async fn fee<A: Application>(group: &Group<Ledger<A>>, body: &[u8]) -> Result<u64, Failure> {
    let transaction =
        Transaction::decode_unsigned(body).map_err(|error| Failure::invalid(describe(&error)))?;
    let fee = group.query_local(move |ledger, view| ledger.least_fee_at(view, &transaction));
    fee.await?.ok_or_else(|| Failure::invalid(Refused::<A::Error>::Unknown))
}

fn unknown(id: &str) -> Failure {
    let detail = format!("transaction {id} not found: check the id, or submit it again");
    Failure::new(StatusCode::NOT_FOUND, detail)
}

/// Parses a transaction id in a path.
pub fn parse_id(text: &str) -> Result<TransactionId, Failure> {
    text.parse().map(TransactionId).map_err(|_| unknown(text))
}

/// Parses a row's key in a path.
pub fn parse_row(text: &str) -> Result<Vec<u8>, Failure> {
    let key = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok().filter(|key| key.len() <= MAX_KEY);
    key.ok_or_else(|| Failure::invalid("invalid row key: expected at most 1,024 bytes in hex"))
}

/// Looks up a transaction that is final, or waits at any member. Only a member that is current says
/// that one is unknown or has failed, since whoever hears that may pay again.
pub async fn find<A: Application>(mempool: &Mempool<A>, id: &str) -> Result<Pending<A>, Failure> {
    let parsed = parse_id(id)?;
    let has_no_bad_news = |found: &Pending<A>| !matches!(found.outcome(), Some(Err(_)));
    if let Some(found) = mempool.find(&parsed).await?.filter(has_no_bad_news) {
        return Ok(found);
    }
    catch_up(mempool.group(), false).await?;
    mempool.find(&parsed).await?.ok_or_else(|| unknown(id))
}

/// Returns the encoding of a transaction that took effect.
pub async fn signed<A: Application>(
    group: &Group<Ledger<A>>,
    text: &str,
) -> Result<Vec<u8>, Failure> {
    let id = parse_id(text)?;
    let receipt = group.query_local(move |ledger, view| ledger.receipt(view, &id)).await?;
    let Some(Receipt { height, .. }) = receipt else {
        return catch_up(group, false).await.and(Err(unknown(text)));
    };
    let first = group.status().await?.begins_after + 1;
    if height < first {
        let detail = format!("block {height} not found: this node has the blocks from {first} on");
        return Err(Failure::new(StatusCode::NOT_FOUND, detail));
    }
    let block = timeout(DEADLINE, group.subscribe(height - 1).next()).await;
    let block = block.map_err(|_| SubmitError::Expired)?.ok_or_else(|| {
        let detail = format!("failed to read block {height}: ask another member");
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    })?;
    let found = transactions(&block).find(|transaction| transaction.id(&group.id()) == id);
    Ok(found.ok_or_else(|| unknown(text))?.encode())
}

/// Returns the proof file of a row. With `fresh`, an idle ledger first makes a block.
pub async fn prove<A: Application>(
    group: &Group<Ledger<A>>,
    key: Vec<u8>,
    fresh: bool,
) -> Result<Vec<u8>, SubmitError> {
    let mut proof = group.prove_row(&key).await?;
    let header = proof.finality.headers[0];
    // By the ledger's time, since no new block would be later while that is ahead of the clocks.
    if fresh && Duration::from_millis(group.time().await?.saturating_sub(header.time)) > FRESH {
        group.query(|_, _| ()).await?;
        // A read doesn't wait until its own empty block is final.
        group.subscribe(header.height).next().await;
        proof = group.prove_row(&key).await?;
    }
    Ok(ProofFile::new(Proved::Row { key, proof }, group.handovers().await?).encode())
}
