//! Account keys, stored in the data folder of the command-line user.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use aether_core::SecretKey;
use aether_ledger::{Address, KdfParams, KeyFile, Signers};
use aether_mesh::identity;
use aether_node_frame::terminal::output;
use aether_store::files::{self, Readers};
use anyhow::{Context as _, bail, ensure};

/// The variable that supplies the password non-interactively.
const PASSWORD: &str = "AETHER_PASSWORD";

const EXTENSION: &str = "key";

/// A folder of keys, each in a password-encrypted file.
pub(super) struct Wallet {
    folder: PathBuf,
}

impl Wallet {
    /// Returns the wallet in a data folder.
    pub(super) fn new(data: &Path) -> Self {
        Self { folder: data.join("wallet") }
    }

    fn file(&self, name: &str) -> anyhow::Result<PathBuf> {
        let is_letter = |one: char| one.is_ascii_alphanumeric() || one == '-' || one == '_';
        let is_name = !name.is_empty() && name.len() <= 64 && name.chars().all(is_letter);
        ensure!(
            is_name,
            "invalid address or key name {name:?}: a name has 1 to 64 characters of a-z 0-9 - _"
        );
        Ok(self.folder.join(name).with_extension(EXTENSION))
    }

    /// Whether there is a key of this name.
    pub(super) fn has(&self, name: &str) -> anyhow::Result<bool> {
        Ok(self.file(name)?.exists())
    }

    /// Returns the name of a key that is given by its name or by its address.
    fn name_of(&self, who: &str) -> anyhow::Result<String> {
        if !who.to_ascii_lowercase().starts_with("aeth1") || self.has(who).unwrap_or(false) {
            return Ok(who.to_owned());
        }
        let wanted = self.address(who)?;
        let found = self.list()?.into_iter().find(|(_, address)| *address == wanted);
        let missing =
            || format!("no key here has the address {who}: see `aether ledger keys list`");
        found.map(|(name, _)| name).with_context(missing)
    }

    /// Generates a key and stores it, prompting for a password.
    pub(super) fn generate(&self, name: &str) -> anyhow::Result<Address> {
        self.import(name, &identity::generate()?)
    }

    /// Stores a key, prompting for a password.
    pub(super) fn import(&self, name: &str, key: &SecretKey) -> anyhow::Result<Address> {
        ensure!(!self.has(name)?, "key {name} already exists and won't be overwritten");
        let password = match std::env::var(PASSWORD) {
            Ok(password) => password,
            Err(_) => prompt_twice()?,
        };
        if password.is_empty() {
            output::note("the password is empty: whoever reads the key's file can use it");
        }
        self.store(name, key, &password, KdfParams::default())
    }

    /// Encrypts a key with a new password, from the terminal or else from a line of stdin.
    pub(super) fn change_password(&self, name: &str) -> anyhow::Result<Address> {
        let name = &self.name_of(name)?;
        let key = self.open(name)?;
        let password = match io::stdin().is_terminal() {
            true => prompt_twice()?,
            false => io::stdin().lines().next().transpose()?.unwrap_or_default(),
        };
        ensure!(!password.is_empty(), "the new password is empty: key {name} was not changed");
        let file = KeyFile::seal(&key, &password, KdfParams::default())?;
        let path = self.file(name)?;
        let written = files::replace(&path, &file.encode(), Readers::Owner);
        written.with_context(|| format!("can't write {}", path.display()))?;
        Ok(address(&file))
    }

    /// Like [`open`](Self::open), but asks on the terminal even though stdin is a pipe.
    pub(super) fn open_for_signer(&self, name: &str) -> anyhow::Result<SecretKey> {
        let name = &self.name_of(name)?;
        let file = self.read(name)?;
        let prompt = |_| rpassword::prompt_password(format!("password for key {name}: "));
        let password = std::env::var(PASSWORD).or_else(prompt).map_err(|_| no_terminal())?;
        Ok(file.open(&password)?)
    }

    /// Encrypts and stores a key. Never overwrites an existing one.
    pub(super) fn store(
        &self,
        name: &str,
        key: &SecretKey,
        password: &str,
        effort: KdfParams,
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

    /// Reads a key's file, without decrypting it.
    pub(super) fn read(&self, name: &str) -> anyhow::Result<KeyFile> {
        let path = self.file(name)?;
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => bail!(
                "key {name} not found; create it with `aether ledger keys new {name}`, or see \
                 `aether ledger keys list`"
            ),
            read => read.with_context(|| format!("can't read {}", path.display()))?,
        };
        KeyFile::decode(&bytes).with_context(|| path.display().to_string())
    }

    /// Decrypts the named key for signing.
    pub(super) fn open(&self, name: &str) -> anyhow::Result<SecretKey> {
        let name = &self.name_of(name)?;
        let file = self.read(name)?;
        let password = password(&format!("password for key {name}: "))?;
        Ok(file.open(&password)?)
    }

    /// Resolves a literal address or a key name to an address.
    pub(super) fn address(&self, who: &str) -> anyhow::Result<Address> {
        if let Ok(address) = who.parse() {
            return Ok(address);
        }
        // Text with the address prefix is a mistyped address, not a key name.
        ensure!(
            !who.to_ascii_lowercase().contains("aeth1") || self.has(who).unwrap_or(false),
            "invalid address {who}: wrong checksum, check for typos"
        );
        // Advise making a key only for one's own: whoever meant a payee would pay themselves.
        ensure!(
            who == "main" || self.has(who)?,
            "key {who} not found: give an address, or a name from `aether ledger keys list`"
        );
        self.read(who).map(|file| address(&file))
    }

    /// Lists all keys, ordered by name.
    pub(super) fn list(&self) -> anyhow::Result<Vec<(String, Address)>> {
        let entries = match fs::read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            read => read.with_context(|| format!("can't read {}", self.folder.display()))?,
        };
        let mut keys = Vec::new();
        for entry in entries {
            let path = entry?.path();
            let name = path.file_stem().and_then(|name| name.to_str());
            if let Some(name) = name
                && path.extension().is_some_and(|ending| ending == EXTENSION)
            {
                match self.read(name) {
                    Ok(file) => keys.push((name.to_owned(), address(&file))),
                    Err(error) => output::note(&format!("skipped {}: {error:#}", path.display())),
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

fn password(prompt: &str) -> anyhow::Result<String> {
    match std::env::var(PASSWORD) {
        Ok(password) => Ok(password),
        Err(_) if io::stdin().is_terminal() => Ok(rpassword::prompt_password(prompt)?),
        Err(_) => Err(no_terminal()),
    }
}

fn prompt_twice() -> anyhow::Result<String> {
    if !io::stdin().is_terminal() {
        return Err(no_terminal());
    }
    let password = rpassword::prompt_password("new password: ")?;
    let repeated = rpassword::prompt_password("repeat the password: ")?;
    ensure!(password == repeated, "the passwords don't match");
    Ok(password)
}

fn no_terminal() -> anyhow::Error {
    anyhow::anyhow!("can't prompt for a password without a terminal: set {PASSWORD}")
}
