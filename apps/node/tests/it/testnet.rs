//! `aether testnet`. `testnet/tour.sh` takes five nodes through the faults.

use std::{net::TcpListener, process::Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{aether, failure, output, stderr, stdout, until};

/// A testnet that is stopped on drop.
struct Testnet(TempDir);

impl Testnet {
    fn run(&self, line: &str) -> Output {
        output(aether(self.0.path()).arg("testnet").args(line.split(' ')))
    }

    fn nodes(&self, line: &str) -> Value {
        let ran = self.run(&format!("{line} -o json"));
        assert!(ran.status.success(), "{line}: {}", stderr(&ran));
        serde_json::from_slice::<Value>(&ran.stdout).expect("it prints JSON")["nodes"].take()
    }
}

impl Drop for Testnet {
    fn drop(&mut self) {
        self.run("down");
    }
}

#[tokio::test]
async fn nothing_is_left_running_and_state_stays_until_reset() {
    let testnet = Testnet(TempDir::new().unwrap());
    failure(&testnet.run("kill 1"), 3);
    let first = testnet.nodes("up -n 1 --port 0 --detach")[0].take();
    assert_eq!(testnet.nodes("up --detach")[0]["pid"], first["pid"]);
    assert!(failure(&testnet.run("up -n 2"), 1).contains("not 2"));
    assert!(failure(&testnet.run("kill 2"), 1).contains("no node 2"));
    let on = |node: &Value, line: &str| {
        let data = ["--data", node["data"].as_str().unwrap()];
        output(aether(testnet.0.path()).args(data).args(line.split(' ')))
    };
    assert!(on(&first, "kv put greeting hello").status.success());
    let workers: Value = stdout(&on(&first, "job nodes -o json")).parse().unwrap();
    assert_eq!(workers[0]["allow_commands"], json!([stdout(&on(&first, "job key")).trim()]));
    assert_eq!(stdout(&on(&testnet.nodes("add")[1], "kv get greeting")), "hello");
    assert!(failure(&testnet.run("restart 1 --wipe"), 1).contains("four founders"));
    assert!(failure(&testnet.run("delay 1 1h"), 2).contains("the limit is 10s"));
    assert!(failure(&testnet.run("up --port 9"), 1).contains("to move it"));

    // Kill the supervisor while a node is paused.
    testnet.nodes("pause 1");
    let script = format!("kill -9 $(ps -o ppid= -p {})", first["pid"]);
    assert!(output(std::process::Command::new("sh").args(["-c", &script])).status.success());
    let address = first["beanstalkd"].as_str().unwrap();
    until("the node to die", async || TcpListener::bind(address).is_ok()).await;
    let taken = TcpListener::bind(address).unwrap();
    assert!(failure(&testnet.run("up --detach"), 1).contains("can't listen on"));
    drop(taken);

    assert_eq!(stdout(&on(&testnet.nodes("up --detach")[0], "kv get greeting")), "hello");
    assert!(stdout(&testnet.run("logs 1")).contains("node1 | "));
    assert!(stderr(&testnet.run("reset")).contains("deleted"));
    assert!(stderr(&testnet.run("reset")).contains("there is no testnet"));
    let again = testnet.nodes("up -n 1 --port 0 --detach")[0].take();
    assert_eq!(again["peer"], first["peer"]);
    assert!(failure(&on(&again, "kv get greeting"), 1).contains("404"));
}

#[test]
fn a_folder_with_other_files_is_left_alone() {
    let testnet = Testnet(TempDir::new().unwrap());
    let own = testnet.0.path().join("site");
    std::fs::create_dir(&own).unwrap();
    assert!(failure(&testnet.run("up --dir ."), 1).contains("has other files"));
    assert!(testnet.run("reset --dir .").status.success() && own.exists());
}
