use proptest::prelude::*;

use super::*;

fn holds(condition: &str, cell: &str) -> Result<bool, String> {
    let times = Times::new(None, Some("Europe/Berlin")).unwrap();
    condition.parse::<Condition>().unwrap().test(&times).holds(cell.as_bytes())
}

#[test]
fn a_condition_selects_what_it_says() {
    for (condition, selected, dropped) in [
        ("a > 30", "100", "30.00"),
        ("a>=30", "30.0", "null"),
        ("a>'30'", "100", "4"),
        ("a<\u{2212}5", "-1e300", "NA"),
        ("a!=1", "x", "1.0"),
        ("a=9007199254740993", "9007199254740993", "9007199254740992"),
        ("a>0.1", "0.10000000000000000001", "0.1"),
        ("a=\"07\"", "07", "7"),
        ("a=cellar", "cellar", "Cellar"),
        ("a = 'cellar'", "cellar", "'cellar'"),
        ("a==“cellar”", "cellar", ""),
        ("a='O''Hare'", "O'Hare", "O"),
        ("a=O'Hare", "O'Hare", "O"),
        ("a=OR", "OR", "WA"),
        ("a=10.0.0.1", "10.0.0.1", "10.0.0.10"),
        ("\"a>b\"='x or y'", "x or y", "x"),
        ("a!=''", "x", ""),
        ("a!=NULL", "0", "null"),
        ("a=True", "true", "false"),
        ("a>m", "z", "null"),
        ("a>2026-07-01T12:00Z", "2026-07-01T08:00-05:00", "2026-07-01T13:00+02:00"),
        ("a>='2026-07-01'", "2026-06-30T22:00Z", "1782856799"),
        ("a<2026-11-01", "2026-10-25 02:30", ""),
        ("a<=2026-07", "2026-07-31", "2026-08"),
        ("a>=09:30", "02:45 PM", "12:45 AM"),
        ("a=14:45", "2:45:10p.m.", "02:45 am"),
        ("a=2026-07", "2026-06-30T23:00:00Z", "2026-07-31T23:00:00Z"),
        ("a=2026-07-01", "2026-07-01 12:00", "2026-07-01T22:00Z"),
        ("a<=2026-07-01", "2026-07-01", "2026-07-01 12:00"),
        ("a>2026-07-01", "2026-07-01 12:00", "2026-07-01"),
        ("a=2026-07-01T00:00", "2026-07-01", "2026-07-01 12:00"),
        ("a>2026-07-01", "9999-12-31", "2026-07-01"),
        ("a>2026-07-01", "9999-12-31T23:59:59Z", "0001-01-01"),
        ("a<9999-12-31", "2026-07-01", "9999-12-31 00:00"),
        ("a=true", "t", "0"),
        ("a!=false", "yes", "No"),
        ("a!=4711-05", "12-345", "4711-05"),
        ("a=5%", "5%", "50"),
        ("a>=09:30", "09:30:01", "08:00"),
    ] {
        assert_eq!(holds(condition, selected), Ok(true), "{condition}");
        assert_eq!(holds(condition, dropped), Ok(false), "{condition}");
    }
}

#[test]
fn what_could_mean_something_else_is_refused() {
    let forms = ["a", ">3", "a>", "a=>3", "a<>3", "a===3", "1<a<3", "3<a", "not a=1", "a>null"];
    let numbers = ["a>30,5", "a=30,5", "a>'30,5'", "a>30C", "a>5%", "a>$5", "a>1 000", "a>1_000"];
    let times = ["a>1/2/2026", "a>2026-13-01", "a>9:30", "a>now()-1h", "a>yesterday"];
    let lists = ["a>1 and b<2", "a=x OR y", "a='x' or a='y'", "a=\"x\" or b=\"y\"", "a=x,y"];
    let patterns = ["a=x|y", "a=/api/*", "a=~x", "a~=x", "a like 'x%'", "a='x", "a=x\""];
    for text in [&forms[..], &numbers, &times, &lists, &patterns, &["a=x%", "a=%5"]].concat() {
        assert!(text.parse::<Condition>().is_err(), "{text}");
    }
}

#[test]
fn a_cell_that_cannot_be_compared_is_an_error() {
    for (condition, cell) in [
        ("a>30", "31 C"),
        ("a>\"30\"", "100"),
        ("a=30.5", "30,5"),
        ("price>cost", "12"),
        ("a>2026-07-01", "02.07.2026"),
        ("a>2026-10-25T01:00Z", "2026-10-25 02:30"),
        ("a=09:30", "9:30"),
        ("a=2026-07", "01.07.2026"),
        ("paid>'due'", "2026-07-01"),
        ("a>10:00", "9:30"),
    ] {
        assert!(holds(condition, cell).expect_err(condition).contains(cell));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(aether_checks::size(500, 2000)))]
    #[test]
    fn a_condition_is_read_back_as_it_prints(text in "[a'\" ]{1,4}[<=][a1'\" ,.=]{1,5}") {
        if let Ok(condition) = text.parse::<Condition>() {
            prop_assert_eq!(condition.to_string().parse(), Ok(condition));
        }
    }
}
