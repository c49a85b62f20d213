//! Compares a site's setup before and after a command, to say if it is the same.

use aether_node_frame::terminal::{Common, Connected, output, unchanged};
use serde_json::{Value, json};

use crate::sites::cli::{DnsCommand, PartnerCommand, SiteCommand};

pub(super) struct Before {
    node: Connected,
    host: Option<String>,
    setup: Value,
}

impl Before {
    /// Reads the setup, if the command can succeed without changing it.
    pub(super) async fn look(common: &Common, command: &SiteCommand) -> Option<Self> {
        let (remote, host) = match command {
            SiteCommand::Maintenance { off: true, place, .. }
            | SiteCommand::Publish { place, .. }
            | SiteCommand::Origin { place, .. }
            | SiteCommand::Rule { place, .. }
            | SiteCommand::Dns(DnsCommand::Add { place, .. })
            | SiteCommand::Partner(PartnerCommand::Add { place, .. }) => {
                (&place.remote, place.host.clone())
            }
            SiteCommand::Drain { remote, .. } => (remote, None),
            _ => return None,
        };
        let node = Connected::new(common, remote).ok()?;
        let setup = unchanged::look(read(&node, host.as_deref())).await?;
        Some(Self { node, host, setup })
    }

    /// The note speaks only of the setup, since the command may have purged the cache.
    pub(super) async fn note_if_unchanged(self) {
        if unchanged::look(read(&self.node, self.host.as_deref())).await == Some(self.setup) {
            output::note("nothing changed in the site's setup");
        }
    }
}

async fn read(node: &Connected, host: Option<&str>) -> anyhow::Result<Value> {
    let site = node.client.site(host).await?;
    let details = node.client.site_details(host).await?;
    let records = node.client.dns_records(host).await?;
    let is_draining = details.roster.first().map(|own| own.state == "draining");
    let partners = [details.partners, details.partners_with_certificates];
    Ok(json!([site.source, site.in_maintenance, details.patterns, partners, records, is_draining]))
}
