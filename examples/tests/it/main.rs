//! Runs each example as a user would.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod index;
mod notes;
mod pictures;
mod poll;
mod queues;
mod report;
mod sensors;
mod sessions;
mod titles;
mod todo;
mod unit;

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc,
    time::Duration,
};

// The modules of `titles` look for these here.
use self::unit::{v1, v2};

const DEADLINE: Duration = Duration::from_secs(60);

fn example(name: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_example"));
    command.env("EXAMPLE", name);
    command
}

#[test]
fn hello_says_hello() {
    let output = example("hello").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.trim_end().ends_with("says: hello, world"), "{text}");
}

#[test]
fn an_auction_is_won_by_the_highest_bid_at_the_second_price() {
    let output = example("auction").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(text.matches("the revealed bid does not match the sealed bid").count(), 3, "{text}");
    assert!(text.ends_with("sold to Bo for 55\n"), "{text}");
}

#[test]
fn a_shop_sells_its_stock_and_no_more() {
    let output = example("stock").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(output.stdout.ends_with(b"25 sold, 0 left\n"), "{output:?}");
}

#[test]
fn another_server_takes_over_a_job_and_no_run_repeats() {
    let start = |arguments: &[&str]| {
        let mut command = example("cron");
        command.args(["--local", "--every", "50"]).args(arguments);
        Person::starts(command)
    };
    let mut servers = vec![start(&["--name", "ada"])];
    let line = servers[0].sees(|line| line.contains("--join"));
    let ticket = line.rsplit(' ').next().unwrap();
    servers.extend(["bo", "cy"].map(|name| start(&["--name", name, "--join", ticket])));
    let mut last = 0;
    for _ in 0..2 {
        let run = |(index, server): (usize, &Person)| {
            let line = server.lines.recv_timeout(Duration::from_millis(20)).ok()?;
            Some((index, line.strip_prefix("run ")?.parse::<u64>().unwrap()))
        };
        let (leader, number) = servers.iter().enumerate().cycle().take(3000).find_map(run).unwrap();
        assert!(number > last);
        let mut killed = servers.remove(leader);
        killed.child.kill().unwrap();
        let runs = killed.lines.iter().filter_map(|line| line.strip_prefix("run ")?.parse().ok());
        last = runs.last().unwrap_or(number);
    }
}

/// A running example, driven as by a user at a terminal.
struct Person {
    child: Child,
    input: Option<ChildStdin>,
    lines: mpsc::Receiver<String>,
}

impl Person {
    fn joins(name: &str, room: &str, seed: Option<&str>) -> Self {
        let mut command = example("chat");
        command.args(["--local", "--name", name, "--room", room]);
        command.args(seed.iter().flat_map(|seed| ["--seed", seed]));
        Self::starts(command)
    }

    fn starts(mut command: Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (tell, lines) = mpsc::channel();
        let output = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if tell.send(line).is_err() {
                    return;
                }
            }
        });
        Self { input: child.stdin.take(), child, lines }
    }

    fn says(&mut self, text: &str) {
        writeln!(self.input.as_mut().unwrap(), "{text}").unwrap();
    }

    fn sees(&self, what: impl Fn(&str) -> bool) -> String {
        loop {
            let line = self.lines.recv_timeout(DEADLINE).expect("the line in time");
            if what(&line) {
                return line;
            }
        }
    }

    /// Kills the process, like `kill -9`. It is reaped on drop.
    fn kill(&mut self) {
        self.child.kill().unwrap();
    }

    fn leaves(mut self) {
        drop(self.input.take());
        assert!(self.child.wait().unwrap().success());
    }
}

impl Drop for Person {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn two_people_chat() {
    let mut ada = Person::joins("ada", "tea", None);
    let seed = ada.sees(|line| line.trim().starts_with("--seed"));
    let seed = seed.trim().trim_start_matches("--seed ").to_owned();
    let mut bob = Person::joins("bob", "tea", Some(&seed));
    ada.sees(|line| line == "* bob is here");
    bob.sees(|line| line == "* ada is here");
    ada.says("Milk first?");
    bob.sees(|line| line == "ada: Milk first?");
    bob.says("\u{1b}[2JNever.");
    ada.sees(|line| line == "bob: [2JNever.");
    bob.says("/who");
    bob.sees(|line| line == "* here: bob, ada");
    bob.leaves();
    ada.sees(|line| line == "* bob leaves");
    ada.leaves();
}

#[test]
fn a_pool_answers() {
    let pool = |args: &[&str]| {
        let mut command = example("pool");
        command.args(["--local", "--mesh", "a pool for a test"]).args(args);
        command
    };
    let ada = Person::starts(pool(&["work", "--name", "ada"]));
    let seed = ada.sees(|line| line.trim().starts_with("--seed"));
    let seed = seed.trim().trim_start_matches("--seed ").to_owned();
    let output = pool(&["--seed", &seed, "ask", "--numbers", "100"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.starts_with("25 primes are below 100"), "{text}");
    assert!(text.contains("ada: 100 answers"), "{text}");
}
