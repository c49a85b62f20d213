//! A gateway's routes, and their JSON.

use std::time::Duration;

use aether_consensus::SubmitError;
use aether_ledger_client::{Account, Address, Receipt, TransactionId};
use aether_mesh::identity::peer_id;
use axum::{
    Json, Router,
    body::Bytes,
    extract::{FromRequestParts, Path, Query, Request, State},
    http::{StatusCode, request::Parts},
    middleware::{Next, from_fn_with_state},
    response::Response,
    routing::{get, post},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    endpoint::{self, DEADLINE, Failure},
    ledger::Application,
    mempool::Mempool,
};

const MAX_DEADLINE: Duration = Duration::from_secs(60);

type Answer<T = Json<Value>> = Result<T, Failure>;

pub(super) fn table<A: Application>(mempool: Mempool<A>, own: Router) -> Router {
    let reads = Router::new()
        .route("/health/ready", get(ready::<A>))
        .route("/v1/ledgers", get(list::<A>))
        .route("/v1/ledgers/{ledger}", get(show::<A>))
        .route("/v1/ledgers/{ledger}/rules", get(rules::<A>))
        .route("/v1/ledgers/{ledger}/fee", post(fee::<A>))
        .route("/v1/ledgers/{ledger}/accounts/{item}", get(account::<A>))
        .route("/v1/ledgers/{ledger}/accounts/{item}/nonce", get(nonce::<A>))
        .route("/v1/ledgers/{ledger}/accounts/{item}/proof", get(prove_account::<A>))
        .route("/v1/ledgers/{ledger}/rows/{item}/proof", get(prove_row::<A>))
        .route("/v1/ledgers/{ledger}/transactions/{item}", get(transaction::<A>))
        .route("/v1/ledgers/{ledger}/transactions/{item}/proof", get(prove_receipt::<A>))
        .route("/v1/ledgers/{ledger}/transactions/{item}/signed", get(signed::<A>))
        .with_state(mempool.clone())
        .merge(own)
        .route_layer(from_fn_with_state(mempool.clone(), catch_up::<A>));
    Router::new()
        .route("/v1/ledgers/{ledger}/genesis", get(genesis::<A>))
        .route("/v1/ledgers/{ledger}/transactions", post(submit::<A>))
        .with_state(mempool)
        .merge(reads)
}

async fn catch_up<A: Application>(
    State(mempool): State<Mempool<A>>,
    request: Request,
    next: Next,
) -> Answer<Response> {
    #[derive(Deserialize)]
    struct Local {
        local: bool,
    }
    if !Query::<Local>::try_from_uri(request.uri()).is_ok_and(|query| query.local) {
        let caught_up = endpoint::catch_up(mempool.group(), false).await;
        explain(&mempool, caught_up).await?;
    }
    Ok(next.run(request).await)
}

/// Replaces a failure with its cause if the member has halted, so that clients turn to another.
async fn explain<A: Application, T>(mempool: &Mempool<A>, answer: Answer<T>) -> Answer<T> {
    if answer.is_err()
        && let Some(halt) = mempool.group().progress().await?.halt
    {
        return Err(SubmitError::Halted { halt }.into());
    }
    answer
}

#[derive(Deserialize)]
struct Segments {
    ledger: String,
    #[serde(default)]
    item: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Parameters {
    deadline_seconds: Option<f64>,
    once: bool,
    fresh: bool,
    #[serde(rename = "local")]
    _local: bool,
}

/// A request that names the gateway's ledger.
struct Asked<A: Application> {
    mempool: Mempool<A>,
    /// The address, id or key in the path.
    item: String,
    parameters: Parameters,
}

impl<A: Application> FromRequestParts<Mempool<A>> for Asked<A> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, mempool: &Mempool<A>) -> Answer<Self> {
        let bad = |detail: String| Failure::new(StatusCode::BAD_REQUEST, detail);
        let path = Path::<Segments>::from_request_parts(parts, &()).await;
        let Segments { ledger, item } = path.map_err(|error| bad(error.body_text()))?.0;
        let parameters = Query::try_from_uri(&parts.uri).map_err(|error| bad(error.body_text()))?.0;
        let id = mempool.group().id().to_string();
        let name = &mempool.group().genesis().name;
        if ledger != id && ledger != *name {
            let detail = format!("ledger {ledger:?} not found: this gateway serves {name:?}, {id}");
            return Err(Failure::new(StatusCode::NOT_FOUND, detail));
        }
        Ok(Self { mempool: mempool.clone(), item, parameters })
    }
}

impl<A: Application> Asked<A> {
    fn address(&self) -> Answer<Address> {
        self.item.parse().map_err(Failure::invalid)
    }

    fn deadline(&self) -> Duration {
        let given = |seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default();
        self.parameters.deadline_seconds.map_or(DEADLINE, given).min(MAX_DEADLINE)
    }

    async fn prove(&self, key: Vec<u8>) -> Answer<Vec<u8>> {
        let proving = endpoint::prove(self.mempool.group(), key, self.parameters.fresh);
        Ok(timeout(self.deadline(), proving).await.map_err(|_| SubmitError::Expired)??)
    }
}

