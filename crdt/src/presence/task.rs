//! The presence task, which drives the presence of one space while any handle exists.
//!
//! A process runs one task per space: two would publish conflicting values for the same node.

use std::{fmt, time::Duration};

use aether_core::{Domain, Protocol as _, PublicKey};
use aether_mesh::{Clock, Event, Message, Subscription, Topic, identity};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use tokio::sync::{broadcast, mpsc, oneshot};
use tracing::Instrument as _;

use super::{
    PresenceError,
    proto::{Config, IncomingMessage, Input, MAX_BYTES, Output, Presence},
};
use crate::{
    log::proto::{
        id::SpaceId,
        space::{Mode, Role},
    },
    replication::{EventSource, Request, Space},
};

/// How long a stopping task waits for its leave message to be sent.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

type Reply<T> = oneshot::Sender<Result<T, PresenceError>>;

/// A request from a handle to the presence task.
#[derive(Debug)]
pub(super) enum Command {
    Set { name: String, value: Vec<u8>, lasts: Option<Duration>, reply: Reply<()> },
    Clear { name: String, reply: Reply<()> },
    Others { name: String, reply: Reply<Vec<(PublicKey, Vec<u8>)>> },
}

impl Command {
    fn refuse(self, error: PresenceError) {
        // The caller may have stopped waiting.
        match self {
            Self::Set { reply, .. } | Self::Clear { reply, .. } => drop(reply.send(Err(error))),
            Self::Others { reply, .. } => drop(reply.send(Err(error))),
        }
    }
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
pub(super) fn get_or_spawn(space: &Space) -> (mpsc::Sender<Command>, EventSource<ValueEvent>) {
    let run = |inbox, events| {
        let span = tracing::info_span!(parent: None, "presence", space = %space.id());
        run_task(space.clone(), inbox, events).instrument(span)
    };
    space.presences().get_or_spawn(space.runtime(), space.id(), run)
}

/// A presence message as sent on the topic: one CBOR byte string.
#[derive(Debug)]
struct Frame(Vec<u8>);

impl Serialize for Frame {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Frame {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl de::Visitor<'_> for Visitor {
            type Value = Frame;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a presence message")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Frame, E> {
                Ok(Frame(bytes.to_vec()))
            }

            fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<Frame, E> {
                Ok(Frame(bytes))
            }
        }

        deserializer.deserialize_bytes(Visitor)
    }
}

/// Returns the name of a space's presence topic, which doesn't reveal the space's id.
fn topic_of(space: &SpaceId) -> String {
    const TOPIC: Domain = Domain::new("aether 2026-11 space presence topic v1");
    format!("space-presence/{}", TOPIC.hash(space.as_hash().as_bytes()))
}

async fn run_task(
    space: Space,
    inbox: mpsc::Receiver<Command>,
    events: broadcast::Sender<ValueEvent>,
) {
    let opened = async {
        let topic: Topic<Frame> = space.node().topic(&topic_of(&space.id())).await?;
        let messages = topic.subscribe().await.map_err(|_| PresenceError::Closed)?;
        // Don't fetch messages that are too large to be pushed: they can't be valid presence
        // messages.
        Ok::<_, PresenceError>((topic, messages.pull_up_to(0)))
    };
    match opened.await {
        Ok((topic, messages)) => PresenceTask::new(space, topic, events).run(inbox, messages).await,
        Err(error) => {
            // End the subscriptions: there will be no events.
            drop(events);
            let mut inbox = inbox;
            while let Some(command) = inbox.recv().await {
                command.refuse(error.clone());
            }
        }
    }
}

struct PresenceTask {
    presence: Presence,
    space: Space,
    topic: Topic<Frame>,
    events: broadcast::Sender<ValueEvent>,
    has_listeners: bool,
    clock: Clock,
}

impl PresenceTask {
    #[expect(clippy::disallowed_methods, reason = "the task draws its seed")]
    fn new(space: Space, topic: Topic<Frame>, events: broadcast::Sender<ValueEvent>) -> Self {
        let presence = Presence::new(Config::default(), rand::random());
        Self { presence, space, topic, events, has_listeners: false, clock: Clock::start() }
    }

    async fn run(mut self, mut inbox: mpsc::Receiver<Command>, mut messages: Subscription<Frame>) {
        let mut space_events = self.space.subscribe();
        while !self.space.is_left() {
            let wake = self.presence.poll_timeout();
            let listener = self.topic.wait_for_neighbours(1);
            let input = tokio::select! {
                command = inbox.recv() => match command {
                    Some(command) => self.on_command(command),
                    None => break,
                },
                event = messages.next_event() => match event {
                    Some(Event::Message(message)) => self.on_message(message).await,
                    Some(_) => None,
                    None => break,
                },
                () = listener, if !self.has_listeners => {
                    self.has_listeners = true;
                    Some(Input::Reaches(true))
                }
                // The loop condition checks whether the space was closed or deleted.
                event = space_events.recv() => match event {
                    Err(broadcast::error::RecvError::Closed) => break,
                    _ => None,
                },
                () = self.clock.sleep_until(wake) => Some(Input::Timeout),
            };
            if let Some(input) = input {
                self.handle(input);
            }
        }
        self.leave().await;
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

    async fn on_message(&self, message: Message<Frame>) -> Option<Input> {
        let Message { value: Frame(bytes), author, life: incarnation, number, .. } = message;
        let author = identity::public_key(&author).filter(|_| bytes.len() <= MAX_BYTES)?;
        let role =
            self.space.request(|space, reply| Request::Role { space, member: author, reply });
        let role = role.await.flatten();
        let counts = match self.space.genesis().mode() {
            // Reading requires a grant, so every member is visible.
            Mode::Granted => role.is_some(),
            // Anyone can read this space, so only writers are visible.
            _ => role >= Some(Role::Writer),
        };
        Some(Input::Heard(IncomingMessage { author, life: incarnation, number, counts, bytes }))
    }

    fn handle(&mut self, input: Input) {
        self.presence.handle(self.clock.now(), input);
        while let Some(output) = self.presence.poll_output() {
            match output {
                Output::Say(bytes) if self.topic.neighbours() > 0 => {
                    // A full outbox means a slow network; the next message repeats the values.
                    if let Err(error) = self.topic.try_publish(&Frame(bytes)) {
                        tracing::debug!(
                            space = %self.space.id(),
                            %error,
                            "failed to publish presence"
                        );
                    }
                }
                Output::Say(_) => {
                    self.has_listeners = false;
                    self.presence.handle(self.clock.now(), Input::Reaches(false));
                }
                Output::Changed { author, name, value } => {
                    // There may be no subscribers.
                    let _ = self.events.send(ValueEvent { author, name, value });
                }
            }
        }
    }

    /// Publishes the leave message, which clears this node's values.
    async fn leave(self) {
        let Some(bytes) = self.presence.farewell().filter(|_| self.topic.neighbours() > 0) else {
            return;
        };
        if let Ok(receipt) = self.topic.try_publish(&Frame(bytes)) {
            // Peers that miss the message see the values expire.
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, receipt.handed()).await;
        }
    }
}
