//! Genesis files of geth, Besu and GoQuorum: founding a chain from one, and exporting one.

mod accounts;
mod json;
mod quorum;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use aether_consensus::{ReadRows, SubmitError};
use aether_mesh::Node;
use alloy_primitives::{B256, Bytes, U64, U256, keccak256};
use serde::Serialize;
use serde_json::{Value, json};

use self::{
    accounts::Alloc,
    json::{Fields, plain},
};
use crate::{
    chain::{Chain, ChainError},
    config::{ChainConfig, ConfigError, MAX_FIRST_BLOCK, MAX_FIRST_TIME},
    contracts::GOVERNANCE,
    decision::Decision,
    env::wall,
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
/// on one member's node, and put its [`full_config`](Self::full_config) in the charter.
#[derive(Clone, Debug, Default)]
pub struct GenesisFile {
    chain_id: Option<u64>,
    /// The block from which it was exported.
    block: Option<u64>,
    first_block: u64,
    first_time: u64,
    decisions: Vec<Decision>,
    /// What GoQuorum's keys say. It overrides `decisions`.
    quorum: Vec<Decision>,
    alloc: Alloc,
    remarks: Remarks,
    parts: OnceLock<Vec<Bytes>>,
}

/// What the founder is told about a file.
#[derive(Clone, Debug, Default)]
struct Remarks {
    notes: BTreeSet<String>,
    /// The keys that have no effect, until they become one note.
    unkept: BTreeSet<String>,
}

/// A file as it is written.
#[derive(Serialize)]
struct Written<'a> {
    #[serde(flatten)]
    settings: Value,
    alloc: &'a Alloc,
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
        let mut top = Fields::of(serde_json::from_str(text).map_err(|error| error.to_string())?)?;
        let mut file = Self::default();
        // The input of Besu's `generate-blockchain-config` wraps the genesis.
        if let Some(inner) = top.take("genesis", Fields::of)? {
            file.remarks.unkept.extend(top.unread(""));
            top = inner;
        }
        let alloc = top.take("alloc", |alloc| accounts::parse(alloc, &mut file.remarks))?;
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
        let mut own = config.take("aether", Fields::of)?.unwrap_or_default();
        self.chain_id = config.take("chainId", json::number)?;
        self.block = own.take("exportedBlock", json::number)?;
        self.read_start(&mut top)?;
        self.quorum = quorum::take(&mut config, self.first_block + 1, &mut self.remarks);
        let is_free = config.take("zeroBaseFee", plain)?.unwrap_or(false);
        let price = if is_free { Some(0) } else { top.take("baseFeePerGas", json::number)? };
        let size = config.take("contractSizeLimit", json::number::<u64>)?;
        let named = [
            ("baseFeePerGas", price.map(Decision::GasPrice)),
            ("gasLimit", top.take("gasLimit", json::number)?.map(Decision::GasLimit)),
            (
                "config.contractSizeLimit",
                size.map(|size| Decision::ContractSize(size.min(MAX_TRANSACTION as u64))),
            ),
        ];
        for (key, decision) in named.into_iter().filter_map(|(key, one)| Some((key, one?))) {
            match decision.check() {
                Ok(()) => self.decisions.push(decision),
                Err(why) => self.remarks.notes.extend([format!("{key} is not kept: {why}")]),
            }
        }
        for text in own.take("settings", plain::<Vec<String>>)?.unwrap_or_default() {
            self.decisions.push(text.parse()?);
        }
        // These say what holds on every chain.
        top.take_if("difficulty", |value| json::number::<U256>(value).ok().filter(U256::is_zero));
        config.take_if("fixedBaseFee", |value| plain::<bool>(value).ok().filter(|is_on| *is_on));
        for (fields, prefix) in [(top, ""), (config, "config."), (own, "config.aether.")] {
            self.remarks.unkept.extend(fields.unread(prefix));
        }
        Ok(())
    }

    /// Reads the number and the time of the first block. At block 0, no contract has seen a time.
    fn read_start(&mut self, top: &mut Fields<'_>) -> Result<(), String> {
        self.first_block = top.take("number", json::number)?.or(self.block).unwrap_or(0);
        if self.first_block > MAX_FIRST_BLOCK {
            return Err(format!("number: {}", ConfigError::FirstBlock(self.first_block)));
        }
        if self.first_block > 0 {
            let seconds = |value| json::number(value).ok().filter(|time| *time <= MAX_FIRST_TIME);
            self.first_time = top.take_if("timestamp", seconds).unwrap_or(0);
        }
        Ok(())
    }

    /// Notes the settings that may surprise the founder.
    fn note_settings(&mut self) {
        let Remarks { notes, unkept } = &mut self.remarks;
        let all = self.decisions.iter().chain(&self.quorum);
        notes.extend(all.filter_map(|decision| match decision {
            Decision::Governor(Some(account)) => {
                Some(format!("the file's governor, who may decide alone, is {account}"))
            }
            Decision::ContractSize(size @ 65_536..) => Some(format!(
                "contracts may have {size} bytes, if --transaction-gas and --gas-limit allow it"
            )),
            _ => None,
        }));
        if self.quorum.contains(&Decision::GasPrice(0)) {
            notes.insert("gas is free as in GoQuorum, unless --gas-price sets a price".to_owned());
        }
        if self.block.is_some() {
            let note = "if the exported chain goes on, this one needs another --chain-id";
            notes.insert(note.to_owned());
        }
        if let ahead @ 60.. = self.first_time.saturating_sub(wall() / 1000) {
            notes.insert(format!(
                "the file's timestamp is {ahead} s ahead, and the chain's time stands still until \
                 then: remove it to begin at the present"
            ));
        }
        if !unkept.is_empty() {
            let keys = Vec::from_iter(std::mem::take(unkept)).join(", ");
            notes.insert(format!("these keys of the file are not kept: {keys}"));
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
            first_block: head.number,
            first_time: head.time / 1000,
            decisions,
            alloc: accounts::from_rows(rows),
            ..Self::default()
        })
    }

    /// Returns the text of the file, with accounts and slots in order.
    pub fn to_json(&self) -> String {
        let mut settings = json!({ "config": { "chainId": self.chain_id }, "difficulty": "0x0" });
        settings["number"] = json!(U64::from(self.first_block));
        if self.first_block > 0 {
            settings["timestamp"] = json!(U64::from(self.first_time));
        }
        let mut own = Vec::new();
        for decision in self.decisions.iter().chain(&self.quorum) {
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
        self.remarks.notes.iter().map(String::as_str)
    }

    /// Returns the parameters of a chain that starts from this file. They may be changed, and
    /// [`accounts`](ChainConfig::accounts) add to the file's balances.
    pub fn full_config(&self, chain_id: u64) -> ChainConfig {
        let mut config = self.config_with(chain_id, &self.quorum);
        config.first_block = self.first_block;
        config.first_time = if self.first_block > 0 { self.first_time } else { 0 };
        config
    }

    /// Like [`full_config`](Self::full_config), but from block 0 and without GoQuorum's settings.
    ///
    /// This is the same in every release, since it is part of a chain's id. Use it to open a chain
    /// that was founded with it.
    pub fn config(&self, chain_id: u64) -> ChainConfig {
        self.config_with(chain_id, &[])
    }

    fn config_with(&self, chain_id: u64, more: &[Decision]) -> ChainConfig {
        let mut config = ChainConfig::new(chain_id);
        config.import = Some(self.hash());
        for decision in self.decisions.iter().chain(more) {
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
