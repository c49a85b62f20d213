//! The threads that look at the site: visitors, who follow DNS, and two for each edge, who don't.
//!
//! They end with the seed's process.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Duration,
};

use anyhow::Result;
use serde_json::Value;

use super::{
    browser::Browser,
    places::{self, NAME},
    record::Record,
    resolver::{self, Resolver},
};
use crate::{
    clock::{note, now},
    http::{Api, list, status_of},
    proto::{
        dice::Dice,
        edges::{
            Change, NETWORKS,
            laws::{Attempt, Claims},
            pages::{self, NEWS, NOBODY, PRIVATE, Request},
        },
    },
};

/// The visitors, who live in the networks in turn.
const USERS: [&str; 4] = ["ann", NOBODY, "bob", NOBODY];
/// The time between two looks.
const PAUSE: Duration = Duration::from_secs(1);
/// For so long all ask for one file. Then they go on to one that nobody has visited.
const FILE_SECONDS: u64 = 4;

#[derive(Clone)]
pub(super) struct Visitors {
    pub(super) record: Record,
    pub(super) browser: Browser,
    pub(super) has_private_pages: bool,
}

/// Returns a request that no cache can answer.
fn unvisited(user: &'static str) -> Request {
    static VISITS: AtomicU64 = AtomicU64::new(0);
    let file = pages::file(now().as_secs() / FILE_SECONDS);
    Request { target: format!("{file}?visit={}", VISITS.fetch_add(1, Ordering::Relaxed)), user }
}

/// Returns the problems that `doctor` finds with serving the site.
pub(super) fn problems(api: Api) -> Result<Vec<String>> {
    let counts = |finding: &&Value| {
        let subjects = ["site", "certificate", "disk", "node"];
        finding["hinders"] == true && subjects.iter().any(|about| finding["about"] == *about)
    };
    let diagnosis = api.get("/v1/doctor")?;
    let findings = list(&diagnosis["findings"])?.iter().filter(counts);
    Ok(findings.map(|finding| finding["says"].to_string()).collect())
}

/// Writes a line into the history if it differs from the thread's last.
fn note_news(last: &mut String, line: String) {
    if *last != line {
        note(&line);
        *last = line;
    }
}

impl Visitors {
    pub(super) fn start(&self, seed: u64) {
        for visitor in 0..USERS.len() {
            let visitors = self.clone();
            thread::spawn(move || visitors.browse(visitor, Dice::new(seed ^ visitor as u64)));
        }
    }

    pub(super) fn watch(&self, edge: usize, api: Api) {
        let prober = self.clone();
        thread::spawn(move || prober.probe(edge));
        let asker = self.clone();
        thread::spawn(move || asker.ask(edge, api));
    }

    fn fetch(&self, edge: usize, request: Request) -> Attempt {
        let began = now();
        let address = (places::edge(edge), self.browser.port()).into();
        let response = self.browser.get(address, NAME, &request).map_err(|why| format!("{why:#}"));
        Attempt { began, edge, request, response }
    }

    fn browse(&self, visitor: usize, mut dice: Dice) {
        let user = USERS[visitor];
        let mut resolver = Resolver::new(places::resolver(visitor % NETWORKS), visitor);
        let mut last = format!("visitor {visitor} is served");
        loop {
            let request = match dice.below(if self.has_private_pages { 5 } else { 3 }) {
                0 => Request { target: NEWS.to_owned(), user },
                1 | 2 => unvisited(user),
                _ => Request { target: dice.pick(&PRIVATE).0.to_owned(), user },
            };
            let began = now();
            for turn in dice.below(60).. {
                let result = self.try_once(&mut resolver, turn, &request);
                let result = result.as_ref().copied().map_err(String::as_str);
                self.record.judge().on_try(now(), visitor, began, result);
                let outcome =
                    result.map_or_else(|why| format!("fails: {why}"), |()| "is served".into());
                note_news(&mut last, format!("visitor {visitor} {outcome}"));
                thread::sleep(PAUSE);
                if result.is_ok() {
                    break;
                }
            }
        }
    }

    /// Resolves the name, and asks one of its addresses.
    fn try_once(
        &self,
        resolver: &mut Resolver,
        turn: usize,
        request: &Request,
    ) -> Result<(), String> {
        let servers = self.record.judge().facts.edges();
        let edge = resolver.resolve(servers).map(|edges| edges[turn % edges.len()]);
        for _ in 0..std::mem::take(&mut resolver.failures) {
            self.record.judge().count("name servers passed over");
        }
        let edge = edge.map_err(|why| format!("{why:#}"))?;
        let attempt = self.fetch(edge, request.clone());
        self.record.judge().on_attempt(now(), &attempt);
        attempt.response.map(drop).map_err(|why| format!("edge {edge}: {why}"))
    }

    /// Finds out whether an edge is able, and which settings it has.
    fn probe(&self, edge: usize) {
        let mut last = String::new();
        loop {
            thread::sleep(PAUSE);
            if !self.record.judge().facts.edge(edge).is_up() {
                continue;
            }
            let attempt = self.fetch(edge, unvisited(NOBODY));
            self.record.judge().on_probe(now(), &attempt);
            let outcome = match &attempt.response {
                Ok(response) => format!("serves {:?}", attempt.request.read(response)),
                Err(why) => format!("fails: {why}"),
            };
            note_news(&mut last, format!("edge {edge} {outcome}"));
            if attempt.response.is_ok() && self.record.judge().lags(edge, Change::Purge) {
                let news = self.fetch(edge, Request { target: NEWS.to_owned(), user: NOBODY });
                self.record.judge().on_attempt(now(), &news);
            }
        }
    }

    /// Collects what an edge says of itself and of the others.
    fn ask(&self, edge: usize, api: Api) {
        let mut last = String::new();
        loop {
            thread::sleep(PAUSE);
            let began = now();
            let facts = self.record.judge().facts.clone();
            if !facts.edge(edge).is_up() {
                continue;
            }
            let doorsteps = (0..facts.edges()).map(places::doorstep);
            let askers = doorsteps.chain([places::resolver(began.as_secs() as usize % NETWORKS)]);
            let answers: Result<Vec<_>> = askers.map(|from| resolver::ask(from, edge)).collect();
            let named = answers.map(|answers| {
                answers.into_iter().flat_map(|answer| answer.edges).collect::<BTreeSet<_>>()
            });
            let ready = api.get("/health/ready");
            let is_ready =
                ready.as_ref().map_or_else(|why| status_of(why).map(|_| false), |_| Some(true));
            let is_broken =
                facts.edge(edge).is_full || self.record.judge().inability(edge).is_some();
            let problems = is_broken.then(|| problems(api).ok()).flatten();
            let names = named
                .as_ref()
                .map_or_else(|why| format!("nothing ({why})"), |named| format!("{named:?}"));
            let state =
                ready.map_or_else(|why| format!("is not ready ({why})"), |_| "is ready".into());
            let doctor =
                problems.as_ref().map(|problems| format!("; doctor has {}", problems.len()));
            let doctor = doctor.unwrap_or_default();
            note_news(&mut last, format!("edge {edge} names {names}, and {state}{doctor}"));
            let complains = problems.map(|problems| !problems.is_empty());
            let claims = Claims { began, named: named.ok(), is_ready, complains };
            self.record.judge().on_claims(now(), edge, claims);
        }
    }
}
