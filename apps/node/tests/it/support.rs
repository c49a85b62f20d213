//! Shared test helpers, which run the real program in its own folder, on free ports.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    path::{Path, PathBuf},
    process::{Child, ChildStdout, Command, ExitStatus, Output, Stdio},
    sync::{Arc, Mutex},
    time::Duration,
};

use aether_node_api::client::{ApiFile, Client};
pub(crate) use aether_wait::{DEADLINE, soon, until};
use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs};
use tempfile::TempDir;

/// How the system says that a file is missing. Windows translates its words.
pub(crate) const NOT_FOUND: &str = if cfg!(windows) { "(os error 2)" } else { "No such file" };

/// Returns a command for the program, with its own home folder and without the user's variables.
pub(crate) fn aether(home: &Path) -> Command {
    isolated(Command::new(env!("CARGO_BIN_EXE_aether")), home)
}

/// Like `aether`, but the program is started by a shell that first runs `setup`.
pub(crate) fn aether_after(setup: &str, home: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{setup}; exec \"$0\" \"$@\""), env!("CARGO_BIN_EXE_aether")]);
    isolated(shell, home)
}

fn isolated(mut command: Command, home: &Path) -> Command {
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        if name.starts_with("AETHER_") || name.starts_with("XDG_") {
            command.env_remove(name);
        }
    }
    // A node that is installed on this machine must stay out of reach.
    command.env("AETHER_SYSTEM_CONFIG", "");
    if cfg!(windows) {
        command.env("USERPROFILE", home).env("APPDATA", home.join(".config"));
        command.env("LOCALAPPDATA", data_home(home));
    }
    command.env("HOME", home).current_dir(home).stdin(Stdio::null());
    command
}

/// Returns a plain HTTP client that needs nothing from this machine, not even root certificates.
pub(crate) fn http() -> reqwest::Client {
    let provider = aws_lc_rs::default_provider().into();
    let tls = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let tls = tls.expect("the versions are the provider's");
    let tls = tls.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let http = reqwest::Client::builder().no_proxy().tls_backend_preconfigured(tls);
    http.build().expect("all of that can be had")
}

/// Runs the program to completion.
pub(crate) fn output(command: &mut Command) -> Output {
    command.output().expect("the program starts")
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("the output is UTF-8")
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("the output is UTF-8")
}

/// Asserts that the program failed with this code and one plain message, and returns the message.
pub(crate) fn failure(output: &Output, code: i32) -> String {
    let message = stderr(output);
    assert_eq!(output.status.code(), Some(code), "{message}");
    assert!(message.lines().any(|line| line.starts_with("error: ")), "{message}");
    assert!(!message.contains("panicked") && !message.contains("backtrace"), "{message}");
    message
}

