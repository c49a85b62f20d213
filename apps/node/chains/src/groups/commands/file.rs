//! Files exported from a group: proofs and state snapshots.

use std::{fs, io::Write as _, path::Path};

use aether_consensus::proto::{ballots::Ballot, item::Item};
use aether_mesh::{access::Wall, identity::peer_id};
use aether_node_api::groups::GroupMotion;
use aether_node_frame::terminal::{Common, Connected, Output, is_taken, output, save_as};
use aether_registry::{Archive, Command, Expected};
use aether_store::files::Readers;
use aether_tables::exact_json;
use anyhow::{Context as _, bail, ensure};
use comfy_table::Cell;
use serde_json::{Value, json};

use super::trust::Trusted;
use crate::groups::{
    ProofFile, Proved,
    cli::{GroupArgs, GroupCallArgs, Position, TrustArgs},
};

pub(super) async fn prove(
    common: &Common,
    target: &GroupArgs,
    place: Position,
    file: &Path,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &target.remote)?;
    let proof = node.client.group_proof(&target.group, place.height, place.index).await;
    write(file, &node.explain(proof)?)?;
    let group = output::sanitize(&target.group);
    let file = file.display();
    output::note(&format!(
        "anyone can verify the proof with `aether group verify {file} --ticket TICKET`, using the \
         ticket from `aether group ticket {group}`"
    ));
    Ok(())
}

pub(super) async fn snapshot(
    common: &Common,
    args: &GroupCallArgs,
    file: &Path,
    local: bool,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.target.remote)?;
    let found = node.client.group_snapshot(&args.target.group, args.call(local)).await;
    let found = node.explain(found).with_context(|| match local {
        true => "failed to read the local state",
        false => {
            "snapshot failed (if the quorum is permanently lost, --local saves this node's state)"
        }
    })?;
    let archive = Archive::decode(&found)?;
    write(file, &found)?;
    let names = archive.entry_count();
    let height = archive.height;
    output::note(&format!("saved {names} names as of block {height}"));
    Ok(())
}

/// Reads a file that [`snapshot`] wrote.
pub(super) fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = fs::read(file).with_context(|| format!("can't read {}", file.display()))?;
    let archive = Archive::decode(&bytes).with_context(|| file.display().to_string())?;
    let names = archive.entry_count();
    let group = archive.group;
    let height = archive.height;
    output::note(&format!("read {names} names of group {group} as of block {height}"));
    Ok(bytes)
}

pub(crate) fn write(file: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let write = || {
        let mut new = save_as(file, Readers::Default)?;
        new.write_all(bytes)?;
        new.commit(false)
    };
    ensure!(!is_taken(file), "{} already exists: choose another name", file.display());
    write().with_context(|| format!("can't write {}", file.display()))
}

pub(super) async fn verify(common: &Common, file: &Path, trust: TrustArgs) -> anyhow::Result<()> {
    let trusted = Trusted::read(common, trust).await?;
    let genesis = &trusted.genesis;
    let bytes = fs::read(file).with_context(|| format!("can't read {}", file.display()))?;
    let file = ProofFile::decode(&bytes)?;
    let header = trusted.check(common, &file).await?;
    let Proved::Item(proof) = &file.proved else {
        bail!("this is a proof of ledger state: verify it with `aether ledger verify`");
    };
    let item = Item::decode(&proof.item).context("failed to decode the proved item")?;
    let peer = |epoch, place| {
        let validators = file.validators(genesis, epoch)?;
        validators.get(place).map(|validator| peer_id(&validator.key).to_string())
    };
    let proposer = peer(header.epoch, header.proposer)
        .context("the block's proposer is not a known validator")?;
    let what = describe(&item, peer);
    let group = genesis.id()?;
    let height = header.height;
    let index = proof.inclusion.index;
    let time = header.time;
    if common.output == Output::Json {
        return Ok(output::json(&json!({
            "group": group.to_string(),
            "name": genesis.name,
            "height": height,
            "index": index,
            "time_ms": time,
            "proposer": proposer,
            "proved": what,
        }))?);
    }
    let what: Vec<String> = what.iter().map(|one| output::sanitize(&one.to_string())).collect();
    let mut table = output::table(&["PROVED", &what.join("\n")]);
    for (name, value) in [
        ("group", format!("{} ({group})", output::sanitize(&genesis.name))),
        ("final in", format!("block {height}, index {index}")),
        ("time", Wall::from_secs(time / 1000).to_string()),
        ("proposed by", proposer),
    ] {
        table.add_row([Cell::new(name), Cell::new(value)]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

/// Describes a block item (one member's submission) as JSON. `peer` looks up a validator by epoch
/// and index.
fn describe(item: &Item<'_>, peer: impl Fn(u64, u16) -> Option<String>) -> Vec<Value> {
    match item {
        Item::Batch { commands, .. } => commands.iter().map(command).collect(),
        Item::Evidence(evidence) => {
            vec![
                json!({ "do": "accuse", "validator": peer(evidence.epoch(), evidence.offender()) }),
            ]
        }
        Item::Barrier { .. } => vec![json!({ "do": "ask" })],
    }
}

/// Describes a command as JSON. The command doesn't record whether a compare-and-swap succeeded.
fn command(bytes: &[u8]) -> Value {
    let value = |text: &str| exact_json::value(text.as_bytes()).unwrap_or_else(|_| json!(text));
    let unknown = || json!({ "do": "something that this release doesn't know" });
    match ciborium::from_reader(bytes) {
        Ok(Command::Put { name, value: put }) => {
            json!({ "do": "put", "name": name, "value": value(&put) })
        }
        Ok(Command::Remove { name }) => json!({ "do": "remove", "name": name }),
        Ok(Command::Add { name, add }) => json!({ "do": "add", "name": name, "add": add }),
        Ok(Command::Swap { name, expected, value: put }) => {
            let expected = match expected {
                Expected::Nothing => json!("nothing"),
                Expected::Version(version) => json!({ "version": version }),
                Expected::Value(text) => json!({ "value": value(&text) }),
                _ => return unknown(),
            };
            let put = put.map(|put| value(&put));
            json!({ "do": "swap", "name": name, "expected": expected, "value": put })
        }
        Ok(Command::Restore { part }) => json!({ "do": "restore", "bytes": part.len() }),
        Ok(Command::Vote { ballot }) => {
            let ballot = Ballot::decode(&ballot).ok();
            let motion = ballot.map(|ballot| GroupMotion::from(&ballot.motion));
            let voter = ballot.map(|ballot| peer_id(&ballot.voter).to_string());
            json!({ "do": "vote", "voter": voter, "for": motion })
        }
        _ => unknown(),
    }
}
