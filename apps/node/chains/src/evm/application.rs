//! An EVM chain as a group application.

use std::sync::Arc;

use aether_consensus::{Group, Options};
use aether_evm::{Chain, ChainConfig, ChainOptions, ConfigError, Machine, Refusal, Retention, Rpc};
use aether_light::Genesis;
use aether_mesh::Node;
use aether_node_api::{
    errors::error_chain,
    replication::{ReplicationKind, kind::Kind},
};
use aether_node_frame::settings::{SettingsError, Sources};
use futures::future::{BoxFuture, FutureExt as _};

use super::config::EvmSettings;
use crate::groups::{Application, ElectiveMember, GROUP, Member};

pub(super) const CHAIN: Kind =
    Kind { id: ReplicationKind::Chain, command: "aether evm", path: "chains", ..GROUP };

pub(crate) struct ChainApplication {
    retention: Retention,
    stale_reads: bool,
}

impl ChainApplication {
    pub(crate) fn new(sources: &Sources) -> Result<Self, SettingsError> {
        let settings = sources.section::<EvmSettings>()?;
        Ok(Self { retention: settings.retention(sources)?, stale_reads: settings.stale_reads })
    }
}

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
        let Self { retention, stale_reads } = *self;
        async move {
            let chain =
                Chain::open(node, genesis, ChainOptions { group: options, retention }).await;
            let chain = chain.map_err(|error| error_chain(&error))?;
            Ok(Arc::new(ChainMember(Rpc::new(chain).stale_reads(stale_reads))) as Arc<dyn Member>)
        }
        .boxed()
    }
}

/// This node's running member of a chain.
pub(super) struct ChainMember(pub(super) Rpc);

impl ElectiveMember for ChainMember {
    type Machine = Machine;
    type Accepted = ();
    type Refused = Refusal;

    fn group(&self) -> &Group<Machine> {
        self.0.chain().group()
    }

    fn lacks_initial_state(&self) -> bool {
        let chain = self.0.chain();
        chain.config().import.is_some() && chain.block_number().is_none()
    }
}
