//! The spaces and groups behind grants: finding them, offering them in a ticket, and joining them.

use std::collections::BTreeMap;

use aether_crdt::{OpenError, Role, Spaces, Ticket, proto::id::SpaceId};
use aether_node_api::{
    apps::{AppGrant, AppResource},
    problem::Problem,
};
use aether_node_chains::groups::{Groups, group_problem};
use aether_node_spaces::spaces::routes::open_problem;

use super::{
    grants::Target,
    link::Series,
    ticket::{self, Offer},
};

pub(super) struct Resources {
    pub(super) spaces: Spaces,
    pub(super) groups: Groups,
}

impl Resources {
    /// Returns the id to grant: of what a ticket offers, or else of the node's own of that name.
    pub(super) async fn resolve(
        &self,
        target: &Target,
        offer: Option<&Offer>,
    ) -> Result<String, Problem> {
        match target.kind {
            AppResource::Space => self.space(&target.name, offer).await.map_err(open_problem),
            AppResource::Ledger | AppResource::Chain => self.group(target, offer).await,
            _ => Ok(target.name.clone()),
        }
    }

    /// Returns the name of the space with an id, if the node has it.
    pub(super) async fn space_name(&self, id: &str) -> Option<String> {
        let space = self.spaces.get(id).await.ok()?;
        (space.id().to_string() == id).then(|| space.name().to_owned())
    }

    async fn space(&self, name: &str, offer: Option<&Offer>) -> Result<String, OpenError> {
        let space = match offer {
            Some(offer) => self.spaces.join(&offer.ticket).await?,
            None => match self.spaces.get(name).await {
                Err(OpenError::NotFound { .. }) => self.spaces.create(name).await?,
                found => found?,
            },
        };
        Ok(space.id().to_string())
    }

    async fn group(&self, target: &Target, offer: Option<&Offer>) -> Result<String, Problem> {
        let entry = match offer {
            Some(offer) => self.groups.join(&offer.ticket, true).await,
            None => self.groups.get(&target.name).await,
        };
        let entry = entry.map_err(group_problem)?;
        entry.member().map_err(group_problem)?;
        if entry.kind().id.as_str() != target.kind.to_string() {
            let detail = format!("{:?} is a {}, not a {}", entry.name(), entry.kind(), target.kind);
            return Err(Problem::conflict(detail));
        }
        Ok(entry.id().to_string())
    }

    /// Returns what the next release of a series offers.
    ///
    /// Whoever was expelled from a space still has the link, and gets every release. So from then
    /// on, releases carry only the invites that earlier ones have carried.
    pub(super) async fn offers(
        &self,
        grants: &[AppGrant],
        series: &mut Series,
    ) -> Result<BTreeMap<String, Offer>, Problem> {
        note_spaces(series);
        let mut has_shut_out = false;
        for id in series.spaces.keys() {
            let Ok(space) = id.parse().map(SpaceId::from_hash) else { continue };
            has_shut_out |= self.spaces.has_shut_out(space).await.map_err(open_problem)?;
        }
        let mut offers = BTreeMap::new();
        for grant in grants {
            let ticket = match grant.kind {
                AppResource::Space => {
                    let mut write = Some(grant.write);
                    if has_shut_out {
                        write = write.min(series.spaces.get(&grant.id).copied().flatten());
                    }
                    self.space_ticket(&grant.id, write).await.map_err(open_problem)?.to_string()
                }
                AppResource::Ledger | AppResource::Chain => {
                    self.groups.ticket(&grant.id).await.map_err(group_problem)?.to_string()
                }
                _ => String::new(),
            };
            let offer = Offer { write: grant.write, ticket, id: grant.id.clone() };
            offers.insert(Target::of(grant).to_string(), offer);
        }
        Ok(offers)
    }

    /// Returns a ticket with the space's invite for writers or for readers, or with none.
    async fn space_ticket(&self, id: &str, write: Option<bool>) -> Result<Ticket, OpenError> {
        let ticket = self.spaces.get(id).await?.ticket().await?;
        Ok(match write {
            None => ticket.without_invite(),
            Some(false) => ticket.for_readers(),
            Some(true) => ticket,
        })
    }
}

/// Notes the spaces that the latest release of a series offers.
fn note_spaces(series: &mut Series) {
    for offer in ticket::Ticket::open(&series.ticket).unwrap_or_default().offers.into_values() {
        if let Ok(ticket) = Ticket::decode(&offer.ticket) {
            let write = series.spaces.entry(offer.id).or_default();
            *write = ticket.role().map(|role| role >= Role::Writer).max(*write);
        }
    }
}
