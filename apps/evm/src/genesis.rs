//! Genesis files of geth and Besu: founding a chain from one, and writing a chain's state to one.

mod accounts;
mod json;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use aether_consensus::{ReadRows, SubmitError};
use aether_mesh::Node;
use alloy_primitives::{B256, Bytes, U64, U256, keccak256};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json, value::RawValue};

use self::{accounts::Alloc, json::Fields};
use crate::{
    chain::{Chain, ChainError},
    config::ChainConfig,
    contracts::GOVERNANCE,
    decision::Decision,
    governance::Governance,
    import,
    rows::{self, Head},
    settings,
    staging::Staged,
    transaction::MAX_TRANSACTION,
    vm::Vm,
};

/// A fault in a genesis file, and its place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid genesis file: {0}")]
pub struct GenesisError(String);

/// The accounts and settings of a genesis file. To found a chain from it, [stage](Self::stage) it
/// on one member's node, and put its [`config`](Self::config) in the charter.
#[derive(Clone, Debug, Default)]
pub struct GenesisFile {
    chain_id: Option<u64>,
    /// The block from which it was exported.
    block: Option<u64>,
    decisions: Vec<Decision>,
    alloc: Alloc,
    notes: BTreeSet<String>,
    parts: OnceLock<Vec<Bytes>>,
}

/// A file as it is written.
#[derive(Serialize)]
struct Written<'a> {
    #[serde(flatten)]
    settings: Value,
    alloc: &'a Alloc,
}

fn plain<T: DeserializeOwned>(value: &RawValue) -> Result<T, String> {
    serde_json::from_str(value.get()).map_err(|error| error.to_string())
}

impl GenesisFile {
    /// Reads a file.
    ///
    /// # Errors
    /// It is no JSON, has no `alloc`, has an invalid value, or names something twice.
    pub fn parse(bytes: &[u8]) -> Result<Self, GenesisError> {
        json::clean(bytes).and_then(|text| Self::read(&text)).map_err(GenesisError)
    }

    fn read(text: &str) -> Result<Self, String> {
        let mut outer = Fields::of(serde_json::from_str(text).map_err(|error| error.to_string())?)?;
        // The input of Besu's `generate-blockchain-config` wraps the genesis.
        let mut top = outer.take("genesis", Fields::of)?.unwrap_or(outer);
        let mut file = Self::default();
        let alloc = top.take("alloc", |alloc| accounts::parse(alloc, &mut file.notes))?;
        file.alloc = alloc.ok_or("it has no `alloc`, the object with the accounts")?;
        let mut balances = file.alloc.values().map(|entry| entry.balance);
        if balances.try_fold(U256::ZERO, U256::checked_add).is_none() {
            return Err("the balances add up to more than 2^256 - 1 wei: lower them".to_owned());
        }
        file.read_settings(top)?;
        file.note_settings();
        Ok(file)
    }

    fn read_settings(&mut self, mut top: Fields<'_>) -> Result<(), String> {
        let mut config = top.take("config", Fields::of)?.unwrap_or_default();
        self.chain_id = config.take("chainId", json::number)?;
        let is_free = config.take("zeroBaseFee", plain)?.unwrap_or(false);
        let price = if is_free { Some(0) } else { top.take("baseFeePerGas", json::number)? };
        let size = config.take("contractSizeLimit", json::number::<u64>)?;
        let named = [
            price.map(Decision::GasPrice),
            top.take("gasLimit", json::number)?.map(Decision::GasLimit),
            size.map(|size| Decision::ContractSize(size.min(MAX_TRANSACTION as u64))),
        ];
        for decision in named.into_iter().flatten() {
            match decision.check() {
                Ok(()) => self.decisions.push(decision),
                Err(why) => self.notes.extend([format!("a setting is ignored: {why}")]),
            }
        }
        let mut own = config.take("aether", Fields::of)?.unwrap_or_default();
        self.block = own.take("exportedBlock", json::number)?;
        for text in own.take("settings", plain::<Vec<String>>)?.unwrap_or_default() {
            self.decisions.push(text.parse()?);
        }
        Ok(())
    }

    /// Notes the settings that may surprise the founder.
    fn note_settings(&mut self) {
        self.notes.extend(self.decisions.iter().filter_map(|decision| match decision {
            Decision::Governor(Some(account)) => {
                Some(format!("the file's governor, who may decide alone, is {account}"))
            }
            Decision::ContractSize(size @ 65_536..) => Some(format!(
                "contracts may have {size} bytes, if --transaction-gas and --gas-limit allow it"
            )),
            _ => None,
        }));
        if self.block.is_some() {
            let note = "if the exported chain goes on, this one needs another --chain-id";
            self.notes.insert(note.to_owned());
        }
    }

    /// Returns the state in a member's rows, if it has a block.
    fn of_state(vm: &Vm, rows: &dyn ReadRows) -> Option<Self> {
        let head: Head = rows::read(rows, rows::HEAD)?;
        let governance = Governance::read(vm, rows);
        let mut decisions = vec![
            Decision::GasPrice(governance.settings.gas_price),
            Decision::GasLimit(governance.settings.gas_limit),
            Decision::Governor(governance.governor),
        ];
        decisions.extend(governance.decisions());
        Some(Self {
            chain_id: Some(vm.config.chain_id),
            block: Some(head.number),
            decisions,
            alloc: accounts::from_rows(rows),
            ..Self::default()
        })
    }

