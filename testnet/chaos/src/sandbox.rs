//! Namespaces for one seed: its own network, mounts and processes, which all end with it.
//!
//! They need Linux, util-linux, iproute2 and nftables, and either root or user namespaces.

use std::{
    env,
    ffi::OsString,
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::{self, Command},
};

use anyhow::Result;

use crate::process::tool;

/// Prepares new namespaces, and executes its arguments in them.
///
/// faketime names its shared memory by process id, and fails if a killed node has left that name
/// behind. All sandboxes use the same ids, so each needs its own `/dev/shm`.
const SETUP: &str = r#"ip link set lo up &&
    mount -t tmpfs tmpfs /dev/shm &&
    nft 'add table inet chaos; add chain inet chaos cuts { type filter hook input priority 0; }' &&
    exec "$@""#;
/// A folder of the sandbox alone, which every user can reach.
const PUBLIC: &str = "/dev/shm";
/// A disk is this large, but takes only as much memory as is written to it.
const DISK: &str = "size=2g";

/// Returns a command that runs a program in new namespaces, if this machine allows that.
pub(crate) fn enter(program: &Path) -> Option<Command> {
    // Inside a user namespace, root can't read other users' files.
    [&[][..], &["--user", "--map-root-user"]].into_iter().find_map(|rights| {
        let unshare = |program: &Path| {
            let mut command = Command::new("unshare");
            command.args(rights).args(["--net", "--pid", "--mount-proc", "--kill-child"]);
            command.args(["sh", "-c", SETUP, "sh"]).arg(program).env("PATH", path());
            command
        };
        unshare(Path::new("true")).output().ok()?.status.success().then(|| unshare(program))
    })
}

/// Returns a command that becomes a program which sees a file as `/etc/hosts`.
pub(crate) fn with_hosts(file: &str, program: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#, file]);
    command.arg(program);
    command
}

/// Returns `PATH` with the folders of `ip` and `nft`, which a user's may lack.
fn path() -> OsString {
    let mut path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    path.push(":/usr/sbin:/sbin");
    path
}

/// Proof that this process was started by [`enter`]. The host's firewall and mounts are never used.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sandbox(());

/// A node as the firewall knows it. It listens for TCP and QUIC on the same port.
#[derive(Clone, Copy)]
pub(crate) struct Endpoint {
    pub(crate) port: u16,
    pub(crate) pid: Option<u32>,
}

impl Sandbox {
    pub(crate) fn find() -> Option<Self> {
        (process::id() == 1 && tool("nft", &["list table inet chaos"]).is_ok()).then_some(Self(()))
    }

    /// Goes on in the same folder, but at a path that every user can reach.
    pub(crate) fn enter_public_folder(self) -> Result<()> {
        let folder = format!("{PUBLIC}/seed");
        fs::create_dir(&folder)?;
        tool("chmod", &["755", "."])?;
        tool("mount", &["--bind", ".", &folder])?;
        Ok(env::set_current_dir(folder)?)
    }

    /// Returns a path of a program that every user can reach.
    pub(crate) fn publish_program(self, program: &Path, name: &str) -> Result<PathBuf> {
        let path = format!("{PUBLIC}/{name}");
        fs::write(&path, "")?;
        tool("mount", &["--bind", &program.to_string_lossy(), &path])?;
        Ok(path.into())
    }

    /// Adds an address to a network with multicast, whose cable leads nowhere else.
    pub(crate) fn add_address(self, address: Ipv4Addr) -> Result<()> {
        let ip = |command: &str| tool("ip", &Vec::from_iter(command.split(' '))).map(drop);
        if ip("link show dev lan").is_err() {
            ip("link add name lan up type veth peer name cable")?;
            ip("link set dev cable up")?;
        }
        ip(&format!("address replace {address}/24 dev lan"))
    }

    pub(crate) fn mount_disk(self, folder: &str) -> Result<()> {
        tool("mount", &["-t", "tmpfs", "-o", DISK, "tmpfs", folder]).map(drop)
    }

    /// Shrinks a disk to what is on it. That fails if a write comes in between.
    pub(crate) fn fill_disk(self, folder: &str) -> Result<()> {
        self.leave_free(folder, 0)
    }

