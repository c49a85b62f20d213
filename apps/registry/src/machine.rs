//! The registry's state machine.
//!
//! Values are stored and compared as the submitted text. The state therefore doesn't depend on how
//! a release parses JSON, and members running different releases compute the same rows.
//!
//! Each change has a version, counted from 1 across the whole registry. The block height wouldn't
//! identify a change, since a block may contain several.
//!
//! | row | holds |
//! |---|---|
//! | `m` | the number of changes, the bytes stored, and the next part to restore |
//! | `n` and a name | the version, the height and the value |
//! | `l` and a key | a validator's proven equivocation: the height, the epoch and the view |
//! | `v` | the [election](aether_consensus::proto::ballots): votes on the validator set |
//!
//! A release that adds commands must create its groups with a new [format version](RegistryInit),
//! because members that can't decode a command would diverge.

use std::sync::atomic::{AtomicU64, Ordering};

use aether_consensus::{Context, Elective, State, StateMachine, View, proto::ballots::Ballot};
use aether_core::{Hash, PublicKey};
use aether_light::{Evidence, GroupId};
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast;

use crate::{
    archive::Part,
    error::Refused,
    init::RegistryInit,
    watch::{Event, Notice, Watch},
};

/// Maximum length of a name, in bytes.
pub const MAX_NAME: usize = 256;

/// Maximum length of a value, in bytes of JSON. It is small enough for two values to fit in one
/// command.
pub const MAX_VALUE: usize = 16 << 10;

/// Maximum total size of the names and values, plus 12 bytes per entry. In the worst case a query
/// loads them all into memory.
pub const MAX_BYTES: u64 = 16 << 20;

/// Number of changes buffered for a slow subscriber. A subscriber that falls further behind misses
/// changes, and is notified of the gap.
const MAX_UNREAD: usize = 1024;

const META: &[u8] = b"m";

const NAMES: u8 = b'n';

pub(crate) const OFFENDERS: u8 = b'l';

const ELECTION: &[u8] = b"v";

/// A command that the group orders and applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Sets a name to a value.
    Put {
        /// The name.
        name: String,
        /// The value, as JSON.
        value: String,
    },
    /// Removes a name. Succeeds even if the name doesn't exist.
    Remove {
        /// The name.
        name: String,
    },
    /// Sets or removes a name if its entry is as expected.
    Swap {
        /// The name.
        name: String,
        /// The condition.
        expected: Expected,
        /// The new value, as JSON; `None` removes the name.
        value: Option<String>,
    },
    /// Adds to an integer; a missing entry counts as 0.
    Add {
        /// The name.
        name: String,
        /// The amount, which may be negative.
        add: i64,
    },
    /// Restores the next part of the archive that holds the initial state.
    Restore {
        /// The [part](crate::Archive::part) that [`Registry::next_part`] names.
        #[serde(with = "octets")]
        part: Vec<u8>,
    },
    /// Casts a [`Ballot`] for a change to the validator set.
    Vote {
        /// The encoded ballot.
        #[serde(with = "octets")]
        ballot: Vec<u8>,
    },
}

/// The condition of a compare-and-swap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Expected {
    /// The entry must not exist.
    Nothing,
    /// The entry must have this version.
    Version(u64),
    /// The entry must have this value, compared as text. `aether` writes JSON without spaces.
    Value(String),
}

/// A registry entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// The version of the change that wrote the entry.
    pub version: u64,
    /// The height of the block with that change.
    pub height: u64,
    /// The value, as JSON.
    pub value: String,
}

/// A command's effect on an entry; empty if it affected none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The entry before the command, if there was one.
    pub before: Option<Entry>,
    /// The entry after the command, unless it was removed.
    pub after: Option<Entry>,
}

/// Registry-wide metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Meta {
    version: u64,
    bytes: u64,
    /// The hash of the next archive part to restore.
    restores: Option<[u8; 32]>,
}

/// The state machine. [`Registry::join`] returns the group that runs it.
#[derive(Debug)]
pub struct Registry {
    group: GroupId,
    first_part: Option<[u8; 32]>,
    events: broadcast::Sender<Notice>,
    /// The height of the last block that this member applied. Only watches depend on it.
    applied: AtomicU64,
}

