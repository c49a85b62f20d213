//! Tests for reading tables in the forms that real programs save.

use std::collections::BTreeMap;

use serde_json::json;

use super::*;

type Found = Result<(BTreeMap<String, Value>, Vec<String>), Error>;

/// Returns a file's entries and warnings.
fn read(bytes: &[u8]) -> Found {
    let (table, warnings) = Table::find(Text::copy(bytes, None)?, &Options::default())?;
    let entries = table.entries()?.map(|entry| entry.map(|entry| (entry.key, entry.value)));
    Ok((entries.collect::<Result<_, _>>()?, warnings))
}

fn table(text: &str) -> Found {
    read(text.as_bytes())
}

fn map(value: Value) -> BTreeMap<String, Value> {
    serde_json::from_value(value).unwrap()
}

#[test]
fn a_table_is_the_same_map_however_it_is_saved() {
    let expected = map(json!({"ada": 36, "smith": 12}));
    for text in [
        "key,value\nada,36\nsmith,12\n",
        "key,value\nada,36\nsmith,12",
        "key,value\r\nada,36\r\nsmith,12\r\n",
        "key,value\rada,36\rsmith,12\r",
        "key,value\r\nada,36\nsmith,12\n",
        "key;value\nada;36\nsmith;12\n",
        "key\tvalue\nada\t36\nsmith\t12\n",
        "key|value\nada|36\nsmith|12\n",
        "Key,Value\nada,36\nsmith,12\n",
        "KEY;VALUE\nada;36\nsmith;12\n",
        " key , value \nada,36\nsmith,12\n",
        "value,key\n36,ada\n12,smith\n",
        "key,note,value\nada,,36\nsmith,new,12\n",
        "\"key\",\"value\"\n\"ada\",\"36\"\n\"smith\",\"12\"\n",
        "key, value\nada, 36\nsmith, 12\n",
        "key , value\nada , 36\nsmith , 12\n",
        "key,value\nada,36\n  \nsmith,12\n",
        "key,value\n\n\nada,36\n\nsmith,12\n\n\n",
        "key,value\n,\nada,36\n,\nsmith,12\n,\n,\n",
        "key,value,\nada,36,\nsmith,12,\n",
        "key;value;;\nada;36;;\nsmith;12;;\n",
        "key,value\nada,36,\nsmith,12,,\n",
        ",key,value\n,ada,36\n,smith,12\n",
        "sep=,\nkey,value\nada,36\nsmith,12\n",
        "sep=;\r\nkey;value\r\nada;36\r\nsmith;12\r\n",
        "\"sep=^\"\nkey^value\nada^36\nsmith^12\n",
        "Guests of the year\nkey,value\nada,36\nsmith,12\n",
        "Guests;\n;\nkey;value\nada;36\nsmith;12\n",
        "# made by a program, 2026\n# on a Monday\nkey\tvalue\nada\t36\nsmith\t12\n",
        "key,value\nada,36\nada,36\nsmith,12\n",
        "key,value\nada,3.6E+01\nsmith,1.2E+01\n",
        "key;value\nada;3,6E+01\nsmith;1,2E+01\n",
    ] {
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let marked = ["\u{feff}", text].concat();
        for bytes in [text.as_bytes(), marked.as_bytes(), &[&b"\xff\xfe"[..], &wide].concat()] {
            let (found, _) = read(bytes).unwrap();
            assert_eq!(found, expected, "{text:?}");
        }
    }
}

