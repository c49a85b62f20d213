use proptest::{collection::vec, prelude::*};

use super::*;

fn sums(text: impl AsRef<[u8]>) -> Fixture {
    Fixture::new(columns("k", "v"), folds("count,sum")).file("table", text)
}

#[test]
fn a_table_is_the_same_however_it_was_saved() {
    let plain = "k,v\nZoë,1234.5\nb,NA\nZoë,-1\n";
    for bytes in [
        plain.into(),
        gzip(plain),
        plain.replace('\n', "\r").into(),
        format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        "\u{feff}\"K\";\"V\"\r\nZoë;1.234,5\r\nb;\r\n;\r\n\r\nZoë;-1".into(),
        "Report\n\nv\tk\t\n\"1,234.5\"\t Zoë \t\n\tb\t\n-1\tZoë\t\n".into(),
        "sep=|\nk|x|v\nZoë|5\" disk|1234.5\nb|\"|\n\"|\nZoë||-1\n".into(),
        "\u{feff}{\"k\":\"Zo\\u00eb\",\"v\":1234.5}\r\n\n{\"k\":\"b\"}\n\
         {\"v\":\"-1\",\"k\":\"Zoë\"}"
            .into(),
    ] {
        let mut job = sums(&bytes);
        for size in [1, 1000] {
            job.program.split_size = size;
            assert_eq!(job.text(), "Zoë\t2\t1233.5\nb\t1\tNA\n", "{}", bytes.escape_ascii());
        }
        assert_eq!(job.run().unwrap().counters["missing values"], 1);
    }
}

#[test]
fn malformed_and_ambiguous_rows_are_errors_that_name_the_line() {
    for (text, expected) in [
        ("k,w\n", "table: column v not found; the columns are: k, w"),
        ("k,v\n\"a\nb\",1\nc,x\n", "table, line 4: column v: invalid number \"x\""),
        ("k,v\na,1,5\n", "line 2: row \"a,1,5\" has 3 cells, but the header has 2"),
        ("k,v\na\n", "has only 1 of 2 columns"),
        ("k,v\n\"a,1\nb,2\n", "line 2: a cell begins with a quote that is never closed"),
        ("k,v\n\"a\\\"b\",1\n", "after a closing quote"),
        ("k;v\na;1.234\n", "ambiguous number 1.234"),
        ("k;v\na;1,5\na;1.5\n", "line 3: column v: invalid number"),
        ("{}\n[1]\n", "line 2: invalid JSON"),
    ] {
        assert!(sums(text).fails_with(expected).is_permanent);
    }
    assert!(sums("k,v\na,1\nTotal,1\n").run().unwrap().notes[0].contains("looks like totals"));
}

#[test]
fn the_decimal_separator_is_given_or_proved_by_the_first_rows() {
    assert_eq!(sums("k;v\na;1.234\na;0,5\n").text(), "a\t2\t1234.5\n");
    let mut job = sums("k;v\na;1.234\n");
    let Map::Columns(columns) = &mut job.program.map else { unreachable!() };
    columns.decimal = Some(',');
    assert_eq!(job.text(), "a\t1\t1234\n");
}

#[test]
fn any_number_of_keys_and_values_are_folded() {
    let rows = "x\ty\t1\t0.10\nx\ty\t2\t0.20\nx\t\t4\t\n";
    for (by, key_fields, expected) in [
        ("a,b", 2, "x\t\t4\tNA\t1\t4\tNA\nx\ty\t3\t0.30\t2\t2\t0.20\n"),
        ("", 0, "7\t0.30\t3\t4\t0.20\n"),
    ] {
        let mut table =
            Fixture::new(columns(by, "c,d"), None).file("table", format!("a\tb\tc\td\n{rows}"));
        let mut lines = Fixture::new(Map::Lines, folds("sum,count,max")).file("a", table.text());
        table.program.reduce = folds("sum,count,max");
        lines.program.key_fields = key_fields;
        assert_eq!([table.text(), lines.text()], [expected; 2]);
    }
}

#[test]
fn fields_of_nested_objects_are_found() {
    let lines = "{\"a\":{\"b\":\"x\\ty\"},\"ab\":0}\n{\"a.b\":true}\n{\"a\":1}\n";
    let job = Fixture::new(columns("a.b", ""), None).file("a.jsonl", lines);
    assert_eq!(job.text(), "x\\ty\ntrue\nnull\n");
    assert_eq!(job.run().unwrap().counters["missing fields"], 1);
}

#[test]
fn a_quoted_cell_may_span_many_buffers() {
    let cell = "a,1,\"\"\n".repeat(BUFFER_BYTES / 3);
    let mut job = sums(format!("k,v,note\na,1,\"{cell}\"\na,2,\n"));
    job.program.split_size = 1000;
    assert_eq!(job.splits(false).len(), 2);
    assert_eq!(job.text(), "a\t2\t3\n");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn rows_are_never_cut_inside_quotes(cells in vec("[a,\"\n]{0,6}", 0..16), size in 1..60_u64) {
        let mut writer = csv::Writer::from_writer(b"k,v,w\n".to_vec());
        let mut expected = String::new();
        for cell in cells {
            writer.write_record([&cell, "1", &cell]).unwrap();
            expected += &format!("{0}\t{0}\n", cell.replace('\n', "\\n"));
        }
        let mut job = Fixture::new(columns("k", "w"), None).file("a", writer.into_inner().unwrap());
        job.program.split_size = size;
        prop_assert_eq!(job.text(), expected);
    }
}
