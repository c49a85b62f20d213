//! The folder in which the account and the certificates are stored.
//!
//! It holds `account.json`, and for each domain `DOMAIN.pem` with the certificate and key, and
//! `DOMAIN.failures`. A wildcard's `*` is written `+`. The first line of each file names the CA; if
//! the CA changes, the file is recreated.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
};

use aether_store::files::{Readers, replace};

pub(super) const ACCOUNT: &str = "account.json";

pub(super) struct Folder {
    path: PathBuf,
    authority: String,
    email: Option<String>,
    /// The files that could not be written, with their content and the error. They are kept in
    /// memory because CAs rate-limit new certificates and accounts.
    unsaved: Mutex<BTreeMap<String, (String, String)>>,
}

impl Folder {
    pub(super) const fn new(path: PathBuf, authority: String, email: Option<String>) -> Self {
        Self { path, authority, email, unsaved: Mutex::new(BTreeMap::new()) }
    }

    fn unsaved(&self) -> MutexGuard<'_, BTreeMap<String, (String, String)>> {
        self.unsaved.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn title(&self, file: &str) -> String {
        let email = self.email.as_deref().filter(|_| file == ACCOUNT);
        format!("# {} {}\n", self.authority, email.unwrap_or_default())
    }

    pub(super) fn read(&self, file: &str) -> Option<String> {
        if let Some((text, _)) = self.unsaved().get(file) {
            return Some(text.clone());
        }
        let text = std::fs::read_to_string(self.path.join(file)).ok()?;
        text.strip_prefix(&self.title(file)).map(str::to_owned)
    }

    /// Writes a file. On failure, keeps it in memory for [`save`](Self::save) to retry.
    pub(super) fn write(&self, file: &str, text: String) {
        let path = self.path.join(file);
        let whole = self.title(file) + &text;
        let written = aether_store::files::create_private_dir(&self.path)
            .and_then(|()| replace(&path, whole.as_bytes(), Readers::Owner));
        let was_unsaved = self.unsaved().remove(file).is_some();
        if let Err(error) = written {
            let why = format!(
                "failed to write {}, so it will be lost on restart: {error}",
                path.display()
            );
            if !was_unsaved {
                tracing::warn!("{why}");
            }
            self.unsaved().insert(file.to_owned(), (text, why));
        }
    }

    /// Retries writing the files that exist only in memory.
    pub(super) fn save(&self) {
        let unsaved = self.unsaved().clone();
        for (file, (text, _)) in unsaved {
            self.write(&file, text);
        }
    }

    /// Returns the write error of a file that exists only in memory.
    pub(super) fn problem(&self, file: &str) -> Option<String> {
        self.unsaved().get(file).map(|(_, why)| why.clone())
    }
}
