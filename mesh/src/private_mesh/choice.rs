//! The choice of a node's mesh, from its settings and its data folder.
//!
//! | question | the first of these that has an answer |
//! |---|---|
//! | which name | the settings; the folder's record; `aether` |
//! | open or private | `open` in the settings; private if they have a secret; the record, if it is of the same mesh; open if they have a name; private |
//! | which secret | the settings' secret; their file; the record's secret; the record's file, if it exists; the folder's own file; the account's file; a temporary one |
//!
//! The explicit name `aether` opens a private mesh of that name. A folder without a record keeps
//! the peers that it remembers.
//!
//! The files are the truth: a running node reads them again, since other processes change them.

use std::{
    path::{self, Path, PathBuf},
    sync::LazyLock,
};

use libp2p::{Multiaddr, PeerId};

use super::{
    JoinError, SecretError,
    record::Record,
    secret_file::{self, SecretFile},
};
use crate::{
    config::{Config, DEFAULT_MESH, Preset},
    gate::{Secret, Terms},
};

/// The meshes of the program's development commands. With the preset `local` they are private, so
/// that the account's other nodes join them by name, and no other account does.
const DEVELOPMENT_MESHES: [&str; 3] = ["dev", "evm-dev", "testnet"];

/// The secret of this process's nodes that have nowhere to store one.
static TEMPORARY: LazyLock<Secret> = LazyLock::new(|| SecretFile::random().secret);

/// What a node's settings say about its mesh.
#[derive(Clone, Debug, Default)]
pub(crate) struct Choice {
    name: Option<String>,
    open: Option<bool>,
    secret: Option<Secret>,
    secret_file: Option<PathBuf>,
    data: Option<PathBuf>,
    /// Whether the folder's record stays as it is.
    is_trial: bool,
    account_file: Option<PathBuf>,
    /// The secret of a node that has nowhere to store one.
    temporary: Option<Secret>,
}

/// The mesh of a node.
#[derive(Debug)]
pub(crate) struct Chosen {
    pub(crate) name: String,
    /// `None` for an open mesh without a secret.
    pub(crate) terms: Option<Terms>,
    /// The members through which the machine has joined.
    pub(crate) members: Vec<Multiaddr>,
}

impl Choice {
    pub(crate) fn new(config: &Config) -> Self {
        let name = config.genesis.name();
        let is_development = config.preset == Preset::Local && DEVELOPMENT_MESHES.contains(&name);
        Self {
            name: (config.is_named || name != DEFAULT_MESH).then(|| name.to_owned()),
            open: config.open.or(is_development.then_some(false)),
            secret: config.secret.clone(),
            secret_file: config.secret_file.clone(),
            data: config.data.clone(),
            is_trial: !config.records_mesh,
            account_file: secret_file::account_secret_file(),
            temporary: Some(TEMPORARY.clone()),
        }
    }

    fn stored(&self) -> Result<Option<Record>, SecretError> {
        self.data.as_deref().map_or(Ok(None), Record::load)
    }

    fn store(&self, record: &Record) -> Result<(), SecretError> {
        self.data.as_deref().filter(|_| !self.is_trial).map_or(Ok(()), |data| record.save(data))
    }

    /// Returns the record that follows from the settings and the stored one.
    fn decide(&self, stored: Option<&Record>) -> Record {
        let stored_name = stored.map(|record| record.name.as_str());
        let name = self.name.as_deref().or(stored_name).unwrap_or(DEFAULT_MESH);
        // A first start after the upgrade may have lacked the settings that name the mesh.
        let kept = stored.map(|record| record.kept.clone()).unwrap_or_default();
        let stored = stored.filter(|record| record.name == name);
        let mut record =
            stored.cloned().unwrap_or_else(|| Record { kept, ..Record::private(name) });
        record.is_open = match (self.open, &self.name) {
            (Some(is_open), _) => is_open,
            _ if self.secret.is_some() || self.secret_file.is_some() => false,
            (None, Some(name)) => name == DEFAULT_MESH || stored.is_none_or(|old| old.is_open),
            (None, None) => record.is_open,
        };
        match self.secret.as_ref().map(Secret::text) {
            Some(secret) if record.given.as_deref() != Some(secret) => {
                record.previous = record.given.replace(secret.to_owned());
            }
            None if self.secret_file.is_some() => (record.given, record.previous) = (None, None),
            _ => {}
        }
        if let Some(file) = &self.secret_file {
            record.file = path::absolute(file).ok().and_then(|file| Some(file.to_str()?.into()));
        }
        record
    }

    /// Chooses the mesh at a node's start, and records it. `remembered` gives the folder's peers.
    pub(crate) fn start(
        &mut self,
        remembered: impl FnOnce() -> Vec<PeerId>,
    ) -> Result<Chosen, SecretError> {
        let stored = self.stored()?;
        let mut record = self.decide(stored.as_ref());
        if stored.is_none() && !record.is_open {
            record.kept = remembered().iter().map(|peer| peer.to_bytes().into()).collect();
        }
        if !record.is_open && record.given.is_none() || self.secret_file.is_some() {
            self.create_file(&record)?;
        }
        if stored.as_ref() != Some(&record) {
            self.store(&record)?;
        }
        self.chosen(record)
    }

