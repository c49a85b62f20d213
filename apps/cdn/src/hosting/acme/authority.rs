//! Requests to an ACME certificate authority (CA).

use std::{
    ops::Range,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use aether_listener::tls;
use anyhow::{Context as _, bail};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response, header};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, CertificateIdentifier, ChallengeType,
    HttpClient, Identifier, LetsEncrypt, NewAccount, NewOrder, Order, OrderStatus, Problem,
    RetryPolicy,
};
use serde_json::Value;
use tokio::time::timeout;

use super::{
    certificate::Certificate,
    folder::{ACCOUNT, Folder},
    schedule::Failure,
    turns::Outcome,
};
use crate::{
    hosting::{
        AcmeOptions, HostError,
        challenges::{Challenges, Method},
        coverage::CertificateClock,
        messages,
    },
    rules::fields::retry_after,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout of the first request of an order. The other edges wait that long for an edge that
/// can't reach the CA.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of a whole order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(300);

const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));

/// The CA's suggestion for when to renew a certificate (RFC 9773).
pub(super) struct Advice {
    pub(super) window: Range<SystemTime>,
    /// When to ask again.
    pub(super) again: Option<Duration>,
}

/// What to order.
pub(super) struct Wish {
    pub(super) domain: String,
    pub(super) method: Method,
    pub(super) replaces: Option<CertificateIdentifier<'static>>,
}

pub(super) struct Authority {
    http: Http,
    pub(super) directory: String,
    email: Option<String>,
    challenges: Challenges,
}

impl Authority {
    pub(super) fn new(
        options: &AcmeOptions,
        challenges: Challenges,
        clock: CertificateClock,
    ) -> Result<Self, HostError> {
        let failed = |error: reqwest::Error| HostError::AcmeClient(error.into());
        let agent = concat!("aether/", env!("CARGO_PKG_VERSION"));
        let mut http = reqwest::Client::builder().timeout(REQUEST_TIMEOUT).user_agent(agent);
        if let Some(file) = &options.roots {
            let roots = tls::certificates(file)?;
            let roots = roots.iter().map(|root| reqwest::Certificate::from_der(root));
            http = http.tls_certs_only(roots.collect::<Result<Vec<_>, _>>().map_err(failed)?);
        }
        let usual = LetsEncrypt::Production.url();
        let client = http.build().map_err(failed)?;
        Ok(Self {
            http: Http { client, imposed: Arc::default(), clock },
            directory: options.directory.as_deref().unwrap_or(usual).to_owned(),
            email: options.email.clone(),
            challenges,
        })
    }

