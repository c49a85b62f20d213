//! `aether ledger dev`: a local ledger for development.

use std::path::Path;

use aether_consensus::{Ticket, TicketTarget};
use aether_core::{Domain, SecretKey};
use aether_ledger::{Address, GenesisConfig, KdfParams, Signers};
use aether_light::{Genesis, Validator, Validators};
use aether_mesh::Node;
use aether_node_api::client::ApiFile;
use aether_node_frame::{
    feature::Features,
    settings::Override,
    terminal::{Common, Output, output},
};
use serde_json::json;

use crate::{
    groups::{DevFolder, Groups},
    ledgers::{LedgersFeature, cli::Dev, wallet::Wallet},
};

const KEY: Domain = Domain::new("aether 2026-12 dev chain key v1");

/// The name of the ledger and of its mesh.
const NAME: &str = "dev";

/// The keys' password. It protects nothing, since anyone can derive the keys.
pub const PASSWORD: &str = "dev";

const KDF_PARAMS: KdfParams = KdfParams { memory: 8, passes: 1 };

/// The names of the first accounts.
pub(crate) const NAMES: [&str; 10] =
    ["alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi", "ivan", "judy"];

/// A single-validator chain whose accounts and keys are derived from a seed.
pub struct Chain {
    seed: String,
    coins: u64,
    accounts: u16,
    /// The address of the HTTP API, if a flag gives one.
    api: Option<String>,
    output: Output,
    folder: DevFolder,
}

impl Chain {
    /// Creates a chain in the given data folder, or else in a temporary one.
    pub fn new(common: &Common, dev: Dev) -> anyhow::Result<Self> {
        let Dev { seed, coins, accounts, api } = dev;
        let key = derive_key(&seed, "validator");
        let folder = DevFolder::new(common, &key, "another node or --seed")?;
        let chain = Self { seed, coins, accounts, api, output: common.output, folder };
        store_keys(&chain.folder.path, chain.keys())?;
        Ok(chain)
    }

    /// Returns the setting overrides that make this a standalone node.
    pub fn settings(&self) -> Vec<Override> {
        let mut overrides = self.folder.settings("ledger dev", NAME);
        overrides.extend(self.api.clone().map(|api| Override::flag("--api", "api.listen", api)));
        overrides
    }

    fn key(&self, of: &str) -> SecretKey {
        derive_key(&self.seed, of)
    }

    /// Returns the name and key of each account.
    fn keys(&self) -> impl Iterator<Item = (String, SecretKey)> {
        (0..usize::from(self.accounts)).map(|at| {
            let name = NAMES.get(at).map_or_else(|| format!("a{}", at + 1), ToString::to_string);
            let key = self.key(&name);
            (name, key)
        })
    }

    /// Leaves the folder's ledger if it has another genesis, since two can't share the name. Its
    /// data stays for a later join.
    async fn set_aside_other(&self, groups: &Groups, genesis: &Genesis) -> anyhow::Result<()> {
        let kept = groups.get(NAME).await.ok();
        let Some(other) = kept.filter(|kept| kept.genesis() != Some(genesis)) else {
            return Ok(());
        };
        let path = self.folder.path.display();
        let Some(flags) = other.genesis().and_then(flags_of) else {
            anyhow::bail!("{path} has another group named {NAME}: choose another folder");
        };
        groups.leave(&other.id().to_string(), true).await?;
        output::note(&format!(
            "warning: the ledger in {path} was started with {flags}, so this is another one; \
             repeat those flags to return to it"
        ));
        Ok(())
    }

