//! Plain-language explanations of a node's connectivity and relayed peers.
//!
//! [`diagnose`] and [`why_relayed`] are pure. [`Facts::collect`] reads a node's existing state and
//! sends nothing over the network.

pub(crate) mod links;
pub mod privacy;
pub mod resources;

use std::time::Duration;

use aether_crdt::proto::time::MAX_LEAD;
use aether_mesh::{
    Closed, Egress, Member, Missing, Multiaddr, NameServer, NetworkStatus, Node, PeerId,
    Reachability, access::wall_now,
};
use aether_node_api::diagnosis::{Diagnosis, Finding};
use aether_node_frame::{
    findings::{info, problem},
    terminal::output,
};

use self::links::LinkFacts;

/// Observations of a node and its network.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The node's reachability; `None` if no NAT is expected.
    pub reachability: Option<Reachability>,
    /// The node's addresses that a peer failed to reach.
    pub unreached: Vec<Multiaddr>,
    /// Whether the node listens, but has no address to give its peers.
    pub lacks_address: bool,
    pub outward: Egress,
    pub has_ip6: bool,
    pub name_server: NameServer,
    /// Whether the node bootstraps from DNS names.
    pub needs_dns: bool,
    /// The seed addresses, without the node's own.
    pub seeds: Vec<Multiaddr>,
    /// The number of connected peers, and how many of them are relayed.
    pub peers: (usize, usize),
    /// The number of other members.
    pub members: usize,
    pub missing: Missing,
    /// Listen addresses that another program is using.
    pub in_use: Vec<Multiaddr>,
    /// Lower bounds on how far each member's clock is ahead of the local one.
    pub ahead: Vec<Duration>,
    /// The clock offsets, in seconds, of peers whose clock skew delays messages. Positive if the
    /// peer's clock is ahead.
    pub wrong_clocks: Vec<i64>,
    /// The peers that were refused for their release.
    pub outdated: Vec<PeerId>,
    /// A warning about the node's membership of a closed mesh.
    pub access: Option<String>,
    /// Whom a private mesh admits without its secret.
    pub unclosed: Option<String>,
    pub links: LinkFacts,
}

impl Facts {
    /// Collects a node's current observations.
    pub async fn collect(node: &Node) -> Result<Self, Closed> {
        let network = node.status().await?;
        let config = node.config();
        let members = node.members().await?;
        let links = LinkFacts::collect(node, &network).await?;
        let is_name = |seed: &Multiaddr| seed.to_string().starts_with("/dns");
        let NetworkStatus { connections, reachability, doubtful: unreached, outward, .. } = network;
        let relayed = connections.iter().filter(|connection| connection.relayed).count();
        Ok(Self {
            reachability,
            unreached,
            lacks_address: !config.listen.is_empty() && network.addresses.is_empty(),
            outward,
            has_ip6: network.has_ip6,
            name_server: network.name_server,
            needs_dns: !config.dns.is_empty() || config.seeds.iter().any(is_name),
            seeds: other_seeds(&config.seeds, &network.addresses),
            peers: (connections.len(), relayed),
            members: members.len(),
            missing: node.missing().await?,
            in_use: Vec::new(),
            ahead: clock_leads(&members, wall_now().as_secs()),
            wrong_clocks: network.wrong_clocks.iter().map(|clock| clock.ahead_seconds).collect(),
            outdated: network.outdated,
            access: node.access().and_then(|access| access.warning),
            unclosed: privacy::unclosed(node),
            links,
        })
    }
}

/// Returns a lower bound on how far each member's clock is ahead of the local one, based on the
/// member's self-reported start time.
fn clock_leads(members: &[Member], now: u64) -> Vec<Duration> {
    let ahead = |member: &Member| Duration::from_secs((member.started / 1000).saturating_sub(now));
    members.iter().map(ahead).collect()
}

/// Turns the facts into findings and advice.
pub fn diagnose(facts: &Facts) -> Diagnosis {
    let found = [
        Some(peers(facts)),
        split(facts),
        ports(facts),
        Some(reach(facts)),
        outward(facts),
        ip6(facts),
        dns(facts),
        clock(facts),
        outdated(facts),
        facts.access.as_ref().map(|warning| problem("access", warning, None)),
    ];
    let found = found.into_iter().flatten().chain(privacy::findings(facts));
    conclude(found.chain(facts.links.findings()).collect())
}

/// Sums findings up.
pub fn conclude(findings: Vec<Finding>) -> Diagnosis {
    Diagnosis { ok: !findings.iter().any(|finding| finding.hinders), findings }
}

/// Returns the seeds that aren't among a node's own addresses. Nodes may share one list.
pub(super) fn other_seeds(seeds: &[Multiaddr], own: &[Multiaddr]) -> Vec<Multiaddr> {
    let is_own = |seed: &Multiaddr| own.iter().any(|address| address.starts_with(seed));
    seeds.iter().filter(|seed| !is_own(seed)).cloned().collect()
}

