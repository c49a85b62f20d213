//! What `aether doctor` says about web apps.

use aether_mesh::{BlobId, Node, blobs::BlobStatus};
use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    findings::{info, limited, problem},
    terminal::output::quote,
};

use super::{Urls, registry::Apps};

pub(super) fn diagnose(apps: &Apps, urls: &Urls, node: &Node) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(Err(why)) = urls.edge.as_ref().map(|edge| edge.pattern()) {
        findings.push(problem("app", "visitors can't reach this node's apps", Some(&why)));
    }
    for (name, url) in urls.public.iter().filter(|(name, _)| !apps.served.contains_key(*name)) {
        let says = format!("{name}: visitors are expected at {url}, but there is no such app");
        let advice =
            format!("run `aether app publish FOLDER --name {name}`, or correct apps.listen");
        findings.push(info("app", &says, Some(&advice)));
    }
    for (name, app) in &apps.served {
        let files = app.source.files().and_then(|id| id.parse::<BlobId>().ok());
        let is_held = |id: BlobId| matches!(node.blobs().status(&id), BlobStatus::Complete { .. });
        if !files.is_none_or(is_held) {
            let says = format!("{name}: its files are missing on this node");
            let advice = "run `aether app open TICKET` or `aether app publish FOLDER` again";
            findings.push(problem("app", &says, Some(advice)));
        }
        let followed = app.series.as_ref().filter(|series| series.is_followed);
        if let Some(why) = followed.and_then(|series| series.failure.as_deref()) {
            findings.push(problem(
                "app",
                &format!("{name}: its new release can't be installed"),
                Some(why),
            ));
        }
        if let Some(target) = app.awaited_grants().find(|target| !app.denied.contains(target)) {
            let says = format!("{name}: its new release waits, because it asks for {target}");
            let target = quote(&target.to_string());
            let advice = format!("to allow that, run `aether app grant {name} {target}`");
            findings.push(info("app", &says, Some(&advice)));
        }
        let mut asked = app.wants.keys().filter(|target| !app.denied.contains(target));
        if let Some(target) = asked.find(|target| app.current_grant(target).is_none()) {
            let says = format!("{name}: its pages ask for {target}, which is not granted");
            let target = quote(&target.to_string());
            let advice = format!("to allow that, run `aether app grant {name} {target}`");
            findings.push(info("app", &says, Some(&advice)));
        }
    }
    limited(findings, "aether app list")
}
