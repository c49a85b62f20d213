//! `aether run`.

mod interface;

use std::{
    fs::{self, OpenOptions},
    io::{self, IsTerminal as _},
    path::Path,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use aether_consensus::Options;
use aether_crdt::Spaces;
use aether_mesh::{Config, Node, access::wall_now, identity};
use aether_store::{CloseWaiter, files};
use anyhow::Context as _;
use tokio::runtime::Runtime;
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;

use self::interface::{ApiFileWriter, bind, setup_tls, url};
use crate::{
    admin::{Admin, AuditEntry},
    api::{self, Components, Shutdown},
    api_tokens::ApiTokens,
    client::ApiFile,
    commands::{ledger::dev::Chain, repair},
    config::{Auth, Loaded, Log, LogFormat, Settings, default_data},
    groups::Groups,
    output, queue, site,
    stores::{Doors, Stores},
    system::{Caught, Signals},
};

/// The window within which repeated signals count as one.
const SIGNAL_DEBOUNCE: Duration = Duration::from_secs(1);

/// The maximum number of log lines waiting to be written. Further lines are dropped.
const MAX_LOG_BACKLOG: usize = 16_384;
/// The time limit for writing those lines at exit.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The name of the node's key file in the data folder.
pub(super) const KEY: &str = "identity.key";

/// The time limit for the node's shutdown, which exceeds the time it takes to flush.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(12);

/// The time limit for the store to close cleanly after the node has stopped.
pub(super) const STORE_CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a node, with a development chain if one is given, until a signal stops it. Returns once the
/// store has closed.
pub(crate) fn run(runtime: Runtime, loaded: &Loaded, dev: Option<&Chain>) -> anyhow::Result<()> {
    let _flush_log = FlushLog(Some(start_log(&loaded.settings.log)));
    let ending = runtime.block_on(run_node(loaded, dev))?;
    // Cancel the remaining tasks, which may hold the store open.
    drop(runtime);
    if !ending.wait(STORE_CLOSE_TIMEOUT) {
        tracing::warn!("the store did not end in time: the next start can't tell what is damaged");
    }
    Ok(())
}

async fn run_node(loaded: &Loaded, dev: Option<&Chain>) -> anyhow::Result<CloseWaiter> {
    let settings = &loaded.settings;
    #[cfg(unix)]
    crate::system::raise_file_limit();
    let files = loaded.tls_files()?;
    prepare(&settings.data).with_context(|| {
        let data = settings.data.display();
        format!("can't use the data folder {data}; choose another with --data")
    })?;
    let listener = bind(settings).await?;
    let api = url(listener.local_addr()?, settings.api.is_tls());
    // Install the handlers before the node starts, so that even an early stop is graceful.
    let mut signals = Signals::catch_for_server()?;
    let node = spawn(settings, |_| ()).await.map_err(hint)?;
    let ending = node.store().ending();
    let (shared, doors) = open_components(&node, settings).await?;
    let urls = (shared.doors.clone(), shared.queue.doors.clone());
    let (groups, served) = (shared.groups.clone(), shared.site.as_ref().map(|it| it.url.clone()));
    let key = identity::load(&settings.data.join(KEY))?;
    let interface = ApiTokens::open(&settings.data, key.public(), wall_now())
        .context("it isn't known which tokens of the interface are revoked")?;
    let interface = Arc::new(interface);
    let (tls, certificate) = setup_tls(settings, files, &node.id())?.unzip();
    let (stop, stopping) = Shutdown::new();
    #[expect(clippy::disallowed_methods, reason = "joined below, after it is cancelled")]
    let founding = tokio::spawn(groups.clone().run(stopping.clone()));
    let router = api::router(shared, interface.clone(), &settings.api, stopping.clone());
    #[expect(clippy::disallowed_methods, reason = "joined below, after it is cancelled")]
    let server = tokio::spawn(api::serve(listener, router, tls, stopping));
    let (pid, peer) = (std::process::id(), node.id().to_string());
    let file = ApiFile { api, pid, peer, token: None, certificate: None };
    let key = (settings.api.auth == Auth::Token).then_some(key);
    let mut api_file = ApiFileWriter::write(file, settings.data.clone(), key, certificate)?;
    match dev {
        Some(dev) => dev.start(&node, &groups, api_file.file()).await?,
        None => {
            print_banner(&node, settings, api_file.file(), served.as_deref(), &urls.0, &urls.1)
                .await?
        }
    }

    tokio::select! {
        () = stop_signal(&mut signals) => {}
        () = api_file.run() => {}
    }
    tracing::info!("stopping");
    let _ = stop.send(true);
    drop(doors);
    let stopped = async {
        let _ = tokio::join!(server, founding);
        groups.shutdown().await;
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, node.shutdown()).await.is_err() {
            tracing::warn!("the node did not stop in time");
        }
    };
    let again = tokio::select! {
        () = stopped => false,
        () = second_signal(&mut signals) => true,
    };
    api_file.remove();
    if settings.log.format == LogFormat::Human {
        for unsent in node.unsent() {
            output::note(&format!("lost with this stop: {unsent}"));
        }
    }
    anyhow::ensure!(!again, "told to stop twice, so what was not sent yet is lost");
    Ok(ending)
}

