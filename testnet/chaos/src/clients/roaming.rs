//! A client behind a load balancer, which sends each request to a random node, ready or not.
//!
//! On a ledger it also makes requests with ids, and repeats them as a careless program would.

use std::{thread, time::Duration};

use anyhow::Result;

use super::{Clients, PACE};
use crate::{
    clock::{self, now},
    http::Api,
    proto::{dice::Dice, laws::View, plan::Plan},
    workloads::{Payments, ledger},
};

const NONCE: &str = "the nonce";
const HEIGHT: &str = "the height";

impl Clients {
    /// Starts the client if the workload has payments. It ends with the seed's process.
    pub(crate) fn roam(&self, plan: &Plan) {
        let Some(payments) = self.workload.payments() else { return };
        let dice = Dice::new(plan.seed);
        let mut client = Roamer { clients: self.clone(), dice, began: now(), orders: 0 };
        let setting = plan.setting;
        thread::spawn(move || {
            loop {
                client.pay(payments);
                if setting.is_ledger() {
                    // Under the last release's rules, a late node can't know every changed request.
                    client.order(setting.released.is_none());
                }
                clock::wait(4 * PACE, || false);
            }
        });
    }
}

struct Roamer {
    clients: Clients,
    dice: Dice,
    /// When the present payment began.
    began: Duration,
    /// The number of request ids so far.
    orders: usize,
}

impl Roamer {
    /// Makes a payment and looks for it. Gives up at the first request that fails.
    fn pay(&mut self, payments: &dyn Payments) -> Option<()> {
        self.began = now();
        let nonce = self.count(NONCE, |api| payments.nonce(api))?;
        let write = self.clients.record().next_number();
        let (node, id) = self.ask(|api| payments.pay(api, nonce, write))?;
        self.note_payment(node, nonce, write, &id);
        let (node, standing) = self.ask(|api| payments.standing(api, &id))?;
        self.clients.record().judge.on_standing(now(), node, self.began, &standing);
        self.count(HEIGHT, |api| payments.height(api))?;
        self.count(NONCE, |api| payments.nonce(api))?;
        self.count(HEIGHT, |api| payments.height(api)).map(drop)
    }

    /// Makes a new request and repeats it. Then repeats an earlier one, or ends the new escrow.
    fn order(&mut self, may_change: bool) {
        self.began = now();
        self.orders += 1;
        let id = self.orders as u64;
        let first = self.request(id, 0);
        let change = u64::from(may_change && !self.dice.one_in(3));
        self.request(id, change);
        if let Some(escrow) = first.filter(|_| ledger::is_escrow(id) && self.dice.one_in(2)) {
            self.ask(|api| ledger::settle(api, &escrow));
        } else {
            let earlier = 1 + self.dice.below(self.orders) as u64;
            self.request(earlier, 2 * change);
        }
    }

    /// Sends a request with an id, and returns the transaction by which that id has taken effect.
    fn request(&mut self, id: u64, change: u64) -> Option<String> {
        let (node, transaction) = self.ask(|api| ledger::order(api, id, change))?;
        let mut record = self.clients.record();
        record.requests += 1;
        record.judge.on_request(now(), node, self.began, (id, &transaction));
        Some(transaction)
    }

    fn note_payment(&self, node: usize, nonce: u64, write: u64, id: &str) {
        let mut record = self.clients.record();
        record.balanced += 1;
        let view = View { writes: [write].into(), ..View::default() };
        record.judge.on_view(now(), node, self.began, &view);
        record.judge.on_counter(now(), node, self.began, (NONCE, nonce + 1));
        record.payment = Some((id.to_owned(), self.began));
    }

    /// Asks for a number that must never fall.
    fn count(&mut self, name: &'static str, read: impl FnOnce(Api) -> Result<u64>) -> Option<u64> {
        let (node, value) = self.ask(read)?;
        self.clients.record().judge.on_counter(now(), node, self.began, (name, value));
        Some(value)
    }

    /// Returns a random node and its answer, unless its client has ended meanwhile.
    fn ask<T>(&mut self, request: impl FnOnce(Api) -> Result<T>) -> Option<(usize, T)> {
        let (node, client, api) = self.pick()?;
        let answer = request(api).ok()?;
        (self.clients.record().present.get(&node) == Some(&client)).then_some((node, answer))
    }

    /// Returns a node and the number of its client. The last release answers from its own copy.
    fn pick(&mut self) -> Option<(usize, u64, Api)> {
        let record = self.clients.record();
        let current = |node: &usize| record.judge.excused != Some(*node);
        let nodes: Vec<_> = record.present.keys().copied().filter(current).collect();
        let node = self.dice.some(1, &nodes).pop()?;
        Some((node, record.present[&node], record.apis[&node]))
    }
}
