//! Certificates from an ACME certificate authority (CA, RFC 8555), ordered and renewed while the
//! node runs.
//!
//! Each domain has its own certificate, so a domain that no longer points to this node doesn't
//! block the others.

mod authority;
mod folder;
pub(super) mod schedule;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
    time::{Duration, SystemTime},
};

use aether_listener::tls;
use anyhow::Context as _;
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};
use tokio::{sync::watch, time::timeout};

use self::{
    authority::Authority,
    folder::Folder,
    schedule::{Failures, Validity},
};
use super::{
    CertificateStatus, HostError, HostOptions, challenges::Challenges, coverage::Leaf,
    expiry::Expiry, https::Shown,
};
use crate::clock::clock;

/// Maximum time to sleep between checks. During a sleep, the machine may be suspended, its clock
/// may be corrected, or its disk may be repaired.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// Minimum age of a certificate before it is renewed early. Without this limit, a wrong clock would
/// make every new certificate due for renewal immediately.
const MIN_AGE: Duration = Duration::from_secs(24 * 3600);

/// Bounds on the interval between requests for the CA's renewal window.
const MIN_ADVICE_INTERVAL: Duration = Duration::from_secs(60);

const MAX_ADVICE_INTERVAL: Duration = Duration::from_secs(12 * 3600);

/// The domains that need certificates, in lower case.
#[derive(Clone)]
pub(super) struct Domains(BTreeSet<String>);

impl Domains {
    pub(super) fn new(names: &[String]) -> Result<Self, HostError> {
        let domains: BTreeSet<String> = names.iter().map(|name| name.to_lowercase()).collect();
        for domain in &domains {
            if !tls::is_name(domain) || domain.parse::<std::net::IpAddr>().is_ok() {
                return Err(HostError::Domain(domain.clone()));
            }
        }
        Ok(Self(domains))
    }
}

struct Domain {
    name: String,
    /// The validity of the certificate in use.
    validity: Option<Validity>,
    /// The CA's suggested renewal window. It is fetched again at `next_advice`.
    window: Option<Range<SystemTime>>,
    next_advice: SystemTime,
    /// The earliest time to renew, regardless of the certificate's dates.
    not_before: SystemTime,
    failures: Failures,
}

impl Domain {
    fn next_order(&self) -> SystemTime {
        let due = self.validity.as_ref().map(|validity| validity.renewal(self.window.as_ref()));
        self.failures.earliest_order().max(self.not_before).max(due.unwrap_or(self.not_before))
    }

    fn next_step(&self) -> SystemTime {
        self.next_order().min(self.next_advice)
    }

    fn certificate_file(&self) -> String {
        format!("{}.pem", self.name)
    }

    fn failures_file(&self) -> String {
        format!("{}.failures", self.name)
    }
}

/// The task that keeps the certificates valid.
pub(super) struct Acme {
    authority: Authority,
    folder: Folder,
    /// Whether HTTP-01 is available. If so, orders alternate between it and TLS-ALPN-01 after
    /// failures.
    has_http: bool,
    shown: Shown,
    expiry: Arc<Expiry>,
    /// What the log calls a reload.
    reload: &'static str,
}

impl Acme {
    pub(super) fn new(
        options: &HostOptions,
        challenges: Challenges,
        shown: Shown,
        expiry: Arc<Expiry>,
    ) -> Result<Self, HostError> {
        let path = options.acme.folder.clone().ok_or(HostError::NoAcmeFolder)?;
        let authority = Authority::new(&options.acme, challenges)?;
        let directory = authority.directory.clone();
        let folder = Folder::new(path, directory, options.acme.email.clone());
        Ok(Self {
            authority,
            folder,
            has_http: options.redirect.is_some(),
            shown,
            expiry,
            reload: options.wording.reload,
        })
    }

    /// Installs the stored certificates, and returns the task that orders new ones when they are
    /// due. Any update of `wanted` also resets the retry backoff of failed orders.
    pub(super) fn start(
        mut self,
        mut wanted: watch::Receiver<Domains>,
    ) -> impl Future<Output = ()> {
        let mut domains = BTreeMap::new();
        self.follow(&mut domains, &wanted.borrow_and_update());
        async move {
            loop {
                let next = domains.values_mut().min_by_key(|domain| domain.next_step());
                let wait = next.as_ref().map(|domain| domain.next_step().duration_since(clock()));
                let wait = wait.map_or(MAX_SLEEP, Result::unwrap_or_default).min(MAX_SLEEP);
                match (timeout(wait, wanted.changed()).await, next) {
                    (Ok(Err(_)), _) => return,
                    (Ok(Ok(())), _) => {
                        domains.values_mut().for_each(|domain| domain.failures.retry_now());
                        self.follow(&mut domains, &wanted.borrow_and_update());
                    }
                    (Err(_), Some(domain)) => Box::pin(self.step(domain)).await,
                    (Err(_), None) => {}
                }
                self.folder.save();
                self.report(&domains);
            }
        }
    }

