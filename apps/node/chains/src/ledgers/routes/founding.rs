//! The route that founds a ledger.

use aether_ledger::{Address, GenesisConfig, Prices, Setup, Staking, tokens::Refusal};
use aether_light::Genesis;
use aether_node_api::{
    groups::Group,
    ledgers::{NewLedger, NewStaking},
    problem::Problem,
};
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::parse_address;
use crate::{groups::found, ledgers::Api};

/// Maximum unbonding period, in seconds.
const MAX_TERM: u64 = 10 * 366 * 86_400;

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct CreateQuery {
    /// Makes refused calls free until version 3 of the rules.
    lenient: Option<bool>,
    /// 1, or 2, which is the default.
    edition: Option<u8>,
    /// The account that receives all fees. By default, each block's proposer receives its fees.
    fees_to: Option<String>,
}

/// Founds a ledger with this node as a validator. Other nodes join with the group's ticket.
#[utoipa::path(post, path = "/v1/ledgers", params(CreateQuery), request_body = NewLedger, responses(
    (status = 201, body = Group),
    (status = 409, description = "The node is in too many groups.", body = Problem),
    (status = 422, description = "A name or a number is out of bounds.", body = Problem),
    (status = 507, description = "The change can't be stored.", body = Problem),
))]
pub(super) async fn create(
    State(api): State<Api>,
    Query(query): Query<CreateQuery>,
    Json(NewLedger { group, accounts, fee, fee_per_byte, staking, governor }): Json<NewLedger>,
) -> Result<(StatusCode, Json<Group>), Problem> {
    let wrong =
        |error: &dyn ToString| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error.to_string());
    let staker = staking.as_ref().map(|staking| staking.founder);
    let fees_to = query.fees_to.as_deref().map(parse_address).transpose()?;
    let named = [governor, staker, fees_to].into_iter().flatten();
    let lost = accounts.keys().copied().chain(named).find(Address::is_lost);
    if let Some(account) = lost {
        return Err(wrong(&Refusal::Lost { account }));
    }
    let prices = Prices { base: fee, byte: fee_per_byte, ..Prices::default() };
    let accounts = accounts.into_iter().collect();
    let mut config = GenesisConfig { prices, accounts, governor, ..GenesisConfig::default() };
    if let Some(NewStaking { founder, least, term_seconds, lost_percent: lost }) = staking {
        if group.validators != 1 {
            return Err(wrong(&"a ledger with staking must start with exactly one validator"));
        }
        if term_seconds > MAX_TERM {
            return Err(wrong(&"staking term too long: `term_seconds` must be at most 10 years"));
        }
        let term = term_seconds * 1000;
        config.staking = Some(Staking { least, term, lost });
        config.stakes = vec![(api.node().secret_key().public().into(), founder, 1)];
    }
    let encoded = encode(&config, &query, fees_to).map_err(|error| wrong(&error))?;
    if encoded.len() > Genesis::MAX_APPLICATION {
        let count = config.accounts.len();
        let most = count * Genesis::MAX_APPLICATION / encoded.len();
        return Err(wrong(&format!(
            "too many initial accounts: {count}, the limit is about {most}; fund one account and \
             pay the others from it"
        )));
    }
    // Reject an initial state whose encoding fails to decode.
    let checked = GenesisConfig::decode(&encoded);
    checked.map_err(|error| wrong(&error))?;
    found(&api.groups, &group, encoded, None).await
}

/// Encodes the kind of genesis that was asked for.
fn encode(
    config: &GenesisConfig,
    query: &CreateQuery,
    fees_to: Option<Address>,
) -> Result<Vec<u8>, String> {
    let CreateQuery { lenient, edition, .. } = *query;
    let edition = match (edition, fees_to) {
        (Some(edition @ (0 | 3..)), _) => {
            return Err(format!("invalid edition {edition}: use 1 or 2"));
        }
        (Some(1), Some(_)) => return Err("a recipient of fees needs the second edition".into()),
        (None, Some(_)) => Some(2),
        (edition, _) => edition,
    };
    if lenient == Some(true) && edition == Some(2) {
        return Err("a lenient ledger is of the first edition, without a recipient of fees".into());
    }
    if lenient == Some(true) {
        return Ok(config.encode_lenient());
    }
    let setup = Setup::from(config.clone()).edition(edition.unwrap_or(2));
    Ok(fees_to.into_iter().fold(setup, Setup::fee_recipient).encode())
}
