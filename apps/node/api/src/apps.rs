//! API types for web apps.

mod client;

use std::fmt;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An app that the node serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct App {
    /// The name, which is the first label of its host.
    pub name: String,
    /// Where a browser on the node's machine finds it.
    pub url: String,
    /// The node that its files come from.
    #[schema(value_type = String)]
    pub publisher: PeerId,
    /// What is served to the node's user.
    pub source: AppSource,
    /// The folder that the app is developed in, if that was given.
    pub project: Option<String>,
    /// What it may use.
    pub grants: Vec<AppGrant>,
    /// What its pages or its ticket ask for, and it may not use yet.
    pub requests: Vec<AppRequest>,
    /// The visitors who have a valid invite.
    pub guests: Vec<String>,
    /// What the user has denied it, each as `KIND:NAME`.
    #[serde(default)]
    pub denied: Vec<String>,
    /// What visitors' pages ask for, and it may not use. A visitor can ask for anything.
    #[serde(default)]
    pub visitor_requests: Vec<String>,
    /// The id of the files that visitors get, once there is a release.
    pub release: Option<String>,
    /// Whether the node installs the publisher's new releases by itself.
    #[serde(default)]
    pub is_following: bool,
    /// Where visitors find it, if they have a way to it.
    pub visitors_url: Option<String>,
    /// What anybody may use without an invite, if the public door is open.
    #[serde(default)]
    pub door: Option<AppDoor>,
    /// The maps in which guests change only what they wrote.
    #[serde(default)]
    pub author_only: Vec<String>,
    /// The names of the group links that can still be used.
    #[serde(default)]
    pub group_links: Vec<String>,
}

/// What the node serves as an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum AppSource {
    /// The collection of blobs with this id. It must have an `index.html`.
    Files(String),
    /// The same, and open pages reload when it is replaced.
    Draft(String),
    /// The development server at this URL, which must be on loopback.
    Proxy(String),
}

impl AppSource {
    #[doc(hidden)]
    pub fn files(&self) -> Option<&str> {
        match self {
            Self::Files(id) | Self::Draft(id) => Some(id),
            Self::Proxy(_) => None,
        }
    }
}

/// A kind of thing that an app can be granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum AppResource {
    /// The maps, documents and presence of a space.
    Space,
    /// The messages of a topic.
    Topic,
    /// Blobs whose ids the app knows. This kind has no name.
    Blobs,
    /// Calls of a service.
    Service,
    /// A ledger. Only a wallet can sign for it.
    Ledger,
    /// An EVM chain.
    Chain,
    /// The results of a pipeline, which can only be read.
    Pipeline,
    /// Creating and joining spaces, which only this app then uses. This kind has no name.
    Spaces,
    /// Inviting people to the app's spaces, and expelling them. This kind has no name.
    Invites,
    /// Requests from the app's pages to an outside server. Its origin is the name.
    Origin,
}

impl fmt::Display for AppResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// Something that an app may use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppGrant {
    /// Its kind.
    pub kind: AppResource,
    /// What the app calls it.
    pub name: String,
    /// The id of the space, ledger or chain, and else the name.
    pub id: String,
    /// Whether the app may write too.
    pub write: bool,
}

/// Something that an app asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppRequest {
    /// Its kind.
    pub kind: AppResource,
    /// What the app calls it.
    pub name: String,
    /// Whether the app asks to write too.
    pub write: bool,
    /// Whether the app's ticket brings it. Otherwise a grant is of this node's own of that name.
    pub is_offered: bool,
}

/// A ticket for an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AppTicket {
    /// The ticket, as text. To open an app, its link does too.
    #[schema(example = "app-...")]
    pub ticket: String,
    /// The name under which to serve the app. Default: the publisher's.
    #[serde(default)]
    pub name: Option<String>,
}

/// The lasting link of an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppLink {
    /// The link. Whoever has it gets the app's current and later tickets.
    #[schema(example = "applink-...")]
    pub link: String,
}

/// An invite to one app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppInvite {
    /// The secret link that the visitor opens.
    pub link: String,
}

/// The terms on which anybody may use an app without an invite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AppDoor {
    /// Those of the app's grants that anybody may read, each as `KIND:NAME`.
    pub public: Vec<String>,
    /// Whether visitors can sign up, and then write too.
    pub sign_up: bool,
    /// The bytes of values and files that one visitor may have.
    pub quota: u64,
    /// The keys, files and messages that one visitor may write in a minute.
    pub rate: u32,
    /// The most visitors who can sign up.
    pub max_visitors: u32,
}

impl Default for AppDoor {
    fn default() -> Self {
        Self { public: Vec::new(), sign_up: false, quota: 10 << 20, rate: 60, max_visitors: 10_000 }
    }
}

/// A visitor who has signed up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppVisitor {
    /// The id that pages see as `user.id`.
    pub id: String,
    /// The name that the visitor chose. It isn't unique.
    pub name: String,
    /// The bytes that count against the visitor's quota.
    pub used_bytes: u64,
}
