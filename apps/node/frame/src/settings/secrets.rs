//! Secrets in files. `KEY_file` names a file that holds the value of `KEY`, and is replaced by that
//! key before any section is read.

use std::{fs::File, io::Read as _, path::Path};

use super::{Key, Override, SettingsError, key, values};
use crate::typed;

const SUFFIX: &str = "_file";

/// The size of the largest file that is taken for a secret.
const MAX_SIZE: u64 = 64 << 10;

/// The file form of each secret key.
pub const FILE_KEYS: &[Key] = &[
    key("access.invite_file", "", ""),
    key("cluster.first_secret_file", "", ""),
    key("cluster.secret_file", "", ""),
    key("nats.credentials_file", "", ""),
    key("queue.faktory_password_file", "", ""),
    key("traces.headers_file", "", ""),
];

/// Returns the key whose file form is `name`, if it is one.
fn secret_of(name: &str) -> Option<&str> {
    name.strip_suffix(SUFFIX).filter(|_| FILE_KEYS.iter().any(|key| key.name == name))
}

/// Whether a key has a file form.
pub(super) fn is_secret(name: &str) -> bool {
    secret_of(&format!("{name}{SUFFIX}")).is_some()
}

/// Joins sources, of which later ones win, and replaces file forms by their files' content. A file
/// that a later source overrides isn't read.
pub(super) fn resolve(sources: &[Vec<Override>]) -> Result<Vec<Override>, SettingsError> {
    let mut all = Vec::new();
    for (at, source) in sources.iter().enumerate() {
        for given in source {
            let Some(secret) = secret_of(&given.key) else {
                all.push(given.clone().with_home());
                continue;
            };
            let wrong = |message| SettingsError::Value {
                origin: given.origin.clone(),
                key: given.key.clone(),
                message,
            };
            if let Some(other) = source.iter().find(|other| other.key == secret) {
                return Err(wrong(format!("{} sets `{secret}` too: keep one", other.origin)));
            }
            let mut later = sources[at + 1..].iter().flatten();
            if later.any(|other| other.key == secret || other.key == given.key) {
                continue;
            }
            let path = given.text().ok_or_else(|| wrong("expected a file's path".to_owned()))?;
            let path = values::expand_home(path.into());
            let text =
                read(&path).map_err(|why| wrong(format!("can't use {}: {why}", path.display())))?;
            let origin = format!("{} ({})", given.origin, path.display());
            all.push(Override::flag(&origin, secret, text));
        }
    }
    Ok(all)
}

/// Reads a secret, without what editors add: a byte order mark, CRLF, and line ends at the end.
fn read(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_SIZE + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("{error}; name a file that this user can read"))?;
    if bytes.len() as u64 > MAX_SIZE {
        return Err("it is larger than 64 KiB; name a file that holds only the secret".to_owned());
    }
    let text = typed::decode(&bytes).map_err(|error| error.to_string())?.replace("\r\n", "\n");
    match text.trim_end_matches(['\r', '\n']) {
        secret if secret.trim().is_empty() => Err("it is empty; put the secret in it".to_owned()),
        secret => Ok(secret.to_owned()),
    }
}
