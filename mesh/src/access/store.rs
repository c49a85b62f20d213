//! Persistent state of a node in a closed mesh: its membership, in a file that only the owner can
//! read, and revocations, in the store.
//!
//! The file `membership` in the data folder holds the membership token and a newline. It is
//! replaced atomically on renewal.
//!
//! The keyspace `revocations` maps each revoked key to its encoded revocation. The driver doesn't
//! wait for the disk, since neighbours resend lost revocations. Likewise, the keyspace `members`
//! holds the members seen so far, by key.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use aether_core::{Genesis, PublicKey};
use aether_store::{
    Batch, Durability, Keyspace, Store, Ticket,
    files::{self, Readers},
};

use super::proto::{
    Capability, InsertOutcome, MAX_MEMBERS, MAX_REVOCATIONS, Member, Members, Membership,
    Revocation, Revocations, TokenError, Wall,
};

/// Read limit for the membership file; larger than any membership.
const MAX_FILE: u64 = 16 * 1024;

/// Returns the path of the membership file in a data folder.
pub fn membership_file(data: &Path) -> PathBuf {
    data.join("membership")
}

/// Loads the membership from a data folder; `None` if the node never joined a closed mesh.
pub fn remembered(data: &Path) -> Result<Option<Membership>, MembershipFileError> {
    let path = membership_file(data);
    let io = |source| MembershipFileError::Io { path: path.clone(), source };
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io(error)),
    };
    let mut text = String::new();
    file.take(MAX_FILE).read_to_string(&mut text).map_err(io)?;
    let membership = Membership::parse(&text);
    membership.map(Some).map_err(|source| MembershipFileError::Torn { path: path.clone(), source })
}

/// Replaces the membership file atomically.
pub(crate) fn save(data: &Path, membership: &Membership) -> Result<(), MembershipFileError> {
    let path = membership_file(data);
    let text = format!("{}\n", membership.to_text());
    let result = files::create_private_dir(data)
        .and_then(|()| files::replace(&path, text.as_bytes(), Readers::Owner));
    result.map_err(|source| MembershipFileError::Io { path, source })
}

/// An error reading or writing the membership file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipFileError {
    /// The file can't be read or written.
    #[error("failed to read or write membership file {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The file doesn't contain a valid membership.
    #[error(
        "invalid membership file {}; move it away and join again with an invite", path.display()
    )]
    Torn {
        /// The file.
        path: PathBuf,
        /// The parse error.
        source: TokenError,
    },
}

/// Persistent storage of the access driver.
#[derive(Debug)]
pub(crate) struct AccessStore {
    store: Store,
    keyspace: Keyspace,
    members: Keyspace,
    data: Option<PathBuf>,
    membership: Membership,
    /// Whether the membership file is out of date because a write failed.
    is_dirty: bool,
    /// Revocation changes that didn't fit in the store's queue yet.
    unqueued: Batch,
}

impl AccessStore {
    /// Opens the keyspaces and rewrites the membership file if it differs.
    pub(super) fn open(
        store: &Store,
        data: Option<&Path>,
        membership: Membership,
    ) -> Result<Self, super::OpenError> {
        let (keyspace, members) = (store.keyspace("revocations")?, store.keyspace("members")?);
        if let Some(data) = data
            && remembered(data).ok().flatten().as_ref() != Some(&membership)
        {
            save(data, &membership)?;
        }
        let (store, data) = (store.clone(), data.map(Path::to_path_buf));
        Ok(Self {
            store,
            keyspace,
            members,
            data,
            membership,
            is_dirty: false,
            unqueued: Batch::new(),
        })
    }

    /// Loads the stored revocations. Unreadable ones are skipped; neighbours resend them.
    pub(super) fn revocations(&self, genesis: &Genesis, now: Wall) -> Revocations {
        let mut revocations = Revocations::of(genesis);
        for entry in self.keyspace.prefix(b"").take(MAX_REVOCATIONS) {
            let revocation = entry.ok().and_then(|(_, value)| Revocation::decode(&value).ok());
            match revocation.filter(|revocation| revocation.verify(genesis).is_ok()) {
                Some(revocation) => {
                    if revocations.insert(revocation, now) != InsertOutcome::New {
                        tracing::debug!("skipped a stored revocation that no longer applies");
                    }
                }
                None => tracing::warn!("ignored an unreadable stored revocation"),
            }
        }
        revocations
    }

    /// Loads the stored members.
    pub(super) fn members(&self) -> Members {
        let mut members = Members::default();
        for entry in self.members.prefix(b"").take(MAX_MEMBERS) {
            let member = entry.ok().and_then(|(_, value)| Member::decode(&value).ok());
            if let Some(member) = member {
                members.insert(member);
            }
        }
        members
    }

    pub(super) fn save_member(&self, member: Option<&Member>, forgotten: Option<&PublicKey>) {
        if member.is_none() && forgotten.is_none() {
            return;
        }
        let mut batch = Batch::new();
        if let Some(forgotten) = forgotten {
            batch.remove(&self.members, forgotten.as_bytes());
        }
        if let Some(member) = member {
            batch.put(&self.members, member.pass.peer.as_bytes(), &member.encode());
        }
        if self.store.try_commit(batch, Durability::Buffered).is_err() {
            tracing::debug!("store is busy: member record not saved, and will be lost on restart");
        }
    }

    pub(super) fn save_revocation(&mut self, revocation: &Revocation) {
        self.unqueued.put(&self.keyspace, revocation.key().as_bytes(), &revocation.encode());
        self.enqueue();
    }

    pub(super) fn remove_revocation(&mut self, key: &PublicKey) {
        self.unqueued.remove(&self.keyspace, key.as_bytes());
        self.enqueue();
    }

    fn enqueue(&mut self) {
        if !self.unqueued.is_empty() {
            let mut batch = std::mem::take(&mut self.unqueued);
            batch.use_reserve().wait_for_room();
            self.unqueued =
                self.store.try_commit(batch, Durability::Synced).err().unwrap_or_default();
        }
    }

    /// Returns a ticket that resolves once all earlier writes are durable, or `None` if some of
    /// them couldn't be queued or written.
    pub(super) fn barrier(&mut self) -> Option<Ticket> {
        self.retry();
        if self.is_dirty || !self.unqueued.is_empty() {
            return None;
        }
        let mut batch = Batch::new();
        batch.use_reserve();
        self.store.try_commit(batch, Durability::Synced).ok()
    }

    pub(super) fn save_capability(&mut self, capability: &Capability) {
        self.membership.capability = capability.clone();
        self.is_dirty = self.data.is_some();
        self.retry();
    }

    /// Retries outstanding writes. These are rare and small: a few kilobytes, a few times a month.
    pub(super) fn retry(&mut self) {
        self.enqueue();
        let Some(data) = self.data.as_deref().filter(|_| self.is_dirty) else { return };
        match save(data, &self.membership) {
            Ok(()) => self.is_dirty = false,
            Err(error) => tracing::warn!(%error, "failed to save the membership; retrying"),
        }
    }
}
