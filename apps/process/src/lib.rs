//! Child processes that don't outlive their parent.
//!
//! A non-interactive program runs in its own [`ProcessGroup`]. An interactive one, such as an
//! editor or a signer, must stay in the terminal's process group, and is spawned as a plain child.
//!
//! ```
//! use aether_process::ProcessGroup;
//! use tokio::process::Command;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> std::io::Result<()> {
//!     let (shell, flag) = if cfg!(windows) { ("cmd", "/C") } else { ("sh", "-c") };
//!     let mut group = ProcessGroup::spawn(Command::new(shell).args([flag, "exit 3"]))?;
//!     assert_eq!(group.leader.wait().await?.code(), Some(3));
//!     // Dropping the group ends every process that the shell has left behind.
//!     drop(group);
//!     Ok(())
//! }
//! ```

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod group;
#[cfg(test)]
mod tests;

use std::{
    env,
    ffi::OsStr,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::{
    process::{Child, Command},
    time::sleep,
};

pub use self::group::{ProcessGroup, spawn_detached, was_terminated};

/// How often a stopping group is checked for remaining processes.
const POLL: Duration = Duration::from_millis(20);
/// How long a program's output is still read after it has exited.
const DRAIN: Duration = Duration::from_secs(1);

/// Runs `reading` until it ends, or until shortly after the child has exited: a process that the
/// child left in the background may hold its pipes open forever.
pub async fn read_until_exit<F: Future>(child: &mut Child, reading: F) -> Option<F::Output> {
    let exited = async {
        let _ = child.wait().await;
        sleep(DRAIN).await;
    };
    tokio::select! {
        biased;
        read = reading => Some(read),
        () = exited => None,
    }
}

/// Checks that a program exists and may be executed, without running it.
pub fn check_program(program: &OsStr) -> io::Result<()> {
    find_program(program).map(drop)
}

/// Returns a command for a program that a user has named. On Windows, `npm` also finds `npm.cmd`.
pub fn command(program: &OsStr) -> Command {
    match cfg!(windows).then(|| find_program(program)) {
        Some(Ok(path)) => Command::new(path),
        _ => Command::new(program),
    }
}

fn find_program(program: &OsStr) -> io::Result<PathBuf> {
    let path = Path::new(program);
    if path.file_name() != Some(program) {
        return find_extension(path);
    }
    // Without PATH, the system searches its default folders.
    let Some(folders) = env::var_os("PATH") else { return Ok(path.to_owned()) };
    let found = env::split_paths(&folders).find_map(|dir| find_extension(&dir.join(path)).ok());
    let advice = "program not found in PATH: check its name, or give its path";
    found.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, advice))
}

fn find_extension(path: &Path) -> io::Result<PathBuf> {
    let mut extended = group::EXTENSIONS.iter().map(|extension| {
        let mut name = path.as_os_str().to_owned();
        name.push(extension);
        PathBuf::from(name)
    });
    match extended.find(|file| group::check_executable(file).is_ok()) {
        Some(file) => Ok(file),
        None => group::check_executable(path).map(|()| path.to_owned()),
    }
}
