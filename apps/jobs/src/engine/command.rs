//! Runs a shell command on a file, and reads what it prints.

use std::{
    env,
    fs::{self, File},
    io::{self, Read},
    path::Path,
    process::{ExitStatus, Stdio},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use aether_process::{ProcessGroup, check_program};
use tokio::{
    io::AsyncReadExt as _,
    process::{ChildStderr, ChildStdout, Command},
    runtime::{Builder, Runtime},
    time::timeout,
};

use super::{
    CancellationToken, Emit, Engine, MAX_STDERR_BYTES, Report, Result, SourceFile, Task, cancelled,
    check_cancel, excerpt, lines::LineReader, scratch::ScratchFile,
};
use crate::program::{TaskError, query::NODE_VARIABLE};

/// The variables that hold the name of a map's file, in Hadoop 2 and in Hadoop 1.
pub(super) const FILE_VARIABLES: [&str; 2] = ["mapreduce_map_input_file", "map_input_file"];
/// The maximum number of counters that a task's commands add.
const MAX_COUNTERS: usize = 20;
/// The ends of bash's messages about a program that it can't start.
const NOT_FOUND: [&str; 3] = [" not found", "No such file or directory", "Permission denied"];
/// How long killed processes may take to end and to close stderr.
const GRACE: Duration = Duration::from_secs(1);

/// Held while a command starts. A child that is being started holds copies of all open files, and
/// a script can't be executed while anybody has it open for writing.
static STARTING: Mutex<()> = Mutex::new(());

/// One run of a command.
pub(super) struct Invocation<'a> {
    /// `map`, `combine` or `reduce`.
    pub(super) role: &'a str,
    pub(super) command: &'a str,
    /// A regular file, since some programs read their input twice, and lose rows from a pipe.
    pub(super) stdin: ScratchFile,
    /// The name of the input file, if the command is started for each.
    pub(super) file: Option<&'a str>,
}

impl Engine {
    /// Runs a command until it has exited and its stdout is closed. Kills what it leaves running.
    pub(super) fn run_command(
        &self,
        task: &Task,
        invocation: &Invocation,
        report: &mut Report,
        emit: Emit,
    ) -> Result<()> {
        check_cancel(task.cancel)?;
        let folder = self.scratch_folder()?;
        for file in task.files {
            install(file, folder.path()).map_err(|error| TaskError::from(error).at(&file.name))?;
        }
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let mut group = runtime.block_on(async { self.spawn(task, invocation, folder.path()) })?;
        let stdout = group.leader.stdout.take().expect("stdout is piped");
        let pipe = group.leader.stderr.take().expect("stderr is piped");
        let stderr = Stderr { pipe, line: Vec::new(), report };
        let mut watch = Watch { runtime: &runtime, cancel: task.cancel, stderr };
        let status = copy_lines(Stdout { pipe: stdout, watch: &mut watch }, emit)
            .and_then(|()| watch.wait_for(group.leader.wait()));
        runtime.block_on(async {
            drop(group);
            let _ = timeout(GRACE, watch.stderr.drain()).await;
        });
        check_status(status?, invocation, &task.program.ok_statuses, &report.stderr)
    }

    fn spawn(&self, task: &Task, invocation: &Invocation, folder: &Path) -> Result<ProcessGroup> {
        let shell = ["bash", "-o", "pipefail", "-c", invocation.command];
        let words: Vec<&str> = self.wrapper.iter().map(String::as_str).chain(shell).collect();
        let setting = if self.wrapper.is_empty() { "" } else { ", this node's jobs.wrapper" };
        let failed = |error| format!("can't run {}{setting}: {error}", words[0]);
        // The job isn't at fault, so another node may try.
        check_program(words[0].as_ref()).map_err(|error| TaskError::new(failed(error)))?;
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(folder);
        command.env_clear().env("LC_ALL", "C").env("TMPDIR", folder);
        command.envs(env::var_os("PATH").map(|path| ("PATH", path)));
        command.envs(task.node.map(|name| (NODE_VARIABLE, name)));
        if let Some(name) = invocation.file {
            command.envs(FILE_VARIABLES.map(|variable| (variable, name)));
        }
        command.stdin(File::open(&invocation.stdin.path)?);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let _starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
        ProcessGroup::spawn(&mut command).map_err(|error| TaskError::new(failed(error)))
    }
}

