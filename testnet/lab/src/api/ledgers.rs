//! Client methods for ledgers.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use reqwest::StatusCode;
use serde::Deserialize;
use serde_json::json;

use super::{Api, CALL_TIMEOUT, check};

/// The status that a node reports for a submitted transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Submitted {
    /// The transaction took effect.
    Final,
    /// The transaction is not final yet.
    Waiting,
    /// The transaction was refused, for the given reason.
    Refused(String),
}

/// The fields that the lab reads from a ledger account.
#[derive(Clone, Debug, Deserialize)]
pub struct LedgerAccount {
    /// The account's balance.
    pub coins: u64,
    /// The number of final transactions from the account.
    pub nonce: u64,
}

impl Api {
    /// Creates a ledger with this many validators and these accounts, and returns its ticket.
    pub async fn create_ledger(
        &self,
        name: &str,
        validators: usize,
        accounts: &BTreeMap<String, u64>,
        fee: u64,
    ) -> Result<String> {
        let group = json!({ "name": name, "validators": validators });
        let body = json!({ "group": group, "accounts": accounts, "fee": fee });
        self.post("/v1/ledgers", &body).await?;
        self.group_ticket(name).await
    }

    /// Submits a transaction and waits briefly for it to become final.
    pub async fn submit(&self, ledger: &str, transaction: Vec<u8>) -> Result<Submitted> {
        let call = self.http.post(format!("{}/v1/ledgers/{ledger}/transactions", self.url));
        let call = call.header("content-type", "application/octet-stream").body(transaction);
        let response = call.timeout(CALL_TIMEOUT).send().await?;
        match response.status() {
            StatusCode::OK => Ok(Submitted::Final),
            StatusCode::ACCEPTED => Ok(Submitted::Waiting),
            StatusCode::UNPROCESSABLE_ENTITY => Ok(Submitted::Refused(response.text().await?)),
            status => bail!("{} returned {status}", self.url),
        }
    }

    /// Returns an account's state, reflecting all previously finalized transactions.
    pub async fn ledger_account(&self, ledger: &str, address: &str) -> Result<LedgerAccount> {
        self.get(&format!("/v1/ledgers/{ledger}/accounts/{address}")).await
    }

    /// Returns a proof of an account's balance.
    pub async fn ledger_proof(&self, ledger: &str, address: &str) -> Result<Vec<u8>> {
        let url = format!("{}/v1/ledgers/{ledger}/accounts/{address}/proof", self.url);
        let response = check(self.http.get(url).timeout(CALL_TIMEOUT).send().await?).await?;
        Ok(response.bytes().await?.to_vec())
    }
}
