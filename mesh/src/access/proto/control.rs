//! A node's access control state machine. See rules 7 to 12 of the [module](super).

mod dissemination;
mod renewal;
mod types;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{Genesis, Protocol, PublicKey, SecretKey, Time};

pub use self::types::{Config, Input, Output};
use super::{Capability, Issuer, Message, Pass, Refusal, Revocations, Role, Wall};

/// The access control state machine. See the [module](super).
#[derive(Debug)]
pub struct AccessControl {
    config: Config,
    genesis: Genesis,
    key: SecretKey,
    /// The admin key, if this node holds one.
    root: Option<Issuer>,
    own: (Capability, Pass),
    locked_out: bool,
    /// The last wall-clock reading, and the monotonic time at which it was taken.
    clock: (Time, Wall),
    revocations: Revocations,
    neighbours: BTreeMap<PublicKey, Neighbour>,
    next_state: Time,
    next_renewal: Time,
    /// The admin that received the last renewal request.
    last_admin: Option<PublicKey>,
    outputs: VecDeque<Output>,
}

#[derive(Debug)]
struct Neighbour {
    capability: Capability,
    pass: Pass,
    linked: bool,
    /// The earliest time at which each kind of reply may be sent again.
    next_reply: [Time; 4],
}

/// A kind of reply, rate-limited per neighbour.
#[derive(Clone, Copy, Debug)]
enum ReplyKind {
    Want,
    Statements,
    Show,
    Renewed,
}

impl Neighbour {
    fn allow_reply(&mut self, now: Time, kind: ReplyKind, interval: Duration) -> bool {
        let next_reply = &mut self.next_reply[kind as usize];
        let may = now >= *next_reply;
        if may {
            *next_reply = now + interval;
        }
        may
    }
}

impl AccessControl {
    /// Creates the state machine for the node with `key` and the capability `own`. `root` is the
    /// admin key, if the node holds one. `revocations` must already be verified.
    ///
    /// # Errors
    /// Fails if `own` belongs to another node or breaks the chain rules. Expiry and revocation are
    /// reported as an output instead.
    pub fn new(
        config: Config,
        genesis: Genesis,
        key: SecretKey,
        root: Option<Issuer>,
        own: Capability,
        revocations: Revocations,
        clock: (Time, Wall),
    ) -> Result<Self, Refusal> {
        let pass = own.verify_signed(&key.public(), &genesis)?;
        Ok(Self {
            config,
            genesis,
            key,
            root,
            own: (own, pass),
            locked_out: false,
            clock,
            revocations,
            neighbours: BTreeMap::new(),
            next_state: clock.0,
            next_renewal: clock.0,
            last_admin: None,
            outputs: VecDeque::new(),
        })
    }

    /// Returns the node's own capability and its claims.
    pub fn own(&self) -> (&Capability, &Pass) {
        (&self.own.0, &self.own.1)
    }

    /// Returns the known revocations.
    pub fn revocations(&self) -> &Revocations {
        &self.revocations
    }

    /// Returns the claims of all connected peers.
    pub fn neighbours(&self) -> impl Iterator<Item = &Pass> {
        self.neighbours.values().map(|neighbour| &neighbour.pass)
    }

    fn verify(
        &self,
        wall: Wall,
        peer: &PublicKey,
        presented: &Capability,
    ) -> Result<Pass, Refusal> {
        let skew = self.config.clock_skew;
        presented.verify_within(skew, peer, &self.genesis, wall, &self.revocations)
    }

    fn check(&self, wall: Wall, capability: &Capability) -> Result<(), Refusal> {
        capability.check_now(self.config.clock_skew, wall, &self.revocations)
    }

    fn wall(&self, now: Time) -> Wall {
        self.clock.1 + now.since(self.clock.0)
    }

    /// Returns the first monotonic time at which the wall clock is past `wall`.
    fn time_after(&self, wall: Wall) -> Time {
        self.clock.0 + wall.since(self.clock.1) + Duration::from_secs(1)
    }

    fn send(&mut self, to: PublicKey, message: Message) {
        self.outputs.push_back(Output::Send { to, message });
    }

    fn broadcast(&mut self, but: Option<PublicKey>, message: &Message) {
        let linked = self.neighbours.iter().filter(|(_, neighbour)| neighbour.linked);
        let to: Vec<PublicKey> = linked.map(|(peer, _)| *peer).collect();
        for peer in to.into_iter().filter(|peer| Some(*peer) != but) {
            self.send(peer, message.clone());
        }
    }

