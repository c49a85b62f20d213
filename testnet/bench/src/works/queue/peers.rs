//! Starts the third-party servers on the loopback interface.

use std::{fs, net::TcpListener, path::Path, process::Stdio};

use anyhow::Context as _;
use tokio::{
    net::TcpStream,
    process::{Child, Command},
};

use super::trial::MEMBERS;
use crate::subjects::until;

/// Servers, which are killed on drop.
#[derive(Default)]
pub(super) struct Servers {
    /// The ports on which the servers accept clients.
    pub(super) ports: Vec<u16>,
    children: Vec<Child>,
}

fn free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    let free =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    free.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

fn program(variable: &str, usual: &str) -> Command {
    Command::new(std::env::var_os(variable).unwrap_or_else(|| usual.into()))
}

impl Servers {
    /// Starts a server, and waits until it listens.
    async fn start(&mut self, command: &mut Command, port: u16) -> anyhow::Result<()> {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        let name = command.as_std().get_program().display().to_string();
        self.children.push(command.spawn().with_context(|| format!("{name} not found"))?);
        self.ports.push(port);
        until(&name, async || Ok(TcpStream::connect(("127.0.0.1", port)).await.is_ok())).await
    }
}

pub(super) async fn nats_server(folder: &Path) -> anyhow::Result<Servers> {
    let (ports, mut servers) = (free_ports(2 * MEMBERS)?, Servers::default());
    let routes: Vec<_> =
        ports[MEMBERS..].iter().map(|it| format!("nats://127.0.0.1:{it}")).collect();
    for index in 0..MEMBERS {
        let (data, file) = (folder.join(index.to_string()), folder.join(format!("{index}.conf")));
        let (client, route) = (ports[index], ports[MEMBERS + index]);
        let config = format!(
            "server_name: s{index}\nlisten: 127.0.0.1:{client}\n\
             jetstream {{ store_dir: {data:?}, sync_interval: always }}\n\
             cluster {{ name: bench, listen: 127.0.0.1:{route}, routes: {routes:?} }}\n"
        );
        fs::write(&file, config)?;
        servers
            .start(program("AETHER_NATS_SERVER", "nats-server").arg("-c").arg(file), client)
            .await?;
    }
    Ok(servers)
}

pub(super) async fn beanstalkd() -> anyhow::Result<Servers> {
    let (port, mut servers) = (free_ports(1)?[0], Servers::default());
    let mut command = program("AETHER_BEANSTALKD", "beanstalkd");
    servers.start(command.args(["-l", "127.0.0.1", "-p", &port.to_string()]), port).await?;
    Ok(servers)
}

pub(super) async fn rabbitmq(folder: &Path) -> anyhow::Result<Servers> {
    let (ports, mut servers) = (free_ports(2 * MEMBERS + 1)?, Servers::default());
    let epmd = ports[2 * MEMBERS];
    let mut command = Command::new("epmd");
    servers
        .start(command.args(["-address", "127.0.0.1", "-port", &epmd.to_string()]), epmd)
        .await?;
    servers.ports.clear();
    for index in 0..MEMBERS {
        let (file, port) = (folder.join(format!("{index}.conf")), ports[index]);
        let config = format!(
            "listeners.tcp.default = 127.0.0.1:{port}\n\
             distribution.listener.interface = 127.0.0.1\n\
             cluster_formation.peer_discovery_backend = classic_config\n\
             cluster_formation.classic_config.nodes.1 = r0@localhost\n"
        );
        fs::write(&file, config)?;
        let mut command = program("AETHER_RABBITMQ", "/usr/lib/rabbitmq/bin/rabbitmq-server");
        command.env("RABBITMQ_NODENAME", format!("r{index}@localhost"));
        command.env("RABBITMQ_DIST_PORT", ports[MEMBERS + index].to_string());
        command.env("RABBITMQ_CONFIG_FILE", file).env("ERL_EPMD_PORT", epmd.to_string());
        command.env("RABBITMQ_ENABLED_PLUGINS_FILE", folder.join("plugins"));
        command.envs(["HOME", "RABBITMQ_MNESIA_BASE", "RABBITMQ_LOG_BASE"].map(|it| (it, folder)));
        // This makes the startup script `exec` the server, so killing the child leaves no orphan.
        servers.start(command.env("RUNNING_UNDER_SYSTEMD", "true"), port).await?;
    }
    Ok(servers)
}
