//! The wallet page, which signs for apps at an origin of its own.
//!
//! The node's owner signs with the key files of the data folder. A key never leaves the node: the
//! page sends the password with each transaction. Visitors keep their keys in the browser.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use aether_ledger::{KdfParams, KeyFileError, Transaction};
use aether_light::GroupId;
use aether_mesh::identity;
use aether_node_api::problem::Problem;
use axum::{
    Json, Router,
    extract::{DefaultBodyLimit, State},
    http::StatusCode,
    routing::{get, post},
};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::{
    explorer::{CSS, HTML, JAVASCRIPT, STYLE, page},
    wallet::Wallet,
};

const INDEX: &str = include_str!("../../../../web/pages/wallet/index.html");
const WALLET_STYLE: &str = include_str!("../../../../web/pages/wallet/wallet.css");
const SCRIPT: &str = include_str!("../../../../web/built/wallet.js");

/// Wrong passwords that are accepted within [`FAILURE_WINDOW`], for all keys together.
const MAX_FAILURES: usize = 5;
const FAILURE_WINDOW: Duration = Duration::from_secs(60);

/// The page creates no key in a folder that has this many.
const MAX_KEYS: usize = 256;
const MIN_PASSWORD_CHARS: usize = 8;

/// Enough for the largest transaction in hexadecimal.
const MAX_BODY: usize = 80 << 10;

/// Returns the wallet's routes. They count wrong passwords, so make them once, and serve them only
/// to pages of their own origin.
pub fn router(data: &Path, is_owner: bool) -> Router {
    let files = Router::new()
        .route("/", get(|| async { page(HTML, INDEX) }))
        .route("/style.css", get(|| async { page(CSS, STYLE) }))
        .route("/wallet.css", get(|| async { page(CSS, WALLET_STYLE) }))
        .route("/wallet.js", get(|| async { page(JAVASCRIPT, SCRIPT) }));
    if !is_owner {
        return files.route("/keys", get(|| async { Json(None::<Vec<Key>>) }));
    }
    let keys = KeyFiles { wallet: Wallet::new(data), failures: Vec::new() };
    Router::new()
        .route("/keys", get(list).post(create))
        .route("/signatures", post(sign))
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .with_state(Arc::new(Mutex::new(keys)))
        .merge(files)
}

#[derive(Serialize)]
struct Key {
    name: String,
    /// The public key, in hexadecimal.
    key: String,
}

#[derive(Deserialize)]
struct NewKey {
    name: String,
    password: String,
}

#[derive(Deserialize)]
struct SignRequest {
    name: String,
    password: String,
    /// The ledger's id.
    ledger: String,
    /// The transaction without signatures, in hexadecimal.
    transaction: String,
}

type Shared = State<Arc<Mutex<KeyFiles>>>;

async fn list(keys: Shared) -> Result<Json<Vec<Key>>, Problem> {
    in_turn(keys, |keys| keys.list()).await
}

async fn create(keys: Shared, Json(new): Json<NewKey>) -> Result<Json<Key>, Problem> {
    in_turn(keys, move |keys| keys.create(new)).await
}

#[expect(clippy::disallowed_methods, reason = "wrong passwords are limited by the local clock")]
async fn sign(keys: Shared, Json(request): Json<SignRequest>) -> Result<Json<String>, Problem> {
    in_turn(keys, move |keys| keys.sign(&request, Instant::now())).await
}

/// Runs one piece of work at a time, since trying a password takes 64 MiB. The thread holds the
/// lock, so a client that hangs up can't start a second attempt beside its first.
async fn in_turn<T: Send + 'static>(
    State(keys): Shared,
    work: impl FnOnce(&mut KeyFiles) -> Result<T, Problem> + Send + 'static,
) -> Result<Json<T>, Problem> {
    let mut keys = keys.lock_owned().await;
    aether_task::spawn_blocking(move || work(&mut keys)).await.map_err(Problem::busy)?.map(Json)
}

struct KeyFiles {
    wallet: Wallet,
    /// The times of recent wrong passwords.
    failures: Vec<Instant>,
}

impl KeyFiles {
    fn list(&self) -> Result<Vec<Key>, Problem> {
        self.wallet.list().map_err(invalid)?.into_iter().map(|(name, _)| self.key(name)).collect()
    }

    fn key(&self, name: String) -> Result<Key, Problem> {
        let file = self.wallet.read(&name).map_err(invalid)?;
        Ok(Key { name, key: HEXLOWER.encode(file.public().as_bytes()) })
    }

    fn create(&self, NewKey { name, password }: NewKey) -> Result<Key, Problem> {
        if password.chars().count() < MIN_PASSWORD_CHARS {
            let detail = format!("password too short: use {MIN_PASSWORD_CHARS} characters or more");
            return Err(invalid(detail));
        }
        if self.wallet.has(&name).map_err(invalid)? {
            return Err(Problem::conflict(format!("key {name} exists: choose another name")));
        }
        if self.wallet.list().map_err(invalid)?.len() >= MAX_KEYS {
            return Err(Problem::conflict(format!(
                "too many keys: this page's limit is {MAX_KEYS}; use `aether ledger keys new`"
            )));
        }
        let secret = identity::generate().map_err(Problem::busy)?;
        self.wallet.store(&name, &secret, &password, KdfParams::default()).map_err(invalid)?;
        self.key(name)
    }

    /// Signs the id of a transaction, and never a hash that the client chose.
    fn sign(&mut self, request: &SignRequest, now: Instant) -> Result<String, Problem> {
        let SignRequest { name, password, ledger, transaction } = request;
        let ledger = ledger.parse().map(GroupId::from_hash).map_err(invalid)?;
        let bytes = HEXLOWER.decode(transaction.as_bytes()).map_err(invalid)?;
        let transaction = Transaction::decode_unsigned(&bytes).map_err(invalid)?;
        let file = self.wallet.read(name).map_err(invalid)?;
        // Only its file's permissions guard such a key, and any local user reaches this route.
        if password.is_empty() {
            return Err(invalid(format!(
                "the password is empty: set one with `aether ledger keys password {name}`"
            )));
        }
        self.failures.retain(|failed| now.duration_since(*failed) < FAILURE_WINDOW);
        if self.failures.len() >= MAX_FAILURES {
            let detail = "too many wrong passwords: try again in a minute";
            return Err(Problem::new(StatusCode::TOO_MANY_REQUESTS, detail));
        }
        match file.open(password) {
            Ok(secret) => Ok(HEXLOWER.encode(secret.sign(&transaction.id(&ledger).0).as_bytes())),
            Err(KeyFileError::Password) => {
                self.failures.push(now);
                Err(Problem::new(StatusCode::FORBIDDEN, "wrong password: try again"))
            }
            Err(error) => Err(invalid(error)),
        }
    }
}

fn invalid(error: impl std::fmt::Display) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, format!("{error:#}"))
}
