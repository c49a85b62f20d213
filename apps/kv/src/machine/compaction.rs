//! Compaction. Old revisions are first marked as compacted, and then deleted (purged) in batches.

use aether_consensus::ReadRows as _;

use super::rows::{
    OVERHEAD, Record, Rows, Version, Writer, index_key, record_key, result_key, result_time_key,
};
use crate::error::Error;

/// The maximum number of records, and of stored responses, that one purge visits.
const MAX_PURGE_ROWS: usize = 1024;

/// A purge stops once it has visited this many bytes of records.
const MAX_PURGE_BYTES: u64 = 8 << 20;

/// How long a response is stored for retries, in milliseconds.
const RESPONSE_TTL_MILLIS: u64 = 3_600_000;

/// How many revisions a restore skips if the clock is behind: more than a store creates in a day.
const LEAP: i64 = 1 << 34;

/// The epoch of the clock from which a restore derives its new revision: 2025-01-01, in Unix
/// milliseconds.
const EPOCH: u64 = 1_735_689_600_000;

/// The rate of the restore clock, in revisions per millisecond. It is faster than a store can
/// sustain, and slow enough for revisions to fit in 14 digits until 2056.
const PER_MILLISECOND: u64 = 100;

/// The lowest 16-digit revision. A store only reaches it by calling [`leap`].
const LEAPT: i64 = 1_000_000_000_000_000;

pub(super) fn compact(writer: &mut Writer<'_, '_>, revision: i64) -> Result<(), Error> {
    writer.meta.check(revision)?;
    if revision <= writer.meta.compacted && writer.meta.compacted > 0 {
        return Err(Error::Compacted { revision: writer.meta.compacted });
    }
    writer.meta.compacted = revision.max(0);
    Ok(())
}

/// Raises the revision past every revision that a client may have seen, and compacts the history,
/// so that clients reload their caches.
///
/// The new revision comes from a clock that runs faster than any store writes, so it also exceeds
/// the revisions of an earlier restore of the same backup. Unless the current revision is already
/// longer, the new revision has at most 14 digits, which is the most that Lua prints exactly.
pub(super) fn advance(writer: &mut Writer<'_, '_>, past: i64, time: u64) {
    match writer.meta.revision.max(past) {
        LEAPT.. => leap(writer, past, time),
        _ => move_to(writer, past, time.saturating_sub(EPOCH).saturating_mul(PER_MILLISECOND)),
    }
}

/// Like [`advance`], but uses the Unix time in microseconds as the new revision.
pub(super) fn leap(writer: &mut Writer<'_, '_>, past: i64, time: u64) {
    move_to(writer, past, time.saturating_mul(1000));
}

fn move_to(writer: &mut Writer<'_, '_>, past: i64, clock: u64) {
    let least = writer.meta.revision.max(past);
    let now = i64::try_from(clock).ok().filter(|now| *now > least);
    writer.meta.revision = now.unwrap_or(least.saturating_add(LEAP));
    writer.meta.compacted = writer.meta.revision;
    writer.meta.is_restoring = false;
}

/// Returns the keys, in the index by time, of the stored responses that have expired, oldest first.
fn due_results(rows: &impl Rows, time: u64) -> impl Iterator<Item = Vec<u8>> {
    let from = rows.meta().forgotten;
    let to = time.saturating_sub(RESPONSE_TTL_MILLIS);
    rows.range(&result_time_key(from, &[])..&result_time_key(to, &[])).map(|(key, _)| key)
}

/// Whether a purge at this time would delete anything.
pub(crate) fn has_garbage(rows: &impl Rows, time: u64) -> bool {
    let meta = rows.meta();
    meta.purged_revision < meta.compacted || due_results(rows, time).next().is_some()
}

pub(super) fn purge(writer: &mut Writer<'_, '_>, time: u64) {
    let meta = writer.meta;
    let mut records = Vec::new();
    let mut bytes = 0;
    let mut next = (meta.compacted, 0);
    for record in writer.records((meta.purged_revision, meta.purged_sub), meta.compacted) {
        if records.len() >= MAX_PURGE_ROWS || bytes >= MAX_PURGE_BYTES {
            next = record.version.position();
            break;
        }
        bytes += record.version.size;
        records.push(record);
    }
    (writer.meta.purged_revision, writer.meta.purged_sub) = next;
    records.into_iter().for_each(|record| purge_before(writer, &record));

    for key in due_results(writer, time).take(MAX_PURGE_ROWS).collect::<Vec<_>>() {
        let Some((time, id)) = key[1..].split_first_chunk() else { continue };
        let len = writer.get(&result_key(id)).map_or(0, |row| row.len());
        writer.meta.size = writer.meta.size.saturating_sub(OVERHEAD + len as u64);
        writer.meta.remembered = writer.meta.remembered.saturating_sub(OVERHEAD + len as u64);
        writer.meta.forgotten = u64::from_be_bytes(*time);
        writer.state.remove(&result_key(id));
        writer.state.remove(&key);
    }
}

/// Deletes the version that a compacted record superseded, and the record itself if it is a
/// tombstone.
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
