//! A minimal AMQP 0-9-1 client that publishes to and consumes from a quorum queue.

use std::{cell::Cell, time::Duration};

use anyhow::ensure;
use futures::future::try_join_all;
use peer_sample::now;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

use super::{SIZE, TASKS_AT_A_TIME, trial::Payloads};

/// An AMQP class id and method id.
type Method = [u8; 4];

const PUBLISH: Method = [0, 60, 0, 40];
const DELIVER: Method = [0, 60, 0, 60];
const ACK: Method = [0, 60, 0, 80];
const QUEUE: &[u8] = b"\x05bench";

struct Client {
    stream: BufReader<TcpStream>,
    out: Vec<u8>,
}

impl Client {
    fn frame(&mut self, (kind, channel): (u8, u8), parts: &[&[u8]]) {
        let payload = parts.concat();
        self.out.extend([kind, 0, channel].into_iter().chain((payload.len() as u32).to_be_bytes()));
        self.out.extend_from_slice(&payload);
        self.out.push(0xce);
    }

    /// Returns the next method frame's payload. Flushes pending output before waiting for input.
    async fn next(&mut self) -> anyhow::Result<Vec<u8>> {
        loop {
            if self.stream.buffer().is_empty() {
                self.stream.write_all(&std::mem::take(&mut self.out)).await?;
            }
            let (kind, _) = (self.stream.read_u8().await?, self.stream.read_u16().await?);
            let mut payload = vec![0; self.stream.read_u32().await? as usize + 1];
            self.stream.read_exact(&mut payload).await?;
            if kind == 1 {
                return Ok(payload);
            }
        }
    }

    async fn call(&mut self, channel: u8, parts: &[&[u8]], answer: Method) -> anyhow::Result<()> {
        self.frame((1, channel), parts);
        let got = self.next().await?;
        ensure!(got.starts_with(&answer), "unexpected AMQP reply {}", got.escape_ascii());
        Ok(())
    }

    /// Logs in, declares the queue, and asks for confirmations and deliveries.
    async fn connect(port: u16) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let mut it = Self { stream: BufReader::new(stream), out: b"AMQP\0\0\x09\x01".to_vec() };
        it.next().await?;
        let login = b"\0\0\0\0\x05PLAIN\0\0\0\x0c\0guest\0guest\x05en_US";
        it.call(0, &[&[0, 10, 0, 11], login], [0, 10, 0, 30]).await?;
        it.frame((1, 0), &[&[0, 10, 0, 31], &[0, 1, 0, 2, 0, 0, 0, 0]]);
        it.call(0, &[&[0, 10, 0, 40], b"\x01/\0\0"], [0, 10, 0, 41]).await?;
        it.call(1, &[&[0, 20, 0, 10, 0]], [0, 20, 0, 11]).await?;
        let durable_quorum = b"\x02\0\0\0\x18\x0cx-queue-typeS\0\0\0\x06quorum";
        it.call(1, &[&[0, 50, 0, 10, 0, 0], QUEUE, durable_quorum], [0, 50, 0, 11]).await?;
        it.call(1, &[&[0, 85, 0, 10, 0]], [0, 85, 0, 11]).await?;
        let prefetch = (TASKS_AT_A_TIME as u16).to_be_bytes();
        it.call(1, &[&[0, 60, 0, 10, 0, 0, 0, 0], &prefetch, &[0]], [0, 60, 0, 11]).await?;
        it.call(1, &[&[0, 60, 0, 20, 0, 0], QUEUE, b"\x01c\0\0\0\0\0"], [0, 60, 0, 21]).await?;
        Ok(it)
    }

    fn publish(&mut self, payload: &[u8]) {
        self.frame((1, 1), &[&PUBLISH, &[0, 0, 0], QUEUE, &[0]]);
        self.frame((2, 1), &[&[0, 60, 0, 0], &(SIZE as u64).to_be_bytes(), &[0x10, 0, 2]]);
        self.frame((3, 1), &[payload]);
    }
}

/// Returns deliveries per second. Each delivery is acknowledged and triggers a new publish.
pub(super) async fn tasks(ports: &[u16], (time, seed): (Duration, u64)) -> anyhow::Result<f64> {
    let (mut clients, count) = (Vec::new(), &Cell::new(0));
    for port in ports {
        clients.push(Client::connect(*port).await?);
    }
    let work = async |(index, mut client): (usize, Client)| -> anyhow::Result<()> {
        let mut payloads = Payloads::new(seed, index);
        (0..(TASKS_AT_A_TIME + index) / ports.len()).for_each(|_| client.publish(&payloads.next()));
        loop {
            let method = client.next().await?;
            if method.starts_with(&DELIVER) {
                client.frame((1, 1), &[&ACK, &method[6..14], &[0]]);
                client.publish(&payloads.next());
                count.set(count.get() + 1);
            } else {
                ensure!(method.starts_with(&ACK), "RabbitMQ says {}", method.escape_ascii());
            }
        }
    };
    let (start, all) = (now(), try_join_all(clients.into_iter().enumerate().map(work)));
    tokio::time::timeout(time, all).await.map_or(Ok(()), |failed| failed.map(drop))?;
    Ok(f64::from(count.get()) / start.elapsed().as_secs_f64())
}
