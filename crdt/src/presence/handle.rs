//! Presence handles.

use std::{fmt, marker::PhantomData, sync::Arc, time::Duration};

use aether_mesh::{PeerId, identity};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::{
    broadcast::{self, error::RecvError},
    mpsc, oneshot,
};

use super::{
    proto::SetError,
    task::{self, Command, ValueEvent},
};
use crate::{
    maps::{LookupError, WriteError, decode, encode},
    replication::{EventSource, Space},
};

/// Ephemeral state that the nodes in a space publish under one name, such as who is viewing a
/// document or where their [cursors](super::Cursor) are. For per-document state, use the document's
/// name.
///
/// **Guarantees.** Connected peers see a value within about a second. It disappears as quickly when
/// it is cleared or its node shuts down gracefully, and within 45 seconds if the node is
/// disconnected or crashes. Values are authenticated, the newest of each node is visible, and
/// nothing is stored. A node doesn't see its own values.
///
/// **Visibility.** In a space with restricted read access, all members are visible; in other
/// spaces, only writers. Every node that may read the space can read the values.
///
/// **Limits.** An encoded value has at most 4 KiB. A node has at most 16 names per space, with 16
/// KiB in total. At most 256 nodes are visible. The number of spaces is unlimited, and values that
/// don't change cause no traffic.
///
/// Cloning is cheap. A node's values remain until they are cleared or all presence handles of the
/// space are dropped.
pub struct Presence<T> {
    space: Space,
    name: String,
    commands: mpsc::Sender<Command>,
    events: EventSource<Arc<ValueEvent>>,
    types: PhantomData<fn() -> T>,
}

impl<T> Clone for Presence<T> {
    fn clone(&self) -> Self {
        Self {
            space: self.space.clone(),
            name: self.name.clone(),
            commands: self.commands.clone(),
            events: self.events.clone(),
            types: PhantomData,
        }
    }
}

impl<T> fmt::Debug for Presence<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Presence").field("space", &self.space).field("name", &self.name).finish()
    }
}

/// An error publishing or reading presence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PresenceError {
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// The space was closed or deleted on this node.
    #[error("the space was closed on this node: reopen or rejoin it")]
    Left,
    /// A name or a value is too large.
    #[error(transparent)]
    Set(#[from] SetError),
    /// serde can't encode the value.
    #[error("failed to encode the value as CBOR: {reason}")]
    Encode {
        /// The encoder's error message.
        reason: String,
    },
}

/// A peer's presence value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Present<T> {
    /// The peer that published the value.
    pub peer: PeerId,
    /// The published value.
    pub value: T,
}

/// A change in a peer's presence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PresenceEvent<T> {
    /// A peer set or updated its value.
    Says(Present<T>),
    /// A peer cleared its value or timed out.
    Gone {
        /// The peer whose value is gone.
        peer: PeerId,
    },
    /// Events were missed because more than 1,024 were queued. Read the current values again.
    Missed,
}

impl Space {
    /// Returns the presence state that online peers publish under this name. Nothing is received
    /// until the first handle exists; all peers' states arrive in just over a second.
    pub fn presence<T>(&self, name: &str) -> Presence<T> {
        Presence::new(self.clone(), name)
    }
}

impl<T> Presence<T> {
    pub(crate) fn new(space: Space, name: &str) -> Self {
        let (commands, events) = task::get_or_spawn(&space);
        Self { space, name: name.to_owned(), commands, events, types: PhantomData }
    }

    async fn request<R>(
        &self,
        command: impl FnOnce(oneshot::Sender<Result<R, PresenceError>>) -> Command,
    ) -> Result<R, PresenceError> {
        let (reply, answer) = oneshot::channel();
        let gone =
            || if self.space.is_left() { PresenceError::Left } else { PresenceError::Closed };
        self.commands.send(command(reply)).await.map_err(|_| gone())?;
        answer.await.map_err(|_| gone())?
    }

    /// Clears this node's value.
    ///
    /// # Errors
    /// See [`PresenceError`].
    pub async fn clear(&self) -> Result<(), PresenceError> {
        self.request(|reply| Command::Clear { name: self.name.clone(), reply }).await
    }
}

impl<T: Serialize> Presence<T> {
    /// Sets this node's value.
    ///
    /// # Errors
    /// See [`PresenceError`].
    pub async fn set(&self, value: &T) -> Result<(), PresenceError> {
        self.publish(value, None).await
    }

    /// Sets this node's value, which expires after `lasts` unless it is set again before then.
    /// Useful for a value that represents a client that may vanish without notice.
    ///
    /// # Errors
    /// See [`PresenceError`].
    pub async fn set_for(&self, value: &T, lasts: Duration) -> Result<(), PresenceError> {
        self.publish(value, Some(lasts)).await
    }

    async fn publish(&self, value: &T, lasts: Option<Duration>) -> Result<(), PresenceError> {
        let value = encode(value).map_err(|error| match error {
            WriteError::Encode { reason } => PresenceError::Encode { reason },
            error => PresenceError::Encode { reason: error.to_string() },
        })?;
        let name = self.name.clone();
        self.request(|reply| Command::Set { name, value, lasts, reply }).await
    }
}

impl<T: DeserializeOwned> Presence<T> {
    /// Returns the other nodes' values, ordered by author. Values of another type are skipped.
    ///
    /// # Errors
    /// See [`PresenceError`].
    pub async fn others(&self) -> Result<Vec<Present<T>>, PresenceError> {
        let name = self.name.clone();
        let others = self.request(|reply| Command::Others { name, reply }).await?;
        let others = others.into_iter();
        Ok(others.filter_map(|(author, value)| present(author, &value).ok()).collect())
    }

    /// Subscribes to future changes. To miss nothing, subscribe first and then call
    /// [`others`](Self::others) for the current values.
    pub fn changes(&self) -> PresenceChanges<T> {
        PresenceChanges { events: self.events.subscribe(), presence: self.clone() }
    }
}

fn present<T: DeserializeOwned>(
    author: aether_core::PublicKey,
    value: &[u8],
) -> Result<Present<T>, LookupError> {
    let peer = identity::peer_id(&author);
    decode(value).map(|value| Present { peer, value }).inspect_err(|error| {
        tracing::debug!(%peer, %error, "ignoring presence value of an unexpected type");
    })
}

/// A subscription to presence changes. See [`Presence::changes`].
pub struct PresenceChanges<T> {
    events: broadcast::Receiver<Arc<ValueEvent>>,
    presence: Presence<T>,
}

impl<T> fmt::Debug for PresenceChanges<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PresenceChanges").field("presence", &self.presence).finish()
    }
}

impl<T: DeserializeOwned> PresenceChanges<T> {
    /// Returns the next event. Returns `None` once the node has stopped, or the space was closed or
    /// deleted. Cancel safe. A value of another type is treated as cleared.
    pub async fn next(&mut self) -> Option<PresenceEvent<T>> {
        loop {
            match self.events.recv().await {
                Ok(event) if event.name == self.presence.name => {
                    let ValueEvent { author, value, .. } = Arc::unwrap_or_clone(event);
                    let peer = identity::peer_id(&author);
                    let current = value.and_then(|value| present(author, &value).ok());
                    return Some(current.map_or(PresenceEvent::Gone { peer }, PresenceEvent::Says));
                }
                Ok(_) => {}
                Err(RecvError::Lagged(_)) => return Some(PresenceEvent::Missed),
                Err(RecvError::Closed) => return None,
            }
        }
    }
}
