//! Showing the size of a space, and shrinking it.

use std::time::Duration;

use aether_node_api::spaces as types;
use aether_node_frame::terminal::{Common, Connected, Output, Remote, output, unchanged};
use indicatif::HumanBytes;
use serde::Serialize;

use super::{archive, explain_owner};

/// The size up to which a node counts the dead bytes at each request.
const EXACT_BYTES: u64 = 1 << 20;

/// Returns the size of a space, unless the node failed to measure it.
pub(super) async fn read(
    node: &Connected,
    space: &str,
) -> anyhow::Result<Option<types::SpaceBytes>> {
    Ok(node.explain(node.client.space_sync(space).await)?.bytes)
}

/// Prints a space as JSON, with its size.
pub(super) async fn print_json(node: &Connected, space: &types::Space) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct Shown<'a> {
        #[serde(flatten)]
        space: &'a types::Space,
        #[serde(skip_serializing_if = "Option::is_none")]
        bytes: Option<types::SpaceBytes>,
    }
    Ok(output::json(&Shown { space, bytes: read(node, &space.id).await? })?)
}

/// Returns the rows that `aether space show` has about the size.
pub(super) async fn rows(node: &Connected, space: &str) -> anyhow::Result<Vec<[String; 2]>> {
    let Some(bytes) = read(node, space).await? else { return Ok(Vec::new()) };
    let [live, dead, trashed] = [bytes.live, bytes.dead, bytes.trashed].map(HumanBytes);
    Ok(vec![
        ["size".to_owned(), format!("{live} live, {dead} dead, {trashed} in the trash")],
        ["checkpoints".to_owned(), if bytes.has_checkpoints { "on" } else { "off" }.to_owned()],
    ])
}

pub(super) async fn checkpoint(
    node: &Connected,
    space: &str,
    words: Option<String>,
) -> anyhow::Result<()> {
    let before = read(node, space).await?;
    let made = node.client.checkpoint_space(space, words.as_deref()).await;
    explain_owner(node, space, words.is_some(), made).await?;
    match before {
        Some(bytes) if bytes.has_checkpoints && bytes.dead == 0 && bytes.live <= EXACT_BYTES => {
            unchanged::note_if(true, "the space has checkpoints, and no dead entries");
        }
        _ => output::note("the space has checkpoints now; `aether space show` tells its size"),
    }
    Ok(())
}

pub(super) async fn compact(
    common: &Common,
    remote: &Remote,
    space: &str,
    dry_run: bool,
    words: Option<String>,
) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let bar = archive::spinner("{spinner} looking for reclaimable data, {elapsed}");
    bar.enable_steady_tick(Duration::from_millis(100));
    let compacted = node.client.compact_space_as(space, dry_run, words.as_deref()).await;
    bar.finish_and_clear();
    let compacted = explain_owner(&node, space, words.is_some(), compacted).await?;
    unchanged::note_if(!dry_run && compacted.entries == 0, "there is nothing to reclaim");
    if common.output == Output::Json {
        return Ok(output::json(&compacted)?);
    }
    let types::SpaceCompacted { entries, bytes } = compacted;
    let goes = if dry_run { "would remove" } else { "removing" };
    output::note(&format!("{goes} the payloads of {entries} entries ({})", HumanBytes(bytes)));
    Ok(())
}
