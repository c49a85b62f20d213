//! Client methods for EVM chains, and a client of their JSON-RPC.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::{Api, CALL_TIMEOUT, check};

/// A client of one node's JSON-RPC. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Rpc {
    http: reqwest::Client,
    url: String,
}

impl Api {
    /// Creates a chain with these balances in wei, and returns its ticket.
    pub(crate) async fn create_chain(
        &self,
        name: &str,
        validators: usize,
        chain_id: u64,
        accounts: &BTreeMap<String, String>,
    ) -> Result<String> {
        let group = json!({ "name": name, "validators": validators });
        let body = json!({ "group": group, "accounts": accounts, "chain_id": chain_id });
        self.post("/v1/chains", &body).await?;
        self.group_ticket(name).await
    }

    /// Returns a client of a chain's JSON-RPC at this node.
    pub(crate) async fn rpc(&self, chain: &str) -> Result<Rpc> {
        let chain: Value = self.get(&format!("/v1/chains/{chain}")).await?;
        let url = chain["rpc"].as_str().context("the node has no listener for JSON-RPC")?;
        Ok(Rpc { http: self.http.clone(), url: url.to_owned() })
    }
}

impl Rpc {
    /// Returns the result of a call, which is `null` if the call was refused.
    pub(crate) async fn call(&self, method: &str, params: Value) -> Result<Value> {
        let request = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let post = self.http.post(&self.url).body(request.to_string()).timeout(CALL_TIMEOUT);
        let body = check(post.send().await?).await?.bytes().await?;
        Ok(serde_json::from_slice::<Value>(&body)?["result"].take())
    }
}
