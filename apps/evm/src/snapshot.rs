//! The chain as of one block, for threads other than the one that votes.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use aether_consensus::{Barrier, Freshness, Group, Reader, SubmitError, View};
use tokio::{sync::watch, time::Instant};

use crate::{
    env::now,
    machine::Machine,
    rows::{self, Head},
    settings::Settings,
    steering::Controls,
    vm::Vm,
};

/// How often a member whose state is disputed asks whether it may serve again.
const DISPUTE_POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    reader: Reader,
    pub(crate) head: Head,
    /// The settings of the next block.
    pub(crate) settings: Settings,
    /// The controls, if a developer steers the chain.
    pub(crate) controls: Option<Controls>,
    /// The time at which calls run, in milliseconds. It is the head's until the chain dates it.
    pub(crate) now: u64,
}

impl Snapshot {
    /// Returns the number of blocks that a developer's chain has dropped.
    pub(crate) fn dropped(&self) -> u64 {
        self.controls.map_or(0, |controls| controls.dropped)
    }

    /// Returns what grows with each change: only an action can take the head back, or rewrite it.
    fn progress(&self) -> (u64, u64) {
        (self.controls.map_or(0, |controls| controls.actions), self.head.number)
    }

    /// Reads rows on a thread that may block.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&View<'_>) -> T + Send + 'static,
    ) -> Result<T, SubmitError> {
        let reader = self.reader.clone();
        let task = aether_task::spawn_blocking(move || reader.read(ask));
        task.await.unwrap_or_else(|error| Err(SubmitError::Read { reason: error.to_string() }))
    }
}

/// What a member knows of its chain.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a member has one, which is mostly `Latest`")]
pub(crate) enum Known {
    /// It has no genesis block yet.
    Nothing,
    Latest(Snapshot),
    Stopped(SubmitError),
}

impl Known {
    /// Like [`has`](Self::has), for the place of a cursor.
    pub(crate) fn has_place(&self, place: u64) -> bool {
        let dropped = if let Self::Latest(snapshot) = self { snapshot.dropped() } else { 0 };
        self.has(place.saturating_sub(dropped))
    }

    /// Whether waiting for a block is over: it is there, or never will be.
    pub(crate) const fn has(&self, number: u64) -> bool {
        match self {
            Self::Nothing => false,
            Self::Latest(snapshot) => snapshot.head.number >= number,
            Self::Stopped(_) => true,
        }
    }
}

/// Publishes a member's latest snapshot, so that reads never wait for the thread that votes.
#[derive(Clone, Debug)]
pub(crate) struct Publisher {
    pub(crate) group: Group<Machine>,
    pub(crate) vm: Arc<Vm>,
    known: Arc<watch::Sender<Known>>,
    /// The group's height up to which all heads have been published.
    height: Arc<AtomicU64>,
    /// When the last barrier ended, if a quorum answered it.
    confirmed: Arc<Mutex<Option<Instant>>>,
}

impl Publisher {
    pub(crate) fn new(group: Group<Machine>, vm: Arc<Vm>) -> Self {
        Self {
            group,
            vm,
            known: Arc::new(watch::Sender::new(Known::Nothing)),
            height: Arc::default(),
            confirmed: Arc::default(),
        }
    }

    /// Returns a receiver that is woken by each new head.
    pub(crate) fn watch(&self) -> watch::Receiver<Known> {
        self.known.subscribe()
    }

    pub(crate) fn latest(&self) -> Option<Snapshot> {
        match &*self.known.borrow() {
            Known::Latest(snapshot) => Some(snapshot.clone()),
            Known::Nothing | Known::Stopped(_) => None,
        }
    }

    /// Waits until the group has applied `height`, and publishes its state. Returns its height.
    pub(crate) async fn publish(&self, height: u64) -> Result<u64, SubmitError> {
        let reader = self.group.reader_from(height).await?;
        let height = reader.height();
        // The head was just written, so it is in memory.
        let Some(head) = reader.read(|view| rows::read::<Head>(view, rows::HEAD))? else {
            return Ok(height);
        };
        let settings = reader.read(|view| self.vm.settings(view))?;
        let is_dev = self.vm.config.is_dev;
        let controls = if is_dev { reader.read(|view| view.read(rows::CONTROLS))? } else { None };
        let snapshot = Snapshot { reader, head, settings, controls, now: head.time };
        self.known.send_if_modified(|known| {
            let is_newer = match known {
                Known::Nothing => true,
                Known::Latest(latest) => latest.progress() < snapshot.progress(),
                Known::Stopped(_) => false,
            };
            if is_newer {
                *known = Known::Latest(snapshot);
            }
            is_newer
        });
        self.height.fetch_max(height, SeqCst);
        Ok(height)
    }

    /// Passes the group's barrier.
    pub(crate) async fn barrier(&self) -> Result<Barrier, SubmitError> {
        let barrier = self.group.barrier().await?;
        let confirmed = (barrier.freshness == Freshness::Current).then(now);
        *self.confirmed.lock().expect("no panic holds the lock") = confirmed;
        Ok(barrier)
    }

    /// Whether a quorum has answered the last barrier, at most this long ago.
    pub(crate) fn was_current_within(&self, time: Duration) -> bool {
        self.confirmed.lock().expect("no panic holds the lock").is_some_and(|at| now() - at < time)
    }

    /// Passes the group's barrier, and publishes the state behind it.
    pub(crate) async fn catch_up(&self) -> Result<Freshness, SubmitError> {
        let barrier = self.barrier().await?;
        if self.height.load(SeqCst) < barrier.height {
            self.publish(barrier.height).await?;
        }
        Ok(barrier.freshness)
    }

    /// Publishes each new state until the member stops. Withdraws it while it is disputed.
    pub(crate) async fn run(self) {
        loop {
            let mut next = 0;
            let error = loop {
                match self.publish(next).await {
                    Ok(height) => next = height + 1,
                    Err(error) => break error,
                }
            };
            let may_be_dispute = matches!(error, SubmitError::Halted { .. });
            self.known.send_replace(Known::Stopped(error));
            if !may_be_dispute || !self.outlasts_dispute().await {
                return;
            }
            self.known.send_replace(Known::Nothing);
        }
    }

    /// Waits for the end of a dispute, and returns whether the member still runs.
    async fn outlasts_dispute(&self) -> bool {
        while let Ok(progress) = self.group.progress().await
            && progress.halt.is_none()
        {
            if !progress.is_disputed {
                return true;
            }
            tokio::time::sleep(DISPUTE_POLL).await;
        }
        false
    }
}
