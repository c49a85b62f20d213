//! The ledger as a group application.
//!
//! In a validator election, each member tallies the ballots. Any member that sees a quorum for one
//! proposal submits those ballots in a single transaction: see [`tell_ballots`].

use std::sync::Arc;

use aether_consensus::{
    Group, Health, Offence, Options, Progress, Status, SubmitError,
    proto::ballots::{Ballot, BallotError, Election, Motion},
};
use aether_core::SecretKey;
use aether_ledger::{
    Bounds, GenesisConfig, Ledger, Mempool, Refused, tell_ballots,
    tokens::{self, Tokens},
    told_ballots, transactions,
};
use aether_light::{Genesis, Handover};
use aether_mesh::Node;
use aether_node_api::{
    errors::error_chain,
    replication::{ReplicationKind, kind::Kind},
};
use futures::future::{BoxFuture, FutureExt as _};

use crate::groups::{Application, BallotResult, GROUP, Member, Recoverable};

pub(super) const LEDGER: Kind =
    Kind { id: ReplicationKind::Ledger, command: "aether ledger", path: "ledgers", ..GROUP };

/// The maximum number of blocks scanned for ballots when a ledger is opened.
const MAX_SCANNED: u64 = 10_000;

pub(crate) struct LedgerApplication;

impl Application for LedgerApplication {
    fn kind(&self) -> &'static Kind {
        &LEDGER
    }

    fn recognizes(&self, bytes: &[u8]) -> bool {
        GenesisConfig::decode(bytes).is_ok()
    }

    fn open<'a>(
        &self,
        node: &'a Node,
        genesis: &'a Genesis,
        options: Options,
    ) -> BoxFuture<'a, Result<Arc<dyn Member>, String>> {
        async move {
            let mempool = tokens::open(node, genesis, options, Bounds::default()).await;
            let mempool = mempool.map_err(|error| error_chain(&error))?;
            let key = node.secret_key().clone();
            Ok(Arc::new(LedgerMember { mempool, key }) as Arc<dyn Member>)
        }
        .boxed()
    }

    fn removal_commands(&self) -> &'static str {
        "`aether ledger expel` (or `aether ledger unstake`, if the ledger uses staking)"
    }
}

/// This node's running member of a ledger.
pub(super) struct LedgerMember {
    pub(super) mempool: Mempool<Tokens>,
    /// The key that this node votes with.
    key: SecretKey,
}

impl Member for LedgerMember {
    fn status(&self) -> BoxFuture<'_, Result<Status, SubmitError>> {
        self.group().status().boxed()
    }

    fn progress(&self) -> BoxFuture<'_, Result<Progress, SubmitError>> {
        self.group().progress().boxed()
    }

    fn handovers(&self) -> BoxFuture<'_, Result<Vec<Handover>, SubmitError>> {
        self.group().handovers().boxed()
    }

    fn offences(&self) -> BoxFuture<'_, Result<Vec<Offence>, SubmitError>> {
        self.group().offences().boxed()
    }

    fn health<'a>(&'a self, node: &'a Node) -> BoxFuture<'a, Result<Health, SubmitError>> {
        self.group().health(node).boxed()
    }

    fn vote(&self, motion: Motion) -> BoxFuture<'_, BallotResult> {
        async move {
            let status = self.status().await?;
            status.check_motion(&motion)?;
            self.submit_ballots(&status, Some(motion)).await
        }
        .boxed()
    }

    /// If a proposal has reached a quorum but nobody has submitted its ballots yet, this also
    /// submits them.
    fn consent(&self, wants_vote: bool) -> BoxFuture<'_, BallotResult> {
        async move {
            let status = self.status().await?;
            if !self.group().query_local(|ledger, _| ledger.has_noted()).await? {
                self.replay_ballots(&status).await?;
            }
            let me = self.key.public();
            let due = self.group().query_local(move |ledger, view| {
                let election = ledger.election(view, status.epoch);
                let nomination = election.asks(&me, &status.validators).filter(|_| wants_vote);
                let is_decided =
                    status.place.is_some() && !election.deciding(&status.validators).is_empty();
                (nomination, is_decided)
            });
            match due.await? {
                (None, false) => Ok(Ok(())),
                (nomination, _) => self.submit_ballots(&self.status().await?, nomination).await,
            }
        }
        .boxed()
    }

    fn election(&self, epoch: u64) -> BoxFuture<'_, Result<Election, SubmitError>> {
        self.group().query_local(move |ledger, view| ledger.election(view, epoch)).boxed()
    }

    fn recovery(&self) -> &dyn Recoverable {
        self.group()
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        self.group().clone().shutdown().boxed()
    }
}

impl LedgerMember {
    fn group(&self) -> &Group<Ledger<Tokens>> {
        self.mempool.group()
    }

    /// Submits the tallied ballots, with this node's ballot for `motion` if it is new.
    async fn submit_ballots(&self, status: &Status, motion: Option<Motion>) -> BallotResult {
        let key = self.key.clone();
        let id = self.group().id();
        let epoch = status.epoch;
        let validators = status.validators.clone();
        let ballots = self.group().query_local(move |ledger, view| {
            let mut election = ledger.election(view, epoch);
            if let Some(motion) = motion {
                let number = election.number(&key.public());
                let ballot = Ballot::new(&id, (epoch, number), motion, &key);
                match election.note(&id, (epoch, &validators), ballot) {
                    // Even if this node has already voted, resend all ballots for members that have
                    // joined since.
                    Ok(()) | Err(BallotError::Again) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(election.telling(&validators))
        });
        let ballots = match ballots.await? {
            Ok(ballots) => ballots,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let transaction = tell_ballots(&id, &ballots, &self.key)
            .map_err(|error| SubmitError::Refused { reason: error.to_string() })?;
        Ok(match self.group().submit(&transaction).await?.reply {
            Ok(_) | Err(Refused::Undecided) => Ok(()),
            Err(refused) => Err(refused.to_string()),
        })
    }

    /// Rebuilds the in-memory tally of ballots from the latest blocks, which were applied before
    /// the node restarted.
    async fn replay_ballots(&self, status: &Status) -> Result<(), SubmitError> {
        let epoch = status.epoch;
        let mut height = status.height.saturating_sub(MAX_SCANNED).max(status.begins_after);
        let mut blocks = self.group().subscribe(height);
        let mut ballots = Vec::new();
        while height < status.height {
            let block = blocks.next().await.ok_or_else(|| SubmitError::Read {
                reason: format!("failed to read block {} for its ballots", height + 1),
            })?;
            height = block.header().height;
            if block.header().epoch == epoch {
                let told =
                    transactions(&block).filter_map(|transaction| told_ballots(&transaction));
                ballots.extend(told.flatten());
            }
        }
        let validators = status.validators.clone();
        let noted = self
            .group()
            .query_local(move |ledger, view| ledger.note(view, (epoch, &validators), &ballots));
        noted.await
    }
}
