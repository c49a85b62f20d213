//! Conditions, windows, percentiles, distinct counts and the top.

use super::*;
use crate::{BadLines, Input, Job, Query};

#[test]
fn percentiles_and_distinct_counts_need_no_memory() {
    let rows: String = (0..402)
        .map(|row| format!("{}\t{}\tNA\n", ["a", "~"][row as usize % 2], row * 7 % 201 / 2 - 50))
        .collect();
    let reduce = || folds("count,median,p99.9,distinct");
    let table = Fixture::new(columns("k", "v,w"), reduce()).file("a", format!("k\tv\tw\n{rows}"));
    for mut job in [table, Fixture::new(Map::Lines, reduce()).file("a", &rows)] {
        let split = job.splits(false).remove(0);
        let unspilled = job.map(&split).unwrap();
        job.engine.memory = 3000;
        assert_eq!(job.map(&split).unwrap(), unspilled);
        job.program.split_size = 1000;
        assert_eq!(job.text(), format!("a\t{0}\n~\t{0}\n", "201\t0\tNA\t49.8\tNA\t101\t0"));
    }
    for (text, expected) in [("v\nada\n\"a\tb\"\nada\nNA\n", "2\n"), ("v\n", "0\n")] {
        assert_eq!(
            Fixture::new(columns("", "v"), folds("distinct")).file("a", text).text(),
            expected
        );
    }
}

#[test]
fn the_top_is_ordered_by_the_first_figure_and_then_by_key() {
    let mut job =
        Fixture::new(Map::Lines, folds("sum")).file("a", "a\tNA\nd\t9\nb\t-1\nc\t9.0\ne\t10\n");
    job.program.reducers = 1;
    let all = ["e\t10\n", "c\t9.0\n", "d\t9\n", "b\t-1\n", "a\tNA\n", ""];
    for top in 1..=6 {
        job.program.query.top = Some(top);
        assert_eq!(job.text(), all[..top as usize].concat());
    }
}

#[test]
fn conditions_use_the_decimal_mark_and_need_their_field() {
    let counting = |text: &str| {
        let mut job = Fixture::new(columns("", ""), folds("count")).file("a", text);
        job.program.query.conditions.push("v>30.5".parse().unwrap());
        job.program.split_size = 1;
        job
    };
    assert_eq!(counting("k;v\na;4\nb;1.000\nc;30,6\nd;\n").text(), "2\n");
    assert_eq!(counting("{}\n{\"v\":31}\n{}\n").text(), "1\n");
    counting("{\"V\":31}\n{}\n").fails_with("no row has the field \"v\"");
    counting("v\nwarm\n").fails_with("line 2: column v: can't compare");
}

#[test]
fn days_and_weeks_are_those_of_the_zone() {
    let text = "at\n2026-07-05T21:59:00Z\n2026-07-05T22:00:00Z\nNA\n";
    let mut job = Fixture::new(columns("", ""), folds("count")).file("a", text);
    job.program.query.time = Some("at".into());
    job.program.query.time_zone = Some("Europe/Berlin".into());
    for (window, first) in [("day", "2026-07-05"), ("week", "2026-06-29")] {
        job.program.query.window = Some(window.into());
        assert_eq!(job.text(), format!("{first}\t1\n2026-07-06\t1\nNA\t1\n"));
    }
}

#[test]
fn no_setting_is_ignored_by_another_map_or_by_the_first_release() {
    let changes: [fn(&mut Query); 10] = [
        |query| query.hints.separator = Some(b';'),
        |query| query.hints.columns.push("a".into()),
        |query| query.bad_lines = BadLines::Skip,
        |query| query.conditions.push("a=1".parse().unwrap()),
        |query| query.time = Some("a".into()),
        |query| query.window = Some("day".into()),
        |query| query.time_format = Some("unix".into()),
        |query| query.time_zone = Some("UTC".into()),
        |query| query.is_by_node = true,
        |query| query.top = Some(1),
    ];
    // The first release expects the array of a program at the start of a job's.
    let is_read_by_first_release = |job: &Job| {
        let bytes = job.to_bytes();
        assert_eq!(Job::from_bytes(&bytes).as_ref(), Ok(job));
        minicbor::Decoder::new(&bytes[1..]).array().is_ok()
    };
    let plain = Job::new(Program::new(Map::Words, None), Input::Staged(Vec::new()));
    assert!(is_read_by_first_release(&plain));
    for change in changes {
        let mut job = plain.clone();
        change(&mut job.program.query);
        assert!(job.check().is_err() && !is_read_by_first_release(&job), "{job:?}");
    }
}
