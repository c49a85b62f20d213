//! The roster driver, which reports membership changes to the program and to other features.

use std::{collections::BTreeSet, time::Duration};

use aether_core::{Protocol as _, PublicKey, Time};
use tokio::sync::{broadcast, mpsc, oneshot};

use super::{
    Member, MemberEvent,
    proto::{self as roster, Card, Roster},
};
use crate::{
    blobs::BlobsEvent,
    common::{
        clock::Clock,
        proto::{budget::Fault, frame_kind},
    },
    driver::{self, Command, RosterChange},
    identity::peer_id,
    metrics::Metrics,
    services::ServicesEvent,
};

/// The role advertised by an admin node, which renews other nodes' memberships.
pub(crate) const ADMIN_ROLE: &str = "admin";

/// A member that has run for this long before it is listed comes from another part of the mesh.
const NEWCOMER: Duration = Duration::from_secs(60);

/// An event for the roster driver.
#[derive(Debug)]
pub(crate) enum RosterEvent {
    Message { from: PublicKey, message: roster::Message },
    Exchange { from: PublicKey, exchange: roster::Exchange },
    Connected { peer: PublicKey },
    Disconnected { peer: PublicKey },
    Unreachable { peer: PublicKey },
    Profile(roster::Profile),
    Tags(BTreeSet<u32>),
}

#[derive(Debug)]
pub(crate) enum Request {
    List { reply: oneshot::Sender<Vec<Member>> },
    Leave { reply: oneshot::Sender<()> },
}

/// Runs the roster and passes its frames to the network driver.
pub(crate) struct RosterDriver {
    pub(crate) roster: Roster,
    pub(crate) clock: Clock,
    pub(crate) metrics: Metrics,
    pub(crate) network: mpsc::Sender<Command>,
    pub(crate) events: broadcast::Sender<MemberEvent>,
    pub(crate) services: mpsc::Sender<ServicesEvent>,
    pub(crate) blobs: mpsc::Sender<BlobsEvent>,
}

/// Roster outputs to send to the other drivers.
#[derive(Debug, Default)]
struct Effects {
    commands: Vec<Command>,
    changes: Vec<RosterChange>,
    events: Vec<ServicesEvent>,
}

