//! Finds the first line in which the outputs of two workers differ.

use std::{
    io::{self, BufRead, BufReader},
    time::Duration,
};

use tokio::time::timeout;

use crate::{
    engine,
    ids::names,
    proto::Source,
    storage::{Hold, blocking},
};

/// How long the end of a failed job may wait for the outputs.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer lines are compared and shown in pieces of this size.
const PIECE: u64 = 200;

/// Returns lines for a message, unless an output can't be read.
pub(super) async fn describe(hold: Hold, outputs: [Source; 2], reducers: u32) -> Option<String> {
    let [left, right] = outputs;
    let fetch = futures::future::try_join(hold.fetch(&left, None), hold.fetch(&right, None));
    timeout(FETCH_TIMEOUT, fetch).await.ok()?.ok()?;
    let compare = move || {
        let open = |output: &Source| hold.store().reader(&output.blob.id()).map(BufReader::new);
        let [one, other] = [&left, &right].map(|output| hold.ranges(output.blob));
        // A map's output has a partition for each reduce, a fold's has one, and the rest is text.
        let decode = |partitions| engine::first_difference([&one, &other], partitions);
        let difference = match decode(reducers).or_else(|_| decode(1)) {
            Ok(lines) => lines.map(|[one, other]| first_difference(&one[..], &other[..]))?,
            Err(_) => first_difference(open(&left).ok()?, open(&right).ok()?),
        };
        let [first, second] = difference.ok()?;
        Some(format!(
            "\nThe first line that differs:\n  {}: {first:?}\n  {}: {second:?}",
            names(&left.holders),
            names(&right.holders),
        ))
    };
    blocking(compare).await.ok()?
}

fn first_difference<R: BufRead>(mut left: R, mut right: R) -> io::Result<[String; 2]> {
    let next = |reader: &mut R| {
        let mut line = Vec::new();
        io::Read::take(reader, PIECE).read_until(b'\n', &mut line).map(|_| line)
    };
    loop {
        let lines = [next(&mut left)?, next(&mut right)?];
        if lines[0] != lines[1] || lines[0].is_empty() {
            return Ok(lines.map(|line| String::from_utf8_lossy(&line).replace('\n', "")));
        }
    }
}
