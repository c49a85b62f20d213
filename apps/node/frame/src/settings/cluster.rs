//! Section `cluster`: what a set of nodes founds or joins by itself.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{Domain, PublicKey, SecretKey};
use aether_ledger::Address;
use aether_mesh::identity::{self, peer_id};
use serde::{Deserialize, Serialize};

use super::{Key, Section, SettingsError, Sources, key, node::ClusterMesh, values};
use crate::typed;

const SECRET: Domain = Domain::new("aether 2026-12 cluster secret v1");
const MESH_SECRET: Domain = Domain::new("aether 2027-01 cluster mesh secret v1");
const NODE_KEY: Domain = Domain::new("aether 2026-12 cluster node key v1");

const MIN_SECRET: usize = 16;
const MAX_MEMBERS: usize = 32;
const MAX_NAME: usize = 48;

/// Section `cluster`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterSettings {
    #[serde(serialize_with = "values::hidden")]
    secret: Option<String>,
    #[serde(serialize_with = "values::hidden")]
    first_secret: Option<String>,
    #[serde(deserialize_with = "values::words")]
    pub members: Vec<String>,
    pub node: Option<String>,
    #[serde(deserialize_with = "values::words")]
    pub stores: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    pub sharded_maps: Vec<String>,
    #[serde(deserialize_with = "values::word")]
    pub broker: bool,
    #[serde(deserialize_with = "values::words")]
    pub groups: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    pub ledgers: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    accounts: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    pub chains: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    pub chain_accounts: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    pub spaces: Vec<String>,
}

impl ClusterSettings {
    /// Returns the key that is derived from the secret; `None` if the node is in no cluster.
    pub fn secret(&self) -> Option<[u8; 32]> {
        self.secret.as_deref().map(derive_secret)
    }

    /// Returns the key that named nodes' keys, spaces and sites follow from. It stays the same when
    /// the secret is changed.
    pub fn first_secret(&self) -> Option<[u8; 32]> {
        self.first_secret.as_deref().map(derive_secret).or_else(|| self.secret())
    }

    /// Returns what closes the cluster's mesh; `None` if the node is in no cluster.
    pub(super) fn mesh(&self) -> Option<ClusterMesh> {
        let first = self.first_secret()?;
        let founders = self.members.iter().map(|member| peer_id(&public_key(&first, member)));
        let secret = MESH_SECRET.hash(&self.secret()?).to_string();
        Some(ClusterMesh { secret, founders: founders.collect() })
    }

    pub(crate) fn is_secret_a_sample(&self) -> bool {
        self.secret.as_deref().is_some_and(is_sample)
    }

    pub(crate) fn is_first_secret_a_sample(&self) -> bool {
        self.first_secret.as_deref().is_some_and(is_sample)
    }

    /// Returns the initial balances of the ledgers.
    pub fn accounts(&self) -> Result<BTreeMap<Address, u64>, String> {
        let mut accounts = BTreeMap::new();
        let mut total = 0_u64;
        for entry in &self.accounts {
            let wrong = || format!("invalid account {entry:?}: expected ADDRESS=COINS");
            let (address, coins) = entry.split_once('=').ok_or_else(wrong)?;
            let address = typed::trimmed(address).map_err(|_| wrong())?;
            let coins: u64 = typed::number(coins).map_err(|why| format!("{}: {why}", wrong()))?;
            total = total.checked_add(coins).ok_or("the balances add up to more than 2^64 - 1")?;
            *accounts.entry(address).or_default() += coins;
        }
        Ok(accounts)
    }
}

pub fn derive_secret(text: &str) -> [u8; 32] {
    *SECRET.hash(text.trim().as_bytes()).as_bytes()
}

/// Derives the key of a named node, so that the node keeps its place when it loses its disk.
pub fn node_key(secret: &[u8; 32], name: &str) -> SecretKey {
    let hash = NODE_KEY.hasher().update(secret).update(name.as_bytes()).finish();
    SecretKey::from_bytes(*hash.as_bytes())
}

/// Returns the key in a member's entry, if that is a peer id and not a name.
pub(crate) fn given_key(member: &str) -> Option<PublicKey> {
    identity::public_key(&member.parse().ok()?)
}

pub(crate) fn public_key(secret: &[u8; 32], member: &str) -> PublicKey {
    given_key(member).unwrap_or_else(|| node_key(secret, member).public())
}

/// Whether a secret is one of the published samples, or a command that no shell has expanded.
fn is_sample(secret: &str) -> bool {
    secret.contains("openssl rand") || secret.trim().starts_with("replace with")
}

