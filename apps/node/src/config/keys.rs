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
        "Addresses to listen on. Default: the preset's. With [], the node only makes outbound \
         connections.",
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
        "Memory usage above which new connections are rejected, such as 512MiB. Default: no limit.",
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
        "Listen addresses of the etcd-compatible API: ADDRESS for the store named default, or \
         STORE=ADDRESS. Default: none.",
        "[\"127.0.0.1:2379\"]",
    ),
    key(
        "kv.certificate",
        "PEM file with the certificate chain for serving the etcd-compatible API over TLS.",
        "\"/etc/aether/etcd.pem\"",
    ),
    key("kv.key", "PEM file with the certificate's private key.", "\"/etc/aether/etcd.key\""),
    key(
        "kv.client_ca",
        "PEM file with CA certificates. etcd clients must present a certificate issued by one.",
        "\"/etc/aether/clients.pem\"",
    ),
    key(
        "kv.trust_network",
        "Let other machines use the etcd-compatible API without a client certificate. They can \
         then change everything in the store.",
        "false",
    ),
    key("nats.listen", "Address of the NATS listener. Default: none.", "\"127.0.0.1:4222\""),
    key(
        "nats.advertise",
        "Public HOST:PORT of this NATS listener. Clients receive the advertised addresses of all \
         nodes. Default: none.",
        "\"10.0.0.5:4222\"",
    ),
    key(
        "nats.credentials",
        "Credentials that NATS clients must present: TOKEN or USER:PASSWORD. Default: none.",
        "\"shop:long-and-random\"",
    ),
    key(
        "nats.certificate",
        "PEM file with the certificate chain for serving NATS over TLS.",
        "\"/etc/aether/nats.pem\"",
    ),
    key("nats.key", "PEM file with the certificate's private key.", "\"/etc/aether/nats.key\""),
    key(
        "nats.trust_network",
        "Let other machines connect without credentials. They can then read all messages.",
        "false",
    ),
    key("queue.faktory", "Address of the Faktory listener. Default: none.", "\"127.0.0.1:7419\""),
    key(
        "queue.faktory_password",
        "Password that Faktory clients must present. Default: none.",
        "\"long-and-random\"",
    ),
    key(
        "queue.beanstalkd",
        "Address of the beanstalkd listener. Default: none.",
        "\"127.0.0.1:11300\"",
    ),
    key(
        "queue.trust_network",
        "Let other machines use the Faktory and beanstalkd listeners without a password. They can \
         then delete all tasks.",
        "false",
    ),
    key(
        "queue.gateway",
        "Let any mesh node with write access push and process tasks without joining the broker.",
        "false",
    ),
    key(
        "cdn.listen",
        "Address on which to serve a cached site publicly, over HTTP/1.1 and HTTP/2. Default: \
         none.",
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
        "The site's origin server, or several with the same content. Applied to all edges when \
         this setting changes, or if the site has no source yet.",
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
        "Host header sent to origin servers: client (the client's), origin (the server's own \
         name), or auto (origin if that name is public, otherwise client).",
        "\"auto\"",
    ),
    key(
        "cdn.trusted_proxies",
        "Addresses or networks of proxies in front of this node, whose X-Forwarded-For, -Proto \
         and -Host headers are trusted. Default: none.",
        "[\"10.0.0.0/8\"]",
    ),
    key("cdn.proxy_protocol", "Expect the PROXY protocol from the trusted proxies.", "false"),
    key("cdn.compress", "Compress text with Brotli, Zstandard or gzip.", "true"),
    key(
        "cdn.access_log",
        "File to append a line to for each request. It may be rotated at any time. Default: none.",
        "\"/var/log/aether/access.log\"",
    ),
    key("cdn.access_log_format", "Access log format: combined or json.", "\"combined\""),
    key(
        "cdn.domains",
        "Domains to serve over HTTPS, with certificates issued and renewed through ACME. Setting \
         this accepts the certificate authority's terms of service.",
        "[\"example.org\", \"www.example.org\"]",
    ),
    key(
        "cdn.acme_directory",
        "The ACME authority's directory URL. Default: Let's Encrypt.",
        "\"https://acme-v02.api.letsencrypt.org/directory\"",
    ),
    key("cdn.acme_email", "Contact email address for the ACME account.", "\"ops@example.org\""),
    key(
        "cdn.acme_ca",
        "PEM file with root certificates for a private ACME server. Default: the system's roots.",
        "\"/etc/aether/acme-ca.pem\"",
    ),
    key(
        "cdn.redirect",
        "Address on which to redirect plain HTTP to HTTPS, and to answer ACME HTTP-01 challenges. \
         Default: none, and ACME uses TLS-ALPN-01.",
        "\"0.0.0.0:80\"",
    ),
    key(
        "cdn.hsts",
        "HSTS max-age: how long browsers refuse plain HTTP for the site. Default: no HSTS header.",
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
        "PEM file with the certificate's private key.",
        "\"/etc/letsencrypt/live/example.org/privkey.pem\"",
    ),
    key("cdn.memory", "Memory cache size for all sites together, such as 256MiB.", "268435456"),
    key("cdn.eviction", "Memory eviction policy: s3fifo or lru.", "\"s3fifo\""),
    key("cdn.disk", "Disk cache size for all sites together, such as 20GiB.", "1073741824"),
    key(
        "edge.addresses",
        "This edge's public IP addresses. If empty, the edge is left out of DNS answers.",
        "[\"203.0.113.5\", \"2001:db8::5\"]",
    ),
    key(
        "edge.networks",
        "Client networks that DNS routes to this edge. The most specific match among all edges \
         wins.",
        "[\"198.51.100.0/24\"]",
    ),
    key("edge.place", "This edge's latitude and longitude, for edge.geoip.", "\"52.52,13.40\""),
    key(
        "edge.dns",
        "Address on which to serve DNS for the sites' names, over UDP and TCP. Default: none.",
        "\"203.0.113.5:53\"",
    ),
    key(
        "edge.dns_names",
        "Names to serve DNS for, in addition to those in cdn.domains and cdn.hosts.",
        "[\"www.example.org\"]",
    ),
    key(
        "edge.dns_servers",
        "The name servers that these names are delegated to, returned in NS records.",
        "[\"ns1.example.org\", \"ns2.example.org\"]",
    ),
    key(
        "edge.dns_rate",
        "Maximum UDP queries per second from one /24 (IPv4) or /56 (IPv6).",
        "200",
    ),
    key(
        "edge.geoip",
        "GeoIP database in MaxMind format, used to locate clients. Default: none.",
        "\"/var/lib/GeoIP/GeoLite2-City.mmdb\"",
    ),
    key(
        "edge.linger",
        "How long an edge that is shutting down reports not ready but still accepts connections. \
         Default: 6s if edge.addresses is set, otherwise 0s.",
        "\"6s\"",
    ),
    key(
        "edge.drain_timeout",
        "How long in-flight requests may take to finish after edge.linger.",
        "\"20s\"",
    ),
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
    key("api.key", "PEM file with the certificate's private key.", "\"/etc/aether/api.key\""),
    key(
        "api.client_ca",
        "PEM file with CA certificates. Clients must present a certificate issued by one, and \
         also a token if api.auth requires it. Requires TLS.",
        "\"/etc/aether/clients.pem\"",
    ),
    key("log.format", "Log format: human or json.", "\"human\""),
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
            writeln!(text, "\n[{section}]").expect("writing to a String never fails");
        }
        writeln!(text, "\n# {}\n#{name} = {}", key.help, key.example)
            .expect("writing to a String never fails");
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
    nearest.expect("KEYS is not empty").name
}

/// Returns the environment variable that sets a key.
pub(super) fn variable(key: &str) -> String {
    format!("AETHER_{}", key.replace('.', "__").to_uppercase())
}
