//! A single run of the cache benchmark.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_cdn::{EdgeCache, OriginHost, Upstream};
use anyhow::{Context as _, ensure};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::{
    process::{cpu_time, cpu_time_of},
    works::runs,
};

/// The cache under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// Aether's edge cache.
    Aether,
    /// The proxy cache of nginx.
    Nginx,
    /// Varnish.
    Varnish,
}

impl Subject {
    /// Returns the name used in rows.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Aether => "aether",
            Self::Nginx => "nginx",
            Self::Varnish => "varnish",
        }
    }

    /// Whether the subject is installed.
    pub fn is_here(self) -> bool {
        let program = match self {
            Self::Aether => return true,
            Self::Nginx => "nginx",
            Self::Varnish => "varnishd",
        };
        let mut run = Command::new(program);
        run.arg("-V").stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok()
    }
}

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The cache under test.
    pub subject: Subject,
    /// The number of distinct URLs requested.
    pub pages: usize,
    /// The size of each response, in bytes.
    pub bytes: usize,
    /// The duration of the load, in seconds.
    pub seconds: u64,
    /// The seed for the response body.
    pub seed: u64,
}

/// The measurements of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// Completed requests per second.
    pub rate: f64,
    /// The median latency, in seconds.
    pub p50: f64,
    /// The 99th percentile latency, in seconds.
    pub p99: f64,
    /// The cache's CPU seconds per 1,000 requests.
    pub cpu: f64,
    /// The fraction of requests served without contacting the origin.
    pub stored: f64,
    /// Whether every request succeeded.
    pub is_clean: bool,
}

impl runs::Sample for Sample {
    const TROUBLE: &'static str = "had errors";

    fn is_clean(&self) -> bool {
        self.is_clean
    }

    fn summary(&self) -> String {
        let Self { rate, p50, p99, cpu, stored, .. } = self;
        let (p50, p99, stored) = (p50 * 1e3, p99 * 1e3, stored * 100.0);
        format!(
            "{rate:.0}/s, p50 {p50:.2} ms, p99 {p99:.2} ms, {cpu:.3} CPU s per 1,000, \
             {stored:.1} % stored"
        )
    }
}

/// A server's process. Stopped with SIGTERM on drop, because it may have child processes.
pub(super) struct Server(pub(super) Child);

impl Drop for Server {
    fn drop(&mut self) {
        #[cfg(unix)]
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

/// Runs one trial.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    let folder = tempfile::tempdir()?;
    let mut body = vec![0; trial.bytes];
    ChaCha8Rng::seed_from_u64(trial.seed).fill_bytes(&mut body);
    let origin = TcpListener::bind("127.0.0.1:0").await?;
    let from = origin.local_addr()?;
    let (mut origin_task, requests) = (JoinSet::new(), Arc::new(AtomicUsize::default()));
    origin_task.spawn(run_origin(origin, body.into(), requests.clone()));
    let at = TcpListener::bind("127.0.0.1:0").await?.local_addr()?;
    let server = start(trial.subject, at, from, folder.path())?;
    let url = format!("http://{at}/");
    let mut tries = 0;
    // Wait until the cache listens; the warm-up below then caches the first response.
    while TcpStream::connect(at).await.is_err() {
        tries += 1;
        ensure!(tries < 100, "{} is not listening", trial.subject.name());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let script = folder.path().join("pages.lua");
    fs::write(&script, zipf_script(trial.pages, trial.seed))?;
    // A script adds per-request overhead to `wrk`.
    let script = (trial.pages > 1).then_some(script.as_path());
    run_wrk(&url, script, if trial.pages > 1 { trial.seconds } else { 1 }).await?;
    // Aether's cache shares this process with the origin, whose CPU use is negligible.
    let cpu = || match &server {
        Some(server) => cpu_time_of(server.0.id()),
        None => Ok(cpu_time()),
    };
    let before = (requests.load(Ordering::Relaxed), cpu()?);
    let report = run_wrk(&url, script, trial.seconds).await?;
    let cpu = cpu()?.saturating_sub(before.1);
    ensure!(origin_task.try_join_next().is_none(), "the origin failed");
    let fetched = requests.load(Ordering::Relaxed) - before.0;
    parse_wrk(&report, fetched, cpu)
        .with_context(|| format!("unexpected output from wrk: {report}"))
}

/// Returns a `wrk` script that requests `count` URLs, the n-th in proportion to 1/n^0.9.
pub(super) fn zipf_script(count: usize, seed: u64) -> String {
    format!(
        "math.randomseed({seed})
         local sums, sum = {{}}, 0
         for page = 1, {count} do sum = sum + page ^ -0.9; sums[page] = sum end
         request = function()
             local at, low, high = math.random() * sum, 1, {count}
             while low < high do
                 local middle = math.floor((low + high) / 2)
                 if sums[middle] < at then low = middle + 1 else high = middle end
             end
             return wrk.format(nil, '/' .. low)
         end"
    )
}

/// Runs an origin that returns the same publicly cacheable response for every URL.
pub(in crate::works) async fn run_origin(
    origin: TcpListener,
    body: Arc<[u8]>,
    requests: Arc<AtomicUsize>,
) -> anyhow::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = origin.accept().await?;
        stream.set_nodelay(true)?;
        let (body, requests) = (body.clone(), requests.clone());
        connections.spawn(async move {
            // The client may disconnect mid-response.
            let _ = serve_connection(BufReader::new(stream), &body, &requests).await;
        });
        while connections.try_join_next().is_some() {}
    }
}

