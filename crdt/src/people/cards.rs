//! Passing cards on through any node of a space, until an admin has done what they call for.
//!
//! Readers and keepers can't write a card to the space's map, so every node also holds such cards
//! beside the entries, and hands them to its peers. It stops serving the lost devices at once.

use aether_core::{PublicKey, wire::Reader};
use aether_task::spawn_blocking;
use futures::future::join_all;

use super::{
    error::{PeopleError, Result},
    proto::{Card, Planner, Request},
};
use crate::{
    log::proto::{access::Access, space::Role},
    replication::{OpenError, Space},
};

/// Whether the space's members aren't yet as a card says.
fn is_outstanding(access: &Access, me: PublicKey, card: &Card) -> bool {
    let planner = Planner::new(access, me, Role::Admin);
    let cards = std::slice::from_ref(card);
    let is_member = access.role_as_person(&card.person()).is_some();
    !planner.admissions(cards).is_empty()
        || !planner.expulsions(cards).is_empty()
        || (is_member && card.lost_devices().any(|device| access.has_grant(&device)))
        || !planner.adoption(card, me).is_empty()
}

impl Space {
    /// Returns the card of a person that this node holds beside the entries, or a blank one.
    pub(super) async fn held_card(
        &self,
        person: PublicKey,
    ) -> std::result::Result<Card, OpenError> {
        let Some(bytes) = self.inspect(move |replica| replica.card(&person)).await?? else {
            return Ok(Card::blank(person));
        };
        let read = spawn_blocking(move || Card::read(&mut Reader::new(&bytes)));
        Ok(read.await.map_err(|_| OpenError::Closed)?.unwrap_or(Card::blank(person)))
    }

    /// Durably merges a card into the one that this node holds.
    pub(super) async fn hold_card(&self, card: &Card) -> Result<()> {
        let held = self.held_card(card.person()).await?;
        let mut merged = held.clone();
        merged.merge(card);
        if merged != held && self.genesis().is_private() {
            let lost: Vec<_> = merged.lost_devices().collect();
            let person = merged.person();
            let bytes = merged.encode();
            self.write(move |replica, now, token| {
                replica.put_card(now, token, (person, &bytes), &lost);
            })
            .await?;
        }
        Ok(())
    }

    /// Takes a card from one of its person's nodes, or from a member.
    pub(super) async fn receive_card(&self, sender: PublicKey, card: Card) -> Result<()> {
        let me = self.node().secret_key().public();
        let shown = card.clone();
        let is_wanted = self.inspect(move |replica| {
            let is_known = shown.nodes().contains_key(&sender) || replica.may_read(&sender);
            let is_member = replica.access().role_as_person(&shown.person()).is_some();
            is_known.then(|| is_member && is_outstanding(replica.access(), me, &shown))
        });
        let Some(is_wanted) = is_wanted.await? else { return Ok(()) };
        if is_wanted {
            self.hold_card(&card).await?;
            self.driver().changed.insert(self.id());
        }
        let shown = card.clone();
        self.amend(move |planner, replica| match replica.role() >= Some(Role::Admin) {
            true => planner.adoption(&shown, sender),
            false => Vec::new(),
        })
        .await?;
        self.store_card(&card).await.map(drop)
    }

    /// Holds a card and hands it to the space's peers, if it is outstanding. Returns `false` if
    /// that has to be tried again.
    pub(super) async fn pass_on_card(&self, card: &Card) -> Result<bool> {
        let people = self.node_people();
        let me = people.node_key();
        let shown = card.clone();
        let receivers = self.inspect(move |replica| {
            // A node that has been sent nothing doesn't know who is a member.
            let is_new = replica.access().is_empty();
            let is_due = replica.role().is_some() && is_outstanding(replica.access(), me, &shown);
            let peers = replica.peers().filter(|peer| is_new || replica.may_read(peer));
            (is_new || is_due).then(|| (peers.collect::<Vec<_>>(), is_new))
        });
        let Some((receivers, is_new)) = receivers.await? else { return Ok(true) };
        self.hold_card(card).await?;
        let request = Request::Present(self.id(), card.clone());
        let replies = join_all(receivers.iter().map(|peer| people.call(*peer, &request))).await;
        Ok(!is_new
            && !replies.iter().any(|reply| matches!(reply, Err(PeopleError::Unreachable(_)))))
    }
}
