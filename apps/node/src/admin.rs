//! An admin's folder: what founds a closed mesh, and whoever is in it.
//!
//! | file | holds |
//! |---|---|
//! | `admin.key` | the admin's secret key, for its owner only; whoever has it decides who is in |
//! | `genesis` | the mesh's genesis as text; no secret |
//! | `record` | what was signed with the key, a line each; no secret |
//!
//! The folder isn't needed where a node runs: it may be kept elsewhere, and offline. A mesh that is
//! founded has two, each with a key of its own: one to use, and a spare one.
//!
//! A line of the record begins with a word: `invite` and `member`, each with the id that was let
//! in, the role and until when; and `revocation`, with its text.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use aether_mesh::{
    access::{
        Genesis, GenesisError, Issuer, PublicKey, Revocation, Role, SecretKey, Wall, genesis_text,
        parse_genesis, remembered,
    },
    identity::{self, peer_id},
};
use aether_store::files::{self, Readers};
use anyhow::Context as _;

use crate::{commands::mesh::key_of, output};

/// What an admin holds.
pub(crate) struct Admin {
    pub(crate) genesis: Genesis,
    pub(crate) key: SecretKey,
    folder: PathBuf,
}

/// What an admin's key was used for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Signed {
    /// An invite, by its id.
    Invite(PublicKey, Role, Wall),
    /// A membership.
    Member(PublicKey, Role, Wall),
    Revocation(Revocation),
}

impl Signed {
    fn line(&self) -> String {
        let granted = |what, key: &PublicKey, role: &Role, until: &Wall| {
            format!("{what} {} {role} {}", peer_id(key), until.as_secs())
        };
        match self {
            Self::Invite(key, role, until) => granted("invite", key, role, until),
            Self::Member(key, role, until) => granted("member", key, role, until),
            Self::Revocation(revocation) => format!("revocation {}", revocation.to_text()),
        }
    }

    /// `None` for what a later release wrote, or was torn.
    fn parse(line: &str) -> Option<Self> {
        let (what, rest) = line.split_once(' ')?;
        if what == "revocation" {
            return Revocation::parse(rest).ok().map(Self::Revocation);
        }
        let [peer, role, until] = rest.split(' ').collect::<Vec<_>>().try_into().ok()?;
        let (key, role) = (key_of(peer).ok()?, role.parse().ok()?);
        let until = Wall::from_secs(until.parse().ok()?);
        match what {
            "invite" => Some(Self::Invite(key, role, until)),
            "member" => Some(Self::Member(key, role, until)),
            _ => None,
        }
    }
}

impl Admin {
    fn key_file(folder: &Path) -> PathBuf {
        folder.join("admin.key")
    }

    fn genesis_file(folder: &Path) -> PathBuf {
        folder.join("genesis")
    }

    fn record_file(folder: &Path) -> PathBuf {
        folder.join("record")
    }

    /// Founds a mesh that a spare key can admit to, too. Never replaces one.
    pub(crate) fn found(
        folder: &Path,
        spare: &Path,
        name: &str,
        also: &[PublicKey],
    ) -> anyhow::Result<Self> {
        for folder in [folder, spare] {
            let genesis_file = Self::genesis_file(folder);
            anyhow::ensure!(
                !genesis_file.exists(),
                "{} exists: a mesh was founded there; choose another folder with --admin",
                genesis_file.display()
            );
        }
        let (key, spare_key) = (key_in(folder)?, key_in(spare)?);
        anyhow::ensure!(
            key.public() != spare_key.public(),
            "the spare key needs a folder of its own"
        );
        let admins = also.iter().copied().chain([key.public(), spare_key.public()]);
        let genesis = Genesis::closed(name, admins).map_err(|error| match error {
            GenesisError::Admins => {
                anyhow::anyhow!("a mesh has at most 64 admins, the spare key's among them")
            }
            error => error.into(),
        })?;
        write_genesis(spare, &genesis)?;
        // Both or none, so that the command can be repeated.
        write_genesis(folder, &genesis).inspect_err(|_| {
            let _ = fs::remove_file(Self::genesis_file(spare));
        })?;
        Ok(Self { genesis, key, folder: folder.to_owned() })
    }

    /// Reads what was founded. Where only the key is, as with an admin who was named at the
    /// founding, the genesis is that of the node which keeps its data in `data`.
    pub(crate) fn open(folder: &Path, data: &Path) -> anyhow::Result<Self> {
        let file = Self::genesis_file(folder);
        if !file.exists()
            && let Ok(key) = identity::load(&Self::key_file(folder))
            && let Some(own) = remembered(data)?
            && own.genesis.admins().contains(&key.public())
        {
            write_genesis(folder, &own.genesis)?;
        }
        let text = fs::read_to_string(&file).with_context(|| {
            format!(
                "no mesh was founded in {}; do so with `aether mesh new NAME`, or point to the \
                 folder with --admin",
                folder.display()
            )
        })?;
        let genesis = parse_genesis(&text).with_context(|| format!("{}", file.display()))?;
        let key = identity::load(&Self::key_file(folder))?;
        Ok(Self { genesis, key, folder: folder.to_owned() })
    }

