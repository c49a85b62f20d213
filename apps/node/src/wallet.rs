//! The keys of accounts, in the data folder of whoever uses the command line.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use aether_core::SecretKey;
use aether_ledger::{Address, Effort, KeyFile, Signers};
use aether_mesh::identity;
use aether_store::files::{self, Readers};
use anyhow::{Context as _, bail, ensure};

use crate::output;

/// Tells the password where nobody can be asked.
const PASSWORD: &str = "AETHER_PASSWORD";
const ENDING: &str = "key";

/// A folder with keys, each in a file that only its password opens.
pub(crate) struct Wallet {
    folder: PathBuf,
}

impl Wallet {
    /// That of a data folder.
    pub(crate) fn of(data: &Path) -> Self {
        Self { folder: data.join("wallet") }
    }

    fn file(&self, name: &str) -> anyhow::Result<PathBuf> {
        let is_letter = |one: char| one.is_ascii_alphanumeric() || one == '-' || one == '_';
        let is_name = !name.is_empty() && name.len() <= 64 && name.chars().all(is_letter);
        ensure!(is_name, "{name:?} is no address, and no key's name: use 1 to 64 of a-z 0-9 - _");
        Ok(self.folder.join(name).with_extension(ENDING))
    }

    /// Whether there is a key of this name.
    pub(crate) fn has(&self, name: &str) -> anyhow::Result<bool> {
        Ok(self.file(name)?.exists())
    }

    /// Makes a key, under a password that is asked for.
    pub(crate) fn make(&self, name: &str) -> anyhow::Result<Address> {
        ensure!(!self.has(name)?, "there is a key {name} already, and nothing replaces it");
        let password = password("a password for the key: ")?;
        if std::env::var_os(PASSWORD).is_none() {
            ensure!(password == self::password("once more: ")?, "that was another password");
        }
        self.keep(name, &identity::generate()?, &password, Effort::default())
    }

    /// Writes a key down. Never replaces one.
    pub(crate) fn keep(
        &self,
        name: &str,
        key: &SecretKey,
        password: &str,
        effort: Effort,
    ) -> anyhow::Result<Address> {
        let path = self.file(name)?;
        let file = KeyFile::seal(key, password, effort)?;
        let write = || {
            files::create_private_dir(&self.folder)?;
            files::write_new(&path, &file.encode(), Readers::Owner)
        };
        write().with_context(|| format!("can't write {}", path.display()))?;
        Ok(address(&file))
    }

    fn read(&self, name: &str) -> anyhow::Result<KeyFile> {
        let path = self.file(name)?;
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => bail!(
                "there is no key {name}; `aether ledger keys new {name}` makes one, and `keys \
                 list` shows those that there are"
            ),
            read => read.with_context(|| format!("can't read {}", path.display()))?,
        };
        KeyFile::decode(&bytes).with_context(|| path.display().to_string())
    }

    /// The key of this name, to sign with.
    pub(crate) fn open(&self, name: &str) -> anyhow::Result<SecretKey> {
        let file = self.read(name)?;
        let password = password(&format!("the password of the key {name}: "))?;
        Ok(file.open(&password)?)
    }

    /// The address that is meant: as it is written, or that of a key.
    pub(crate) fn address(&self, who: &str) -> anyhow::Result<Address> {
        if let Ok(address) = who.parse() {
            return Ok(address);
        }
        // Whoever writes so much means an address.
        ensure!(!who.contains("aeth1"), "the address {who} was mistyped: its checksum is wrong");
        self.read(who).map(|file| address(&file))
    }

    /// All keys, by their names.
    pub(crate) fn list(&self) -> anyhow::Result<Vec<(String, Address)>> {
        let entries = match fs::read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            read => read.with_context(|| format!("can't read {}", self.folder.display()))?,
        };
        let mut keys = Vec::new();
        for entry in entries {
            let path = entry?.path();
            let name = path.file_stem().and_then(|name| name.to_str());
            if let Some(name) = name
                && path.extension().is_some_and(|ending| ending == ENDING)
            {
                match self.read(name) {
                    Ok(file) => keys.push((name.to_owned(), address(&file))),
                    Err(error) => output::note(&format!("left out {}: {error:#}", path.display())),
                }
            }
        }
        keys.sort();
        Ok(keys)
    }
}

fn address(file: &KeyFile) -> Address {
    Signers::one(*file.public()).address()
}

fn password(ask: &str) -> anyhow::Result<String> {
    match std::env::var(PASSWORD) {
        Ok(password) => Ok(password),
        Err(_) if io::stdin().is_terminal() => Ok(rpassword::prompt_password(ask)?),
        Err(_) => bail!("nobody can be asked for the password here: set {PASSWORD}"),
    }
}
