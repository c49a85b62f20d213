//! Presence: ephemeral state that online nodes publish, such as cursor positions.
//!
//! Each node has a few named values per space, which its peers see only while it is online. Nothing
//! is stored, and a silent node expires. On a mesh topic, values are sent as messages that their
//! authors sign and number. A *linked* author sends the same messages over its session instead,
//! without heartbeats, and stays visible until the driver [forgets](Presence::forget) it.
//!
//! *Invariants*: a listener exposes the newest message received from each author, ordered by
//! incarnation and message number. An unlinked author is visible for at most [`Config::expiry`]
//! after its last message. No set of authors can make a listener hold more than [`MAX_AUTHORS`]
//! times [`MAX_BYTES`].
//!
//! # Timing
//!
//! - A node with values publishes all of them on every change and every [`Config::beat`]. Changes
//!   within [`Config::pause`] are coalesced into one message.
//! - A new listener requests the other nodes' values. They respond at a random time within
//!   [`Config::answer`], once for any number of requests.
//! - A node announces once that it has no values left. Nothing is sent while there are no
//!   listeners.
//! - At capacity, the earliest authors stay visible, so an attacker can't displace them with
//!   invented identities.
//!
//! # Message format, version 1
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version: 1 |
//! | 1 | 1 to request the other nodes' values, else 0 |
//! | 1 | number of values, at most 16 |
//! | 1, n | for each, ascending by name: the length of the name in bytes, at least 1, and the name in UTF-8 |
//! | 2, n | the value's length, at most 4,096, and the value |
//!
//! Integers are big endian. A message has at most 16 KiB. Malformed messages are ignored.

mod message;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{Protocol, PublicKey, Time};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

pub use self::message::Message;

/// Maximum number of authors visible at a time.
pub const MAX_AUTHORS: usize = 256;
/// Maximum number of values per author.
pub const MAX_VALUES: usize = 16;
/// Maximum size of a value's name in bytes.
pub const MAX_NAME: usize = 255;
/// Maximum size of a value in bytes.
pub const MAX_VALUE: usize = 4_096;
/// Maximum size in bytes of a message, which contains all of an author's values.
pub const MAX_BYTES: usize = 16 << 10;

/// The timing of presence. Publishers and listeners must agree on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// The heartbeat interval at which unchanged values are republished.
    pub beat: Duration,
    /// How long an author stays visible after its last message: several heartbeats, to allow for
    /// loss.
    pub expiry: Duration,
    /// The minimum interval between messages. A moving cursor lags by this much.
    pub pause: Duration,
    /// The window within which requests are answered.
    pub answer: Duration,
}

impl Default for Config {
    /// A heartbeat of 15 s, an expiry of 45 s, a pause of 50 ms, and responses within 1 s.
    fn default() -> Self {
        Self {
            beat: Duration::from_secs(15),
            expiry: Duration::from_secs(45),
            pause: Duration::from_millis(50),
            answer: Duration::from_secs(1),
        }
    }
}

/// An error setting a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SetError {
    /// The name is empty or too long.
    #[error("invalid presence name: {len} bytes, expected 1 to {MAX_NAME}")]
    Name {
        /// The name's length in bytes.
        len: usize,
    },
    /// The value is too large.
    #[error("presence value too large: {len} bytes encoded, the limit is {MAX_VALUE}")]
    Value {
        /// The value's length in bytes.
        len: usize,
    },
    /// There are too many values, or their total size is too large.
    #[error(
        "presence limit reached: a node can set {MAX_VALUES} values per space, {MAX_BYTES} bytes \
         in total; clear a value first"
    )]
    Full,
}

/// An input to the presence protocol.
#[derive(Clone, Debug)]
pub enum Input {
    /// Sets a local value. Ignored if [`Presence::admits`] rejects it.
    Set {
        /// The value's name.
        name: String,
        /// The encoded value.
        value: Vec<u8>,
        /// The value's lifetime; `None` keeps it until it is cleared.
        lasts: Option<Duration>,
    },
    /// Clears a local value.
    Clear {
        /// The value's name.
        name: String,
    },
    /// Whether any peer is listening.
    Reaches(bool),
    /// A message was received.
    Heard(IncomingMessage),
    /// Time passed.
    Timeout,
}

