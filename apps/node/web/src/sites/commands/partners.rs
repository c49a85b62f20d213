//! `aether cdn partner`.

use aether_node_api::sites::edges::SitePartner;
use aether_node_frame::terminal::{Common, Connected, Output, output};

use crate::sites::cli::PartnerCommand;

const KEPT_KEYS: &str = "the partner keeps the keys that it has, until their certificates expire";

pub(super) async fn run(common: &Common, command: PartnerCommand) -> anyhow::Result<()> {
    match command {
        PartnerCommand::Add { name, certificates, no_certificates, place } => {
            let node = Connected::new(common, &place.remote)?;
            let host = place.host.as_deref();
            let ticket = node.explain(node.client.invite_partner(host, &name).await)?;
            if certificates || no_certificates {
                node.explain(node.client.allow_certificates(host, &name, certificates).await)?;
            }
            if no_certificates {
                output::note(KEPT_KEYS);
            }
            match common.output {
                Output::Json => Ok(output::json(&SitePartner { ticket })?),
                Output::Table => Ok(output::line(&ticket)?),
            }
        }
        PartnerCommand::Remove { name, place } => {
            let node = Connected::new(common, &place.remote)?;
            let host = place.host.as_deref();
            let details = node.client.site_details(host).await;
            node.explain(node.client.revoke_partner(host, &name).await)?;
            output::note("partner revoked; also remove any DNS delegation to its edges");
            if details.is_ok_and(|details| details.partners_with_certificates.contains(&name)) {
                output::note(KEPT_KEYS);
            }
            Ok(())
        }
    }
}
