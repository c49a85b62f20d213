//! A running member of a ledger: its node, its group, its mempool and its gateways.

mod backup;
mod builder;
mod error;
mod serving;
mod voting;

use std::{fmt, net::SocketAddr, path::Path};

use aether_consensus::{Group, Health, PinnedTicket, RecoveryError, RecoveryPlan};
use aether_core::PublicKey;
use aether_ledger_client::{Account, Address, Signer};
use aether_mesh::Node;
use serde::de::DeserializeOwned;
use tokio::net::ToSocketAddrs;

use self::serving::Serving;
pub(crate) use self::voting::is_temporary;
pub use self::{
    backup::restore_backup,
    builder::{MemberBuilder, PendingMember},
    error::MemberError,
};
use crate::{
    gateway::Gateway,
    ledger::{Application, Ledger},
    mempool::Mempool,
    wallet::Wallet,
};

/// A validator or a follower of your own ledger, with all that it needs to run.
///
/// ```
/// use aether_ledger::{Charter, Member, Setup, Testbed, tokens::{Call, Tokens}};
/// use aether_mesh::{Node, Preset};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::spawn(Preset::Local).await?;
/// let setup = Setup::new().fund(Testbed::address(0), 100);
/// let pending = Member::builder(node, || Tokens).found(Charter::new("coins", 1), setup).await?;
/// let mut member = pending.started().await?;
/// println!("http://{} serves {}", member.serve("127.0.0.1:0").await?, member.ticket().await?);
///
/// let pay = Call::Pay { token: None, to: vec![(Testbed::address(1), 5)] };
/// member.wallet(Testbed::key(0)).call(&pay).await?;
/// assert_eq!(member.account(Testbed::address(1)).await?.coins, 5);
/// member.shutdown().await;
/// # Ok(())
/// # }
/// ```
///
/// A member owns its node: it backs up and shuts down the whole node. Dropping a member stops its
/// gateways, and the rest stops with the last wallet or other handle.
pub struct Member<A: Application> {
    gateways: Vec<Serving<A>>,
    mempool: Mempool<A>,
    /// Kept to open the ledger again after a recovery.
    builder: MemberBuilder<A>,
}

impl<A: Application> Member<A> {
    /// Prepares a member on `node`, which needs a [data folder](aether_mesh::Builder::data) to
    /// survive a restart. `make` creates the application whenever the ledger is opened.
    pub fn builder(node: Node, make: impl Fn() -> A + Send + Sync + 'static) -> MemberBuilder<A> {
        MemberBuilder::new(node, Box::new(make))
    }

    /// Returns the node.
    pub const fn node(&self) -> &Node {
        &self.builder.node
    }

    /// Returns the node's key, by which validators [elect](Self::elect) it.
    pub fn key(&self) -> PublicKey {
        self.node().secret_key().public()
    }

    /// Returns the group, for queries, proofs and subscriptions.
    pub const fn group(&self) -> &Group<Ledger<A>> {
        self.mempool.group()
    }

    /// Returns the mempool, which the gateways share.
    pub const fn mempool(&self) -> &Mempool<A> {
        &self.mempool
    }

    /// Returns a wallet that submits through this member.
    ///
    /// **Consistency.** Its calls are linearizable.
    pub fn wallet<S: Signer>(&self, signer: S) -> Wallet<A, S> {
        Wallet::new(self.group().clone(), signer)
    }

    /// Returns the ticket for [clients](crate::client::Client) and new members.
    ///
    /// **Consistency.** It names this member's latest final block, and every recovery before that.
    ///
    /// # Errors
    /// The blocks can't be read, or the member stopped.
    pub async fn ticket(&self) -> Result<PinnedTicket, MemberError> {
        Ok(self.group().pinned_ticket(self.node()).await?)
    }

