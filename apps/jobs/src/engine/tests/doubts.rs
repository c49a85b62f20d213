//! What has two meanings is refused, and what is only suspect gets a note.

use super::*;

fn count(text: &str) -> Fixture {
    Fixture::new(columns("k", ""), folds("count")).file("a", text)
}

fn notes(job: &Fixture) -> String {
    job.run().unwrap().notes.concat()
}

#[test]
fn a_value_that_names_a_column_needs_quotes() {
    for text in ["k,Other\nx,x\n", r#"{"k":"x","other":"x"}"#] {
        for operator in [">", "!="] {
            let mut job = count(text);
            job.program.query.conditions = vec![format!("k{operator}other").parse().unwrap()];
            job.fails_with("two columns");
            job.program.query.conditions = vec![format!("k{operator}'other'").parse().unwrap()];
            assert_eq!(job.text(), "x\t1\n");
        }
    }
}

#[test]
fn a_given_mark_applies_to_the_strings_of_json() {
    let lines = "{\"v\":\"1.200\"}\n{\"v\":1.25}\n{\"v\":\"0,5\"}\n";
    let mut job = Fixture::new(columns("", "v"), folds("sum")).file("a", lines);
    job.program.query.hints.decimal = Some(aether_tables::Decimal::Comma);
    job.program.query.conditions.push("v>1.21".parse().unwrap());
    assert_eq!(job.text(), "1201.25\n");
}

#[test]
fn totals_and_renamed_headers_are_noted_wherever_they_are() {
    for (row, note) in
        [("Total,3", "totals"), (",3", "no label"), ("k,w", "header"), ("id,V", "header")]
    {
        for (place, size) in [(0, 1), (1, 99), (2, 1)] {
            let mut rows = vec!["a,1", "b,2"];
            rows.insert(place, row);
            let mut job = count(&format!("k,v\n{}\n", rows.join("\n")));
            job.program.split_size = size;
            assert!(notes(&job).contains(note), "{rows:?}");
        }
    }
    assert_eq!(notes(&count("k,v\nk,1\n,x\nsummer,2\n")), "");
    assert_eq!(count("k,v\na,1\nK,V\n").text(), "a\t1\n");
}

#[test]
fn a_preamble_is_not_taken_for_the_header() {
    for above in ["Group by,k\nRows,1\n\n", "Report\nGroup by,k\nDate,today\n"] {
        let mut job = count(&format!("{above}k,v\na,1\n"));
        job.fails_with("--header-line 4");
        job.program.query.hints.header_line = Some(4);
        assert_eq!(job.text(), "a\t1\n");
    }
    assert_eq!(count("k,v\r\na,b\r\nc,k\r\n").text(), "a\t1\nc\t1\n");
}

#[test]
fn refusals_name_their_cause() {
    count(r#"{"k":1,"k":2}"#).fails_with("duplicate field \"k\"");
    assert_eq!(count(r#"{"k":1,"k":1,"v":1,"v":2}"#).text(), "1\t1\n");
    let nested = Fixture::new(columns("a.b", ""), None).file("a", r#"{"a":{"b":1,"b":2}}"#);
    nested.fails_with("duplicate field \"a.b\"");
    count(r#" [ {"k":1,"v":1}]"#).fails_with("one JSON array");
    let mut program = Program::new(columns("", ""), None);
    program.query.conditions.push("v>1".parse().unwrap());
    assert!(program.check().unwrap_err().to_string().contains("--fold count"));
}

#[test]
fn a_file_is_recognized_by_another_path() {
    let job = count("").file("b", "");
    assert_eq!(SourceFile::find_repeated(&job.input), None);
    let job = job.file("./a", "");
    assert_eq!(SourceFile::find_repeated(&job.input), Some([&job.input[0], &job.input[2]]));
}

#[test]
fn differences_from_pipelines_are_said() {
    assert!(notes(&count("{\"k\":7}\n{\"k\":7.0}\n")).contains("two keys"));
    let mut job = count("k,at\na,2026-07-01\n");
    job.program.reducers = 1;
    job.program.query.top = Some(1);
    job.program.query.time = Some("at".into());
    job.program.query.window = Some("month".into());
    assert!(notes(&job).contains("all windows together"));
}

#[test]
fn only_the_rows_that_count_must_have_one_currency() {
    let mut job = Fixture::new(columns("", "v"), folds("sum"))
        .file("a", "k,v\nus,$1\n")
        .file("b", "k,v\nus,$2\nuk,£4\n")
        .file("c", "k,v\nde,8 €\n");
    job.program.query.conditions = vec!["k!=uk".parse().unwrap()];
    job.fails_with(r#"two currencies, "$1" (a, line 2) and "8 €" (c, line 2)"#);
    job.program.query.conditions = vec!["k=us".parse().unwrap()];
    assert_eq!(job.text(), "3\n");
    assert_eq!(notes(&job), "a, line 2: the amounts in column v are in $");
}

#[test]
fn the_end_of_a_table_is_refused_by_release_0_1_1() {
    let mut program = Program::new(columns("k", ""), None);
    program.query.hints.end_at = Some("Source".into());
    let job = crate::Job::new(program, crate::Input::Staged(Vec::new()));
    let bytes = job.to_bytes();
    let mut decoder = minicbor::Decoder::new(&bytes);
    assert_eq!(decoder.array().and_then(|_| decoder.tag()).unwrap().as_u64(), 0xae7_0002);
    assert_eq!(crate::Job::from_bytes(&bytes), Ok(job));
}
