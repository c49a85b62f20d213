//! Hosts on one machine, with the networks between them that people have.
//!
//! A [`World`] has an Internet of its own, which leads nowhere else: public hosts, and sites behind
//! routers that translate addresses: a home, an office. Cables can be pulled, addresses changed,
//! packets lost. It is made of Linux's namespaces, and all of it is gone when it is dropped, and
//! also if the program that made it is killed: what runs on its hosts dies with it.
//!
//! It needs Linux, `unshare` and `nsenter` (util-linux), `ip` (iproute2), `nft` (nftables), and to
//! be allowed to make namespaces: [`World::new`] says so if one is missing.
//!
//! | who | has |
//! |---|---|
//! | the n-th public host | 203.0.113.(9 + n), 2001:db8::(9 + n), or both |
//! | the n-th site's router | 203.0.113.(100 + n), and after the m-th move of a site 198.51.100.m |
//! | the hosts there | 192.168.n.2, 192.168.n.3 … |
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

mod keeper;

use std::{ffi::OsStr, fmt::Write as _, io, process::Command};

use self::keeper::Keeper;

/// How a router translates addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nat {
    /// A host keeps its port, whomever it talks to, if no other host there has it: others can be
    /// told where it is, and both ends get through by sending at once. Most homes.
    PortKeeping,
    /// Each connection has a port of its own: nobody gets through. Offices, and some carriers.
    Symmetric,
}

/// By what a public host is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ip {
    /// IPv4 alone.
    V4,
    /// IPv6 alone.
    V6,
    /// Either.
    Both,
}

/// Hosts and what is between them.
#[derive(Debug)]
pub struct World {
    keeper: Keeper,
    public: u8,
    sites: u8,
    moves: u8,
}

/// A host of a [`World`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    name: String,
    /// The shell that holds the namespaces.
    keeper: u32,
    /// Those between it and the Internet, the nearest first.
    routers: Vec<String>,
    /// What its device has to be told whenever it goes up: addresses and routes go with it.
    settings: String,
}

/// A namespace with a device whose cable leads to a bridge.
fn plugged(name: &str, device: &str, bridge: &str) -> String {
    format!(
        "ip link add {name}-{device} type veth peer name {device} netns {name}
         ip link set {name}-{device} master {bridge} up
         ip -n {name} link set {device} up\n"
    )
}

impl World {
    /// An Internet without hosts.
    ///
    /// # Errors
    /// This machine doesn't let the program make namespaces, or lacks one of the programs.
    pub fn new() -> io::Result<Self> {
        let mut keeper = Keeper::new()?;
        keeper.run("ip link add internet type bridge && ip link set internet up")?;
        Ok(Self { keeper, public: 0, sites: 0, moves: 0 })
    }

    /// Makes a host on a bridge.
    fn host(
        &mut self,
        name: String,
        bridge: &str,
        settings: String,
        routers: &[String],
    ) -> io::Result<Host> {
        let plugged = plugged(&name, "eth0", bridge);
        self.keeper.run(&format!(
            "ip netns add {name}\nip -n {name} link set lo up\n{plugged}{settings}"
        ))?;
        Ok(Host { name, keeper: self.keeper.pid, routers: routers.to_vec(), settings })
    }

    /// One more host that everybody reaches by IPv4, and its address.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn public(&mut self) -> io::Result<(Host, String)> {
        let (host, mut addresses) = self.public_by(Ip::V4)?;
        Ok((host, addresses.remove(0)))
    }

    /// One more host that everybody reaches who has the same kind of address, and its addresses,
    /// IPv4 first.
    ///
    /// # Errors
    /// The system refuses it.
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

    /// One more host behind a router of its own, which lets nobody in unasked.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn home(&mut self, nat: Nat) -> io::Result<Host> {
        Ok(self.site(&[nat], 1)?.remove(0))
    }

    /// One more local network with so many hosts, which reach each other directly and by multicast.
    /// Its way out leads through these routers, the nearest first, none of which lets anybody in
    /// unasked. Without routers there is no way out.
    ///
    /// # Errors
    /// The system refuses it, or there are more than 250 hosts.
    pub fn site(&mut self, routers: &[Nat], hosts: u8) -> io::Result<Vec<Host>> {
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
            self.keeper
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
                [("lan", k), ("wan", k + 1)].map(|(d, k)| plugged(&name, d, &bridge(k)));
            self.keeper.run(&format!(
                "ip netns add {name}\n{lan}{out}
                 ip -n {name} link set lo up
                 ip -n {name} addr add {inner}.1/24 dev lan
                 ip -n {name} addr add {wan}/24 dev wan
                 ip -n {name} route add default {way}
                 {rules}",
                inner = network(k),
                rules = translate(&name, *nat),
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

    /// One more host that has a private address alone, to which a public one is forwarded, as in
    /// most clouds; and that public address.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn cloud(&mut self) -> io::Result<(Host, String)> {
        let host = self.home(Nat::PortKeeping)?;
        let (router, n) = (&host.routers[0], self.sites);
        self.keeper.run(&format!(
            "ip netns exec {router} nft 'flush chain ip site through
             add chain ip site inward {{ type nat hook prerouting priority -100; }}
             add rule ip site inward iifname wan dnat to 192.168.{n}.2'"
        ))?;
        Ok((host, format!("203.0.113.{}", 100 + n)))
    }

    /// Pulls a host's cable.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn cut(&mut self, host: &Host) -> io::Result<()> {
        self.keeper.run(&format!("ip -n {} link set eth0 down", host.name))
    }

    /// Puts it in again.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn heal(&mut self, host: &Host) -> io::Result<()> {
        self.keeper.run(&format!("ip -n {} link set eth0 up\n{}", host.name, host.settings))
    }

    /// Gives a host's site another public address, as providers do at night.
    ///
    /// # Errors
    /// It is at no site with a way out, or the system refuses it.
    pub fn move_home(&mut self, host: &Host) -> io::Result<()> {
        let router = host.routers.last().ok_or(io::ErrorKind::InvalidInput)?;
        self.moves = next(self.moves, 254)?;
        self.keeper.run(&format!(
            "ip -n {router} addr flush dev wan
             ip -n {router} addr add 198.51.100.{}/24 dev wan
             ip -n {router} route replace default dev wan",
            self.moves
        ))
    }

    /// From now on the router of a host's site lets nothing out but TCP to this port.
    ///
    /// # Errors
    /// It is at no site with a way out, or the system refuses it.
    pub fn let_out_only(&mut self, host: &Host, port: u16) -> io::Result<()> {
        let router = host.routers.first().ok_or(io::ErrorKind::InvalidInput)?;
        self.keeper.run(&format!(
            "for what in 'meta l4proto != tcp' 'tcp dport != {port}'; do
                 ip netns exec {router} nft add rule ip site through iifname lan $what drop
             done"
        ))
    }

    /// From now on so many of a hundred packets to and from a host are lost.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn lose(&mut self, host: &Host, percent: u8) -> io::Result<()> {
        let name = &host.name;
        let lose = format!("numgen random mod 100 < {percent} drop");
        self.keeper.run(&format!(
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

/// One more of at most so many.
fn next(count: u8, most: u8) -> io::Result<u8> {
    if count == most {
        return Err(io::Error::other(format!("a world has {most} of these at most")));
    }
    Ok(count + 1)
}

/// Makes a router of a namespace that has the devices `lan` and `wan`.
fn translate(name: &str, nat: Nat) -> String {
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
    /// A command that runs there.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--all", "--target", &self.keeper.to_string()]);
        command.args(["ip", "netns", "exec", &self.name]).arg(program);
        command
    }
}
