//! Network diagnostics: plain-language explanations of a node's connectivity and relayed peers.
//!
//! [`diagnose`] and [`why_relayed`] are pure. [`Facts::collect`] reads a node's existing state and
//! sends nothing over the network.

#[cfg(test)]
mod tests;

use std::time::Duration;

use aether_crdt::{Spaces, proto::time::MAX_LEAD};
use aether_mesh::{
    Closed, Egress, Member, Multiaddr, NameServer, NetworkStatus, Node, Reachability,
    access::wall_now,
};

use crate::{
    api::{Diagnosis, Finding},
    output,
};

/// Observations of a node and its network.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    /// The node's reachability; `None` if no NAT is expected.
    pub(crate) reachability: Option<Reachability>,
    /// The node's addresses that a peer failed to reach.
    pub(crate) unreached: Vec<Multiaddr>,
    pub(crate) outward: Egress,
    pub(crate) has_ip6: bool,
    pub(crate) name_server: NameServer,
    /// Whether the node bootstraps from DNS names.
    pub(crate) needs_dns: bool,
    /// The seed addresses.
    pub(crate) seeds: Vec<Multiaddr>,
    /// The number of connected peers, and how many of them are relayed.
    pub(crate) peers: (usize, usize),
    /// Listen addresses that another program is using.
    pub(crate) in_use: Vec<Multiaddr>,
    /// Lower bounds on how far each member's clock is ahead of the local one.
    pub(crate) ahead: Vec<Duration>,
    /// Seconds by which peers' clocks are ahead, where the skew holds back messages.
    pub(crate) wrong_clocks: Vec<i64>,
    /// A warning about the node's membership of a closed mesh.
    pub(crate) access: Option<String>,
    /// Warnings from the node's spaces.
    pub(crate) warnings: Vec<String>,
}

impl Facts {
    /// Collects a node's current observations.
    pub(crate) async fn collect(node: &Node, spaces: Option<&Spaces>) -> Result<Self, Closed> {
        let (network, config) = (node.status().await?, node.config());
        let members = node.members().await?;
        let mut warnings = Vec::new();
        if let Some(spaces) = spaces {
            for space in spaces.list().await.unwrap_or_default() {
                warnings.extend(space.warnings().await.unwrap_or_default());
            }
        }
        // The same warning may come from several spaces.
        warnings.sort_unstable();
        warnings.dedup();
        let is_name = |seed: &Multiaddr| seed.to_string().starts_with("/dns");
        let NetworkStatus { connections, reachability, doubtful: unreached, outward, .. } = network;
        let relayed = connections.iter().filter(|connection| connection.relayed).count();
        Ok(Self {
            reachability,
            unreached,
            outward,
            has_ip6: network.has_ip6,
            name_server: network.name_server,
            needs_dns: !config.dns.is_empty() || config.seeds.iter().any(is_name),
            seeds: config.seeds.clone(),
            peers: (connections.len(), relayed),
            in_use: Vec::new(),
            ahead: clock_leads(&members, wall_now().as_secs()),
            wrong_clocks: network.wrong_clocks.iter().map(|clock| clock.ahead_seconds).collect(),
            access: node.access().and_then(|access| access.warning),
            warnings,
        })
    }
}

/// Returns a lower bound on each member's clock lead, from its self-reported start time.
fn clock_leads(members: &[Member], now: u64) -> Vec<Duration> {
    let ahead = |member: &Member| Duration::from_secs((member.started / 1000).saturating_sub(now));
    members.iter().map(ahead).collect()
}

/// Turns the facts into findings and advice.
pub(crate) fn diagnose(facts: &Facts) -> Diagnosis {
    let found = [
        Some(peers(facts)),
        ports(facts),
        Some(reach(facts)),
        outward(facts),
        ip6(facts),
        dns(facts),
        clock(facts),
        facts.access.as_ref().map(|warning| problem("access", warning, None)),
    ];
    let warnings = facts.warnings.iter().map(|warning| problem("spaces", warning, None));
    let findings: Vec<Finding> = found.into_iter().flatten().chain(warnings).collect();
    Diagnosis { ok: !findings.iter().any(|finding| finding.hinders), findings }
}

fn info(about: &str, says: &str, advice: Option<&str>) -> Finding {
    let (about, says) = (about.to_owned(), says.to_owned());
    Finding { about, hinders: false, says, advice: advice.map(str::to_owned) }
}

fn problem(about: &str, says: &str, advice: Option<&str>) -> Finding {
    Finding { hinders: true, ..info(about, says, advice) }
}

fn peers(facts: &Facts) -> Finding {
    let (peers, relayed) = facts.peers;
    let is_udp = |seed: &Multiaddr| seed.to_string().contains("/udp/");
    match (peers, facts.seeds.len()) {
        (0, 0) if !facts.needs_dns => info(
            "peers",
            "nobody is connected, and there is no seed to begin with",
            Some("if this isn't the mesh's first node, name another's address with --seed"),
        ),
        (0, seeds) => problem(
            "peers",
            &match seeds {
                0 => "nobody is connected: no name leads to a node that is reached".to_owned(),
                1 => "nobody is connected: the seed isn't reached".to_owned(),
                seeds => format!("nobody is connected: none of {seeds} seeds is reached"),
            },
            Some(match !facts.seeds.is_empty() && facts.seeds.iter().all(is_udp) {
                true => {
                    "see that the seed runs and its port 4001 is open; UDP may be blocked here, so \
                     name its address by TCP, too: /ip4/.../tcp/4001/p2p/..."
                }
                false => {
                    "see that the seed runs, that it is in the same mesh, and that its port 4001 \
                     is open; a firewall here may let out nothing but TCP to port 443, so have \
                     the seed listen there, too"
                }
            }),
        ),
        (peers, _) => info("peers", &format!("{peers} connected, {relayed} by a relay"), None),
    }
}

