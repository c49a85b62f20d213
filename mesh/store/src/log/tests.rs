use proptest::prelude::*;

use super::*;

const NAME: &str = "votes";

/// Encodes a log. Returns its bytes and record offsets; the last offset is the end.
fn encode(records: &[&[u8]]) -> (Vec<u8>, Vec<usize>) {
    encode_as(PLAIN, records)
}

fn encode_as(version: u8, records: &[&[u8]]) -> (Vec<u8>, Vec<usize>) {
    let mut chain = Chain::new(NAME);
    let mut bytes = Vec::new();
    put_header(chain, version, &mut bytes);
    let mut offsets = vec![bytes.len()];
    for record in records {
        put_record(&mut chain, &[record], &mut bytes);
        offsets.push(bytes.len());
    }
    (bytes, offsets)
}

const RECORDS: [&[u8]; 5] = [b"one", b"", b"\0\0\0\0", b"four and more", b"five"];

#[test]
fn the_layout_is_pinned() {
    let (bytes, _) = encode(&[b"vote", b""]);
    let expected = [
        "616574686c6f6701eb2a857ae2b4125a90d3b30f6c26147b",
        "00000004fffffffb3ef6073878cfe2d92fcfdf15987ff962766f7465",
        "00000000ffffffffe8e02d3f47da3de0e2dcf84042dd7511",
    ];
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, expected.concat());
}

#[test]
fn what_was_written_is_read() {
    let (bytes, _) = encode(&RECORDS);
    let decoded = decode(NAME, &bytes).unwrap();
    assert_eq!(decoded.records, RECORDS);
    assert_eq!(decoded.end, bytes.len());
}

#[test]
fn a_tail_torn_at_any_byte_is_cut_off_and_nothing_else() {
    let (bytes, offsets) = encode(&RECORDS);
    for len in HEADER_LEN..bytes.len() {
        let whole = offsets.iter().filter(|offset| **offset <= len).count() - 1;
        for zeros in [0, 1, 30, 5000] {
            let torn = [&bytes[..len], &vec![0; zeros]].concat();
            match decode(NAME, &torn) {
                Ok(decoded) => {
                    assert_eq!(decoded.records, RECORDS[..decoded.records.len()], "{len}");
                    assert_eq!(decoded.end, offsets[decoded.records.len()], "{len}");
                    // The truncated part of the record may itself be all zeros, in which case
                    // the record survives.
                    assert!(decoded.records.len() >= whole, "{len} and {zeros} zeros");
                    assert!(zeros > 0 || decoded.records.len() == whole, "{len}");
                }
                // Zeros after a partial record look like written bytes that fail verification.
                Err(bad) => {
                    assert!(zeros > 0 && len > offsets[whole], "{len} and {zeros} zeros");
                    assert_eq!(
                        bad,
                        DecodeError::Corrupt(offsets[whole]),
                        "{len} and {zeros} zeros"
                    );
                }
            }
        }
    }
}

/// A file system may extend a file before it has written all the pages.
#[test]
fn a_record_of_which_pages_are_missing_is_cut_off() {
    for first in PAGE - HEADER_LEN - 80..PAGE - HEADER_LEN - HEADER_LEN + 2 {
        let records = [&vec![7; first][..], &[8; 70], &[9; 2 * PAGE]];
        let (bytes, offsets) = encode(&records);
        for boundary in [PAGE, 2 * PAGE] {
            let mut torn = bytes.clone();
            torn[boundary..].fill(0);
            let decoded = decode(NAME, &torn).unwrap();
            let whole = offsets.iter().filter(|end| **end <= boundary).count() - 1;
            assert_eq!((decoded.records.len(), decoded.end), (whole, offsets[whole]), "{first}");
            // If no page is missing, a mismatch is corruption.
            torn = bytes.clone();
            torn[offsets[2] + HEADER_LEN] ^= 1;
            assert_eq!(decode(NAME, &torn), Err(DecodeError::Corrupt(offsets[2])));
        }
    }
}