impl Registry {
    /// Creates a group's registry from its genesis parameters.
    pub(crate) fn new(group: GroupId, init: &RegistryInit) -> Self {
        let first_part = init.first_part.map(|hash| *hash.as_bytes());
        let events = broadcast::Sender::new(MAX_UNREAD);
        Self { group, first_part, events, applied: AtomicU64::new(0) }
    }

    /// Subscribes to the changes after `view` of the names that have a prefix. Call it in a query,
    /// with that query's view.
    pub fn watch(&self, view: &View<'_>, prefix: &str) -> Watch {
        Watch::new(self.events.subscribe(), self.version(view), prefix)
    }

    fn meta(&self, row: Option<Vec<u8>>) -> Meta {
        let first = Meta { restores: self.first_part, ..Meta::default() };
        row.and_then(|row| ciborium::from_reader(&row[..]).ok()).unwrap_or(first)
    }

    /// Returns the number of changes so far.
    pub fn version(&self, view: &View<'_>) -> u64 {
        self.meta(view.get(META)).version
    }

    /// Returns the hash of the next archive part to restore; `None` once the registry is complete.
    pub fn next_part(&self, view: &View<'_>) -> Option<Hash> {
        self.meta(view.get(META)).restores.map(Hash::from_bytes)
    }

    fn change(
        &self,
        context: &Context<'_>,
        name: &str,
        state: &mut State<'_>,
        change: impl FnOnce(Option<&Entry>) -> Result<Option<String>, Refused>,
    ) -> Result<Change, Refused> {
        let mut meta = self.meta(state.get(META));
        if meta.restores.is_some() {
            return Err(Refused::Restoring);
        }
        check_name(name)?;
        let before: Option<Entry> = state.read(&row(name));
        let value = change(before.as_ref())?;
        if before.is_none() && value.is_none() {
            return Ok(Change::default());
        }
        let bytes = value.as_ref().map_or(0, |value| size(name, value));
        meta.bytes -= before.as_ref().map_or(0, |entry| size(name, &entry.value));
        meta.bytes += bytes;
        if meta.bytes > MAX_BYTES && bytes > 0 {
            return Err(Refused::Full);
        }
        meta.version += 1;
        let version = meta.version;
        let height = context.height;
        state.write(META, &meta);
        let after = value.map(|value| Entry { version, height, value });
        match &after {
            Some(entry) => state.write(&row(name), entry),
            None => state.remove(&row(name)),
        }
        let value = after.as_ref().map(|entry| entry.value.clone());
        let event = Event { name: name.to_owned(), version, height, time: context.time, value };
        // Having no subscribers isn't an error.
        let _ = self.events.send(Notice::Changed(event));
        Ok(Change { before, after })
    }

    fn restore(
        &self,
        context: &Context<'_>,
        part: &[u8],
        state: &mut State<'_>,
    ) -> Result<Change, Refused> {
        let mut meta = self.meta(state.get(META));
        let part = Part::read(part, meta.restores).ok_or(Refused::Part)?;
        meta.bytes += part.rows.iter().map(|(name, _, value)| size(name, value)).sum::<u64>();
        if meta.bytes > MAX_BYTES {
            return Err(Refused::Full);
        }
        for (name, version, value) in part.rows {
            let entry = Entry { version, height: context.height, value };
            state.write(&row(&name), &entry);
        }
        meta.version = part.version;
        meta.restores = part.next;
        state.write(META, &meta);
        Ok(Change::default())
    }

    fn vote(
        &self,
        context: &Context<'_>,
        ballot: &[u8],
        state: &mut State<'_>,
    ) -> Result<Change, Refused> {
        Self::count_ballot(self.group, context, ballot, state)?;
        Ok(Change::default())
    }
}

impl Elective for Registry {
    const ELECTION_ROW: &'static [u8] = ELECTION;

    fn ballot_command(ballot: Vec<u8>) -> Command {
        Command::Vote { ballot }
    }
}

impl StateMachine for Registry {
    type Command = Command;
    type Reply = Result<Change, Refused>;