/// Opens what runs on the node besides the mesh.
async fn open_components(
    node: &Node,
    settings: &Settings,
) -> anyhow::Result<(Components, (Doors, queue::Doors))> {
    let spaces = Spaces::open(node).await.context("can't open the spaces").map_err(hint)?;
    let options = Options { archives: settings.groups.archive, ..Options::default() };
    let groups =
        Groups::open(node, options).await.context("can't open the groups").map_err(hint)?;
    let stores = Stores::open(node).await.context("can't open the stores").map_err(hint)?;
    let doors = Doors::open(&stores, &settings.kv).await?;
    let (queue, more_doors) = queue::Member::open(node, settings).await?;
    let site = site::start(node, &spaces, settings).await?;
    let (node, urls) = (node.clone(), doors.urls.clone());
    Ok((Components { node, spaces, groups, stores, doors: urls, queue, site }, (doors, more_doors)))
}

/// Adds a hint to an error that a repair might fix.
fn hint(error: anyhow::Error) -> anyhow::Error {
    match repair::may_help(&error) {
        true => error.context("the data folder is damaged; see `aether repair --help`"),
        false => error,
    }
}

/// Starts a node from the settings, after applying `change` to its config.
pub(super) async fn spawn(
    settings: &Settings,
    change: impl FnOnce(&mut Config),
) -> anyhow::Result<Node> {
    anyhow::ensure!(
        !repair::is_interrupted(&settings.data),
        "a repair was interrupted: run `aether repair` again to finish it"
    );
    let mut builder = settings.builder().configure(change);
    let admin = settings.access.admin.as_ref().map(|folder| Admin::open(folder, &settings.data));
    let admin = admin.transpose()?;
    if let Some(admin) = &admin {
        builder = builder.genesis(admin.genesis.clone()).admin_key(admin.key.clone());
    }
    let node = builder.spawn().await.context("can't start the node")?;
    // Reapply this admin's revocations, in case the data folder is new or an old copy.
    for signed in admin.iter().flat_map(Admin::audit_log) {
        if let AuditEntry::Revocation(revocation) = signed
            && let Err(error) = node.revoke(revocation).await
        {
            tracing::debug!(%error, "a recorded revocation is over");
        }
    }
    Ok(node)
}

/// Waits for a signal that stops the node, which SIGHUP never does.
async fn stop_signal(signals: &mut Signals) {
    while signals.next().await == Caught::Hangup {}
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
    stop_signal(signals).await;
}

/// Starts the log, and returns a guard that flushes it on drop. Lines are written by a thread of
/// their own, so that a reader that stops, such as a paused terminal, can't block the node.
fn start_log(log: &Log) -> WorkerGuard {
    let queue = NonBlockingBuilder::default().buffered_lines_limit(MAX_LOG_BACKLOG);
    let (writer, guard) = queue.thread_name("aether-log").finish(io::stderr());
    let log_lines = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(&log.filter))
        .with_writer(writer)
        .with_ansi(io::stderr().is_terminal() && !output::no_color());
    match log.format {
        LogFormat::Human => log_lines.init(),
        LogFormat::Json => log_lines.json().init(),
    }
    guard
}

