//! The folder `people`, which exists once a node has a person or an invite. Everything here blocks.
//!
//! | name | content |
//! |---|---|
//! | `KEY.person` | a [`Profile`], and the ids of the spaces that were opened for it |
//! | `invites` | for each: the hash of its secret (32), space (32), role (1), expiry (8), 0 if it is open, 1 if claimed or 2 if used, and by whom (32); an open one has the hash of the space's removals there, or zeros. A standing invite has 3, or 4 once it has ended, and zeros |
//! | `marker` | the identity of the store's marker when `invites` was last written (32) |
//!
//! A file starts with its version, 1, and ends with BLAKE3, context `aether 2027-01 people file
//! v1`, of what is in between. It is replaced atomically.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io, iter,
    path::{Path, PathBuf},
};

use aether_core::{
    Domain, Hash, PublicKey,
    wire::{Reader, Writer},
};
use aether_store::files::{self, Readers};

use super::proto::Profile;
use crate::log::proto::{id::SpaceId, space::Role, time::Wall};

const CHECK: Domain = Domain::new("aether 2027-01 people file v1");
const INVITES: &str = "invites";
const MARKER: &str = "marker";
/// The state of a standing invite that hasn't ended.
const STANDING: u8 = 3;

/// A person whose device or keeper this node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) profile: Profile,
    /// Each space is opened once, so that one that is closed or deleted here stays so.
    pub(super) joined: BTreeSet<SpaceId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoredInvite {
    pub(super) space: SpaceId,
    pub(super) role: Role,
    pub(super) expires: Wall,
    /// The node that has presented it. That is stored before the grant, and `is_used` after it.
    pub(super) claimant: Option<PublicKey>,
    pub(super) is_used: bool,
    /// Whether it admits any number of nodes. It has no claimant, and `is_used` once it has ended.
    pub(super) is_standing: bool,
    /// The hash of the removals that this node knew when it made the invite. A stored invite may
    /// have none, and a claim takes its place on the disk.
    pub(super) removals: Option<Hash>,
}

impl StoredInvite {
    /// Whether the invite stays valid in a copy of the data folder. An unclaimed one-time invite
    /// doesn't, since it may have been used or revoked after the copy was made.
    pub(super) const fn survives_copy(&self) -> bool {
        self.is_standing || self.claimant.is_some()
    }
}

/// The invites, by the hashes of their secrets.
pub(super) type Invites = BTreeMap<Hash, StoredInvite>;

#[derive(Clone, Debug)]
pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn in_data(data: &Path) -> Self {
        Self(data.join("people"))
    }

    /// Reads the people, and names the files that can't be read.
    pub(super) fn people(&self) -> (Vec<Known>, Vec<PathBuf>) {
        let mut people = Vec::new();
        let mut damaged = Vec::new();
        let paths = fs::read_dir(&self.0).into_iter().flatten().flatten().map(|file| file.path());
        for path in paths.filter(|path| path.extension().is_some_and(|end| end == "person")) {
            match read(&path).and_then(|bytes| decode_person(&bytes)) {
                Some(known) => people.push(known),
                None => damaged.push(path),
            }
        }
        (people, damaged)
    }

    pub(super) fn path_of(&self, person: &PublicKey) -> PathBuf {
        self.0.join(format!("{person}.person"))
    }

    pub(super) fn put_person(&self, known: &Known) -> io::Result<()> {
        let mut bytes = known.profile.encode();
        bytes.extend(known.joined.iter().flat_map(|space| space.as_hash().as_bytes()));
        self.write(&self.path_of(&known.profile.card.person()), &bytes)
    }

    pub(super) fn delete_person(&self, person: &PublicKey) -> io::Result<()> {
        fs::remove_file(self.path_of(person))?;
        files::sync_dir(&self.0)
    }

    /// Reads the invites. If the file is damaged, none is valid.
    pub(super) fn invites(&self) -> Invites {
        let bytes = read(&self.0.join(INVITES)).unwrap_or_default();
        let mut reader = Reader::new(&bytes);
        iter::from_fn(|| read_invite(&mut reader)).collect()
    }

    /// Reads the invites that the store with this marker may honour.
    pub(super) fn invites_at(&self, marker: &Hash) -> Invites {
        let mut invites = self.invites();
        if read(&self.0.join(MARKER)).is_some_and(|known| known != marker.as_bytes()) {
            invites.retain(|_, invite| invite.survives_copy());
        }
        invites
    }

    /// Records for which store the invites were written.
    pub(super) fn put_marker(&self, marker: &Hash) -> io::Result<()> {
        let path = self.0.join(MARKER);
        if read(&path).is_some_and(|known| known == marker.as_bytes()) {
            return Ok(());
        }
        self.write(&path, marker.as_bytes())
    }

    pub(super) fn put_invites(&self, invites: &Invites) -> io::Result<()> {
        let mut writer = Writer::default();
        for (hash, invite) in invites {
            writer.array(hash.as_bytes()).array(invite.space.as_hash().as_bytes());
            writer.u8(invite.role.to_byte().expect("nobody is invited as an owner"));
            writer.u64(invite.expires.as_millis());
            let state =
                if invite.is_standing { STANDING } else { invite.claimant.is_some().into() };
            writer.u8(state + u8::from(invite.is_used));
            let claimant = invite.claimant.map(|key| *key.as_bytes());
            let removals = invite.removals.map(|hash| *hash.as_bytes());
            writer.array(&claimant.or(removals).unwrap_or_default());
        }
        self.write(&self.0.join(INVITES), &writer.finish())
    }

    fn write(&self, path: &Path, body: &[u8]) -> io::Result<()> {
        if !self.0.exists() {
            files::create_private_dir(&self.0)?;
            files::sync_dir(files::parent(&self.0))?;
        }
        files::replace(path, &[&[1], body, CHECK.hash(body).as_ref()].concat(), Readers::Owner)
    }
}

fn read(path: &Path) -> Option<Vec<u8>> {
    let bytes = fs::read(path).ok()?;
    let (body, check) = bytes.strip_prefix(&[1])?.split_last_chunk()?;
    (CHECK.hash(body).as_bytes() == check).then(|| body.to_vec())
}

fn read_space(reader: &mut Reader<'_>) -> Option<SpaceId> {
    Some(SpaceId::from_hash(Hash::from_bytes(reader.array().ok()?)))
}

fn decode_person(bytes: &[u8]) -> Option<Known> {
    let mut reader = Reader::new(bytes);
    let profile = Profile::read(&mut reader)?;
    Some(Known { profile, joined: iter::from_fn(|| read_space(&mut reader)).collect() })
}

fn read_invite(reader: &mut Reader<'_>) -> Option<(Hash, StoredInvite)> {
    let hash = Hash::from_bytes(reader.array().ok()?);
    let space = read_space(reader)?;
    let role = Role::from_byte(reader.u8().ok()?)?;
    let expires = Wall::from_millis(reader.u64().ok()?);
    let state = reader.u8().ok()?;
    let last = reader.array().ok()?;
    let is_standing = state >= STANDING;
    let is_used = if is_standing { state > STANDING } else { state > 1 };
    let claimant = (state > 0 && !is_standing).then(|| PublicKey::from_bytes(last));
    let removals = (state == 0 && last != [0; 32]).then(|| Hash::from_bytes(last));
    Some((hash, StoredInvite { space, role, expires, claimant, is_used, is_standing, removals }))
}
