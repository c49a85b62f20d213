//! The data folder of a standalone node for development, as `ledger dev` and `evm dev` run it.

use std::{fmt, path::PathBuf};

use aether_core::SecretKey;
use aether_mesh::identity::{self, IdentityError};
use aether_node_frame::{server::tokens, settings::Override, terminal::Common};
use anyhow::ensure;
use tempfile::TempDir;

pub(crate) struct DevFolder {
    pub(crate) path: PathBuf,
    /// Deletes the folder on drop; `None` if the data is to persist.
    temporary: Option<TempDir>,
}

impl DevFolder {
    /// Takes the given data folder, or else a temporary one, and writes the node's key to it.
    /// `other` says whose the folder is if it has another key.
    pub(crate) fn new(common: &Common, key: &SecretKey, other: &str) -> anyhow::Result<Self> {
        let folder = match common.data.clone() {
            Some(path) => Self { path, temporary: None },
            None => {
                let folder = aether_store::files::temporary_dir("aether-dev-")?;
                Self { path: folder.path().to_owned(), temporary: Some(folder) }
            }
        };
        let file = folder.path.join("identity.key");
        match identity::save(&file, key) {
            Err(IdentityError::Exists { .. }) => {
                let is_own = identity::load(&file)?.public() == key.public();
                let path = folder.path.display();
                ensure!(is_own, "{path} belongs to {other}: choose another folder");
            }
            saved => saved?,
        }
        // Anyone can derive that key, so it must not sign tokens.
        tokens::create_separate_key(&folder.path)?;
        Ok(folder)
    }

    /// Returns the setting overrides of a command that runs a standalone node here.
    pub(crate) fn settings(&self, command: &'static str, mesh: &str) -> Vec<Override> {
        vec![
            Override::flag(command, "data", self.path.to_string_lossy().into_owned()),
            Override::flag(command, "preset", "local"),
            Override::flag(command, "mesh", mesh),
            Override::flag(command, "network.seeds", Vec::<String>::new()),
            // Kademlia warns that it has no peers.
            Override::flag(command, "log.filter", "warn,libp2p_kad=error"),
        ]
    }
}

impl fmt::Display for DevFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lifetime = match self.temporary {
            Some(_) => "deleted on exit; use --data FOLDER to keep it",
            None => "kept after exit",
        };
        write!(f, "{}: {lifetime}", self.path.display())
    }
}
