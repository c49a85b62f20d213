//! API types and client methods for a site's fixed DNS records.

use aether_cdn::DnsRecord;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::SiteReceipt;
use crate::client::{Client, ClientError, TIMEOUT};

/// A DNS record that every name server of a site serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SiteDnsRecord {
    /// The full name.
    #[schema(example = "example.org")]
    pub name: String,
    /// `A`, `AAAA`, `CAA`, `CNAME`, `HTTPS`, `MX`, `SRV`, `SSHFP`, `TLSA` or `TXT`.
    #[serde(rename = "type")]
    #[schema(example = "MX")]
    pub kind: String,
    /// The value as in a zone file. A `TXT` value is literal unless it begins with a quote.
    #[schema(example = "10 mail.example.org")]
    pub value: String,
    /// How many seconds resolvers may cache the record [default: 300].
    #[serde(default)]
    pub ttl: Option<u32>,
}

impl SiteDnsRecord {
    /// Returns a record with the default TTL.
    pub fn new(name: &str, kind: &str, value: &str) -> Self {
        Self { name: name.to_owned(), kind: kind.to_owned(), value: value.to_owned(), ttl: None }
    }
}

impl From<DnsRecord> for SiteDnsRecord {
    fn from(DnsRecord { name, kind, value, ttl, .. }: DnsRecord) -> Self {
        Self { name, kind, value, ttl: Some(ttl) }
    }
}

/// The query parameters that select DNS records.
#[derive(Clone, Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SiteDnsQuery {
    /// The site's host name. Omit it for the first site.
    pub host: Option<String>,
    /// The records' full name.
    pub name: String,
    /// The records' type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The value of one record. Omit it for all of this name and type.
    pub value: Option<String>,
}

impl Client {
    /// Lists a site's fixed DNS records.
    pub async fn dns_records(&self, host: Option<&str>) -> Result<Vec<SiteDnsRecord>, ClientError> {
        self.json(self.http.get(self.site_url(Some("dns"), host)?).timeout(TIMEOUT)).await
    }

    /// Adds a fixed DNS record to a site, or changes its TTL.
    pub async fn add_dns_record(
        &self,
        host: Option<&str>,
        record: &SiteDnsRecord,
    ) -> Result<SiteReceipt, ClientError> {
        let url = self.site_url(Some("dns"), host)?;
        self.json(self.http.put(url).json(record).timeout(TIMEOUT)).await
    }

    /// Removes a name's fixed DNS records of one type, or only the one with this value.
    pub async fn remove_dns_records(
        &self,
        host: Option<&str>,
        name: &str,
        kind: &str,
        value: Option<&str>,
    ) -> Result<SiteReceipt, ClientError> {
        let mut url = self.site_url(Some("dns"), host)?;
        let value = value.map(|value| ("value", value));
        url.query_pairs_mut().extend_pairs([("name", name), ("type", kind)]).extend_pairs(value);
        self.json(self.http.delete(url).timeout(TIMEOUT)).await
    }
}
