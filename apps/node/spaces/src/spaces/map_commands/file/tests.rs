//! Tests for import and export: format detection, flags, error messages and round trips.

use std::collections::BTreeMap;

use serde_json::json;

use super::*;
use crate::json_cases::each;

type Found = Result<(BTreeMap<String, Value>, Vec<String>), String>;

/// Returns the entries that an import would write, and its messages.
fn read(bytes: &[u8], format: Option<Format>, is_text: bool, columns: &Columns) -> Found {
    let (source, warnings) =
        Source::detect(bytes, format, is_text, columns, &mut BadLines::default())
            .map_err(|error| error.to_string())?;
    let message = |error: Error| error.to_string();
    let keys = source.check().map_err(message)?;
    let entries = source.entries().map_err(message)?;
    let entries = entries.map(|entry| entry.map(|(_, MapEntry { key, value })| (key, value)));
    let entries: BTreeMap<_, _> = entries.collect::<Result<_, _>>().map_err(message)?;
    assert_eq!(entries.len(), keys);
    Ok((entries, warnings))
}

fn flags(line: &str) -> Columns {
    let command = <Columns as clap::Args>::augment_args(clap::Command::new("import"));
    let matches = command.no_binary_name(true).try_get_matches_from(line.split_whitespace());
    clap::FromArgMatches::from_arg_matches(&matches.unwrap()).unwrap()
}

fn table(text: &str) -> Found {
    read(text.as_bytes(), None, false, &Columns::default())
}

/// Like `read`, with a named key column and optionally a named value column.
fn named(text: &str, key: &str, value: Option<&str>) -> Found {
    let columns = Columns {
        key_column: Some(key.to_owned()),
        value_column: value.map(str::to_owned),
        ..Columns::default()
    };
    read(text.as_bytes(), None, false, &columns)
}

fn map(value: Value) -> BTreeMap<String, Value> {
    serde_json::from_value(value).unwrap()
}

#[test]
fn the_format_is_detected_in_every_encoding() {
    let expected = map(json!({"ada": 36, "smith": 12}));
    for text in [
        "key,value\nada,36\nsmith,12\n",
        "key,value\nada,36\nada,36\nsmith,12\n",
        "{\"key\":\"ada\",\"value\":36}\n{\"key\":\"smith\",\"value\":12}\n",
        "\n{\"key\": \"smith\", \"value\": 12}\r\n\r\n{\"value\": 36, \"key\": \"ada\"}",
    ] {
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let marked = ["\u{feff}", text].concat();
        for bytes in [text.as_bytes(), marked.as_bytes(), &[&b"\xff\xfe"[..], &wide].concat()] {
            let (found, _) = read(bytes, None, false, &Columns::default()).unwrap();
            assert_eq!(found, expected, "{text:?}");
        }
    }
}

