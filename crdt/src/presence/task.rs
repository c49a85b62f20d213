//! The presence task, which drives the presence of one space while any handle exists.
//!
//! A process runs one task per space: two would publish conflicting values for the same node.

use std::{sync::Arc, time::Duration};

use aether_core::{Protocol as _, PublicKey};
use aether_mesh::Clock;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tracing::Instrument as _;

use super::{
    PresenceError,
    proto::{Input, Output, Presence},
};
use crate::replication::{
    EventSource, PresenceRequest, Request, Space, proto::listeners::PeerStates,
};

type Reply<T> = oneshot::Sender<Result<T, PresenceError>>;

/// A request from a handle to the presence task.
#[derive(Debug)]
pub(super) enum Command {
    Set { name: String, value: Vec<u8>, lasts: Option<Duration>, reply: Reply<()> },
    Clear { name: String, reply: Reply<()> },
    Others { name: String, reply: Reply<Vec<(PublicKey, Vec<u8>)>> },
}

/// An event for subscribers: an author's new value under a name.
#[derive(Clone, Debug)]
pub(super) struct ValueEvent {
    pub(super) author: PublicKey,
    pub(super) name: String,
    pub(super) value: Option<Vec<u8>>,
}

/// Returns the channels of a space's task, spawning the task if necessary. A new task publishes
/// nothing until the previous one has stopped.
pub(super) fn get_or_spawn(space: &Space) -> (mpsc::Sender<Command>, EventSource<Arc<ValueEvent>>) {
    let run = |inbox, events| {
        let span = tracing::info_span!(parent: None, "presence", space = %space.id());
        PresenceTask::new(space.clone(), events).run(inbox).instrument(span)
    };
    space.presences().get_or_spawn(space.runtime(), space.id(), run)
}

struct PresenceTask {
    presence: Presence,
    space: Space,
    /// The peers' last states.
    heard: PeerStates,
    events: broadcast::Sender<Arc<ValueEvent>>,
    clock: Clock,
}

impl PresenceTask {
    fn new(space: Space, events: broadcast::Sender<Arc<ValueEvent>>) -> Self {
        Self {
            presence: Presence::default(),
            space,
            heard: PeerStates::default(),
            events,
            clock: Clock::start(),
        }
    }

    async fn run(mut self, mut inbox: mpsc::Receiver<Command>) {
        let mut space_events = self.space.subscribe();
        let (listener, mut heard) = watch::channel(PeerStates::default());
        tell_driver(&self.space, PresenceRequest::Listen(listener)).await;
        while !self.space.is_left() {
            let wake = self.presence.poll_timeout();
            let input = tokio::select! {
                command = inbox.recv() => match command {
                    Some(command) => self.on_command(command),
                    None => break,
                },
                changed = heard.changed() => match changed {
                    Ok(()) => {
                        let states = heard.borrow_and_update().clone();
                        self.on_heard(states);
                        Some(Input::Timeout)
                    }
                    Err(_) => break,
                },
                // The loop condition checks whether the space was closed or deleted.
                event = space_events.recv() => match event {
                    Err(broadcast::error::RecvError::Closed) => break,
                    _ => None,
                },
                () = self.clock.sleep_until(wake) => Some(Input::Timeout),
            };
            if let Some(input) = input {
                self.handle(input).await;
            }
        }
        tell_driver(&self.space, PresenceRequest::Stop).await;
    }

    fn on_command(&self, command: Command) -> Option<Input> {
        match command {
            Command::Set { name, value, lasts, reply } => {
                let admitted = self.presence.admits(&name, &value);
                let input = admitted.is_ok().then_some(Input::Set { name, value, lasts });
                let _ = reply.send(admitted.map_err(PresenceError::Set));
                input
            }
            Command::Clear { name, reply } => {
                let _ = reply.send(Ok(()));
                Some(Input::Clear { name })
            }
            Command::Others { name, reply } => {
                let others = self.presence.others(&name);
                let others = others.map(|(author, value)| (author, value.to_vec())).collect();
                let _ = reply.send(Ok(others));
                None
            }
        }
    }

    fn on_heard(&mut self, heard: PeerStates) {
        let now = self.clock.now();
        for author in self.heard.keys().filter(|peer| !heard.contains_key(*peer)).copied() {
            self.presence.handle(now, Input::Gone { author });
        }
        for (&author, state) in &heard {
            if self.heard.get(&author) != Some(state) {
                self.presence.handle(now, Input::Received { author, bytes: state.to_vec() });
            }
        }
        self.heard = heard;
    }

    async fn handle(&mut self, input: Input) {
        self.presence.handle(self.clock.now(), input);
        while let Some(output) = self.presence.poll_output() {
            match output {
                Output::Send(state) => tell_driver(&self.space, PresenceRequest::Say(state)).await,
                Output::Changed { author, name, value } => {
                    // There may be no subscribers.
                    let _ = self.events.send(Arc::new(ValueEvent { author, name, value }));
                }
            }
        }
    }
}

async fn tell_driver(space: &Space, request: PresenceRequest) {
    space.notify(Request::Presence { space: space.id(), request }).await;
}
