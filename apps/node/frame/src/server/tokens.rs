//! API tokens.
//!
//! API tokens reuse the access control of closed meshes. A node's API is modelled as a closed mesh
//! with one member: its [`genesis`] has a fixed name, and the [`signing_key`] as its only admin. A
//! token is an invite to that mesh. No node actually runs that mesh, so a token grants access to no
//! real mesh, and stays valid whichever mesh the node is in.
//!
//! Revocations are stored one per line in the file `api-revocations` in the data folder. The file
//! is replaced whole under a folder lock, so both the node and a command can write it. Expired
//! revocations are dropped and the rest are bounded in number, which bounds the file.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, OnceLock, PoisonError, RwLock},
    time::SystemTime,
};

use aether_mesh::{
    access::{
        ChainError, Genesis, Invite, Issuer, PublicKey, Refusal, Revocation, RevocationError,
        Revocations, Role, SecretKey, TokenError, Wall,
    },
    identity::{self, IdentityError},
};
use aether_store::files::{self, Readers};

/// The mesh name in the genesis of API tokens. It is the same on all nodes; only the admin key
/// differs.
const NAME: &str = "aether interface";

/// Read limit for the file, larger than a full set of revocations.
const MAX_FILE: u64 = 2 * 1024 * 1024;

/// Returns the genesis of a node's API tokens.
pub fn genesis(node: PublicKey) -> Genesis {
    Genesis::closed(NAME, [node]).expect("the node's key is valid and the name is within the limit")
}

/// The key that signs tokens in place of the node's own, if the data folder has it.
const SEPARATE_KEY: &str = "api-tokens.key";

/// Makes a random key sign the tokens of a node whose own key is no secret.
pub fn create_separate_key(data: &Path) -> Result<(), IdentityError> {
    identity::load_or_create(&data.join(SEPARATE_KEY)).map(drop)
}

/// Loads the key that signs a node's tokens. Anyone who can read it controls the API.
pub fn signing_key(data: &Path) -> Result<SecretKey, IdentityError> {
    match identity::load(&data.join(SEPARATE_KEY)) {
        Err(IdentityError::Missing { .. }) => identity::load(&data.join("identity.key")),
        loaded => loaded,
    }
}

/// Returns the path of the revocations file.
pub fn revocations_file(data: &Path) -> PathBuf {
    data.join("api-revocations")
}

/// What the check of a request's token found.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Whether the client runs under the node's own account, and so needs no token.
    pub is_own_account: bool,
    /// The key of the token, valid or not. `None` if there is none, or the node asks for none.
    pub key: Option<PublicKey>,
    /// Whether the token is an invite to a mesh, or anything else that this node didn't issue.
    pub is_invite: bool,
    /// The token's role, if it is valid.
    pub has: Option<Role>,
    /// The route, such as `/v1/stores/{store}`.
    pub route: Arc<str>,
    /// The role that the route requires.
    pub needs: Role,
    pub is_refused: bool,
}

/// A request's extension by which outer middleware learns its [`Caller`], even if the request ends
/// without a response.
pub type CallerSlot = Arc<OnceLock<Caller>>;

/// An error issuing a token.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    #[error(transparent)]
    Broken(#[from] ChainError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Issues an API token for the node with this key.
pub fn token(key: &SecretKey, role: Role, now: Wall, expires: Wall) -> Result<Invite, IssueError> {
    let issuer = Issuer::root(&genesis(key.public()), key.clone())?;
    // API tokens are never renewed, so the renewal term is irrelevant.
    let term = expires.since(now);
    Ok(Invite::new(&issuer, identity::generate()?, role, now, expires, term, Vec::new())?)
}

/// An error revoking a token or loading the revocations.
#[derive(Debug, thiserror::Error)]
pub enum RevokeError {
    #[error("failed to read or write {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "malformed revocation on line {line} of {}: move the file away, then revoke the tokens \
         again with `aether api revoke`",
        path.display()
    )]
    Line { path: PathBuf, line: usize, source: TokenError },
    #[error("invalid revocation on line {line} of {}", path.display())]
    Invalid { path: PathBuf, line: usize, source: RevocationError },
    #[error(
        "too many revoked tokens: {count}; to invalidate all tokens, stop the node and move \
         identity.key away, which gives the node a new identity"
    )]
    Full { count: usize },
    #[error("the revocation has expired")]
    Expired,
}

/// The verifier of a node's API tokens, with their revocations.
#[derive(Debug)]
pub struct ApiTokens {
    genesis: Genesis,
    data: PathBuf,
    revoked: RwLock<Revocations>,
    /// The file's length and modification time when it was last read.
    stamp: Mutex<Option<(u64, SystemTime)>>,
}

