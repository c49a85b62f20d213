//! The presence task, which drives the presence of one space while any handle exists.
//!
//! A process runs one task per space: two would publish conflicting values for the same node.

use std::{sync::Arc, time::Duration};

use aether_core::{Protocol as _, PublicKey};
use aether_mesh::Clock;
use futures::future::BoxFuture;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tracing::Instrument as _;

use super::{
    PresenceError,
    proto::{Config, Input, Output, Presence},
    topic::{PresenceTopic, TopicEvent},
};
use crate::replication::{
    EventSource, PresenceRequest, Request, Space, is_visible, proto::listeners::PeerStates,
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
/// nothing until the previous one has sent its leave message.
pub(super) fn get_or_spawn(space: &Space) -> (mpsc::Sender<Command>, EventSource<Arc<ValueEvent>>) {
    let run = |inbox, events| {
        let span = tracing::info_span!(parent: None, "presence", space = %space.id());
        PresenceTask::new(space.clone(), events).run(inbox).instrument(span)
    };
    space.presences().get_or_spawn(space.runtime(), space.id(), run)
}

/// The space's topic, which is joined only while a peer needs it.
enum Fallback {
    Unused,
    Joining(BoxFuture<'static, Option<PresenceTopic>>),
    Joined(Box<PresenceTopic>),
}

impl Fallback {
    /// Returns the topic's next event, or `None` if the node has stopped. Cancel safe.
    async fn next(&mut self) -> Option<TopicEvent> {
        loop {
            match self {
                Self::Unused => return std::future::pending().await,
                Self::Joining(join) => *self = Self::Joined(Box::new(join.await?)),
                Self::Joined(topic) => return topic.next().await,
            }
        }
    }
}

struct PresenceTask {
    presence: Presence,
    space: Space,
    fallback: Fallback,
    /// The last states that were sent and received over the links.
    said: Vec<u8>,
    heard: PeerStates,
    events: broadcast::Sender<Arc<ValueEvent>>,
    clock: Clock,
}

impl PresenceTask {
    #[expect(clippy::disallowed_methods, reason = "the task draws its seed")]
    fn new(space: Space, events: broadcast::Sender<Arc<ValueEvent>>) -> Self {
        Self {
            presence: Presence::new(Config::default(), rand::random()),
            space,
            fallback: Fallback::Unused,
            said: Vec::new(),
            heard: PeerStates::default(),
            events,
            clock: Clock::start(),
        }
    }

    async fn run(mut self, mut inbox: mpsc::Receiver<Command>) {
        let mut space_events = self.space.subscribe();
        let (listener, mut heard) = watch::channel(PeerStates::default());
        tell_driver(&self.space, PresenceRequest::Listen(listener)).await;
        self.handle(Input::Reaches(true)).await;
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
                event = self.fallback.next() => match event {
                    Some(event) => Some(self.on_topic(event).await),
                    None => break,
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
        if let (Fallback::Joined(topic), Some(bytes)) = (self.fallback, self.presence.farewell()) {
            topic.leave(bytes).await;
        }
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
        for gone in self.heard.states.keys().filter(|peer| !heard.states.contains_key(*peer)) {
            self.presence.forget(*gone);
        }
        for (peer, state) in &heard.states {
            if self.heard.states.get(peer) != Some(state) {
                self.presence.on_linked(*peer, state);
            }
        }
        if heard.has_old_peer && !self.heard.has_old_peer {
            if self.space.presence_topics().available_permits() == 0 {
                tracing::warn!(
                    "presence in this space waits for a free topic to reach nodes of an older \
                     release: upgrade them"
                );
            }
            self.fallback = Fallback::Joining(Box::pin(PresenceTopic::join(self.space.clone())));
        } else if self.heard.has_old_peer && !heard.has_old_peer {
            self.fallback = Fallback::Unused;
            self.presence.forget_unlinked();
        }
        self.heard = heard;
    }

    async fn on_topic(&mut self, event: TopicEvent) -> Input {
        let TopicEvent::Heard(mut message) = event else {
            // Starting anew asks the listeners for their values.
            self.presence.handle(self.clock.now(), Input::Reaches(false));
            return Input::Reaches(true);
        };
        let member = message.author;
        let role = self.space.request(|space, reply| Request::Role { space, member, reply }).await;
        message.counts = is_visible(self.space.genesis().mode(), role.flatten());
        Input::Heard(message)
    }

    async fn handle(&mut self, input: Input) {
        self.presence.handle(self.clock.now(), input);
        while let Some(output) = self.presence.poll_output() {
            match output {
                Output::Say(bytes) => {
                    if let Fallback::Joined(topic) = &mut self.fallback {
                        topic.publish(bytes);
                    }
                    // Links need neither heartbeats nor answers.
                    let state = self.presence.state();
                    if state != self.said {
                        self.said.clone_from(&state);
                        tell_driver(&self.space, PresenceRequest::Say(state)).await;
                    }
                }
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
