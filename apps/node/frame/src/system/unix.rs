//! Signals, the shell, users and their folders, on Linux and macOS.

use std::{
    env,
    ffi::OsString,
    fs,
    io::{self, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::{
            fs::{MetadataExt as _, lchown},
            net::{SocketAddr, UnixDatagram},
            process::CommandExt as _,
        },
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{OFlags, fcntl_setfl},
    io::{FdFlags, fcntl_setfd},
    process::{Resource, Rlimit, getrlimit, setrlimit},
};
use tokio::{
    process::Command,
    signal::unix::{Signal, SignalKind, signal},
};

/// The default editor.
pub const EDITOR: &str = "vi";

/// The open-file limit that macOS actually grants, although it reports an infinite hard limit.
const OPEN_MAX: u64 = 10_240;

/// A signal that was caught.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caught {
    /// SIGINT, as from Ctrl-C.
    Interrupt,
    /// SIGTERM, as from a supervisor.
    Terminate,
    /// SIGHUP: the terminal was closed, or a server is asked to reload.
    Hangup,
}

/// The signals that a long-running command handles itself.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
}

impl Signals {
    /// Catches the signals that stop a command. An ignored SIGHUP, as under `nohup`, stays ignored,
    /// also for the command's children.
    pub fn catch() -> io::Result<Self> {
        Self::install(!is_hangup_ignored())
    }

    /// Catches SIGHUP even if it is ignored, for a server that reloads on SIGHUP.
    pub fn catch_for_server() -> io::Result<Self> {
        Self::install(true)
    }

    fn install(with_hangup: bool) -> io::Result<Self> {
        // A write beyond `ulimit -f` then fails, instead of killing the process.
        drop(signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?);
        let interrupt = catch_interrupt()?;
        let terminate = signal(SignalKind::terminate())?;
        let hangup = with_hangup.then(|| signal(SignalKind::hangup())).transpose()?;
        Ok(Self { interrupt, terminate, hangup })
    }

    pub async fn next(&mut self) -> Caught {
        tokio::select! {
            _ = self.interrupt.recv() => Caught::Interrupt,
            _ = self.terminate.recv() => Caught::Terminate,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Caught::Hangup,
        }
    }
}

/// Whether SIGHUP is ignored. Querying the kernel needs unsafe code, so this spawns a child, which
/// inherits the ignored signal, and has it send SIGHUP to itself.
fn is_hangup_ignored() -> bool {
    let child = std::process::Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).output();
    child.is_ok_and(|child| child.status.success())
}

/// Sends a state such as `READY=1` to systemd, if `NOTIFY_SOCKET` is set (sd_notify(3)).
pub fn notify_supervisor(state: &str) {
    let Ok(path) = env::var("NOTIFY_SOCKET") else { return };
    let send = || {
        let address = match path.strip_prefix('@') {
            #[cfg(target_os = "linux")]
            Some(name) => {
                use std::os::linux::net::SocketAddrExt as _;
                SocketAddr::from_abstract_name(name)?
            }
            _ => SocketAddr::from_pathname(&path)?,
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(std::time::Duration::from_secs(1)))?;
        socket.send_to_addr(state.as_bytes(), &address)
    };
    if let Err(error) = send() {
        tracing::warn!(%error, path, "can't send {state} to NOTIFY_SOCKET");
    }
}

/// Whether stderr leads to systemd's journal. Children inherit `JOURNAL_STREAM`, so it is compared
/// with the stream's device and inode (systemd.exec(5)).
pub fn is_stderr_journal() -> bool {
    let own =
        rustix::fs::fstat(io::stderr()).map(|stat| format!("{}:{}", stat.st_dev, stat.st_ino));
    env::var("JOURNAL_STREAM").is_ok_and(|stream| own == Ok(stream))
}

/// Prevents Ctrl-C from terminating the program.
pub fn catch_interrupt() -> io::Result<Signal> {
    signal(SignalKind::interrupt())
}

/// Builds a shell command from a user-supplied command line.
pub fn shell(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", line]);
    command
}

/// Like `shell`, with a file as the last argument. The shell doesn't interpret its name.
pub fn shell_on(line: &str, file: &Path) -> Command {
    let mut command = shell(&format!("{line} \"$@\""));
    command.arg(line).arg(file);
    command
}

pub fn config_home() -> Option<PathBuf> {
    xdg("XDG_CONFIG_HOME", ".config")
}

pub fn data_home() -> Option<PathBuf> {
    xdg("XDG_DATA_HOME", ".local/share")
}

/// Resolves a base directory, ignoring relative paths (XDG Base Directory Specification 0.8).
fn xdg(variable: &str, below_home: &str) -> Option<PathBuf> {
    let set = env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    set.or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(below_home)))
        .filter(|path| path.is_absolute())
}

/// Raises the open-file limit, whose default is low. Connections, tables and blobs all need
/// descriptors, and the store stops if it can't write a table.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let set = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    if let Err(error) = set(limit.maximum).or_else(|_| set(limit.current.max(Some(OPEN_MAX)))) {
        tracing::debug!(%error, "failed to raise the open-file limit");
    }
}

/// Recursively changes the owner of a file or folder to that of `like`.
pub fn give(path: &Path, like: &fs::Metadata) -> io::Result<()> {
    let own = fs::symlink_metadata(path)?;
    if (own.uid(), own.gid()) == (like.uid(), like.gid()) {
        return Ok(());
    }
    if own.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path(), like))?;
    }
    lchown(path, Some(like.uid()), Some(like.gid()))
}

/// Replaces this process by a new run of the program, which can read each text from a pipe.
/// `arguments` gets the pipes' file names, and returns the whole command line.
pub fn restart_with_pipes(
    texts: &[&str],
    arguments: impl FnOnce(&[String]) -> Vec<OsString>,
) -> io::Result<()> {
    let mut pipes = Vec::new();
    let mut names = Vec::new();
    for text in texts {
        let (reader, mut writer) = io::pipe()?;
        // Nobody reads yet, so a text that doesn't fit must fail.
        fcntl_setfl(&writer, OFlags::NONBLOCK)?;
        writer.write_all(text.as_bytes())?;
        fcntl_setfd(&reader, FdFlags::empty())?;
        let name = format!("/dev/fd/{}", reader.as_raw_fd());
        fs::File::open(&name)?;
        names.push(name);
        pipes.push(reader);
    }
    let arguments = arguments(&names);
    let mut program = std::process::Command::new(env::current_exe()?);
    Err(program.arg0(&arguments[0]).args(&arguments[1..]).exec())
}
