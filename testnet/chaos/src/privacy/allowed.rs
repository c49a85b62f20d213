//! All that an outsider may open. A new protocol or shared stream fails the seeds until it is here.

/// The protocols of libp2p, each with the reason why it tells an outsider nothing private.
const PROTOCOLS: [(&str, &str); 8] = [
    ("/ipfs/id/1.0.0", "tells the node's id, addresses and version"),
    ("/ipfs/id/push/1.0.0", "takes the outsider's own addresses"),
    ("/ipfs/ping/1.0.0", "echoes the outsider's bytes"),
    ("/libp2p/autonat/2/dial-request", "tests the outsider's own address"),
    ("/libp2p/autonat/2/dial-back", "takes the answer to this node's test"),
    ("/libp2p/circuit/relay/0.2.0/hop", "leads to nodes that check the secret themselves"),
    ("/libp2p/circuit/relay/0.2.0/stop", "brings a connection that starts with its own proof"),
    ("/libp2p/dcutr", "makes a relayed connection direct"),
];

/// Aether's own protocols, after `/aether/MESH/`, each with what it checks.
const STREAMS: [(&str, &str); 10] = [
    ("stream", "opens only the shared streams, by their names"),
    ("stream/app-peers/1", "needs a proof of an app's key"),
    ("stream/app-releases/1", "needs an app's link"),
    ("stream/attachments/1", "needs the right to read the file's space"),
    ("blob/1", "serves only the pins of subjects that have accepted the outsider"),
    ("stream/contacts/1", "answers only for a subject that has accepted the outsider"),
    ("stream/group-shared/1", "needs a proof of a group's whole id"),
    ("stream/join/1", "needs the code of an unused line"),
    ("stream/people/1", "needs an invite, a link code or a person's signature"),
    ("stream/spaces/1", "needs a space's id and a role"),
];

/// Whether an outsider may open a protocol. Aether's own begin with `prefix`.
pub(super) fn is_allowed(protocol: &str, prefix: &str) -> bool {
    let lists = |list: &[(&str, &str)], name| list.iter().any(|(allowed, _)| *allowed == name);
    match protocol.strip_prefix(prefix) {
        Some(name) => lists(&STREAMS, name),
        None => lists(&PROTOCOLS, protocol),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_are_allowed() {
        let allows = |protocol| is_allowed(protocol, "/aether/ab/");
        assert!(allows("/aether/ab/stream") && allows("/aether/ab/blob/1"));
        assert!(allows("/ipfs/ping/1.0.0"));
        for other in ["/aether/ab/blob/12", "/aether/ab/stream/blob/1", "/meshsub/1.1.0"] {
            assert!(!allows(other), "{other}");
        }
    }
}
