use std::collections::BTreeMap;

use proptest::{collection::vec, prelude::*, sample::Index};

use super::*;

fn reduce(job: &Fixture, output: &[u8]) -> Result<Report> {
    job.engine.reduce(&job.task(), 0, &[&InMemory(output), &InMemory(output)], &mut io::sink())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(aether_checks::size(8, 24)))]

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: runs cat")]
    fn lines_are_sorted_by_bytes_whatever_the_memory(
        mut lines in vec("(a{8}|a{254}|a{300})?[\0\t\ra\u{ff}]{0,3}", 1..100),
        memory in 500..5000_u64,
    ) {
        let mut job = Fixture::new(Map::Lines, Some(Reduce::Command("cat".into())))
            .file("a", lines.join("\n") + "\n");
        let split = job.splits(false).remove(0);
        let (output, _) = job.map(&split)?;
        job.engine.memory = memory;
        prop_assert_eq!(&job.map(&split)?.0, &output);

        let mut text = Vec::new();
        partitions::write_lines(&InMemory(&output), 1, &job.cancel, &mut text)?;
        lines.sort();
        prop_assert_eq!(text, (lines.join("\n") + "\n").into_bytes());
    }

    #[test]
    fn words_are_counted_whatever_the_memory_and_the_splits(
        text in "((a{70}|a{254})?[ab\x01]{0,3}[ \t-\r]){0,200}",
        memory in 0..5000_u64,
        size in 500..5000_u64,
    ) {
        let mut counts = BTreeMap::new();
        for word in text.split_whitespace() {
            *counts.entry(format!("{word}\t")).or_insert(0) += 1;
        }
        let expected: String =
            counts.iter().map(|(key, count)| format!("{key}{count}\n")).collect();
        let mut job = Fixture::new(Map::Words, folds("count")).file("a", text);
        job.engine.memory = memory;
        job.program.split_size = size;
        prop_assert_eq!(job.text(), expected);
    }
}

#[test]
fn words_that_displace_each_other_from_the_cache_keep_their_counts() {
    let words = (0..30_000_usize).map(|number| {
        let padding = ["\0", "x"][number % 2].repeat(number % 14);
        format!("{}{padding}", number % 10_007)
    });
    let words: Vec<String> = words.collect();
    let mut counts = BTreeMap::new();
    words.iter().for_each(|word| *counts.entry(format!("{word}\t")).or_insert(0) += 2);
    let expected: String = counts.iter().map(|(key, count)| format!("{key}{count}\n")).collect();
    let job =
        Fixture::new(Map::Words, folds("count")).file("a", (words.join(" ") + "\n").repeat(2));
    assert!(job.text() == expected);
}

