//! The node's identity: an Ed25519 key, stored in a file that only its owner can read.
//!
//! The file has three lines of text, so that it is recognizable and a damaged copy is detected:
//!
//! ```text
//! aether secret key v1
//! <64 hexadecimal digits: the Ed25519 seed>
//! <16 hexadecimal digits: a checksum over the two lines above>
//! ```

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use aether_core::{Domain, PublicKey, SecretKey};
use aether_store::files::{self, Readers};
use data_encoding::HEXLOWER;
use libp2p::{PeerId, identity, multihash::Multihash};
use rand::TryRng as _;

const TITLE: &str = "aether secret key v1";
const CHECKSUM: Domain = Domain::new("aether 2026-11 key file v1");

/// Generates a key from the system's source of randomness.
pub fn generate() -> Result<SecretKey, IdentityError> {
    let mut seed = [0; 32];
    rand::rngs::SysRng.try_fill_bytes(&mut seed).map_err(|_| IdentityError::Entropy)?;
    Ok(SecretKey::from_bytes(seed))
}

/// Reads a key file.
pub fn load(path: &Path) -> Result<SecretKey, IdentityError> {
    let at = || path.to_path_buf();
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(IdentityError::Missing { path: at() });
        }
        Err(source) => return Err(IdentityError::Io { path: at(), source }),
    };
    let io = |source| IdentityError::Io { path: at(), source };
    #[cfg(unix)]
    check_mode(&file, path)?;
    // A key file has 103 bytes, so there is no need to read a much larger file in full.
    let mut text = Vec::new();
    (&mut file).take(1024).read_to_end(&mut text).map_err(io)?;
    parse(&text).ok_or_else(|| {
        if text.starts_with(TITLE.as_bytes()) {
            IdentityError::Torn { path: at() }
        } else {
            IdentityError::Foreign { path: at() }
        }
    })
}

/// Rejects a world-readable key file. Windows has no file modes, so there the file's ACL is set
/// when it is saved.
#[cfg(unix)]
fn check_mode(file: &File, path: &Path) -> Result<(), IdentityError> {
    use std::{fs::Permissions, os::unix::fs::PermissionsExt as _};
    let io = |source| IdentityError::Io { path: path.to_path_buf(), source };
    let mode = file.metadata().map_err(io)?.permissions().mode() & 0o777;
    if mode & 0o007 != 0 {
        return Err(IdentityError::Mode { path: path.to_path_buf(), mode });
    }
    // A volume mount may make all files group-accessible again on every mount, so fix the mode
    // instead of failing.
    if mode & 0o070 != 0 && file.set_permissions(Permissions::from_mode(0o600)).is_ok() {
        let path = path.display();
        tracing::warn!(%path, "key file was accessible to its group: changed its mode to 600");
    }
    Ok(())
}

/// Reads a key file, or creates one with a new key if it is missing.
pub fn load_or_create(path: &Path) -> Result<SecretKey, IdentityError> {
    match load(path) {
        Err(IdentityError::Missing { .. }) => {
            let key = generate()?;
            save(path, &key)?;
            Ok(key)
        }
        result => result,
    }
}

/// Writes a new key file, synced, readable by its owner only. Never replaces a file.
pub fn save(path: &Path, key: &SecretKey) -> Result<(), IdentityError> {
    let io = |source| IdentityError::Io { path: path.to_path_buf(), source };
    files::create_private_dir(files::parent(path)).map_err(io)?;
    match files::write_new(path, render(key).as_bytes(), Readers::Owner) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            Err(IdentityError::Exists { path: path.to_path_buf() })
        }
        result => result.map_err(io),
    }
}

fn render(key: &SecretKey) -> String {
    let body = format!("{TITLE}\n{}\n", HEXLOWER.encode(&key.to_bytes()));
    let checksum = HEXLOWER.encode(&CHECKSUM.hash(body.as_bytes()).as_bytes()[..8]);
    format!("{body}{checksum}\n")
}

fn parse(text: &[u8]) -> Option<SecretKey> {
    let text = std::str::from_utf8(text).ok()?;
    let seed = text.lines().nth(1)?;
    let key = SecretKey::from_bytes(HEXLOWER.decode(seed.as_bytes()).ok()?.try_into().ok()?);
    (render(&key) == text).then_some(key)
}

/// An error loading, generating or saving an identity.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// No such file.
    #[error("key file {} not found; create one with `aether key new`", path.display())]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// The file already exists and was not replaced.
    #[error(
        "{} already exists and was not overwritten; choose another path, or move the file away \
         first",
        path.display()
    )]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// Other users can read the key file.
    #[error(
        "key file {} has mode {mode:03o}, so other users can read it; run `chmod 600 {}`, and \
         create a new key if you don't trust them",
        path.display(), path.display()
    )]
    Mode {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The key file is truncated or corrupt.
    #[error(
        "key file {} is corrupt or was edited; restore it from a backup, or move it away to start \
         with a new identity",
        path.display()
    )]
    Torn {
        /// The file.
        path: PathBuf,
    },
    /// The file is not a key file.
    #[error(
        "{} is not an Aether key file and was not modified; choose another path, or move the file \
         away to generate a new key",
        path.display()
    )]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// An I/O error.
    #[error("failed to access key file {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The system's source of randomness failed.
    #[error("failed to generate a key: the system's random number generator is unavailable")]
    Entropy,
}

