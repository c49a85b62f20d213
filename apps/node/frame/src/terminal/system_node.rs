//! The node that the system runs as a service. Commands use it for a user who has no node.

use std::{
    env,
    path::{Path, PathBuf},
};

use aether_node_api::client::ApiFile;
use anyhow::Context as _;

use super::{Common, output};
use crate::settings::{self, Api, Sources};

const CONFIG: &str = "/etc/aether/config.toml";

/// The variable that names another file than [`CONFIG`], or none if it is empty.
const CONFIG_VARIABLE: &str = "AETHER_SYSTEM_CONFIG";

pub(super) struct SystemNode {
    pub(super) file: PathBuf,
    /// The data folder, if the file names it.
    pub(super) data: Option<PathBuf>,
    api: Api,
}

impl SystemNode {
    /// Returns the system's node, unless the user has named or has any settings or node.
    pub(super) fn find(common: &Common) -> anyhow::Result<Option<Self>> {
        if has_own(common) { Ok(None) } else { Self::installed() }
    }

    /// Returns the system's node, if this machine has one.
    pub(super) fn installed() -> anyhow::Result<Option<Self>> {
        let file = PathBuf::from(env::var_os(CONFIG_VARIABLE).unwrap_or_else(|| CONFIG.into()));
        if !file.exists() {
            return Ok(None);
        }
        let (data, api) = Sources::locate(&file).context(
            "can't read the settings of the system's node (pass --api or --data instead)",
        )?;
        Ok(Some(Self { file, data, api }))
    }

    /// Returns the API's URL, unless the node picks its port.
    pub(super) fn url(&self) -> Option<String> {
        let listen = self.api.listen;
        (listen.port() != 0).then(|| settings::api::url(listen, self.api.is_tls()))
    }

    /// Tells a user who can't read the data folder how to get access.
    pub(super) fn advice(&self) -> String {
        format!(
            "no access to the system's node of {} (run the command with sudo, or set AETHER_API, \
             and AETHER_TOKEN to the output of `sudo aether api token --role reader`)",
            output::sanitize(&self.file.to_string_lossy())
        )
    }
}

/// Keeps root from opening the store of the system's node, whose user couldn't read the new files.
#[cfg(unix)]
pub fn check_user(data: &Path) -> anyhow::Result<()> {
    use std::os::unix::fs::MetadataExt as _;

    let Some(system) = SystemNode::installed().ok().flatten().and_then(|node| node.data) else {
        return Ok(());
    };
    let owner = data.metadata().map_or(0, |folder| folder.uid());
    anyhow::ensure!(
        !rustix::process::geteuid().is_root()
            || owner == 0
            || system.canonicalize().ok() != data.canonicalize().ok(),
        "{} belongs to the system's node, which couldn't read the files that root writes there: \
         run the command with `sudo -u '#{owner}'`",
        data.display()
    );
    Ok(())
}

/// Keeps root from replacing files of another user's node, which couldn't read them any more.
#[cfg(unix)]
pub fn check_owner(data: &Path) -> anyhow::Result<()> {
    use std::os::unix::fs::MetadataExt as _;

    let owner = data.join("identity.key").metadata().map_or(0, |key| key.uid());
    anyhow::ensure!(
        !rustix::process::geteuid().is_root() || owner == 0,
        "the node in {} runs as user {owner}, who couldn't read the files that root writes: run \
         the command as that user, or with `sudo -u '#{owner}'`",
        data.display()
    );
    check_user(data)
}

/// A stopped node counts too: commands that are meant for it must not reach another.
fn has_own(common: &Common) -> bool {
    let has_node = |data: &Path| data.join("identity.key").exists() || ApiFile::path(data).exists();
    common.config.is_some()
        || common.data.is_some()
        || env::var_os("AETHER_DATA").is_some()
        || settings::default_path().is_some_and(|file| file.exists())
        || settings::default_data().is_some_and(|data| has_node(&data))
}

impl Common {
    /// Returns the config file of the system's node, if commands are to use that node.
    pub fn system_config(&self) -> anyhow::Result<Option<PathBuf>> {
        Ok(SystemNode::find(self)?.map(|node| node.file))
    }

    /// Returns the data folder of the node that commands use, which may be the system's.
    pub fn node_folder(&self) -> anyhow::Result<PathBuf> {
        match SystemNode::find(self)?.and_then(|node| node.data) {
            Some(data) => Ok(data),
            None => Ok(self.data_folder()?),
        }
    }
}
