//! A running member of a chain: its group, its mempool and its ticks.

use std::{sync::Arc, time::Duration};

use aether_consensus::{Genesis, Group, OpenError, Options, SubmitError, sharing::SharingTask};
use aether_mesh::Node;
use aether_task::JoinSet;
use alloy_primitives::Bytes;
use futures::future::BoxFuture;
use tokio::time::timeout;

use crate::{
    config::{ChainConfig, ConfigError},
    machine::Machine,
    mempool::{Mempool, Pending},
    metrics::Metrics,
    refusal::Refusal,
    retention::{Kept, NotKept, Retention},
    snapshot::{Known, Publisher, Snapshot},
    staging::Staged,
    ticks::Ticker,
    vm::Vm,
};

/// The least view timeout. Blocks are executed on the thread that votes, and this outlasts one of
/// 30 million gas that is full of the slowest operation.
const MIN_VIEW_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a request waits for the genesis block.
const GENESIS_WAIT: Duration = Duration::from_secs(5);

/// An error of a chain's member.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChainError {
    /// The genesis doesn't describe a chain.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The group can't be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The member has stopped, or can't read its disk.
    #[error(transparent)]
    Member(#[from] SubmitError),
    /// The member has no block yet.
    #[error(
        "the chain has no block yet: more than two thirds of its validators must be connected, and \
         this node must catch up with them; a genesis file must have come from the founder"
    )]
    NotStarted,
    /// A developer's chain would have more than one member.
    #[error(
        "this is a developer's chain, on which anyone can change anything, so it runs only on its \
         single founder: use `aether evm init` for a chain of several nodes"
    )]
    SharedDev,
    /// The member doesn't keep that history.
    #[error(transparent)]
    NotKept(#[from] NotKept),
}

/// The options of a chain's member.
#[derive(Clone, Debug, Default)]
pub struct ChainOptions {
    /// Those of its group. The least view timeout is raised to 8 seconds.
    pub group: Options,
    /// How much history it keeps. A member that prunes the chain's blocks also prunes the group's,
    /// whatever [`Options::archives`] says.
    pub retention: Retention,
}

impl From<Options> for ChainOptions {
    fn from(group: Options) -> Self {
        Self { group, retention: Retention::default() }
    }
}

/// A handle to a member of a chain. Cloning is cheap, and dropping the last handle stops the
/// member.
#[derive(Clone, Debug)]
pub struct Chain {
    pub(crate) vm: Arc<Vm>,
    pub(crate) publisher: Publisher,
    pub(crate) mempool: Arc<Mempool>,
    /// Held while a vote is cast, so that no two get the same number.
    pub(crate) voting: Arc<tokio::sync::Mutex<()>>,
    pub(crate) ticker: Arc<Ticker>,
    pub(crate) metrics: Arc<Metrics>,
    _tasks: Arc<JoinSet<()>>,
}

impl Chain {
    /// Opens the chain whose [`ChainConfig`] is in the `application` field of a genesis. The
    /// group's [`Options`] alone give the default retention.
    ///
    /// # Errors
    /// The genesis is of something else, or the group can't be opened.
    pub async fn open(
        node: &Node,
        genesis: &Genesis,
        options: impl Into<ChainOptions>,
    ) -> Result<Self, ChainError> {
        Self::open_boxed(node, genesis, options.into()).await
    }

