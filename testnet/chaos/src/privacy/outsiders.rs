//! Tries each protocol and stream of a node as an outsider.
//!
//! The list comes from the node: what its identify shows a member, and what `GET /v1/mesh` names.
//! A member must be able to open all of it, which shows that a refusal means something.

use std::{collections::BTreeSet, fs};

use anyhow::{Context as _, Result, anyhow, ensure};
use data_encoding::HEXLOWER;
use libp2p::identity::Keypair;

use super::{World, allowed::is_allowed, caller::Caller, client::Client};
use crate::{
    clock::{note, until},
    http::{list, text},
    proto::{
        laws::Rule,
        privacy::{
            Mesh, OWNER, Transport,
            laws::{APART, LEAKED, OLD_SECRET, OPENED},
        },
    },
};

/// A node ends the connection of a client that pushes nothing, so this is never opened.
const IDENTIFY_PUSH: &str = "/ipfs/id/push/1.0.0";

/// The kinds of frames on a blob's stream.
const GET: u8 = 0;
const HELD: u8 = 3;
const NOT_HELD: u8 = 4;

/// What a node offers its members.
struct Offer {
    protocols: BTreeSet<String>,
    streams: BTreeSet<String>,
    /// The protocol that opens any stream by its name.
    common: String,
}

/// Who tries a node.
struct Visitor {
    name: &'static str,
    key: Option<Keypair>,
    secret: Option<String>,
    /// What is broken if the visitor gets in.
    rule: Rule,
}

/// What a visitor has got.
struct Visit {
    /// The protocols that it has opened, or that were announced to it.
    reached: BTreeSet<String>,
    finds_blob: bool,
    heard: Vec<u8>,
}

impl World {
    pub(super) fn probe(
        &mut self,
        node: usize,
        transport: Transport,
        key_of: Option<usize>,
    ) -> Result<()> {
        let address = self.nodes[node].address(transport);
        if self.plan.mesh() == Mesh::Closed {
            return probe_closed(&address);
        }
        let offer = until(|| self.visit_as_member(node, &address)).context(APART)?;
        for visitor in self.visitors(node, key_of)? {
            let visit = self.visit(&address, &offer, &visitor)?;
            note(&format!("{} reaches {} protocols", visitor.name, visit.reached.len()));
            let mut forbidden = visit.reached;
            forbidden.retain(|protocol| !is_allowed(protocol, prefix(&offer.common)));
            let says = |what: String| anyhow!("{} {what} at node {node}", visitor.name);
            ensure!(
                forbidden.is_empty(),
                says(format!("gets {forbidden:?}")).context(visitor.rule)
            );
            ensure!(!visit.finds_blob, says("finds the owner's blob".to_owned()).context(LEAKED));
            self.belongings.ensure_absent(&visit.heard, "the answers to an outsider")?;
            self.count("protocols tried by outsiders", offer.protocols.len());
            self.count("former secrets tried", usize::from(visitor.rule == OLD_SECRET));
        }
        self.check_belongings()
    }

    fn visitors(&self, node: usize, key_of: Option<usize>) -> Result<Vec<Visitor>> {
        let key = key_of.map(|other| self.key_of(other)).transpose()?;
        let guess = Some("another mesh's secret".to_owned());
        let mut visitors = vec![
            Visitor { name: "a stock peer", key: key.clone(), secret: None, rule: OPENED },
            Visitor { name: "another mesh's node", key, secret: guess, rule: OPENED },
        ];
        visitors.extend(self.nodes[node].former_secrets.iter().map(|secret| Visitor {
            name: "a node with a former secret",
            key: None,
            secret: Some(secret.clone()),
            rule: OLD_SECRET,
        }));
        Ok(visitors)
    }

    fn key_of(&self, node: usize) -> Result<Keypair> {
        let file = fs::read_to_string(format!("{}/identity.key", self.nodes[node].machine.data()))?;
        let seed = file.lines().nth(1).context("the key's file is too short")?;
        let key = Keypair::ed25519_from_bytes(HEXLOWER.decode(seed.as_bytes())?)?;
        ensure!(key.public().to_peer_id().to_string() == self.peer(node), "it is another key");
        Ok(key)
    }

    fn connect_as_member(&self, node: usize, address: &str) -> Result<(Caller, Vec<String>)> {
        let secret = self.secret(node).context("the node has no secret")?;
        let mut member = Caller::new(address, None, Some(secret));
        let announced = member.call(Client::identify)?;
        let has_topics = announced.iter().any(|protocol| protocol.starts_with("/meshsub/"));
        ensure!(has_topics, "node {node} takes its own secret for an outsider's");
        Ok((member, announced))
    }

