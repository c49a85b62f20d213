//! Starting the mesh node, for `aether run` and `aether doctor`.

use std::time::Duration;

use aether_mesh::{Config, Node};
use aether_node_frame::settings::NodeSettings;
#[cfg(unix)]
use aether_node_frame::terminal::system_node;
use aether_node_mesh::access::admin::{Admin, AuditEntry};
use anyhow::Context as _;

use super::repair;

pub use aether_backup::KEY;
use aether_backup::UNFINISHED;

/// The time limit for the store to close cleanly after the node has stopped.
pub const STORE_CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a node from the settings, after applying `change` to its config.
pub async fn spawn(
    settings: &NodeSettings,
    change: impl FnOnce(&mut Config),
) -> anyhow::Result<Node> {
    #[cfg(unix)]
    system_node::check_user(&settings.data)?;
    anyhow::ensure!(
        !repair::is_interrupted(&settings.data),
        "a repair was interrupted: run `aether repair` again to finish it"
    );
    anyhow::ensure!(
        !settings.data.join(UNFINISHED).exists(),
        "a restore into {} was interrupted: run `aether backup restore` again, after emptying that \
         folder if it asks for it",
        settings.data.display()
    );
    let mut builder = settings.builder().configure(change);
    let admin = settings.access.admin.as_ref().map(|folder| Admin::open(folder, &settings.data));
    let admin = admin.transpose()?;
    if let Some(admin) = &admin {
        builder = builder.genesis(admin.genesis.clone()).admin_key(admin.key.clone());
    }
    let node = builder.spawn().await.context("can't start the node")?;
    // Reapply this admin's revocations, in case the data folder is new or was restored from an old
    // backup.
    for signed in admin.iter().flat_map(Admin::audit_log) {
        if let AuditEntry::Revocation(revocation) = signed
            && let Err(error) = node.revoke(revocation).await
        {
            tracing::debug!(%error, "a recorded revocation no longer applies");
        }
    }
    Ok(node)
}

/// Adds a hint to an error that a repair might fix.
pub fn suggest_repair(error: anyhow::Error) -> anyhow::Error {
    match repair::may_help(&error) {
        true => error.context(
            "the data folder is corrupt; see `aether repair --help`, and run `aether repair`",
        ),
        false => error,
    }
}
