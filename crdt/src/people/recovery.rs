//! What the words do when devices are lost: removing one, and recovering without any.

use std::{collections::BTreeSet, time::Duration};

use aether_core::{PublicKey, SecretKey};
use aether_mesh::{
    Multiaddr, PeerId,
    identity::{self, peer_id},
};
use futures::{
    StreamExt as _,
    future::{BoxFuture, join_all},
    stream,
};
use tokio::time::{sleep, timeout};

use super::{
    calls::{PATIENCE, RETRY_DELAY, alias},
    error::{PeopleError, Result},
    folder::Known,
    handle::People,
    members::Participant,
    proto::{Card, NodeKind, Profile, Reply, Request},
    words::Words,
};
use crate::{
    log::proto::{id::SpaceId, space::Genesis},
    replication::{Errand, ProblemKind, Space},
};

/// Number of nodes that are asked for a person at a time.
const MAX_ASKING: usize = 32;
/// How long one of them may hold up the next round. A lost device may still be listed as a member.
const ASK_TIMEOUT: Duration = Duration::from_secs(4);

/// What a removal or a recovery did in one of the person's spaces.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpaceReport {
    /// The space's id.
    pub id: SpaceId,
    /// The space's name.
    pub name: String,
    /// What is left to do, if anything.
    pub problem: Option<String>,
    /// The members that a removed device has let in. They stay, so the user should check them.
    pub admitted: Vec<Participant>,
}

impl People {
    /// Removes one of the person's devices or keepers for good, and expels it from the spaces that
    /// the person owns. In other spaces an admin's node expels it when it learns of this.
    ///
    /// The device's writes that this node lacks become void, so it first syncs with the other
    /// members. Unless `force` is set, it refuses while one of the person's keepers is away or full
    /// or, in a space without keepers, while it reaches no other member.
    /// Removing a node again finishes what was left to do.
    pub async fn remove(
        &self,
        words: &Words,
        node: &PeerId,
        force: bool,
    ) -> Result<Vec<SpaceReport>> {
        let key = self.check_words(words)?;
        let person = key.public();
        self.exchange_with_all(person).await?;
        let known = self.own()?;
        let card = &known.profile.card;
        let lost = identity::public_key(node).filter(|key| card.nodes().contains_key(key));
        let lost = lost.ok_or_else(|| PeopleError::NotFound(format!("device or keeper {node}")))?;
        if lost == self.node_key() {
            return Err(PeopleError::Itself);
        }
        self.follow_list(&known).await?;
        let is_device = card.nodes()[&lost].kind == NodeKind::Device;
        let mut owned = self.spaces_of(&known).await?;
        owned.retain(|space| is_device && space.genesis().is_owner(&person));
        if !force {
            let synced = join_all(owned.iter().map(|space| self.sync_without(space, card, lost)));
            synced.await.into_iter().collect::<Result<()>>()?;
        }
        let signer = key.clone();
        let remove = move |people: &Self, known: &mut Known| {
            known.profile.card.remove(&signer, &lost);
            people.vouch_for_all(known)
        };
        self.update(person, remove).await?;
        let owned: Vec<_> = owned.iter().map(|space| space.with_owner(key.clone())).collect();
        // Where this fails, the report says that the device still reads.
        join_all(owned.iter().map(|space| space.expel_now(lost))).await;
        let mut reports = self.apply_card(&key).await?;
        self.exchange_with_all(person).await?;
        let late = self.deliver().await?;
        for report in reports.iter_mut().filter(|report| late.contains(&report.id)) {
            report.problem.get_or_insert_with(|| NOT_DELIVERED.to_owned());
        }
        Ok(reports)
    }

    /// Catches up in a space before a device is removed.
    async fn sync_without(&self, space: &Space, card: &Card, device: PublicKey) -> Result<()> {
        let lost: BTreeSet<_> = card.lost_devices().chain([device]).collect();
        if space.standing().await?.role.is_none() {
            let mut nodes = self.online().await?;
            nodes.retain(|node| *node != device && card.kind_of(node).is_some());
            space.catch_up(&nodes).await;
        }
        // Any one keeper may be the only one that has a write, and a full one lacks some.
        let online = self.online().await?;
        let mut keepers = card.current().filter(|(_, kind)| *kind == NodeKind::Keeper);
        let are_all_there = keepers.all(|(key, _)| online.contains(&key));
        let problems = space.standing().await?.problems;
        let is_refused = problems.iter().any(|problem| problem.kind == ProblemKind::Refused);
        match are_all_there && !is_refused && space.sync_for_expulsion(lost).await? {
            true => Ok(()),
            false => Err(PeopleError::NotSynced(space.name().to_owned())),
        }
    }