    /// What the key was used for, oldest first, as far as it is recorded.
    pub(crate) fn record(&self) -> Vec<Signed> {
        let text = fs::read_to_string(Self::record_file(&self.folder)).unwrap_or_default();
        text.lines().filter_map(Signed::parse).collect()
    }

    /// Records what the key is used for. A folder that can't be written to is no reason to stop.
    pub(crate) fn note(&self, signed: &Signed) {
        let path = Self::record_file(&self.folder);
        let write = || -> io::Result<()> {
            if let Err(error) = files::create_private(&path)
                && error.kind() != io::ErrorKind::AlreadyExists
            {
                return Err(error);
            }
            let mut file = OpenOptions::new().append(true).open(&path)?;
            // After a torn line this one is whole all the same.
            file.write_all(format!("\n{}\n", signed.line()).as_bytes())?;
            file.sync_all()
        };
        if let Err(error) = write() {
            output::note(&format!("can't record this in {}: {error}", path.display()));
        }
    }

    /// The genesis alone, if there is one.
    pub(crate) fn genesis(folder: &Path) -> Option<Genesis> {
        parse_genesis(&fs::read_to_string(Self::genesis_file(folder)).ok()?).ok()
    }

    pub(crate) fn issuer(&self) -> anyhow::Result<Issuer> {
        Ok(Issuer::root(&self.genesis, self.key.clone())?)
    }
}

/// The key in this folder: one that was made by hand, or by a founding that broke off, or else a
/// new one.
fn key_in(folder: &Path) -> anyhow::Result<SecretKey> {
    let made = files::create_private_dir(folder);
    made.with_context(|| format!("can't make the folder {}", folder.display()))?;
    let file = Admin::key_file(folder);
    match identity::load(&file) {
        Err(identity::IdentityError::Missing { .. }) => {
            let key = identity::generate()?;
            identity::save(&file, &key)?;
            Ok(key)
        }
        loaded => Ok(loaded?),
    }
}

fn write_genesis(folder: &Path, genesis: &Genesis) -> anyhow::Result<()> {
    let file = Admin::genesis_file(folder);
    let text = format!("{}\n", genesis_text(genesis));
    let written = files::write_new(&file, text.as_bytes(), Readers::Default);
    written.with_context(|| format!("can't write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_mesh_is_founded_once_and_its_keys_are_their_owners() {
        let home = tempfile::tempdir().unwrap();
        let (folder, spare) = (home.path().join("admin"), home.path().join("spare"));
        let founded = Admin::found(&folder, &spare, "m", &[]).unwrap();
        for folder in [&folder, &spare] {
            let mode = fs::metadata(Admin::key_file(folder)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
            let read = Admin::open(folder, home.path()).unwrap();
            assert_eq!(read.genesis, founded.genesis);
            assert!(read.issuer().unwrap().is_root());
        }
        let read = Admin::open(&folder, home.path()).unwrap();
        assert_eq!(read.key.to_bytes(), founded.key.to_bytes());
        for other in [&folder, &home.path().join("other")] {
            let again = Admin::found(other, &spare, "m", &[]).map(|_| ()).unwrap_err().to_string();
            assert!(again.contains("exists") && again.contains("--admin"), "{again}");
        }
        let none = Admin::open(&home.path().join("none"), home.path());
        let none = none.map(|_| ()).unwrap_err().to_string();
        assert!(none.contains("aether mesh new"), "{none}");
    }

    #[test]
    fn what_was_signed_is_recorded_and_torn_lines_are_skipped() {
        let home = tempfile::tempdir().unwrap();
        let admin = Admin::found(&home.path().join("a"), &home.path().join("b"), "m", &[]).unwrap();
        let (key, until) = (admin.key.public(), Wall::from_secs(1_800_000_000));
        let revocation = Revocation::sign(&admin.issuer().unwrap(), key, until).unwrap();
        let signed = [
            Signed::Invite(key, Role::Writer, until),
            Signed::Member(key, Role::Reader, until),
            Signed::Revocation(revocation),
        ];
        for signed in &signed {
            admin.note(signed);
            let mut file =
                OpenOptions::new().append(true).open(Admin::record_file(&admin.folder)).unwrap();
            file.write_all(b"revocation aether_revo").unwrap();
        }
        assert_eq!(admin.record(), signed);
    }
}
