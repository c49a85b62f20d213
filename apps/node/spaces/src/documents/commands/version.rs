//! Resolution of document versions given on the command line.

use aether_node_api::documents::DocumentChange;
use aether_node_frame::{terminal::Connected, typed};
use anyhow::bail;

use crate::documents::cli::DocArgs;

/// The number of digits in a full hash.
const HASH_DIGITS: usize = 64;

/// Resolves a version: one or more comma-separated change hashes, each in full or as a unique
/// prefix.
pub(super) async fn resolve(
    node: &Connected,
    doc: &DocArgs,
    text: Option<&str>,
) -> anyhow::Result<Option<Vec<String>>> {
    let Some(text) = text else { return Ok(None) };
    let hashes: Vec<String> = text.split(',').map(typed::hex_id).collect();
    if hashes.iter().all(|hash| hash.len() == HASH_DIGITS) {
        return Ok(Some(hashes));
    }
    let changes = node.client.document_history(&doc.space, &doc.name).await;
    let changes = node.explain(changes)?;
    hashes.iter().map(|hash| expand_prefix(&changes, hash)).collect::<anyhow::Result<_>>().map(Some)
}

/// Expands a prefix to a change's full hash. The initial change of a document is not in its
/// history, but appears as a dependency of later changes.
fn expand_prefix(changes: &[DocumentChange], beginning: &str) -> anyhow::Result<String> {
    let all = changes.iter().flat_map(|change| change.deps.iter().chain([&change.change]));
    let mut fitting: Vec<&String> = all.filter(|hash| hash.starts_with(beginning)).collect();
    fitting.sort_unstable();
    fitting.dedup();
    match fitting[..] {
        _ if beginning.is_empty() => {
            bail!("empty version: expected a change hash from `aether doc history`")
        }
        [hash] => Ok(hash.clone()),
        [] => bail!("version {beginning:?} not found; see `aether doc history`"),
        _ => bail!("{beginning:?} matches {} changes: use a longer prefix", fitting.len()),
    }
}

#[cfg(test)]
mod tests {
    use aether_mesh::PeerId;

    use super::*;

    #[test]
    fn a_change_is_named_by_what_no_other_begins_with() {
        let change = |hash: &str, dep: &str| DocumentChange {
            change: hash.into(),
            author: PeerId::random(),
            time: String::new(),
            operations: 1,
            deps: vec![dep.into()],
            counts: true,
        };
        let changes = [change("ab12", "ff00"), change("ab34", "ab12")];
        let found =
            |beginning: &str| expand_prefix(&changes, beginning).map_err(|error| error.to_string());
        assert_eq!(found("ab1").unwrap(), "ab12");
        assert_eq!(found("f").unwrap(), "ff00");
        assert!(found("ab").unwrap_err().contains("2 changes"));
        for none in ["b", "ab123", ""] {
            assert!(found(none).unwrap_err().contains("aether doc history"), "{none}");
        }
    }
}
