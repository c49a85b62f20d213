//! The finder: locates the holders of blobs, and advertises local blobs.
//!
//! There is no global list of blobs. A node that is missing one tries known holders, queries all
//! nodes by gossip, and searches the mesh's routing table (Kademlia; Maymounkov and Mazières 2002).
//! Rules:
//!
//! 1. **Cache first.** Holders named by the user, and nodes that claimed to hold the blob within
//!    the last `ttl`, are reported at once. The network is queried only if there are too few such
//!    holders, or if this search has already reported them.
//! 2. **Queries.** Requests for blobs are collected for the duration `batch`, then sent as one
//!    query for up to 16 blobs. At most one query is sent per `look_interval`.
//! 3. **Slotted replies.** A holder replies directly to the requester after a random delay, which
//!    is divided into time slots of length `slot`. Let `e` be the number of holders wanted and `n`
//!    the number of nodes. The probability that a holder has replied by the end of slot `k` (from
//!    0) is `2 e 4^k / n`, and it replies in the last slot at the latest. If all nodes are holders,
//!    about `2 e` of them thus reply in the first slot. A sole holder waits at most log4(n / 2e)
//!    slots: two seconds among ten thousand nodes. (Exponentially distributed timers; Nonnenmacher
//!    and Biersack, "Scalable Feedback for Large Groups", 1999.)
//! 4. **Suppression.** Once the requester has enough holders for each blob, it broadcasts a message
//!    that makes the other nodes drop their pending replies. A node doesn't check whether it holds
//!    a blob until its reply is due.
//! 5. **Limits.** Queries are rate-limited per requester, and the number of pending replies is
//!    bounded. Replies go to the node that signed the query, which prevents reflection attacks.
//!    Unsolicited replies are ignored.
//! 6. **Records.** Up to `max_records` complete local blobs have a provider record: pinned ones
//!    first, then the most recently added. Each is republished every `refresh`, one at a time.
//! 7. **Routing table lookups.** Each query also looks up the blob's provider records, at most once
//!    per `find_interval` for each blob. A sample of the results is reported.
//! 8. **Bounds.** The tables of searches, holders, requesters, replies and local blobs are bounded.
//!    Depending on the table, a full one drops its oldest entry, its least useful entry or the new
//!    entry.
//!
//! A reported holder is unverified. The [fetch](super::fetch) requests the blob from it, and
//! reports [`Input::Useless`] if the peer doesn't have the blob.
//!
//! Cost: one gossip message per query, plus a second one to suppress surplus replies.
//!
//! # The driver
//!
//! The driver follows the contract of [`Protocol`], with one finder per node, and
//!
//! - delivers messages from the internal topic [`TOPIC`] as [`Input::Heard`], with their verified
//!   author. The node's own messages are ignored if delivered. It publishes without batching
//!   (`express`) and without gap repair, because an old query is useless;
//! - sends [`QueryReply`] as a separate kind of link frame, and answers [`Output::Check`] from the
//!   store's index without reading content. A partial blob whose last chunk group is missing counts
//!   as not held;
//! - reports [`Input::Nodes`] when the number of mesh members changes;
//! - reports [`Input::Look`] for each [`WantProviders`](super::fetch::Output::WantProviders) of a
//!   fetch, forwards each [`Output::Found`] for that blob to the fetch, and reports [`Input::Stop`]
//!   when the fetch ends;
//! - reports [`Input::Hold`] for each complete blob at startup and on completion, and
//!   [`Input::Release`] on deletion. Kademlia's own republishing can be off; leaving it on costs
//!   more but is harmless.

mod holders;
mod message;
mod records;
mod replies;
mod searches;
mod types;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{BlobId, Protocol, PublicKey, Time};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

use self::{
    holders::Holders,
    records::Records,
    replies::PendingReply,
    searches::{Round, Search},
};
pub use self::{
    message::{MAX_ENOUGH, MAX_IDS, MAX_SHOUT, QueryMessage, QueryReply},
    types::{Config, Input, Output, Stats},
};
use crate::common::proto::{budget::Fault, rate::RateWindow};

/// The name of the topic that carries queries. It is internal to the mesh, not for users.
pub const TOPIC: &str = "aether/blobs";

/// The state machine that finds and advertises holders. See the [module](self).
#[derive(Debug)]
pub struct Finder {
    config: Config,
    me: PublicKey,
    rng: ChaCha12Rng,
    nodes: usize,
    searches: BTreeMap<BlobId, Search>,
    /// Blobs for the next queries, in request order.
    wanted: Vec<BlobId>,
    next_query: Time,
    rounds: BTreeMap<u64, Round>,
    holders: Holders,
    /// The rate limit state of each requester.
    requesters: BTreeMap<PublicKey, RateWindow>,
    answers: BTreeMap<(PublicKey, u64), PendingReply>,
    records: Records,
    stats: Stats,
    now: Time,
    outputs: VecDeque<Output>,
}

