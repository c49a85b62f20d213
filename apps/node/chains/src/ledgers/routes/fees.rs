//! The route that pays out the fees which a validator has earned.

use aether_ledger::{
    CallError, Ledger, Signers, Transaction, Wallet,
    endpoint::Failure,
    tokens::{Call, Refusal},
};
use aether_node_api::{ledgers::LedgerFees, problem::Problem};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{mempool_of, parse_address, problem};
use crate::{
    groups::{group_problem, with_deadline},
    ledgers::Api,
};

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct CollectQuery {
    /// The address that the fees are paid to.
    to: String,
}

/// Pays the coins in the account of this node's key, where the fees of its blocks go, to another
/// account. Responds once that is final. Repeating it is safe: it pays what is there by then.
#[utoipa::path(post, path = "/v1/ledgers/{ledger}/fees/collect", operation_id = "collectLedgerFees",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        CollectQuery,
    ),
    responses(
        (status = 200, body = LedgerFees),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid address.", body = Problem),
        (status = 504, description = "The outcome is unknown.", body = Problem),
    ))]
pub(super) async fn collect(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    Query(CollectQuery { to }): Query<CollectQuery>,
) -> Result<Json<LedgerFees>, Problem> {
    let to = parse_address(&to)?;
    if to.is_lost() {
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, Refusal::Lost { account: to }));
    }
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let group = mempool_of(&joined)?.group();
    let key = api.node().secret_key().clone();
    let signers = Signers::one(key.public());
    let from = signers.address();
    let pay = move |coins| Call::Pay { token: None, to: vec![(to, coins)] };
    let collecting = async {
        let spendable = Ledger::query(group, move |ledger, view| {
            let coins = ledger.account(view, &from).coins;
            let all = Transaction::new(ledger.chain(), signers, 0, &pay(coins)).ok()?;
            coins.checked_sub(ledger.least_fee_at(view, &all)?).filter(|rest| *rest > 0)
        });
        let Some(amount) = spendable.await? else { return Ok((0, None)) };
        let receipt = Wallet::new(group.clone(), key).call(&pay(amount)).await?;
        Ok::<_, CallError<Refusal>>((amount, Some(receipt.id)))
    };
    let collected = with_deadline(None, async { Ok(collecting.await) }).await?;
    let (amount, id) = collected.map_err(|error| problem(Failure::of_call(&error, false)))?;
    Ok(Json(LedgerFees { from, amount_text: amount.to_string(), id }))
}
