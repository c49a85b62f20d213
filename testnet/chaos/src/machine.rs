//! One node's process, disk and clock. All paths are relative to the seed's folder.

use std::{
    env,
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    net::{Ipv4Addr, TcpListener, UdpSocket},
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};

use crate::{
    clock::{self, PATIENCE},
    http::{self, Api},
    process::{Process, tool},
    proto::dice::Dice,
    sandbox::{self, Endpoint, Sandbox},
};

const KEY: &str = "identity.key";
/// Systems give outgoing connections higher ports, so none takes that of a node that is down.
const HOST_PORTS: Range<u16> = 21_000..32_000;
/// The one variable that nodes inherit.
const LOG_FILTER: &str = "AETHER_LOG__FILTER";

/// Returns the library that sets a process's clock.
pub(crate) fn faketime_library() -> Result<String> {
    tool("faketime", &["-m", "-f", "+0", "printenv", "LD_PRELOAD"])
}

/// Finds a free TCP port. A UDP socket with its number keeps other seeds from choosing it too.
fn claim_port(claims: &mut Vec<UdpSocket>) -> Result<u16> {
    for port in HOST_PORTS {
        if let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
        {
            claims.push(claim);
            return Ok(port);
        }
    }
    bail!("no port in {HOST_PORTS:?} is free")
}

/// How a command has ended.
pub(crate) struct Reply {
    /// `None` if it was interrupted.
    pub(crate) status: Option<i32>,
    pub(crate) output: String,
    pub(crate) errors: String,
}

impl Reply {
    pub(crate) fn is_ok(&self) -> bool {
        self.status == Some(0)
    }

    pub(crate) fn text(&self) -> String {
        format!("{}\n{}", self.output, self.errors)
    }
}

/// An account of the operating system.
pub(crate) struct Account {
    pub(crate) home: PathBuf,
    /// The id of its user and group, unless those are this process's.
    pub(crate) user: Option<u32>,
}

impl Account {
    /// Makes a command run as this account.
    pub(crate) fn apply<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        if let Some(user) = self.user {
            #[cfg(unix)]
            std::os::unix::process::CommandExt::uid(command, user);
            #[cfg(unix)]
            std::os::unix::process::CommandExt::gid(command, user);
            command.env("USER", user.to_string());
        }
        command.env("HOME", &self.home)
    }
}

pub(crate) struct Machine {
    /// The name of the disk's folder, and of the files beside it.
    pub(crate) name: String,
    pub(crate) program: PathBuf,
    /// The command that runs the node.
    pub(crate) role: String,
    /// Variables for the node and its commands.
    pub(crate) variables: Vec<(&'static str, &'static str)>,
    /// Without one, the node has this process's user, and the seed's folder as its home.
    pub(crate) account: Option<Account>,
    pub(crate) faketime: Option<String>,
    pub(crate) port: u16,
    pub(crate) api: Api,
    /// Empty until the node has started.
    pub(crate) peer: String,
    /// Whether the node has an `/etc/hosts` of its own.
    has_hosts: bool,
    pub(crate) process: Option<Process>,
    _claims: Vec<UdpSocket>,
}

impl Machine {
    pub(crate) fn new(index: usize, program: &Path, sandbox: Option<Sandbox>) -> Result<Self> {
        let machine = Self::on_host_disk(index, program, sandbox)?;
        sandbox.map(|sandbox| sandbox.mount_disk(&machine.name)).transpose()?;
        Ok(machine)
    }

    /// Returns a machine whose syncs take real time, and whose disk can't be filled.
    pub(crate) fn on_host_disk(
        index: usize,
        program: &Path,
        sandbox: Option<Sandbox>,
    ) -> Result<Self> {
        let name = format!("node{index}");
        fs::create_dir(&name)?;
        let mut claims = Vec::new();
        let mut port = |first: u16| match sandbox {
            Some(_) => anyhow::Ok(first + u16::try_from(index)?),
            None => claim_port(&mut claims),
        };
        Ok(Self {
            name,
            program: program.to_owned(),
            role: "run".to_owned(),
            variables: vec![("AETHER_SYSTEM_CONFIG", "")],
            account: None,
            faketime: None,
            port: port(4100)?,
            api: Api { port: port(7100)?, listener_port: port(8100)?, timeout: http::TIMEOUT },
            peer: String::new(),
            has_hosts: false,
            process: None,
            _claims: claims,
        })
    }

    pub(crate) fn data(&self) -> String {
        format!("{}/data", self.name)
    }

    pub(crate) fn file(&self, extension: &str) -> String {
        format!("{}.{extension}", self.name)
    }

