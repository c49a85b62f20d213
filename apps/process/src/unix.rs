//! Process groups on Linux and macOS.

use std::{
    io::{self, PipeWriter, Write as _},
    os::unix::process::ExitStatusExt as _,
    path::Path,
    process::{ExitStatus, Stdio},
    sync::Once,
    time::Duration,
};

use rustix::{
    fs::{Access, access},
    process::{Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, waitpgid},
};
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};

use crate::POLL;

/// What may be left out at the end of a program's name.
pub(super) const EXTENSIONS: &[&str] = &[];

/// A shell script that reads a process group id from stdin, and kills that group if stdin closes
/// before a second line arrives.
const WATCHDOG: &str = r#"trap '' HUP INT QUIT TERM; read id && ! read over && kill -9 "-$id""#;

/// A program and its descendants, isolated from the terminal's Ctrl-C. All are killed when this is
/// dropped or this process dies, unless they were [detached](Self::detach).
#[derive(Debug)]
pub struct ProcessGroup {
    /// The program that was started.
    pub leader: Child,
    /// The group's id; `None` once the group is stopped or detached.
    id: Option<Pid>,
    /// The watchdog shell's stdin. The kernel closes this pipe however this process exits.
    watchdog: Option<PipeWriter>,
}

fn spawn_watchdog() -> io::Result<Option<PipeWriter>> {
    static WARNING: Once = Once::new();
    let (reader, writer) = io::pipe()?;
    // The watchdog is a shell rather than a copy of this program, which `killall -9` would kill
    // too.
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", WATCHDOG]).env_clear().process_group(0);
    match shell.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null()).spawn() {
        Ok(_) => Ok(Some(writer)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let warning =
                "/bin/sh not found: child programs will keep running if this process is killed";
            WARNING.call_once(|| drop(writeln!(io::stderr(), "{warning}")));
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

impl ProcessGroup {
    /// Starts a program as the leader of a new group.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let watchdog = spawn_watchdog()?;
        let leader = command.process_group(0).spawn()?;
        let id = leader.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let mut group = Self { leader, id, watchdog };
        if let (Some(watchdog), Some(id)) = (&mut group.watchdog, id) {
            watchdog.write_all(format!("{}\n", id.as_raw_nonzero()).as_bytes())?;
        }
        Ok(group)
    }

    /// Sends SIGTERM to all processes, and SIGKILL to those that are left after `patience`.
    pub async fn stop(&mut self, patience: Duration) {
        let Some(id) = self.id else { return };
        let _ = kill_process_group(id, Signal::TERM);
        if timeout(patience, self.emptied(id)).await.is_err() {
            let _ = kill_process_group(id, Signal::KILL);
            let _ = timeout(patience, self.emptied(id)).await;
        }
        self.detach();
    }

    async fn emptied(&mut self, id: Pid) {
        let _ = self.leader.wait().await;
        while test_kill_process_group(id).is_ok() {
            // As PID 1 in a container, this process inherits orphans, which stay in the process
            // group until they are reaped.
            if !matches!(waitpgid(id, WaitOptions::NOHANG), Ok(Some(_))) {
                sleep(POLL).await;
            }
        }
    }

    /// Suspends or resumes all processes.
    pub fn set_paused(&self, is_paused: bool) -> io::Result<()> {
        let signal = if is_paused { Signal::STOP } else { Signal::CONT };
        self.id.map_or(Ok(()), |id| Ok(kill_process_group(id, signal)?))
    }

    /// Leaves the remaining processes running.
    pub const fn detach(&mut self) {
        self.id = None;
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let _ = kill_process_group(id, Signal::KILL);
        }
        if let Some(watchdog) = &mut self.watchdog {
            let _ = watchdog.write_all(b"\n");
        }
    }
}

/// Starts a program that outlives this one, and that Ctrl-C doesn't reach.
pub fn spawn_detached(command: &mut Command) -> io::Result<Child> {
    command.process_group(0).spawn()
}

/// Whether SIGTERM ended the program or, if the program is a shell, the command that it ran.
pub fn was_terminated(status: ExitStatus) -> bool {
    let signal = Signal::TERM.as_raw();
    status.signal() == Some(signal) || status.code() == Some(128 + signal)
}

pub(super) fn check_executable(path: &Path) -> io::Result<()> {
    if path.metadata()?.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    Ok(access(path, Access::EXEC_OK)?)
}
