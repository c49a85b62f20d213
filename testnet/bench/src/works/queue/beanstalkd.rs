//! A client of beanstalkd.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use peer_sample::now;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    task::JoinSet,
};

use super::{SIZE, trial::Payloads};

const CONNECTIONS: usize = 256;

/// Sends a command and returns the response line.
async fn call(
    stream: &mut BufReader<TcpStream>,
    command: &[u8],
    is: &str,
) -> anyhow::Result<String> {
    let mut line = String::new();
    stream.write_all(command).await?;
    stream.read_line(&mut line).await?;
    ensure!(line.starts_with(is), "expected {is}, got {line:?}");
    Ok(line)
}

/// Returns the rate at which jobs are put, reserved and deleted.
pub(super) async fn jobs(ports: &[u16], (time, seed): (Duration, u64)) -> anyhow::Result<f64> {
    let (mut streams, mut clients) = (Vec::new(), JoinSet::new());
    for port in ports.iter().cycle().take(CONNECTIONS) {
        let stream = TcpStream::connect(("127.0.0.1", *port)).await?;
        stream.set_nodelay(true)?;
        streams.push(BufReader::new(stream));
    }
    let start = now();
    for (index, mut stream) in streams.into_iter().enumerate() {
        let (mut payloads, put) = (Payloads::new(seed, index), format!("put 0 0 60 {SIZE}\r\n"));
        clients.spawn(async move {
            let mut count = 0;
            while start.elapsed() < time {
                let command = [put.as_bytes(), &payloads.next(), b"\r\n"].concat();
                call(&mut stream, &command, "INSERTED").await?;
                let line = call(&mut stream, b"reserve\r\n", "RESERVED").await?;
                stream.read_exact(&mut [0; SIZE + 2]).await?;
                let delete = format!("delete {}\r\n", line.split(' ').nth(1).context("no id")?);
                call(&mut stream, delete.as_bytes(), "DELETED").await?;
                count += 1;
            }
            anyhow::Ok(count)
        });
    }
    let count: u64 = clients.join_all().await.into_iter().sum::<anyhow::Result<_>>()?;
    Ok(count as f64 / start.elapsed().as_secs_f64())
}
