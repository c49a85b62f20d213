//! A client behind a load balancer, which sends each request to a random node that is ready.

use std::{thread, time::Duration};

use anyhow::Result;

use super::{Clients, PACE};
use crate::{
    clock::{self, now},
    http::Api,
    proto::{dice::Dice, laws::View},
    workloads::Payments,
};

const NONCE: &str = "the nonce";
const RECEIPTS: &str = "the number of receipts";
const HEIGHT: &str = "the height";

impl Clients {
    /// Starts the client if the workload has payments. It ends with the seed's process.
    pub(crate) fn roam(&self, seed: u64) {
        let Some(payments) = self.workload.payments() else { return };
        let mut client = Roamer { clients: self.clone(), dice: Dice::new(seed), began: now() };
        thread::spawn(move || {
            loop {
                client.pay(payments);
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
}

impl Roamer {
    /// Makes a payment and looks for it. Gives up at the first request that fails.
    fn pay(&mut self, payments: &dyn Payments) -> Option<()> {
        self.began = now();
        let nonce = self.count(NONCE, |api| payments.nonce(api))?;
        let write = self.clients.record().next_number();
        let (node, id) = self.ask(|api| payments.pay(api, nonce, write))?;
        self.note_payment(node, nonce, write);
        self.count(RECEIPTS, |api| Ok(nonce + u64::from(payments.has_receipt(api, &id)?)))?;
        self.count(HEIGHT, |api| payments.height(api))?;
        self.count(NONCE, |api| payments.nonce(api))?;
        self.count(HEIGHT, |api| payments.height(api)).map(drop)
    }

    fn note_payment(&self, node: usize, nonce: u64, write: u64) {
        let mut record = self.clients.record();
        record.balanced += 1;
        let view = View { writes: [write].into(), ..View::default() };
        record.judge.on_view(now(), node, self.began, &view);
        for name in [NONCE, RECEIPTS] {
            record.judge.on_counter(now(), node, self.began, (name, nonce + 1));
        }
    }

    /// Asks for a number that must never fall.
    fn count(&mut self, name: &'static str, read: impl FnOnce(Api) -> Result<u64>) -> Option<u64> {
        let (node, value) = self.ask(read)?;
        self.clients.record().judge.on_counter(now(), node, self.began, (name, value));
        Some(value)
    }

    /// Returns a random node and its answer, if it was ready before and after.
    fn ask<T>(&mut self, request: impl FnOnce(Api) -> Result<T>) -> Option<(usize, T)> {
        let (node, client, api) = self.pick()?;
        api.get("/health/ready").ok()?;
        let answer = request(api).ok()?;
        api.get("/health/ready").ok()?;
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
