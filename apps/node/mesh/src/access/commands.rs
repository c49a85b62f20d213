//! `aether mesh`: private and closed meshes.

mod admission;
mod members;
pub(crate) mod private;
mod revocation;

use std::path::{Path, PathBuf};

use aether_mesh::{
    access::{
        Capability, Genesis, Membership, Pass, PublicKey, Revocations, membership_file, remembered,
        wall_now,
    },
    identity::{peer_id, public_key},
};
use aether_node_api::{
    access::Roll,
    client::{ApiFile, Client, ClientError},
    node::{Peer, Status},
};
use aether_node_frame::{
    terminal::{Common, Connected, Output, Remote, output, unchanged},
    typed,
};
use anyhow::Context as _;
use serde::Serialize;

use super::{
    admin::Admin,
    cli::{AdminFolder, Mesh},
};

pub(crate) async fn mesh(common: &Common, command: Mesh) -> anyhow::Result<()> {
    match command {
        Mesh::New { name, admin, also, spare } => new(common, &admin, spare, &name, &also),
        Mesh::Invite { admin, granted, expires, seed, from, remote } => {
            if from.is_none() && !admin.is_meant(common)? {
                private::refuse_limits(&granted, expires, &seed)?;
                return private::invite(common, &remote).await;
            }
            let until = wall_now() + expires;
            match from {
                Some(from) => admission::narrow(common, &granted, until, &from),
                None => admission::invite(common, &admin, &granted, until, seed).await,
            }
        }
        Mesh::Close { force, remote } => private::close(common, &remote, force).await,
        Mesh::Rekey { remote } => private::rekey(common, &remote).await,
        Mesh::Admit { peer, admin, granted } => {
            admission::admit(common, &admin, &granted, &peer).await
        }
        Mesh::Accept { membership, remote } => accept(common, &remote, &membership).await,
        Mesh::Revoke { what, admin, print, unknown, remote } => {
            let flags = revocation::RevokeFlags { print, unknown };
            revocation::revoke(common, &remote, &admin, &what, flags).await
        }
        Mesh::Members { all, remote } => members::members(common, &remote, all).await,
        Mesh::Show { admin } => show(common, &admin).await,
    }
}

impl AdminFolder {
    fn path(&self, common: &Common) -> anyhow::Result<PathBuf> {
        Ok(match &self.folder {
            Some(folder) => folder.clone(),
            None => common.data_folder()?.join("admin"),
        })
    }

    /// Whether the command is about a closed mesh.
    fn is_meant(&self, common: &Common) -> anyhow::Result<bool> {
        let is_member = membership_file(&common.data_folder()?).exists();
        Ok(self.folder.is_some() || self.path(common)?.exists() || is_member)
    }

    fn open(&self, common: &Common) -> anyhow::Result<Admin> {
        Admin::open(&self.path(common)?, &common.data_folder()?)
    }
}

/// Parses a user-supplied peer id into its public key.
pub(crate) fn key_of(peer: &str) -> anyhow::Result<PublicKey> {
    let peer = typed::peer(peer).map_err(|why| anyhow::anyhow!("invalid peer id: {why}"))?;
    let key = public_key(&peer);
    key.with_context(|| "invalid peer id: expected 12D3KooW..., as printed by `aether key show`")
}

/// A running node's view of its mesh.
struct Node {
    status: Status,
    peers: Vec<Peer>,
    roll: Roll,
}

impl Node {
    async fn fetch(client: &Client) -> Result<Self, ClientError> {
        let status = client.status().await?;
        let peers = client.peers().await?;
        let roll = client.roll().await?;
        Ok(Self { status, peers, roll })
    }

    /// Queries the local node, if one is running and belongs to this mesh.
    async fn local(common: &Common, genesis: &Genesis) -> Option<Self> {
        let data = common.data_folder().ok()?;
        let file = ApiFile::read(&data).ok().flatten()?;
        let node = Self::fetch(&file.client_in(&data).ok()?).await.ok()?;
        (node.status.mesh.id == genesis.mesh_id().to_string()).then_some(node)
    }

    /// Returns the time at which a key was revoked, if it was.
    fn revoked(&self, key: &PublicKey) -> Option<u64> {
        let id = peer_id(key);
        self.roll.revoked.iter().find(|revoked| revoked.id == id).map(|revoked| revoked.at)
    }
}

#[derive(Serialize)]
struct CreatedMesh {
    name: String,
    mesh: String,
    admin: String,
    folder: PathBuf,
    spare: PathBuf,
}

