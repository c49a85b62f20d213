//! What a private mesh admits without its secret, and which peers lack the secret.

use aether_mesh::{Node, PeerId};
use aether_node_api::diagnosis::Finding;
use aether_node_frame::findings::{info, problem};

use super::Facts;

/// The most peers that a message lists.
const MAX_NAMED: usize = 16;

/// What to do about a peer that is no member, but should be.
pub(crate) const JOIN_ADVICE: &str = "if it is yours, run `aether mesh invite` on the machine \
    whose secret is to stay, which is the new one after a rekey, and paste the printed line on the \
    other; in a cluster, give all nodes the same cluster.secret";

fn name_all(peers: &[PeerId]) -> String {
    let mut names: Vec<String> = peers.iter().take(MAX_NAMED).map(ToString::to_string).collect();
    names.extend((peers.len() > MAX_NAMED).then(|| format!("{} more", peers.len() - MAX_NAMED)));
    names.join(", ")
}

/// Says whom a node admits until `aether mesh close`, if anybody.
pub fn unclosed(node: &Node) -> Option<String> {
    let status = node.private_status()?;
    describe_unclosed(&status.kept, status.accepts_previous)
}

pub(crate) fn describe_unclosed(kept: &[PeerId], accepts_previous: bool) -> Option<String> {
    let kept = (!kept.is_empty())
        .then(|| format!("the peers that it knew before its upgrade ({})", name_all(kept)));
    let previous = accepts_previous.then(|| "whoever knows the previous secret".to_owned());
    let all = Vec::from_iter(kept.into_iter().chain(previous)).join(", and ");
    (!all.is_empty()).then(|| format!("until `aether mesh close`, this node also admits {all}"))
}

pub(super) fn findings(facts: &Facts) -> impl Iterator<Item = Finding> {
    const CLOSE: &str = "once all your machines have the secret, run `aether mesh close` on each";
    let unclosed = facts.unclosed.as_ref().map(|says| info("mesh", says, Some(CLOSE)));
    let outsiders = &facts.missing.outsiders;
    // A node with members may have shut the others out on purpose.
    let kind = if facts.members == 0 && !facts.seeds.is_empty() { problem } else { info };
    let estranged = (!outsiders.is_empty()).then(|| {
        let names = name_all(outsiders);
        let says = format!("a seed or former member has another secret than this node: {names}");
        kind("mesh", &says, Some(JOIN_ADVICE))
    });
    unclosed.into_iter().chain(estranged)
}
