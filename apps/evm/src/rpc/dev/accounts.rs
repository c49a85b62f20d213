//! Signing and sending for the test accounts, and for those that are impersonated.

use std::{collections::BTreeSet, sync::LazyLock};

use alloy_consensus::{SignableTransaction as _, Transaction as _};
use alloy_eips::eip2718::Encodable2718 as _;
use alloy_primitives::{Address, B256, Bytes, U256, eip191_hash_message};
use alloy_rpc_types_eth::TransactionRequest;
use serde_json::Value;

use super::Turn;
use crate::{
    dev::{ACCOUNTS, Key, typed_data::TypedData},
    machine::Command,
    rows::Account,
    rpc::{Answer, Cost, answer, blocks, error::Error, reading::Reading, traces, unsigned},
    settings::Settings,
    transaction::impersonation,
};

const MAX_IMPERSONATED: usize = 65_536;

#[derive(Debug, Default)]
pub(super) struct Impersonated {
    accounts: BTreeSet<Address>,
    pub(super) is_everyone: bool,
}

impl Impersonated {
    pub(super) fn add(&mut self, account: Address) -> Result<(), Error> {
        if self.accounts.len() >= MAX_IMPERSONATED {
            return Err(Error::limit(format_args!(
                "{MAX_IMPERSONATED} accounts are impersonated: use anvil_autoImpersonateAccount"
            )));
        }
        self.accounts.insert(account);
        Ok(())
    }

    pub(super) fn remove(&mut self, account: Address) {
        self.accounts.remove(&account);
    }
}

pub(super) fn addresses() -> &'static [Address] {
    static ALL: LazyLock<Vec<Address>> =
        LazyLock::new(|| (0..ACCOUNTS).map(|index| Key::test(index).address()).collect());
    &ALL
}

fn key_of(account: Address) -> Result<Key, Error> {
    addresses().iter().position(|known| *known == account).map(Key::test).ok_or_else(|| {
        Error::failed(format_args!(
            "unknown account {account}: only those of eth_accounts sign, and others can send after \
             hardhat_impersonateAccount"
        ))
    })
}

fn sender(request: &TransactionRequest) -> Address {
    request.from.unwrap_or(addresses()[0])
}

fn sign(account: Address, hash: B256) -> Answer {
    answer(Bytes::from(key_of(account)?.sign_hash(hash).as_bytes()))
}

/// Signs bytes in hexadecimal, or else the text itself.
pub(super) fn sign_message(account: Address, message: String) -> Answer {
    let bytes = message.parse::<Bytes>().ok().filter(|_| message.starts_with("0x"));
    sign(account, eip191_hash_message(bytes.unwrap_or_else(|| message.into_bytes().into())))
}

/// Adds the fees and the gas that a request lacks.
///
/// The gas isn't estimated, since the transaction may depend on others that wait. Hardhat's signers
/// ask for the limit of their own blocks, so more than a transaction may have is lowered.
fn fill(request: &mut TransactionRequest, account: &Account, settings: &Settings) {
    let tip = request.max_priority_fee_per_gas.unwrap_or(0);
    let usual = tip.saturating_add(settings.gas_price.into());
    if request.transaction_type.is_some_and(|kind| kind < 2) && request.max_fee_per_gas.is_none() {
        request.gas_price.get_or_insert(usual);
    }
    let price = request.gas_price.unwrap_or_else(|| *request.max_fee_per_gas.get_or_insert(usual));
    let left = account.balance.saturating_sub(request.value.unwrap_or_default());
    let affordable = left.checked_div(U256::from(price)).filter(|_| !settings.is_free());
    let affordable = affordable.map_or(u64::MAX, |gas| gas.saturating_to()).max(21_000);
    let most = settings.transaction_gas.min(settings.gas_limit);
    request.gas = Some(request.gas.unwrap_or(affordable).min(most));
}

/// Returns the hash of a transaction, or as Hardhat does, the error with which it was mined.
fn outcome(reading: &Reading<'_>, hash: B256) -> Answer {
    if blocks::locate(reading, &hash).is_none_or(|(_, _, executed)| executed.success) {
        return answer(hash);
    }
    let (_, call) = traces::calls_of(reading, &hash)?.swap_remove(0);
    let mut error = Error::reverted(call.output.unwrap_or_default());
    if let Some(halt) = call.error.filter(|text| !error.message.starts_with(text)) {
        error.message = halt;
    }
    Err(error)
}

impl Turn<'_> {
    pub(super) async fn sign_typed_data(&self) -> Answer {
        let account = self.params.required(0)?;
        let data: TypedData = match self.params.required(1)? {
            Value::String(text) => serde_json::from_str(&text).map_err(Error::params)?,
            _ => self.params.required(1)?,
        };
        let hash = aether_task::spawn_blocking(|| data.hash()).await.map_err(Error::internal)?;
        sign(account, hash.map_err(|why| Error::params(format_args!("invalid typed data: {why}")))?)
    }

    pub(super) async fn sign_transaction(&self) -> Answer {
        let request = self.params.required(0)?;
        key_of(sender(&request))?;
        answer(self.complete(request, 0).await?)
    }

    /// Returns a request as a transaction, whose signature is real if the key is known. It follows
    /// its sender's in the mempool, and `ahead` more.
    pub(super) async fn complete(
        &self,
        mut request: TransactionRequest,
        ahead: u64,
    ) -> Result<Bytes, Error> {
        let from = sender(&request);
        let queued = self.driver.mempool.queue().next_nonce(&from).unwrap_or(0);
        let latest = self.driver.latest()?;
        let settings = latest.settings;
        let read = self.rpc.read(&latest, Cost::Light, move |reading| {
            let account = reading.vm.state(reading.rows).account(&from);
            request.nonce.get_or_insert(account.nonce.max(queued).saturating_add(ahead));
            fill(&mut request, &account, &settings);
            let unsigned = unsigned::build(request, reading.vm.config.chain_id)?;
            let signed = key_of(from).map(|key| key.sign_hash(unsigned.signature_hash()));
            Ok(unsigned.into_envelope(signed.unwrap_or(impersonation(from))).encoded_2718().into())
        });
        read.await
    }

    pub(super) async fn send(&self, is_unsigned: bool) -> Answer {
        let request = self.params.required(0)?;
        let from = sender(&request);
        let Impersonated { accounts, is_everyone } = &self.session.impersonated;
        if !(is_unsigned || *is_everyone || accounts.contains(&from)) {
            key_of(from)?;
        }
        let raw = self.complete(request, 0).await?;
        let admit = move |reading: &Reading<'_>| Ok(reading.vm.admit(reading.rows, raw)?);
        let (transaction, next) = self.rpc.read(&self.driver.latest()?, Cost::Light, admit).await?;
        self.driver.take_over().await?;
        let raw = transaction.raw.clone();
        let hash = transaction.hash;
        if self.driver.mempool.is_paused() || transaction.envelope.nonce() > next {
            let pending = self.rpc.chain.submit(vec![raw]).await?.swap_remove(0)?;
            pending.share().await.map_err(Error::failed)?;
            return answer(hash);
        }
        self.driver.submit(Command::Transaction(raw)).await?;
        let latest = self.driver.latest()?;
        self.rpc.read(&latest, Cost::Heavy, move |reading| outcome(reading, hash)).await
    }
}
