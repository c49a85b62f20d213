//! Selection of credentials for a closed mesh, from the builder and the data folder.

use std::time::Duration;

use aether_core::{Genesis, Mode, PublicKey, SecretKey};

use crate::{
    access::{
        Credentials, EnterError,
        proto::{ChainError, Invite, Issuer, Membership, Refusal, Revocations, Role, Wall},
        remembered, wall_now,
    },
    config::{Config, DEFAULT_MESH},
    identity::peer_id,
};

/// Validity period of the membership that an admin node issues to itself and renews.
const OWN_TERM: Duration = Duration::from_secs(30 * 24 * 3600);

/// The builder's options for joining a closed mesh.
#[derive(Clone, Debug, Default)]
pub(crate) struct JoinOptions {
    pub(crate) invite: Option<Invite>,
    pub(crate) membership: Option<Membership>,
    pub(crate) admin: Option<SecretKey>,
}

/// Selects the node's credentials and updates the configured mesh and seeds to match. Returns
/// `None` in an open mesh.
///
/// A valid membership is preferred to an invite, so a node can be restarted with the same invite.
/// Among valid memberships, the one that lasts longest is preferred. The last resort is a
/// membership that has expired or, by the local clock, is not yet valid.
pub(crate) fn select_credentials(
    config: &mut Config,
    options: JoinOptions,
    key: &SecretKey,
) -> Result<Option<Credentials>, EnterError> {
    let stored = match &config.data {
        Some(data) => remembered(data)?,
        None => None,
    };
    choose_mesh(config, &options, stored.as_ref())?;
    let name = || config.genesis.name().to_owned();
    if config.genesis.mode() != Mode::Closed {
        return match config.preset.needs_closed() || options.admin.is_some() {
            true => Err(EnterError::Open { mesh: name() }),
            false => Ok(None),
        };
    }
    let now = wall_now();
    let root =
        options.admin.clone().map(|admin| Issuer::root(&config.genesis, admin)).transpose()?;
    let candidates: Vec<Membership> =
        stored.into_iter().chain(options.membership.clone()).collect();
    let least = if root.is_some() { Role::Admin } else { Role::Reader };
    let skew = config.access.clock_skew;
    let lapsed = lapsed(&candidates, &config.genesis, &key.public(), now);
    let best = best(candidates, least, skew, &config.genesis, &key.public(), now);
    let membership = match (best, &options.invite, &root) {
        (Some(Ok(membership)), invite, _) => {
            warn_unused_invite(invite.as_ref(), &membership, &key.public());
            membership
        }
        (_, _, Some(root)) => self_issue(root, key.public(), now, skew)?,
        (_, Some(invite), None) => match (invite.join(key.public(), now), lapsed) {
            (Err(_), Some(lapsed)) => lapsed,
            (joined, _) => joined?,
        },
        (Some(Err(refusal)), None, None) => lapsed.ok_or(refusal)?,
        (None, None, None) => return Err(EnterError::NoMember { mesh: name() }),
    };
    let addresses = options.invite.iter().flat_map(|invite| invite.addresses());
    let seeds = addresses.chain(&membership.addresses).filter_map(|address| address.parse().ok());
    for seed in seeds {
        if !config.seeds.contains(&seed) {
            config.seeds.push(seed);
        }
    }
    Ok(Some(Credentials { membership, root }))
}

/// Selects the configured mesh. If none is configured, selects the mesh of the supplied or stored
/// credentials.
fn choose_mesh(
    config: &mut Config,
    options: &JoinOptions,
    stored: Option<&Membership>,
) -> Result<(), EnterError> {
    let invite = options.invite.as_ref().map(|invite| ("the invite", invite.genesis()));
    let membership = options.membership.as_ref().map(|own| ("the membership", &own.genesis));
    let stored = stored.map(|own| ("the data folder", &own.genesis));
    for (what, genesis) in [invite, membership, stored].into_iter().flatten() {
        // If the credentials are for a closed mesh with the configured name, select that closed
        // mesh.
        let is_named_so = [DEFAULT_MESH, genesis.name()].contains(&config.genesis.name());
        if config.genesis.mode() == Mode::Open && is_named_so {
            config.genesis = genesis.clone();
        } else if config.genesis != *genesis {
            let (found, named) = (genesis.name().to_owned(), config.genesis.name().to_owned());
            return Err(EnterError::OtherMesh { what, found, named });
        }
    }
    Ok(())
}

/// Finds an invalid membership that may yet become valid, because an admin node renews it on
/// contact or because the local clock is corrected after startup.
fn lapsed(
    memberships: &[Membership],
    genesis: &Genesis,
    key: &PublicKey,
    now: Wall,
) -> Option<Membership> {
    let is_renewable = |membership: &&Membership| {
        let capability = &membership.capability;
        let may_hold = now < capability.expires() || capability.is_renewable(now);
        may_hold && capability.verify_signed(key, genesis).is_ok()
    };
    let latest = |membership: &&Membership| membership.capability.expires();
    memberships.iter().filter(is_renewable).max_by_key(latest).cloned()
}

/// Warns if the invite grants a different role than the membership, which takes precedence.
fn warn_unused_invite(invite: Option<&Invite>, membership: &Membership, key: &PublicKey) {
    // Don't warn about an expired invite, which is just left over in the settings.
    let invite = invite.filter(|invite| wall_now() < invite.grant().expires);
    let Some(role) = invite.map(|invite| invite.grant().role) else { return };
    let Some(own) = membership.capability.grants().last().map(|grant| grant.role) else { return };
    if role != own {
        let peer = peer_id(key);
        tracing::warn!(
            "this node is already a member with role {own}, so the invite for role {role} is \
             ignored; to change the role, have an admin run `aether mesh admit {peer} --role \
             {role}`, then pass the printed token to `aether mesh accept TOKEN` on this node"
        );
    }
}

/// Returns the longest-lasting valid membership whose role is at least `least`. If there is none,
/// returns the reason why the last one was rejected.
fn best(
    memberships: Vec<Membership>,
    least: Role,
    skew: Duration,
    genesis: &Genesis,
    key: &PublicKey,
    now: Wall,
) -> Option<Result<Membership, Refusal>> {
    let none = Revocations::default();
    let (mut refused, mut good) = (None, Vec::new());
    for membership in memberships {
        match membership.capability.verify_within(skew, key, genesis, now, &none) {
            Ok(pass) if pass.role < least => {}
            Ok(pass) => good.push(((!pass.provisional, pass.expires), membership)),
            Err(refusal) => refused = Some(Err(refusal)),
        }
    }
    let best = good.into_iter().max_by_key(|(rank, _)| *rank);
    best.map(|(_, membership)| Ok(membership)).or(refused)
}

fn self_issue(
    root: &Issuer,
    key: PublicKey,
    now: Wall,
    skew: Duration,
) -> Result<Membership, ChainError> {
    // Backdated, so that peers with slower clocks accept it immediately.
    let capability = root.admit(key, Role::Admin, now - skew, OWN_TERM, None)?;
    Ok(Membership { genesis: root.genesis().clone(), capability, addresses: Vec::new() })
}
