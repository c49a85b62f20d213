//! A replacement for the unpublished `nats-server` crate that the tests of async-nats depend on. It
//! starts the `nats-server` program found in `PATH`.

use std::{
    env, fs,
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    process::{self, Child, Command, Stdio},
    sync::atomic::{AtomicU16, Ordering},
    thread,
    time::{Duration, Instant},
};

/// A server, which is killed when this is dropped.
pub struct Server {
    command: Command,
    child: Child,
    folder: PathBuf,
    port: u16,
    monitor: u16,
}

/// Returns a port below the ephemeral port range, so that it stays free during a restart.
fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(20000);
    let mut ports = std::iter::repeat_with(|| NEXT.fetch_add(1, Ordering::Relaxed));
    ports.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).unwrap()
}

impl Server {
    pub fn client_port(&self) -> u16 {
        self.port
    }

    pub fn client_url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }

    pub fn restart(&mut self) {
        self.kill();
        self.child = self.command.spawn().unwrap();
        self.wait();
    }

    fn kill(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
        while self.is_ready() {}
    }

    fn is_ready(&self) -> bool {
        let mut status = [0; 12];
        let asked = TcpStream::connect(("127.0.0.1", self.monitor)).and_then(|mut stream| {
            stream.write_all(b"GET /varz HTTP/1.0\r\n\r\n")?;
            stream.read_exact(&mut status)
        });
        asked.is_ok() && status.ends_with(b"200")
    }

    fn wait(&self) {
        let began = Instant::now();
        while !self.is_ready() || TcpStream::connect(("127.0.0.1", self.port)).is_err() {
            assert!(began.elapsed() < Duration::from_secs(60), "the server doesn't start");
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        let _ = fs::remove_dir_all(&self.folder);
    }
}

pub fn run_server_with_port(config: &str, port: Option<&str>) -> Server {
    let (port, monitor) = (port.map_or_else(free_port, |it| it.parse().unwrap()), free_port());
    let folder = env::temp_dir().join(format!("server-{}-{monitor}", process::id()));
    fs::create_dir_all(&folder).unwrap();
    let mut command = Command::new("nats-server");
    command.args(["-a", "127.0.0.1", "-p", &port.to_string(), "-m", &monitor.to_string()]);
    command.stdout(Stdio::null()).stderr(Stdio::null()).arg("-sd").arg(&folder);
    if !config.is_empty() {
        command.args(["--config", config]);
    }
    let server = Server { child: command.spawn().unwrap(), command, folder, port, monitor };
    server.wait();
    server
}

pub fn run_server(config: &str) -> Server {
    run_server_with_port(config, None)
}

pub fn run_basic_server() -> Server {
    run_server("")
}

/// Starts a single server: with JetStream, the `nats-server` replacement already runs three nodes.
pub fn run_cluster(config: &str) -> Server {
    run_server(config)
}

pub fn set_lame_duck_mode(_: &Server) {
    panic!("lame duck mode is not supported");
}
