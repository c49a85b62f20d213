//! Rejection of stake changes that would halt a ledger.

use aether_consensus::proto::ballots::Motion;
use aether_ledger::{
    CallError, Mempool, Transaction,
    tokens::{Call, Refusal, Tokens},
};
use aether_light::{Validator, Validators};
use aether_mesh::Node;

/// Fails if a transaction would leave the ledger without a quorum of validators online, for example
/// by staking for a mistyped peer id. Such a change could not be undone, since undoing it needs a
/// quorum too.
pub(super) async fn check_liveness(
    node: &Node,
    mempool: &Mempool<Tokens>,
    transaction: &Transaction,
    once: bool,
) -> Result<(), CallError<Refusal>> {
    let group = mempool.group();
    let motion = match ciborium::from_reader(&transaction.call[..]) {
        Ok(Call::Unstake { validator }) => Motion { leaves: Some(validator.0), comes: None },
        Ok(Call::Stake { validator, coins }) => {
            let staking = group.query_local(|ledger, _| ledger.beginning().staking).await?;
            let validators = group.status().await?.validators;
            let staked = validators.iter().find(|current| current.key == validator.0);
            let stake = staked.map_or(0, |current| current.stake).saturating_add(coins);
            if staking.is_none_or(|staking| stake < staking.least) {
                // The ledger itself rejects this stake, with a more specific error.
                return Ok(());
            }
            let comes = Validator { key: validator.0, stake: stake.min(Validators::MAX_STAKE) };
            Motion { leaves: None, comes: Some(comes) }
        }
        _ => return Ok(()),
    };
    let Err(refusal) = group.check_change(node, &motion).await else { return Ok(()) };
    // Don't reject a resubmitted transaction: a rejection would wrongly tell the client that it had
    // no effect.
    let is_repeated = mempool.find(&transaction.id(&group.id())).await?.is_some()
        || (once && mempool.find_request(transaction).await?.is_some());
    if is_repeated { Ok(()) } else { Err(refusal.into()) }
}
