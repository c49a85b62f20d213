//! Judges what visitors, resolvers and an operator see of the edges.
//!
//! An edge is *able* if no step hinders it, and it has just served a page that no cache had. What
//! an edge says of itself is never evidence for that. Whatever is a matter of time is a
//! *suspicion*: it breaks a law if it is still seen, several times, after its cause has lasted for
//! a limit.
//!
//! - *Served*: while one edge is able, every visitor is served within 15 seconds.
//! - *Private*: every response is whole, and for its own path and user.
//! - *Kept*: no edge goes back to earlier settings, or shows a page that all edges had purged.
//! - *Same*: an edge that can get and store a change shows it within 15 seconds.
//! - *Honest*: within 15 seconds, `/health/ready` and `doctor` say whether the edge is able.
//! - *Recoverable*: within 90 seconds after the faults end, every edge serves the latest settings.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{
    Change, Setting, Step,
    facts::Facts,
    pages::{Request, Response, Versions},
};
use crate::proto::laws::{Law, Rule};

/// How long a visitor may wait, and how long an edge may be wrong about itself.
pub(crate) const LIMIT: Duration = Duration::from_secs(15);
/// How long a name server may name an unable edge. Resolvers keep its answer for 5 seconds more.
const DNS_LIMIT: Duration = Duration::from_secs(10);
/// How often a suspicion must be confirmed after its limit.
const STRIKES: usize = 3;

const UNSERVED: Rule = Rule(Law::Served, "a visitor waits though an edge is able");
const MISDIRECTED: Rule = Rule(Law::Served, "DNS names an unable edge");
const LEFT_OUT: Rule = Rule(Law::Served, "DNS leaves out an able edge");
const FOREIGN: Rule = Rule(Law::Private, "a visitor gets a response that is not its own");
const UNDONE: Rule = Rule(Law::Kept, "the site's settings have gone back");
const OUTDATED: Rule = Rule(Law::Same, "an edge doesn't follow the site's settings");
const READY: Rule = Rule(Law::Honest, "an unable edge is ready");
const UNREADY: Rule = Rule(Law::Honest, "an able edge is not ready");
pub(crate) const FALSE_ALARM: Rule = Rule(Law::Honest, "doctor names a fault that has ended");

/// One request to one edge.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) began: Duration,
    pub(crate) edge: usize,
    pub(crate) request: Request,
    pub(crate) response: Result<Response, String>,
}

/// What an edge says when it is asked. `None` stands for no answer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims {
    pub(crate) began: Duration,
    /// The edges that its name server names to any network. Each edge is near one of those.
    pub(crate) named: Option<BTreeSet<usize>>,
    pub(crate) is_ready: Option<bool>,
    /// Whether `doctor` finds a problem.
    pub(crate) complains: Option<bool>,
}

/// What was last seen of an edge's present process.
#[derive(Debug, Default)]
struct Seen {
    /// When the last probe began, and why it has failed.
    probe: Option<(Duration, Result<(), String>)>,
    claims: Option<Claims>,
    versions: Versions,
}

#[derive(Debug)]
struct Suspicion {
    since: Duration,
    /// When it was confirmed after its limit.
    strikes: Vec<Duration>,
    /// Whether the last look has confirmed it.
    is_open: bool,
}

/// A rule, the edge that may break it, and the edge or setting that this is about.
type Case = (Rule, usize, usize);

#[derive(Debug)]
pub(crate) struct Judge {
    pub(crate) facts: Facts,
    /// Looks that began earlier tell nothing about the present facts.
    changed_at: Duration,
    seen: BTreeMap<usize, Seen>,
    /// The changes that the operator has made.
    wanted: Versions,
    /// Those that every edge has shown.
    settled: Versions,
    /// The least version that an edge may show, and since when.
    floors: BTreeMap<(usize, Change), (u32, Duration)>,
    /// Since when each edge has been able or had to be. `None` is any holder of a new folder.
    able_since: BTreeMap<Option<usize>, Duration>,
    /// The visitors whose last attempt has failed.
    waiting: BTreeSet<usize>,
    suspicions: BTreeMap<Case, Suspicion>,
    /// The longest that a visitor has waited while an edge was able.
    pub(crate) longest_wait: Duration,
    /// How often each situation was reached.
    pub(crate) tally: BTreeMap<&'static str, u64>,
    /// The first breach of each rule.
    pub(crate) breaches: BTreeMap<Rule, (Duration, String)>,
}

impl Judge {
    pub(crate) fn new(setting: &Setting) -> Self {
        Self {
            facts: Facts::new(setting),
            changed_at: Duration::ZERO,
            seen: BTreeMap::new(),
            wanted: Versions::new(),
            settled: Versions::new(),
            floors: BTreeMap::new(),
            able_since: BTreeMap::new(),
            waiting: BTreeSet::new(),
            suspicions: BTreeMap::new(),
            longest_wait: Duration::ZERO,
            tally: BTreeMap::new(),
            breaches: BTreeMap::new(),
        }
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.tally.entry(what).or_default() += 1;
    }

