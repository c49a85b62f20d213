//! The file of a secret. Its first line is the secret. Each further line is the address of a member
//! through which the machine has joined.
//!
//! A secret that replaces another ends with that one's fingerprint, after a dot, and then with
//! those of the earlier ones. So every machine that has it can tell a secret that may be stolen.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

use aether_core::Domain;
use aether_store::files::{self, Readers};
use data_encoding::HEXLOWER;
use libp2p::Multiaddr;
use rand::Rng as _;

use super::SecretError;
use crate::gate::Secret;

const MIN_LEN: usize = 16;
const FINGERPRINT: Domain = Domain::new("aether 2027-01 mesh secret fingerprint v1");
/// The number of replaced secrets that a secret names.
const MAX_REPLACED: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SecretFile {
    pub(crate) secret: Secret,
    pub(crate) members: Vec<Multiaddr>,
}

/// Returns the path of the account's secret, which is beside the program's default data folder.
/// It is `None` without a home folder.
pub fn account_secret_file() -> Option<PathBuf> {
    let folder = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let data_home = match cfg!(windows) {
        true => folder("LOCALAPPDATA"),
        false => folder("XDG_DATA_HOME").or_else(|| Some(folder("HOME")?.join(".local/share"))),
    };
    Some(data_home?.join("aether.secret"))
}

/// Returns the path of a data folder's own secret.
pub(super) fn of_folder(data: &Path) -> PathBuf {
    data.join("mesh.secret")
}

#[expect(clippy::disallowed_methods, reason = "secrets are drawn here")]
pub(super) fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    rand::rng().fill_bytes(&mut bytes);
    bytes
}

fn fingerprint(secret: &Secret) -> String {
    HEXLOWER.encode(&FINGERPRINT.hash(secret.text().as_bytes()).as_bytes()[..8])
}

impl SecretFile {
    pub(super) fn new(secret: Secret) -> Self {
        Self { secret, members: Vec::new() }
    }

    pub(super) fn random() -> Self {
        Self::new(Secret::new(&HEXLOWER.encode(&random_bytes::<32>())))
    }

    /// Returns a random secret to replace this one.
    pub(super) fn successor(&self) -> Self {
        let earlier = self.replaced().take(MAX_REPLACED - 1).map(|print| format!(".{print}"));
        let earlier: String = earlier.collect();
        let new = Self::random().secret;
        Self::new(Secret::new(&format!("{}.{}{earlier}", new.text(), fingerprint(&self.secret))))
    }

    pub(super) fn has_replaced(&self, secret: &Secret) -> bool {
        self.replaced().any(|print| print == fingerprint(secret))
    }

    /// Returns the fingerprints. A secret that a user chose may have dots too, so only parts of
    /// their length count.
    fn replaced(&self) -> impl Iterator<Item = &str> {
        let is_print = |part: &&str| HEXLOWER.decode(part.as_bytes()).is_ok_and(|of| of.len() == 8);
        self.secret.text().split('.').skip(1).filter(is_print)
    }

    /// Reads the file. Creates it first if it is missing, unless another process is faster.
    pub(super) fn load_or_create(path: &Path) -> Result<Self, SecretError> {
        if !path.exists() {
            match Self::random().write(path, files::write_new) {
                Ok(()) => tracing::info!(file = %path.display(), "began a new private mesh"),
                Err(_) if path.exists() => {}
                Err(error) => return Err(error),
            }
        }
        Self::load(path)
    }

    pub(super) fn load(path: &Path) -> Result<Self, SecretError> {
        let bytes = fs::read(path).map_err(|source| file_error(path, source))?;
        Self::parse(&bytes).ok_or_else(|| SecretError::Secret { path: path.to_owned() })
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(bytes).ok()?.trim_start_matches('\u{feff}').lines();
        let secret = lines.next().filter(|line| line.trim().len() >= MIN_LEN)?;
        let members = lines.filter_map(|line| line.trim().parse().ok());
        let members = members.filter(|address: &Multiaddr| !address.is_empty()).collect();
        Some(Self { secret: Secret::new(secret), members })
    }

    pub(super) fn save(&self, path: &Path) -> Result<(), SecretError> {
        self.write(path, files::replace)
    }

    fn write(
        &self,
        path: &Path,
        write: fn(&Path, &[u8], Readers) -> io::Result<()>,
    ) -> Result<(), SecretError> {
        let members: String = self.members.iter().map(|address| format!("{address}\n")).collect();
        let text = format!("{}\n{members}", self.secret.text());
        if Self::parse(text.as_bytes()).is_none_or(|read| read.secret != self.secret) {
            return Err(SecretError::Unfit);
        }
        files::create_private_dir(files::parent(path))
            .and_then(|()| write(path, text.as_bytes(), Readers::Owner))
            .map_err(|source| file_error(path, source))
    }
}

pub(super) fn file_error(path: &Path, source: io::Error) -> SecretError {
    SecretError::File { path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_starts_that_race_get_one_secret() {
        let folder = tempfile::tempdir().unwrap();
        let path = &folder.path().join("share/aether.secret");
        let found = std::thread::scope(|scope| {
            let starts = [(); 8].map(|()| scope.spawn(|| SecretFile::load_or_create(path)));
            starts.map(|start| start.join().unwrap().unwrap())
        });
        assert!(found.iter().all(|file| *file == found[0]));
    }

    #[test]
    fn a_secret_that_the_file_cannot_hold_replaces_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("aether.secret");
        let before = SecretFile::load_or_create(&path).unwrap();
        for text in ["short", "a long first line\nand a second one"] {
            assert!(SecretFile::new(Secret::new(text)).save(&path).is_err(), "{text}");
        }
        assert_eq!(SecretFile::load(&path).unwrap(), before);
    }

    #[test]
    fn editors_do_not_change_the_secret() {
        let expected = Some(SecretFile::new(Secret::new("0123456789abcdef")));
        for text in ["0123456789abcdef", "\u{feff}0123456789abcdef\r\n", " 0123456789abcdef \n\n"] {
            assert_eq!(SecretFile::parse(text.as_bytes()), expected, "{text:?}");
        }
        for bytes in [&b""[..], b"\n", b"short", b"\xff\xfe0\x001\x002\x003\x004\x005\x006\x007\0"]
        {
            assert_eq!(SecretFile::parse(bytes), None, "{bytes:?}");
        }
    }
}
