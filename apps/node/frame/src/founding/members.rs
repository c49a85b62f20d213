//! The keys of a cluster's nodes.

use std::path::Path;

use aether_core::{Domain, Hash, PublicKey};
use aether_mesh::identity::{self, IdentityError};
use anyhow::ensure;

pub use crate::settings::cluster::node_key;
pub(super) use crate::settings::cluster::{given_key, public_key};
use crate::settings::{Sources, cluster::ClusterSettings};

const FINGERPRINT: Domain = Domain::new("aether 2026-12 cluster fingerprint v1");
const PROOF: Domain = Domain::new("aether 2026-12 cluster caller v1");

/// Proves that a caller knows the secret. Callers are authenticated, so no other node can use it.
pub(super) fn proof(secret: &[u8; 32], caller: &PublicKey) -> Hash {
    PROOF.hasher().update(secret).update(caller.as_bytes()).finish()
}

/// Returns a few digits by which two secrets can be told apart in a message.
pub(super) fn fingerprint(secret: &[u8; 32]) -> String {
    data_encoding::HEXLOWER.encode(&FINGERPRINT.hash(secret).as_bytes()[..4])
}

/// Writes the key file of a named node, or checks the one that exists.
pub fn prepare_key(settings: &Sources, file: &Path) -> anyhow::Result<()> {
    let cluster: ClusterSettings = settings.section()?;
    let Some(secret) = cluster.first_secret() else { return Ok(()) };
    let Some(name) = &cluster.node else {
        if file.exists() || cluster.members.iter().all(|member| given_key(member).is_some()) {
            return Ok(());
        }
        let why = "this node needs a name: pass --name with its entry in cluster.members";
        return Err(settings.invalid("cluster.node", why).into());
    };
    let key = node_key(&secret, name);
    match identity::save(file, &key) {
        Err(IdentityError::Exists { .. }) => {
            let stored = identity::load(file)?.public();
            ensure!(
                stored == key.public(),
                "{} is not the key of node {name:?} with this cluster.secret: check both; if you \
                 are changing the secret, set cluster.first_secret to the one that the cluster \
                 began with; if the secret or the name was wrong at the first start, empty the \
                 data folder; to keep a key from `aether key new`, unset cluster.node and list {} \
                 in cluster.members",
                file.display(),
                identity::peer_id(&stored)
            );
            Ok(())
        }
        saved => Ok(saved?),
    }
}
