//! `aether run`.

mod interface;
mod log;
mod reload;

use std::{
    fs::{self, OpenOptions},
    io,
    path::Path,
    sync::Arc,
    time::Duration,
};

use aether_consensus::Options;
use aether_crdt::Spaces;
use aether_listener::budget;
use aether_mesh::{Config, Node, access::wall_now, identity};
use aether_store::{CloseWaiter, files};
use anyhow::Context as _;
use futures::future::OptionFuture;
use tokio::runtime::Runtime;

use self::{
    interface::{ApiFileWriter, bind, setup_tls, url},
    log::Log,
    reload::{Load, Reloader},
};
use crate::{
    admin::{Admin, AuditEntry},
    api::{self, Components, Shutdown},
    api_tokens::ApiTokens,
    client::ApiFile,
    commands::{ledger::dev::Chain, repair},
    config::{Auth, Loaded, LogFormat, Settings, default_data},
    groups::Groups,
    listeners::Listeners,
    output, queue,
    site::SiteHost,
    stores::{self, Stores},
    system::{self, Caught, Signals},
};

/// The window within which repeated signals count as one.
const SIGNAL_DEBOUNCE: Duration = Duration::from_secs(1);

/// The limit of open files below which the node warns.
const LOW_FILE_LIMIT: usize = 4096;

/// The name of the node's key file in the data folder.
pub(super) const KEY: &str = "identity.key";

/// The time limit for the node's shutdown, which exceeds the time it takes to flush.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(12);

/// The time limit for the store to close cleanly after the node has stopped.
pub(super) const STORE_CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a node, with a development chain if one is given, until a signal stops it. Returns once the
/// store has closed.
pub(crate) fn run(runtime: Runtime, load: Load<'_>, dev: Option<&Chain>) -> anyhow::Result<()> {
    let loaded = load()?;
    let log = Log::start(&loaded.settings.log);
    let reloader = Reloader { started_with: &loaded, load, log: &log };
    let ending = runtime.block_on(run_node(&reloader, dev))?;
    // Cancel the remaining tasks, which may hold the store open.
    drop(runtime);
    if !ending.wait(STORE_CLOSE_TIMEOUT) {
        tracing::warn!("the store did not end in time: the next start can't tell what is damaged");
    }
    Ok(())
}

async fn run_node(reloader: &Reloader<'_>, dev: Option<&Chain>) -> anyhow::Result<CloseWaiter> {
    let settings = &reloader.started_with.settings;
    raise_file_limit();
    reloader.started_with.check_tls_files()?;
    prepare(&settings.data).with_context(|| {
        let data = settings.data.display();
        format!("can't use the data folder {data}; choose another with --data")
    })?;
    let socket = bind(settings).await?;
    let api = url(socket.local_addr()?, settings.api.is_tls());
    let listener = api::listener(socket, settings.api.is_tls());
    // Install the handlers before the node starts, so that even an early stop is graceful.
    let mut signals = Signals::catch_for_server()?;
    let node = spawn(settings, limit_handshakes).await.map_err(hint)?;
    let (stop, stopping) = Shutdown::new();
    let mut listeners = Listeners::new(stopping.clone());
    let shared = open_components(&node, reloader.started_with, &mut listeners).await?;
    let urls = (shared.doors.clone(), shared.queue.doors.clone());
    let (groups, site) = (shared.groups.clone(), shared.site.clone());
    let raft_handles = (shared.stores.clone(), shared.queue.clone());
    let key = identity::load(&settings.data.join(KEY))?;
    let tokens = ApiTokens::open(&settings.data, key.public(), wall_now())
        .context("it isn't known which tokens of the interface are revoked")?;
    let tls = setup_tls(settings, &listeners.certificates, node.id())?;
    #[expect(clippy::disallowed_methods, reason = "joined below, after it is cancelled")]
    let founding = tokio::spawn(groups.clone().run(stopping.clone()));
    let router = api::router(shared, Arc::new(tokens), &settings.api, stopping);
    let server = api::Server::new(router.clone(), tls, settings.api.client_ca.is_some());
    listeners.spawn(server.run_until(listener, listeners.stop()));
    let (pid, peer) = (std::process::id(), node.id().to_string());
    let file = ApiFile { api, pid, peer, token: None, certificate: None };
    let key = (settings.api.auth == Auth::Token).then_some(key);
    let certificates = listeners.certificates.clone();
    let mut api_file = ApiFileWriter::write(file, settings.data.clone(), key, certificates)?;
    match dev {
        Some(dev) => dev.start(&node, &groups, api_file.file()).await?,
        None => {
            let served = site.as_ref().map(|site| &site.url[..]);
            print_banner(&node, settings, api_file.file(), served, &urls.0, &urls.1).await?
        }
    }

    system::notify_supervisor("READY=1");
    reloader.run(&mut signals, (&listeners, site.as_deref()), &mut api_file).await;
    system::notify_supervisor("STOPPING=1");
    tracing::info!("stopping");
    let ending = node.store().ending();
    let stopped = async {
        OptionFuture::from(site.as_deref().map(SiteHost::leave)).await;
        let _ = stop.send(true);
        let sharing = OptionFuture::from(site.as_deref().map(SiteHost::stop));
        let _ = tokio::join!(listeners.drained(), founding, sharing);
        // It holds the components, which requests at any listener need to finish.
        drop((router, site));
        groups.shutdown().await;
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, node.shutdown()).await.is_err() {
            tracing::warn!("the node did not stop in time");
        }
        // A Raft group without handles closes, before its leader could hand over.
        drop(raft_handles);
    };
    finish(stopped, &mut signals, &node, &api_file, settings).await.map(|()| ending)
}

/// Waits until the node has stopped or a second signal comes, and reports what is lost.
async fn finish(
    stopped: impl Future<Output = ()>,
    signals: &mut Signals,
    node: &Node,
    api_file: &ApiFileWriter,
    settings: &Settings,
) -> anyhow::Result<()> {
    let again = tokio::select! {
        () = stopped => false,
        () = second_signal(signals) => true,
    };
    api_file.remove();
    if settings.log.format == LogFormat::Human {
        for unsent in node.unsent() {
            output::note(&format!("lost with this stop: {unsent}"));
        }
    }
    anyhow::ensure!(!again, "told to stop twice, so what was not sent yet is lost");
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

/// Keeps the sockets of peers that are still shaking hands within the files that clients leave.
fn limit_handshakes(config: &mut Config) {
    let part = u32::try_from(budget::reserve() / 8).unwrap_or(u32::MAX);
    config.limits.max_pending = config.limits.max_pending.min(part);
}

/// Opens what runs on the node besides the mesh.
async fn open_components(
    node: &Node,
    loaded: &Loaded,
    listeners: &mut Listeners,
) -> anyhow::Result<Components> {
    let settings = &loaded.settings;
    let spaces = Spaces::open(node).await.context("can't open the spaces").map_err(hint)?;
    let options = Options { archives: settings.groups.archive, ..Options::default() };
    let groups =
        Groups::open(node, options).await.context("can't open the groups").map_err(hint)?;
    let stores = Stores::open(node).await.context("can't open the stores").map_err(hint)?;
    let doors = stores::open_doors(&stores, &settings.kv, listeners).await?;
    let queue = queue::Member::open(node, settings, listeners).await?;
    let site = Box::pin(SiteHost::start(node, &spaces, loaded, listeners)).await?;
    Ok(Components { node: node.clone(), spaces, groups, stores, doors, queue, site })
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
