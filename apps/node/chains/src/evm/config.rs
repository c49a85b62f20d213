//! Section `evm`, and the chains of section `cluster`.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, time::Duration};

use aether_evm::{
    Address, ChainConfig, ConfigError, Retention, U256,
    text::{format_amount, parse_address, parse_amount},
};
use aether_node_frame::{
    founding::Terms,
    settings::{Key, Section, SettingsError, Sources, cluster::ClusterSettings, key, values},
    typed,
};
use serde::{Deserialize, Serialize};

/// Section `evm`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EvmSettings {
    listen: Option<String>,
    #[serde(deserialize_with = "values::words")]
    pub(super) origins: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    pub(super) hosts: Vec<String>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    #[serde(deserialize_with = "values::word")]
    pub(super) hold_answers: bool,
    #[serde(deserialize_with = "values::word")]
    pub(super) stale_reads: bool,
    keep_state: Option<String>,
    keep_blocks: Option<String>,
}

impl Default for EvmSettings {
    fn default() -> Self {
        Self {
            listen: None,
            origins: Vec::new(),
            hosts: Vec::new(),
            certificate: None,
            key: None,
            hold_answers: true,
            stale_reads: false,
            keep_state: None,
            keep_blocks: None,
        }
    }
}

impl EvmSettings {
    pub(super) fn retention(&self, sources: &Sources) -> Result<Retention, SettingsError> {
        let parse = |key, text: &Option<String>| match text.as_deref().map(typed::trim) {
            None => Ok(None),
            Some(text) if text.eq_ignore_ascii_case("all") => Ok(Some(Duration::MAX)),
            Some(text) => typed::duration(text)
                .map(Some)
                .map_err(|why| sources.invalid(key, format!("{why}, or \"all\""))),
        };
        let mut retention = Retention::default();
        retention.state = parse("evm.keep_state", &self.keep_state)?;
        retention.blocks = parse("evm.keep_blocks", &self.keep_blocks)?;
        if retention.state.zip(retention.blocks).is_some_and(|(state, blocks)| state > blocks) {
            return Err(sources.invalid("evm.keep_state", "must not exceed evm.keep_blocks"));
        }
        Ok(retention)
    }

    pub(super) fn address(&self) -> Result<Option<SocketAddr>, String> {
        self.listen.as_deref().map(typed::socket).transpose()
    }
}

impl Section for EvmSettings {
    const NAME: &str = "evm";
    const KEYS: &[Key] = &[
        key(
            "evm.listen",
            "Listen address of Ethereum's JSON-RPC, over HTTP and WebSocket. Whoever reaches it \
             can read the node's chains, and send transactions that they have signed. \
             Default: none.",
            "\"127.0.0.1:8545\"",
        ),
        key(
            "evm.origins",
            "Web pages that may use it, besides those of this machine and browser extensions; \
             `*` for all.",
            "[\"https://app.example\"]",
        ),
        key(
            "evm.hosts",
            "Host names under which it answers, besides localhost and IP addresses; `*` for all.",
            "[\"rpc.example\"]",
        ),
        key(
            "evm.certificate",
            "PEM file with the certificate chain for serving it over TLS.",
            "\"/etc/aether/rpc.pem\"",
        ),
        key("evm.key", "PEM file with the certificate's private key.", "\"/etc/aether/rpc.key\""),
        key(
            "evm.hold_answers",
            "Answer a transaction no sooner than 260 ms after its sender asked for its pending \
             nonce. ethers reuses a nonce for that long.",
            "true",
        ),
        key(
            "evm.stale_reads",
            "Answer from the last block, and take transactions, while no quorum of validators can \
             be reached. Answers may then be old. Default: false.",
            "true",
        ),
        key(
            "evm.keep_state",
            "How long this node keeps its chains' past state, for calls and traces; `all` for an \
             archive. Default: each chain's `--history`.",
            "\"7d\"",
        ),
        key(
            "evm.keep_blocks",
            "How long it keeps their blocks, transactions, receipts and logs: `all`, or a time \
             such as `30d`. What no node keeps is lost.",
            "\"all\"",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        self.address().map_err(|why| sources.invalid("evm.listen", why))?;
        if self.certificate.is_some() != self.key.is_some() {
            let key = if self.key.is_some() { "evm.key" } else { "evm.certificate" };
            return Err(sources.invalid(key, "evm.certificate and evm.key must be set together"));
        }
        if let Some(origin) =
            self.origins.iter().find(|origin| *origin != "*" && !origin.contains("://"))
        {
            let why =
                format!("invalid origin {origin:?}: expected one such as https://app.example");
            return Err(sources.invalid("evm.origins", why));
        }
        self.retention(sources)?;
        founded(sources).map(drop)
    }
}

/// Parses `ADDRESS=ETHER`.
pub(super) fn parse_balance(text: &str) -> Result<(Address, U256), String> {
    let invalid = || format!("invalid account {text:?}: expected ADDRESS=ETHER");
    let (address, amount) = text.split_once('=').ok_or_else(invalid)?;
    Ok((parse_address(address)?, parse_amount(amount, "ether")?))
}

/// Adds up the balances of each account.
pub(super) fn sum_balances(
    balances: impl IntoIterator<Item = Result<(Address, U256), String>>,
) -> Result<BTreeMap<Address, U256>, String> {
    let mut accounts = BTreeMap::<_, U256>::new();
    for balance in balances {
        let (address, wei) = balance?;
        let sum = accounts.entry(address).or_default();
        *sum =
            sum.checked_add(wei).ok_or_else(|| format!("the balance of {address} is too large"))?;
    }
    Ok(accounts)
}

/// Returns the settings of a cluster that would found a chain with this configuration. The version
/// of the rules is none of them: a chain that began with other rules stays the cluster's.
pub(super) fn terms(application: &[u8]) -> Option<Terms> {
    let config = ChainConfig::decode(application).ok()?;
    let mut terms = Terms::from([("chain id".to_owned(), config.chain_id.to_string())]);
    for (address, wei) in config.accounts {
        terms.insert(format!("cluster.chain_accounts for {address}"), format_amount(wei));
    }
    Some(terms)
}

/// Returns the chains that the cluster founds, with their names.
pub(super) fn founded(sources: &Sources) -> Result<Vec<(String, ChainConfig)>, SettingsError> {
    let cluster: ClusterSettings = sources.section()?;
    let accounts = sum_balances(cluster.chain_accounts.iter().map(|text| parse_balance(text)));
    let accounts = accounts.map_err(|why| sources.invalid("cluster.chain_accounts", why))?;
    let chain = |entry: &String| {
        let invalid = || format!("invalid chain {entry:?}: expected NAME=CHAIN_ID");
        let (name, id) = entry.split_once('=').ok_or_else(invalid)?;
        let mut config = ChainConfig::new(typed::number(id).map_err(|_| invalid())?);
        config.accounts.clone_from(&accounts);
        config.check().map_err(|error| match error {
            ConfigError::Unfunded => "requires cluster.chain_accounts, to pay for gas".to_owned(),
            other => other.to_string(),
        })?;
        Ok((name.to_owned(), config))
    };
    let chains: Result<_, String> = cluster.chains.iter().map(chain).collect();
    chains.map_err(|why| sources.invalid("cluster.chains", why))
}