#[test]
fn values_are_what_they_look_like_column_by_column() {
    for (cells, expected) in [
        (["36,5", "12,25"], json!([36.5, 12.25])),
        (["36.5", "12.25"], json!([36.5, 12.25])),
        (["1.234,50", "2.000"], json!([1234.5, 2000])),
        (["1,234.50", "2,000"], json!([1234.5, 2000])),
        (["1'234.5", "12"], json!([1234.5, 12])),
        (["1\u{202f}234,5", "12"], json!([1234.5, 12])),
        (["-5", "\u{2212}7"], json!([-5, -7])),
        (["+50,00", "4,50-"], json!([50.0, -4.5])),
        (["(4)", "12"], json!([-4, 12])),
        (["1 234", "12"], json!([1234, 12])),
        (["EUR 4.50", "5 €"], json!([4.5, 5])),
        (["$4", "5 €"], json!(["$4", "5 €"])),
        (["+4930123", "4930124"], json!(["+4930123", "4930124"])),
        (["612 345 678", "(12)"], json!(["612 345 678", "(12)"])),
        (["PHP 8.1", "PHP 7"], json!(["PHP 8.1", "PHP 7"])),
        (["007", "123"], json!(["007", "123"])),
        (["01234", "90210"], json!(["01234", "90210"])),
        (["+49 30 1234", "0301234"], json!(["+49 30 1234", "0301234"])),
        (["FF01AA", "314659"], json!(["FF01AA", "314659"])),
        (["31.01.2026", "2026-01-31"], json!(["31.01.2026", "2026-01-31"])),
        (["1/2/2026", "12:30"], json!(["1/2/2026", "12:30"])),
        (["12%", "7,5%"], json!(["12%", "7,5%"])),
        (["9007199254740993", "1"], json!([9_007_199_254_740_993_u64, 1])),
        (["12345678901234567890123", "1"], json!(["12345678901234567890123", "1"])),
        (["TRUE", "False"], json!([true, false])),
        (["true", "36"], json!([true, 36])),
        (["n/a", "36,5"], json!([null, 36.5])),
        (["NA", "DE"], json!(["NA", "DE"])),
        (["NA", "-"], json!(["NA", "-"])),
        (["null", "null"], json!([null, null])),
        (["TRUE", "n/a"], json!(["TRUE", "n/a"])),
        (["yes", "no"], json!(["yes", "no"])),
        (["Ada Lovelace", " Smith "], json!(["Ada Lovelace", "Smith"])),
        (["two\nlines", "say \"no\""], json!(["two\nlines", "say \"no\""])),
        (["{\"a\": 1}", "null"], json!([{"a": 1}, null])),
        (["\"36\"", "36"], json!(["36", 36])),
        (["https://example.org", "a;b,c"], json!(["https://example.org", "a;b,c"])),
    ] {
        for separator in [',', ';', '\t', '|'] {
            let cell = |cell: &str| format!("\"{}\"", cell.replace('"', "\"\""));
            let rows = [("key", "value"), ("a", cells[0]), ("b", cells[1])];
            let rows = rows.map(|(key, value)| format!("{key}{separator}{}\n", cell(value)));
            let (found, _) = table(&rows.concat()).unwrap();
            assert_eq!(found, map(json!({"a": expected[0], "b": expected[1]})), "{rows:?}");
        }
    }
}

#[test]
fn what_is_taken_in_one_of_several_ways_is_said() {
    for (text, message) in [
        ("key,value\nada,36\nbob,n/a\n", "line 3: \"n/a\" and other missing values"),
        ("key,value\nada,36\nbob,\n", "line 3: \"bob\" has no value, so it is imported as null"),
        ("key,value\nada,36\nbob,x\ncy,n/a\n", "line 3: \"x\" is not a number, so 36"),
        ("key,value\nada,1.23457E+12\n", "line 2: 1.23457E+12 is imported as 1234570000000"),
        ("key,value\nada,36\nTotal,36\n", "line 3: \"Total\" is imported as a key"),
        ("key,value\nTotal,36\nada,36\n", "line 2: \"Total\" is imported as a key"),
        ("key,value\nada,x\nkey,text\n", "line 3: this row is imported, but looks like a second"),
        ("key,value\nada,$3.50\n", "line 2: \"$3.50\" and the rest of the column are imported as"),
        ("key,value\nada,3%\n", "line 2: \"3%\" has a unit"),
        ("key,value\na,$3\nb,4 €\n", "line 3: \"4 €\" is in another currency than \"$3\""),
        ("key,value\nada,+4930123\n", "line 2: \"+4930123\" may be a code"),
        ("key,value\nada,36\n_____\nEstimated\n", "line 3: the table ends here"),
        ("key,value\nada,36\nkey,value\n", "line 3: repeated headers"),
        ("key,n,value\nada,\"Big,1\nbob,24\",2\n", "line 2: quotes join lines"),
        ("Guests\nkey,value\nada,36\n", "line 2: header found here"),
        ("key,value\n ada ,36\n", "line 2: whitespace around keys"),
    ] {
        let (_, warnings) = table(text).unwrap();
        assert!(warnings.len() == 1 && warnings[0].starts_with(message), "{text:?}: {warnings:?}");
    }
    let (_, warnings) = table("key,value\nada,36\nsmith,1.5\nbob,1e+300\n").unwrap();
    assert_eq!(warnings, Vec::<String>::new());
}

#[test]
fn a_key_says_nothing_about_values() {
    let (found, _) = table("key,value\n\"1,5\",1.234\n").unwrap();
    assert_eq!(found, map(json!({"1,5": 1.234})));
}

#[test]
fn entries_end_after_the_first_error() {
    let text = Text::copy(&b"key,value\nada,36\n,12\nsmith,12\n"[..], None).unwrap();
    let (table, _) = Table::find(text, &Options::default()).unwrap();
    let entries: Vec<_> = table.entries().unwrap().collect();
    assert!(matches!(entries[..], [Ok(_), Err(Error::InvalidLine { line: 3, .. })]), "{entries:?}");
}

#[test]
fn an_empty_value_is_an_error_except_among_numbers() {
    for text in ["key,value\nada,\n", "key,value\nada,\nbob,x\n"] {
        assert!(table(text).unwrap_err().to_string().contains("has no value: write null"));
    }
}
