//! Sending requests to other nodes.

use std::{sync::Arc, time::Duration};

use aether_core::{Domain, Hash, PublicKey};
use aether_mesh::identity::peer_id;
use aether_task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::{
    code::Code,
    error::{PeopleError, Result},
    folder::Known,
    handle::People,
    proto::{MAX_MESSAGE, Profile, Reply, Request},
};
use crate::replication::Errand;

/// The name of the streams.
pub(super) const STREAM: &str = "people/1";

/// How long a call may take, and how long a node that a user has named is sought.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Returns what [`Request::Knows`] names a person by, for one receiver.
pub(super) fn alias(person: &PublicKey, receiver: &PublicKey) -> Hash {
    const ALIAS: Domain = Domain::new("aether 2027-01 person alias v1");
    ALIAS.hasher().update(person.as_bytes()).update(receiver.as_bytes()).finish()
}

impl People {
    pub(super) async fn call(&self, node: PublicKey, request: &Request) -> Result<Reply> {
        let call = async {
            let stream = self.driver.node.open_shared_stream(peer_id(&node), STREAM).await.ok()?;
            let (mut writer, mut reader) = stream.into_frames(MAX_MESSAGE);
            writer.send(request.encode().into()).await.ok()?;
            let reply = reader.next().await.ok()??;
            spawn_blocking(move || Reply::decode(&reply)).await.ok()?
        };
        match timeout(PATIENCE, Box::pin(call)).await.ok().flatten() {
            None => Err(PeopleError::Unreachable(peer_id(&node))),
            Some(Reply::Refused(reason)) => Err(PeopleError::Refused(reason)),
            Some(reply) => Ok(reply),
        }
    }

    /// Dials the node that made a code, and calls it. Such a request may be repeated.
    pub(super) async fn call_issuer(&self, code: &Code, request: &Request) -> Result<Reply> {
        let _errand = Errand::dial(&self.driver.node, code.addresses.clone()).await?;
        let calling = async {
            loop {
                match self.call(code.issuer, request).await {
                    Err(PeopleError::Unreachable(_)) => sleep(RETRY_DELAY).await,
                    outcome => return outcome,
                }
            }
        };
        let unreachable = PeopleError::Unreachable(peer_id(&code.issuer));
        timeout(PATIENCE, calling).await.unwrap_or(Err(unreachable))
    }

    /// Returns as much of a profile as a node may see: a removed one learns only of its removal.
    pub(super) fn shown_to(&self, profile: &Profile, node: PublicKey) -> Profile {
        match profile.card.kind_of(&node) {
            Some(_) => profile.clone(),
            None => Profile::new(profile.card.excerpt(&[node, self.node_key()])),
        }
    }

    /// Merges a profile that a node has sent, if that is one of the person's current nodes.
    pub(super) async fn merge_from(&self, node: PublicKey, theirs: Profile) -> Result<Arc<Known>> {
        let person = theirs.card.person();
        let merge = move |people: &Self, known: &mut Known| {
            people.known(&person)?;
            // Only the person can sign a card, so its sender doesn't matter.
            known.profile.card.merge(&theirs.card);
            if known.profile.card.kind_of(&node).is_some() {
                known.profile.merge(&theirs);
            }
            Ok(())
        };
        let known = self.update(person, merge).await?;
        self.accept_contact(&known.profile.card, node);
        Ok(known)
    }

    /// Merges profiles with one of a person's nodes.
    pub(super) async fn exchange(&self, profile: &Profile, node: PublicKey) -> Result<()> {
        let pair = (profile.card.person(), node);
        match self.call(node, &Request::Exchange(self.shown_to(profile, node))).await {
            Ok(Reply::Profile(theirs)) => {
                self.state().refusing.remove(&pair);
                self.merge_from(node, *theirs).await.map(drop)
            }
            Err(error @ PeopleError::Unreachable(_)) => Err(error),
            _ => {
                *self.state().refusing.entry(pair).or_default() += 1;
                Err(PeopleError::NoPerson)
            }
        }
    }

    /// Merges profiles with all of a person's nodes that are running.
    pub(super) async fn exchange_with_all(&self, person: PublicKey) -> Result<()> {
        let profile = &self.known(&person)?.profile;
        let mut nodes = self.online().await?;
        nodes.retain(|node| profile.card.kind_of(node).is_some());
        // Those that fail are tried again in the background.
        futures::future::join_all(nodes.iter().map(|node| self.exchange(profile, *node))).await;
        Ok(())
    }
}
