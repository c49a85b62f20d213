//! Judging the end of a log by its [note](crate::synced), and salvaging a damaged log.

use super::{
    Chain, DecodeError, Decoded, HEADER_LEN, Next, PLAIN, PREALLOCATED, decode, next_record,
    put_header, record_end, without_zeros,
};
use crate::damage::{self, SECTOR};

/// The longest record that is searched for a flipped bit. The work grows with the square.
const MAX_MENDED: usize = 16 << 10;

/// Decodes a log of which at least `synced` bytes were synced.
pub(super) fn verify<'a>(
    name: &str,
    bytes: &'a [u8],
    synced: u64,
) -> Result<Decoded<'a>, DecodeError> {
    let decoded = decode(name, bytes)?;
    let end = decoded.end;
    let is_last = without_zeros(bytes) <= record_end(bytes, end);
    match (end as u64) < synced {
        true if !is_last => Err(DecodeError::Corrupt(end)),
        _ if has_flipped_bit(decoded.chain, bytes, end) => Err(DecodeError::Corrupt(end)),
        true => Err(DecodeError::Shortened(end)),
        false => Ok(decoded),
    }
}

/// Whether the record at `start` only looks torn, because it has zeros of its own.
fn has_flipped_bit(chain: Chain, bytes: &[u8], start: usize) -> bool {
    let end = record_end(bytes, start);
    if end > bytes.len().min(start + MAX_MENDED) {
        return false;
    }
    let mut record = bytes[start..].to_vec();
    let sectors = (start / SECTOR..end.div_ceil(SECTOR))
        .map(|sector| start.max(sector * SECTOR)..end.min((sector + 1) * SECTOR));
    // A sector of zeros may never have been written.
    sectors.filter(|sector| !damage::has_gap(bytes, sector.clone(), SECTOR)).any(|sector| {
        let within = sector.start - start..sector.end - start;
        damage::mend_bit(&mut record, within, |bytes| is_record(chain, bytes)).is_some()
    })
}

/// Mends one flipped bit in the invalid record at the start of `bytes`, and returns its offset.
fn mend(chain: Chain, bytes: &mut [u8]) -> Option<usize> {
    let end = record_end(bytes, 0);
    if end > bytes.len().min(MAX_MENDED) {
        return None;
    }
    damage::mend_bit(bytes, 0..end, |bytes| is_record(chain, bytes))
}

fn is_record(chain: Chain, bytes: &[u8]) -> bool {
    matches!(next_record(chain, bytes), Next::Record { .. })
}

/// What is left of a log.
#[derive(Debug, Default)]
pub(crate) struct Salvaged {
    pub(crate) records: Vec<Vec<u8>>,
    /// Whether no synced record is missing.
    pub(crate) is_whole: bool,
    /// Whether damage was undone.
    pub(crate) is_mended: bool,
}

/// Returns the records before the first that can't be mended.
pub(crate) fn salvage(name: &str, mut bytes: Vec<u8>, synced: u64) -> Salvaged {
    let mut salvaged = Salvaged::default();
    let mut chain = Chain::new(name);
    let Some(found) = bytes.get_mut(..HEADER_LEN) else { return salvaged };
    // The header follows from the name, and the records are verified without it.
    let is_header_whole = decode(name, found).is_ok();
    if !is_header_whole {
        let version = if found[super::MAGIC.len()] == PREALLOCATED { PREALLOCATED } else { PLAIN };
        let mut header = Vec::new();
        put_header(chain, version, &mut header);
        found.copy_from_slice(&header);
    }
    let mut end = HEADER_LEN;
    loop {
        if let Next::Record { payload, link, .. } = next_record(chain, &bytes[end..]) {
            salvaged.records.push(payload.to_vec());
            end += HEADER_LEN + payload.len();
            chain = link;
        } else if mend(chain, &mut bytes[end..]).is_some() {
            salvaged.is_mended = true;
        } else {
            break;
        }
    }
    let is_log = is_header_whole || !salvaged.records.is_empty();
    salvaged.is_mended |= is_log && !is_header_whole;
    salvaged.is_whole = is_log && end as u64 >= synced && decode(name, &bytes).is_ok();
    salvaged
}
