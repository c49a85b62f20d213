use proptest::{collection::vec, prelude::*};

use super::*;

fn folded(cells: &[impl AsRef<str>]) -> Result<Partial, FoldError> {
    let mut partial = Partial::default();
    for cell in cells {
        partial.add(Decimal::parse(cell.as_ref().as_bytes())?)?;
    }
    Ok(partial)
}

/// Returns the count, the sum, the minimum, the maximum and the mean.
fn results(partial: &Partial) -> String {
    let show = |fold| partial.result(fold).map_or("NA".into(), |number| number.to_string());
    Fold::ALL.map(show).join(" ")
}

#[test]
fn folds_are_exact() {
    for (cells, expected) in [
        (&["0.1", "0.2"][..], "2 0.3 0.1 0.2 0.150000"),
        (&["-1", "-1", "0"], "3 -2 -1 0 -0.666667"),
        (&["1.50", "NA", "", " +2\r"], "4 3.50 1.50 2 1.750000"),
        (&["-.5", "5.", "1e3", "25E-1"], "4 1007.0 -0.5 1000 251.750000"),
        (&["1e-7", "0"], "2 0.0000001 0 0.0000001 0.0000001"),
        (&["null", "-"], "2 NA NA NA NA"),
    ] {
        assert_eq!(results(&folded(cells).unwrap()), expected);
    }
    let sum = folded(&["1e30", "0.01", "-1e30"]).unwrap().result(Fold::Sum);
    assert_eq!(sum.unwrap().to_string(), "0.01");
    assert_eq!(folded(&["1", "NA", ""]).unwrap().missing(), 2);
}

#[test]
fn malformed_and_oversized_numbers_are_errors() {
    for cell in ["x", ".", "+", "1.2.3", "1,5", "1e", "e1", "--1", "inf", "1 2", "0x1"] {
        assert_eq!(folded(&[cell]), Err(FoldError::NotANumber(cell.into())));
    }
    for cell in ["1e39", "1e-39", &"9".repeat(39)] {
        assert_eq!(folded(&[cell]), Err(FoldError::TooManyDigits(cell.into())));
    }
    assert_eq!(folded(&["1e30", "1e-30"]), Err(FoldError::Overflow));
    let before = folded(&["1e38"]).unwrap();
    let mut after = before;
    assert_eq!(after.merge(&before), Err(FoldError::Overflow));
    assert_eq!(after, before);
}

proptest! {
    #[test]
    fn order_grouping_and_encoding_change_nothing(
        mut cells in vec("NA|1|1\\.0|-?[0-9]{1,22}(\\.[0-9]{1,8})?", 0..8),
        size in 1..4_usize,
    ) {
        let whole = folded(&cells).unwrap();
        let mut merged = Partial::default();
        cells.reverse();
        for group in cells.chunks(size) {
            let bytes = minicbor::to_vec(folded(group).unwrap()).unwrap();
            merged.merge(&minicbor::decode(&bytes).unwrap()).unwrap();
        }
        prop_assert_eq!(merged, whole);
    }

    #[test]
    fn forged_partials_do_not_panic(
        count in prop_oneof![0..3_u64, Just(u64::MAX)],
        scale in 0..41_u8,
        half in prop_oneof![any::<u64>(), Just(u64::MAX)],
    ) {
        let number = (scale, half, half);
        let bytes = minicbor::to_vec((count, count, number, number, number)).unwrap();
        if let Ok(mut partial) = minicbor::decode::<Partial>(&bytes) {
            results(&partial);
            let _ = partial.merge(&folded(&["0.5"]).unwrap());
        }
    }
}
