use std::{fs::File, process::Command, thread};

use super::*;

fn mapping(command: &str) -> Fixture {
    Fixture::new(Map::Command(command.into()), None)
}

fn shell(job: &Fixture, line: &str) -> std::process::Output {
    Command::new("sh")
        .args(["-c", line])
        .current_dir(&job.folder)
        .env("TMPDIR", job.folder.path())
        .output()
        .unwrap()
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn a_job_equals_the_pipe_of_its_commands() {
    let map = r#"awk '{ print $1 "\t1" }'"#;
    let sum = r#"cat >in && sort -c in &&
        awk '{ sums[$1] += $2 } END { for (key in sums) print key "\t" sums[key] }' in"#;
    let text: String = (0..2000).map(|row| format!("{}\n", row % 2 * row % 97)).collect();
    let mut job =
        Fixture::new(Map::Command(map.into()), Some(Reduce::Command(format!("{sum} | sort"))))
            .file("a", text);
    job.program.split_size = 2000;
    job.program.reducers = 2;
    job.engine.memory = 3000;
    let expected = shell(&job, &format!("export LC_ALL=C; {map} a | sort | ({sum}) | sort")).stdout;
    assert_eq!(job.bytes(), expected);
    let split = job.splits(false).remove(0);
    let plain = job.map(&split).unwrap().0.len();
    job.program.combine = Some(sum.into());
    assert_eq!(job.bytes(), expected);
    assert!(job.map(&split).unwrap().0.len() < plain / 2);
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn a_command_gets_a_regular_file_its_own_folder_and_few_variables() {
    let mut job = mapping("./show").file("a", "x");
    let script = "#!/bin/sh\ntest -f /dev/stdin && echo $(ls -A) $HOME $LC_ALL $WRAPPED";
    job.with.push(job.write("show", script));
    job.engine.wrapper = vec!["env".into(), "WRAPPED=yes".into()];
    assert_eq!(job.text(), "show C yes\n");
    assert!(mapping("ls -ld .").file("a", "x").text().starts_with("drwx------"));
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn each_run_gets_one_header() {
    let mut job = mapping("echo $(cat)")
        .file("a.csv", "Title\nk,v\n1,2\n3,4")
        .file("b.csv.gz", gzip("k,v\n5,6\n"))
        .file("c.csv", "v,k\n7,8\n");
    assert_eq!(job.text(), "k,v 1,2 3,4 5,6\nv,k 7,8\n");
    job.program.split_size = 1;
    assert_eq!(job.text(), "k,v 1,2\nk,v 3,4\nk,v 5,6\nv,k 7,8\n");
    assert_eq!(job.run().unwrap().counters["rows above headers"], 1);
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn a_map_can_know_its_file() {
    let mut job = mapping("echo $mapreduce_map_input_file $(cat)").file("a", "1").file("b", "2");
    assert_eq!(job.text(), "a 1\nb 2\n");
    job.with.push(job.write("show", "echo $map_input_file $(wc -c)"));
    job.program.map = Map::Command("./show".into());
    assert_eq!(job.text(), "4\n");
    job.program.is_per_file = true;
    assert_eq!(job.text(), "a 2\nb 2\n");
    job.program.format = Some(Format::Whole);
    assert_eq!(job.text(), "a 1\nb 1\n");
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn statuses_decide_and_a_missing_program_is_permanent() {
    assert!(!mapping("false | cat").file("a", "x").fails_with("status 1").is_permanent);
    mapping("kill -9 $$").file("a", "x").fails_with("killed");
    let mut job = mapping("grep y").file("a", "x");
    job.fails_with("--ok-status 1");
    job.program.ok_statuses = vec![1];
    assert_eq!(job.text(), "");
    for command in ["./absent", "absent-program | grep y", "./absent | grep y"] {
        job.program.map = Map::Command(command.into());
        assert!(job.fails_with("program not found").is_permanent);
    }
    job.engine.wrapper = vec!["absent-wrapper".into()];
    assert!(!job.fails_with("can't run absent-wrapper, this node's jobs.wrapper").is_permanent);
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn the_line_in_a_failure_repeats_it() {
    let mut job = mapping("./fail 'it is'")
        .file("it's a.csv", "\u{feff}Title\nk,v\n1,2\n3,4")
        .file("-b.csv.gz", gzip("k,v\n5,6\n"))
        .file("c", "1\n")
        .file("d", "2")
        .file("e", "3\n");
    job.with.push(job.write("fail", "echo $1 >&2; cat >&2; exit 3"));
    for size in [4, 1000] {
        job.program.split_size = size;
        for split in job.splits(false) {
            let error = job.map(&split).unwrap_err();
            assert_eq!(error.split, Some(split.to_string()));
            let again = shell(&job, &error.repeat.unwrap());
            assert_eq!(String::from_utf8(again.stderr).unwrap(), error.stderr);
            assert_eq!(again.status.code(), Some(3));
        }
    }
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn stderr_and_its_counters_are_bounded() {
    let job =
        mapping("{ printf 'reporter:counter:g,%s,2\n' {1..50} 1; seq 20000; printf end; } >&2");
    let report = job.engine.map_bytes(&job.task(), b"x", &mut io::sink()).unwrap();
    assert!(report.stderr.len() == MAX_STDERR_BYTES && report.stderr.ends_with("20000\nend"));
    assert!(report.counters.len() <= 32);
    assert_eq!(report.counters["g: 1"], 4);
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
fn cancelling_kills_all_processes_of_a_command() {
    let job = mapping("sleep 600 >../../fifo & wait").file("a", "x");
    assert!(shell(&job, "mkfifo fifo").status.success());
    thread::scope(|scope| {
        scope.spawn(|| job.fails_with("cancelled"));
        // The pipe opens when the grandchild starts, and ends when it dies.
        let fifo = File::open(job.path("fifo")).unwrap();
        job.cancel.cancel();
        io::read_to_string(fifo).unwrap();
    });
}