#[test]
fn any_sectors_of_a_preallocated_logs_last_write_may_be_missing() {
    for first in 400..480 {
        let records = [&vec![7; first][..], &[8; 70], &[9; 1100], &[10; 300]];
        let (mut bytes, offsets) = encode_as(PREALLOCATED, &records);
        bytes.resize(5 * 512, 0);
        for missing in 0..1 << 5 {
            let mut torn = bytes.clone();
            for sector in (0..5).filter(|sector| missing >> sector & 1 == 1) {
                let start = offsets[1].max(sector * 512);
                torn[start..start.max(sector * 512 + 512)].fill(0);
            }
            let whole = offsets.iter().filter(|end| torn[..**end] == bytes[..**end]).count();
            assert_eq!(decode(NAME, &torn).unwrap().records, records[..whole - 1], "{first}");
        }
    }
}

#[test]
fn a_flipped_bit_in_a_preallocated_log_is_an_error() {
    let (mut bytes, offsets) = encode_as(PREALLOCATED, &RECORDS);
    bytes.resize(PAGE, 0);
    for bit in 0..offsets[RECORDS.len()] * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(decode(NAME, &flipped).is_err(), "bit {bit}");
    }
}

#[test]
fn a_head_that_is_cut_is_corrupt() {
    let (bytes, _) = encode(&[]);
    for len in 0..HEADER_LEN {
        assert_eq!(decode(NAME, &bytes[..len]), Err(DecodeError::Corrupt(0)), "{len}");
    }
}

#[test]
fn every_flipped_bit_is_an_error_that_names_its_record() {
    let (bytes, offsets) = encode(&RECORDS);
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let record = offsets.iter().rev().find(|offset| **offset <= bit / 8);
        match decode(NAME, &flipped) {
            Err(DecodeError::Corrupt(offset)) => {
                assert_eq!(offset, *record.unwrap_or(&0), "bit {bit}")
            }
            Err(DecodeError::Newer(_)) => assert_eq!(bit / 8, MAGIC.len(), "bit {bit}"),
            other => panic!("bit {bit}: {other:?}"),
        }
    }
}

#[test]
fn records_that_are_dropped_moved_or_of_another_log_are_corrupt() {
    let (bytes, offsets) = encode(&RECORDS);
    let dropped = [&bytes[..offsets[1]], &bytes[offsets[2]..]].concat();
    assert_eq!(decode(NAME, &dropped), Err(DecodeError::Corrupt(offsets[1])));
    let repeated = [&bytes[..offsets[1]], &bytes[HEADER_LEN..]].concat();
    assert_eq!(decode(NAME, &repeated), Err(DecodeError::Corrupt(offsets[1])));
    assert_eq!(decode("other", &bytes), Err(DecodeError::Corrupt(0)));
}

#[test]
fn a_record_that_is_too_long_is_corrupt_and_not_torn() {
    let (mut bytes, offsets) = encode(&[b"one"]);
    let len = (MAX_RECORD as u32 + 1).to_be_bytes();
    bytes.extend_from_slice(&len);
    bytes.extend_from_slice(&len.map(|byte| !byte));
    assert_eq!(decode(NAME, &bytes), Err(DecodeError::Corrupt(offsets[1])));
}

#[test]
fn a_flipped_bit_beside_zeros_is_found_and_mended_even_without_a_note() {
    let padded = [&b"value"[..], &[0; 1100]].concat();
    let records = [&b"one"[..], &padded, b"three"];
    let (bytes, offsets) = encode_as(PREALLOCATED, &records);
    for offset in (0..offsets[1] + 40).chain(offsets[2] - 1..bytes.len()) {
        let mut flipped = bytes.clone();
        flipped[offset] ^= 1 << (offset % 8);
        assert!(recovery::verify(NAME, &flipped, 0).is_err(), "byte {offset}");
        let salvaged = salvage(NAME, flipped, 0);
        assert!(salvaged.is_whole && salvaged.is_mended, "byte {offset}");
        assert_eq!(salvaged.records, records, "byte {offset}");
    }
}

proptest! {
    #[test]
    fn no_bytes_make_it_panic(tail in proptest::collection::vec(any::<u8>(), 0..300)) {
        let _ = decode(NAME, &tail);
salvage(NAME, tail.clone(), 0);
        let (head, _) = encode(&[b"one"]);
        if let Ok(decoded) = decode(NAME, &[head, tail].concat()) {
            prop_assert_eq!(&decoded.records[0], b"one");
        }
    }

    #[test]
    fn any_records_are_read_as_written(
        records in proptest::collection::vec(
            proptest::collection::vec(any::<u8>(), 0..100), 0..10)
    ) {
        let records: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
        let (bytes, _) = encode(&records);
        prop_assert_eq!(decode(NAME, &bytes).unwrap().records, records);
    }
}
