//! Routes for a ledger's rules, names, tokens and escrows.

use aether_ledger::{
    Application as _, TransactionId, row_key,
    tokens::{Escrow, NameRecord, Symbol, Token, Tokens, lists},
};
use aether_node_api::{
    ledgers::{
        LedgerQuery,
        lists::{LedgerEscrow, LedgerName, LedgerRules, LedgerToken, LedgerUpgrade},
    },
    problem::Problem,
};
use aether_node_frame::server::params;
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{read_current, read_state};
use crate::ledgers::Api;

/// Maximum number of items per page.
const PAGE: usize = 1000;

/// The query parameter for a page of a list.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct After {
    /// The last name, symbol or id of the previous page. The list ends with an empty page.
    after: Option<String>,
}

impl After {
    fn parse<T: std::str::FromStr>(&self) -> Result<Option<T>, Problem> {
        let detail = "invalid `after`: pass the last symbol or id of the previous page";
        let parsed = self.after.as_deref().map(str::parse).transpose();
        parsed.map_err(|_| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail))
    }
}

/// Returns the version of the rules, and any scheduled upgrade.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/rules", operation_id = "getLedgerRules",
    params(("ledger" = String, Path, description = "The ledger's id, or its name.")),
    responses(
        (status = 200, body = LedgerRules),
        (status = 404, description = "No such ledger.", body = Problem),
    ))]
pub(super) async fn rules(
    State(api): State<Api>,
    Path(ledger): Path<String>,
) -> Result<Json<LedgerRules>, Problem> {
    let rules = read_current(&api, &ledger, |ledger, view| {
        let (version, next) = ledger.rules(view);
        let pending = next.filter(|next| next.rules > version);
        LedgerRules {
            version,
            strict: ledger.is_strict(view),
            edition: 1 + u8::from(ledger.is_second_edition(view)),
            supported: Tokens::RULES,
            governor: ledger.beginning().governor,
            upgrade: pending.map(|next| LedgerUpgrade { version: next.rules, height: next.height }),
        }
    });
    rules.await.map(Json)
}

/// Resolves a registered name. The read is linearizable, unless it is `local`.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/names/{name}",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("name" = String, Path, description = "The name."),
        LedgerQuery,
    ),
    responses(
        (status = 200, body = LedgerName),
        (status = 404, description = "No such ledger or name.", body = Problem),
        (status = 504, description = "No quorum answered in time.", body = Problem),
    ))]
pub(super) async fn name(
    State(api): State<Api>,
    Path((ledger, name)): Path<(String, String)>,
    Query(query): Query<LedgerQuery>,
) -> Result<Json<LedgerName>, Problem> {
    let row = row_key(&NameRecord::row(&name));
    match read_state(&api, &ledger, query, move |_, view| view.read(&row)).await? {
        Some(NameRecord { account, owner }) => Ok(Json(LedgerName { name, account, owner })),
        None => {
            Err(Problem::new(StatusCode::NOT_FOUND, format!("name {name:?} is not registered")))
        }
    }
}

/// Lists up to 1,000 registered names in ascending order.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/names",
    params(("ledger" = String, Path, description = "The ledger's id, or its name."), After),
    responses(
        (status = 200, body = Vec<LedgerName>),
        (status = 404, description = "No such ledger.", body = Problem),
    ))]
pub(super) async fn names(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    Query(After { after }): Query<After>,
) -> Result<Json<Vec<LedgerName>>, Problem> {
    let page =
        read_current(&api, &ledger, move |_, view| lists::names(view, after.as_deref(), PAGE));
    let describe = |(name, NameRecord { account, owner })| LedgerName { name, account, owner };
    Ok(Json(page.await?.into_iter().map(describe).collect()))
}

/// Lists up to 1,000 tokens by symbol.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/tokens",
    params(("ledger" = String, Path, description = "The ledger's id, or its name."), After),
    responses(
        (status = 200, body = Vec<LedgerToken>),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid `after`.", body = Problem),
    ))]
pub(super) async fn tokens(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    Query(query): Query<After>,
) -> Result<Json<Vec<LedgerToken>>, Problem> {
    let after: Option<Symbol> = query.parse()?;
    let page =
        read_current(&api, &ledger, move |_, view| lists::tokens(view, after.as_ref(), PAGE));
    let describe =
        |(token, Token { issuer, supply })| LedgerToken { token, issuer, amount: supply };
    Ok(Json(page.await?.into_iter().map(describe).collect()))
}

/// Lists up to 1,000 unsettled escrows by id.
#[utoipa::path(get, path = "/v1/ledgers/{ledger}/escrows",
    params(("ledger" = String, Path, description = "The ledger's id, or its name."), After),
    responses(
        (status = 200, body = Vec<LedgerEscrow>),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "Invalid `after`.", body = Problem),
    ))]
pub(super) async fn escrows(
    State(api): State<Api>,
    Path(ledger): Path<String>,
    Query(query): Query<After>,
) -> Result<Json<Vec<LedgerEscrow>>, Problem> {
    let after = query.after.as_deref().map(|id| params::parse_id("escrow", id));
    let after = after.transpose()?.map(TransactionId);
    let page =
        read_current(&api, &ledger, move |_, view| lists::escrows(view, after.as_ref(), PAGE));
    let describe = |(id, Escrow { payer, payee, arbiter, token, amount, until })| LedgerEscrow {
        id,
        payer,
        payee,
        arbiter,
        token,
        amount,
        until_ms: until,
    };
    Ok(Json(page.await?.into_iter().map(describe).collect()))
}