#[test]
fn what_is_doubtful_is_refused_with_its_line_and_the_way_out() {
    for (text, line, why) in [
        ("key;value\nada;1.234\n", "line 2", "`--decimal comma` or `--decimal point`"),
        ("key,value\nada,\"1,234\"\n", "line 2", "`--decimal comma` or `--decimal point`"),
        ("key,value\nada,36,5\n", "line 2", "needs quotes"),
        ("key,value\r\nada,36\r\nsmith\r\n", "line 3", "only 1 of 2 columns"),
        ("key,value\nada,old\n\nsmith,\n", "line 4", "--text"),
        ("key,value\n,years\nada,36\n", "line 2", "missing key"),
        ("key,value\nada,36\nsmith,12\nada,37\n", "line 4", "a different value"),
        ("key,value\nada,\"36\nsmith,12\n", "line 2", "never closed"),
        ("key,value\nada,\"say \\\"no\\\" now\"\n", "line 2", "escape a quote in a cell as \"\""),
        ("key,value\nada,{\"a\": 1}\nsmith,12 {\n", "line 3", "invalid JSON"),
        ("key,Key,KEY,value\n", "", "--key-column"),
        ("email,name\nada@example.org,Ada\n", "", "--key-column email"),
        ("first name;age\nAda;36\n", "", "--key-column 'first name'"),
        ("ada,36\nsmith,12\n", "", "no header row, add one"),
        ("{\"key\": \"ada\", \"value\": 36}\n{\"key\": \"smith\"}\n", "line 2", "`value`"),
        ("{\n  \"ada\": 36\n}\n", "line 1", "expected {\"key\""),
        ("{\"key\": \"ada\", \"value\": 18446744073709551616}", "line 1", "or a quoted string"),
    ] {
        match table(text) {
            Ok(found) => assert!(why == "--key-column", "{text:?}: {found:?}"),
            Err(said) => assert!(said.contains(line) && said.contains(why), "{text:?}: {said}"),
        }
    }
    let long = format!("key,value\n{},1\n", "k".repeat(1025));
    assert!(
        table(&long).unwrap_err().contains("line 2: key too long: 1025 bytes, the limit is 1024")
    );
    let large = format!("key,value\na,{}\n", "v".repeat(1_100_000));
    assert!(table(&large).unwrap_err().contains("line 2: value too large"));
}

#[test]
fn flags_name_the_columns_and_settle_what_a_table_leaves_open() {
    let text = "email;name;age;\nada@x;Ada;36;\nsmith@x;;12;\n";
    let (rows, _) = named(text, "Email", None).unwrap();
    let ada = json!({"email": "ada@x", "name": "Ada", "age": 36});
    let smith = json!({"email": "smith@x", "name": null, "age": 12});
    assert_eq!(rows, map(json!({"ada@x": ada, "smith@x": smith})));
    let (ages, _) = named(text, "email", Some("age")).unwrap();
    assert_eq!(ages, map(json!({"ada@x": 36, "smith@x": 12})));
    let wrong = named(text, "mail", None).unwrap_err();
    assert!(
        wrong.contains("column mail not found") && wrong.contains("email, name, age"),
        "{wrong}"
    );
    let twice = named("a,b,b\n1,2,3\n", "a", None).unwrap_err();
    assert!(twice.contains("duplicate column \"b\""), "{twice}");
    let nameless = named("a,,b\n1,2,3\n", "a", None).unwrap_err();
    assert!(nameless.contains("line 2") && nameless.contains("has no column"), "{nameless}");
    for (decimal, value) in [("--decimal comma", json!(1234)), ("--decimal point", json!(1.234))] {
        let columns = flags(decimal);
        let (found, _) = read(b"key;value\na;1.234\n", None, false, &columns).unwrap();
        assert_eq!(found, map(json!({ "a": value })));
    }
    let columns = flags("--encoding windows-1252");
    let (found, _) = read(b"key;value\nZo\xeb;1\n", None, false, &columns).unwrap();
    assert_eq!(found, map(json!({"Zoë": 1})));
    let (text, _) =
        read(b"key,value\na, 007\nb,\n", Some(Format::Csv), true, &Columns::default()).unwrap();
    assert_eq!(text, map(json!({"a": " 007", "b": ""})));
}

#[test]
fn an_import_has_the_flags_of_jobs_and_sets_bad_lines_aside() {
    for (text, line, skipped) in [
        ("key\tvalue\n\"a\t1\nkey\tvalue\nb\"\t2\n", "", 0),
        ("\"a^1\nb\"^2\n", "--columns key,value --separator ^ --quoting none", 0),
        ("key,value\n,years\n\"\"\"a\",1\nshort\nb\",2\nc,3,4\n", "--skip-bad-lines", 3),
        (
            "{\"key\":\"\\\"a\",\"value\":1}\n?\n{\"key\":\"b\\\"\",\"value\":2}",
            "--skip-bad-lines",
            1,
        ),
    ] {
        let (found, _) = read(text.as_bytes(), None, false, &flags(line)).unwrap();
        assert_eq!(found, map(json!({"\"a": 1, "b\"": 2})), "{text:?}");
        let mut bad = BadLines::default();
        Source::detect(text.as_bytes(), None, false, &flags(line), &mut bad).unwrap();
        assert_eq!(bad.count, skipped);
    }
}

