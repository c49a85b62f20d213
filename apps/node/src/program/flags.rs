//! The flags of `aether run` that belong to no feature. Each sets the key named in its help.

use aether_node_frame::settings::Flags;
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct NodeFlags {
    /// Network environment: local, lan, internet or closed (preset)
    #[arg(long)]
    preset: Option<String>,
    /// Name of an open mesh, which anybody can join, instead of your private one (mesh)
    #[arg(long, value_name = "NAME")]
    mesh: Option<String>,
    /// This node's name in its cluster (cluster.node)
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Join a closed mesh with this invite or membership (access.invite)
    #[arg(long, value_name = "TOKEN")]
    invite: Option<String>,
    /// Folder with an admin key, used to renew the members of a closed mesh (access.admin)
    #[arg(long, value_name = "FOLDER")]
    admin: Option<String>,
    /// Addresses to listen on (network.listen)
    #[arg(long, value_name = "ADDR", num_args = 1..)]
    listen: Vec<String>,
    /// Nodes to bootstrap from (network.seeds)
    #[arg(long, value_name = "ADDR", num_args = 1..)]
    seed: Vec<String>,
    /// Relay connections for nodes that are not directly reachable (roles.relay)
    #[arg(long)]
    relay: bool,
    /// Act as a rendezvous point, where nodes discover each other (roles.rendezvous)
    #[arg(long)]
    rendezvous: bool,
}

impl NodeFlags {
    pub(super) fn flags(&self) -> Flags {
        Flags::default()
            .text("--preset", "preset", &self.preset)
            .text("--mesh", "mesh", &self.mesh)
            .text("--name", "cluster.node", &self.name)
            .text("--invite", "access.invite", &self.invite)
            .text("--admin", "access.admin", &self.admin)
            .list("--listen", "network.listen", &self.listen)
            .list("--seed", "network.seeds", &self.seed)
            .switch("--relay", "roles.relay", self.relay)
            .switch("--rendezvous", "roles.rendezvous", self.rendezvous)
    }
}

#[derive(Debug, Args)]
pub(super) struct ApiFlags {
    /// Address that the HTTP API listens on; port 0 picks a free port (api.listen)
    #[arg(long, value_name = "ADDR")]
    api: Option<String>,
    /// Who needs an API token: account (other accounts), token (everyone) or none (api.auth)
    #[arg(long, value_name = "WHO")]
    api_auth: Option<String>,
    /// Serve the API over TLS, with a self-signed certificate (api.tls)
    #[arg(long)]
    api_tls: bool,
    /// PEM file of a certificate to use instead of the self-signed one (api.certificate)
    #[arg(long, value_name = "FILE")]
    api_certificate: Option<String>,
    /// PEM file of the certificate's key (api.key)
    #[arg(long, value_name = "FILE")]
    api_key: Option<String>,
    /// Require client certificates, signed by a CA in this PEM file (api.client_ca)
    #[arg(long, value_name = "FILE")]
    api_client_ca: Option<String>,
}

impl ApiFlags {
    pub(super) fn flags(&self) -> Flags {
        Flags::default()
            .text("--api", "api.listen", &self.api)
            .text("--api-auth", "api.auth", &self.api_auth)
            .switch("--api-tls", "api.tls", self.api_tls)
            .text("--api-certificate", "api.certificate", &self.api_certificate)
            .text("--api-key", "api.key", &self.api_key)
            .text("--api-client-ca", "api.client_ca", &self.api_client_ca)
    }
}

#[derive(Debug, Args)]
pub(super) struct LogFlags {
    /// Log filter, such as info,aether_mesh=debug (log.filter)
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Log format: human or json (log.format)
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
}

impl LogFlags {
    pub(super) fn flags(&self) -> Flags {
        let flags = Flags::default().text("--log", "log.filter", &self.log);
        flags.text("--log-format", "log.format", &self.log_format)
    }
}
