//! The inverted index.

use std::fs;

use crate::example;

#[test]
fn each_word_lists_its_files_once() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.txt"), "Tea, or café?\r\nTea!").unwrap();
    fs::write(folder.path().join("b.txt"), "more tea\n").unwrap();
    let mut command = example("index");
    let output = command.args(["b.txt", "a.txt"]).current_dir(&folder).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let index = String::from_utf8(output.stdout).unwrap();
    assert_eq!(index, "café\ta.txt\nmore\tb.txt\nor\ta.txt\ntea\ta.txt\tb.txt\n");
}