    /// Returns the ledger's health.
    ///
    /// **Consistency.** This member's view of the moment. It involves no other node.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn health(&self) -> Result<Health, MemberError> {
        Ok(self.group().health(self.node()).await?)
    }

    /// Decodes an application row, or returns `None` if it is missing.
    ///
    /// **Consistency.** Linearizable. It makes no block.
    ///
    /// # Errors
    /// The row is not a `T`, no quorum answered in time, or the member stopped.
    pub async fn read<T>(&self, key: &[u8]) -> Result<Option<T>, MemberError>
    where
        T: DeserializeOwned + Send + 'static,
    {
        let key = key.to_vec();
        Ok(Ledger::query(self.group(), move |ledger, view| ledger.row(view, &key)).await??)
    }

    /// Returns an account's balance and next nonce.
    ///
    /// **Consistency.** As for [`read`](Self::read).
    ///
    /// # Errors
    /// No quorum answered in time, or the member stopped.
    pub async fn account(&self, address: Address) -> Result<Account, MemberError> {
        Ok(Ledger::query(self.group(), move |ledger, view| ledger.account(view, &address)).await?)
    }

    /// Runs a [`Gateway`] on this address until the member shuts down. Returns the address, with
    /// the port that the system chose for port 0.
    ///
    /// **Consistency.** A gateway answers as of all that any gateway has shown, or with 503.
    ///
    /// # Errors
    /// The address can't be listened on.
    pub async fn serve(
        &mut self,
        address: impl ToSocketAddrs + fmt::Debug,
    ) -> Result<SocketAddr, MemberError> {
        self.serve_with(address, |gateway, _| gateway).await
    }

    /// Like [`serve`](Self::serve), with the gateway's options. `configure` also gets the group,
    /// for [your own routes](Gateway::routes). It runs again after a recovery.
    ///
    /// # Errors
    /// As for [`serve`](Self::serve).
    ///
    /// # Panics
    /// If one of your routes is also the gateway's.
    pub async fn serve_with(
        &mut self,
        address: impl ToSocketAddrs + fmt::Debug,
        configure: impl Fn(Gateway<A>, &Group<Ledger<A>>) -> Gateway<A> + Send + Sync + 'static,
    ) -> Result<SocketAddr, MemberError> {
        let mut gateway = Serving::bind(address, Box::new(configure)).await?;
        gateway.start(&self.mempool)?;
        let address = gateway.address;
        self.gateways.push(gateway);
        Ok(address)
    }

    /// Writes a backup for [`restore_backup`], while the member runs. It has the whole data folder,
    /// and `aether backup verify` reads it too. It has the node's secret key, unencrypted, so only
    /// the file's owner may read it.
    ///
    /// **Consistency.** The node at one moment, as a crash would have left it. The file appears, or
    /// replaces an older one, only when it is complete and synced.
    ///
    /// # Errors
    /// The node has no data folder with its key, its data can't be read, or the file can't be
    /// written.
    pub async fn back_up(&self, file: impl AsRef<Path>) -> Result<(), MemberError> {
        backup::create(self.node().clone(), file.as_ref()).await
    }

    /// Compares this member's copy with all that it can reach, and plans a
    /// [recovery](Self::recover). If `validators` is empty, the new ones are this member and the
    /// current ones that answer.
    ///
    /// **Consistency.** Changes nothing. A member that doesn't answer may have later blocks.
    ///
    /// # Errors
    /// The validators are invalid, or the member stopped.
    pub async fn plan_recovery(
        &self,
        validators: &[PublicKey],
    ) -> Result<RecoveryPlan, MemberError> {
        Ok(self.group().plan_recovery(self.node(), validators).await?)
    }

    /// Continues a ledger whose quorum is lost for good, from this member's copy and with the
    /// plan's validators. Returns the ticket that the other members must [accept](Self::accept),
    /// and that clients need from now on.
    ///
    /// Unless the plan has objections, the ledger is closed and opened again, even after an error.
    /// Gateways keep their sockets, but earlier wallets and group handles are closed: get new ones.
    /// If the call is cancelled, the ledger may stay closed.
    ///
    /// **Consistency.** Blocks that this member lacks are lost, even acknowledged ones. If the lost
    /// validators return and are a quorum, they continue the old history.
    ///
    /// # Errors
    /// The plan has objections or is outdated, or storage fails.
    pub async fn recover(&mut self, plan: &RecoveryPlan) -> Result<PinnedTicket, MemberError> {
        if let Some(objection) = plan.objections.first() {
            return Err(RecoveryError::Objection(*objection).into());
        }
        self.close().await;
        let recovered = Box::pin(self.group().recover(self.node(), plan)).await;
        self.open_again().await?;
        Ok(recovered?)
    }

    /// Follows the [recovery](Self::recover) that another member has made. Whoever made the ticket
    /// chooses the validators, so accept only one that you trust. The ledger is closed and opened
    /// again, as by a recovery.
    ///
    /// **Consistency.** This member loses no block, and the decision survives a restart.
    ///
    /// # Errors
    /// The ticket is invalid or another ledger's, this member has blocks that the recovered history
    /// lacks, or storage fails.
    pub async fn accept(&mut self, ticket: &str) -> Result<(), MemberError> {
        self.accept_with(ticket, false).await
    }

    /// Like [`accept`](Self::accept), but replaces a copy of another history.
    ///
    /// **Consistency.** Blocks that the ticket's history lacks are lost.
    ///
    /// # Errors
    /// The ticket is invalid or another ledger's, no member with that history answers, or storage
    /// fails.
    pub async fn accept_discarding(&mut self, ticket: &str) -> Result<(), MemberError> {
        self.accept_with(ticket, true).await
    }

    async fn accept_with(&mut self, ticket: &str, may_discard: bool) -> Result<(), MemberError> {
        let ticket: PinnedTicket = ticket.parse()?;
        if ticket.genesis() != Some(self.group().genesis()) {
            return Err(MemberError::OtherLedger { name: self.group().genesis().name.clone() });
        }
        self.node().dial_all(ticket.ticket().seeds.clone()).await?;
        self.close().await;
        let accepted = match may_discard {
            true => Box::pin(ticket.accept_discarding(self.node())).await,
            false => Box::pin(ticket.accept(self.node())).await,
        };
        self.open_again().await?;
        Ok(accepted?)
    }

    /// Stops the gateways, whose requests get five seconds to finish, then the ledger, and then the
    /// node. The data folder is free once all wallets and other handles are dropped too.
    ///
    /// **Consistency.** On return, all that this member has applied is on disk.
    pub async fn shutdown(mut self) {
        self.close().await;
        self.node().shutdown().await;
    }

    async fn close(&mut self) {
        futures::future::join_all(self.gateways.iter_mut().map(Serving::stop)).await;
        self.group().clone().shutdown().await;
    }

    async fn open_again(&mut self) -> Result<(), MemberError> {
        let group = self.builder.open_group(&self.group().id().as_hash().to_string()).await?;
        self.mempool = self.builder.open_mempool(group).await?;
        self.gateways.iter_mut().try_for_each(|gateway| gateway.start(&self.mempool))
    }
}

impl<A: Application> fmt::Debug for Member<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut member = f.debug_struct("Member");
        member.field("ledger", &self.group().id()).field("key", &self.key()).finish_non_exhaustive()
    }
}
