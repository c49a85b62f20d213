//! The spaces and groups behind grants: finding them, offering them in a ticket, and joining them.

use aether_crdt::{OpenError, Spaces};
use aether_node_api::{
    apps::{AppGrant, AppResource},
    problem::Problem,
};
use aether_node_chains::groups::{Groups, group_problem};
use aether_node_spaces::spaces::routes::open_problem;

use super::{grants::Target, ticket::Offer};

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

    pub(super) async fn offer(&self, grant: &AppGrant) -> Result<Offer, Problem> {
        let ticket = match grant.kind {
            AppResource::Space => {
                let space = self.spaces.get(&grant.id).await.map_err(open_problem)?;
                space.ticket().await.map_err(open_problem)?.to_string()
            }
            AppResource::Ledger | AppResource::Chain => {
                self.groups.ticket(&grant.id).await.map_err(group_problem)?.to_string()
            }
            _ => String::new(),
        };
        Ok(Offer { write: grant.write, ticket, id: grant.id.clone() })
    }
}
