//! A group that a cluster founds from its settings.
//!
//! The settings determine the genesis, so founding twice gives the same group, and clients need
//! not be kept away from it meanwhile.

use aether_consensus::{Ticket, TicketTarget};
use aether_light::{Genesis, Validator, Validators};
use aether_node_api::{
    problem::Problem,
    replication::{ReplicationState, kind::Kind},
};
use aether_node_frame::founding::{Founding, Resource};
use futures::future::{BoxFuture, FutureExt as _};

use super::{Groups, error::GroupsError, group_problem};

struct Founded {
    groups: Groups,
    name: String,
    /// The ticket of the genesis that the settings describe.
    ticket: String,
}

impl Groups {
    /// Has the cluster found or join a group, with its members as the validators.
    pub async fn found(
        &self,
        founding: &Founding,
        kind: &Kind,
        name: &str,
        application: Vec<u8>,
    ) -> anyhow::Result<()> {
        let validators = founding.members().iter().map(|key| Validator { key: *key, stake: 1 });
        let validators = Validators::new(validators)?;
        let mesh = self.node().mesh();
        let genesis = Genesis { mesh, name: name.to_owned(), time: 0, validators, application };
        genesis.id()?;
        let ticket = Ticket::new(TicketTarget::Genesis(genesis), []).to_string();
        let founded = Founded { groups: self.clone(), name: name.to_owned(), ticket };
        founding.add(kind, name, founded).await
    }
}

impl Resource for Founded {
    fn ticket(&self) -> BoxFuture<'_, Result<Option<(String, String)>, Problem>> {
        async {
            let entry = match self.groups.get(&self.name).await {
                Err(GroupsError::Missing { .. }) => return Ok(None),
                found => found.map_err(group_problem)?,
            };
            let ticket = entry.record.ticket(self.groups.node()).await?;
            Ok(Some((entry.id().to_string(), ticket.to_string())))
        }
        .boxed()
    }

    fn found(&self) -> BoxFuture<'_, Result<(), Problem>> {
        self.join(&self.ticket)
    }

    fn join<'a>(&'a self, ticket: &'a str) -> BoxFuture<'a, Result<(), Problem>> {
        async { self.groups.join(ticket, false).await.map(drop).map_err(group_problem) }.boxed()
    }

    fn discard(&self) -> BoxFuture<'_, Result<(), Problem>> {
        async {
            match self.groups.leave(&self.name, true).await {
                Err(GroupsError::Missing { .. }) => Ok(()),
                left => left.map_err(group_problem),
            }
        }
        .boxed()
    }

    fn state(&self, _: usize) -> BoxFuture<'_, ReplicationState> {
        async { ReplicationState::Healthy }.boxed()
    }

    fn withhold(&self) -> BoxFuture<'_, ()> {
        self.groups.set_reserved(&self.name, true).boxed()
    }

    fn open(&self) -> BoxFuture<'_, ()> {
        self.groups.set_reserved(&self.name, false).boxed()
    }
}
