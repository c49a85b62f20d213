//! A cluster's members without their application's type, so that versions can run side by side.

use std::{any::Any, sync::Arc, time::Duration};

use aether_consensus::{Health, PinnedTicket, Status};
use aether_mesh::Node;
use futures::future::BoxFuture;
use tokio::time::sleep;

use crate::{
    ledger::Application,
    member::{Member, MemberBuilder, MemberError, is_temporary},
};

const RETRY_DELAY: Duration = Duration::from_millis(100);

type Answer<'a, T> = BoxFuture<'a, Result<T, MemberError>>;

/// Creates an application.
pub(super) struct Make<A>(Arc<dyn Fn() -> A + Send + Sync>);

impl<A> Clone for Make<A> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<A: Application> Make<A> {
    pub(super) fn new(make: impl Fn() -> A + Send + Sync + 'static) -> Self {
        Self(Arc::new(make))
    }

    pub(super) fn builder(&self, node: Node) -> MemberBuilder<A> {
        let make = self.0.clone();
        Member::builder(node, move || make())
    }
}

/// What a member starts with.
pub(super) trait Program: Send + Sync {
    fn reopen(&self, node: Node, name: &'static str) -> Answer<'_, Box<dyn Running>>;
}

impl<A: Application> Program for Make<A> {
    fn reopen(&self, node: Node, name: &'static str) -> Answer<'_, Box<dyn Running>> {
        Box::pin(async move { Ok(Box::new(self.builder(node).reopen(name).await?) as _) })
    }
}

/// A [`Member`].
pub(super) trait Running: Any + Send + Sync {
    fn node(&self) -> &Node;
    fn ticket(&self) -> Answer<'_, PinnedTicket>;
    fn status(&self) -> Answer<'_, Status>;
    fn health(&self) -> Answer<'_, Health>;
    /// Waits until the member has on disk all that was final before the call.
    fn catch_up(&self) -> Answer<'_, ()>;
    fn shutdown(self: Box<Self>) -> BoxFuture<'static, ()>;
}

impl<A: Application> Running for Member<A> {
    fn node(&self) -> &Node {
        Self::node(self)
    }

    fn ticket(&self) -> Answer<'_, PinnedTicket> {
        Box::pin(Self::ticket(self))
    }

    fn status(&self) -> Answer<'_, Status> {
        Box::pin(async { Ok(self.group().status().await?) })
    }

    fn health(&self) -> Answer<'_, Health> {
        Box::pin(Self::health(self))
    }

    fn catch_up(&self) -> Answer<'_, ()> {
        Box::pin(async {
            let height = loop {
                match self.group().query(|_, view| view.height()).await {
                    Err(error) if is_temporary(&error) => sleep(RETRY_DELAY).await,
                    height => break height?,
                }
            };
            while self.group().status().await?.height < height {
                sleep(RETRY_DELAY).await;
            }
            Ok(())
        })
    }

    fn shutdown(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(Self::shutdown(*self))
    }
}