    pub(crate) fn leave_free(self, folder: &str, mebibytes: u64) -> Result<()> {
        let used = tool("df", &["-k", "--output=used", folder])?;
        let used: u64 = used.lines().last().unwrap_or_default().trim().parse()?;
        // A size of 0 would mean no limit.
        self.remount(folder, &format!("size={}k", used.max(4) + 1024 * mebibytes))
    }

    pub(crate) fn free_disk(self, folder: &str) -> Result<()> {
        self.remount(folder, DISK)
    }

    fn remount(self, folder: &str, size: &str) -> Result<()> {
        let options = format!("remount,{size}");
        tool("mount", &["--options-mode=ignore", "-o", &options, folder]).map(drop)
    }

    /// Drops all packets between two sides. Clients still reach both.
    pub(crate) fn cut(self, one: &[Endpoint], other: &[Endpoint]) -> Result<()> {
        self.cut_links(&[one, other].concat(), &[(one, other), (other, one)])
    }

    /// Drops the packets from the first side of each link to its second. `all` lists every node.
    pub(crate) fn cut_links(
        self,
        all: &[Endpoint],
        links: &[(&[Endpoint], &[Endpoint])],
    ) -> Result<()> {
        // A node dials from the port that it listens on, or else from one that doesn't tell who it
        // is. No more connections of that kind are made, and those that exist are looked up.
        let listening = ports(all, "");
        self.swallow(&format!("tcp flags == syn tcp dport {listening} tcp sport != {listening}"))?;
        let tcp = tool("ss", &["-Htnp"])?;
        let udp = tool("ss", &["-Huanp"])?;
        self.swallow(&format!("udp dport {listening} udp sport != {}", ports(all, &udp)))?;
        for (protocol, sockets) in [("tcp", tcp), ("udp", udp)] {
            for (from, to) in links {
                let [from, to] = [from, to].map(|side| ports(side, &sockets));
                self.swallow(&format!("{protocol} sport {from} {protocol} dport {to}"))?;
            }
        }
        Ok(())
    }

    /// Limits the connections that were made to a port, in each direction, to so many kbit/s. They
    /// share a queue of half a second.
    pub(crate) fn narrow(self, port: u16, kilobits: u32) -> Result<()> {
        let tc = |command: &str| tool("tc", &Vec::from_iter(command.split(' ')));
        if !tc("qdisc show dev lo")?.contains("htb") {
            tool("ip", &["link", "set", "lo", "mtu", "1500", "gso_max_size", "1500"])?;
            tc("qdisc add dev lo root handle 1: htb")?;
        }
        for (end, number) in [("sport", 2 * port), ("dport", 2 * port + 1)] {
            let class = format!("1:{number:x}");
            tc(&format!("class replace dev lo parent 1: classid {class} htb rate {kilobits}kbit"))?;
            tc(&format!("qdisc replace dev lo parent {class} bfifo limit {}", kilobits * 125 / 2))?;
            let packets = format!("protocol ip u32 match ip {end} {port} 0xffff");
            tc(&format!("filter add dev lo parent 1: {packets} flowid {class}"))?;
        }
        Ok(())
    }

    /// Resets the TCP connections whose packets match an expression of nftables.
    pub(crate) fn refuse(self, packets: &str) -> Result<()> {
        let rule = format!("add rule inet chaos cuts {packets} reject with tcp reset");
        tool("nft", &[&rule]).map(drop)
    }

    /// Drops the packets that match an expression of nftables.
    pub(crate) fn swallow(self, packets: &str) -> Result<()> {
        tool("nft", &[&format!("add rule inet chaos cuts {packets} drop")]).map(drop)
    }

    /// Lets all packets pass again.
    pub(crate) fn reconnect(self) -> Result<()> {
        tool("nft", &["flush chain inet chaos cuts"]).map(drop)
    }
}

/// Lists the ports that nodes listen on, and those that they have in the output of `ss`.
fn ports(nodes: &[Endpoint], sockets: &str) -> String {
    let mut ports: Vec<String> = nodes.iter().map(|node| node.port.to_string()).collect();
    for pid in nodes.iter().filter_map(|node| node.pid) {
        let own = sockets.lines().filter(|line| line.contains(&format!(",pid={pid},")));
        let own = own.filter_map(|line| line.split_whitespace().nth(3)?.rsplit(':').next());
        ports.extend(own.map(str::to_owned));
    }
    format!("{{ {} }}", ports.join(", "))
}
