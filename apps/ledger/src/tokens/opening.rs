//! Opening a member of a ledger that runs [`Tokens`].

use aether_consensus::{Genesis, Group, Options, SubmitError};
use aether_mesh::Node;
use futures::future::BoxFuture;

use super::Tokens;
use crate::{
    genesis::GenesisConfigError,
    ledger::Ledger,
    mempool::{Bounds, Mempool},
};

/// An error of [`open`].
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The genesis is not a ledger's.
    #[error(transparent)]
    Genesis(#[from] GenesisConfigError),
    /// The group can't be opened.
    #[error(transparent)]
    Group(#[from] aether_consensus::OpenError),
    /// The member has stopped.
    #[error(transparent)]
    Member(#[from] SubmitError),
}

/// Opens this node's member of a ledger that runs [`Tokens`], and starts its mempool.
///
/// This is [`Ledger::new`], [`Group::open`] and [`Mempool::open`] in one call. The future is boxed,
/// so your crate doesn't compile the group's driver.
///
/// The `aether` program opens its ledgers this way. One with several validators begins lenient,
/// unless its genesis is a [`Setup`](crate::Setup).
///
/// # Errors
/// The genesis is of something else, or the group can't be opened.
#[doc(hidden)]
pub fn open<'a>(
    node: &'a Node,
    genesis: &'a Genesis,
    options: Options,
    bounds: Bounds,
) -> BoxFuture<'a, Result<Mempool<Tokens>, OpenError>> {
    Box::pin(async move {
        let mut ledger = Ledger::new(Tokens, genesis)?;
        ledger.wants_mark &= genesis.validators.len() == 1;
        let group = Group::open(node, genesis, ledger, options).await?;
        Ok(Mempool::open(group, bounds).await?)
    })
}
