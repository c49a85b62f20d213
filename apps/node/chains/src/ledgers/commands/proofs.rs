//! `aether ledger prove` and `verify`.

use std::path::Path;

use aether_core::Hash;
use aether_ledger::{Account, Address, Receipt, TransactionId};
use aether_mesh::access::Wall;
use aether_node_frame::{
    terminal::{Common, Connected, Output, output},
    typed,
};
use anyhow::{Context as _, bail};
use serde_json::{Value, json};

use super::lists::resolve;
use crate::groups::{
    ProofFile, Proved,
    cli::{GroupCallArgs, TrustArgs},
    commands::{file, trust::Trusted},
};

pub(super) async fn prove(
    common: &Common,
    args: &GroupCallArgs,
    what: &str,
    file: &Path,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.target.remote)?;
    let ledger = &args.target.group;
    let call = args.call(false);
    let proof = match typed::hash(what).map(TransactionId) {
        Ok(id) => node.client.transaction_proof(ledger, &id, call).await,
        Err(_) => {
            let address = resolve(common, &args.target, what, call).await?;
            node.client.ledger_proof(ledger, &address, call).await
        }
    };
    file::write(file, &node.explain(proof)?)?;
    let ledger = output::sanitize(ledger);
    let file = file.display();
    output::note(&format!(
        "anyone can verify the proof with `aether ledger verify {file} --ticket TICKET`, using \
         the ticket from `aether ledger ticket {ledger}`"
    ));
    Ok(())
}

pub(super) async fn verify(common: &Common, path: &Path, trust: TrustArgs) -> anyhow::Result<()> {
    let trusted = Trusted::read(common, trust).await?;
    let genesis = &trusted.genesis;
    let bytes = std::fs::read(path).with_context(|| format!("can't read {}", path.display()))?;
    let file = ProofFile::decode(&bytes)?;
    let header = trusted.check(common, &file).await?;
    let Proved::Row { key, proof } = &file.proved else {
        bail!("this is a proof of a group command: verify it with `aether group verify`");
    };
    let known = ProvedRow::read(key, proof.value.as_deref());
    let known = known.context("the proof is not about an account or a transaction")?;
    let height = header.applied.height;
    let time = Wall::from_secs(header.time / 1000);
    if common.output == Output::Json {
        let mut object = json!({
            "ledger": genesis.id()?.to_string(),
            "name": genesis.name,
            "height": height,
        });
        object.as_object_mut().expect("built as a JSON object above").extend(known.json());
        return Ok(output::json(&object)?);
    }
    let (what, of) = known.summary();
    let mut table = output::table(&["PROVED", &what]);
    for (name, value) in [
        of,
        ("ledger", format!("{} ({})", output::sanitize(&genesis.name), genesis.id()?)),
        ("after block", height.to_string()),
        ("certified at", time.to_string()),
    ] {
        table.add_row([name, &value]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

/// A decoded row of a ledger's state.
enum ProvedRow {
    Account(Address, Account),
    Transaction(TransactionId, Option<Receipt>),
}

impl ProvedRow {
    fn read(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let name: [u8; 32] = key.get(1..)?.try_into().ok()?;
        let address = Address::from_bytes(name);
        let id = TransactionId(Hash::from_bytes(name));
        if Account::row(&address) == key {
            return Account::read(value).map(|account| Self::Account(address, account));
        }
        let receipt = match value {
            Some(value) => Some(Receipt::read(&id, value)?),
            None => None,
        };
        (Receipt::row(&id) == key).then_some(Self::Transaction(id, receipt))
    }

    fn json(&self) -> serde_json::Map<String, Value> {
        let object = match self {
            Self::Account(address, Account { nonce, coins }) => {
                json!({
                    "address": address,
                    "coins": coins,
                    "coins_text": coins.to_string(),
                    "nonce": nonce,
                })
            }
            Self::Transaction(id, receipt) => {
                json!({ "transaction": id, "final_in": receipt.map(|receipt| receipt.height) })
            }
        };
        serde_json::from_value(object).expect("built as a JSON object above")
    }

    fn summary(&self) -> (String, (&'static str, String)) {
        match self {
            Self::Account(address, account) => {
                (format!("{} coins", account.coins), ("account", address.to_string()))
            }
            Self::Transaction(id, receipt) => {
                let what = match receipt {
                    Some(receipt) => format!("took effect in block {}", receipt.height),
                    None => "has had no effect".to_owned(),
                };
                (what, ("transaction", id.to_string()))
            }
        }
    }
}
