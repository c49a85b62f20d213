//! A guess is said, checked against all rows, and has a flag.

use aether_tables::{Decimal, Encoding, Quoting, SAMPLE_BYTES};

use super::*;
use crate::program::BadLines;

fn sum() -> Fixture {
    Fixture::new(columns("", "v"), folds("sum"))
}

/// Returns rows that fill the part of a file from which its form is decided.
fn padding(separator: char) -> String {
    format!("{}{separator}0\n", "x".repeat(SAMPLE_BYTES / 4)).repeat(4)
}

#[test]
fn no_order_of_rows_and_no_split_changes_the_decimal_mark() {
    let padding = padding(',');
    for (one, other, right) in
        [("a,1.200\n", "a,\"0,5\"\n", "1200.5\n"), ("a,2.5\n", "a,\"0,5\"\n", "none")]
    {
        for (order, size) in (0..6).flat_map(|order| [(order, 1), (order, 1 << 20)]) {
            let mut rows = [one, other, &padding];
            rows.rotate_left(order % 3);
            rows.swap(0, order / 3);
            let mut job = sum().file("t", format!("k,v\n{}", rows.concat()));
            job.program.split_size = size;
            match job.run() {
                Ok(_) => assert_eq!(job.text(), right, "{order} {size}"),
                Err(error) => assert!(
                    error.message.starts_with("t, line ") && error.message.contains("--decimal")
                ),
            }
        }
    }
}

#[test]
fn an_assumed_point_is_said_and_any_decimal_comma_contradicts_it() {
    let job = sum().file("a", "k,v\na,1.200\n");
    assert_eq!(job.run().unwrap().notes, ["a, line 2: assumed --decimal point for 1.200"]);
    let mut job = job.file("b", "k;v\na;0,5\n");
    job.program.query.bad_lines = BadLines::Skip;
    job.fails_with("a, line 2: 1.200 was read with a decimal point, but b has a decimal comma");
    job.program.query.hints.decimal = Some(Decimal::Comma);
    assert_eq!(job.text(), "1200.5\n");
    sum().file("a", "w,v\n\"0,5\",1.200\n").fails_with("ambiguous number 1.200");

    let mut job = sum().file("a", format!("k,v\na,1.200\n{}b,\"0,5\"\n", padding(',')));
    job.program.query.conditions.push("k=a".parse().unwrap());
    job.fails_with("a, line 7 has a decimal comma");
}

#[test]
fn a_form_is_said_once_and_a_plain_one_not_at_all() {
    let text = "Title\nk;v\na;1,5\nk;v\na;(2,5)\n";
    let mut job = sum().file("b", text).file("a", text).file("c", "k,v\na,0.5\n");
    job.program.split_size = 1;
    let output = job.run().unwrap();
    assert_eq!(
        output.notes,
        ["a and 1 more: assumed --separator ';' --header-line 2 --decimal comma"]
    );
    assert_eq!(output.counters["repeated headers"], 2);
    assert_eq!(job.text(), "-1.5\n");
}

#[test]
fn quotes_in_tsv_swallow_no_rows() {
    let rows = "\"Big\t1\nb\t10\n24\"\t100\n";
    let job = sum().file("t", format!("k\tv\n{rows}"));
    assert_eq!(job.text(), "111\n");
    assert!(!job.pack(&job.splits(false)[0]).unwrap().starts_with(b"AJS1"));
    let mut job = sum().file("t", format!("k\tv\n{}{rows}", padding('\t')));
    job.program.split_size = 1;
    job.program.query.bad_lines = BadLines::Skip;
    job.fails_with("t, line 6: quotes join lines");
    for (quoting, expected) in [(Quoting::None, "111\n"), (Quoting::Double, "100\n")] {
        job.program.query.hints.quoting = Some(quoting);
        assert_eq!(job.text(), expected);
    }
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn a_command_counts_the_same_rows_under_any_name_and_split() {
    for (text, command) in [("k\tv\na\t1\nb\t2\n", "tail -n +2 | wc -l"), ("0,0\n1,2\n", "wc -l")] {
        for (ending, size) in [".csv", ".tsv", ""].into_iter().flat_map(|end| [(end, 1), (end, 99)])
        {
            let mut job = Fixture::new(Map::Command(command.into()), folds("sum"))
                .file(&format!("a{ending}"), text)
                .file(&format!("b{ending}"), text);
            job.program.key_fields = 0;
            job.program.split_size = size;
            assert_eq!(job.text(), "4\n", "{text:?} {ending} {size}");
            assert!(size > 1 || job.run().unwrap().notes.concat().contains("--format"));
        }
    }
}

#[test]
fn contents_decide_the_format_and_flags_the_encoding() {
    assert_eq!(sum().file("a.csv", "{\"v\":1}").file("b.json", "k,v\na,2").text(), "3\n");
    sum().file("a.csv", b"PAR1\x15\x04").fails_with("Parquet");
    let mut job = Fixture::new(columns("k", ""), folds("count"))
        .file("a", b"k\nZo\xeb\n")
        .file("b", "\u{feff}k\nZoë\n");
    assert!(job.run().unwrap().notes[0].contains("--encoding"));
    job.program.query.hints.encoding = Some(Encoding::Windows1252);
    assert_eq!(job.text(), "Zoë\t2\n");
    let mut job = Fixture::new(columns("", "k"), folds("distinct")).file("a", b"k\nZo\xeb\n");
    assert!(job.run().unwrap().notes[0].contains("--encoding"));
    job.program.query.hints.encoding = Some(Encoding::Windows1252);
    job.write("a", "k\nZoë\n".as_bytes());
    job.fails_with("leave out --encoding");
}

#[test]
fn bad_lines_are_counted_and_listed_with_their_numbers() {
    for size in [1, 1000] {
        let mut job = sum()
            .file("a", "k,v\n\"x\ny\",1\nshort\nb,many\nc,2\n")
            .file("b", "Traceback:\n{\"v\":4}\n{\"v\":\n");
        job.program.split_size = size;
        job.fails_with("--skip-bad-lines");
        job.program.query.bad_lines = BadLines::Skip;
        assert_eq!(job.text(), "7\n");
        assert_eq!(job.run().unwrap().counters["bad lines"], 4);
        job.program = job.program.clone().listing_bad_lines();
        let brief = |line: &str| [0, 1, 3].map(|at| line.split('\t').nth(at).unwrap()).join(" ");
        let listed = Vec::from_iter(job.text().lines().map(brief));
        assert_eq!(listed, ["a 4 short", "a 5 b,many", "b 1 Traceback:", "b 3 {\"v\":"]);
    }
    let mut job = sum().file("a", "k,v\n\"a,1\nb,2\n\"c\",3\n");
    job.program.query.bad_lines = BadLines::Skip;
    job.fails_with("line 2: unexpected text after a closing quote");
    job.write("a", "[\n{\"v\":1},\n{\"v\":2}\n]\n");
    job.fails_with("one JSON array");
}
