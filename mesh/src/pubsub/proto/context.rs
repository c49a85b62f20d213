//! The trace context of a message, as CBOR tags in front of its value.
//!
//! An envelope has no room for another field, and an item of its own would count as a message. Tags
//! leave the message one item, so it is relayed and numbered like any other.
//!
//! The trace id and the span id are 24 bytes together. Each of four tags is `db 61 65` ("ae",
//! unassigned in the IANA registry) and the next six of those bytes. There are no flags: only a
//! sampled context is sent. A large message has the tags in its blob, not before its reference.

use crate::traces::Trace;

const HEAD: [u8; 3] = [0xdb, b'a', b'e'];

/// The bytes of the ids that one tag holds.
const PART: usize = 6;

/// The size of the tags, in bytes.
pub(crate) const LEN: usize = 4 * (HEAD.len() + PART);

/// Returns an encoded value with a context in front.
pub(crate) fn attach(trace: Trace, value: &[u8]) -> Vec<u8> {
    let mut item = Vec::with_capacity(LEN + value.len());
    for part in trace.to_bytes().chunks_exact(PART) {
        item.extend_from_slice(&HEAD);
        item.extend_from_slice(part);
    }
    item.extend_from_slice(value);
    item
}

/// Splits a message into its context and its value. Returns `None` if it has no valid context.
pub(crate) fn detach(item: &[u8]) -> Option<(Trace, &[u8])> {
    let (tags, value) = item.split_at_checked(LEN)?;
    let mut bytes = [0; 25];
    for (part, tag) in bytes.chunks_exact_mut(PART).zip(tags.chunks_exact(HEAD.len() + PART)) {
        part.copy_from_slice(tag.strip_prefix(&HEAD)?);
    }
    Some((Trace::from_bytes(&bytes)?.with_sampled(true), value))
}

#[cfg(test)]
mod tests {
    use aether_core::wire::count_cbor_sequence;

    use super::*;

    const TRACE: Trace = Trace { trace: *b"0123456789abcdef", span: *b"ghijklmn", flags: 1 };

    #[test]
    fn a_context_has_these_bytes() {
        let item = attach(TRACE, b"\x62hi");
        assert_eq!(item, b"\xdbae012345\xdbae6789ab\xdbaecdefgh\xdbaeijklmn\x62hi");
        assert_eq!(detach(&item), Some((TRACE, &b"\x62hi"[..])));
        assert_eq!(detach(&item[..LEN - 1]), None);
        assert_eq!(detach(&[1; 2 * LEN]), None);
    }

    #[test]
    fn a_release_without_contexts_reads_one_message_with_the_same_text() {
        let item = attach(TRACE, b"\x62hi");
        assert_eq!(count_cbor_sequence(&item).unwrap(), 1);
        assert_eq!(ciborium::from_reader::<String, _>(&item[..]).unwrap(), "hi");
    }
}
