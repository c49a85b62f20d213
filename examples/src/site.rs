//! An edge inside a program. It serves a site over HTTPS, with a certificate that it gets and
//! renews, and answers DNS for the site's domain.
//!
//! ```text
//! cargo run --bin site -- --origin http://127.0.0.1:3000 --domain shop.example.org \
//!     --address 192.0.2.1                 # prints --join for further edges
//! ```
//!
//! Delegate the domain to the address first. Running this accepts the terms of Let's Encrypt.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use aether_cdn::{
    Source,
    hosting::{DnsOptions, HostOptions, Site, SiteHost, Sites},
};
use aether_crdt::Spaces;
use aether_mesh::{Node, Preset};
use clap::Parser;

/// Run one edge of a site.
#[derive(Parser)]
struct Args {
    /// The URL of the server behind the edge.
    #[arg(long)]
    origin: String,
    /// The site's domain, or a wildcard such as *.example.org; may be repeated.
    #[arg(long = "domain", required = true)]
    domains: Vec<String>,
    /// The address at which visitors reach this edge.
    #[arg(long)]
    address: IpAddr,
    /// The ticket that the first edge printed.
    #[arg(long, value_name = "TICKET")]
    join: Option<String>,
    /// Where to serve HTTPS.
    #[arg(long, default_value = "0.0.0.0:443")]
    https: SocketAddr,
    /// Where to answer DNS.
    #[arg(long, default_value = "0.0.0.0:53")]
    dns: SocketAddr,
    /// The directory URL of another certificate authority than Let's Encrypt.
    #[arg(long, value_name = "URL")]
    authority: Option<String>,
    /// A PEM file with the roots that verify that authority's server.
    #[arg(long, value_name = "FILE")]
    roots: Option<PathBuf>,
    /// The folder for the node's key, the site's settings and the certificates.
    #[arg(long, default_value = "data")]
    data: PathBuf,
    /// Connect only to nodes on this machine.
    #[arg(long)]
    local: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let preset = if args.local { Preset::Local } else { Preset::Lan };
    let node = Node::builder(preset).mesh("site").data(args.data).spawn().await?;
    let spaces = Spaces::open(&node).await?;

    let site = args.join.map_or_else(|| Site::named("site"), Site::existing);
    let mut sites = Sites::new(site.source(Source::server(&args.origin)));
    let mut options = HostOptions::new(args.https);

    // Without these five lines, the edge serves plain HTTP and no DNS.
    sites.domains = args.domains;
    options.acme.directory = args.authority;
    options.acme.roots = args.roots;
    sites.location.addresses.push(args.address);
    options.dns = Some(DnsOptions::new(args.dns));

    let host = SiteHost::start(&node, &spaces, &sites, options).await?;
    println!("serving {}", host.url());
    println!("others: --join {}", host.first().ticket().await?);

    tokio::signal::ctrl_c().await?;
    host.shutdown().await;
    node.shutdown().await;
    Ok(())
}
