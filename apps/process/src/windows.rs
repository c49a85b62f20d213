//! Process groups on Windows, where only the program itself can be ended.

use std::{io, path::Path, process::ExitStatus, time::Duration};

use tokio::{
    process::{Child, Command},
    time::timeout,
};

/// A program that the console's Ctrl-C doesn't reach. It is killed when this is dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct ProcessGroup {
    /// The program that was started.
    pub leader: Child,
}

impl ProcessGroup {
    /// Starts a program as the leader of a new group.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
        let leader = command.creation_flags(CREATE_NEW_PROCESS_GROUP).kill_on_drop(true).spawn()?;
        Ok(Self { leader })
    }

    /// Kills the program, and waits up to `patience` for it to exit.
    pub async fn stop(&mut self, patience: Duration) {
        let _ = timeout(patience, self.leader.kill()).await;
    }

    /// Fails: Windows has no signal that suspends a program.
    pub fn set_paused(&self, _: bool) -> io::Result<()> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "Windows can't suspend a program"))
    }

    /// Does nothing: on Windows, the remaining processes always keep running.
    pub const fn detach(&mut self) {}
}

/// Starts a program that outlives this one, and that Ctrl-C doesn't reach.
pub fn spawn_detached(command: &mut Command) -> io::Result<Child> {
    const DETACHED_PROCESS: u32 = 0x8;
    command.creation_flags(DETACHED_PROCESS).spawn()
}

/// Whether SIGTERM ended a program. Windows has no such signal.
pub const fn was_terminated(_: ExitStatus) -> bool {
    false
}

pub(super) fn check_executable(path: &Path) -> io::Result<()> {
    let mut with_extension = path.as_os_str().to_owned();
    with_extension.push(".exe");
    Path::new(&with_extension).metadata().or_else(|_| path.metadata()).map(drop)
}
