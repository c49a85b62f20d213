//! The task that keeps a person's nodes up to date, and makes private spaces follow the cards.
//!
//! It sleeps on a node without people whose private spaces don't change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use aether_core::{Domain, Hash, PublicKey, Time};
use aether_mesh::Clock;
use aether_task::{JoinSet, spawn_blocking};
use futures::FutureExt as _;
use tokio::time::sleep;

use super::{
    error::{PeopleError, Result},
    folder::Known,
    handle::People,
    proto::{Card, NodeKind},
};
use crate::{
    log::proto::id::SpaceId,
    replication::{
        ChangedSpaces, DriverHandle, OpenError, Request, Space, proto::replica::Replica, wall,
    },
};

const INPUTS: Domain = Domain::new("aether 2027-01 tended space v1");

/// The least and the longest time between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(200);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The delay before a job that didn't finish is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How often profiles are exchanged without a change, in case the other node has lost its own.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum number of jobs at a time.
const MAX_JOBS: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Exchange { person: PublicKey, node: PublicKey },
    Space(SpaceId),
}

/// What a job has dealt with, so that it needn't do so again.
enum Done {
    Sent(Arc<Known>, Time),
    Inputs(Hash),
}

#[derive(Default)]
struct Tender {
    tasks: JoinSet<(Job, Option<Done>)>,
    /// When a job may start next. That is [`Time::MAX`] while it runs.
    not_before: BTreeMap<Job, Time>,
    done: BTreeMap<Job, Done>,
    changed: BTreeSet<SpaceId>,
}

pub(super) async fn run(driver: Weak<DriverHandle>, changed: Arc<ChangedSpaces>) {
    let clock = Clock::start();
    let mut tender = Tender::default();
    while let Some(people) = driver.upgrade().map(People::new) {
        tender.changed.extend(changed.take());
        if let Err(error) = tender.round(&people, clock.now()).await {
            tracing::debug!(error = error.describe(), "failed to look after people");
        }
        let has_work = !tender.changed.is_empty() || !tender.tasks.is_empty();
        let has_timer = has_work || !people.state().people.is_empty();
        drop(people);
        sleep(MIN_PAUSE).await;
        tokio::select! {
            () = changed.wake.notified() => {}
            () = sleep(MAX_PAUSE), if has_timer => {}
        }
    }
}

impl Tender {
    async fn round(&mut self, people: &People, now: Time) -> Result<()> {
        people.state().links.retain(|_, link| link.is_valid(wall()));
        while let Some(Ok((job, done))) = self.tasks.try_join_next() {
            self.not_before.insert(job, if done.is_some() { now } else { now + RETRY_DELAY });
            if let (Job::Space(space), None) = (job, &done) {
                self.changed.insert(space);
            }
            self.done.extend(done.map(|done| (job, done)));
        }
        self.not_before.retain(|_, at| *at > now);
        if !self.changed.is_empty() {
            self.start_spaces(people).await?;
        }
        let all = people.current();
        if !all.is_empty() {
            self.start_exchanges(people, &all, now).await?;
        }
        for known in &all {
            people.follow_list(known).await?;
        }
        Ok(())
    }

    fn may_start(&self, job: &Job) -> bool {
        self.tasks.len() < MAX_JOBS && !self.not_before.contains_key(job)
    }

    fn start(&mut self, job: Job, work: impl Future<Output = Option<Done>> + Send + 'static) {
        self.not_before.insert(job, Time::MAX);
        self.tasks.spawn(work.map(move |done| (job, done)));
    }

    async fn start_exchanges(
        &mut self,
        people: &People,
        all: &[Arc<Known>],
        now: Time,
    ) -> Result<()> {
        let online: BTreeSet<_> = people.online().await?.into_iter().collect();
        self.done
            .retain(|job, _| !matches!(job, Job::Exchange { node, .. } if !online.contains(node)));
        for known in all {
            let card = &known.profile.card;
            for node in card.nodes().keys().copied().filter(|node| online.contains(node)) {
                let job = Job::Exchange { person: card.person(), node };
                let is_sent = matches!(self.done.get(&job), Some(Done::Sent(sent, at))
                    if Arc::ptr_eq(sent, known) && now < *at + EXCHANGE_INTERVAL);
                if !is_sent && self.may_start(&job) {
                    let people = people.clone();
                    let known = Arc::clone(known);
                    self.start(job, async move {
                        let sent = people.exchange(&known.profile, node).await;
                        let is_done = sent.is_ok() || known.profile.card.has_removed(&node);
                        is_done.then_some(Done::Sent(known, now))
                    });
                }
            }
        }
        Ok(())
    }