fn peers(facts: &Facts) -> Finding {
    let (peers, relayed) = facts.peers;
    let is_udp = |seed: &Multiaddr| seed.to_string().contains("/udp/");
    match (peers, facts.seeds.len()) {
        (0, 0) if !facts.needs_dns => info(
            "peers",
            "no peers are connected, and no seed names another node",
            Some(
                "to add this machine to a private mesh, run `aether mesh invite` on a member; in \
                 another mesh, pass a node's address with --seed",
            ),
        ),
        (0, seeds) => problem(
            "peers",
            &match seeds {
                0 => "no peers: no DNS name resolves to a reachable node".to_owned(),
                1 => "no peers: the seed is unreachable".to_owned(),
                seeds => format!("no peers: all {seeds} seeds are unreachable"),
            },
            Some(match !facts.seeds.is_empty() && facts.seeds.iter().all(is_udp) {
                true => {
                    "check that the seed is running and its port 4001 is open; UDP may be blocked \
                     here, so also add its TCP address: /ip4/.../tcp/4001/p2p/...; if the seeds \
                     are gone for good, restart the node without them"
                }
                false => {
                    "check that the seed is running, is in the same mesh (a closed one needs \
                     --invite), and has port 4001 open; a local firewall may allow only outbound \
                     TCP to port 443, so have the seed listen on that port too; if the seeds are \
                     gone for good, restart the node without them"
                }
            }),
        ),
        (peers, _) => info("peers", &format!("{peers} connected, {relayed} through a relay"), None),
    }
}

/// Reports the signs of a split mesh. Nodes that are down for good look the same, so this is no
/// problem by itself.
fn split(facts: &Facts) -> Option<Finding> {
    const ADVICE: &str = "if they are running, the mesh has split: check the network to them, and \
        it heals by itself; take seeds that are gone for good out of network.seeds";
    let has_seeds = facts.needs_dns || !facts.seeds.is_empty();
    let seed = facts.missing.seeds.first().filter(|_| has_seeds);
    let seed = seed.map(|seed| format!("no seed is in this node's mesh, such as {seed}"));
    let lost = facts.missing.members.len();
    let all = lost + facts.members + 1;
    let members = (lost > 1 && 3 * lost >= all)
        .then(|| format!("{lost} of the {all} members of the last day are unreachable"));
    let signs = Vec::from_iter(seed.into_iter().chain(members));
    // A node without any peer has a finding of its own.
    (facts.peers.0 > 0 && !signs.is_empty()).then(|| info("split", &signs.join("; "), Some(ADVICE)))
}

fn ports(facts: &Facts) -> Option<Finding> {
    let taken: Vec<String> = facts.in_use.iter().map(ToString::to_string).collect();
    (!taken.is_empty()).then(|| {
        problem(
            "ports",
            &format!("another program is listening on {}", taken.join(", ")),
            Some("stop that program, or choose another port with network.listen"),
        )
    })
}

/// Describes a node's reachability for users.
pub(crate) const fn reachability_text(reachability: Reachability) -> &'static str {
    match reachability {
        Reachability::Public => "public: peers can connect to this node directly",
        Reachability::PortKeeping => {
            "behind a firewall or a port-preserving NAT: peers connect by hole punching"
        }
        Reachability::Symmetric => {
            "behind a symmetric NAT (a different port per connection): peers need a relay"
        }
        Reachability::Unknown => "not known yet: detection needs two peers outside this network",
    }
}

fn reach(facts: &Facts) -> Finding {
    let Some(reachability) = facts.reachability else {
        let says = "this node is configured for a local network, not for the Internet";
        return info("reach", says, Some("for the Internet, start it with --preset internet"));
    };
    if let Some(address) = facts.unreached.first() {
        let says = format!("this node has a public address, but a peer couldn't reach {address}");
        return problem("reach", &says, Some("allow inbound traffic to that port in the firewall"));
    }
    let says = reachability_text(reachability);
    match reachability {
        Reachability::Public => info("reach", says, None),
        Reachability::PortKeeping => info(
            "reach",
            says,
            Some("to accept direct connections, open inbound port 4001 for UDP and TCP"),
        ),
        Reachability::Symmetric => problem(
            "reach",
            says,
            Some(
                "forward UDP and TCP port 4001 on the router to this machine, and set \
                 network.external to the public address",
            ),
        ),
        Reachability::Unknown if facts.outward.udp == Some(false) => {
            info("reach", "UDP is blocked, so peers connect to this node through a relay", None)
        }
        Reachability::Unknown if facts.lacks_address => info(
            "reach",
            &format!("{says}; the node has no address for its peers, so it is not ready"),
            Some(
                "give the node a public address or a relay; on one network use --preset lan, and \
                 on one machine --preset local",
            ),
        ),
        Reachability::Unknown => info("reach", says, None),
    }
}

