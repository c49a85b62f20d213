//! The registry as a group application. In validator elections, each ballot is submitted as a
//! command.

use std::sync::Arc;

use aether_consensus::{
    Group, Options, Progress, Status, SubmitError,
    proto::ballots::{Election, Motion},
};
use aether_light::Genesis;
use aether_mesh::Node;
use futures::future::{BoxFuture, FutureExt as _};

use super::{
    Registry,
    init::{RegistryInit, RegistryInitError},
};
use crate::{
    errors::error_chain,
    features::groups::{Application, BallotResult, GROUP, Member},
    replication::Kind,
};

pub(crate) struct RegistryApplication;

impl Application for RegistryApplication {
    fn kind(&self) -> &'static Kind {
        &GROUP
    }

    fn recognizes(&self, bytes: &[u8]) -> bool {
        RegistryInit::decode(bytes) != Err(RegistryInitError::BadMagic)
    }

    fn validate(&self, bytes: &[u8]) -> anyhow::Result<()> {
        RegistryInit::decode(bytes)?;
        Ok(())
    }

    fn open<'a>(
        &self,
        node: &'a Node,
        genesis: &'a Genesis,
        options: Options,
    ) -> BoxFuture<'a, Result<Arc<dyn Member>, String>> {
        async move {
            let init = RegistryInit::decode(&genesis.application);
            let init = init.map_err(|error| error.to_string())?;
            let id = genesis.id().map_err(|error| error_chain(&error))?;
            let group = Group::open(node, genesis, Registry::new(id, &init), options).await;
            let group = group.map_err(|error| error_chain(&error))?;
            Ok(Arc::new(group) as Arc<dyn Member>)
        }
        .boxed()
    }
}

impl Member for Group<Registry> {
    fn status(&self) -> BoxFuture<'_, Result<Status, SubmitError>> {
        self.status().boxed()
    }

    fn progress(&self) -> BoxFuture<'_, Result<Progress, SubmitError>> {
        self.progress().boxed()
    }

    fn vote(&self, motion: Motion) -> BoxFuture<'_, BallotResult> {
        async move {
            let reply = self.vote(motion).await?;
            Ok(reply.map(drop).map_err(|refused| refused.to_string()))
        }
        .boxed()
    }

    fn consent(&self, wants_vote: bool) -> BoxFuture<'_, BallotResult> {
        async move {
            let reply = if wants_vote { self.consent().await? } else { None };
            Ok(reply.transpose().map(drop).map_err(|refused| refused.to_string()))
        }
        .boxed()
    }

    fn election(&self, _epoch: u64) -> BoxFuture<'_, Result<Election, SubmitError>> {
        self.election().boxed()
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        self.clone().shutdown().boxed()
    }
}
