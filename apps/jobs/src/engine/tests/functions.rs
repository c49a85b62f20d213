use super::*;

fn name() -> Function {
    Function::new("test", 1)
}

#[test]
fn a_reduce_gets_each_key_once_even_if_it_skips_values() {
    let mut job = Fixture::new(Map::Lines, Some(Reduce::Function(name())))
        .file("a", "a\t3\na\x01\tx\na\t2\na\nb\t1\n");
    job.engine.functions = Functions::default().reduce(name(), |key, values, out| {
        Ok(out.emit(key, values.take(2).collect::<Vec<_>>().join(&b','))?)
    });
    assert_eq!(job.text(), "a\x01\tx\na\t,2\nb\t1\n");
}

#[test]
fn a_map_gets_its_file_and_the_records_of_the_format() {
    let mut job =
        Fixture::new(Map::Function(name()), folds("count,sum")).file("a", "h\n\"1\n2\"\n");
    job.engine.functions = Functions::default()
        .map(name(), |file, record, out| Ok(out.emit(file, record.len().to_string())?));
    for (format, expected) in
        [(Format::Text, "a\t3\t5\n"), (Format::Csv, "a\t1\t5\n"), (Format::Whole, "a\t1\t8\n")]
    {
        job.program.format = Some(format);
        assert_eq!(job.text(), expected);
    }
}

#[test]
fn panics_errors_and_ignored_errors_fail_the_task() {
    let mut job = Fixture::new(Map::Function(name()), None).file("a", "x");
    assert!(job.fails_with("test@1 isn't registered").is_permanent);
    job.engine.functions = Functions::default().map(name(), |_, line, out| match line {
        b"panic" => panic!("on purpose"),
        b"error" => Err("on purpose".into()),
        _ => out.emit(line, "").or(Ok(())),
    });
    for (text, expected) in [
        ("x\npanic", "a, line 2: function test@1 panicked: on purpose"),
        ("error", "failed: on purpose"),
        ("a\tb", "can't emit"),
    ] {
        job.write("a", text);
        job.fails_with(expected);
    }
}