fn new(
    common: &Common,
    admin: &AdminFolder,
    spare: Option<PathBuf>,
    name: &str,
    also: &[String],
) -> anyhow::Result<()> {
    let folder = admin.path(common)?;
    let spare = spare.unwrap_or_else(|| spare_folder(&folder));
    let also = also.iter().map(|peer| key_of(peer)).collect::<anyhow::Result<Vec<_>>>()?;
    let founded = Admin::found(&folder, &spare, name, &also)?;
    let mesh = founded.genesis.mesh_id().to_string();
    if common.output == Output::Json {
        let admin = peer_id(&founded.key.public()).to_string();
        return Ok(output::json(&CreatedMesh {
            name: name.to_owned(),
            mesh,
            admin,
            folder,
            spare,
        })?);
    }
    output::line(&mesh)?;
    output::note(&format!(
        "\ncreated mesh {}; the admin key is in {}\n\
         Anyone with that key controls membership: keep it secret.\n\n\
         A spare admin key is in {}\n\
         Move that folder off this machine now, to a safe place. If the first key is lost or \
         stolen,\nuse the spare key. If you lose both, the mesh can't be recovered.\n\n\
         next       aether run --admin {}    run a node that renews memberships\n\
         \x20          aether mesh invite          print an invite for a new member\n",
        output::sanitize(name),
        folder.display(),
        spare.display(),
        folder.display(),
    ));
    Ok(())
}

/// Returns the default spare folder: `admin-spare` next to `admin`.
fn spare_folder(folder: &Path) -> PathBuf {
    let mut name = folder.file_name().unwrap_or("admin".as_ref()).to_owned();
    name.push("-spare");
    folder.with_file_name(name)
}

async fn accept(common: &Common, remote: &Remote, membership: &str) -> anyhow::Result<()> {
    let given = Membership::parse(membership)?;
    let node = Connected::new(common, remote)?;
    let data = common.data_folder().ok().filter(|_| remote.api.is_none());
    let held = data.and_then(|data| remembered(&data).ok()?);
    node.explain(node.client.accept(membership).await)?;
    unchanged::note_if(
        held.is_some_and(|held| held.capability == given.capability),
        "the node already had this membership",
    );
    output::note("accepted: the node now uses this membership");
    Ok(())
}

#[derive(Serialize)]
struct MeshInfo {
    name: String,
    mesh: String,
    admins: Vec<String>,
    /// Whether the admin key is available locally.
    admin: bool,
    role: Option<String>,
    expires: Option<u64>,
    trouble: Option<String>,
    /// The running node's warning that its membership is at risk.
    warning: Option<String>,
}

async fn show(common: &Common, admin: &AdminFolder) -> anyhow::Result<()> {
    let data = common.data_folder()?;
    let founded = Admin::genesis(&admin.path(common)?);
    let membership = remembered(&data)?;
    let genesis = membership.as_ref().map(|own| own.genesis.clone()).or(founded.clone());
    let genesis = genesis.with_context(|| {
        format!(
            "{} contains no membership or admin key of a closed mesh; `aether status` shows a \
             private or open one; join a closed mesh with `aether run --invite TOKEN`, or create \
             one with `aether mesh new NAME`",
            data.display()
        )
    })?;
    let verified = membership.map(|own| verify(&own.capability, &genesis));
    let (pass, trouble) = match verified {
        None => (None, None),
        Some(Ok(pass)) => (Some(pass), None),
        Some(Err(refusal)) => (None, Some(refusal)),
    };
    // Only the running node knows about revocations.
    let node = Node::local(common, &genesis).await;
    let warning = node.and_then(|node| node.status.access?.warning);
    let info = MeshInfo {
        name: genesis.name().to_owned(),
        mesh: genesis.mesh_id().to_string(),
        admins: genesis.admins().iter().map(|key| peer_id(key).to_string()).collect(),
        admin: founded.is_some_and(|founded| founded == genesis),
        role: pass.map(|pass| pass.role.to_string()),
        expires: pass.map(|pass| pass.expires.as_secs()),
        trouble,
        warning,
    };
    if common.output == Output::Json {
        return Ok(output::json(&info)?);
    }
    let mut table = output::table(&["MESH", &output::sanitize(&info.name)]);
    let own = match (pass, &info.trouble) {
        (Some(pass), _) => format!("{} until {}", pass.role, pass.expires),
        (None, Some(trouble)) => trouble.clone(),
        (None, None) => "-".to_owned(),
    };
    for (name, value) in [
        ("id", info.mesh),
        ("admins", info.admins.join("\n")),
        ("key here", if info.admin { "yes" } else { "no" }.to_owned()),
        ("this node", own),
    ] {
        table.add_row([name.to_owned(), value]);
    }
    if let Some(warning) = info.warning {
        table.add_row(["warning".to_owned(), output::sanitize(&warning)]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn verify(capability: &Capability, genesis: &Genesis) -> Result<Pass, String> {
    let verified = capability.verify(genesis, wall_now(), &Revocations::default());
    verified.map_err(|refusal| refusal.to_string())
}
