//! A minimal NATS client.

use std::{io::Write as _, time::Duration};

use anyhow::{Context as _, ensure};
use peer_sample::now;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    SIZE,
    trial::{MEMBERS, Payloads},
};

/// The number of Core NATS messages per write, and the maximum number in flight.
const CORE: (u64, u64) = (256, 8192);

struct Client {
    stream: BufReader<TcpStream>,
    line: String,
    payload: Vec<u8>,
}

fn publish(out: &mut Vec<u8>, subject_and_reply: &str, payload: &[u8]) {
    let _ = write!(out, "PUB {subject_and_reply} {}\r\n", payload.len());
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

impl Client {
    /// Connects, and subscribes to a subject.
    async fn connect(port: u16, subject: &str) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let stream = BufReader::with_capacity(256 << 10, stream);
        let mut client = Self { stream, line: String::new(), payload: Vec::new() };
        let connect = r#"CONNECT {"verbose":false,"pedantic":false}"#;
        let start = format!("{connect}\r\nSUB {subject} 1\r\nPUB {subject} 0\r\n\r\n");
        client.stream.write_all(start.as_bytes()).await?;
        client.next().await?;
        Ok(client)
    }

    /// Returns the next message's payload.
    async fn next(&mut self) -> anyhow::Result<&[u8]> {
        loop {
            self.line.clear();
            ensure!(
                self.stream.read_line(&mut self.line).await? > 0,
                "the server closed the connection"
            );
            if self.line.starts_with("MSG") {
                let len: usize = self.line.trim_end().rsplit(' ').next().unwrap_or("").parse()?;
                self.payload.resize(len + 2, 0);
                self.stream.read_exact(&mut self.payload).await?;
                return Ok(&self.payload[..len]);
            } else if self.line.starts_with("PING") {
                self.stream.write_all(b"PONG\r\n").await?;
            }
        }
    }
}

fn is_success(answer: &[u8]) -> bool {
    !answer.windows(7).any(|word| word == br#""error""#)
}

/// Creates the stream, and waits until every server accepts publishes to it.
pub(super) async fn create_stream(ports: &[u16]) -> anyhow::Result<()> {
    let config = format!(r#"{{"name":"bench","storage":"file","num_replicas":{MEMBERS}}}"#);
    let create = [(ports[0], "$JS.API.STREAM.CREATE.bench")].into_iter();
    for (port, subject) in create.chain(ports.iter().map(|port| (*port, "bench"))) {
        let attempt = async || {
            let (mut client, mut request) = (Client::connect(port, "ready").await?, Vec::new());
            publish(&mut request, &format!("{subject} ready"), config.as_bytes());
            client.stream.write_all(&request).await?;
            client.next().await.map(is_success)
        };
        let repeat = async {
            while !matches!(timeout(Duration::from_secs(2), attempt()).await, Ok(Ok(true))) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(Duration::from_secs(60), repeat).await.context("timed out creating the stream")?;
    }
    Ok(())
}

/// Keeps some publishes in flight, and returns the rate of their acknowledgements.
pub(super) async fn publishes(
    port: u16,
    depth: u64,
    time: Duration,
    payloads: &mut Payloads,
) -> anyhow::Result<f64> {
    let inbox = format!("inbox.{port}.{depth}");
    let (mut client, target) = (Client::connect(port, &inbox).await?, format!("bench {inbox}"));
    // Wait for the subscription to propagate to the other servers.
    sleep(Duration::from_millis(100)).await;
    let (mut out, mut sent, mut acknowledged, start) = (Vec::new(), 0, 0, now());
    while acknowledged < sent || start.elapsed() < time {
        if client.stream.buffer().is_empty() && start.elapsed() < time {
            out.clear();
            (sent..acknowledged + depth).for_each(|_| publish(&mut out, &target, &payloads.next()));
            sent = acknowledged + depth;
            client.stream.write_all(&out).await?;
        }
        let answer = client.next().await?;
        ensure!(is_success(answer), "{}", String::from_utf8_lossy(answer));
        acknowledged += 1;
    }
    Ok(acknowledged as f64 / start.elapsed().as_secs_f64())
}

/// Returns the throughput of Core NATS messages from one client to another.
pub(super) async fn core(port: u16, time: Duration, mut payloads: Payloads) -> anyhow::Result<f64> {
    let mut subscriber = Client::connect(port, "core").await?;
    let (mut publisher, mut out) = (Client::connect(port, "unused").await?, Vec::new());
    (0..CORE.0).for_each(|_| publish(&mut out, "core", &payloads.next()));
    let ((count, mut counted), mut publishing) = (watch::channel(0), JoinSet::new());
    publishing.spawn(async move {
        for sent in (0..).step_by(CORE.0 as usize) {
            counted.wait_for(|received| sent < received + CORE.1).await?;
            publisher.stream.write_all(&out).await?;
        }
        anyhow::Ok(())
    });
    let start = now();
    while start.elapsed() < time {
        for _ in 0..CORE.0 {
            ensure!(subscriber.next().await?.len() == SIZE, "wrong message size");
        }
        count.send_modify(|count| *count += CORE.0);
    }
    Ok(*count.borrow() as f64 / start.elapsed().as_secs_f64())
}
