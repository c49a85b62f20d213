//! Certificates from an ACME certificate authority (CA, RFC 8555). One edge of a site orders and
//! renews each, and the others fetch it from any edge that has it.
//!
//! Each domain has its own certificate, so a domain that no longer points to the site doesn't
//! block the others.
//!
//! - `turns.rs`, `schedule.rs`: which edge orders, and when. They do no I/O.
//! - `domain.rs`, `certificate.rs`, `folder.rs`: what is known and stored of a domain.
//! - `authority.rs`: requests to the CA.
//! - This file: the task that drives them.

mod authority;
mod certificate;
mod domain;
mod folder;
pub(super) mod schedule;
mod turns;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use aether_listener::tls;
use aether_mesh::PeerId;
use ciborium::Value;
use futures::{
    StreamExt as _,
    future::ready,
    stream::{self, BoxStream, FuturesUnordered, SelectAll},
};
use http::HeaderValue;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{MissedTickBehavior, interval},
};

pub(super) use self::turns::Note;
use self::{
    authority::{Advice, Authority, Wish},
    certificate::Certificate,
    domain::{Domain, Tally},
    folder::Folder,
    schedule::Now,
    turns::Outcome,
};
use super::{
    HostError, HostOptions,
    challenges::Challenges,
    coverage::CertificateClock,
    exchange::send,
    expiry::Expiry,
    https::Shown,
    messages::{Abilities, Answer, Ask, Request},
};
use crate::{
    clock::instant,
    edge::Edge,
    edge::{NoReply, Role},
};

/// The interval at which the task looks for work and for new edges.
const TICK: Duration = Duration::from_millis(250);

/// The interval at which files that couldn't be written are tried again.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// Bounds on the interval between requests for the CA's renewal window.
const MIN_ADVICE_INTERVAL: Duration = Duration::from_secs(60);
const MAX_ADVICE_INTERVAL: Duration = Duration::from_secs(12 * 3600);

/// How long a node of a cluster orders nothing after its start. It has no ticket that would tell it
/// whether there are other edges.
const CLUSTER_DELAY: Duration = Duration::from_secs(10);

/// The most rounds at a time, besides that of the domain being ordered.
const MAX_ROUNDS: usize = 16;

/// The domains that need certificates, in lower case.
#[derive(Clone)]
pub(super) struct Domains(BTreeSet<String>);

impl Domains {
    pub(super) fn new(names: &[String]) -> Result<Self, HostError> {
        let domains: BTreeSet<String> = names.iter().map(|name| name.to_lowercase()).collect();
        for domain in &domains {
            // No CA issues a wildcard for a top-level domain.
            let parent =
                domain.strip_prefix("*.").filter(|rest| rest.trim_matches('.').contains('.'));
            let name = parent.unwrap_or(domain);
            if !tls::is_name(name) || name.parse::<std::net::IpAddr>().is_ok() {
                return Err(HostError::Domain(domain.clone()));
            }
        }
        Ok(Self(domains))
    }
}

/// Another edge's question about a domain of its site, with the part of the answer that all hosts
/// give.
pub(super) struct Asked {
    pub(super) caller: Role,
    pub(super) ask: Box<Ask>,
    pub(super) answer: Answer,
    pub(super) reply: oneshot::Sender<Value>,
}

/// A result of the work on a domain.
enum Event {
    Reply(PeerId, Result<Answer, NoReply>),
    RoundEnded,
    Advice(anyhow::Result<Option<Advice>>),
    Ordered(Result<Certificate, Outcome>),
}

/// The task that keeps the certificates valid.
pub(super) struct Acme {
    authority: Arc<Authority>,
    folder: Arc<Folder>,
    challenges: Challenges,
    shown: Shown,
    expiry: Arc<Expiry>,
    abilities: Abilities,
    /// Whether other nodes may have the same sites without a ticket.
    is_in_cluster: bool,
    /// What the log calls a reload.
    reload: &'static str,
    started: Instant,
    clock: CertificateClock,

    domains: BTreeMap<String, Domain>,
    /// The running rounds and requests to the CA, each with its domain's name and id.
    work: SelectAll<BoxStream<'static, (String, u64, Event)>>,
    /// Whether a request to the CA is running. There is one at a time.
    is_asking_authority: bool,
    /// The responsive own edges of each site, at the last tick.
    peers: BTreeMap<HeaderValue, Vec<PeerId>>,
}

