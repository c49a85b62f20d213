//! A Byzantine validator: uses a real validator's key to vote for two blocks in the same view.
//!
//! It uses the group wire format (`aether_consensus::proto::message`): each frame has a four-byte
//! big-endian length prefix, and starts with a 0 if it carries a message.

use std::path::Path;

use aether_consensus::{GroupId, proto::message::Message};
use aether_core::{Domain, Hash, SecretKey};
use aether_light::{Choice, SignedVote, Vote};
use aether_mesh::{Node, PeerId, Preset, Stream, identity};
use anyhow::{Context as _, Result};
use tokio::io::AsyncWriteExt as _;

/// The hash domain for blocks that were never proposed.
const BLOCK: Domain = Domain::new("aether 2026-12 lab lie v1");

/// An equivocating node with a validator's key, and its links to the other validators.
#[derive(Debug)]
pub struct Equivocator {
    node: Node,
    key: SecretKey,
    group: GroupId,
    /// The node's index in the validator set.
    index: u16,
    /// Streams to the other validators. A stream can break when a simultaneous dial creates a
    /// duplicate connection, which is then closed.
    links: Vec<(PeerId, Option<Stream>)>,
}

impl Equivocator {
    /// Impersonates a stopped validator, using its key file. `validators` is the full validator
    /// set, in order.
    pub async fn start(
        key: &Path,
        mesh: &str,
        seed: &str,
        group: &str,
        validators: &[String],
    ) -> Result<Self> {
        let key = identity::load(key)?;
        let group = GroupId::from_hash(group.parse::<Hash>()?);
        let node = Node::builder(Preset::Local).mesh(mesh).key(key.clone()).seed(seed);
        let node = node.spawn().await?;
        let me = node.id().to_string();
        let index = validators.iter().position(|peer| *peer == me);
        let index = u16::try_from(index.context("the key does not belong to a validator")?)?;
        let others = validators.iter().filter(|peer| **peer != me);
        let links = others.map(|peer| Ok((peer.parse()?, None))).collect::<Result<_>>()?;
        Ok(Self { node, key, group, index, links })
    }

    /// Votes for two blocks in one view, and sends both votes to every reachable validator.
    pub async fn lie(&mut self, view: u64) -> Result<()> {
        let votes = [self.vote(view, "this")?, self.vote(view, "that")?].concat();
        let name = format!("group/1/{}", &self.group.to_string()[..32]);
        for (peer, link) in &mut self.links {
            let send = async {
                let stream = match link.take() {
                    Some(stream) => stream,
                    None => self.node.open_stream(*peer, &name).await?,
                };
                let stream = link.insert(stream);
                stream.write_all(&votes).await?;
                anyhow::Ok(stream.flush().await?)
            };
            if send.await.is_err() {
                *link = None;
            }
        }
        Ok(())
    }

    /// Encodes a frame with a vote for a block that was never proposed.
    fn vote(&self, view: u64, block: &str) -> Result<Vec<u8>> {
        let choice = Choice::Notarize(BLOCK.hash(block.as_bytes()));
        let vote = Vote { epoch: 0, view, choice };
        let signature = self.key.sign(&vote.digest(&self.group));
        let vote = Message::Vote(SignedVote { vote, signer: self.index, signature }).encode();
        let len = u32::try_from(1 + vote.len())?.to_be_bytes();
        Ok([&len[..], &[0], &vote].concat())
    }

    /// Shuts down, so that the real validator can return.
    pub async fn stop(self) {
        drop(self.links);
        self.node.shutdown().await;
    }
}
