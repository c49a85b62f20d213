//! API types for the view of the whole mesh.
//!
//! Times are milliseconds since 1970, by the clock of the node that serves the API. Names and texts
//! come from other nodes: show them as text, never as markup.

mod client;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

/// The mesh, as one node sees it with the help of the others.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Overview {
    /// When this view was assembled, in milliseconds since 1970.
    pub time: u64,
    /// The peer id of the node that assembled it.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// That node's name.
    pub name: String,
    /// The mesh's name.
    pub mesh: String,
    /// What is wrong, the worst first.
    pub problems: Vec<OverviewProblem>,
    /// The nodes, ordered by name, with numbers in names compared as numbers. At most 64.
    pub nodes: Vec<OverviewNode>,
    /// The number of further members, which are neither listed nor asked.
    pub omitted: usize,
    /// One link for each pair of live or suspect nodes of which at least one has answered lately.
    /// Nothing is known about other pairs, except that one with a dead node may be cut one way.
    pub links: Vec<OverviewLink>,
    /// The last 200 events, the newest first.
    pub events: Vec<OverviewEvent>,
}

/// Something that is wrong. A finding that many nodes make is one problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OverviewProblem {
    /// Identifies the problem while it lasts, even if its text changes.
    pub id: String,
    /// How bad it is.
    pub severity: OverviewSeverity,
    /// The subject: `node`, `link`, `dashboard`, or one of those of `/v1/doctor`.
    pub about: String,
    /// The nodes that are affected, or that report it.
    #[schema(value_type = Vec<String>)]
    pub nodes: Vec<PeerId>,
    /// What is wrong.
    pub says: String,
    /// What to do. Commands and settings are between backticks.
    pub advice: Option<String>,
    /// When this node first saw the problem, in milliseconds since 1970.
    pub since: u64,
}

/// How bad a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum OverviewSeverity {
    /// Requests fail, as without a majority or with a full disk.
    Critical,
    /// Something is impaired, or has less reserve than it should.
    Warning,
    /// Nothing fails, but this view is incomplete.
    Notice,
}

/// A node of the mesh.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OverviewNode {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The name that the node gives itself, or else the end of its peer id. If two nodes give the
    /// same name, the end of the peer id is appended.
    pub name: String,
    /// Whether this is the node that serves the API.
    pub is_self: bool,
    /// Whether the node is up.
    pub state: OverviewState,
    /// What came of the last request to it.
    pub answer: OverviewAnswer,
    /// Why it doesn't answer, and what to do about that.
    pub note: Option<String>,
    /// When it last answered, in milliseconds since 1970.
    pub answered: Option<u64>,
    /// Whether the fields below are from an answer that is more than ten seconds old, or from a
    /// node that is no longer live.
    pub stale: bool,
    /// The program and version that the node advertises, such as `aether/0.2.0`.
    pub version: Option<String>,
    /// Seconds from the node's start to its last answer.
    pub uptime_seconds: Option<f64>,
    /// The processor time that its process uses: 1 is one core.
    pub cpu: Option<f64>,
    /// The resident memory of its process.
    pub memory_bytes: Option<u64>,
    /// The free space on the disk of its data folder.
    pub disk_free_bytes: Option<u64>,
    /// What the node is the leader of, such as `store default`.
    pub leads: Vec<String>,
}

/// Whether a node is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum OverviewState {
    /// It answers probes.
    Live,
    /// It has stopped answering probes, or can't be connected to.
    Suspect,
    /// It stopped answering a while ago. It may be running beyond a cut.
    Dead,
    /// It was stopped, and said so.
    Left,
}

/// What came of a request to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum OverviewAnswer {
    /// The node answered.
    Ok,
    /// The first request is still under way, or the node is starting.
    Pending,
    /// The node didn't answer in time, is down, or sent something unreadable.
    Silent,
    /// The node's `dashboard.viewers` doesn't include this node.
    Refused,
    /// The node runs a program other than `aether`.
    Unsupported,
}

/// The link between two nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OverviewLink {
    /// The node that comes first in the list of nodes.
    #[schema(value_type = String)]
    pub a: PeerId,
    /// The other node.
    #[schema(value_type = String)]
    pub b: PeerId,
    /// How they are connected.
    pub path: OverviewPath,
    /// The smoothed round trip time, once measured.
    pub round_trip_ms: Option<f64>,
    /// If the link is cut one way: the node, `a` or `b`, that no longer hears the other.
    #[schema(value_type = Option<String>)]
    pub deaf: Option<PeerId>,
}

/// How two nodes are connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum OverviewPath {
    /// By a direct connection.
    Direct,
    /// Through a relay.
    Relayed,
    /// Not at present, which is normal in a large mesh.
    None,
}

/// Something that happened in the mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OverviewEvent {
    /// Counts the events since this node started.
    pub number: u64,
    /// When this node noticed it, in milliseconds since 1970.
    pub time: u64,
    /// What happened.
    pub kind: OverviewEventKind,
    /// The node that it happened to, if it is one node.
    #[schema(value_type = Option<String>)]
    pub peer: Option<PeerId>,
    /// A description, with the node's name.
    pub says: String,
}

/// What happened. The last three are noticed only while somebody looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum OverviewEventKind {
    /// A node joined, or can be reached again.
    Joined,
    /// A node was stopped.
    Left,
    /// A node stopped answering.
    Failed,
    /// A node was started again.
    Restarted,
    /// A store or the broker has a new leader.
    LeaderChanged,
    /// A problem began.
    ProblemBegan,
    /// A problem ended.
    ProblemEnded,
}

/// One node's answer to a route.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Gathered {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The node's name, as in the overview.
    pub name: String,
    /// What came of the last request to the node.
    pub answer: OverviewAnswer,
    /// Why it doesn't answer, and what to do about that.
    pub note: Option<String>,
    /// The HTTP status of the node's last answer, if there was one.
    pub status: Option<u16>,
    /// The JSON body of that answer: a problem document if the status is an error. It is valid
    /// JSON, but another node may send any shape.
    #[schema(value_type = Option<Value>)]
    pub body: Option<Box<RawValue>>,
    /// Seconds since that answer.
    pub age_seconds: Option<f64>,
    /// Whether that answer is more than ten seconds old, or a later request has failed.
    pub stale: bool,
}
