//! Reading and writing genesis files.

use std::{fs, path::Path};

use aether_evm::GenesisFile;
use aether_node_frame::terminal::{Common, Connected, Output, output};
use anyhow::Context as _;
use serde_json::json;

use crate::groups::{cli::GroupCallArgs, commands::file::write};

pub(super) fn read(path: &Path) -> anyhow::Result<GenesisFile> {
    let unreadable = || format!("can't read {}", path.display());
    let bytes = fs::read(path).with_context(unreadable)?;
    let file = GenesisFile::parse(&bytes).with_context(unreadable)?;
    for note in file.notes() {
        output::note(&output::sanitize(note));
    }
    output::note(&format!(
        "read {} accounts; the chain starts once this node has sent them to the validators",
        file.accounts()
    ));
    Ok(file)
}

pub(super) async fn export(
    common: &Common,
    args: &GroupCallArgs,
    path: &Path,
    local: bool,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.target.remote)?;
    let bytes = node.client.export_chain(&args.target.group, args.call(local)).await;
    let bytes = node.explain(bytes).context(match local {
        true => "failed to read the local state",
        false => "export failed (if the chain has stopped, --local saves this node's state)",
    })?;
    write(path, &bytes)?;
    let file = GenesisFile::parse(&bytes).context("the file is saved, but can't be imported")?;
    let accounts = file.accounts();
    let block = file.block().unwrap_or(0);
    if common.output == Output::Json {
        return Ok(output::json(&json!({ "accounts": accounts, "block": block }))?);
    }
    output::note(&format!("saved {accounts} accounts as of block {block}"));
    Ok(())
}
