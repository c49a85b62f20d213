//! Arguments of `aether cdn dns`.

use std::time::Duration;

use aether_node_frame::terminal::time;
use clap::Subcommand;

use super::SiteArgs;

/// Commands of `aether cdn dns`.
#[derive(Debug, Subcommand)]
pub enum DnsCommand {
    /// Add a record at all of the site's name servers, or change its TTL
    Add {
        /// The full name, such as example.org or _dmarc.example.org
        name: String,
        /// A, AAAA, CAA, CNAME, HTTPS, MX, SRV, SSHFP, TLSA or TXT
        #[arg(value_name = "TYPE")]
        kind: String,
        /// The value, such as '10 mail.example.org' or 'v=spf1 mx -all'
        value: String,
        /// How long resolvers may cache the record [default: 5m]
        #[arg(long, value_name = "TIME", value_parser = time)]
        ttl: Option<Duration>,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// Remove a name's records of one type
    Remove {
        /// The full name
        name: String,
        /// The records' type
        #[arg(value_name = "TYPE")]
        kind: String,
        /// Remove only the record with this value
        value: Option<String>,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// List the records, as the lines of a zone file
    List(SiteArgs),
}