    /// Boxed, so that the group's driver and the mempool are compiled in this crate.
    fn open_boxed<'a>(
        node: &'a Node,
        genesis: &'a Genesis,
        options: ChainOptions,
    ) -> BoxFuture<'a, Result<Self, ChainError>> {
        let ChainOptions { group: mut options, retention } = options;
        Box::pin(async move {
            let machine = Machine::keeping(ChainConfig::decode(&genesis.application)?, retention);
            options.archives &= retention.of_blocks() == Duration::MAX;
            let vm = Arc::clone(&machine.vm);
            let is_alone =
                genesis.validators.iter().all(|one| one.key == node.secret_key().public());
            if vm.config.is_dev && !is_alone {
                return Err(ChainError::SharedDev);
            }
            options.pacing.least = options.pacing.least.max(MIN_VIEW_TIMEOUT);
            let group = Group::open(node, genesis, machine, options).await?;
            let publisher = Publisher::new(group, Arc::clone(&vm));
            match publisher.publish(0).await {
                // A halted member opens too, so that it can say why it serves nothing.
                Ok(_) | Err(SubmitError::Halted { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            let (mempool, sharing) = Mempool::open(Arc::clone(&vm), publisher.clone()).await?;
            let mut tasks = JoinSet::new();
            if let Some(first) = vm.config.import {
                let staged = Staged::open(node.store(), &genesis.name, first)?;
                tasks.spawn(staged.feed(publisher.group.clone()));
            }
            let ticker = Ticker::new(publisher.clone());
            tasks.spawn(run(publisher.clone(), Arc::clone(&ticker), Arc::clone(&mempool), sharing));
            Ok(Self {
                vm,
                publisher,
                mempool,
                voting: Arc::default(),
                ticker,
                metrics: Metrics::of(node),
                _tasks: Arc::new(tasks),
            })
        })
    }

    /// Returns the parameters with which the chain started.
    pub fn config(&self) -> &ChainConfig {
        &self.vm.config
    }

    /// Returns the group, for its status, its elections and its shutdown.
    pub const fn group(&self) -> &Group<Machine> {
        &self.publisher.group
    }

    /// Returns the number of this member's latest block; `None` before the genesis block, and after
    /// the member has stopped.
    pub fn block_number(&self) -> Option<u64> {
        self.publisher.latest().map(|snapshot| snapshot.head.number)
    }

    /// Returns the block from which this member has all blocks, and the first whose state it has.
    ///
    /// # Errors
    /// The chain has not started, or the member has stopped.
    pub async fn oldest_block_and_state(&self) -> Result<(u64, u64), ChainError> {
        let snapshot = self.publisher.latest().ok_or(ChainError::NotStarted)?;
        let head = snapshot.head;
        let genesis = self.config().first_block;
        let kept = snapshot.read(move |rows| Kept::read(rows, genesis, &head)).await?;
        Ok((kept.first_block(), kept.first_state))
    }

    /// Adds signed transactions to this node's mempool, and returns a result for each.
    ///
    /// **Consistency.** A transaction is stored and known to other nodes after [`Pending::share`].
    /// It is final once [`Pending::wait`] has returned `Ok`.
    ///
    /// # Errors
    /// The chain has not started, or the member has stopped.
    pub async fn submit(
        &self,
        transactions: Vec<Bytes>,
    ) -> Result<Vec<Result<Pending, Refusal>>, ChainError> {
        Ok(self.mempool.submit(&self.snapshot().await?, transactions).await?)
    }

    pub(crate) async fn snapshot(&self) -> Result<Snapshot, ChainError> {
        self.snapshot_with(0, GENESIS_WAIT).await
    }

    /// Sets the time at which a snapshot's calls run to the present.
    pub(crate) async fn dated(&self, mut snapshot: Snapshot) -> Snapshot {
        let time = self.ticker.time().await;
        snapshot.now = match snapshot.controls {
            Some(controls) => controls.clock.next(snapshot.head.time / 1000, time) * 1000,
            None => time.max(snapshot.head.time),
        };
        snapshot
    }

    /// Returns the latest snapshot, after waiting at most `patience` for a block.
    pub(crate) async fn snapshot_with(
        &self,
        number: u64,
        patience: Duration,
    ) -> Result<Snapshot, ChainError> {
        let mut heads = self.publisher.watch();
        drop(timeout(patience, heads.wait_for(|known| known.has(number))).await);
        let known = heads.borrow().clone();
        match known {
            Known::Nothing => Err(ChainError::NotStarted),
            Known::Latest(snapshot) => Ok(snapshot),
            Known::Stopped(error) => Err(error.into()),
        }
    }
}

/// Runs the member's background work until it stops.
async fn run(
    publisher: Publisher,
    ticker: Arc<Ticker>,
    mempool: Arc<Mempool>,
    sharing: SharingTask,
) {
    tokio::select! {
        () = publisher.clone().run() => {}
        () = mempool.run(sharing) => {}
        () = ticker.run() => {}
    }
    mempool.clear();
}