    /// Waits until a node admits the secret that its home folder has.
    pub(super) fn await_secret(&self, node: usize) -> Result<()> {
        let address = self.nodes[node].address(Transport::Tcp);
        until(|| self.connect_as_member(node, &address)).map(drop).context(APART)
    }

    /// Lists what a node offers, and opens all of it.
    fn visit_as_member(&self, node: usize, address: &str) -> Result<Offer> {
        let (mut member, mut announced) = self.connect_as_member(node, address)?;
        announced.retain(|protocol| protocol != IDENTIFY_PUSH);
        let mesh = self.api(node).get("/v1/mesh")?;
        let streams = list(&mesh["member_streams"])?.iter().chain(list(&mesh["shared_streams"])?);
        let streams = streams.map(|name| Ok(text(name)?.to_owned()));
        let streams = streams.collect::<Result<BTreeSet<_>>>()?;
        let common = announced.iter().find(|protocol| protocol.ends_with("/stream"));
        let common = common.context("the node announces no common protocol")?.clone();
        let protocols = BTreeSet::from_iter(announced.into_iter().chain(streams.clone()));
        for protocol in &protocols {
            let opened = member.call(|client| match streams.contains(protocol) {
                true => client.open_through(&common, protocol),
                false => client.open(protocol),
            })?;
            ensure!(opened.is_some(), "a member can't open {protocol}");
        }
        let finds_blob = member.call(|client| self.finds_blob(client, &common))?;
        ensure!(finds_blob || node != OWNER, "a member doesn't find the owner's blob");
        Ok(Offer { protocols, streams, common })
    }

    fn visit(&self, address: &str, offer: &Offer, visitor: &Visitor) -> Result<Visit> {
        let mut caller = Caller::new(address, visitor.key.clone(), visitor.secret.clone());
        let mut reached = BTreeSet::from_iter(caller.call(Client::identify)?);
        for protocol in &offer.protocols {
            reached.extend(caller.call(|client| client.open(protocol))?.map(|_| protocol.clone()));
        }
        for stream in &offer.streams {
            for request in self.requests()? {
                let sent = caller.call(|client| {
                    let opened = client.open_through(&offer.common, stream)?;
                    opened.map(|opened| client.finish(opened, &request)).transpose()
                })?;
                let Some(()) = sent else { break };
                reached.insert(stream.clone());
            }
        }
        let finds_blob = caller.call(|client| self.finds_blob(client, &offer.common))?;
        Ok(Visit { reached, finds_blob, heard: caller.heard })
    }

    /// Returns what an outsider sends on a stream: an id that it may have seen in a log, both bare
    /// and as a frame.
    fn requests(&self) -> Result<[Vec<u8>; 2]> {
        let id = HEXLOWER.decode(self.belongings.space.as_bytes())?;
        Ok([frame(&id)?, id])
    }

    /// Asks for the owner's blob by its id, and returns whether the node offers it.
    fn finds_blob(&self, client: &mut Client, common: &str) -> Result<bool> {
        let stream = client.open_through(common, &format!("{}blob/1", prefix(common)))?;
        let mut stream = stream.context("the node serves no blobs")?;
        let get = [vec![GET], HEXLOWER.decode(self.belongings.blob.as_bytes())?].concat();
        let Ok([_, _, _, _, kind]) = client.ask(&mut stream, &frame(&get)?) else {
            // A node drops the stream of an outsider that shares no blob with it, and goes on.
            return client.identify().map(|_| false);
        };
        ensure!(kind == HELD || kind == NOT_HELD, "a blob's stream begins with frame {kind}");
        Ok(kind == HELD)
    }
}

/// Returns what the names of a mesh's own protocols begin with.
fn prefix(common: &str) -> &str {
    common.trim_end_matches("stream")
}

fn frame(body: &[u8]) -> Result<Vec<u8>> {
    Ok([&u32::try_from(body.len())?.to_be_bytes(), body].concat())
}

/// A node of a closed mesh ends a stranger's connection before any protocol.
fn probe_closed(address: &str) -> Result<()> {
    let mut client = until(|| Client::connect(address, &Keypair::generate_ed25519()))?;
    let Ok(announced) = client.identify() else { return Ok(()) };
    Err(anyhow!("a stranger is offered {announced:?}").context(OPENED))
}