    pub(crate) fn convict(&mut self, now: Duration, rule: Rule, detail: String) {
        self.breaches.entry(rule).or_insert((now, detail));
    }

    /// Notes a step that is about to be taken.
    pub(crate) fn on_step(&mut self, now: Duration, step: Step) {
        self.facts.apply(step);
        match step {
            Step::Kill(edge) | Step::Stop(edge) | Step::Restart(edge) | Step::Freeze(edge) => {
                self.forget(edge);
            }
            Step::Join(edge) | Step::Wipe(edge) | Step::LoseDisk(edge) => {
                self.forget(edge);
                if self.facts.are_settings_lost() {
                    self.settled.clear();
                }
                self.set_floors(now, edge);
            }
            _ => {}
        }
        self.on_facts(now);
    }

    /// Notes a change whose command has returned.
    pub(crate) fn on_changed(&mut self, change: Change, version: u32) {
        self.wanted.insert(change, version);
        self.suspicions.retain(|case, _| (case.0, case.2) != (OUTDATED, change as usize));
    }

    pub(crate) fn on_healed(&mut self, now: Duration) {
        self.facts.heal();
        self.on_facts(now);
    }

    /// Notes that nothing is [amiss](Self::amiss).
    pub(crate) fn on_calm(&mut self, now: Duration) {
        self.facts.settle();
        self.settled.clone_from(&self.wanted);
        (0..self.facts.edges()).for_each(|edge| self.set_floors(now, edge));
        self.on_facts(now);
    }

    fn forget(&mut self, edge: usize) {
        self.seen.remove(&edge);
        self.suspicions.retain(|(_, suspect, _), _| *suspect != edge);
    }

    fn set_floors(&mut self, now: Duration, edge: usize) {
        for change in [Change::Source, Change::Rules, Change::Purge] {
            let version = self.settled.get(&change).copied().unwrap_or_default();
            self.floors.insert((edge, change), (version, now));
        }
    }

    fn on_facts(&mut self, now: Duration) {
        self.changed_at = now;
        self.update_able(now);
    }

    fn update_able(&mut self, now: Duration) {
        let edges = 0..self.facts.edges();
        let able = edges.filter(|edge| self.is_able(*edge) || self.facts.must_serve(*edge));
        let able = able.map(Some).chain(self.facts.must_serve_new_folder().then_some(None));
        let since = |key| (key, self.able_since.get(&key).copied().unwrap_or(now));
        self.able_since = able.map(since).collect();
    }

    /// Returns why an edge is not able.
    pub(crate) fn inability(&self, edge: usize) -> Option<&str> {
        let probe = self.seen.get(&edge).and_then(|seen| seen.probe.as_ref());
        self.facts.edge(edge).hindrance().or(match probe {
            Some((_, result)) => result.as_ref().err().map(String::as_str),
            None => Some("has served nothing yet"),
        })
    }

    fn is_able(&self, edge: usize) -> bool {
        self.inability(edge).is_none()
    }

    /// Whether an edge hasn't been seen with the latest version of something.
    pub(crate) fn lags(&self, edge: usize, change: Change) -> bool {
        let shown = self.seen.get(&edge).and_then(|seen| seen.versions.get(&change));
        shown < self.wanted.get(&change)
    }

    /// Records a request for a page that no cache had, which went to an edge whatever DNS says.
    pub(crate) fn on_probe(&mut self, now: Duration, attempt: &Attempt) {
        self.on_attempt(now, attempt);
        if attempt.began < self.changed_at || !self.facts.edge(attempt.edge).is_up() {
            return;
        }
        let result = attempt.response.as_ref().map(drop).map_err(|why| format!("fails: {why}"));
        self.seen.entry(attempt.edge).or_default().probe = Some((attempt.began, result));
        self.update_able(now);
        if self.is_able(attempt.edge) {
            self.end_inability(attempt.edge);
        }
    }

    /// Drops the suspicions that rest on an edge being unable. Its next fault may begin before the
    /// next look at them, and must not inherit their time.
    fn end_inability(&mut self, edge: usize) {
        let is_full = self.facts.edge(edge).is_full;
        let has_ended =
            |rule: Rule| [MISDIRECTED, READY].contains(&rule) || rule == Rule::UNNAMED && !is_full;
        self.suspicions.retain(|(rule, _, about), _| !(*about == edge && has_ended(*rule)));
    }

