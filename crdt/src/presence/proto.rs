//! Presence: ephemeral state that online nodes publish, such as cursor positions.
//!
//! Each node has a few named values per space, which its peers see only while they have a session
//! with it. Nothing is stored.
//!
//! - A node sends all its values whenever one changes. Changes within 50 ms share one message.
//! - A session delivers in order and has an end, so messages need no numbers or heartbeats.
//! - No set of authors can make a listener hold more than [`MAX_AUTHORS`] times [`MAX_BYTES`]. At
//!   capacity, the earliest authors stay visible, so invented identities can't displace them.
//!
//! # Message format, version 1
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version: 1 |
//! | 1 | flags: 0; 1 is accepted and has no effect |
//! | 1 | number of values, at most 16 |
//! | 1, n | for each, ascending by name: the length of the name in bytes, at least 1, and the name in UTF-8 |
//! | 2, n | the value's length, at most 4,096, and the value |
//!
//! Integers are big endian. A message has at most 16 KiB. A malformed message has no values.

mod message;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{Protocol, PublicKey, Time};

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

/// The minimum interval between messages. A moving cursor lags by this much.
const MIN_INTERVAL: Duration = Duration::from_millis(50);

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
    /// A peer sent its values.
    Received {
        /// The peer.
        author: PublicKey,
        /// The encoded [`Message`].
        bytes: Vec<u8>,
    },
    /// A peer has left, or may no longer be shown.
    Gone {
        /// The peer.
        author: PublicKey,
    },
    /// Time passed.
    Timeout,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this message to the peers that listen, now or later.
    Send(Vec<u8>),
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

type Values = BTreeMap<String, Vec<u8>>;

/// The local and remote presence state of one space. See the [module](self).
#[derive(Debug, Default)]
pub struct Presence {
    own: BTreeMap<String, LocalValue>,
    others: BTreeMap<PublicKey, Values>,
    last_sent: Option<Time>,
    /// The time at which the next message is due.
    due: Option<Time>,
    outputs: VecDeque<Output>,
}

impl Presence {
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
        others.filter_map(move |(author, values)| Some((*author, &values.get(name)?[..])))
    }

    /// Returns the local value under a name.
    pub fn own(&self, name: &str) -> Option<&[u8]> {
        self.own.get(name).map(|own| &own.value[..])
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
        self.due = Some(self.last_sent.map_or(now, |sent| now.max(sent + MIN_INTERVAL)));
    }

    fn on_message(&mut self, author: PublicKey, bytes: &[u8]) {
        if self.others.len() < MAX_AUTHORS || self.others.contains_key(&author) {
            let values = Message::decode(bytes).unwrap_or_default().values;
            let before = self.others.insert(author, values.clone()).unwrap_or_default();
            self.report_changes(author, &before, values);
        }
    }

    fn report_changes(&mut self, author: PublicKey, before: &Values, after: Values) {
        for name in before.keys().filter(|name| !after.contains_key(*name)).cloned() {
            self.outputs.push_back(Output::Changed { author, name, value: None });
        }
        let changed = after.into_iter().filter(|(name, value)| before.get(name) != Some(value));
        for (name, value) in changed {
            self.outputs.push_back(Output::Changed { author, name, value: Some(value) });
        }
    }

    fn on_timeout(&mut self, now: Time) {
        let count = self.own.len();
        self.own.retain(|_, own| own.until.is_none_or(|until| until > now));
        if self.own.len() < count {
            self.schedule_send(now);
        }
        if self.due.take_if(|due| *due <= now).is_some() {
            let values = self.own.iter().map(|(name, own)| (name.clone(), own.value.clone()));
            let message = Message { asks: false, values: values.collect() };
            self.outputs.push_back(Output::Send(message.encode()));
            self.last_sent = Some(now);
        }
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
            Input::Received { author, bytes } => self.on_message(author, &bytes),
            Input::Gone { author } => {
                let before = self.others.remove(&author).unwrap_or_default();
                self.report_changes(author, &before, Values::new());
            }
            Input::Timeout => {}
        }
        self.on_timeout(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let ends = self.own.values().filter_map(|own| own.until);
        ends.chain(self.due).min().filter(|due| *due < Time::MAX)
    }
}

#[cfg(test)]
mod tests;
