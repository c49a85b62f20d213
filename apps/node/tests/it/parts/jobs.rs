//! The input and output of jobs and pipelines.

use std::{fs, io::Write as _};

use aether_node_stores::{
    jobs::commands::{
        destination::{Lines, for_terminal},
        input::expand_wildcards,
        repeat,
    },
    pipelines::csv::Rows,
};

#[test]
fn a_terminal_gets_whole_characters_and_no_controls() {
    let mut lines = Lines { out: Vec::new(), render: for_terminal, line: Vec::new() };
    for byte in "ä\t1\r\n\u{1b}[2J\r\u{9b}end".bytes() {
        lines.write_all(&[byte]).unwrap();
    }
    lines.flush().unwrap();
    assert_eq!(String::from_utf8(lines.out).unwrap(), "ä\t1\n\\u{1b}[2J\\r\\u{9b}end\n");
}

#[test]
fn wildcards_ignore_case_brackets_and_hidden_files() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    for name in ["a[1].log", "b.LOG", ".c.log", "d.txt"] {
        fs::write(path(name), "").unwrap();
    }
    let expand = |pattern| expand_wildcards(&path(pattern));
    assert_eq!(expand("*.log").unwrap(), ["a[1].log", "b.LOG"].map(path));
    assert_eq!(expand("?[1].*").unwrap(), [path("a[1].log")]);
    assert_eq!(expand("missing").unwrap(), [path("missing")]);
    assert!(expand("*.csv").unwrap_err().to_string().starts_with("no file matches"));
}

#[test]
fn flags_for_nodes_are_left_out() {
    let given = "job run --agree 2 --keep=1h --detach --reduce a|b -- --out";
    let line = repeat::line(given.split(' ').map(str::to_owned), false);
    assert_eq!(line, "aether job run --reduce 'a|b' --here -- --out");
}

#[test]
fn rows_keep_their_digits_and_run_no_formula() {
    let mut out = Vec::new();
    let mut rows = Rows::new(&[], false);
    rows.write(&mut out, r#"{"z":"=1+1","@a":-0.10000000000000000001,"n":null}"#).unwrap();
    rows.write(&mut out, r#"{"n":[1,2],"z":"a\nb"}"#).unwrap();
    assert!(
        rows.write(&mut out, r#"{"other":1}"#).is_err() && rows.write(&mut out, "text").is_err()
    );
    let expected = "z,'@a,n\n'=1+1,-0.10000000000000000001,\n\"a\nb\",,\"[1,2]\"\n";
    assert_eq!(String::from_utf8(out).unwrap(), expected);
}
