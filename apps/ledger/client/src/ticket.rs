//! Reading a ticket, whose format is that of `aether_consensus::PinnedTicket`.

use aether_core::{
    Domain,
    envelope::{Checksum, Envelope, EnvelopeError},
    wire::Reader,
};
use aether_light::{Checkpoint, Genesis};

const CHECKSUM: Domain = Domain::new("aether 2026-12 group ticket v1");
const ENVELOPE: Envelope = Envelope::new("group-", Checksum::OfBytes(CHECKSUM, 4));
const ALTERED: &str = "it is truncated or altered; copy all of it";
const DRAFT: &str = "it was made before the ledger started, and names no validators; get one \
                     from `Group::pinned_ticket` or `aether ledger ticket`";

/// Returns what a ticket vouches for.
pub(crate) fn decode(text: &str) -> Result<(Genesis, Checkpoint), &'static str> {
    let bytes = ENVELOPE.decode(text).map_err(|error| match error {
        EnvelopeError::OtherKind => "expected the prefix \"group-\"",
        EnvelopeError::Torn => ALTERED,
    })?;
    match &bytes[..] {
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
