//! A group that a cluster founds from its settings.
//!
//! The settings determine all of the genesis but its time. No validator votes before the group is
//! open, so clients need not be kept away from it meanwhile.

use aether_consensus::{PinnedTicket, SubmitError, Ticket, TicketTarget};
use aether_light::{Genesis, Validator, Validators};
use aether_mesh::identity;
use aether_node_api::{
    problem::Problem,
    replication::{ReplicationState, kind::Kind},
};
use aether_node_frame::founding::{Founding, Notice, Resource, Terms};
use futures::future::{BoxFuture, FutureExt as _};

use super::{Groups, error::GroupsError, group_problem, submit_problem};

/// Returns the settings that the `application` field of a genesis stands for, if it is of the kind.
type ReadTerms = fn(&[u8]) -> Option<Terms>;

struct Founded {
    groups: Groups,
    name: String,
    kind: &'static Kind,
    /// The genesis that the settings describe, with the time 0.
    genesis: Genesis,
    read_terms: ReadTerms,
    /// Whether a recovery is accepted on another member's word.
    trusts_members: bool,
}

impl Groups {
    /// Has the cluster found or join a group, with its members as the validators.
    pub async fn found(
        &self,
        founding: &Founding,
        kind: &'static Kind,
        name: &str,
        application: Vec<u8>,
        read_terms: ReadTerms,
    ) -> anyhow::Result<()> {
        let validators = founding.members().iter().map(|key| Validator { key: *key, stake: 1 });
        let validators = Validators::new(validators)?;
        let mesh = self.node().mesh();
        let genesis = Genesis { mesh, name: name.to_owned(), time: 0, validators, application };
        genesis.id()?;
        let founded = Founded {
            groups: self.clone(),
            name: name.to_owned(),
            kind,
            genesis,
            read_terms,
            trusts_members: founding.has_named_members(),
        };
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
            let ticket = self.groups.ticket(&self.name).await.map_err(group_problem)?;
            Ok(Some((entry.id().to_string(), ticket.to_string())))
        }
        .boxed()
    }

    fn is_held(&self) -> BoxFuture<'_, bool> {
        async { !matches!(self.groups.get(&self.name).await, Err(GroupsError::Missing { .. })) }
            .boxed()
    }

    fn terms(&self) -> Terms {
        (self.read_terms)(&self.genesis.application).unwrap_or_default()
    }

    fn terms_of(&self, ticket: &str, is_new: bool) -> Terms {
        let (application, is_as_set) = match Ticket::decode(ticket).map(|ticket| ticket.target) {
            Ok(TicketTarget::Genesis(genesis)) => {
                let genesis = Genesis { time: 0, ..genesis };
                let is_as_set = genesis == self.genesis;
                (genesis.application, is_as_set)
            }
            Ok(TicketTarget::Draft(draft)) => (draft.application, false),
            Err(_) => (Vec::new(), false),
        };
        let mut terms = (self.read_terms)(&application).unwrap_or_default();
        if is_new && !is_as_set && terms == self.terms() {
            terms.insert("validators or parameters".to_owned(), "changes".to_owned());
        }
        terms
    }

    fn found(&self) -> BoxFuture<'_, Result<(), Problem>> {
        async {
            // A random moment of 1970 gives each founding its own id. The clock would do too, but
            // no block could be made while it is ahead.
            let [a, b, c, d, ..] = identity::generate().map_err(Problem::busy)?.to_bytes();
            let genesis =
                Genesis { time: u32::from_be_bytes([a, b, c, d]).into(), ..self.genesis.clone() };
            self.join(&Ticket::new(TicketTarget::Genesis(genesis), []).to_string()).await
        }
        .boxed()
    }

    fn join<'a>(&'a self, ticket: &'a str) -> BoxFuture<'a, Result<(), Problem>> {
        async {
            let pinned = PinnedTicket::decode(ticket).map_err(Problem::busy)?;
            let ticket = match self.trusts_members || pinned.checkpoint().recoveries().is_empty() {
                true => ticket.to_owned(),
                false => Ticket::decode(ticket).map_err(Problem::busy)?.to_string(),
            };
            self.groups.join(&ticket, false).await.map(drop).map_err(group_problem)
        }
        .boxed()
    }

    fn rejoin<'a>(&'a self, ticket: &'a str) -> BoxFuture<'a, Result<(), Problem>> {
        self.join(ticket)
    }

    fn start_voting(&self) -> BoxFuture<'_, Result<(), Problem>> {
        async {
            let entry = self.groups.get(&self.name).await.map_err(group_problem)?;
            match entry.member().map_err(group_problem)?.admit().await {
                // Refused means that the others have begun without this node, and will admit it.
                Ok(_) | Err(SubmitError::Refused { .. }) => Ok(()),
                Err(error) => Err(submit_problem(error)),
            }
        }
        .boxed()
    }

    fn check_voters(&self, holders: usize) -> BoxFuture<'_, Option<Notice>> {
        async move {
            let validators = self.groups.get(&self.name).await.ok()?.status().await?.validators;
            let members = self.genesis.validators.iter();
            let unelected = members.filter(|one| validators.index(&one.key).is_none()).count();
            let Self { kind, name, .. } = self;
            let says = match validators.len() {
                1 if holders > 1 => format!(
                    "the {kind} {name} is on {holders} nodes, but has one validator: it stops when \
                     that node does"
                ),
                count @ 2..=3 => format!(
                    "the {kind} {name} has {count} validators: it stops when any of them does, \
                     and it takes four to go on without one"
                ),
                _ if unelected > 0 => {
                    format!(
                        "{unelected} of cluster.members are not validators of the {kind} {name}"
                    )
                }
                _ => return None,
            };
            let advice =
                format!("to add one, run `aether group elect {name} PEER` on the validators");
            Some(Notice::FewVoters { says, advice })
        }
        .boxed()
    }

    fn stop(&self, why: String) -> BoxFuture<'_, ()> {
        self.groups.stop(&self.name, why).boxed()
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
