//! Console events, the shell and the user's folders, on Windows.

use std::{
    env, io,
    path::{Path, PathBuf},
};

use tokio::{
    process::Command,
    signal::windows::{self, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown},
};

/// The default editor.
pub const EDITOR: &str = "notepad";

/// A console event that was caught, named after the equivalent Unix signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caught {
    /// Ctrl-C.
    Interrupt,
    /// Ctrl-Break, closing the console, or the system's shutdown.
    Terminate,
    /// A request to reload.
    #[allow(dead_code, reason = "Windows has no such event")]
    Hangup,
}

/// The console events that request a shutdown. After `close` and `shutdown`, Windows waits only a
/// few seconds before it kills the process.
pub struct Signals {
    interrupt: CtrlC,
    terminate: CtrlBreak,
    close: CtrlClose,
    shutdown: CtrlShutdown,
}

impl Signals {
    pub fn catch() -> io::Result<Self> {
        Ok(Self {
            interrupt: catch_interrupt()?,
            terminate: windows::ctrl_break()?,
            close: windows::ctrl_close()?,
            shutdown: windows::ctrl_shutdown()?,
        })
    }

    pub fn catch_for_server() -> io::Result<Self> {
        Self::catch()
    }

    pub async fn next(&mut self) -> Caught {
        tokio::select! {
            _ = self.interrupt.recv() => Caught::Interrupt,
            _ = self.terminate.recv() => Caught::Terminate,
            _ = self.close.recv() => Caught::Terminate,
            _ = self.shutdown.recv() => Caught::Terminate,
        }
    }
}

/// Does nothing, as there is no systemd to tell.
pub const fn notify_supervisor(_state: &str) {}

/// Windows has no journal.
pub const fn is_stderr_journal() -> bool {
    false
}

/// Prevents Ctrl-C from terminating the program.
pub fn catch_interrupt() -> io::Result<CtrlC> {
    windows::ctrl_c()
}

/// Builds a shell command from a user-supplied command line.
pub fn shell(line: &str) -> Command {
    let mut command = Command::new("cmd");
    // With /S, cmd strips the outer quotes and preserves all others.
    command.args(["/D", "/S", "/C"]).raw_arg(format!("\"{line}\""));
    command
}

/// Like `shell`, with a file as the last argument. The shell doesn't interpret its name.
pub fn shell_on(line: &str, file: &Path) -> Command {
    let mut command = shell(&format!("{line} \"%FILE_TO_EDIT%\""));
    command.env("FILE_TO_EDIT", file);
    command
}

pub fn config_home() -> Option<PathBuf> {
    env::var_os("APPDATA").map(PathBuf::from)
}

/// Returns the local folder, not the roaming one: two machines must not share a node's key.
pub fn data_home() -> Option<PathBuf> {
    env::var_os("LOCALAPPDATA").map(PathBuf::from)
}

/// Does nothing, since Windows shows a command line only to its user and to administrators.
pub fn restart_with_pipes(
    _texts: &[&str],
    _arguments: impl FnOnce(&[String]) -> Vec<std::ffi::OsString>,
) -> io::Result<()> {
    Ok(())
}
