use super::*;
use crate::{Decimal, Error, Evidence};

/// Returns the cells of a table's data, separated by `|` and `/`, or its first flaw.
fn read(text: &str, hints: &Hints) -> Result<String, Flaw> {
    let form = Form::detect(text.as_bytes(), &["id"], hints).unwrap();
    let mut rows = Vec::new();
    for row in form.dialect.rows(&text.as_bytes()[form.header.end..]) {
        if form.fit(&row.row())? == Fit::Data {
            rows.push(cells(&row.row()).join(&b'|'));
        }
    }
    Ok(String::from_utf8(rows.join(&b'/')).unwrap())
}

#[test]
fn quotes_in_tsv_enclose_cells_only_if_all_rows_agree() {
    for (rows, expected) in [
        ("\"Big\t1\nx\t2\n24\"\t3\n", Ok("\"Big|1/x|2/24\"|3")),
        ("24\"\t3\n\"Big\t1", Ok("24\"|3/\"Big|1")),
        ("\"Giliap\" again\t1\n\"b\"\t2\n", Ok("\"Giliap\" again|1/\"b\"|2")),
        ("\"a\nb\"\t1\n\"c\"\"\td\"\t2\n", Ok("a\nb|1/c\"\td|2")),
        ("\"a\nb\"\t1\n\"Big\t1\n24\"\t3\n", Err(Flaw::JoinedRows)),
    ] {
        assert_eq!(read(&format!("id\tn\n{rows}"), &Hints::NONE), expected.map(String::from));
    }
}

#[test]
fn a_second_header_is_no_row() {
    for (text, expected) in [
        ("id,n\na,1\nid,n\r\nb,2\n", Ok("a|1/b|2")),
        ("id,n\na,1\n\u{feff}\"ID\",\"N\"\nb,2\n", Ok("a|1/b|2")),
        ("id,n\na,1\nn,id\n2,b\n", Err(Flaw::OtherHeader)),
        ("id,n\nn,n\nid,1\n", Ok("n|n/id|1")),
        ("id\nid\n", Ok("id")),
    ] {
        assert_eq!(read(text, &Hints::NONE), expected.map(String::from), "{text:?}");
    }
}

#[test]
fn each_guess_has_a_hint() {
    let named = || Hints { columns: vec!["id".into(), "n".into()], ..Hints::NONE };
    for (text, hints, expected) in [
        ("id^n\na^1\n", Hints { separator: Some(b'^'), ..Hints::NONE }, "a|1"),
        ("id,n\n\"a,1\n", Hints { quoting: Some(Quoting::None), ..Hints::NONE }, "\"a|1"),
        ("id,\"7\nid,n\na,1\n", Hints { header_line: Some(2), ..Hints::NONE }, "a|1"),
        ("\u{feff}a;1\nb;\n", named(), "a|1/b|"),
        ("x,x\na,1\n", Hints { header_line: Some(1), ..named() }, "a|1"),
    ] {
        assert_eq!(read(text, &hints).as_deref(), Ok(expected), "{text:?}");
    }
    assert!(Form::detect(b"a;1,5\n", &[], &named()).is_err());
    let form = Form::detect(b"Id\nid\tn\n\"a\" b\t1\n", &["id"], &Hints::NONE).unwrap();
    assert_eq!(
        form.guesses(&Hints::NONE).join(" "),
        "--separator tab --quoting none --header-line 2"
    );
}

#[test]
fn binary_files_are_named() {
    let detect = |start| Form::detect(start, &["id"], &Hints::NONE);
    assert!(matches!(detect(b"PAR1\x15\x04,id\n"), Err(Error::Binary("Parquet"))));
    assert!(matches!(detect(b"\x7fELF\x02\0"), Err(Error::Binary("binary"))));
    assert!(detect(b"PAR1,id\n").is_ok());
}

#[test]
fn cells_prove_a_mark_or_leave_it_open() {
    for (cells, evidence) in [
        ("7|1 200|NA|1.2.2026|a.b|.|10.100.200.250", Evidence::None),
        ("1.200|-999.000|1,200|(1.200)|+1.200", Evidence::Ambiguous),
        ("0.200|1200.000|.5|1,200,000|7.5-", Evidence::Proves(Decimal::Point)),
        ("1,5|1.200,50|1.200.000|1 200,500", Evidence::Proves(Decimal::Comma)),
    ] {
        for cell in cells.split('|') {
            assert_eq!(Evidence::of(cell.as_bytes()), evidence, "{cell}");
        }
    }
}

#[test]
fn all_short_texts_are_read_as_by_the_csv_crate() {
    let dialect = Dialect { ends_at_cr: true, ..Dialect::new(b',', Quoting::Double) };
    let mut builder = csv::ReaderBuilder::new();
    let mut oracle =
        builder.has_headers(false).flexible(true).from_reader(std::io::Cursor::new(Vec::new()));
    let has_text = |row: &Vec<Vec<u8>>| *row != [b""];
    for number in 0..5_usize.pow(6) {
        let text: Vec<u8> = (0..6).map(|at| b"a,\"\r\n"[number / 5_usize.pow(at) % 5]).collect();
        let rows: Vec<_> = dialect.rows(&text).collect();
        if rows.iter().any(|row| row.row().flaw().is_some()) {
            continue;
        }
        oracle.get_mut().get_mut().clone_from(&text);
        oracle.seek_raw(std::io::SeekFrom::Start(0), csv::Position::new()).unwrap();
        let theirs = oracle.byte_records().map(|row| row.unwrap().iter().map(Vec::from).collect());
        let ours = rows.iter().map(|row| cells(&row.row()));
        assert!(ours.filter(has_text).eq(theirs.filter(has_text)), "{}", text.escape_ascii());
    }
}
