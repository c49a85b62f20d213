//! The steps of opening a group that are the same for all state machines.
//!
//! Their futures are boxed, so that they are compiled in this crate.

use std::sync::Arc;

use aether_mesh::Node;
use aether_task::Spawn as _;
use futures::future::BoxFuture;
use tokio::sync::mpsc;

use super::{Options, admin, check_successor};
use crate::{
    env::random_number,
    execution::erased::Machine,
    raft::{
        error::OpenError,
        host::{self, Admin, Opened, Request, Target},
        opening::Rows,
        storage::Storage,
        ticket::{MAX_NAME, Ticket},
    },
};

/// The maximum number of voters.
pub(super) const MAX_VOTERS: u8 = 9;

pub(super) fn check_founding(name: &str, voters: u8) -> Result<(), OpenError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/".contains(c);
    if !(1..=MAX_NAME).contains(&name.len()) || !name.chars().all(is_plain) {
        return Err(OpenError::Name { name: name.to_owned() });
    }
    if !(1..=MAX_VOTERS).contains(&voters) {
        return Err(OpenError::Voters { voters });
    }
    Ok(())
}

/// Dials a ticket's seeds, and stops a local group that the ticket's group has replaced.
pub(super) fn prepare_join<'a>(
    node: &'a Node,
    ticket: &'a Ticket,
) -> BoxFuture<'a, Result<Target, OpenError>> {
    Box::pin(async move {
        if ticket.mesh != node.mesh() {
            return Err(OpenError::Mesh);
        }
        node.dial_all(ticket.seeds.clone()).await?;
        let own = admin(node, |reply| Admin::Find(ticket.name().to_owned(), reply)).await?;
        // A member starts whoever answers, or doesn't.
        if own.is_none_or(|own| own.secret != ticket.invitation.secret) {
            node.check_ticket_seeds(&ticket.seeds).await?;
        }
        check_successor(node, ticket).await?;
        Ok(Target::Join(ticket.invitation.clone()))
    })
}

/// Stores the rows of a new group.
pub(super) fn prepare_restore<'a>(
    node: &'a Node,
    name: &'a str,
    voters: u8,
    rows: Rows,
    options: Options,
) -> BoxFuture<'a, Result<Target, OpenError>> {
    Box::pin(async move {
        check_founding(name, voters)?;
        options.raft.check()?;
        // Start the host first: at startup, it would delete the new table as garbage.
        host::of(node).await?;
        let storage = Storage::open(node.store())?;
        let table = random_number();
        let fill = node.runtime().spawn_blocking_task(move || storage.fill(table, rows));
        if let Err(error) = fill.await.map_err(|_| OpenError::Closed)? {
            admin(node, |done| Admin::Discard(table, done)).await??;
            return Err(error);
        }
        Ok(Target::Restore { name: name.to_owned(), voters, table })
    })
}

/// Opens a group on the node's host. Also returns the host's request channel.
pub(super) fn open(
    node: &Node,
    target: Target,
    machine: Arc<dyn Machine + Sync>,
    options: Options,
) -> BoxFuture<'_, Result<(Opened, mpsc::Sender<Request>), OpenError>> {
    Box::pin(async move {
        options.raft.check()?;
        if !matches!(target, Target::Reopen(_)) && !node.may_write(&node.id()) {
            let reason = "this node has the role reader, and members of a store or broker must be \
                          writers: ask an admin for `aether mesh admit ID --role writer`";
            return Err(OpenError::Invalid { reason });
        }
        let opened = admin(node, |reply| Admin::Open(target, (machine, options, reply))).await??;
        Ok((opened, host::of(node).await?))
    })
}