    /// Founds or resumes the ledger, and prints usage instructions.
    pub async fn start(
        &self,
        node: &Node,
        features: &Features,
        file: &ApiFile,
    ) -> anyhow::Result<()> {
        let groups = &features.get::<LedgersFeature>().expect("ledgers are registered").groups;
        let keys: Vec<(String, SecretKey)> = self.keys().collect();
        let address = |key: &SecretKey| Signers::one(key.public()).address();
        let accounts = keys.iter().map(|(_, key)| (address(key), self.coins)).collect();
        let genesis = genesis(node, accounts)?;
        let id = genesis.id()?;
        self.set_aside_other(groups, &genesis).await?;
        let ticket = Ticket::new(TicketTarget::Genesis(genesis), []).to_string();
        // Joining succeeds even if the ledger fails to open, so check for that with `member()`.
        // There is no other member to admit this one.
        groups.join(&ticket, false).await?.member()?.admit().await?;
        let keys = keys.iter().map(|(name, key)| (&name[..], address(key), hex(key)));
        let keys: Vec<(&str, Address, String)> = keys.collect();
        if self.output == Output::Json {
            let account = |(name, address, key): &(&str, Address, String)| {
                json!({
                    "name": name,
                    "address": address,
                    "coins": self.coins,
                    "coins_text": self.coins.to_string(),
                    "key": key,
                })
            };
            return Ok(output::json(&json!({
                "ledger": id.to_string(),
                "name": NAME,
                "api": file.api,
                "data": self.folder.path,
                "accounts": keys.iter().map(account).collect::<Vec<_>>(),
            }))?);
        }
        let mut table = output::table(&["NAME", "ADDRESS", "SECRET KEY"]);
        for (name, address, key) in keys {
            table.add_row([name, &address.to_string(), &key]);
        }
        let api = &file.api;
        let data = self.folder.path.display();
        let coins = self.coins;
        let folder = &self.folder;
        Ok(output::line(&format!(
            "\n{}\n\n\
             Each started with {coins} coins. Anyone can derive the keys: never reuse them.\n\
             \n\
             ledger     {NAME} ({id})\n\
             api        {api}\n\
             explorer   {api}/explorer\n\
             data       {folder}\n\
             \n\
             try        export AETHER_DATA={data} AETHER_PASSWORD={PASSWORD}\n\
             \x20          aether ledger send {NAME} bob 5 --from alice\n\
             \x20          aether ledger balance {NAME} bob\n\
             stop       Ctrl-C\n",
            table.trim_fmt(),
        ))?)
    }
}

fn derive_key(seed: &str, name: &str) -> SecretKey {
    let seed = KEY.hash(seed.as_bytes());
    let hash = KEY.hasher().update(seed.as_ref()).update(name.as_bytes()).finish();
    SecretKey::from_bytes(*hash.as_bytes())
}

fn store_keys(data: &Path, keys: impl Iterator<Item = (String, SecretKey)>) -> anyhow::Result<()> {
    let wallet = Wallet::new(data);
    for (name, key) in keys {
        if !wallet.has(&name)? {
            wallet.store(&name, &key, PASSWORD, KDF_PARAMS)?;
        }
    }
    Ok(())
}

/// Returns the address of an account of the default seed.
pub fn address(name: &str) -> Address {
    Signers::one(derive_key(NAME, name).public()).address()
}

/// Adds accounts of the default seed to the wallet of a data folder.
pub fn write_keys(data: &Path, names: &[&str]) -> anyhow::Result<()> {
    store_keys(data, names.iter().map(|name| ((*name).to_owned(), derive_key(NAME, name))))
}

/// Returns the genesis of a ledger whose only validator is this node.
fn genesis(node: &Node, accounts: Vec<(Address, u64)>) -> anyhow::Result<Genesis> {
    let me = Validator { key: node.secret_key().public(), stake: 1 };
    Ok(Genesis {
        mesh: node.mesh(),
        name: NAME.to_owned(),
        // A fixed time, so that the same seed gives the same chain.
        time: 0,
        validators: Validators::new([me])?,
        application: GenesisConfig { accounts, ..GenesisConfig::default() }.encode(),
    })
}

/// Returns the flags that give a development ledger this genesis.
fn flags_of(genesis: &Genesis) -> Option<String> {
    let accounts = GenesisConfig::decode(&genesis.application).ok()?.accounts;
    Some(format!("--accounts {} --coins {}", accounts.len(), accounts.first()?.1))
}

fn hex(key: &SecretKey) -> String {
    data_encoding::HEXLOWER.encode(&key.to_bytes())
}
