//! Runs a list of commands against one node, which is an edge and the admin of a closed mesh.
//!
//! | line | the command must |
//! |---|---|
//! | `COMMAND` | succeed, and not say that it changed nothing |
//! | `NAME = COMMAND` | do the same; `$NAME` then stands for its output |
//! | `COMMAND => CODE TEXT` | exit with that code, and have the text on stderr |
//! | `twice COMMAND => CODE TEXT` | do first the one, and then the other |

use std::{collections::BTreeMap, fs};

use crate::support::{Node, aether, data, output, stderr, stdout};

struct Script {
    node: Node,
    variables: BTreeMap<&'static str, String>,
    faults: Vec<String>,
}

impl Script {
    fn run(&mut self, line: &str, expected: Option<&str>) -> String {
        let fill =
            |line: String, (name, value): (_, &String)| line.replace(&format!("${name}"), value);
        let filled = self.variables.iter().fold(line.to_owned(), fill);
        let words: Vec<_> = filled.split(' ').collect();
        let done = output(self.node.aether(&words).env("AETHER_PASSWORD", "secret"));
        let said = stderr(&done);
        let is_right = match expected.and_then(|expected| expected.split_once(' ')) {
            Some((code, text)) => done.status.code() == code.parse().ok() && said.contains(text),
            None => done.status.success() && !said.contains("nothing changed"),
        };
        if !is_right {
            self.faults.push(format!("{line}: expected {expected:?}, got {}: {said}", done.status));
        }
        stdout(&done).trim().to_owned()
    }

    fn step(&mut self, line: &'static str) {
        if let Some((command, expected)) = line.split_once(" => ") {
            let repeated = command.strip_prefix("twice ");
            if let Some(command) = repeated {
                self.run(command, None);
            }
            self.run(repeated.unwrap_or(command), Some(expected));
        } else if let Some((name, command)) = line.split_once(" = ") {
            let printed = self.run(command, None);
            self.variables.insert(name, printed);
        } else {
            self.run(line, None);
        }
    }
}

pub(super) async fn run(text: &'static str) {
    let home = tempfile::tempdir().expect("there is room");
    fs::create_dir(home.path().join("site")).expect("there is room");
    fs::write(home.path().join("site/index.html"), "hello").expect("there is room");
    assert!(output(aether(home.path()).args(["mesh", "new", "closed"])).status.success());
    let mut command = aether(home.path());
    command.env("AETHER_ACCESS__ADMIN", data(home.path()).join("admin"));
    command.env("AETHER_CDN__LISTEN", "127.0.0.1:0").env("AETHER_EDGE__DNS_NAMES", "a.example");
    let node = Node::start_by(command, home, "closed", &[]).await;
    let variables = [("API", node.client.url().to_owned())].into();
    let mut script = Script { node, variables, faults: Vec::new() };
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    for line in ["SELF = key show", "OTHER = key new other.key"].into_iter().chain(lines) {
        script.step(line);
    }
    assert!(script.faults.is_empty(), "{}", script.faults.join("\n"));
}