    /// Makes this node a device of the words' person, and brings back their spaces from a keeper or
    /// another device. `addresses` are needed unless that one is a member of this node's mesh.
    /// Without them it also recovers from the spaces that this node has imported or joined.
    ///
    /// It waits while entries arrive, and may be called again, also on any other device, to finish
    /// what was left to do. Earlier devices stay until they are [removed](Self::remove).
    pub async fn recover(
        &self,
        words: &Words,
        device_name: &str,
        addresses: Vec<Multiaddr>,
    ) -> Result<Vec<SpaceReport>> {
        let key = words.key();
        let person = key.public();
        self.check_free(person, NodeKind::Device)?;
        let has_addresses = !addresses.is_empty();
        let errand = Errand::dial(&self.driver.node, addresses.clone()).await?;
        if self.known(&person).is_err() {
            let card = self.with_this_device(Card::blank(person), &key, device_name)?;
            let profile = match self.profile_from_spaces(&key, card.clone()).await? {
                Some(profile) if !has_addresses => profile,
                _ => timeout(PATIENCE, self.find_profile(card, &errand))
                    .await
                    .map_err(|_| PeopleError::UnknownPerson)??,
            };
            self.adopt(profile, NodeKind::Device).await?;
        }
        self.exchange_with_all(person).await?;
        self.add_contacts(&self.own()?.profile.card, &addresses).await?;
        let known = self.update(person, Self::vouch_for_all).await?;
        self.follow_list(&known).await?;
        // Only with the owner's grant does a keeper send anything.
        self.admit_everywhere(&key).await?;
        self.deliver().await?;
        let mut nodes = self.online().await?;
        nodes.retain(|node| known.profile.card.kind_of(node).is_some());
        let spaces = self.spaces_of(&known).await?;
        let synced = join_all(spaces.iter().map(|space| space.catch_up(&nodes))).await;
        self.apply_card(&key).await?;
        // A full keeper, whose copy may be incomplete, shows by refusing what that has written.
        self.deliver().await?;
        let mut reports = self.apply_card(&key).await?;
        for (space, with) in spaces.iter().zip(synced) {
            if let Some(report) = reports.iter_mut().find(|report| report.id == space.id())
                && report.problem.is_none()
            {
                report.problem = match with.is_empty() {
                    true => Some(NOT_SYNCED.to_owned()),
                    false => space.describe_lost_files().await,
                };
            }
        }
        Ok(reports)
    }

    /// Rebuilds a person's profile from the spaces on this node, if any of them has their card.
    async fn profile_from_spaces(&self, key: &SecretKey, card: Card) -> Result<Option<Profile>> {
        let person = card.person();
        let mut profile = Profile::new(card);
        for space in self.open_spaces().await?.into_values() {
            let role = space.inspect(move |replica| replica.access().role_as_person(&person));
            if role.await?.is_some() && space.genesis().is_private() {
                space.take_keys_of(key).await?;
                space.cards(vec![person]).await?.iter().for_each(|card| profile.card.merge(card));
                profile.list(self.driver.node.secret_key(), space.genesis());
            }
        }
        Ok(Some(profile).filter(|profile| !profile.card.name().is_empty()))
    }

