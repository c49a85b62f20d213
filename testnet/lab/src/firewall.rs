//! A firewall between nodes on the loopback interface, which leaves their clients alone.
//!
//! The lab moves into a network namespace of its own before it starts any node, and drops packets
//! there by their ports. That requires Linux, `unshare` (util-linux), `ip` and `ss` (iproute2),
//! `nft` (nftables), and permission to create namespaces, which most systems give to every user.

use std::{
    collections::BTreeSet,
    env,
    ffi::OsString,
    fmt::Write as _,
    fs, io,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};

use crate::cluster::Node;

/// The environment variable that names the namespace which the lab has left.
const OUTSIDE: &str = "LAB_OUTER_NETWORK";
/// The link that names a process's network namespace.
const NAMESPACE: &str = "/proc/self/ns/net";

/// The script that prepares a new namespace, and then executes its arguments.
const SETUP: &str = r#"ip link set lo up &&
    nft 'add table inet lab; add chain inet lab cuts { type filter hook input priority 0; }' &&
    exec "$@""#;

/// Executes this program anew in a network namespace of its own, with the same pid and arguments.
/// Returns if it is in one already, or none can be made.
///
/// # Errors
/// Fails if the program can't be executed.
pub fn enter_namespace() -> io::Result<()> {
    let (Ok(outside), None) = (fs::read_link(NAMESPACE), env::var_os(OUTSIDE)) else {
        return Ok(());
    };
    // Try without a user namespace first: inside one, root can't read other users' files.
    for rights in [&[][..], &["--user", "--map-root-user"]] {
        let unshare = || {
            let mut command = Command::new("unshare");
            command.args(rights).args(["--net", "sh", "-c", SETUP, "sh"]).env("PATH", path());
            command
        };
        if unshare().arg("true").stderr(Stdio::null()).status().is_ok_and(|it| it.success()) {
            let (program, args) = (env::current_exe()?, env::args_os().skip(1));
            return Err(unshare().arg(program).args(args).env(OUTSIDE, outside).exec());
        }
    }
    Ok(())
}

/// Returns the search path, with the folders of `ip` and `nft`, which a user's may lack.
fn path() -> OsString {
    let mut path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    path.push(":/usr/sbin:/sbin");
    path
}

/// The firewall of the lab's own namespace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Firewall(());

impl Firewall {
    /// Returns the firewall, if the lab has entered a namespace. The machine's own is never used.
    pub(crate) fn find() -> Option<Self> {
        (env::var_os(OUTSIDE)? != fs::read_link(NAMESPACE).ok()?).then_some(Self(()))
    }

    /// Drops all packets on these links, each from one node to another.
    pub(crate) fn cut(self, nodes: &[Node], links: &[(usize, usize)]) -> Result<()> {
        let mut commands = String::new();
        for protocol in ["tcp", "udp"] {
            let sockets = run("ss", &["-Hanp", &format!("--{protocol}")])?;
            let ports =
                nodes.iter().map(|it| Ports::new(protocol, &it.addresses, it.pid(), &sockets));
            commands += &rules(protocol, &ports.collect::<Vec<_>>(), links);
        }
        run("nft", &[&commands]).map(drop)
    }

    pub(crate) fn heal(self) -> Result<()> {
        run("nft", &["flush chain inet lab cuts"]).map(drop)
    }
}

/// Runs a program, and returns its output.
fn run(program: &str, args: &[&str]) -> Result<String> {
    let output = Command::new(program).args(args).output();
    let output = output.with_context(|| format!("can't run {program}"))?;
    ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A node's ports of one protocol.
struct Ports<'a> {
    /// The ports on which it listens for peers.
    listening: BTreeSet<&'a str>,
    /// The ports of all its sockets. It dials from a random one if its own is taken.
    bound: BTreeSet<&'a str>,
}

impl<'a> Ports<'a> {
    /// Parses a node's multiaddresses, and the list of sockets that `ss` prints.
    fn new(protocol: &str, addresses: &'a [String], pid: Option<u32>, sockets: &'a str) -> Self {
        let port = |address: &'a String| address.split('/').skip_while(|it| *it != protocol).nth(1);
        let owner = pid.map(|pid| format!(",pid={pid},"));
        let own = sockets.lines().filter(|it| owner.as_ref().is_some_and(|pid| it.contains(pid)));
        let bound = own.filter_map(|line| line.split_whitespace().nth(3)?.rsplit(':').next());
        Self { listening: addresses.iter().filter_map(port).collect(), bound: bound.collect() }
    }
}

/// Returns the commands that cut links. One end of a connection is a listening port, and the other
/// is spared only if it is known to be a third node's: the link's ends may dial from new ports.
fn rules(protocol: &str, nodes: &[Ports<'_>], links: &[(usize, usize)]) -> String {
    let all: BTreeSet<&str> = nodes.iter().flat_map(|node| &node.bound).copied().collect();
    let mut rules = String::new();
    for &(from, to) in links {
        for (end, side, other, other_side) in
            [(from, "sport", to, "dport"), (to, "dport", from, "sport")]
        {
            let spared = Vec::from_iter(&all - &nodes[other].bound).join(", ");
            for port in &nodes[end].listening {
                let _ = writeln!(
                    rules,
                    "add rule inet lab cuts {protocol} {side} {port} \
                     {protocol} {other_side} != {{ {spared} }} drop"
                );
            }
        }
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_cut_in_one_direction_and_third_nodes_are_spared() {
        let sockets = r#"LISTEN 0 1024 127.0.0.1:10 0.0.0.0:* users:(("aether",pid=1,fd=9))
            LISTEN 0 1024 127.0.0.1:20 0.0.0.0:* users:(("aether",pid=2,fd=9))
            LISTEN 0 1024 127.0.0.1:30 0.0.0.0:* users:(("aether",pid=3,fd=9))
            ESTAB 0 0 127.0.0.1:15 127.0.0.1:20 users:(("aether",pid=1,fd=12))
            ESTAB 0 0 127.0.0.1:35 127.0.0.1:20 users:(("aether",pid=3,fd=12))
            ESTAB 0 0 127.0.0.1:99 127.0.0.1:20 users:(("other",pid=33,fd=3))"#;
        let addresses = [1, 2, 3].map(|n| {
            [format!("/ip4/127.0.0.1/tcp/{n}0"), format!("/ip4/127.0.0.1/udp/{n}1/quic-v1")]
        });
        let ports = addresses.iter().zip(1..);
        let ports = ports.map(|(addresses, pid)| Ports::new("tcp", addresses, Some(pid), sockets));
        let expected = "add rule inet lab cuts tcp sport 10 tcp dport != { 10, 15, 30, 35 } drop\n\
                        add rule inet lab cuts tcp dport 20 tcp sport != { 20, 30, 35 } drop\n";
        assert_eq!(rules("tcp", &ports.collect::<Vec<_>>(), &[(0, 1)]), expected);
    }
}