impl Acme {
    pub(super) fn new(
        options: &HostOptions,
        challenges: Challenges,
        shown: Shown,
        expiry: Arc<Expiry>,
    ) -> Result<Self, HostError> {
        let path = options.acme.folder.clone().ok_or(HostError::NoAcmeFolder)?;
        let clock = shown.clock();
        let authority = Authority::new(&options.acme, challenges.clone(), clock.clone())?;
        let folder = Folder::new(path, authority.directory.clone(), options.acme.email.clone());
        Ok(Self {
            authority: Arc::new(authority),
            folder: Arc::new(folder),
            challenges,
            shown,
            expiry,
            abilities: Abilities::of(options),
            is_in_cluster: options.cluster_secret.is_some(),
            reload: options.wording.reload,
            started: instant(),
            clock,
            domains: BTreeMap::new(),
            work: SelectAll::new(),
            is_asking_authority: false,
            peers: BTreeMap::new(),
        })
    }

    /// Installs the stored certificates, and returns the task that gets new ones when they are
    /// due. Any update of `wanted` also ends the backoff of failed orders.
    pub(super) fn start(
        mut self,
        mut wanted: watch::Receiver<Domains>,
        mut asks: mpsc::Receiver<Asked>,
    ) -> impl Future<Output = ()> {
        self.follow(&wanted.borrow_and_update());
        async move {
            let mut ticks = interval(TICK);
            let mut saves = interval(SAVE_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            saves.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                tokio::select! {
                    Some((name, id, event)) = self.work.next() => self.on_event(&name, id, event),
                    Some(asked) = asks.recv() => self.on_ask(asked),
                    _ = ticks.tick() => {
                        self.look_for_edges();
                        self.start_work();
                    }
                    _ = saves.tick() => self.save_all(),
                    changed = wanted.changed() => {
                        if changed.is_err() {
                            return;
                        }
                        self.domains.values_mut().for_each(|domain| domain.turn.retry_now());
                        let domains = wanted.borrow_and_update().clone();
                        self.follow(&domains);
                    }
                }
            }
        }
    }

    fn now(&self) -> Now {
        Now { uptime: self.started.elapsed(), date: self.clock.now() }
    }

    /// Drops the domains that are no longer wanted, and loads the new ones.
    fn follow(&mut self, Domains(wanted): &Domains) {
        let now = self.now();
        for name in self.domains.keys().filter(|name| !wanted.contains(*name)) {
            self.shown.remove(name);
            self.expiry.ordered().remove(name);
        }
        self.domains.retain(|name, _| wanted.contains(name));
        for name in wanted {
            if self.domains.contains_key(name) {
                continue;
            }
            let is_partner = self.challenges.site(name).partner_ticket().is_some();
            let domain = Domain::load(name, &self.folder, now, is_partner);
            if let Some(Certificate { key, leaf, .. }) = &domain.certificate {
                self.shown.replace(name, Arc::clone(key), leaf.clone());
            }
            if domain.turn.backoff().count > 0 {
                self.warn_of_failure(&domain);
            }
            self.domains.insert(name.clone(), domain);
        }
        self.challenges.set_domains(wanted.clone());
        self.save_all();
    }

    fn save_all(&mut self) {
        self.folder.save();
        for mut domain in std::mem::take(&mut self.domains).into_values() {
            self.report(&mut domain);
            self.domains.insert(domain.name.clone(), domain);
        }
    }

    /// Stores a domain's failures, and updates its status.
    fn report(&self, domain: &mut Domain) {
        let now = self.now();
        domain.save(&self.folder, now);
        let status = domain.status(&self.folder, now);
        self.expiry.ordered().insert(domain.name.clone(), status);
    }

    /// Starts rounds for the domains of sites where an edge has come, since it may have more.
    fn look_for_edges(&mut self) {
        let before = std::mem::take(&mut self.peers);
        for domain in self.domains.values_mut() {
            let site = self.challenges.site(&domain.name);
            let peers = self.peers.entry(site.host()).or_insert_with(|| own_edges(&site));
            let known = before.get(&site.host()).map_or(&[][..], Vec::as_slice);
            if peers.iter().any(|peer| !known.contains(peer)) {
                domain.turn.wake();
            }
        }
    }

