//! `aether api`: access to this node's HTTP API.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
};

use aether_mesh::{
    access::{Invite, Issuer, PublicKey, Revocation, Role, SecretKey, TokenError, wall_now},
    identity::peer_id,
};
use aether_node_api::client::ClientError;
#[cfg(unix)]
use aether_node_frame::system;
use aether_node_frame::{
    feature::StoredAccess,
    server::tokens::{self, ApiTokens},
    terminal::{Common, Connected, NoNode, Output, Remote, Secret, output, unchanged},
};
use aether_store::files::{self, AtomicFile};
use anyhow::Context as _;
use serde::Serialize;

use super::cli::Api;

/// The file in the data folder that lists the id, role and expiry of each token until it expires.
const ISSUED: &str = "api-tokens";

pub(crate) async fn api(common: &Common, command: Api) -> anyhow::Result<()> {
    match command {
        Api::Token { role, expires } => token(common, role, expires),
        Api::Revoke { what, remote } => revoke(common, &remote, &what).await,
    }
}

fn key(data: &Path) -> anyhow::Result<SecretKey> {
    let key = tokens::signing_key(data);
    key.context("failed to load the node's key, which signs tokens; run this on the node's machine")
}

#[derive(Serialize)]
struct IssuedToken {
    token: String,
    id: String,
    role: String,
    expires: u64,
}

fn token(common: &Common, role: Role, expires: std::time::Duration) -> anyhow::Result<()> {
    let data = common.node_folder()?;
    let key = key(&data)?;
    let now = wall_now();
    let made = tokens::token(&key, role, now, now + expires)?;
    let token = made.to_text();
    let id = peer_id(&made.id()).to_string();
    let expires = made.grant().expires;
    if let Err(error) = record(&data, &format!("{id} {role} {expires}\n")) {
        output::note(&format!(
            "failed to record the token's id in {}: {error}",
            data.join(ISSUED).display()
        ));
    }
    if common.output == Output::Json {
        let role = role.to_string();
        let expires = expires.as_secs();
        return Ok(output::json(&IssuedToken { token, id, role, expires })?);
    }
    output::line(&token)?;
    output::note(&format!(
        "\nKeep this token secret: it grants {role} access to this node's API until {expires}.\n\
         use        AETHER_TOKEN=... aether status --api URL\n\
         \x20          echo 'Authorization: Bearer ...' | curl -H @- URL/v1/status\n\
         revoke     aether api revoke {id}\n"
    ));
    Ok(())
}

/// Returns the id, role and expiry in a line of the list, unless the token has expired.
fn unexpired(line: &str) -> Option<[&str; 3]> {
    let (id, rest) = line.split_once(' ')?;
    let (role, expires) = rest.split_once(' ')?;
    // Times sort like their texts.
    (*expires >= *wall_now().to_string()).then_some([id, role, expires])
}

/// Adds a line to the list, and drops those of expired tokens.
fn record(data: &Path, line: &str) -> io::Result<()> {
    // Other commands may issue tokens at the same time.
    let _lock = files::lock_dir(data)?;
    let path = data.join(ISSUED);
    let issued = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        issued => issued?,
    };
    let kept = issued.split_inclusive('\n').filter(|line| unexpired(line).is_some());
    let mut list = AtomicFile::keeping_permissions(&path)?;
    list.write_all((kept.collect::<String>() + line).as_bytes())?;
    list.commit()?;
    // Root may have written the list, and the node must be able to back it up.
    #[cfg(unix)]
    system::give(&path, &fs::metadata(data)?)?;
    Ok(())
}

/// Lists the recorded tokens that are neither revoked nor expired.
pub fn stored_access(data: &Path) -> anyhow::Result<Vec<StoredAccess>> {
    let tokens = ApiTokens::open(data, key(data)?.public(), wall_now())?;
    let issued = fs::read_to_string(data.join(ISSUED)).unwrap_or_default();
    let valid = issued.lines().filter_map(unexpired).filter_map(|[id, role, expires]| {
        let is_valid = !tokens.is_revoked(&super::commands::key_of(id).ok()?);
        is_valid.then(|| StoredAccess {
            kind: "token",
            what: format!("for the API as {role}, until {expires}"),
            revoke: format!("aether api revoke {id}"),
        })
    });
    Ok(valid.collect())
}

