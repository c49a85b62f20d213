//! Process groups on Windows, which are job objects.

#[path = "windows/system.rs"]
mod system;

use std::{fs::File, io, path::Path, process::ExitStatus, time::Duration};

use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};
use windows_sys::Win32::{
    Foundation::STATUS_CONTROL_C_EXIT,
    System::Threading::{CREATE_NEW_PROCESS_GROUP, CREATE_NO_WINDOW, CREATE_SUSPENDED},
};

use self::system::Job;
use crate::POLL;

/// What may be left out at the end of a program's name, in the order of the search.
pub(super) const EXTENSIONS: &[&str] = &[".exe", ".com", ".bat", ".cmd"];

/// A program and its descendants, isolated from the console's Ctrl-C. All are killed when this is
/// dropped or this process dies, unless they were [detached](Self::detach).
#[derive(Debug)]
pub struct ProcessGroup {
    /// The program that was started.
    pub leader: Child,
    /// The system closes the job however this process exits, and then kills what is in it.
    job: Job,
    is_detached: bool,
}

fn has_console() -> bool {
    File::options().write(true).open("CONOUT$").is_ok()
}

impl ProcessGroup {
    /// Starts a program as the leader of a new group.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let job = Job::new()?;
        job.set_kill_on_close(true)?;
        // The child of a program without a console, such as a service, would open one.
        let window = if has_console() { 0 } else { CREATE_NO_WINDOW };
        // While it is suspended, the program can't start others outside the job.
        command.creation_flags(CREATE_SUSPENDED | CREATE_NEW_PROCESS_GROUP | window);
        let mut leader = command.spawn()?;
        if let Err(error) = job.add(&leader).and_then(|()| system::set_paused(&leader, false)) {
            let _ = leader.start_kill();
            return Err(error);
        }
        Ok(Self { leader, job, is_detached: false })
    }

    /// Sends Ctrl-Break to all processes, and kills those that are left after `patience`. Without a
    /// console or a leader, there is no way to send it, and they are killed at once.
    pub async fn stop(&mut self, patience: Duration) {
        if self.is_detached {
            return;
        }
        let is_running = matches!(self.leader.try_wait(), Ok(None));
        let is_asked = is_running && has_console() && system::send_break(&self.leader).is_ok();
        if !is_asked || timeout(patience, self.emptied()).await.is_err() {
            let _ = self.job.kill();
            let _ = timeout(patience, self.emptied()).await;
        }
    }

    async fn emptied(&mut self) {
        let _ = self.leader.wait().await;
        while self.job.processes().is_ok_and(|count| count > 0) {
            sleep(POLL).await;
        }
    }

    /// Suspends or resumes the leader. Its descendants keep running.
    pub fn set_paused(&self, is_paused: bool) -> io::Result<()> {
        // Windows counts suspensions, and one call must undo any number of them.
        system::set_paused(&self.leader, false)?;
        if is_paused { system::set_paused(&self.leader, true) } else { Ok(()) }
    }

    /// Leaves the remaining processes running once this is dropped.
    pub const fn detach(&mut self) {
        self.is_detached = true;
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if self.is_detached {
            let _ = self.job.set_kill_on_close(false);
        }
    }
}

/// Starts a program that outlives this one, and that Ctrl-C doesn't reach.
pub fn spawn_detached(command: &mut Command) -> io::Result<Child> {
    // Otherwise the program would hold this one's output open, and its reader would wait for ever.
    system::stop_inheriting_standard_handles();
    // It gets a console without a window, which its own children share.
    command.creation_flags(CREATE_NO_WINDOW).spawn()
}

/// Whether Ctrl-Break or a closed console ended the program.
pub fn was_terminated(status: ExitStatus) -> bool {
    status.code() == Some(STATUS_CONTROL_C_EXIT)
}

pub(super) fn check_executable(path: &Path) -> io::Result<()> {
    // The aliases of programs from the Microsoft Store are links that can't be followed.
    match path.symlink_metadata()?.is_dir() {
        true => Err(io::ErrorKind::IsADirectory.into()),
        false => Ok(()),
    }
}
