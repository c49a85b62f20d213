//! The registry as a group application. In validator elections, each ballot is submitted as a
//! command.

use std::sync::Arc;

use aether_consensus::{Group, Options};
use aether_light::Genesis;
use aether_mesh::Node;
use aether_node_api::{errors::error_chain, replication::kind::Kind};
use aether_registry::{Change, Refused, Registry, RegistryInit, RegistryInitError};
use futures::future::{BoxFuture, FutureExt as _};

use crate::groups::{Application, ElectiveMember, GROUP, Member};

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
            let group = Registry::open(node, genesis, options).await;
            let group = group.map_err(|error| error_chain(&error))?;
            Ok(Arc::new(group) as Arc<dyn Member>)
        }
        .boxed()
    }
}

impl ElectiveMember for Group<Registry> {
    type Machine = Registry;
    type Accepted = Change;
    type Refused = Refused;

    fn group(&self) -> &Self {
        self
    }
}
