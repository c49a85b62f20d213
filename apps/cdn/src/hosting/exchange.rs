//! Answers the calls of the other edges' hosts. Every host does, also one that orders no
//! certificates, since the CA may come to any edge.
//!
//! A partner's edge answers the site's challenges, but never orders for the site or hands a key on.
//!
//! A partner's edge does order for a domain that the site's own edges don't have, and renews the
//! certificates that it has ordered itself. The other edges don't answer the challenges of those
//! orders.

use std::collections::BTreeSet;

use aether_task::JoinSet;
use ciborium::Value;
use futures::future::join_all;
use serde::Serialize;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    ByHost, HostOptions,
    acme::Asked,
    challenges::Challenges,
    https::Https,
    messages::{Abilities, Answer, Ask, Request},
    routing::Routing,
};
use crate::edge::{Edge, HostCall, Role};

/// The most calls that wait to be answered.
pub(super) const MAX_WAITING: usize = 256;

/// The most domains that the log warns of.
const MAX_WARNINGS: usize = 16;

impl Abilities {
    pub(super) const fn of(options: &HostOptions) -> Self {
        Self { has_http: options.redirect.is_some(), has_dns: options.dns.is_some() }
    }
}

/// Sends the reply to a call.
pub(super) fn send(reply: oneshot::Sender<Value>, value: &impl Serialize) {
    if let Ok(value) = Value::serialized(value) {
        // The caller may have given up.
        let _ = reply.send(value);
    }
}

pub(super) struct Exchange {
    challenges: Challenges,
    abilities: Abilities,
    /// The queue of the task that orders certificates, if there is one.
    acme: Option<mpsc::Sender<Asked>>,
    /// If this host serves plain HTTP, the domains for which the log has said so.
    warned: Option<BTreeSet<String>>,
}

impl Exchange {
    /// Starts answering, until the returned task is dropped. Returns once the host has the
    /// responses to the challenges that are under way, so that DNS may name it.
    pub(super) async fn start(
        routing: &Routing,
        challenges: Challenges,
        https: Option<&Https>,
        options: &HostOptions,
    ) -> JoinSet<()> {
        let (queue, calls) = mpsc::channel(MAX_WAITING);
        let by_host = routing.by_host.subscribe();
        let sites = routing.all();
        for site in &sites {
            site.edge.forward_host_calls(queue.clone());
        }
        let exchange = Self {
            challenges: challenges.clone(),
            abilities: Abilities::of(options),
            acme: https.and_then(|https| https.asks.clone()),
            warned: https.is_none().then(BTreeSet::new),
        };
        let mut task = JoinSet::new();
        task.spawn(exchange.run(queue, calls, by_host));
        join_all(sites.iter().map(|site| challenges.catch_up(&site.edge))).await;
        task
    }

    async fn run(
        mut self,
        queue: mpsc::Sender<HostCall>,
        mut calls: mpsc::Receiver<HostCall>,
        mut by_host: watch::Receiver<ByHost>,
    ) {
        loop {
            tokio::select! {
                Some(call) = calls.recv() => self.answer(call),
                changed = by_host.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    for site in by_host.borrow_and_update().values() {
                        site.edge.forward_host_calls(queue.clone());
                    }
                }
            }
        }
    }

    fn answer(&mut self, HostCall { edge, caller, request, reply }: HostCall) {
        let Ok(request) = request.deserialized() else { return };
        match request {
            Request::Certificate(ask) => self.on_ask(&edge, caller, ask, reply),
            Request::Responses => send(reply, &self.challenges.all_of(&edge)),
            // A partner could otherwise have a certificate issued to itself at any edge.
            Request::Publish(_) | Request::Withdraw(_) if caller != Role::Own => {}
            Request::Publish(response) => send(reply, &self.challenges.insert(&edge, response)),
            Request::Withdraw(response) => {
                self.challenges.remove(&edge, &response);
                send(reply, &true);
            }
        }
    }

    fn on_ask(&mut self, edge: &Edge, caller: Role, ask: Box<Ask>, reply: oneshot::Sender<Value>) {
        let answer = Answer {
            known_edges: edge.known_edges(),
            abilities: self.abilities,
            ..Answer::default()
        };
        // The edges of one site learn nothing about the domains of another, and a partner's edge
        // passes nothing on.
        let is_sites = self.challenges.site(&ask.domain).host() == edge.host();
        if !is_sites || edge.partner_ticket().is_some() {
            return send(reply, &answer);
        }
        if let Some(acme) = &self.acme {
            // If the queue is full, the call fails, and the next round repeats it.
            let _ = acme.try_send(Asked { caller, ask, answer, reply });
            return;
        }
        if let Some(warned) = self.warned.as_mut().filter(|warned| warned.len() < MAX_WARNINGS)
            && caller == Role::Own
            && warned.insert(ask.domain.clone())
        {
            tracing::warn!(
                "other edges serve {:?} over HTTPS, but this edge serves plain HTTP: give it that \
                 domain too, and it gets their certificate",
                ask.domain
            );
        }
        send(reply, &answer);
    }
}