/// The protobuf header of an Ed25519 public key (libp2p specification, "Peer Ids and Keys").
const ED25519: [u8; 4] = [0x08, 0x01, 0x12, 0x20];

/// Returns the libp2p peer id of a key.
pub fn peer_id(key: &PublicKey) -> PeerId {
    let mut encoded = ED25519.to_vec();
    encoded.extend_from_slice(key.as_bytes());
    let hash = Multihash::wrap(0, &encoded).expect("36 bytes fit a multihash");
    PeerId::from_multihash(hash).expect("an identity multihash of 36 bytes is a peer id")
}

/// Extracts the key from a peer id. Returns `None` unless it is an Ed25519 key.
pub fn public_key(peer: &PeerId) -> Option<PublicKey> {
    let key = peer.as_ref().digest().strip_prefix(&ED25519)?;
    Some(PublicKey::from_bytes(key.try_into().ok()?))
}

pub(crate) fn keypair(key: &SecretKey) -> identity::Keypair {
    identity::Keypair::ed25519_from_bytes(key.to_bytes())
        .expect("any 32 bytes are a valid Ed25519 seed")
}

#[cfg(test)]
mod tests {
    use std::fs;
    #[cfg(unix)]
    use std::{fs::Permissions, os::unix::fs::PermissionsExt as _};

    use super::*;

    fn folder() -> tempfile::TempDir {
        tempfile::tempdir().unwrap()
    }

    #[test]
    fn a_key_survives_its_file() {
        let folder = folder();
        let path = folder.path().join("deeper/identity.key");
        let key = load_or_create(&path).unwrap();
        assert_eq!(load_or_create(&path).unwrap().to_bytes(), key.to_bytes());
        #[cfg(unix)]
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1, "nothing left behind");
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: file modes")]
    fn a_file_that_others_can_read_is_refused() {
        let folder = folder();
        let path = folder.path().join("identity.key");
        save(&path, &SecretKey::from_bytes([1; 32])).unwrap();
        #[cfg(unix)]
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        let error = load(&path).unwrap_err();
        assert!(matches!(error, IdentityError::Mode { mode: 0o644, .. }));
        assert!(error.to_string().contains("chmod 600"));
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: file modes")]
    fn a_file_that_was_opened_to_a_group_is_closed_again() {
        let folder = folder();
        let path = folder.path().join("identity.key");
        save(&path, &SecretKey::from_bytes([1; 32])).unwrap();
        #[cfg(unix)]
        fs::set_permissions(&path, Permissions::from_mode(0o660)).unwrap();
        assert_eq!(load(&path).unwrap().to_bytes(), [1; 32]);
        #[cfg(unix)]
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn torn_and_foreign_files_are_distinguished_and_kept() {
        let folder = folder();
        let path = folder.path().join("identity.key");
        let whole = render(&SecretKey::from_bytes([1; 32]));
        let write = |bytes: &[u8]| {
            fs::write(&path, bytes).unwrap();
            #[cfg(unix)]
            fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        };
        for cut in TITLE.len()..whole.len() {
            write(&whole.as_bytes()[..cut]);
            assert!(matches!(load_or_create(&path), Err(IdentityError::Torn { .. })), "at {cut}");
        }
        for foreign in ["", "-----BEGIN OPENSSH PRIVATE KEY-----", "\u{0}\u{ff}"] {
            write(foreign.as_bytes());
            assert!(matches!(load_or_create(&path), Err(IdentityError::Foreign { .. })));
            assert_eq!(fs::read(&path).unwrap(), foreign.as_bytes());
        }
        let flipped = whole.replacen("01", "02", 1);
        write(flipped.as_bytes());
        assert!(matches!(load(&path), Err(IdentityError::Torn { .. })));
    }

    #[test]
    fn saving_never_replaces() {
        let folder = folder();
        let path = folder.path().join("identity.key");
        save(&path, &SecretKey::from_bytes([1; 32])).unwrap();
        let again = save(&path, &SecretKey::from_bytes([2; 32]));
        assert!(matches!(again, Err(IdentityError::Exists { .. })));
        assert_eq!(load(&path).unwrap().to_bytes(), [1; 32]);
    }

    #[test]
    fn peer_ids_are_libp2ps() {
        let key = SecretKey::from_bytes([5; 32]);
        assert_eq!(peer_id(&key.public()), keypair(&key).public().to_peer_id());
        assert_eq!(public_key(&peer_id(&key.public())), Some(key.public()));
        let other = PeerId::from_multihash(Multihash::wrap(0x12, &[7; 32]).unwrap()).unwrap();
        assert_eq!(public_key(&other), None);
    }
}
