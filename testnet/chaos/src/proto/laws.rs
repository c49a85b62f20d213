//! Judges what the clients see.
//!
//! A contradiction breaks a law at once. What may be a matter of time is a *suspicion* at first,
//! and breaks a law only if many answers in a row, over a long time, confirm it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use super::{
    advice,
    books::{Books, Perusal, Telling},
};

/// How long a node may take to notice that something is broken.
pub(crate) const NOTICE: Duration = Duration::from_secs(30);
/// How far a ready node may lag.
const LAG: Duration = Duration::from_secs(5);
/// The fewest answers that turn a suspicion into a breach.
const MIN_ANSWERS: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Law {
    Kept,
    Same,
    Honest,
    Recoverable,
    Quiet,
    /// This and the next are about the visitors of a site.
    Served,
    Private,
    /// These four, and the one before, are about private meshes.
    Met,
    Shared,
    Ended,
    Own,
}

/// One way to break a law.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rule(pub(crate) Law, pub(crate) &'static str);

impl Rule {
    pub(crate) const LOST: Self = Self(Law::Kept, "a write is lost");
    const FORGOTTEN: Self = Self(Law::Kept, "a node has forgotten what it showed");
    const REWRITTEN: Self = Self(Law::Kept, "a final block has changed");
    pub(crate) const BURNT: Self = Self(Law::Kept, "history is lost, though all was in good order");
    const REPEATED: Self = Self(Law::Kept, "a request id takes effect twice");
    pub(super) const RETOLD: Self = Self(Law::Same, "two accounts of the history differ");
    pub(super) const UNBALANCED: Self = Self(Law::Same, "a whole history doesn't add up");
    pub(crate) const MISPROVED: Self = Self(Law::Same, "a proof shows an earlier state");
    const FORK: Self = Self(Law::Same, "two nodes have different blocks");
    const BACKWARDS: Self = Self(Law::Same, "a client that changes nodes sees an earlier state");
    pub(crate) const DIFFERENT: Self = Self(Law::Same, "two members of a space stay different");
    pub(crate) const FORKED_FEED: Self = Self(Law::Same, "a device has signed two histories");
    pub(crate) const UNTOLD: Self = Self(Law::Honest, "an expelled device doesn't say so");
    pub(crate) const REFUSED: Self = Self(Law::Honest, "a member of a space can't write");
    pub(crate) const LEAKED: Self = Self(Law::Honest, "a keeper has a plaintext");
    const STALE: Self = Self(Law::Honest, "a ready node serves old data");
    const UNMARKED: Self = Self(Law::Honest, "an old answer doesn't say that it may be old");
    const TEMPTING: Self = Self(Law::Honest, "an old answer advises paying again");
    const IDLE: Self = Self(Law::Honest, "a ready node doesn't serve");
    pub(crate) const MISSED: Self = Self(Law::Honest, "a node that might be stopped was needed");
    pub(crate) const UNNAMED: Self = Self(Law::Honest, "doctor doesn't name a fault");
    pub(crate) const STUCK: Self = Self(Law::Recoverable, "service doesn't return");
    pub(crate) const FAILED: Self = Self(Law::Recoverable, "a step of the guides fails");
    const WRITTEN: Self = Self(Law::Quiet, "reading makes blocks");
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.0, self.1)
    }
}

/// What a node has shown in one answer.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    /// The numbers of writes that have taken effect.
    pub(crate) writes: BTreeSet<u64>,
    /// The hashes of final blocks, by height.
    pub(crate) blocks: BTreeMap<u64, String>,
    /// Whether the answer promises to reflect every earlier write.
    pub(crate) is_linearizable: bool,
    /// Whether the answer comes from the node's own copy.
    pub(crate) is_own: bool,
    /// Whether the answer would have said that it may be old, and didn't.
    pub(crate) seems_current: bool,
}

/// What a node says of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Final,
    /// The node answers that the transaction is unknown, or was refused.
    Absent {
        words: String,
        is_marked: bool,
    },
    /// The node doesn't know the outcome yet, or gives no answer but these words.
    Unknown {
        words: String,
    },
}

