//! The chain's clock, and its empty blocks: one a minute, and more while clients wait for them.

mod proto;

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use aether_consensus::Freshness;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use self::proto::Demand;
use crate::{
    env::{now, wall},
    import,
    machine::{Command, earliest_tick, next_tick},
    snapshot::{Publisher, Snapshot},
};

/// The time by which each validator's tick follows that of the one before it. From rules version 2
/// on it is longer, because a second tick would seal a second block.
const STAGGER: Duration = Duration::from_millis(100);
const IDLE_STAGGER: Duration = Duration::from_secs(1);
/// How long a reading of the group's clock is used.
const READING_LIFETIME: Duration = Duration::from_millis(250);
/// The longest sleep without a look at the clock, which may have been corrected.
const MAX_SLEEP: Duration = Duration::from_secs(5);
/// How long an estimate waits for a block.
const SEAL_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Ticker {
    publisher: Publisher,
    /// The group's time, and when it was read.
    reading: Mutex<Option<(u64, Instant)>>,
    demand: Mutex<Demand>,
    polled: Notify,
    /// Held by the estimate that waits for a block.
    sealing: tokio::sync::Mutex<()>,
}

impl Ticker {
    pub(crate) fn new(publisher: Publisher) -> Arc<Self> {
        Arc::new(Self {
            publisher,
            reading: Mutex::default(),
            demand: Mutex::default(),
            polled: Notify::new(),
            sealing: tokio::sync::Mutex::default(),
        })
    }

    fn demand(&self) -> MutexGuard<'_, Demand> {
        self.demand.lock().expect("no panic holds the lock")
    }

    /// Returns the validators' time, in milliseconds since 1970.
    pub(crate) async fn time(&self) -> u64 {
        let reading = *self.reading.lock().expect("no panic holds the lock");
        if let Some((time, at)) = reading.filter(|(_, at)| now() - *at < READING_LIFETIME) {
            return time + u64::from((now() - at).subsec_millis());
        }
        let time = self.publisher.group.time().await.unwrap_or_else(|_| wall());
        *self.reading.lock().expect("no panic holds the lock") = Some((time, now()));
        time
    }

    async fn sleep_until(&self, time: u64) {
        while let left @ 1.. = time.saturating_sub(self.time().await) {
            sleep(Duration::from_millis(left).min(MAX_SLEEP)).await;
        }
    }

    /// Notes that a client has looked for a new block.
    pub(crate) fn on_poll(&self) {
        self.polled.notify_waiters();
    }

    /// Waits until a time, and tries to get a block that has it. No later block can then be
    /// earlier, whatever its leader's clock shows.
    pub(crate) async fn reach(&self, time: u64) {
        let sealed = async {
            self.sleep_until(time).await;
            let _turn = self.sealing.lock().await;
            while let Some(Snapshot { head, settings, .. }) = self.publisher.latest() {
                if head.time >= time || settings.rules < 2 || !self.demand().on_estimate() {
                    return;
                }
                self.sleep_until(earliest_tick(&head, settings.rules)).await;
                self.tick().await;
            }
        };
        let _ = timeout(SEAL_WAIT, sealed).await;
    }

    /// Asks for empty blocks until the future is dropped.
    pub(crate) async fn run(&self) {
        let mut heads = self.publisher.watch();
        loop {
            heads.mark_unchanged();
            let latest = self.publisher.latest().map(|latest| (latest.head, latest.settings.rules));
            let ticking = async {
                let Some((head, rules)) = latest else { return self.start().await };
                if self.publisher.latest().is_some_and(|latest| latest.controls.is_some()) {
                    return std::future::pending().await;
                }
                self.demand().on_head(head.time, head.empty_blocks);
                let stagger = if rules < 2 { STAGGER } else { IDLE_STAGGER };
                // A test reads the head before it first steers, and has nothing to confirm yet.
                let config = &self.publisher.vm.config;
                let age = head.number - config.first_block;
                let is_unused = config.is_dev && head.empty_blocks > age;
                let serves_polls = rules >= 2 && !is_unused;
                tokio::select! {
                    () = self.keep_time(next_tick(&head, rules), stagger) => {}
                    () = self.serve_polls(earliest_tick(&head, rules)), if serves_polls => {}
                }
            };
            tokio::select! {
                biased;
                _ = heads.changed() => {}
                () = ticking => {}
            }
        }
    }

    /// Asks for the genesis block, unless parts of a genesis file have yet to come.
    async fn start(&self) {
        let group = &self.publisher.group;
        let wanted = group.query_local(|machine, rows| import::wanted(&machine.vm.config, rows));
        if matches!(wanted.await, Ok(None)) && self.wait_for_turn(STAGGER).await {
            self.tick().await;
        }
        sleep(STAGGER).await;
    }

    /// Asks for the block that is due at a time although nobody waits for it.
    async fn keep_time(&self, due: u64, stagger: Duration) {
        loop {
            self.sleep_until(due).await;
            if self.wait_for_turn(stagger).await && self.is_current().await {
                self.tick().await;
            }
            sleep(stagger).await;
        }
    }

    /// Asks for a block after each poll that deserves one.
    async fn serve_polls(&self, earliest: u64) {
        let since = now();
        loop {
            self.polled.notified().await;
            let Some(pause) = self.demand().on_poll(now() - since) else { continue };
            sleep(pause).await;
            self.sleep_until(earliest).await;
            if self.is_current().await {
                self.tick().await;
            }
        }
    }

    /// Validators take turns, so that one tick is enough. Returns whether this member is one.
    async fn wait_for_turn(&self, stagger: Duration) -> bool {
        let place = self.publisher.group.status().await.ok().and_then(|status| status.place);
        // A follower checks now and then whether it has been elected.
        sleep(stagger * place.map_or(10, u32::from)).await;
        place.is_some()
    }

    /// Whether no later head is known. A member that catches up finds each of its heads overdue.
    async fn is_current(&self) -> bool {
        let head = || self.publisher.latest().map(|latest| latest.head.hash);
        let before = head();
        let freshness = self.publisher.catch_up().await;
        freshness.is_ok_and(|freshness| freshness != Freshness::Behind) && head() == before
    }

    async fn tick(&self) {
        if let Err(error) = self.publisher.group.submit(&Command::Tick).await {
            tracing::debug!(%error, "tick not confirmed");
        }
        // The block gets published meanwhile, unless the leader found the tick early.
        sleep(STAGGER).await;
    }
}