fn ports(facts: &Facts) -> Option<Finding> {
    let taken: Vec<String> = facts.in_use.iter().map(ToString::to_string).collect();
    (!taken.is_empty()).then(|| {
        problem(
            "ports",
            &format!("another program listens on {}", taken.join(", ")),
            Some("stop it, or choose another port with network.listen"),
        )
    })
}

/// Describes a node's reachability for users.
pub(crate) const fn reachability_text(reachability: Reachability) -> &'static str {
    match reachability {
        Reachability::Public => "public: others reach this node directly",
        Reachability::PortKeeping => {
            "behind a firewall, or a NAT that keeps ports: others get through by hole punching"
        }
        Reachability::Symmetric => {
            "behind a symmetric NAT, which gives each connection another port: others need a relay"
        }
        Reachability::Unknown => {
            "not known yet: it takes two peers outside of this network to tell"
        }
    }
}

fn reach(facts: &Facts) -> Finding {
    let Some(reachability) = facts.reachability else {
        let says = "this node is set up for one network, and not for the Internet";
        return info("reach", says, Some("for the Internet, start it with --preset internet"));
    };
    if let Some(address) = facts.unreached.first() {
        let says = format!("this node has a public address, but a peer couldn't reach {address}");
        return problem("reach", &says, Some("open that port in the firewall, inwards"));
    }
    let says = reachability_text(reachability);
    match reachability {
        Reachability::Public => info("reach", says, None),
        Reachability::PortKeeping => info(
            "reach",
            says,
            Some("to be reached at once, open port 4001 in it by UDP and TCP, inwards"),
        ),
        Reachability::Symmetric => problem(
            "reach",
            says,
            Some(
                "have the router forward port 4001 by UDP and TCP to this machine, and name the \
                 address in network.external",
            ),
        ),
        Reachability::Unknown if facts.outward.udp == Some(false) => {
            info("reach", "others reach this node through a relay, as UDP is blocked", None)
        }
        Reachability::Unknown => info("reach", says, None),
    }
}

fn outward(facts: &Facts) -> Option<Finding> {
    if facts.outward.https_alone {
        return Some(problem(
            "firewall",
            "a firewall lets nothing out but TCP to port 443",
            Some(
                "let UDP and TCP out to port 4001; or have public nodes listen on \
                 /ip4/0.0.0.0/tcp/443, too, and begin with those",
            ),
        ));
    }
    Some(match facts.outward.udp? {
        true => info("udp", "UDP gets through", None),
        false => problem(
            "udp",
            "UDP is blocked here: connections go by TCP, and hole punching hardly works",
            Some("let UDP out, to port 4001 at least"),
        ),
    })
}

fn ip6(facts: &Facts) -> Option<Finding> {
    facts.reachability?;
    Some(match facts.has_ip6 {
        true => info("ipv6", "this node has a public address by IPv6", None),
        false => info("ipv6", "there is no IPv6 here, and no need for it", None),
    })
}

fn dns(facts: &Facts) -> Option<Finding> {
    const ADVICE: &str =
        "name one that answers in network.dns_server, or begin with addresses in place of names";
    let says = match facts.name_server {
        NameServer::Unasked => return None,
        NameServer::Answers => return Some(info("dns", "the name server answers", None)),
        NameServer::Missing => "this system has no name server, so names lead to no nodes",
        NameServer::Silent => "the name server doesn't answer, so names lead to no nodes",
    };
    Some(match facts.needs_dns {
        true => problem("dns", says, Some(ADVICE)),
        false => info("dns", &format!("{says}; this node needs none"), None),
    })
}

/// Checks for clock skew. The local clock counts as wrong if most others are ahead of it.
fn clock(facts: &Facts) -> Option<Finding> {
    const ADVICE: &str =
        "set it, best by NTP: messages that are 10 minutes off are taken by nobody";
    let mut ahead = facts.ahead.clone();
    ahead.sort_unstable();
    let median = ahead.len().checked_sub(1).map_or(Duration::ZERO, |last| ahead[last / 2]);
    if median > MAX_LEAD {
        let by = output::duration(median.as_secs_f64());
        let says = format!("this machine's clock is {by} behind those of most members, or more");
        return Some(problem("clock", &says, Some(ADVICE)));
    }
    let seconds = *facts.wrong_clocks.first()?;
    let by = output::duration(seconds.unsigned_abs() as f64);
    let side = if seconds > 0 { "ahead of" } else { "behind" };
    let says = match facts.wrong_clocks.len() {
        1 => format!("a peer's clock is {by} {side} this machine's"),
        count => format!("{count} peers have other clocks: one is {by} {side} this machine's"),
    };
    Some(problem("clock", &says, Some("find out which is wrong, and set it, best by NTP")))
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
        (true, true) => Some("both networks give each connection another port"),
        (true, false) => Some("this network gives each connection another port"),
        (false, true) => Some("the peer's network gives each connection another port"),
        (false, false) => None,
    };
    let udp = (facts.udp == Some(false)).then_some("UDP is blocked here");
    let punching = match facts.failed {
        _ if facts.own.is_none() => "hole punching is for --preset internet alone".to_owned(),
        (0, _) => "hole punching wasn't tried yet".to_owned(),
        (count, last) => {
            let ago = output::duration(last.unwrap_or_default().as_secs_f64());
            match count {
                1 => format!("hole punching was tried once, {ago} ago"),
                _ => format!("hole punching was tried {count} times, the last time {ago} ago"),
            }
        }
    };
    let reasons = ports.into_iter().chain(udp).map(str::to_owned);
    reasons.chain([punching]).collect::<Vec<_>>().join("; ")
}