fn exported(entries: &[(&str, Value)], format: Format, is_text: bool) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    let out = Box::new(file.reopen().unwrap());
    let mut sink = Sink::new(out, format, FormatArgs { format: None, text: is_text }).unwrap();
    for (key, value) in entries {
        sink.write(&MapEntry { key: (*key).to_owned(), value: value.clone() }).unwrap();
    }
    sink.finish().unwrap();
    fs::read_to_string(file.path()).unwrap()
}

/// Strings that are tricky for spreadsheets, separators, quoting and trimming.
const TEXTS: [&str; 24] = [
    "",
    " ",
    "a,b",
    "a;b",
    "\"",
    "a\"b\"\nc",
    "a\r\nb",
    "\r",
    " ada ",
    "\tada",
    "=1+1",
    "+49 30",
    "-",
    "-5",
    "@ada",
    "'",
    "'=1",
    "''-x",
    "'ada'",
    "ü",
    "u\u{308}",
    "\u{0}",
    "\u{feff}x",
    "\u{a0}",
];

#[test]
fn what_is_exported_is_imported_as_it_was() {
    let values =
        [json!(null), json!(-5), json!(1e300), json!(0.8444218515250481), json!(["x", 1.5])];
    let values = values.into_iter().chain(TEXTS.map(Value::from)).cycle();
    let all: Vec<(&str, Value)> = TEXTS.into_iter().zip(values.skip(3)).collect();
    let texts: Vec<(&str, Value)> = TEXTS.map(|text| (text, Value::from(text))).to_vec();
    for (entries, format, is_text) in [
        (&all, Format::Jsonl, false),
        (&all, Format::Csv, false),
        (&texts, Format::Csv, false),
        (&texts, Format::Csv, true),
    ] {
        let text = exported(entries, format, is_text);
        let expected: BTreeMap<_, _> =
            entries.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
        let (found, warnings) =
            read(text.as_bytes(), Some(format), is_text, &Columns::default()).unwrap();
        assert_eq!((found, warnings), (expected, Vec::new()), "{text}");
    }
}

#[test]
fn whatever_is_exported_is_imported_as_it_was() {
    each(|cases| {
        let entries: BTreeMap<_, _> =
            (0..=cases.below(4)).map(|_| (cases.text(), cases.value())).collect();
        let texts: BTreeMap<_, _> =
            entries.keys().map(|key| (key.clone(), Value::from(cases.text()))).collect();
        for (entries, format, is_text) in [
            (&entries, Format::Jsonl, false),
            (&entries, Format::Csv, false),
            (&texts, Format::Csv, true),
        ] {
            let all: Vec<_> = entries.iter().map(|(key, value)| (&**key, value.clone())).collect();
            let text = exported(&all, format, is_text);
            let (found, _) =
                read(text.as_bytes(), Some(format), is_text, &Columns::default()).unwrap();
            // Compare as text, because equal numbers may differ in form: 0.0 equals -0.0.
            assert_eq!(json!(found).to_string(), json!(entries).to_string(), "{text}");
        }
    });
}

#[test]
fn no_text_is_a_formula_in_a_spreadsheet() {
    let entries = TEXTS.map(|text| (text, Value::from(text)));
    for is_text in [false, true] {
        let csv = exported(&entries, Format::Csv, is_text);
        let rows = csv::Reader::from_reader(csv.as_bytes()).into_records();
        for cell in rows.flat_map(|row| row.unwrap().iter().map(str::to_owned).collect::<Vec<_>>())
        {
            assert!(!cell.starts_with(['=', '+', '-', '@', '\t', '\r']), "{cell:?}");
        }
    }
}