/// Returns the key of a token, given either the whole token or its id.
fn key_of(what: &str, node: PublicKey) -> anyhow::Result<PublicKey> {
    let key = match Invite::parse(what) {
        Ok(token) => {
            anyhow::ensure!(
                token.genesis() == &tokens::genesis(node),
                "this token belongs to another node's API or is a mesh invite; an admin can \
                 revoke an invite with `aether mesh revoke`"
            );
            token.id()
        }
        Err(TokenError::NoToken { .. }) => super::commands::key_of(what)
            .ok()
            .context("expected a token, or a token id as printed by `aether api token`")?,
        Err(error) => return Err(error.into()),
    };
    anyhow::ensure!(key != node, "can't revoke the node's own id: its key signs all tokens");
    Ok(key)
}

#[derive(Serialize)]
struct Revoked {
    revoked: String,
}

async fn revoke(common: &Common, remote: &Remote, what: &Secret) -> anyhow::Result<()> {
    let data = common.node_folder()?;
    let key = key(&data)?;
    let revoked = key_of(&what.0, key.public())?;
    let issuer = Issuer::root(&tokens::genesis(key.public()), key.clone())?;
    let revocation = Revocation::sign(&issuer, revoked, wall_now())?;
    let before = ApiTokens::open(&data, key.public(), wall_now());
    let was_revoked = before.is_ok_and(|tokens| tokens.is_revoked(&revoked));
    if !send_revocation(common, remote, &revocation).await? {
        let file = ApiTokens::open(&data, key.public(), wall_now())?;
        file.revoke(revocation, wall_now())?;
        // Root may have written the list, and the node must be able to read it.
        #[cfg(unix)]
        system::give(&tokens::revocations_file(&data), &fs::metadata(&data)?)?;
    }
    unchanged::note_if(was_revoked, "the token was already revoked");
    let revoked = peer_id(&revoked).to_string();
    // Only warn about an unknown id: the list may lack the folder's oldest tokens.
    let issued = fs::read_to_string(data.join(ISSUED)).unwrap_or_default();
    if Invite::parse(&what.0).is_err() && !issued.lines().any(|line| line.starts_with(&revoked)) {
        output::note(&format!(
            "warning: unknown token id. If it was mistyped, the token still works: compare \
             it with those in {}",
            data.join(ISSUED).display()
        ));
    }
    if common.output == Output::Json {
        return Ok(output::json(&Revoked { revoked })?);
    }
    output::note(&format!("permanently revoked API token {revoked} on this node"));
    Ok(())
}

/// Sends a revocation to the running node. Returns `false` if no node is running.
async fn send_revocation(
    common: &Common,
    remote: &Remote,
    revocation: &Revocation,
) -> anyhow::Result<bool> {
    let node = match Connected::new(common, remote) {
        Ok(node) => node,
        Err(error) if error.is::<NoNode>() => return Ok(false),
        Err(error) => return Err(error),
    };
    match node.client.revoke(&revocation.to_text()).await {
        // The node died and left a stale API file behind.
        Err(ClientError::Unreachable { .. }) if remote.api.is_none() => Ok(false),
        result => node.explain(result).map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use aether_mesh::access::Wall;

    use super::*;

    #[test]
    fn a_new_token_replaces_the_expired_ones_in_the_list() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(ISSUED);
        let line = |id: &str, expires: Wall| format!("{id} admin {expires}\n");
        let later = wall_now() + std::time::Duration::from_secs(3600);
        for (id, expires) in [("old", Wall::from_secs(1)), ("one", later), ("two", later)] {
            record(folder.path(), &line(id, expires)).unwrap();
        }
        assert_eq!(fs::read_to_string(path).unwrap(), line("one", later) + &line("two", later));
    }
}
