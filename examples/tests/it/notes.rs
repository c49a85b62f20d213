//! Private notes outlive their only device.

use std::fs;

use crate::{Person, example};

/// Types a line, and returns the lines of the answer.
fn ask(program: &mut Person, line: &str) -> Vec<String> {
    program.says(line);
    let answer = std::iter::repeat_with(|| program.sees(|line| !line.contains(" is at ")));
    let answer = answer.inspect(|line| assert!(!line.starts_with("error"), "{line}"));
    answer.take_while(|line| line != "ok").collect()
}

#[test]
fn the_words_bring_notes_and_files_back_from_a_keeper() {
    let folder = tempfile::tempdir().unwrap();
    let start = |name: &str| {
        let mut command = example("notes");
        command.current_dir(&folder).args([name, "--local"]);
        Person::starts(command)
    };
    let [mut laptop, mut server] = ["laptop", "server"].map(start);
    let address = server.sees(|line| line.contains(" is at ")).replace("server is at ", "");
    let words = ask(&mut laptop, "start Ada")[0].replace("words: ", "");
    let code = ask(&mut laptop, &format!("link keeper {words}"))[0].replace("code: ", "");
    ask(&mut server, &format!("keep {code}"));
    fs::write(folder.path().join("ticket.txt"), "seat 12").unwrap();
    for line in ["write rome leave on Monday", "attach rome ticket.txt", "sync"] {
        ask(&mut laptop, line);
    }
    assert!(matches!(&ask(&mut server, "list")[..], [note] if note.contains("is a keeper")));
    drop(laptop);

    let mut new = start("new");
    ask(&mut new, &format!("recover {address} {words}"));
    ask(&mut new, &format!("remove laptop {words}"));
    assert_eq!(ask(&mut new, "list"), ["rome: leave on Monday", "rome has a file of 7 bytes"]);
    ask(&mut new, "save rome back.txt");
    assert_eq!(fs::read(folder.path().join("back.txt")).unwrap(), b"seat 12");
}