    /// Drops the domains that are no longer wanted, and loads the new ones.
    fn follow(&mut self, domains: &mut BTreeMap<String, Domain>, Domains(wanted): &Domains) {
        for name in domains.keys().filter(|name| !wanted.contains(*name)) {
            self.shown.remove(name);
        }
        domains.retain(|name, _| wanted.contains(name));
        for name in wanted {
            domains.entry(name.clone()).or_insert_with(|| self.load(name));
        }
        self.report(domains);
    }

    fn load(&mut self, name: &str) -> Domain {
        let mut domain = Domain {
            name: name.to_owned(),
            validity: None,
            window: None,
            next_advice: SystemTime::UNIX_EPOCH,
            not_before: SystemTime::UNIX_EPOCH,
            failures: Failures::default(),
        };
        let stored = self.folder.read(&domain.certificate_file());
        domain.validity = stored.and_then(|pem| self.show(name, &pem).ok());
        let failures = self.folder.read(&domain.failures_file());
        domain.failures =
            failures.and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default();
        domain.failures.clamp(clock());
        if domain.failures.count > 0 {
            warn_of_failure(&domain, self.reload);
        }
        domain
    }

    async fn step(&mut self, domain: &mut Domain) {
        if domain.next_advice <= clock() {
            self.ask_advice(domain).await;
        } else if domain.next_order() <= clock() {
            self.renew(domain).await;
        }
    }

    async fn ask_advice(&self, domain: &mut Domain) {
        domain.next_advice = clock() + MAX_ADVICE_INTERVAL;
        let Some(id) = domain.validity.as_ref().and_then(|validity| validity.id.as_ref()) else {
            return;
        };
        match self.authority.advice(id).await {
            Ok(Some(advice)) => {
                let again = advice.again.unwrap_or(MAX_ADVICE_INTERVAL);
                domain.next_advice =
                    clock() + again.clamp(MIN_ADVICE_INTERVAL, MAX_ADVICE_INTERVAL);
                domain.window = Some(advice.window);
            }
            Ok(None) => {}
            Err(error) => {
                let error = format!("{error:#}");
                tracing::info!(
                    domain = domain.name,
                    error,
                    "failed to fetch the ACME renewal window"
                );
            }
        }
    }

    async fn renew(&mut self, domain: &mut Domain) {
        // Every second attempt omits `replaces` and HTTP-01, in case they caused the last failure.
        let is_usual = domain.failures.count.is_multiple_of(2);
        let has_advice = domain.window.is_some() && is_usual;
        let replaces = domain
            .validity
            .as_ref()
            .and_then(|validity| validity.id.clone())
            .filter(|_| has_advice);
        let by_http = self.has_http && is_usual;
        let ordered =
            self.authority.order(&mut self.folder, (&domain.name, by_http), replaces).await;
        let imposed = self.authority.take_imposed_wait();
        match ordered.and_then(|pem| Ok((self.show(&domain.name, &pem)?, pem))) {
            Ok((validity, pem)) => {
                tracing::info!(domain = domain.name, "obtained a new certificate");
                self.folder.write(&domain.certificate_file(), pem);
                // Guard against ordering in an endless loop.
                let is_due = validity.renewal(None) <= clock();
                let usual = (clock() + MIN_AGE).min(validity.renewal(None));
                domain.not_before = if is_due { clock() + MIN_AGE } else { usual };
                (domain.validity, domain.window, domain.next_advice) =
                    (Some(validity), None, clock());
                if std::mem::take(&mut domain.failures).count == 0 {
                    return;
                }
            }
            Err(error) => {
                let expires = domain.validity.as_ref().map(|validity| validity.end);
                domain.failures.add(clock(), format!("{error:#}"), (imposed, expires));
                warn_of_failure(domain, self.reload);
            }
        }
        let json =
            serde_json::to_string(&domain.failures).expect("the failure record always serializes");
        self.folder.write(&domain.failures_file(), json);
    }

    /// Installs a certificate and its key for new connections.
    fn show(&mut self, domain: &str, pem: &str) -> anyhow::Result<Validity> {
        let chain: Vec<_> =
            CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?;
        let validity = Validity::of(chain.first().context("it holds no certificate")?)?;
        let leaf = Leaf::of(&chain[0])?;
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())?;
        self.shown.replace(domain, CertifiedKey::from_der(chain, key, &tls::provider())?, leaf);
        Ok(validity)
    }

    fn report(&self, domains: &BTreeMap<String, Domain>) {
        let describe = |domain: &Domain| CertificateStatus {
            domain: domain.name.clone(),
            expires: domain.validity.as_ref().map(|validity| validity.end),
            next_order: Some(domain.next_order().max(clock())),
            problem: (domain.failures.last_error.clone())
                .or_else(|| self.folder.problem(&domain.certificate_file())),
        };
        let all = domains.iter().map(|(name, domain)| (name.clone(), describe(domain)));
        *self.expiry.ordered() = all.collect();
    }
}

fn warn_of_failure(domain: &Domain, reload: &str) {
    let next = humantime::format_rfc3339_seconds(domain.next_order().max(clock()));
    tracing::warn!(
        error = domain.failures.last_error,
        "failed to obtain a certificate for {}: retrying at {next}, or on {reload} if the CA's \
         rate limit allows",
        domain.name
    );
}
