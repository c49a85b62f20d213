//! A Raft application that a cluster founds from its settings.

use aether_consensus::raft::{OpenError, Ticket};
use aether_node_api::{
    problem::Problem,
    replication::{ReplicaState, ReplicationState},
};
use aether_node_frame::founding::{Founding, Resource};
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
            match report.state {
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
