//! What earlier releases can't continue, for `aether upgrade check`, which can't open the store of
//! a running node. A marked group has a file in the mark's folder, named by its id.

use std::{fs, io, path::Path};

use aether_core::Hash;
use aether_store::files::{self, Readers};

/// The name of a folder.
#[derive(Clone, Copy)]
pub struct Mark(&'static str);

/// The group has a recovery in its history.
pub const RECOVERED: Mark = Mark("recovered");
/// The group is a strict ledger, or a chain of rules version 2.
pub const NEW_RULES: Mark = Mark("new-rules");
/// The group is a ledger of the second edition, or a chain that begins at a height.
pub const NEWER_RULES: Mark = Mark("newer-rules");
/// A space has keeps or checkpoints. The library writes these files, each with the space's id.
pub const KEPT_SPACES: Mark = Mark("kept-spaces");

/// The oldest release that has a group's rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Needs {
    Any,
    /// Release 0.1.1.
    NewRules,
    /// Release 0.1.2.
    NewerRules,
}

impl Needs {
    pub(crate) const fn of(has_new_rules: bool, has_newer_rules: bool) -> Self {
        match (has_new_rules, has_newer_rules) {
            (_, true) => Self::NewerRules,
            (true, false) => Self::NewRules,
            (false, false) => Self::Any,
        }
    }
}

/// Returns the kind and name of each marked group, such as `ledger coins`.
pub fn list(data: &Path, Mark(folder): Mark) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(data.join(folder)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut titles = Vec::new();
    for entry in entries {
        let entry = entry?;
        // A crash may leave a temporary file.
        if entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_hexdigit) {
            titles.push(fs::read_to_string(entry.path())?);
        }
    }
    titles.sort();
    Ok(titles)
}

/// Lists a group under `title`, or takes it off the list. The group works without its file, so a
/// failure is only logged.
pub(super) async fn set(data: &Path, Mark(folder): Mark, group: Hash, title: Option<String>) {
    let path = data.join(folder).join(group.to_string());
    let update = move || match title {
        Some(title) if !path.exists() => {
            files::create_private_dir(files::parent(&path))?;
            files::replace(&path, title.as_bytes(), Readers::Default)
        }
        None if path.exists() => fs::remove_file(&path),
        _ => Ok(()),
    };
    if let Ok(Err(error)) = aether_task::spawn_blocking(update).await {
        tracing::warn!(
            "failed to update {folder}/{group}: {error}; `aether upgrade check` may be wrong about \
             this group until the node restarts"
        );
    }
}
