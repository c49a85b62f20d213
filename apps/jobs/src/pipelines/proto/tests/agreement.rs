//! Imports, jobs and pipelines read a table alike.

use aether_tables::{Options, Text};

use super::{analysis::outcome, *};
use crate::{
    engine::{CancellationToken, Engine, SourceFile, Task},
    pipelines::{EventFormat, Hints, Warning},
    program::{Columns, Program, Reduce},
};

/// The sum of the column `value`, and all that was said about the table.
type Reading = (Option<f64>, String);

fn import(table: &str, hints: &Hints) -> Reading {
    let mut options = Options::default();
    options.hints = hints.clone();
    let read = || -> Result<Reading, aether_tables::Error> {
        let text = Text::copy(table.as_bytes(), None)?;
        let (table, warnings) = aether_tables::Table::find(text, &options)?;
        let entries: Vec<_> = table.entries()?.collect::<Result<_, _>>()?;
        let values = entries.iter().map(|entry| &entry.value).filter(|value| !value.is_null());
        Ok((values.map(Value::as_f64).sum(), warnings.concat()))
    };
    read().unwrap_or_else(|error| (None, error.to_string()))
}

fn job(table: &str, hints: &Hints, split_size: u64) -> Reading {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("table");
    std::fs::write(&path, table).unwrap();
    let columns = Map::Columns(Columns::new(Vec::new(), vec!["value".into()]));
    let mut program = Program::new(columns, Some(Reduce::Fold(vec![Fold::Sum])));
    program.query.hints = hints.clone();
    program.split_size = split_size;
    let cancel = CancellationToken::new();
    let task = Task::new(&program, &[], &cancel);
    match Engine::default().run(&task, &[SourceFile::new("table", path)], 1, &|_| {}) {
        Ok(output) => {
            let mut sum = Vec::new();
            output.write_to(&mut sum).unwrap();
            (String::from_utf8(sum).unwrap().trim().parse().ok(), output.notes.concat())
        }
        Err(error) => (None, error.message),
    }
}

fn csv(hints: &Hints) -> Pipeline {
    let format = Some(EventFormat::Csv(hints.clone()));
    Pipeline { format, time: None, by: Vec::new(), ..sums(Window::Tumbling(MINUTE)) }
}

fn pipeline(messages: &[&str], hints: &Hints) -> Reading {
    let run = outcome(&csv(hints), messages.iter().copied());
    let sum = column(&run.stored.results, "sum").first().and_then(Value::as_f64);
    let details = column(&run.stored.rejected, "detail");
    let said = details.iter().filter_map(Value::as_str).collect();
    (sum.filter(|_| run.part.progress.counts.rejected() == 0), said)
}

/// Checks that all three find this sum, or none, and say these words.
#[track_caller]
fn all_read(table: &str, hints: &Hints, sum: Option<f64>, words: &[&str]) {
    for (user, (found, said)) in [
        ("import", import(table, hints)),
        ("job", job(table, hints, 1000)),
        ("job of many splits", job(table, hints, 1)),
        ("pipeline", pipeline(&[table], hints)),
    ] {
        assert_eq!(found, sum, "{user}: {table:?}: {said}");
        assert!(words.iter().all(|word| said.contains(word)), "{user}: {table:?}: {said}");
    }
}

#[test]
fn every_spelling_of_an_amount_is_read_alike() {
    let digits = [["1,250.50", "103.00"], ["1.250,50", "103,00"], ["1 250,5", "103"]];
    let signs = [["#", "-#"], ["+#", "\u{2212}#"], ["#", "#-"], ["#", "(#)"]];
    let mut separators = [',', ';', '\t', '|', ','].into_iter().cycle();
    for (digits, signs) in digits.iter().flat_map(|one| signs.map(|other| (one, other))) {
        for currency in ["#", "$#", "#\u{a0}€", "CHF #"] {
            // The currency is outside the first sign, and inside the second.
            let credit = currency.replace('#', &signs[0].replace('#', digits[0]));
            let debit = signs[1].replace('#', &currency.replace('#', digits[1]));
            let table = format!("key^value\na^\"{credit}\"\nb^\"{debit}\"\n");
            let table = table.replace('^', &separators.next().unwrap().to_string());
            all_read(&table, &Hints::NONE, Some(1147.5), &[]);
        }
    }
}

