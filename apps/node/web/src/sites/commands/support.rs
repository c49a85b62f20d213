//! What the commands for rules, purges and warming share.

use std::path::Path;

use aether_node_frame::terminal::{input::read_text, output};

/// Reads the lines of a file, or of stdin for `-`, without empty ones and comments.
pub(super) fn read_list(file: &Path) -> anyhow::Result<Vec<String>> {
    let text = read_text(file)?;
    let lines = text.lines().map(str::trim);
    Ok(lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(Into::into).collect())
}

/// Names the edges that haven't confirmed a change.
pub(super) fn note_missed(peers: &[String]) {
    for peer in peers {
        output::note(&format!(
            "warning: edge {} has not confirmed: it serves what it has until the change reaches it",
            output::sanitize(peer)
        ));
    }
}
