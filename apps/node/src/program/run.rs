//! `aether run`: starts a node with all features, and stops it gracefully at a signal.

use std::{
    fs::{self, OpenOptions},
    io,
    path::Path,
    time::Duration,
};

use aether_listener::budget;
use aether_mesh::{Config, Node, access::wall_now};
use aether_node_api::client::ApiFile;
use aether_node_frame::{
    feature::{Features, Startup, StopStage},
    founding::{Founding, prepare_key},
    replication::departures,
    server::{
        Listeners, Server, Shutdown, serve,
        tokens::{self, ApiTokens},
    },
    settings::{self, LogFormat, Override, Sources},
    system::{self, Caught, Signals},
    terminal::{Common, output},
};
use aether_node_operations::maintenance::start::{KEY, STORE_CLOSE_TIMEOUT, spawn, suggest_repair};
use aether_store::{CloseWaiter, files};
use anyhow::Context as _;
use tokio::runtime::Runtime;

use super::{
    RAFT_KINDS,
    http::{ApiFileWriter, bind, setup_tls},
    log::Log,
    open_features,
    reload::Reloader,
};

/// The window within which repeated signals count as one.
const SIGNAL_DEBOUNCE: Duration = Duration::from_secs(1);

/// The node logs a warning if its open-file limit is below this value.
const LOW_FILE_LIMIT: usize = 4096;

/// The time limit for the node's shutdown. It is longer than the node needs to flush.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(12);

/// A node that has started to serve.
#[derive(Clone, Copy)]
pub(super) struct Running<'a> {
    pub(super) node: &'a Node,
    pub(super) settings: &'a Sources,
    pub(super) features: &'a Features,
    pub(super) api_file: &'a ApiFile,
}