    pub(crate) fn address(&self) -> String {
        format!("/ip4/127.0.0.1/tcp/{}", self.port)
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint { port: self.port, pid: self.process.as_ref().map(Process::id) }
    }

    /// Makes a name lead to an address for this node alone. That needs a sandbox.
    pub(crate) fn set_host(&mut self, name: &str, address: Ipv4Addr) -> Result<()> {
        self.has_hosts = true;
        Ok(fs::write(self.file("hosts"), format!("127.0.0.1 localhost\n{address} {name}\n"))?)
    }

    /// Adds the node's environment and options to a command that runs the program.
    fn aether(&self, mut command: Command) -> Result<Command> {
        command.env_clear().env("HOME", env::current_dir()?);
        command.args(["--data", &self.data(), "--config", &self.file("toml")]).stdin(Stdio::null());
        command.envs(self.variables.iter().copied());
        if let Some(account) = &self.account {
            account.apply(&mut command);
        }
        Ok(command)
    }

    /// Runs a command of the program, and interrupts it after `limit`.
    pub(crate) fn command(&self, line: &str, limit: Duration) -> Result<Reply> {
        let mut command = self.aether(Command::new(&self.program))?;
        let output = tempfile::tempfile()?;
        let errors = tempfile::tempfile()?;
        command.stdout(output.try_clone()?).stderr(errors.try_clone()?);
        let mut child = command.args(line.split_whitespace()).spawn()?;
        clock::wait(limit, || !matches!(child.try_wait(), Ok(None)));
        child.kill()?;
        let status = child.wait()?.code();
        let read = |mut file: File| {
            file.rewind()?;
            io::read_to_string(file).map(|text| text.trim().to_owned())
        };
        Ok(Reply { status, output: read(output)?, errors: read(errors)? })
    }

    /// Runs a command that must succeed.
    pub(crate) fn must(&self, line: &str) -> Result<Reply> {
        let reply = self.command(line, PATIENCE)?;
        ensure!(reply.is_ok(), "`{line:.80}` failed at {}: {}", self.name, reply.text());
        Ok(reply)
    }

    /// Runs a command that must succeed, and returns its JSON.
    pub(crate) fn ask(&self, line: &str) -> Result<serde_json::Value> {
        Ok(serde_json::from_str(&self.must(&format!("{line} -o json"))?.output)?)
    }

    pub(crate) fn spawn(&mut self) -> Result<()> {
        let mut command = self.aether(match self.has_hosts {
            true => sandbox::with_hosts(&self.file("hosts"), &self.program),
            false => Command::new(&self.program),
        })?;
        command.args(self.role.split_whitespace());
        command.envs(env::var_os(LOG_FILTER).map(|filter| (LOG_FILTER, filter)));
        if let Some(library) = &self.faketime {
            command.envs([
                ("LD_PRELOAD", library.as_str()),
                ("FAKETIME_TIMESTAMP_FILE", &self.file("clock")),
                ("FAKETIME_CACHE_DURATION", "1"),
                ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
                ("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
                ("NO_FAKE_STAT", "1"),
            ]);
        }
        let process = Process::spawn(&mut command, self.file("log"));
        self.process = Some(process.context("can't start the node")?);
        Ok(())
    }

    /// Whether the present process has published its API and answers there. Learns its peer id.
    fn has_started(&mut self) -> bool {
        let file = self.process.as_ref().and_then(|process| process.api_file(self.data()));
        let Some(peer) = file.as_ref().and_then(|file| file["peer"].as_str()) else { return false };
        peer.clone_into(&mut self.peer);
        self.api.get("/v1/groups").is_ok()
    }

    /// Waits until a new process answers or has ended, and returns whether it runs.
    pub(crate) fn comes_up(&mut self) -> Result<bool> {
        let is_decided = clock::wait(PATIENCE, || !self.is_running() || self.has_started());
        ensure!(is_decided, "{} neither starts nor ends", self.name);
        Ok(self.is_running())
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::is_running)
    }

    pub(crate) fn signal(&mut self, name: &str) -> Result<()> {
        if let (true, Some(process)) = (self.is_running(), &self.process) {
            process.signal(name)?;
        }
        Ok(())
    }

