//! The two programs, each with a folder and a port that outlast a restart.

use std::{
    fs::{self, File},
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use serde_json::json;
use tokio::{net::TcpListener, time::sleep};

use super::{site::Site, visitors::Entrance};
use crate::works::{
    api::Api,
    cdn::trial::{Server, Subject},
};

/// The setting `cdn.memory`, in bytes. nginx uses as much of the page cache as it likes.
pub(super) const MEMORY: u64 = 256 << 20;
const START_SECONDS: u32 = 120;

pub(super) struct Cache {
    pub(super) subject: Subject,
    pub(super) entrance: Entrance,
    folder: PathBuf,
    api_port: u16,
    server: Option<Server>,
}

fn configure_aether(folder: &Path, site: &Site, ports: [u16; 2], is_tls: bool) -> String {
    let ([port, api], origin, here) = (ports, site.address, folder.display());
    let tls = format!("certificate = '{here}/certificate.pem'\nkey = '{here}/key.pem'");
    format!(
        "preset = 'local'\ndata = '{here}/data'\n\
         [api]\nlisten = '127.0.0.1:{api}'\nauth = 'none'\n\
         [cdn]\nlisten = '127.0.0.1:{port}'\norigin = 'http://{origin}'\norigin_host = 'origin'\n\
         memory = '{}MiB'\ndisk = '8GiB'\ntrusted_proxies = ['127.0.0.1/32']\n{}",
        MEMORY >> 20,
        if is_tls { &tls } else { "" }
    )
}

fn configure_nginx(folder: &Path, site: &Site, port: u16, is_tls: bool) -> String {
    let (origin, here, ssl) = (site.address, folder.display(), if is_tls { "ssl" } else { "" });
    format!(
        "daemon off; worker_processes auto; user root; pid {here}/pid;
         events {{ worker_connections 1024; }}
         http {{ access_log off; sendfile on; keepalive_requests 100000000;
         proxy_cache_path {here}/cache levels=1:2 keys_zone=all:256m inactive=1d use_temp_path=off;
         upstream origin {{ server {origin}; keepalive 64; }}
         client_body_temp_path {here}/1; proxy_temp_path {here}/2;
         fastcgi_temp_path {here}/3; uwsgi_temp_path {here}/4; scgi_temp_path {here}/5;
         ssl_protocols TLSv1.3; ssl_certificate {here}/certificate.pem;
         ssl_certificate_key {here}/key.pem;
         server {{ listen 127.0.0.1:{port} {ssl} reuseport; location / {{ proxy_pass http://origin;
         proxy_http_version 1.1; proxy_set_header Connection \"\";
         proxy_cache all; proxy_cache_bypass $http_refetch; }} }} }}"
    )
}

async fn free_port() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0").await?.local_addr()?.port())
}

impl Cache {
    pub(super) async fn new(subject: Subject, folder: &Path) -> Result<Self> {
        let folder = std::path::absolute(folder.join(subject.name()))?;
        fs::create_dir(&folder)?;
        let entrance = Entrance::plain(free_port().await?);
        Ok(Self { subject, entrance, folder, api_port: free_port().await?, server: None })
    }

    /// Starts the program anew, and waits until it serves.
    pub(super) async fn start(&mut self, aether: &Path, site: &Site, is_tls: bool) -> Result<()> {
        self.server = None;
        let (folder, port) = (&self.folder, self.entrance.port);
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        fs::write(folder.join("certificate.pem"), identity.cert.pem())?;
        fs::write(folder.join("key.pem"), identity.key_pair.serialize_pem())?;
        if is_tls {
            self.entrance.trust(identity.cert.der().clone())?;
        }
        let (config, log) = (folder.join("config"), folder.join("log"));
        let (program, arguments) = if self.subject == Subject::Aether {
            fs::write(&config, configure_aether(folder, site, [port, self.api_port], is_tls))?;
            (aether, ["cdn", "run", "--config"])
        } else {
            fs::write(&config, configure_nginx(folder, site, port, is_tls))?;
            (Path::new("nginx"), ["-e", "stderr", "-c"])
        };
        let mut command = Command::new(program);
        command.args(arguments).arg(config).stdout(Stdio::null()).stderr(File::create(&log)?);
        let child = command.spawn().with_context(|| format!("can't run {}", program.display()))?;
        self.server = Some(Server(child));
        for _ in 0..START_SECONDS {
            sleep(Duration::from_secs(1)).await;
            if self.entrance.fetch(1..2, "").await.is_ok() {
                return Ok(());
            }
        }
        bail!("{} doesn't serve: {}", self.subject.name(), fs::read_to_string(log)?)
    }

    pub(super) fn pid(&self) -> u32 {
        self.server.as_ref().expect("the cache has been started").0.id()
    }

    /// Removes objects by their tags, or has nginx fetch them again.
    pub(super) async fn purge(&self, objects: Range<u64>) -> Result<()> {
        if self.subject != Subject::Aether {
            return self.entrance.fetch(objects, "refetch: 1\r\n").await;
        }
        let tags: Vec<_> = objects.map(|object| object.to_string()).collect();
        let mut api = Api::connect(self.api_port).await?;
        api.post("/v1/cdn/purges", &json!({ "tags": tags })).await.map(drop)
    }
}
