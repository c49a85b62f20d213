//! Keys, folds, calendars, formats, bad lines and warnings.

use super::*;
use crate::pipelines::{EventFormat, Hints, Period, Warning};

fn minutes() -> Pipeline {
    sums(Window::Tumbling(MINUTE))
}

/// Sends messages, with a recovery after each, and closes all windows.
pub(super) fn outcome(
    pipeline: &Pipeline,
    messages: impl IntoIterator<Item = impl Into<Vec<u8>>>,
) -> Run {
    let mut run = Run::new(pipeline);
    for message in messages {
        run.send(message);
        run.part = Part::recover(pipeline, 0, Limits::DEFAULT, run.stored.journal.clone()).unwrap();
    }
    run.wait(100);
    run
}

/// Returns each result without its times and quotes around names.
fn folds(run: &Run) -> Vec<String> {
    let rest = |result: &String| result.splitn(3, ',').last().unwrap().replace(['"', '}'], "");
    run.stored.results.iter().map(rest).collect()
}

fn raw(at: &str, key: &str, value: &str) -> String {
    format!(r#"{{"at":{at},"key":{key},"value":{value}}}"#)
}

#[test]
fn a_number_is_one_key_however_it_is_written() {
    let mut keys = ["7.0", "\"7\"", "7", "70e-1", "\"07\"", "\"200\"", "\"1.10\"", "\"1.1\""];
    for window in [Window::Tumbling(MINUTE), Window::Session(MINUTE)].repeat(keys.len()) {
        keys.rotate_left(1);
        let events = keys.map(|key| raw("1", key, "1"));
        for messages in [events.to_vec(), vec![events.join("\n")]] {
            let results = outcome(&sums(window), messages).stored.results;
            assert_eq!(json!(column(&results, "key")), json!(["07", "1.1", "1.10", "200", 7]));
            assert_eq!(column(&results, "sum")[4], 4);
        }
    }
    let run = outcome(&minutes(), [raw("1", "7", "1"), raw("61", "\"7\"", "1")]);
    assert_eq!(column(&run.stored.results, "key"), [json!(7), json!("7")]);
}

#[test]
fn percentiles_and_distinct_counts_span_panes_and_count_as_memory() {
    let sliding = sums(Window::Sliding { length: 2 * MINUTE, every: MINUTE });
    let pipeline = Pipeline { folds: vec![Fold::Median, Fold::Distinct], ..sliding };
    let events = [("1", "1"), ("2", "4"), ("3", "null"), ("61", "4.0"), ("62", "9")];
    let expected = [
        "key:1,count:3,median:2.5,distinct:2",
        "key:1,count:5,median:4,distinct:3",
        "key:1,count:2,median:6.5,distinct:2",
    ];
    assert_eq!(folds(&outcome(&pipeline, events.map(|(at, value)| raw(at, "1", value)))), expected);
    let many: String = (0..100).map(|value| event(1, "a", value) + "\n").collect();
    assert!(Run::new(&Pipeline { memory: 4000, ..pipeline }).send(many).is_some());
}

#[test]
fn the_top_keys_are_chosen_among_all_of_a_window() {
    let mut run = Run::new(&Pipeline { top: Some(2), ..minutes() });
    run.part.limits.windows_per_step = 1;
    for (second, key, value) in [(1, "a", -1), (1, "c", 9), (1, "b", 9), (1, "d", 10), (61, "a", 0)]
    {
        run.send(event(second, key, value));
    }
    run.wait(100);
    assert_eq!(column(&run.stored.results, "key"), ["d", "b", "a"]);
}

#[test]
fn windows_follow_the_calendar_of_a_zone() {
    let day = 24 * 60 * MINUTE;
    for (window, starts, end) in [
        (Window::Tumbling(day), &["25"][..], "10-26"),
        (Window::Tumbling(7 * day), &["19"], "10-26"),
        (Window::Calendar(Period::Month), &["01"], "11-01"),
        (Window::Sliding { length: 2 * day, every: day }, &["24", "25"], "10-27"),
    ] {
        let pipeline = Pipeline {
            time_zone: Some("Europe/Berlin".into()),
            time_format: Some("%d.%m.%Y %R".into()),
            ..sums(window)
        };
        let events =
            ["00:00", "02:30", "23:59"].map(|at| raw(&format!("\"25.10.2026 {at}\""), "1", "1"));
        let results = outcome(&pipeline, events).stored.results;
        let starts: Vec<_> =
            starts.iter().map(|day| format!("2026-10-{day}T00:00:00+02:00")).collect();
        assert_eq!(column(&results, "start"), starts);
        assert_eq!(column(&results, "end").pop().unwrap(), format!("2026-{end}T00:00:00+01:00"));
        assert!(column(&results, "sum").iter().all(|sum| sum == 3));
    }
}

#[test]
fn objects_may_come_in_an_array_or_in_utf_16() {
    let one = event(1, "a", 1);
    let wide =
        format!("\u{feff}{one}\r\n{one}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for message in
        [format!("[\n{one},\n{one}\n]").into_bytes(), format!("{one}\r{one}").into(), wide]
    {
        assert_eq!(folds(&outcome(&minutes(), [message])), ["key:a,count:2,sum:2"]);
    }
}

#[test]
fn an_access_log_has_the_fields_of_a_json_log() {
    let pipeline = Pipeline { format: Some(EventFormat::AccessLog), ..Pipeline::new("a", "in.*") };
    let common = r#"::1 - - [01/Jul/2026:12:00:00 +0000] "GET /caf\xc3\xa9?a=1 HTTP/1.1" 200 512"#;
    let edge = format!(r#"{common} "-" "a \"b\" \\" "aether; hit" shop.test 0.003"#);
    let stored = outcome(&pipeline, [&edge, common, "Traceback (most recent call last):"]).stored;
    let expected = json!({
        "time": "01/Jul/2026:12:00:00 +0000", "client": "::1", "user": null, "host": "shop.test",
        "method": "GET", "path": "/café?a=1", "protocol": "HTTP/1.1", "status": 200, "bytes": 512,
        "seconds": 0.003, "referer": null, "user_agent": "a \"b\" \\",
        "cache_status": "aether; hit",
    });
    assert_eq!(stored.results[0].parse::<Value>().unwrap(), expected);
    assert_eq!(column(&stored.results, "bytes"), [512; 2]);
    assert_eq!(stored.rejected.len(), 1);
}

#[test]
fn a_table_is_read_or_rejected_with_the_flag_that_it_needs() {
    let csv = |hints| Pipeline { format: Some(EventFormat::Csv(hints)), time: None, ..minutes() };
    for table in [
        "key,value\na,1200\n\nkey,value\na,0.5",
        "\u{feff}Report\r\nValue;note;KEY\r\n1.200;\"x\r\ny\";a\r\n0,5;;a\r\n",
        "note\tkey\tvalue\n\"Big\ta\t1200\n24\"\ta\t0.5\n",
    ] {
        assert_eq!(folds(&outcome(&csv(Hints::NONE), [table])), ["key:a,count:2,sum:1200.5"]);
    }
    for (table, flag) in [
        (&b"key;value\na;1.200"[..], "--decimal"),
        (b"key,value\na,\"1,200\"", "--decimal comma"),
        (b"key,value\n\xe9,1", "--encoding"),
        (b"a,1", "--columns"),
        (b"a,1,x\nkey,value,note\na,1,x", "--header-line"),
        (b"key,value\n\"a,1\nb,2", "--quoting"),
    ] {
        let Stored { results, rejected, .. } = outcome(&csv(Hints::NONE), [table]).stored;
        assert!(results.is_empty() && rejected[0].contains(flag), "{rejected:?}");
    }
    let mut hints = Hints::NONE;
    hints.columns = vec!["key".into(), "value".into()];
    let run = outcome(&csv(hints), ["key,value", "a,1", "", "a,2\nshort\na,4"]);
    assert_eq!(folds(&run), ["key:a,count:3,sum:7"]);
    assert_eq!(column(&run.stored.rejected, "event"), ["short"]);
}

#[test]
fn only_the_lines_that_a_map_fails_on_are_set_aside() {
    let map = Some(Map::Command("cat".into()));
    let pipeline = Pipeline { map, skips_bad_lines: true, ..Pipeline::new("test", "in.*") };
    let failure = || Ok(Mapped::Failed("status 1".into()));
    for bad in 0..64 {
        let line = |at| format!("{at}{}", if bad >> at & 1 == 1 { "!" } else { "" });
        let lines: Vec<_> = (0..6).map(line).collect();
        let mut run = Run::new(&pipeline);
        run.stored.push("in.a", lines.join("\n"));
        let page = run.stored.page(run.part.position(), 1);
        assert!(run.part.read(page, run.now, &mut |_| failure()).is_err(), "it is broken");
        while run.part.position().sequence == 1 {
            run.step(&mut |input| if input.contains(&b'!') { failure() } else { copy(input) });
        }
        let (bad, good): (Vec<_>, Vec<_>) = lines.into_iter().partition(|line| line.len() > 1);
        assert_eq!(run.stored.results, good);
        assert_eq!(column(&run.stored.rejected, "event"), bad);
    }
}

#[test]
fn a_pipeline_that_gets_nothing_from_its_events_has_a_warning() {
    let alarm = |conditions: &[&str]| {
        let conditions = conditions.iter().map(|text| text.parse().unwrap()).collect();
        Pipeline { conditions, ..Pipeline::new("test", "in.*") }
    };
    let good = event(1, "a", 1);
    let unknown = Some(Warning::UnknownField("valeu".into()));
    for (pipeline, message, expected) in [
        (minutes(), String::new(), None),
        (minutes(), format!("{good}\nbad"), None),
        (minutes(), "bad".into(), Some(Warning::RejectsAll(1))),
        (minutes(), good.clone() + &"\nbad".repeat(20), Some(Warning::RejectsAll(20))),
        (minutes(), "bad\n".repeat(20) + &good, None),
        (Pipeline { values: vec!["valeu".into()], ..minutes() }, good.clone(), unknown.clone()),
        (alarm(&["key=b", "valeu>0"]), good.clone(), unknown),
        (alarm(&["key>0"]), good.clone(), Some(Warning::RejectsAll(1))),
        (alarm(&["key>0", "value>1"]), good, Some(Warning::FiltersAll)),
    ] {
        assert_eq!(outcome(&pipeline, [message]).part.progress.warning(&pipeline), expected);
    }
    let silent = Pipeline { map: Some(Map::Command("true".into())), ..alarm(&[]) };
    let mut run = Run::new(&silent);
    run.stored.push("in.a", "line");
    run.step(&mut |_| copy(b""));
    assert_eq!(run.part.progress.warning(&silent), Some(Warning::FiltersAll));
}

#[test]
fn an_event_with_two_meanings_is_rejected() {
    for (condition, message, cause) in [
        ("src!=dst", r#"{"src":"x","dst":"x"}"#, Some("two columns")),
        ("src!=dst", "src,dst\nx,x", Some("two columns")),
        ("level=error", r#"{"level":"error","error":"full"}"#, None),
        ("v>0", r#"{"v":1,"v":2}"#, Some("duplicate field")),
        ("k!=a", "k,v\nk,w", Some("second header")),
    ] {
        let pipeline = Pipeline {
            conditions: vec![condition.parse().unwrap()],
            format: (!message.starts_with('{')).then_some(EventFormat::Csv(Hints::NONE)),
            ..Pipeline::new("test", "in.*")
        };
        let Stored { results, rejected, .. } = outcome(&pipeline, [message]).stored;
        assert_eq!(results.is_empty(), cause.is_some(), "{message}");
        assert!(cause.is_none_or(|cause| rejected[0].contains(cause)), "{rejected:?}");
    }
}