    async fn start_spaces(&mut self, people: &People) -> Result<()> {
        let open = people.open_spaces().await?;
        self.changed.retain(|space| open.contains_key(space));
        self.done.retain(|job, _| !matches!(job, Job::Space(space) if !open.contains_key(space)));
        people.state().warnings.retain(|space, _| open.contains_key(space));
        for (id, space) in open {
            let job = Job::Space(id);
            if self.may_start(&job) && self.changed.remove(&id) {
                let before = self.done.remove(&job);
                self.start(job, async move {
                    Box::pin(tend(&space, before)).await.unwrap_or_else(|error| {
                        let warning =
                            format!("failed to admit people's nodes: {}", error.describe());
                        space.node_people().state().warnings.insert(id, vec![warning]);
                        None
                    })
                });
            }
        }
        Ok(())
    }
}

/// Makes a space follow its members' cards. Returns `None` if that has to be tried again.
async fn tend(space: &Space, before: Option<Done>) -> Result<Option<Done>> {
    let people = space.node_people();
    let (persons, operations) = space
        .inspect(|replica| {
            let access = replica.access();
            let keys =
                access.members().map(|(key, _)| key).chain(access.genesis().owners().to_vec());
            (
                keys.filter(|key| access.role_as_person(key).is_some()).collect::<Vec<_>>(),
                access.len(),
            )
        })
        .await?;
    if let Ok(own) = people.own()
        && persons.contains(&own.profile.card.person())
        && !own.profile.is_vouched_for(&space.id())
    {
        people.list_space(space.genesis()).await?;
    }
    let mut listing = people.current();
    listing.retain(|known| known.profile.has(&space.id()));
    let ours: Vec<_> = listing.iter().map(|known| known.profile.card.clone()).collect();
    note_owners(space, &ours).await?;
    let inputs = hash_inputs(space, &persons, &ours, operations).await?;
    if matches!(before, Some(Done::Inputs(known)) if known == inputs) {
        return Ok(before);
    }
    space.drop_ended_invites().await;
    for card in &ours {
        space.store_card(card).await?;
    }
    let cards = space.cards(persons).await?;
    let admitted = space.admit_nodes(cards.clone()).await;
    let mut is_done = space.expel_lost(cards.clone()).await?;
    admitted?;
    let is_listed = |card: &&Card| cards.iter().any(|other| other.person() == card.person());
    for card in cards.iter().chain(ours.iter().filter(|card| !is_listed(card))) {
        is_done &= space.pass_on_card(card).await?;
    }
    let warnings = space.lingering(cards).await?;
    people.state().warnings.insert(space.id(), warnings);
    Ok(is_done.then_some(Done::Inputs(inputs)))
}

/// Tells the replica and the files whose the space is here, by the cards that list it.
async fn note_owners(space: &Space, ours: &[Card]) -> Result<()> {
    let people = space.node_people();
    let keeps = |card: &Card| card.kind_of(&people.node_key()) == Some(NodeKind::Keeper);
    let is_kept = !ours.is_empty() && ours.iter().all(keeps);
    let is_forgotten = people.own().is_ok_and(|own| own.profile.has_forgotten(&space.id()));
    let note = move |replica: &mut Replica<_>, _| {
        replica.set_forgotten(is_forgotten);
        if is_kept {
            replica.keep_for_others();
        }
    };
    space.visit(note).await;
    let nodes = ours.iter().flat_map(Card::current).map(|(node, _)| node).collect();
    space.notify(Request::Kin { space: space.id(), nodes }).await;
    let persons = ours.iter().map(Card::person).filter(|_| is_kept);
    space.attachments().charge_to(persons.max_by_key(|person| space.genesis().is_owner(person)));
    for card in ours.iter().filter(|card| card.lost_devices().next().is_some()) {
        space.hold_card(card).await?;
    }
    Ok(())
}

/// Hashes all that decides what is to be done, which costs less than verifying the cards.
async fn hash_inputs(
    space: &Space,
    persons: &[PublicKey],
    ours: &[Card],
    operations: usize,
) -> Result<Hash> {
    let mut hasher = INPUTS.hasher();
    hasher.update(&operations.to_be_bytes());
    for card in ours {
        hasher.update(&card.encode());
    }
    let listed: Vec<_> = persons.iter().copied().chain(ours.iter().map(Card::person)).collect();
    let held = space.inspect(move |replica| {
        let cards = listed.iter().filter_map(|person| replica.card(person).ok().flatten());
        let cards: Vec<_> = cards.flatten().collect();
        // Each new peer may lack a card.
        let peers = replica.peers().filter(|_| !cards.is_empty()).flat_map(|peer| *peer.as_bytes());
        [peers.collect(), cards].concat()
    });
    hasher.update(&held.await?);
    let space = space.clone();
    let persons = persons.to_vec();
    let read = move || {
        for person in persons {
            hasher.update(person.as_bytes()).update(&space.card_values(&person)?.concat());
        }
        Ok::<_, PeopleError>(hasher.finish())
    };
    spawn_blocking(read).await.map_err(|_| OpenError::Closed)?
}
