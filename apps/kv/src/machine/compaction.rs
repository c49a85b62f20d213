//! Compaction: marking old revisions as gone, and deleting them in small steps afterwards.

use super::rows::{
    OVERHEAD, Record, Rows, Version, Writer, index_key, record_key, result_key, result_time_key,
};
use crate::error::Error;

/// The maximum records, and their bytes, that one purge visits.
const PURGE: (usize, u64) = (1024, 8 << 20);
/// The time for which the response to a request with an id is remembered, in milliseconds.
const REMEMBERED: u64 = 3_600_000;
/// The revisions skipped after a restore if the clock is behind: more than a store makes in a day.
const LEAP: i64 = 1 << 34;
/// The time from which a restore counts revisions, 2025-01-01, and their number per millisecond:
/// more than a store makes for long, and few enough for 14 digits until 2056.
const EPOCH: u64 = 1_735_689_600_000;
const PER_MILLISECOND: u64 = 100;
/// A revision that only [`leap`] has got beyond.
const LEAPT: i64 = 1_000_000_000_000_000;

pub(super) fn compact(writer: &mut Writer<'_, '_>, revision: i64) -> Result<(), Error> {
    writer.meta.check(revision)?;
    if revision <= writer.meta.compacted && writer.meta.compacted > 0 {
        return Err(Error::Compacted { revision: writer.meta.compacted });
    }
    writer.meta.compacted = revision.max(0);
    Ok(())
}

/// Makes every revision that a client may have seen a compacted one, so that caches are reloaded.
///
/// The revision is taken from a clock that runs faster than any store writes, so it also lies
/// beyond an earlier restore of the same backup. It has at most 14 digits, which is all that Lua
/// prints of a number, unless the store has more already.
pub(super) fn advance(writer: &mut Writer<'_, '_>, past: i64, time: u64) {
    match writer.meta.revision.max(past) {
        LEAPT.. => leap(writer, past, time),
        _ => move_to(writer, past, time.saturating_sub(EPOCH).saturating_mul(PER_MILLISECOND)),
    }
}

/// Like [`advance`], with the time in microseconds as the clock.
pub(super) fn leap(writer: &mut Writer<'_, '_>, past: i64, time: u64) {
    move_to(writer, past, time.saturating_mul(1000));
}

fn move_to(writer: &mut Writer<'_, '_>, past: i64, clock: u64) {
    let least = writer.meta.revision.max(past);
    let now = i64::try_from(clock).ok().filter(|now| *now > least);
    writer.meta.revision = now.unwrap_or(least.saturating_add(LEAP));
    (writer.meta.compacted, writer.meta.is_restoring) = (writer.meta.revision, false);
}

/// Returns the keys of the oldest responses that are due to be forgotten.
fn due_results(rows: &impl Rows, time: u64) -> impl Iterator<Item = Vec<u8>> {
    let (from, to) = (rows.meta().forgotten, time.saturating_sub(REMEMBERED));
    rows.range(&result_time_key(from, &[])..&result_time_key(to, &[])).map(|(key, _)| key)
}

/// Whether a purge at this time would delete anything.
pub(crate) fn has_garbage(rows: &impl Rows, time: u64) -> bool {
    let meta = rows.meta();
    meta.purged_revision < meta.compacted || due_results(rows, time).next().is_some()
}

pub(super) fn purge(writer: &mut Writer<'_, '_>, time: u64) {
    let (meta, mut records, mut bytes) = (writer.meta, Vec::new(), 0);
    let mut next = (meta.compacted, 0);
    for record in writer.records((meta.purged_revision, meta.purged_sub), meta.compacted) {
        if records.len() >= PURGE.0 || bytes >= PURGE.1 {
            next = record.version.position();
            break;
        }
        bytes += record.version.size;
        records.push(record);
    }
    (writer.meta.purged_revision, writer.meta.purged_sub) = next;
    records.into_iter().for_each(|record| purge_before(writer, &record));

    for key in due_results(writer, time).take(PURGE.0).collect::<Vec<_>>() {
        let Some((time, id)) = key[1..].split_first_chunk() else { continue };
        let len = writer.get(&result_key(id)).map_or(0, |row| row.len());
        writer.meta.size = writer.meta.size.saturating_sub(OVERHEAD + len as u64);
        writer.meta.remembered = writer.meta.remembered.saturating_sub(OVERHEAD + len as u64);
        writer.meta.forgotten = u64::from_be_bytes(*time);
        writer.state.remove(&result_key(id));
        writer.state.remove(&key);
    }
}

/// Deletes what a compacted record has superseded, and the record too if it is a deletion.
fn purge_before(writer: &mut Writer<'_, '_>, record: &Record) {
    let superseded = record.previous.filter(Version::is_live);
    let deletion = Some(record.version).filter(|version| !version.is_live());
    for version in superseded.into_iter().chain(deletion) {
        writer.state.remove(&record_key(version.position()));
        writer.meta.size = writer.meta.size.saturating_sub(version.size);
        writer.meta.superseded = writer.meta.superseded.saturating_sub(version.size);
    }
    if deletion.is_some() && writer.version(&record.key) == deletion {
        writer.state.remove(&index_key(&record.key));
    }
}
