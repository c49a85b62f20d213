//! `aether evm prove` and `verify`.

use std::{fs, path::Path};

use aether_evm::{proofs::Fact, text::format_amount};
use aether_mesh::access::Wall;
use aether_node_api::evm::ChainProof;
use aether_node_frame::{
    terminal::{Common, Connected, Output, output},
    typed,
};
use anyhow::{Context as _, bail};
use data_encoding::BASE64;
use serde_json::json;

use crate::groups::{
    ProofFile, Proved,
    cli::{GroupCallArgs, TrustArgs},
    commands::{file, trust::Trusted},
};

pub(super) async fn prove(
    common: &Common,
    args: &GroupCallArgs,
    of: &str,
    slot: Option<&str>,
    path: &Path,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.target.remote)?;
    let chain = &args.target.group;
    let proof = node.explain(node.client.chain_proof(chain, of, slot, args.call(false)).await)?;
    file::write(path, &serde_json::to_vec(&proof)?)?;
    output::note(&format!(
        "anyone can verify the proof with `aether evm verify {} --ticket TICKET`, using the ticket \
         from `aether evm ticket {}`",
        path.display(),
        output::sanitize(chain),
    ));
    Ok(())
}

pub(super) async fn verify(common: &Common, path: &Path, trust: TrustArgs) -> anyhow::Result<()> {
    let trusted = Trusted::read(common, trust).await?;
    let genesis = &trusted.genesis;
    let chain = aether_evm::ChainConfig::decode(&genesis.application).context("wrong ticket")?;
    let bytes = fs::read(path).with_context(|| format!("can't read {}", path.display()))?;
    let not_ours = || format!("{} is not a whole proof from `aether evm prove`", path.display());
    let text = typed::decode(&bytes).with_context(not_ours)?;
    let ChainProof { row, inclusion, .. } = serde_json::from_str(&text).with_context(not_ours)?;
    let inclusion = inclusion.map(serde_json::from_value).transpose().with_context(not_ours)?;
    let row = ProofFile::decode(&BASE64.decode(row.as_bytes()).with_context(not_ours)?)?;
    let header = trusted.check(common, &row).await?;
    let Proved::Row { key, proof } = &row.proved else { bail!(not_ours()) };
    let fact = Fact::read(key, proof.value.as_deref(), inclusion.as_ref());
    let fact = fact.context("proof verification failed: it doesn't match the certified state")?;
    if common.output == Output::Json {
        let mut object = json!(fact);
        object["chain_id"] = json!(chain.chain_id);
        object["certified_at"] = json!(header.time);
        return Ok(output::json(&object)?);
    }
    let mut table = output::table(&["PROVED", &summary(&fact)]);
    table.add_row([
        "chain",
        &format!("{} (id {})", output::sanitize(&genesis.name), chain.chain_id),
    ]);
    table.add_row(["certified at", &Wall::from_secs(header.time / 1000).to_string()]);
    Ok(output::line(&table.trim_fmt())?)
}

fn summary(fact: &Fact) -> String {
    match fact {
        Fact::Account { address, nonce, balance, .. } => {
            format!("{address} has {}, and nonce {nonce}", format_amount(*balance))
        }
        Fact::Slot { address, slot, value, .. } => format!("slot {slot}\nof {address}\nis {value}"),
        Fact::Receipt { transaction, block, success, logs, .. } => {
            let outcome = if *success { "succeeded" } else { "failed" };
            format!("{transaction}\n{outcome} in block {block}, with {} logs", logs.len())
        }
        other => json!(other).to_string(),
    }
}