impl ApiTokens {
    /// Loads the revocations from the data folder.
    pub fn open(data: &Path, node: PublicKey, now: Wall) -> Result<Self, RevokeError> {
        let genesis = genesis(node);
        let data = data.to_path_buf();
        let tokens = Self { genesis, data, revoked: RwLock::default(), stamp: Mutex::default() };
        tokens.reload(now)?;
        Ok(tokens)
    }

    /// Returns the genesis of the tokens.
    pub const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Verifies a token against this genesis and returns its role. Checks at most about ten
    /// signatures, at 60 µs each.
    pub fn role(&self, token: &Invite, now: Wall) -> Result<Role, Refusal> {
        if token.genesis() != &self.genesis {
            return Err(Refusal::OtherMesh);
        }
        // Reload first, because a CLI command that can't reach the node writes revocations to the
        // file directly.
        if let Err(error) = self.reload(now) {
            tracing::error!(%error, "failed to reload revocations: revoked tokens may be accepted");
        }
        // Joining needs a peer's key. There is no peer here, so use the token's own key.
        let joined = token.join(token.id(), now)?;
        let revoked = self.revoked.read().unwrap_or_else(PoisonError::into_inner);
        Ok(joined.capability.verify(&self.genesis, now, &revoked)?.role)
    }

    /// Whether the token with this key was revoked, as of the last load.
    pub fn is_revoked(&self, token: &PublicKey) -> bool {
        self.revoked
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .any(|one| one.key() == *token)
    }

    /// Reloads the revocations if the file has changed.
    fn reload(&self, now: Wall) -> Result<(), RevokeError> {
        let mut stamp = self.stamp.lock().unwrap_or_else(PoisonError::into_inner);
        let path = revocations_file(&self.data);
        let found = match fs::metadata(&path).and_then(|file| Ok((file.len(), file.modified()?))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            found => Some(found.map_err(|source| RevokeError::Io { path, source })?),
        };
        if found != *stamp {
            self.set_revoked(self.read(now)?);
            *stamp = found;
        }
        Ok(())
    }

    /// Applies and persists a token revocation, which the caller must have verified.
    pub fn revoke(&self, revocation: Revocation, now: Wall) -> Result<(), RevokeError> {
        use aether_mesh::proto::access::InsertOutcome;
        let path = revocations_file(&self.data);
        let failed = |source| RevokeError::Io { path: path.clone(), source };
        let _lock = files::lock_dir(&self.data).map_err(failed)?;
        let mut revoked = self.read(now)?;
        match revoked.insert(revocation, now) {
            InsertOutcome::New => self.write(&revoked).map_err(failed)?,
            InsertOutcome::Known => {}
            InsertOutcome::Over => return Err(RevokeError::Expired),
            InsertOutcome::Full => return Err(RevokeError::Full { count: revoked.len() }),
        }
        self.set_revoked(revoked);
        Ok(())
    }

    fn set_revoked(&self, revoked: Revocations) {
        *self.revoked.write().unwrap_or_else(PoisonError::into_inner) = revoked;
    }

    fn read(&self, now: Wall) -> Result<Revocations, RevokeError> {
        let path = revocations_file(&self.data);
        let mut revoked = Revocations::default();
        let mut text = String::new();
        let read = File::open(&path).and_then(|file| file.take(MAX_FILE).read_to_string(&mut text));
        match read {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(revoked),
            Err(source) => return Err(RevokeError::Io { path, source }),
            Ok(_) => {}
        }
        for (number, line) in text.lines().enumerate() {
            let path = path.clone();
            let line_number = number + 1;
            let revocation = Revocation::parse(line).map_err(|source| RevokeError::Line {
                path,
                line: line_number,
                source,
            })?;
            match revocation.verify(&self.genesis) {
                Ok(()) => drop(revoked.insert(revocation, now)),
                // This revocation was made under the node's previous key, whose tokens are invalid
                // anyway.
                Err(RevocationError::OtherMesh) => {}
                Err(source) => {
                    let path = revocations_file(&self.data);
                    return Err(RevokeError::Invalid { path, line: line_number, source });
                }
            }
        }
        Ok(revoked)
    }