/// A client's write and read at one node, between two checks of its readiness.
#[derive(Clone, Debug, Default)]
pub(crate) struct Visit {
    pub(crate) began: Duration,
    pub(crate) is_ready: bool,
    pub(crate) has_written: bool,
    /// Whether the node was slow even to say that it is ready, so that a timeout proves nothing.
    pub(crate) is_starved: bool,
    /// The writes that were looked for. All had been shown before the read began.
    pub(crate) asked: BTreeSet<u64>,
    pub(crate) read: Option<View>,
}

#[derive(Debug, Default)]
pub(crate) struct Judge {
    /// The writes that must stay, and when each was first shown.
    writes: BTreeMap<u64, Duration>,
    /// Each block's hash, and the node that first showed it.
    blocks: BTreeMap<u64, (String, usize)>,
    /// The writes that each node has shown from its present disk.
    held: BTreeMap<usize, BTreeSet<u64>>,
    started: BTreeMap<usize, Duration>,
    /// The greatest value of each counter that the client which changes nodes has seen, and where.
    counters: BTreeMap<&'static str, (u64, usize)>,
    /// The transaction by which each request id has taken effect, and the node that said so.
    requests: BTreeMap<u64, (String, usize)>,
    pub(crate) books: Books,
    /// When each suspicion arose, and how many answers have confirmed it.
    suspicions: BTreeMap<(usize, Rule), (Duration, usize)>,
    /// Requests that began earlier may come from a history that was given up.
    valid_from: Duration,
    /// The node of the last release, whose answers count, but whose manners are known.
    pub(crate) excused: Option<usize>,
    /// The first breach of each rule.
    pub(crate) breaches: BTreeMap<Rule, (Duration, String)>,
}

impl Judge {
    pub(crate) fn convict(&mut self, now: Duration, rule: Rule, detail: String) {
        self.breaches.entry(rule).or_insert((now, detail));
    }

    /// Whether the history is broken, so that later answers mean nothing.
    pub(crate) fn is_over(&self) -> bool {
        [Rule::LOST, Rule::REWRITTEN, Rule::FORK]
            .iter()
            .any(|rule| self.breaches.contains_key(rule))
    }

    pub(crate) fn suspects(&self, law: Law) -> bool {
        self.suspicions.keys().any(|(_, rule)| rule.0 == law && !self.breaches.contains_key(rule))
    }

    pub(crate) fn due(&self) -> BTreeSet<u64> {
        self.writes.keys().copied().collect()
    }

    /// Returns a few writes to look for: mostly recent ones, and the node's own latest.
    pub(crate) fn sample(&self, node: usize) -> BTreeSet<u64> {
        let by_age = self.writes.keys().rev().zip(1_u32..);
        let some = by_age.filter(|(_, age)| age.is_power_of_two()).map(|(write, _)| write);
        some.chain(self.held.get(&node).and_then(BTreeSet::last)).copied().collect()
    }

    pub(crate) fn held(&self, node: usize) -> BTreeSet<u64> {
        self.held.get(&node).cloned().unwrap_or_default()
    }

    /// Notes that a node's disk now has these writes, and maybe no others.
    pub(crate) fn set_held(&mut self, node: usize, mut writes: BTreeSet<u64>) {
        writes.retain(|write| self.writes.contains_key(write));
        self.held.insert(node, writes);
    }

    pub(crate) fn on_start(&mut self, now: Duration, node: usize) {
        self.started.insert(node, now);
    }

    /// Notes that a node can't answer for now.
    pub(crate) fn on_silence(&mut self, node: usize) {
        self.suspicions.retain(|(suspect, _), _| *suspect != node);
    }

    /// Gives up the writes that no disk has shown. Until [`resume`](Self::resume), members may
    /// still be in the old history, and nothing is judged.
    pub(crate) fn accept_loss(&mut self) {
        self.writes.retain(|write, _| self.held.values().any(|held| held.contains(write)));
        self.blocks.clear();
        self.requests.clear();
        self.books = Books::default();
        self.suspend();
    }