fn outward(facts: &Facts) -> Option<Finding> {
    if facts.outward.https_alone {
        return Some(problem(
            "firewall",
            "a firewall blocks all outbound traffic except TCP to port 443",
            Some(
                "allow outbound UDP and TCP to port 4001, or have public nodes also listen on \
                 /ip4/0.0.0.0/tcp/443 and use them as seeds",
            ),
        ));
    }
    Some(match facts.outward.udp? {
        true => info("udp", "outbound UDP works", None),
        false => problem(
            "udp",
            "UDP is blocked here: connections use TCP, and hole punching rarely works",
            Some("allow outbound UDP, at least to port 4001"),
        ),
    })
}

fn ip6(facts: &Facts) -> Option<Finding> {
    facts.reachability?;
    Some(match facts.has_ip6 {
        true => info("ipv6", "this node has a public IPv6 address", None),
        false => info("ipv6", "no IPv6 connectivity; it is not required", None),
    })
}

fn dns(facts: &Facts) -> Option<Finding> {
    const ADVICE: &str = "set network.dns_server to a working server, or use IP addresses as seeds";
    let says = match facts.name_server {
        NameServer::Unasked => return None,
        NameServer::Answers => return Some(info("dns", "the DNS server responds", None)),
        NameServer::Missing => "no DNS server is configured, so names can't be resolved",
        NameServer::Silent => "the DNS server is not responding, so names can't be resolved",
    };
    Some(match facts.needs_dns {
        true => problem("dns", says, Some(ADVICE)),
        false => info("dns", &format!("{says}; this node doesn't need DNS"), None),
    })
}

/// Checks for clock skew. The local clock counts as wrong if most others are ahead of it.
fn clock(facts: &Facts) -> Option<Finding> {
    const ADVICE: &str =
        "sync the clock with NTP: peers reject messages with 10 minutes of clock skew";
    let mut ahead = facts.ahead.clone();
    ahead.sort_unstable();
    let median = ahead.len().checked_sub(1).map_or(Duration::ZERO, |last| ahead[last / 2]);
    let by = output::duration(median.as_secs_f64());
    if median > MAX_LEAD && ahead.len() > 1 {
        let says = format!("this machine's clock is at least {by} behind most members' clocks");
        return Some(problem("clock", &says, Some(ADVICE)));
    }
    if median > MAX_LEAD && facts.wrong_clocks.is_empty() {
        // A member's start time never goes back, even after its clock was set.
        let says = format!(
            "the only other member dates its start {by} ahead: this machine's clock is slow, or \
             that member's is or was fast"
        );
        return Some(info("clock", &says, Some(ADVICE)));
    }
    let seconds = *facts.wrong_clocks.first()?;
    let by = output::duration(seconds.unsigned_abs() as f64);
    let side = if seconds > 0 { "ahead of" } else { "behind" };
    let says = match facts.wrong_clocks.len() {
        1 => format!("a peer's clock is {by} {side} this machine's"),
        count => format!("{count} peers have skewed clocks: one is {by} {side} this machine's"),
    };
    Some(problem("clock", &says, Some("find the wrong clock, and sync it with NTP")))
}

fn outdated(facts: &Facts) -> Option<Finding> {
    let first = facts.outdated.first()?;
    let says = match facts.outdated.len() {
        1 => format!("refused {first}, which runs a release before 0.1.2"),
        count => format!("refused {count} peers that run releases before 0.1.2, such as {first}"),
    };
    let advice = "upgrade all nodes to 0.1.2 first, and then to this release";
    Some(problem("release", &says, Some(advice)))
}

/// Observations of a relayed peer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RelayFacts {
    /// This node's reachability; `None` if no NAT is expected.
    pub(crate) own: Option<Reachability>,
    /// Whether the peer reports being behind a symmetric NAT.
    pub(crate) is_symmetric: Option<bool>,
    /// Whether outbound UDP works from this node.
    pub(crate) udp: Option<bool>,
    /// The number of failed hole punches, and the time since the last.
    pub(crate) failed: (u32, Option<Duration>),
}

/// Explains why the connection to a peer isn't direct.
pub(crate) fn why_relayed(facts: &RelayFacts) -> String {
    let is_symmetric = facts.own == Some(Reachability::Symmetric);
    let ports = match (is_symmetric, facts.is_symmetric == Some(true)) {
        (true, true) => Some("both nodes are behind symmetric NATs"),
        (true, false) => Some("this node is behind a symmetric NAT"),
        (false, true) => Some("the peer is behind a symmetric NAT"),
        (false, false) => None,
    };
    let udp = (facts.udp == Some(false)).then_some("UDP is blocked here");
    let punching = match facts.failed {
        _ if facts.own.is_none() => "hole punching requires --preset internet".to_owned(),
        (0, _) => "hole punching has not been tried yet".to_owned(),
        (count, last) => {
            let ago = output::duration(last.unwrap_or_default().as_secs_f64());
            match count {
                1 => format!("hole punching was tried once, {ago} ago"),
                _ => format!("hole punching was tried {count} times, most recently {ago} ago"),
            }
        }
    };
    let reasons = ports.into_iter().chain(udp).map(str::to_owned);
    reasons.chain([punching]).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests;
