//! The table of configuration keys, used for help, suggestions and the default file.

use std::fmt::Write as _;

/// A configuration key.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The full name, `section.key`.
    pub name: &'static str,
    /// The help text.
    pub help: &'static str,
    /// A value in file syntax: the default, or an example if the default varies.
    pub example: &'static str,
}

const fn key(name: &'static str, help: &'static str, example: &'static str) -> Key {
    Key { name, help, example }
}

/// Every key, in the order of the file.
pub const KEYS: &[Key] = &[
    key(
        "data",
        "Folder for the key and state. Default: $XDG_DATA_HOME/aether or ~/.local/share/aether.",
        "\"/var/lib/aether\"",
    ),
    key(
        "preset",
        "The network environment: local (one machine), lan, internet, or closed (internet, for \
         closed meshes only).",
        "\"lan\"",
    ),
    key(
        "mesh",
        "The mesh's name. Nodes with the same name connect. Optional for a closed mesh.",
        "\"aether\"",
    ),
    key(
        "network.listen",
        "Addresses to listen on. Default: the preset's. [] only dials.",
        "[\"/ip4/0.0.0.0/udp/4001/quic-v1\", \"/ip4/0.0.0.0/tcp/4001\"]",
    ),
    key(
        "network.external",
        "This node's public addresses, if it can't discover them itself.",
        "[\"/ip4/203.0.113.5/udp/4001/quic-v1\"]",
    ),
    key(
        "network.seeds",
        "Bootstrap nodes, preferably with peer ids. /dnsaddr/NAME adds all nodes under NAME.",
        "[\"/ip4/192.0.2.1/udp/4001/quic-v1\"]",
    ),
    key(
        "network.dns",
        "DNS names to query for nodes: _dnsaddr TXT and _aether._udp/_tcp SRV records.",
        "[\"mesh.example.org\"]",
    ),
    key("network.dns_server", "The DNS server to use. Default: the system's.", "\"192.0.2.53:53\""),
    key("network.mdns", "Discover nodes on the local network. Default: the preset's.", "true"),
    key(
        "network.rendezvous",
        "Rendezvous nodes to register with and query, with peer ids.",
        "[\"/ip4/192.0.2.2/tcp/4001/p2p/12D3KooW...\"]",
    ),
    key(
        "network.relays",
        "Relays through which others can reach this node, with peer ids.",
        "[\"/ip4/192.0.2.3/tcp/4001/p2p/12D3KooW...\"]",
    ),
    key("network.target_peers", "Target number of peers. Default: the preset's.", "16"),
    key("network.max_connections", "Maximum number of connections in total.", "256"),
    key(
        "network.max_memory",
        "Memory above which no connection is accepted, such as 512MiB. Default: no limit.",
        "536870912",
    ),
    key("roles.relay", "Relay connections for nodes that can't be reached.", "false"),
    key("roles.rendezvous", "Act as a rendezvous point for other nodes.", "false"),
    key(
        "roles.relay_when_public",
        "Relay automatically if the preset is internet or closed and this node is directly \
         reachable: up to 1,024 connections, each limited to an hour and 1 GiB.",
        "true",
    ),
    key(
        "access.invite",
        "The secret from `aether mesh invite` or `aether mesh admit` that admits this node to a \
         closed mesh. Required until it is a member.",
        "\"aether_invite1_...\"",
    ),
    key(
        "access.admin",
        "The folder created by `aether mesh new`. The node then holds the admin key and renews \
         memberships.",
        "\"/var/lib/aether/admin\"",
    ),
    key(
        "access.clock_skew",
        "Maximum clock skew in a closed mesh. Use the same value on all nodes, and lower it only \
         if all clocks are synchronized.",
        "\"5m\"",
    ),
    key(
        "blobs.quota",
        "Disk quota for blobs, such as 10GiB. Unpinned blobs are evicted above it, or while the \
         disk has less than 128 MiB free. Default: no limit.",
        "10737418240",
    ),
    key("blobs.eviction", "Eviction policy: s3fifo or lru.", "\"s3fifo\""),
    key(
        "groups.archive",
        "Retain all blocks of groups and ledgers. Otherwise old blocks not needed for state sync \
         are pruned, and this node can't show them or prove their contents.",
        "true",
    ),
    key(
        "kv.etcd",
        "Addresses on which to serve etcd's API: ADDRESS for the store named default, or \
         STORE=ADDRESS. Default: none.",
        "[\"127.0.0.1:2379\"]",
    ),
    key(
        "kv.certificate",
        "PEM file with the certificate chain for serving that API over TLS.",
        "\"/etc/aether/etcd.pem\"",
    ),
    key("kv.key", "PEM file with that certificate's key.", "\"/etc/aether/etcd.key\""),
    key(
        "kv.client_ca",
        "PEM file with the authorities whose certificates etcd's clients must present.",
        "\"/etc/aether/clients.pem\"",
    ),
    key(
        "kv.trust_network",
        "Let other machines use that API without a client certificate. They can then change \
         everything in the store.",
        "false",
    ),
    key(
        "nats.listen",
        "Address on which to serve clients of NATS. Default: none.",
        "\"127.0.0.1:4222\"",
    ),
    key(
        "nats.advertise",
        "HOST:PORT of this door. Clients are told of all doors that have one. Default: none.",
        "\"10.0.0.5:4222\"",
    ),
    key(
        "nats.credentials",
        "What those clients must present: TOKEN, or USER:PASSWORD. Default: nothing.",
        "\"shop:long-and-random\"",
    ),
    key(
        "nats.certificate",
        "PEM file with the certificate chain for serving them over TLS.",
        "\"/etc/aether/nats.pem\"",
    ),
    key("nats.key", "PEM file with that certificate's key.", "\"/etc/aether/nats.key\""),
    key(
        "nats.trust_network",
        "Let other machines connect without credentials. They can then read all messages.",
        "false",
    ),
    key(
        "queue.faktory",
        "Address on which to serve clients of Faktory. Default: none.",
        "\"127.0.0.1:7419\"",
    ),
    key(
        "queue.faktory_password",
        "What those clients must know. Default: nothing.",
        "\"long-and-random\"",
    ),
    key(
        "queue.beanstalkd",
        "Address on which to serve clients of beanstalkd. Default: none.",
        "\"127.0.0.1:11300\"",
    ),
    key(
        "queue.trust_network",
        "Let other machines use these doors without a password. They can then delete all tasks.",
        "false",
    ),
    key(
        "queue.gateway",
        "Let every writer of the mesh push tasks and work on them, without joining the broker.",
        "false",
    ),
    key(
        "cdn.listen",
        "Address on which to serve a cached site publicly, by HTTP/1.1 and HTTP/2. Default: none.",
        "\"0.0.0.0:8080\"",
    ),
    key(
        "cdn.site",
        "The site to serve: a ticket from `aether cdn status` or `aether cdn partner add` on \
         another edge, or its local name. Default: site, which is created if missing.",
        "\"space-...\"",
    ),
    key(
        "cdn.origin",
        "The site's origin server, or several with the same content. It applies to all edges \
         when it changes, or if the site has no source yet.",
        "[\"https://example.org\"]",
    ),
    key(
        "cdn.health",
        "Path to probe on the origin servers every few seconds; unhealthy ones are skipped. \
         Default: servers that fail a request are skipped for a while.",
        "\"/health\"",
    ),
    key(
        "cdn.hosts",
        "Additional sites by host name, as HOST=SITE, where SITE is an origin's URL, a ticket, \
         or the name of a local space (`aether space create`).",
        "[\"blog.example.org=http://127.0.0.1:2368\"]",
    ),
    key(
        "cdn.rate",
        "Maximum requests per second per client; more are rejected. Default: no limit.",
        "100",
    ),
    key("cdn.connections", "Maximum open connections per client. Default: no limit.", "100"),
    key(
        "cdn.origin_host",
        "The Host that origin servers see: client, origin (their own), or auto: their own if it \
         is a public name, else the client's.",
        "\"auto\"",
    ),
    key(
        "cdn.trusted_proxies",
        "Addresses or networks of proxies in front of this node, whose X-Forwarded-For, -Proto \
         and -Host are believed. Default: none.",
        "[\"10.0.0.0/8\"]",
    ),
    key("cdn.proxy_protocol", "Expect the PROXY protocol from the trusted proxies.", "false"),
    key("cdn.compress", "Compress text with Brotli, Zstandard or gzip.", "true"),
    key(
        "cdn.access_log",
        "File to append a line to for each request. It may be rotated at any time. Default: none.",
        "\"/var/log/aether/access.log\"",
    ),
    key("cdn.access_log_format", "That file's format: combined or json.", "\"combined\""),
    key(
        "cdn.domains",
        "Serve HTTPS with a certificate for each of these, ordered and renewed by ACME. This \
         accepts the authority's terms of service.",
        "[\"example.org\", \"www.example.org\"]",
    ),
    key(
        "cdn.acme_directory",
        "The ACME authority's directory URL. Default: Let's Encrypt.",
        "\"https://acme-v02.api.letsencrypt.org/directory\"",
    ),
    key("cdn.acme_email", "An address that the authority may write to.", "\"ops@example.org\""),
    key(
        "cdn.acme_ca",
        "PEM file with the roots of a private authority's server. Default: the system's roots.",
        "\"/etc/aether/acme-ca.pem\"",
    ),
    key(
        "cdn.redirect",
        "Address on which to redirect plain HTTP to HTTPS, and to answer ACME's HTTP-01. \
         Default: none, and ACME uses TLS-ALPN-01.",
        "\"0.0.0.0:80\"",
    ),
    key(
        "cdn.hsts",
        "How long browsers are to refuse plain HTTP for the site. Default: they aren't told.",
        "\"365d\"",
    ),
    key(
        "cdn.certificate",
        "PEM file with the certificate chain for serving the site over TLS. Reloaded within a \
         minute of a change.",
        "\"/etc/letsencrypt/live/example.org/fullchain.pem\"",
    ),
    key(
        "cdn.key",
        "PEM file with that certificate's key.",
        "\"/etc/letsencrypt/live/example.org/privkey.pem\"",
    ),
    key("cdn.memory", "Memory cache size for all sites together, such as 256MiB.", "268435456"),
    key("cdn.eviction", "Memory eviction policy: s3fifo or lru.", "\"s3fifo\""),
    key("cdn.disk", "Disk cache size for all sites together, such as 20GiB.", "1073741824"),
    key(
        "edge.addresses",
        "The public addresses of this edge. Without any it is in no DNS answer.",
        "[\"203.0.113.5\", \"2001:db8::5\"]",
    ),
    key(
        "edge.networks",
        "Networks whose clients are sent to this edge; the narrowest of all edges' counts.",
        "[\"198.51.100.0/24\"]",
    ),
    key("edge.place", "This edge's latitude and longitude, for edge.geoip.", "\"52.52,13.40\""),
    key(
        "edge.dns",
        "Address on which to answer DNS for the sites' names, by UDP and TCP. Default: none.",
        "\"203.0.113.5:53\"",
    ),
    key(
        "edge.dns_names",
        "Names to answer for, besides those in cdn.domains and cdn.hosts.",
        "[\"www.example.org\"]",
    ),
    key(
        "edge.dns_servers",
        "The name servers to which those names are delegated, for their NS records.",
        "[\"ns1.example.org\", \"ns2.example.org\"]",
    ),
    key("edge.dns_rate", "Maximum queries per second by UDP from one /24 or /56.", "200"),
    key(
        "edge.geoip",
        "File in MaxMind's format with the places of clients. Default: none.",
        "\"/var/lib/GeoIP/GeoLite2-City.mmdb\"",
    ),
    key(
        "edge.linger",
        "How long a stopping edge is not ready, but still takes clients. Default: 6s if it has \
         addresses, else 0s.",
        "\"6s\"",
    ),
    key("edge.drain_timeout", "How long requests then get to finish.", "\"20s\""),
    key(
        "api.listen",
        "The HTTP API's address; port 0 picks a free port. Non-loopback addresses require \
         api.auth = \"token\".",
        "\"127.0.0.1:7070\"",
    ),
    key(
        "api.hosts",
        "Host names accepted in API requests, besides localhost and IP addresses.",
        "[\"node1.example.org\"]",
    ),
    key(
        "api.auth",
        "API authentication: none, or token (requires a token from `aether api token` or an \
         invite to this node's closed mesh).",
        "\"none\"",
    ),
    key(
        "api.tls",
        "Serve the API over TLS, with a certificate that the node generates once for localhost, \
         its address and api.hosts.",
        "false",
    ),
    key(
        "api.certificate",
        "PEM file with a certificate chain to use instead. Reread every minute. Implies api.tls.",
        "\"/etc/aether/api.pem\"",
    ),
    key("api.key", "PEM file with that certificate's key.", "\"/etc/aether/api.key\""),
    key(
        "api.client_ca",
        "PEM file with CA certificates. Clients must present a certificate issued by one, and \
         also a token if api.auth requires it. Requires TLS.",
        "\"/etc/aether/clients.pem\"",
    ),
    key("log.format", "human or json.", "\"human\""),
    key(
        "log.filter",
        "The log level, with optional levels per module.",
        "\"warn,aether=info,libp2p_autonat=error\"",
    ),
];

