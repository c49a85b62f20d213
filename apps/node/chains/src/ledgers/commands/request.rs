//! Submits a transaction for an account and determines its outcome.
//!
//! There are three outcomes, which the exit status also reports:
//!
//! | status | |
//! |---|---|
//! | 0 | the transaction took effect |
//! | 1, 2, 3 | it did not and never will: refused, invalid input, no node |
//! | 4, 130 | unknown: the request timed out, or the user interrupted it |
//!
//! With an id, an earlier run may have submitted the request, so its outcome is also unknown if the
//! node is unavailable.
//!
//! A transaction that may still take effect is never re-signed with another nonce. The identical
//! transaction is resubmitted until it is final or another transaction has used its nonce.

use std::{mem, time::Duration};

use aether_ledger::{RequestId, Signer, Signers, Transaction, tokens::Call};
use aether_light::GroupId;
use aether_node_api::{
    client::ClientError,
    errors,
    ledgers::{LedgerStanding, LedgerTransaction},
    problem::Problem,
};
use aether_node_frame::terminal::{Connected, NoNode, TimedOut, unchanged};
use anyhow::{Context as _, anyhow, bail};

use crate::groups::cli::GroupCallArgs;

/// How many times other transactions of the account may take a request's nonce before the request
/// fails.
const MAX_TRIES: usize = 1000;

/// The delay before a transaction is resubmitted.
const RETRY_DELAY: Duration = Duration::from_millis(25);

/// Extra time allowed for the response, beyond the group's deadline.
const GRACE: Duration = Duration::from_secs(2);

/// The advice after an unknown outcome of a request that has an id.
const RUN_AGAIN: &str = "to retry safely, run the same command again";

/// A call to submit, with its id and fee.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) call: &'a Call,
    /// The id that distinguishes this request from otherwise identical ones.
    pub(super) id: &'a RequestId,
    /// Whether the request may have been submitted before with the same id.
    pub(super) once: bool,
    /// The fee; `None` pays the minimum.
    pub(super) fee: Option<u64>,
}

/// Signs and submits a request, and waits until its transaction is final.
///
/// # Errors
/// [`TimedOut`] if the outcome is unknown. Otherwise the request had no effect and never will.
pub(super) async fn transact(
    node: &Connected,
    args: &GroupCallArgs,
    signer: &mut impl Signer,
    request: &Request<'_>,
) -> anyhow::Result<LedgerTransaction> {
    let moved = node.moved();
    let node = moved.as_ref().unwrap_or(node);
    let group = &args.target.group;
    let not_submitted = |error| not_submitted(unknown_if_repeated(request.once, error));
    let ledger = node.explain(node.client.local_ledger(group).await).map_err(not_submitted)?;
    let chain =
        GroupId::from_hash(ledger.id.parse().context("the node returned an invalid ledger id")?);
    let signers = Signers::one(signer.public());
    let own = signers.address();
    let mut transaction = Transaction::new(&chain, signers, 0, request.call)?;
    transaction.request(request.id);
    let least = ledger.least_fee(&transaction, request.call);
    transaction.fee = request.fee.unwrap_or(least);
    for _ in 0..MAX_TRIES {
        let moved = node.moved();
        let node = moved.as_ref().unwrap_or(node);
        let account = node.client.ledger_account(group, &own, args.call(false)).await;
        transaction.nonce = node.explain(account).map_err(not_submitted)?.nonce;
        transaction.signatures.clear();
        transaction.sign_by(&chain, signer).await?;
        match submit(node, args, &transaction, request.once).await {
            Outcome::Done(done) => {
                let is_repeat = request.once && done.id != transaction.id(&chain);
                unchanged::note_if(
                    is_repeat,
                    "the request with this --id had already taken effect",
                );
                return Ok(done);
            }
            Outcome::NonceUsed => {}
            Outcome::Refused(why) => bail!("{why}"),
            Outcome::Unknown(why) => {
                let id = transaction.id(&chain);
                let mut text = format!("transaction outcome unknown: {why}; ");
                text += &format!("check with `aether ledger tx {group} {id}`");
                if let Some(next) = request.retry_hint() {
                    text += &format!("; {next}");
                }
                return Err(TimedOut(text).into());
            }
        }
    }
    bail!(
        "transaction not applied: other transactions of the account took its nonce {MAX_TRIES} \
         times; try again later"
    )
}

