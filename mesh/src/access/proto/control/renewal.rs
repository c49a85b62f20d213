//! Rules 7 and 8: presenting, renewing and adopting capabilities.

use aether_core::{PublicKey, Time};

use super::{AccessControl, Output, ReplyKind};
use crate::access::proto::{Capability, CapabilityError, Issuer, Message, Pass, Refusal, Role};

/// The reason for not accepting a received capability.
enum ReadError {
    /// No honest node sends such a capability.
    Fault,
    /// The capability is from a later release.
    Newer,
    /// The capability is authentic, but not valid now.
    Invalid(Refusal),
}

impl AccessControl {
    pub(super) fn show_message(&self) -> Message {
        Message::Show { capability: self.own.0.encode().into() }
    }

    pub(super) fn on_show(&mut self, now: Time, from: PublicKey, bytes: &[u8]) {
        match self.read(now, &from, bytes) {
            Ok((capability, pass)) => self.admit(capability, pass),
            Err(ReadError::Fault) => self.outputs.push_back(Output::Fault { from }),
            Err(ReadError::Invalid(why @ Refusal::Revoked { .. })) => self.disconnect(from, why),
            // Keep the peer's previous capability. If that is invalid too, `sweep` disconnects the
            // peer.
            Err(ReadError::Invalid(_) | ReadError::Newer) => {}
        }
    }

    fn read(
        &self,
        now: Time,
        peer: &PublicKey,
        bytes: &[u8],
    ) -> Result<(Capability, Pass), ReadError> {
        let capability = Capability::decode(bytes).map_err(|error| match error {
            CapabilityError::Version { .. } => ReadError::Newer,
            _ => ReadError::Fault,
        })?;
        let wall = self.wall(now);
        match self.verify(wall, peer, &capability) {
            Ok(pass) => Ok((capability, pass)),
            Err(Refusal::Forged | Refusal::OtherMesh | Refusal::OtherPeer) => Err(ReadError::Fault),
            Err(Refusal::Broken(_)) => Err(ReadError::Fault),
            Err(why) => Err(ReadError::Invalid(why)),
        }
    }

    /// Returns this node's issuer, if it may admit others.
    pub(super) fn issuer(&self) -> Option<Issuer> {
        Issuer::for_node(self.root.as_ref(), &self.genesis, &self.key, &self.own)
    }

    pub(super) fn on_renew(&mut self, now: Time, from: PublicKey) {
        let wall = self.wall(now);
        let Some(issuer) = self.issuer() else { return };
        let Some(neighbour) = self.neighbours.get(&from) else { return };
        if self.check(wall, &neighbour.capability).is_err() {
            return;
        }
        let pass = neighbour.pass;
        if !self.allow_reply(now, from, ReplyKind::Renewed) {
            return;
        }
        if let Ok(capability) = issuer.admit(from, pass.role, wall, pass.term, pass.origin) {
            self.send(from, Message::Renewed { capability: capability.encode().into() });
        }
    }

    pub(super) fn on_renewed(&mut self, now: Time, from: PublicKey, bytes: &[u8]) {
        let key = self.key.public();
        match self.read(now, &key, bytes) {
            Ok((capability, pass)) => self.adopt_if_better(now, capability, pass),
            Err(ReadError::Fault) => self.outputs.push_back(Output::Fault { from }),
            // The admin itself may be revoked. The next request goes to a different admin.
            Err(ReadError::Invalid(_) | ReadError::Newer) => {}
        }
    }

    /// Adopts a renewed capability unless the current one is as good.
    pub(super) fn adopt_if_better(&mut self, now: Time, capability: Capability, pass: Pass) {
        let (own, void) = (&self.own.1, self.is_own_invalid(now));
        let longer = pass.expires > own.expires || (own.provisional && !pass.provisional);
        if void || (longer && pass.role == own.role) {
            self.adopt(now, capability, pass);
        }
    }

    /// Whether this node's own capability is currently invalid.
    fn is_own_invalid(&self, now: Time) -> bool {
        self.check(self.wall(now), &self.own.0).is_err()
    }

    pub(super) fn adopt(&mut self, now: Time, capability: Capability, pass: Pass) {
        self.own = (capability.clone(), pass);
        self.locked_out = false;
        self.outputs.push_back(Output::Adopted { capability: Box::new(capability), pass });
        self.broadcast(None, &self.show_message());
        // Renew in time even if memberships last only seconds, as in tests.
        let lasts = pass.expires.since(pass.issued);
        self.next_renewal = now + self.config.renew_interval.min(lasts / 4);
    }

    /// Returns the time at which renewal becomes due.
    pub(super) fn renewal_from(&self) -> Time {
        let pass = &self.own.1;
        if pass.provisional {
            return self.clock.0;
        }
        self.time_after(pass.issued + pass.expires.since(pass.issued) / 2)
    }

    pub(super) fn needs_renewal(&self, now: Time) -> bool {
        now >= self.renewal_from() || self.is_own_invalid(now)
    }

    pub(super) fn renew(&mut self, now: Time) {
        if !self.needs_renewal(now) || now < self.next_renewal {
            return;
        }
        self.next_renewal = now + self.config.renew_interval;
        if self.root.is_some() {
            return self.renew_as_root(now);
        }
        let admins = || {
            let linked = self.neighbours.iter().filter(|(_, neighbour)| neighbour.linked);
            linked.filter(|(_, n)| n.pass.role == Role::Admin).map(|(peer, _)| *peer)
        };
        let next = admins().find(|peer| Some(*peer) > self.last_admin).or_else(|| admins().next());
        if let Some(admin) = next {
            self.last_admin = Some(admin);
            self.send(admin, Message::Renew);
        }
    }

    pub(super) fn renew_as_root(&mut self, now: Time) {
        let (wall, pass) = (self.wall(now), self.own.1);
        let Some(root) = &self.root else { return };
        let renewed = root.admit(pass.peer, pass.role, wall, pass.term, pass.origin);
        let Ok(capability) = renewed else { return };
        if let Ok(pass) = self.verify(wall, &pass.peer, &capability) {
            self.adopt(now, capability, pass);
        }
    }
}
