//! Requests to an ACME certificate authority (CA).

use std::{
    ops::Range,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use aether_node_api::{client::retry_after, tls};
use anyhow::{Context as _, bail};
use axum::http::{Request, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, CertificateIdentifier, ChallengeType,
    HttpClient, Identifier, LetsEncrypt, NewAccount, NewOrder, Order, OrderStatus, Problem,
    RetryPolicy,
};
use serde_json::Value;

use super::folder::{ACCOUNT, Folder};
use crate::sites::{config::Cdn, host::challenges::Challenges};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));

/// The CA's suggestion for when to renew a certificate (RFC 9773).
pub(super) struct Advice {
    pub(super) window: Range<SystemTime>,
    /// When to ask again.
    pub(super) again: Option<Duration>,
}

pub(super) struct Authority {
    http: Http,
    pub(super) directory: String,
    email: Option<String>,
    challenges: Challenges,
}

impl Authority {
    pub(super) fn new(cdn: &Cdn, challenges: Challenges) -> anyhow::Result<Self> {
        let agent = concat!("aether/", env!("CARGO_PKG_VERSION"));
        let mut http = reqwest::Client::builder().timeout(REQUEST_TIMEOUT).user_agent(agent);
        if let Some(file) = &cdn.acme_ca {
            let roots = tls::certificates(file)?;
            let roots = roots.iter().map(|root| reqwest::Certificate::from_der(root));
            http = http.tls_certs_only(roots.collect::<Result<Vec<_>, _>>()?);
        }
        let usual = LetsEncrypt::Production.url();
        let client =
            http.build().context("failed to create the ACME client: install ca-certificates")?;
        Ok(Self {
            http: Http { client, imposed: Arc::default() },
            directory: cdn.acme_directory.as_deref().unwrap_or(usual).to_owned(),
            email: cdn.acme_email.clone(),
            challenges,
        })
    }

    /// Takes the `Retry-After` of the last error response.
    pub(super) fn take_imposed_wait(&self) -> Option<Duration> {
        self.http.imposed.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Fetches a certificate's renewal window. Returns `None` if the CA doesn't support this.
    pub(super) async fn advice(
        &self,
        id: &CertificateIdentifier<'_>,
    ) -> anyhow::Result<Option<Advice>> {
        let get = async |url: &str| self.http.client.get(url).send().await?.error_for_status();
        let directory: Value = get(&self.directory).await?.json().await?;
        let Some(url) = directory["renewalInfo"].as_str() else { return Ok(None) };
        let response = get(&format!("{}/{id}", url.trim_end_matches('/'))).await?;
        let again = retry_after(response.headers());
        let info: Value = response.json().await?;
        let time = |name: &str| {
            let text = info["suggestedWindow"][name]
                .as_str()
                .context("the CA's response has no renewal window")?;
            anyhow::Ok(humantime::parse_rfc3339(text)?)
        };
        Ok(Some(Advice { window: time("start")?..time("end")?, again }))
    }

    /// Orders a certificate, and returns it with its key in PEM.
    pub(super) async fn order(
        &self,
        folder: &mut Folder,
        (domain, by_http): (&str, bool),
        replaces: Option<CertificateIdentifier<'_>>,
    ) -> anyhow::Result<String> {
        let names = [Identifier::Dns(domain.to_owned())];
        let new = replaces.into_iter().fold(NewOrder::new(&names), NewOrder::replaces);
        let order = self.account(folder).await?.new_order(&new).await;
        if let Err(instant_acme::Error::Api(Problem { r#type: Some(kind), .. })) = &order
            && (kind.ends_with(":accountDoesNotExist") || kind.ends_with(":unauthorized"))
        {
            // The CA has lost or closed the account. The next order creates a new one.
            folder.write(ACCOUNT, String::new());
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
                if let Some(problem) =
                    challenges.iter().find_map(|challenge| challenge.error.as_ref())
                {
                    let port = if by_http { 80 } else { 443 };
                    bail!("does {domain}:{port} lead to this node? {problem}");
                }
            }
            bail!("the order is {:?}", status?);
        }
        let key = order.finalize().await?;
        let chain = order.poll_certificate(&POLLING).await?;
        Ok(format!("{}\n{key}", chain.trim_end()))
    }

    /// Publishes the response to an order's challenge, unless the domain is already authorized.
    /// Returns the key under which the response is stored.
    async fn answer_challenge(
        &self,
        order: &mut Order,
        domain: &str,
        by_http: bool,
    ) -> anyhow::Result<Option<String>> {
        let mut authorizations = order.authorizations();
        let authorization = authorizations.next().await.transpose()?;
        let Some(mut authorization) = authorization
            .filter(|authorization| authorization.status != AuthorizationStatus::Valid)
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

    async fn account(&self, folder: &mut Folder) -> anyhow::Result<Account> {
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

/// An HTTP client that records the `Retry-After` of error responses (RFC 8555, section 6.6).
#[derive(Clone)]
struct Http {
    client: reqwest::Client,
    imposed: Arc<Mutex<Option<Duration>>>,
}

impl HttpClient for Http {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let Self { client, imposed } = self.clone();
        let request = request.map(reqwest::Body::wrap);
        Box::pin(async move {
            let response = async { client.execute(request.try_into()?).await }.await;
            let response = response.map_err(|error| instant_acme::Error::Other(error.into()))?;
            if !response.status().is_success() {
                *imposed.lock().unwrap_or_else(PoisonError::into_inner) =
                    retry_after(response.headers());
            }
            Ok(Response::<reqwest::Body>::from(response).into())
        })
    }
}
