//! Finds a message in the dead-letter stream by its original stream and sequence number.

use super::{DEAD_LETTERS, DEAD_SUBJECTS, Message, Retention, Stream};
use crate::{
    broker::dead_letters::letters,
    error::{Error, Kind, missing},
    machine::{rows::Rows, streams::StreamRow},
};

/// The number of the headers that the broker puts before a letter's own.
const ADDED_HEADERS: usize = 4;

/// Returns the sequence number that a letter had in its own stream.
fn origin(letter: &Message) -> Option<u64> {
    letter.header("Aether-Sequence")?.parse().ok()
}

/// Returns the letter of a message that has left its stream because its deliveries were spent.
fn find_letter(rows: &dyn Rows, stream: &StreamRow, sequence: u64) -> Option<Message> {
    let (_, log) = letters(rows)?;
    let pattern = DEAD_SUBJECTS.replace('>', &format!("{}.*", stream.name));
    // Earlier letters are those of another stream that had this name.
    let from = log.first_since(rows, stream.created);
    let subjects = log.subjects(rows, &pattern);
    let mut numbers: Vec<u64> =
        subjects.flat_map(|(subject, _)| log.index(rows, &subject, from..u64::MAX)).collect();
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
