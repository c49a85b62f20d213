//! The task that asks the other nodes, lets each resource take its step, and keeps the notices.

use std::{sync::PoisonError, time::Duration};

use aether_mesh::{Config, Multiaddr};
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::{
    Founding, Notice,
    entry::Round,
    proto::{Role, survey::Survey},
};

/// The shortest pause between rounds, while the cluster keeps the node unready.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// The pause while there is any other problem.
const PAUSE: Duration = Duration::from_secs(1);
const LONG_PAUSE: Duration = Duration::from_secs(10);
/// How often the node notes which resources it has left.
const HOLDINGS_INTERVAL: Duration = Duration::from_millis(200);

/// How long a node counts as starting. A resource that was added to its settings keeps it unready
/// only that long.
const STARTING: Duration = Duration::from_secs(10);
/// How long an only member waits before it founds. It can't know whether it has lost its disk, and
/// nodes that had joined it dial it again within this time.
const LISTENING: Duration = Duration::from_secs(7);

impl Founding {
    /// Runs until `stop` resolves. `standing` are the notices that last as long as the process.
    pub(super) async fn run(&self, standing: &[Notice], stop: impl Future<Output = ()>) {
        let noting = async {
            loop {
                self.note_holdings().await;
                sleep(HOLDINGS_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.rounds(standing) => {}
            () = noting => {}
            () = stop => {}
        }
        self.note_holdings().await;
    }

    async fn note_holdings(&self) {
        for entry in self.entries() {
            // The store reports a full or failed disk, and the next call tries again.
            if let Err(error) = entry.note_holding().await {
                tracing::debug!(%error, "failed to note whether the node has the {}", entry.label);
            }
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the driver owns the clock")]
    async fn rounds(&self, standing: &[Notice]) {
        let started = Instant::now();
        let has_served = self.entries().iter().any(|entry| entry.was_open);
        let mut listening_since = None;
        loop {
            listening_since =
                self.has_reached_mesh().await.then(|| listening_since.unwrap_or(Instant::now()));
            let veto = self.veto(listening_since.map(|since| since.elapsed()));
            let asked = Instant::now();
            let survey = self.survey().await;
            // Nodes that answer slowly are asked less often.
            let short_pause = asked.elapsed().clamp(SHORT_PAUSE, PAUSE);
            let is_starting = started.elapsed() < STARTING;
            let notices = self.round(&survey, veto, has_served && !is_starting).await;
            let pause = if notices.iter().any(|notice| notice.failure().is_some()) {
                short_pause
            } else if is_starting || notices.iter().any(|notice| notice.finding().hinders) {
                PAUSE
            } else {
                LONG_PAUSE
            };
            self.publish([standing, &notices].concat());
            sleep(pause).await;
        }
    }

    async fn round(&self, survey: &Survey, veto: Option<&str>, is_addition: bool) -> Vec<Notice> {
        let me = self.node.secret_key().public();
        let role = match self.members.iter().position(|member| *member == me) {
            Some(0) => Role::First,
            Some(_) => Role::Member,
            None => Role::Guest,
        };
        let round = Round { role, survey, veto, members: self.members.len() };
        let entries = self.entries();
        let obstacles = join_all(entries.iter().map(|entry| entry.advance(round))).await;
        let why = obstacles.into_iter().flatten().next();
        let why = why.unwrap_or_else(|| "the members are joining".to_owned());
        let mut notices = self.notices_after(survey, &why, is_addition).await;
        let disagreements = survey.disagreements().into_iter().filter(|says| *says != why);
        notices.extend(disagreements.map(Notice::Disagreement));
        notices
    }

    /// Returns the notices about the resources. `why` explains those that aren't open.
    pub(super) async fn notices_after(
        &self,
        survey: &Survey,
        why: &str,
        is_addition: bool,
    ) -> Vec<Notice> {
        let mut notices = Vec::new();
        let mut labels = Vec::new();
        let mut edited = Vec::new();
        let mut fitting = Vec::new();
        for entry in self.entries() {
            if !entry.is_open().await {
                labels.push(entry.label.clone());
                continue;
            }
            notices.extend(entry.notices(survey, why).await);
            match entry.edits().await {
                Some(difference) => edited.push((entry, difference)),
                None => fitting.push(entry.kind.id),
            }
        }
        notices.extend(edited.into_iter().map(|(entry, difference)| Notice::Edited {
            label: entry.label.clone(),
            difference,
            fits_another: fitting.contains(&entry.kind.id),
        }));
        if !labels.is_empty() {
            notices.insert(0, Notice::Pending { labels, why: why.to_owned(), is_addition });
        }
        notices
    }

    pub(super) fn publish(&self, notices: Vec<Notice>) {
        let mut known = self.notices.lock().unwrap_or_else(PoisonError::into_inner);
        notices.iter().filter(|notice| !known.contains(notice)).for_each(Notice::log);
        *known = notices;
    }

    /// Whether the node is connected to a member, or has no seed but itself.
    async fn has_reached_mesh(&self) -> bool {
        let Ok(status) = self.node.status().await else { return false };
        let config = self.node.config();
        let is_own = |seed: &Multiaddr| {
            let mut own = config.listen.iter().chain(&status.addresses);
            own.any(|own| own.iter().zip(seed).all(|(one, other)| one == other))
        };
        let mut peers = status.connections.iter().map(|connection| connection.peer);
        peers.any(|peer| !self.node.is_outsider(&peer)) || config.seeds.iter().all(is_own)
    }

    /// Returns why this node must not found anything now. `listened` is the time since it
    /// [reached the mesh](Self::has_reached_mesh).
    fn veto(&self, listened: Option<Duration>) -> Option<&'static str> {
        if self.sample_notice().is_some() {
            return Some("nothing is founded with a sample secret");
        }
        if self.members != [self.node.secret_key().public()] || self.is_known_new() {
            return None;
        }
        match listened {
            None => Some(
                "no seed answers, and they may have what this node would found: start one, or \
                 remove network.seeds",
            ),
            Some(time) if time < LISTENING && can_be_found(self.node.config()) => {
                Some("listening for nodes that have a copy")
            }
            Some(_) => None,
        }
    }
}

/// Whether nodes that knew this one before it lost its disk can meet it again.
fn can_be_found(config: &Config) -> bool {
    let has_fixed_port =
        |address: &Multiaddr| !address.to_string().split('/').any(|part| part == "0");
    config.mdns || !config.seeds.is_empty() || config.listen.iter().any(has_fixed_port)
}
