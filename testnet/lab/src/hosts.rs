//! Virtual hosts on one machine, connected by realistic networks.
//!
//! A [`World`] is an isolated Internet with public hosts and with sites behind NAT routers, such as
//! homes and offices. Tests can disconnect hosts, change addresses and drop packets. A world is
//! built from Linux namespaces. It is torn down, with all processes on its hosts, when it is
//! dropped or the program that created it is killed.
//!
//! Requires Linux, `unshare` and `nsenter` (util-linux), `ip` (iproute2), `nft` (nftables), and
//! permission to create namespaces. [`World::new`] fails if any of these is missing.
//!
//! | host or network | addresses |
//! |---|---|
//! | the n-th public host | 203.0.113.(9 + n), 2001:db8::(9 + n), or both |
//! | the n-th site's router | 203.0.113.(100 + n), and after the m-th move of a site 198.51.100.m |
//! | the n-th site's hosts | 192.168.n.2, 192.168.n.3 … |
//! | between two routers of a site | 100.64.n.0/24 |
//!
//! ```no_run
//! use aether_lab::hosts::{Nat, World};
//!
//! # fn main() -> std::io::Result<()> {
//! let mut world = World::new()?;
//! let (server, address) = world.public()?;
//! let home = world.home(Nat::PortKeeping)?;
//! let mut serving = server.command("python3").args(["-m", "http.server"]).spawn()?;
//! world.lose(&home, 10)?;
//! home.command("curl").arg(format!("http://{address}:8000/")).status()?;
//! serving.kill()
//! # }
//! ```

mod shell;

use std::{ffi::OsStr, fmt::Write as _, io, process::Command, time::Duration};

use self::shell::NamespaceShell;

/// A router's NAT behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nat {
    /// Preserves a host's port for all destinations, unless another host at the site uses it. The
    /// mapping can be advertised, so hole punching works. Typical of homes.
    PortKeeping,
    /// Maps each connection to its own port, so hole punching fails. Typical of offices and some
    /// carriers.
    Symmetric,
}

/// The IP versions of a public host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ip {
    /// IPv4 only.
    V4,
    /// IPv6 only.
    V6,
    /// Dual stack.
    Both,
}

/// A set of hosts and the networks between them.
#[derive(Debug)]
pub struct World {
    shell: NamespaceShell,
    public: u8,
    sites: u8,
    moves: u8,
}

/// A host of a [`World`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    name: String,
    /// The arguments with which `nsenter` joins the world.
    entrance: Vec<String>,
    /// The routers between the host and the Internet, nearest first.
    routers: Vec<String>,
    /// The script that restores addresses and routes, which are lost when the device goes down.
    settings: String,
}

/// Returns a script that connects a namespace to a bridge through a veth device.
fn attach_script(name: &str, device: &str, bridge: &str) -> String {
    format!(
        "ip link add {name}-{device} type veth peer name {device} netns {name}
         ip link set {name}-{device} master {bridge} up
         ip -n {name} link set {device} up\n"
    )
}

impl World {
    /// Creates an Internet without hosts.
    ///
    /// # Errors
    /// Fails if creating namespaces isn't permitted, or a required program is missing.
    pub fn new() -> io::Result<Self> {
        let mut shell = NamespaceShell::new()?;
        shell.run("ip link add internet type bridge && ip link set internet up")?;
        Ok(Self { shell, public: 0, sites: 0, moves: 0 })
    }

    /// Creates a host on a bridge.
    fn host(
        &mut self,
        name: String,
        bridge: &str,
        settings: String,
        routers: &[String],
    ) -> io::Result<Host> {
        let plugged = attach_script(&name, "eth0", bridge);
        self.shell.run(&format!(
            "ip netns add {name}\nip -n {name} link set lo up\n{plugged}{settings}"
        ))?;
        Ok(Host { name, entrance: self.shell.entrance(), routers: routers.to_vec(), settings })
    }

    /// Adds a public IPv4 host, and returns it with its address.
    ///
    /// # Errors
    /// Fails if the OS rejects the change.
    pub fn public(&mut self) -> io::Result<(Host, String)> {
        let (host, mut addresses) = self.public_by(Ip::V4)?;
        Ok((host, addresses.remove(0)))
    }

    /// Adds a public host, reachable from all hosts with the same IP version, and returns it with
    /// its addresses, IPv4 first.
    ///
    /// # Errors
    /// Fails if the OS rejects the change.
    pub fn public_by(&mut self, ip: Ip) -> io::Result<(Host, Vec<String>)> {
        let (name, n) = (format!("pub{}", self.public), 10 + self.public);
        self.public = next(self.public, 90)?;
        let v4 = (ip != Ip::V6).then(|| (format!("203.0.113.{n}"), 24, ""));
        let v6 = (ip != Ip::V4).then(|| (format!("2001:db8::{n}"), 64, " nodad"));
        let (mut settings, mut addresses) = (String::new(), Vec::new());
        for (address, length, how) in v4.into_iter().chain(v6) {
            let family = if address.contains(':') { "-6" } else { "-4" };
            let _ = writeln!(
                settings,
                "ip -n {name} addr replace {address}/{length} dev eth0{how}
                 ip {family} -n {name} route replace default dev eth0"
            );
            addresses.push(address);
        }
        Ok((self.host(name, "internet", settings, &[])?, addresses))
    }