    /// Takes the `Retry-After` of the last error response.
    fn take_imposed_wait(&self) -> Option<Duration> {
        self.http.imposed.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Sets the clock by a response's date, and returns whether that moved it.
    fn set_clock(&self, headers: &HeaderMap) -> bool {
        let date = headers.get(header::DATE).and_then(|date| date.to_str().ok());
        let date = date.and_then(|date| httpdate::parse_http_date(date).ok());
        // A response that a cache has kept bears an old date.
        date.is_some_and(|date| !headers.contains_key(header::AGE) && self.http.clock.set(date))
    }

    /// Fetches a certificate's renewal window. Returns `None` if the CA doesn't support this.
    pub(super) async fn advice(
        &self,
        id: &CertificateIdentifier<'_>,
    ) -> anyhow::Result<Option<Advice>> {
        let get = async |url: &str| self.http.client.get(url).send().await?.error_for_status();
        let response = get(&self.directory).await?;
        self.set_clock(response.headers());
        let directory: Value = response.json().await?;
        let Some(url) = directory["renewalInfo"].as_str() else { return Ok(None) };
        let response = get(&format!("{}/{id}", url.trim_end_matches('/'))).await?;
        let again = retry_after(response.headers(), self.http.clock.now());
        let info: Value = response.json().await?;
        let time = |name: &str| {
            let text = info["suggestedWindow"][name]
                .as_str()
                .context("the CA's response has no renewal window")?;
            anyhow::Ok(humantime::parse_rfc3339(text)?)
        };
        Ok(Some(Advice { window: time("start")?..time("end")?, again }))
    }

    /// Orders a certificate, unless the CA can't be reached or its date shows that this edge's is
    /// wrong.
    pub(super) async fn order(&self, folder: &Folder, wish: Wish) -> Result<Certificate, Outcome> {
        let by_http = wish.method == Method::Http;
        let failed = |error: anyhow::Error, imposed| {
            Outcome::Failed(Failure { error: format!("{error:#}"), imposed, by_http })
        };
        let contact = self.http.client.get(&self.directory).timeout(CONTACT_TIMEOUT).send().await;
        let response = contact.map_err(|error| {
            let error = anyhow::Error::from(error).context("failed to reach the CA");
            Outcome::Unreachable(format!("{error:#}"))
        })?;
        if let Err(error) = response.error_for_status_ref() {
            let imposed = retry_after(response.headers(), self.http.clock.now());
            return Err(failed(error.into(), imposed));
        }
        if self.set_clock(response.headers()) {
            return Err(Outcome::Postponed);
        }
        let ordered = timeout(ORDER_TIMEOUT, Box::pin(self.obtain(folder, wish))).await;
        let imposed = self.take_imposed_wait();
        let ordered = ordered.context("the CA didn't finish the order in time").flatten();
        ordered.map_err(|error| failed(error, imposed))
    }

    async fn obtain(&self, folder: &Folder, wish: Wish) -> anyhow::Result<Certificate> {
        let Wish { domain, method, replaces } = wish;
        let names = [Identifier::Dns(domain.clone())];
        let new = replaces.into_iter().fold(NewOrder::new(&names), NewOrder::replaces);
        let mut order = self.account(folder).await?.new_order(&new).await;
        if let Err(instant_acme::Error::Api(Problem { r#type: Some(kind), .. })) = &order
            && (kind.ends_with(":accountDoesNotExist") || kind.ends_with(":unauthorized"))
        {
            // The CA has lost or closed this edge's account, which is no reason for all to wait.
            folder.write(ACCOUNT, String::new());
            order = self.account(folder).await?.new_order(&NewOrder::new(&names)).await;
        }
        let mut order = order?;
        let status = match response(&mut order, &domain, method).await? {
            Some(response) => {
                let published = self.challenges.publish(response).await;
                published.during(Box::pin(validate(&mut order, method))).await
            }
            None => order.poll_ready(&POLLING).await.map_err(Into::into),
        };
        if !matches!(status, Ok(OrderStatus::Ready)) {
            if let Some(Ok(mut authorization)) = order.authorizations().next().await {
                let challenges = &authorization.refresh().await?.challenges;
                if let Some(problem) =
                    challenges.iter().find_map(|challenge| challenge.error.as_ref())
                {
                    bail!("{} {problem}", likely_cause(&domain, method));
                }
            }
            bail!("the order is {:?}", status?);
        }
        let key = order.finalize().await?;
        let chain = order.poll_certificate(&POLLING).await?;
        let pem = format!("{}\n{key}", chain.trim_end());
        Certificate::parse(&domain, &pem).context("the CA's certificate is unusable")
    }

    async fn account(&self, folder: &Folder) -> anyhow::Result<Account> {
        let builder = Account::builder_with_http(Box::new(self.http.clone()));
        if let Some(Ok(credentials)) = folder.read(ACCOUNT).map(|json| serde_json::from_str(&json))
        {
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
        folder.write(ACCOUNT, serde_json::to_string(&credentials)?);
        Ok(account)
    }
}

const fn challenge_type(method: Method) -> ChallengeType {
    match method {
        Method::Http => ChallengeType::Http01,
        Method::TlsAlpn => ChallengeType::TlsAlpn01,
        Method::Dns => ChallengeType::Dns01,
    }
}

fn likely_cause(domain: &str, method: Method) -> String {
    match method {
        Method::Http => format!("does {domain}:80 lead to this node?"),
        Method::TlsAlpn => format!("does {domain}:443 lead to this node?"),
        Method::Dns => {
            format!("is {} delegated to the site's edges?", domain.trim_start_matches("*."))
        }
    }
}

/// Returns the response to an order's challenge, unless the domain is already authorized.
async fn response(
    order: &mut Order,
    domain: &str,
    method: Method,
) -> anyhow::Result<Option<messages::Response>> {
    let mut authorizations = order.authorizations();
    let authorization = authorizations.next().await.transpose()?;
    let Some(mut authorization) =
        authorization.filter(|authorization| authorization.status != AuthorizationStatus::Valid)
    else {
        return Ok(None);
    };
    let kind = challenge_type(method);
    let challenge = authorization.challenge(kind.clone());
    let challenge = challenge.with_context(|| format!("the CA doesn't offer {kind:?}"))?;
    let proof = challenge.key_authorization();
    let (key, value) = match method {
        Method::Http => (challenge.token.clone(), proof.as_str().to_owned()),
        Method::TlsAlpn => (domain.to_owned(), proof.as_str().to_owned()),
        Method::Dns => (challenge.token.clone(), proof.dns_value()),
    };
    Ok(Some(messages::Response { domain: domain.to_owned(), key, value }))
}

/// Tells the CA that the response is in place, and waits for its verdict.
async fn validate(order: &mut Order, method: Method) -> anyhow::Result<OrderStatus> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await.context("the order has no challenge")??;
    let challenge = authorization.challenge(challenge_type(method));
    challenge.context("the order has no challenge")?.set_ready().await?;
    Ok(order.poll_ready(&POLLING).await?)
}

/// An HTTP client that records the `Retry-After` of error responses (RFC 8555, section 6.6).
#[derive(Clone)]
struct Http {
    client: reqwest::Client,
    imposed: Arc<Mutex<Option<Duration>>>,
    clock: CertificateClock,
}

impl HttpClient for Http {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let Self { client, imposed, clock } = self.clone();
        let request = request.map(reqwest::Body::wrap);
        Box::pin(async move {
            let response = async { client.execute(request.try_into()?).await }.await;
            let response = response.map_err(|error| instant_acme::Error::Other(error.into()))?;
            if !response.status().is_success() {
                *imposed.lock().unwrap_or_else(PoisonError::into_inner) =
                    retry_after(response.headers(), clock.now());
            }
            Ok(Response::<reqwest::Body>::from(response).into())
        })
    }
}
