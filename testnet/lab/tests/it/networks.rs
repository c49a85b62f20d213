//! Nodes on separate virtual hosts, with default settings and one seed address.
//!
//! With `AETHER_NETWORKS` or `FULL_SIZE=1` set, the tests use the larger counts passed to `full`.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::disallowed_methods, reason = "real nodes take real time")]

mod changes;
mod doctor;
mod edges;
mod homes;
mod offices;
mod restricted;

use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    io::{BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use aether_lab::hosts::{Host, World};
use serde_json::Value;

use crate::programs::aether;

/// A deadline that only a bug exceeds.
const DEADLINE: Duration = Duration::from_secs(120);

const FULL: &str = "AETHER_NETWORKS";

/// Chooses a count: `full` in a long run, otherwise `short`.
fn full(full: usize, short: usize) -> usize {
    if env::var_os(FULL).is_some() { full } else { aether_checks::size(short, full) }
}

/// Reports that a test is skipped. A full run must skip nothing.
fn skip(name: &str, reason: &str) {
    assert!(env::var_os(FULL).is_none(), "{FULL} is set, but this test can't run: {reason}");
    aether_checks::omit(name, reason);
}

/// Returns `None` if namespaces can't be created, in which case the test is skipped.
fn world() -> Option<World> {
    World::new().inspect_err(|error| skip("lab/namespaces", &error.to_string())).ok()
}

fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(begun.elapsed() < DEADLINE, "timed out after {DEADLINE:?} waiting for {what}");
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

/// Returns a command that runs `aether` without inherited `AETHER_` variables, since `aether`
/// rejects unknown ones.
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
    /// Starts a node as a new user would.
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
        let mut node = Self::spawn(host, folder, name, args);
        node.wait();
        node
    }

    /// Starts a node without waiting until it is up.
    fn spawn<'a>(
        host: &Host,
        folder: &Path,
        name: &str,
        args: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let data = folder.join(name);
        // A killed node leaves this file behind.
        let _ = fs::remove_file(data.join("api.json"));
        let mut command = aether_on(host, &data);
        command.args(["run", "--api", "127.0.0.1:0"]).args(args);
        let log = File::create(data.with_extension("log")).unwrap();
        let process = command.stdout(Stdio::null()).stderr(log).spawn().unwrap();
        Self { host: host.clone(), data, process }
    }

    fn wait(&mut self) {
        until("the node's API", || {
            let ended = self.process.try_wait().unwrap();
            let log = || fs::read_to_string(self.data.with_extension("log")).unwrap();
            assert!(ended.is_none(), "{ended:?}: {}", log());
            self.data.join("api.json").is_file().then_some(())
        });
    }

    /// Signals the node by its pid: this process's child is `nsenter`, not the node.
    fn signal(&self, signal: &str) {
        let file = fs::read(self.data.join("api.json")).unwrap_or_default();
        if let Ok(file) = serde_json::from_slice::<Value>(&file) {
            let _ = self.host.command("kill").args([signal, &file["pid"].to_string()]).output();
        }
    }

    /// Shuts the node down gracefully.
    fn stop(&mut self) {
        self.signal("-TERM");
        until("the node to end", || self.process.try_wait().unwrap());
    }

    fn kill(&mut self) {
        self.signal("-KILL");
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = aether_on(&self.host, &self.data);
        command.args(args);
        command
    }

    /// Runs a command that must succeed, and returns its output.
    fn run(&self, args: &[&str]) -> String {
        let output = self.command(args).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}: {args:?}: {stderr}", self.data.display());
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Runs a command, and returns `None` if it fails.
    fn try_run(&self, args: &[&str]) -> Option<()> {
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
        // If this node was already killed, another may now be running in its folder.
        if matches!(self.process.try_wait(), Ok(None)) {
            self.kill();
        }
        // The log is about to be deleted with its folder.
        if thread::panicking() {
            let log = fs::read_to_string(self.data.with_extension("log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(20)..].join("\n");
            println!("the log of {} ends with:\n{end}", self.data.display());
        }
    }
}

/// Starts a public node, and returns it with its seed address.
fn public(world: &mut World, folder: &Path) -> (Node, String) {
    let (host, ip) = world.public().unwrap();
    let node = Node::start(&host, folder, "public", None);
    let seed = format!("/ip4/{ip}/udp/4001/quic-v1/p2p/{}", node.id());
    (node, seed)
}

/// A subscriber that collects a topic's messages.
struct Reader {
    process: Child,
    reading: JoinHandle<()>,
    read: Arc<Mutex<Vec<(Instant, String)>>>,
}

impl Reader {
    /// Subscribes for at most `count` lines.
    fn start(node: &Node, topic: &str, count: usize) -> Self {
        // Scale the timeout, assuming a few messages per second.
        let timeout = format!("{}s", DEADLINE.as_secs() + count as u64 / 4);
        let mut command = node.command(&["topic", "subscribe", topic, "--timeout", &timeout]);
        command.args(["--count", &count.to_string()]);
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // The command prints a line once it has subscribed.
        BufReader::new(process.stderr.take().unwrap()).read_line(&mut String::new()).unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let read = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&read);
        let reading = thread::spawn(move || {
            lines.for_each(|line| shared.lock().unwrap().push((Instant::now(), line.unwrap())));
        });
        Self { process, reading, read }
    }

    /// Returns the lines that have arrived so far, with their times.
    fn so_far(&self) -> Vec<(Instant, String)> {
        self.read.lock().unwrap().clone()
    }

    /// Stops reading. The process on the host is killed when the world is dropped.
    fn stop(mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Returns all received lines with their arrival times.
    fn finish(mut self) -> Vec<(Instant, String)> {
        self.reading.join().unwrap();
        let _ = self.process.wait();
        self.read.lock().unwrap().clone()
    }
}

/// Publishes lines prefixed with `name`, pausing after each.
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

/// Returns the lines that weren't received, out of `count` for each name.
fn missing(read: &[(Instant, String)], names: &[&str], count: usize) -> Vec<String> {
    let read: BTreeSet<&str> = read.iter().map(|(_, line)| line.as_str()).collect();
    let all = names.iter().flat_map(|name| (0..count).map(move |n| format!("{name} {n}")));
    all.filter(|line| !read.contains(line.as_str())).collect()
}
