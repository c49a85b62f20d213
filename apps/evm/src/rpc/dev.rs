//! The methods of a developer's chain, under the names of Hardhat, anvil and Ganache.

mod accounts;
mod editing;
mod mining;
mod snapshots;

use std::{collections::BTreeMap, sync::Arc};

use alloy_consensus::Transaction as _;
use alloy_primitives::{Address, U64, keccak256};
use serde_json::json;

use self::{accounts::Impersonated, mining::Interval, snapshots::Snapshots};
use super::{Answer, Cost, Rpc, answer, error::Error, params::Params};
use crate::{
    chain::ChainError,
    machine::Command,
    mempool::Mempool,
    rows,
    snapshot::{Publisher, Snapshot},
    steering::{self, Action, Controls},
};

/// Hardhat's helpers refuse a node whose name doesn't begin like this.
const CLIENT: &str = concat!("HardhatNetwork-compatible/Aether/v", env!("CARGO_PKG_VERSION"));

/// What clients have set up that the chain doesn't store. Its lock lets one method run at a time.
#[derive(Debug, Default)]
pub(super) struct Session {
    impersonated: Impersonated,
    snapshots: Snapshots,
    interval: Interval,
}

/// Changes the chain. Unlike a [`Chain`](crate::Chain), it doesn't keep the member's tasks alive.
#[derive(Clone, Debug)]
struct Driver {
    publisher: Publisher,
    mempool: Arc<Mempool>,
}

impl Driver {
    fn latest(&self) -> Result<Snapshot, Error> {
        Ok(self.publisher.latest().ok_or(ChainError::NotStarted)?)
    }

    /// Submits a command, and waits until reads see its effect.
    async fn submit(&self, command: Command) -> Result<(), Error> {
        let applied = self.publisher.group.submit(&command).await.map_err(ChainError::from)?;
        self.publisher.publish(applied.height).await.map_err(ChainError::from)?;
        Ok(applied.reply?)
    }

    async fn act(&self, action: Action) -> Result<(), Error> {
        self.submit(Command::Transaction(steering::encode(&action))).await
    }

    /// Makes sure that the chain is steered, so that no block comes unasked.
    async fn take_over(&self) -> Result<(), Error> {
        match self.latest()?.controls {
            Some(_) => Ok(()),
            None => self.act(Action::Edit(Vec::new())).await,
        }
    }

    fn controls(&self) -> Result<Controls, Error> {
        Ok(self.latest()?.controls.unwrap_or_default())
    }
}

/// One request, while it has the session to itself.
struct Turn<'a> {
    rpc: &'a Rpc,
    driver: Driver,
    session: &'a mut Session,
    method: &'a str,
    params: &'a Params,
}

/// Returns the name under which [`Turn::answer`] knows a method, if it may be one of these.
fn short_name(method: &str) -> Option<&str> {
    match method.split_once('_')? {
        ("evm" | "hardhat" | "anvil" | "ganache", name) => (!name.contains('_')).then_some(name),
        ("eth", name) if name.starts_with("sign") => Some(method),
        ("eth", "accounts" | "requestAccounts" | "coinbase" | "mining")
        | ("eth", "sendTransaction" | "sendUnsignedTransaction")
        | ("personal" | "miner", _)
        | ("txpool", "inspect")
        | ("web3", "clientVersion") => Some(method),
        _ => None,
    }
}

impl Rpc {
    /// Whether [`call_dev`](Self::call_dev) is to answer a method.
    pub(super) fn is_for_dev(&self, method: &str) -> bool {
        self.chain.config().is_dev && !self.is_read_only && short_name(method).is_some()
    }

    pub(super) async fn call_dev(&self, method: &str, params: &Params) -> Answer {
        self.chain.snapshot().await?;
        let publisher = self.chain.publisher.clone();
        let driver = Driver { publisher, mempool: Arc::clone(&self.chain.mempool) };
        let session = &mut *self.shared.session.lock().await;
        Turn { rpc: self, driver, session, method, params }.answer().await
    }
}

