//! Certificates from an ACME authority (RFC 8555), ordered and renewed while the node runs.
//!
//! Each domain has its own, so that one which no longer leads here holds up no other. The folder
//! `acme` in the data folder holds `account.json`, and `DOMAIN.pem` with the certificate and key.
//! The first line of each names the authority; if that changes, the file is made anew.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use aether_store::files::{Readers, replace};
use anyhow::{Context as _, bail, ensure};
use axum::http::{Request, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient,
    Identifier, LetsEncrypt, NewAccount, NewOrder, Order, OrderStatus, Problem, RetryPolicy,
};
use rustls::pki_types::CertificateDer;

use super::{challenges::Challenges, https::Shown};
use crate::{
    config::Settings,
    tls::{self, Identity},
};

/// The wait after a failed order. It grows fourfold, as authorities limit failures by the hour.
const FIRST_RETRY: Duration = Duration::from_secs(15);
/// The longest sleep: the machine may be suspended, or its clock corrected.
const MAX_SLEEP: Duration = Duration::from_secs(3600);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));

const ACCOUNT: &str = "account.json";

struct Domain {
    name: String,
    /// The time of the next order, and the wait after it if it fails.
    due: SystemTime,
    retry: Duration,
    /// Whether that order uses HTTP-01. Failures make it alternate with TLS-ALPN-01.
    by_http: bool,
}

/// The task that keeps the certificates valid.
pub(super) struct Acme {
    http: reqwest::Client,
    directory: String,
    email: Option<String>,
    domains: BTreeSet<String>,
    has_http: bool,
    folder: PathBuf,
    challenges: Challenges,
    shown: Shown,
}

impl Acme {
    /// Checks the settings.
    pub(super) fn new(
        settings: &Settings,
        challenges: Challenges,
        shown: Shown,
    ) -> anyhow::Result<Self> {
        let cdn = &settings.cdn;
        let domains: BTreeSet<String> = cdn.domains.iter().map(|it| it.to_lowercase()).collect();
        for domain in &domains {
            ensure!(
                tls::is_name(domain) && domain.parse::<std::net::IpAddr>().is_err(),
                "{domain} in cdn.domains is no domain: give one like www.example.org, without a \
                 scheme, port or *, and in Punycode if it isn't ASCII"
            );
        }
        let agent = concat!("aether/", env!("CARGO_PKG_VERSION"));
        let mut http = reqwest::Client::builder().timeout(REQUEST_TIMEOUT).user_agent(agent);
        if let Some(file) = &cdn.acme_ca {
            let roots = tls::certificates(file)?;
            let roots = roots.iter().map(|root| reqwest::Certificate::from_der(root));
            http = http.tls_certs_only(roots.collect::<Result<Vec<_>, _>>()?);
        }
        let usual = LetsEncrypt::Production.url();
        Ok(Self {
            http: http.build().context("can't reach any authority: install ca-certificates")?,
            directory: cdn.acme_directory.as_deref().unwrap_or(usual).to_owned(),
            email: cdn.acme_email.clone(),
            domains,
            has_http: cdn.redirect.is_some(),
            folder: settings.data.join("acme"),
            challenges,
            shown,
        })
    }

    /// Shows the stored certificates, and returns the task that orders new ones when they are due.
    pub(super) fn start(mut self) -> impl Future<Output = ()> {
        let mut domains = Vec::new();
        for name in self.domains.clone() {
            let stored = self.read(&format!("{name}.pem")).and_then(|_| self.show(&name).ok());
            let due = stored.unwrap_or(SystemTime::UNIX_EPOCH);
            domains.push(Domain { name, due, retry: FIRST_RETRY, by_http: self.has_http });
        }
        async move {
            while let Some(domain) = domains.iter_mut().min_by_key(|domain| domain.due) {
                while let Ok(left) = domain.due.duration_since(now()) {
                    tokio::time::sleep(left.min(MAX_SLEEP)).await;
                }
                Box::pin(self.renew(domain)).await;
            }
        }
    }

    async fn renew(&mut self, domain: &mut Domain) {
        let Domain { name, due, retry, by_http } = domain;
        match self.order(name, *by_http).await.and_then(|()| self.show(name)) {
            Ok(next) => {
                tracing::info!(domain = name, "the site has a new certificate");
                // A wrong clock must not order without end.
                let least = if next > now() { Duration::ZERO } else { MAX_SLEEP };
                (*due, *retry) = (next.max(now() + least), FIRST_RETRY);
            }
            Err(error) => {
                let (error, authority) = (format!("{error:#}"), &self.directory);
                tracing::warn!(error, authority, ?retry, "no certificate for {name}");
                (*due, *retry) = (now() + *retry, MAX_SLEEP.min(4 * *retry));
                *by_http = self.has_http && !*by_http;
            }
        }
    }