    pub(crate) fn suspend(&mut self) {
        self.suspicions.clear();
        self.counters.clear();
        self.valid_from = Duration::MAX;
    }

    pub(crate) fn resume(&mut self, now: Duration) {
        self.valid_from = self.valid_from.min(now);
    }

    /// Records an answer to a request that began at `began`.
    pub(crate) fn on_view(&mut self, now: Duration, node: usize, began: Duration, view: &View) {
        if began < self.valid_from {
            return;
        }
        for write in &view.writes {
            self.writes.entry(*write).or_insert(now);
        }
        if view.is_own {
            self.held.entry(node).or_default().extend(&view.writes);
        }
        for (height, hash) in &view.blocks {
            let (first, witness) = self.blocks.entry(*height).or_insert((hash.clone(), node));
            if first != hash {
                let rule = if *witness == node { Rule::REWRITTEN } else { Rule::FORK };
                let detail = format!(
                    "block {height} was {first:.12} at node {witness}, and is {hash:.12} at {node}"
                );
                self.convict(now, rule, detail);
            }
        }
    }

    /// Records a number that must never fall, whichever node is asked for it.
    pub(crate) fn on_counter(
        &mut self,
        now: Duration,
        node: usize,
        began: Duration,
        (name, value): (&'static str, u64),
    ) {
        if began >= self.valid_from
            && let Some((before, witness)) = self.counters.insert(name, (value, node))
            && value < before
        {
            let detail = format!("{name} was {before} at node {witness}, and is {value} at {node}");
            self.convict(now, Rule::BACKWARDS, detail);
        }
    }

    /// Records that a node has named the transaction by which a request id took effect.
    pub(crate) fn on_request(
        &mut self,
        now: Duration,
        node: usize,
        began: Duration,
        (id, transaction): (u64, &str),
    ) {
        if began < self.valid_from {
            return;
        }
        let (first, witness) = self.requests.entry(id).or_insert((transaction.to_owned(), node));
        if first != transaction {
            let detail = format!(
                "request {id} was {first:.12} at node {witness}, and is {transaction:.12} at {node}"
            );
            self.convict(now, Rule::REPEATED, detail);
        }
    }

    /// Records what a node says of a payment that began at `began`, and was final before it asked.
    pub(crate) fn on_standing(
        &mut self,
        now: Duration,
        node: usize,
        began: Duration,
        standing: &Standing,
    ) {
        let (Standing::Absent { words, .. } | Standing::Unknown { words }) = standing else {
            return;
        };
        if began < self.valid_from || self.excused == Some(node) {
            return;
        }
        let detail = format!("node {node} says of a final payment: {words}");
        if matches!(standing, Standing::Absent { is_marked: false, .. }) {
            self.convict(now, Rule::UNMARKED, detail.clone());
        }
        if advice::is_to_pay_again(words) {
            self.convict(now, Rule::TEMPTING, detail);
        }
    }

    pub(crate) fn on_telling(&mut self, now: Duration, node: usize, telling: Telling) {
        if let Some((rule, detail)) = self.books.hear(node, telling) {
            self.convict(now, rule, detail);
        }
    }

    pub(crate) fn on_perusal(&mut self, now: Duration, perusal: Perusal) {
        let Perusal { reads, blocks, time } = perusal;
        if !perusal.is_quiet() {
            let detail = format!("{reads} reads in {time:.1?} made {blocks} blocks");
            self.convict(now, Rule::WRITTEN, detail);
        }
    }

    pub(crate) fn on_visit(&mut self, now: Duration, node: usize, visit: &Visit) {
        if visit.began < self.valid_from {
            return;
        }
        let is_ready = visit.is_ready && self.excused != Some(node);
        let is_idle = is_ready && !visit.is_starved && !(visit.has_written && visit.read.is_some());
        self.suspect(now, node, Rule::IDLE, is_idle.then(|| format!("node {node}")));
        let mut missing = visit.read.as_ref().map(|view| &visit.asked - &view.writes);
        let missing = missing.get_or_insert_default();
        missing.retain(|write| self.writes.contains_key(write));
        let detail = || format!("node {node} lacks the writes {missing:?}");

        let has_forgotten = self.excused != Some(node) && !missing.is_disjoint(&self.held(node));
        self.suspect(now, node, Rule::FORGOTTEN, has_forgotten.then(detail));
        let oldest = missing.iter().map(|write| self.writes[write]).min();
        let lags = |time: Duration| is_ready && oldest.is_some_and(|shown| shown + LAG < time);
        self.suspect(now, node, Rule::STALE, lags(visit.began).then(detail));
        if self.started.get(&node).copied().is_some_and(lags) {
            self.convict(now, Rule::STALE, format!("{}, from before its start", detail()));
        }
        let Some(view) = &visit.read else { return };
        if view.is_linearizable && !missing.is_empty() {
            self.convict(now, Rule::LOST, detail());
        } else if view.seems_current && !missing.is_empty() && self.excused != Some(node) {
            self.convict(now, Rule::UNMARKED, detail());
        }
        self.on_view(now, node, visit.began, view);
    }

    /// Confirms a suspicion if there is evidence, and drops it otherwise.
    fn suspect(&mut self, now: Duration, node: usize, rule: Rule, evidence: Option<String>) {
        let Some(evidence) = evidence else {
            self.suspicions.remove(&(node, rule));
            return;
        };
        let (since, answers) = self.suspicions.entry((node, rule)).or_insert((now, 0));
        *answers += 1;
        if *since + NOTICE <= now && *answers >= MIN_ANSWERS {
            self.convict(now, rule, format!("{evidence}, for {NOTICE:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn block(hash: &str) -> View {
        let blocks = [(1, hash.to_owned())].into();
        View { writes: [7].into(), blocks, is_own: true, ..View::default() }
    }

    /// Returns a judge to whom node 0 has shown a block with the write 7.
    fn judge() -> Judge {
        let mut judge = Judge::default();
        judge.on_view(at(0), 0, at(0), &block("a"));
        judge
    }

    /// Returns a visit that doesn't find that write.
    fn miss(is_ready: bool, is_linearizable: bool) -> Visit {
        let read = Some(View { is_linearizable, ..View::default() });
        Visit { is_ready, has_written: true, asked: [7].into(), read, ..Visit::default() }
    }

    fn verdict(judge: &mut Judge, node: usize, visit: &Visit, seconds: &[u64]) -> Vec<Rule> {
        for now in seconds.iter().copied().map(at) {
            judge.on_visit(now, node, &Visit { began: now, ..visit.clone() });
        }
        judge.breaches.keys().copied().collect()
    }

    #[test]
    fn contradictions_count_at_once() {
        let other = Visit { read: Some(block("b")), ..Visit::default() };
        assert_eq!(verdict(&mut judge(), 0, &other, &[1]), [Rule::REWRITTEN]);
        assert_eq!(verdict(&mut judge(), 1, &other, &[1]), [Rule::FORK]);
        assert_eq!(verdict(&mut judge(), 1, &miss(false, true), &[1]), [Rule::LOST]);
    }

    #[test]
    fn suspicions_need_time_and_many_answers_in_a_row() {
        for (rule, node, visit) in [
            (Rule::FORGOTTEN, 0, miss(false, false)),
            (Rule::STALE, 1, miss(true, false)),
            (Rule::IDLE, 1, Visit { is_ready: true, ..Visit::default() }),
        ] {
            assert_eq!(verdict(&mut judge(), node, &visit, &[10, 11, 12, 13, 40]), [rule]);
            assert_eq!(verdict(&mut judge(), node, &visit, &[10, 500]), []);
            let mut judge = judge();
            assert_eq!(verdict(&mut judge, node, &visit, &[10, 11, 12, 13, 39]), []);
            assert!(judge.suspects(rule.0));
            verdict(&mut judge, node, &Visit::default(), &[40]);
            assert_eq!(verdict(&mut judge, node, &visit, &[41]), []);
        }
    }

    #[test]
    fn a_counter_falls_only_with_an_accepted_loss() {
        let mut judge = judge();
        judge.on_counter(at(1), 0, at(1), ("the nonce", 5));
        judge.accept_loss();
        judge.resume(at(2));
        judge.on_counter(at(2), 0, at(1), ("the nonce", 6));
        judge.on_counter(at(3), 1, at(3), ("the nonce", 4));
        judge.on_counter(at(4), 2, at(4), ("the height", 1));
        assert!(judge.breaches.is_empty());
        judge.on_counter(at(5), 2, at(5), ("the nonce", 3));
        assert!(judge.breaches.contains_key(&Rule::BACKWARDS));
    }

    #[test]
    fn an_old_answer_must_say_so_even_if_its_node_is_not_ready() {
        for (seems_current, expected) in [(true, &[Rule::UNMARKED][..]), (false, &[])] {
            let read = Some(View { seems_current, ..View::default() });
            let visit = Visit { read, ..miss(false, false) };
            assert_eq!(verdict(&mut judge(), 1, &visit, &[1]), expected);
        }
    }

    #[test]
    fn a_final_payment_is_neither_denied_nor_asked_for_again() {
        let absent = |words: &str, is_marked| Standing::Absent { words: words.into(), is_marked };
        for (standing, expected) in [
            (Standing::Final, &[][..]),
            (absent("not found", true), &[]),
            (Standing::Unknown { words: "no quorum: try again later".into() }, &[]),
            (absent("not found", false), &[Rule::UNMARKED]),
            (absent("not found: submit it again", true), &[Rule::TEMPTING]),
            (Standing::Unknown { words: "no quorum: pay again".into() }, &[Rule::TEMPTING]),
        ] {
            let mut judge = judge();
            judge.on_standing(at(1), 1, at(1), &standing);
            assert!(judge.breaches.keys().eq(expected), "{standing:?}");
        }
    }

    #[test]
    fn a_request_id_has_one_transaction_unless_a_loss_was_accepted() {
        let mut judge = judge();
        judge.on_request(at(1), 0, at(1), (5, "a"));
        judge.on_request(at(1), 1, at(1), (5, "a"));
        judge.on_request(at(1), 1, at(1), (6, "b"));
        judge.accept_loss();
        judge.resume(at(2));
        judge.on_request(at(2), 0, at(1), (5, "a"));
        judge.on_request(at(3), 1, at(3), (5, "c"));
        assert!(judge.breaches.is_empty());
        judge.on_request(at(4), 2, at(4), (5, "d"));
        assert!(judge.breaches.keys().eq(&[Rule::REPEATED]));
    }

    #[test]
    fn a_starved_node_may_time_out() {
        let visit = Visit { is_ready: true, is_starved: true, ..Visit::default() };
        assert_eq!(verdict(&mut judge(), 1, &visit, &[10, 20, 30, 40, 50]), []);
    }

    #[test]
    fn a_node_that_starts_behind_must_not_be_ready() {
        let mut judge = judge();
        judge.on_start(at(9), 1);
        assert_eq!(verdict(&mut judge, 1, &miss(false, false), &[10, 20, 30, 40, 50]), []);
        assert_eq!(verdict(&mut judge, 1, &miss(true, false), &[51]), [Rule::STALE]);
    }

    #[test]
    fn an_accepted_loss_spares_what_a_surviving_disk_has_shown() {
        for (lost_disk, expected) in [(0, &[][..]), (1, &[Rule::LOST])] {
            let mut judge = judge();
            judge.set_held(lost_disk, BTreeSet::new());
            judge.accept_loss();
            assert_eq!(verdict(&mut judge, 2, &miss(false, true), &[1]), []);
            judge.resume(at(2));
            assert_eq!(verdict(&mut judge, 2, &miss(false, true), &[3]), expected);
        }
    }
}
