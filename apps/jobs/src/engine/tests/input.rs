use std::{fs::File, time::UNIX_EPOCH};

use proptest::{collection::vec, prelude::*, sample::Index};

use super::*;

#[test]
fn lines_keep_their_bytes_and_order_wherever_they_are_cut() {
    let mut job = Fixture::new(Map::Lines, None)
        .file("a", b"\xef\xbb\xbfz\r\n\n\xff\0\nend")
        .file("empty", "")
        .file("b.csv", "h\n1\n2\n");
    for size in 1..24 {
        job.program.split_size = size;
        assert_eq!(job.bytes(), b"\xef\xbb\xbfz\r\n\n\xff\0\nend\nh\n1\n2\n");
    }
    assert_eq!(job.splits(false).len(), 1, "small files are packed together");
    job.program.map = Map::Grep(r"^(\d|end)$".into());
    assert_eq!(job.text(), "end\n1\n2\n");
    assert_eq!(Fixture::new(Map::Words, folds("count")).file("empty", "").text(), "");
}

#[test]
fn a_byte_order_mark_is_no_part_of_a_word_or_a_match() {
    for map in [Map::Words, Map::Grep("^to".into())] {
        let mut job = Fixture::new(map, None).file("a", "\u{feff}to\nto\n");
        for size in 1..12 {
            job.program.split_size = size;
            assert_eq!(job.text(), "to\nto\n");
        }
        job.write("a", b"\xff\xfet\0o\0");
        job.fails_with("UTF-16");
        job.write("a", b"t\0o\0");
        job.fails_with("UTF-16");
        job.write("a", b"K\xf6ln\n");
        assert!(job.run().unwrap().notes[0].contains("--encoding"));
    }
}

#[test]
fn compressed_files_are_read_whole_with_all_members() {
    let zstd = |text: &str| zstd::encode_all(text.as_bytes(), 1).unwrap();
    for bytes in [["a\nb", "c\n"].map(gzip).concat(), ["a\nb", "c\n"].map(zstd).concat()] {
        let mut job = Fixture::new(Map::Lines, None).file("log", &bytes);
        job.program.split_size = 1;
        assert_eq!(job.text(), "a\nbc\n");
        job.write("log", &bytes[..bytes.len() - 1]);
        assert!(job.fails_with("log, line 1: can't decode").is_permanent);
    }
    Fixture::new(Map::Lines, None).file("log", b"\xfd7zXZ\0").fails_with("can't read xz");
}

#[test]
fn a_log_is_frozen_at_its_last_whole_line_unless_it_is_finished() {
    for (map, text) in [(Map::Lines, "one\ntw"), (columns("a", ""), "a\none\n\"t\nw\"")] {
        let job = Fixture::new(map, None).file("log", text);
        let file = File::options().write(true).open(job.path("log")).unwrap();
        let later =
            file.metadata().unwrap().modified().unwrap() + std::time::Duration::from_secs(3600);
        file.set_modified(later).unwrap();
        let growing = job.splits(true).remove(0);
        file.set_modified(UNIX_EPOCH).unwrap();
        assert_eq!(job.map(&job.splits(true)[0]).unwrap().1.counters["output lines"], 2);

        job.write("log", format!("{text}\nthree\n"));
        let (out, report) = job.map(&growing).unwrap();
        assert_eq!(out, b"one\n");
        assert_eq!(report.counters["unfinished lines"], 1);
        assert!(report.stderr.starts_with("log: the last line is left out"));

        for rotated in ["", "another and longer file\n"] {
            job.write("log", rotated);
            assert!(job.map(&growing).unwrap_err().message.contains("rotated"));
        }
    }
}

#[test]
fn a_line_may_be_longer_than_the_memory_but_not_endless() {
    let line = "x".repeat(1_000_000);
    let mut job = Fixture::new(Map::Lines, folds("count")).file("a", format!("{line}\na\n{line}"));
    job.engine.memory = 1000;
    assert!(job.text() == format!("a\t1\n{line}\t2\n"));
    let error = lines::LineReader::new(io::repeat(0)).advance().unwrap_err();
    assert!(error.to_string().contains("too long"));
}

#[test]
fn the_number_of_splits_is_limited() {
    let mut job = Fixture::new(Map::Lines, None).file("a", "\n".repeat(MAX_SPLITS + 1));
    job.program.split_size = 1;
    job.fails_with("raise --split-size");
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: symbolic links")]
fn folders_are_listed_by_name_without_hidden_files_and_loops() {
    let job = Fixture::new(Map::Lines, None).file("c", "").file("a", "").file(".hidden", "");
    fs::create_dir(job.path("b")).unwrap();
    #[cfg(unix)]
    std::os::unix::fs::symlink("..", job.path("b/loop")).unwrap();
    #[cfg(unix)]
    std::os::unix::fs::symlink("../a", job.path("b/link")).unwrap();
    let found = find_files(&[job.path(""), job.path(".hidden")]).unwrap();
    let paths: Vec<_> = found.into_iter().map(|file| file.path).collect();
    assert_eq!(paths, ["a", "b/link", "c", ".hidden"].map(|name| job.path(name)));
    assert!(find_files(&[job.path("absent")]).unwrap_err().message.contains("absent"));
}

#[test]
fn damaged_packed_splits_do_not_panic_and_truncated_ones_fail() {
    let job = Fixture::new(columns("k", "v"), None)
        .file("a.csv", "title\nk,v\na,1\n")
        .file("b.gz", gzip("{\"k\":1}\n"))
        .file("c", "k;v\rb;2\r");
    let packed = job.pack(&job.splits(false)[0]).unwrap();
    assert_eq!(job.map_packed(&packed).unwrap().0, b"a\t1\n1\tnull\nb\t2\n");
    for length in 0..packed.len() {
        assert!(job.map_packed(&packed[..length]).is_err(), "{length}");
    }
    proptest!(|(changes in vec((any::<Index>(), prop_oneof![0..24_u8, any::<u8>()]), 1..3))| {
        let mut damaged = packed.clone();
        for (place, byte) in changes {
            *place.get_mut(&mut damaged) = byte;
        }
        let _ = job.map_packed(&damaged);
    });
}