impl Turn<'_> {
    async fn answer(&mut self) -> Answer {
        let params = self.params;
        match short_name(self.method).unwrap_or_default() {
            "web3_clientVersion" => answer(CLIENT),
            "metadata" => self.metadata().await,
            "eth_accounts" | "eth_requestAccounts" => answer(accounts::addresses()),
            "eth_coinbase" => {
                answer(self.driver.latest()?.settings.fee_recipient.unwrap_or_default())
            }
            "eth_sign" => accounts::sign_message(params.required(0)?, params.required(1)?),
            "personal_sign" => accounts::sign_message(params.required(1)?, params.required(0)?),
            "eth_signTypedData" | "eth_signTypedData_v3" | "eth_signTypedData_v4" => {
                self.sign_typed_data().await
            }
            "eth_signTransaction" => self.sign_transaction().await,
            "eth_sendTransaction" => self.send(false).await,
            "eth_sendUnsignedTransaction" => self.send(true).await,
            "snapshot" => self.snapshot().await,
            "revert" => self.revert().await,
            "dumpState" => self.dump_state().await,
            "getAutomine" | "eth_mining" => answer(!self.driver.mempool.is_paused()),
            "getIntervalMining" => answer(self.session.interval.seconds()),
            "mine" if self.method == "evm_mine" => self.mine_at().await.and(answer(U64::ZERO)),
            "increaseTime" => {
                self.driver.act(Action::IncreaseTime(self.seconds(0)?)).await?;
                answer(self.driver.controls()?.clock.increased)
            }
            "dropTransaction" => answer(self.driver.mempool.remove(&params.required(0)?)),
            "txpool_inspect" => self.inspect_pool(),
            name => self.obey(name).await.and(answer(true)),
        }
    }

    /// Runs a method that has nothing to tell.
    async fn obey(&mut self, name: &str) -> Result<(), Error> {
        let params = self.params;
        let impersonated = &mut self.session.impersonated;
        match name {
            "impersonateAccount" => impersonated.add(params.required(0)?)?,
            "stopImpersonatingAccount" => impersonated.remove(params.required(0)?),
            "autoImpersonateAccount" => impersonated.is_everyone = params.required(0)?,
            "mine" => self.mine_many().await?,
            "setAutomine" => self.set_automine(params.required(0)?).await?,
            "miner_start" | "miner_stop" => self.set_automine(name == "miner_start").await?,
            "setIntervalMining" => self.set_interval().await?,
            "setNextBlockTimestamp" => self.set_next_time(self.seconds(0)?).await?,
            "setTime" => self.driver.act(Action::NextTime(self.seconds(0)?)).await?,
            "setBlockTimestampInterval" => self.set_time_step().await?,
            "removeBlockTimestampInterval" => self.driver.act(Action::TimeStep(None)).await?,
            "setPrevRandao" => self.driver.act(Action::NextRandom(params.required(0)?)).await?,
            "rollback" => self.rollback().await?,
            "reorg" => self.reorg().await?,
            "reset" => self.reset().await?,
            "dropAllTransactions" => self.driver.mempool.clear(),
            "removePoolTransactions" => self.drop_sender(params.required(0)?),
            // There is no log of requests.
            "setLoggingEnabled" => {}
            "setRpcUrl" => return Err(snapshots::no_forks()),
            "setChainId" if self.number(0)? == self.rpc.chain.config().chain_id => {}
            "setChainId" => {
                return Err(Error::failed("the chain id is fixed: start with --chain-id"));
            }
            _ => self.edit(name).await?,
        }
        Ok(())
    }

    fn number(&self, at: usize) -> Result<u64, Error> {
        Ok(self.params.required::<U64>(at)?.to())
    }

    fn number_or(&self, at: usize, default: u64) -> Result<u64, Error> {
        Ok(self.params.optional::<U64>(at)?.map_or(default, |number| number.to()))
    }

    /// Tools forget their deployments when `instanceId` changes.
    async fn metadata(&self) -> Answer {
        let resets = self.driver.controls()?.resets;
        let latest = self.driver.latest()?;
        let read = self.rpc.read(&latest, Cost::Light, move |reading| {
            let genesis = rows::block_hash(reading.rows, 0).unwrap_or_default();
            answer(json!({
                "clientVersion": CLIENT,
                "chainId": reading.vm.config.chain_id,
                "instanceId": keccak256(rows::numbered(genesis.as_slice(), resets)),
                "latestBlockNumber": reading.head.number,
                "latestBlockHash": reading.head.hash,
            }))
        });
        read.await
    }

    fn drop_sender(&self, sender: Address) {
        let all = self.driver.mempool.queue().content();
        for (transaction, _) in all.iter().filter(|(one, _)| one.sender == sender) {
            self.driver.mempool.remove(&transaction.hash);
        }
    }

    fn inspect_pool(&self) -> Answer {
        let mut parts = BTreeMap::from([("pending", json!({})), ("queued", json!({}))]);
        for (transaction, is_ready) in self.driver.mempool.queue().content() {
            let signed = &transaction.envelope;
            let to = signed.to().map_or("contract creation".to_owned(), |to| to.to_string());
            let fee = format!("{} gas × {} wei", signed.gas_limit(), signed.max_fee_per_gas());
            let part = parts.entry(if is_ready { "pending" } else { "queued" }).or_default();
            part[transaction.sender.to_string()][signed.nonce().to_string()] =
                format!("{to}: {} wei + {fee}", signed.value()).into();
        }
        answer(parts)
    }
}