async fn serve_connection(
    mut stream: BufReader<TcpStream>,
    body: &[u8],
    requests: &AtomicUsize,
) -> std::io::Result<()> {
    let (len, head) = (body.len(), "HTTP/1.1 200 OK\r\ncache-control: max-age=3600\r\n");
    let kind = "content-type: text/html\r\n";
    let response = [format!("{head}{kind}content-length: {len}\r\n\r\n").as_bytes(), body].concat();
    let mut line = Vec::new();
    while stream.read_until(b'\n', &mut line).await? > 0 {
        if line == b"\r\n" {
            requests.fetch_add(1, Ordering::Relaxed);
            stream.write_all(&response).await?;
        }
        line.clear();
    }
    Ok(())
}

fn start(
    subject: Subject,
    at: SocketAddr,
    origin: SocketAddr,
    folder: &Path,
) -> anyhow::Result<Option<Server>> {
    let mut command = match subject {
        Subject::Aether => {
            let upstream = Upstream::new(&format!("http://{origin}"), Duration::from_secs(30))?;
            let mut workers = tokio::runtime::Builder::new_multi_thread();
            let runtime = workers.worker_threads(1).enable_all().build()?;
            // The thread exits with the run's process.
            std::thread::spawn(move || {
                runtime.block_on(async move {
                    let listener = TcpListener::bind(at).await?;
                    let (cache, host) = (EdgeCache::default().compressing(), upstream.host());
                    let server = aether_cdn::Server::new(cache, upstream, host);
                    server.forward_host(OriginHost::Auto).run(listener).await
                })
            });
            return Ok(None);
        }
        Subject::Nginx => {
            // nginx enforces `max_size` only every ten seconds, but enforces the key limit
            // immediately. A 2 MiB zone holds 16,000 keys. With 16 KiB pages, that matches the 256
            // MiB of the other caches.
            let (config, here) = (folder.join("nginx.conf"), folder.display());
            let text = format!(
                "daemon off; worker_processes 1; user root; pid {here}/pid; error_log {here}/log;
                 events {{ worker_connections 1024; }}
                 http {{ access_log off; sendfile on; keepalive_requests 100000000;
                 proxy_cache_path {here}/cache keys_zone=all:2m max_size=256m use_temp_path=off;
                 upstream origin {{ server {origin}; keepalive 64; }}
                 client_body_temp_path {here}/1; proxy_temp_path {here}/2;
                 fastcgi_temp_path {here}/3; uwsgi_temp_path {here}/4; scgi_temp_path {here}/5;
                 server {{ listen {at}; location / {{ proxy_pass http://origin;
                 proxy_http_version 1.1; proxy_set_header Connection \"\";
                 proxy_cache all; }} }} }}"
            );
            fs::write(&config, text)?;
            let mut command = Command::new("nginx");
            command.arg("-c").arg(config).arg("-e").arg(folder.join("log"));
            command
        }
        Subject::Varnish => {
            let mut command = Command::new("varnishd");
            command.args(["-F", "-a", &at.to_string(), "-b", &origin.to_string()]);
            command.args(["-s", "malloc,256m", "-n"]).arg(folder.join("varnish"));
            command
        }
    };
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let name = subject.name();
    let child = command.spawn().with_context(|| format!("{name} isn't installed"))?;
    Ok(Some(Server(child)))
}

