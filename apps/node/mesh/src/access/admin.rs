//! The admin folder: a closed mesh's admin key and genesis, and an audit log of admissions and
//! revocations.
//!
//! | file | holds |
//! |---|---|
//! | `admin.key` | the admin's secret key, owner-only; its holder controls membership |
//! | `genesis` | the mesh's genesis as text; not secret |
//! | `record` | everything signed with the key, one line each; not secret |
//!
//! A running node doesn't need the folder, so it can be stored elsewhere and offline. Founding a
//! mesh creates two folders, each with its own key: a primary and a spare.
//!
//! Each line of the audit log starts with a keyword: `invite` or `member`, followed by the admitted
//! id, the role and the expiry; or `revocation`, followed by the revocation's text.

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
use aether_node_frame::terminal::output;
use aether_store::files::{self, Readers};
use anyhow::Context as _;

use super::commands::key_of;

/// An open admin folder.
pub struct Admin {
    pub genesis: Genesis,
    pub key: SecretKey,
    folder: PathBuf,
}

/// A record of one use of the admin key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditEntry {
    /// An invite, by its id.
    Invite(PublicKey, Role, Wall),
    /// A membership.
    Member(PublicKey, Role, Wall),
    Revocation(Revocation),
}

impl AuditEntry {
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

    /// Returns `None` for a truncated line, or one written by a later release.
    fn parse(line: &str) -> Option<Self> {
        let (what, rest) = line.split_once(' ')?;
        if what == "revocation" {
            return Revocation::parse(rest).ok().map(Self::Revocation);
        }
        let [peer, role, until] = rest.split(' ').collect::<Vec<_>>().try_into().ok()?;
        let key = key_of(peer).ok()?;
        let role = role.parse().ok()?;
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

    /// Founds a mesh with a primary and a spare admin key. Never overwrites an existing mesh.
    pub fn found(
        folder: &Path,
        spare: &Path,
        name: &str,
        also: &[PublicKey],
    ) -> anyhow::Result<Self> {
        for folder in [folder, spare] {
            let genesis_file = Self::genesis_file(folder);
            anyhow::ensure!(
                !genesis_file.exists(),
                "{} already exists: the folder belongs to an existing mesh; choose another folder \
                 with --admin",
                genesis_file.display()
            );
        }
        let key = load_or_create_key(folder)?;
        let spare_key = load_or_create_key(spare)?;
        anyhow::ensure!(
            key.public() != spare_key.public(),
            "the spare key must be in a different folder than the admin key"
        );
        let admins = also.iter().copied().chain([key.public(), spare_key.public()]);
        let genesis = Genesis::closed(name, admins).map_err(|error| match error {
            GenesisError::Admins => {
                anyhow::anyhow!("too many admins: the limit is 64, including the spare key")
            }
            error => error.into(),
        })?;
        write_genesis(spare, &genesis)?;
        // Write both or neither, so that the command can be retried.
        write_genesis(folder, &genesis).inspect_err(|_| {
            let _ = fs::remove_file(Self::genesis_file(spare));
        })?;
        Ok(Self { genesis, key, folder: folder.to_owned() })
    }

    /// Opens an admin folder. If the folder holds only a key, the genesis is copied from the node's
    /// data folder `data`. This is the case for additional admins that were named when the mesh was
    /// created.
    pub fn open(folder: &Path, data: &Path) -> anyhow::Result<Self> {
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
                "no mesh found in {}; create one with `aether mesh new NAME`, or select the admin \
                 folder with --admin",
                folder.display()
            )
        })?;
        let genesis = parse_genesis(&text).with_context(|| format!("{}", file.display()))?;
        let key = identity::load(&Self::key_file(folder))?;
        Ok(Self { genesis, key, folder: folder.to_owned() })
    }

    /// Returns the recorded uses of the key, oldest first.
    pub fn audit_log(&self) -> Vec<AuditEntry> {
        let text = fs::read_to_string(Self::record_file(&self.folder)).unwrap_or_default();
        text.lines().filter_map(AuditEntry::parse).collect()
    }

    /// Records a use of the key. An unwritable folder only causes a warning.
    pub fn log(&self, signed: &AuditEntry) {
        let path = Self::record_file(&self.folder);
        let write = || -> io::Result<()> {
            if let Err(error) = files::create_private(&path)
                && error.kind() != io::ErrorKind::AlreadyExists
            {
                return Err(error);
            }
            let mut file = OpenOptions::new().append(true).open(&path)?;
            // The leading newline separates this line from a truncated previous line.
            file.write_all(format!("\n{}\n", signed.line()).as_bytes())?;
            file.sync_all()
        };
        if let Err(error) = write() {
            output::note(&format!(
                "failed to append to the admin record {}: {error}",
                path.display()
            ));
        }
    }

    /// Reads only the genesis, if there is one.
    pub fn genesis(folder: &Path) -> Option<Genesis> {
        parse_genesis(&fs::read_to_string(Self::genesis_file(folder)).ok()?).ok()
    }

    pub(crate) fn issuer(&self) -> anyhow::Result<Issuer> {
        Ok(Issuer::root(&self.genesis, self.key.clone())?)
    }
}

/// Loads the folder's key, or generates one. A key may already exist if it was created manually, or
/// if creating the mesh was interrupted.
fn load_or_create_key(folder: &Path) -> anyhow::Result<SecretKey> {
    let made = files::create_private_dir(folder);
    made.with_context(|| format!("failed to create the folder {}", folder.display()))?;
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
    #[cfg(unix)]
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_mesh_is_founded_once_and_its_keys_are_their_owners() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("admin");
        let spare = home.path().join("spare");
        let founded = Admin::found(&folder, &spare, "m", &[]).unwrap();
        for folder in [&folder, &spare] {
            #[cfg(unix)]
            assert_eq!(fs::metadata(Admin::key_file(folder)).unwrap().mode() & 0o777, 0o600);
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
        let key = admin.key.public();
        let until = Wall::from_secs(1_800_000_000);
        let revocation = Revocation::sign(&admin.issuer().unwrap(), key, until).unwrap();
        let signed = [
            AuditEntry::Invite(key, Role::Writer, until),
            AuditEntry::Member(key, Role::Reader, until),
            AuditEntry::Revocation(revocation),
        ];
        for signed in &signed {
            admin.log(signed);
            let mut file =
                OpenOptions::new().append(true).open(Admin::record_file(&admin.folder)).unwrap();
            file.write_all(b"revocation aether_revo").unwrap();
        }
        assert_eq!(admin.audit_log(), signed);
    }
}
