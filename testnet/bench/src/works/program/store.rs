//! Puts and gets by etcd's API, with the sizes of the workload `kv`.

use aether_kv::rpc::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use prost::Message;

use super::{Turn, clients::take_turn, grpc};
use crate::works::{
    kv::client::{KEYS, VALUE, grpc_body},
    testnet::Testnet,
};

const CONNECTIONS: usize = 16;

/// A key and its value, with the bodies of the requests that put and get it.
struct Entry {
    key: String,
    value: Bytes,
    put: Vec<u8>,
    get: Vec<u8>,
}

impl Entry {
    fn new(number: u32) -> Result<Self> {
        // A stride that is coprime with the number of keys visits them in a scattered order.
        let key = format!("bench/{:08}", number * 7919 % KEYS);
        let mut value = vec![0; VALUE];
        blake3::Hasher::new().update(key.as_bytes()).finalize_xof().fill(&mut value);
        let put = PutRequest { key: key.clone().into(), value: value.into(), ..Default::default() };
        let get = grpc_body(&RangeRequest::key(&key))?;
        Ok(Self { key, put: grpc_body(&put)?, get, value: put.value })
    }

    fn check_get(&self, answer: &[u8]) -> Result<()> {
        let found = decode::<RangeResponse>(answer)?.kvs.pop();
        let found = found.with_context(|| format!("the put of {} is lost", self.key))?;
        ensure!(found.value == self.value, "{} has a value that wasn't put", self.key);
        Ok(())
    }
}

/// Decodes the message behind gRPC's prefix. A call that fails has neither.
fn decode<M: Message + Default>(answer: &[u8]) -> Result<M> {
    Ok(M::decode(answer.get(5..).context("the store answered a call with an error")?)?)
}

/// All entries, of which each connection has an equal share.
pub(super) struct Entries(Vec<Entry>);

impl Entries {
    pub(super) fn new() -> Result<Self> {
        (0..KEYS).map(Entry::new).collect::<Result<_>>().map(Self)
    }
}

/// A connection's entries, and the numbers of its calls so far.
struct Share<'a> {
    entries: &'a [Entry],
    puts: usize,
    gets: usize,
}

impl Share<'_> {
    fn next_puts(&self) -> impl Iterator<Item = &Entry> {
        (self.puts..).map(|number| &self.entries[number % self.entries.len()])
    }

    /// Cycles through the entries that have been put.
    fn next_gets(&self) -> impl Iterator<Item = &Entry> {
        (self.gets..).map(|number| &self.entries[number % self.puts.min(self.entries.len())])
    }
}

/// The clients of one store.
pub(super) struct Store<'a>(Vec<Share<'a>>);

impl<'a> Store<'a> {
    pub(super) fn new(Entries(all): &'a Entries) -> Self {
        let shares = all.chunks_exact(all.len() / CONNECTIONS);
        Self(shares.map(|entries| Share { entries, puts: 0, gets: 0 }).collect())
    }

    pub(super) fn puts(&mut self, testnet: &Testnet) -> Result<Turn> {
        let ports = &testnet.etcd_ports;
        let (turn, answers) = take_turn(testnet, ports, CONNECTIONS, &|number, socket, end| {
            let bodies = self.0[number].next_puts().map(|entry| &entry.put);
            grpc::exchange(socket, "/etcdserverpb.KV/Put", bodies, end)
        })?;
        for (share, answers) in self.0.iter_mut().zip(answers) {
            answers.iter().try_for_each(|answer| decode::<PutResponse>(answer).map(drop))?;
            share.puts += answers.len();
        }
        Ok(turn)
    }

    /// Gets the keys of earlier puts, each from another node than the one that took it.
    pub(super) fn gets(&mut self, testnet: &Testnet) -> Result<Turn> {
        let mut ports = testnet.etcd_ports.clone();
        ports.rotate_left(1);
        let (turn, answers) = take_turn(testnet, &ports, CONNECTIONS, &|number, socket, end| {
            let bodies = self.0[number].next_gets().map(|entry| &entry.get);
            grpc::exchange(socket, "/etcdserverpb.KV/Range", bodies, end)
        })?;
        for (share, answers) in self.0.iter_mut().zip(answers) {
            for (answer, entry) in answers.iter().zip(share.next_gets()) {
                entry.check_get(answer)?;
            }
            share.gets += answers.len();
        }
        Ok(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_get_must_return_the_value_that_was_put() {
        let entry = Entry::new(1).unwrap();
        let check = |response: &RangeResponse| entry.check_get(&grpc_body(response).unwrap());
        assert!(entry.check_get(&[]).is_err(), "the call failed");
        let mut response = RangeResponse::default();
        assert!(check(&response).is_err(), "the key is missing");
        response.kvs.push(Default::default());
        assert!(check(&response).is_err(), "the value differs");
        response.kvs[0].value = entry.value.clone();
        check(&response).unwrap();
    }
}
