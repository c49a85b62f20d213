//! Linking devices and keepers by short-lived codes.

use std::{sync::Arc, time::Duration};

use aether_core::{PublicKey, SecretKey, Signature};
use aether_mesh::identity::peer_id;

use super::{
    code::{Code, Purpose, hash_secret},
    error::{PeopleError, Result},
    folder::Known,
    handle::{People, Person, check_name},
    proto::{Card, MAX_NODES, MAX_NODES_EVER, NodeKind, Reply, Request, Secret},
    words::Words,
};
use crate::{log::proto::time::Wall, replication::wall};

/// A code that this node has made.
pub(super) struct OpenLink {
    kind: NodeKind,
    made: Wall,
    /// The person key, until the code is used.
    key: Option<SecretKey>,
    claimant: Option<PublicKey>,
}

impl OpenLink {
    /// A clock that is set back doesn't prolong the code.
    pub(super) fn is_valid(&self, now: Wall) -> bool {
        now.since(self.made).max(self.made.since(now)) < People::LINK_LIFETIME
    }
}

impl People {
    /// How long a link code works.
    pub const LINK_LIFETIME: Duration = Duration::from_secs(600);

    /// Returns a code by which one node can [join](Self::join) this device's person. This node must
    /// keep running, and has the person's key in memory, until the code is used or expires.
    pub async fn link(&self, words: &Words, kind: NodeKind) -> Result<String> {
        let key = self.check_words(words)?;
        let card = &self.own()?.profile.card;
        // The last places are left to recoveries.
        if card.current().count() >= MAX_NODES || card.nodes().len() + MAX_NODES >= MAX_NODES_EVER {
            return Err(PeopleError::TooMany("devices and keepers"));
        }
        let issued = Code::issue(&self.driver.node, Purpose::Link(kind), Some(key.public()));
        let (code, hash) = issued.await?;
        let links = &mut self.state().links;
        if links.len() >= MAX_NODES {
            let oldest = links.values().map(|link| link.made).min();
            links.retain(|_, link| Some(link.made) != oldest);
        }
        links.insert(hash, OpenLink { kind, made: wall(), key: Some(key), claimant: None });
        Ok(code)
    }

    /// Makes this node a device or keeper of the person who made a code of that kind. Their spaces
    /// are open when the call returns, and it waits while their entries arrive.
    pub async fn join(&self, code: &str, kind: NodeKind, name: &str) -> Result<Person> {
        check_name(name)?;
        let code = Code::parse(&self.driver.node, Purpose::Link(kind), code)?;
        let person = code.person.expect("a link code names its person");
        self.check_free(person, kind)?;
        let consent = Card::consent(self.driver.node.secret_key(), &person, kind, name);
        let request = Request::Link(code.secret, name.to_owned(), consent);
        let known = match self.call_issuer(&code, &request).await? {
            Reply::Profile(profile) if profile.card.person() == person => {
                self.adopt(*profile, kind).await?
            }
            _ => return Err(PeopleError::Unreachable(peer_id(&code.issuer))),
        };
        self.add_contacts(&known.profile.card, &code.addresses).await?;
        self.follow_list(&known).await?;
        let spaces = self.spaces_of(&known).await?;
        let issuer = [code.issuer];
        futures::future::join_all(spaces.iter().map(|space| space.catch_up(&issuer))).await;
        Ok(Person::of(&known.profile))
    }

    /// Answers a node that redeems a code. The same node may ask again.
    pub(super) async fn admit_linked(
        &self,
        node: PublicKey,
        secret: &Secret,
        name: String,
        consent: Signature,
    ) -> Result<Arc<Known>> {
        let hash = hash_secret(secret);
        let claim = |link: &mut OpenLink| {
            let is_claimed = link.is_valid(wall()) && *link.claimant.get_or_insert(node) == node;
            is_claimed.then(|| (link.kind, link.key.clone()))
        };
        let claimed = self.state().links.get_mut(&hash).and_then(claim);
        let (kind, Some(key)) = claimed.ok_or(PeopleError::Expired)? else { return self.own() };
        let signer = key.clone();
        let add = move |_: &Self, known: &mut Known| {
            let card = &mut known.profile.card;
            match card.add(&signer, node, kind, &name, consent) {
                true => Ok(()),
                false if card.has_removed(&node) => Err(PeopleError::Removed),
                false => Err(PeopleError::Taken(card.name().to_owned())),
            }
        };
        let known = self.update(key.public(), add).await?;
        self.admit_everywhere(&key).await?;
        self.state().links.entry(hash).and_modify(|link| link.key = None);
        Ok(known)
    }
}
