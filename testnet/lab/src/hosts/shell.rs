//! The shell process that holds a world's namespaces and runs scripts in them.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    thread,
    time::Duration,
};

/// The marker that ends each script's output.
const END: &str = "=== status";

#[derive(Debug)]
pub(super) struct NamespaceShell {
    unshare: Child,
    script: ChildStdin,
    stdout: BufReader<ChildStdout>,
    /// The shell's pid, as seen from outside its namespace.
    pid: u32,
    has_user_namespace: bool,
}

impl NamespaceShell {
    pub(super) fn new() -> io::Result<Self> {
        // Try without a user namespace first: inside one, root can't read other users' files.
        Self::spawn(false).or_else(|_| Self::spawn(true))
    }

    fn spawn(has_user_namespace: bool) -> io::Result<Self> {
        let rights: &[&str] = if has_user_namespace { &["--user", "--map-root-user"] } else { &[] };
        let mut unshare = Command::new("unshare")
            .args(rights)
            .args(["--net", "--mount", "--pid", "--fork"])
            .args(["--kill-child=KILL", "--mount-proc", "sh"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let (Some(script), Some(stdout)) = (unshare.stdin.take(), unshare.stdout.take()) else {
            return Err(io::Error::other("a piped process has no pipes"));
        };
        let stdout = BufReader::new(stdout);
        let mut shell = Self { unshare, script, stdout, pid: 0, has_user_namespace };
        // An isolated Internet has no name server.
        shell
            .run("if [ -e /etc/resolv.conf ]; then mount --bind /dev/null /etc/resolv.conf; fi")?;
        // `ip` stores its namespaces in /run/netns. Leave the rest of /run intact if permitted.
        shell.run(
            "if mkdir -p /run/netns; then mount -t tmpfs none /run/netns
             else mount -t tmpfs none /run; fi",
        )?;
        shell.run("nft list ruleset")?;
        let outer = shell.unshare.id();
        let children = fs::read_to_string(format!("/proc/{outer}/task/{outer}/children"))?;
        shell.pid = children.trim().parse().map_err(io::Error::other)?;
        Ok(shell)
    }

    /// Returns the arguments with which `nsenter` joins the shell. They name its own namespaces,
    /// since only root may enter those that it shares with the machine.
    pub(super) fn entrance(&self) -> Vec<String> {
        let mut arguments = vec![format!("--target={}", self.pid)];
        arguments.extend(["--net", "--mount", "--pid"].map(str::to_owned));
        if self.has_user_namespace {
            arguments.extend(["--user", "--preserve-credentials"].map(str::to_owned));
        }
        arguments
    }

    /// Runs a script in the shell.
    pub(super) fn run(&mut self, script: &str) -> io::Result<()> {
        writeln!(self.script, "( set -e\n{script}\n) 2>&1 </dev/null; echo \"{END} $?\"")?;
        let mut output = String::new();
        loop {
            let start = output.len();
            if self.stdout.read_line(&mut output)? == 0 {
                let why = "namespaces are unavailable, or unshare, ip or nft is missing";
                return Err(io::Error::new(io::ErrorKind::Unsupported, why));
            }
            if let Some(status) = output[start..].trim().strip_prefix(END) {
                let is_done = status.trim() == "0";
                output.truncate(start);
                return if is_done { Ok(()) } else { Err(io::Error::other(output)) };
            }
        }
    }
}

impl Drop for NamespaceShell {
    fn drop(&mut self) {
        // The shell is pid 1 of its namespace: killing it ends all processes and the namespaces.
        let _ = self.unshare.kill();
        let _ = self.unshare.wait();
        // The namespaces disappear with their last process; five seconds is plenty.
        for _ in 0..500 {
            if !fs::exists(format!("/proc/{}", self.pid)).unwrap_or(false) {
                break;
            }
            thread::sleep(Duration::from_millis(10));
        }
    }
}
