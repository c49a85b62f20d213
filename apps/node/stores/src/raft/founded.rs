//! A Raft application that a cluster founds from its settings.

use aether_consensus::raft::{OpenError, Ticket};
use aether_node_api::{
    problem::Problem,
    raft::KvTicket,
    replication::{ReplicaState, ReplicationKind, ReplicationState},
};
use aether_node_frame::founding::{Founding, Notice, Resource};
use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::Mutex;

use super::{RaftApp, Registry};

struct Founded<A> {
    registry: Registry<A>,
    name: String,
    voters: u8,
    /// The handle, until the registry gets it.
    withheld: Mutex<Option<A>>,
}

impl<A: RaftApp> Registry<A> {
    /// Has the cluster found or join the application of this name.
    pub(crate) async fn found(&self, founding: &Founding, name: &str) -> anyhow::Result<()> {
        let founded = Founded {
            registry: self.clone(),
            name: name.to_owned(),
            voters: founding.voters(),
            withheld: Mutex::default(),
        };
        founding.add(A::KIND, name, founded).await
    }
}

impl<A: RaftApp> Resource for Founded<A> {
    fn ticket(&self) -> BoxFuture<'_, Result<Option<(String, String)>, Problem>> {
        async {
            let withheld = self.withheld.lock().await.clone();
            let handle = match (withheld, self.registry.find(&self.name)) {
                (Some(handle), _) => handle,
                (None, Ok(entry)) => entry.map_err(Problem::busy)?,
                (None, Err(_)) => return Ok(None),
            };
            if let Some(stopped) = handle.stopped() {
                return Err(Problem::busy(stopped.why));
            }
            let ticket = handle.ticket(self.registry.node()).await?;
            Ok(Some((ticket.id().to_string(), ticket.to_string())))
        }
        .boxed()
    }

    fn is_held(&self) -> BoxFuture<'_, bool> {
        async { self.registry.find(&self.name).is_ok() }.boxed()
    }

    fn found(&self) -> BoxFuture<'_, Result<(), Problem>> {
        async {
            let handle = A::create(self.registry.node(), &self.name, self.voters).await?;
            *self.withheld.lock().await = Some(handle);
            Ok(())
        }
        .boxed()
    }

    fn join<'a>(&'a self, ticket: &'a str) -> BoxFuture<'a, Result<(), Problem>> {
        async {
            let handle = A::join(self.registry.node(), &ticket.parse::<Ticket>()?).await?;
            *self.withheld.lock().await = Some(handle);
            Ok(())
        }
        .boxed()
    }

    fn rejoin<'a>(&'a self, ticket: &'a str) -> BoxFuture<'a, Result<(), Problem>> {
        let ticket = KvTicket { ticket: ticket.to_owned() };
        async move { self.registry.join(&ticket).await.map(drop) }.boxed()
    }

    fn check_voters(&self, holders: usize) -> BoxFuture<'_, Option<Notice>> {
        async move {
            let status = self.registry.get(&self.name).ok()?.raft_status()?;
            let kind = A::KIND;
            let name = &self.name;
            let command = kind.command;
            if status.membership.target > 1 || holders < 2 {
                return None;
            }
            let found = format!("the {kind} {name} is on {holders} nodes, but was founded with");
            if kind.id == ReplicationKind::Shardmap {
                return Some(Notice::OneCopy {
                    says: format!("{found} one copy of each shard: any lost disk loses keys"),
                    advice: format!("for three, run `{command} replicas {name} 3`"),
                });
            }
            let which = match kind.id {
                ReplicationKind::Store => format!(" --store {name}"),
                _ => String::new(),
            };
            Some(Notice::FewVoters {
                says: format!("{found} one voter: it stops when that node does"),
                advice: format!("for three, run `{command} voters 3{which}` on its voter"),
            })
        }
        .boxed()
    }

    fn stop(&self, why: String) -> BoxFuture<'_, ()> {
        self.registry.stop(&self.name, why).boxed()
    }

    fn discard(&self) -> BoxFuture<'_, Result<(), Problem>> {
        async {
            let withheld = self.withheld.lock().await.take();
            if let Some(handle) = withheld {
                handle.close().await;
            }
            match A::forget(self.registry.node(), &self.name).await {
                Ok(()) | Err(OpenError::NotFound { .. }) => Ok(()),
                Err(error) => Err(error.into()),
            }
        }
        .boxed()
    }

    fn state(&self, members: usize) -> BoxFuture<'_, ReplicationState> {
        async move {
            let withheld = self.withheld.lock().await.clone();
            let Some(handle) = withheld else { return ReplicationState::Joining };
            let report = handle.describe(self.registry.subject(&self.name)).await;
            let current = report.members.iter().filter(|one| one.state == ReplicaState::Current);
            // A concern, such as a wrong clock, must not hold up the founding.
            match report.condition.state() {
                ReplicationState::Healthy if current.count() < members => ReplicationState::Joining,
                state => state,
            }
        }
        .boxed()
    }

    fn withhold(&self) -> BoxFuture<'_, ()> {
        async { *self.withheld.lock().await = self.registry.reserve(&self.name).await }.boxed()
    }

    fn open(&self) -> BoxFuture<'_, ()> {
        async {
            let withheld = self.withheld.lock().await.take();
            if let Some(handle) = withheld {
                self.registry.insert(&self.name, Ok(handle)).await;
            }
        }
        .boxed()
    }
}
