//! Where browsers find apps.

use std::collections::BTreeMap;

use aether_node_api::problem::Problem;
use aether_node_frame::server::guard::host_name;
use reqwest::Url;

use super::{WALLET, edge::EdgeLink, registry::check_name};

/// What follows an app's name in the host for guests at the API's port.
pub(super) const GUEST_LABEL: &str = ".guest";

pub(super) struct Urls {
    /// The API's scheme.
    pub(super) scheme: &'static str,
    /// The origins of the listeners for visitors, by app.
    pub(super) public: BTreeMap<String, String>,
    pub(super) edge: Option<EdgeLink>,
    /// Whether even the node's own account needs an invite at the API's port.
    pub(super) needs_invite: bool,
    /// Whether a link that works only on this machine will do, as on a testnet.
    pub(super) has_local_guests: bool,
}

impl Urls {
    /// Returns an origin at the API's port. That port is taken from the `Host` of a request, so
    /// that it is right through a tunnel too.
    pub(super) fn local(&self, app: Option<&str>, host: &str) -> String {
        let port = host.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let label = app.map(|app| format!("{app}.")).unwrap_or_default();
        format!("{}://{label}localhost{port}", self.scheme)
    }

    pub(super) fn of_local_guests(&self, host: &str) -> Pattern {
        Pattern(self.local(Some(&format!("*{GUEST_LABEL}")), host))
    }

    /// Returns the origin to which a new visitor is invited.
    pub(super) fn for_visitors(&self, app: &str, host: &str) -> Result<String, Problem> {
        match (self.public.get(app), &self.edge) {
            (Some(origin), _) => Ok(origin.clone()),
            (None, Some(edge)) => Ok(edge.pattern().map_err(Problem::conflict)?.origin_of(app)),
            _ if self.needs_invite => Ok(self.local(Some(app), host)),
            _ if self.has_local_guests => Ok(self.of_local_guests(host).origin_of(app)),
            _ => Err(Problem::conflict(format!(
                "visitors can't reach {app}: start the node with --app {app}=ADDRESS, or with \
                 --app-edge"
            ))),
        }
    }
}

/// An origin whose host starts with `*`, which stands for the name of an app.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(String);

impl Pattern {
    pub fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://*")?;
        let url = Url::parse(&format!("{scheme}://app{rest}")).ok()?;
        let origin = url.origin().ascii_serialization();
        let is_web = matches!(url.scheme(), "http" | "https") && url.path() == "/";
        let is_plain = rest.starts_with(['.', '-']) && !rest.contains(['*', '@']);
        (is_web && is_plain).then(|| Self(origin.replacen("://app", "://*", 1)))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub fn origin_of(&self, app: &str) -> String {
        self.0.replace('*', app)
    }

    fn suffix(&self) -> &str {
        host_name(self.0.rsplit('*').next().unwrap_or_default())
    }

    /// Returns the app that a `Host` names. Its port may be that of a proxy.
    pub fn app_at(&self, host: &str) -> Option<String> {
        let app = host_name(host).to_ascii_lowercase().strip_suffix(self.suffix())?.to_owned();
        (app == WALLET || check_name(&app).is_ok()).then_some(app)
    }

    /// Whether one of the other's hosts is also one of this pattern.
    pub fn covers(&self, other: &Self) -> bool {
        self.app_at(&format!("a{}", other.suffix())).is_some()
    }
}
