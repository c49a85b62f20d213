//! Nodes on hosts of their own, with defaults and one address to begin with.
//!
//! With `AETHER_NETWORKS` set, all is done as often and with as many nodes as the numbers in `full`
//! say; without it, so that it takes a minute.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::disallowed_methods, reason = "real nodes take real time")]

mod changes;
mod doctor;
mod homes;
mod offices;
mod ways;

use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    io::{BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use aether_lab::hosts::{Host, World};
use serde_json::Value;

use crate::tour::aether;

/// A deadline that only a defect reaches.
const DEADLINE: Duration = Duration::from_secs(120);

const FULL: &str = "AETHER_NETWORKS";

/// How often, or with how many.
fn full(full: usize, short: usize) -> usize {
    if env::var_os(FULL).is_some() { full } else { short }
}

/// None where namespaces can't be made: then there is nothing to try.
fn world() -> Option<World> {
    match World::new() {
        Ok(world) => Some(world),
        Err(error) => {
            eprintln!("nothing tried: {error}");
            None
        }
    }
}

fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(begun.elapsed() < DEADLINE, "waited {DEADLINE:?} in vain for {what}");
        thread::sleep(Duration::from_millis(200));
    }
}

/// Runs a script on a host.
fn sh(host: &Host, script: &str) {
    assert!(host.command("sh").args(["-ec", script]).status().unwrap().success(), "{script}");
}

struct Node {
    host: Host,
    data: PathBuf,
    process: Child,
}

/// The program, without the caller's `AETHER_` variables: it refuses those that aren't settings.
fn aether_on(host: &Host, data: &Path) -> Command {
    let mut command = host.command(aether());
    for (name, _) in env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"AETHER_") {
            command.env_remove(name);
        }
    }
    command.arg("--data").arg(data);
    command
}

impl Node {
    /// Starts a node as a newcomer does.
    fn start(host: &Host, folder: &Path, name: &str, seed: Option<&str>) -> Self {
        let seed = seed.into_iter().flat_map(|seed| ["--seed", seed]);
        Self::start_with(host, folder, name, ["--preset", "internet"].into_iter().chain(seed))
    }

    fn start_with<'a>(
        host: &Host,
        folder: &Path,
        name: &str,
        args: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let mut node = Self::begin(host, folder, name, args);
        node.wait();
        node
    }

    /// The same, and doesn't wait until it is up.
    fn begin<'a>(
        host: &Host,
        folder: &Path,
        name: &str,
        args: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let data = folder.join(name);
        // One that was killed has left it.
        let _ = fs::remove_file(data.join("api.json"));
        let mut command = aether_on(host, &data);
        command.args(["run", "--api", "127.0.0.1:0"]).args(args);
        let log = File::create(data.with_extension("log")).unwrap();
        let process = command.stdout(Stdio::null()).stderr(log).spawn().unwrap();
        Self { host: host.clone(), data, process }
    }

    fn wait(&mut self) {
        until("the node's interface", || {
            let ended = self.process.try_wait().unwrap();
            let log = || fs::read_to_string(self.data.with_extension("log")).unwrap();
            assert!(ended.is_none(), "{ended:?}: {}", log());
            self.data.join("api.json").is_file().then_some(())
        });
    }

    /// Kills it with -9. It is no child of this process: `nsenter` is.
    fn kill(&mut self) {
        let file = fs::read(self.data.join("api.json")).unwrap_or_default();
        if let Ok(file) = serde_json::from_slice::<Value>(&file) {
            let _ = self.host.command("kill").args(["-9", &file["pid"].to_string()]).output();
        }
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = aether_on(&self.host, &self.data);
        command.args(args);
        command
    }

    /// What a command prints that must succeed.
    fn tell(&self, args: &[&str]) -> String {
        let output = self.command(args).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}: {args:?}: {said}", self.data.display());
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Nothing if a command fails.
    fn does(&self, args: &[&str]) -> Option<()> {
        self.command(args).output().unwrap().status.success().then_some(())
    }

    fn ask(&self, args: &[&str]) -> Option<Value> {
        let output = self.command(args).args(["--output", "json"]).output().unwrap();
        serde_json::from_slice(&output.stdout).ok()
    }

    fn id(&self) -> String {
        self.ask(&["status"]).unwrap()["peer"].as_str().unwrap().to_owned()
    }

    fn peers(&self) -> Vec<Value> {
        self.ask(&["peers"]).and_then(|peers| peers.as_array().cloned()).unwrap_or_default()
    }

    /// Whether a peer is reached through a relay; `None` if it isn't connected.
    fn is_relayed(&self, peer: &str) -> Option<bool> {
        self.peers().iter().find(|known| known["peer"] == peer)?["relayed"].as_bool()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Another may run in the folder of one that was killed.
        if matches!(self.process.try_wait(), Ok(None)) {
            self.kill();
        }
    }
}

/// A public node and what others begin with.
fn public(world: &mut World, folder: &Path) -> (Node, String) {
    let (host, ip) = world.public().unwrap();
    let node = Node::start(&host, folder, "public", None);
    let seed = format!("/ip4/{ip}/udp/4001/quic-v1/p2p/{}", node.id());
    (node, seed)
}

/// Reads a topic, from now on.
struct Reader {
    process: Child,
    reading: JoinHandle<Vec<(Instant, String)>>,
}

impl Reader {
    /// Of at most so many lines.
    fn start(node: &Node, topic: &str, count: usize) -> Self {
        // Some come each second.
        let timeout = format!("{}s", DEADLINE.as_secs() + count as u64 / 4);
        let mut command = node.command(&["topic", "subscribe", topic, "--timeout", &timeout]);
        command.args(["--count", &count.to_string()]);
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // It says so once it reads.
        BufReader::new(process.stderr.take().unwrap()).read_line(&mut String::new()).unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let reading =
            thread::spawn(move || lines.map(|line| (Instant::now(), line.unwrap())).collect());
        Self { process, reading }
    }

    /// Reads no more. What runs on the host goes with the world.
    fn stop(mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// All that came, and when.
    fn finish(mut self) -> Vec<(Instant, String)> {
        let read = self.reading.join().unwrap();
        let _ = self.process.wait();
        read
    }
}

/// Publishes lines that begin with the name, with a pause after each.
fn publish(node: &Node, topic: &str, name: &str, count: usize, pause: Duration) {
    let mut writer = node.command(&["topic", "publish", topic, "--wait", "1"]);
    let mut writer = writer.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut input = writer.stdin.take().unwrap();
    for n in 0..count {
        writeln!(input, "{name} {n}").unwrap();
        thread::sleep(pause);
    }
    drop(input);
    assert!(writer.wait().unwrap().success());
}

/// Those of so many lines by each of these names that weren't read.
fn missing(read: &[(Instant, String)], names: &[&str], count: usize) -> Vec<String> {
    let read: BTreeSet<&str> = read.iter().map(|(_, line)| line.as_str()).collect();
    let all = names.iter().flat_map(|name| (0..count).map(move |n| format!("{name} {n}")));
    all.filter(|line| !read.contains(line.as_str())).collect()
}
