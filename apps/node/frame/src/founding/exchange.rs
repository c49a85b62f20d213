//! The service by which the nodes of a cluster ask each other.

use std::{sync::Arc, time::Duration};

use aether_mesh::{Call, CallFailed, Closed, Failure, PeerId, Service, identity};
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::{
    Founding, members,
    proto::{
        survey::{Heard, Peer, Statement, Survey},
        terms::shorten,
    },
};

const SERVICE: &str = "aether-cluster";
const STATEMENT: &str = "statement";

/// The code of the failure that answers a wrong proof.
const OTHER_SECRET: u32 = 1;
/// How long a node may take to answer. A founding needs all answers in one round, also on a busy
/// machine.
const DEADLINE: Duration = Duration::from_secs(5);
/// The most nodes outside the members that are asked in a round.
const MAX_GUESTS: usize = 64;
/// Up to this many guests all ask each other.
const FEW_GUESTS: usize = 16;

#[derive(Serialize, Deserialize)]
struct Reply {
    /// Shows that the replying node knows the secret too: any node can offer the service.
    proof: String,
    name: Option<String>,
    statement: Statement,
}

impl Founding {
    pub(super) async fn serve(self: &Arc<Self>) -> anyhow::Result<()> {
        let founding = Arc::downgrade(self);
        let statement = move |call: Call<String>| {
            let founding = founding.upgrade();
            async move { founding.ok_or(Closed)?.reply(call.caller, &call.value).await }
        };
        let service = Service::new().endpoint(STATEMENT, statement);
        self.node.serve(SERVICE, service).await?.detach();
        Ok(())
    }

    fn own_proof(&self) -> String {
        let me = self.node.secret_key().public();
        let proof = self.settings.secret().map(|secret| members::proof(&secret, &me).to_string());
        proof.unwrap_or_default()
    }

    fn is_proof_of(&self, peer: PeerId, text: &str) -> bool {
        let known = self.settings.secret().zip(identity::public_key(&peer));
        known.is_some_and(|(secret, key)| Some(members::proof(&secret, &key)) == text.parse().ok())
    }

    async fn reply(&self, caller: PeerId, proof: &str) -> Result<Reply, Failure> {
        if !self.is_proof_of(caller, proof) {
            return Err(Failure::new(OTHER_SECRET, "the nodes differ in cluster.secret"));
        }
        let entries = self.entries();
        let answers = join_all(entries.iter().map(|entry| entry.answer())).await;
        let mut statement = Statement { settings: Some(self.terms()), ..Statement::default() };
        for (entry, answer) in entries.iter().zip(answers) {
            if answer.open_copy().is_none() {
                statement.terms.insert(entry.label.clone(), entry.terms.clone());
            }
            if entry.has_joined().await {
                statement.joined.insert(entry.label.clone());
            }
            statement.answers.insert(entry.label.clone(), answer);
        }
        Ok(Reply { proof: self.own_proof(), name: self.settings.node.clone(), statement })
    }

    /// Asks the other members, and the other nodes that offer the service.
    pub(super) async fn survey(&self) -> Survey {
        let me = self.node.id();
        let ids: Vec<_> = self.members.iter().map(identity::peer_id).collect();
        let members = ids.iter().zip(&self.settings.members).filter(|(id, _)| **id != me);
        let members: Vec<_> = members.map(|(id, name)| self.ask(*id, Some(name))).collect();
        let instances = self.node.client(SERVICE).instances().await.unwrap_or_default();
        let guests = instances.into_iter().map(|instance| instance.peer);
        let guests = guests.filter(|id| *id != me && !ids.contains(id)).take(MAX_GUESTS);
        let guests: Vec<_> = guests.map(|id| self.ask(id, None)).collect();
        let (members, guests) = if ids.contains(&me) || guests.len() < FEW_GUESTS {
            tokio::join!(join_all(members), join_all(guests))
        } else {
            // Asking keeps a connection open. A member that answers has asked the guests itself.
            let members = join_all(members).await;
            let is_alone = members.iter().all(|member| member.statement().is_none());
            let is_needed = is_alone && self.lacks_copy().await;
            (members, if is_needed { join_all(guests).await } else { Vec::new() })
        };
        Survey { settings: self.terms(), members, guests }
    }

    async fn lacks_copy(&self) -> bool {
        join_all(self.entries().iter().map(|entry| entry.is_lacking())).await.contains(&true)
    }

    /// `member` is the peer's entry in the list of members, if it has one.
    async fn ask(&self, peer: PeerId, member: Option<&String>) -> Peer {
        let mut name = member.cloned();
        let call = self.node.client(SERVICE).call::<Reply>(STATEMENT, &self.own_proof());
        let heard = match call.peer(&peer).deadline(DEADLINE).idempotent().await {
            Ok(reply) if self.is_proof_of(peer, &reply.proof) => {
                name = name.or(reply.name.as_deref().map(shorten));
                Heard::Statement(reply.statement)
            }
            Ok(_) => Heard::OtherSecret,
            Err(CallFailed::Service(failure)) if failure.code == OTHER_SECRET => Heard::OtherSecret,
            Err(_) => Heard::Silence,
        };
        Peer { name: name.unwrap_or_else(|| peer.to_string()), heard }
    }
}