    /// Adds a host behind its own router, which blocks unsolicited inbound traffic.
    ///
    /// # Errors
    /// Fails if the OS rejects the change.
    pub fn home(&mut self, nat: Nat) -> io::Result<Host> {
        Ok(self.site(&[nat], 1)?.remove(0))
    }

    /// Adds a LAN whose hosts reach each other directly and by multicast. Its uplink passes through
    /// `routers`, nearest first, each of which blocks unsolicited inbound traffic. Without routers
    /// the LAN is isolated.
    ///
    /// # Errors
    /// Fails if the OS rejects the change, or there are more than 250 hosts.
    pub fn site(&mut self, routers: &[Nat], hosts: u8) -> io::Result<Vec<Host>> {
        if hosts > 250 {
            return Err(io::Error::other("too many hosts: the limit is 250 hosts per site"));
        }
        self.sites = next(self.sites, 100)?;
        let n = self.sites;
        let bridge = |k: usize| match k {
            _ if k > 0 && k == routers.len() => "internet".to_owned(),
            _ => format!("site{n}-{k}"),
        };
        let network = |k: usize| match k {
            0 => format!("192.168.{n}"),
            _ => format!("100.{}.{n}", 63 + k),
        };
        for k in 0..routers.len().max(1) {
            let bridge = bridge(k);
            self.shell
                .run(&format!("ip link add {bridge} type bridge; ip link set {bridge} up"))?;
        }
        let mut names = Vec::new();
        for (k, nat) in routers.iter().enumerate() {
            let (name, is_last) = (format!("nat{n}-{k}"), k + 1 == routers.len());
            let (wan, way) = match is_last {
                true => (format!("203.0.113.{}", 100 + n), "dev wan".to_owned()),
                false => (format!("{}.2", network(k + 1)), format!("via {}.1", network(k + 1))),
            };
            let [lan, out] =
                [("lan", k), ("wan", k + 1)].map(|(d, k)| attach_script(&name, d, &bridge(k)));
            self.shell.run(&format!(
                "ip netns add {name}\n{lan}{out}
                 ip -n {name} link set lo up
                 ip -n {name} addr add {inner}.1/24 dev lan
                 ip -n {name} addr add {wan}/24 dev wan
                 ip -n {name} route add default {way}
                 {rules}",
                inner = network(k),
                rules = nat_script(&name, *nat),
            ))?;
            names.push(name);
        }
        let hosts = (0..hosts).map(|host| {
            let (name, ip) = (format!("s{n}h{host}"), format!("192.168.{n}.{}", host + 2));
            let mut settings = format!("ip -n {name} addr replace {ip}/24 dev eth0\n");
            if !names.is_empty() {
                let _ = writeln!(settings, "ip -n {name} route replace default via 192.168.{n}.1");
            }
            self.host(name, &bridge(0), settings, &names)
        });
        hosts.collect()
    }

    /// Adds a host with only a private address, to which a public address is forwarded, as in most
    /// clouds. Returns the host and the public address.
    ///
    /// # Errors
    /// Fails if the OS rejects the change.
    pub fn cloud(&mut self) -> io::Result<(Host, String)> {
        let host = self.home(Nat::PortKeeping)?;
        let (router, n) = (&host.routers[0], self.sites);
        self.shell.run(&format!(
            "ip netns exec {router} nft 'flush chain ip site through
             add chain ip site inward {{ type nat hook prerouting priority -100; }}
             add rule ip site inward iifname wan dnat to 192.168.{n}.2'"
        ))?;
        Ok((host, format!("203.0.113.{}", 100 + n)))
    }

    /// Makes the host's router forward a UDP port to the host's port 4001, and returns the router's
    /// public address. Like most routers, it doesn't support hairpinning.
    ///
    /// # Errors
    /// Fails if the host is not behind exactly one router, or the OS rejects the change.
    pub fn forward(&mut self, host: &Host, port: u16) -> io::Result<String> {
        let ([router], Some((site, number))) = (&host.routers[..], host.position()) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        self.shell.run(&format!(
            "ip netns exec {router} nft 'insert rule ip site through ct status dnat accept
             add chain ip site inward {{ type nat hook prerouting priority -100; }}
             add rule ip site inward iifname wan udp dport {port} dnat to 192.168.{site}.{}:4001'",
            number + 2
        ))?;
        Ok(format!("203.0.113.{}", 100 + site))
    }