    fn write(&self, revoked: &Revocations) -> io::Result<()> {
        let text: String = revoked.iter().map(|one| format!("{}\n", one.to_text())).collect();
        files::replace(&revocations_file(&self.data), text.as_bytes(), Readers::Default)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW: Wall = Wall::from_secs(1_800_000_000);
    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn key(byte: u8) -> SecretKey {
        SecretKey::from_bytes([byte; 32])
    }

    fn opened(data: &Path) -> ApiTokens {
        ApiTokens::open(data, key(1).public(), NOW).unwrap()
    }

    fn revocation(of: PublicKey) -> Revocation {
        let issuer = Issuer::root(&genesis(key(1).public()), key(1)).unwrap();
        Revocation::sign(&issuer, of, NOW).unwrap()
    }

    #[test]
    fn a_token_is_good_at_its_own_interface_in_its_role_and_time() {
        let data = tempfile::tempdir().unwrap();
        let here = opened(data.path());
        for role in Role::ALL {
            let one = token(&key(1), role, NOW, NOW + DAY).unwrap();
            let one = Invite::parse(&one.to_text()).unwrap();
            assert_eq!(here.role(&one, NOW).unwrap(), role);
            assert!(matches!(here.role(&one, NOW + 2 * DAY), Err(Refusal::Expired { .. })));
            assert!(matches!(here.role(&one, NOW - DAY), Err(Refusal::NotYet { .. })));
        }
        let other = token(&key(2), Role::Admin, NOW, NOW + DAY).unwrap();
        assert_eq!(here.role(&other, NOW), Err(Refusal::OtherMesh));
        // An attenuated token can be derived from a token, and is invalidated with it.
        let one = token(&key(1), Role::Writer, NOW, NOW + DAY).unwrap();
        let narrow = one.attenuate(key(9), Role::Reader, NOW, NOW + DAY, DAY).unwrap();
        assert_eq!(here.role(&narrow, NOW).unwrap(), Role::Reader);
        here.revoke(revocation(one.id()), NOW).unwrap();
        assert!(matches!(here.role(&narrow, NOW), Err(Refusal::Revoked { .. })));
        assert!(token(&key(1), Role::Reader, NOW, NOW).is_err());
        assert!(token(&key(1), Role::Reader, NOW, NOW + 367 * DAY).is_err());
    }

    #[test]
    fn revocations_are_kept_once_and_shared_by_the_file() {
        let data = tempfile::tempdir().unwrap();
        let node = opened(data.path());
        let command = opened(data.path());
        let [one, two] = [1, 2].map(|_| token(&key(1), Role::Reader, NOW, NOW + DAY).unwrap());
        command.revoke(revocation(one.id()), NOW).unwrap();
        node.revoke(revocation(two.id()), NOW).unwrap();
        node.revoke(revocation(two.id()), NOW).unwrap();
        assert!(node.role(&one, NOW).is_err(), "a revocation by another process applies");
        for tokens in [&node, &command, &opened(data.path())] {
            assert!(tokens.role(&one, NOW).is_err() && tokens.role(&two, NOW).is_err());
        }
        let text = fs::read_to_string(revocations_file(data.path())).unwrap();
        assert_eq!(text.lines().count(), 2);
        assert_eq!(fs::read_dir(data.path()).unwrap().count(), 1, "nothing is left behind");
        // After the node's key has changed, revocations made under the old key are ignored.
        let renewed = ApiTokens::open(data.path(), key(2).public(), NOW).unwrap();
        assert!(renewed.revoked.read().unwrap().is_empty());
    }

    #[test]
    fn a_file_that_is_not_whole_is_no_empty_one() {
        let data = tempfile::tempdir().unwrap();
        let one = token(&key(1), Role::Reader, NOW, NOW + DAY).unwrap();
        opened(data.path()).revoke(revocation(one.id()), NOW).unwrap();
        let path = revocations_file(data.path());
        let text = fs::read_to_string(&path).unwrap();
        for wrong in [format!("{text}{}", &text[..40]), "x\n".to_owned(), "\n".to_owned()] {
            fs::write(&path, wrong).unwrap();
            let error = ApiTokens::open(data.path(), key(1).public(), NOW).unwrap_err();
            assert!(matches!(error, RevokeError::Line { .. }), "{error}");
            assert!(error.to_string().contains("aether api revoke"), "{error}");
        }
    }

    #[test]
    fn what_is_held_is_bounded_and_what_is_over_goes() {
        let data = tempfile::tempdir().unwrap();
        let here = opened(data.path());
        let issuer = Issuer::root(&genesis(key(1).public()), key(1)).unwrap();
        let most = aether_mesh::proto::access::MAX_REVOCATIONS;
        let mut revoked = Revocations::default();
        for number in 0..most as u64 {
            let mut bytes = [7; 32];
            bytes[..8].copy_from_slice(&number.to_be_bytes());
            let key = PublicKey::from_bytes(bytes);
            revoked.insert(Revocation::sign(&issuer, key, NOW).unwrap(), NOW);
        }
        here.write(&revoked).unwrap();
        assert!(fs::metadata(revocations_file(data.path())).unwrap().len() < MAX_FILE);
        let one = revocation(key(3).public());
        let error = here.revoke(one.clone(), NOW).unwrap_err();
        assert!(matches!(error, RevokeError::Full { count } if count == most), "{error}");
        let later = NOW + 1000 * DAY;
        assert!(matches!(here.revoke(one, later), Err(RevokeError::Expired)));
        let one = Revocation::sign(&issuer, key(3).public(), later).unwrap();
        here.revoke(one, later).unwrap();
        assert_eq!(fs::read_to_string(revocations_file(data.path())).unwrap().lines().count(), 1);
    }
}
