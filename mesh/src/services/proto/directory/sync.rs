//! Table sync with neighbours: sending and answering page requests.
//!
//! Rule 5 of the [directory](super).

use std::time::Duration;

use aether_core::{PublicKey, Time};
use minicbor::bytes::ByteVec;

use super::{Announcement, Directory, MAX_TOLD, Message, Output, PageEntry};
use crate::common::proto::rate::RateWindow;

/// The initial cursor: a sync starts with the most recently learnt announcement.
const NEWEST: u64 = u64::MAX;

/// An outstanding page request.
#[derive(Debug)]
pub(super) struct SyncRequest {
    below: u64,
    /// Pages received so far.
    pages: u32,
    /// The number of times this request was sent.
    tries: u32,
    pub(super) deadline: Time,
}

impl Directory {
    pub(super) fn on_connected(&mut self, peer: PublicKey) {
        if peer == self.me {
            return;
        }
        if self.neighbours.len() < self.config.max_neighbours {
            self.neighbours.entry(peer).or_insert(RateWindow::new(self.now));
        }
        if !self.relies_on_members() || self.finished_syncs as usize + self.syncs.len() < 2 {
            self.start_sync(peer);
        }
    }

    /// Starts a sync with a node, unless one is running already or the limit is reached.
    pub(super) fn start_sync(&mut self, to: PublicKey) {
        if self.syncs.contains_key(&to) || self.syncs.len() >= self.config.max_asking {
            return;
        }
        let deadline = self.now + self.config.ask_timeout;
        self.syncs.insert(to, SyncRequest { below: NEWEST, pages: 0, tries: 1, deadline });
        self.outputs.push_back(Output::Send { to, message: Message::Ask { below: NEWEST } });
    }

    pub(super) fn retry_syncs(&mut self) {
        let (now, config) = (self.now, &self.config);
        self.syncs.retain(|_, sync| sync.deadline > now || sync.tries < config.ask_tries);
        for (to, sync) in self.syncs.iter_mut().filter(|(_, sync)| sync.deadline <= now) {
            sync.tries += 1;
            sync.deadline = now + config.ask_timeout;
            let message = Message::Ask { below: sync.below };
            self.outputs.push_back(Output::Send { to: *to, message });
        }
    }

    pub(super) fn on_message(&mut self, from: PublicKey, message: Message) {
        match message {
            Message::Ask { below } if self.admit_request(&from) => {
                let message = self.page(below);
                self.outputs.push_back(Output::Send { to: from, message });
            }
            Message::Ask { .. } => self.stats.ignored += 1,
            Message::Tell { asked, announcements, below } => {
                self.on_page(from, asked, announcements, below);
            }
        }
    }

    /// Counts a request, and returns whether the neighbour is within its rate limit.
    fn admit_request(&mut self, from: &PublicKey) -> bool {
        let Some(window) = self.neighbours.get_mut(from) else { return false };
        window.admit(self.now, self.config.refresh, self.config.max_pages)
    }

    /// Builds the page that starts below the given cursor.
    fn page(&self, asked: u64) -> Message {
        let mut announcements = Vec::new();
        let mut remaining = self.config.page;
        let mut append = |announcement: &Announcement, age: Duration| {
            let bytes = announcement.bytes();
            let fits = bytes.len() <= remaining && announcements.len() < MAX_TOLD;
            if fits {
                remaining -= bytes.len();
                let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
                announcements.push(PageEntry { bytes: ByteVec::from(bytes.to_vec()), age });
            }
            fits
        };
        if asked == NEWEST
            && let Some((own, signed)) = &self.local.announced
            && (self.now.since(*signed) < self.config.ttl || self.relies_on_members())
        {
            append(own, self.now.since(*signed).min(self.config.ttl - self.config.refresh));
        }
        let mut below = None;
        for (number, announcement, expires) in self.table.learnt_before(asked) {
            let age = self.config.ttl.saturating_sub(expires.since(self.now));
            if !append(announcement, age) {
                below = Some(number + 1);
                break;
            }
        }
        Message::Tell { asked, announcements, below }
    }

    fn on_page(
        &mut self,
        from: PublicKey,
        asked: u64,
        entries: Vec<PageEntry>,
        below: Option<u64>,
    ) {
        let Some(sync) = self.syncs.get(&from).filter(|sync| sync.below == asked) else {
            self.stats.ignored += 1;
            return;
        };
        let pages = sync.pages + 1;
        self.syncs.remove(&from);
        for PageEntry { bytes, age } in entries.into_iter().take(MAX_TOLD) {
            if !self.receive(from, Vec::from(bytes).into(), Duration::from_millis(age)) {
                return;
            }
        }
        self.finished_syncs = self.finished_syncs.saturating_add(below.is_none().into());
        if let Some(below) = below.filter(|below| *below < asked && pages < self.config.max_pages) {
            let deadline = self.now + self.config.ask_timeout;
            self.syncs.insert(from, SyncRequest { below, pages, tries: 1, deadline });
            self.outputs.push_back(Output::Send { to: from, message: Message::Ask { below } });
        }
    }
}
