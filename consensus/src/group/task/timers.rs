//! The driver's timers.

use aether_core::{Protocol as _, Time};
use tokio::time::Instant;

use super::{Driver, TICK};
use crate::{
    env::{now, random_nonce},
    group::links,
    simplex::proto::replica::{Input, To},
};

/// Until this time after its start, even a lone validator looks for members, who may know better.
const LOOK_AROUND: Time = Time::from_millis(30_000);

/// What the driver wakes up for. Timers that are due together fire in this order.
#[derive(Clone, Copy)]
enum Timer {
    /// Each [`TICK`], for chores that need no precise time. It alone runs on a halted member.
    Tick,
    /// Applied blocks are synced, so that the vote log can drop them.
    SyncChain,
    /// Commands that have waited in vain for a vote are sent alone.
    SendCommands,
    /// The blocks of proposals that are still incomplete are requested.
    RequestBlocks,
    /// A view ends, or the protocol repeats a message.
    Protocol,
    /// Log records that have waited in vain for the next vote are committed.
    CommitRecords,
    /// The leader builds the block that it has delayed.
    Propose,
    /// A round of read barriers starts or gives up.
    Barriers,
}

impl Timer {
    const ALL: [Self; 8] = [
        Self::Tick,
        Self::SyncChain,
        Self::SendCommands,
        Self::RequestBlocks,
        Self::Protocol,
        Self::CommitRecords,
        Self::Propose,
        Self::Barriers,
    ];
}

impl Driver {
    pub(super) fn deadline(&self) -> Instant {
        let running = Timer::ALL.into_iter().filter(|_| self.member.halt().is_none());
        running.filter_map(|timer| self.due(timer)).fold(self.next_tick, Instant::min)
    }

    fn due(&self, timer: Timer) -> Option<Instant> {
        let instant = |time| Instant::from(self.clock.instant(time));
        match timer {
            Timer::Tick => Some(self.next_tick),
            Timer::SyncChain => self.writer.due(),
            Timer::SendCommands => self.sending.due(),
            Timer::RequestBlocks => Some(self.slow_frames.hold(self.proposals.due()?)),
            Timer::Protocol => Some(self.slow_frames.hold(instant(self.simplex.poll_timeout()?))),
            Timer::CommitRecords => self.log.due().map(instant),
            Timer::Propose => self.pacing.due(),
            Timer::Barriers => self.reads.barriers.poll_timeout().map(instant),
        }
    }

    pub(super) fn on_timeout(&mut self) {
        for timer in Timer::ALL {
            if self.due(timer).is_some_and(|at| now() >= at) {
                self.fire(timer);
            }
        }
    }

    fn fire(&mut self, timer: Timer) {
        match timer {
            Timer::Tick => {
                self.next_tick = now() + TICK;
                self.maintain_chain();
                self.maintain_standing();
                self.maintain_commands();
            }
            Timer::SyncChain => {
                if let Some(view) = self.writer.take_unsynced() {
                    self.sync(view, false);
                }
            }
            Timer::SendCommands => self.broadcast_commands(),
            Timer::RequestBlocks => {
                for (peer, message) in self.proposals.take_requests() {
                    self.send(To::Peer(peer), links::frame(links::MESSAGE, &message.encode()));
                }
            }
            Timer::Protocol => self.step(Input::Timeout),
            // The driver looks after these whenever it has woken up.
            Timer::CommitRecords | Timer::Propose | Timer::Barriers => {}
        }
    }

    /// Retries what has kept blocks from being applied, pruned or fetched.
    fn maintain_chain(&mut self) {
        self.poll_snapshot();
        self.apply();
        self.prune_backlog();
        self.fetch_history();
        if !self.is_behind() && self.archive.on_tick(self.chain.height(), &self.peers, &self.config)
        {
            self.ask_for_blocks(To::Everybody);
        }
        self.ask_for_anchor(To::Everybody);
    }

    /// Compares this member with its peers, now that its chain is as long as it gets.
    fn maintain_standing(&mut self) {
        self.note_lag();
        self.compare();
        self.fetch_reported_blocks();
        self.refuse_while_stranded();
        self.trust_time(self.time());
        let has_doubts = self.member.doubts_memory() || self.clock.now() < LOOK_AROUND;
        let is_alone =
            self.peers.is_alone(self.config.me) || (has_doubts && self.peers.first().is_none());
        self.targets.send_if_modified(|wanted| {
            std::mem::replace(&mut wanted.is_alone, is_alone) != is_alone
        });
    }

    /// Expires and repeats commands by the time that was just trusted, and asks for blocks.
    fn maintain_commands(&mut self) {
        let status = self.status();
        self.metrics.update(&status);
        if self.pool.expire(self.time(), &self.probe.poll(&status)) {
            // The expired batch leaves a gap in the sequence numbers that would block this session.
            self.pool.start_session(random_nonce());
        }
        self.offer_commands();
        let overdue = self.sending.overdue(now(), &mut self.pool, &self.slow_frames);
        self.send_commands(To::Validators, overdue);
        self.verify_pending();
        self.request_views_while_abstaining();
        // Checking once per tick is enough: under load, blocks are produced anyway.
        self.wants_block = self.execution.wants_block();
        self.update_work();
    }
}
