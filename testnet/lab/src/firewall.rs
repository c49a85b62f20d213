//! A firewall between nodes on the loopback interface. Client traffic is not affected.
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
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};

use crate::{cluster::Node, leash::exec};

/// The environment variable that identifies the lab's original network namespace.
const OUTSIDE: &str = "LAB_OUTER_NETWORK";
/// The symlink that identifies a process's network namespace.
const NAMESPACE: &str = "/proc/self/ns/net";

/// The script that prepares a new namespace, and then executes its arguments.
const SETUP: &str = r#"ip link set lo up &&
    nft 'add table inet lab; add chain inet lab cuts { type filter hook input priority 0; }' &&
    exec "$@""#;

/// Re-executes this program in a new network namespace, with the same pid and arguments. Returns
/// only if that has already happened, or if no namespace can be created.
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
            return Err(exec(unshare().arg(program).args(args).env(OUTSIDE, outside)));
        }
    }
    Ok(())
}

/// Returns `PATH` plus the directories of `ip` and `nft`, which a user's `PATH` may lack.
fn path() -> OsString {
    let mut path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    path.push(":/usr/sbin:/sbin");
    path
}

/// The firewall of the lab's own namespace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Firewall(());

impl Firewall {
    /// Returns the firewall if the lab runs in its own namespace. The host's firewall is never
    /// used.
    pub(crate) fn find() -> Option<Self> {
        (env::var_os(OUTSIDE)? != fs::read_link(NAMESPACE).ok()?).then_some(Self(()))
    }

    /// Drops all packets on these directed links between nodes.
    pub(crate) fn cut(self, nodes: &[Node], links: &[(usize, usize)]) -> Result<()> {
        let mut commands = String::new();
        for protocol in ["tcp", "udp"] {
            let sockets = run("ss", &["-Hanp", &format!("--{protocol}")])?;
            let ports =
                nodes.iter().map(|it| Ports::new(protocol, &it.addresses, it.pid(), &sockets));
            commands += &rules(protocol, &ports.collect::<Vec<_>>(), links);
        }
        // The rules for 25 nodes are too long for an argument.
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, commands)?;
        run("nft", &["--file", &file.path().to_string_lossy()]).map(drop)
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

/// A node's ports for one transport protocol.
struct Ports<'a> {
    /// The ports on which the node listens for peers.
    listening: BTreeSet<&'a str>,
    /// The ports of all the node's sockets. A node dials from a random port if its listen port is
    /// taken.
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

/// Returns the commands that cut links. Nodes may dial from new ports, so the rules match a
/// listening port at one end, and at the other end any port not known to belong to a third node.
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