    /// Moves public hosts to a separate region, which adds `delay` in each direction between them
    /// and all other hosts. Needs Python 3 and `/dev/net/tun`.
    ///
    /// # Errors
    /// Fails if there is no host, or the OS rejects the change.
    pub fn region(&mut self, hosts: &[&Host], delay: Duration) -> io::Result<()> {
        let name = &hosts.first().ok_or(io::ErrorKind::InvalidInput)?.name;
        let (program, millis) = (include_str!("hosts/delay.py"), delay.as_millis());
        let mut script = format!(
            "python3 - {name}-in {name}-out {millis} <<'PROGRAM'\n{program}PROGRAM
             ip link add {name}-region type bridge; ip link set {name}-region up
             ip link set {name}-in master {name}-region up
             ip link set {name}-out master internet up\n"
        );
        for host in hosts {
            let _ = writeln!(script, "ip link set {}-eth0 master {name}-region", host.name);
        }
        self.shell.run(&script)
    }

    /// Disconnects a host from its network.
    ///
    /// # Errors
    /// Fails if the OS rejects the change.
    pub fn cut(&mut self, host: &Host) -> io::Result<()> {
        self.shell.run(&format!("ip -n {} link set eth0 down", host.name))
    }

    /// Reconnects a host to its network.
    ///
    /// # Errors
    /// Fails if the OS rejects the change.
    pub fn heal(&mut self, host: &Host) -> io::Result<()> {
        self.shell.run(&format!("ip -n {} link set eth0 up\n{}", host.name, host.settings))
    }

    /// Gives a host's site a new public address, as ISPs do overnight.
    ///
    /// # Errors
    /// Fails if the host is not behind a router, or the OS rejects the change.
    pub fn move_home(&mut self, host: &Host) -> io::Result<()> {
        let router = host.routers.last().ok_or(io::ErrorKind::InvalidInput)?;
        self.moves = next(self.moves, 254)?;
        self.shell.run(&format!(
            "ip -n {router} addr flush dev wan
             ip -n {router} addr add 198.51.100.{}/24 dev wan
             ip -n {router} route replace default dev wan",
            self.moves
        ))
    }

    /// Makes the router of a host's site block all outbound traffic except TCP to `port`.
    ///
    /// # Errors
    /// Fails if the host is not behind a router, or the OS rejects the change.
    pub fn let_out_only(&mut self, host: &Host, port: u16) -> io::Result<()> {
        let router = host.routers.first().ok_or(io::ErrorKind::InvalidInput)?;
        self.shell.run(&format!(
            "for what in 'meta l4proto != tcp' 'tcp dport != {port}'; do
                 ip netns exec {router} nft add rule ip site through iifname lan $what drop
             done"
        ))
    }

    /// Starts dropping `percent` percent of the packets to and from a host.
    ///
    /// # Errors
    /// Fails if the OS rejects the change.
    pub fn lose(&mut self, host: &Host, percent: u8) -> io::Result<()> {
        let name = &host.name;
        let lose = format!("numgen random mod 100 < {percent} drop");
        self.shell.run(&format!(
            "nft -f - <<'RULES'
             table bridge {name} {{
                 chain through {{
                     type filter hook forward priority 0
                 }}
             }}
             flush chain bridge {name} through
             add rule bridge {name} through iifname {name}-eth0 {lose}
             add rule bridge {name} through oifname {name}-eth0 {lose}
             \nRULES",
        ))
    }
}

/// Increments `count`, or fails if it has reached `most`.
fn next(count: u8, most: u8) -> io::Result<u8> {
    if count == most {
        return Err(io::Error::other(format!("too many networks or hosts: the limit is {most}")));
    }
    Ok(count + 1)
}

/// Returns a script that turns a namespace with the devices `lan` and `wan` into a NAT router.
fn nat_script(name: &str, nat: Nat) -> String {
    let masquerade = match nat {
        Nat::PortKeeping => "masquerade",
        Nat::Symmetric => "masquerade fully-random",
    };
    format!(
        "ip netns exec {name} sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
         ip netns exec {name} nft -f - <<'RULES'
         table ip site {{
             chain out {{
                 type nat hook postrouting priority 100
                 oifname wan {masquerade}
             }}
             chain through {{
                 type filter hook forward priority 0
                 iifname wan ct state new drop
             }}
             chain to {{
                 type filter hook input priority 0
                 iifname wan ct state new drop
             }}
         }}\nRULES"
    )
}

impl Host {
    /// Returns the index of the host's site and the host's index in it, or `None` for a public
    /// host.
    fn position(&self) -> Option<(u8, u8)> {
        let (site, index) = self.name.strip_prefix('s')?.split_once('h')?;
        Some((site.parse().ok()?, index.parse().ok()?))
    }

    /// Returns a command that runs `program` on this host.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(&self.entrance);
        command.args(["ip", "netns", "exec", &self.name]).arg(program);
        command
    }
}
