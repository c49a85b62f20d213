//! Finding out which origin servers this edge can reach, also while it has no visitors.
//!
//! An edge checks an idle origin by connecting every two seconds, with a TLS handshake if the
//! origin uses HTTPS. A site's only edge checks every ten seconds. Once three requests in a row
//! have failed, or have had no response for ten seconds, the edge sends `OPTIONS /` instead. Any
//! status passes that check. Up to 32 origins of rules are checked too.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared, join_all},
};
use tokio::time::{sleep, timeout};

use super::{Edge, SiteOrigin, Source, origin::ORIGIN_TIMEOUT};
use crate::{clock::instant, origin::Upstream};

/// Interval between checks while another edge could take over.
const INTERVAL: Duration = Duration::from_secs(2);
/// Interval between checks at a site's only edge, where only its status depends on them.
const LONE_INTERVAL: Duration = Duration::from_secs(10);
/// Delay before the next check after a failed one.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Bounds on the time that a check may take. Between them, it follows the last check's time.
const MIN_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_TIMEOUT: Duration = Duration::from_secs(8);
/// Consecutive failed checks after which a server that was reached before counts as unreachable.
const MAX_FAILURES: u32 = 2;
/// Maximum number of rules' origin servers that are checked.
const MAX_RULE_ORIGINS: usize = 32;