/// Runs a node until a signal stops it, and returns once the store has closed. `announce` is called
/// when the node is up.
pub(super) fn run(
    runtime: Runtime,
    common: &Common,
    flags: &[Override],
    announce: impl AsyncFnOnce(&Running<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let load = || common.settings_with(flags.to_vec());
    let settings = load()?;
    let _log = Log::start(&settings.section()?);
    for warning in settings.warnings() {
        tracing::warn!("{warning}");
    }
    let reloader = Reloader { started_with: &settings, load: &load };
    let closing = runtime.block_on(run_node(&reloader, announce))?;
    // Cancel the remaining tasks, which may hold the store open.
    drop(runtime);
    if !closing.wait(STORE_CLOSE_TIMEOUT) {
        tracing::warn!(
            timeout = ?STORE_CLOSE_TIMEOUT,
            "timed out closing the store: the next start treats this stop as a crash"
        );
    }
    Ok(())
}

async fn run_node(
    reloader: &Reloader<'_>,
    announce: impl AsyncFnOnce(&Running<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<CloseWaiter> {
    let settings = reloader.started_with;
    let data = &settings.node.data;
    let api: settings::Api = settings.section()?;
    raise_file_limit();
    api.check_tls_files(settings)?;
    prepare(data).with_context(|| {
        format!("can't use the data folder {}; choose another with --data", data.display())
    })?;
    prepare_key(settings, &data.join(KEY))?;
    let socket = bind(&api).await?;
    let api_url = settings::api::url(socket.local_addr()?, api.is_tls());
    // Install the handlers before the node starts, so that even an early stop is graceful.
    let mut signals = Signals::catch_for_server()?;
    let bandwidth: settings::links::Bandwidth = settings.section()?;
    let relay: settings::links::Relay = settings.section()?;
    let configure = |config: &mut Config| {
        bandwidth.apply_to(config);
        relay.apply_to(config);
        limit_handshakes(config);
        aether_node_operations::testnet::configure(config);
    };
    let node = spawn(&settings.node, configure).await.map_err(suggest_repair)?;
    let (stop, stopping) = Shutdown::new();
    let mut listeners = Listeners::new(stopping.clone());
    let (mut features, server) = open(&node, settings, &mut listeners, stopping).await?;
    let tls = setup_tls(&api, data, &listeners.certificates, node.id())?;
    let http = serve::Server::new(server.into_router(), tls, api.client_ca.is_some());
    let http = http.trusting(api.auth).identifying(node.id());
    http.spawn(serve::listener(socket, api.is_tls()), &mut listeners);
    let peer = node.id().to_string();
    let file =
        ApiFile { api: api_url, pid: std::process::id(), peer, token: None, certificate: None };
    let key = tokens::signing_key(data)?;
    let certificates = listeners.certificates.clone();
    let mut api_file = ApiFileWriter::write(file, data.clone(), key, certificates)?;
    announce(&Running { node: &node, settings, features: &features, api_file: api_file.file() })
        .await?;

    system::notify_supervisor("READY=1");
    reloader.run(&mut signals, &listeners, &features, &mut api_file).await;
    system::notify_supervisor("STOPPING=1");
    tracing::info!("stopping");
    let closing = node.store().ending();
    let stopped = async {
        features.stop(StopStage::Announce).await;
        let _ = stop.send(true);
        tokio::join!(listeners.drained(), features.stop(StopStage::Drain));
        features.stop(StopStage::Close).await;
        features.release();
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, node.shutdown()).await.is_err() {
            tracing::warn!(timeout = ?SHUTDOWN_TIMEOUT, "timed out stopping the node");
        }
        drop(features);
    };
    finish(stopped, &mut signals, &node, &api_file, settings).await.map(|()| closing)
}

/// Opens all features, and returns them with the server that has their routes.
pub(super) async fn open(
    node: &Node,
    settings: &Sources,
    listeners: &mut Listeners,
    stopping: Shutdown,
) -> anyhow::Result<(Features, Server)> {
    let key = tokens::signing_key(&settings.node.data)?;
    let tokens = ApiTokens::open(&settings.node.data, key.public(), wall_now())
        .context("failed to read the list of revoked API tokens")?;
    departures::begin(node).await;
    let mut server = Server::new(node, tokens, &settings.section()?, stopping);
    let mut start = Startup {
        node,
        settings,
        server: &mut server,
        listeners,
        raft_kinds: RAFT_KINDS,
        founding: Founding::new(node, settings.section()?),
        features: Features::default(),
    };
    Box::pin(open_features(&mut start)).await.map_err(suggest_repair)?;
    Ok((start.features, server))
}

/// Waits until the node has stopped or a second signal arrives, and reports any data left unsent.
async fn finish(
    stopped: impl Future<Output = ()>,
    signals: &mut Signals,
    node: &Node,
    api_file: &ApiFileWriter,
    settings: &Sources,
) -> anyhow::Result<()> {
    let is_forced = tokio::select! {
        () = stopped => false,
        () = second_signal(signals) => true,
    };
    api_file.remove();
    if settings.section::<settings::Log>()?.format == LogFormat::Human {
        for unsent in node.unsent() {
            output::note(&format!("lost at shutdown: {unsent}"));
        }
    }
    anyhow::ensure!(!is_forced, "shutdown forced by a second signal: unsent data is lost");
    Ok(())
}

/// Raises the limit of open files as far as allowed, and warns if it is still low.
fn raise_file_limit() {
    #[cfg(unix)]
    system::raise_file_limit();
    if let Some(limit) = budget::file_limit().filter(|limit| *limit < LOW_FILE_LIMIT) {
        tracing::warn!(
            limit,
            "the limit of open files is low, and clients get half of it: raise it with \
             `ulimit -n` or LimitNOFILE"
        );
    }
}

/// Limits pending peer handshakes to an eighth of the file descriptors that are reserved for
/// storage and peers.
fn limit_handshakes(config: &mut Config) {
    let part = u32::try_from(budget::reserve() / 8).unwrap_or(u32::MAX);
    config.limits.max_pending = config.limits.max_pending.min(part);
}

/// Waits for a second signal, which forces the shutdown. Ignores immediate repeats: programs that
/// forward signals, such as `timeout`, may deliver one twice.
async fn second_signal(signals: &mut Signals) {
    let _ = tokio::time::timeout(SIGNAL_DEBOUNCE, async {
        loop {
            signals.next().await;
        }
    })
    .await;
    while signals.next().await == Caught::Hangup {}
}

/// Creates the data folder, private to its owner, and checks up front that it is writable.
fn prepare(data: &Path) -> io::Result<()> {
    if !data.join(KEY).exists() && data.join("store/FORMAT").exists() {
        tracing::warn!(
            data = %data.display(),
            "{KEY} is missing, so peers will see a new node: to keep its memberships and votes, \
             stop the node and restore that file"
        );
    } else if !data.join(KEY).exists() {
        // Log this, because a folder that is missing due to an unmounted disk looks the same as a
        // first start.
        tracing::info!(
            data = %data.display(),
            "starting a new node; if it should have data, check that the data folder is the \
             right one and is mounted"
        );
    }
    files::create_private_dir(data)?;
    let trial = data.join(format!(".trial-{}", std::process::id()));
    OpenOptions::new().write(true).create(true).truncate(true).open(&trial)?;
    fs::remove_file(&trial)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_folder_is_private_and_left_empty() {
        #[cfg(unix)]
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("a/b");
        prepare(&data).unwrap();
        prepare(&data).unwrap();
        #[cfg(unix)]
        assert_eq!(fs::metadata(&data).unwrap().permissions().mode() & 0o777, 0o700);
        assert_eq!(fs::read_dir(&data).unwrap().count(), 0);
    }
}