/// A running program, killed on drop.
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.spawn().expect("the program starts"))
    }

    /// Sends a signal with the `kill` tool, since the standard library only offers SIGKILL.
    /// Windows has only `KILL`.
    pub(crate) fn signal(&self, name: &str) {
        let pid = self.0.id().to_string();
        let sent = if cfg!(windows) {
            assert_eq!(name, "KILL", "Windows has no such signal: skip this test there");
            Command::new("taskkill").args(["/F", "/PID", &pid]).stdout(Stdio::null()).status()
        } else {
            Command::new("kill").args(["-s", name, &pid]).status()
        };
        assert!(sent.expect("kill is there").success());
    }

    /// Waits for the program to exit.
    pub(crate) async fn ended(&mut self) -> ExitStatus {
        soon("the program to end", async {
            loop {
                if let Some(status) = self.0.try_wait().expect("the program is ours") {
                    return status;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await
    }

    /// Returns a line reader for the program's stdout.
    pub(crate) fn lines(&mut self) -> BufReader<ChildStdout> {
        BufReader::new(self.0.stdout.take().expect("the output is piped"))
    }

    pub(crate) fn write(&mut self, text: &str) {
        let input = self.0.stdin.as_mut().expect("the input is piped");
        input.write_all(text.as_bytes()).expect("the program reads");
        input.flush().expect("the program reads");
    }
}

/// Reads one line of a program's output without blocking the runtime.
pub(crate) async fn read_line(
    mut from: BufReader<ChildStdout>,
) -> (String, BufReader<ChildStdout>) {
    let reading = tokio::task::spawn_blocking(move || {
        let mut line = String::new();
        from.read_line(&mut line).expect("the output is UTF-8");
        (line, from)
    });
    soon("a line of output", reading).await.expect("reading does not panic")
}

/// A running node.
pub(crate) struct Node {
    pub(crate) program: Running,
    pub(crate) client: Client,
    pub(crate) home: TempDir,
    log: Arc<Mutex<Vec<String>>>,
}

impl Node {
    /// Starts a node in the named mesh, with additional flags.
    pub(crate) async fn start(mesh: &str, flags: &[&str]) -> Self {
        Self::start_in(tempfile::tempdir().expect("there is room"), mesh, flags).await
    }

    pub(crate) async fn start_in(home: TempDir, mesh: &str, flags: &[&str]) -> Self {
        Self::start_by(aether(home.path()), home, mesh, flags).await
    }

    /// Starts a node with a given command, which may have its own environment.
    pub(crate) async fn start_by(
        command: Command,
        home: TempDir,
        mesh: &str,
        flags: &[&str],
    ) -> Self {
        Self::start_unnamed(command, home, &[&["--mesh", mesh], flags].concat()).await
    }

    /// Like `start_by`, in the mesh that the flags or the home folder choose.
    pub(crate) async fn start_unnamed(mut command: Command, home: TempDir, flags: &[&str]) -> Self {
        command.args(["run", "--preset", "local", "--api", "127.0.0.1:0"]);
        command.args(flags).stderr(Stdio::piped());
        let data = data(home.path());
        // A node that was killed has left its address behind.
        let _ = std::fs::remove_file(ApiFile::path(&data));
        let mut program = Running::start(&mut command);
        let file = soon("the API", async {
            loop {
                if let Ok(Some(file)) = ApiFile::read(&data) {
                    return file;
                }
                if let Some(status) = program.0.try_wait().expect("the program is ours") {
                    let mut log = String::new();
                    let _ = program.0.stderr.take().expect("piped").read_to_string(&mut log);
                    panic!("the node ended with {status}: {log}");
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
        // Drain the rest of the log, so that the node never blocks on a full pipe.
        let lines = BufReader::new(program.0.stderr.take().expect("piped")).lines();
        let log = Arc::<Mutex<Vec<String>>>::default();
        let kept = Arc::clone(&log);
        let keep = move |line| kept.lock().expect("nobody panics with it").push(line);
        std::thread::spawn(move || lines.map_while(Result::ok).for_each(keep));
        let client = file.client().expect("the file names the API");
        Self { program, client, home, log }
    }

    /// Returns the log lines so far that contain `text`.
    pub(crate) fn logged(&self, text: &str) -> Vec<String> {
        let log = self.log.lock().expect("nobody panics with it");
        log.iter().filter(|line| line.contains(text)).cloned().collect()
    }

    /// Waits for a log line that contains `text`, and returns it.
    pub(crate) async fn until_logged(&self, text: &str) -> String {
        until(text, || async { !self.logged(text).is_empty() }).await;
        self.logged(text).remove(0)
    }

    /// Starts two connected nodes, each listing the other as a member.
    pub(crate) async fn pair(mesh: &str) -> (Self, Self) {
        let first = Self::start(mesh, &[]).await;
        let seed = first.client.status().await.expect("it runs").addresses[0].to_string();
        let second = Self::start(mesh, &["--seed", &seed]).await;
        for node in [&first, &second] {
            until("the nodes to know each other", || async {
                let peers = node.client.peers().await.expect("it runs");
                peers.iter().any(|peer| peer.connected && peer.last_seen_seconds.is_some())
            })
            .await;
        }
        (first, second)
    }

    /// Returns a command that targets this node.
    pub(crate) fn aether(&self, arguments: &[&str]) -> Command {
        let mut command = aether(self.home.path());
        command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub(crate) fn address(&self) -> &str {
        self.client.url().strip_prefix("http://").expect("it is an http URL")
    }

    pub(crate) fn data(&self) -> PathBuf {
        data(self.home.path())
    }
}

fn data_home(home: &Path) -> PathBuf {
    home.join(".local").join("share")
}

pub(crate) fn data(home: &Path) -> PathBuf {
    data_home(home).join("aether")
}

/// Copies a folder with all that is below it.
pub(crate) fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("there is room");
    for entry in std::fs::read_dir(from).expect("it is a folder").flatten() {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).expect("there is room");
        }
    }
}

/// Asserts that a file exists and, on Unix, that only its owner has access.
#[track_caller]
pub(crate) fn assert_private(path: &Path) {
    let file = path.metadata().expect("the file exists");
    assert!(file.is_file());
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&file) & 0o777, 0o600);
}

/// Sets the mode of a file or folder, on Unix.
#[cfg_attr(windows, expect(unused_variables, reason = "Windows has no modes"))]
pub(crate) fn set_mode(path: &Path, mode: u32) {
    #[cfg(unix)]
    std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode))
        .expect("the file is ours");
}

/// Reads a stream of server-sent events until `text` has arrived, and returns all of it.
pub(crate) async fn events_until(request: reqwest::RequestBuilder, text: &str) -> String {
    let mut response = request.send().await.expect("the node runs");
    let mut all = String::new();
    while !all.contains(text) {
        let chunk = soon(text, response.chunk()).await.expect("the stream is whole");
        all.push_str(&String::from_utf8_lossy(&chunk.expect("the stream goes on")));
    }
    all
}
