//! The incarnation handshake at startup. The module `permit` explains why it is needed.

use aether_core::Time;
use aether_light::{Certificate, Vote};

use super::{Fault, Peer, Scheme, Simplex, To};
use crate::simplex::proto::{
    message::Message,
    permit::{Verdict, VotingPermit},
    record::{Nonce, OwnVotes, Record},
};

impl<S: Scheme> Simplex<S> {
    /// Lets a member that was created [`unadmitted`](Self::unadmitted) vote from now on. It logs
    /// an incarnation, also as a follower, which shows at the next start that it has memory.
    pub fn admit(&mut self, now: Time) {
        if std::mem::replace(&mut self.is_admitted, true) {
            return;
        }
        self.now = now;
        self.source = None;
        let nonce = self.permit.start();
        if self.config.me.is_none() {
            let number = self.log.incarnations().saturating_add(1);
            self.persist(Record::Life { epoch: self.config.epoch, number, nonce });
        }
        self.start(nonce);
        self.try_propose();
        self.update_timers();
    }

    /// Whether the validators have accepted a later incarnation while this one was voting. Another
    /// process then has the same key, and the driver should halt.
    pub const fn is_replaced(&self) -> bool {
        self.is_replaced
    }

    /// Notes the vote of a valid certificate. A validator that decides alone has signed every
    /// certificate of its epoch, so its log must know of that view.
    pub(crate) fn note_certified(&mut self, vote: &Vote) {
        self.has_forgotten |= self.config.decides_alone()
            && vote.epoch == self.config.epoch
            && vote.view > self.tip.view
            && !self.log.is_closed(vote.view)
            && self.log.voted(vote.view) == OwnVotes::default();
    }

    /// Whether a certificate has shown since the last call that this validator, which decides
    /// alone, has forgotten a vote. Its log is then lost, or an old copy.
    pub const fn take_forgotten(&mut self) -> bool {
        std::mem::replace(&mut self.has_forgotten, false)
    }

    /// Only follows until it is [admitted](Self::admit) again, and marks the log as restored.
    pub(crate) fn withdraw(&mut self) {
        self.is_admitted = false;
        self.permit = VotingPermit::new(self.permit.incarnation(), self.permit.start());
        self.persist(Record::restored(false));
    }

    /// Whether this validator has asked for permission to vote, and waits for replies.
    pub(super) fn awaits_permit(&self) -> bool {
        self.config.me.is_some() && self.is_admitted && self.permit.is_pending()
    }

    /// Requests permission to vote. Reuses the log's latest incarnation if no quorum is known to
    /// have recorded it, and otherwise starts the next incarnation.
    pub(super) fn start(&mut self, start: Nonce) {
        let Some(me) = self.config.me.filter(|_| self.is_admitted) else { return };
        match self.log.incarnation() {
            Some(incarnation) if self.log.known(me) != Some(incarnation) => {
                self.permit = VotingPermit::new(incarnation, start);
                self.request_permit(me);
            }
            _ => self.start_incarnation(self.log.incarnations(), start),
        }
    }

    /// Logs the incarnation after `above`, and requests permission to vote in it.
    fn start_incarnation(&mut self, above: u64, start: Nonce) {
        let Some(me) = self.config.me else { return };
        let incarnation = (above.saturating_add(1), start);
        self.permit = VotingPermit::new(incarnation, start);
        self.persist_incarnation(me);
    }

    /// Increments the running incarnation's number, if a renewal is due.
    pub(super) fn renew_incarnation(&mut self) {
        let Some(me) = self.config.me else { return };
        if self.permit.is_pending() || self.now < self.renewed + self.config.renewal {
            return;
        }
        self.permit.renew();
        self.persist_incarnation(me);
    }

    fn persist_incarnation(&mut self, me: u16) {
        let (number, nonce) = self.permit.incarnation();
        self.persist(Record::Life { epoch: self.config.epoch, number, nonce });
        self.request_permit(me);
    }

    fn request_permit(&mut self, me: u16) {
        self.send_hello(To::Validators);
        let left = self.view - 1;
        self.on_permit_reply(me, None, left);
    }

    pub(super) fn send_hello(&mut self, to: To) {
        let ((number, nonce), start) = (self.permit.incarnation(), self.permit.start());
        let epoch = self.config.epoch;
        self.send(to, Message::Hello { epoch, number, nonce, start });
    }

    /// Records a validator's incarnation, unless a later one is already recorded.
    pub(super) fn on_hello(&mut self, from: Peer, (number, nonce): (u64, Nonce), start: Nonce) {
        let place = u16::try_from(from.0).ok();
        let place = place.filter(|place| self.config.validators.get(*place).is_some());
        let (Some(place), true) = (place, self.config.me.is_some()) else { return };
        let (epoch, before) = (self.config.epoch, self.log.known(place));
        let is_same = before == Some((number, nonce));
        let known = before.filter(|(known, _)| *known >= number && !is_same);
        if known.is_none() && !is_same {
            self.persist(Record::Known { epoch, validator: place, number, nonce });
        }
        let known = known.map(|(known, _)| known);
        let latest = self.latest().cloned();
        self.send_to(from, Message::Welcome { epoch, number, start, known, latest });
        if self.is_admitted && self.permit.is_waiting_for(place) {
            // The peer may have been offline when this node sent its own hello.
            self.send_hello(To::Peer(from));
        }
    }

    pub(super) fn on_welcome(
        &mut self,
        from: Peer,
        (number, start): (u64, Nonce),
        known: Option<u64>,
        latest: Option<Certificate>,
    ) {
        let place = u16::try_from(from.0).ok();
        let place = place.filter(|place| self.config.validators.get(*place).is_some());
        let Some(place) = place else { return };
        let is_answer = number == self.permit.incarnation().0 && start == self.permit.start();
        if !is_answer || !self.awaits_permit() {
            return;
        }
        let left = match latest {
            None => 0,
            Some(latest) => {
                let of = self.verifier();
                let is_own = latest.vote().epoch == self.config.epoch;
                if !is_own || latest.verify(of.group, of.set, of.scheme).is_err() {
                    return self.penalize(from, Fault::Certificate);
                }
                let view = latest.vote().view;
                self.on_certificate(from, latest);
                view
            }
        };
        self.on_permit_reply(place, known, left);
    }

    fn on_permit_reply(&mut self, by: u16, known: Option<u64>, left: u64) {
        let was_voting = self.permit.is_accepted();
        match self.permit.on_reply(by, known, left, &self.config.validators) {
            Verdict::Pending => {}
            Verdict::Granted => {
                self.renewed = self.now;
                let (number, nonce) = self.permit.incarnation();
                let me = self.config.me.expect("only validators are permitted to vote");
                let epoch = self.config.epoch;
                self.persist(Record::Known { epoch, validator: me, number, nonce });
                if !was_voting {
                    self.resend_votes(To::Validators);
                    self.make_progress();
                }
            }
            Verdict::Lost { known, through } => {
                self.is_replaced |= was_voting;
                self.persist(Record::Abstain { through: (self.config.epoch, through) });
                self.start_incarnation(known, self.permit.start());
            }
        }
    }
}