#[test]
fn the_same_cells_are_missing_and_other_words_are_reported() {
    for cell in ["", "NA", "n/a", "#N/A", "NaN", "null", "NULL", "\\N", "-"] {
        all_read(&format!("key,value\na,{cell}\nb,1.250\n"), &Hints::NONE, Some(1.25), &[]);
        all_read(&format!("key;value\na;2,5\nb;{cell}\n"), &Hints::NONE, Some(2.5), &[]);
    }
    for cell in ["inf", "#DIV/0!", "about 5", "\u{ff15}"] {
        all_read(&format!("key,value\na,1\nb,{cell}\nc,n/a\n"), &Hints::NONE, None, &[cell]);
    }
}

#[test]
fn a_header_may_have_two_rows() {
    all_read("Details,,Values\nkey,name,value\na,Ada,1\n", &Hints::NONE, Some(1.0), &[]);
    let (sum, said) = pipeline(&["b,,2\nkey,name,value\na,Ada,1\n"], &Hints::NONE);
    assert!(sum.is_none() && said.contains("rows above the header"), "{said}");
}

#[test]
fn two_currencies_are_not_added() {
    let words = ["currenc", "\"$1\"", "\"2 EUR\""];
    all_read("key,value\na,$1\nb,3\nc,2 EUR\n", &Hints::NONE, None, &words);
    all_read("key,value\na,€1\nb,3\nc,2 EUR\n", &Hints::NONE, Some(6.0), &[]);
    let (sum, said) = pipeline(&["key,value\na,$1", "key,value\nc,2 EUR"], &Hints::NONE);
    assert!(sum.is_none() && words.iter().all(|word| said.contains(word)), "{said}");
}

#[test]
fn a_snapshot_keeps_the_currency() {
    let pipeline = csv(&Hints::NONE);
    let mut run = Run::new(&pipeline);
    run.send("key,value\na,$1");
    run.part.snapshot();
    let Some(Action::Append(record)) = run.part.actions.iter().rev().nth(1) else { panic!() };
    run.part = Part::recover(&pipeline, 0, Limits::DEFAULT, vec![record.clone()]).unwrap();
    run.send("key,value\na,€1");
    assert_eq!(run.stored.rejected.len(), 1);
}

#[test]
fn an_earlier_message_puts_a_decimal_mark_in_doubt() {
    for messages in [
        ["key,value\na,1.200", "key,value\na,\"0,5\""],
        ["key,value\na,\"0,5\"", "key,value\na,1.200"],
    ] {
        let (sum, said) = pipeline(&messages, &Hints::NONE);
        assert!(sum.is_none() && said.contains("--decimal comma"), "{said}");
    }
}

#[test]
fn a_table_ends_at_a_rule_if_no_data_follows() {
    let table = |below: &str| format!("Title\nkey;value\na;100\nb;200\n{below}");
    for below in ["______\n\"Until 2024:\n\nestimated.\"\nAs of 2026\n", "-----;\r\nSource;\r\n"] {
        all_read(&table(below), &Hints::NONE, Some(300.0), &[]);
    }
    all_read(&table("______\nc;1\n"), &Hints::NONE, None, &["______"]);
    all_read(&table("______\n\"Note\nc;1\n"), &Hints::NONE, None, &[]);
}

#[test]
fn other_footnotes_need_the_flag_that_the_error_names() {
    let table = "key,value\nSources,100\nb,200\n\nSource: a survey\nasked,1000\n";
    all_read(table, &Hints::NONE, None, &["`--end-at 'Source:'`"]);
    for words in ["Source:", "Source"] {
        let mut hints = Hints::NONE;
        hints.end_at = Some(words.into());
        all_read(table, &hints, Some(300.0), &[]);
    }
}

#[test]
fn totals_are_not_counted_in_silence() {
    for label in ["Total", "Insgesamt", "Totaal:", "SUMA", "Razem", "Celkem", "ИТОГО"] {
        for (header, row) in [("key,n", format!("{label},")), ("n,key", format!("7,{label}"))] {
            let table = format!("{header},value\na,a,1\n{row},1\n");
            all_read(&table, &Hints::NONE, Some(2.0), &["looks like", "totals"]);
        }
    }
    let pipeline = csv(&Hints::NONE);
    let run = outcome(&pipeline, ["key,value\na,1\nSumme,1"]);
    assert_eq!(run.part.progress.warning(&pipeline), Some(Warning::CountsTotals(1)));
}