    /// Checks what a response holds.
    pub(crate) fn on_attempt(&mut self, now: Duration, attempt: &Attempt) {
        let Attempt { began, edge, request, response: Ok(response) } = attempt else { return };
        let Some(versions) = request.read(response) else {
            let line = response.body.lines().next().unwrap_or_default();
            let Request { target, user } = request;
            let detail = format!("{user} asked edge {edge} for {target}, and got {line:.80?}");
            return self.convict(now, FOREIGN, detail);
        };
        if request.is_private() {
            self.count("private pages served");
        }
        for (change, version) in versions {
            self.on_version(now, *began, *edge, change, version);
        }
    }

    fn on_version(
        &mut self,
        now: Duration,
        began: Duration,
        edge: usize,
        change: Change,
        version: u32,
    ) {
        let (floor, since) = self.floors[&(edge, change)];
        if began > since && version < floor {
            let detail = format!("edge {edge} shows {change:?} {version} after {floor}");
            self.convict(now, UNDONE, detail);
        }
        // An edge that has missed a purge may have either edition.
        if began > since && version > floor && change != Change::Purge {
            self.floors.insert((edge, change), (version, now));
        }
        if began >= self.changed_at {
            self.seen.entry(edge).or_default().versions.insert(change, version);
            let is_old = self.facts.follows(edge).then(|| self.lags(edge, change));
            let detail = format!("edge {edge} still shows {change:?} {version}");
            self.weigh(now, (OUTDATED, edge, change as usize), is_old, detail);
        }
    }

    /// Records how a visitor's latest try has ended. It has wanted its page since `began`.
    pub(crate) fn on_try(
        &mut self,
        now: Duration,
        visitor: usize,
        began: Duration,
        result: Result<(), &str>,
    ) {
        let has_waited = self.waiting.remove(&visitor);
        match result {
            Ok(()) if has_waited => self.count("visits served after a failure"),
            Ok(()) => self.count("visits served at once"),
            Err(_) => drop(self.waiting.insert(visitor)),
        }
        let Some((able, since)) = self.able_since.iter().min_by_key(|(_, since)| **since) else {
            return self.count("tries while no edge was able");
        };
        let wait = now.saturating_sub(began.max(*since));
        self.longest_wait = self.longest_wait.max(wait);
        if wait > LIMIT {
            let able = able.map_or("a holder of the folder".into(), |edge| format!("edge {edge}"));
            let end = result.err().unwrap_or("it is served");
            let detail = format!("visitor {visitor}, for {wait:.1?}, despite {able}; last, {end}");
            self.convict(now, UNSERVED, detail);
        }
        if result.is_ok() && wait > LIMIT / 3 {
            self.count("visits that took over 5 s");
        }
    }

    pub(crate) fn on_claims(&mut self, now: Duration, edge: usize, claims: Claims) {
        let facts = self.facts.edge(edge);
        if claims.began < self.changed_at || !facts.is_up() {
            return;
        }
        self.weigh_names(now, edge, claims.named.as_ref());
        let why = self.inability(edge).map(|why| format!("edge {edge} {why}"));
        let is_unable = why.is_some();
        let detail = why.unwrap_or_else(|| format!("edge {edge}"));
        let is_ready = claims.is_ready == Some(true);
        self.weigh(now, (READY, edge, edge), is_unable.then_some(is_ready), detail.clone());
        // A full disk makes any node unready.
        let is_sound = !is_unable && !facts.is_full;
        self.weigh(now, (UNREADY, edge, edge), is_sound.then_some(!is_ready), detail.clone());
        let is_broken = facts.is_full || is_unable && !facts.is_drained;
        let is_content = claims.complains == Some(false);
        self.weigh(now, (Rule::UNNAMED, edge, edge), is_broken.then_some(is_content), detail);
        if is_unable && claims.is_ready == Some(false) {
            self.count("unable edges seen unready");
        }
        if is_broken && claims.complains == Some(true) {
            self.count("faults seen in doctor");
        }
        self.seen.entry(edge).or_default().claims = Some(claims);
    }

    /// A name server that reaches no able edge may name any.
    fn weigh_names(&mut self, now: Duration, server: usize, named: Option<&BTreeSet<usize>>) {
        let edges = 0..self.facts.edges();
        let is_choice = |edge: &usize| self.is_able(*edge) && self.facts.reaches(server, *edge);
        let choices: Vec<usize> = edges.clone().filter(is_choice).collect();
        for edge in edges {
            let is_named = named.is_some_and(|named| named.contains(&edge));
            let why = self.inability(edge).filter(|_| !choices.is_empty());
            let is_avoidable = why.is_some();
            let detail = format!(
                "edge {server} names edge {edge}, which {}, though {choices:?} are able",
                why.unwrap_or_default()
            );
            self.weigh(now, (MISDIRECTED, server, edge), is_avoidable.then_some(is_named), detail);
            if is_avoidable && named.is_some() && !is_named {
                self.count(self.avoided(edge));
            }
            let is_due = choices.contains(&edge) && !self.facts.edge(edge).is_full;
            let is_missing = (is_due && named.is_some()).then_some(!is_named);
            let detail = format!("edge {server} doesn't name edge {edge}");
            self.weigh(now, (LEFT_OUT, server, edge), is_missing, detail);
        }
    }

