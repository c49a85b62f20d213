use proptest::prelude::*;

use super::*;

const ALL: [Column; 13] = [
    Column::ObjectActor,
    Column::ObjectCounter,
    Column::KeyActor,
    Column::KeyCounter,
    Column::KeyString,
    Column::Insert,
    Column::Action,
    Column::ValueMeta,
    Column::PredCount,
    Column::PredActor,
    Column::PredCounter,
    Column::Expand,
    Column::MarkName,
];

/// Encodes a run: a five-byte signed LEB128 count and a one-byte value.
fn run(count: u32, value: u8) -> [u8; 6] {
    let byte = |place: u32| (count >> (7 * place)) as u8 & 0x7f;
    [byte(0) | 0x80, byte(1) | 0x80, byte(2) | 0x80, byte(3) | 0x80, byte(4), value]
}

/// Scans columns that each claim `count` inserts of null at the head of an object.
fn bomb(count: u32, len: usize) -> (Result<Totals, DecodeError>, u64) {
    let (zero, one) = (run(count, 0), run(count, 1));
    let inserts = [&[0], &zero[..5]].concat();
    let columns = Columns::of(&[
        (Column::ObjectActor, &zero),
        (Column::ObjectCounter, &one),
        (Column::KeyCounter, &zero),
        (Column::Insert, &inserts),
        (Column::Action, &one),
        (Column::ValueMeta, &zero),
        (Column::PredCount, &zero),
    ]);
    let mut steps = 0;
    (scan(&columns, 1, len, &mut steps), steps)
}

#[test]
fn a_bomb_is_refused_at_its_first_run() {
    for len in [101, 1 << 20] {
        assert_eq!(bomb(1 << 28, len), (Err(DecodeError::Operations), 1));
        assert_eq!(bomb((1 << 29) - 1, len), (Err(DecodeError::Operations), 1));
    }
}

/// Generates bytes that are often a valid column: small counts and few values.
fn column() -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![8 => 0_u8..4, 4 => 0x7c_u8..0x80, 1 => any::<u8>()];
    proptest::collection::vec(byte, 0..10)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(aether_checks::size(1_000, 4_000)))]

    #[test]
    fn a_scan_takes_no_more_steps_than_there_are_bytes(
        columns in proptest::collection::vec(column(), ALL.len()),
        cut in 0..ALL.len(),
    ) {
        // The required columns are scanned first. Make them valid so that the scan reaches the
        // others.
        let mut columns = columns;
        columns[6] = vec![2, 1];
        if cut % 2 == 0 {
            columns[8] = vec![2, 0];
            columns[0].clear();
            columns[2].clear();
        }
        let named: Vec<(Column, &[u8])> =
            ALL.into_iter().zip(columns.iter().map(Vec::as_slice)).collect();
        let bytes: usize = columns.iter().map(Vec::len).sum();
        let mut steps = 0;
        let _ = scan(&Columns::of(&named), 2, bytes, &mut steps);
        prop_assert!(steps <= bytes as u64, "{steps} steps for {bytes} bytes");
    }
}

#[test]
fn a_row_takes_no_more_memory_than_documented() {
    assert!(size_of::<super::super::Row<'_>>() <= 112);
}
