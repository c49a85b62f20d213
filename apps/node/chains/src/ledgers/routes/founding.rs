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
    /// Refused if true: lenient ledgers can't be founded.
    #[param(ignore)]
    lenient: Option<bool>,
    /// Refused unless 2.
    #[param(ignore)]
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
    if query.lenient == Some(true) || query.edition.is_some_and(|edition| edition != 2) {
        return Err(wrong(&"new ledgers are of the second edition: drop `lenient` and `edition`"));
    }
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
    let setup = Setup::from(config.clone()).edition(2);
    let encoded = fees_to.into_iter().fold(setup, Setup::fee_recipient).encode();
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