/// A message received from another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncomingMessage {
    /// The author that signed the message.
    pub author: PublicKey,
    /// The author's incarnation. Later ones have larger numbers.
    pub life: u64,
    /// The message's number within that incarnation.
    pub number: u64,
    /// Whether the author may publish presence. If not, its values are removed.
    pub counts: bool,
    /// The encoded message.
    pub bytes: Vec<u8>,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Publish this message.
    Say(Vec<u8>),
    /// Notify subscribers that an author's value changed or was removed.
    Changed {
        /// The author.
        author: PublicKey,
        /// The value's name.
        name: String,
        /// The new value, or `None` if it was removed.
        value: Option<Vec<u8>>,
    },
}

/// A local value.
#[derive(Clone, Debug)]
struct LocalValue {
    value: Vec<u8>,
    until: Option<Time>,
}

/// The state of a remote author. An author without values is retained until it expires, so that an
/// older message can't restore its cleared values.
#[derive(Clone, Debug)]
struct RemoteAuthor {
    newest: (u64, u64),
    expires: Time,
    values: BTreeMap<String, Vec<u8>>,
}

/// The local and remote presence state of one space. See the [module](self).
#[derive(Debug)]
pub struct Presence {
    config: Config,
    rng: ChaCha12Rng,
    own: BTreeMap<String, LocalValue>,
    others: BTreeMap<PublicKey, RemoteAuthor>,
    has_listeners: bool,
    /// Whether the next message requests the other nodes' values.
    wants_values: bool,
    last_sent: Option<Time>,
    /// The time at which the next message is due.
    due: Option<Time>,
    outputs: VecDeque<Output>,
}

impl Presence {
    /// Creates an empty state. `seed` drives the jitter of responses.
    pub fn new(config: Config, seed: [u8; 32]) -> Self {
        Self {
            config,
            rng: ChaCha12Rng::from_seed(seed),
            own: BTreeMap::new(),
            others: BTreeMap::new(),
            has_listeners: false,
            wants_values: false,
            last_sent: None,
            due: None,
            outputs: VecDeque::new(),
        }
    }

    /// Checks whether a value can be set.
    ///
    /// # Errors
    /// The value, or all values together, exceed a limit.
    pub fn admits(&self, name: &str, value: &[u8]) -> Result<(), SetError> {
        if name.is_empty() || name.len() > MAX_NAME {
            return Err(SetError::Name { len: name.len() });
        }
        if value.len() > MAX_VALUE {
            return Err(SetError::Value { len: value.len() });
        }
        let others = self.own.iter().filter(|(other, _)| *other != name);
        let others = others.map(|(name, own)| (&name[..], &own.value[..]));
        let all = others.chain([(name, value)]);
        if Message::size(all.clone()) > MAX_BYTES || all.count() > MAX_VALUES {
            return Err(SetError::Full);
        }
        Ok(())
    }

    /// Returns the other nodes' values under a name, ordered by author.
    pub fn others<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (PublicKey, &'a [u8])> {
        let others = self.others.iter();
        others.filter_map(move |(author, other)| Some((*author, &other.values.get(name)?[..])))
    }

    /// Returns the local value under a name.
    pub fn own(&self, name: &str) -> Option<&[u8]> {
        self.own.get(name).map(|own| &own.value[..])
    }

    /// Returns the message to publish on leaving, which clears this node's values.
    pub fn farewell(&self) -> Option<Vec<u8>> {
        let has_sent = self.last_sent.is_some() && !self.own.is_empty();
        has_sent.then(|| Message::default().encode())
    }

    /// Returns the number of tracked authors.
    pub fn len(&self) -> usize {
        self.others.len()
    }

    /// Whether no author is tracked.
    pub fn is_empty(&self) -> bool {
        self.others.is_empty()
    }

    /// Returns the message that tells a linked peer this node's values.
    pub fn state(&self) -> Vec<u8> {
        self.message(false).encode()
    }

    fn message(&self, asks: bool) -> Message {
        let values = self.own.iter().map(|(name, own)| (name.clone(), own.value.clone()));
        Message { asks, values: values.collect() }
    }

    /// Takes the [state](Self::state) of a linked author, whose messages on the topic are ignored
    /// from then on. A malformed state has no values.
    pub fn on_linked(&mut self, author: PublicKey, state: &[u8]) {
        if self.others.len() < MAX_AUTHORS || self.others.contains_key(&author) {
            let values = Message::decode(state).unwrap_or_default().values;
            let newest = (u64::MAX, u64::MAX);
            self.replace(author, RemoteAuthor { newest, expires: Time::MAX, values });
        }
    }

    /// Removes the values of all authors that aren't linked, as when the topic is left.
    pub fn forget_unlinked(&mut self) {
        let unlinked = self.others.iter().filter(|(_, other)| other.expires < Time::MAX);
        for author in unlinked.map(|(author, _)| *author).collect::<Vec<_>>() {
            self.forget(author);
        }
    }