    /// Asks the members of the mesh and the dialed nodes, until one has the profile of a card's
    /// person.
    async fn find_profile(&self, card: Card, dialed: &Errand) -> Result<Profile> {
        let person = card.person();
        let exchange = &Request::Exchange(Profile::new(card));
        loop {
            let nodes = self.members_and(dialed.reached().await).await?;
            let asking = stream::iter(nodes).map(|node| async move {
                let knows = Request::Knows(alias(&person, &node));
                timeout(ASK_TIMEOUT, self.call(node, &knows))
                    .await
                    .map_err(|_| PeopleError::UnknownPerson)??;
                self.call(node, exchange).await
            });
            let mut replies = asking.buffer_unordered(MAX_ASKING);
            while let Some(reply) = replies.next().await {
                if let Ok(Reply::Profile(profile)) = reply
                    && profile.card.person() == person
                    && !profile.card.name().is_empty()
                {
                    return Ok(*profile);
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Signs the spaces that only removed devices have signed.
    fn vouch_for_all(&self, known: &mut Known) -> Result<()> {
        for genesis in known.profile.spaces().cloned().collect::<Vec<_>>() {
            known.profile.list(self.driver.node.secret_key(), &genesis);
        }
        Ok(())
    }

    pub(super) async fn spaces_of(&self, known: &Known) -> Result<Vec<Space>> {
        let open = self.open_spaces().await?.into_values();
        Ok(open.filter(|space| known.profile.has(&space.id())).collect())
    }

    /// Gives the person's running nodes some time to take this node's writes. Returns the spaces
    /// in which they didn't. Those writes are sent later.
    async fn deliver(&self) -> Result<Vec<SpaceId>> {
        let known = self.own()?;
        if self.online().await?.iter().all(|node| known.profile.card.kind_of(node).is_none()) {
            return Ok(Vec::new());
        }
        let deliver = |space: Space| async move {
            (timeout(PATIENCE, space.synced()).await != Ok(Ok(()))).then(|| space.id())
        };
        let late = join_all(self.spaces_of(&known).await?.into_iter().map(deliver)).await;
        Ok(late.into_iter().flatten().collect())
    }

    /// Admits the person's nodes to the spaces that they own. It waits for no other node.
    pub(super) async fn admit_everywhere(&self, key: &SecretKey) -> Result<()> {
        let known = self.own()?;
        let spaces = self.spaces_of(&known).await?;
        let owned = spaces.iter().filter(|space| space.genesis().is_owner(&key.public()));
        // What fails in a space is among its warnings.
        join_all(owned.map(|space| space.reclaim(key, &known.profile.card))).await;
        Ok(())
    }

    /// Does in each of the person's spaces what their card calls for, with their key.
    async fn apply_card(&self, key: &SecretKey) -> Result<Vec<SpaceReport>> {
        let profile = &self.own()?.profile;
        let open = &self.open_spaces().await?;
        let report = |genesis: Genesis| async move {
            let id = genesis.space_id();
            let outcome = match open.get(&id) {
                Some(space) => space.apply_card(key, &profile.card).await,
                None => Ok((Some(NOT_HERE.to_owned()), Vec::new())),
            };
            let (problem, admitted) =
                outcome.unwrap_or_else(|error| (Some(error.describe()), Vec::new()));
            SpaceReport { id, name: genesis.name().to_owned(), problem, admitted }
        };
        let spaces: Vec<_> = profile.spaces().cloned().collect();
        Ok(join_all(spaces.into_iter().map(report)).await)
    }
}

const NOT_HERE: &str = "closed or deleted on this device: repeat this on one that has the space";
const NOT_SYNCED: &str = "later writes may be missing, since none of the person's nodes has synced \
    it: if one is left, start it and repeat this";
const NOT_DELIVERED: &str = "the person's other nodes haven't taken the removal yet: check this \
    device's clock, and keep it running";
const NO_ROLE: &str = "this device has no role yet: it gets one when an admin's node connects";

impl Space {
    /// Boxed, so that the replica is compiled only in this crate.
    fn take_keys_of(&self, person: &SecretKey) -> BoxFuture<'_, Result<()>> {
        let person = person.clone();
        Box::pin(async move {
            self.write(move |replica, now, token| replica.take_keys_of(now, token, &person))
                .await?;
            self.unlocked().await;
            Ok(())
        })
    }

    async fn describe_lost_files(&self) -> Option<String> {
        match self.attachments().unavailable().await {
            Ok(0) => None,
            Ok(count) => Some(format!(
                "{count} of its files are on none of the running nodes: if a member has them, \
                 start its node"
            )),
            Err(error) => Some(format!("failed to look for its files: {error}")),
        }
    }

    /// Returns what is left to do, and whom removed devices have let in.
    async fn apply_card(
        &self,
        key: &SecretKey,
        card: &Card,
    ) -> Result<(Option<String>, Vec<Participant>)> {
        self.take_keys_of(key).await?;
        let was_empty = self.inspect(|replica| replica.access().is_empty()).await?;
        if self.genesis().is_owner(&card.person()) {
            self.reclaim(key, card).await?;
        }
        self.with_owner(key.clone()).expel_lost(vec![card.clone()]).await?;
        self.store_card(card).await?;
        self.pass_on_card(card).await?;
        let standing = self.standing().await?;
        let others = standing.problems.into_iter().filter(|problem| problem.kind.is_warning());
        let mut problems = self.lingering(vec![card.clone()]).await?;
        problems.extend(others.map(|problem| problem.message));
        problems.extend(standing.role.is_none().then(|| NO_ROLE.to_owned()));
        problems.extend(was_empty.then(|| NOT_SYNCED.to_owned()));
        let lost = card.nodes().keys().filter(|key| card.has_removed(key));
        let lost: Vec<_> = lost.map(peer_id).collect();
        let mut admitted = self.people().await?;
        admitted.retain(|member| {
            let kind = identity::public_key(&member.peer).and_then(|key| card.kind_of(&key));
            let expected = if member.is_keeper { NodeKind::Keeper } else { NodeKind::Device };
            kind != Some(expected) && member.admitted_by.iter().any(|by| lost.contains(by))
        });
        Ok((problems.into_iter().next(), admitted))
    }
}
