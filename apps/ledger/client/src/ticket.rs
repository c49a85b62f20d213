//! Reading a ticket, whose format is that of `aether_consensus::PinnedTicket`.

use aether_core::{Domain, wire::Reader};
use aether_light::{Checkpoint, Genesis};
use data_encoding::BASE32_NOPAD;

const CHECKSUM: Domain = Domain::new("aether 2026-12 group ticket v1");
const ALTERED: &str = "it is truncated or altered; copy all of it";
const DRAFT: &str = "it was made before the ledger started, and names no validators; get one \
                     from `Group::pinned_ticket` or `aether ledger ticket`";

/// Returns what a ticket vouches for.
pub(crate) fn decode(text: &str) -> Result<(Genesis, Checkpoint), &'static str> {
    let text = text.trim().to_ascii_uppercase();
    let digits = text.strip_prefix("GROUP-").ok_or("expected the prefix \"group-\"")?;
    let bytes = BASE32_NOPAD.decode(digits.as_bytes()).map_err(|_| ALTERED)?;
    let (front, check) = bytes.split_last_chunk::<4>().ok_or(ALTERED)?;
    if CHECKSUM.hash(front).as_bytes().first_chunk() != Some(check) {
        return Err(ALTERED);
    }
    match front {
        [1, 1, ..] => Err(DRAFT),
        [1, 2, fields @ ..] => read(Reader::new(fields)).ok_or(ALTERED),
        _ => Err("it comes from a newer release; upgrade this client"),
    }
}

fn read(mut reader: Reader<'_>) -> Option<(Genesis, Checkpoint)> {
    let genesis = Genesis::decode(reader.bytes16(u16::MAX.into()).ok()?).ok()?;
    // The seeds are for nodes.
    for _ in 0..reader.u8().ok()? {
        reader.bytes16(u16::MAX.into()).ok()?;
    }
    let checkpoint = match reader.clone().end() {
        Ok(()) => Checkpoint::default(),
        Err(_) => Checkpoint::read(&genesis.id().ok()?, &mut reader).ok()?,
    };
    Some((genesis, checkpoint))
}
