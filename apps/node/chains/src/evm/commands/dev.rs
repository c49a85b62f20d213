//! `aether evm dev`: a chain on one node, for development.

use aether_consensus::{Ticket, TicketTarget};
use aether_evm::{ChainConfig, U256, dev};
use aether_light::{Genesis, Validator, Validators};
use aether_mesh::Node;
use aether_node_api::client::ApiFile;
use aether_node_frame::{
    feature::Features,
    settings::Override,
    terminal::{Common, Output, output},
};
use anyhow::bail;
use serde_json::json;

use crate::{
    evm::{EvmFeature, cli::Dev, config::sum_balances, listener::rpc_of},
    groups::DevFolder,
};

const NAME: &str = "dev";

/// The initial balance of each test account, in ether.
pub(crate) const ETHER: u128 = 10_000;

pub struct DevChain {
    config: ChainConfig,
    evm: String,
    api: String,
    output: Output,
    folder: DevFolder,
}

fn keys() -> impl Iterator<Item = dev::Key> {
    (0..dev::ACCOUNTS).map(dev::Key::test)
}

/// Returns the test accounts, as `cluster.chain_accounts` lists them.
pub fn accounts() -> Vec<String> {
    keys().map(|key| format!("{}={ETHER}", key.address())).collect()
}

/// Returns the flags of the `earlier` chain in which it differs from the `wanted` one.
fn other_flags(earlier: &ChainConfig, wanted: &ChainConfig) -> String {
    let flags = |config: &ChainConfig| {
        [
            format!("--chain-id {}", config.chain_id),
            format!("--gas-price {}wei", config.gas_price),
            format!("--gas-limit {}", config.gas_limit),
            format!("--history {}s", config.history.as_secs()),
            config.governor.map_or("no --governor".to_owned(), |who| format!("--governor {who}")),
        ]
    };
    let wanted_flags = flags(wanted);
    let other = flags(earlier).into_iter().filter(|flag| !wanted_flags.contains(flag));
    let funds = (earlier.accounts != wanted.accounts).then(|| "another --fund".to_owned());
    let policy = (earlier.decisions != wanted.decisions).then(|| {
        let all: Vec<_> = earlier.decisions.iter().map(|one| format!("--{one}")).collect();
        if all.is_empty() {
            "no lists, fee recipient or other limits".to_owned()
        } else {
            all.join(" ")
        }
    });
    other.chain(funds).chain(policy).collect::<Vec<_>>().join(" and ")
}

/// Gives a configuration the rules with which the stored chain started, since they are in its id.
const fn resuming(mut config: ChainConfig, stored: Option<&ChainConfig>) -> ChainConfig {
    if let Some(stored) = stored {
        config.rules = stored.rules;
        config.is_dev = stored.is_dev;
    }
    config
}

impl DevChain {
    pub fn new(common: &Common, dev: Dev) -> anyhow::Result<Self> {
        let Dev { evm, api, chain_id, parameters } = dev;
        let funded = keys().map(|key| (key.address(), U256::from(ETHER * 10_u128.pow(18))));
        let mut config = ChainConfig::new(chain_id);
        parameters.configure(&mut config);
        let accounts = sum_balances(funded.chain(parameters.fund).map(Ok));
        config.accounts = accounts.map_err(anyhow::Error::msg)?;
        config.is_dev = true;
        config.check()?;
        let key = aether_core::SecretKey::from_bytes(*b"the public key of aether evm dev");
        let folder = DevFolder::new(common, &key, "another node")?;
        Ok(Self { config, evm, api, output: common.output, folder })
    }

    /// Returns the setting overrides that make this a standalone node.
    pub fn settings(&self) -> Vec<Override> {
        let mut overrides = self.folder.settings("evm dev", "evm-dev");
        overrides.push(Override::flag("--evm", "evm.listen", self.evm.clone()));
        overrides.push(Override::flag("--api", "api.listen", self.api.clone()));
        overrides
    }

    /// Founds or resumes the chain, and prints how to use it.
    pub async fn start(
        &self,
        node: &Node,
        features: &Features,
        file: &ApiFile,
    ) -> anyhow::Result<()> {
        let EvmFeature { groups, first, url } = features.get().expect("chains are registered");
        let earlier = groups.get(NAME).await.ok();
        let stored =
            earlier.as_ref().and_then(|one| ChainConfig::decode(&one.genesis()?.application).ok());
        let config = resuming(self.config.clone(), stored.as_ref());
        let genesis = Genesis {
            mesh: node.mesh(),
            name: NAME.to_owned(),
            time: 0,
            validators: Validators::new([Validator { key: node.secret_key().public(), stake: 1 }])?,
            application: config.encode(),
        };
        if earlier.is_some_and(|earlier| earlier.genesis() != Some(&genesis)) {
            let flags = stored.map(|stored| other_flags(&stored, &config));
            bail!(
                "the chain in {} was started with {}: repeat that, or choose another folder",
                self.folder.path.display(),
                flags.filter(|flags| !flags.is_empty()).unwrap_or("another command".to_owned())
            );
        }
        let ticket = Ticket::new(TicketTarget::Genesis(genesis), []).to_string();
        let joined = groups.join(&ticket, false).await?;
        rpc_of(&joined).map_err(|problem| anyhow::anyhow!(problem.detail))?;
        // There is no other member to admit this one.
        joined.member()?.admit().await?;
        let path = first.path_of(&joined).await;
        self.print(&(url.clone().unwrap_or_default() + &path), &file.api, config.is_dev)
    }

    fn print(&self, rpc: &str, api: &str, is_dev: bool) -> anyhow::Result<()> {
        let chain_id = self.config.chain_id;
        if self.output == Output::Json {
            let account = |key: dev::Key| {
                let address = key.address().to_string();
                json!({ "address": address, "key": key.secret() })
            };
            let accounts: Vec<_> = keys().map(account).collect();
            let data = &self.folder.path;
            let all = json!({
                "rpc": rpc,
                "chain_id": chain_id,
                "api": api,
                "data": data,
                "accounts": accounts,
                "test_methods": is_dev,
            });
            return Ok(output::json(&all)?);
        }
        let rows: Vec<_> =
            keys().map(|key| format!("{} {}", key.address(), key.secret())).collect();
        let tests = match is_dev {
            true => "Hardhat's and anvil's methods are on: a client of rpc can change anything",
            false => "off, since this chain started with rules version 1: use a new folder",
        };
        let first = dev::Key::test(0).secret();
        let second = dev::Key::test(1).address();
        Ok(output::line(&format!(
            "\n{:<43}PRIVATE KEY\n{}\n\n\
             Each started with {ETHER} ether. These are anvil's and Hardhat's keys, which everyone \
             knows.\n\
             \n\
             rpc        {rpc}, also as a WebSocket\n\
             chain id   {chain_id}\n\
             tests      {tests}\n\
             explorer   {api}/explorer/evm\n\
             data       {}\n\
             \n\
             try        cast send {second} --value 1ether --rpc-url {rpc} --private-key {first}\n\
             stop       Ctrl-C\n",
            "ADDRESS",
            rows.join("\n"),
            self.folder,
        ))?)
    }
}