    /// Makes sure that there is a file with a secret, if there is a place for one.
    fn create_file(&mut self, record: &Record) -> Result<(), SecretError> {
        let Some(file) = self.file(record) else { return Ok(()) };
        // A secret that is there, but can't be read, is no reason to begin another mesh.
        let may_move = Some(&file) == self.account_file.as_ref() && !file.exists();
        match SecretFile::load_or_create(&file) {
            Err(error @ SecretError::File { .. }) if may_move => {
                tracing::info!(%error, "the home folder is unusable: this node has its own secret");
                self.account_file = None;
                self.create_file(record)
            }
            result => result.map(drop),
        }
    }

    fn file(&self, record: &Record) -> Option<PathBuf> {
        let own = self.data.as_deref().map(secret_file::of_folder);
        let recorded = record.file.as_ref().map(PathBuf::from);
        let existing = recorded.into_iter().chain(own.clone()).find(|file| file.exists());
        self.secret_file.clone().or(existing).or_else(|| self.account_file.clone()).or(own)
    }

    /// Reads the files again. Returns `None` if the folder's record is gone, or isn't this node's.
    pub(crate) fn reload(&self) -> Result<Option<Chosen>, SecretError> {
        let stored = self.stored()?;
        if stored.is_none() && self.data.is_some() || self.is_trial {
            return Ok(None);
        }
        self.chosen(self.decide(stored.as_ref())).map(Some)
    }

    fn chosen(&self, record: Record) -> Result<Chosen, SecretError> {
        let file = match (&record.given, self.file(&record)) {
            (Some(given), _) => Some(SecretFile::new(Secret::new(given))),
            (None, _) if record.is_open && self.secret_file.is_none() => None,
            (None, Some(path)) => Some(SecretFile::load(&path)?),
            (None, None) => self.temporary.clone().map(SecretFile::new),
        };
        let terms = file.as_ref().map(|file| Terms {
            secret: file.secret.clone(),
            previous: record.previous.as_deref().map(Secret::new),
            kept: record.kept.iter().filter_map(|peer| PeerId::from_bytes(peer).ok()).collect(),
            is_open: record.is_open,
        });
        let members = file.map(|file| file.members).unwrap_or_default();
        Ok(Chosen { name: record.name, terms, members })
    }

    fn edit(&self, change: impl FnOnce(&mut Record)) -> Result<(), SecretError> {
        let mut record = self.decide(self.stored()?.as_ref());
        change(&mut record);
        self.store(&record)
    }

    /// Stops admitting peers by their keys.
    pub(crate) fn forget_kept(&self) -> Result<(), SecretError> {
        self.edit(|record| record.kept.clear())
    }

    /// Admits only by the current secret from now on.
    pub(crate) fn close(&self) -> Result<(), SecretError> {
        self.edit(|record| (record.kept, record.previous) = (Vec::new(), None))
    }

    /// Replaces the secret by a random one, and closes the mesh.
    pub(crate) fn rekey(&mut self) -> Result<(), SecretError> {
        let record = self.decide(self.stored()?.as_ref());
        if record.given.is_some() {
            return Err(SecretError::Given);
        }
        self.close()?;
        let file = self.file(&record);
        // A damaged file must not keep anybody from replacing the secret.
        let old = file.as_deref().and_then(|path| SecretFile::load(path).ok());
        let new = old.as_ref().map_or_else(SecretFile::random, SecretFile::successor);
        self.temporary = Some(new.secret.clone());
        file.map_or(Ok(()), |path| new.save(&path))
    }

    /// Returns the file for the secret of a mesh that is to be joined, if nothing is in the way.
    /// The account's secret is for the default mesh alone.
    pub(crate) fn prepare_join(&mut self, name: &str) -> Result<PathBuf, JoinError> {
        let conflict = |why: &str| JoinError::Conflict { name: name.into(), why: why.into() };
        let joined = self.decide(Some(&Record::private(name)));
        if self.secret.is_some() {
            return Err(conflict(
                "the settings have a secret of their own, such as cluster.secret",
            ));
        } else if joined.name != name || joined.is_open {
            return Err(conflict("the settings choose another mesh: unset mesh and access.open"));
        }
        let record = self.after_join(name, self.stored()?.as_ref());
        if name != DEFAULT_MESH && self.secret_file.is_none() {
            self.account_file = None;
        } else {
            self.create_file(&record)?;
        }
        let file = self.file(&record);
        file.ok_or_else(|| conflict("there is no place for its secret: set a data folder"))
    }

    /// Returns the record of a folder that has joined a mesh.
    fn after_join(&self, name: &str, stored: Option<&Record>) -> Record {
        let same = stored.filter(|record| record.name == name && !record.is_open);
        let kept = same.map(|record| record.kept.clone()).unwrap_or_default();
        let file = same.and_then(|record| record.file.clone());
        self.decide(Some(&Record { kept, file, ..Record::private(name) }))
    }

    /// Stores a mesh's secret in `file`. Returns whether a running node must restart to use it.
    pub(crate) fn join(
        &self,
        name: &str,
        file: &Path,
        secret: Secret,
        members: Vec<Multiaddr>,
    ) -> Result<bool, JoinError> {
        if SecretFile::load(file).is_ok_and(|own| own.has_replaced(&secret)) {
            return Err(JoinError::Replaced { path: file.to_owned() });
        }
        SecretFile { secret, members }.save(file)?;
        let stored = self.stored()?;
        // A folder of an earlier release keeps its peers at its next start, unless it has a record.
        if stored.is_some() || name != DEFAULT_MESH {
            self.store(&self.after_join(name, stored.as_ref()))?;
        }
        Ok(stored.is_some_and(|record| record.name != name || record.is_open))
    }
}

#[cfg(test)]
mod tests;