/// Flushes the log on drop, unless its reader has stalled. The guard itself would then complain on
/// standard output, which may be stalled too.
struct FlushLog(Option<WorkerGuard>);

impl Drop for FlushLog {
    fn drop(&mut self) {
        let (guard, (flushing, flushed)) = (self.0.take(), mpsc::channel::<()>());
        if thread::Builder::new().spawn(move || drop((guard, flushing))).is_ok() {
            let _ = flushed.recv_timeout(LOG_FLUSH_TIMEOUT);
        }
    }
}

/// Creates the data folder, private to its owner, and checks up front that it is writable.
fn prepare(data: &Path) -> io::Result<()> {
    if !data.join(KEY).exists() && data.join("store/FORMAT").exists() {
        tracing::warn!(
            data = %data.display(),
            "{KEY} is gone, so others take this for a new node: to keep its memberships and its \
             votes, stop it and restore that file"
        );
    } else if !data.join(KEY).exists() {
        // An unmounted disk is indistinguishable from a node's first start.
        tracing::info!(
            data = %data.display(),
            "this node is new; if it isn't, its data folder is another, or isn't mounted"
        );
    }
    files::create_private_dir(data)?;
    let trial = data.join(format!(".trial-{}", std::process::id()));
    OpenOptions::new().write(true).create(true).truncate(true).open(&trial)?;
    fs::remove_file(&trial)
}

/// Reports that the node is up, with its addresses and suggested next steps.
async fn print_banner(
    node: &Node,
    settings: &Settings,
    file: &ApiFile,
    site: Option<&str>,
    etcd: &[(String, String)],
    others: &[(&str, String)],
) -> anyhow::Result<()> {
    let addresses = node.addresses().await?;
    let mesh = match node.access() {
        Some(own) => format!("{}, closed, as {}", node.config().genesis.name(), own.role),
        None => node.config().genesis.name().to_owned(),
    };
    if settings.log.format == LogFormat::Json {
        let url = |door| others.iter().find(|it| it.0 == door).map(|it| &it.1);
        let [nats, faktory, beanstalkd] = ["nats", "faktory", "beanstalkd"].map(url);
        tracing::info!(
            peer = %node.id(), mesh, ?addresses, api = file.api, site, ?etcd, nats, faktory,
            beanstalkd, "node is up"
        );
        return Ok(());
    }
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let addresses = addresses.join("\n           ");
    let (peer, api, data) = (node.id(), &file.api, settings.data.display());
    let program = match default_data().is_some_and(|default| default == settings.data) {
        true => "aether".to_owned(),
        false => format!("aether --data {data}"),
    };
    let (site, tries) = match site {
        Some(url) => (
            format!("site       {url}\n"),
            format!("{program} cdn status\n           {program} cdn publish FOLDER"),
        ),
        None => (
            String::new(),
            format!(
                "{program} status\n           {program} topic subscribe greetings\n           \
                 echo hello | {program} topic publish greetings"
            ),
        ),
    };
    let door = |(store, url): &(String, String)| format!("etcd       {url}, store {store}\n");
    let others = others.iter().map(|(door, url)| format!("{door:<10} {url}\n"));
    let doors: String = etcd.iter().map(door).chain(others).collect();
    output::note(&format!(
        "\n\
         {site}{doors}\
         peer       {peer}\n\
         mesh       {mesh}\n\
         addresses  {addresses}\n\
         interface  {api}\n\
         data       {data}\n\
         \n\
         try        {tries}\n\
         stop       Ctrl-C\n"
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_made_for_its_owner_and_left_clean() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("a/b");
        prepare(&data).unwrap();
        prepare(&data).unwrap();
        assert_eq!(fs::metadata(&data).unwrap().permissions().mode() & 0o777, 0o700);
        assert_eq!(fs::read_dir(&data).unwrap().count(), 0);
    }
}