    async fn order(&self, domain: &str, by_http: bool) -> anyhow::Result<()> {
        let names = [Identifier::Dns(domain.to_owned())];
        let order = self.account().await?.new_order(&NewOrder::new(&names)).await;
        if let Err(instant_acme::Error::Api(Problem { r#type: Some(kind), .. })) = &order
            && (kind.ends_with(":accountDoesNotExist") || kind.ends_with(":unauthorized"))
        {
            // The authority has lost or closed the account. The next order makes another.
            self.write(ACCOUNT, "")?;
        }
        let mut order = order?;
        let published = self.answer_challenge(&mut order, domain, by_http).await?;
        let status = order.poll_ready(&POLLING).await;
        if let Some(key) = published {
            self.challenges.withdraw(domain, &key).await;
        }
        if !matches!(status, Ok(OrderStatus::Ready)) {
            if let Some(Ok(mut authorization)) = order.authorizations().next().await {
                let challenges = &authorization.refresh().await?.challenges;
                if let Some(problem) = challenges.iter().find_map(|it| it.error.as_ref()) {
                    let port = if by_http { 80 } else { 443 };
                    bail!("does {domain}:{port} lead to this node? {problem}");
                }
            }
            bail!("the order is {:?}", status?);
        }
        let key = order.finalize().await?;
        let chain = order.poll_certificate(&POLLING).await?;
        self.write(&format!("{domain}.pem"), &format!("{}\n{key}", chain.trim_end()))
    }

    /// Publishes the answer to an order's challenge if one is needed, and returns its key.
    async fn answer_challenge(
        &self,
        order: &mut Order,
        domain: &str,
        by_http: bool,
    ) -> anyhow::Result<Option<String>> {
        let mut authorizations = order.authorizations();
        let authorization = authorizations.next().await.transpose()?;
        let Some(mut authorization) =
            authorization.filter(|it| it.status != AuthorizationStatus::Valid)
        else {
            return Ok(None);
        };
        let kind = if by_http { ChallengeType::Http01 } else { ChallengeType::TlsAlpn01 };
        let challenge = authorization.challenge(kind.clone());
        let mut challenge = challenge.with_context(|| format!("it doesn't offer {kind:?}"))?;
        let key = if by_http { challenge.token.clone() } else { domain.to_owned() };
        self.challenges.publish(domain, &key, challenge.key_authorization().as_str()).await?;
        challenge.set_ready().await?;
        Ok(Some(key))
    }

    async fn account(&self) -> anyhow::Result<Account> {
        let builder = Account::builder_with_http(Box::new(Http(self.http.clone())));
        if let Some(Ok(credentials)) = self.read(ACCOUNT).map(|json| serde_json::from_str(&json)) {
            return Ok(builder.from_credentials(credentials).await?);
        }
        let contact = self.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = contact.as_deref();
        let account = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (account, credentials) = builder.create(&account, self.directory.clone(), None).await?;
        self.write(ACCOUNT, &serde_json::to_string(&credentials)?)?;
        Ok(account)
    }

    /// Shows a domain's stored certificate, and returns when to renew it.
    fn show(&mut self, domain: &str) -> anyhow::Result<SystemTime> {
        let file = self.folder.join(format!("{domain}.pem"));
        let identity = Identity::read(&file, &file)?;
        let due = renewal_time(&identity.chain[0])?;
        self.shown.replace(domain, identity)?;
        Ok(due)
    }

    fn title(&self, file: &str) -> String {
        let email = self.email.as_deref().filter(|_| file == ACCOUNT);
        format!("# {} {}\n", self.directory, email.unwrap_or_default())
    }

    fn read(&self, file: &str) -> Option<String> {
        let text = std::fs::read_to_string(self.folder.join(file)).ok()?;
        text.strip_prefix(&self.title(file)).map(str::to_owned)
    }

    fn write(&self, file: &str, text: &str) -> anyhow::Result<()> {
        let (path, text) = (self.folder.join(file), self.title(file) + text);
        std::fs::create_dir_all(&self.folder)
            .and_then(|()| replace(&path, text.as_bytes(), Readers::Owner))
            .with_context(|| format!("can't write {}", path.display()))
    }
}

#[expect(clippy::disallowed_methods, reason = "certificates expire by the wall clock")]
fn now() -> SystemTime {
    SystemTime::now()
}

/// Returns the time at which two thirds of a certificate's life are over.
fn renewal_time(certificate: &CertificateDer<'_>) -> anyhow::Result<SystemTime> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate)?;
    let validity = certificate.validity();
    let (from, to) = (validity.not_before.timestamp(), validity.not_after.timestamp());
    Ok(SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(to - (to - from) / 3)?))
}

struct Http(reqwest::Client);

impl HttpClient for Http {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let (http, request) = (self.0.clone(), request.map(reqwest::Body::wrap));
        Box::pin(async move {
            let response = async { http.execute(request.try_into()?).await }.await;
            let response = response.map_err(|error| instant_acme::Error::Other(error.into()))?;
            Ok(Response::<reqwest::Body>::from(response).into())
        })
    }
}
