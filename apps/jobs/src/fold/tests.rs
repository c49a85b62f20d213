use proptest::{collection::vec, prelude::*};

use super::*;

fn folded(cells: &[impl AsRef<str>]) -> Result<Partial, FoldError> {
    let mut partial = Partial::default();
    for cell in cells {
        partial.add(Decimal::parse(cell.as_ref().as_bytes())?);
    }
    Ok(partial)
}

/// Returns the count, the sum, the minimum, the maximum and the mean.
fn results(partial: &Partial) -> String {
    let show = |fold| partial.result(fold).map_or("NA".into(), |number| number.to_string());
    [Fold::Count, Fold::Sum, Fold::Min, Fold::Max, Fold::Mean].map(show).join(" ")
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
    for cell in ["1e401", "1e-401", &"9".repeat(39)] {
        assert_eq!(folded(&[cell]), Err(FoldError::TooManyDigits(cell.into())));
    }
}

#[test]
fn floats_of_any_size_are_summed_exactly() {
    let result = |cells: &[&str], fold| folded(cells).unwrap().result(fold).unwrap().to_string();
    let cells = ["2500000.5", "5.551115123125783e-17"];
    assert_eq!(result(&cells, Fold::Max), "2500000.5");
    assert_eq!(result(&cells, Fold::Sum), "2500000.50000000000000005551115123125783");
    assert_eq!(result(&cells, Fold::Mean), "1250000.25000000000000002775557561562892");
    let cells = ["1.7976931348623157e308", "5e-324", "-1.7976931348623157e308"];
    assert_eq!([result(&cells, Fold::Max), result(&cells, Fold::Sum)], cells[..2]);
    assert_eq!(result(&["1e38", "1e38"], Fold::Sum), format!("2{}", "0".repeat(38)));
}

#[test]
fn percentiles_are_interpolated() {
    let values = ["1.0", "2", "4.50", "10"].map(decimal);
    for (name, expected) in [("median", "3.25"), ("P1", "1.03"), ("p99.9", "9.9835")] {
        let rank = name.parse::<Fold>().unwrap().rank(4).unwrap();
        let found = rank.between(values[rank.low as usize], values[rank.high as usize]);
        assert_eq!(found.to_string(), expected);
    }
    for percent in 1..100 {
        let rank = format!("p{percent}").parse::<Fold>().unwrap().rank(101).unwrap();
        assert_eq!([rank.low, rank.high], [percent; 2]);
    }
    assert!(Fold::Median.rank(0).is_none() && Fold::Sum.rank(1).is_none());
}

fn decimal(text: &str) -> Decimal {
    Decimal::parse(text.as_bytes()).unwrap().unwrap()
}

proptest! {
    #[test]
    fn two_floats_add_up_as_the_processor_adds_them(one: f64, other: f64) {
        let partial = folded(&[format!("{one:e}"), format!("{other:e}")]).unwrap();
        let result = |fold| partial.result(fold).unwrap().to_string().parse::<f64>().unwrap();
        prop_assert_eq!(result(Fold::Max), one.max(other));
        let error = (result(Fold::Sum) - (one + other)).abs();
        prop_assert!(error.is_nan() || error <= one.abs().max(other.abs()) * 1e-15 + 1e-322);
    }

    #[test]
    fn sortable_forms_order_as_their_values(
        cells in vec("-?[019]{1,3}(\\.[019]{1,2})?(e-?(1|50|398))?", 2),
    ) {
        let numbers = [decimal(&cells[0]), decimal(&cells[1])];
        let mut forms = [Vec::new(), Vec::new()];
        numbers.iter().zip(&mut forms).for_each(|(number, form)| number.push_sortable(form));
        prop_assert_eq!(forms[0].cmp(&forms[1]), numbers[0].compare(numbers[1]));
        prop_assert_eq!(Decimal::from_sortable(&forms[0]), Some(numbers[0].trimmed()));
    }

    #[test]
    fn order_grouping_and_encoding_change_nothing(
        mut cells in vec("NA|1|1\\.0|-?[0-9]{1,22}(\\.[0-9]{1,8})?(e-?[12]?[0-9]{1,2})?", 0..8),
        size in 1..4_usize,
    ) {
        let whole = folded(&cells).unwrap();
        let mut merged = Partial::default();
        cells.reverse();
        for group in cells.chunks(size) {
            let bytes = minicbor::to_vec(folded(group).unwrap()).unwrap();
            merged.merge(&decode(&bytes).unwrap());
        }
        prop_assert_eq!(Partial::parse(merged.to_string().as_bytes()), Some(whole.clone()));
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
        if let Ok(mut partial) = decode::<Partial>(&bytes) {
            results(&partial);
            partial.merge(&folded(&["0.5"]).unwrap());
        }
    }
}