    fn set(&mut self, now: Time, name: String, value: Vec<u8>, lasts: Option<Duration>) {
        if self.admits(&name, &value).is_err() {
            return;
        }
        let is_new = self.own(&name) != Some(&value);
        self.own.insert(name, LocalValue { value, until: lasts.map(|lasts| now + lasts) });
        if is_new {
            self.schedule_send(now);
        }
    }

    /// Schedules a message for as soon as the minimum interval allows.
    fn schedule_send(&mut self, now: Time) {
        let at = self.last_sent.map_or(now, |sent| now.max(sent + self.config.pause));
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// Schedules a message after a random delay.
    fn schedule_response(&mut self, now: Time) {
        let within = u64::try_from(self.config.answer.as_micros()).unwrap_or(u64::MAX).max(1);
        let wait = Duration::from_micros(self.rng.next_u64() % within);
        let least = self.last_sent.map_or(now, |sent| now.max(sent + self.config.answer));
        let at = least.max(now + wait);
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    fn on_message(&mut self, now: Time, incoming: IncomingMessage) {
        let IncomingMessage { author, life: incarnation, number, counts, bytes } = incoming;
        if !counts {
            return self.forget(author);
        }
        let Some(Message { asks, values }) = Message::decode(&bytes) else { return };
        let newest = (incarnation, number);
        let known = self.others.get(&author).map(|other| other.newest);
        if known.is_some_and(|known| known >= newest) {
            return;
        }
        if asks && !self.own.is_empty() {
            self.schedule_response(now);
        }
        if known.is_none() && (values.is_empty() || self.others.len() >= MAX_AUTHORS) {
            return;
        }
        let expires = now + self.config.expiry;
        self.replace(author, RemoteAuthor { newest, expires, values });
    }

    fn replace(&mut self, author: PublicKey, other: RemoteAuthor) {
        let values = other.values.clone();
        let before = self.others.insert(author, other).map(|other| other.values);
        let before = before.unwrap_or_default();
        let gone = before.keys().filter(|name| !values.contains_key(*name));
        for name in gone.cloned() {
            self.outputs.push_back(Output::Changed { author, name, value: None });
        }
        let changed = values.into_iter().filter(|(name, value)| before.get(name) != Some(value));
        for (name, value) in changed {
            self.outputs.push_back(Output::Changed { author, name, value: Some(value) });
        }
    }

    /// Removes an author's values.
    pub fn forget(&mut self, author: PublicKey) {
        let values = self.others.remove(&author).map(|other| other.values).unwrap_or_default();
        let gone = values.into_keys().map(|name| Output::Changed { author, name, value: None });
        self.outputs.extend(gone);
    }

    fn on_timeout(&mut self, now: Time) {
        let expired = self.others.iter().filter(|(_, other)| other.expires <= now);
        for author in expired.map(|(author, _)| *author).collect::<Vec<_>>() {
            self.forget(author);
        }
        let count = self.own.len();
        self.own.retain(|_, own| own.until.is_none_or(|until| until > now));
        if self.own.len() < count {
            self.schedule_send(now);
        }
        if self.has_listeners && self.next_send().is_some_and(|at| at <= now) {
            let message = self.message(self.wants_values);
            self.outputs.push_back(Output::Say(message.encode()));
            (self.wants_values, self.due, self.last_sent) = (false, None, Some(now));
        }
    }

    fn next_send(&self) -> Option<Time> {
        let beat =
            self.last_sent.filter(|_| !self.own.is_empty()).map(|sent| sent + self.config.beat);
        self.due.into_iter().chain(beat).min()
    }
}

impl Protocol for Presence {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        match input {
            Input::Set { name, value, lasts } => self.set(now, name, value, lasts),
            Input::Clear { name } => {
                if self.own.remove(&name).is_some() {
                    self.schedule_send(now);
                }
            }
            Input::Reaches(has_listeners) => {
                if has_listeners && !self.has_listeners {
                    self.wants_values = true;
                    self.schedule_send(now);
                }
                self.has_listeners = has_listeners;
            }
            Input::Heard(incoming) => self.on_message(now, incoming),
            Input::Timeout => {}
        }
        self.on_timeout(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let expiries = self.others.values().map(|other| other.expires);
        let ends = self.own.values().filter_map(|own| own.until);
        let send = self.next_send().filter(|_| self.has_listeners);
        expiries.chain(ends).chain(send).min().filter(|due| *due < Time::MAX)
    }
}

pub use crate::earlier::presence_proto::*;

#[cfg(test)]
mod tests;