    fn start_work(&mut self) {
        let now = self.now();
        let is_bidding = self.domains.values().any(|domain| domain.turn.is_active());
        if !is_bidding && !self.is_asking_authority {
            self.ask_advice(now);
        }
        let is_settled = !self.is_in_cluster || now.uptime >= CLUSTER_DELAY;
        let mut is_free = is_settled && !is_bidding && !self.is_asking_authority;
        let mut rounds = self.domains.values().filter(|domain| domain.tally.is_some()).count();
        let mut waiting: Vec<(Duration, String)> = (self.domains.values_mut())
            .filter_map(|domain| {
                let since = domain.turn.wants_round(now, is_free && domain.is_orderable())?;
                Some((since, domain.name.clone()))
            })
            .collect();
        waiting.sort();
        for (_, name) in waiting {
            let Some(mut domain) = self.domains.remove(&name) else { continue };
            if rounds < MAX_ROUNDS || domain.turn.is_active() {
                self.start_round(&mut domain, now, is_free);
                is_free &= !domain.turn.is_active();
                rounds += 1;
            }
            self.domains.insert(name, domain);
        }
    }

    fn spawn(
        &mut self,
        domain: &Domain,
        events: impl futures::Stream<Item = Event> + Send + 'static,
    ) {
        let name = domain.name.clone();
        let id = domain.id;
        self.work.push(events.map(move |event| (name.clone(), id, event)).boxed());
    }

    fn start_round(&mut self, domain: &mut Domain, now: Now, is_free: bool) {
        let site = self.challenges.site(&domain.name);
        domain.awaits_site = site.awaits_settings();
        let note = domain.turn.start_round(now, is_free && domain.is_orderable());
        domain.tally = Some(Tally::new(expected_edges(&site), self.abilities));
        let authority = self.authority.directory.clone();
        let ask = Ask { domain: domain.name.clone(), authority, note };
        let request = Arc::new(Request::Certificate(Box::new(ask)));
        let call = |peer| {
            let edge = site.clone();
            let request = Arc::clone(&request);
            async move { Event::Reply(peer, edge.call_host(peer, &*request).await) }
        };
        let replies: FuturesUnordered<_> = own_edges(&site).into_iter().map(call).collect();
        self.spawn(domain, replies.chain(stream::once(ready(Event::RoundEnded))));
    }

    /// Asks for the renewal window of one certificate, if that is due for any.
    fn ask_advice(&mut self, now: Now) {
        let due = self.domains.values_mut().find_map(|domain| {
            let id = domain.certificate.as_ref()?.id.as_ref();
            let id = id.filter(|_| domain.next_advice <= now.uptime)?.clone();
            domain.next_advice = now.uptime + MAX_ADVICE_INTERVAL;
            Some((domain.name.clone(), domain.id, id))
        });
        let Some((name, domain_id, id)) = due else { return };
        let authority = Arc::clone(&self.authority);
        let advice = async move { (name, domain_id, Event::Advice(authority.advice(&id).await)) };
        self.work.push(stream::once(advice).boxed());
        self.is_asking_authority = true;
    }

    fn order(&mut self, domain: &Domain) {
        let id = domain.certificate.as_ref().and_then(|certificate| certificate.id.clone());
        let wish = Wish {
            domain: domain.name.clone(),
            method: domain.method(),
            replaces: id.filter(|_| domain.turn.may_replace()),
        };
        let authority = Arc::clone(&self.authority);
        let folder = Arc::clone(&self.folder);
        let ordered = async move { Event::Ordered(authority.order(&folder, wish).await) };
        self.spawn(domain, stream::once(ordered));
        self.is_asking_authority = true;
    }

    fn on_ask(&mut self, Asked { caller, ask, mut answer, reply }: Asked) {
        let now = self.now();
        let is_same_authority = ask.authority == self.authority.directory;
        if let Some(domain) = self.domains.get_mut(&ask.domain).filter(|_| is_same_authority) {
            answer.has_domain = true;
            answer.is_withheld = caller == Role::Partner;
            if !answer.is_withheld && domain.turn.should_offer(&ask.note) {
                answer.pem = domain.certificate.as_ref().map(|held| held.pem.clone());
            }
            // A partner has no say in who orders, or when.
            if caller == Role::Own {
                answer.note = Some(domain.turn.on_ask(now, &ask.note));
            }
        }
        send(reply, &answer);
    }

    fn on_event(&mut self, name: &str, id: u64, event: Event) {
        if matches!(event, Event::Advice(_) | Event::Ordered(_)) {
            self.is_asking_authority = false;
        }
        let is_current = self.domains.get(name).is_some_and(|domain| domain.id == id);
        let Some(mut domain) = is_current.then(|| self.domains.remove(name)).flatten() else {
            return;
        };
        let is_reply = matches!(event, Event::Reply(..));
        match event {
            Event::Reply(peer, reply) => self.on_reply(&mut domain, peer, reply),
            Event::RoundEnded => self.end_round(&mut domain),
            Event::Advice(advice) => self.on_advice(&mut domain, advice),
            Event::Ordered(ordered) => self.on_ordered(&mut domain, ordered),
        }
        self.report(&mut domain);
        self.domains.insert(name.to_owned(), domain);
        if !is_reply {
            self.start_work();
        }
    }