/// Adds amounts to an object, each also as a string, which JavaScript doesn't round.
fn with_amounts(mut object: Value, amounts: &[(&str, u64)]) -> Json<Value> {
    for &(name, amount) in amounts {
        object[name] = amount.into();
        object[format!("{name}_text")] = amount.to_string().into();
    }
    Json(object)
}

async fn ready<A: Application>(State(mempool): State<Mempool<A>>) -> Answer<()> {
    Ok(mempool.group().query_local(|_, _| ()).await?)
}

async fn list<A: Application>(State(mempool): State<Mempool<A>>) -> Answer {
    let Json(ledger) = describe(&mempool).await?;
    Ok(Json(json!({ "ledgers": [ledger] })))
}

async fn show<A: Application>(asked: Asked<A>) -> Answer {
    describe(&asked.mempool).await
}

async fn describe<A: Application>(mempool: &Mempool<A>) -> Answer {
    let group = mempool.group();
    let prices = group.query_local(|ledger, _| ledger.beginning().prices).await?;
    let status = group.status().await?;
    let validators = status.validators.iter().map(|validator| peer_id(&validator.key).to_string());
    let ledger = json!({
        "id": group.id().to_string(),
        "name": group.genesis().name,
        "height": status.height,
        "root": status.root.to_string(),
        "validators": validators.collect::<Vec<_>>(),
    });
    let fees = [("fee", prices.base), ("fee_per_byte", prices.byte), ("fee_per_work", prices.work)];
    Ok(with_amounts(ledger, &fees))
}

async fn genesis<A: Application>(asked: Asked<A>) -> Answer<Vec<u8>> {
    asked.mempool.group().genesis().encode().map_err(Failure::invalid)
}

async fn rules<A: Application>(asked: Asked<A>) -> Answer {
    let rules = asked.mempool.group().query_local(|ledger, view| {
        let (version, next) = ledger.rules(view);
        let next = next.filter(|next| next.rules > version);
        json!({
            "version": version,
            "supported": A::RULES,
            "strict": ledger.is_strict(view),
            "edition": 1 + u8::from(ledger.is_second_edition(view)),
            "governor": ledger.beginning().governor,
            "upgrade": next.map(|next| json!({ "version": next.rules, "height": next.height })),
        })
    });
    Ok(Json(rules.await?))
}

async fn fee<A: Application>(asked: Asked<A>, body: Bytes) -> Answer {
    let fee = endpoint::fee(asked.mempool.group(), &body).await?;
    Ok(with_amounts(json!({}), &[("fee", fee)]))
}

async fn account<A: Application>(asked: Asked<A>) -> Answer {
    let address = asked.address()?;
    let account = asked.mempool.group().query_local(move |ledger, view| {
        let Account { nonce, coins } = ledger.account(view, &address);
        let account = json!({ "address": address, "nonce": nonce, "height": view.height() });
        with_amounts(account, &[("coins", coins)])
    });
    Ok(account.await?)
}

async fn nonce<A: Application>(asked: Asked<A>) -> Answer {
    let nonce = asked.mempool.next_nonce(&asked.address()?).await?;
    Ok(Json(json!({ "nonce": nonce })))
}

async fn prove_account<A: Application>(asked: Asked<A>) -> Answer<Vec<u8>> {
    asked.prove(Account::row(&asked.address()?)).await
}

async fn prove_receipt<A: Application>(asked: Asked<A>) -> Answer<Vec<u8>> {
    asked.prove(Receipt::row(&endpoint::parse_id(&asked.item)?)).await
}

async fn prove_row<A: Application>(asked: Asked<A>) -> Answer<Vec<u8>> {
    asked.prove(endpoint::parse_row(&asked.item)?).await
}

async fn signed<A: Application>(asked: Asked<A>) -> Answer<Vec<u8>> {
    endpoint::signed(asked.mempool.group(), &asked.item).await
}

async fn submit<A: Application>(asked: Asked<A>, body: Bytes) -> Answer<(StatusCode, Json<Value>)> {
    let once = asked.parameters.once;
    let transaction = endpoint::decode(&body, once)?;
    let submitted = endpoint::submit(&asked.mempool, transaction, once, asked.deadline()).await;
    let (id, receipt) = explain(&asked.mempool, submitted).await?;
    let status = if receipt.is_some() { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok((status, standing(&id, receipt)))
}

async fn transaction<A: Application>(asked: Asked<A>) -> Answer {
    let pending = endpoint::find(&asked.mempool, &asked.item).await?;
    let id = pending.id();
    Ok(match pending.outcome().transpose() {
        Ok(receipt) => standing(id, receipt),
        Err(error) => {
            Json(json!({ "id": id, "standing": "refused", "why": endpoint::describe(&*error) }))
        }
    })
}

fn standing(id: &TransactionId, receipt: Option<Receipt>) -> Json<Value> {
    Json(match receipt {
        Some(Receipt { height, time, .. }) => {
            json!({ "id": id, "standing": "final", "height": height, "time_ms": time })
        }
        None => json!({ "id": id, "standing": "waiting" }),
    })
}