/// Rejects names that are repeated, or that a store couldn't have.
fn check_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let mut seen = BTreeSet::new();
    for name in names {
        if !(1..=MAX_NAME).contains(&name.len()) || !name.chars().all(is_plain) {
            return Err(format!(
                "invalid name {name:?}: expected 1 to {MAX_NAME} characters of a-z A-Z 0-9 . _ -"
            ));
        }
        if !seen.insert(name) {
            return Err(format!("the name {name:?} is used twice"));
        }
    }
    Ok(())
}

impl Section for ClusterSettings {
    const NAME: &str = "cluster";
    const KEYS: &[Key] = &[
        key(
            "cluster.secret",
            "A random text that all nodes of the cluster share. Only they are in its mesh, and can \
             read and change all that it has. Default: none, and the node founds nothing.",
            "\"replace with: openssl rand -hex 16\"",
        ),
        key(
            "cluster.first_secret",
            "The secret that the cluster began with, once `secret` has been changed. The keys of \
             named nodes, spaces and sites follow from it. Default: `secret`.",
            "\"replace with the first secret\"",
        ),
        key(
            "cluster.members",
            "The founding nodes, by name or peer id, in the same order on all nodes.",
            "[\"a\", \"b\", \"c\", \"d\"]",
        ),
        key(
            "cluster.node",
            "This node's name. Its key is derived from it and the secret.",
            "\"a\"",
        ),
        key("cluster.stores", "Key-value stores to found or join.", "[\"default\"]"),
        key("cluster.sharded_maps", "Sharded maps to found or join.", "[\"carts\"]"),
        key("cluster.broker", "Found or join the broker of queues and streams.", "false"),
        key("cluster.groups", "Groups to found or join.", "[\"sales\"]"),
        key("cluster.ledgers", "Ledgers to found or join. They need `accounts`.", "[]"),
        key(
            "cluster.accounts",
            "The initial balances of those ledgers, each as ADDRESS=COINS.",
            "[\"aeth1...=1000\"]",
        ),
        key("cluster.chains", "EVM chains to found or join, each as NAME=CHAIN_ID.", "[]"),
        key(
            "cluster.chain_accounts",
            "The initial balances of those chains, each as ADDRESS=ETHER.",
            "[\"0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266=1000\"]",
        ),
        key("cluster.spaces", "Spaces that all nodes of the cluster share.", "[\"notes\"]"),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        let Some(secret) = &self.secret else {
            let is_set = |key: &&Key| sources.origin(key.name) != "default";
            return Self::KEYS.iter().find(is_set).map_or(Ok(()), |key| {
                Err(sources.invalid(key.name, "requires cluster.secret: set it on all nodes"))
            });
        };
        if secret.trim().len() < MIN_SECRET {
            let why = format!("needs {MIN_SECRET} characters or more: try `openssl rand -hex 16`");
            return Err(sources.invalid("cluster.secret", why));
        }
        let members: BTreeSet<_> = self.members.iter().collect();
        if !(1..=MAX_MEMBERS).contains(&members.len()) || members.len() < self.members.len() {
            let why = format!("list 1 to {MAX_MEMBERS} founding nodes, each once");
            return Err(sources.invalid("cluster.members", why));
        }
        let accounts = self.accounts().map_err(|why| sources.invalid("cluster.accounts", why))?;
        if accounts.is_empty() && !self.ledgers.is_empty() {
            let why =
                "requires cluster.accounts: a ledger never gets more coins than it starts with";
            return Err(sources.invalid("cluster.ledgers", why));
        }
        if !cfg!(feature = "evm") && !self.chains.is_empty() {
            return Err(sources.invalid("cluster.chains", "needs a build with the feature `evm`"));
        }
        let chains = self.chains.iter().filter_map(|entry| entry.split('=').next());
        let chains: Vec<String> = chains.map(str::to_owned).collect();
        for (key, checked) in [
            ("cluster.stores", check_names(&self.stores)),
            ("cluster.sharded_maps", check_names(&self.sharded_maps)),
            ("cluster.groups", check_names(&self.groups)),
            ("cluster.ledgers", check_names(self.groups.iter().chain(&self.ledgers))),
            ("cluster.chains", check_names(self.groups.iter().chain(&self.ledgers).chain(&chains))),
            ("cluster.spaces", check_names(&self.spaces)),
        ] {
            checked.map_err(|why| sources.invalid(key, why))?;
        }
        Ok(())
    }
}