#[test]
fn spills_change_neither_folds_nor_counters() {
    let mut job =
        Fixture::new(Map::Lines, folds("mean")).file("a", "a\t1.0\nb\tNA\na\t1\nc\t-2\n".repeat(3));
    let split = job.splits(false).remove(0);
    let in_memory = job.map(&split).unwrap();
    job.engine.memory = 0;
    assert_eq!(job.map(&split).unwrap(), in_memory);
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: runs cat")]
fn what_exceeds_the_memory_goes_to_the_disk() {
    for (map, reduce) in [
        (Map::Words, folds("count")),
        (Map::Lines, folds("count")),
        (Map::Lines, Some(Reduce::Command("cat".into()))),
    ] {
        let text: String = (0..20_000).map(|number| format!("{number}\n")).collect();
        let mut job = Fixture::new(map, reduce).file("a", text);
        job.engine.scratch = job.path("a/impossible");
        let split = job.splits(false).remove(0);
        let (output, _) = job.map(&split).unwrap();
        job.engine.memory = 10_000;
        assert!(job.map(&split).unwrap_err().message.contains("can't write to"));
        let output = InMemory(&output);
        let outputs = [&output as &dyn ReadAt; 3];
        let error = job.engine.reduce(&job.task(), 0, &outputs, &mut io::sink()).unwrap_err();
        assert!(error.message.contains("can't write to"));
    }
}

#[test]
fn lines_that_can_not_be_folded_are_errors_within_a_map_and_across_maps() {
    for (text, expected) in [
        ("a 1\n", "expected a key, a tab and a number"),
        ("a\t1\na\t1\t2\n", "1 and 2 values"),
        ("a\t1\na\t1e999\n", "exponent beyond"),
    ] {
        let mut job = Fixture::new(Map::Lines, folds("sum")).file("a", text);
        for size in [1, 100] {
            job.program.split_size = size;
            assert!(job.fails_with(expected).is_permanent);
        }
    }
}

#[test]
fn the_format_of_outputs_and_the_partitions_of_keys_are_stable() {
    let text = "a\t1.5\na\tNA\nab\t2\n";
    let mut job = Fixture::new(Map::Lines, folds("sum")).file("a", text);
    job.program.reducers = 1;
    let lines = b"\0\x13a\t2 2,1,1.5,1.5,1.5\x01\x0db\t1 1,1,2,2,2";
    let index = [36, 2, 19].map(u64::to_le_bytes).concat();
    let expected = [lines, &index[..], b"AJM2\n"].concat();
    assert_eq!(job.map(&job.splits(false)[0]).unwrap().0, expected);
    assert_eq!(["", "a"].map(|key| partitions::partition_of(key.as_bytes(), 256)), [0x2d, 0xe6]);
}

#[test]
fn damaged_outputs_fail_or_at_least_do_not_panic() {
    let mut job = Fixture::new(Map::Lines, folds("mean")).file("a", "a\t1\nb\t2\n");
    job.program.reducers = 1;
    let (output, _) = job.map(&job.splits(false)[0]).unwrap();
    let index = index_range(output.len() as u64, 1).start as usize;
    for (place, expected) in [
        (0, "invalid length"),
        (1, "invalid length"),
        (2, "out of order"),
        (4, "malformed"),
        (index, "index"),
        (index + 8, "4 lines instead"),
        (index + 16, "index"),
    ] {
        let mut damaged = output.clone();
        damaged[place] = b'z';
        assert!(reduce(&job, &damaged).unwrap_err().message.contains(expected), "{place}");
    }
    for length in 0..output.len() {
        assert!(reduce(&job, &output[..length]).is_err());
    }
    let bytes = prop_oneof![any::<u8>(), proptest::sample::select(&b"\t\n ,09\0\x01\xff"[..])];
    proptest!(|(changes in vec((any::<Index>(), bytes), 1..4))| {
        let mut damaged = output.clone();
        for (place, byte) in changes {
            *place.get_mut(&mut damaged) = byte;
        }
        let _ = reduce(&job, &damaged);
    });
}

#[test]
fn lines_that_differ_only_after_a_long_prefix_must_be_in_order_too() {
    let mut job = Fixture::new(Map::Lines, Some(Reduce::Function(Function::new("drop", 1))));
    job.engine.functions = Functions::default().reduce(Function::new("drop", 1), |_, _, _| Ok(()));
    let mut output = Vec::new();
    let mut writer = partitions::PartitionWriter::new(&mut output, 1);
    for end in ["b", "a"] {
        writer.write(0, ("x".repeat(300) + end).as_bytes()).unwrap();
    }
    writer.finish().unwrap();
    assert!(reduce(&job, &output).unwrap_err().message.contains("out of order"));
}

#[test]
fn cancelled_tasks_fail() {
    let job = Fixture::new(Map::Words, folds("count")).file("a", "a");
    let split = job.splits(false).remove(0);
    let (output, _) = job.map(&split).unwrap();
    job.cancel.cancel();
    assert!(job.map(&split).unwrap_err().message.contains("cancelled"));
    assert!(reduce(&job, &output).unwrap_err().message.contains("cancelled"));
}

#[test]
fn totals_of_no_lines_are_one_line() {
    let job = Fixture::new(columns("", "v,w"), folds("count,sum")).file("a.csv", "k,v,w\n");
    assert_eq!(job.text(), "0\tNA\tNA\n");
    let mut job = Fixture::new(Map::Grep("x".into()), folds("count")).file("a", "a\n");
    assert_eq!(job.text(), "");
    job.program.key_fields = 0;
    assert_eq!(job.text(), "0\n");
}
