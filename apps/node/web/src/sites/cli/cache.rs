//! Arguments of `aether cdn rule`, `purge` and `explain`.

use std::{net::IpAddr, path::PathBuf};

use aether_node_frame::typed;
use clap::{Args, ValueEnum};

/// Arguments that define a rule.
#[derive(Debug, Args)]
pub struct RuleArgs {
    /// Path prefix such as /static/, or a path in which * matches any text, such as '*.m3u8'
    pub(crate) pattern: String,
    /// Cache-Control value, such as max-age=86400 or no-store; replaces the origin's unless that
    /// says private or no-store
    pub control: Option<String>,
    /// Strip this query parameter, such as 'utm_*'; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) ignore_query: Vec<String>,
    /// Set this header on responses; may be repeated
    #[arg(long, value_name = "NAME: VALUE")]
    pub(crate) set_header: Vec<String>,
    /// Remove this header from responses; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) remove_header: Vec<String>,
    /// Redirect to this path or URL; $1 is what the first * matched, or the rest after a prefix
    #[arg(long, value_name = "TO")]
    pub redirect: Option<String>,
    /// Redirect with status 307, not 308
    #[arg(long, requires = "redirect")]
    pub temporary: bool,
    /// Forward matching requests to this origin server instead of the site's default source
    #[arg(long, value_name = "URL", conflicts_with = "redirect")]
    pub origin: Option<String>,
    /// Give the lifetime also to responses that the origin marks private or no-store, and so show
    /// them to all visitors
    #[arg(long, requires = "control")]
    pub(crate) share_private: bool,
    /// Send matching requests to the origin, and neither use nor store a cached response
    #[arg(long, conflicts_with = "control")]
    pub(crate) bypass: bool,
    /// Answer matching requests with status 403
    #[arg(long)]
    pub(crate) block: bool,
    /// Allow each client this many requests at each edge, such as 5/min; more get status 429
    #[arg(long, value_name = "COUNT/TIME")]
    pub(crate) rate: Option<String>,
    /// Serve this page, such as /index.html, in place of a missing one; missing scripts and
    /// pictures keep status 404
    #[arg(long, value_name = "PATH")]
    pub(crate) fallback: Option<String>,
    #[command(flatten)]
    pub(crate) conditions: ConditionArgs,
}

/// Arguments that limit a rule to some requests.
#[derive(Debug, Args)]
pub struct ConditionArgs {
    /// Only for this host, such as example.org or '*.example.org'; may be repeated
    #[arg(long, value_name = "NAME", help_heading = "Conditions")]
    pub(crate) if_host: Vec<String>,
    /// Not for this host; may be repeated
    #[arg(long, value_name = "NAME", help_heading = "Conditions")]
    pub(crate) unless_host: Vec<String>,
    /// Only with this cookie, in which * matches any text; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]", help_heading = "Conditions")]
    pub(crate) if_cookie: Vec<String>,
    /// Not with this cookie; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]", help_heading = "Conditions")]
    pub(crate) unless_cookie: Vec<String>,
    /// Only for this client address or network, such as 10.0.0.0/8; may be repeated
    #[arg(long, value_name = "NETWORK", help_heading = "Conditions")]
    pub(crate) if_client: Vec<String>,
    /// Not for this client address or network; may be repeated
    #[arg(long, value_name = "NETWORK", help_heading = "Conditions")]
    pub(crate) unless_client: Vec<String>,
    /// Only for this method, such as POST; may be repeated
    #[arg(long, value_name = "METHOD", help_heading = "Conditions")]
    pub(crate) if_method: Vec<String>,
}

/// Arguments of a purge.
#[derive(Debug, Args)]
pub struct PurgeArgs {
    #[command(flatten)]
    pub(crate) scopes: PurgeScopes,
    /// Keep the cached responses, and reuse them if the origin confirms that they are still
    /// valid or if the origin fails
    #[arg(long)]
    pub(crate) soft: bool,
    /// Purge only what is stored for this host name [default: all hosts of the site]
    #[arg(long, value_name = "NAME")]
    pub(crate) only_host: Option<String>,
    /// Exit with 1 if an edge has not confirmed or a purge has matched nothing
    #[arg(long, value_name = "WHAT", num_args = 0..=1)]
    #[arg(require_equals = true, default_missing_value = "all")]
    pub(crate) strict: Option<Strictness>,
}

/// What makes a purge fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Strictness {
    /// Either of the two
    All,
    /// Only an edge that has not confirmed
    Edges,
    /// Only a purge that has matched nothing
    Matches,
}

/// Arguments that select the responses to purge.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct PurgeScopes {
    /// Purge these whole URLs, or paths with their queries, such as /a?b; may be written as in a
    /// browser's address bar
    pub(crate) path: Vec<String>,
    /// File with more URLs or paths, one per line; - is stdin
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Purge all URLs or paths with this prefix; may be repeated
    #[arg(long, value_name = "PATH")]
    pub(crate) prefix: Vec<String>,
    /// Purge all responses with this tag in Surrogate-Key, Cache-Tag or Cache-Groups; may be
    /// repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) tag: Vec<String>,
    /// Purge everything
    #[arg(long, conflicts_with_all = ["path", "from", "prefix", "tag"])]
    pub(crate) all: bool,
}

/// Arguments that describe the request to explain.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// A URL of the site, or a path with its query, such as /a?b
    pub(crate) url: String,
    /// Ask as a visitor with this cookie; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) cookie: Vec<String>,
    /// Ask as a visitor with this address
    #[arg(long, value_name = "IP", value_parser = typed::ip)]
    pub(crate) client: Option<IpAddr>,
    /// Ask for this method [default: GET]
    #[arg(long, value_name = "METHOD")]
    pub(crate) method: Option<String>,
}
