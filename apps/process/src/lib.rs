//! Child processes that don't outlive their parent.
//!
//! A non-interactive program runs in its own [`ProcessGroup`]. An interactive one, such as an
//! editor or a signer, must stay in the terminal's process group, and is spawned as a plain child.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod group;

use std::{env, ffi::OsStr, io, path::Path, time::Duration};

use tokio::{process::Child, time::sleep};

pub use self::group::{ProcessGroup, spawn_detached, was_terminated};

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
    let path = Path::new(program);
    if path.file_name() != Some(program) {
        return group::check_executable(path);
    }
    // Without PATH, the system searches its default folders.
    let Some(folders) = env::var_os("PATH") else { return Ok(()) };
    let mut candidates = env::split_paths(&folders).map(|folder| folder.join(path));
    if candidates.any(|candidate| group::check_executable(&candidate).is_ok()) {
        return Ok(());
    }
    let advice = "program not found in PATH: check its name, or give its path";
    Err(io::Error::new(io::ErrorKind::NotFound, advice))
}