    fn state(&self) -> Message {
        Message::State {
            revocations: (*self.revocations.digest().as_bytes()).into(),
            capability: self.own.0.id().into(),
        }
    }

    fn on_connected(&mut self, now: Time, peer: PublicKey, capability: Capability) {
        let wall = self.wall(now);
        match self.verify(wall, &peer, &capability) {
            Ok(pass) => {
                // Keep the newer capability: this connection may have started before the peer's
                // renewal.
                let known = self.neighbours.get(&peer);
                if known.is_none_or(|known| known.pass.expires <= pass.expires) {
                    self.admit(capability, pass);
                }
            }
            // The capability became invalid after the admission check.
            Err(why) => self.disconnect(peer, why),
        }
    }

    fn admit(&mut self, capability: Capability, pass: Pass) {
        let before = self.neighbours.remove(&pass.peer);
        let (linked, next_reply) =
            before.map_or((false, [Time::ZERO; 4]), |b| (b.linked, b.next_reply));
        self.neighbours.insert(pass.peer, Neighbour { capability, pass, linked, next_reply });
        self.outputs.push_back(Output::Admitted(pass));
    }

    fn disconnect(&mut self, peer: PublicKey, why: Refusal) {
        self.neighbours.remove(&peer);
        self.outputs.push_back(Output::Cut { peer, why });
    }

    fn on_linked(&mut self, now: Time, peer: PublicKey) {
        let Some(neighbour) = self.neighbours.get_mut(&peer) else { return };
        neighbour.linked = true;
        let is_admin = neighbour.pass.role == Role::Admin;
        self.send(peer, self.state());
        if is_admin && self.needs_renewal(now) {
            self.next_renewal = now;
        }
    }

    fn on_message(&mut self, now: Time, from: PublicKey, message: Message) {
        if !self.neighbours.contains_key(&from) {
            return;
        }
        match message {
            Message::State { revocations, capability } => {
                self.on_state(now, from, &revocations, capability.into());
            }
            Message::Want { held } => self.on_want(now, from, &held),
            Message::Revocations { statements } => self.on_statements(now, from, &statements),
            Message::Ask => {
                if self.allow_reply(now, from, ReplyKind::Show) {
                    self.send(from, self.show_message());
                }
            }
            Message::Show { capability } => self.on_show(now, from, &capability),
            Message::Renew => self.on_renew(now, from),
            Message::Renewed { capability } => self.on_renewed(now, from, &capability),
        }
    }

    fn allow_reply(&mut self, now: Time, peer: PublicKey, kind: ReplyKind) -> bool {
        let interval = self.config.answer_interval;
        self.neighbours.get_mut(&peer).is_some_and(|n| n.allow_reply(now, kind, interval))
    }

    fn on_timeout(&mut self, now: Time) {
        self.renew(now);
        self.sweep(now);
        if now < self.next_state {
            return;
        }
        self.next_state = now + self.config.state_interval;
        for key in self.revocations.forget_over(self.wall(now)) {
            self.outputs.push_back(Output::Forget(key));
        }
        self.broadcast(None, &self.state());
    }
}

impl Protocol for AccessControl {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        match input {
            Input::Wall(wall) => {
                self.clock = (now, wall);
                self.sweep(now);
            }
            Input::Connected { peer, capability } => self.on_connected(now, peer, *capability),
            Input::Linked { peer } => self.on_linked(now, peer),
            Input::Disconnected { peer } => {
                self.neighbours.remove(&peer);
            }
            Input::Message { from, message } => self.on_message(now, from, message),
            Input::Revoke(revocation) => {
                if self.insert_revocation(now, &revocation) == Ok(true) {
                    self.spread(now, None, &[revocation]);
                }
            }
            Input::Hold(capability) => {
                let (key, wall) = (self.key.public(), self.wall(now));
                if let Ok(pass) = self.verify(wall, &key, &capability) {
                    self.adopt(now, *capability, pass);
                }
            }
            Input::Renewed(capability) => {
                let (key, wall) = (self.key.public(), self.wall(now));
                if let Ok(pass) = self.verify(wall, &key, &capability) {
                    self.adopt_if_better(now, *capability, pass);
                }
            }
            Input::Timeout => {}
        }
        self.on_timeout(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let expiries = self.neighbours.values().map(|neighbour| neighbour.pass.expires);
        let expiry = expiries.min().map(|at| self.time_after(at + self.config.clock_skew));
        let renewal = self.next_renewal.max(self.renewal_from());
        Some(renewal.min(self.next_state).min(expiry.unwrap_or(Time::MAX)))
    }
}
