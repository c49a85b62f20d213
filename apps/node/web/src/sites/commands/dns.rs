//! `aether cdn dns`.

use aether_node_api::sites::dns::SiteDnsRecord;
use aether_node_frame::terminal::{Common, Connected, Output, output};

use crate::sites::cli::{DnsCommand, SiteArgs};

pub(super) async fn dns(common: &Common, command: DnsCommand) -> anyhow::Result<()> {
    let (DnsCommand::Add { place, .. }
    | DnsCommand::Remove { place, .. }
    | DnsCommand::List(place)) = &command;
    let node = Connected::new(common, &place.remote)?;
    let host = place.host.as_deref();
    let receipt = match &command {
        DnsCommand::List(_) => return list(common, &node, place).await,
        DnsCommand::Add { name, kind, value, ttl, .. } => {
            let mut record = SiteDnsRecord::new(name, kind, value);
            record.ttl = ttl.map(|ttl| u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX));
            node.client.add_dns_record(host, &record).await
        }
        DnsCommand::Remove { name, kind, value, .. } => {
            node.client.remove_dns_records(host, name, kind, value.as_deref()).await
        }
    };
    let receipt = node.explain(receipt)?;
    match common.output {
        Output::Json => Ok(output::json(&receipt)?),
        Output::Table => {
            Ok(output::line(&format!("applied by {} of {} edges", receipt.done, receipt.edges))?)
        }
    }
}

async fn list(common: &Common, node: &Connected, place: &SiteArgs) -> anyhow::Result<()> {
    let records = node.explain(node.client.dns_records(place.host.as_deref()).await)?;
    if common.output == Output::Json {
        return Ok(output::json(&records)?);
    }
    if records.is_empty() {
        output::note("no fixed records yet; `aether cdn dns add NAME TYPE VALUE` adds one");
    }
    for SiteDnsRecord { name, kind, value, ttl, .. } in records {
        let line = format!("{name}. {} {kind} {value}", ttl.unwrap_or_default());
        output::line(&output::sanitize(&line))?;
    }
    Ok(())
}