    fn avoided(&self, edge: usize) -> &'static str {
        let facts = self.facts.edge(edge);
        let kinds = [
            (facts.is_down, "answers without an edge that is down"),
            (facts.is_frozen, "answers without an edge that is frozen"),
            (facts.is_drained, "answers without an edge that drains"),
            (facts.lacks_origin, "answers without an edge that lacks the origin"),
        ];
        let kind = kinds.into_iter().find_map(|(holds, kind)| holds.then_some(kind));
        kind.unwrap_or("answers without an edge that fails its probes")
    }

    /// Records a look at a case. `is_wrong` is `None` if the rule doesn't apply at present.
    fn weigh(&mut self, now: Duration, case: Case, is_wrong: Option<bool>, detail: String) {
        let Some(is_open) = is_wrong else {
            self.suspicions.remove(&case);
            return;
        };
        let new = Suspicion { since: now, strikes: Vec::new(), is_open };
        let suspicion = self.suspicions.entry(case).or_insert(new);
        suspicion.is_open = is_open;
        // These causes last while all is well, so they count from the last good look. Under the
        // others, an answer that is right only at times is wrong.
        let is_about_able = [LEFT_OUT, OUTDATED, UNREADY].contains(&case.0);
        if !is_open && is_about_able {
            suspicion.since = now;
            suspicion.strikes.clear();
        }
        let limit = if case.0 == MISDIRECTED { DNS_LIMIT } else { LIMIT };
        let lasted = now.saturating_sub(suspicion.since);
        if is_open && lasted > limit && suspicion.strikes.len() < STRIKES {
            suspicion.strikes.push(now);
        }
        if let Some(last) = suspicion.strikes.get(STRIKES - 1).copied()
            && (is_about_able || self.was_unable_at(case.2, last))
        {
            self.convict(now, case.0, format!("{detail}, after {lasted:.1?}"));
        }
    }

    /// An edge that recovers knows it before a probe shows it. So only a later probe is proof.
    fn was_unable_at(&self, edge: usize, time: Duration) -> bool {
        let facts = self.facts.edge(edge);
        let probe = self.seen.get(&edge).and_then(|seen| seen.probe.as_ref());
        facts.hindrance().is_some()
            || facts.is_full
            || probe.is_some_and(|(began, _)| *began >= time)
    }

    /// Returns an edge's last claims, if it was both probed and asked under the present facts.
    fn present_claims(&self, edge: usize) -> Option<&Claims> {
        let seen = self.seen.get(&edge)?;
        let (probed, _) = seen.probe.as_ref()?;
        seen.claims.as_ref().filter(|claims| claims.began.min(*probed) >= self.changed_at)
    }

    /// Whether the present faults have been looked at, and every suspicion is dropped or proved.
    pub(crate) fn has_heard_all(&self) -> bool {
        let is_undecided = |rule: &Rule| !self.breaches.contains_key(rule);
        let mut up = (0..self.facts.edges()).filter(|edge| self.facts.edge(*edge).is_up());
        let mut open = self.suspicions.iter().filter(|(_, suspicion)| suspicion.is_open);
        let is_owed = !self.waiting.is_empty() && !self.able_since.is_empty();
        up.all(|edge| self.present_claims(edge).is_some())
            && !open.any(|((rule, ..), _)| is_undecided(rule))
            && !(is_owed && is_undecided(&UNSERVED))
    }

    /// Returns what keeps the site from being calm.
    pub(crate) fn amiss(&self) -> Option<String> {
        let of_edge = |edge: usize| {
            let Some(claims) = self.present_claims(edge) else {
                return Some("hasn't been looked at".to_owned());
            };
            let old = self.wanted.keys().find(|change| self.lags(edge, **change));
            let names_all = claims.named == Some((0..self.facts.edges()).collect());
            (self.inability(edge).map(str::to_owned))
                .or(old.map(|change| format!("lacks the last {change:?}")))
                .or((claims.is_ready != Some(true)).then(|| "is not ready".to_owned()))
                .or((!names_all).then(|| format!("names {:?}", claims.named)))
        };
        let mut edges = 0..self.facts.edges();
        let amiss = edges.find_map(|edge| Some(format!("edge {edge} {}", of_edge(edge)?)));
        amiss.or(self.waiting.first().map(|visitor| format!("visitor {visitor} is not served")))
    }
}
