//! Client methods for EVM chains.

use std::time::Duration;

use bytes::Bytes;

use super::{Chain, ChainImport, ChainProof, ChainVote, ChainVoted, NewChain};
use crate::{
    client::{Client, ClientError, TIMEOUT},
    groups::{
        Group,
        client::{GroupCall, with_timeout},
    },
};

/// The time allowed for a request that carries a chain's whole state.
const STATE_TIMEOUT: Duration = Duration::from_secs(1800);

impl Client {
    /// Founds an EVM chain.
    pub async fn create_chain(&self, new: &NewChain) -> Result<Group, ClientError> {
        self.json(self.http.post(self.path(["v1", "chains"])?).json(new).timeout(TIMEOUT)).await
    }

    /// Founds an EVM chain from a genesis file.
    pub async fn import_chain(&self, import: &ChainImport) -> Result<Group, ClientError> {
        let request = self.http.post(self.path(["v1", "imports", "chains"])?);
        self.json(request.json(import).timeout(STATE_TIMEOUT)).await
    }

    /// Returns a genesis file with the state of an EVM chain.
    pub async fn export_chain(&self, chain: &str, call: GroupCall) -> Result<Bytes, ClientError> {
        let mut url = self.path(["v1", "chains", chain, "export"])?;
        call.add_read_query(&mut url);
        self.bytes(self.http.get(url).timeout(call.deadline + STATE_TIMEOUT)).await
    }

    /// Lists the node's EVM chains that have started.
    pub async fn chains(&self) -> Result<Vec<Chain>, ClientError> {
        self.json(self.http.get(self.path(["v1", "chains"])?).timeout(TIMEOUT)).await
    }

    /// Returns an EVM chain's parameters, and the node's latest block.
    pub async fn chain(&self, chain: &str) -> Result<Chain, ClientError> {
        self.json(self.http.get(self.path(["v1", "chains", chain])?).timeout(TIMEOUT)).await
    }

    /// Casts or withdraws the node's vote on an EVM chain's settings.
    pub async fn vote_in_chain(
        &self,
        chain: &str,
        vote: &ChainVote,
        call: GroupCall,
    ) -> Result<ChainVoted, ClientError> {
        let mut url = self.path(["v1", "chains", chain, "votes"])?;
        call.add_deadline(&mut url);
        self.json(with_timeout(self.http.post(url).json(vote), call)).await
    }

    /// Returns a proof of the account or the transaction `of`, or of one of that account's slots.
    pub async fn chain_proof(
        &self,
        chain: &str,
        of: &str,
        slot: Option<&str>,
        call: GroupCall,
    ) -> Result<ChainProof, ClientError> {
        let mut url = self.path(["v1", "chains", chain, "proof"])?;
        url.query_pairs_mut().append_pair("of", of).extend_pairs(slot.map(|slot| ("slot", slot)));
        call.add_deadline(&mut url);
        self.json(with_timeout(self.http.get(url), call)).await
    }
}