    fn check(&self, command: &Command, state: &View<'_>) -> Result<(), String> {
        let (name, value) = match command {
            Command::Put { name, value } => (name, Some(value)),
            Command::Swap { name, value, .. } => (name, value.as_ref()),
            Command::Remove { name } | Command::Add { name, .. } => (name, None),
            // The order of archive parts is checked when they are applied.
            Command::Restore { .. } => {
                let is_whole = self.next_part(state).is_none();
                return if is_whole { Err(Refused::Part.to_string()) } else { Ok(()) };
            }
            Command::Vote { ballot } => {
                let signed = Ballot::decode(ballot).and_then(|ballot| ballot.verify(&self.group));
                return signed.map_err(|error| error.to_string());
            }
        };
        let restores = self.next_part(state).map_or(Ok(()), |_| Err(Refused::Restoring));
        let checked = restores.and_then(|()| check_name(name));
        let checked = checked.and_then(|()| value.map_or(Ok(()), |value| check_value(value)));
        checked.map_err(|refused| refused.to_string())
    }

    /// Tells the watches of a snapshot, since no later change may come to reveal the gap. A block
    /// always follows a snapshot: the one that certifies it.
    fn begin(&self, context: &Context<'_>, state: &mut State<'_>) {
        if self.applied.swap(context.height, Ordering::Relaxed) + 1 != context.height {
            let _ = self.events.send(Notice::SkippedTo(self.meta(state.get(META)).version));
        }
    }

    fn apply(
        &self,
        context: &Context<'_>,
        command: Command,
        state: &mut State<'_>,
    ) -> Result<Change, Refused> {
        match command {
            Command::Put { name, value } => {
                self.change(context, &name, state, |_| bounded(value).map(Some))
            }
            Command::Remove { name } => self.change(context, &name, state, |_| Ok(None)),
            Command::Swap { name, expected, value } => {
                self.change(context, &name, state, |found| match expected.matches(found) {
                    true => value.map(bounded).transpose(),
                    false => Err(Refused::Differs { found: found.cloned() }),
                })
            }
            Command::Add { name, add } => {
                self.change(context, &name, state, |found| sum(found, add).map(Some))
            }
            Command::Restore { part } => self.restore(context, &part, state),
            Command::Vote { ballot } => self.vote(context, &ballot, state),
        }
    }

    fn punish(
        &self,
        context: &Context<'_>,
        offender: &PublicKey,
        proof: &Evidence,
        state: &mut State<'_>,
    ) {
        let key = [&[OFFENDERS], &offender.as_bytes()[..]].concat();
        // Only the first offence is recorded.
        if state.get(&key).is_none() {
            state.write(&key, &(context.height, proof.epoch(), proof.view()));
        }
    }
}

impl Expected {
    fn matches(&self, found: Option<&Entry>) -> bool {
        match (self, found) {
            (Self::Nothing, found) => found.is_none(),
            (Self::Version(version), Some(found)) => found.version == *version,
            (Self::Value(value), Some(found)) => found.value == *value,
            (_, None) => false,
        }
    }
}

pub(crate) fn row(name: &str) -> Vec<u8> {
    [&[NAMES], name.as_bytes()].concat()
}

/// Returns an entry's accounted size in bytes, an upper bound on its size in an archive.
fn size(name: &str, value: &str) -> u64 {
    u64::try_from(name.len() + value.len() + 12).unwrap_or(u64::MAX)
}

fn check_name(name: &str) -> Result<(), Refused> {
    match name.len() {
        1..=MAX_NAME => Ok(()),
        len => Err(Refused::Name { len }),
    }
}

fn bounded(value: String) -> Result<String, Refused> {
    if value.len() > MAX_VALUE { Err(Refused::Value { len: value.len() }) } else { Ok(value) }
}

/// Validates a value before submission. JSON syntax can't be checked on apply, because releases may
/// parse it differently.
fn check_value(value: &str) -> Result<(), Refused> {
    if value.len() > MAX_VALUE {
        return Err(Refused::Value { len: value.len() });
    }
    match serde_json::from_str::<serde::de::IgnoredAny>(value) {
        Ok(_) => Ok(()),
        Err(_) => Err(Refused::Json),
    }
}

fn sum(found: Option<&Entry>, add: i64) -> Result<String, Refused> {
    let value: i64 = match found {
        None => 0,
        Some(Entry { value, .. }) => {
            value.parse().map_err(|_| Refused::NoInteger { found: value.clone() })?
        }
    };
    let sum = value.checked_add(add).ok_or(Refused::Overflow { found: value, add })?;
    Ok(sum.to_string())
}

/// Serde adapter for CBOR byte strings.
mod octets {
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        let value = ciborium::Value::deserialize(from)?;
        value.into_bytes().map_err(|_| D::Error::custom("expected a byte string"))
    }
}

#[cfg(test)]
mod tests;
