//! `aether mesh`: closed meshes.

mod letting;
mod members;
mod revoking;

use std::path::{Path, PathBuf};

use aether_mesh::{
    PeerId,
    access::{Capability, Genesis, Membership, Pass, PublicKey, Revocations, remembered, wall_now},
    identity::{peer_id, public_key},
};
use anyhow::Context as _;
use serde::Serialize;

use super::Connected;
use crate::{
    admin::Admin,
    api::{Peer, Roll, Status},
    cli::{AdminFolder, Common, Mesh, Output, Remote},
    client::{ApiFile, Client},
    output,
};

pub(crate) async fn mesh(common: &Common, command: Mesh) -> anyhow::Result<()> {
    match command {
        Mesh::New { name, admin, also, spare } => new(common, &admin, spare, &name, &also),
        Mesh::Invite { admin, granted, expires, seed, from } => {
            let until = wall_now() + expires;
            match from {
                Some(from) => letting::narrow(common, &granted, until, &from),
                None => letting::invite(common, &admin, &granted, until, seed).await,
            }
        }
        Mesh::Admit { peer, admin, granted } => {
            letting::admit(common, &admin, &granted, &peer).await
        }
        Mesh::Accept { membership, remote } => accept(common, &remote, &membership).await,
        Mesh::Revoke { what, admin, print, unknown, remote } => {
            let how = revoking::How { print, unknown };
            revoking::revoke(common, &remote, &admin, &what, how).await
        }
        Mesh::Members { all, remote } => members::members(common, &remote, all).await,
        Mesh::Show { admin } => show(common, &admin).await,
    }
}

impl AdminFolder {
    fn path(&self, common: &Common) -> anyhow::Result<PathBuf> {
        Ok(match &self.folder {
            Some(folder) => folder.clone(),
            None => common.settings()?.settings.data.join("admin"),
        })
    }

    fn open(&self, common: &Common) -> anyhow::Result<Admin> {
        Admin::open(&self.path(common)?, &common.settings()?.settings.data)
    }
}

/// The key of a peer id that a person gave.
pub(crate) fn key_of(peer: &str) -> anyhow::Result<PublicKey> {
    let peer: Option<PeerId> = peer.trim().parse().ok();
    let key = peer.as_ref().and_then(public_key);
    key.with_context(|| "this is no peer id such as 12D3KooW...; see `aether key show`")
}

/// What a running node knows of its mesh.
struct Node {
    status: Status,
    peers: Vec<Peer>,
    roll: Roll,
}

impl Node {
    async fn ask(client: &Client) -> Result<Self, crate::client::ClientError> {
        let (status, peers) = (client.status().await?, client.peers().await?);
        // One of an earlier release keeps no roll.
        let roll = client.roll().await.unwrap_or_default();
        Ok(Self { status, peers, roll })
    }

    /// The node that runs here, if it is of this mesh.
    async fn here(common: &Common, genesis: &Genesis) -> Option<Self> {
        let data = common.settings().ok()?.settings.data;
        let file = ApiFile::read(&data).ok().flatten()?;
        let node = Self::ask(&file.client().ok()?).await.ok()?;
        (node.status.mesh.id == genesis.mesh_id().to_string()).then_some(node)
    }

    /// When a key was revoked, if it was.
    fn revoked(&self, key: &PublicKey) -> Option<u64> {
        let id = peer_id(key);
        self.roll.revoked.iter().find(|revoked| revoked.id == id).map(|revoked| revoked.at)
    }
}

#[derive(Serialize)]
struct Founded {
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
    let spare = spare.unwrap_or_else(|| beside(&folder));
    let also = also.iter().map(|peer| key_of(peer)).collect::<anyhow::Result<Vec<_>>>()?;
    let founded = Admin::found(&folder, &spare, name, &also)?;
    let mesh = founded.genesis.mesh_id().to_string();
    if common.output == Output::Json {
        let admin = peer_id(&founded.key.public()).to_string();
        return Ok(output::json(&Founded { name: name.to_owned(), mesh, admin, folder, spare })?);
    }
    output::line(&mesh)?;
    output::note(&format!(
        "\nfounded {}; its admin's key is in {}\n\
         Whoever has that key decides who is in: keep it to yourself.\n\n\
         A spare admin's key is in {}\n\
         Move that folder off this machine now, to a safe place. If the first key is lost or \
         stolen,\nthe mesh goes on with the spare one; if you lose both, it ends.\n\n\
         next       aether run --admin {}    a node that renews members\n\
         \x20          aether mesh invite          a token for each who is to join\n",
        output::plain(name),
        folder.display(),
        spare.display(),
        folder.display(),
    ));
    Ok(())
}

/// `admin-spare` beside `admin`.
fn beside(folder: &Path) -> PathBuf {
    let mut name = folder.file_name().unwrap_or("admin".as_ref()).to_owned();
    name.push("-spare");
    folder.with_file_name(name)
}

async fn accept(common: &Common, remote: &Remote, membership: &str) -> anyhow::Result<()> {
    Membership::parse(membership)?;
    let node = Connected::new(common, remote)?;
    node.explain(node.client.accept(membership).await)?;
    output::note("accepted: the node shows this membership from now on");
    Ok(())
}

#[derive(Serialize)]
struct Shown {
    name: String,
    mesh: String,
    admins: Vec<String>,
    /// Whether the admin's key is here.
    admin: bool,
    role: Option<String>,
    expires: Option<u64>,
    trouble: Option<String>,
    /// What threatens the membership, as the running node says.
    warning: Option<String>,
}

async fn show(common: &Common, admin: &AdminFolder) -> anyhow::Result<()> {
    let data = common.settings()?.settings.data;
    let founded = Admin::genesis(&admin.path(common)?);
    let membership = remembered(&data)?;
    let genesis = membership.as_ref().map(|own| own.genesis.clone()).or(founded.clone());
    let genesis = genesis.with_context(|| {
        format!(
            "{} holds no membership and no admin's key; join with `aether run --invite TOKEN`, or \
             found a mesh with `aether mesh new NAME`",
            data.display()
        )
    })?;
    let verified = membership.map(|own| verify(&own.capability, &genesis));
    let (pass, trouble) = match verified {
        None => (None, None),
        Some(Ok(pass)) => (Some(pass), None),
        Some(Err(refusal)) => (None, Some(refusal)),
    };
    // What was revoked, the running node knows.
    let node = Node::here(common, &genesis).await;
    let warning = node.and_then(|node| node.status.access?.warning);
    let shown = Shown {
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
        return Ok(output::json(&shown)?);
    }
    let mut table = output::table(&["MESH", &output::plain(&shown.name)]);
    let own = match (pass, &shown.trouble) {
        (Some(pass), _) => format!("{} until {}", pass.role, pass.expires),
        (None, Some(trouble)) => trouble.clone(),
        (None, None) => "-".to_owned(),
    };
    for (name, value) in [
        ("id", shown.mesh),
        ("admins", shown.admins.join("\n")),
        ("key here", if shown.admin { "yes" } else { "no" }.to_owned()),
        ("this node", own),
    ] {
        table.add_row([name.to_owned(), value]);
    }
    if let Some(warning) = shown.warning {
        table.add_row(["warning".to_owned(), output::plain(&warning)]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn verify(capability: &Capability, genesis: &Genesis) -> Result<Pass, String> {
    let verified = capability.verify(genesis, wall_now(), &Revocations::default());
    verified.map_err(|refusal| refusal.to_string())
}