    /// Returns the text of the file, with accounts and slots in order.
    pub fn to_json(&self) -> String {
        let mut settings = json!({ "config": { "chainId": self.chain_id }, "difficulty": "0x0" });
        let mut own = Vec::new();
        for decision in &self.decisions {
            match *decision {
                Decision::GasPrice(wei) => settings["baseFeePerGas"] = json!(U64::from(wei)),
                Decision::GasLimit(gas) => settings["gasLimit"] = json!(U64::from(gas)),
                Decision::ContractSize(size) => {
                    settings["config"]["contractSizeLimit"] = json!(size);
                }
                other => own.push(other.to_string()),
            }
        }
        settings["config"]["aether"] = json!({ "exportedBlock": self.block, "settings": own });
        let written = Written { settings, alloc: &self.alloc };
        serde_json::to_string_pretty(&written).expect("all keys are strings") + "\n"
    }

    /// Returns the chain id, if the file names one.
    pub const fn chain_id(&self) -> Option<u64> {
        self.chain_id
    }

    /// Returns the number of the block whose state this is, if the file was exported.
    pub const fn block(&self) -> Option<u64> {
        self.block
    }

    /// Returns the number of accounts that aren't empty.
    pub fn accounts(&self) -> usize {
        self.alloc.len()
    }

    /// Whether any account has ether.
    pub fn is_funded(&self) -> bool {
        self.alloc.values().any(|entry| !entry.balance.is_zero())
    }

    /// Says what the file has that a chain doesn't take over, or that may surprise.
    pub fn notes(&self) -> impl Iterator<Item = &str> {
        self.notes.iter().map(String::as_str)
    }

    /// Returns the parameters of a chain that starts from this file. They may be changed, and
    /// [`accounts`](ChainConfig::accounts) add to the file's balances.
    pub fn config(&self, chain_id: u64) -> ChainConfig {
        let mut config = ChainConfig::new(chain_id).with_rules(2);
        config.import = Some(self.hash());
        for decision in &self.decisions {
            match *decision {
                Decision::GasPrice(wei) => config.gas_price = wei,
                Decision::GasLimit(gas) => config.gas_limit = gas,
                Decision::Governor(account) => config.governor = account,
                // Lists may be too long for a charter, so they are in the parts.
                Decision::Allow(.., true) => {}
                other => config.decisions.push(other),
            }
        }
        config
    }

    /// Returns the state as the [commands](crate::Command::Import) carry it, in their order.
    pub fn parts(&self) -> &[Bytes] {
        self.parts.get_or_init(|| {
            let mut all = accounts::to_rows(&self.alloc);
            for decision in &self.decisions {
                if let Decision::Allow(right, account, true) = *decision {
                    let slot = settings::list_slot(right, account);
                    all.insert(rows::slot_key(&GOVERNANCE, slot), vec![1]);
                }
            }
            import::split(all)
        })
    }

    fn hash(&self) -> B256 {
        keccak256(&self.parts()[0])
    }

    /// Stores the state on a node, before it opens the chain with this name. Its member then sends
    /// the state to the others, also after a restart. Returns `false` if it was staged before.
    ///
    /// # Errors
    /// The node's store fails.
    pub async fn stage(&self, node: &Node, name: &str) -> Result<bool, ChainError> {
        let staged = Staged::open(node.store(), name, self.hash())?;
        let is_new = staged.is_empty();
        staged.add(self.parts()).await?;
        Ok(is_new)
    }

    /// Removes what was [staged](Self::stage) for a chain that won't be founded.
    ///
    /// # Errors
    /// The node's store fails.
    pub async fn unstage(&self, node: &Node, name: &str) -> Result<(), ChainError> {
        Ok(Staged::open(node.store(), name, self.hash())?.remove().await?)
    }
}

impl Chain {
    /// Collects the accounts and settings after this member's latest block into memory.
    ///
    /// **Consistency.** This needs no quorum, and also works after a halt that leaves the state
    /// sound. Other members may be ahead.
    ///
    /// # Errors
    /// The chain has not started, or this member's state has diverged or can't be read.
    pub async fn export(&self) -> Result<GenesisFile, ChainError> {
        let vm = Arc::clone(&self.vm);
        let collect = move |rows: &dyn ReadRows| GenesisFile::of_state(&vm, rows);
        let file = match self.group().reader().await {
            Ok(reader) => {
                let task = aether_task::spawn_blocking(move || reader.read(|view| collect(view)));
                task.await.map_err(|error| SubmitError::Read { reason: error.to_string() })??
            }
            // A halted member hands out no reader, and has no votes that a long query could delay.
            Err(_) => self.group().query_local(move |_, view| collect(view)).await?,
        };
        file.ok_or(ChainError::NotStarted)
    }
}
