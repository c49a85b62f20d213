//! Searches for services with no known live instance.
//!
//! Rule 8 of the [directory](super).

use aether_core::{PublicKey, Time, backoff::Backoff};
use rand_chacha::rand_core::Rng as _;

use super::{Directory, MAX_NAME, Output};

#[derive(Debug)]
pub(super) struct Search {
    pub(super) next: Time,
    backoff: Backoff,
    /// The last time the service was requested.
    requested_at: Time,
}

impl Directory {
    pub(super) fn search(&mut self, service: String) {
        if self.is_live(&service) || service.len() > MAX_NAME {
            return;
        }
        if let Some(search) = self.searches.get_mut(&service) {
            search.requested_at = self.now;
        } else if self.searches.len() < self.config.max_searches {
            let mut backoff =
                Backoff::new(self.config.find_interval, self.config.max_find_interval);
            let next = self.now + backoff.next_delay();
            let search = Search { next, backoff, requested_at: self.now };
            self.searches.insert(service.clone(), search);
            self.outputs.push_back(Output::Find { service });
        } else {
            self.stats.left_out += 1;
        }
    }

    pub(super) fn retry_searches(&mut self) {
        let due = self.searches.iter().filter(|(_, search)| search.next <= self.now);
        let due: Vec<String> = due.map(|(service, _)| service.clone()).collect();
        for service in due {
            let live = self.is_live(&service);
            let Some(search) = self.searches.get_mut(&service) else { continue };
            let wait = search.backoff.next_delay();
            let next = self.now + self.jittered(wait);
            let Some(search) = self.searches.get_mut(&service) else { continue };
            if live || self.now >= search.requested_at + self.config.find_patience {
                self.searches.remove(&service);
            } else {
                search.next = next;
                self.outputs.push_back(Output::Find { service });
            }
        }
    }

    pub(super) fn on_found(&mut self, service: &str, mut peers: Vec<PublicKey>) {
        if !self.searches.contains_key(service) || self.is_live(service) {
            return;
        }
        peers.retain(|peer| *peer != self.me);
        // Anyone can publish a provider record, so sample at random to keep an attacker from
        // controlling the choice.
        for _ in 0..self.config.max_found.min(peers.len()) {
            let chosen = (self.rng.next_u64() % peers.len() as u64) as usize;
            self.start_sync(peers.swap_remove(chosen));
        }
    }

    fn is_live(&self, service: &str) -> bool {
        self.instances(service).next().is_some()
    }
}