/// Copies a file into a command's folder, where the command may execute or change it.
fn install(file: &SourceFile, folder: &Path) -> io::Result<()> {
    let name = Path::new(&file.name).file_name().ok_or(io::ErrorKind::InvalidFilename)?;
    let mut options = fs::OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o755);
    let mut copy = options.write(true).create_new(true).open(folder.join(name))?;
    io::copy(&mut File::open(&file.path)?, &mut copy).map(drop)
}

fn copy_lines(from: impl Read, emit: Emit) -> Result<()> {
    let mut lines = LineReader::new(from);
    while lines.advance()? {
        emit(lines.line())?;
    }
    Ok(())
}

fn check_status(
    status: ExitStatus,
    invocation: &Invocation,
    accepted: &[u8],
    stderr: &str,
) -> Result<()> {
    let command = format!("{} command {}", invocation.role, excerpt(invocation.command.as_bytes()));
    let Some(code) = status.code() else {
        return Err(TaskError::new(format!("{command} was killed ({status})")));
    };
    let failed = format!("{command} exited with status {code}");
    // In `missing | grep x`, the status is grep's.
    let is_missing =
        |line: &str| line.starts_with("bash: ") && NOT_FOUND.iter().any(|end| line.ends_with(end));
    let advice = match code {
        0 => return Ok(()),
        _ if matches!(code, 126 | 127) || stderr.lines().any(is_missing) => {
            return Err(TaskError::permanent(format!(
                "{failed}: file or program not found, or not usable: install it on the worker, \
                 or send it by --with and call it as ./NAME"
            )));
        }
        _ if accepted.iter().any(|accepted| i32::from(*accepted) == code) => return Ok(()),
        1 if invocation.command.contains("grep") => {
            ": if grep just found nothing, pass --ok-status 1"
        }
        141 => ": if a program such as head closes a pipe on purpose, pass --ok-status 141",
        _ => "",
    };
    Err(TaskError::new(format!("{failed}{advice}")))
}

/// What must go on while a task waits for its command.
struct Watch<'a> {
    runtime: &'a Runtime,
    cancel: &'a CancellationToken,
    stderr: Stderr<'a>,
}

impl Watch<'_> {
    fn wait_for<T>(&mut self, event: impl Future<Output = io::Result<T>>) -> Result<T> {
        let reading = async {
            self.stderr.drain().await;
            std::future::pending().await
        };
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => Err(cancelled()),
                outcome = event => Ok(outcome?),
                never = reading => never,
            }
        })
    }
}

struct Stdout<'a, 'b> {
    pipe: ChildStdout,
    watch: &'a mut Watch<'b>,
}

impl Read for Stdout<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.watch.wait_for(self.pipe.read(buffer)).map_err(io::Error::other)
    }
}

struct Stderr<'a> {
    pipe: ChildStderr,
    line: Vec<u8>,
    report: &'a mut Report,
}

impl Stderr<'_> {
    /// Reads to the end. Nothing is lost if this is dropped earlier.
    async fn drain(&mut self) {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = self.pipe.read(&mut buffer).await {
            for part in buffer[..count].split_inclusive(|byte| *byte == b'\n') {
                self.line.extend_from_slice(part);
                if part.ends_with(b"\n") || self.line.len() > MAX_STDERR_BYTES {
                    self.end_line();
                }
            }
        }
        self.end_line();
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&self.line);
        // Only the names of commands' counters have a colon.
        let has_room = |name: &String| {
            let others =
                self.report.counters.keys().filter(|other| other.contains(':') && *other != name);
            others.count() < MAX_COUNTERS
        };
        match parse_counter(&line).filter(|(name, _)| has_room(name)) {
            Some((name, amount)) => self.report.count(&name, amount),
            None => self.report.log(&line),
        }
        self.line.clear();
    }
}

/// Parses Hadoop streaming's `reporter:counter:GROUP,NAME,AMOUNT`.
pub(super) fn parse_counter(line: &str) -> Option<(String, u64)> {
    let (name, amount) = line.strip_prefix("reporter:counter:")?.rsplit_once(',')?;
    let (group, name) = name.split_once(',')?;
    let name = format!("{group}: {name}");
    (name.len() <= 64 && !name.contains(char::is_control))
        .then_some((name, amount.trim().parse().ok()?))
}
