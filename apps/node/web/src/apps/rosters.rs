//! Telling a space's members which guests use it through this node.
//!
//! A space that anybody can read gets no roster, unless a page has created or joined it.

use std::{sync::Arc, time::Duration};

use aether_crdt::{Mode, Space};
use aether_node_spaces::rosters::{MAX_GUESTS, Roster, read, rosters};
use tokio::time::timeout;

use super::{AppHost, registry::Apps};

/// How often rosters are checked besides, since invites expire and the node's roles change.
const INTERVAL: Duration = Duration::from_secs(60);

fn own(apps: &Apps, space: &Space) -> Roster {
    let id = space.id().to_string();
    let is_public = matches!(space.genesis().mode(), Mode::Open | Mode::Readable);
    let mut roster = Roster::new();
    for app in apps.served.values() {
        let is_granted = app.grants.iter().any(|grant| grant.id == id);
        if app.spaces.contains_key(&id) || (is_granted && !is_public) {
            for (user, role) in app.users_of(&id) {
                let Some(guest) = user else { continue };
                let highest = roster.entry(guest).or_insert(role);
                *highest = role.max(*highest);
            }
        }
    }
    roster.into_iter().take(MAX_GUESTS).collect()
}

async fn update(host: &AppHost, space: &Space) -> anyhow::Result<()> {
    let roster = host.registry.read(|apps| own(apps, space));
    if roster != read(space, host.node.id()).await {
        let row = roster.into_iter().map(|(guest, role)| (guest, role.to_string())).collect();
        let map = rosters(space);
        map.write_as(map.batch().put(&host.node.id().to_string(), &row)?, None).await?;
    }
    Ok(())
}

pub(super) async fn keep_current(host: Arc<AppHost>) {
    let mut changes = host.registry.changes();
    loop {
        if host.registry.read(|apps| !apps.served.is_empty() || !apps.removed.is_empty()) {
            let spaces = host.resources.spaces.list().await.unwrap_or_default();
            host.learn_own_id(&spaces).await;
            for space in spaces {
                // A node that only reads can't name its guests.
                let hinted = host.write_hints(&space).await.and(host.state_own_id(&space).await);
                if let Err(error) = update(&host, &space).await.and(hinted) {
                    tracing::debug!(space = %space.id(), %error, "failed to name its users");
                }
            }
        }
        let _ = timeout(INTERVAL, changes.changed()).await;
    }
}