    fn on_reply(&mut self, domain: &mut Domain, peer: PeerId, reply: Result<Answer, NoReply>) {
        let now = self.now();
        let is_partner = self.challenges.site(&domain.name).partner_ticket().is_some();
        domain.tally.iter_mut().for_each(|tally| tally.add(&reply, is_partner));
        let Ok(answer) = reply else { return };
        domain.is_the_sites |= is_partner && answer.has_domain;
        match answer.pem.map(|pem| Certificate::parse(&domain.name, &pem)) {
            Some(Ok(certificate)) if domain.turn.on_offer(now, certificate.issue) => {
                tracing::info!(domain = domain.name, %peer, "got a certificate from another edge");
                self.install(domain, certificate);
            }
            Some(Err(error)) => {
                let error = format!("{error:#}");
                tracing::warn!(domain = domain.name, %peer, error, "ignoring its certificate");
            }
            _ => {}
        }
        if let Some(note) = &answer.note {
            domain.turn.on_answer(now, note);
        }
    }

    fn end_round(&mut self, domain: &mut Domain) {
        let Some(tally) = domain.tally.take() else { return };
        let obstacle_before = domain.obstacle();
        domain.last_tally = Some(tally);
        if let Some(obstacle) = domain.obstacle().filter(|_| obstacle_before.is_none()) {
            tracing::warn!("can't get a certificate for {}: {obstacle}", domain.name);
        }
        let now = self.now();
        match domain.turn.end_round(now, tally.attendance) {
            true if domain.is_orderable() => self.order(domain),
            true => domain.turn.on_outcome(now, Outcome::Postponed),
            false => {}
        }
    }

    fn on_advice(&self, domain: &mut Domain, advice: anyhow::Result<Option<Advice>>) {
        // The advice is about an earlier certificate if a new one has come meanwhile.
        let is_current = domain.next_advice > Duration::ZERO;
        match advice {
            Ok(Some(Advice { window, again })) if is_current => {
                let again = again.unwrap_or(MAX_ADVICE_INTERVAL);
                let again = again.clamp(MIN_ADVICE_INTERVAL, MAX_ADVICE_INTERVAL);
                domain.next_advice = self.now().uptime + again;
                domain.turn.set_window(window);
            }
            Ok(_) => {}
            Err(error) => {
                let error = format!("{error:#}");
                let domain = &domain.name;
                tracing::info!(domain, error, "failed to fetch the ACME renewal window");
            }
        }
    }

    fn on_ordered(&mut self, domain: &mut Domain, ordered: Result<Certificate, Outcome>) {
        let now = self.now();
        match ordered {
            Ok(certificate) => {
                tracing::info!(domain = domain.name, "obtained a new certificate");
                domain.turn.on_outcome(now, Outcome::Issued(certificate.issue));
                self.install(domain, certificate);
            }
            Err(Outcome::Postponed) => domain.turn.on_outcome(now, Outcome::Postponed),
            Err(outcome) => {
                domain.turn.on_outcome(now, outcome);
                self.warn_of_failure(domain);
            }
        }
    }

    /// Presents a certificate to new connections, and stores it.
    fn install(&mut self, domain: &mut Domain, certificate: Certificate) {
        self.shown.replace(&domain.name, Arc::clone(&certificate.key), certificate.leaf.clone());
        domain.keep(certificate, &self.folder);
    }

    fn warn_of_failure(&self, domain: &Domain) {
        let now = self.now();
        let next = humantime::format_rfc3339_seconds(domain.turn.next_order(now));
        tracing::warn!(
            error = domain.turn.problem(now),
            "failed to obtain a certificate for {}: retrying at {next}, or on {} if the CA's rate \
             limit allows",
            domain.name,
            self.reload
        );
    }
}

/// Returns the site's other own edges that respond.
fn own_edges(site: &Edge) -> Vec<PeerId> {
    let edges = site.responsive_edges().into_iter();
    edges.filter_map(|(peer, is_own)| is_own.then_some(peer)).collect()
}

/// Returns how many edges a round should hear from, including this one.
fn expected_edges(site: &Edge) -> usize {
    match site.partner_ticket() {
        // A partner learns of the site's edges only when they answer, but there is at least one.
        Some(_) => 1 + site.known_edges().max(1),
        None => site.known_edges(),
    }
}
