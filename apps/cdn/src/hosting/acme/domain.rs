//! One domain: its certificate, its files, and what the other edges have said about it.

use std::time::Duration;

use super::{
    certificate::Certificate,
    folder::Folder,
    schedule::{Backoff, Now},
    turns::{Attendance, Turn},
};
use crate::{
    clock::generation,
    edge::NoReply,
    hosting::{
        CertificateStatus,
        challenges::Method,
        messages::{Abilities, Answer},
    },
};

/// The line before a stored certificate that another edge ordered.
const RECEIVED: &str = "# from another edge\n";

/// What the replies in a round add up to.
#[derive(Clone, Copy)]
pub(super) struct Tally {
    pub(super) attendance: Attendance,
    /// What any of the edges is able to do, and whether all answer HTTP-01.
    any: Abilities,
    all_have_http: bool,
    /// Whether an edge keeps its certificate from this edge, which is a partner's.
    is_withheld: bool,
}

impl Tally {
    pub(super) const fn new(known: usize, own: Abilities) -> Self {
        let attendance = Attendance { present: 1, known, is_any_slow: false };
        Self { attendance, any: own, all_have_http: own.has_http, is_withheld: false }
    }

    /// Counts a reply. A partner's edge isn't among those that the site's own know of.
    pub(super) fn add(&mut self, reply: &Result<Answer, NoReply>, is_partner: bool) {
        match reply {
            Ok(answer) => {
                let known = answer.known_edges.saturating_add(is_partner.into());
                self.attendance.known = self.attendance.known.max(known);
                self.attendance.present += 1;
                self.any.has_http |= answer.abilities.has_http;
                self.any.has_dns |= answer.abilities.has_dns;
                self.all_have_http &= answer.abilities.has_http;
                self.is_withheld |= answer.is_withheld;
            }
            // It orders its own certificates, so there is nothing to wait for.
            Err(NoReply::Unsupported) => self.attendance.present += 1,
            Err(NoReply::Starting | NoReply::Failed) => self.attendance.is_any_slow = true,
        }
    }
}

pub(super) struct Domain {
    pub(super) name: String,
    /// Tells this domain from an earlier one of its name, whose rounds may still be running.
    pub(super) id: u64,
    pub(super) turn: Turn,
    pub(super) certificate: Option<Certificate>,
    /// When to ask the CA for its renewal window, as an uptime.
    pub(super) next_advice: Duration,
    /// The replies of the running round, and of the last.
    pub(super) tally: Option<Tally>,
    pub(super) last_tally: Option<Tally>,
    /// Whether this is a partner's edge, and one of the site's own edges has the domain too.
    pub(super) is_the_sites: bool,
    /// Whether the edge has joined its site, but hasn't received the settings. It serves nobody,
    /// and can't know which edges there are.
    pub(super) awaits_site: bool,
    saved_backoff: Backoff,
}

impl Domain {
    pub(super) fn load(name: &str, folder: &Folder, now: Now, is_partner: bool) -> Self {
        let stored = folder.read(&file(name, "pem"));
        let is_received = stored.as_ref().is_some_and(|text| text.starts_with(RECEIVED));
        let certificate = stored.and_then(|text| {
            let parsed = Certificate::parse(name, text.trim_start_matches(RECEIVED));
            let warn = |error: &_| tracing::warn!("ignoring {}: {error:#}", file(name, "pem"));
            parsed.inspect_err(warn).ok()
        });
        let failures = folder.read(&file(name, "failures"));
        let failures = failures.and_then(|json| serde_json::from_str(&json).ok());
        let backoff = failures.map(|stored| Backoff::restore(now, stored)).unwrap_or_default();
        let held = certificate.as_ref().map(|certificate| (certificate.issue, !is_received));
        let id = generation();
        Self {
            name: name.to_owned(),
            id,
            turn: Turn::new(id, held, backoff.clone()),
            certificate,
            next_advice: Duration::ZERO,
            tally: None,
            last_tally: None,
            is_the_sites: is_partner && is_received,
            awaits_site: false,
            saved_backoff: backoff,
        }
    }

    /// Stores a certificate that the turn has taken.
    pub(super) fn keep(&mut self, certificate: Certificate, folder: &Folder) {
        let mark = if self.turn.is_issuer() { "" } else { RECEIVED };
        folder.write(&file(&self.name, "pem"), format!("{mark}{}", certificate.pem));
        self.certificate = Some(certificate);
        self.next_advice = Duration::ZERO;
    }

    /// Stores the failures if they have changed.
    pub(super) fn save(&mut self, folder: &Folder, now: Now) {
        if self.saved_backoff != *self.turn.backoff() {
            self.saved_backoff = self.turn.backoff().clone();
            let json = serde_json::to_string(&self.saved_backoff.store(now));
            let json = json.expect("the failure record always serializes");
            folder.write(&file(&self.name, "failures"), json);
        }
    }

    fn is_wildcard(&self) -> bool {
        self.name.starts_with("*.")
    }

    /// A partner leaves the site's domains to the site, unless it already has a certificate of its
    /// own to renew.
    const fn is_left_to_the_site(&self) -> bool {
        self.is_the_sites && !self.turn.is_issuer()
    }

    fn lacks_dns(&self) -> bool {
        self.is_wildcard() && self.last_tally.is_some_and(|tally| !tally.any.has_dns)
    }

    /// Whether this edge may order, when it is its turn.
    pub(super) fn is_orderable(&self) -> bool {
        !self.awaits_site && !self.is_left_to_the_site() && !self.lacks_dns()
    }

    /// Chooses how the next order is validated. After a failure it is the other way, if there is
    /// one, in case a port is blocked.
    pub(super) fn method(&self) -> Method {
        let backoff = self.turn.backoff();
        let by_http = self.last_tally.is_some_and(|tally| match backoff.count {
            0 => tally.all_have_http,
            _ => tally.any.has_http && !backoff.by_http,
        });
        match by_http {
            _ if self.is_wildcard() => Method::Dns,
            true => Method::Http,
            false => Method::TlsAlpn,
        }
    }

    /// Says what a person must change before this edge can get a certificate.
    pub(super) fn obstacle(&self) -> Option<String> {
        if self.is_left_to_the_site() {
            let says = "the site doesn't hand its certificates to this partner: ask its owner to \
                        allow that, or use a certificate from files";
            return self.last_tally?.is_withheld.then(|| says.to_owned());
        }
        let parent = self.name.trim_start_matches("*.");
        (self.lacks_dns() && !self.awaits_site).then(|| {
            format!(
                "a wildcard is validated through DNS, but no edge of the site answers DNS: serve \
                 DNS at an edge, and delegate {parent} to it"
            )
        })
    }

    pub(super) fn status(&self, folder: &Folder, now: Now) -> CertificateStatus {
        let waiting = self.awaits_site && self.certificate.is_none();
        CertificateStatus {
            domain: self.name.clone(),
            expires: self.certificate.as_ref().map(|certificate| certificate.issue.end),
            next_order: Some(self.turn.next_order(now)),
            problem: (self.obstacle())
                .or_else(|| waiting.then(|| "waiting for the site's settings".to_owned()))
                .or_else(|| self.turn.problem(now))
                .or_else(|| folder.problem(&file(&self.name, "pem"))),
        }
    }
}

/// Returns the name of a domain's file. Not all file systems allow `*`, and no domain has a `+`.
fn file(domain: &str, ending: &str) -> String {
    format!("{}.{ending}", domain.replace('*', "+"))
}
