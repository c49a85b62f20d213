//! Section `dashboard`.

use aether_mesh::PeerId;
use aether_node_frame::{
    settings::{Key, Section, SettingsError, Sources, key, values},
    typed,
};
use serde::{Deserialize, Serialize};

use super::roll::{MAX_NAME, clean_name};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DashboardSettings {
    pub(super) name: Option<String>,
    #[serde(deserialize_with = "values::words")]
    viewers: Vec<String>,
}

/// Nodes that may see this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Viewer {
    All,
    /// Those that know `cluster.secret`.
    Cluster,
    /// The admins of a closed mesh.
    Admins,
    Peer(PeerId),
}

impl Default for DashboardSettings {
    fn default() -> Self {
        Self { name: None, viewers: vec!["cluster".to_owned(), "admins".to_owned()] }
    }
}

impl DashboardSettings {
    pub(super) fn viewers(&self) -> Result<Vec<Viewer>, String> {
        if self.viewers == ["none"] {
            return Ok(Vec::new());
        }
        let parse = |word: &String| match word.as_str() {
            "all" => Ok(Viewer::All),
            "cluster" => Ok(Viewer::Cluster),
            "admins" => Ok(Viewer::Admins),
            "none" => Err("`none` can't be listed with other viewers".to_owned()),
            peer => typed::peer(peer).map(Viewer::Peer).map_err(|_| {
                format!("invalid viewer {peer:?}: expected a peer id, cluster, admins, all or none")
            }),
        };
        self.viewers.iter().map(parse).collect()
    }
}

impl Section for DashboardSettings {
    const NAME: &str = "dashboard";
    const KEYS: &[Key] = &[
        key(
            "dashboard.name",
            "This node's name in dashboards. Default: `cluster.node`, or else the host name.",
            "\"berlin-1\"",
        ),
        key(
            "dashboard.viewers",
            "The nodes whose dashboards may show this node's state: peer ids, `cluster` (the nodes \
             with the same `cluster.secret`), `admins` (of a closed mesh), `all` or `none`.",
            "[\"cluster\", \"admins\"]",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        if let Some(name) =
            self.name.as_ref().filter(|name| clean_name(name).as_ref() != Some(name))
        {
            let why = format!(
                "invalid name {name:?}: expected 1 to {MAX_NAME} printable characters, with no \
                 space at either end"
            );
            return Err(sources.invalid("dashboard.name", why));
        }
        self.viewers().map(drop).map_err(|why| sources.invalid("dashboard.viewers", why))
    }
}
