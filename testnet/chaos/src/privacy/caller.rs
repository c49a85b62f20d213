//! A [`Client`] that connects again when it must.
//!
//! A node ends the connection of a peer that doesn't identify itself within seconds. That is no
//! refusal, so the request that was cut off is repeated.

use anyhow::Result;
use libp2p::identity::Keypair;

use super::client::Client;
use crate::clock::{note, until};

pub(super) struct Caller {
    address: String,
    key: Keypair,
    /// Without one, the caller knows no proofs, as a stock peer or the last release.
    secret: Option<String>,
    client: Option<Client>,
    /// All that the node has sent on the caller's streams, apart from negotiations.
    pub(super) heard: Vec<u8>,
}

impl Caller {
    /// Returns a caller with this key, or else with a new one.
    pub(super) fn new(address: &str, key: Option<Keypair>, secret: Option<String>) -> Self {
        let key = key.unwrap_or_else(Keypair::generate_ed25519);
        Self { address: address.to_owned(), key, secret, client: None, heard: Vec::new() }
    }

    pub(super) fn call<T>(&mut self, request: impl Fn(&mut Client) -> Result<T>) -> Result<T> {
        until(|| {
            let mut client = self.client.take().map_or_else(|| self.connect(), Ok)?;
            let answer = request(&mut client);
            self.heard.append(&mut client.heard);
            match &answer {
                Ok(_) => self.client = Some(client),
                Err(error) => note(&format!("a call breaks off: {error:#}")),
            }
            answer
        })
    }

    fn connect(&self) -> Result<Client> {
        let mut client = Client::connect(&self.address, &self.key)?;
        self.secret.as_ref().map(|secret| client.prove(secret)).transpose()?;
        Ok(client)
    }
}
