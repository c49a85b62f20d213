//! Finds a message in the dead-letter stream by its original stream and sequence number.
//!
//! A dead message no longer counts in a work-queue or interest stream. While its letter is kept, a
//! get or a delete by the advisory's sequence number still finds the message, with the time at
//! which it died.

use super::{DEAD_LETTERS, DEAD_SUBJECTS, Message, Retention, Stream};
use crate::{
    broker::dead_letters::letters,
    error::{Error, Kind, missing},
    machine::{rows::Rows, streams::StreamRow},
};

/// The number of headers that the broker prepends to a dead letter.
const ADDED_HEADERS: usize = 4;

/// Returns a dead letter's sequence number in its original stream.
fn origin(letter: &Message) -> Option<u64> {
    letter.header("Aether-Sequence")?.parse().ok()
}

/// Returns the dead letter of a message that left its stream after reaching `max_deliver`.
fn find_letter(rows: &dyn Rows, stream: &StreamRow, sequence: u64) -> Option<Message> {
    let (_, log) = letters(rows)?;
    let pattern = DEAD_SUBJECTS.replace('>', &format!("{}.*", stream.name));
    // Older dead letters come from a previous stream with the same name.
    let from = log.first_since(rows, stream.created);
    let subjects = log.subjects(rows, &pattern);
    let mut numbers: Vec<u64> =
        subjects.flat_map(|(subject, _)| log.index(rows, &subject, from..u64::MAX)).collect();
    numbers.sort_unstable();
    // Dead letters are only roughly in their original order, so search outward from the position
    // that a binary search gives.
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

/// Converts a dead letter back to the original message, keeping the dead letter's timestamp.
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
            // With `Retention::Limits`, the message stays in its stream, and the dead letter is
            // only a copy.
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

    /// Removes a message that has moved from this stream to the dead letters.
    pub(crate) async fn remove_buried(&self, sequence: u64) -> Result<(), Error> {
        let letter =
            self.letter(sequence).await?.ok_or_else(|| missing(Kind::Message, &sequence))?;
        self.broker.stream(DEAD_LETTERS).remove(letter.sequence).await
    }
}