impl Request<'_> {
    /// Returns advice on retrying safely, or `None` if a custom fee is set: a retry with a
    /// different fee would not be recognized as a duplicate.
    pub(super) fn retry_hint(&self) -> Option<String> {
        match (self.once, self.fee) {
            (true, _) => Some(RUN_AGAIN.to_owned()),
            (false, None) => {
                let id = self.id;
                Some(format!("to retry safely, run the same command with `--id {id}`"))
            }
            (false, Some(_)) => None,
        }
    }
}

/// Reports an unavailable node as an unknown outcome if the request has an id (`once`): only the
/// node could tell whether an earlier run took effect.
pub(super) fn unknown_if_repeated(once: bool, error: anyhow::Error) -> anyhow::Error {
    let is_unavailable = match error.downcast_ref::<ClientError>() {
        Some(ClientError::Refused(problem)) => problem.status >= 500,
        Some(ClientError::Broken { .. } | ClientError::Foreign { .. }) => true,
        _ => error.is::<NoNode>(),
    };
    if !(once && is_unavailable) {
        return error;
    }
    TimedOut(format!("transaction outcome unknown: {error:#}; {RUN_AGAIN}")).into()
}

/// Converts an error that occurred before the transaction was submitted. If the error's type would
/// produce the exit status for an unknown outcome, only its message is kept.
pub(super) fn not_submitted(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref::<ClientError>() {
        Some(ClientError::Refused(problem)) if problem.status != 504 => error,
        Some(ClientError::Refused(_)) => anyhow!("transaction not submitted: {error:#}"),
        Some(ClientError::Broken { .. } | ClientError::Foreign { .. }) => {
            NoNode(format!("transaction not submitted: {error:#}")).into()
        }
        _ => error,
    }
}

/// The outcome of submitting a transaction.
enum Outcome {
    Done(LedgerTransaction),
    /// Another transaction used the nonce, so this one will never take effect.
    NonceUsed,
    /// The transaction had no effect and never will, for the given reason.
    Refused(String),
    /// The transaction may have taken effect, or still may. Holds the latest status.
    Unknown(String),
}

/// Resubmits a transaction until its outcome is known or the deadline passes.
async fn submit(
    node: &Connected,
    args: &GroupCallArgs,
    transaction: &Transaction,
    once: bool,
) -> Outcome {
    let group = &args.target.group;
    let deadline = args.deadline;
    let mut outcome = Outcome::Refused("transaction not submitted".to_owned());
    let submitting = async {
        loop {
            let in_flight = Outcome::Unknown("no response from the node".to_owned());
            let was_unknown = matches!(mem::replace(&mut outcome, in_flight), Outcome::Unknown(_));
            let moved = node.moved();
            let client = &moved.as_ref().unwrap_or(node).client;
            let answer = match once {
                true => client.submit_request(group, transaction, deadline).await,
                false => client.submit_transaction(group, transaction, deadline).await,
            };
            let error = match answer {
                Ok(LedgerTransaction { standing: LedgerStanding::Waiting, .. }) => {
                    outcome = Outcome::Unknown(format!("not final after {deadline:?}"));
                    return;
                }
                Ok(done) => {
                    outcome = Outcome::Done(done);
                    return;
                }
                Err(error) => error,
            };
            let why = match &error {
                ClientError::Refused(Problem { status: 400, detail, .. }) if once => {
                    format!("--id is not supported by this node: upgrade the node: {detail}")
                }
                error => errors::error_chain(error),
            };
            // An earlier attempt may still take effect, even though this one was rejected.
            let rejected = if was_unknown { Outcome::Unknown } else { Outcome::Refused };
            outcome = match error {
                ClientError::Refused(Problem { status: 412, .. }) => {
                    outcome = Outcome::NonceUsed;
                    return;
                }
                ClientError::Refused(Problem { status: 503, .. })
                | ClientError::Unreachable { .. } => rejected(why),
                ClientError::Refused(Problem { status: 409 | 500.., .. })
                | ClientError::Broken { .. }
                | ClientError::Foreign { .. } => Outcome::Unknown(why),
                _ => {
                    outcome = rejected(why);
                    return;
                }
            };
            tokio::time::sleep(RETRY_DELAY).await;
        }
    };
    // On timeout, return the latest known outcome.
    let has_timed_out = tokio::time::timeout(deadline + GRACE, submitting).await.is_err();
    match outcome {
        // The node was never available, so it hasn't looked for an earlier run's transaction.
        Outcome::Refused(why) if once && has_timed_out => Outcome::Unknown(why),
        outcome => outcome,
    }
}
