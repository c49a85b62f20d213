//! What a node of a closed mesh keeps over restarts: its membership, in a file that its owner alone
//! can read, and revocations, in its store.
//!
//! The file `membership` in the data folder holds the membership's text and a line end. It is
//! replaced at once and whole when the membership is renewed.
//!
//! The store's keyspace `revocations` holds each revocation's bytes by the key that is revoked.
//! They are written without waiting for the disk: what is lost comes again from a neighbour. The
//! keyspace `members` holds whom the node has met, by key, likewise.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use aether_core::{Genesis, PublicKey};
use aether_store::{
    Batch, Durability, Keyspace, Store, Ticket,
    files::{self, Readers},
};

use crate::proto::access::{
    Capability, MAX_MEMBERS, MAX_REVOCATIONS, Member, Members, Membership, Noted, Revocation,
    Revocations, TokenError, Wall,
};

/// Longer than any membership.
const MAX_FILE: u64 = 16 * 1024;

/// Where a node that keeps its data in this folder keeps its membership.
pub fn membership_file(data: &Path) -> PathBuf {
    data.join("membership")
}

/// The membership that a data folder remembers; none if the node was in no closed mesh.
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

/// Replaces the file at once, or leaves it as it was.
pub(crate) fn save(data: &Path, membership: &Membership) -> Result<(), MembershipFileError> {
    let path = membership_file(data);
    let text = format!("{}\n", membership.to_text());
    let result = fs::create_dir_all(data)
        .and_then(|()| files::replace(&path, text.as_bytes(), Readers::Owner));
    result.map_err(|source| MembershipFileError::Io { path, source })
}

/// Why a membership can't be read or kept.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipFileError {
    /// The file can't be read or written.
    #[error("can't read or write the membership {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file isn't a membership.
    #[error(
        "{} is no membership; move it away and join again with an invite", path.display()
    )]
    Torn {
        /// The file.
        path: PathBuf,
        /// Why.
        source: TokenError,
    },
}

/// What the access driver writes.
#[derive(Debug)]
pub(crate) struct Memory {
    store: Store,
    keyspace: Keyspace,
    met: Keyspace,
    data: Option<PathBuf>,
    membership: Membership,
    /// Whether the file is behind, because it couldn't be written.
    is_behind: bool,
    /// Changes of revocations for which the store's queue had no room yet.
    unqueued: Batch,
}

impl Memory {
    /// Writes the membership's file, if it says something else.
    pub(super) fn open(
        store: &Store,
        data: Option<&Path>,
        membership: Membership,
    ) -> Result<Self, super::OpenError> {
        let (keyspace, met) = (store.keyspace("revocations")?, store.keyspace("members")?);
        if let Some(data) = data
            && remembered(data).ok().flatten().as_ref() != Some(&membership)
        {
            save(data, &membership)?;
        }
        let (store, data) = (store.clone(), data.map(Path::to_path_buf));
        Ok(Self {
            store,
            keyspace,
            met,
            data,
            membership,
            is_behind: false,
            unqueued: Batch::new(),
        })
    }

    /// The revocations that are remembered. One that can't be read comes again from a neighbour.
    pub(super) fn revocations(&self, genesis: &Genesis, now: Wall) -> Revocations {
        let mut revocations = Revocations::of(genesis);
        for entry in self.keyspace.prefix(b"").take(MAX_REVOCATIONS) {
            let revocation = entry.ok().and_then(|(_, value)| Revocation::decode(&value).ok());
            match revocation.filter(|revocation| revocation.verify(genesis).is_ok()) {
                Some(revocation) => {
                    if revocations.insert(revocation, now) != Noted::New {
                        tracing::debug!("a revocation that is remembered is over");
                    }
                }
                None => tracing::warn!("forgot a revocation that can't be read"),
            }
        }
        revocations
    }

    /// The members that are remembered.
    pub(super) fn members(&self) -> Members {
        let mut members = Members::default();
        for entry in self.met.prefix(b"").take(MAX_MEMBERS) {
            let member = entry.ok().and_then(|(_, value)| Member::decode(&value).ok());
            if let Some(member) = member {
                members.insert(member);
            }
        }
        members
    }

    pub(super) fn keep_member(&self, member: Option<&Member>, forgotten: Option<&PublicKey>) {
        if member.is_none() && forgotten.is_none() {
            return;
        }
        let mut batch = Batch::new();
        if let Some(forgotten) = forgotten {
            batch.remove(&self.met, forgotten.as_bytes());
        }
        if let Some(member) = member {
            batch.put(&self.met, member.pass.peer.as_bytes(), &member.encode());
        }
        if self.store.try_commit(batch, Durability::Buffered).is_err() {
            tracing::debug!("the store is busy: a member isn't remembered over a restart");
        }
    }

    pub(super) fn keep_revocation(&mut self, revocation: &Revocation) {
        self.unqueued.put(&self.keyspace, revocation.key().as_bytes(), &revocation.encode());
        self.enqueue();
    }

    pub(super) fn forget_revocation(&mut self, key: &PublicKey) {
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

    /// A commit that succeeds once all that was to be kept is on the disk; none if some of it isn't
    /// on its way there.
    pub(super) fn barrier(&mut self) -> Option<Ticket> {
        self.retry();
        if self.is_behind || !self.unqueued.is_empty() {
            return None;
        }
        let mut batch = Batch::new();
        batch.use_reserve();
        self.store.try_commit(batch, Durability::Synced).ok()
    }

    pub(super) fn keep_capability(&mut self, capability: &Capability) {
        self.membership.capability = capability.clone();
        self.is_behind = self.data.is_some();
        self.retry();
    }

    /// Writes what is behind. A few kilobytes, a few times a month.
    pub(super) fn retry(&mut self) {
        self.enqueue();
        let Some(data) = self.data.as_deref().filter(|_| self.is_behind) else { return };
        match save(data, &self.membership) {
            Ok(()) => self.is_behind = false,
            Err(error) => tracing::warn!(%error, "can't keep the membership; trying again"),
        }
    }
}
