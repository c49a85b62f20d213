//! A closed loop of prepared requests, with a thread for each connection.
//!
//! The clients share the nodes' cores, so whatever they cost moves a ratio towards 1. Hence they
//! are no library's: they only copy bytes, and an answer is judged by its body after the turn.

use std::{
    net::TcpStream,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use peer_sample::now;

use super::{TURN, Turn};
use crate::works::testnet::Testnet;

/// How long a node may take to answer.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The bodies of a connection's responses, in the order of its requests.
pub(super) type Answers = Vec<Vec<u8>>;

/// Connects to the ports in turn, and measures the clients. Each gets its number, its socket, and
/// the time until which it is to send.
pub(super) fn take_turn(
    testnet: &Testnet,
    ports: &[u16],
    connections: usize,
    client: &(dyn Fn(usize, &TcpStream, Instant) -> Result<Answers> + Sync),
) -> Result<(Turn, Vec<Answers>)> {
    let ports = ports.iter().copied().cycle().take(connections);
    let sockets = ports.map(connect).collect::<Result<Vec<_>>>()?;
    let cpu_before = testnet.cpu_time()?;
    let start = now();
    let answers = thread::scope(|scope| {
        let mut threads = Vec::new();
        for (number, socket) in sockets.iter().enumerate() {
            threads.push(scope.spawn(move || client(number, socket, start + TURN)));
        }
        let ended = threads.into_iter().map(|thread| thread.join().expect("a client panicked"));
        ended.collect::<Result<Vec<_>>>().context("a node didn't answer")
    })?;
    let count = answers.iter().map(Vec::len).sum::<usize>() as f64;
    let rate = count / start.elapsed().as_secs_f64();
    let cpu = testnet.cpu_time()?.saturating_sub(cpu_before);
    Ok((Turn { rate, cpu_micros: cpu.as_secs_f64() * 1e6 / count }, answers))
}

pub(super) fn connect(port: u16) -> Result<TcpStream> {
    let socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}
