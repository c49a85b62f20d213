//! Section `apps`: the listeners for visitors.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

use aether_mesh::{Multiaddr, PeerId};
use aether_node_frame::{
    settings::{Key, Section, SettingsError, Sources, key, values},
    typed,
};
use reqwest::Url;
use serde::{Deserialize, Serialize};

use super::{WALLET, registry::check_name, urls::Pattern};

/// Section `apps`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AppsSettings {
    #[serde(deserialize_with = "values::words")]
    listen: Vec<String>,
    #[serde(deserialize_with = "values::words")]
    urls: Vec<String>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    edge: Option<String>,
    edge_listen: Option<String>,
    #[serde(deserialize_with = "values::words")]
    edge_for: Vec<String>,
}

/// Parses entries of the form `APP=VALUE`.
fn by_app<T>(
    entries: &[String],
    form: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<BTreeMap<String, T>, String> {
    let mut all = BTreeMap::new();
    for entry in entries {
        let invalid = || format!("invalid entry {entry:?}: expected APP={form}");
        let is_app = |(app, _): &(&str, &str)| *app == WALLET || check_name(app).is_ok();
        let (app, value) = entry.split_once('=').filter(is_app).ok_or_else(invalid)?;
        if all.insert(app.to_owned(), parse(value).ok_or_else(invalid)?).is_some() {
            return Err(format!("{app} is listed twice: remove one entry"));
        }
    }
    Ok(all)
}

impl AppsSettings {
    /// Returns the edge that passes visitors on to this node, and its address if that was given.
    pub(super) fn edge(&self) -> Result<Option<(PeerId, Option<Multiaddr>)>, String> {
        let parse = |text: &String| {
            let peer = text.rsplit('/').next().and_then(|peer| typed::peer(peer).ok());
            let address = text.contains('/').then(|| text.parse()).transpose().ok();
            peer.zip(address).ok_or_else(|| {
                format!("invalid edge {text:?}: expected a peer id, or an address that ends in one")
            })
        };
        self.edge.as_ref().map(parse).transpose()
    }

    pub(super) fn edge_address(&self) -> Result<Option<SocketAddr>, String> {
        self.edge_listen.as_deref().map(typed::socket).transpose()
    }

    /// Returns the nodes to which this one passes visitors on.
    pub(super) fn homes(&self) -> Result<BTreeMap<PeerId, Pattern>, String> {
        let mut all = BTreeMap::<PeerId, Pattern>::new();
        for entry in &self.edge_for {
            let parts = entry.split_once('=');
            let parsed =
                parts.and_then(|(peer, url)| typed::peer(peer).ok().zip(Pattern::parse(url)));
            let (peer, pattern) = parsed.ok_or_else(|| {
                format!("invalid entry {entry:?}: expected PEER=https://*.HOST, without a path")
            })?;
            let overlaps =
                all.values().any(|other| other.covers(&pattern) || pattern.covers(other));
            if overlaps || all.insert(peer, pattern).is_some() {
                return Err(format!(
                    "{entry:?} overlaps another entry: give each node its own hosts"
                ));
            }
        }
        Ok(all)
    }

    pub(super) fn addresses(&self) -> Result<BTreeMap<String, SocketAddr>, String> {
        by_app(&self.listen, "IP:PORT", |text| typed::socket(text).ok())
    }

    pub(super) fn origins(&self) -> Result<BTreeMap<String, String>, String> {
        by_app(&self.urls, "https://HOST, without a path", |text| {
            let url = Url::parse(text).ok()?;
            let is_origin = matches!(url.scheme(), "http" | "https") && url.path() == "/";
            is_origin.then(|| url.origin().ascii_serialization())
        })
    }
}

impl Section for AppsSettings {
    const NAME: &str = "apps";
    const KEYS: &[Key] = &[
        key(
            "apps.listen",
            "Listen addresses at which visitors with an invite use an app, each as APP=ADDRESS. \
             The name `wallet` serves their wallet. Default: none.",
            "[\"flat=127.0.0.1:7081\"]",
        ),
        key(
            "apps.urls",
            "The URLs under which visitors reach those listeners, each as APP=URL. Default: the \
             listen address.",
            "[\"flat=https://flat.example\"]",
        ),
        key(
            "apps.certificate",
            "PEM file with the certificate chain for serving visitors over TLS.",
            "\"/etc/aether/apps.pem\"",
        ),
        key("apps.key", "PEM file with the certificate's private key.", "\"/etc/aether/apps.key\""),
        key(
            "apps.edge",
            "The peer id or address of an edge that passes visitors on to this node's apps. \
             Default: none.",
            "\"12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN\"",
        ),
        key(
            "apps.edge_listen",
            "Listen address at which this node takes the visitors of other nodes' apps. Default: \
             none.",
            "\"127.0.0.1:7090\"",
        ),
        key(
            "apps.edge_for",
            "Those nodes, each as PEER=URL, where a `*` at the start of the host stands for an \
             app's name.",
            "[\"12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN=https://*.ada.example\"]",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        let addresses = self.addresses().map_err(|why| sources.invalid("apps.listen", why))?;
        let origins = self.origins().map_err(|why| sources.invalid("apps.urls", why))?;
        self.edge().map_err(|why| sources.invalid("apps.edge", why))?;
        let edge = self.edge_address().map_err(|why| sources.invalid("apps.edge_listen", why))?;
        let homes = self.homes().map_err(|why| sources.invalid("apps.edge_for", why))?;
        if edge.is_none() && !homes.is_empty() {
            return Err(sources.invalid("apps.edge_for", "set apps.edge_listen too"));
        }
        if self.certificate.is_some() != self.key.is_some() {
            let key = if self.key.is_some() { "apps.key" } else { "apps.certificate" };
            return Err(sources.invalid(key, "apps.certificate and apps.key must be set together"));
        }
        for (app, origin) in &origins {
            if !addresses.contains_key(app) {
                return Err(sources.invalid("apps.urls", format!("add {app} to apps.listen")));
            }
            if origins.values().filter(|other| *other == origin).count() > 1 {
                let why = format!("{origin} is listed twice: each app needs its own host or port");
                return Err(sources.invalid("apps.urls", why));
            }
        }
        for (app, address) in &addresses {
            if address.ip().is_unspecified() && !origins.contains_key(app) {
                let why = format!("no link can name {address}: add {app}=URL to apps.urls");
                return Err(sources.invalid("apps.listen", why));
            }
        }
        Ok(())
    }
}