impl RosterDriver {
    /// Runs until the network driver stops or all handles are dropped.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<RosterEvent>,
    ) {
        loop {
            let wake = self.roster.poll_timeout();
            // Process received messages before acting on a timeout.
            let effects = tokio::select! {
                biased;
                event = events.recv() => match event {
                    None => return,
                    Some(event) => self.on_event(event),
                },
                request = requests.recv() => match request {
                    None => return,
                    Some(Request::List { reply }) => {
                        let _ = reply.send(self.list());
                        continue;
                    }
                    Some(Request::Leave { reply }) => {
                        let effects = self.drive(roster::Input::Leave);
                        self.send(effects).await;
                        let _ = reply.send(());
                        continue;
                    }
                },
                () = self.clock.sleep_until(wake) => self.drive(roster::Input::Timeout),
            };
            if !self.send(effects).await {
                return;
            }
        }
    }

    async fn send(&self, mut effects: Effects) -> bool {
        // During shutdown the services and blobs drivers stop before this one.
        if !effects.events.is_empty() {
            let nodes = self.roster.members().len() + 1;
            let _ = self.blobs.send(BlobsEvent::Nodes(nodes)).await;
        }
        for event in effects.events {
            let _ = self.services.send(event).await;
        }
        if !effects.changes.is_empty() {
            // The addresses of a new member come before the frames for it.
            effects.commands.insert(0, Command::Roster(effects.changes));
        }
        driver::flush(&self.network, &mut effects.commands).await.is_ok()
    }

    fn on_event(&mut self, event: RosterEvent) -> Effects {
        use roster::Input;
        let now = self.clock.now();
        let roster = &mut self.roster;
        match event {
            RosterEvent::Message { from, message } => {
                roster.handle(now, Input::Message { from, message });
            }
            RosterEvent::Exchange { from, exchange } => {
                roster.handle(now, Input::Exchange { from, exchange });
            }
            RosterEvent::Connected { peer } => roster.handle(now, Input::Connected { peer }),
            RosterEvent::Disconnected { peer } => roster.handle(now, Input::Disconnected { peer }),
            RosterEvent::Unreachable { peer } => roster.on_unreachable(now, peer),
            RosterEvent::Profile(profile) => roster.handle(now, Input::Profile(profile)),
            RosterEvent::Tags(tags) => roster.advertise(now, &tags),
        }
        self.drain()
    }

    fn drive(&mut self, input: roster::Input) -> Effects {
        self.roster.handle(self.clock.now(), input);
        self.drain()
    }

    #[tracing::instrument(level = "trace", skip_all)]
    fn drain(&mut self) -> Effects {
        let mut effects = Effects::default();
        while let Some(output) = self.roster.poll_output() {
            self.on_output(output, &mut effects);
        }
        let members = self.roster.members().len();
        self.metrics.members.set(i64::try_from(members).unwrap_or(i64::MAX));
        self.metrics.doubt.set(self.roster.doubt().into());
        effects
    }

    fn on_output(&self, output: roster::Output, effects: &mut Effects) {
        match output {
            roster::Output::Send { to, message } => {
                let frame = frame_kind::encode(frame_kind::ROSTER, &message);
                effects.commands.push(match self.roster.card().is_leaving() {
                    true => Command::Send { to, frame },
                    false => Command::Post { to, frame },
                });
            }
            roster::Output::Exchange { to, exchange } => {
                let frame = frame_kind::encode(frame_kind::EXCHANGE, &exchange);
                effects.commands.push(Command::Post { to, frame });
            }
            roster::Output::Tags { peer, tags } => {
                effects.changes.push(RosterChange::Tags { peer, tags });
            }
            roster::Output::Refuted => effects.events.push(ServicesEvent::Missed),
            roster::Output::Outdated { peer } => {
                effects.changes.push(RosterChange::Outdated { peer });
            }
            roster::Output::Joined(card) => {
                tracing::info!(peer = %peer_id(&card.peer()), "member joined");
                let _ = self.events.send(MemberEvent::Joined(peer_id(&card.peer())));
                if Duration::from_millis(Clock::wall_millis().saturating_sub(card.life)) > NEWCOMER
                {
                    effects.events.push(ServicesEvent::Missed);
                }
                effects.push_card(card);
            }
            roster::Output::Updated(card) => {
                let _ = self.events.send(MemberEvent::Updated(peer_id(&card.peer())));
                effects.push_card(card);
            }
            roster::Output::Left { peer, is_graceful } => {
                effects.events.push(ServicesEvent::MemberLeft { peer, is_graceful });
                effects.changes.push(RosterChange::Left { peer, is_graceful });
                let peer = peer_id(&peer);
                tracing::info!(%peer, is_graceful, "member left or failed");
                let event = match is_graceful {
                    true => MemberEvent::Left(peer),
                    false => MemberEvent::Failed(peer),
                };
                let _ = self.events.send(event);
            }
            roster::Output::Forged { from } => {
                effects.commands.push(Command::Penalize { peer: from, fault: Fault::Forged });
            }
        }
    }

    fn list(&self) -> Vec<Member> {
        let now: Time = self.clock.now();
        let member = |(peer, member): (_, &roster::Member)| Member {
            peer: peer_id(peer),
            addresses: member
                .card
                .profile
                .addresses
                .iter()
                .filter_map(|text| text.parse().ok())
                .collect(),
            agent: member.card.profile.agent.clone(),
            roles: member.card.profile.roles.clone(),
            is_symmetric: member.card.profile.is_symmetric,
            started: member.card.life,
            latency: member.latency,
            last_seen: now.since(member.last_seen),
            suspect: member.suspect_since.is_some(),
        };
        self.roster.members().iter().map(member).collect()
    }
}

impl Effects {
    fn push_card(&mut self, card: Card) {
        let (peer, incarnation) = (card.peer(), card.life);
        self.events.push(ServicesEvent::Member { peer, incarnation });
        let admits = card.profile.roles.iter().any(|role| role == ADMIN_ROLE);
        let addresses = card.profile.addresses;
        self.changes.push(RosterChange::Card { peer, incarnation, addresses, admits });
    }
}
