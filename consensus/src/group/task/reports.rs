//! Exchanging reports with peers, and acting on the [comparison](crate::proto::comparison).

use aether_core::{
    PublicKey, Time,
    wire::{Reader, Writer},
};
use aether_light::{Finality, Strict};
use tokio_util::bytes::Bytes;

use super::Driver;
use crate::{
    comparison::proto::{Activity, Halt, REPORT_INTERVAL, Report},
    env::{random_nonce, wall},
    group::links,
    simplex::proto::{
        record::Nonce,
        replica::{Peer, To},
    },
};

/// What this member last told its peers.
pub(super) struct Reporting {
    run: Nonce,
    /// The epoch, the activity, and whether it has memory. Their changes are reported at once.
    told: Option<(u64, Activity, bool)>,
    due: Time,
    count: usize,
}

impl Reporting {
    pub(super) fn new() -> Self {
        Self { run: random_nonce(), told: None, due: Time::ZERO, count: 0 }
    }
}

impl Driver {
    pub(super) fn report(&self) -> Report {
        let (tip, _) = self.chain.newest();
        let (epoch, activity, has_memory) = self.standing();
        Report {
            clock: wall(),
            rules: self.execution.rules(),
            run: self.reporting.run,
            has_memory,
            activity,
            sighting: self.comparison.sighting(self.clock.now(), self.reporting.count),
            begins_after: self.chain.base_height(),
            is_archive: self.options.archives,
            lost: self.backfill.lost.count(),
            ..Report::new(epoch, tip.height, tip.hash, self.chain.root().hash())
        }
    }

    fn standing(&self) -> (u64, Activity, bool) {
        let has_memory = self.member.has_memory(&self.simplex, self.chain.height());
        let is_validator = self.config.me.is_some();
        let has_quorum = self.peers.has_quorum(&self.config);
        let activity = self.progress().activity(is_validator, has_quorum, self.simplex.is_voting());
        (self.execution.elections().epoch(), activity, has_memory)
    }

    pub(super) fn reports(&self) -> Vec<(PublicKey, Report)> {
        [(self.key, self.report())].into_iter().chain(self.peers_reports()).collect()
    }

    pub(super) fn peers_reports(&self) -> Vec<(PublicKey, Report)> {
        self.comparison.reports(self.clock.now()).map(|(key, report)| (*key, *report)).collect()
    }

    /// Reports to all peers, if that is due or there is news.
    pub(super) fn offer_report(&mut self) {
        let now = self.clock.now();
        let standing = Some(self.standing());
        if self.reporting.told != standing || now >= self.reporting.due {
            self.reporting.told = standing;
            self.reporting.count += 1;
            self.reporting.due = now + REPORT_INTERVAL;
            self.send_report(To::Everybody);
        }
    }

    pub(super) fn send_report(&mut self, to: To) {
        let frame = links::frame(links::REPORT, &self.report().encode());
        self.peers.send(to, &frame);
    }

    pub(super) fn on_report(&mut self, from: Peer, report: Report) {
        let Some(key) = self.peers.key(from) else { return };
        self.comparison.on_report(self.clock.now(), key, report);
        self.compare();
        // A peer that has gone past the end of its epoch has forked, however long its history is.
        if report.epoch < self.config.epoch
            && let Ok(Some(end)) = self.chain.end_of_epoch(report.epoch)
            && end.headers[0].height <= report.height
        {
            self.peers.send(To::Peer(from), &finality_frame(&end));
        }
        // A member that has halted on a fork never reaches the peer's height, to compare there.
        // A validator's halt is a concern to the others anyway, and the longer copy should stay
        // available to it, unless that copy's owner can extend it alone.
        let set = &self.config.validators;
        let is_quorum = set.index(&key).is_some_and(|index| set.stake(index) >= set.quorum());
        if self.member.halt() == Some(Halt::Fork)
            && (self.config.me.is_none() || is_quorum)
            && report.activity != Activity::Halted(Halt::Fork)
            && report.height > self.chain.height()
            && let Ok(Some(last)) = self.chain.finality(self.chain.height())
        {
            self.peers.send(To::Peer(from), &finality_frame(&last));
        }
    }

    /// Compares this member with the latest reports, and acts on the result.
    pub(super) fn compare(&mut self) {
        self.comparison.retain_links(|key| self.peers.linked_number(key).is_some());
        self.comparison.set_block_time(self.simplex.tip().time);
        let own = |height| self.chain.hashes_at(height);
        for (key, height) in self.comparison.compare(self.clock.now(), self.chain.height(), own) {
            if let Some(peer) = self.peers.linked_number(&key)
                && let Ok(Some(finality)) = self.chain.finality(height)
            {
                self.peers.send(To::Peer(peer), &finality_frame(&finality));
            }
        }
        let own = self.report();
        let electors =
            own.epoch.checked_sub(1).and_then(|last| self.execution.elections().of(last));
        let now = self.clock.now();
        self.member.on_compared(now, &mut self.simplex, &own, electors, &self.comparison);
        // A follower is remembered as soon as it may get a block.
        self.note_companions();
    }

    /// Asks for blocks that only reports tell of. An idle group doesn't repeat its certificates for
    /// a member that has ignored them, as on a full disk.
    pub(super) fn fetch_reported_blocks(&mut self) {
        let lacks = self.comparison.behind_by(self.clock.now(), self.simplex.tip().height);
        let is_fetching = self.simplex.is_behind() || self.simplex.has_peer_ahead();
        if lacks.is_some() && !is_fetching && !self.is_behind() {
            self.ask_for_blocks(To::Validators);
        }
    }

    /// Halts if this epoch's validators have signed another block than this member has.
    pub(super) fn on_finality(&mut self, from: Peer, bytes: &[u8]) {
        let finality = match Finality::read(&mut Reader::new(bytes)) {
            Ok(finality) => finality,
            Err(error) => return self.penalize(from, &error.to_string()),
        };
        if let Ok(header) = finality.verify(&self.config.group, &self.config.validators, &Strict) {
            let own = self.chain.hashes_at(header.height).map(|(block, _)| block);
            self.member.on_signed(&self.config, header, own);
            self.drain_member();
        }
    }
}

/// Encodes a final block that contradicts a peer's own. Even a halted member sends these.
fn finality_frame(finality: &Finality) -> Bytes {
    let mut writer = Writer::default();
    finality.write(writer.u8(links::FINALITY));
    writer.finish().into()
}
