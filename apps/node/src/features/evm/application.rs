//! An EVM chain as a group application.

use std::sync::Arc;

use aether_consensus::{
    Group, Options, Progress, Status, SubmitError,
    proto::ballots::{Election, Motion},
};
use aether_evm::{Chain, ChainConfig, ConfigError, Machine, Rpc};
use aether_light::Genesis;
use aether_mesh::Node;
use futures::future::{BoxFuture, FutureExt as _};

use crate::{
    errors::error_chain,
    features::groups::{Application, BallotResult, GROUP, Member},
    replication::{Kind, ReplicationKind},
};

pub(super) const CHAIN: Kind =
    Kind { id: ReplicationKind::Chain, command: "aether evm", path: "chains", ..GROUP };

pub(crate) struct ChainApplication;

impl Application for ChainApplication {
    fn kind(&self) -> &'static Kind {
        &CHAIN
    }

    fn recognizes(&self, bytes: &[u8]) -> bool {
        ChainConfig::decode(bytes) != Err(ConfigError::NotEvm)
    }

    fn validate(&self, bytes: &[u8]) -> anyhow::Result<()> {
        Ok(ChainConfig::decode(bytes).map(drop)?)
    }

    fn open<'a>(
        &self,
        node: &'a Node,
        genesis: &'a Genesis,
        options: Options,
    ) -> BoxFuture<'a, Result<Arc<dyn Member>, String>> {
        async move {
            let chain = Chain::open(node, genesis, options).await;
            let chain = chain.map_err(|error| error_chain(&error))?;
            Ok(Arc::new(ChainMember(Rpc::new(chain))) as Arc<dyn Member>)
        }
        .boxed()
    }
}

/// This node's running member of a chain.
pub(super) struct ChainMember(pub(super) Rpc);

impl ChainMember {
    fn group(&self) -> &Group<Machine> {
        self.0.chain().group()
    }
}

impl Member for ChainMember {
    fn status(&self) -> BoxFuture<'_, Result<Status, SubmitError>> {
        self.group().status().boxed()
    }

    fn progress(&self) -> BoxFuture<'_, Result<Progress, SubmitError>> {
        self.group().progress().boxed()
    }

    fn vote(&self, motion: Motion) -> BoxFuture<'_, BallotResult> {
        async move { Ok(self.group().vote(motion).await?.map_err(|refusal| refusal.to_string())) }
            .boxed()
    }

    fn consent(&self, wants_vote: bool) -> BoxFuture<'_, BallotResult> {
        async move {
            let reply = if wants_vote { self.group().consent().await? } else { None };
            Ok(reply.unwrap_or(Ok(())).map_err(|refusal| refusal.to_string()))
        }
        .boxed()
    }

    fn election(&self, _epoch: u64) -> BoxFuture<'_, Result<Election, SubmitError>> {
        self.group().election().boxed()
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        self.group().clone().shutdown().boxed()
    }
}
