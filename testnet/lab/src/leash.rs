//! Ties the lifetime of a node's process to the lab's.
//!
//! A lab killed with SIGKILL can't stop its nodes, but the kernel can: a process may request a
//! signal on its parent's death (Linux, `PR_SET_PDEATHSIG`), and the setting survives `exec`. So
//! the lab spawns itself with [`COMMAND`] as the first argument; that process requests the signal
//! and then executes the node under the same pid. On other systems, nodes are stopped only if the
//! lab exits normally.

use std::{
    convert::Infallible,
    ffi::OsString,
    io,
    path::Path,
    process::{self, Command},
};

use aether_chaos::Process;

/// The first argument that makes the lab executable act as a wrapper for a node.
pub const COMMAND: &str = "leash";

/// Returns a command that runs `program` and kills it if the lab dies. The spawning thread must
/// outlive the child process.
pub fn command(leash: &Path, program: &Path) -> Command {
    let mut command = Command::new(leash);
    command.arg(COMMAND).arg(process::id().to_string()).arg(program);
    command
}

/// Starts a [`command`] that writes to a log. Ctrl-C reaches only the lab, which stops it itself.
pub(crate) fn spawn(command: &mut Command, log: &Path) -> io::Result<Process> {
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(command, 0);
    Process::spawn(command, log)
}

/// Requests the parent-death signal and executes a node, given the arguments after [`COMMAND`].
/// Returns only on error.
pub fn run(mut args: impl Iterator<Item = OsString>) -> io::Result<Infallible> {
    let wrong = || io::Error::new(io::ErrorKind::InvalidInput, "usage: leash PARENT PROGRAM ARGS");
    let parent = args.next().and_then(|id| id.to_str()?.parse().ok()).ok_or_else(wrong)?;
    let program = args.next().ok_or_else(wrong)?;
    tie(parent)?;
    Err(exec(Command::new(program).args(args)))
}

/// Replaces this process by a command. Returns only on error.
#[cfg(unix)]
fn exec(command: &mut Command) -> io::Error {
    std::os::unix::process::CommandExt::exec(command)
}

#[cfg(windows)]
fn exec(_: &mut Command) -> io::Error {
    io::ErrorKind::Unsupported.into()
}

#[cfg(target_os = "linux")]
fn tie(parent: i32) -> io::Result<()> {
    use rustix::process::{Signal, getppid, set_parent_process_death_signal};
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // If the parent died just before the call, the signal will never arrive.
    if getppid().map(|id| id.as_raw_nonzero().get()) != Some(parent) {
        return Err(io::Error::other("the lab is gone"));
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn tie(_parent: i32) -> io::Result<()> {
    Ok(())
}