/// Returns a configuration file with every key documented and commented out.
pub fn default_file() -> String {
    let mut text = String::from(
        "# Settings of an Aether node. Commented-out keys have their default or are unset.\n\
         # Variables such as AETHER_NETWORK__SEEDS and flags of `aether run` override this file.\n",
    );
    let mut section = "";
    for key in KEYS {
        let (of, name) = key.name.rsplit_once('.').unwrap_or(("", key.name));
        if of != section {
            section = of;
            writeln!(text, "\n[{section}]").expect("writing to memory does not fail");
        }
        writeln!(text, "\n# {}\n#{name} = {}", key.help, key.example)
            .expect("writing to memory does not fail");
    }
    text
}

/// Whether a name is a section of the file.
pub(super) fn is_section(name: &str) -> bool {
    KEYS.iter().any(|key| key.name.rsplit_once('.').is_some_and(|(section, _)| section == name))
}

/// Returns the most similar known key. Compares both the full name and its last component, so that
/// a key in the wrong section is found too.
pub(super) fn nearest(name: &str) -> &'static str {
    let last = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
    let similarity = |key: &Key| {
        strsim::normalized_damerau_levenshtein(name, key.name)
            + strsim::normalized_damerau_levenshtein(&last(name), &last(key.name))
    };
    let nearest = KEYS.iter().max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    nearest.expect("there are keys").name
}

/// Returns the environment variable that sets a key.
pub(super) fn variable(key: &str) -> String {
    format!("AETHER_{}", key.replace('.', "__").to_uppercase())
}
