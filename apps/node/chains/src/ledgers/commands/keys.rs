//! `aether ledger keys`.

use std::path::Path;

use aether_core::SecretKey;
use aether_node_frame::{
    terminal::{Common, Output, input::read_secret_file, output},
    typed,
};
use anyhow::Context as _;
use serde_json::json;

use super::signing;
use crate::ledgers::{cli::Keys, wallet::Wallet};

pub(super) async fn run(common: &Common, wallet: &Wallet, command: &Keys) -> anyhow::Result<()> {
    let (name, address) = match command {
        Keys::New { name } => (name, wallet.generate(name)?),
        Keys::Import { name, file } => (name, wallet.import(name, &read_secret(file)?)?),
        Keys::Password { name } => (name, wallet.change_password(name)?),
        Keys::Sign { name } => return signing::serve(&wallet.open_for_signer(name)?).await,
        Keys::List => return list(common, wallet),
    };
    match common.output {
        Output::Json => Ok(output::json(&json!({ "name": name, "address": address }))?),
        Output::Table => Ok(output::line(&address.to_string())?),
    }
}

fn read_secret(file: &Path) -> anyhow::Result<SecretKey> {
    let key = typed::hash(&read_secret_file(file)?).map_err(anyhow::Error::msg);
    Ok(SecretKey::from_bytes(*key.context("invalid secret key")?.as_bytes()))
}

fn list(common: &Common, wallet: &Wallet) -> anyhow::Result<()> {
    let keys = wallet.list()?;
    if common.output == Output::Json {
        let keys = keys.iter().map(|(name, address)| json!({ "name": name, "address": address }));
        return Ok(output::json(&keys.collect::<Vec<_>>())?);
    }
    if keys.is_empty() {
        output::note("no keys yet; `aether ledger keys new` creates one");
        return Ok(());
    }
    let mut table = output::table(&["NAME", "ADDRESS"]);
    for (name, address) in keys {
        table.add_row([name, address.to_string()]);
    }
    Ok(output::line(&table.trim_fmt())?)
}
