//! What a host serves.

use std::fmt;

use crate::edge::{Location, Source};

/// A site to serve.
#[derive(Clone)]
pub struct Site {
    /// A ticket, or the name of one of the node's spaces.
    pub(super) wanted: String,
    pub(super) may_create: bool,
    pub(super) source: Option<Source>,
}

impl Site {
    /// Selects the node's site of this name, which is created if it is missing.
    pub fn named(name: impl Into<String>) -> Self {
        Self { wanted: name.into(), may_create: true, source: None }
    }

    /// Selects a site that exists: by [another edge's ticket](super::HostedSite::ticket), by a
    /// [partner's ticket](crate::Edge::invite), or by the name of one of the node's spaces. With a
    /// ticket, the edge neither serves nor changes the site until another has given it the
    /// settings.
    pub fn existing(ticket_or_name: impl Into<String>) -> Self {
        Self { wanted: ticket_or_name.into(), may_create: false, source: None }
    }

    /// Sets the site's source. It is applied to all edges only if the site has none, or if this
    /// node was last given a different one. So neither a restart nor a new edge undoes
    /// [`Edge::set_source`](crate::Edge::set_source).
    pub fn source(mut self, source: Source) -> Self {
        self.source = Some(source);
        self
    }
}

impl fmt::Debug for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A ticket is a secret.
        let name = self.may_create.then_some(&self.wanted);
        f.debug_struct("Site").field("name", &name).finish_non_exhaustive()
    }
}

/// The sites that a host serves, and the names and addresses by which clients find them.
/// [`SiteHost::reload`](super::SiteHost::reload) changes them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sites {
    /// The site for all requests that match none of `hosts`.
    pub first: Site,
    /// Additional sites, each with the host name that selects it. Several names may select one
    /// site, but not the first.
    pub hosts: Vec<(String, Site)>,
    /// The domains to serve over HTTPS, with certificates that are ordered and renewed by ACME.
    /// Naming one accepts the certificate authority's terms of service.
    pub domains: Vec<String>,
    /// The names that DNS answers for, in addition to `domains` and `hosts`.
    pub dns_names: Vec<String>,
    /// Where this edge is. Without addresses, it is left out of DNS answers.
    pub location: Location,
}

impl Sites {
    /// Serves one site, whatever host a request names.
    pub fn new(first: Site) -> Self {
        Self {
            first,
            hosts: Vec::new(),
            domains: Vec::new(),
            dns_names: Vec::new(),
            location: Location::default(),
        }
    }

    /// Adds a site for the requests to a host name, such as `blog.example.org`. For a certificate,
    /// also add the name as a [`domain`](Self::domain).
    pub fn host(mut self, name: impl Into<String>, site: Site) -> Self {
        self.hosts.push((name.into(), site));
        self
    }

    /// Adds one of the [`domains`](Self::domains).
    pub fn domain(mut self, name: impl Into<String>) -> Self {
        self.domains.push(name.into());
        self
    }
}
