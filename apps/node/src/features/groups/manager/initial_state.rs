//! A group's initial state, which determines its state machine.

use aether_consensus::{Group, Options};
use aether_ledger::{Bounds, Ledger, Mempool, tokens::Tokens};
use aether_light::Genesis;
use aether_mesh::Node;

use super::entry::Member;
use crate::{
    errors::error_chain,
    features::groups::registry::{
        Registry,
        archive::Archive,
        init::{RegistryInit, RegistryInitError},
    },
};

/// The state machine and initial state of a new group.
#[derive(Clone, Copy, Debug)]
pub(crate) enum InitialState<'a> {
    /// An empty registry.
    Empty,
    /// A registry restored from an archive.
    Restore(&'a Archive),
    /// A ledger with its initial accounts.
    Ledger(&'a aether_ledger::GenesisConfig),
}

impl InitialState<'_> {
    /// Encodes the application data of the genesis.
    pub(super) fn encode(self) -> Vec<u8> {
        match self {
            Self::Empty => RegistryInit::default().encode(),
            Self::Restore(archive) => RegistryInit { first_part: Some(archive.first()) }.encode(),
            Self::Ledger(beginning) => beginning.encode(),
        }
    }
}

/// Checks that this release supports a group's state machine.
pub(super) fn check(application: &[u8]) -> Result<(), RegistryInitError> {
    match RegistryInit::decode(application) {
        Err(RegistryInitError::BadMagic) => {
            let ledger = aether_ledger::GenesisConfig::decode(application);
            ledger.map(drop).map_err(|_| RegistryInitError::BadMagic)
        }
        registry => registry.map(drop),
    }
}

/// Opens a group, or returns an error message.
pub(super) async fn open(
    node: &Node,
    genesis: &Genesis,
    options: Options,
) -> Result<Member, String> {
    match RegistryInit::decode(&genesis.application) {
        Ok(beginning) => {
            let id = genesis.id().map_err(|error| error_chain(&error))?;
            let group = Group::open(node, genesis, Registry::new(id, &beginning), options).await;
            group.map(Member::Registry).map_err(|error| error_chain(&error))
        }
        Err(RegistryInitError::BadMagic) => {
            let ledger = Ledger::new(Tokens, genesis).map_err(|error| error_chain(&error))?;
            let group = Group::open(node, genesis, ledger, options).await;
            let group = group.map_err(|error| error_chain(&error))?;
            let mempool = Mempool::open(group, Bounds::default()).await;
            mempool.map(Member::Ledger).map_err(|error| error_chain(&error))
        }
        Err(error) => Err(error.to_string()),
    }
}
