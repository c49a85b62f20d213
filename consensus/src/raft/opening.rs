//! The ways to open a group, as a value.

use std::{fmt, io};

use aether_mesh::Node;

use super::{
    error::OpenError,
    handle::{Options, RaftGroup},
    ticket::Ticket,
};
use crate::execution::machine::StateMachine;

pub(super) type Rows = Box<dyn Iterator<Item = io::Result<(Vec<u8>, Vec<u8>)>> + Send>;

/// A constructor of [`RaftGroup`], with its arguments.
///
/// The code that applies commands is compiled in the crate that polls the constructor. To keep that
/// code in your library, pass every `Opening` to one plain function that returns a boxed future.
#[non_exhaustive]
pub enum Opening<'a> {
    /// [`RaftGroup::found`], with the name and the number of voters.
    Found(&'a str, u8),
    /// [`RaftGroup::join`].
    Join(&'a Ticket),
    /// [`RaftGroup::reopen`], with the name.
    Reopen(&'a str),
    /// [`RaftGroup::recover`], with the name.
    Recover(&'a str),
    /// [`RaftGroup::restore`], with the name, the number of voters and the rows.
    Restore(&'a str, u8, Rows),
}

impl Opening<'_> {
    /// Calls the constructor.
    ///
    /// # Errors
    /// As for that constructor.
    pub async fn open<S: StateMachine + Sync>(
        self,
        node: &Node,
        machine: S,
        options: Options,
    ) -> Result<RaftGroup<S>, OpenError> {
        match self {
            Self::Found(name, voters) => {
                RaftGroup::found(node, name, voters, machine, options).await
            }
            Self::Join(ticket) => RaftGroup::join(node, ticket, machine, options).await,
            Self::Reopen(name) => RaftGroup::reopen(node, name, machine, options).await,
            Self::Recover(name) => RaftGroup::recover(node, name, machine, options).await,
            Self::Restore(name, voters, rows) => {
                RaftGroup::restore(node, (name, voters), rows, machine, options).await
            }
        }
    }
}

impl fmt::Debug for Opening<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opening").finish_non_exhaustive()
    }
}