    /// Ends the node by a signal, and returns whether it has stopped cleanly.
    pub(crate) fn end(&mut self, signal: &str) -> Result<bool> {
        self.signal(signal)?;
        self.signal("CONT")?;
        ensure!(clock::wait(PATIENCE, || !self.is_running()), "{} ignores SIG{signal}", self.name);
        let status = self.process.take().map(Process::wait).transpose()?;
        Ok(status.is_some_and(|status| status.success()))
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    /// Attaches strace, which tampers with the node's system calls until it ends.
    pub(crate) fn trace(&self, options: &str) -> Result<Process> {
        let pid = self.endpoint().pid.context("the node to trace isn't running")?;
        fs::write(self.file("strace"), "")?;
        let mut strace = Command::new("strace");
        strace.args(["-f", "-p", &pid.to_string()]).args(options.split_whitespace());
        let strace = Process::spawn(&mut strace, self.file("strace"))?;
        clock::until(|| contains(&self.read("strace"), "attached"))?;
        Ok(strace)
    }

    /// Returns one of the files beside the disk, which is empty if it is missing.
    pub(crate) fn read(&self, extension: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.file(extension)).unwrap_or_default()).into_owned()
    }

    /// Returns the error with which the node has ended, or else the end of its log.
    pub(crate) fn last_words(&self) -> String {
        let log = self.read("log");
        let lines: Vec<&str> = log.lines().collect();
        let last = &lines[lines.len().saturating_sub(6)..];
        last[last.iter().rposition(|line| line.starts_with("error")).unwrap_or(0)..].join(" ")
    }

    /// Sets the clock so many seconds ahead. The node notices within two seconds.
    pub(crate) fn set_clock(&self, seconds: i64) -> Result<()> {
        fs::write("clock", format!("{seconds:+}\n"))?;
        Ok(fs::rename("clock", self.file("clock"))?)
    }

    /// Copies the data folder while the process stands still, like a snapshot of its machine.
    pub(crate) fn copy_folder(&mut self) -> Result<()> {
        tool("rm", &["-rf", &self.file("copy")])?;
        self.signal("STOP")?;
        // A thread may still be in a system call.
        thread::sleep(Duration::from_millis(100));
        tool("cp", &["-a", &self.data(), &self.file("copy")])?;
        self.signal("CONT")
    }

    pub(crate) fn put_copy_back(&self) -> Result<()> {
        fs::remove_dir_all(self.data())?;
        tool("mv", &[&self.file("copy"), &self.data()]).map(drop)
    }

    /// Copies the data off a disk that ends with the seed, as far as it can.
    pub(crate) fn keep_data(&self) {
        let _ = tool("cp", &["-a", "--sparse=always", &self.data(), &self.file("data")]);
    }

    /// Deletes all data but the key.
    pub(crate) fn wipe(&self) -> Result<()> {
        for entry in fs::read_dir(self.data())? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else if !path.ends_with(KEY) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Flips a bit in the store, and says which. Large files and their latest bytes are favoured.
    pub(crate) fn flip_bit(&self, dice: &mut Dice) -> Result<String> {
        let mut files = Vec::new();
        written_files(&Path::new(&self.data()).join("store"), &mut files)?;
        if files.is_empty() {
            return Ok("none, since the store is empty".to_owned());
        }
        files.sort_by(|one, other| other.cmp(one));
        let among = dice.pick(&[2, 2, 3, usize::MAX]).min(files.len());
        let (length, path) = &files[dice.below(among)];
        let within = dice.pick(&[64, usize::MAX]).min(*length);
        let offset = (length - 1 - dice.below(within)) as u64;
        flip(path, offset, dice.below(8))?;
        Ok(format!("byte {offset} of {length} in {}", path.display()))
    }
}

/// Fails unless a program's output has these words.
pub(crate) fn contains(text: &str, words: &str) -> Result<()> {
    ensure!(text.contains(words), "expected {words:?} in: {text}");
    Ok(())
}

pub(crate) fn flip(path: &Path, offset: u64, bit: usize) -> io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.seek(SeekFrom::Start(offset))?;
    file.read_exact(&mut byte)?;
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(&[byte[0] ^ (1 << bit)])
}

/// Collects the files in a folder, with their lengths before the zeros that are allocated ahead.
fn written_files(path: &Path, files: &mut Vec<(usize, PathBuf)>) -> Result<()> {
    const EMPTY_PAGE: [u8; 4096] = [0; 4096];
    if path.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| written_files(&entry?.path(), files))?;
    } else if path.is_file() {
        let bytes = fs::read(path)?;
        let mut written = bytes.as_slice();
        while let Some(rest) = written.strip_suffix(&EMPTY_PAGE).or(written.strip_suffix(&[0])) {
            written = rest;
        }
        files.extend((!written.is_empty()).then(|| (written.len(), path.to_owned())));
    }
    Ok(())
}
