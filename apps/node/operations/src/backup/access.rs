//! The access that a restore brings back. Whatever was revoked after the backup is valid again.

use std::path::Path;

use aether_crdt::Invite;
use aether_node_frame::feature::StoredAccess;

/// Lists the API tokens, guests, apps' grants and invites that a data folder honours.
pub(super) fn in_folder(data: &Path) -> anyhow::Result<Vec<StoredAccess>> {
    let mut all = aether_node_mesh::access::tokens::stored_access(data)?;
    all.extend(aether_node_web::apps::stored_access(data)?);
    all.extend(Invite::stored_in(data).into_iter().map(|invite| StoredAccess {
        kind: "invite",
        what: format!("{} as {} of a space", invite.id, invite.role),
        revoke: format!("aether space uninvite {} {}", invite.space, invite.id),
    }));
    Ok(all)
}