/// Runs `wrk` for `seconds` and returns its output.
pub(in crate::works) async fn run_wrk(
    url: &str,
    script: Option<&Path>,
    seconds: u64,
) -> anyhow::Result<String> {
    let mut wrk = tokio::process::Command::new("wrk");
    wrk.args(["-t1", "-c32", &format!("-d{seconds}s"), "--latency"]).kill_on_drop(true);
    // By default a response of over two seconds is an error, and is left out of the latencies.
    wrk.args(["--timeout", "30s"]);
    if let Some(script) = script {
        wrk.arg("-s").arg(script);
    }
    wrk.arg(url);
    let output = wrk.output().await.context("wrk isn't installed")?;
    ensure!(output.status.success(), "wrk failed: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Parses the output of `wrk`, given the number of origin fetches and the cache's CPU time.
pub(in crate::works) fn parse_wrk(report: &str, fetched: usize, cpu: Duration) -> Option<Sample> {
    let after = |name: &str| {
        let line = report.lines().map(str::trim).find(|line| line.starts_with(name))?;
        Some(line[name.len()..].trim())
    };
    let rate = after("Requests/sec:")?.parse().ok()?;
    let (p50, p99) = (time(after("50%")?)?, time(after("99%")?)?);
    let all = report.lines().find_map(|line| line.trim().split_once(" requests in "))?.0;
    let all = all.parse::<f64>().ok()?.max(1.0);
    let (stored, cpu) = (1.0 - fetched as f64 / all, cpu.as_secs_f64() * 1e3 / all);
    let is_clean = !report.contains("Socket errors") && !report.contains("Non-2xx");
    Some(Sample { rate, p50, p99, cpu, stored, is_clean })
}

/// Parses a duration such as `1.08ms` into seconds.
fn time(text: &str) -> Option<f64> {
    let at = text.find(|letter: char| letter.is_ascii_alphabetic())?;
    let unit = match &text[at..] {
        "us" => 1e-6,
        "ms" => 1e-3,
        "s" => 1.0,
        "m" => 60.0,
        _ => return None,
    };
    Some(text[..at].parse::<f64>().ok()? * unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_wrk_says_is_read() {
        let report = [
            "Running 3s test @ http://127.0.0.1:1/",
            "  Latency Distribution",
            "     50%    1.08ms",
            "     75%    1.10ms",
            "     99%    1.58s ",
            "  100 requests in 3.00s",
            "Requests/sec:  27471.92",
        ]
        .join("\n");
        let (rate, cpu) = (27471.92, Duration::from_secs(2));
        let sample =
            Sample { rate, p50: 1.08e-3, p99: 1.58, cpu: 20.0, stored: 0.9, is_clean: true };
        assert_eq!(parse_wrk(&report, 10, cpu), Some(sample));
        let report = format!("{report}\n  Non-2xx or 3xx responses: 5");
        assert!(!parse_wrk(&report, 0, cpu).unwrap().is_clean);
        assert_eq!(parse_wrk("nothing", 0, cpu), None);
    }
}
