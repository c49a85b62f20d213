//! Two servers that share a page, which is rendered only once.

use std::{
    collections::BTreeSet,
    io::{Read as _, Write as _},
    net::TcpStream,
    thread,
};

use crate::{DEADLINE, Person, example};

/// Starts a server, and returns it with its address and its ticket.
fn starts(arguments: &[&str]) -> (Person, String, String) {
    let mut command = example("report");
    let program = Person::starts({
        command.args(arguments);
        command
    });
    let after = |prefix: &str| {
        let line = program.sees(|line| line.starts_with(prefix));
        line[prefix.len()..].to_owned()
    };
    let address = after("serving http://").replace("/report", "");
    let ticket = after("others: report PORT ");
    (program, address, ticket)
}

fn get(address: &str, query: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let head = format!("GET /report?{query} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(
        answer.starts_with("HTTP/1.1 200") && answer.contains("all is well, says report "),
        "{answer}"
    );
    answer
}

#[test]
fn a_report_is_made_once_for_all_who_ask_at_once() {
    let (first, at, ticket) = starts(&["0"]);
    let (second, other, _) = starts(&["0", &ticket]);
    // Until the servers discover each other, each renders its own page. After that, a response
    // fetched through the other server has a `Cache-Status` entry from each.
    let is_of_both = |at: &str, query: &str| get(at, query).matches("cache-status").count() == 2;
    (0..).find(|n| is_of_both(&at, &format!("{n}")) || is_of_both(&other, &format!("{n}")));
    let places = [at, other].into_iter().cycle().take(20);
    let asking = places.map(|at| thread::spawn(move || get(&at, "all")));
    let answers = asking.collect::<Vec<_>>().into_iter().map(|asked| asked.join().unwrap());
    let reports: BTreeSet<String> =
        answers.map(|answer| answer.lines().last().unwrap().to_owned()).collect();
    assert_eq!(reports.len(), 1, "{reports:?}");
    drop((first, second));
}