/// A probe of a server, and when it began. It fails with its root cause.
type Probe = (Instant, Shared<BoxFuture<'static, Result<(), String>>>);

/// The latest probe of each server. The sites of a node that have the same server share it.
#[derive(Default)]
pub(super) struct Probes(Mutex<BTreeMap<String, Probe>>);

impl Probes {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Probe>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a recent probe that began after `last`, or else a new one.
    fn get(&self, url: &str, server: &Upstream, last: Option<Instant>) -> Probe {
        let mut probes = self.lock();
        let is_usable = |(began, _): &&Probe| Some(*began) > last && began.elapsed() < INTERVAL / 2;
        // This site's own requests may show more than another's probe.
        if let Some(probe) = probes.get(url).filter(is_usable).filter(|_| !server.has_failed_last())
        {
            return probe.clone();
        }
        let server = server.clone();
        let probing = async move {
            server.probe().await.map_err(|error| {
                let causes = std::iter::successors(error.source(), |cause| cause.source());
                causes.last().map_or_else(|| error.to_string(), ToString::to_string)
            })
        };
        let probe = (instant(), probing.boxed().shared());
        probes.insert(url.to_owned(), probe.clone());
        probe
    }

    pub(super) fn sweep(&self) {
        self.lock().retain(|_, (began, _)| began.elapsed() < INTERVAL / 2);
    }
}

/// The checks of one server.
struct Check {
    server: Upstream,
    failures: u32,
    /// How long the last successful check took.
    took: Option<Duration>,
    /// When the last probe began.
    probed: Option<Instant>,
}

impl Check {
    const fn has_failed(&self) -> bool {
        self.failures >= if self.took.is_some() { MAX_FAILURES } else { 1 }
    }

    async fn run(&mut self, url: &str, probes: &Probes) {
        // A slow link must get its chance, but a server that has gone must be noticed soon.
        let usual = (self.took.unwrap_or_default() * 3).clamp(MIN_TIMEOUT, MAX_TIMEOUT);
        let limit = if self.has_failed() { MAX_TIMEOUT } else { usual };
        let started = instant();
        let (began, probe) = probes.get(url, &self.server, self.probed);
        self.probed = Some(began);
        let error = match timeout(limit, probe).await {
            Ok(Ok(())) => {
                self.failures = 0;
                self.took = Some(started.elapsed());
                return;
            }
            Ok(Err(error)) => error,
            Err(_) => format!("no answer within {} s", limit.as_secs()),
        };
        let had_failed = self.has_failed();
        self.failures = self.failures.saturating_add(1);
        if self.has_failed() && !had_failed {
            let server = self.server.host();
            tracing::warn!(?server, error, "an origin server is unreachable from this edge");
        }
    }
}

/// Origin servers by URL. One that gets the site's requests comes with its client, which knows how
/// those have fared.
type Servers = BTreeMap<String, Option<Upstream>>;

/// The checks of a site's origin servers, by URL.
#[derive(Default)]
pub(super) struct Checks(tokio::sync::Mutex<BTreeMap<String, Check>>);

impl Checks {
    /// Checks each server once, and notes whether it is reachable. Returns their URLs.
    async fn run(
        &self,
        servers: impl FnOnce() -> Servers,
        probes: &Probes,
        note: impl Fn(&String, bool),
    ) -> Vec<String> {
        let mut checks = self.0.lock().await;
        let servers = servers();
        checks.retain(|url, _| servers.contains_key(url));
        for (url, server) in servers {
            match (checks.get_mut(&url), server) {
                (Some(check), Some(server)) => check.server = server,
                (Some(_), None) => {}
                (None, server) => {
                    let server = server.or_else(|| Upstream::new(&url, ORIGIN_TIMEOUT).ok());
                    let check = server.map(|server| Check {
                        server,
                        failures: 0,
                        took: None,
                        probed: None,
                    });
                    checks.extend(check.map(|check| (url, check)));
                }
            }
        }
        let run = async |(url, check): (&String, &mut Check)| {
            check.run(url, probes).await;
            note(url, !check.has_failed());
        };
        join_all(checks.iter_mut().map(run)).await;
        checks.keys().cloned().collect()
    }

    /// Whether the servers should be checked, this long after the last time.
    async fn is_due(&self, servers: &Servers, is_alone: bool, elapsed: Duration) -> bool {
        let checks = self.0.lock().await;
        let is_new = servers.keys().any(|url| !checks.contains_key(url));
        let is_failing = checks.values().any(|check| check.failures > 0)
            || servers.values().flatten().any(Upstream::has_failed_last);
        let interval = if is_alone { LONE_INTERVAL } else { INTERVAL };
        is_failing || is_new && !is_alone || elapsed >= interval
    }
}

impl Edge {
    /// Returns the site's origin servers and those of its rules.
    fn origin_servers(&self) -> Servers {
        let of_rules = self.path_rules().into_iter().filter_map(|rule| rule.origin);
        let of_rules: BTreeMap<_, _> = of_rules.map(|url| (url, None)).collect();
        let mut servers: BTreeMap<_, _> = of_rules.into_iter().take(MAX_RULE_ORIGINS).collect();
        if let Some((Source::Servers { urls, .. }, SiteOrigin::Servers(all))) = &self.state().source
        {
            servers.extend(urls.iter().cloned().zip(all.servers().iter().cloned().map(Some)));
        }
        servers
    }

    /// Checks now which origin servers this edge can reach, and updates its
    /// [state](Self::roster). The edge also does so by itself every few seconds.
    pub async fn check_origins(&self) {
        let probes = &self.inner.service.probes;
        let note = |url: &String, is_reachable| self.set_reachable(url, is_reachable);
        let checked = self.inner.checks.run(|| self.origin_servers(), probes, note).await;
        self.state().condition.unreachable.retain(|url| checked.contains(url));
    }

    fn set_reachable(&self, url: &String, is_reachable: bool) {
        let unreachable = &mut self.state().condition.unreachable;
        if is_reachable != unreachable.contains(url) {
            return;
        }
        match is_reachable {
            true => unreachable.retain(|known| known != url),
            false => unreachable.push(url.clone()),
        }
        self.wake();
    }

    /// Checks the origin servers for as long as this edge runs.
    pub(super) async fn keep_checking_origins(self) {
        let mut last = instant();
        loop {
            sleep(RECHECK_INTERVAL).await;
            let servers = self.origin_servers();
            let is_alone = self.state().roster.cooperating().next().is_none();
            if self.inner.checks.is_due(&servers, is_alone, last.elapsed()).await {
                self.check_origins().await;
                last = instant();
            }
        }
    }
}