impl Finder {
    /// Creates a finder with no known holders and no local blobs.
    pub fn new(config: Config, me: PublicKey, seed: u64) -> Self {
        Self {
            config,
            me,
            rng: ChaCha12Rng::seed_from_u64(seed),
            nodes: 1,
            searches: BTreeMap::new(),
            wanted: Vec::new(),
            next_query: Time::ZERO,
            rounds: BTreeMap::new(),
            holders: Holders::default(),
            requesters: BTreeMap::new(),
            answers: BTreeMap::new(),
            records: Records::default(),
            stats: Stats::default(),
            now: Time::ZERO,
            outputs: VecDeque::new(),
        }
    }

    /// Returns a blob's known holders as of the last input, those named by the user first.
    pub fn holders(&self, id: &BlobId) -> impl Iterator<Item = PublicKey> + use<'_> {
        self.holders.get(id, self.now).map(|(peer, _)| peer)
    }

    /// Returns the sizes of the tables: searches, open queries, blobs with holders, requesters,
    /// pending replies and local blobs.
    pub fn sizes(&self) -> [usize; 6] {
        let Self { searches, rounds, holders, requesters, answers, records, .. } = self;
        let (searches, rounds) = (searches.len(), rounds.len());
        [searches, rounds, holders.len(), requesters.len(), answers.len(), records.len()]
    }

    /// Returns the statistics so far.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    fn on_gossip(&mut self, from: PublicKey, bytes: &[u8]) {
        if from == self.me {
            return;
        }
        match QueryMessage::decode(bytes) {
            Ok(QueryMessage::Look { nonce, ids, enough }) => {
                self.on_query(from, nonce, ids, enough)
            }
            Ok(QueryMessage::Enough { nonce }) => {
                let suppressed = self.answers.remove(&(from, nonce)).is_some();
                self.stats.suppressed += u64::from(suppressed);
            }
            Err(_) => self.penalize(from),
        }
    }

    fn penalize(&mut self, peer: PublicKey) {
        self.stats.faults += 1;
        self.outputs.push_back(Output::Fault { peer, fault: Fault::Malformed });
    }

    /// Returns a random number below the non-zero `bound`.
    fn random_below(&mut self, bound: u64) -> u64 {
        self.rng.next_u64() % bound.max(1)
    }

    fn on_timeout(&mut self) {
        self.end_rounds();
        self.check_due();
    }
}

impl Protocol for Finder {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Look { id, enough } => self.search(id, enough),
            Input::Stop { id } => {
                self.searches.remove(&id);
                self.wanted.retain(|wanted| *wanted != id);
            }
            Input::Hint { id, peer } => self.on_hint(id, peer),
            Input::Useless { id, peer } => self.holders.remove(&id, &peer),
            Input::Hold { id, pinned } => self.records.hold(id, pinned, self.config.max_own),
            Input::Release { id } => {
                if self.records.release(&id) {
                    self.outputs.push_back(Output::StopProviding { id });
                }
            }
            Input::Heard { from, bytes } => self.on_gossip(from, &bytes),
            Input::Here { from, here } => self.on_reply(from, here),
            Input::Checked { from, nonce, held, whole } => {
                self.on_checked(from, nonce, (held, whole));
            }
            Input::Found { id, peers } => self.on_found(id, peers),
            Input::Nodes(nodes) => self.nodes = nodes.max(1),
            Input::Timeout => self.on_timeout(),
        }
        self.publish_if_due();
        self.put_records();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let query = (!self.wanted.is_empty()).then_some(self.next_query);
        let answers = self.answers.values().filter(|answer| !answer.is_checked);
        let answers = answers.map(|answer| answer.at).min();
        let rounds = self.rounds.values().map(|round| round.end).min();
        let searches = self.searches.values().map(|search| search.until).min();
        let records = self.records.timeout();
        [query, answers, rounds, searches, records].into_iter().flatten().min()
    }
}

/// Returns the number of time slots over which replies are spread, for a query that wants `enough`
/// holders in a mesh of `nodes` nodes.
fn slots(nodes: usize, enough: u8) -> u32 {
    let (mut reached, mut slots) = (2 * usize::from(enough), 1);
    while reached < nodes {
        reached = reached.saturating_mul(4);
        slots += 1;
    }
    slots
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
