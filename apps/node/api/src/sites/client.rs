//! Client methods for sites. `host` selects a site by host name; `None` means the first site.

use reqwest::Url;

use super::{
    Site, SiteExplanation, SiteMaintenance, SiteReceipt, SiteSource, SiteWarmed,
    edges::{SiteDetails, SiteDrain, SitePartner, SitePattern},
    purges::{SitePurged, SitePurges},
    rules::{SiteRuleChange, SiteRuleVerdict, SiteVisit},
    summary::SiteSummary,
};
use crate::client::{Client, ClientError, TIMEOUT};

impl Client {
    /// Returns a site and the node's cache statistics.
    pub async fn site(&self, host: Option<&str>) -> Result<Site, ClientError> {
        let url = self.site_url(None, host)?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Lists the node's sites with its statistics and the last purges that it has applied.
    pub async fn sites(&self) -> Result<Vec<SiteSummary>, ClientError> {
        self.json(self.get("/v1/cdn/sites").timeout(TIMEOUT)).await
    }

    /// Returns each edge's cached responses for a path, or the reason why the path isn't cached.
    pub async fn explain_path(
        &self,
        host: Option<&str>,
        path: &str,
    ) -> Result<SiteExplanation, ClientError> {
        let mut url = self.site_url(Some("explanation"), host)?;
        url.query_pairs_mut().append_pair("path", path);
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Sets or removes a site's maintenance page.
    pub async fn set_maintenance(
        &self,
        host: Option<&str>,
        maintenance: &SiteMaintenance,
    ) -> Result<SiteReceipt, ClientError> {
        let url = self.site_url(Some("maintenance"), host)?;
        self.json(self.http.put(url).json(maintenance).timeout(TIMEOUT)).await
    }

    /// Sets a site's source.
    pub async fn set_source(
        &self,
        host: Option<&str>,
        source: &SiteSource,
    ) -> Result<SiteReceipt, ClientError> {
        let url = self.site_url(Some("source"), host)?;
        self.json(self.http.put(url).json(source).timeout(TIMEOUT)).await
    }

    /// Goes back to what a site served before its published folder.
    pub async fn roll_back_site(&self, host: Option<&str>) -> Result<SiteReceipt, ClientError> {
        self.json(self.http.post(self.site_url(Some("rollback"), host)?).timeout(TIMEOUT)).await
    }

    /// Purges up to 1,000 URLs, prefixes and tags at once.
    pub async fn purge_many(
        &self,
        host: Option<&str>,
        purges: &SitePurges,
    ) -> Result<SitePurged, ClientError> {
        let url = self.site_url(Some("purges"), host)?;
        self.json(self.http.post(url).json(purges).timeout(TIMEOUT)).await
    }

    /// Sets or removes a rule, and returns the rule that it replaced.
    pub async fn change_rule(
        &self,
        host: Option<&str>,
        rule: &SitePattern,
    ) -> Result<SiteRuleChange, ClientError> {
        let url = self.site_url(Some("rules"), host)?;
        self.json(self.http.post(url).json(rule).timeout(TIMEOUT)).await
    }

    /// Says for each rule whose pattern matches whether it applies to a request, or why not.
    pub async fn explain_rules(
        &self,
        host: Option<&str>,
        visit: &SiteVisit,
    ) -> Result<Vec<SiteRuleVerdict>, ClientError> {
        let url = self.site_url(["explanation", "rules"], host)?;
        self.json(self.http.post(url).json(visit).timeout(TIMEOUT)).await
    }

    /// Prefetches paths on all nodes that serve a site. The request has no timeout.
    pub async fn warm(
        &self,
        host: Option<&str>,
        paths: &[String],
    ) -> Result<SiteWarmed, ClientError> {
        let url = self.site_url(Some("warm"), host)?;
        self.json(self.http.post(url).json(paths)).await
    }

    /// Returns a site's edges, this edge's statistics, all rules, the partners and the
    /// certificates.
    pub async fn site_details(&self, host: Option<&str>) -> Result<SiteDetails, ClientError> {
        let url = self.site_url(Some("details"), host)?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Starts or stops draining the node's edge. A draining edge reports that it is not ready and
    /// is removed from all DNS answers.
    pub async fn drain_edge(&self, draining: bool) -> Result<SiteReceipt, ClientError> {
        let url = self.site_url(Some("drain"), None)?;
        self.json(self.http.put(url).json(&SiteDrain { draining }).timeout(TIMEOUT)).await
    }

    /// Invites a partner, unless it is already invited, and returns its ticket.
    pub async fn invite_partner(
        &self,
        host: Option<&str>,
        name: &str,
    ) -> Result<String, ClientError> {
        let request = self.http.put(self.partner_url(host, name)?);
        Ok(self.json::<SitePartner>(request.timeout(TIMEOUT)).await?.ticket)
    }

    /// Revokes the ticket of a partner.
    pub async fn revoke_partner(&self, host: Option<&str>, name: &str) -> Result<(), ClientError> {
        self.done(self.http.delete(self.partner_url(host, name)?)).await
    }

    /// Says whether a partner's edges get the site's certificates and their private keys.
    pub async fn allow_certificates(
        &self,
        host: Option<&str>,
        partner: &str,
        is_allowed: bool,
    ) -> Result<(), ClientError> {
        let url = self.site_url(["partners", partner, "certificates"], host)?;
        self.done(if is_allowed { self.http.put(url) } else { self.http.delete(url) }).await
    }

    fn partner_url(&self, host: Option<&str>, name: &str) -> Result<Url, ClientError> {
        self.site_url(["partners", name], host)
    }

    pub(super) fn site_url<'a>(
        &self,
        suffix: impl IntoIterator<Item = &'a str>,
        host: Option<&str>,
    ) -> Result<Url, ClientError> {
        let mut url = self.path(["v1", "cdn"].into_iter().chain(suffix))?;
        if let Some(host) = host {
            url.query_pairs_mut().append_pair("host", host);
        }
        Ok(url)
    }
}
