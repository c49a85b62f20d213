//! Setting state: accounts, slots, the books of tokens, and all of it at once.

use alloy_eips::{BlockId, eip2935::HISTORY_STORAGE_ADDRESS};
use alloy_primitives::{Address, Bytes, U256, keccak256};
use alloy_rpc_types_eth::TransactionRequest;

use super::Turn;
use crate::{
    contracts::GOVERNANCE,
    rows::{self, Account},
    rpc::{Answer, Cost, answer, calls::Call, error::Error, reading::Reading},
    steering::{Action, Edit},
};

/// The gas of a token's getter, which also bounds the slots that it reads.
const GETTER_GAS: u64 = 300_000;
/// The maximum size of a dump. In hexadecimal it must fit in a request.
const MAX_DUMP: usize = (5 << 19) - 1024;

impl Turn<'_> {
    pub(super) async fn edit(&self, name: &str) -> Result<(), Error> {
        let params = self.params;
        let account = || params.required::<Address>(0);
        let edit = match name {
            "setBalance" | "setAccountBalance" => Edit::Balance(account()?, params.required(1)?),
            "addBalance" => Edit::AddBalance(account()?, params.required(1)?),
            "setCode" | "setAccountCode" => Edit::Code(account()?, params.required(1)?),
            "setStorageAt" | "setAccountStorageAt" => {
                Edit::Slot(account()?, params.required(1)?, params.required(2)?)
            }
            "setNextBlockBaseFeePerGas" | "setMinGasPrice" => Edit::GasPrice(self.number(0)?),
            "setBlockGasLimit" => Edit::GasLimit(self.number(0)?),
            "setCoinbase" => Edit::Coinbase(account()?),
            "dealERC20" => self.edit_token("balanceOf(address)", 1).await?,
            "setERC20Allowance" => self.edit_token("allowance(address,address)", 2).await?,
            "setNonce" | "setAccountNonce" => {
                return self.edit_nonces(vec![Edit::Nonce(account()?, self.number(1)?)]).await;
            }
            "loadState" => {
                let foreign =
                    |_| Error::params("expected a state that `aether evm dev` has dumped");
                let edits = serde_json::from_slice(&params.bytes(0)?).map_err(foreign)?;
                return self.edit_nonces(edits).await;
            }
            _ => return Err(Error::no_method(self.method)),
        };
        self.driver.act(Action::Edit(vec![edit])).await
    }

    async fn edit_nonces(&self, edits: Vec<Edit>) -> Result<(), Error> {
        self.change_nonces(Action::Edit(edits), self.driver.mempool.waiting()).await
    }

    /// Returns the edit for the parameters `[the getter's accounts…, token, amount]`.
    async fn edit_token(&self, getter: &str, accounts: usize) -> Result<Edit, Error> {
        let mut input = keccak256(getter)[..4].to_vec();
        for at in 0..accounts {
            input.extend(self.params.required::<Address>(at)?.into_word());
        }
        let token = self.params.required(accounts)?;
        let amount = self.params.required(accounts + 1)?;
        let request = TransactionRequest::default().to(token).input(input.into());
        let find = move |reading: &Reading<'_>| find_slot(reading, request.gas_limit(GETTER_GAS));
        let found = self.rpc.read(&self.driver.latest()?, Cost::Heavy, find).await?;
        found.map(|(contract, slot)| Edit::Slot(contract, slot, amount)).ok_or_else(|| {
            Error::failed(format_args!(
                "no slot holds what {getter} of {token} returns: use hardhat_setStorageAt"
            ))
        })
    }

    pub(super) async fn dump_state(&self) -> Answer {
        self.rpc.read(&self.driver.latest()?, Cost::Heavy, dump).await
    }
}

/// Returns the slot whose word a call returns, by changing each that it reads in turn.
fn find_slot(
    reading: &Reading<'_>,
    request: TransactionRequest,
) -> Result<Option<(Address, U256)>, Error> {
    let Call { env, state, transaction, .. } = Call::new(reading, request, BlockId::latest())?;
    let first = env.execute(&state, transaction.clone())?;
    let returned = first.result.output().and_then(|output| U256::try_from_be_slice(output));
    let mark = returned.unwrap_or_default() ^ U256::from(0x1234_5678);
    for (contract, account) in first.state {
        for slot in account.storage.into_keys() {
            let mut changed = state.clone();
            let Ok(()) = changed.insert_account_storage(contract, slot, mark);
            let result = env.execute(&changed, transaction.clone())?.result;
            if result.output().is_some_and(|output| output[..] == mark.to_be_bytes::<32>()) {
                return Ok(Some((contract, slot)));
            }
        }
    }
    Ok(None)
}

/// Returns the edits that make the latest state, but for the chain's settings and block hashes.
fn dump(reading: &Reading<'_>) -> Answer {
    let state = reading.vm.state(reading.rows);
    let mut edits = Vec::new();
    let mut size = 0;
    for kind in [rows::ACCOUNT, rows::SLOT] {
        for (key, _) in reading.rows.range(&[kind][..]..&[kind + 1][..]) {
            let (address, slot) = key[1..].split_at(Address::len_bytes());
            let address = Address::from_slice(address);
            if [GOVERNANCE, HISTORY_STORAGE_ADDRESS].contains(&address) {
                continue;
            }
            let more = if kind == rows::SLOT {
                let slot = U256::from_be_slice(slot);
                vec![Edit::Slot(address, slot, state.slot(&address, slot))]
            } else {
                let Account { nonce, balance, code_hash } = state.account(&address);
                let code = Edit::Code(address, state.code(code_hash).original_bytes());
                vec![Edit::Nonce(address, nonce), Edit::Balance(address, balance), code]
            };
            size += answer(&more)?.get().len();
            if size > MAX_DUMP {
                return Err(Error::limit(format_args!(
                    "the state takes more than {MAX_DUMP} bytes: use `aether evm export`"
                )));
            }
            edits.extend(more);
        }
    }
    answer(Bytes::from(serde_json::to_vec(&edits).map_err(Error::internal)?))
}
