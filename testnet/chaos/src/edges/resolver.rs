//! Asks the edges' name servers, as a recursive resolver does.

use std::{
    io::ErrorKind,
    net::{Ipv4Addr, UdpSocket},
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use hickory_proto::{
    op::{Message, Query, ResponseCode},
    rr::{Name, RData, RecordType},
};

use super::places::{self, NAME};
use crate::clock::now;

pub(super) const PORT: u16 = 53;
/// After this time the next server is asked.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The size of the largest message.
pub(super) const MAX_MESSAGE: usize = 4096;

#[derive(Clone, Debug, Default)]
pub(crate) struct Answer {
    pub(crate) edges: Vec<usize>,
    expires: Duration,
}

/// Sends a query to one edge. Fails on silence, and if the reply says to ask another server.
fn exchange(from: Ipv4Addr, server: usize, query: &[u8]) -> Result<Message> {
    let socket = UdpSocket::bind((from, 0))?;
    socket.connect((places::edge(server), PORT))?;
    socket.set_read_timeout(Some(TIMEOUT / 4))?;
    socket.send(query)?;
    let deadline = now() + TIMEOUT;
    let mut buffer = [0; MAX_MESSAGE];
    while now() < deadline {
        let length = match socket.recv(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
            received => received?,
        };
        let reply = Message::from_vec(&buffer[..length])?;
        let code = reply.metadata.response_code;
        ensure!(matches!(code, ResponseCode::NoError | ResponseCode::NXDomain), "{code}");
        return Ok(reply);
    }
    bail!("no answer")
}

fn query() -> Result<Vec<u8>> {
    let mut query = Message::query();
    query.add_query(Query::query(Name::from_ascii(format!("{NAME}."))?, RecordType::A));
    Ok(query.to_vec()?)
}

fn read(reply: &Message) -> Answer {
    let edges = reply.answers.iter().filter_map(|record| match &record.data {
        RData::A(address) => places::edge_at(address.0),
        _ => None,
    });
    // A denial is kept too, for as long as its SOA record says.
    let records = if reply.answers.is_empty() { &reply.authorities } else { &reply.answers };
    let ttl = records.iter().map(|record| record.ttl).min().unwrap_or_default();
    Answer { edges: edges.collect(), expires: now() + Duration::from_secs(ttl.into()) }
}

/// Asks one edge for the site's addresses.
pub(crate) fn ask(from: Ipv4Addr, server: usize) -> Result<Answer> {
    Ok(read(&exchange(from, server, &query()?)?))
}

pub(super) struct Resolver {
    address: Ipv4Addr,
    /// Servers are asked in turn.
    turn: usize,
    cached: Answer,
    /// How many servers were passed over.
    pub(super) failures: u64,
}

impl Resolver {
    pub(super) fn new(address: Ipv4Addr, turn: usize) -> Self {
        Self { address, turn, cached: Answer::default(), failures: 0 }
    }

    /// Returns the first usable reply of the site's first so many edges.
    pub(super) fn forward(&mut self, servers: usize, query: &[u8]) -> Result<Message> {
        let mut last = anyhow!("there is no name server");
        for _ in 0..servers {
            self.turn = (self.turn + 1) % servers;
            match exchange(self.address, self.turn, query) {
                Ok(reply) => return Ok(reply),
                Err(error) => last = error.context(format!("name server {}", self.turn)),
            }
            self.failures += 1;
        }
        Err(last)
    }

    /// Returns the edges that the site's name leads to.
    pub(super) fn resolve(&mut self, servers: usize) -> Result<&[usize]> {
        if now() >= self.cached.expires {
            self.cached = read(&self.forward(servers, &query()?)?);
        }
        ensure!(!self.cached.edges.is_empty(), "DNS names no edge");
        Ok(&self.cached.edges)
    }
}
