//! The access driver.

use std::time::Duration;

use aether_core::{Protocol as _, PublicKey, Time};
use tokio::sync::{mpsc, oneshot};

use super::{
    admission::Admission,
    proto::{AccessControl, Input, Message, Output},
    store::AccessStore,
    wall_now,
};
use crate::{
    common::{
        clock::Clock,
        proto::{budget::Fault, frame_kind},
    },
    driver::{self, Command},
    identity::peer_id,
    metrics::Metrics,
};

/// Interval at which the protocol receives the wall-clock time.
const CLOCK_INTERVAL: Duration = Duration::from_secs(10);

/// Interval at which a persisting warning is logged again.
const WARN_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// An event from the network driver to the access driver.
#[derive(Debug)]
pub(crate) enum AccessEvent {
    /// A peer connected. `Admission` holds the capability that it presented.
    Connected {
        peer: PublicKey,
    },
    Linked {
        peer: PublicKey,
    },
    Disconnected {
        peer: PublicKey,
    },
    Message {
        from: PublicKey,
        message: Message,
    },
}

/// A request from a node handle to the access driver.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) input: Input,
    /// Receives a [barrier](AccessStore::barrier) once the input has been handled.
    pub(crate) reply: oneshot::Sender<Option<aether_store::Ticket>>,
}

/// Runs `AccessControl` and applies its outputs to the admission check and the network.
pub(crate) struct AccessDriver {
    pub(crate) control: AccessControl,
    pub(crate) admission: Admission,
    pub(crate) storage: AccessStore,
    pub(crate) clock: Clock,
    pub(crate) metrics: Metrics,
    pub(crate) network: mpsc::Sender<Command>,
}

impl AccessDriver {
    /// Runs until the network driver stops or all handles are dropped.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<AccessEvent>,
    ) {
        let (mut next_check, mut warned) = (self.clock.now(), None);
        let admission = self.admission.clone();
        loop {
            let wake = self.control.poll_timeout().into_iter().chain([next_check]).min();
            let mut commands = tokio::select! {
                biased;
                event = events.recv() => match event {
                    None => return,
                    Some(event) => self.on_event(event),
                },
                request = requests.recv() => match request {
                    None => return,
                    Some(Request { input, reply }) => {
                        let commands = self.drive(input);
                        let _ = reply.send(self.storage.barrier());
                        commands
                    }
                },
                renewed = admission.next_renewal() => self.drive(Input::Renewed(Box::new(renewed))),
                () = self.clock.sleep_until(wake) => self.on_timeout(&mut next_check, &mut warned),
            };
            if driver::flush(&self.network, &mut commands).await.is_err() {
                return;
            }
        }
    }

    fn on_timeout(
        &mut self,
        next_check: &mut Time,
        warned: &mut Option<(Time, String)>,
    ) -> Vec<Command> {
        let now = self.clock.now();
        if now < *next_check {
            return self.drive(Input::Timeout);
        }
        *next_check = now + CLOCK_INTERVAL;
        self.storage.retry();
        let commands = self.drive(Input::Wall(wall_now()));
        self.warn(now, warned);
        commands
    }

    /// Logs the membership warning, if any, once a day.
    fn warn(&self, now: Time, warned: &mut Option<(Time, String)>) {
        let Some(warning) = self.admission.status().warning else {
            *warned = None;
            return;
        };
        let is_old =
            |(at, before): &(Time, String)| *before == warning && now < *at + WARN_INTERVAL;
        if !warned.as_ref().is_some_and(is_old) {
            tracing::warn!("{warning}");
            *warned = Some((now, warning));
        }
    }

    fn on_event(&mut self, event: AccessEvent) -> Vec<Command> {
        match event {
            AccessEvent::Connected { peer } => match self.admission.presented(&peer) {
                Some(capability) => {
                    self.drive(Input::Connected { peer, capability: Box::new(capability) })
                }
                None => {
                    vec![Command::Disconnect {
                        peer,
                        why: "the peer presented no capability".to_owned(),
                    }]
                }
            },
            AccessEvent::Linked { peer } => self.drive(Input::Linked { peer }),
            AccessEvent::Disconnected { peer } => {
                self.admission.remove_peer(&peer);
                self.drive(Input::Disconnected { peer })
            }
            AccessEvent::Message { from, message } => self.drive(Input::Message { from, message }),
        }
    }

    #[tracing::instrument(level = "trace", skip_all)]
    fn drive(&mut self, input: Input) -> Vec<Command> {
        self.control.handle(self.clock.now(), input);
        let mut commands = Vec::new();
        while let Some(output) = self.control.poll_output() {
            commands.extend(self.on_output(output));
        }
        commands
    }

    fn on_output(&mut self, output: Output) -> Option<Command> {
        match output {
            Output::Send { to, message } => {
                return Some(Command::send(to, frame_kind::ACCESS, &message));
            }
            Output::Cut { peer, why } => {
                self.admission.remove_peer(&peer);
                self.metrics.cut.inc();
                return Some(Command::Disconnect { peer, why: why.to_string() });
            }
            Output::Fault { from } => {
                return Some(Command::Penalize { peer: from, fault: Fault::Forged });
            }
            Output::Admitted(pass) => {
                let (member, forgotten) = self.admission.on_admitted(pass);
                self.storage.save_member(member.as_ref(), forgotten.as_ref());
            }
            Output::Adopted { capability, pass } => {
                tracing::info!(role = %pass.role, until = %pass.expires, "membership renewed");
                self.storage.save_capability(&capability);
                self.admission.set_capability(*capability, pass);
            }
            Output::Keep(revocation) => {
                let revoked = peer_id(&revocation.key());
                tracing::info!(key = %revocation.key(), peer = %revoked, "revoked");
                self.storage.save_revocation(&revocation);
                self.admission.revoke(revocation);
            }
            Output::Forget(key) => {
                self.storage.remove_revocation(&key);
                self.admission.remove_revocation(&key);
            }
            Output::LockedOut(why) => {
                // The status warning explains the remedy.
                tracing::error!(%why, "this node has lost access to the mesh");
                self.admission.on_refused(&why.to_string());
            }
            Output::Full => {
                tracing::error!(
                    "revocation list is full: the new revocation is not enforced on this node; \
                     consider creating a new mesh"
                );
            }
        }
        None
    }
}
