//! The stream of dead letters: its limits, and finding a message in it.
//!
//! The state machine creates the stream without limits, and takes letters beyond the quota. The
//! limits are ordinary settings that the leader puts, so members of earlier releases obey them too.

use super::{DEAD_LETTERS, DEAD_SUBJECTS, Message, Retention, Stream, StreamConfig, find};
use crate::{
    error::{Error, Kind, missing},
    machine::{
        log::Log,
        op::{Mode, Op, StreamOp},
        rows::Rows,
        streams::StreamRow,
    },
};

/// The number of the headers that the broker puts before a letter's own.
const ADDED_HEADERS: usize = 4;

fn default_max_bytes(quota: u64) -> u64 {
    (quota / 4).max(1)
}

/// Returns the highest limit, which leaves room for the other streams.
fn highest_max_bytes(quota: u64) -> u64 {
    (quota / 2).max(1)
}

fn letters(rows: &dyn Rows) -> Option<(StreamRow, Log)> {
    find(rows, &DEAD_LETTERS.to_owned()).ok()
}

/// Returns settings with the default size.
fn with_defaults(config: StreamConfig, quota: u64) -> StreamConfig {
    StreamConfig { max_bytes: Some(default_max_bytes(quota)), ..config }
}

fn update(config: StreamConfig) -> Op {
    Op::Stream(DEAD_LETTERS.to_owned(), StreamOp::Put(Box::new(config), Mode::Update))
}

/// Returns the operation that bounds the stream, if it has no limit or one beyond its share.
pub(crate) fn bound(rows: &dyn Rows) -> Option<Op> {
    let (stream, log) = letters(rows)?;
    let meta = rows.meta();
    // A quota that all else fills already may be a slip, and no letter's loss would make room.
    let would_help = meta.size - log.bytes < meta.quota;
    let is_too_high = |max| max > highest_max_bytes(meta.quota) && would_help;
    let is_due = stream.config.max_bytes.is_none_or(is_too_high);
    is_due.then(|| update(with_defaults(stream.config, meta.quota)))
}

/// Returns the operation that raises the default limit along with the quota.
pub(crate) fn follow_quota(rows: &dyn Rows, new_quota: u64) -> Option<Op> {
    let config = letters(rows)?.0.config;
    let quota = rows.meta().quota;
    let follows = new_quota > quota && config.max_bytes == Some(default_max_bytes(quota));
    follows.then(|| update(with_defaults(config, new_quota)))
}

/// Checks a user's settings for the stream. Without a size, they keep the limits that it has.
pub(super) fn complete(rows: &dyn Rows, config: StreamConfig) -> Result<StreamConfig, Error> {
    let quota = rows.meta().quota;
    let old = letters(rows).map(|(stream, _)| stream.config).filter(|old| old.max_bytes.is_some());
    match (config.max_bytes, old) {
        (Some(max), _) if max > highest_max_bytes(quota) => Err(Error::Invalid(format!(
            "max_bytes of {DEAD_LETTERS} is {max}, more than half of the broker's quota of {quota} \
             bytes: lower it, or raise the quota"
        ))),
        (Some(_), _) => Ok(config),
        (None, None) => Ok(with_defaults(config, quota)),
        (None, Some(old)) => {
            let max_age = config.max_age.or(old.max_age);
            Ok(StreamConfig { max_bytes: old.max_bytes, max_age, ..config })
        }
    }
}

/// Returns the sequence number that a letter had in its own stream.
fn origin(letter: &Message) -> Option<u64> {
    letter.header("Aether-Sequence")?.parse().ok()
}

/// Returns the letter of a message that has left its stream because its deliveries were spent.
fn find_letter(rows: &dyn Rows, stream: &StreamRow, sequence: u64) -> Option<Message> {
    let (_, log) = letters(rows)?;
    let pattern = DEAD_SUBJECTS.replace('>', &format!("{}.*", stream.name));
    // Earlier letters are those of another stream that had this name.
    let range = (log.first_since(rows, stream.created), u64::MAX);
    let subjects = log.subjects(rows, &pattern);
    let mut numbers: Vec<u64> =
        subjects.flat_map(|(subject, _)| log.index(rows, &subject, range)).collect();
    numbers.sort_unstable();
    // Messages die roughly in their order, so the search spreads from where this one belongs.
    let is_before =
        |number: &u64| log.message(rows, *number).as_ref().and_then(origin) < Some(sequence);
    let (before, after) = numbers.split_at(numbers.partition_point(is_before));
    let mut before = before.iter().rev();
    let mut after = after.iter();
    let pairs = std::iter::repeat_with(|| [after.next(), before.next()]);
    let nearest = pairs.take_while(|pair| *pair != [None, None]).flatten().flatten();
    nearest
        .filter_map(|number| log.message(rows, *number))
        .find(|letter| origin(letter) == Some(sequence))
}

/// Returns the message that a letter was, with the time of the letter.
fn restore(letter: Message) -> Option<Message> {
    let lines = letter.headers.split_inclusive(|byte| *byte == b'\n');
    let own = lines.skip(1 + ADDED_HEADERS).collect::<Vec<_>>().concat();
    let headers = if own == b"\r\n" { Vec::new() } else { [b"NATS/1.0\r\n", &own[..]].concat() };
    let subject = letter.header("Aether-Subject")?.to_owned();
    Some(Message { sequence: origin(&letter)?, subject, headers, ..letter })
}

impl Stream {
    async fn letter(&self, sequence: u64) -> Result<Option<Message>, Error> {
        self.scan(move |rows, stream, log| {
            // Under limits, a message stays in its stream, and the letter is a copy.
            let may_have_left =
                stream.config.retention != Retention::Limits && sequence <= log.last;
            Ok(may_have_left.then(|| find_letter(rows, &stream, sequence)).flatten())
        })
        .await
    }

    /// Returns a message that has moved from this stream to the dead letters.
    pub(crate) async fn get_buried(&self, sequence: u64) -> Result<Option<Message>, Error> {
        Ok(self.letter(sequence).await?.and_then(restore))
    }

    /// Removes such a message from the dead letters.
    pub(crate) async fn remove_buried(&self, sequence: u64) -> Result<(), Error> {
        let letter =
            self.letter(sequence).await?.ok_or_else(|| missing(Kind::Message, &sequence))?;
        self.broker.stream(DEAD_LETTERS).remove(letter.sequence).await
    }
}
