//! API types for the log, the audit log and debug bundles.

mod client;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What the node logs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LogLevel {
    /// The filter in effect.
    #[schema(example = "warn,aether=debug")]
    pub filter: String,
    /// The setting `log.filter`.
    pub configured: String,
    /// The seconds until the configured filter is in effect again, if a change has a time limit.
    pub remaining_seconds: Option<f64>,
}

/// A change of what the node logs.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLogLevel {
    /// A level, and levels for modules, separated by commas.
    #[schema(example = "warn,aether=debug")]
    pub filter: String,
    /// How long the change lasts, at most 30 days. Default: until SIGHUP or a restart.
    #[serde(default)]
    pub for_seconds: Option<f64>,
}

/// The newest entries of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditLog {
    /// The entries, oldest first.
    pub entries: Vec<AuditEntry>,
    /// The number of entries that could not be written since the node started.
    pub lost: u64,
}

/// One request to the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// When the request ended, in UTC (RFC 3339).
    pub time: String,
    /// Why it is recorded.
    pub kind: AuditKind,
    /// `token ID`, `invite ID`, `account` for the node's own, or `anonymous`.
    pub who: String,
    /// The role of the token or invite; `null` if there is none, or it is invalid.
    pub role: Option<String>,
    /// The address and port that the connection came from.
    pub client: Option<String>,
    /// The HTTP method.
    pub method: String,
    /// The route, such as `/v1/stores/{store}/quota`.
    pub route: String,
    /// The path, without its query, cut after 256 characters.
    pub path: String,
    /// The response's status; `null` if the client left first. It may still have taken effect.
    pub status: Option<u16>,
    /// The number of entries of any kind that were lost since the last one was written, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lost_before: Option<u64>,
}

/// Why a request is in the audit log. Each kind has files of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum AuditKind {
    /// An administrative change, or the download of a ticket, a backup or an archive.
    Change,
    /// A request whose token was missing, invalid, or of too low a role.
    Refusal,
    /// A write of data.
    Write,
}

impl AuditKind {
    /// Returns the kind as it is written in JSON and in queries.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Change => "change",
            Self::Refusal => "refusal",
            Self::Write => "write",
        }
    }
}

/// A program, and the machine that it runs on.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[doc(hidden)]
pub struct DebugSystem {
    pub version: String,
    /// Whether the program was built without optimization.
    pub is_debug_build: bool,
    pub os: Option<String>,
    pub kernel: Option<String>,
    pub architecture: String,
    pub cores: Option<usize>,
    pub memory_bytes: u64,
    pub available_memory_bytes: u64,
    pub open_files_limit: Option<usize>,
    /// The space left for the data folder.
    pub free_disk_bytes: Option<u64>,
}

/// The value of a setting.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[doc(hidden)]
pub struct DebugSetting {
    pub key: String,
    /// The value, with `(hidden)` for secrets.
    pub value: serde_json::Value,
    /// Where it was set: a file and line, a variable, a flag, or `default`.
    pub origin: String,
}

/// A file in the data folder, or a folder with all that is below it.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[doc(hidden)]
pub struct DebugFile {
    /// The path in the data folder. That of a folder ends with a slash.
    pub path: String,
    pub files: u64,
    /// The sum of the files' lengths. A sparse file takes less space.
    pub bytes: u64,
    /// Whether all of it was counted.
    pub is_complete: bool,
}
