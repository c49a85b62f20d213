//! Runs a shell command on a file, and reads what it prints.
//!
//! A missing program fails the job without another attempt.

mod words;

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
use futures::future::select_all;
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
/// The worker's variables that a command gets. Few programs start on Windows without the others.
const INHERITED: &[&str] = match cfg!(windows) {
    true => &["PATH", "PATHEXT", "ComSpec", "SystemDrive", "SystemRoot", "windir"],
    false => &["PATH"],
};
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
        let mut groups = runtime.block_on(async { self.spawn(task, invocation, folder.path()) })?;
        let last = groups.last_mut().expect("a command has a program");
        let stdout = last.leader.stdout.take().expect("stdout is piped");
        let pipes = groups.iter_mut().filter_map(|group| group.leader.stderr.take());
        let stderr = Stderr { pipes: pipes.map(|pipe| (pipe, Vec::new())).collect(), report };
        let mut watch = Watch { runtime: &runtime, cancel: task.cancel, stderr };
        let status = copy_lines(Stdout { pipe: stdout, watch: &mut watch }, emit)
            .and_then(|()| watch.wait_for(last_failure(&mut groups)));
        runtime.block_on(async {
            drop(groups);
            let _ = timeout(GRACE, watch.stderr.drain()).await;
        });
        // On Windows, threads read the pipes, and wait as long as any process holds one open.
        drop(watch);
        runtime.shutdown_background();
        check_status(status?, invocation, &task.program.ok_statuses, &report.stderr)
    }

    /// Starts bash, or on Windows the command's programs, each reading what the one before prints.
    fn spawn(
        &self,
        task: &Task,
        invocation: &Invocation,
        folder: &Path,
    ) -> Result<Vec<ProcessGroup>> {
        let programs = match cfg!(windows) {
            true => words::find_programs(invocation.command, folder)?,
            false => {
                vec![["bash", "-o", "pipefail", "-c", invocation.command].map(Into::into).into()]
            }
        };
        let mut groups = Vec::new();
        let mut stdin = Stdio::from(File::open(&invocation.stdin.path)?);
        for (index, program) in programs.iter().enumerate() {
            let words: Vec<&String> = self.wrapper.iter().chain(program).collect();
            let setting = if self.wrapper.is_empty() { "" } else { ", this node's jobs.wrapper" };
            // The job isn't at fault, so another node may try.
            let failed =
                |error| TaskError::new(format!("can't run {}{setting}: {error}", words[0]));
            check_program(words[0].as_ref()).map_err(failed)?;
            let mut command = aether_process::command(words[0].as_ref());
            command.args(&words[1..]).current_dir(folder);
            set_environment(&mut command, task, invocation, folder);
            let (next_stdin, stdout) = match index + 1 == programs.len() {
                true => (Stdio::null(), Stdio::piped()),
                false => io::pipe().map(|(reader, writer)| (reader.into(), writer.into()))?,
            };
            command.stdin(stdin).stdout(stdout).stderr(Stdio::piped());
            stdin = next_stdin;
            let _starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
            groups.push(ProcessGroup::spawn(&mut command).map_err(failed)?);
        }
        Ok(groups)
    }
}

fn set_environment(command: &mut Command, task: &Task, invocation: &Invocation, folder: &Path) {
    command.env_clear().env("LC_ALL", "C").env("TMPDIR", folder);
    command.envs(INHERITED.iter().filter_map(|name| Some((name, env::var_os(name)?))));
    if cfg!(windows) {
        // Elsewhere, `LC_ALL=C` has Python read and write UTF-8.
        command.env("TEMP", folder).env("TMP", folder).env("PYTHONUTF8", "1");
    }
    command.envs(task.node.map(|name| (NODE_VARIABLE, name)));
    if let Some(name) = invocation.file {
        command.envs(FILE_VARIABLES.map(|variable| (variable, name)));
    }
}

/// Waits for all programs, and returns the status of the last that failed, as `pipefail` does.
async fn last_failure(groups: &mut [ProcessGroup]) -> io::Result<ExitStatus> {
    let mut outcome = ExitStatus::default();
    for group in groups {
        let status = group.leader.wait().await?;
        if !status.success() {
            outcome = status;
        }
    }
    Ok(outcome)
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
        let line = lines.line();
        // Otherwise a worker on Windows would give other keys than one on Linux.
        emit(line.strip_suffix(b"\r").filter(|_| cfg!(windows)).unwrap_or(line))?;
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
    /// Each program's pipe until it is closed, and its incomplete line.
    pipes: Vec<(ChildStderr, Vec<u8>)>,
    report: &'a mut Report,
}

impl Stderr<'_> {
    /// Reads to the end. Nothing is lost if this is dropped earlier.
    async fn drain(&mut self) {
        while !self.pipes.is_empty() {
            let reads = self.pipes.iter_mut().map(|(pipe, _)| Box::pin(read_some(pipe)));
            let (bytes, index, _) = select_all(reads).await;
            let (_, line) = &mut self.pipes[index];
            for part in bytes.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                if part.ends_with(b"\n") || line.len() > MAX_STDERR_BYTES {
                    report_line(self.report, line);
                    line.clear();
                }
            }
            if bytes.is_empty() {
                report_line(self.report, line);
                self.pipes.remove(index);
            }
        }
    }
}

/// Returns the next bytes, or none at the end.
async fn read_some(pipe: &mut ChildStderr) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(4096);
    let _ = pipe.read_buf(&mut bytes).await;
    bytes
}

fn report_line(report: &mut Report, line: &[u8]) {
    let line = String::from_utf8_lossy(line);
    // Only the names of commands' counters have a colon.
    let has_room = |name: &String| {
        let others = report.counters.keys().filter(|other| other.contains(':') && *other != name);
        others.count() < MAX_COUNTERS
    };
    match parse_counter(&line).filter(|(name, _)| has_room(name)) {
        Some((name, amount)) => report.count(&name, amount),
        None => report.log(&line),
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
